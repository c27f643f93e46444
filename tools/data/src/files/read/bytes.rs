//! Bytes that are written as text. `cafe` can be base64, hex, or four bytes as they are.

use data_encoding::HEXLOWER_PERMISSIVE;

pub(super) const ADVICE: &str = "say how bytes are written with --bytes base64, hex or text";

/// How bytes are written in a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spelling {
    /// In base64.
    Base64,
    /// As two hexadecimal digits each.
    Hex,
    /// As the text whose UTF-8 they are.
    Text,
}

/// Also with the prefix of PostgreSQL or MySQL.
pub(super) fn hex(text: &str) -> Option<Vec<u8>> {
    let digits = text
        .strip_prefix("\\x")
        .or(text.strip_prefix("0x"))
        .unwrap_or(text);
    HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()
}

/// What the values of one column show, if no option has said that they are base64.
#[derive(Clone, Copy, Default)]
pub(super) struct Base64 {
    /// The line of the first value, and its position there.
    pub(super) first: Option<(u64, usize)>,
    /// Whether a value ends with `=`, as hardly anything but base64 does.
    pub(super) has_padding: bool,
    has_hex: bool,
    has_other: bool,
}

impl Base64 {
    pub(super) fn add(&mut self, text: &str, line: u64, position: usize) {
        self.first.get_or_insert((line, position));
        self.has_padding |= text.ends_with('=');
        // Leading zeros in base64 look like hex, and show neither.
        if !self.has_other && !text.starts_with("AAA") {
            self.has_other = hex(text).is_none();
            self.has_hex |= !self.has_other;
        }
    }

    pub(super) fn looks_like_hex(self) -> bool {
        self.has_hex && !self.has_other
    }
}
