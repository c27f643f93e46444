//! Recognises the protocol of a TCP connection by its first bytes.

/// The protocol of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    /// A TLS handshake record (RFC 8446, section 5.1).
    Tls,
    /// HTTP/1.1 or HTTP/2.
    Http,
    /// The Redis protocol, or one of its inline commands.
    Resp,
}

/// Content type of a TLS handshake record.
const TLS_HANDSHAKE: u8 = 0x16;

/// Recognises the protocol; `None` if more bytes are needed. An inline command such as `GET key` looks like HTTP up to
/// the end of its line, and an HTTP method may be any word (RFC 9110, section 9.1). So a line that begins with a letter
/// must be complete. A line of more than `line_bytes_max` counts as HTTP, which refuses it.
pub(crate) fn sniff(prefix: &[u8], line_bytes_max: usize) -> Option<Protocol> {
    let first = *prefix.first()?;
    if first == TLS_HANDSHAKE {
        return Some(Protocol::Tls);
    }
    if !first.is_ascii_alphabetic() {
        return Some(Protocol::Resp);
    }
    match prefix.iter().position(|byte| *byte == b'\n') {
        Some(end) if is_request_line(&prefix[..end]) => Some(Protocol::Http),
        Some(_) => Some(Protocol::Resp),
        None if prefix.len() > line_bytes_max => Some(Protocol::Http),
        None => None,
    }
}

/// Whether a line ends in a version of HTTP, as every request line does (RFC 9112, section 3).
fn is_request_line(line: &[u8]) -> bool {
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let version = line.rsplit(|byte| *byte == b' ').next();
    version.is_some_and(|version| version.starts_with(b"HTTP/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocols_are_recognised_by_their_first_line() {
        let told = |bytes: &str| sniff(bytes.as_bytes(), 64);
        assert_eq!(told(""), None);
        assert_eq!(sniff(&[0x16, 3, 1], 64), Some(Protocol::Tls));
        assert_eq!(told("*1\r\n$4\r\nPING\r\n"), Some(Protocol::Resp));
        assert_eq!(told("PING\r\n"), Some(Protocol::Resp));
        assert_eq!(told("P"), None);
        assert_eq!(told("PIN"), None);
        assert_eq!(told("GET"), None);
        assert_eq!(told("GET\r\n"), Some(Protocol::Resp));
        assert_eq!(told("GET key"), None);
        assert_eq!(told("GET key\r\n"), Some(Protocol::Resp));
        assert_eq!(told("GET / HTTP/1.1\r\n"), Some(Protocol::Http));
        assert_eq!(told("GET / HTTP/1.1\n"), Some(Protocol::Http));
        assert_eq!(
            told("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
            Some(Protocol::Http)
        );
        assert_eq!(told("QUERY / HTTP/1.1\r\n"), Some(Protocol::Http));
        assert_eq!(told("set k HTTP\r\n"), Some(Protocol::Resp));
        let long = format!("GET /{}", "x".repeat(64));
        assert_eq!(told(&long), Some(Protocol::Http));
    }
}
