//! Text that clients and plugins choose, made safe for the place where it is shown.
//!
//! A name, a value or an error text can hold any character. Written as it is, it could begin a line of its own
//! in a log, look like another access rule, or control the reader's terminal. There is one function for each
//! kind of place. Each replaces only what does harm there: ordinary text comes out as it went in.
//!
//! [`decode()`], [`secret()`], [`size()`] and [`check_address`] read what people write.

mod address;
mod decode;
mod excerpt;
mod json;
mod secret;
mod size;

use std::borrow::Cow;

pub use address::check_address;
pub use decode::{NotText, decode, without_bom};
pub use excerpt::excerpts;
pub use json::json;
pub use secret::{entries, secret, setting};
pub use size::{show_size, size};

/// For one line among others: a log, an error message, a list. Line breaks, control characters and marks
/// that change the direction of text become escapes, such as `\n` and `\u{1b}`.
pub fn one_line(text: &str) -> Cow<'_, str> {
    escaped(text, acts_on_text)
}

/// For a terminal, where text may have several lines: as [`one_line`], but line breaks and tabs stay.
pub fn terminal(text: &str) -> Cow<'_, str> {
    escaped(text, |character| {
        acts_on_text(character) && !matches!(character, '\n' | '\t')
    })
}

/// For a cell of a table whose columns are separated by spaces: as [`one_line`], and in quotation marks if it
/// could be taken for several cells, because it begins or ends with a space or has two in a row.
pub fn cell(text: &str) -> Cow<'_, str> {
    let line = one_line(text);
    let is_unclear = line.starts_with([' ', '"']) || line.ends_with(' ') || line.contains("  ");
    if is_unclear {
        return Cow::Owned(format!("\"{}\"", line.replace('"', "\\\"")));
    }
    line
}

/// The first `chars_max` characters, followed by `…` if there are more.
pub fn shortened(text: &str, chars_max: usize) -> Cow<'_, str> {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => Cow::Owned(format!("{}…", &text[..end])),
        None => Cow::Borrowed(text),
    }
}

/// Whether a character cannot be seen, so that two names that differ in it look alike: control characters, and
/// what Unicode calls default ignorable (marks of direction, of width zero, and the like).
pub fn is_invisible(character: char) -> bool {
    acts_on_text(character)
        || matches!(character,
            '\u{ad}'
            | '\u{34f}'
            | '\u{115f}'..='\u{1160}'
            | '\u{17b4}'..='\u{17b5}'
            | '\u{180b}'..='\u{180f}'
            | '\u{200c}'..='\u{200d}'
            | '\u{206a}'..='\u{206f}'
            | '\u{3164}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{ffa0}'
            | '\u{fff0}'..='\u{fff8}'
            | '\u{1bca0}'..='\u{1bca3}'
            | '\u{1d173}'..='\u{1d17a}'
            | '\u{e0000}'..='\u{e0fff}')
}

/// Whether a character acts on the text around it instead of being shown: it ends a line, controls a terminal,
/// changes the direction of what follows, or separates words without a gap. Joiners and variation selectors are
/// not among them: Persian and emoji need them.
pub(crate) fn acts_on_text(character: char) -> bool {
    character.is_control()
        || matches!(character,
            '\u{61c}'
            | '\u{200b}'
            | '\u{200e}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{2069}'
            | '\u{feff}')
}

fn escaped(text: &str, is_harmful: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.chars().any(&is_harmful) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if is_harmful(character) {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Text that tries everything: a line of its own, a colour, a title, a reversed end, a hidden difference.
    const HARMFUL: &str = "a\nbob admin\r\u{1b}[31m\u{9b}2J\u{7}\u{202e}gpj\u{2028}\u{200b}";

    const ORDINARY: [&str; 6] = [
        "alice",
        "two words",
        "größe 日本 (50 %)",
        "C:\\temp \"x\"",
        "\u{645}\u{6cc}\u{200c}\u{62e}\u{648}\u{627}\u{647}\u{645}",
        "\u{1f468}\u{200d}\u{1f4bb} \u{2764}\u{fe0f}",
    ];

    #[test]
    fn text_stays_on_its_line() {
        let shown = one_line(HARMFUL);
        assert_eq!(
            shown,
            r"a\nbob admin\r\u{1b}[31m\u{9b}2J\u{7}\u{202e}gpj\u{2028}\u{200b}"
        );
        assert_eq!(shown.lines().count(), 1);
        assert!(!shown.contains(is_invisible), "{shown}");
    }

    #[test]
    fn a_terminal_is_not_controlled_and_keeps_its_lines() {
        assert_eq!(
            terminal("one\n\ttwo\u{1b}]0;title\u{7}\r\n"),
            "one\n\ttwo\\u{1b}]0;title\\u{7}\\r\n"
        );
    }

    #[test]
    fn ordinary_text_stays_as_it_is() {
        for text in ORDINARY {
            assert_eq!(one_line(text), text);
            assert_eq!(terminal(text), text);
            assert_eq!(cell(text), text);
        }
    }

    #[test]
    fn a_cell_is_not_taken_for_two() {
        assert_eq!(cell("x        99  forged"), "\"x        99  forged\"");
        assert_eq!(cell(" x"), "\" x\"");
        assert_eq!(cell("x "), "\"x \"");
        assert_eq!(cell("\" x\""), "\"\\\" x\\\"\"");
        assert_eq!(cell("a\n  b"), "\"a\\n  b\"");
        assert_eq!(cell(""), "");
    }

    #[test]
    fn long_text_is_cut_between_characters() {
        assert_eq!(shortened("größe", 5), "größe");
        assert_eq!(shortened("größe", 4), "größ…");
        assert_eq!(shortened("", 0), "");
    }
}
