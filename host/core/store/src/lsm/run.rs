//! A run: sorted rows and tombstones that are written once.

use std::num::Wrapping;
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};

use super::block::{
    BLOCK_BYTES_MAX, Block, BlockWriter, Content, large_checksum, partition_point, row_bytes,
};
use super::filter::{Filter, KeyHash};
use super::pages::{Caching, Extent, PageWriter, Pages};
use crate::{Fault, Revision, Row, Value, decode, encode};

/// A larger value is stored outside of its block. Merges assert that no value changes sides, so this is part of the format.
const INLINE_BYTES_MAX: usize = 4 << 10;

/// What a checkpoint's record says of a run.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RunRecord {
    pub(crate) pages: Range<u64>,
    /// Size of its entries, by [`row_bytes`].
    pub(crate) bytes: u64,
    index: Extent,
}

/// Its pages are deleted after it is dropped.
pub(crate) struct Run {
    pub(crate) record: RunRecord,
    pub(super) pages: Arc<Pages>,
    /// Read when it is first needed.
    index: OnceLock<Index>,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Index {
    pub(super) blocks: Vec<Extent>,
    /// For each block, a key that is after those of the block before, and not after its own. The first one is the run's
    /// first key.
    #[serde(with = "serde_bytes")]
    separators: Vec<u8>,
    separator_ends: Vec<u32>,
    #[serde(with = "serde_bytes")]
    pub(super) last_key: Vec<u8>,
    filter: Filter,
}

impl Index {
    pub(super) fn separator(&self, block: usize) -> &[u8] {
        let end = |block: usize| self.separator_ends[block] as usize;
        &self.separators[block.checked_sub(1).map_or(0, end)..end(block)]
    }

    /// The only block that can have a key.
    pub(super) fn block_of(&self, key: &[u8]) -> usize {
        partition_point(self.blocks.len(), |block| self.separator(block) <= key).saturating_sub(1)
    }

    fn memory_bytes(&self) -> usize {
        let keys = self.separators.len() + self.last_key.len();
        self.blocks.len() * (size_of::<Extent>() + size_of::<u32>()) + keys + self.filter.bytes()
    }
}

impl Run {
    pub(super) fn new(record: RunRecord, pages: &Arc<Pages>) -> Arc<Self> {
        Arc::new(Self {
            record,
            pages: Arc::clone(pages),
            index: OnceLock::new(),
        })
    }

    pub(super) fn index(&self) -> Result<&Index, Fault> {
        match self.index.get() {
            Some(index) => Ok(index),
            None => self.load_index(&self.pages.read(&self.record.index)?),
        }
    }

    #[cold]
    fn load_index(&self, bytes: &[u8]) -> Result<&Index, Fault> {
        let index: Index = decode(bytes)?;
        Ok(self.index.get_or_init(|| {
            let bytes = index.memory_bytes();
            self.pages.index_bytes.fetch_add(bytes, Relaxed);
            index
        }))
    }

    /// Its first and its last key, if its index is in memory. That of a new run is.
    pub(super) fn known_keys(&self) -> Option<(&[u8], &[u8])> {
        let index = self.index.get()?;
        Some((index.separator(0), &index.last_key))
    }

    pub(super) fn may_contain(&self, key: KeyHash) -> Result<bool, Fault> {
        Ok(self.index()?.filter.may_contain(key))
    }

    /// The block and the number of a key's entry, if it has one.
    pub(super) fn find(&self, key: &[u8]) -> Result<Option<(Block, usize)>, Fault> {
        let index = self.index()?;
        let extent = &index.blocks[index.block_of(key)];
        let block = Block(self.pages.get(extent, Caching::Use)?.0);
        let entry = block.count_before(key);
        Ok((entry < block.len() && block.key(entry) == key).then_some((block, entry)))
    }

    /// Reads all of it from the disk, which verifies its checksums.
    pub(crate) fn scrub(&self) -> Result<(), Fault> {
        let index: Index = decode(&self.pages.read(&self.record.index)?)?;
        for extent in &index.blocks {
            let block = Block(self.pages.read(extent)?);
            for entry in 0..block.len() {
                if let Some((_, Content::Large(value))) = block.row(entry) {
                    self.pages.read(&value)?;
                }
            }
        }
        Ok(())
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if let Some(index) = self.index.get() {
            let bytes = index.memory_bytes();
            self.pages.index_bytes.fetch_sub(bytes, Relaxed);
            for block in &index.blocks {
                self.pages.evict(block);
            }
        }
        self.pages.unused.lock().push(self.record.pages.clone());
    }
}

/// A row of a run. A large value is read only when it is asked for.
pub(crate) struct RunRow {
    pub(crate) revision: Revision,
    value: LazyValue,
}

enum LazyValue {
    Read(Value),
    Large(Arc<Run>, Extent),
}

impl RunRow {
    pub(super) fn new(run: &Arc<Run>, (revision, content): (Revision, Content<'_>)) -> Self {
        let value = match content {
            Content::Inline(value) => LazyValue::Read(value.into()),
            Content::Large(extent) => LazyValue::Large(Arc::clone(run), extent),
        };
        Self { revision, value }
    }

    /// Size of its value, if that was not read yet.
    pub(crate) fn unread_bytes(&self) -> Option<usize> {
        match &self.value {
            LazyValue::Read(_) => None,
            LazyValue::Large(_, extent) => Some(extent.bytes as usize),
        }
    }

    pub(crate) fn read(self) -> Result<Row, Fault> {
        Ok(Row {
            revision: self.revision,
            value: match self.value {
                LazyValue::Read(value) => value,
                LazyValue::Large(run, extent) => Value::Shared(run.pages.read(&extent)?),
            },
        })
    }
}

/// Writes one run, of entries in the order of their keys.
pub(crate) struct RunWriter<'a, 'b> {
    out: &'a mut PageWriter<'b>,
    first_page: u64,
    block: BlockWriter,
    block_bytes_max: usize,
    index: Index,
    keys: Vec<KeyHash>,
    /// In a merge: the checksums of what it has read, minus those of what it has written.
    balance: Option<Wrapping<u64>>,
    /// Size of its entries so far.
    pub(crate) bytes: u64,
}

impl<'a, 'b> RunWriter<'a, 'b> {
    pub(crate) fn new(out: &'a mut PageWriter<'b>) -> Self {
        Self {
            first_page: out.begin_run(),
            out,
            block: BlockWriter::default(),
            block_bytes_max: 0,
            index: Index::default(),
            keys: Vec::new(),
            balance: None,
            bytes: 0,
        }
    }

    /// Notes the checksum of an entry or a large value that a merge has read. [`Self::finish`] asserts that the run has
    /// exactly these. Unlike the state's digest, they need no cryptographic hash of each row.
    pub(super) fn must_contain(&mut self, checksum: u64) {
        *self.balance.get_or_insert_default() += checksum;
    }

    /// Adds a row, or a tombstone.
    pub(crate) fn push(&mut self, key: &[u8], row: Option<(Revision, &[u8])>) -> Result<(), Fault> {
        let value_bytes = row.map(|(_, value)| value.len());
        self.bytes += row_bytes(key, value_bytes);
        let (row, inline_bytes) = match row {
            None => (None, None),
            Some((revision, value)) if value.len() > INLINE_BYTES_MAX => {
                if let Some(balance) = &mut self.balance {
                    *balance -= large_checksum(key, value);
                }
                let content = Content::Large(self.out.append(value)?);
                (Some((revision, content)), Some(size_of::<Extent>()))
            }
            Some((revision, value)) => (Some((revision, Content::Inline(value))), value_bytes),
        };
        self.begin_entry(key, row_bytes(key, inline_bytes) as usize)?;
        self.block.push(key, row);
        Ok(())
    }

    /// Adds a [self-contained](Block::self_contained) entry of another run.
    pub(super) fn push_encoded(&mut self, key: &[u8], entry: &[u8]) -> Result<(), Fault> {
        // The block also notes where it begins.
        let bytes = entry.len() + size_of::<u16>();
        self.bytes += bytes as u64;
        self.begin_entry(key, bytes)?;
        self.block.push_encoded(entry);
        Ok(())
    }

    /// Whether all entries so far are before this key. The open block has the last one.
    pub(crate) fn is_before(&self, key: &[u8]) -> bool {
        self.block.last_key().is_none_or(|last| last < key)
    }

    fn begin_entry(&mut self, key: &[u8], bytes: usize) -> Result<(), Fault> {
        assert!(self.is_before(key), "the keys of a run are out of order");
        if self.block.bytes() + bytes > self.block_bytes_max {
            self.begin_block(key)?;
        }
        self.keys.push(KeyHash::of(key));
        Ok(())
    }

    fn begin_block(&mut self, key: &[u8]) -> Result<(), Fault> {
        let mut separator = key;
        if !self.keys.is_empty() {
            self.end_block()?;
            let pairs = key.iter().zip(&self.index.last_key);
            separator = &key[..=pairs.take_while(|(one, other)| one == other).count()];
        }
        let index = &mut self.index;
        index.separators.extend_from_slice(separator);
        index.separator_ends.push(index.separators.len() as u32);
        self.block_bytes_max = self.out.fitting_bytes().min(BLOCK_BYTES_MAX);
        Ok(())
    }

    fn end_block(&mut self) -> Result<(), Fault> {
        let last_key = self.block.last_key().expect("a block has an entry");
        last_key.clone_into(&mut self.index.last_key);
        let extent = self.block.finish(|bytes| {
            if let Some(balance) = &mut self.balance {
                // The finished block is decoded as readers will decode it.
                let block = Block(bytes.into());
                (0..block.len()).for_each(|entry| *balance -= block.checksum(entry));
            }
            self.out.append_block(bytes)
        })?;
        self.index.blocks.push(extent);
        Ok(())
    }

    /// `None` if it has no entries. The run can be read once the transaction is committed.
    pub(crate) fn finish(mut self) -> Result<Option<Arc<Run>>, Fault> {
        if !self.keys.is_empty() {
            self.end_block()?;
        }
        let balance = self.balance.unwrap_or_default().0;
        assert_eq!(balance, 0, "a merge has changed the checksum of the rows");
        if self.keys.is_empty() {
            return Ok(None);
        }
        self.index.filter = Filter::of(&self.keys);
        let index = encode(&self.index);
        let record = RunRecord {
            index: self.out.append(&index)?,
            pages: self.first_page..self.out.end_page()?,
            bytes: self.bytes,
        };
        let run = Run::new(record, &self.out.pages);
        // Decoded again, it has no spare capacity.
        run.load_index(&index)?;
        Ok(Some(run))
    }
}
