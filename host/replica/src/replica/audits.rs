//! Checkpoints that are held while members compare their states.

use std::{collections::BTreeMap, sync::Arc};

use hostd_machine::{Rows, Verifier};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

/// How long a checkpoint is held after the last question. Meanwhile the disk keeps rows that later checkpoints have
/// replaced.
const HELD: Duration = Duration::from_secs(30);

/// Checkpoints that are held at the same time. There can be several if comparisons run on several nodes.
const HELD_MAX: usize = 2;

/// Checkpoints by log index, with the time of the last question.
type Held = BTreeMap<u64, (Arc<Rows>, Instant)>;

/// State of a replica for comparisons.
pub(crate) struct Audits {
    pub(crate) audit: Verifier,
    /// This node runs one comparison at a time.
    pub(crate) comparing: tokio::sync::Mutex<()>,
    /// One question at a time, because each may read all rows.
    pub(crate) reading: tokio::sync::Mutex<()>,
    held: Arc<Mutex<Held>>,
}

impl Audits {
    pub(crate) fn new(audit: Verifier) -> Self {
        Self {
            audit,
            comparing: tokio::sync::Mutex::default(),
            reading: tokio::sync::Mutex::default(),
            held: Arc::default(),
        }
    }

    pub(crate) fn held(&self, checkpoint: u64) -> Option<Arc<Rows>> {
        let mut held = self.held.lock();
        let (rows, used) = held.get_mut(&checkpoint)?;
        *used = Instant::now();
        Some(Arc::clone(rows))
    }

    pub(crate) fn hold(&self, checkpoint: u64, rows: &Arc<Rows>) {
        let mut held = self.held.lock();
        if held.len() == HELD_MAX {
            held.pop_first();
        }
        held.insert(checkpoint, (Arc::clone(rows), Instant::now()));
        // A weak reference, so that this task does not keep a dropped replica's state.
        let weak = Arc::downgrade(&self.held);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(HELD).await;
                let Some(held) = weak.upgrade() else { return };
                let mut held = held.lock();
                match held.get(&checkpoint) {
                    Some((_, used)) if used.elapsed() < HELD => {}
                    _ => {
                        held.remove(&checkpoint);
                        return;
                    }
                }
            }
        });
    }
}
