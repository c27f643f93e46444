//! JSON that a terminal can show.

use std::borrow::Cow;
use std::fmt::Write as _;

use super::is_invisible;

/// For a JSON document on one line: characters that cannot be seen become escapes, such as `\u009b`, which begins a control
/// sequence. JSON allows them only in strings, so programs read the same document.
pub fn json(document: &str) -> Cow<'_, str> {
    if !document.contains(is_invisible) {
        return Cow::Borrowed(document);
    }
    let mut shown = String::with_capacity(document.len() + 16);
    for character in document.chars() {
        if is_invisible(character) {
            for unit in character.encode_utf16(&mut [0; 2]) {
                let _ = write!(shown, "\\u{unit:04x}");
            }
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json as value};

    use super::*;

    #[test]
    fn unseen_characters_are_escaped_and_the_document_is_the_same() {
        let document =
            value!({ "a\u{9b}31m": ["\u{7f}", "gr\u{fc}n \u{202e}x\n\x1b", "\u{e0001}"] });
        let text = document.to_string();
        let shown = json(&text);
        assert!(!shown.contains(is_invisible), "{shown}");
        assert!(shown.contains("gr\u{fc}n \\u202ex"), "{shown}");
        assert_eq!(serde_json::from_str::<Value>(&shown).unwrap(), document);
    }
}
