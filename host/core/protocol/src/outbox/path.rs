//! Checks that a path stays below the URL to which it is appended, however a server or a proxy decodes it.

/// Size of a path with its query.
pub const PATH_BYTES_MAX: usize = 8 << 10;

/// Checks a path, which may have a query.
///
/// # Errors
/// What is wrong with it, as the end of a sentence about the path. It does not quote the path, which may be private.
pub fn check_path(path: &str) -> Result<(), &'static str> {
    let bytes = path.as_bytes();
    if !matches!(bytes.first(), None | Some(b'/' | b'?')) {
        return Err("must be empty, or begin with '/' or '?'");
    }
    if !bytes.iter().copied().all(is_allowed) {
        return Err("has a character that a URL cannot have; percent-encode it");
    }
    let mut escapes = (0..bytes.len()).filter(|at| bytes[*at] == b'%');
    if escapes.any(|at| bytes.get(at..at + 3).and_then(unescaped).is_none()) {
        return Err("has a '%' without two hex digits; write it as %25");
    }
    let before_query = path.split_once('?').map_or(path, |(before, _)| before);
    if before_query.contains("//") {
        return Err("must not have '//'");
    }
    let decoded = decoded(before_query.as_bytes());
    if decoded.iter().any(u8::is_ascii_control) || has_overlong_utf8(&decoded) {
        return Err("must not have control characters or overlong UTF-8, even percent-encoded");
    }
    if decoded.split(|byte| b"/\\".contains(byte)).any(is_dots) {
        return Err("must not have a segment '.' or '..', even percent-encoded");
    }
    Ok(())
}

/// The characters of paths and queries in RFC 3986, section 3.3, and the brackets that many queries have.
fn is_allowed(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%[]".contains(&byte)
}

/// The byte that an escape such as `%2e` stands for.
fn unescaped(escape: &[u8]) -> Option<u8> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    match escape {
        [b'%', high, low] => u8::try_from(digit(high)? * 16 + digit(low)?).ok(),
        _ => None,
    }
}

/// Decodes until no escape is left, as a chain of proxies might. Dots and slashes are never part of an escape, so those
/// of any earlier round are in the result too.
fn decoded(path: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(path.len());
    for byte in path {
        decoded.push(*byte);
        while let Some(byte) = decoded.last_chunk::<3>().and_then(|end| unescaped(end)) {
            decoded.truncate(decoded.len() - 3);
            decoded.push(byte);
        }
    }
    decoded
}

/// Whether there is a long form of an ASCII character, such as `c0 ae`, which lax decoders take for a dot.
fn has_overlong_utf8(bytes: &[u8]) -> bool {
    let mut pairs = bytes.windows(2);
    pairs.any(|pair| matches!(pair, [0xC0 | 0xC1, _] | [0xE0 | 0xF0, 0x80]))
}

/// Whether some server takes a segment for `.` or `..`. Servlet containers ignore what follows `;`, a proxy that decodes
/// ends the path at `?` or `#`, and Windows ignores spaces and further dots.
fn is_dots(segment: &[u8]) -> bool {
    let mut name = segment.iter().take_while(|byte| !b";?#".contains(byte));
    name.clone().any(|byte| *byte == b'.') && name.all(|byte| b". ".contains(byte))
}
