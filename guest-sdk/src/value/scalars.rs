//! Values without parts.

use core::time::Duration;

use super::Value;
use super::parts::{write_bytes_field, write_field};
use crate::bytes::{copy, copy_text, ends};
use crate::clock::stored_nanos;
use crate::encoded_reply::Tally;
use crate::replies::ReplyBuffer;
use crate::schema::{Type, Types};
use crate::{IntoReply as _, Key, Result, Time};

/// Implements [`Value`] for a type that is a reply already.
macro_rules! scalar {
    ($type:ty, $schema:ident, $tally:expr, |$value:pat_param, $out:pat_param| $encode:expr, |$bytes:ident| $decode:expr $(, $field:expr)?) => {
        impl Value for $type {
            fn value_type(_: &mut Types) -> Type {
                Type::$schema
            }

            fn encode(&self, $out: &mut Vec<u8>) {
                let $value = self;
                $encode;
            }

            $(fn encode_field(&self, tag: u32, out: &mut Vec<u8>) {
                $field(tag, self, out);
            })?

            fn decode($bytes: &[u8]) -> Option<Self> {
                $decode
            }

            fn __tally(&self, tally: &mut Tally) {
                $tally(self, tally);
            }

            fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
                self.into_reply(out)
            }
        }
    };
}

scalar!(
    bool,
    Bool,
    tally_fixed,
    |value, out| out.push(u8::from(*value)),
    |bytes| matches!(bytes, [0 | 1]).then(|| bytes == [1])
);
scalar!(
    i64,
    I64,
    tally_fixed,
    |number, out| encode_signed(*number, out),
    |bytes| decode_signed(bytes),
    |tag, number: &i64, out| write_signed_field(tag, *number, out)
);
scalar!(
    f64,
    F64,
    tally_fixed,
    |number, out| out.extend_from_slice(&number.to_le_bytes()),
    |bytes| bytes.try_into().ok().map(f64::from_le_bytes)
);
scalar!(
    String,
    Text,
    |text: &String, tally: &mut Tally| tally.item(text.len()),
    |text, out| out.extend_from_slice(text.as_bytes()),
    |bytes| copy_text(bytes),
    |tag, text: &String, out| write_bytes_field(tag, text.as_bytes(), out)
);
scalar!(
    Key,
    Bytes,
    |key: &Key, tally: &mut Tally| tally.item(key.len()),
    |key, out| out.extend_from_slice(key),
    |bytes| Some(Key(copy(bytes))),
    write_bytes_field
);
scalar!(
    Duration,
    Duration,
    tally_duration,
    |duration, out| stored_nanos(*duration).encode(out),
    |bytes| u64::decode(bytes).map(Duration::from_nanos)
);

fn tally_fixed<T>(_: &T, tally: &mut Tally) {
    tally.item(size_of::<T>());
}

/// A reply can have a duration that is too long for the encoding.
fn tally_duration(duration: &Duration, tally: &mut Tally) {
    match u64::try_from(duration.as_nanos()) {
        Ok(nanos) => tally_fixed(&nanos, tally),
        Err(_) => tally.need_tokens(),
    }
}

/// The size of a number's encoding.
#[inline]
fn signed_bytes(number: i64) -> u32 {
    // The highest bit that differs from the one below it is the sign. Zero has none.
    (71 - (number ^ (number << 1)).leading_zeros()) / 8
}

fn encode_signed(number: i64, out: &mut Vec<u8>) {
    let end = out.len() + signed_bytes(number) as usize;
    // A copy of a fixed size is a single store.
    out.extend_from_slice(&number.to_le_bytes());
    out.truncate(end);
}

#[inline(never)]
fn write_signed_field(tag: u32, number: i64, out: &mut Vec<u8>) {
    let length = signed_bytes(number);
    let mut field = [0; 12];
    field[..4].copy_from_slice(&(tag | length << 24).to_le_bytes());
    field[4..].copy_from_slice(&number.to_le_bytes());
    out.extend_from_slice(&field);
    out.truncate(out.len() - 8 + length as usize);
}

#[inline]
fn decode_signed(bytes: &[u8]) -> Option<i64> {
    (bytes.len() <= 8).then(|| sign_extend(bytes))
}

/// The number in at most eight bytes.
#[inline(never)]
fn sign_extend(bytes: &[u8]) -> i64 {
    match *bytes {
        [a] => a.cast_signed().into(),
        [a, b] => i16::from_le_bytes([a, b]).into(),
        [a, b, c] => i64::from(a) | i64::from(i16::from_le_bytes([b, c])) << 8,
        [] => 0,
        _ => {
            let [low, high] = ends(bytes);
            let high = i64::from(i32::from_le_bytes(high)) << (8 * (bytes.len() - 4));
            high | i64::from(u32::from_le_bytes(low))
        }
    }
}

/// Appends an integer of at most 72 bits.
pub(crate) fn encode_wide(number: i128, out: &mut Vec<u8>) {
    match i64::try_from(number) {
        Ok(number) => encode_signed(number, out),
        Err(_) => out.extend_from_slice(&number.to_le_bytes()[..9]),
    }
}

pub(crate) fn decode_wide(bytes: &[u8]) -> Option<i128> {
    match bytes.split_first_chunk() {
        Some((low, [high])) => {
            Some(i128::from(*high as i8) << 64 | i128::from(u64::from_le_bytes(*low)))
        }
        _ => decode_signed(bytes).map(i128::from),
    }
}

/// Appends an integer of any size.
pub(crate) fn encode_long(number: i128, out: &mut Vec<u8>) {
    if let Ok(number) = i64::try_from(number) {
        return encode_signed(number, out);
    }
    let sign_bits = (number ^ (number >> 127)).leading_zeros() as usize;
    out.extend_from_slice(&number.to_le_bytes()[..16 - (sign_bits - 1) / 8]);
}

pub(crate) fn decode_long(bytes: &[u8]) -> Option<i128> {
    match bytes.split_first_chunk() {
        Some((low, high @ [_, ..])) => {
            Some(i128::from(decode_signed(high)?) << 64 | i128::from(u64::from_le_bytes(*low)))
        }
        _ => decode_signed(bytes).map(i128::from),
    }
}

impl Value for () {
    fn value_type(_: &mut Types) -> Type {
        Type::Unit
    }

    fn encode(&self, _: &mut Vec<u8>) {}

    fn __tally(&self, tally: &mut Tally) {
        tally_fixed(self, tally);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.is_empty().then_some(())
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.into_reply(out)
    }
}

impl Value for u64 {
    fn value_type(_: &mut Types) -> Type {
        Type::U64
    }

    fn encode(&self, out: &mut Vec<u8>) {
        if let Ok(number) = i64::try_from(*self) {
            encode_signed(number, out);
        } else {
            out.extend_from_slice(&self.to_le_bytes());
            out.push(0);
        }
    }

    fn encode_field(&self, tag: u32, out: &mut Vec<u8>) {
        match i64::try_from(*self) {
            Ok(number) => write_signed_field(tag, number, out),
            Err(_) => write_field(tag, self, out),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first_chunk() {
            Some((number, [0])) => Some(Self::from_le_bytes(*number)),
            _ => decode_signed(bytes)?.try_into().ok(),
        }
    }

    fn __tally(&self, tally: &mut Tally) {
        tally_fixed(self, tally);
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        match i64::try_from(self) {
            Ok(number) => number.into_reply(out),
            Err(_) => self.to_string().into_reply(out),
        }
    }
}

/// Implements [`Value`] for a type that is encoded as a wider one.
macro_rules! narrow {
    ($type:ty, $schema:ident, $wide:ty, $widen:expr, $narrow:expr $(, $($more:tt)*)?) => {
        impl Value for $type {
            fn value_type(_: &mut Types) -> Type {
                Type::$schema
            }

            fn encode(&self, out: &mut Vec<u8>) {
                $widen(*self).encode(out);
            }

            fn encode_field(&self, tag: u32, out: &mut Vec<u8>) {
                $widen(*self).encode_field(tag, out);
            }

            fn decode(bytes: &[u8]) -> Option<Self> {
                <$wide>::decode(bytes).and_then($narrow)
            }

            fn __tally(&self, tally: &mut Tally) {
                tally.item(size_of::<Self>());
            }

            fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
                $widen(self).reply(out)
            }

            $($($more)*)?
        }
    };
}

fn fitting<T: TryFrom<i64>>(number: i64) -> Option<T> {
    number.try_into().ok()
}

narrow!(i8, I8, i64, i64::from, fitting);
narrow!(i16, I16, i64, i64::from, fitting);
narrow!(i32, I32, i64, i64::from, fitting);
narrow!(u16, U16, i64, i64::from, fitting);
narrow!(u32, U32, i64, i64::from, fitting);
narrow!(f32, F32, f64, f64::from, |wide| Some(wide as f32));
narrow!(Time, Time, u64, Time::as_nanos, |nanos| Some(
    Time::from_nanos(nanos)
));
narrow! {
    u8, U8, i64, i64::from, fitting,

    fn list_type(_: &mut Types) -> Type {
        Type::Bytes
    }

    fn encode_list(items: &[Self], out: &mut Vec<u8>) {
        out.extend_from_slice(items);
    }

    fn __encode_list_field(items: &[Self], tag: u32, out: &mut Vec<u8>) {
        write_bytes_field(tag, items, out);
    }

    fn decode_list(bytes: &[u8]) -> Option<Vec<Self>> {
        Some(copy(bytes))
    }

    fn __tally_list(items: &[Self], tally: &mut Tally) {
        tally.item(items.len());
    }

    fn reply_list(items: Vec<Self>, out: &mut ReplyBuffer) -> Result<()> {
        items.into_reply(out)
    }
}

impl<const N: usize> Value for [u8; N] {
    fn value_type(_: &mut Types) -> Type {
        Type::FixedBytes(N as u32)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn __tally(&self, tally: &mut Tally) {
        tally_fixed(self, tally);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok()
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.into_reply(out)
    }
}
