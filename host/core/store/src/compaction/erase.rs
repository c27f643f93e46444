//! Removes every trace of replaced and removed rows from the file: merges all runs, waits until the old ones are deleted, and
//! has [`shrink`](super::shrink) copy the rest to a new file, which has no free pages with old content.
//!
//! Each step is an ordinary merge or copy, so a crash leaves a whole state. The next process begins again.

use std::sync::atomic::Ordering::Relaxed;

use redb::{ReadableDatabase, ReadableTable as _};

use super::policy::plan_erasure;
use crate::Fault;
use crate::database::erasure::{Erasing, Phase, StoreErasure};
use crate::database::{Writer, begin, optional};
use crate::lsm::PAGES;

const SPACE: &str = "for free disk space, as much as the state takes";
const READERS: &str = "for an export, a query, a snapshot or the backup to release old rows";

enum Step {
    Worked,
    Waits(&'static str),
    Done,
}

impl Writer {
    /// Takes the next step of the erasure that was requested. Returns whether there was one.
    pub(super) fn erase(&mut self, shared: &StoreErasure) -> Result<bool, Fault> {
        let progress = shared.progress();
        let reached = self.retained.newest().1.position.map_or(0, |it| it.index);
        let mut erasing = match self.erasing.take() {
            Some(erasing) => erasing,
            None if progress.done < progress.wanted && progress.wanted <= reached => Erasing {
                index: progress.wanted,
                phase: Phase::Merging(self.tree().pages.next.load(Relaxed)),
            },
            None => return Ok(false),
        };
        let step = self.erase_some(&mut erasing.phase)?;
        let progress = &mut *shared.0.lock();
        progress.waits = None;
        match step {
            Step::Worked => self.erasing = Some(erasing),
            Step::Waits(reason) => (self.erasing, progress.waits) = (Some(erasing), Some(reason)),
            Step::Done => progress.done = erasing.index,
        }
        Ok(progress.waits.is_none())
    }

    fn erase_some(&mut self, phase: &mut Phase) -> Result<Step, Fault> {
        match phase {
            Phase::Merging(first_page) => {
                let (tree, unit) = (self.tree(), self.options.unit_bytes);
                let merges = plan_erasure(&tree.partitions, unit, *first_page);
                let bytes: u64 = merges.iter().map(|merge| merge.bytes).sum();
                if self.is_disk_almost_full() || self.free_bytes() < 2 * bytes {
                    return Ok(Step::Waits(SPACE));
                } else if merges.is_empty() {
                    *phase = self.end_merging()?;
                } else {
                    self.run_merges(tree, &merges)?;
                }
            }
            Phase::Deleting(ranges) => {
                if let Some(pages) = optional(&self.database.begin_read()?, PAGES)? {
                    while let Some(range) = ranges.last() {
                        if pages.range(range.clone())?.next().is_some() {
                            return Ok(Step::Waits(READERS));
                        }
                        ranges.pop();
                    }
                }
                self.force_copy()?;
                *phase = Phase::Copying;
            }
            Phase::Copying if !self.shrinker.is_forced => return Ok(Step::Done),
            Phase::Copying if !self.shrink()? => return Ok(Step::Waits(SPACE)),
            Phase::Copying => {}
        }
        Ok(Step::Worked)
    }

    /// Lets each partition begin at its first key, because the record would keep a removed key at which one was split.
    fn end_merging(&mut self) -> Result<Phase, Fault> {
        let mut tree = self.tree();
        for partition in tree.partitions.split_off(1) {
            tree.partitions.extend(partition.trimmed()?);
        }
        let mut used: Vec<_> = tree.runs().map(|run| run.record.pages.clone()).collect();
        used.sort_by_key(|pages| pages.start);
        let starts = std::iter::once(0).chain(used.iter().map(|it| it.end));
        let ends = used.iter().map(|it| it.start);
        let others = starts.zip(ends.chain([tree.pages.next.load(Relaxed)]));
        let others = others.map(|(start, end)| start..end).collect();
        self.commit_same_rows(begin(&self.database)?, tree)?;
        self.retained.forget_before(u64::MAX);
        Ok(Phase::Deleting(others))
    }
}
