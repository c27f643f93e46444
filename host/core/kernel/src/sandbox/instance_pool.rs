//! Pools a plugin's idle instances for the next query. All plugins of a node share one limit on them, in `slots`.

use parking_lot::Mutex;

use super::Instance;
use super::slots::Evict;

/// Idle instances kept for each plugin.
const IDLE_MAX: usize = 16;

/// An instance that no query uses.
struct Idle {
    /// Boxed, because each query moves it twice.
    instance: Box<Instance>,
    /// The last checkpoint before this instance was made. Instances are dropped at checkpoints. A plugin may cache
    /// what it reads in its memory, so an older instance could answer from an older state.
    checkpoint: Option<u64>,
}

/// The idle instances of a plugin.
#[derive(Default)]
pub struct InstancePool(Mutex<Vec<Idle>>);

impl InstancePool {
    /// An instance made since `checkpoint`. Older ones are dropped.
    pub(crate) fn take(&self, checkpoint: Option<u64>) -> Option<Box<Instance>> {
        let mut idle = self.0.lock();
        idle.retain(|pooled| pooled.checkpoint >= checkpoint);
        let position = idle
            .iter()
            .rposition(|pooled| pooled.checkpoint == checkpoint)?;
        Some(idle.swap_remove(position).instance)
    }

    /// Keeps an instance for the next query, if there are not too many and no thread waits for a slot.
    pub fn put(&self, instance: Box<Instance>, checkpoint: Option<u64>) {
        let mut idle = self.0.lock();
        // Asked under the lock: a thread that begins to wait later finds the instance in the list.
        if idle.len() < IDLE_MAX && !instance.slot.is_wanted() {
            idle.push(Idle {
                instance,
                checkpoint,
            });
        }
    }
}

impl Evict for InstancePool {
    fn evict(&self) -> bool {
        // The instance is dropped after the lock is released.
        let instance = self.0.lock().pop();
        instance.is_some()
    }
}
