//! What the writer remembers between the steps of `compaction::shrink`.

use std::ops::Range;

use redb::Database;

use crate::lsm::{DISK_PAGE_BYTES, partition_bytes};
use crate::tree::Tree;

/// After so many pauses of maintenance without a checkpoint, no space is kept for the next one. A copy that has failed is
/// tried again after as many.
pub(crate) const IDLE_PAUSES: u32 = 60;

#[derive(Default)]
pub(crate) struct Shrinker {
    pub(crate) copy: Option<FileCopy>,
    /// An erasure waits for a copy.
    pub(crate) is_forced: bool,
    /// What the last checkpoint wrote, and the pauses since.
    checkpoint_bytes: u64,
    pub(crate) pauses: u32,
    /// Pauses until the next attempt.
    pub(crate) delay: u32,
    /// What is beside the state, as it was last measured.
    pub(crate) beside_bytes: u64,
    /// Pauses until a compaction in place is considered again.
    pub(crate) compaction_delay: u32,
    /// Unused space that the last compaction did not give back. It is no reason for another one.
    pub(crate) immovable_bytes: u64,
}

pub(crate) struct FileCopy {
    pub(crate) database: Database,
    pub(crate) next_page: u64,
    pub(crate) copied_bytes: u64,
    /// Pages that were deleted from the old file, perhaps after they were copied.
    pub(crate) deleted: Vec<Range<u64>>,
}

impl Shrinker {
    pub(crate) fn note_checkpoint(&mut self, bytes: u64) {
        (self.checkpoint_bytes, self.pauses) = (bytes, 0);
    }

    pub(crate) fn note_deleted(&mut self, pages: &[Range<u64>]) {
        if let Some(copy) = &mut self.copy {
            copy.deleted.extend_from_slice(pages);
        }
    }

    /// The size from which the file is copied. Space that checkpoints and merges would soon take again stays.
    pub(crate) fn bytes_max(&self, tree: &Tree, used: u64, unit: u64) -> u64 {
        let mut bytes = (used + self.beside_bytes) * 3 / 2 + 4 * unit + 64 * DISK_PAGE_BYTES;
        if self.pauses < IDLE_PAUSES {
            let merge = 8 * partition_bytes(&tree.partitions, unit);
            bytes += self.beside_bytes + 3 * self.checkpoint_bytes + merge;
        }
        bytes
    }
}
