//! Instances for queries. There is a limited number of them for all plugins of a node, and some wait for the next query.

use hostd_protocol::Rejection;
use parking_lot::Mutex;

use super::engine::QuerySlot;
use super::{Engine, Instance, Plugin};
use crate::Fault;

/// Idle instances kept for each plugin.
const IDLE_MAX: usize = 4;

/// An instance for queries, and its place among all of them.
pub(crate) struct QueryInstance {
    /// Boxed, because each query moves it twice.
    pub(crate) instance: Box<Instance>,
    /// The last checkpoint before this instance was made. Instances are dropped at checkpoints. A plugin may cache
    /// what it reads in its memory, so an older instance could answer from an older state.
    checkpoint: Option<u64>,
    /// Declared last: free once the instance is gone.
    _slot: QuerySlot,
}

impl QueryInstance {
    /// Makes an instance if there is a place for it. `make_place` drops an idle one of any plugin.
    pub(crate) fn new(
        engine: &Engine,
        plugin: &Plugin,
        (memory_bytes, fuel): (u64, u64),
        checkpoint: Option<u64>,
        make_place: impl FnOnce(),
    ) -> Result<Result<Self, Rejection>, Fault> {
        let slot = engine.query_slot().or_else(|| {
            make_place();
            engine.query_slot()
        });
        let slot = slot.ok_or_else(|| Fault::Instances("too many queries run at once".into()))?;
        let instance = Instance::new(engine, plugin, memory_bytes, fuel)?;
        Ok(instance.map(|instance| Self {
            instance: Box::new(instance),
            checkpoint,
            _slot: slot,
        }))
    }
}

/// The idle instances of a plugin.
#[derive(Default)]
pub(crate) struct Idle(Mutex<Vec<QueryInstance>>);

impl Idle {
    /// An instance made since `checkpoint`. Older ones are dropped.
    pub(crate) fn take(&self, checkpoint: Option<u64>) -> Option<QueryInstance> {
        let mut idle = self.0.lock();
        idle.retain(|held| held.checkpoint >= checkpoint);
        let position = idle
            .iter()
            .rposition(|held| held.checkpoint == checkpoint)?;
        Some(idle.swap_remove(position))
    }

    /// Keeps an instance for the next query, if there are not too many.
    pub(crate) fn put(&self, held: QueryInstance) {
        let mut idle = self.0.lock();
        if idle.len() < IDLE_MAX {
            idle.push(held);
        }
    }

    /// Takes any instance, to drop it.
    pub(crate) fn pop(&self) -> Option<QueryInstance> {
        self.0.lock().pop()
    }
}
