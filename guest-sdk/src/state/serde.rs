//! Stores serde types as values.
//!
//! postcard does not describe its data, so it cannot read back every type that it writes. Each write therefore reads
//! its value back, and uses JSON if that fails. No byte is free to mark JSON, because any byte can begin a postcard
//! value. So readers try postcard first, and the writer puts as many `FF` before JSON as make postcard refuse it.

use std::borrow::Cow;
use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{EncodeValue, StateValue};

/// Lengths of the mark before JSON, in the order in which they are tried. The first is too long for a varint of 64
/// bits. The others reach past fields of a fixed width, which take any bytes.
const MARK_LENGTHS: [usize; 5] = [10, 40, 160, 640, 2560];
const MARK: u8 = 0xff;
const MARK_END: u8 = 0;

/// A larger value is read back, but not compared: that costs several times its encoding, and could use up the fuel.
const COMPARED_BYTES_MAX: usize = 16 << 10;

/// Stores any type that serde knows: in postcard's encoding, or as JSON if postcard cannot read the value back. That is
/// so for `serde_json::Value`, `Decimal`, and the attributes `untagged`, `tag`, `flatten` and `skip_serializing_if`.
///
/// # Panics
/// Storing panics, and so fails the command, if neither encoding gives the value back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Serde<T>(pub T);

impl<T: Serialize + DeserializeOwned> EncodeValue for Serde<T> {
    fn encode_value(&self, out: &mut Vec<u8>) {
        if let Some(bytes) = to_postcard(&self.0) {
            return out.extend_from_slice(&bytes);
        }
        let json = to_json(&self.0);
        let mut marked = MARK_LENGTHS.iter().map(|length| {
            let mut bytes = vec![MARK; *length];
            bytes.push(MARK_END);
            json.encode_value(&mut bytes);
            bytes
        });
        match marked.find(|bytes| postcard_refuses::<T>(bytes)) {
            Some(bytes) => out.extend_from_slice(&bytes),
            None => refuse::<T>("postcard would read another value; use Json<T> for Serde<T>"),
        }
    }
}

impl<T: Serialize + DeserializeOwned> StateValue for Serde<T> {
    fn decode_value(input: &mut &[u8]) -> Option<Self> {
        if let Ok((value, rest)) = postcard::take_from_bytes(input) {
            *input = rest;
            return Some(Self(value));
        }
        let length = input.iter().position(|byte| *byte != MARK)?;
        if !MARK_LENGTHS.contains(&length) || input[length] != MARK_END {
            return None;
        }
        *input = &input[length + 1..];
        Json::decode_value(input).map(|Json(value)| Self(value))
    }
}

/// For hand-written impls of [`EncodeValue`]. A reference cannot be read back, so these methods always use postcard,
/// and do not check the result. `Serde(value.clone())` does.
impl<T: Serialize + ?Sized> Serde<&T> {
    /// As [`EncodeValue::encode_value`].
    pub fn encode_value(&self, out: &mut Vec<u8>) {
        postcard::to_extend(self.0, out).expect("the value can be serialized");
    }

    /// As [`EncodeValue::to_stored`].
    pub fn to_stored(&self) -> Cow<'_, [u8]> {
        let mut out = Vec::new();
        self.encode_value(&mut out);
        Cow::Owned(out)
    }
}

/// Stores a serde type as JSON. It takes more room than [`Serde`], but people can read it, and a later version of the
/// type can add fields with `#[serde(default)]`. It does not read what [`Serde`] has stored.
///
/// # Panics
/// Storing panics, and so fails the command, if JSON does not give the value back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Json<T>(pub T);

impl<T: Serialize + DeserializeOwned> EncodeValue for Json<T> {
    fn encode_value(&self, out: &mut Vec<u8>) {
        to_json(&self.0).encode_value(out);
    }

    fn to_stored(&self) -> Cow<'_, [u8]> {
        Cow::Owned(to_json(&self.0))
    }
}

impl<T: Serialize + DeserializeOwned> StateValue for Json<T> {
    fn decode_value(input: &mut &[u8]) -> Option<Self> {
        Self::from_stored(Vec::decode_value(input)?)
    }

    fn from_stored(bytes: Vec<u8>) -> Option<Self> {
        serde_json::from_slice(&bytes).ok().map(Self)
    }
}

/// The value in postcard's encoding, if that gives it back.
fn to_postcard<T: Serialize + DeserializeOwned>(value: &T) -> Option<Vec<u8>> {
    let bytes = postcard::to_vec(value).ok()?;
    let (read, []) = postcard::take_from_bytes::<T>(&bytes).ok()? else {
        return None;
    };
    if bytes.len() > COMPARED_BYTES_MAX {
        return Some(bytes);
    }
    // After a skipped field, postcard can read the rest as other fields without an error. JSON names the fields.
    let read = json_digest(&read);
    // A type may also normalize its values when it is read. Then it does so in every encoding.
    let through_json = || {
        let json = serde_json::to_vec(value).ok()?;
        json_digest(&serde_json::from_slice::<T>(&json).ok()?)
    };
    (read == json_digest(value) || read == through_json()).then_some(bytes)
}

/// Whether postcard fails on these bytes whatever follows them.
fn postcard_refuses<T: DeserializeOwned>(bytes: &[u8]) -> bool {
    postcard::take_from_bytes::<T>(bytes).is_err_and(|error| {
        !matches!(
            error,
            postcard::DeserializerError::Decode(postcard::DecodeError::Pop(_))
        )
    })
}

/// The value as JSON. Panics unless that gives it back.
fn to_json<T: Serialize + DeserializeOwned>(value: &T) -> Vec<u8> {
    // serde's messages are left out: they can quote the value, which may be a secret.
    let Ok(json) = serde_json::to_vec(value) else {
        refuse::<T>("it has no JSON form; use a Vec of pairs for a map with compound keys");
    };
    let Ok(read) = serde_json::from_slice::<T>(&json) else {
        refuse::<T>(
            "its JSON cannot be read back; use #[serde(default)] on skipped fields, finite floats, and fewer than \
             128 levels",
        );
    };
    // postcard tells apart what is `null` in JSON.
    if Some(Digest::of(&json)) != json_digest(&read)
        || postcard_digest(value) != postcard_digest(&read)
    {
        refuse::<T>(
            "its JSON reads back as another value; use an enum for Some(None), Some(Value::Null) and floats that are \
             not finite",
        );
    }
    json
}

#[cold]
fn refuse<T>(reason: &str) -> ! {
    panic!(
        "cannot store this {}: {reason}",
        core::any::type_name::<T>()
    );
}

/// A digest of bytes that ignores their order, because equal hash maps and sets list their items in different orders.
#[derive(Default, PartialEq)]
struct Digest(u64);

impl Digest {
    fn of(bytes: &[u8]) -> Self {
        let mut digest = Self::default();
        digest.add(bytes);
        digest
    }

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            // Not linear in the byte, so that different bytes do not cancel out.
            let spread = (u64::from(*byte) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let mixed = (spread ^ (spread >> 32)).wrapping_mul(spread | 1);
            self.0 = self.0.wrapping_add(mixed);
        }
    }
}

impl io::Write for Digest {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.add(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn json_digest<T: Serialize>(value: &T) -> Option<Digest> {
    let mut digest = Digest::default();
    serde_json::to_writer(&mut digest, value).ok()?;
    Some(digest)
}

fn postcard_digest<T: Serialize>(value: &T) -> Option<Digest> {
    Some(Digest::of(&postcard::to_vec(value).ok()?))
}

#[cfg(test)]
mod tests {
    use core::fmt::Debug;
    use std::collections::{BTreeMap, HashSet};

    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::*;

    /// Checks that the value comes back, alone and before other bytes.
    fn check<V: StateValue + PartialEq + Debug>(value: V) {
        let stored = value.to_stored().into_owned();
        assert_eq!(V::from_stored(stored).as_ref(), Some(&value));
        for next in [0, 1, MARK].map(|byte| [byte; 300]) {
            let mut out = Vec::new();
            value.encode_value(&mut out);
            out.extend_from_slice(&next);
            let mut input = out.as_slice();
            assert_eq!(V::decode_value(&mut input).as_ref(), Some(&value));
            assert_eq!(input, next);
        }
    }

    fn check_postcard<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) {
        let bytes = postcard::to_vec(&value).unwrap();
        assert_eq!(Serde(&value).to_stored(), bytes);
        let value = Serde(value);
        assert_eq!(value.to_stored(), bytes);
        check(value);
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Sparse<A, B> {
        first: A,
        #[serde(default, skip_serializing_if = "is_zero")]
        count: u8,
        last: B,
    }

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes one")]
    fn is_zero(count: &u8) -> bool {
        *count == 0
    }

    fn sparse<A, B>(first: A, count: u8, last: B) -> Sparse<A, B> {
        Sparse { first, count, last }
    }

    #[test]
    fn what_postcard_can_read_keeps_its_bytes() {
        check_postcard(("text".to_string(), vec![1u16, 2]));
        check_postcard(Some(None::<u8>));
        check_postcard(f64::INFINITY);
        check_postcard(BTreeMap::from([((1, 2), 3)]));
        check_postcard((0..50).collect::<HashSet<u32>>());
        check_postcard(sparse((), 7, true));
        assert_eq!(Serde::<String>::from_stored(vec![9]), None);
    }

    #[test]
    fn postcard_that_looks_like_marked_json_is_read_as_postcard() {
        let bytes = Serde(json!(1)).to_stored().into_owned();
        check_postcard(<[u8; 13]>::try_from(bytes).unwrap());
    }

    #[test]
    fn self_describing_types_come_back() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        #[serde(untagged)]
        enum Id {
            Number(u64),
            Name(String),
        }
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Open {
            id: Id,
            #[serde(flatten)]
            rest: BTreeMap<String, Value>,
        }
        check(Serde(json!({"a": [1, -2, 0.1, null, "é"]})));
        check(Serde(Id::Number(u64::MAX)));
        check(Serde(Open {
            id: Id::Name("a".into()),
            rest: BTreeMap::from([("b".into(), json!(true))]),
        }));
        check(vec![Serde(vec![]), Serde(vec![Value::Null]), Serde(vec![])]);
    }

    #[test]
    fn skipped_fields_come_back() {
        check(Serde(sparse((), 0, true)));
        // postcard reads this one as count 2 and [0], without an error.
        check(Serde(sparse((), 0, vec![1u8, 0])));
        // The shortest mark ends inside the first field.
        check(Serde(sparse([0.5f64; 32], 0, "text".to_string())));
    }

    #[test]
    #[should_panic(expected = "use Json<T>")]
    fn a_value_that_postcard_would_misread_is_refused() {
        Serde(sparse(1u8, 0, 2u8)).to_stored();
    }

    #[test]
    #[should_panic(expected = "reads back as another value")]
    fn a_value_that_json_would_change_is_refused() {
        Serde(Some(Value::Null)).to_stored();
    }

    #[test]
    #[should_panic(expected = "cannot be read back")]
    fn a_value_that_is_nested_too_deeply_is_refused() {
        Serde((0..200).fold(Value::Null, |inner, _| json!([inner]))).to_stored();
    }

    #[test]
    fn json_alone_is_stored_as_it_is() {
        let value = Json(sparse(1u8, 0, 2u8));
        assert_eq!(value.to_stored().as_ref(), br#"{"first":1,"last":2}"#);
        check(value);
    }
}
