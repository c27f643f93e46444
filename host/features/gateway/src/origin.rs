//! The origin of a web page (RFC 6454), as `--cors` names it.
//!
//! It must not know requests or connections.

use std::fmt;
use std::str::FromStr;

use hyper::http::uri::Authority;
use thiserror::Error;

/// A scheme, a host and perhaps a port, written as browsers send them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin(String);

/// A text is not an [`Origin`].
#[derive(Debug, Error, PartialEq, Eq)]
#[error(
    "an origin is http:// or https://, a host and perhaps a port, such as https://app.example.com or \
     http://localhost:5173; name each one, without a wildcard or a path"
)]
pub struct InvalidOrigin;

impl Origin {
    /// Whether a header `Origin` has this value.
    pub(crate) fn is(&self, header: &[u8]) -> bool {
        self.0.as_bytes() == header
    }

    /// Whether a URL, as browsers write it, has this origin.
    pub(crate) fn has(&self, url: &[u8]) -> bool {
        matches!(url.strip_prefix(self.0.as_bytes()), Some([] | [b'/', ..]))
    }

    /// The host, perhaps with a port.
    pub(crate) fn authority(&self) -> &str {
        self.0.split_once("://").map_or("", |(_, rest)| rest)
    }
}

impl FromStr for Origin {
    type Err = InvalidOrigin;

    fn from_str(text: &str) -> Result<Self, InvalidOrigin> {
        let text = text.strip_suffix('/').unwrap_or(text).to_ascii_lowercase();
        let (scheme, rest) = text.split_once("://").ok_or(InvalidOrigin)?;
        let usual_port = match scheme {
            "http" => 80,
            "https" => 443,
            _ => return Err(InvalidOrigin),
        };
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:[]".contains(&byte);
        let authority: Authority = rest.parse().map_err(|_| InvalidOrigin)?;
        let (host, port) = (authority.host(), authority.port_u16());
        if !rest.bytes().all(is_allowed) || host.is_empty() || (port.is_none() && host != rest) {
            return Err(InvalidOrigin);
        }
        Ok(Self(match port.filter(|port| *port != usual_port) {
            Some(port) => format!("{scheme}://{host}:{port}"),
            None => format!("{scheme}://{host}"),
        }))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_written_as_browsers_send_it() {
        for (text, sent) in [
            ("http://localhost:5173", "http://localhost:5173"),
            ("HTTPS://App.Example.com/", "https://app.example.com"),
            ("https://example.com:443", "https://example.com"),
            ("http://example.com:443", "http://example.com:443"),
            ("http://[::1]:8080", "http://[::1]:8080"),
        ] {
            assert_eq!(text.parse::<Origin>().unwrap().to_string(), sent);
        }
    }

    #[test]
    fn wildcards_and_paths_are_refused() {
        for text in [
            "",
            "*",
            "null",
            "example.com",
            "https://",
            "https://:1",
            "https://*.example.com",
            "https://example.com/app",
            "https://example.com?a",
            "https://example.com:",
            "https://example.com:99999",
            "https://ann@example.com",
            "ws://example.com",
        ] {
            assert_eq!(text.parse::<Origin>(), Err(InvalidOrigin), "{text}");
        }
    }
}
