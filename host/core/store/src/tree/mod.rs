//! The rows on disk as one commit has them, in partitions of runs.

mod format1;

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::lsm::{
    DISK_PAGE_BYTES, KeyRange, Pages, Partition, PartitionRecord, PartitionRows, Run, RunRow,
};
use crate::row::batch::{Accepts, Batch};
use crate::{Fault, Key, Revision, Row};
pub(crate) use format1::Unconverted;

#[derive(Clone)]
pub(crate) struct Tree {
    pub(crate) pages: Arc<Pages>,
    /// In the order of their keys; the first begins at the empty key.
    pub(crate) partitions: Vec<Arc<Partition>>,
    /// Disk space that this commit and earlier ones have stopped using. An older tree keeps at most the difference.
    pub(crate) released_bytes: u64,
}

/// What a checkpoint's record says of its tree.
#[derive(Serialize, Deserialize)]
pub(crate) struct Manifest {
    partitions: Vec<PartitionRecord>,
    /// The rows that are still in format 1. An open store has none.
    pub(crate) unconverted: Option<Unconverted>,
}

impl Manifest {
    /// The manifest of a state without rows.
    pub(crate) fn empty() -> Self {
        Self {
            partitions: vec![Partition::default().record()],
            unconverted: None,
        }
    }

    /// Stands for the manifest that a record of format 1 lacks.
    pub(crate) fn of_format_1(digest: [u8; 32]) -> Self {
        Self {
            unconverted: Some(Unconverted::all(digest)),
            ..Self::empty()
        }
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
    Cached(Row),
}

impl Stored {
    pub(crate) fn read(self) -> Result<Row, Fault> {
        match self {
            Self::Run(row) => row.read(),
            Self::Cached(row) => Ok(row),
        }
    }

    /// Its revision and the size of its value, if they cost less than all of it.
    pub(crate) fn header(&self) -> Option<(Revision, usize)> {
        match self {
            Self::Run(row) => Some((row.revision, row.unread_bytes()?)),
            Self::Cached(_) => None,
        }
    }
}

impl Tree {
    /// The tree of a manifest's runs.
    pub(crate) fn open(manifest: Manifest, pages: Arc<Pages>) -> Result<Self, Fault> {
        let partitions = manifest.partitions.into_iter();
        let tree = Self {
            partitions: partitions.map(|it| Partition::load(it, &pages)).collect(),
            pages,
            released_bytes: 0,
        };
        if !tree.ranges_join() {
            return Err(Fault::Corrupt("its partitions are out of order".into()));
        }
        Ok(tree)
    }

    pub(crate) fn manifest(&self) -> Manifest {
        Manifest {
            partitions: self.partitions.iter().map(|it| it.record()).collect(),
            unconverted: None,
        }
    }

    /// A tree without rows in the same file, to receive a snapshot.
    pub(crate) fn emptied(mut self) -> Self {
        self.partitions.clear();
        self
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Stored>, Fault> {
        let partition = &self.partitions[self.part_of(key)];
        Ok(partition.get(key)?.map(Stored::Run))
    }

    /// The number of a key's partition.
    pub(crate) fn part_of(&self, key: &[u8]) -> usize {
        self.partitions.partition_point(|it| *it.start <= *key) - 1
    }

    pub(crate) fn range(self: Arc<Self>, keys: KeyRange) -> StoredRows {
        let parts = if keys.ends_by(&keys.start) {
            0..0
        } else {
            self.part_of(&keys.start)..self.partitions.len()
        };
        let end = keys
            .end
            .as_ref()
            .filter(|_| keys.reverse && !parts.is_empty());
        StoredRows {
            parts: parts.start..end.map_or(parts.end, |end| self.part_of(end) + 1),
            tree: self,
            keys,
            rows: None,
        }
    }

    /// Lends the rows of a range to `visit`. Returns false if `visit` has.
    pub(crate) fn visit(
        self: Arc<Self>,
        keys: KeyRange,
        mut visit: impl FnMut(&[u8], Revision, &[u8]) -> bool,
    ) -> Result<bool, Fault> {
        if keys.reverse {
            for item in self.range(keys) {
                let (key, stored) = item?;
                let row = stored.read()?;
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

    /// Whether each key belongs to exactly one partition, and no run has keys of another. It reads nothing from the disk.
    pub(crate) fn ranges_join(&self) -> bool {
        let Some(last) = self.partitions.last() else {
            return false;
        };
        let joins = |pair: &[Arc<Partition>]| {
            pair[0].start < pair[1].start && pair[0].is_within(Some(&pair[1].start))
        };
        self.partitions[0].start.is_empty()
            && self.partitions.windows(2).all(joins)
            && last.is_within(None)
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
    /// The numbers of the partitions that were not begun.
    parts: Range<usize>,
    /// The remaining rows of the current partition.
    rows: Option<PartitionRows>,
}

impl StoredRows {
    /// See [`PartitionRows::fill`].
    pub(crate) fn fill(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        let Some(rows) = &mut self.rows else {
            return Ok(());
        };
        let filled = rows.fill(batch, accepts);
        filled.inspect_err(|_| (self.parts, self.rows) = (0..0, None))
    }

    fn next_row(&mut self) -> Result<Option<(Key, Stored)>, Fault> {
        let keys = &self.keys;
        loop {
            if let Some(rows) = &mut self.rows
                && let Some((key, row)) = rows.next_row()?
            {
                return Ok(Some((key, Stored::Run(row))));
            }
            let Some(number) = next(&mut self.parts, keys.reverse) else {
                return Ok(None);
            };
            let partition = &self.tree.partitions[number];
            if !keys.reverse && keys.ends_by(&partition.start) {
                return Ok(None);
            }
            self.rows = Some(PartitionRows::new(partition, keys.clone())?);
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
            (self.parts, self.rows) = (0..0, None);
        }
        row.transpose()
    }
}
