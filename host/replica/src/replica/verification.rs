//! Retains checkpoints while a verification compares the states of the members.

use std::{collections::BTreeMap, sync::Arc};

use hostd_machine::{Rows, Verifier};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use super::meter::Meter;

/// How long a checkpoint is retained after the last request. Meanwhile the disk keeps rows that later checkpoints have
/// replaced.
const RETENTION: Duration = Duration::from_secs(30);

/// Checkpoints that are retained at the same time. There can be several if verifications run on several nodes.
const RETAINED_MAX: usize = 2;

/// Checkpoints by log index, with the time of the last request.
type RetainedCheckpoints = BTreeMap<u64, (Arc<Rows>, Instant)>;

/// State of a replica for verifications.
pub(crate) struct Verification {
    pub(crate) verifier: Verifier,
    /// This node runs one verification at a time.
    pub(crate) comparing: tokio::sync::Mutex<()>,
    /// One request at a time, because each may read all rows.
    pub(crate) reading: tokio::sync::Mutex<()>,
    /// Rows that this node has read since it started.
    pub(crate) read_here: Meter,
    /// Rows that all members have read for this node's newest verification.
    pub(crate) read_by_all: Meter,
    retained: Arc<Mutex<RetainedCheckpoints>>,
}

impl Verification {
    pub(crate) fn new(verifier: Verifier) -> Self {
        Self {
            verifier,
            comparing: tokio::sync::Mutex::default(),
            reading: tokio::sync::Mutex::default(),
            read_here: Meter::default(),
            read_by_all: Meter::default(),
            retained: Arc::default(),
        }
    }

    pub(crate) fn retained(&self, checkpoint: u64) -> Option<Arc<Rows>> {
        let mut retained = self.retained.lock();
        let (rows, used) = retained.get_mut(&checkpoint)?;
        *used = Instant::now();
        Some(Arc::clone(rows))
    }

    /// Waits until a checkpoint is no longer retained.
    pub(crate) async fn released(&self, checkpoint: u64) {
        while self.retained.lock().contains_key(&checkpoint) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    pub(crate) fn retain(&self, checkpoint: u64, rows: &Arc<Rows>) {
        let mut retained = self.retained.lock();
        if retained.len() == RETAINED_MAX {
            let idlest = retained.iter().min_by_key(|(_, (_, used))| *used);
            let idlest = idlest.map(|(index, _)| *index);
            retained.retain(|index, _| Some(*index) != idlest);
        }
        retained.insert(checkpoint, (Arc::clone(rows), Instant::now()));
        // A weak reference, so that this task does not keep a dropped replica's state.
        let weak = Arc::downgrade(&self.retained);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(RETENTION).await;
                let Some(retained) = weak.upgrade() else {
                    return;
                };
                let mut retained = retained.lock();
                match retained.get(&checkpoint) {
                    Some((_, used)) if used.elapsed() < RETENTION => {}
                    _ => {
                        retained.remove(&checkpoint);
                        return;
                    }
                }
            }
        });
    }
}
