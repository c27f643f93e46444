//! Timestamps and dates in rows, keys and collections, where they are integers, and in arguments and replies, where they
//! are text.

use core::fmt;
use core::str::FromStr;

use super::{Date, Timestamp};
use crate::encoded_reply::Tally;
use crate::schema::{Type, Types};
use crate::table::KeyField;
use crate::table::key::write_wide;
use crate::textual::textual;
use crate::value::{decode_wide, encode_wide};
use crate::{IntoReply, Rejection, ReplyBuffer, Result, Value, plugin::import_typed};

macro_rules! encodings {
    ($type:ident, $number:ty, $to_number:ident, $from_number:ident, $expected:literal) => {
        impl $type {
            fn from_wide(number: i128) -> Option<Self> {
                Self::$from_number(<$number>::try_from(number).ok()?)
            }
        }

        impl Value for $type {
            fn value_type(_: &mut Types) -> Type {
                import_typed();
                Type::$type
            }

            fn encode(&self, out: &mut Vec<u8>) {
                encode_wide(self.$to_number().into(), out);
            }

            fn decode(bytes: &[u8]) -> Option<Self> {
                Self::from_wide(decode_wide(bytes)?)
            }

            fn __tally(&self, tally: &mut Tally) {
                tally.item(size_of::<$number>());
            }

            fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
                self.into_reply(out)
            }
        }

        impl KeyField for $type {
            const IS_HOSTS_ENCODING: bool = true;

            fn write_key(&self, out: &mut Vec<u8>) {
                write_wide(self.$to_number().into(), out);
            }
        }

        textual!([] $type, $number, Self::$to_number, Self::$from_number, Self::from_text, $expected);

        /// The error is `invalid_argument`.
        impl FromStr for $type {
            type Err = Rejection;

            fn from_str(text: &str) -> Result<Self> {
                Self::from_text(text.as_bytes())
                    .ok_or_else(|| Rejection::invalid_argument(concat!("expected ", $expected)))
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

encodings!(
    Timestamp,
    i128,
    unix_nanos,
    from_unix_nanos,
    "a timestamp such as 2025-01-31T12:00:00Z, with Z or an offset, in the years 1 to 9999"
);
encodings!(
    Date,
    i32,
    unix_days,
    from_unix_days,
    "a date such as 2025-01-31, in the years 1 to 9999"
);
