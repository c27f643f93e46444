//! The rows of format 1: one table of redb, changed in place. It is written while a cluster version before 13 is in force, so
//! that an older hostd can open the file. Afterwards its rows are converted to runs, from the first key to the last. Only this
//! module touches the table, and it is private to `tree`.
//!
//! Where many rows of a range change, the whole range is written anew. Its pages are then full, and it takes less time
//! than changing one row after another: those pages become half empty, and most of them are written either way.

use std::ops::{Bound, RangeInclusive};
use std::sync::{Arc, OnceLock, Weak};

use redb::{
    OwnedAccessGuard, ReadOnlyTable, ReadTransaction, ReadableTableMetadata, TableDefinition,
    WriteTransaction,
};

use super::Tree;
use crate::lsm::{KeyRange, PageWriter, Partition, RunWriter};
use crate::memtable::versions::Change;
use crate::{Fault, Key, Row, StateDigest, Table};

pub(super) const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");

/// Rows of format 1 that are being installed, until they replace [`ROWS`]. After a crash they stay until the next snapshot.
const INCOMING: TableDefinition<&[u8], &[u8]> = TableDefinition::new("incoming");

/// Changes that are written together.
const CHANGES: usize = 4096;

/// A range is written anew if it has at most this many rows for each change, and this many bytes: about a page, which a
/// single change writes too.
const ROWS_FOR_EACH: usize = 5;
const BYTES_FOR_EACH: usize = 4 << 10;

type Rows<'a> = redb::Table<'a, &'static [u8], &'static [u8]>;
type ReadOnlyRows = ReadOnlyTable<&'static [u8], &'static [u8]>;
pub(super) type LegacyRow = OwnedAccessGuard<&'static [u8]>;
pub(super) type LegacyRange = redb::OwnedRange<&'static [u8], &'static [u8]>;

/// The table in a read transaction, which later commits do not disturb.
#[derive(Clone)]
pub(super) struct Legacy {
    /// Rows before this key are converted.
    pub(super) start: Key,
    /// Digest of the rows in the table.
    pub(super) digest: StateDigest,
    rows: Arc<ReadOnlyRows>,
    /// The first key of the plugins' rows, or the end of their table if there are none.
    first_data: OnceLock<Key>,
    _counted: Weak<()>,
}

impl Legacy {
    pub(super) fn range(&self, keys: &KeyRange) -> Result<LegacyRange, Fault> {
        let end = keys
            .end
            .as_deref()
            .map_or(Bound::Unbounded, Bound::Excluded);
        Ok(self
            .rows
            .range_owned((Bound::Included(&*keys.start), end))?)
    }

    /// Keys before the plugins' first row are not looked up: the search could end on the page of a component, which has
    /// megabytes and does not stay in a full cache.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<LegacyRow>, Fault> {
        if key.first() == Some(&(Table::Data as u8)) && key < self.first_data()? {
            return Ok(None);
        }
        Ok(self.rows.get_owned(key)?)
    }

    fn first_data(&self) -> Result<&[u8], Fault> {
        if let Some(first) = self.first_data.get() {
            return Ok(first);
        }
        let (start, end) = Table::Data.bounds();
        let first = match self.rows.range_owned(&*start..&*end)?.next().transpose()? {
            None => end,
            Some((key, row)) if Row::decode(key.value(), row.value()).is_ok() => key.value().into(),
            // A damaged key must not hide other rows.
            Some(_) => start,
        };
        Ok(self.first_data.get_or_init(|| first))
    }
}

impl Tree {
    /// Makes the empty table of a new file.
    pub(crate) fn create(transaction: &WriteTransaction) -> Result<(), Fault> {
        transaction.open_table(ROWS)?;
        Ok(())
    }

    pub(super) fn open_legacy(&mut self, rows: ReadOnlyRows, start: Key, digest: StateDigest) {
        self.legacy = Some(Legacy {
            start,
            digest,
            rows: rows.into(),
            first_data: OnceLock::new(),
            _counted: Arc::downgrade(&self.legacy_readers),
        });
    }

    /// Reads the table from another commit.
    pub(crate) fn reopen(&mut self, transaction: &ReadTransaction) -> Result<(), Fault> {
        if let Some(it) = &mut self.legacy {
            (it.rows, it.first_data) = (transaction.open_table(ROWS)?.into(), OnceLock::new());
        }
        Ok(())
    }

    /// Whether any tree of this file keeps a transaction open, so that the file cannot be compacted or replaced.
    pub(crate) fn is_file_pinned(&self) -> bool {
        Arc::weak_count(&self.legacy_readers) > 0
    }

    /// Begins the conversion, unless it has begun. A new node has nothing to convert.
    pub(crate) fn allow_runs(
        &mut self,
        transaction: &WriteTransaction,
        is_new: bool,
    ) -> Result<(), Fault> {
        if self.partitions.is_empty() {
            self.partitions.push(Arc::default());
            if is_new {
                self.legacy = None;
                transaction.delete_table(ROWS)?;
            }
        }
        Ok(())
    }

    pub(crate) fn is_converting(&self) -> bool {
        self.has_legacy() && !self.partitions.is_empty()
    }

    /// Writes the sorted changes that are not [in runs](Self::is_in_runs), and updates the digest of the whole `state`.
    pub(crate) fn write_rest(
        &mut self,
        transaction: &WriteTransaction,
        changes: &[(Key, Change)],
        state: &mut StateDigest,
    ) -> Result<(), Fault> {
        let Some(legacy) = &mut self.legacy else {
            return Ok(());
        };
        assert!(
            changes.is_sorted_by(|one, next| one.0 < next.0),
            "the changes of a checkpoint are out of order"
        );
        state.remove(&legacy.digest.to_bytes());
        let (mut rows, mut replaced) = (transaction.open_table(ROWS)?, 0);
        // From the last to the first: to remove a row, redb reads the page before it too. The code of plugins lies before the
        // first rows of plugins, in pages too large for redb's cache.
        for changes in changes.chunks(CHANGES).rev() {
            if let Some(stored) = stored_rows(&legacy.rows, changes)? {
                let sizes = stored
                    .iter()
                    .map(|(key, row)| key.value().len() + row.value().len());
                replaced += sizes.sum::<usize>();
                write_range(&mut rows, stored, changes, &mut legacy.digest)?;
            } else {
                replaced += write_each(&mut rows, changes, &mut legacy.digest)?;
            }
        }
        state.add(&legacy.digest.to_bytes());
        self.released_bytes += replaced as u64;
        Ok(())
    }

    /// Moves about `bytes_max` of the first rows into a new last partition. Returns about how much space they took.
    pub(crate) fn convert(
        &mut self,
        transaction: &WriteTransaction,
        bytes_max: u64,
    ) -> Result<u64, Fault> {
        let mut legacy = self.legacy.take().expect("it is converting");
        let partitions = &mut self.partitions;
        let damaged = |what| Fault::Corrupt(format!("the rows of format 1 {what}"));
        let mut out = PageWriter::new(transaction, &self.pages)?;
        let (mut run, mut rest) = (RunWriter::new(&mut out), None);
        for item in legacy.range(&KeyRange::bulk(&[], None))? {
            let (key, bytes) = item?;
            let key = key.value();
            // redb does not verify its pages, so here a wrong order is damage and must not reach an assertion.
            if *key < *legacy.start || !run.is_before(key) {
                return Err(damaged("are out of order"));
            }
            if run.bytes >= bytes_max {
                rest = Some(Key::from(key));
                break;
            }
            let (row, hash) = Row::decode(key, bytes.value())?;
            legacy.digest.remove(&hash);
            run.push(key, Some((row.revision, &row.value)))?;
        }
        // Pages of the table are half full, and removing rows from them takes longer than a merge.
        let bytes = 2 * run.bytes;
        self.released_bytes += bytes;
        partitions.pop_if(|empty| empty.start == legacy.start);
        partitions.push(Partition::of(legacy.start.clone(), run.finish()?));
        drop(out);

        let Some(rest) = rest else {
            if legacy.digest != StateDigest::default() {
                return Err(damaged("do not add up to their digest"));
            }
            transaction.delete_table(ROWS)?;
            tracing::info!("the state is converted to format 2");
            return Ok(bytes);
        };
        let mut table = transaction.open_table(ROWS)?;
        table.retain_in(..&*rest, |_, _| false)?;
        if partitions.len() % 32 == 1 {
            let rows_left = table.len()?;
            tracing::info!(rows_left, "converting the state to format 2");
        }
        legacy.start = rest;
        self.legacy = Some(legacy);
        Ok(bytes)
    }

    /// Adds rows of a snapshot, beside those of the state.
    pub(crate) fn write_incoming(
        transaction: &WriteTransaction,
        rows: &[(Key, Row)],
    ) -> Result<(), Fault> {
        let mut table = transaction.open_table(INCOMING)?;
        for (key, row) in rows {
            table.insert(&**key, row.encode(key).0.as_slice())?;
        }
        Ok(())
    }

    /// Reads the rows of [`Self::write_incoming`] from now on.
    pub(crate) fn open_incoming(
        &mut self,
        transaction: &ReadTransaction,
        digest: StateDigest,
    ) -> Result<(), Fault> {
        self.open_legacy(transaction.open_table(INCOMING)?, Key::default(), digest);
        Ok(())
    }

    /// Deletes the state's table. If this tree of a snapshot has one, that takes its place.
    pub(crate) fn accept_incoming(&self, transaction: &WriteTransaction) -> Result<(), Fault> {
        transaction.delete_table(ROWS)?;
        if self.has_legacy() {
            transaction.rename_table(INCOMING, ROWS)?;
        }
        Ok(())
    }

    /// Deletes the rows of a snapshot. Returns whether there were any.
    pub(crate) fn delete_incoming(transaction: &WriteTransaction) -> Result<bool, Fault> {
        Ok(transaction.delete_table(INCOMING)?)
    }
}

/// The rows from the first changed one to the last, if they are few and small enough to be written anew.
fn stored_rows(
    before: &ReadOnlyRows,
    changes: &[(Key, Change)],
) -> Result<Option<Vec<(LegacyRow, LegacyRow)>>, Fault> {
    let (mut stored, mut bytes) = (Vec::new(), 0);
    for row in before.range_owned(range(changes))? {
        let (key, value) = row?;
        bytes += key.value().len() + value.value().len();
        stored.push((key, value));
        if stored.len() > changes.len() * ROWS_FOR_EACH || bytes > changes.len() * BYTES_FOR_EACH {
            return Ok(None);
        }
    }
    Ok(Some(stored))
}

/// From the first changed key to the last.
fn range(changes: &[(Key, Change)]) -> RangeInclusive<&[u8]> {
    &changes[0].0..=&changes[changes.len() - 1].0
}

/// Replaces a range by its stored rows with the changes.
fn write_range(
    rows: &mut Rows<'_>,
    stored: Vec<(LegacyRow, LegacyRow)>,
    changes: &[(Key, Change)],
    digest: &mut StateDigest,
) -> Result<(), Fault> {
    rows.retain_in(range(changes), |_, _| false)?;
    let mut gap = rows.lower_bound_mut(Bound::Included(*range(changes).start()))?;
    let mut stored = stored.into_iter().peekable();
    for (key, change) in changes {
        while let Some((key, value)) = stored.next_if(|(stored, _)| stored.value() < &**key) {
            gap.insert_before(key.value(), value.value())?;
        }
        if let Some((_, old)) = stored.next_if(|(stored, _)| stored.value() == &**key) {
            digest.remove(&Row::stored_hash(key, old.value())?);
        }
        if let Some(row) = change {
            let (bytes, hash) = row.encode(key);
            digest.add(&hash);
            gap.insert_before(&**key, bytes.as_slice())?;
        }
    }
    Ok(gap.close()?)
}

/// Changes one row after another. Returns about how much space the replaced pages take.
fn write_each(
    rows: &mut Rows<'_>,
    changes: &[(Key, Change)],
    digest: &mut StateDigest,
) -> Result<usize, Fault> {
    let mut replaced = changes.len() * BYTES_FOR_EACH;
    for (key, change) in changes.iter().rev() {
        let old = match change {
            Some(row) => {
                let (bytes, hash) = row.encode(key);
                digest.add(&hash);
                rows.insert(&**key, bytes.as_slice())?
            }
            None => rows.remove(&**key)?,
        };
        // Its checksum is verified, so that a damaged row cannot slip out of the digest unseen.
        if let Some(old) = old {
            digest.remove(&Row::stored_hash(key, old.value())?);
            replaced += old.value().len();
        }
    }
    Ok(replaced)
}
