//! The rows of the last checkpoints, from which log entries can be replayed.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::{Base, Checkpoint};

/// The most checkpoints that are retained.
const RETAINED_MAX: usize = 16;

/// The disk space that older checkpoints may keep from being reused: this part of the newest one's, or so many units.
const RETAINED_SHARE: u64 = 16;
const RETAINED_UNITS: u64 = 16;

/// After so many units of rows were written, a snapshot is faster than running the commands again.
const LONG_HISTORY_UNITS: u64 = 16;

type Retained = (Arc<Base>, Checkpoint);

/// The last checkpoints, at least one.
pub struct RetainedCheckpoints {
    checkpoints: Mutex<VecDeque<Retained>>,
    unit_bytes: u64,
}

impl RetainedCheckpoints {
    pub(crate) fn new(base: Arc<Base>, checkpoint: Checkpoint, unit_bytes: u64) -> Self {
        Self {
            checkpoints: Mutex::new(VecDeque::from([(base, checkpoint)])),
            unit_bytes,
        }
    }

    /// Retains a newer checkpoint too.
    pub(crate) fn add(&self, base: Arc<Base>, checkpoint: Checkpoint) {
        self.checkpoints.lock().push_back((base, checkpoint));
        self.trim();
    }

    /// Retains only this checkpoint. Between the others and it, the log has a gap.
    pub(crate) fn reset_to(&self, base: Arc<Base>, checkpoint: Checkpoint) {
        *self.checkpoints.lock() = VecDeque::from([(base, checkpoint)]);
    }

    /// Releases the oldest checkpoints while they are too many, or keep too much space.
    pub(crate) fn trim(&self) {
        let newest = self.newest().0.tree.load_full();
        let bytes_max =
            (newest.disk_bytes() / RETAINED_SHARE).max(RETAINED_UNITS * self.unit_bytes);
        self.release(|(base, _), count| {
            let kept = newest.released_bytes - base.tree.load().released_bytes;
            count > RETAINED_MAX || kept > bytes_max
        });
    }

    /// Releases checkpoints whose next log entries were purged, except the newest checkpoint.
    pub fn forget_before(&self, first: u64) {
        self.release(|(_, at), _| next(at) < first);
    }

    /// Whether many rows were written, and the empty state is not retained any more. Of replaced rows, only those since the
    /// start count.
    pub fn has_long_history(&self) -> bool {
        let newest = self.newest().0.tree.load_full();
        newest.disk_bytes() + newest.released_bytes > LONG_HISTORY_UNITS * self.unit_bytes
            && self.before(0).1.position.is_some()
    }

    fn release(&self, is_useless: impl Fn(&Retained, usize) -> bool) {
        let mut retained = self.checkpoints.lock();
        while retained.len() > 1 && is_useless(&retained[0], retained.len()) {
            retained.pop_front();
        }
    }

    /// The rows of each, the oldest first, with the index of the first entry after it.
    pub fn all(&self) -> Vec<(u64, Arc<Base>)> {
        let retained = self.checkpoints.lock();
        let all = retained.iter();
        all.map(|(rows, at)| (next(at), Arc::clone(rows))).collect()
    }

    /// The checkpoint that is on disk now.
    pub fn newest(&self) -> Retained {
        self.before(u64::MAX)
    }

    /// The newest checkpoint from which the entry at `from` can be reached; the oldest one if there is none.
    pub fn before(&self, from: u64) -> Retained {
        let retained = self.checkpoints.lock();
        let newest = retained.iter().rev().find(|(_, at)| next(at) <= from);
        newest.unwrap_or(&retained[0]).clone()
    }
}

/// Index of the first entry after a checkpoint.
fn next(checkpoint: &Checkpoint) -> u64 {
    checkpoint
        .position
        .map_or(0, |position| position.index.saturating_add(1))
}
