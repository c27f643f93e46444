//! The header of HAProxy's PROXY protocol, versions 1 and 2, with which a proxy in TCP mode names its client.

use std::net::SocketAddr;

use proxy_header::{Error, ParseConfig, Protocol};

/// How version 1 begins. `PROXY` alone could be an inline command of a plugin.
const TEXT_STARTS: [&[u8]; 3] = [b"PROXY TCP4 ", b"PROXY TCP6 ", b"PROXY UNKNOWN"];

/// Longest header of version 1.
const TEXT_BYTES_MAX: usize = 107;

/// How version 2 begins.
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Longest header of version 2, with the extensions that balancers add.
const BINARY_BYTES_MAX: usize = 4 << 10;

/// What the first bytes of a connection are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProxyHeader {
    /// Something else.
    Absent,
    /// A header that is malformed or too long.
    Invalid,
    /// A header of this length. The proxy's own health checks have no client.
    Present {
        length: usize,
        client: Option<SocketAddr>,
    },
}

impl ProxyHeader {
    /// Bytes before those of the client.
    pub(super) fn length(&self) -> usize {
        match self {
            Self::Present { length, .. } => *length,
            Self::Absent | Self::Invalid => 0,
        }
    }
}

/// Reads the header at the start of a connection; `None` if more bytes are needed.
pub(crate) fn parse(bytes: &[u8]) -> Option<ProxyHeader> {
    let may_be = |start: &[u8]| bytes.starts_with(start) || start.starts_with(bytes);
    let bytes_max = if may_be(SIGNATURE) {
        const LOCAL: u8 = 0x20;
        let fixed @ [.., command, _, high, low] = *bytes.first_chunk::<16>()?;
        let length = fixed.len() + usize::from(u16::from_be_bytes([high, low]));
        if length > BINARY_BYTES_MAX {
            return Some(ProxyHeader::Invalid);
        } else if command == LOCAL {
            // The protocol says to ignore the addresses of a health check, which the crate would check.
            let client = None;
            return (bytes.len() >= length).then_some(ProxyHeader::Present { length, client });
        }
        length
    } else if TEXT_STARTS.into_iter().any(may_be) {
        // The crate would wait for missing words beyond the end of the line.
        let mut line = bytes.iter().take(TEXT_BYTES_MAX);
        line.position(|byte| *byte == b'\n')
            .map_or(TEXT_BYTES_MAX, |end| end + 1)
    } else {
        return Some(ProxyHeader::Absent);
    };
    let allowed = &bytes[..bytes.len().min(bytes_max)];
    match proxy_header::ProxyHeader::parse(allowed, ParseConfig::default()) {
        Ok((header, length)) => {
            let addresses = header.proxied_address();
            let tcp = addresses.filter(|it| it.protocol == Protocol::Stream);
            let client = tcp.map(|it| it.source);
            Some(ProxyHeader::Present { length, client })
        }
        Err(Error::BufferTooShort) if allowed.len() < bytes_max => None,
        Err(_) => Some(ProxyHeader::Invalid),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_read_once_it_is_complete() {
        let binary = |rest: &[u8]| [SIGNATURE, rest].concat();
        let six = [&[0x21, 0x21, 0, 36][..], &[0; 15], &[1; 17], &[0, 77, 0, 1]].concat();
        for (header, client) in [
            (
                b"PROXY TCP4 192.0.2.1 10.0.0.1 77 1\r\n".to_vec(),
                "192.0.2.1:77",
            ),
            (b"PROXY TCP6 ::1 ::2 77 1\r\n".to_vec(), "[::1]:77"),
            (b"PROXY UNKNOWN\r\n".to_vec(), ""),
            // With an empty extension.
            (
                binary(b"\x21\x11\0\x0f\xc0\0\x02\x01\x0a\0\0\x01\0\x4d\0\x01\x04\0\0"),
                "192.0.2.1:77",
            ),
            (binary(&six), "[::1]:77"),
            (binary(b"\x20\0\0\0"), ""),
            (binary(b"\x20\x11\0\0"), ""),
        ] {
            let (length, client) = (header.len(), client.parse().ok());
            assert!((0..length).all(|end| parse(&header[..end]).is_none()));
            let bytes = [&header[..], b"PING\r\n"].concat();
            assert_eq!(parse(&bytes), Some(ProxyHeader::Present { length, client }));
        }
    }

    #[test]
    fn other_protocols_and_bad_headers_are_told_apart() {
        for other in ["PING", "PROXY key\r\n", "\r\nPING\r\n", "*", "\x16"] {
            assert_eq!(parse(other.as_bytes()), Some(ProxyHeader::Absent));
        }
        for bad in [
            b"PROXY TCP4 a b 1 2\r\n".to_vec(),
            b"PROXY TCP4 192.0.2.1\r\n".to_vec(),
            format!("PROXY UNKNOWN{:100}", "").into_bytes(),
            [SIGNATURE, b"\x21\x11\0\0"].concat(),
            [SIGNATURE, b"\x21\x11\xff\xff"].concat(),
            [SIGNATURE, b"\x31\0\0\0"].concat(),
        ] {
            assert_eq!(parse(&bad), Some(ProxyHeader::Invalid));
        }
    }
}
