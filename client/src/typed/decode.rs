//! From replies, and from the JSON of watches, to Rust's values.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_protocol::Reply;
use hostd_protocol::float::{fits_f32, fits_f64};
use hostd_schema::calendar::parse_utc;
use percent_encoding::percent_decode;
use serde_json::Value as Json;

use super::Encode as _;

/// A value that a plugin sends.
pub trait Decode: Sized {
    /// Reads the value.
    fn decode(input: Input) -> Result<Self, Mismatch>;

    /// Whether it is an `Option`.
    #[doc(hidden)]
    const IS_OPTION: bool = false;

    /// Reads a field that the record has. If it is nullable, nil is null and not absent.
    #[doc(hidden)]
    fn decode_field(input: Input) -> Result<Self, Mismatch> {
        Self::decode(input)
    }

    /// Reads a list of such values. That of `u8` is bytes.
    #[doc(hidden)]
    fn decode_list(input: Input) -> Result<Vec<Self>, Mismatch> {
        let items = input.items()?.into_iter().enumerate();
        items
            .map(|(index, item)| Self::decode(item).map_err(|error| error.within(index)))
            .collect()
    }
}

/// A value from a plugin does not have the type for which the client was generated. It does not quote values, which may
/// be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// Fields and positions, the innermost first.
    path: Vec<String>,
    problem: String,
}

impl Mismatch {
    pub(super) fn is_not(expected: &str) -> Self {
        Self {
            path: Vec::new(),
            problem: format!("is not {expected}"),
        }
    }

    /// An enum has no variant of this name.
    pub fn unknown_variant(name: &str) -> Self {
        Self {
            path: Vec::new(),
            problem: format!("has the unknown variant {name:?}"),
        }
    }

    fn within(mut self, place: impl fmt::Display) -> Self {
        self.path.push(place.to_string());
        self
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the plugin's value")?;
        for (depth, place) in self.path.iter().rev().enumerate() {
            let separator = if depth == 0 { " at " } else { "." };
            write!(formatter, "{separator}{place}")?;
        }
        write!(
            formatter,
            " {}; generate the client again with `hostctl plugin client`",
            self.problem
        )
    }
}

impl std::error::Error for Mismatch {}

/// A value that is not decoded yet.
pub struct Input {
    value: Reply,
    bytes: BytesAs,
}

/// How the source of a value writes bytes. In all else, one decoder reads every source.
#[derive(Clone, Copy)]
enum BytesAs {
    Plain,
    Base64,
    PercentEncoded,
}

impl From<Reply> for Input {
    fn from(value: Reply) -> Self {
        BytesAs::Plain.input(value)
    }
}

impl BytesAs {
    fn input(self, value: Reply) -> Input {
        Input { value, bytes: self }
    }

    /// The typed JSON of a value, as far as it shows its type.
    fn json(self, value: &Reply) -> Json {
        match (value, self) {
            (Reply::Nil | Reply::Ok, _) => Json::Null,
            (Reply::Integer(number), _) => number.to_json(),
            (Reply::Double(number), _) => number.to_json(),
            (Reply::Text(text), _) => text.to_json(),
            (Reply::Bytes(word), Self::Base64) => (word == b"true").into(),
            (Reply::Bytes(bytes), _) => bytes.to_json(),
            (Reply::Array(items), _) => items.iter().map(|item| self.json(item)).collect(),
            (Reply::Map(pairs), _) => {
                let members = pairs.iter().map(|(key, value)| match key {
                    Reply::Text(name) => Some((name, self.json(value))),
                    _ => None,
                });
                members.collect::<Option<_>>().unwrap_or_else(|| {
                    let pair = |it: &(_, _)| vec![self.json(&it.0), self.json(&it.1)];
                    pairs.iter().map(pair).collect()
                })
            }
        }
    }
}

impl Input {
    /// A row or a payload.
    pub(super) fn from_json(text: &[u8]) -> Result<Self, Mismatch> {
        let json = serde_json::from_slice(text).map_err(|_| Mismatch::is_not("JSON"))?;
        // Nothing else in JSON becomes bytes, so a `bool` in an unknown variant keeps its type.
        let reply = reply_of(json, |value| Reply::Bytes(value.to_string().into()));
        Ok(BytesAs::Base64.input(reply))
    }

    /// A primary key as watches show it, as a record with these fields.
    pub(super) fn from_key(fields: &[&str], text: &[u8]) -> Self {
        let field = |name: &str, part| (Reply::Text(name.into()), Reply::Bytes(part));
        if let [name] = fields {
            return BytesAs::PercentEncoded.input(Reply::Map(vec![field(name, text.into())]));
        }
        let parts = fields.iter().zip(text.split(|byte| *byte == b'/'));
        let parts = parts.map(|(name, part)| field(name, percent_decode(part).collect()));
        Reply::Map(parts.collect()).into()
    }

    /// The fields of a record.
    pub fn fields(self) -> Result<Fields, Mismatch> {
        let Reply::Map(pairs) = self.value else {
            return Err(Mismatch::is_not("a record"));
        };
        Ok(Fields {
            pairs,
            bytes: self.bytes,
        })
    }

    /// The name and the value of an enum's variant.
    pub fn variant(self) -> Result<(String, Self), Mismatch> {
        let (name, value) = match self.value {
            Reply::Map(mut pairs) if pairs.len() == 1 => pairs.remove(0),
            name => (name, Reply::Nil),
        };
        let name = text_of(&name).ok_or_else(|| Mismatch::is_not("a variant"))?;
        Ok((name.into(), self.bytes.input(value)))
    }

    /// The name of an enum's variant.
    pub fn variant_name(&self) -> Result<&str, Mismatch> {
        let name = match &self.value {
            Reply::Map(pairs) if pairs.len() == 1 => &pairs[0].0,
            name => name,
        };
        text_of(name).ok_or_else(|| Mismatch::is_not("a variant"))
    }

    /// The typed JSON of the variant with this name.
    pub(super) fn into_json(self, name: &str) -> Json {
        let Reply::Map(pairs) = self.value else {
            return name.into();
        };
        let values = pairs.iter().map(|(_, value)| self.bytes.json(value));
        values.map(|value| (name, value)).collect()
    }

    /// The items of an array, or the pairs of a map.
    fn items(self) -> Result<Vec<Self>, Mismatch> {
        let input = |value| self.bytes.input(value);
        match self.value {
            Reply::Array(items) => Ok(items.into_iter().map(input).collect()),
            Reply::Map(pairs) => {
                let pairs = pairs
                    .into_iter()
                    .map(|pair| Reply::Array(vec![pair.0, pair.1]));
                Ok(pairs.map(input).collect())
            }
            _ => Err(Mismatch::is_not("a list")),
        }
    }

    fn tuple<const N: usize>(self) -> Result<[Self; N], Mismatch> {
        let items = self.items()?.try_into();
        items.map_err(|_| Mismatch::is_not(&format!("a tuple of {N}")))
    }

    /// Large integers, keys of maps and parts of primary keys come as text.
    fn parse<T: FromStr>(&self) -> Option<T> {
        text_of(&self.value)?.parse().ok()
    }

    fn integer<T: TryFrom<i64> + FromStr>(&self) -> Option<T> {
        match self.value {
            Reply::Integer(number) => number.try_into().ok(),
            _ => self.parse(),
        }
    }
}

/// The fields of a record. Those that nobody takes are ignored: a newer plugin may have more.
pub struct Fields {
    pairs: Vec<(Reply, Reply)>,
    bytes: BytesAs,
}

impl Fields {
    /// Decodes a field. One that is missing is nil.
    pub fn take<T: Decode>(&mut self, name: &str) -> Result<T, Mismatch> {
        let mut pairs = self.pairs.iter();
        let position = pairs.position(|(key, _)| text_of(key) == Some(name));
        let decoded = match position {
            Some(position) => T::decode_field(self.bytes.input(self.pairs.swap_remove(position).1)),
            None => T::decode(self.bytes.input(Reply::Nil)),
        };
        decoded.map_err(|error| error.within(name))
    }
}

fn text_of(reply: &Reply) -> Option<&str> {
    match reply {
        Reply::Text(text) => Some(text),
        Reply::Bytes(bytes) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}

fn reply_of(json: Json, of_bool: fn(bool) -> Reply) -> Reply {
    let reply_of = |json| reply_of(json, of_bool);
    match json {
        Json::Null => Reply::Nil,
        Json::Bool(value) => of_bool(value),
        Json::Number(number) => match number.as_i64() {
            Some(integer) => Reply::Integer(integer),
            None => number.as_f64().map_or(Reply::Nil, Reply::Double),
        },
        Json::String(text) => Reply::Text(text),
        Json::Array(items) => Reply::Array(items.into_iter().map(reply_of).collect()),
        Json::Object(object) => {
            let pair = |(key, value)| (Reply::Text(key), reply_of(value));
            Reply::Map(object.into_iter().map(pair).collect())
        }
    }
}

/// Implements [`Decode`] by an expression that is `None` if the input does not fit.
macro_rules! scalars {
    ($($($type:ty),+: $expected:literal, |$input:ident| $value:expr;)*) => {$($(
        impl Decode for $type {
            fn decode($input: Input) -> Result<Self, Mismatch> {
                $value.ok_or_else(|| Mismatch::is_not($expected))
            }
        }
    )+)*};
}

scalars! {
    u16, u32, u64, i8, i16, i32, i64: "an integer in range", |input| input.integer();
    bool: "true or false", |input| match input.value {
        Reply::Integer(number @ (0 | 1)) => Some(number == 1),
        _ => input.parse(),
    };
    f64: "a number", |input| match input.value {
        Reply::Double(number) => Some(number),
        Reply::Integer(number) => fits_f64(&number.to_string()).then_some(number as f64),
        _ => input.parse(),
    };
    String: "text", |input| match input.value {
        Reply::Text(text) => Some(text),
        Reply::Bytes(bytes) => String::from_utf8(bytes).ok(),
        _ => None,
    };
    Duration: "a duration", |input| text_of(&input.value).and_then(hostd_schema::parse_duration);
    SystemTime: "a time", |input| match input.integer() {
        Some(nanos) => Some(SystemTime::UNIX_EPOCH + Duration::from_nanos(nanos)),
        None => text_of(&input.value).and_then(|text| Some(SystemTime::UNIX_EPOCH + parse_utc(text)?)),
    };
}

impl Decode for u8 {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        (input.integer()).ok_or_else(|| Mismatch::is_not("an integer in range"))
    }

    fn decode_list(input: Input) -> Result<Vec<Self>, Mismatch> {
        let mismatch = || Mismatch::is_not("bytes");
        let bytes = match input.value {
            Reply::Text(text) => text.into_bytes(),
            Reply::Bytes(bytes) => bytes,
            _ => return Err(mismatch()),
        };
        match input.bytes {
            BytesAs::Plain => Ok(bytes),
            BytesAs::Base64 => STANDARD.decode(bytes).map_err(|_| mismatch()),
            BytesAs::PercentEncoded => Ok(percent_decode(&bytes).collect()),
        }
    }
}

impl Decode for f32 {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        match input.value {
            Reply::Integer(number) if !fits_f32(&number.to_string()) => {
                Err(Mismatch::is_not("a number that an f32 holds exactly"))
            }
            _ => f64::decode(input).map(|number| number as f32),
        }
    }
}

/// Accepts anything, so that a later version of a command can have a reply.
impl Decode for () {
    fn decode(_: Input) -> Result<Self, Mismatch> {
        Ok(())
    }
}

impl Decode for Reply {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        Ok(match input.bytes {
            BytesAs::Base64 => reply_of(input.bytes.json(&input.value), |it| {
                Self::Integer(it.into())
            }),
            _ => input.value,
        })
    }
}

impl<T: Decode> Decode for Option<T> {
    const IS_OPTION: bool = true;

    fn decode_field(input: Input) -> Result<Self, Mismatch> {
        if T::IS_OPTION {
            return T::decode(input).map(Some);
        }
        Self::decode(input)
    }

    fn decode(input: Input) -> Result<Self, Mismatch> {
        match input.value {
            Reply::Nil => Ok(None),
            _ => T::decode(input).map(Some),
        }
    }
}

impl<T: Decode> Decode for Box<T> {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        T::decode(input).map(Box::new)
    }
}

impl<T: Decode> Decode for Vec<T> {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        T::decode_list(input)
    }
}

impl<const N: usize> Decode for [u8; N] {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        let bytes = u8::decode_list(input)?.try_into();
        bytes.map_err(|_| Mismatch::is_not(&format!("{N} bytes long")))
    }
}

impl<K: Decode + Ord, V: Decode> Decode for BTreeMap<K, V> {
    fn decode(input: Input) -> Result<Self, Mismatch> {
        <(K, V)>::decode_list(input).map(Self::from_iter)
    }
}

macro_rules! tuples {
    () => {};
    ($first:ident $($rest:ident)*) => {
        impl<$first: Decode, $($rest: Decode),*> Decode for ($first, $($rest,)*) {
            #[expect(non_snake_case, reason = "each item is named as its type")]
            fn decode(input: Input) -> Result<Self, Mismatch> {
                let [$first, $($rest),*] = input.tuple()?;
                Ok((Decode::decode($first)?, $(Decode::decode($rest)?,)*))
            }
        }
        tuples!($($rest)*);
    };
}

tuples!(A B C D E F G H I J K L);

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    struct Seat {
        row: Vec<u8>,
        number: Option<u64>,
        status: Option<Status>,
    }

    #[derive(Debug, PartialEq)]
    enum Status {
        Free,
        Held(Duration),
    }

    crate::typed::record!(Seat { row = "row", number = "number", status = "status" });
    crate::typed::variants!(Status { Free = "free", Held(value) = "held" });

    fn from_json(json: &str) -> Result<Vec<Seat>, Mismatch> {
        Decode::decode(Input::from_json(json.as_bytes())?)
    }

    #[test]
    fn null_differs_from_absent_in_a_nullable_field() {
        struct Change {
            bio: crate::typed::Nullable<u8>,
        }
        crate::typed::record!(Change { bio = "bio" });
        for json in ["{}", r#"{"bio":null}"#, r#"{"bio":0}"#] {
            let change = Change::decode(Input::from_json(json.as_bytes()).unwrap()).unwrap();
            assert_eq!(crate::typed::Encode::to_json(&change).to_string(), json);
        }
    }

    #[test]
    fn unknown_fields_are_ignored_and_missing_options_are_absent() {
        let seat = Seat {
            row: vec![0xff],
            number: None,
            status: Some(Status::Held(Duration::from_mins(90))),
        };
        let json = r#"[{"new": 1, "row": "/w==", "status": {"held": "1h30m"}}]"#;
        assert_eq!(from_json(json), Ok(vec![seat]));
    }

    #[test]
    fn a_float_takes_no_integer_that_it_would_round() {
        let input = |json: &str| Input::from_json(json.as_bytes()).unwrap();
        assert!(f64::decode(input("16777217")).is_ok());
        assert!(f32::decode(input("16777217")).is_err());
        assert!(f64::decode(input("9007199254740993")).is_err());
    }

    #[test]
    fn a_mismatch_names_its_place() {
        let message = |json| from_json(json).unwrap_err().to_string();
        assert!(
            message(r#"[{"row": "", "status": "sold"}]"#)
                .contains(r#"at 0.status has the unknown variant "sold""#)
        );
        assert!(message(r#"[{"row": "", "number": -1}]"#).contains("at 0.number is not"));
        assert!(message("[{}]").contains("at 0.row is not bytes"));
    }

    #[test]
    fn parts_of_a_primary_key_are_unescaped_once() {
        let seat = |fields, text| Seat::decode(Input::from_key(fields, text)).unwrap();
        assert_eq!(seat(&["row"], b"%2541%FF").row, b"%41\xff");
        let both = seat(&["row", "number"], b"a%2F%2541/18446744073709551615");
        assert_eq!((both.row, both.number), (b"a/%41".into(), Some(u64::MAX)));
        let mut text = Input::from_key(&["name"], b"a/%41").fields().unwrap();
        assert_eq!(text.take("name"), Ok("a/%41".to_owned()));
    }
}
