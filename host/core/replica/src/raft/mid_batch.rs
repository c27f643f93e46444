//! Mid-batch snapshots: views of the state in the middle of a batch, for pipelined reads.
//!
//! The node that proposes a batch saves after how many of its commands it needs a view. When it applies the batch, it
//! keeps these views. None of this is logged, and other nodes do not know of it.

use std::{collections::HashMap, sync::Arc};

use hostd_machine::View;
use parking_lot::Mutex;

/// The random seed of a batch, by which this node recognises its own in the log.
pub(crate) type Seed = [u8; 16];

/// Batches under way for which this node needs views.
#[derive(Clone, Default)]
pub(crate) struct MidBatchSnapshots(Arc<Mutex<HashMap<Seed, Batch>>>);

struct Batch {
    /// The numbers of commands after which a view is needed, in rising order.
    after: Vec<u32>,
    views: Vec<Arc<View>>,
}

impl MidBatchSnapshots {
    /// Requests views after so many commands of a batch that is about to be proposed. Call [`MidBatchSnapshots::take`] afterwards.
    pub(crate) fn want(&self, seed: Seed, after: Vec<u32>) {
        let views = Vec::new();
        self.0.lock().insert(seed, Batch { after, views });
    }

    /// The numbers of commands of a batch after which a view is needed.
    pub(crate) fn wanted(&self, seed: &Seed) -> Vec<u32> {
        let batches = self.0.lock();
        let batch = batches.get(seed);
        batch.map_or_else(Vec::new, |batch| batch.after.clone())
    }

    /// Keeps the requested views, if they are still wanted.
    pub(crate) fn keep(&self, seed: &Seed, views: Vec<Arc<View>>) {
        if let Some(batch) = self.0.lock().get_mut(seed) {
            batch.views = views;
        }
    }

    /// Ends a batch, and returns its views. There are none if this node has not applied the batch.
    pub(crate) fn take(&self, seed: &Seed) -> Vec<Arc<View>> {
        let batch = self.0.lock().remove(seed);
        batch.map_or_else(Vec::new, |batch| batch.views)
    }
}
