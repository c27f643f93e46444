//! Values with a declared type, which hostd can read too: rows, events of typed topics and compound arguments.
//!
//! `docs/reference/schema.md` specifies the encoding. A value has no length of its own: what contains it puts one before it.

mod containers;
pub(crate) mod parts;
mod scalars;

pub(crate) use scalars::{decode_long, decode_wide, encode_long, encode_wide};

use crate::encoded_reply::{Tally, write_compound};
use crate::replies::ReplyBuffer;
use crate::schema::{Type, Types};
use crate::{FromReply, Result};

/// A type that a field of a record can have. [`#[derive(Record)]`](derive@crate::Record) implements it.
///
/// | Rust | schema |
/// |---|---|
/// | `()`, `bool`, `u8` to `u64`, `i8` to `i64`, `f32`, `f64` | the same |
/// | `String` | text |
/// | `Vec<u8>`, [`Key`](crate::Key), `[u8; N]` | bytes |
/// | [`Timestamp`](crate::Timestamp), [`Date`](crate::Date) | timestamp, date |
/// | [`Decimal`](crate::Decimal); `Uuid`, with the feature `uuid` | decimal, uuid |
/// | [`Time`](crate::Time), `Duration` | time, duration; up to 2⁶⁴ − 1 nanoseconds. Encoding a longer duration panics |
/// | `Option`, `Vec`, tuples of 2 to 6, `BTreeMap` | option, list, tuple, map |
/// | `Option<Option<T>>` | a nullable field of an argument or a reply: `None` is absent, and `Some(None)` is null |
/// | [`PasswordHash`](crate::PasswordHash), [`NewPassword`](crate::NewPassword), [`PasswordAttempt`](crate::PasswordAttempt) | password |
/// | `Box<T>` | as `T` |
#[diagnostic::on_unimplemented(
    message = "a record cannot hold `{Self}`",
    note = "use #[derive(Record)] on your own types; integers have at most 64 bits, and `usize` is not one of them",
    note = "a decimal is a `hostd_sdk::Decimal<SCALE>`, and `Uuid` needs the feature `uuid` of hostd-sdk"
)]
pub trait Value: FromReply {
    /// Its type in the schema.
    fn value_type(types: &mut Types) -> Type;

    /// Appends the encoding.
    fn encode(&self, out: &mut Vec<u8>);

    /// Reads a value from all of `bytes`; `None` if they are not one of this type.
    fn decode(bytes: &[u8]) -> Option<Self>;

    /// The encoding.
    fn to_bytes(&self) -> Vec<u8> {
        // Most records fit, and growing costs more fuel than unused room.
        let mut out = Vec::with_capacity(128);
        self.encode(&mut out);
        out
    }

    /// Appends it to a reply. `IntoReply` cannot do this, because `u8` cannot implement it beside `Vec<u8>`.
    #[doc(hidden)]
    fn reply(self, out: &mut ReplyBuffer) -> Result<()>;

    /// Counts it as a part of a reply. Only a type whose `reply` gives the tokens of its encoding overrides this.
    #[doc(hidden)]
    fn __tally(&self, tally: &mut Tally) {
        tally.need_tokens();
    }

    // `Option` overrides the methods for fields. So do integers and text, which know their length in advance.

    #[doc(hidden)]
    fn encode_field(&self, tag: u32, out: &mut Vec<u8>) {
        parts::write_field(tag, self, out);
    }

    #[doc(hidden)]
    fn decode_field(bytes: Option<&[u8]>) -> Option<Self> {
        Self::decode(bytes?)
    }

    /// Whether a reply lacks this field: it is nullable and absent, so nil would mean null.
    #[doc(hidden)]
    fn is_left_out(&self) -> bool {
        false
    }

    // `u8` overrides the methods for lists, so that `Vec<u8>` is bytes.

    #[doc(hidden)]
    fn list_type(types: &mut Types) -> Type {
        Type::List(Box::new(Self::value_type(types)))
    }

    #[doc(hidden)]
    fn encode_list(items: &[Self], out: &mut Vec<u8>) {
        for item in items {
            parts::write_child(item, out);
        }
    }

    #[doc(hidden)]
    fn __encode_list_field(items: &[Self], tag: u32, out: &mut Vec<u8>) {
        write_compound(Some(tag), out, |out| Self::encode_list(items, out));
    }

    #[doc(hidden)]
    fn decode_list(mut bytes: &[u8]) -> Option<Vec<Self>> {
        let mut items = Vec::new();
        while !bytes.is_empty() {
            items.push(parts::read_child(&mut bytes)?);
        }
        Some(items)
    }

    #[doc(hidden)]
    fn __tally_list(items: &[Self], tally: &mut Tally) {
        tally.item(0);
        for item in items {
            item.__tally(tally);
        }
    }

    #[doc(hidden)]
    fn reply_list(items: Vec<Self>, out: &mut ReplyBuffer) -> Result<()> {
        out.push_array(items.len());
        items.into_iter().try_for_each(|item| item.reply(out))
    }
}
