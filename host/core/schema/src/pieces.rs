//! Watched values that a plugin stores in pieces: how the row that is watched refers to them.

use serde::{Deserialize, Serialize};

/// The smallest size of a piece. It bounds the number of rows that hostd reads for one value.
const PIECE_BYTES_MIN: u32 = 1024;
/// The most bytes of each list in a declaration.
const LIST_BYTES_MAX: usize = 256;

/// Declares that some values of a watched part only refer to pieces, which hostd joins for watchers.
///
/// Such a value begins with `marker`, a byte for [`Reference::is_edited`], an ID and a length (each a `u64`,
/// little-endian). The key of a piece is `prefix`, the ID and the piece's offset (each a `u64`, big-endian).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pieces {
    /// The prefix of the watched part.
    pub part: Vec<u8>,
    /// The bytes with which a reference begins.
    pub marker: Vec<u8>,
    /// The last byte of a reference is one of these.
    pub last: Vec<u8>,
    /// The prefix of the keys of the pieces.
    pub prefix: Vec<u8>,
    /// Pieces begin at multiples of this, and are not longer. Bytes that no piece has are zero.
    pub piece_bytes: u32,
}

/// What a watched row says of a value in pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The write has changed only a part of the value, so watchers are sent this change without it.
    pub is_edited: bool,
    /// The number in the keys of its pieces.
    pub id: u64,
    /// The length of the value.
    pub length: u64,
}

impl Pieces {
    /// What a value of the part refers to, if it is a reference.
    pub fn reference(&self, value: &[u8]) -> Option<Reference> {
        if !self.last.contains(value.last()?) {
            return None;
        }
        let (edited, rest) = value.strip_prefix(&self.marker[..])?.split_first()?;
        let (id, rest) = rest.split_first_chunk()?;
        Some(Reference {
            is_edited: *edited != 0,
            id: u64::from_le_bytes(*id),
            length: u64::from_le_bytes(*rest.first_chunk()?),
        })
    }

    /// The key of a piece in the plugin's state.
    pub fn key(&self, id: u64, offset: u64) -> Vec<u8> {
        [&self.prefix[..], &id.to_be_bytes(), &offset.to_be_bytes()].concat()
    }

    pub(crate) fn validate(&self) -> Result<(), String> {
        let lists = [&self.marker, &self.last, &self.prefix];
        if lists.iter().any(|list| list.len() > LIST_BYTES_MAX) {
            return Err(format!(
                "pieces: `marker`, `last` and `prefix` have at most {LIST_BYTES_MAX} bytes"
            ));
        }
        if self.piece_bytes < PIECE_BYTES_MIN {
            return Err(format!(
                "pieces: `piece_bytes` must be at least {PIECE_BYTES_MIN}"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pieces(piece_bytes: u32) -> Pieces {
        Pieces {
            marker: b"m".to_vec(),
            last: b"ab".to_vec(),
            piece_bytes,
            ..Pieces::default()
        }
    }

    #[test]
    fn only_a_whole_reference_with_its_marker_and_last_byte_is_one() {
        let pieces = pieces(1024);
        let numbers = [7u64.to_le_bytes(), 5000u64.to_le_bytes()].concat();
        let read = |start: &[u8], end: &[u8]| pieces.reference(&[start, &numbers, end].concat());
        let reference = Reference {
            is_edited: true,
            id: 7,
            length: 5000,
        };
        assert_eq!(read(b"m\x02", b"..b"), Some(reference));
        assert_eq!(read(b"m\x02", b"..c"), None);
        assert_eq!(read(b"n\x02", b"..b"), None);
        assert_eq!(pieces.reference(b"m\0short, b"), None);
        assert_eq!(pieces.reference(b""), None);
    }

    #[test]
    fn tiny_pieces_are_refused() {
        assert!(pieces(1024).validate().is_ok());
        assert!(pieces(1023).validate().is_err());
    }
}
