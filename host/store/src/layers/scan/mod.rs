//! Scans a range of keys through all layers, in order.
//!
//! A layer in memory is two sources of a merge: the keys that it adds, and the rows of the layers below as it
//! [covers](Covered) them. The layers below are such a merge again, down to the rows on disk.

mod bulk;

use std::iter::Peekable;
use std::ops::Bound;

use parking_lot::Mutex;

use super::footprint::Footprint;
use super::tracking::ReadSet;
use crate::lsm::{Caching, KeyRange};
use crate::memtable::gaps::{Gap, Run};
use crate::memtable::{Changes, Cover};
use crate::row::key::{Remaining, Sought};
use crate::tree::Stored;
use crate::{Base, Fault, Key, Layers, Revision, Row, Table, Writes};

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
    keys_only: bool,
    tracked: Option<Box<Tracked<'a>>>,
    /// Until its first row on disk decides whether its rows count for a footprint.
    uncounted: Option<&'a Layers>,
    footprint: Option<&'a Footprint>,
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
        let keys = Remaining::new(span.start, span.end, span.reverse);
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
            merge.add(directed(written, span.reverse));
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
            keys_only: span.keys_only,
            tracked,
            uncounted: Some(self),
            footprint: None,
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
    pub fn step(&mut self) -> Option<Result<Step, Fault>> {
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
                Found::Stored(_) if self.keys_only => Ok(Row::default()),
                Found::Stored(stored) => stored.read(&key),
                Found::Tombstone { is_step: true } => return Some(Ok(Step::Removed)),
                Found::Tombstone { is_step: false } => continue,
            };
            if let (Some(footprint), Ok(row)) = (self.footprint, &row) {
                footprint.add(key.len() + row.value.len());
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

/// What a layer has for a key.
enum Found {
    Row(Row),
    /// A row on disk. It is decoded only if no layer covers it.
    Stored(Stored),
    Tombstone {
        is_step: bool,
    },
}

impl Found {
    fn of(row: Option<Row>, is_step: bool) -> Self {
        row.map_or(Self::Tombstone { is_step }, Self::Row)
    }
}

type Item = Result<(Key, Found), Fault>;

/// Keys in the order of the scan.
type Source<'a> = Box<dyn Iterator<Item = Item> + 'a>;

fn directed<'a>(items: impl DoubleEndedIterator<Item = Item> + 'a, reverse: bool) -> Source<'a> {
    if reverse {
        Box::new(items.rev())
    } else {
        Box::new(items)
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
        let added = changes.added(keys.clone());
        merge.add(Box::new(
            added.map(move |(key, row)| Ok((key, Found::of(row, is_step)))),
        ));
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
    fn rows(self, keys: &Remaining) -> Source<'a> {
        let Some(bounds) = keys.bounds() else {
            return Box::new(std::iter::empty());
        };
        if self.split().is_some() {
            let mut merge = Merge::new(keys.reverse);
            self.add_to(&mut merge, keys.clone(), Steps::None);
            return Box::new(merge);
        }
        #[cfg(test)]
        tests::SEEKS.set(tests::SEEKS.get() + 1);
        let after = |key: &[u8]| Key::from([key, &[0]].concat());
        let stored = self.base.scan(KeyRange {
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
        });
        Box::new(stored.map(|item| item.map(|(key, row)| (key, Found::Stored(row)))))
    }
}

/// The rows of the layers below one, with its changes. It seeks past the [gaps](crate::memtable::gaps) that are known, and notes
/// those that it finds.
struct Covered<'a> {
    changes: &'a Changes,
    below: Stack<'a>,
    /// `None` until the next row is needed, so that no seek is in vain.
    rows: Option<Source<'a>>,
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

impl Iterator for Covered<'_> {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        self.next_row().transpose()
    }
}

impl Drop for Covered<'_> {
    fn drop(&mut self) {
        self.end_run();
    }
}

/// Merges sources. If several have a key, the first one decides.
struct Merge<'a> {
    sources: Vec<Peekable<Source<'a>>>,
    reverse: bool,
}

impl<'a> Merge<'a> {
    fn new(reverse: bool) -> Self {
        let sources = Vec::with_capacity(3);
        Self { sources, reverse }
    }

    fn add(&mut self, source: Source<'a>) {
        self.sources.push(source.peekable());
    }
}

impl Iterator for Merge<'_> {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        // The rows of most ranges come from one source.
        if let [only] = &mut self.sources[..] {
            let next = only.next();
            if next.is_none() {
                // Asked again, the rows on disk would go on to the next partition.
                self.sources.clear();
            }
            return next;
        }
        let mut first: Option<(usize, &Key)> = None;
        let mut ended = None;
        for (index, source) in self.sources.iter_mut().enumerate() {
            match source.peek() {
                None => ended = Some(index),
                Some(Err(_)) => return self.sources[index].next(),
                Some(Ok((key, _))) => {
                    let is_earlier = |best| if self.reverse { key > best } else { key < best };
                    if first.is_none_or(|(_, best)| is_earlier(best)) {
                        first = Some((index, key));
                    }
                }
            }
        }
        let (index, _) = first?;
        let next = self.sources[index].next()?;
        if let Ok((key, _)) = &next {
            for source in &mut self.sources[index + 1..] {
                source.next_if(|other| matches!(other, Ok((other, _)) if other == key));
            }
        }
        if let Some(index) = ended {
            drop(self.sources.remove(index));
        }
        Some(next)
    }
}

#[cfg(test)]
mod tests;
