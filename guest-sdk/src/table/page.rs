//! Pages of a query, and the cursors between them.

use core::fmt;

use crate::from_reply::Fields;
use crate::replies::ReplyBuffer;
use crate::schema::{Field, Type, Types};
use crate::{Argument, ArgumentType, FromReply, IntoReply, Reply, Result};

/// Some rows of a query, from [`Query::page`](super::Query::page). As a reply it is a map with `rows` and `next`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The rows, in the query's order.
    pub rows: Vec<T>,
    /// Where the next page begins; `None` on the last page.
    pub next: Option<Cursor>,
}

impl<T> Page<T> {
    /// Converts each row, for example to reply with only some of its fields.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        Page {
            rows: self.rows.into_iter().map(convert).collect(),
            next: self.next,
        }
    }
}

impl<T: IntoReply> IntoReply for Page<T> {
    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_map(2);
        "rows".into_reply(out)?;
        self.rows.into_reply(out)?;
        "next".into_reply(out)?;
        self.next.into_reply(out)
    }

    fn reply_type(types: &mut Types) -> Type {
        let field = |name, ty, summary| Field {
            name,
            ty,
            secret: false,
            summary,
        };
        Type::Record(vec![
            field("rows", Vec::<T>::reply_type(types), ""),
            field(
                "next",
                Option::<Cursor>::reply_type(types),
                "Where the next page begins; absent on the last page.",
            ),
        ])
    }
}

impl<T: FromReply> FromReply for Page<T> {
    fn from_reply(reply: Reply) -> Result<Self> {
        let mut fields = Fields::of(reply)?;
        Ok(Self {
            rows: fields.take("rows")?,
            next: fields.take("next")?,
        })
    }
}

/// A place between two rows of a query. As an argument and as a reply it is text that is safe in a URL.
///
/// It stays valid when rows are added or removed. Whatever cursor a client sends, it gets only rows of the query.
/// A cursor is not encrypted: it holds the last row's primary key and indexed fields, except those fixed by `eq`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor(pub(super) Vec<u8>);

/// The digits of base64url.
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// The first character. It names the format, and keeps a cursor from beginning with `-` like an option.
const FORMAT: char = 'c';

/// FNV-1a. Without it, a cursor that was cut or mistyped would silently lead to another place.
fn checksum(bytes: &[u8]) -> [u8; 4] {
    let mix = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
    bytes.iter().fold(0x811c_9dc5, mix).to_le_bytes()
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::from(FORMAT);
        for chunk in [&self.0[..], &checksum(&self.0)].concat().chunks(3) {
            let mut bits = [0; 4];
            bits[..chunk.len()].copy_from_slice(chunk);
            let bits = u32::from_be_bytes(bits) as usize;
            let digit = |place| char::from(DIGITS[bits >> (26 - 6 * place) & 63]);
            text.extend((0..=chunk.len()).map(digit));
        }
        f.write_str(&text)
    }
}

impl Cursor {
    fn from_text(text: &[u8]) -> Option<Self> {
        let mut bytes = Vec::with_capacity(text.len());
        for chunk in text.strip_prefix(&[FORMAT as u8])?.chunks(4) {
            let mut bits = 0;
            for (place, digit) in chunk.iter().enumerate() {
                let value = DIGITS.iter().position(|known| known == digit)? as u32;
                bits |= value << (26 - 6 * place);
            }
            if chunk.len() == 1 {
                return None;
            }
            bytes.extend_from_slice(&bits.to_be_bytes()[..chunk.len() - 1]);
        }
        let (place, sum) = bytes.split_last_chunk()?;
        (*sum == checksum(place)).then(|| Self(place.to_vec()))
    }
}

impl Argument for Cursor {
    const TYPE: ArgumentType = ArgumentType::Text;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        Self::from_text(&bytes).ok_or("a cursor: the `next` of a page")
    }

    fn argument_type(_: &mut Types) -> Option<Type> {
        Some(Type::Text)
    }
}

impl IntoReply for Cursor {
    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.to_string().into_reply(out)
    }

    fn reply_type(_: &mut Types) -> Type {
        Type::Text
    }
}

impl FromReply for Cursor {
    fn from_reply(reply: Reply) -> Result<Self> {
        let text = reply.as_text();
        let cursor = text.and_then(|text| Self::from_text(text.as_bytes()));
        cursor.ok_or_else(|| reply.mismatch("a cursor"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_from_its_whole_text_only() {
        for length in 0..8 {
            let cursor = Cursor((0..length).map(|place| 255 - place * 31).collect());
            let text = cursor.to_string().into_bytes();
            assert!(text.iter().all(|digit| DIGITS.contains(digit)));
            for end in 0..text.len() {
                assert_eq!(Cursor::from_text(&text[..end]), None);
            }
            assert_eq!(Cursor::from_text(&[&text[..], b"A"].concat()), None);
            assert_eq!(Cursor::from_text(&text), Some(cursor));
        }
    }
}
