//! How clients reach a server: the protocol, and whether they use TLS and an end user's token.

use std::fmt;
use std::str::FromStr;

use clap::ValueEnum;

use crate::accounts::Operation;
use crate::shape::Shape;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, ValueEnum)]
pub(crate) enum Protocol {
    Resp,
    /// The client library, always with mutual TLS.
    Quic,
    /// HTTP/1.1: POST with named arguments.
    Http,
    /// HTTP/1.1: GET with positional arguments.
    HttpGet,
    Http2,
    Socket,
}

impl Protocol {
    /// The name in the tables.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Resp => "RESP",
            Self::Quic => "QUIC",
            Self::Http => "HTTP/1.1",
            Self::HttpGet => "HTTP/1.1 GET",
            Self::Http2 => "HTTP/2",
            Self::Socket => "WebSocket",
        }
    }

    /// Whether it can carry this load. Clients of HTTP/1.1 do not pipeline.
    pub(crate) fn carries(self, operation: Operation, shape: Shape) -> bool {
        match self {
            Self::Http => shape.in_flight == 1,
            Self::HttpGet => shape.in_flight == 1 && operation == Operation::Balance,
            _ => true,
        }
    }
}

/// A value of `--protocol`, such as `socket+tls+token`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Channel {
    pub(crate) protocol: Protocol,
    pub(crate) tls: bool,
    pub(crate) token: bool,
}

impl Channel {
    pub(crate) const RESP: Self = Self::plain(Protocol::Resp);
    pub(crate) const QUIC: Self = Self::plain(Protocol::Quic);
    pub(crate) const HTTP: Self = Self::plain(Protocol::Http);
    pub(crate) const SOCKET: Self = Self::plain(Protocol::Socket);

    pub(crate) const fn plain(protocol: Protocol) -> Self {
        Self {
            protocol,
            tls: false,
            token: false,
        }
    }

    fn suffix(self) -> &'static str {
        match (self.tls, self.token) {
            (false, false) => "",
            (true, false) => "+TLS",
            (false, true) => "+token",
            (true, true) => "+TLS+token",
        }
    }
}

impl FromStr for Channel {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected =
            "expected resp, quic, http, http-get, http2 or socket, optionally with +tls and +token";
        let mut parts = text.split('+');
        let protocol = Protocol::from_str(parts.next().ok_or(expected)?, false);
        let mut channel = Self::plain(protocol.map_err(|_| expected)?);
        for part in parts {
            match (part, channel.protocol) {
                ("tls", Protocol::Quic) => return Err("QUIC always has TLS; leave out +tls"),
                ("token", Protocol::Resp | Protocol::Quic) => {
                    return Err("hostd takes tokens only over HTTP and the WebSocket");
                }
                ("tls", _) => channel.tls = true,
                ("token", _) => channel.token = true,
                _ => return Err(expected),
            }
        }
        Ok(channel)
    }
}

impl fmt::Display for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.protocol.name(), self.suffix())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_channels_that_hostd_serves_are_accepted() {
        let channel: Channel = "socket+token+tls".parse().unwrap();
        assert_eq!(channel.to_string(), "WebSocket+TLS+token");
        for bad in ["", "tls", "http+", "http+ssl", "resp+token", "quic+tls"] {
            assert!(bad.parse::<Channel>().is_err(), "{bad}");
        }
    }
}
