//! The encoding of values that the machine keeps in rows.

use hostd_protocol::codec::{self, PostcardError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Fault;

/// Encodes a value with postcard.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("state rows have a postcard encoding")
}

/// Decodes a row of [`encode`].
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Fault> {
    postcard::from_bytes(bytes).map_err(|error| corrupt(&error))
}

/// Encodes a value with an addition that most rows do not have. Without it, the row is that of [`encode`].
pub fn encode_with<T: Serialize, U: Serialize>(value: &T, addition: Option<&U>) -> Vec<u8> {
    let mut bytes = encode(value);
    bytes.extend(addition.map(encode).unwrap_or_default());
    bytes
}

/// Decodes a row of [`encode_with`].
pub fn decode_with<T: DeserializeOwned, U: DeserializeOwned>(
    bytes: &[u8],
) -> Result<(T, Option<U>), Fault> {
    let (value, rest) = decode_first(bytes)?;
    let addition = (!rest.is_empty()).then(|| decode(rest));
    Ok((value, addition.transpose()?))
}

/// Decodes the value with which a row begins, and returns the rest.
pub fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), Fault> {
    postcard::take_from_bytes(bytes).map_err(|error| corrupt(&error))
}

fn corrupt(error: &PostcardError) -> Fault {
    Fault::Corrupt(format!("state row: {}", codec::cause(error)))
}
