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
/// The file has another encoding, which cannot be recognised.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest)?,
        bytes => utf8(bytes)?,
    };
    if text.contains('\r') {
        return Ok(text.replace("\r\n", "\n").replace('\r', "\n"));
    }
    Ok(text)
}

fn utf8(bytes: &[u8]) -> Result<String, NotText> {
    let valid = match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => return Ok(text.to_owned()),
        // UTF-16 without a mark looks like this.
        Ok(text) => text.find('\0').unwrap_or_default(),
        Err(error) => error.valid_up_to(),
    };
    Err(NotText {
        line: bytes[..valid].split(|byte| *byte == b'\n').count(),
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let units = bytes.chunks(2).map(|pair| match pair {
        [one, other] => unit([*one, *other]),
        // Half a unit is no character.
        _ => 0xd800,
    });
    let mut text = String::with_capacity(bytes.len() / 2);
    for character in char::decode_utf16(units) {
        match character {
            Ok(character) if character != '\0' => text.push(character),
            _ => {
                let line = 1 + text.matches('\n').count();
                return Err(NotText { line });
            }
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# größe\nadmin admin\n";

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
        assert_eq!(line(b""), Ok(String::new()));
    }
}
