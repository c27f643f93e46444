//! The rows on disk as one commit has them: in partitions of runs, in the table of format 1, or during a conversion in both.

mod format1;

use std::ops::Range;
use std::sync::Arc;

use redb::ReadTransaction;
use serde::{Deserialize, Serialize};

use crate::lsm::{
    DISK_PAGE_BYTES, KeyRange, Pages, Partition, PartitionRecord, PartitionRows, Run, RunRow,
};
use crate::row::batch::{Accepts, Batch};
use crate::{Fault, Key, Revision, Row, StateDigest};
use format1::{Legacy, LegacyRange, LegacyRow, ROWS};

#[derive(Clone)]
pub(crate) struct Tree {
    pub(crate) pages: Arc<Pages>,
    /// In the order of their keys; the first begins at the empty key. Format 1 has none.
    pub(crate) partitions: Vec<Arc<Partition>>,
    /// The rows that are not converted yet. Their keys are after all others.
    legacy: Option<Legacy>,
    /// Each [`Legacy`] of this file has a weak reference to it.
    legacy_readers: Arc<()>,
    /// Disk space that this commit and earlier ones have stopped using. An older tree keeps at most the difference.
    pub(crate) released_bytes: u64,
}

/// What a checkpoint's record says of its tree.
#[derive(Serialize, Deserialize)]
pub(crate) struct Manifest {
    partitions: Vec<PartitionRecord>,
    /// The key from which rows are in the table of format 1, and their digest.
    legacy: Option<(Vec<u8>, [u8; 32])>,
}

impl Manifest {
    /// Stands for the manifest that a record of format 1 lacks.
    pub(crate) fn without_runs(digest: [u8; 32]) -> Self {
        Self {
            partitions: Vec::new(),
            legacy: Some((Vec::new(), digest)),
        }
    }

    /// Whether all rows are in runs.
    pub(crate) fn has_only_runs(&self) -> bool {
        self.legacy.is_none()
    }

    /// The pages of its runs, in order.
    pub(crate) fn pages(&self) -> Vec<Range<u64>> {
        let runs = self.partitions.iter().flat_map(|it| &it.runs);
        let mut pages: Vec<_> = runs.map(|run| run.pages.clone()).collect();
        pages.sort_by_key(|pages| pages.start);
        pages
    }
}

/// A row on disk.
pub(crate) enum Stored {
    Run(RunRow),
    Legacy(LegacyRow),
    Cached(Row),
}

impl Stored {
    pub(crate) fn read(self, key: &[u8]) -> Result<Row, Fault> {
        match self {
            Self::Run(row) => row.read(),
            Self::Legacy(bytes) => Ok(Row::decode(key, bytes.value())?.0),
            Self::Cached(row) => Ok(row),
        }
    }

    /// Its revision and the size of its value, if they cost less than all of it.
    pub(crate) fn header(&self) -> Option<(Revision, usize)> {
        match self {
            Self::Run(row) => Some((row.revision, row.unread_bytes()?)),
            Self::Legacy(bytes) => {
                let bytes = bytes.value();
                Some((Row::stored_revision(bytes)?, Row::value_bytes(bytes)))
            }
            Self::Cached(_) => None,
        }
    }
}

impl Tree {
    pub(crate) fn open(
        transaction: &ReadTransaction,
        manifest: Manifest,
        pages: Arc<Pages>,
    ) -> Result<Self, Fault> {
        let partitions = manifest.partitions.into_iter();
        let mut tree = Self {
            partitions: partitions.map(|it| Partition::load(it, &pages)).collect(),
            pages,
            legacy: None,
            legacy_readers: Arc::default(),
            released_bytes: 0,
        };
        if let Some((start, digest)) = manifest.legacy {
            let digest = StateDigest::from_bytes(&digest);
            tree.open_legacy(transaction.open_table(ROWS)?, start.into(), digest);
        }
        if !tree.ranges_join() {
            return Err(Fault::Corrupt("its partitions are out of order".into()));
        }
        Ok(tree)
    }

    /// `None` in format 1.
    pub(crate) fn manifest(&self) -> Option<Manifest> {
        let legacy = self.legacy.as_ref();
        (!self.partitions.is_empty()).then(|| Manifest {
            partitions: self.partitions.iter().map(|it| it.record()).collect(),
            legacy: legacy.map(|it| (it.start.to_vec(), it.digest.to_bytes())),
        })
    }

    /// A tree without rows in the same file, to receive a snapshot.
    pub(crate) fn emptied(mut self) -> Self {
        (self.partitions, self.legacy) = (Vec::new(), None);
        self
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Stored>, Fault> {
        Ok(match self.legacy_of(key) {
            Some(legacy) => legacy.get(key)?.map(Stored::Legacy),
            None => self.partitions[self.part_of(key)]
                .get(key)?
                .map(Stored::Run),
        })
    }

    /// Whether a key belongs to a partition.
    pub(crate) fn is_in_runs(&self, key: &[u8]) -> bool {
        self.legacy_of(key).is_none()
    }

    fn legacy_of(&self, key: &[u8]) -> Option<&Legacy> {
        self.legacy.as_ref().filter(|legacy| *legacy.start <= *key)
    }

    /// The number of a key's partition. The table of format 1 has the number after the last.
    pub(crate) fn part_of(&self, key: &[u8]) -> usize {
        match self.legacy_of(key) {
            Some(_) => self.partitions.len(),
            None => self.partitions.partition_point(|it| *it.start <= *key) - 1,
        }
    }

    pub(crate) fn range(self: Arc<Self>, keys: KeyRange) -> StoredRows {
        let parts = if keys.ends_by(&keys.start) {
            0..0
        } else {
            self.part_of(&keys.start)..self.partitions.len() + 1
        };
        let end = keys
            .end
            .as_ref()
            .filter(|_| keys.reverse && !parts.is_empty());
        StoredRows {
            parts: parts.start..end.map_or(parts.end, |end| self.part_of(end) + 1),
            tree: self,
            keys,
            part: Part::None,
        }
    }

    /// Lends the rows of a range to `visit`. Returns false if `visit` has.
    pub(crate) fn visit(
        self: Arc<Self>,
        keys: KeyRange,
        mut visit: impl FnMut(&[u8], Revision, &[u8]) -> bool,
    ) -> Result<bool, Fault> {
        if self.has_legacy() || keys.reverse {
            for item in self.range(keys) {
                let (key, stored) = item?;
                let row = stored.read(&key)?;
                if !visit(&key, row.revision, &row.value) {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let partitions = self.partitions[self.part_of(&keys.start)..].iter();
        for partition in partitions.take_while(|it| !keys.ends_by(&it.start)) {
            if !PartitionRows::new(partition, keys.clone())?.visit(&mut visit)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether some rows are in the table of format 1.
    pub(crate) fn has_legacy(&self) -> bool {
        self.legacy.is_some()
    }

    /// The format that all rows have reached.
    pub(crate) fn format(&self) -> u32 {
        if self.has_legacy() { 1 } else { 2 }
    }

    /// Whether each key belongs to exactly one part, and no run has keys of another part. It reads nothing from the disk.
    pub(crate) fn ranges_join(&self) -> bool {
        let end = self.legacy.as_ref().map(|it| &*it.start);
        let Some(last) = self.partitions.last() else {
            return end.is_some_and(<[u8]>::is_empty);
        };
        let joins = |pair: &[Arc<Partition>]| {
            pair[0].start < pair[1].start && pair[0].is_within(Some(&pair[1].start))
        };
        // Before the conversion's first step, the only partition has an empty range.
        self.partitions[0].start.is_empty()
            && self.partitions.windows(2).all(joins)
            && end.is_none_or(|end| *last.start <= *end)
            && last.is_within(end)
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.partitions.iter().flat_map(|it| &it.runs)
    }

    /// What its runs take on disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let pages = self.runs().map(|run| &run.record.pages);
        pages.map(|it| (it.end - it.start) * DISK_PAGE_BYTES).sum()
    }
}

/// The rows of a range, in order. It ends after a fault.
pub(crate) struct StoredRows {
    tree: Arc<Tree>,
    keys: KeyRange,
    /// The numbers of the parts that were not begun.
    parts: Range<usize>,
    part: Part,
}

enum Part {
    None,
    Runs(PartitionRows),
    Legacy(Box<LegacyRange>),
}

impl StoredRows {
    /// See [`PartitionRows::fill`].
    pub(crate) fn fill(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        let Part::Runs(rows) = &mut self.part else {
            return Ok(());
        };
        let filled = rows.fill(batch, accepts);
        filled.inspect_err(|_| (self.parts, self.part) = (0..0, Part::None))
    }

    fn next_row(&mut self) -> Result<Option<(Key, Stored)>, Fault> {
        let keys = &self.keys;
        loop {
            let row = match &mut self.part {
                Part::None => None,
                Part::Runs(rows) => rows.next_row()?.map(|(key, row)| (key, Stored::Run(row))),
                Part::Legacy(rows) => {
                    let row = next(rows, keys.reverse).transpose()?;
                    row.map(|(key, row)| (key.value().into(), Stored::Legacy(row)))
                }
            };
            if row.is_some() {
                return Ok(row);
            }
            let Some(number) = next(&mut self.parts, keys.reverse) else {
                return Ok(None);
            };
            self.part = match (self.tree.partitions.get(number), &self.tree.legacy) {
                (Some(it), _) if !keys.reverse && keys.ends_by(&it.start) => return Ok(None),
                (Some(it), _) => Part::Runs(PartitionRows::new(it, keys.clone())?),
                (None, Some(legacy)) => Part::Legacy(legacy.range(keys)?.into()),
                (None, None) => Part::None,
            };
        }
    }
}

pub(crate) fn next<T>(items: &mut impl DoubleEndedIterator<Item = T>, reverse: bool) -> Option<T> {
    if reverse {
        items.next_back()
    } else {
        items.next()
    }
}

impl Iterator for StoredRows {
    type Item = Result<(Key, Stored), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.next_row();
        if row.is_err() {
            (self.parts, self.part) = (0..0, Part::None);
        }
        row.transpose()
    }
}
