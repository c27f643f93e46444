//! The encoding of administrative replies: [MessagePack](https://msgpack.org), with the name of each field.
//!
//! A reader skips the fields that it does not know, and takes the default for those that are missing. So a report can gain a
//! field without a cluster version. The log and the path of a call use [postcard](crate::codec), which is smaller and faster.

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;

use crate::codec::DecodeError;

/// Encodes a value.
///
/// # Panics
/// Never for the types of this crate.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    let encoder = rmp_serde::Serializer::new(&mut bytes).with_struct_map();
    (value.serialize(&mut encoder.with_human_readable())).expect("reports have an encoding");
    bytes
}

/// Decodes a value.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let decoder = rmp_serde::Deserializer::from_read_ref(bytes);
    T::deserialize(&mut decoder.with_human_readable())
        .map_err(|error| DecodeError::MalformedReport(error.to_string()))
}

/// A report inside a postcard message, where it is one string of bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct Tagged<T>(pub Box<T>);

impl<T> From<T> for Tagged<T> {
    fn from(report: T) -> Self {
        Self(Box::new(report))
    }
}

impl<T: Serialize> Serialize for Tagged<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&encode(&self.0))
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Tagged<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = ByteBuf::deserialize(deserializer)?;
        decode(&bytes).map(Self).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before {
        first: u64,
        last: String,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct After {
        first: u64,
        #[serde(default)]
        added: Vec<i64>,
        last: String,
    }

    fn both(added: Vec<i64>) -> (Before, After) {
        let (first, last) = (u64::MAX, || "end".to_owned());
        (
            Before {
                first,
                last: last(),
            },
            After {
                first,
                added,
                last: last(),
            },
        )
    }

    #[test]
    fn older_and_newer_programs_read_each_others_reports() {
        let (before, after) = both(vec![-1]);
        assert_eq!(decode(&encode(&after)).as_ref(), Ok(&after));
        assert_eq!(decode(&encode(&after)).as_ref(), Ok(&before));
        assert_eq!(decode(&encode(&before)), Ok(both(Vec::new()).1));

        let inside = codec::encode(&(Tagged::from(after), 7_u8));
        assert_eq!(codec::decode(&inside), Ok((Tagged::from(before), 7_u8)));
    }
}
