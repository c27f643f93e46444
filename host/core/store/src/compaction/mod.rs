//! The store's work between checkpoints: merging runs, shrinking the file, erasing, and scrubbing.

mod erase;
mod in_place;
mod policy;
mod shrink;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::database::{Writer, begin};
use crate::lsm::{DISK_PAGE_BYTES, PageWriter, Partition, Run, partition_bytes};
use crate::tree::Tree;
use crate::{Fault, Store, catch_panic};
use in_place::SERVING_UNITS_MAX;
use policy::{Merge, Urgency, plan};

/// What a merge leaves of an almost full disk, in units, beside an eighth for indexes and redb's own pages. Deleting the
/// merged runs needs free space too.
const SPARE_UNITS: u64 = 2;

/// What is scrubbed before each pause, in units.
const SCRUB_UNITS: u64 = 16;

/// Pauses from one scrub to the next: about a day.
const SCRUB_PAUSES: u32 = 24 * 60 * 60;

/// Pauses before the first scrub. A node that has just started needs its disk for the replay, and to fill its caches.
const FIRST_SCRUB_PAUSES: u32 = 30;

/// Work on a machine's disk that changes no row. Without it, checkpoints do the most urgent part themselves.
pub struct Maintenance {
    store: Store,
    /// The runs that this scrub has not read yet.
    unscrubbed: Vec<Weak<Run>>,
    pauses_until_scrub: u32,
}

impl Maintenance {
    /// The time between a step that finds no more work and the next one, unless a checkpoint comes first.
    pub const PAUSE: Duration = Duration::from_secs(1);

    /// The maintenance of this store. It keeps the file open.
    pub fn new(store: &Store) -> Self {
        Self {
            store: store.clone(),
            unscrubbed: Vec::new(),
            pauses_until_scrub: if store.writer().was_verified {
                SCRUB_PAUSES
            } else {
                FIRST_SCRUB_PAUSES
            },
        }
    }

    /// Does one piece of work, whose size is limited however large the state is. A checkpoint waits for it. Returns whether
    /// there may be more.
    ///
    /// # Errors
    /// The disk has failed, or is damaged. Nothing may be written to it afterwards.
    pub fn step(&mut self) -> Result<bool, Fault> {
        catch_panic(|| self.step_unguarded())?
    }

    fn step_unguarded(&mut self) -> Result<bool, Fault> {
        let mut writer = self.store.writer();
        // A query or a snapshot that meets a fault only fails itself. Damage stays, and after an I/O error redb refuses all
        // reads until the file is opened again.
        if let Some(fault) = writer.tree().pages.fault.get() {
            return Err(fault.clone());
        }
        let urgency = if writer.is_disk_almost_full() {
            Urgency::LOW_DISK
        } else {
            Urgency::DUE
        };
        if writer.delete_unused()?
            // They take turns, so that neither waits for ever under load.
            || (writer.erase(&self.store.erasure)? | writer.merge(urgency)?.is_some())
            || writer.compact(SERVING_UNITS_MAX)?
            || writer.shrink()?
        {
            return Ok(true);
        }
        let (tree, unit) = (writer.tree(), writer.options.unit_bytes);
        drop(writer);
        if self.pauses_until_scrub == 0 && self.unscrubbed.is_empty() {
            self.unscrubbed = tree.runs().map(Arc::downgrade).collect();
            self.pauses_until_scrub = SCRUB_PAUSES;
        }
        self.pauses_until_scrub = self.pauses_until_scrub.saturating_sub(1);
        self.scrub(SCRUB_UNITS * unit)?;
        Ok(false)
    }

    /// Looks for damage in rows that nobody reads, while the other nodes still have them.
    fn scrub(&mut self, bytes_max: u64) -> Result<(), Fault> {
        let mut bytes = 0;
        while let Some(run) = self.unscrubbed.pop_if(|_| bytes < bytes_max) {
            // A run that is gone was read by its merge.
            if let Some(run) = run.upgrade() {
                run.scrub()?;
                bytes += run.record.bytes;
            }
        }
        Ok(())
    }
}

impl Writer {
    /// Does work that cannot wait, on about so many bytes at most.
    pub(crate) fn catch_up(&mut self, bytes_max: u64) -> Result<(), Fault> {
        let mut bytes = 0;
        while bytes <= bytes_max
            && let Some(done) = self.merge(Urgency::OVERDUE)?
        {
            self.delete_unused()?;
            bytes += done;
        }
        Ok(())
    }

    /// Merges, if that is due. Returns the size of the rows that it has read.
    fn merge(&self, urgency: Urgency) -> Result<Option<u64>, Fault> {
        let (tree, unit) = (self.tree(), self.options.unit_bytes);
        let mut free_bytes = self.free_bytes();
        if self.is_disk_almost_full() && !plan(&tree.partitions, unit, urgency, u64::MAX).is_empty()
        {
            // Older checkpoints would keep the merged runs, so that each merge takes space and none frees any.
            self.retained.forget_before(u64::MAX);
            free_bytes = free_bytes.saturating_sub(free_bytes / 8 + SPARE_UNITS * unit);
        }
        // A merge that waits for space would hold up checkpoints.
        let merges = plan(&tree.partitions, unit, urgency, free_bytes);
        if merges.is_empty() {
            return Ok(None);
        }
        self.run_merges(tree, &merges)?;
        Ok(Some(merges.iter().map(|merge| merge.bytes).sum()))
    }

    fn run_merges(&self, mut tree: Tree, merges: &[Merge]) -> Result<(), Fault> {
        assert!(
            merges.is_sorted_by(|one, next| next.partitions.end <= one.partitions.start),
            "merges must not overlap, and go from the last partition to the first: each moves those after it"
        );
        let size = partition_bytes(&tree.partitions, self.options.unit_bytes);
        let (before, first_page) = (tree.disk_bytes(), tree.pages.next.load(Relaxed));
        let transaction = begin(&self.database)?;
        let mut out = PageWriter::new(&transaction, &tree.pages)?;
        for merge in merges {
            let old = &tree.partitions[merge.partitions.clone()];
            assert!(
                merge.kept == 0 || matches!(old, [only] if merge.kept < only.runs.len()),
                "a merge that keeps older runs must be of the newer runs of one partition"
            );
            let new = match merge.kept {
                0 => Partition::merge_all(old, size, &mut out)?,
                kept => vec![old[0].merge_newer(kept, &mut out)?],
            };
            tree.partitions.splice(merge.partitions.clone(), new);
        }
        drop(out);
        let written = (tree.pages.next.load(Relaxed) - first_page) * DISK_PAGE_BYTES;
        tree.pages.merged_bytes.fetch_add(written, Relaxed);
        tree.released_bytes += before + written - tree.disk_bytes();
        self.commit_same_rows(transaction, tree)
    }

    /// Free space of the disk; unlimited if it is unknown. Free pages in the file do not count: the file is sparse, and redb
    /// may choose pages that take no space yet.
    fn free_bytes(&self) -> u64 {
        let file = self.options.file.as_ref();
        file.and_then(|it| it.free_bytes().ok()).unwrap_or(u64::MAX)
    }
}
