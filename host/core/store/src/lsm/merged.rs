//! Reads several runs as one, in either direction.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use super::block::{Block, Content};
use super::pages::Caching;
use super::run::Run;
use crate::{Fault, Key, Revision};

/// Keys to read: from `start` on, and before `end` if there is one.
#[derive(Clone)]
pub(crate) struct KeyRange {
    pub(crate) start: Key,
    pub(crate) end: Option<Key>,
    pub(crate) reverse: bool,
    pub(crate) caching: Caching,
}

impl KeyRange {
    /// For one pass over many rows.
    pub(crate) fn bulk(start: &[u8], end: Option<&[u8]>) -> Self {
        Self {
            start: start.into(),
            end: end.map(Key::from),
            reverse: false,
            caching: Caching::Bypass,
        }
    }

    /// Goes on behind a key.
    pub(crate) fn pass(&mut self, key: &[u8]) {
        if self.reverse {
            self.end = Some(key.into());
        } else {
            self.start = [key, &[0]].concat().into();
        }
    }

    pub(crate) fn ends_by(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_some_and(|end| end <= key)
    }

    /// Whether a scan that has come to this key is over.
    fn is_left_at(&self, key: &[u8]) -> bool {
        if self.reverse {
            *key < *self.start
        } else {
            self.ends_by(key)
        }
    }
}

/// An entry of a run.
pub(super) struct Cursor {
    pub(super) run: Arc<Run>,
    /// Newer runs have higher numbers.
    rank: usize,
    block: Block,
    block_number: usize,
    entry: usize,
    key: Range<usize>,
    /// Whether the rest of the block is known to be in the range.
    is_inside: bool,
}

impl Cursor {
    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        &self.block.0[self.key.clone()]
    }

    /// `None` for a tombstone.
    #[inline]
    pub(super) fn row(&self) -> Option<(Revision, Content<'_>)> {
        self.block.row(self.entry)
    }

    /// See [`Block::checksum`].
    pub(super) fn checksum(&self) -> u64 {
        self.block.checksum(self.entry)
    }

    /// See [`Block::self_contained`].
    pub(super) fn self_contained(&self) -> Option<&[u8]> {
        self.block.self_contained(self.entry, &self.key)
    }

    /// Moves to the entry that a scan meets next, if it stands behind `count` entries of the block. Returns whether that is
    /// in the range.
    fn move_from(&mut self, mut count: usize, keys: &KeyRange) -> Result<bool, Fault> {
        if count == if keys.reverse { 0 } else { self.block.len() } {
            let step = if keys.reverse { -1 } else { 1 };
            self.block_number = self.block_number.wrapping_add_signed(step);
            let Some(extent) = self.run.index()?.blocks.get(self.block_number) else {
                return Ok(false);
            };
            self.block = Block(self.run.pages.get(extent, keys.caching)?.0);
            self.block.prefetch();
            count = if keys.reverse { self.block.len() } else { 0 };
            let last = if keys.reverse {
                0
            } else {
                self.block.len() - 1
            };
            self.is_inside = !keys.is_left_at(self.block.key(last));
        }
        self.entry = count - usize::from(keys.reverse);
        self.key = self.block.key_range(self.entry);
        Ok(self.is_inside || !keys.is_left_at(self.key()))
    }
}

/// The newest entry of each key in a range.
pub(super) struct Merged {
    /// One for each run that has entries left, in the order in which those come.
    cursors: Vec<Cursor>,
    pub(super) keys: KeyRange,
    /// The work that one run without garbage would have saved, in steps from an entry to the next.
    pub(super) wasted_steps: u64,
}

/// What it costs to find a key in a run, if its block is in the cache and if it is not.
const SEEK_STEPS: u64 = 12;
const READ_STEPS: u64 = 150;

impl Merged {
    /// `runs` has the oldest first.
    pub(super) fn new(runs: &[Arc<Run>], keys: KeyRange) -> Result<Self, Fault> {
        let mut merged = Self {
            cursors: Vec::with_capacity(runs.len()),
            keys,
            wasted_steps: 0,
        };
        let mut is_first = true;
        for (rank, run) in runs.iter().enumerate() {
            let (index, keys) = (run.index()?, &merged.keys);
            if *index.last_key < *keys.start || keys.ends_by(index.separator(0)) {
                continue;
            }
            let from = if keys.reverse {
                keys.end.as_ref()
            } else {
                Some(&keys.start)
            };
            let block_number = from.map_or(index.blocks.len() - 1, |key| index.block_of(key));
            let (bytes, was_read) = run.pages.get(&index.blocks[block_number], keys.caching)?;
            if !std::mem::take(&mut is_first) {
                merged.wasted_steps += if was_read { READ_STEPS } else { SEEK_STEPS };
            }
            let block = Block(bytes);
            let count = from.map_or(block.len(), |key| block.count_before(key));
            let mut cursor = Cursor {
                run: Arc::clone(run),
                rank,
                block,
                block_number,
                entry: 0,
                key: 0..0,
                is_inside: false,
            };
            if cursor.move_from(count, keys)? {
                merged.cursors.insert(0, cursor);
                merged.sink(0);
            }
        }
        Ok(merged)
    }

    #[inline]
    pub(super) fn current(&self) -> Option<&Cursor> {
        self.cursors.first()
    }

    /// Goes to the next key.
    pub(super) fn advance(&mut self) -> Result<(), Fault> {
        while let [newest, older, ..] = &self.cursors[..]
            && newest.key() == older.key()
        {
            assert!(newest.rank > older.rank, "an old row hides a newer one");
            self.wasted_steps += 1;
            self.step(1)?;
        }
        self.step(0)
    }

    fn step(&mut self, at: usize) -> Result<(), Fault> {
        let cursor = &mut self.cursors[at];
        if cursor.move_from(cursor.entry + usize::from(!self.keys.reverse), &self.keys)? {
            self.sink(at);
        } else {
            self.cursors.remove(at);
        }
        Ok(())
    }

    /// Moves a cursor behind those that come before it.
    fn sink(&mut self, mut at: usize) {
        while let [one, next, ..] = &mut self.cursors[at..] {
            let is_in_order = match one.key().cmp(next.key()) {
                Ordering::Equal => one.rank > next.rank,
                order => order.is_gt() == self.keys.reverse,
            };
            if is_in_order {
                return;
            }
            std::mem::swap(one, next);
            at += 1;
        }
    }
}
