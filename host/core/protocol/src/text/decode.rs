//! Decodes text files in the encodings that editors, Windows and spreadsheets write.

use thiserror::Error;

/// A file that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line} is not UTF-8; save the file as UTF-8")]
pub struct NotText {
    /// The line that cannot be read, counted from 1.
    pub line: usize,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has no mark, and lines end with `\n`.
///
/// # Errors
/// The file has another encoding. NUL counts as invalid, because UTF-16 without a mark would
/// otherwise pass as UTF-8.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let is_invalid = |it| it == '\0' || (is_malformed && it == char::REPLACEMENT_CHARACTER);
    match text.find(is_invalid) {
        Some(at) => Err(NotText {
            line: text[..at].split('\n').count(),
        }),
        None => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}

/// A request's JSON without the byte order mark that it has if a client sends it from a file.
/// Requests are always UTF-8, so they need no [`decode`], which copies.
pub fn without_bom(json: &[u8]) -> &[u8] {
    json.strip_prefix("\u{feff}".as_bytes()).unwrap_or(json)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# größe 😀 \u{fffd}\nadmin admin\n";

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let marked = format!("\u{feff}{TEXT}");
        let windows = TEXT.replace('\n', "\r\n");
        let old_mac = TEXT.replace('\n', "\r");
        for saved in [
            TEXT.as_bytes(),
            marked.as_bytes(),
            windows.as_bytes(),
            &utf16_of(&format!("\u{feff}{windows}"), u16::to_le_bytes),
            old_mac.as_bytes(),
            &utf16_of(&marked, u16::to_le_bytes),
            &utf16_of(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(saved).as_deref(), Ok(TEXT), "{saved:?}");
        }
    }

    #[test]
    fn undecodable_text_is_refused_with_its_line() {
        let line = |bytes: &[u8]| decode(bytes).map_err(|error| error.line);
        assert_eq!(line(b"a\nb\ngr\xf6\xdfe"), Err(3), "Latin-1");
        assert_eq!(line(&utf16_of("a\nb", u16::to_le_bytes)), Err(1), "no mark");
        assert_eq!(line(b"\xff\xfea\0\n\0b"), Err(2), "half a character");
        assert_eq!(line(b"\xff\xfe\0\xd8a\0"), Err(1), "half a surrogate pair");
        assert_eq!(line(b"\xff\xfe\0\0a\0\0\0"), Err(1), "UTF-32");
        assert_eq!(line(b""), Ok(String::new()));
    }
}
