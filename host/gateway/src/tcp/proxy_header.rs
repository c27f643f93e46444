//! The header of HAProxy's PROXY protocol, versions 1 and 2, with which a proxy in TCP mode names its client.

use std::net::{IpAddr, SocketAddr};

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
    if may_be(SIGNATURE) {
        binary(bytes)
    } else if TEXT_STARTS.into_iter().any(may_be) {
        text(bytes)
    } else {
        Some(ProxyHeader::Absent)
    }
}

fn text(bytes: &[u8]) -> Option<ProxyHeader> {
    let Some(end) = bytes
        .iter()
        .take(TEXT_BYTES_MAX)
        .position(|byte| *byte == b'\n')
    else {
        return (bytes.len() >= TEXT_BYTES_MAX).then_some(ProxyHeader::Invalid);
    };
    let line = str::from_utf8(&bytes[..end]).unwrap_or_default();
    let words: Vec<_> = line
        .strip_suffix('\r')
        .unwrap_or_default()
        .split(' ')
        .collect();
    let client = match words[..] {
        [_, "UNKNOWN", ..] => None,
        [_, "TCP4" | "TCP6", address, _, port, _] => match (address.parse(), port.parse()) {
            (Ok(address), Ok(port)) => Some(SocketAddr::new(address, port)),
            _ => return Some(ProxyHeader::Invalid),
        },
        _ => return Some(ProxyHeader::Invalid),
    };
    let length = end + 1;
    Some(ProxyHeader::Present { length, client })
}

fn binary(bytes: &[u8]) -> Option<ProxyHeader> {
    const FIXED_BYTES: usize = 16;
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    const TCP4: u8 = 0x11;
    const TCP6: u8 = 0x21;

    let [.., command, family, high, low] = *bytes.first_chunk::<FIXED_BYTES>()?;
    let length = FIXED_BYTES + usize::from(u16::from_be_bytes([high, low]));
    if length > BINARY_BYTES_MAX {
        return Some(ProxyHeader::Invalid);
    }
    let addresses = bytes.get(FIXED_BYTES..length)?;
    let client = match (command, family) {
        (PROXY, TCP4) => source::<4>(addresses),
        (PROXY, TCP6) => source::<16>(addresses),
        (LOCAL | PROXY, _) => {
            return Some(ProxyHeader::Present {
                length,
                client: None,
            });
        }
        _ => None,
    };
    Some(match client {
        Some(_) => ProxyHeader::Present { length, client },
        None => ProxyHeader::Invalid,
    })
}

/// The source in a block of two addresses with `N` bytes each, and two ports.
fn source<const N: usize>(block: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; N]>,
{
    let address = IpAddr::from(*block.first_chunk::<N>()?);
    let [high, low, _, _] = *block.get(2 * N..)?.first_chunk::<4>()?;
    Some(SocketAddr::new(address, u16::from_be_bytes([high, low])))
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
            format!("PROXY UNKNOWN{:100}", "").into_bytes(),
            [SIGNATURE, b"\x21\x11\0\0"].concat(),
            [SIGNATURE, b"\x21\x11\xff\xff"].concat(),
            [SIGNATURE, b"\x31\0\0\0"].concat(),
        ] {
            assert_eq!(parse(&bad), Some(ProxyHeader::Invalid));
        }
    }
}
