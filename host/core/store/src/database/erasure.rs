//! What the node asks of `compaction::erase`, and what the writer remembers between its steps.

use std::ops::Range;

use parking_lot::Mutex;

/// Lets another thread order an erasure and follow it, without waiting for the writer.
#[derive(Debug, Default)]
pub struct StoreErasure(pub(crate) Mutex<ErasureProgress>);

/// How far a store has erased, in this process.
#[derive(Clone, Copy, Debug, Default)]
pub struct ErasureProgress {
    pub(crate) wanted: u64,
    /// The file has no row or key that the checkpoints up to this log index have replaced or removed.
    pub done: u64,
    /// Why the erasure that is under way cannot go on, as words that follow "waits".
    pub waits: Option<&'static str>,
}

impl StoreErasure {
    /// Has [`Maintenance`](crate::Maintenance) erase up to a log index, once a checkpoint has reached it.
    pub fn request(&self, index: u64) {
        self.0.lock().wanted = index;
    }

    /// How far it is.
    pub fn progress(&self) -> ErasureProgress {
        *self.0.lock()
    }
}

/// An erasure that is under way, up to this log index.
pub(crate) struct Erasing {
    pub(crate) index: u64,
    pub(crate) phase: Phase,
}

pub(crate) enum Phase {
    /// Partitions whose oldest run is before this page are merged.
    Merging(u64),
    /// These pages are not in the newest tree, and have to be deleted.
    Deleting(Vec<Range<u64>>),
    /// The pages in use are copied to a new file.
    Copying,
}
