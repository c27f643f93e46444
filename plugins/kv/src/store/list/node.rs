//! A node: neighbouring small elements of a list, packed into one row.
//!
//! The row has a byte for the length of each element, then a byte for the tag of each, then the elements. A tag is a hash
//! of the element. A search compares eight tags at once, and looks at an element only if its tag matches.

use core::ops::{ControlFlow, Range};

use super::End;

/// The weight of a full node. A push or a pop reads and writes a whole node, and a search pays for each node.
pub(super) const NODE_WEIGHT: usize = 1_536;

/// What an element weighs besides its bytes. It bounds the number of elements in a node.
const ELEMENT_WEIGHT: usize = 6;

/// Every byte at its own index. A single element borrows its length and its tag from here.
static BYTES: [u8; 256] = {
    let mut bytes = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        bytes[byte] = byte as u8;
        byte += 1;
    }
    bytes
};

/// Whether a node can have the element. A larger one has a row of its own.
pub(super) fn is_small(element: &[u8]) -> bool {
    element.len() < BYTES.len()
}

/// Neighbouring elements in the encoding of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Packed<'a> {
    lengths: &'a [u8],
    tags: &'a [u8],
    bytes: &'a [u8],
}

impl<'a> Packed<'a> {
    pub(super) fn of_row(row: &'a [u8], count: u64) -> Self {
        let (lengths, rest) = row.split_at(count as usize);
        let (tags, bytes) = rest.split_at(count as usize);
        Self {
            lengths,
            tags,
            bytes,
        }
    }

    /// A single element, if it is small.
    pub(super) fn of_element(element: &'a [u8]) -> Option<Self> {
        let byte = |value: usize| core::slice::from_ref(&BYTES[value]);
        is_small(element).then(|| Self {
            lengths: byte(element.len()),
            tags: byte(tag(element).into()),
            bytes: element,
        })
    }

    pub(super) fn count(&self) -> u64 {
        self.lengths.len() as u64
    }

    pub(super) fn weight(&self) -> usize {
        self.bytes.len() + ELEMENT_WEIGHT * self.lengths.len()
    }

    /// Splits off `count` elements at an end, and returns them.
    pub(super) fn take(&mut self, end: End, count: u64) -> Self {
        let at = match end {
            End::Left => count as usize,
            End::Right => self.lengths.len() - count as usize,
        };
        let lengths = self.lengths.split_at(at);
        let offset = if lengths.0.len() < lengths.1.len() {
            sum(lengths.0)
        } else {
            self.bytes.len() - sum(lengths.1)
        };
        let (tags, bytes) = (self.tags.split_at(at), self.bytes.split_at(offset));
        let left = Self {
            lengths: lengths.0,
            tags: tags.0,
            bytes: bytes.0,
        };
        let right = Self {
            lengths: lengths.1,
            tags: tags.1,
            bytes: bytes.1,
        };
        let taken;
        (taken, *self) = match end {
            End::Left => (left, right),
            End::Right => (right, left),
        };
        taken
    }

    /// Splits off the elements of the first node, if all are spread evenly over as few nodes as possible.
    pub(super) fn take_node(&mut self) -> Self {
        if self.weight() <= NODE_WEIGHT {
            return core::mem::take(self);
        }
        let share = self.weight() / self.weight().div_ceil(NODE_WEIGHT);
        let mut weight = 0;
        let fitting = self.lengths.iter().take_while(|length| {
            weight += usize::from(**length) + ELEMENT_WEIGHT;
            weight <= share
        });
        let count = fitting.count();
        self.take(End::Left, count as u64)
    }

    /// Only the elements at `indexes`.
    pub(super) fn slice(mut self, indexes: Range<u64>) -> Self {
        if indexes.start > 0 {
            self.take(End::Left, indexes.start);
        }
        if indexes.end - indexes.start < self.count() {
            self = self.take(End::Left, indexes.end - indexes.start);
        }
        self
    }

    /// Visits the elements, beginning at an end.
    pub(super) fn visit(&self, from: End, visit: &mut dyn FnMut(&[u8])) {
        let (mut lengths, mut bytes) = (self.lengths.iter(), self.bytes);
        while let Some(length) = from.next(&mut lengths) {
            let (length, element) = (usize::from(*length), bytes);
            bytes = match from {
                End::Left => {
                    visit(&element[..length]);
                    &bytes[length..]
                }
                End::Right => {
                    visit(&element[bytes.len() - length..]);
                    &bytes[..bytes.len() - length]
                }
            };
        }
    }

    /// Gives `found` the indexes of the elements that equal the single one in `wanted`, beginning at an end.
    pub(super) fn find(
        mut self,
        wanted: &Self,
        from: End,
        mut found: impl FnMut(u64) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let mut indexes = 0..self.count();
        while let Some(passed) = distance(self.tags, wanted.tags[0], from) {
            let mut passed = self.take(from, passed as u64 + 1);
            let index = from.take(&mut indexes, passed.count());
            let (index, candidate) = match from {
                End::Left => (index.end - 1, passed.take(End::Right, 1)),
                End::Right => (index.start, passed.take(End::Left, 1)),
            };
            if candidate.bytes == wanted.bytes {
                found(index)?;
            }
        }
        ControlFlow::Continue(())
    }
}

/// The row of a node with these elements.
pub(super) fn to_row(pieces: &[Packed<'_>]) -> Vec<u8> {
    let size = |piece: &Packed<'_>| 2 * piece.lengths.len() + piece.bytes.len();
    let mut row = Vec::with_capacity(pieces.iter().map(size).sum());
    for piece in pieces {
        row.extend_from_slice(piece.lengths);
    }
    for piece in pieces {
        row.extend_from_slice(piece.tags);
    }
    for piece in pieces {
        row.extend_from_slice(piece.bytes);
    }
    row
}

/// Collects any number of small elements.
#[derive(Default)]
pub(super) struct Buffer {
    lengths: Vec<u8>,
    tags: Vec<u8>,
    bytes: Vec<u8>,
}

impl Buffer {
    pub(super) fn add(&mut self, packed: Packed<'_>) {
        self.lengths.extend_from_slice(packed.lengths);
        self.tags.extend_from_slice(packed.tags);
        self.bytes.extend_from_slice(packed.bytes);
    }

    pub(super) fn packed(&self) -> Packed<'_> {
        Packed {
            lengths: &self.lengths,
            tags: &self.tags,
            bytes: &self.bytes,
        }
    }
}

/// Tags are in the state, so this function cannot change.
fn tag(element: &[u8]) -> u8 {
    let mix =
        |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = element.as_chunks();
    let rest = rest
        .iter()
        .fold(1, |word, byte| word << 8 | u64::from(*byte));
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    (mix(words.fold(0, mix), rest) >> 56) as u8
}

/// Adds up lengths, eight at a time.
fn sum(lengths: &[u8]) -> usize {
    const EVEN_BYTES: u64 = 0x00ff_00ff_00ff_00ff;
    let (words, rest) = lengths.as_chunks();
    let mut sum = rest.iter().map(|length| usize::from(*length)).sum();
    for word in words {
        let word = u64::from_le_bytes(*word);
        let pairs = (word & EVEN_BYTES) + (word >> 8 & EVEN_BYTES);
        sum += (pairs.wrapping_mul(0x0001_0001_0001_0001) >> 48) as usize;
    }
    sum
}

/// How many other tags come before the first such tag, from an end.
fn distance(tags: &[u8], tag: u8, from: End) -> Option<usize> {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let pattern = ONES * u64::from(tag);
    let has_tag = |word: &[u8; 8]| {
        let word = u64::from_le_bytes(*word) ^ pattern;
        word.wrapping_sub(ONES) & !word & ONES << 7 != 0
    };
    let is_tag = |other: &u8| *other == tag;
    let words = match from {
        End::Left => tags.as_chunks().0.iter().position(has_tag),
        End::Right => tags.as_rchunks().1.iter().rev().position(has_tag),
    };
    let passed = 8 * words.unwrap_or(tags.len() / 8);
    let rest = match from {
        End::Left => tags[passed..].iter().position(is_tag),
        End::Right => tags[..tags.len() - passed].iter().rev().position(is_tag),
    };
    Some(passed + rest?)
}
