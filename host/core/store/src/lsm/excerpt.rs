//! Copies the rows of a short range of keys from all runs of a partition into one block in memory.

use std::ops::Range;

use super::block::{BLOCK_BYTES_MAX, Block, BlockWriter, Content};
use super::merged::{KeyRange, Merged};
use super::partition::Partition;
use crate::{Fault, Key, Revision};

/// The most rows and tombstones that are read for one excerpt.
const ENTRIES_MAX: usize = 128;

/// All rows of a range of keys. It refers to no run, so it stays valid after merges.
#[derive(Clone)]
pub(crate) struct Excerpt {
    pub(crate) keys: Range<Key>,
    block: Block,
}

impl Excerpt {
    /// Reads the beginning of a range within a partition, in the range's direction. It stops before a large value.
    /// `None` if that covers no key, or has no end.
    pub(crate) fn read(partition: &Partition, mut keys: KeyRange) -> Result<Option<Self>, Fault> {
        if keys.ends_by(&keys.start) {
            return Ok(None);
        }
        let mut entries = Merged::new(&partition.runs, keys.clone())?;
        let mut rows = BlockWriter::default();
        for _ in 0..ENTRIES_MAX {
            let Some(entry) = entries.current() else {
                break;
            };
            if entry.row().is_some() {
                match entry.self_contained() {
                    Some(bytes) if rows.bytes() + bytes.len() <= BLOCK_BYTES_MAX => {
                        rows.push_encoded(bytes);
                    }
                    _ => break,
                }
            }
            entries.advance()?;
        }
        match entries.current() {
            Some(unread) if keys.reverse => keys.start = [unread.key(), &[0]].concat().into(),
            Some(unread) => keys.end = Some(unread.key().into()),
            None => {}
        }
        let mut block = rows.finish(|bytes| Block(bytes.into()));
        if keys.reverse {
            for entry in (0..block.len()).rev() {
                rows.push(block.key(entry), block.row(entry));
            }
            block = rows.finish(|bytes| Block(bytes.into()));
        }
        let keys = keys.end.map(|end| keys.start..end);
        Ok(keys
            .filter(|keys| !keys.is_empty())
            .map(|keys| Self { keys, block }))
    }

    /// The numbers of its rows in a range.
    pub(crate) fn rows_in(&self, keys: &KeyRange) -> Range<usize> {
        let before = |key: &Key| self.block.count_before(key);
        before(&keys.start)..keys.end.as_ref().map_or(self.block.len(), before)
    }

    #[inline]
    pub(crate) fn row(&self, number: usize) -> (&[u8], Revision, &[u8]) {
        let Some((revision, Content::Inline(value))) = self.block.row(number) else {
            unreachable!("an excerpt has no tombstones and no large values");
        };
        (self.block.key(number), revision, value)
    }

    /// Its memory, with its entry in a B-tree that is half full.
    pub(crate) fn memory_bytes(&self) -> usize {
        let keys = self.keys.start.len() + self.keys.end.len();
        2 * size_of::<(Key, Self)>() + keys + self.block.0.len()
    }
}
