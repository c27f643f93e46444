//! Takes the requests out of a message, one at a time. So a message with a million requests waits as its text while the
//! client does not read its answers.

use hostd_protocol::text::{shortened, without_bom};
use serde::Deserialize;
use serde_json::Deserializer;

use super::frames::{Close, CloseCode};
use super::request::Fields;
use crate::admission::MemoryPermit;
use crate::parse::ERROR_CHARS_MAX;
use crate::refused::Refused;

/// JavaScript has no larger integers.
const ID_MAX: u64 = (1 << 53) - 1;

/// A message of a client.
pub(super) struct Message {
    text: String,
    /// Bytes of `text` that were taken.
    taken: usize,
    place: Place,
    _memory: MemoryPermit,
}

#[derive(Clone, Copy)]
enum Place {
    Start,
    /// After an element of an array.
    InArray,
    End,
}

/// An object with an `id`.
pub(super) struct Incoming<'a> {
    pub(super) id: u64,
    pub(super) bytes: usize,
    pub(super) fields: Result<Fields<'a>, Refused>,
}

#[derive(Deserialize)]
struct OnlyId {
    id: u64,
}

impl Message {
    pub(super) fn new(text: String, memory: MemoryPermit) -> Self {
        Self {
            taken: text.len() - without_bom(text.as_bytes()).len(),
            text,
            place: Place::Start,
            _memory: memory,
        }
    }

    /// The next request; `None` after the last one.
    pub(super) fn next(&mut self) -> Result<Option<Incoming<'_>>, Close> {
        let rest = self.text[self.taken..].trim_ascii_start();
        let (rest, place) = match (self.place, rest.as_bytes().first()) {
            (Place::Start, Some(b'{')) => (rest, Place::End),
            (Place::Start, Some(b'[')) if rest[1..].trim_ascii() == "]" => return Ok(None),
            (Place::Start, Some(b'[')) | (Place::InArray, Some(b',')) => {
                (rest[1..].trim_ascii_start(), Place::InArray)
            }
            (Place::InArray, _) if rest.trim_ascii_end() == "]" => return Ok(None),
            (Place::End, None) => return Ok(None),
            _ => return Err(malformed()),
        };
        let incoming = request(rest).filter(|incoming| incoming.id <= ID_MAX);
        let incoming = incoming.ok_or_else(malformed)?;
        self.taken = self.text.len() - rest.len() + incoming.bytes;
        self.place = place;
        Ok(Some(incoming))
    }
}

/// The request at the start of `text`. One with wrong properties is read again for its `id`, so that it can be answered.
fn request(text: &str) -> Option<Incoming<'_>> {
    if !text.starts_with('{') {
        return None;
    }
    let (id, bytes, fields) = match first::<Fields<'_>>(text)? {
        Ok((fields, bytes)) => (fields.id, bytes, Ok(fields)),
        Err(error) => {
            let (OnlyId { id }, bytes) = first(text)?.ok()?;
            let error = error.to_string();
            let error = shortened(&error, ERROR_CHARS_MAX);
            let refused = Refused::invalid(format!("the request is not valid: {error}"));
            (id, bytes, Err(refused))
        }
    };
    Some(Incoming { id, bytes, fields })
}

/// The value at the start of `text`, and its length.
fn first<'a, T: Deserialize<'a>>(text: &'a str) -> Option<serde_json::Result<(T, usize)>> {
    let mut values = Deserializer::from_str(text).into_iter();
    Some(values.next()?.map(|value| (value, values.byte_offset())))
}

fn malformed() -> Close {
    let reason = "a message must be a JSON object with an integer id below 2^53, or an array of such objects";
    Close::new(CloseCode::Invalid, reason)
}
