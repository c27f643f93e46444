//! Pools a plugin's idle instances for the next query. All plugins of a node share one limit on them, in `slots`.

use std::sync::Arc;

use hostd_protocol::Rejection;
use parking_lot::Mutex;

use super::slots::Evict;
use super::{Engine, Instance, Plugin, Purpose, out_of_fuel};
use crate::Fault;

/// Idle instances kept for each plugin.
const IDLE_MAX: usize = 4;

/// An instance for queries.
pub(crate) struct QueryInstance {
    /// Boxed, because each query moves it twice.
    pub(crate) instance: Box<Instance>,
    /// The last checkpoint before this instance was made. Instances are dropped at checkpoints. A plugin may cache
    /// what it reads in its memory, so an older instance could answer from an older state.
    checkpoint: Option<u64>,
}

impl QueryInstance {
    /// Makes an instance that can be put into `pool` later. If it must not wait for a slot and there is none, the query is
    /// out of fuel: like a long one, it runs again on a thread that can wait.
    pub(crate) fn new(
        engine: &Engine,
        (plugin, pool): (&Plugin, &Arc<InstancePool>),
        (memory_bytes, fuel): (u64, u64),
        checkpoint: Option<u64>,
        may_wait: bool,
    ) -> Result<Result<Self, Rejection>, Fault> {
        let slot = match engine.slots.try_take_for_query() {
            Some(slot) => slot,
            None if may_wait => engine.slots.take(Purpose::Query)?,
            None => return Ok(Err(out_of_fuel())),
        };
        engine.slots.register(pool);
        let instance = Instance::in_slot(engine, slot, plugin, memory_bytes, fuel)?;
        Ok(instance.map(|instance| Self {
            instance: Box::new(instance),
            checkpoint,
        }))
    }
}

/// The idle instances of a plugin.
#[derive(Default)]
pub(crate) struct InstancePool(Mutex<Vec<QueryInstance>>);

impl InstancePool {
    /// An instance made since `checkpoint`. Older ones are dropped.
    pub(crate) fn take(&self, checkpoint: Option<u64>) -> Option<QueryInstance> {
        let mut idle = self.0.lock();
        idle.retain(|pooled| pooled.checkpoint >= checkpoint);
        let position = idle
            .iter()
            .rposition(|pooled| pooled.checkpoint == checkpoint)?;
        Some(idle.swap_remove(position))
    }

    /// Keeps an instance for the next query, if there are not too many and no thread waits for a slot.
    pub(crate) fn put(&self, pooled: QueryInstance) {
        let mut idle = self.0.lock();
        // Asked under the lock: a thread that begins to wait later finds the instance in the list.
        if idle.len() < IDLE_MAX && !pooled.instance.slot.is_wanted() {
            idle.push(pooled);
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
