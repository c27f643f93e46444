//! Scans a range of keys through all layers, in order.
//!
//! A layer in memory is two sources of a merge: the keys that it adds, and the rows of the layers below as it
//! [covers](Covered) them. The layers below are such a merge again, down to the rows on disk.

mod bulk;
mod merge;

use std::ops::Bound;

use parking_lot::Mutex;

use self::merge::{Found, Item, Items, Merge, Source};
use super::footprint::Footprint;
use super::tracking::ReadSet;
use crate::lsm::{Caching, KeyRange};
use crate::memtable::gaps::{Fronts, Gap, Origin, Run, SEEK_STEPS};
use crate::memtable::{Changes, Cover};
use crate::row::batch::{Accepts, Batch};
use crate::row::key::{Remaining, Sought};
use crate::{Base, Fault, Key, Layers, Revision, Row, Table, Writes};

/// A scan begins to read ahead after this number of rows. A batch has half the rows read so far, up to the maximum.
const UNBATCHED_ROWS: usize = 8;
const BATCH_ROWS_MAX: usize = 64;

/// A range of keys: `start` inclusive, `end` exclusive.
#[derive(Clone, Copy)]
pub struct Span<'a> {
    /// The first key.
    pub start: &'a [u8],
    /// The first key behind the range.
    pub end: &'a [u8],
    /// Whether the greatest key comes first.
    pub reverse: bool,
    /// Values are not needed: large ones on disk are not read.
    pub keys_only: bool,
    /// Each row that was removed since the last checkpoint is a step, and no gap is used.
    pub counts_tombstones: bool,
    /// It begins behind the removed rows with which the command's last scan from here began.
    pub skips_front: bool,
}

impl<'a> Span<'a> {
    /// From the first key to the last, with values.
    #[inline]
    pub fn new(start: &'a [u8], end: &'a [u8]) -> Self {
        Self {
            start,
            end,
            reverse: false,
            keys_only: false,
            counts_tombstones: false,
            skips_front: false,
        }
    }
}

/// One step of a scan. The writer of every replica takes the same steps.
pub enum Step {
    /// A row that is there.
    Row(Key, Row),
    /// A row that the running command has removed, or a tombstone that the scan counts.
    Removed,
}

/// Which tombstones of a layer are steps of a scan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Steps {
    All,
    /// Those that it does not seek past. This differs between nodes, so it is only for views. They cannot use the gaps of
    /// later versions, and their steps must be limited.
    Passed,
    None,
}

/// The rows of a span, in order.
pub struct Scan<'a> {
    merge: Merge<'a>,
    /// The rows that come before those of `merge`, and how many of them it has had.
    ahead: Batch,
    taken: usize,
    /// The last row of [`Self::advance`], unless that is in the batch.
    unbatched: (Key, Row),
    /// The rows that it has read.
    rows: usize,
    tracked: Option<Box<Tracked<'a>>>,
    /// Until its first row on disk decides whether its rows count for a footprint.
    uncounted: Option<&'a Layers>,
    footprint: Option<&'a Footprint>,
    /// Until its first row.
    front: Option<Box<Front<'a>>>,
}

/// The removed rows with which a scan begins. It notes them for the next one when it is dropped.
struct Front<'a> {
    fronts: &'a Fronts,
    origin: Origin,
    last: Option<Key>,
}

impl Drop for Front<'_> {
    fn drop(&mut self) {
        if let Some(last) = self.last.take() {
            self.fronts.add(std::mem::take(&mut self.origin), last);
        }
    }
}

/// Adds the part of a span that was scanned to a read set. A query for the first ten rows does not depend on later ones.
struct Tracked<'a> {
    reads: &'a Mutex<ReadSet>,
    start: Key,
    end: Key,
    reverse: bool,
    /// The last row so far; `None` for the whole span.
    reached: Option<Key>,
}

impl Drop for Tracked<'_> {
    fn drop(&mut self) {
        let mut reads = self.reads.lock();
        match &self.reached {
            None => reads.add_range(&self.start, &self.end),
            Some(last) if self.reverse => reads.add_range(last, &self.end),
            Some(last) => reads.add_through(&self.start, last),
        }
    }
}

impl Layers {
    /// Existing rows of a span, in order, as the command that made `writes` sees them. Rows that
    /// the command wrote itself carry the default revision.
    pub fn scan<'a>(&'a self, writes: &'a Writes, span: Span<'_>) -> Result<Scan<'a>, Fault> {
        let mut keys = Remaining::new(span.start, span.end, span.reverse);
        let mut front = None;
        if span.skips_front
            && writes.len() > SEEK_STEPS
            && let Some(origin) = keys.origin()
        {
            if let Some(last) = writes.1.get(&origin) {
                keys.pass(last);
            }
            front = Some(Box::new(Front {
                fronts: &writes.1,
                origin,
                last: None,
            }));
        }
        let mut merge = Merge::new(span.reverse);
        for writes in std::iter::once(writes).chain(self.callers.iter().rev()) {
            let Some(bounds) = keys.keys().filter(|_| !writes.is_empty()) else {
                continue;
            };
            let written = writes.range::<Key, _>(bounds);
            if written.clone().next().is_none() {
                continue;
            }
            let written = written.map(|(key, write)| {
                let revision = Revision::default();
                let row = write.clone().map(|value| Row { revision, value });
                Ok((key.clone(), Found::of(row, true)))
            });
            merge.add(if span.reverse {
                Box::new(Items(written.rev()))
            } else {
                Box::new(Items(written))
            });
        }
        let stack = Stack {
            changes: [Some(&self.active), self.frozen.as_ref()],
            base: &self.base,
        };
        let steps = if span.counts_tombstones {
            Steps::All
        } else if self.active.is_snapshot() {
            Steps::Passed
        } else {
            Steps::None
        };
        stack.add_to(&mut merge, keys, steps);
        let tracked = self.reads.as_deref().map(|reads| {
            Box::new(Tracked {
                reads,
                start: span.start.into(),
                end: span.end.into(),
                reverse: span.reverse,
                reached: None,
            })
        });
        Ok(Scan {
            merge,
            ahead: Batch {
                keys_only: span.keys_only,
                ..Batch::default()
            },
            taken: 0,
            unbatched: Default::default(),
            rows: 0,
            tracked,
            uncounted: Some(self),
            footprint: None,
            front,
        })
    }

    /// Existing rows of a span, in order.
    pub fn rows(&self, span: Span<'_>) -> Result<Scan<'_>, Fault> {
        static NONE: Writes = Writes::new();
        self.scan(&NONE, span)
    }

    /// All rows of a table, in order.
    pub fn table(&self, table: Table) -> Result<Scan<'_>, Fault> {
        let (start, end) = table.bounds();
        self.rows(Span::new(&start, &end))
    }

    /// Whether there is a row from `start` on and before `end`.
    pub fn has_rows(&self, start: &[u8], end: &[u8]) -> Result<bool, Fault> {
        let span = Span {
            keys_only: true,
            ..Span::new(start, end)
        };
        Ok(self.rows(span)?.next().transpose()?.is_some())
    }
}

impl Scan<'_> {
    /// The next row, or one that was removed.
    #[inline]
    pub fn step(&mut self) -> Option<Result<Step, Fault>> {
        if !self.take_ahead() {
            return self.merge_next();
        }
        let (key, row) = std::mem::take(self.current());
        Some(Ok(Step::Row(key, row)))
    }

    /// As [`Self::step`], but the row stays in [`Self::current`]. Returns whether the step is a row.
    #[inline]
    pub fn advance(&mut self) -> Option<Result<bool, Fault>> {
        if self.take_ahead() {
            return Some(Ok(true));
        }
        Some(self.merge_next()?.map(|step| match step {
            Step::Row(key, row) => {
                self.unbatched = (key, row);
                true
            }
            Step::Removed => false,
        }))
    }

    /// The row to which it has advanced.
    #[inline]
    pub fn current(&mut self) -> &mut (Key, Row) {
        match self.taken.checked_sub(1) {
            Some(last) => &mut self.ahead.rows[last],
            None => &mut self.unbatched,
        }
    }

    /// The rows of its next steps, as far as it has read them ahead.
    #[inline]
    pub fn ahead(&self) -> &[(Key, Row)] {
        &self.ahead.rows[self.taken..]
    }

    #[inline]
    fn take_ahead(&mut self) -> bool {
        let Some((key, row)) = self.ahead.rows.get(self.taken) else {
            self.ahead.rows.clear();
            self.taken = 0;
            return false;
        };
        if let Some(tracked) = &mut self.tracked {
            tracked.reached = Some(key.clone());
        }
        if let Some(footprint) = self.footprint {
            footprint.add(key.len() + row.value.len());
        }
        self.taken += 1;
        true
    }

    fn read_ahead(&mut self) -> Result<(), Fault> {
        self.ahead.rows_max = (self.rows / 2).min(BATCH_ROWS_MAX);
        self.ahead.rows.reserve(BATCH_ROWS_MAX);
        let read = self.merge.read_ahead(&mut self.ahead, &|_| true);
        self.rows += self.ahead.rows.len();
        read.inspect_err(|_| self.ahead.rows.clear())
    }

    fn merge_next(&mut self) -> Option<Result<Step, Fault>> {
        loop {
            let next = self.merge.next();
            if let Some(tracked) = &mut self.tracked {
                let next = next.as_ref().and_then(|next| next.as_ref().ok());
                tracked.reached = next.map(|(key, _)| key.clone());
            }
            let (key, found) = match next? {
                Ok(next) => next,
                Err(fault) => return Some(Err(fault)),
            };
            if let Some(layers) = self
                .uncounted
                .take_if(|_| matches!(found, Found::Stored(_)))
            {
                self.footprint = layers.count_seek(Sought::new(&key));
            }
            let row = match found {
                Found::Row(row) => Ok(row),
                Found::Stored(_) if self.ahead.keys_only => Ok(Row::default()),
                Found::Stored(stored) => stored.read(),
                Found::Tombstone { is_step: true } => {
                    if let Some(front) = &mut self.front {
                        front.last = Some(key);
                    }
                    return Some(Ok(Step::Removed));
                }
                Found::Tombstone { is_step: false } => continue,
            };
            self.front = None;
            if let Ok(row) = &row {
                self.rows += 1;
                if let Some(footprint) = self.footprint {
                    footprint.add(key.len() + row.value.len());
                }
                if self.rows >= UNBATCHED_ROWS
                    && let Err(fault) = self.read_ahead()
                {
                    return Some(Err(fault));
                }
            }
            return Some(row.map(|row| Step::Row(key, row)));
        }
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Key, Row), Fault>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.step()? {
                Ok(Step::Row(key, row)) => return Some(Ok((key, row))),
                Ok(Step::Removed) => {}
                Err(fault) => return Some(Err(fault)),
            }
        }
    }
}

/// Layers in memory, the newest first, and the rows on disk below them.
#[derive(Clone, Copy)]
struct Stack<'a> {
    changes: [Option<&'a Changes>; 2],
    base: &'a Base,
}

impl<'a> Stack<'a> {
    /// Its newest layer that has changes, and the stack below that.
    fn split(mut self) -> Option<(&'a Changes, Self)> {
        let mut layers = self.changes.iter_mut().filter_map(Option::take);
        let top = layers.find(|changes| !changes.is_empty())?;
        Some((top, self))
    }

    /// Adds the sources that make up its rows.
    fn add_to(self, merge: &mut Merge<'a>, keys: Remaining, steps: Steps) {
        let Some((changes, below)) = self.split() else {
            merge.add(self.rows(&keys));
            return;
        };
        // Whether a frozen layer is still there depends on when this node has finished writing the checkpoint.
        let is_frozen = below.changes[1].is_none() && self.changes[1].is_some();
        let steps = if is_frozen { Steps::None } else { steps };
        let is_step = steps != Steps::None;
        merge.add(Box::new((changes.added(keys.clone()), is_step)));
        merge.add(Box::new(Covered {
            changes,
            rows: None,
            is_first: true,
            below,
            keys,
            steps,
            run: None,
        }));
    }

    /// Its rows, and some tombstones.
    fn rows(self, keys: &Remaining) -> Box<dyn Source + 'a> {
        let Some(bounds) = keys.bounds() else {
            return Box::new(Items(std::iter::empty()));
        };
        if self.split().is_some() {
            let mut merge = Merge::new(keys.reverse);
            self.add_to(&mut merge, keys.clone(), Steps::None);
            return Box::new(merge);
        }
        #[cfg(test)]
        tests::SEEKS.set(tests::SEEKS.get() + 1);
        let after = |key: &[u8]| Key::from([key, &[0]].concat());
        Box::new(self.base.scan(KeyRange {
            start: match bounds.0 {
                Bound::Included(key) => key.into(),
                Bound::Excluded(key) => after(key),
                Bound::Unbounded => Key::default(),
            },
            end: match bounds.1 {
                Bound::Included(key) => Some(after(key)),
                Bound::Excluded(key) => Some(key.into()),
                Bound::Unbounded => None,
            },
            reverse: keys.reverse,
            caching: Caching::Use,
        }))
    }
}

/// The rows of the layers below one, with its changes. It seeks past the [gaps](crate::memtable::gaps) that are known, and notes
/// those that it finds.
struct Covered<'a> {
    changes: &'a Changes,
    below: Stack<'a>,
    /// `None` until the next row is needed, so that no seek is in vain.
    rows: Option<Box<dyn Source + 'a>>,
    /// Whether it has met no row of the layers below yet.
    is_first: bool,
    keys: Remaining,
    steps: Steps,
    run: Option<Run>,
}

impl Covered<'_> {
    fn next_row(&mut self) -> Result<Option<(Key, Found)>, Fault> {
        if self.is_first
            && let Some(head) = self.changes.head(&self.keys)
            && let Some(Cover::Removed(since)) = self.changes.cover(&head)
        {
            self.is_first = false;
            self.keys.pass(head.clone());
            if let Some(step) = self.removed(head, since) {
                return Ok(Some(step));
            }
        }
        while let Some((key, found)) = self.next_below().transpose()? {
            if matches!(found, Found::Tombstone { .. }) {
                continue;
            }
            let is_first = std::mem::take(&mut self.is_first);
            let found = match self.changes.cover(&key) {
                None => found,
                Some(Cover::Row(row)) => Found::Row(row),
                Some(Cover::Removed(since)) => {
                    if is_first {
                        self.changes.add_head(&self.keys, &key);
                    }
                    match self.removed(key, since) {
                        None => continue,
                        step => return Ok(step),
                    }
                }
            };
            self.end_run();
            return Ok(Some((key, found)));
        }
        Ok(None)
    }

    fn next_below(&mut self) -> Option<Item> {
        let seek = || self.below.rows(&self.keys);
        self.rows.get_or_insert_with(seek).next()
    }

    /// Goes over a tombstone, and returns it if it is a step.
    fn removed(&mut self, key: Key, since: u64) -> Option<(Key, Found)> {
        if self.steps != Steps::All {
            self.pass(key.clone(), since);
        }
        (self.steps != Steps::None).then_some((key, Found::Tombstone { is_step: true }))
    }

    /// Passes a tombstone, and the gap around it.
    fn pass(&mut self, key: Key, since: u64) {
        #[cfg(test)]
        tests::PASSED.set(tests::PASSED.get() + 1);
        let gap = match self.changes.gap_at(&key) {
            None => Gap::of(key, since),
            Some(gap) if gap.since > self.changes.number() => {
                self.end_run();
                return;
            }
            Some(gap) => {
                let far_end = if self.keys.reverse {
                    &gap.first
                } else {
                    &gap.last
                };
                self.keys.pass(far_end.clone());
                self.rows = None;
                gap
            }
        };
        match &mut self.run {
            None => self.run = Some(Run::new(gap, self.changes.oldest())),
            Some(run) => {
                if let Some(ended) = run.push(gap) {
                    self.changes.add_gap(ended);
                }
            }
        }
    }

    fn end_run(&mut self) {
        if let Some(gap) = self.run.take().and_then(Run::end) {
            self.changes.add_gap(gap);
        }
    }
}

impl Source for Covered<'_> {
    fn next(&mut self) -> Option<Item> {
        self.next_row().transpose()
    }

    fn read_ahead(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        let changes = self.changes;
        match &mut self.rows {
            // A row that it does not see would not end the run of tombstones, and so be part of a gap.
            Some(rows) if self.run.is_none() => {
                rows.read_ahead(batch, &|key| accepts(key) && changes.cover(key).is_none())
            }
            _ => Ok(()),
        }
    }
}

impl Drop for Covered<'_> {
    fn drop(&mut self) {
        self.end_run();
    }
}

#[cfg(test)]
mod tests;
