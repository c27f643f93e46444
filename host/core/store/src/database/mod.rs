//! The state database: one redb file, and the one writer that commits to it.

mod convert;
pub(crate) mod erasure;
mod open;
pub(crate) mod options;
pub(crate) mod record;
pub(crate) mod retained;
pub(crate) mod shrinker;

use std::ops::Range;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use redb::{
    Builder, Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable,
    TableDefinition, WriteTransaction,
};

use crate::lsm::{DISK_PAGE_BYTES, PAGES};
use crate::memory::page_cache_bytes;
use crate::tree::Tree;
use crate::{Fault, catch_panic};
use erasure::{Erasing, StoreErasure};
use options::StoreOptions;
use record::Checkpoint;
use retained::RetainedCheckpoints;
use shrinker::Shrinker;

/// What a node keeps beside the state: the newest changes, for watchers.
pub const BESIDE: TableDefinition<u64, &[u8]> = TableDefinition::new("past");

/// The most that one transaction deletes, in units.
const DELETED_UNITS_MAX: u64 = 128;

/// An open state database. Clones are handles to the same one.
#[derive(Clone)]
pub struct Store {
    writer: Arc<Mutex<Writer>>,
    /// The last checkpoints, which can be read without waiting for the writer.
    pub retained: Arc<RetainedCheckpoints>,
    /// Orders and follows the erasure of old rows.
    pub erasure: Arc<StoreErasure>,
}

pub(crate) struct Writer {
    pub(crate) database: Database,
    pub(crate) options: StoreOptions,
    /// The newest of them is what the record on disk names. Holding it keeps its runs from being deleted.
    pub(crate) retained: Arc<RetainedCheckpoints>,
    pub(crate) shrinker: Shrinker,
    pub(crate) erasing: Option<Erasing>,
    /// Whether all of the file was verified when it was opened.
    pub(crate) was_verified: bool,
}

impl Store {
    pub(crate) fn new(writer: Writer) -> Self {
        Self {
            retained: Arc::clone(&writer.retained),
            erasure: Arc::default(),
            writer: Arc::new(Mutex::new(writer)),
        }
    }

    /// Waits for the checkpoint or the step of maintenance that is under way.
    pub(crate) fn writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock()
    }

    /// The rows of the last durable checkpoint.
    pub fn base(&self) -> Arc<crate::Base> {
        self.retained.newest().0
    }

    /// Reads what is [beside](BESIDE) the state.
    pub fn read_beside<T>(
        &self,
        read: impl FnOnce(&Database) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        catch_panic(|| read(&self.writer().database))?
    }
}

impl Writer {
    /// A copy of the newest tree, to make the next one of.
    pub(crate) fn tree(&self) -> Tree {
        Tree::clone(&self.retained.newest().0.tree.load())
    }

    /// Makes position, digest and rows durable together. Afterwards `tree` can be read, and must become the newest.
    pub(crate) fn commit(
        &self,
        transaction: WriteTransaction,
        checkpoint: &Checkpoint,
        tree: &Tree,
    ) -> Result<(), Fault> {
        assert!(
            tree.ranges_join(),
            "the key ranges of the partitions do not join"
        );
        record::write(&transaction, checkpoint, &tree.manifest())?;
        transaction.commit()?;
        // If the tree cannot be read, it is dropped. The record names its runs by now, so they must not be deleted.
        self.read_last_commit(tree)
            .inspect_err(|_| std::mem::forget(tree.partitions.clone()))
    }

    /// As [`Self::commit`], for a tree that has the rows of the newest one.
    pub(crate) fn commit_same_rows(
        &self,
        transaction: WriteTransaction,
        tree: Tree,
    ) -> Result<(), Fault> {
        let (base, checkpoint) = self.retained.newest();
        self.commit(transaction, &checkpoint, &tree)?;
        base.tree.store(tree.into());
        self.retained.trim();
        Ok(())
    }

    pub(crate) fn read_last_commit(&self, tree: &Tree) -> Result<(), Fault> {
        let transaction = self.database.begin_read()?;
        tree.pages.set_table(optional(&transaction, PAGES)?);
        Ok(())
    }

    /// Deletes some of the pages that nobody reads any more. Returns whether there were any.
    pub(crate) fn delete_unused(&mut self) -> Result<bool, Fault> {
        let tree = self.tree();
        let mut unused = std::mem::take(&mut *tree.pages.unused.lock());
        if unused.is_empty() {
            return Ok(false);
        }
        self.shrinker.note_deleted(&unused);
        let pages_max = (DELETED_UNITS_MAX * self.options.unit_bytes).div_ceil(DISK_PAGE_BYTES);
        delete_pages(&self.database, &mut unused, pages_max)?;
        tree.pages.unused.lock().append(&mut unused);
        self.read_last_commit(&tree)?;
        free_replaced(&self.database)?;
        Ok(true)
    }
}

pub(crate) fn builder() -> Builder {
    let mut builder = Database::builder();
    builder.set_cache_size(page_cache_bytes());
    builder
}

/// Begins a transaction after which a start need not walk through the file to find its free pages.
pub(crate) fn begin(database: &Database) -> Result<WriteTransaction, Fault> {
    let mut transaction = database.begin_write()?;
    transaction.set_quick_repair(true);
    Ok(transaction)
}

/// Frees the pages that earlier commits have replaced and that no reader has any more. redb does so in each commit, but
/// only after that transaction has taken pages for what it writes.
pub(crate) fn free_replaced(database: &Database) -> Result<(), Fault> {
    Ok(begin(database)?.commit()?)
}

/// Deletes up to so many pages of these ranges, and leaves the rest in them.
pub(crate) fn delete_pages(
    database: &Database,
    ranges: &mut Vec<Range<u64>>,
    mut pages_max: u64,
) -> Result<(), Fault> {
    let transaction = begin(database)?;
    let mut table = transaction.open_table(PAGES)?;
    ranges.sort_by_key(|range| range.start);
    while let Some(range) = ranges.pop_if(|_| pages_max > 0) {
        let first = table.range(range.clone())?.next().transpose()?;
        let Some(first) = first.map(|(number, _)| number.value()) else {
            continue;
        };
        // A damaged page must not widen the range.
        let first = first.clamp(range.start, range.end);
        let end = range.end.min(first.saturating_add(pages_max));
        table.retain_in(first..end, |_, _| false)?;
        pages_max -= end - first;
        if end < range.end {
            ranges.push(end..range.end);
        }
    }
    drop(table);
    Ok(transaction.commit()?)
}

/// A table that may not have been made yet.
pub(crate) fn optional(
    transaction: &ReadTransaction,
    table: TableDefinition<u64, &'static [u8]>,
) -> Result<Option<ReadOnlyTable<u64, &'static [u8]>>, Fault> {
    match transaction.open_table(table) {
        Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
        table => Ok(Some(table?)),
    }
}
