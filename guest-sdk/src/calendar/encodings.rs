//! Timestamps and dates in rows, keys and collections, where they are integers, and in arguments and replies, where they
//! are text.

use core::fmt;
use core::str::FromStr;

use super::{Date, Timestamp};
use crate::schema::{Type, Types};
use crate::state::{EncodeKey, EncodeValue, StateKey, StateValue};
use crate::table::key::write_wide;
use crate::table::{KeyField, ListItem, PrimaryKeyField};
use crate::value::{decode_wide, encode_wide};
use crate::{
    Argument, ArgumentType, FromReply, IntoReply, Rejection, Reply, ReplyBuffer, Result, Value,
    plugin::import_typed,
};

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

        impl PrimaryKeyField for $type {}
        impl ListItem for $type {}

        impl EncodeKey for $type {
            fn encode_key(&self, out: &mut Vec<u8>) {
                self.$to_number().encode_key(out);
            }
        }

        impl StateKey for $type {
            fn decode_key(input: &mut &[u8]) -> Option<Self> {
                Self::$from_number(<$number>::decode_key(input)?)
            }

            fn key_type(types: &mut Types) -> Type {
                Self::value_type(types)
            }
        }

        impl EncodeValue for $type {
            fn encode_value(&self, out: &mut Vec<u8>) {
                self.$to_number().encode_value(out);
            }
        }

        impl StateValue for $type {
            fn decode_value(input: &mut &[u8]) -> Option<Self> {
                Self::$from_number(<$number>::decode_value(input)?)
            }

            fn stored_type(types: &mut Types) -> Type {
                Self::value_type(types)
            }
        }

        impl Argument for $type {
            const TYPE: ArgumentType = ArgumentType::Text;

            fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
                Self::from_text(&bytes).ok_or($expected)
            }

            fn argument_type(types: &mut Types) -> Option<Type> {
                Some(Self::value_type(types))
            }
        }

        impl IntoReply for $type {
            fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
                self.to_string().into_reply(out)
            }

            fn reply_type(types: &mut Types) -> Type {
                Self::value_type(types)
            }
        }

        impl FromReply for $type {
            fn from_reply(reply: Reply) -> Result<Self> {
                let text = reply.as_text().map(str::as_bytes);
                let value = text.and_then(Self::from_text);
                value.ok_or_else(|| reply.mismatch($expected))
            }
        }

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
