//! The parts of a plugin's state that clients may watch.

use crate::bindings::hostd::plugin::types;
use crate::state::map_prefix;

/// A part of the plugin's state whose changes clients may watch, key by key: a map, or plain keys under a prefix.
/// Listed in the macro: `#[plugin(watched = [Watched::map("users")])]`.
///
/// Watchers see the keys as the plugin names them. They see values as they are stored: text and bytes unchanged,
/// other types in their encoding.
#[derive(Clone, Copy, Debug)]
pub struct Watched {
    key_space: KeySpace,
    shown: &'static str,
    tails: &'static [Tail],
    pub(crate) pieces: Option<Pieces>,
}

/// Says which watched values only refer to a larger one that is stored in pieces. Watchers get that one, if it has at
/// most `value_bytes_max`.
///
/// A reference begins with `marker`, one byte, an ID and the length (each a `u64`, little-endian). If that byte is not 0,
/// the write is reported without the pieces, as a change of a few bytes should be.
#[derive(Clone, Copy, Debug)]
pub struct Pieces {
    /// The bytes with which a reference begins.
    pub marker: &'static [u8],
    /// The last byte of a reference is one of these.
    pub last: &'static [u8],
    /// The plain key of a piece is this prefix, the ID and the piece's offset (each a `u64`, big-endian).
    pub prefix: &'static [u8],
    /// Pieces begin at multiples of this, and are not longer. At least 1024. Bytes that no piece has are zero.
    pub piece_bytes: u32,
}

/// Bytes at the end of stored values that watchers do not see. It applies to values with a certain last byte.
#[derive(Clone, Copy, Debug)]
pub struct Tail {
    last: u8,
    bytes: u32,
    counted: bool,
}

impl Tail {
    /// Hides this number of bytes at the end of values with this last byte, the last byte included.
    pub const fn fixed(last: u8, bytes: u32) -> Self {
        Self {
            last,
            bytes,
            counted: false,
        }
    }

    /// As [`Tail::fixed`]. It also hides the byte before these, and as many bytes before that one as its value says.
    pub const fn counted(last: u8, bytes: u32) -> Self {
        Self {
            counted: true,
            ..Self::fixed(last, bytes)
        }
    }

    fn describe(self) -> types::Tail {
        types::Tail {
            last: self.last,
            bytes: self.bytes,
            counted: self.counted,
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum KeySpace {
    Map(&'static str),
    NumberMap(&'static str),
    Plain(&'static [u8]),
}

impl Watched {
    /// The [`Map`](crate::state::Map) of this name, whose keys are text or bytes. With other keys, watchers get the
    /// encoded key, as from [`Watched::encoded_map`]. For decoded keys and rows, use a watchable [table](crate::table).
    pub const fn map(name: &'static str) -> Self {
        Self::at(KeySpace::Map(name))
    }

    /// The [`Map`](crate::state::Map) of this name, whose keys are numbers or tuples. Watchers see them
    /// as the state has them: see [`EncodeKey`](crate::state::EncodeKey).
    pub const fn encoded_map(name: &'static str) -> Self {
        Self::at(KeySpace::NumberMap(name))
    }

    /// The plain keys that begin with `prefix`. Watchers see them without the prefix.
    pub const fn plain(prefix: &'static [u8]) -> Self {
        Self::at(KeySpace::Plain(prefix))
    }

    /// Adds a prefix to the keys that watchers see, to tell several parts apart.
    #[must_use]
    pub const fn under(self, shown: &'static str) -> Self {
        Self { shown, ..self }
    }

    /// Hides bytes at the end of values.
    #[must_use]
    pub const fn without_tails(self, tails: &'static [Tail]) -> Self {
        Self { tails, ..self }
    }

    /// Shows values that are stored in pieces.
    #[must_use]
    pub const fn with_pieces(self, pieces: Pieces) -> Self {
        Self {
            pieces: Some(pieces),
            ..self
        }
    }

    const fn at(key_space: KeySpace) -> Self {
        Self {
            key_space,
            shown: "",
            tails: &[],
            pieces: None,
        }
    }

    pub(crate) fn describe(&self) -> types::WatchedPart {
        let (prefix, escaped) = match self.key_space {
            KeySpace::Map(name) => (map_prefix(name.as_bytes()), true),
            KeySpace::NumberMap(name) => (map_prefix(name.as_bytes()), false),
            KeySpace::Plain(prefix) => (prefix.to_vec(), false),
        };
        types::WatchedPart {
            prefix,
            shown: self.shown.as_bytes().to_vec(),
            escaped,
            tails: self.tails.iter().copied().map(Tail::describe).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_is_found_where_it_is_kept() {
        static TAILS: [Tail; 1] = [Tail::fixed(0, 9)];
        let part = Watched::map("users").under("users/").describe();
        assert_eq!(part.prefix, b"\x03users\0\0");
        assert_eq!(part.shown, b"users/");
        assert!(part.escaped);
        let part = Watched::plain(b"r").without_tails(&TAILS).describe();
        assert_eq!((&*part.prefix, part.escaped), (&b"r"[..], false));
        assert_eq!((part.tails[0].last, part.tails[0].bytes), (0, 9));
    }
}
