//! A partition: the runs of one range of keys, and how they are read and merged.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::block::{Content, large_checksum};
use super::filter::KeyHash;
use super::merged::{Cursor, KeyRange, Merged};
use super::pages::{Caching, PageWriter, Pages};
use super::run::{Run, RunRecord, RunRow, RunWriter};
use crate::memtable::gaps::{Gap, Gaps};
use crate::row::batch::{Accepts, Batch};
use crate::{Fault, Key, Revision};

/// After so many tombstones in a row, a scan looks for a gap that an earlier one has found.
const GAP_TOMBSTONES: u64 = 16;

/// What a checkpoint's record says of a partition.
#[derive(Serialize, Deserialize)]
pub(crate) struct PartitionRecord {
    #[serde(with = "serde_bytes")]
    start: Vec<u8>,
    live_bytes: u64,
    pub(crate) runs: Vec<RunRecord>,
}

/// The keys from `start` to the start of the next partition. Its rows never change.
#[derive(Default)]
pub(crate) struct Partition {
    pub(crate) start: Key,
    /// The oldest first.
    pub(crate) runs: Vec<Arc<Run>>,
    /// Size of its rows, without older versions and tombstones.
    pub(crate) live_bytes: u64,
    /// What scans have [wasted](Merged::wasted_steps) since all runs were merged.
    pub(crate) wasted_steps: AtomicU64,
    /// Without them, each scan of a queue would pass all that was taken from it since the last merge.
    gaps: Mutex<Gaps>,
}

impl Partition {
    /// A partition of a run without tombstones.
    pub(crate) fn of(start: Key, run: Option<Arc<Run>>) -> Arc<Self> {
        Arc::new(Self {
            start,
            live_bytes: run.as_ref().map_or(0, |run| run.record.bytes),
            runs: run.into_iter().collect(),
            ..Self::default()
        })
    }

    pub(crate) fn load(record: PartitionRecord, pages: &Arc<Pages>) -> Arc<Self> {
        let runs = record.runs.into_iter();
        Arc::new(Self {
            start: record.start.into(),
            runs: runs.map(|run| Run::new(run, pages)).collect(),
            live_bytes: record.live_bytes,
            ..Self::default()
        })
    }

    pub(crate) fn record(&self) -> PartitionRecord {
        PartitionRecord {
            start: self.start.to_vec(),
            live_bytes: self.live_bytes,
            runs: self.runs.iter().map(|run| run.record.clone()).collect(),
        }
    }

    /// Its first `kept` runs, and a newer one.
    pub(crate) fn with(&self, kept: usize, run: Option<Arc<Run>>, live_bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            start: self.start.clone(),
            runs: self.runs[..kept].iter().cloned().chain(run).collect(),
            live_bytes,
            wasted_steps: self.wasted_steps.load(Relaxed).into(),
            gaps: Mutex::default(),
        })
    }

    /// The same runs in a partition that begins at their first key. `None` if there are none.
    pub(crate) fn trimmed(&self) -> Result<Option<Arc<Self>>, Fault> {
        let keys = self.runs.iter().map(|run| Ok(run.index()?.separator(0)));
        let keys: Vec<&[u8]> = keys.collect::<Result<_, Fault>>()?;
        Ok(keys.into_iter().min().map(|start| {
            Arc::new(Self {
                start: start.into(),
                runs: self.runs.clone(),
                live_bytes: self.live_bytes,
                ..Self::default()
            })
        }))
    }

    /// Size of all entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.record.bytes).sum()
    }

    pub(crate) fn garbage_bytes(&self) -> u64 {
        self.bytes().saturating_sub(self.live_bytes)
    }

    /// Whether the [known](Run::known_keys) keys of its runs lie from its start on, and before `end`.
    pub(crate) fn is_within(&self, end: Option<&[u8]>) -> bool {
        let mut keys = self.runs.iter().filter_map(|run| run.known_keys());
        keys.all(|(first, last)| *self.start <= *first && end.is_none_or(|end| last < end))
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<RunRow>, Fault> {
        let hash = KeyHash::of(key);
        for run in self.runs.iter().rev() {
            if run.may_contain(hash)?
                && let Some((block, entry)) = run.find(key)?
            {
                return Ok(block.row(entry).map(|row| RunRow::new(run, row)));
            }
        }
        Ok(None)
    }

    /// Merges all runs but the first `kept`. Tombstones stay, for the rows in those.
    #[hostd_planted::site("merge-drops-tombstones")]
    pub(crate) fn merge_newer(
        &self,
        kept: usize,
        out: &mut PageWriter<'_>,
    ) -> Result<Arc<Self>, Fault> {
        let mut entries = Merged::new(&self.runs[kept..], KeyRange::bulk(&[], None))?;
        let mut run = RunWriter::new(out);
        while let Some(entry) = entries.current() {
            run.must_contain(entry.checksum());
            copy(entry, &mut run)?;
            entries.advance()?;
        }
        // Each entry of the newest run stays, and those of the others may be replaced.
        let sizes = || self.runs[kept..].iter().map(|run| run.record.bytes);
        let possible = sizes().next_back().unwrap_or(0)..=sizes().sum();
        assert!(
            possible.contains(&run.bytes),
            "a merge has lost or gained entries"
        );
        Ok(self.with(kept, run.finish()?, self.live_bytes))
    }

    /// Writes the rows of neighbouring partitions anew, as equal ones of at most about `bytes_max`, with one run each.
    #[hostd_planted::site("merge-drops-tombstones")]
    pub(crate) fn merge_all(
        partitions: &[Arc<Self>],
        bytes_max: u64,
        out: &mut PageWriter<'_>,
    ) -> Result<Vec<Arc<Self>>, Fault> {
        let live: u64 = partitions.iter().map(|it| it.live_bytes).sum();
        let each = live / (live / bytes_max + 1);
        let (mut merged, mut start) = (Vec::new(), partitions[0].start.clone());
        let mut run = RunWriter::new(out);
        for partition in partitions {
            let mut entries = Merged::new(&partition.runs, KeyRange::bulk(&[], None))?;
            while let Some(entry) = entries.current() {
                if entry.row().is_some() {
                    if run.bytes > each {
                        merged.push(Self::of(start, run.finish()?));
                        (start, run) = (entry.key().into(), RunWriter::new(out));
                    }
                    run.must_contain(entry.checksum());
                    copy(entry, &mut run)?;
                }
                entries.advance()?;
            }
        }
        merged.push(Self::of(start, run.finish()?));
        let written: u64 = merged.iter().map(|it| it.live_bytes).sum();
        assert_eq!(written, live, "a merge has changed the size of the rows");
        Ok(merged)
    }
}

/// The size of new partitions. A merge needs space for a copy of one, so a small state has small ones.
pub(crate) fn partition_bytes(partitions: &[Arc<Partition>], unit: u64) -> u64 {
    let live: u64 = partitions.iter().map(|it| it.live_bytes).sum();
    (live / 64).clamp(unit, 16 * unit)
}

fn copy(entry: &Cursor, to: &mut RunWriter<'_, '_>) -> Result<(), Fault> {
    if let Some(bytes) = entry.self_contained() {
        #[cfg(test)]
        let bytes = &crate::tests::copied(bytes);
        return to.push_encoded(entry.key(), bytes);
    }
    read(entry, |key, row| {
        let (revision, value) = row.expect("a tombstone is self-contained");
        to.must_contain(large_checksum(key, value));
        #[cfg(test)]
        let value = &crate::tests::copied(value)[..];
        to.push(key, Some((revision, value)))
    })?
}

#[inline]
fn read<T>(
    entry: &Cursor,
    take: impl FnOnce(&[u8], Option<(Revision, &[u8])>) -> T,
) -> Result<T, Fault> {
    Ok(match entry.row() {
        None => take(entry.key(), None),
        Some((revision, Content::Inline(value))) => take(entry.key(), Some((revision, value))),
        Some((revision, Content::Large(extent))) => {
            let value = entry.run.pages.read(&extent)?;
            take(entry.key(), Some((revision, &value)))
        }
    })
}

/// Visits the rows and tombstones of a run from a key on. Returns the key for which `visit` has returned false.
pub(crate) fn visit_run(
    run: &Arc<Run>,
    start: &[u8],
    mut visit: impl FnMut(&[u8], Option<(Revision, &[u8])>) -> bool,
) -> Result<Option<Vec<u8>>, Fault> {
    let mut entries = Merged::new(std::slice::from_ref(run), KeyRange::bulk(start, None))?;
    while let Some(entry) = entries.current() {
        if !read(entry, &mut visit)? {
            return Ok(Some(entry.key().to_vec()));
        }
        entries.advance()?;
    }
    Ok(None)
}

/// The rows of a partition in a range.
pub(crate) struct PartitionRows {
    partition: Arc<Partition>,
    entries: Merged,
}

impl PartitionRows {
    pub(crate) fn new(partition: &Arc<Partition>, keys: KeyRange) -> Result<Self, Fault> {
        Ok(Self {
            entries: Merged::new(&partition.runs, keys)?,
            partition: Arc::clone(partition),
        })
    }

    pub(crate) fn next_row(&mut self) -> Result<Option<(Key, RunRow)>, Fault> {
        while let Some(entry) = self.entries.current() {
            let key = Key::from(entry.key());
            let Some(row) = entry.row() else {
                self.pass_tombstones(key)?;
                continue;
            };
            let row = RunRow::new(&entry.run, row);
            self.entries.advance()?;
            return Ok(Some((key, row)));
        }
        Ok(None)
    }

    /// Moves its next rows into a batch, up to a tombstone, a large value or a key that is not accepted.
    pub(crate) fn fill(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        while batch.has_room()
            && let Some(entry) = self.entries.current()
            && let Some((revision, Content::Inline(value))) = entry.row()
            && accepts(entry.key())
        {
            batch.copy(entry.key(), revision, value);
            self.entries.advance()?;
        }
        Ok(())
    }

    /// Lends each row to `visit`. Returns false if that has.
    pub(crate) fn visit(
        &mut self,
        mut visit: impl FnMut(&[u8], Revision, &[u8]) -> bool,
    ) -> Result<bool, Fault> {
        while let Some(entry) = self.entries.current() {
            match read(entry, |key, row| {
                row.map(|(revision, value)| visit(key, revision, value))
            })? {
                None => self.pass_tombstones(entry.key().into())?,
                Some(true) => self.entries.advance()?,
                Some(false) => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Goes from the tombstone of `first` to the next row.
    fn pass_tombstones(&mut self, first: Key) -> Result<(), Fault> {
        let (mut passed, mut count) = (Gap::of(first, 0), 0);
        let gaps = &self.partition.gaps;
        while let Some(entry) = self.entries.current().filter(|it| it.row().is_none()) {
            passed.join(Gap::of(entry.key().into(), 0));
            count += 1;
            let known = (count % GAP_TOMBSTONES == 0).then(|| gaps.lock().at(entry.key()).cloned());
            let Some(gap) = known.flatten() else {
                self.entries.advance()?;
                continue;
            };
            let (mut keys, wasted) = (self.entries.keys.clone(), self.entries.wasted_steps);
            keys.pass(if keys.reverse { &gap.first } else { &gap.last });
            self.entries = Merged::new(&self.partition.runs, keys)?;
            self.entries.wasted_steps += wasted;
        }
        self.entries.wasted_steps += count;
        if count > 4 * GAP_TOMBSTONES {
            gaps.lock().add(passed);
        }
        Ok(())
    }
}

impl Drop for PartitionRows {
    fn drop(&mut self) {
        let wasted = self.entries.wasted_steps;
        if wasted > 0 && self.entries.keys.caching == Caching::Use {
            self.partition.wasted_steps.fetch_add(wasted, Relaxed);
        }
    }
}
