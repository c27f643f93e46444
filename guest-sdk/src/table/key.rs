//! Encodes the fields of primary keys and indexes as the tuples of FoundationDB, whose bytes sort as the values do.

use core::fmt;
use core::time::Duration;

use crate::clock::stored_nanos;
use crate::{Key, Time, Value};

const NONE: u8 = 0x00;
const BYTES: u8 = 0x01;
const TEXT: u8 = 0x02;
/// Other integers add their number of bytes to this code, or subtract it if they are negative.
const ZERO: u8 = 0x14;
/// An integer of this many bytes has its length after the code, in one's complement if it is negative.
const LONG: u8 = 9;
const FLOAT: u8 = 0x21;
const FALSE: u8 = 0x26;
const TRUE: u8 = 0x27;
/// Sorts after the first byte of every field.
pub(super) const AFTER_ALL: u8 = 0xff;

/// A type that a field of an index can have: `bool`, numbers, text, bytes, timestamps, dates, [`Time`], `Duration`,
/// enums without values, and newtypes and `Option`s of these.
///
/// Text sorts by its bytes, an enum by the names of its variants, and `None` first.
#[diagnostic::on_unimplemented(
    message = "rows cannot be sorted by `{Self}`",
    note = "keys and indexes take bool, numbers, text, bytes, timestamps, dates, times, durations, enums without values, and newtypes of these"
)]
pub trait KeyField: Value {
    /// How messages show it. The encoding does not tell a date from a number.
    #[doc(hidden)]
    fn take_key_text(key: &mut &[u8]) -> Option<String> {
        field_text(key)
    }

    /// Appends the encoding.
    fn write_key(&self, out: &mut Vec<u8>);

    /// Whether it is `None`, which any number of rows may have in a unique index.
    fn is_absent(&self) -> bool {
        false
    }
}

/// A type that a field with `#[key]` can have: a [`KeyField`] that is not optional and not a float.
#[diagnostic::on_unimplemented(
    message = "a field with #[key] cannot be `{Self}`",
    note = "primary keys take bool, integers, text, bytes, timestamps, dates, times, durations, enums without values, and newtypes of these"
)]
pub trait PrimaryKeyField: KeyField {}

/// Appends a field of a primary key. It exists for its bound.
pub fn write_primary<T: PrimaryKeyField>(field: &T, out: &mut Vec<u8>) {
    field.write_key(out);
}

pub(super) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_escaped(BYTES, bytes, out);
}

/// Appends text, or the name of a variant.
pub fn write_text(text: &str, out: &mut Vec<u8>) {
    write_escaped(TEXT, text.as_bytes(), out);
}

fn write_escaped(code: u8, mut rest: &[u8], out: &mut Vec<u8>) {
    out.reserve(rest.len() + 2);
    out.push(code);
    while let Some(zero) = rest.iter().position(|byte| *byte == 0) {
        out.extend_from_slice(&rest[..=zero]);
        out.push(0xff);
        rest = &rest[zero + 1..];
    }
    out.extend_from_slice(rest);
    out.push(0);
}

fn write_integer(is_negative: bool, magnitude: u64, out: &mut Vec<u8>) {
    let unused = magnitude.leading_zeros() / 8;
    let length = 8 - unused as u8;
    let (code, bits) = if is_negative {
        (ZERO - length, !magnitude)
    } else {
        (ZERO + length, magnitude)
    };
    out.push(code);
    let end = out.len() + usize::from(length);
    // A copy of a fixed size is a single store.
    out.extend_from_slice(&bits.wrapping_shl(8 * unused).to_be_bytes());
    out.truncate(end);
}

/// Appends an integer whose magnitude has at most 72 bits.
pub(crate) fn write_wide(number: i128, out: &mut Vec<u8>) {
    let magnitude = number.unsigned_abs();
    if let Ok(magnitude) = u64::try_from(magnitude) {
        return write_integer(number < 0, magnitude, out);
    }
    let (head, bits) = if number < 0 {
        ([ZERO - LONG, !LONG], !magnitude)
    } else {
        ([ZERO + LONG, LONG], magnitude)
    };
    out.extend_from_slice(&head);
    out.extend_from_slice(&bits.to_be_bytes()[usize::from(16 - LONG)..]);
}

/// The reverse of [`write_wide`].
pub(crate) fn take_wide(input: &mut &[u8]) -> Option<i128> {
    let code = *input.split_off_first()?;
    let (sign, flipped) = if code < ZERO { (-1, 0xff) } else { (1, 0) };
    let length = Some(code.abs_diff(ZERO)).filter(|length| *length <= LONG)?;
    if length == LONG {
        *input = input.strip_prefix(&[LONG ^ flipped])?;
    }
    let shift_in = |number: i128, byte: &u8| number << 8 | i128::from(byte ^ flipped);
    Some(
        sign * input
            .split_off(..usize::from(length))?
            .iter()
            .fold(0, shift_in),
    )
}

macro_rules! primary {
    ($($type:ty),* => |$value:ident, $out:ident| $write:expr) => {$(
        impl KeyField for $type {
            fn write_key(&self, $out: &mut Vec<u8>) {
                let $value = self;
                $write;
            }
        }

        impl PrimaryKeyField for $type {}
    )*};
}

primary!(bool => |value, out| out.push(if *value { TRUE } else { FALSE }));
primary!(u64 => |number, out| write_integer(false, *number, out));
primary!(i64 => |number, out| write_integer(*number < 0, number.unsigned_abs(), out));
primary!(u8, u16, u32, i8, i16, i32 => |number, out| i64::from(*number).write_key(out));
primary!(Time => |time, out| time.as_nanos().write_key(out));
primary!(Duration => |duration, out| stored_nanos(*duration).write_key(out));
primary!(String => |text, out| write_text(text, out));
primary!(Vec<u8>, Key => |bytes, out| write_bytes(bytes, out));

impl<const N: usize> KeyField for [u8; N] {
    fn write_key(&self, out: &mut Vec<u8>) {
        write_bytes(self, out);
    }
}

impl<const N: usize> PrimaryKeyField for [u8; N] {}

impl KeyField for f64 {
    fn write_key(&self, out: &mut Vec<u8>) {
        let flipped = if self.is_sign_negative() {
            u64::MAX
        } else {
            1 << 63
        };
        out.push(FLOAT);
        out.extend_from_slice(&(self.to_bits() ^ flipped).to_be_bytes());
    }
}

impl KeyField for f32 {
    fn write_key(&self, out: &mut Vec<u8>) {
        f64::from(*self).write_key(out);
    }
}

impl<T: KeyField> KeyField for Option<T> {
    fn write_key(&self, out: &mut Vec<u8>) {
        match self {
            Some(value) => value.write_key(out),
            None => out.push(NONE),
        }
    }

    fn is_absent(&self) -> bool {
        self.as_ref().is_none_or(T::is_absent)
    }
}

/// Takes one field off the front of a key, and returns its text.
pub type FieldText = fn(&mut &[u8]) -> Option<String>;

/// Shows an encoded primary key in a message: `42`, `row-a/7`. It has the [`KeyField::take_key_text`] of the key's fields, if they
/// are known.
pub(crate) struct KeyText<'key>(pub(crate) &'key [u8], pub(crate) &'static [FieldText]);

impl fmt::Display for KeyText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        let mut separator = "";
        let mut known = self.1.iter().copied();
        while !rest.is_empty() {
            let before = rest;
            let Some(field) = known.next().unwrap_or(field_text)(&mut rest) else {
                return write!(f, "{separator}{}", before.escape_ascii());
            };
            write!(f, "{separator}{field}")?;
            separator = "/";
        }
        Ok(())
    }
}

fn field_text(input: &mut &[u8]) -> Option<String> {
    let code = *input.split_off_first()?;
    match code {
        FALSE | TRUE => Some((code == TRUE).to_string()),
        BYTES => Some(unescape(input)?.escape_ascii().to_string()),
        TEXT => String::from_utf8(unescape(input)?).ok(),
        _ if code.abs_diff(ZERO) <= 8 => {
            let (sign, flipped) = if code < ZERO { ("-", 0xff) } else { ("", 0) };
            let bytes = input.split_off(..usize::from(code.abs_diff(ZERO)))?;
            let shift_in = |number: u64, byte: &u8| number << 8 | u64::from(byte ^ flipped);
            Some(format!("{sign}{}", bytes.iter().fold(0, shift_in)))
        }
        _ => None,
    }
}

fn unescape(input: &mut &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        let byte = *input.split_off_first()?;
        if byte == 0 {
            let Some(rest) = input.strip_prefix(&[0xff]) else {
                return Some(bytes);
            };
            *input = rest;
        }
        bytes.push(byte);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(field: &impl KeyField) -> Vec<u8> {
        let mut out = Vec::new();
        field.write_key(&mut out);
        out
    }

    fn assert_sorted(fields: &[impl KeyField]) {
        for pair in fields.windows(2) {
            // Also the last key that begins with the smaller field is smaller.
            let end = [key(&pair[0]), vec![AFTER_ALL]].concat();
            assert!(end <= key(&pair[1]), "{end:?}");
        }
    }

    #[test]
    fn keys_sort_as_their_values() {
        assert_sorted(&[i64::MIN, -257, -256, -255, -1, 0, 1, 255, 256, i64::MAX]);
        assert_sorted(&[0, 1 << 63, u64::MAX]);
        assert_sorted(&[f64::NEG_INFINITY, -1.5, -0.0, 0.0, 1e-300, f64::INFINITY]);
        assert_sorted(&["", "\0", "a", "a\0", "a\0b", "ab"].map(String::from));
        assert_sorted(&[None, Some(false), Some(true)]);
    }

    #[test]
    fn messages_show_the_fields_of_a_key() {
        let text = key(&"a\0é".to_owned());
        let fields = [text, key(&-256), key(&0), key(&[0, 0xff]), key(&true)];
        let shown = KeyText(&fields.concat(), &[]).to_string();
        assert_eq!(shown, "a\0é/-256/0/\\x00\\xff/true");
        assert_eq!(
            KeyText(b"\x15\x07\x16\x01", &[]).to_string(),
            "7/\\x16\\x01"
        );
    }
}
