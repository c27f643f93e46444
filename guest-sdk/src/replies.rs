//! Converts the value that a command returns to its reply.

use core::fmt::Write as _;
use core::time::Duration;
use std::collections::BTreeMap;
use std::vec;

use crate::bindings::hostd::plugin::types::Token;
use crate::encoded_reply::{Tally, encoded_as_bytes, write_compound, write_item, write_value};
use crate::schema::{Type, Types};
use crate::{__encoded_as_value, Key, Rejection, Result, Time};

/// A reply whose shape is not known from the command's type. Most commands return plain types.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// No value.
    Nil,
    /// Success without a value.
    Ok,
    /// A signed number.
    Integer(i64),
    /// A floating-point number.
    Double(f64),
    /// Text.
    Text(String),
    /// Bytes.
    Bytes(Vec<u8>),
    /// Replies in order.
    Array(Vec<Reply>),
    /// Pairs in order.
    Map(Vec<(Reply, Reply)>),
}

impl Reply {
    /// Takes one value off the front of tokens. hostd has checked that they are complete, and not nested too deep.
    #[expect(
        clippy::inline_always,
        reason = "a reply that is matched at once is never made"
    )]
    #[inline(always)]
    pub(crate) fn take(tokens: &mut vec::IntoIter<Token>) -> Self {
        match tokens.next() {
            None | Some(Token::Nil) => Reply::Nil,
            Some(Token::Ok) => Reply::Ok,
            Some(Token::Integer(number)) => Reply::Integer(number),
            Some(Token::Double(number)) => Reply::Double(number),
            Some(Token::Text(text)) => Reply::Text(text),
            Some(Token::Bytes(bytes)) => Reply::Bytes(bytes),
            Some(Token::Array(length)) => Reply::Array(Self::take_items(tokens, length)),
            Some(Token::Map(length)) => Reply::Map(Self::take_pairs(tokens, length)),
        }
    }

    #[inline(never)]
    fn take_items(tokens: &mut vec::IntoIter<Token>, length: u32) -> Vec<Self> {
        (0..length).map(|_| Self::take(tokens)).collect()
    }

    #[inline(never)]
    fn take_pairs(tokens: &mut vec::IntoIter<Token>, length: u32) -> Vec<(Self, Self)> {
        let pair = |_| (Self::take(tokens), Self::take(tokens));
        (0..length).map(pair).collect()
    }
}

/// A type that a command can return.
///
/// | type | reply |
/// |---|---|
/// | `()` | ok |
/// | `i8` to `i64`, `u16` to `u64`, `usize`, `bool` (1 or 0) | an integer; above `i64::MAX`, its digits as text |
/// | `f32`, `f64` | a double |
/// | `String`, `&str` | text |
/// | `Vec<u8>`, `&[u8]`, [`Key`] | bytes |
/// | [`Decimal`](crate::Decimal), `Uuid` | text, such as `12.30` |
/// | [`Timestamp`](crate::Timestamp), [`Date`](crate::Date) | text, such as `2025-01-31T12:00:00Z` and `2025-01-31` |
/// | [`Time`] | its nanoseconds since the Unix epoch |
/// | [`Duration`] | text, such as `1h30m` |
/// | `Option` | nil, or what is inside |
/// | `Vec`, tuples | an array |
/// | `BTreeMap`, [`ReplyMap`](crate::ReplyMap) | a map |
/// | structs, enums with [`#[derive(IntoReply)]`](derive@crate::IntoReply) | a map of the fields, the variant's name or what it holds |
/// | `Result` | what is inside, or a rejection |
/// | `&T` | that of a clone |
///
/// A type of your own appends exactly one value to the [`ReplyBuffer`]:
///
/// ```
/// use hostd_sdk::schema::{Type, Types};
/// use hostd_sdk::{IntoReply, ReplyBuffer, Result};
///
/// struct Point {
///     x: f64,
///     y: f64,
/// }
///
/// impl IntoReply for Point {
///     fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
///         out.push_array(2);
///         self.x.into_reply(out)?;
///         self.y.into_reply(out)
///     }
///
///     fn reply_type(_: &mut Types) -> Type {
///         Type::Tuple(vec![Type::F64, Type::F64])
///     }
/// }
/// ```
pub trait IntoReply {
    /// Appends the reply's tokens.
    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()>;

    /// The reply's type, for the schema.
    fn reply_type(types: &mut Types) -> Type
    where
        Self: Sized,
    {
        let _ = types;
        Type::Any
    }

    /// Counts it as a part of a reply. Only a type whose tokens are those of its encoding overrides this and the next method.
    #[doc(hidden)]
    fn __tally_reply(&self, tally: &mut Tally) {
        tally.need_tokens();
    }

    /// Appends its value encoding, as the field with this tag if there is one.
    #[doc(hidden)]
    fn __encode_reply(&self, _tag: Option<u32>, _out: &mut Vec<u8>) {}
}

/// A reply in the making: values in prefix order. [`IntoReply::into_reply`] appends a value.
#[derive(Debug)]
pub struct ReplyBuffer(Vec<Token>);

impl ReplyBuffer {
    /// Room for one value, which is what most replies are.
    #[inline]
    pub(crate) fn new() -> Self {
        Self(Vec::with_capacity(1))
    }

    pub(crate) fn into_tokens(self) -> Vec<Token> {
        self.0
    }

    /// Appends the values of another buffer.
    pub(crate) fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    fn push(&mut self, token: Token) {
        self.0.push(token);
    }

    /// Begins an array. Exactly `length` values must follow.
    pub fn push_array(&mut self, length: usize) {
        self.0.reserve(1 + length);
        self.push(Token::Array(length as u32));
    }

    /// Begins a map. Exactly `length` pairs must follow, each as its key and then its value.
    pub fn push_map(&mut self, length: usize) {
        self.0.reserve(1 + 2 * length);
        self.push(Token::Map(length as u32));
    }
}

/// Tokens as they are, whether they make a reply or not: for tests of the host.
#[derive(Debug)]
pub struct RawReply(pub Vec<Token>);

impl IntoReply for RawReply {
    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.0.extend(self.0);
        Ok(())
    }
}

/// Pairs that a reply shows as a map, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Map<K, V>(pub Vec<(K, V)>);

impl IntoReply for Reply {
    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        match self {
            Reply::Nil => {
                out.push(Token::Nil);
                Ok(())
            }
            Reply::Ok => {
                out.push(Token::Ok);
                Ok(())
            }
            Reply::Integer(number) => number.into_reply(out),
            Reply::Double(number) => number.into_reply(out),
            Reply::Text(text) => text.into_reply(out),
            Reply::Bytes(bytes) => bytes.into_reply(out),
            Reply::Array(items) => items.into_reply(out),
            Reply::Map(pairs) => Map(pairs).into_reply(out),
        }
    }
}

impl IntoReply for () {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push(Token::Ok);
        Ok(())
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Unit
    }
}

impl IntoReply for bool {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        i64::from(self).into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Bool
    }
}

impl IntoReply for i64 {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push(Token::Integer(self));
        Ok(())
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::I64
    }
}

macro_rules! smaller_numbers {
    ($wide:ty, $($type:ty: $described:ident),*) => {$(
        impl IntoReply for $type {
            __encoded_as_value!();

            fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
                <$wide>::from(self).into_reply(out)
            }

            fn reply_type(_: &mut Types) -> Type {
                Type::$described
            }
        }
    )*};
}

// Not `u8`: a `Vec` of it is bytes.
smaller_numbers!(i64, i8: I8, i16: I16, i32: I32, u16: U16, u32: U32);
smaller_numbers!(f64, f32: F32);

impl IntoReply for u64 {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        match i64::try_from(self) {
            Ok(number) => number.into_reply(out),
            Err(_) => self.to_string().into_reply(out),
        }
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::U64
    }
}

impl IntoReply for usize {
    fn __tally_reply(&self, tally: &mut Tally) {
        tally.item(size_of::<Self>());
    }

    fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
        write_value(&(*self as u64), tag, out);
    }

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        (self as u64).into_reply(out)
    }

    /// Plugins have 32-bit addresses.
    fn reply_type(_: &mut Types) -> Type {
        Type::U32
    }
}

impl IntoReply for f64 {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push(Token::Double(self));
        Ok(())
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::F64
    }
}

impl IntoReply for String {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push(Token::Text(self));
        Ok(())
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Text
    }
}

impl IntoReply for &str {
    encoded_as_bytes!(|text| text.as_bytes());

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.to_owned().into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Text
    }
}

impl IntoReply for Vec<u8> {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push(Token::Bytes(self));
        Ok(())
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Bytes
    }
}

impl IntoReply for &[u8] {
    encoded_as_bytes!(|bytes| bytes);

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.to_vec().into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Bytes
    }
}

impl<const N: usize> IntoReply for [u8; N] {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.to_vec().into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::FixedBytes(N as u32)
    }
}

impl IntoReply for Key {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.0.into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Bytes
    }
}

impl IntoReply for Time {
    __encoded_as_value!();

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.as_nanos().into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Time
    }
}

impl IntoReply for Duration {
    __encoded_as_value!();

    /// As one word that can be an argument again, in units that are always as long.
    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        const UNITS: [(&str, u128); 6] = [
            ("h", 3_600_000_000_000),
            ("m", 60_000_000_000),
            ("s", 1_000_000_000),
            ("ms", 1_000_000),
            ("us", 1_000),
            ("ns", 1),
        ];
        let mut nanos = self.as_nanos();
        let mut text = String::new();
        for (unit, length) in UNITS {
            if nanos >= length {
                // Writing to a string cannot fail.
                let _ = write!(text, "{}{unit}", nanos / length);
                nanos %= length;
            }
        }
        if text.is_empty() {
            text.push_str("0s");
        }
        text.into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Duration
    }
}

/// So that a call can borrow its arguments.
impl<T: IntoReply + Clone> IntoReply for &T {
    fn __tally_reply(&self, tally: &mut Tally) {
        T::__tally_reply(self, tally);
    }

    fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
        T::__encode_reply(self, tag, out);
    }

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        T::clone(self).into_reply(out)
    }

    fn reply_type(types: &mut Types) -> Type {
        T::reply_type(types)
    }
}

impl<T: IntoReply> IntoReply for Option<T> {
    fn __tally_reply(&self, tally: &mut Tally) {
        tally.option(self.as_ref(), T::__tally_reply);
    }

    fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
        if let Some(value) = self {
            if tag.is_none() {
                out.push(1);
            }
            value.__encode_reply(tag, out);
        }
    }

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        if let Some(value) = self {
            return value.into_reply(out);
        }
        out.push(Token::Nil);
        Ok(())
    }

    fn reply_type(types: &mut Types) -> Type {
        nil_or(T::reply_type(types))
    }
}

/// A reply has only one nil, so an option of an option is one option.
fn nil_or(ty: Type) -> Type {
    match ty {
        Type::Option(_) => ty,
        _ => Type::Option(Box::new(ty)),
    }
}

impl<T: IntoReply, E: Into<Rejection>> IntoReply for Result<T, E> {
    fn __tally_reply(&self, tally: &mut Tally) {
        match self {
            Ok(value) => value.__tally_reply(tally),
            Err(_) => tally.need_tokens(),
        }
    }

    fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
        if let Ok(value) = self {
            value.__encode_reply(tag, out);
        }
    }

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.map_err(Into::into)?.into_reply(out)
    }

    fn reply_type(types: &mut Types) -> Type {
        T::reply_type(types)
    }
}

impl<T: IntoReply> IntoReply for Vec<T> {
    fn __tally_reply(&self, tally: &mut Tally) {
        tally.item(0);
        for item in self {
            item.__tally_reply(tally);
        }
    }

    fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
        write_compound(tag, out, |out| {
            for item in self {
                write_item(item, out);
            }
        });
    }

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_array(self.len());
        self.into_iter().try_for_each(|item| item.into_reply(out))
    }

    fn reply_type(types: &mut Types) -> Type {
        Type::List(Box::new(T::reply_type(types)))
    }
}

macro_rules! encoded_as_pairs {
    (|$map:ident| $pairs:expr) => {
        fn __tally_reply(&self, tally: &mut Tally) {
            let $map = self;
            tally.item(0);
            for (key, value) in $pairs {
                key.__tally_reply(tally);
                value.__tally_reply(tally);
            }
        }

        fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
            let $map = self;
            write_compound(tag, out, |out| {
                for (key, value) in $pairs {
                    write_item(key, out);
                    write_item(value, out);
                }
            });
        }
    };
}

impl<K: IntoReply, V: IntoReply> IntoReply for Map<K, V> {
    encoded_as_pairs!(|map| &map.0);

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_map(self.0.len());
        push_pairs(self.0, out)
    }

    fn reply_type(types: &mut Types) -> Type {
        Type::Map(
            Box::new(K::reply_type(types)),
            Box::new(V::reply_type(types)),
        )
    }
}

impl<K: IntoReply, V: IntoReply> IntoReply for BTreeMap<K, V> {
    encoded_as_pairs!(|map| map);

    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_map(self.len());
        push_pairs(self, out)
    }

    fn reply_type(types: &mut Types) -> Type {
        Map::<K, V>::reply_type(types)
    }
}

fn push_pairs<K: IntoReply, V: IntoReply>(
    pairs: impl IntoIterator<Item = (K, V)>,
    out: &mut ReplyBuffer,
) -> Result<()> {
    pairs.into_iter().try_for_each(|(key, value)| {
        key.into_reply(out)?;
        value.into_reply(out)
    })
}

macro_rules! tuples {
    ($length:literal $($name:ident)*) => {
        #[expect(non_snake_case, reason = "each binding is named after its type")]
        impl<$($name: IntoReply),*> IntoReply for ($($name,)*) {
            fn __tally_reply(&self, tally: &mut Tally) {
                let ($($name,)*) = self;
                tally.item(0);
                $($name.__tally_reply(tally);)*
            }

            fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
                let ($($name,)*) = self;
                write_compound(tag, out, |out| {
                    $(write_item($name, out);)*
                });
            }

            fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
                let ($($name,)*) = self;
                out.push_array($length);
                $($name.into_reply(out)?;)*
                Ok(())
            }

            fn reply_type(types: &mut Types) -> Type {
                Type::Tuple(vec![$($name::reply_type(types)),*])
            }
        }
    };
}

tuples!(2 A B);
tuples!(3 A B C);
tuples!(4 A B C D);

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(value: impl IntoReply) -> String {
        let mut out = ReplyBuffer::new();
        value.into_reply(&mut out).unwrap();
        format!("{:?}", out.into_tokens())
    }

    #[test]
    fn plain_types() {
        assert_eq!(tokens(()), "[Token::Ok]");
        assert_eq!(tokens(true), "[Token::Integer(1)]");
        assert_eq!(tokens(7u32), "[Token::Integer(7)]");
        assert_eq!(tokens("x"), "[Token::Text(\"x\")]");
        assert_eq!(tokens(vec![1u8]), "[Token::Bytes([1])]");
        assert_eq!(tokens(None::<i64>), "[Token::Nil]");
        assert_eq!(tokens(Some(1.5)), "[Token::Double(1.5)]");
        for (duration, text) in [
            (Duration::from_hours(168), "168h"),
            (Duration::from_millis(5_400_250), "1h30m250ms"),
            (Duration::ZERO, "0s"),
        ] {
            assert_eq!(tokens(duration), tokens(text));
        }
    }

    #[test]
    fn nested_types_come_in_prefix_order() {
        assert_eq!(
            tokens((vec![1i64, 2], "x")),
            "[Token::Array(2), Token::Array(2), Token::Integer(1), Token::Integer(2), \
             Token::Text(\"x\")]"
        );
        assert_eq!(
            tokens(BTreeMap::from([("k", Some(1i64)), ("l", None)])),
            "[Token::Map(2), Token::Text(\"k\"), Token::Integer(1), Token::Text(\"l\"), \
             Token::Nil]"
        );
        let reply = Reply::Array(vec![
            Reply::Nil,
            Reply::Map(vec![(Reply::Ok, Reply::Bytes(vec![]))]),
        ]);
        assert_eq!(
            tokens(reply),
            "[Token::Array(2), Token::Nil, Token::Map(1), Token::Ok, Token::Bytes([])]"
        );
    }

    #[test]
    fn numbers_outside_the_range_of_integers_are_text() {
        assert_eq!(tokens(u64::MAX >> 1), tokens(i64::MAX));
        assert_eq!(tokens(1u64 << 63), tokens("9223372036854775808"));
    }

    #[test]
    fn an_error_anywhere_is_the_answer() {
        let mut out = ReplyBuffer::new();
        let items = vec![Ok(1i64), Err(Rejection::not_found("x"))];
        assert!(matches!(
            items.into_reply(&mut out),
            Err(Rejection::NotFound(_))
        ));
    }
}
