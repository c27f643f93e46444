//! The parts of the value encoding: integers, lengths, tags, and the limits of one conversion.

use std::num::NonZeroU8;

use crate::{Dates, Invalid, Schema, Type, Variant};

/// How deeply containers may be nested in a value.
pub(crate) const DEPTH_MAX: usize = 32;

/// The steps that one conversion may take. The size of the input is no bound: one byte can stand for a record with a
/// thousand absent fields.
const STEPS_MAX: usize = 1 << 25;
/// The steps for one value. Looking at one field or variant in a search is one step.
pub(crate) const VALUE_STEPS: usize = 32;

/// What stands for the name of a field or variant.
pub(crate) type Tag = [u8; 3];

/// FNV-1a with 32 bits.
pub fn hash(text: &str) -> u32 {
    hash_bytes(text.as_bytes())
}

pub(crate) fn hash_bytes(bytes: &[u8]) -> u32 {
    bytes.iter().copied().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}

/// What stands for the name of a field or variant.
pub fn tag(name: &str) -> Tag {
    let [low, middle, high, _] = hash(name).to_le_bytes();
    [low, middle, high]
}

/// As `<[u8]>::is_ascii`. For 8 to 32 bytes it needs no loop: it reads both ends, which may overlap.
#[inline]
pub(crate) fn is_ascii(bytes: &[u8]) -> bool {
    if let Some(last) = bytes.last_chunk() {
        let is_clear =
            |chunk: &[u8; 16]| u128::from_ne_bytes(*chunk) & u128::from_ne_bytes([0x80; 16]) == 0;
        let chunks = bytes.as_chunks().0;
        is_clear(last)
            && is_clear(&chunks[0])
            && (bytes.len() <= 32 || chunks[1..].iter().all(is_clear))
    } else if let Some((first, last)) = bytes.first_chunk().zip(bytes.last_chunk()) {
        (u64::from_ne_bytes(*first) | u64::from_ne_bytes(*last)) & u64::from_ne_bytes([0x80; 8])
            == 0
    } else {
        bytes.iter().all(u8::is_ascii)
    }
}

/// The steps that [`Codec::for_bytes`] allows.
#[inline]
pub(crate) fn steps_for_bytes(bytes: usize) -> usize {
    VALUE_STEPS * (bytes.min(STEPS_MAX) * 64 + 2_048).min(STEPS_MAX / VALUE_STEPS)
}

/// What becomes of a field in JSON that its record lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownFields {
    /// It is an error.
    Refuse,
    /// It is left out.
    Skip,
    /// It fills the field whose name differs only in case, `-` and `_`. Without one it is left out.
    MatchOrSkip,
}

/// One conversion between JSON and the value encoding.
pub(crate) struct Codec<'a> {
    pub(crate) schema: &'a Schema,
    pub(crate) dates: Dates,
    /// As in [`Schema::check_arguments_at`].
    pub(crate) exact_at: Option<u64>,
    pub(crate) unknown_fields: UnknownFields,
    /// Whether it refuses repeated names and keys, and whole numbers that a float would round. Not before cluster version 15.
    pub(crate) is_strict: bool,
    /// Whether it refuses NaN, which passes every check that rejects by a comparison. For input, from cluster version 16 on.
    pub(crate) refuses_nan: bool,
    pub(crate) steps_left: usize,
    /// How many bytes of JSON may still go into absent fields. Then they are left out, which means the same.
    pub(crate) absent_bytes_left: usize,
    /// As [`Column::has_json_numbers`](crate::Column::has_json_numbers).
    pub(crate) has_json_numbers: bool,
    /// Whether JSON has the secret fields: to check or compare values, never to show them.
    pub(crate) shows_secrets: bool,
}

impl<'a> Codec<'a> {
    pub(crate) fn new(schema: &'a Schema, dates: Dates) -> Self {
        Self {
            schema,
            dates,
            exact_at: None,
            unknown_fields: UnknownFields::Refuse,
            is_strict: true,
            refuses_nan: false,
            steps_left: STEPS_MAX,
            absent_bytes_left: 0,
            has_json_numbers: false,
            shows_secrets: false,
        }
    }

    /// For a value of this size that a plugin has written. It pays fuel by the byte, so time and memory go by the byte too.
    pub(crate) fn for_bytes(schema: &'a Schema, dates: Dates, bytes: usize) -> Self {
        Self {
            steps_left: steps_for_bytes(bytes),
            absent_bytes_left: bytes.saturating_mul(16).saturating_add(4 << 10),
            ..Self::new(schema, dates)
        }
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Invalid> {
        let left = self.steps_left.checked_sub(steps);
        self.steps_left = left.ok_or_else(|| Invalid::new("is beyond the limit on items"))?;
        Ok(())
    }

    /// Accounts for a value inside `depth` containers, and resolves its type.
    pub(crate) fn enter(&mut self, ty: &'a Type, depth: usize) -> Result<&'a Type, Invalid> {
        if depth > DEPTH_MAX {
            return Err(Invalid::new("is nested too deeply"));
        }
        let ty = self.schema.resolve(ty);
        self.spend(match ty {
            Type::Record(fields) => VALUE_STEPS * (1 + fields.len()),
            Type::Enum(variants) => VALUE_STEPS + variants.len(),
            _ => VALUE_STEPS,
        })?;
        Ok(ty)
    }
}

/// The error for stored bytes that are not a value of their type.
#[cold]
pub(crate) fn malformed() -> Invalid {
    Invalid::new("is not encoded as its type requires")
}

pub(crate) fn unknown_variant() -> Invalid {
    Invalid::new("is a variant that the schema does not have")
}

/// The error for `any`, packed and 128-bit types.
pub(crate) fn not_a_value() -> Invalid {
    Invalid::new("has a type that hostd cannot encode")
}

/// Two's complement, little-endian, in the fewest bytes.
pub fn push_integer(number: i128, out: &mut Vec<u8>) {
    if number != 0 {
        let magnitude = if number < 0 { !number } else { number };
        let bits_with_sign = 129 - magnitude.leading_zeros() as usize;
        out.extend(&number.to_le_bytes()[..bits_with_sign.div_ceil(8)]);
    }
}

/// Reads an integer, a time or a duration, and checks its range.
pub(crate) fn integer(ty: &Type, bytes: &[u8]) -> Result<i128, Invalid> {
    let range = ty.stored_integers().ok_or_else(not_a_value)?;
    Some(any_integer(bytes)?)
        .filter(|number| range.contains(number))
        .ok_or_else(malformed)
}

#[inline]
pub(crate) fn any_integer(bytes: &[u8]) -> Result<i128, Invalid> {
    integer_of(bytes).ok_or_else(malformed)
}

/// Reads an integer in the value encoding. A loop over its few bytes is faster than a copy of unknown length.
#[inline]
pub fn integer_of(bytes: &[u8]) -> Option<i128> {
    let Some((last, rest)) = bytes.split_last() else {
        return Some(0);
    };
    let (rest, first) = (rest.iter().rev(), *last as i8);
    match bytes.len() {
        ..=8 => Some(
            rest.fold(i64::from(first), |all, byte| all << 8 | i64::from(*byte))
                .into(),
        ),
        9..=16 => Some(rest.fold(first.into(), |all, byte| all << 8 | i128::from(*byte))),
        _ => None,
    }
}

pub(crate) fn float(bytes: &[u8]) -> Result<f64, Invalid> {
    bytes
        .try_into()
        .map(f64::from_le_bytes)
        .map_err(|_| malformed())
}

pub(crate) fn uuid(bytes: &[u8]) -> Result<[u8; 16], Invalid> {
    bytes.try_into().map_err(|_| malformed())
}

pub(crate) fn boolean(bytes: &[u8]) -> Result<bool, Invalid> {
    match bytes {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(malformed()),
    }
}

/// The variant of an enum, and the bytes of its value.
pub(crate) fn variant<'t, 'b>(
    variants: &'t [Variant],
    bytes: &'b [u8],
) -> Result<(&'t Variant, &'b [u8]), Invalid> {
    let (stored, value) = bytes.split_first_chunk().ok_or_else(malformed)?;
    let variant = variants
        .iter()
        .find(|variant| tag(&variant.name) == *stored);
    match variant {
        None => Err(unknown_variant()),
        Some(Variant { ty: None, .. }) if !value.is_empty() => Err(malformed()),
        Some(variant) => Ok((variant, value)),
    }
}

/// Appends what `write` writes, with its length in LEB128 before it.
pub(crate) fn push_child(
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), Invalid>,
) -> Result<(), Invalid> {
    let start = begin_child(out);
    write(out)?;
    end_child(out, start);
    Ok(())
}

/// Makes room for the length of a value, and returns where the value begins.
#[inline]
pub fn begin_child(out: &mut Vec<u8>) -> usize {
    out.push(0);
    out.len()
}

/// Writes the length of the value that begins at `start`.
#[inline]
pub fn end_child(out: &mut Vec<u8>, start: usize) {
    let (mut at, mut length) = (start - 1, out.len() - start);
    while length >= 0x80 {
        out.insert(at, length as u8 | 0x80);
        at += 1;
        length >>= 7;
    }
    out[at] = length as u8;
}

/// Takes a length and so many bytes off the front.
#[inline]
pub(crate) fn take_child<'b>(bytes: &mut &'b [u8]) -> Result<&'b [u8], Invalid> {
    let child;
    (child, *bytes) = split_child(bytes).ok_or_else(malformed)?;
    Ok(child)
}

/// The bytes after a length, and the rest.
#[inline]
pub fn split_child(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = if let [length @ ..0x80, rest @ ..] = bytes {
        (usize::from(*length), rest)
    } else {
        let (length, length_bytes) = long_length(bytes)?;
        (length as usize, bytes.get(length_bytes.get().into()..)?)
    };
    rest.split_at_checked(length)
}

/// A length, and the bytes that it takes. They are returned in registers, so the caller's usual path needs no memory.
#[inline(never)]
fn long_length(bytes: &[u8]) -> Option<(u32, NonZeroU8)> {
    let mut length = 0u64;
    for (count, byte) in (1..=5).zip(bytes) {
        length |= u64::from(byte & 0x7f) << (7 * (count - 1));
        if *byte < 0x80 {
            return u32::try_from(length).ok().zip(NonZeroU8::new(count));
        }
    }
    None
}

/// Takes one field of a record off the front.
#[inline]
pub(crate) fn take_field<'b>(bytes: &mut &'b [u8]) -> Result<(Tag, &'b [u8]), Invalid> {
    let (tag, rest) = bytes.split_first_chunk().ok_or_else(malformed)?;
    *bytes = rest;
    Ok((*tag, take_child(bytes)?))
}

/// The value of one field of a record. If it occurs twice, the last one counts.
pub(crate) fn field<'b>(mut record: &'b [u8], name: &str) -> Result<Option<&'b [u8]>, Invalid> {
    let wanted = tag(name);
    let mut found = None;
    while !record.is_empty() {
        let (tag, value) = take_field(&mut record)?;
        if tag == wanted {
            found = Some(value);
        }
    }
    Ok(found)
}

/// The bytes of a text in hexadecimal.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else {
        return None;
    };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |&[high, low]: &[u8; 2]| Some((digit(high)? * 16 + digit(low)?) as u8);
    pairs.iter().map(byte).collect()
}
