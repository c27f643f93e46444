//! The rows of the last checkpoints, from which log entries can be replayed.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Base, Checkpoint};

/// The most checkpoints that are retained. The disk cannot reuse their space, so this limits how much larger the file may
/// be than the state.
const RETAINED_MAX: usize = 16;

/// The rows of the last checkpoints, each a read transaction.
pub(crate) struct RetainedCheckpoints(Mutex<VecDeque<(Arc<Base>, Checkpoint)>>);

impl RetainedCheckpoints {
    pub(crate) fn from(base: Arc<Base>, checkpoint: Checkpoint) -> Self {
        Self(Mutex::new(VecDeque::from([(base, checkpoint)])))
    }

    /// Retains a newer checkpoint too.
    pub(crate) fn add(&self, base: Arc<Base>, checkpoint: Checkpoint) {
        let mut retained = self.0.lock();
        if retained.len() == RETAINED_MAX {
            retained.pop_front();
        }
        retained.push_back((base, checkpoint));
    }

    /// Retains only this checkpoint. Between the others and it, the log has a gap.
    pub(crate) fn reset_to(&self, base: Arc<Base>, checkpoint: Checkpoint) {
        *self.0.lock() = VecDeque::from([(base, checkpoint)]);
    }

    /// Releases checkpoints whose next log entries were purged, except the newest checkpoint.
    pub(crate) fn forget_before(&self, first: u64) {
        let mut retained = self.0.lock();
        while retained.len() > 1 && retained.front().is_some_and(|(_, at)| next(at) < first) {
            retained.pop_front();
        }
    }

    /// The newest checkpoint from which the entry at `from` can be reached; the oldest one if there is none.
    pub(crate) fn before(&self, from: u64) -> Option<(Arc<Base>, Checkpoint)> {
        let retained = self.0.lock();
        let newest = retained.iter().rev().find(|(_, at)| next(at) <= from);
        newest.or(retained.front()).cloned()
    }
}

/// Index of the first entry after a checkpoint.
fn next(checkpoint: &Checkpoint) -> u64 {
    checkpoint.position.map_or(0, |position| position.index + 1)
}
