//! Gives space back to a disk that is too full for the copy that [`shrink`](super::shrink) makes. redb moves the pages in
//! use to the file's start, and cuts off the rest. Nobody can read the file meanwhile, so this is the last resort.

use redb::ReadableDatabase;

use crate::Fault;
use crate::database::shrinker::IDLE_PAUSES;
use crate::database::{Writer, free_replaced, optional};
use crate::lsm::PAGES;

/// The most that may be in use in a file that is compacted while the node serves, in units. With more, reads could wait for
/// minutes, and on all nodes at once.
pub(crate) const SERVING_UNITS_MAX: u64 = 1024;

/// Pauses of maintenance between two compactions.
const COMPACTION_PAUSES: u32 = 10;

impl Writer {
    pub(crate) fn is_disk_almost_full(&self) -> bool {
        self.options
            .file
            .as_ref()
            .is_some_and(|it| it.is_almost_full())
    }

    /// Compacts the file in place, if the disk needs its unused space and at most `units_max` are in use. Returns whether
    /// it did.
    pub(crate) fn compact(&mut self, units_max: u64) -> Result<bool, Fault> {
        self.shrinker.compaction_delay = self.shrinker.compaction_delay.saturating_sub(1);
        if self.shrinker.compaction_delay > 0
            || self.shrinker.copy.is_some()
            || !self.is_disk_almost_full()
        {
            return Ok(false);
        }
        self.shrinker.compaction_delay = COMPACTION_PAUSES;
        self.measure_beside()?;
        let unit = self.options.unit_bytes;
        let used = self.used_bytes()? + self.shrinker.beside_bytes;
        // With redb's own pages, and so much more that the gain is worth the wait.
        let end = used + used / 32 + 4 * unit;
        let Some(file) = &self.options.file else {
            return Ok(false);
        };
        let (Ok(before), Ok(free), Ok(holes)) =
            (file.disk_bytes(), file.free_bytes(), file.hole_bytes(end))
        else {
            return Ok(false);
        };
        if before <= end + self.shrinker.immovable_bytes {
            return Ok(false);
        }
        let unused = (before - used) >> 20;
        // Pages that move into holes take new space before any is given back.
        let missing = (holes + unit).saturating_sub(free);
        if missing > 0 || used / unit > units_max {
            let advice = match missing.div_ceil(1 << 20) {
                0 => "restart this node".into(),
                missing => format!("free {missing} MiB on its disk"),
            };
            tracing::warn!(
                "{unused} MiB of the state's file are unused. To get them back, {advice}"
            );
            self.shrinker.compaction_delay = IDLE_PAUSES;
            return Ok(false);
        }
        tracing::info!("compacting the state's file to free {unused} MiB; reads wait meanwhile");
        self.tree().pages.without_readers(|| {
            self.database.compact(redb::CompactionMode::Balanced)?;
            // Without a commit of ours, a start after a crash would walk through the file.
            free_replaced(&self.database)?;
            optional(&self.database.begin_read()?, PAGES)
        })?;
        let after = file.disk_bytes().unwrap_or(before);
        self.shrinker.immovable_bytes = after.saturating_sub(used);
        let (before, after) = (before >> 20, after >> 20);
        tracing::info!("the state's file has shrunk from {before} MiB to {after} MiB");
        Ok(true)
    }
}
