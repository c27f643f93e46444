//! A block of sorted entries, before compression. Numbers are little-endian.
//!
//! ```text
//! block   entries, where each begins (u16), how many there are (u16)
//! entry   the key's length (u32), the key, and unless it is a tombstone:
//!         the revision's index (u64) and position (u32), then 0 and the value, or 1 and its extent
//! ```

use std::ops::Range;
use std::sync::Arc;

use twox_hash::XxHash3_64;

use super::pages::Extent;
use crate::{Revision, decode, encode};

/// No entry begins later in a block.
pub(super) const BLOCK_BYTES_MAX: usize = 8 << 10;

/// A value in an entry.
#[derive(Clone, Copy)]
pub(super) enum Content<'a> {
    Inline(&'a [u8]),
    /// Outside of the block, so that those who look for its neighbours do not read it.
    Large(Extent),
}

/// What a row or a tombstone takes before compression.
pub(crate) fn row_bytes(key: &[u8], value_bytes: Option<usize>) -> u64 {
    (6 + key.len() + value_bytes.map_or(0, |bytes| 13 + bytes)) as u64
}

/// Checksum of a large value, which also depends on its key.
pub(super) fn large_checksum(key: &[u8], value: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(key), value)
}

/// A block whose checksum was verified.
#[derive(Clone)]
pub(super) struct Block(pub(super) Arc<[u8]>);

impl Block {
    #[inline]
    pub(super) fn len(&self) -> usize {
        u16::from_le_bytes(self.array(self.0.len() - 2)).into()
    }

    /// Where the key of an entry is.
    #[inline]
    pub(super) fn key_range(&self, entry: usize) -> Range<usize> {
        let start = self.start(entry);
        start + 4..start + 4 + u32::from_le_bytes(self.array(start)) as usize
    }

    pub(super) fn key(&self, entry: usize) -> &[u8] {
        &self.0[self.key_range(entry)]
    }

    /// `None` for a tombstone.
    #[inline]
    pub(super) fn row(&self, entry: usize) -> Option<(Revision, Content<'_>)> {
        let (start, end) = (self.key_range(entry).end, self.start(entry + 1));
        if start == end {
            return None;
        }
        let revision = Revision {
            index: u64::from_le_bytes(self.array(start)),
            position: u32::from_le_bytes(self.array(start + 8)),
        };
        let rest = &self.0[start + 13..end];
        let content = match self.0[start + 12] {
            0 => Content::Inline(rest),
            _ => Content::Large(decode(rest).expect("the block is as it was written")),
        };
        Some((revision, content))
    }

    /// The bytes of an entry whose key is at `key`, unless they refer to a large value.
    pub(super) fn self_contained(&self, entry: usize, key: &Range<usize>) -> Option<&[u8]> {
        let end = self.start(entry + 1);
        (key.end == end || self.0[key.end + 12] == 0).then(|| &self.0[key.start - 4..end])
    }

    /// Checksum of an entry. It leaves out the extent of a large value, which changes with each merge.
    #[inline]
    pub(super) fn checksum(&self, entry: usize) -> u64 {
        let key = self.key_range(entry);
        let bytes = self.self_contained(entry, &key);
        XxHash3_64::oneshot(bytes.unwrap_or_else(|| &self.0[key.start - 4..key.end + 13]))
    }

    /// Brings the keys into the processor's cache. In this short loop, the cache misses overlap.
    pub(super) fn prefetch(&self) {
        let starts = &self.0[self.start(self.len())..self.0.len() - 2];
        for start in starts.as_chunks().0 {
            // A short key and the header behind it lie in at most two cache lines.
            let entry = &self.0[usize::from(u16::from_le_bytes(*start))..];
            std::hint::black_box((entry.first().copied(), entry.get(48).copied()));
        }
    }

    /// How many entries are before a key.
    pub(super) fn count_before(&self, key: &[u8]) -> usize {
        partition_point(self.len(), |entry| self.key(entry) < key)
    }

    /// Where an entry begins, or where the last one ends.
    #[inline]
    fn start(&self, entry: usize) -> usize {
        let starts = self.0.len() - 2 - 2 * self.len();
        if entry == self.len() {
            return starts;
        }
        u16::from_le_bytes(self.array(starts + 2 * entry)).into()
    }

    fn array<const N: usize>(&self, at: usize) -> [u8; N] {
        let bytes = self.0[at..].first_chunk();
        *bytes.expect("the block is as it was written")
    }
}

/// As [`slice::partition_point`], for the numbers below `count`.
pub(super) fn partition_point(count: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low.midpoint(high);
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

#[derive(Default)]
pub(super) struct BlockWriter {
    entries: Vec<u8>,
    starts: Vec<[u8; 2]>,
}

impl BlockWriter {
    pub(super) fn bytes(&self) -> usize {
        self.entries.len() + 2 * self.starts.len()
    }

    /// The key of the last entry.
    pub(super) fn last_key(&self) -> Option<&[u8]> {
        let start = usize::from(u16::from_le_bytes(*self.starts.last()?));
        let (length, rest) = self.entries[start..].split_first_chunk()?;
        rest.get(..u32::from_le_bytes(*length) as usize)
    }

    fn begin_entry(&mut self) -> &mut Vec<u8> {
        let start = u16::try_from(self.entries.len()).expect("a full block is finished");
        self.starts.push(start.to_le_bytes());
        &mut self.entries
    }

    /// Adds a [self-contained](Block::self_contained) entry of another block.
    pub(super) fn push_encoded(&mut self, entry: &[u8]) {
        self.begin_entry().extend_from_slice(entry);
    }

    pub(super) fn push(&mut self, key: &[u8], row: Option<(Revision, Content<'_>)>) {
        let entries = self.begin_entry();
        entries.extend_from_slice(&(key.len() as u32).to_le_bytes());
        entries.extend_from_slice(key);
        let Some((revision, content)) = row else {
            return;
        };
        entries.extend_from_slice(&revision.index.to_le_bytes());
        entries.extend_from_slice(&revision.position.to_le_bytes());
        entries.push(matches!(content, Content::Large(_)).into());
        match content {
            Content::Inline(value) => entries.extend_from_slice(value),
            Content::Large(extent) => entries.extend(encode(&extent)),
        }
    }

    /// Hands the block over, and begins another.
    pub(super) fn finish<T>(&mut self, take: impl FnOnce(&[u8]) -> T) -> T {
        self.starts.push((self.starts.len() as u16).to_le_bytes());
        self.entries.extend_from_slice(self.starts.as_flattened());
        let taken = take(&self.entries);
        self.entries.clear();
        self.starts.clear();
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_entries_make_the_same_block() {
        let row = |value: &'static [u8]| Some((Revision::start_of(3), Content::Inline(value)));
        let mut writer = BlockWriter::default();
        writer.push(b"a", row(b"value"));
        writer.push(b"bb", row(b""));
        writer.push(b"ccc", None);
        let block = writer.finish(|bytes| Block(bytes.into()));
        for entry in 0..block.len() {
            writer.push_encoded(
                block
                    .self_contained(entry, &block.key_range(entry))
                    .unwrap(),
            );
            assert_eq!(writer.last_key(), Some(block.key(entry)));
        }
        assert_eq!(writer.finish(<[u8]>::to_vec), block.0.to_vec());
    }
}
