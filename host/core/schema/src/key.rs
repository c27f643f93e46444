//! The key encoding, which sorts as its values do: a subset of FoundationDB's tuple encoding. One part of a key is
//! converted from and to the value encoding.

use crate::scalar::{self, Scalar};
use crate::value::{self, malformed};
use crate::{Dates, Invalid, Type, case};

/// An absent value. It sorts first.
pub const NONE: u8 = 0x00;
const BYTES: u8 = 0x01;
const TEXT: u8 = 0x02;
/// An integer with n bytes has the code `ZERO + n`, or `ZERO - n` if it is negative.
const ZERO: u8 = 0x14;
/// An integer of this many bytes or more has its length after the code, in one's complement if it is negative.
const LONG: u8 = 9;
const FLOAT: u8 = 0x21;
/// The whole part for false.
pub const FALSE: u8 = 0x26;
/// The whole part for true.
pub const TRUE: u8 = 0x27;
/// Stands before the bytes of a UUID.
pub const UUID: u8 = 0x30;
/// Follows a zero that does not end its string.
const ESCAPE: u8 = 0xff;
const SIGN: u64 = 1 << 63;

/// Appends a part, given in the value encoding of a resolved scalar type.
pub(crate) fn push(ty: &Type, value: &[u8], out: &mut Vec<u8>) -> Result<(), Invalid> {
    match ty {
        Type::Bool => out.push(if value::boolean(value)? { TRUE } else { FALSE }),
        Type::Text => push_text(value, out),
        Type::Bytes | Type::FixedBytes(_) => push_bytes(value, out),
        Type::Enum(variants) => {
            let (variant, _) = value::variant(variants, value)?;
            push_variant(&variant.name, variant.rank, out);
        }
        Type::Uuid => {
            out.push(UUID);
            out.extend(value::uuid(value)?);
        }
        Type::F32 | Type::F64 => push_float(value::float(value)?, out),
        _ => push_integer(value::integer(ty, value)?, out),
    }
    Ok(())
}

/// Appends a float.
pub fn push_float(number: f64, out: &mut Vec<u8>) {
    let bits = number.to_bits();
    out.push(FLOAT);
    out.extend(if bits & SIGN == 0 { bits ^ SIGN } else { !bits }.to_be_bytes());
}

/// Appends bytes that are no text.
pub fn push_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    push_string(BYTES, bytes, out);
}

pub(crate) fn push_variant(name: &str, rank: Option<u32>, out: &mut Vec<u8>) {
    match rank {
        Some(rank) => push_integer(rank.into(), out),
        None => push_text(name.as_bytes(), out),
    }
}

/// Appends a text.
#[inline]
pub fn push_text(text: &[u8], out: &mut Vec<u8>) {
    push_string(TEXT, text, out);
}

fn push_string(code: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(code);
    if has_zero(bytes) {
        for byte in bytes {
            out.push(*byte);
            if *byte == 0 {
                out.push(ESCAPE);
            }
        }
    } else {
        out.extend_from_slice(bytes);
    }
    out.push(0);
}

/// Tests eight bytes at a time, which `contains` does only for long strings.
fn has_zero(bytes: &[u8]) -> bool {
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    let in_word = |word: &[u8; 8]| {
        let word = u64::from_ne_bytes(*word);
        word.wrapping_sub(ONES) & !word & (ONES << 7) != 0
    };
    match bytes.last_chunk() {
        Some(last) => in_word(last) || bytes.as_chunks().0.iter().any(in_word),
        None => bytes.contains(&0),
    }
}

/// Appends an integer that is not negative, from a value encoding of at most eight bytes.
#[inline]
pub(crate) fn push_natural(mut value: &[u8], out: &mut Vec<u8>) {
    while let [digits @ .., 0] = value {
        value = digits;
    }
    out.push(ZERO + value.len() as u8);
    for digit in value.iter().rev() {
        out.push(*digit);
    }
}

/// Appends an integer, a time, or the units of a decimal.
pub fn push_integer(number: i128, out: &mut Vec<u8>) {
    let magnitude = number.unsigned_abs();
    let length = 16 - (magnitude.leading_zeros() / 8) as u8;
    let (code, digits) = if number < 0 {
        (ZERO - length.min(LONG), !magnitude)
    } else {
        (ZERO + length.min(LONG), magnitude)
    };
    out.push(code);
    if length >= LONG {
        out.push(if number < 0 { !length } else { length });
    }
    out.extend(&digits.to_be_bytes()[usize::from(16 - length)..]);
}

/// The size of the first part, whatever its type is.
pub fn part_bytes(key: &[u8]) -> Option<usize> {
    let bytes = match *key.first()? {
        NONE | FALSE | TRUE => 1,
        FLOAT => 9,
        UUID => 17,
        BYTES | TEXT => {
            1 + (1..key.len()).find(|at| key[*at] == 0 && key.get(at + 1) != Some(&ESCAPE))?
        }
        code => match code.abs_diff(ZERO) {
            digits @ ..LONG => 1 + usize::from(digits),
            LONG => 2 + usize::from(long_length(code, *key.get(1)?).unwrap_or(LONG)),
            _ => return None,
        },
    };
    (bytes <= key.len()).then_some(bytes)
}

/// As [`part_bytes`], as nodes compute it that know no decimals and UUIDs. A plugin can give any bytes as a part.
pub(crate) fn part_bytes_before_14(key: &[u8]) -> Option<usize> {
    const LONG_BYTES: usize = 2 + LONG as usize;
    match *key.first()? {
        UUID => None,
        code if code.abs_diff(ZERO) == LONG => (LONG_BYTES <= key.len()).then_some(LONG_BYTES),
        _ => part_bytes(key),
    }
}

/// The number of bytes of a long integer, from the byte after its code. A decimal has at most 12.
fn long_length(code: u8, stored: u8) -> Option<u8> {
    Some(if code < ZERO { !stored } else { stored }).filter(|length| (LONG..=12).contains(length))
}

/// Gives equal floats the same bytes: -0 becomes 0, and every NaN the one that sorts after infinity.
pub(crate) fn normalize(mut key: &mut [u8]) {
    const NAN: u64 = 0x7ff8 << 48;
    while let Some(part) = part_bytes(key).and_then(|bytes| key.split_off_mut(..bytes)) {
        if let [FLOAT, digits @ ..] = part
            && let Some(digits) = digits.first_chunk_mut()
        {
            let stored = u64::from_be_bytes(*digits);
            let number = f64::from_bits(if stored & SIGN == 0 {
                !stored
            } else {
                stored ^ SIGN
            });
            if number == 0.0 {
                *digits = SIGN.to_be_bytes();
            } else if number.is_nan() {
                *digits = (SIGN | NAN).to_be_bytes();
            }
        }
    }
}

/// Turns the last part, which begins at `start`, into lowercase if it is a text. Its code, escapes and end are no letters.
pub fn fold(key: &mut Vec<u8>, start: usize) {
    if key.get(start) == Some(&TEXT) {
        case::fold(key, start);
    }
}

/// The range of the texts or bytes that begin with this part.
pub fn beginning_with(mut part: Vec<u8>) -> Option<(Vec<u8>, Vec<u8>)> {
    if !matches!(part[..], [BYTES | TEXT, .., 0]) {
        return None;
    }
    part.pop();
    let last = part.iter().rposition(|byte| *byte != u8::MAX)?;
    let end = [&part[..last], &[part[last] + 1]].concat();
    Some((part, end))
}

/// Takes a part of a primary key off the front, and returns its value encoding.
pub(crate) fn take(ty: &Type, key: &mut &[u8]) -> Result<Vec<u8>, Invalid> {
    let mut value = Vec::new();
    match (ty, *key.split_off_first().ok_or_else(malformed)?) {
        (Type::Bool, code @ (FALSE | TRUE)) => Scalar::Bool(code == TRUE).encode(&mut value),
        (Type::Uuid, UUID) => value.extend(key.split_off(..16).ok_or_else(malformed)?),
        (Type::Enum(variants), code) if ty.is_ordered_enum() => {
            let rank = take_integer(code, key).and_then(|rank| usize::try_from(rank).ok());
            let variant = rank.and_then(|rank| variants.get(rank));
            Scalar::Variant(&variant.ok_or_else(malformed)?.name).encode(&mut value);
        }
        (Type::Text | Type::Enum(_), TEXT) | (Type::Bytes | Type::FixedBytes(_), BYTES) => {
            let string = take_string(key).ok_or_else(malformed)?;
            scalar::parse(ty, &string, Dates::default())?.encode(&mut value);
        }
        (_, code) => {
            let in_range = |number: &i128| {
                ty.stored_integers()
                    .is_some_and(|range| range.contains(number))
            };
            let number = take_integer(code, key).filter(in_range);
            Scalar::Integer(number.ok_or_else(malformed)?).encode(&mut value);
        }
    }
    Ok(value)
}

/// Takes text or bytes off the front, where their code is taken already.
pub fn take_string(key: &mut &[u8]) -> Option<Vec<u8>> {
    let mut string = Vec::new();
    loop {
        let byte = *key.split_off_first()?;
        if byte == 0 {
            let Some(rest) = key.strip_prefix(&[ESCAPE]) else {
                return Some(string);
            };
            *key = rest;
        }
        string.push(byte);
    }
}

/// Takes the integer with this code off the front. It accepts only the shortest form, so that two keys never have the same text.
pub fn take_integer(code: u8, key: &mut &[u8]) -> Option<i128> {
    let mut length = Some(code.abs_diff(ZERO)).filter(|length| *length <= LONG)?;
    let (sign, flip) = if code < ZERO { (-1, 0xff) } else { (1, 0) };
    if length == LONG {
        length = long_length(code, *key.split_off_first()?)?;
    }
    let digits = key.split_off(..usize::from(length))?;
    let magnitude = digits
        .iter()
        .fold(0, |number, digit| number << 8 | i128::from(digit ^ flip));
    (digits.first() != Some(&flip)).then_some(sign * magnitude)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_zero_is_found_at_every_position() {
        for (length, filler) in (0..28).zip([1, 0x80, 0xff].into_iter().cycle()) {
            for at in 0..=length {
                let mut bytes = vec![filler; length + 1];
                bytes[at] = 0;
                assert_eq!(super::has_zero(&bytes[..length]), at < length);
            }
        }
    }
}
