//! Values without parts.

use core::time::Duration;

use super::Value;
use crate::clock::stored_nanos;
use crate::replies::ReplyBuffer;
use crate::schema::{Type, Types};
use crate::{IntoReply as _, Key, Result, Time};

/// Implements [`Value`] for a type that is a reply already.
macro_rules! scalar {
    ($type:ty, $schema:ident, |$value:pat_param, $out:pat_param| $encode:expr, |$bytes:ident| $decode:expr) => {
        impl Value for $type {
            fn value_type(_: &mut Types) -> Type {
                Type::$schema
            }

            fn encode(&self, $out: &mut Vec<u8>) {
                let $value = self;
                $encode;
            }

            fn decode($bytes: &[u8]) -> Option<Self> {
                $decode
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
    |value, out| out.push(u8::from(*value)),
    |bytes| matches!(bytes, [0 | 1]).then(|| bytes == [1])
);
scalar!(
    i64,
    I64,
    |number, out| encode_signed(*number, out),
    |bytes| decode_signed(bytes)
);
scalar!(
    f64,
    F64,
    |number, out| out.extend_from_slice(&number.to_le_bytes()),
    |bytes| bytes.try_into().ok().map(f64::from_le_bytes)
);
scalar!(
    String,
    Text,
    |text, out| out.extend_from_slice(text.as_bytes()),
    |bytes| super::parts::text(bytes.to_vec())
);
scalar!(Key, Bytes, |key, out| out.extend_from_slice(key), |bytes| {
    Some(Key(bytes.to_vec()))
});
scalar!(
    Duration,
    Duration,
    |duration, out| stored_nanos(*duration).encode(out),
    |bytes| u64::decode(bytes).map(Duration::from_nanos)
);

fn encode_signed(number: i64, out: &mut Vec<u8>) {
    if number != 0 {
        // The bits that differ from the sign, and one for the sign.
        let bits = 65 - (number ^ (number >> 63)).leading_zeros();
        let end = out.len() + bits.div_ceil(8) as usize;
        // A copy of a fixed size is a single store.
        out.extend_from_slice(&number.to_le_bytes());
        out.truncate(end);
    }
}

fn decode_signed(bytes: &[u8]) -> Option<i64> {
    let Some((last, rest)) = bytes.split_last() else {
        return Some(0);
    };
    let shift_in = |number: i64, byte: &u8| number << 8 | i64::from(*byte);
    (rest.len() < 8).then(|| rest.iter().rfold(i64::from(*last as i8), shift_in))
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

impl Value for () {
    fn value_type(_: &mut Types) -> Type {
        Type::Unit
    }

    fn encode(&self, _: &mut Vec<u8>) {}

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

    fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first_chunk() {
            Some((number, [0])) => Some(Self::from_le_bytes(*number)),
            _ => decode_signed(bytes)?.try_into().ok(),
        }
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

            fn decode(bytes: &[u8]) -> Option<Self> {
                <$wide>::decode(bytes).and_then($narrow)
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

    fn decode_list(bytes: &[u8]) -> Option<Vec<Self>> {
        Some(bytes.to_vec())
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

    fn decode(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok()
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.into_reply(out)
    }
}
