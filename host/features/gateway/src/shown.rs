//! Shows names that clients, plugins and other nodes chose, within texts of this node.
//!
//! A part of such a name must not look like the node's own text in an error or a list.
//! [`hostd_protocol::text`] replaces dangerous characters.
//!
//! This module must not know which protocol carries the text.

use std::borrow::Cow;

use hostd_protocol::text::{one_line, shortened};

/// Characters of a word that a message repeats.
const WORD_CHARS_MAX: usize = 128;

/// A word that a client sent, to be put in quotes in a message. A long one is cut.
pub(crate) fn word(bytes: &[u8]) -> String {
    // A character has up to four bytes. One more shows that there are more.
    let begin = &bytes[..bytes.len().min(4 * (WORD_CHARS_MAX + 1))];
    let text = String::from_utf8_lossy(begin);
    one_line(&shortened(&text, WORD_CHARS_MAX)).into_owned()
}

/// A name that is one field of a line whose fields are separated by spaces, as in CLIENT INFO.
pub(crate) fn field(text: &str) -> Cow<'_, str> {
    let line = one_line(text);
    if line.contains(char::is_whitespace) {
        return line.replace(char::is_whitespace, "\\x20").into();
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_within_its_field() {
        assert_eq!(field("größe"), "größe");
        assert_eq!(field("me user=root\nid=1"), "me\\x20user=root\\nid=1");
    }

    #[test]
    fn a_long_word_is_cut() {
        assert_eq!(word(b"get\xff\x1b"), "get\u{fffd}\\u{1b}");
        let long = "ü".repeat(100_000);
        assert_eq!(word(long.as_bytes()), "ü".repeat(128) + "…");
        assert_eq!(word(&[b'x'; 128]), "x".repeat(128));
        assert_eq!(word(&[b'x'; 129]), "x".repeat(128) + "…");
    }
}
