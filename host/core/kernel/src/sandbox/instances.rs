//! Where a command and its nested calls get their instances.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_protocol::{Limits, Rejection, RejectionCode};

use super::slots::Slot;
use super::{Engine, Instance, InstancePool, Plugin, Purpose, out_of_fuel};
use crate::Fault;

/// The instances for log commands, by key space. One that runs leaves its place empty, which costs less than a removal.
pub(crate) type LogInstances = BTreeMap<u32, Option<Box<Instance>>>;

/// An instance, or why the plugin does not start.
type Taken = Result<Result<Box<Instance>, Rejection>, Fault>;

/// What an instance is made of, and where it is kept between calls.
#[derive(Clone, Copy)]
pub struct Blueprint<'a> {
    /// The code.
    pub plugin: &'a Plugin,
    /// The plugin's limits.
    pub limits: &'a Limits,
    /// The cluster version in force.
    pub cluster_version: u32,
    /// For the log.
    pub space: u32,
    /// For queries.
    pub pool: &'a Arc<InstancePool>,
}

/// The instances of callees.
pub enum Instances {
    /// For a command of the log.
    Log {
        /// Makes new ones.
        engine: Arc<Engine>,
        /// Which slots they take.
        purpose: Purpose,
        /// The idle ones, lent by the kernel.
        instances: LogInstances,
    },
    /// For a query.
    Query(QueryInstances),
}

/// The instances of one run of a query that makes calls.
///
/// It never waits for a slot while it has one: all slots could be held by queries that wait for their callees'. If it finds
/// none, it ends and gives back what it has. It can then wait for all that it needs, and run again.
pub struct QueryInstances {
    pub(super) engine: Arc<Engine>,
    /// See [`InstancePool::take`].
    checkpoint: Option<u64>,
    /// Instances whose calls have returned.
    idle: Vec<(Arc<InstancePool>, Box<Instance>)>,
    /// Slots without an instance.
    spare: Vec<Slot>,
    /// See [`Instances::slots_needed`].
    slots_needed: Option<usize>,
}

impl Blueprint<'_> {
    /// Takes its instance out of those of the log, or makes it.
    pub(crate) fn for_log(
        self,
        engine: &Engine,
        purpose: Purpose,
        instances: &mut LogInstances,
    ) -> Taken {
        match instances.get_mut(&self.space).and_then(Option::take) {
            Some(instance) => Ok(Ok(instance)),
            None => self.make(engine, engine.slots.take(purpose)?),
        }
    }

    /// Keeps an instance for the next command of the log, if it can serve one.
    pub(crate) fn keep(self, instance: Box<Instance>, instances: &mut LogInstances) {
        if instance.is_reusable() {
            instances.insert(self.space, Some(instance));
        }
    }

    /// An idle instance of its pool, or a new one. If it must not wait for a slot and there is none, the query is out of
    /// fuel: like a long one, it runs again on a thread that can wait.
    pub fn for_query(self, engine: &Engine, checkpoint: Option<u64>, may_wait: bool) -> Taken {
        if let Some(idle) = self.pool.take(checkpoint) {
            return Ok(Ok(idle));
        }
        let slot = match engine.slots.try_take_for_query() {
            Some(slot) => slot,
            None if may_wait => engine.slots.take(Purpose::Query)?,
            None => return Ok(Err(out_of_fuel())),
        };
        engine.slots.register(self.pool);
        self.make(engine, slot)
    }

    fn make(self, engine: &Engine, slot: Slot) -> Taken {
        let (memory_bytes, fuel) = (self.limits.memory_bytes_max, self.limits.fuel_per_command);
        Ok(Instance::new(
            engine,
            slot,
            self.plugin,
            self.cluster_version,
            memory_bytes,
            fuel,
        )?
        .map(Box::new))
    }
}

impl Instances {
    /// An instance for a call that so many plugins wait for.
    pub(crate) fn take(&mut self, blueprint: Blueprint<'_>, waiting: usize) -> Taken {
        match self {
            Self::Log {
                engine,
                purpose,
                instances,
            } => blueprint.for_log(engine, *purpose, instances),
            Self::Query(instances) => instances.take(blueprint, waiting),
        }
    }

    /// How many slots a query would have needed at once, if it has ended for lack of one.
    pub fn slots_needed(&self) -> Option<usize> {
        match self {
            Self::Log { .. } => None,
            Self::Query(instances) => instances.slots_needed,
        }
    }

    /// Takes an instance back after its call.
    pub(crate) fn put(&mut self, blueprint: Blueprint<'_>, instance: Box<Instance>) {
        match self {
            Self::Log { instances, .. } => blueprint.keep(instance, instances),
            Self::Query(query) if !instance.is_reusable() => {
                query.spare.push(instance.into_slot());
            }
            Self::Query(query) => query.idle.push((Arc::clone(blueprint.pool), instance)),
        }
    }
}

impl QueryInstances {
    /// Without instances and slots.
    pub fn new(engine: Arc<Engine>, checkpoint: Option<u64>) -> Self {
        Self {
            engine,
            checkpoint,
            idle: Vec::new(),
            spare: Vec::new(),
            slots_needed: None,
        }
    }

    /// Waits for so many slots, and returns the instance for the query itself.
    pub fn reserve(&mut self, slots: usize, blueprint: Blueprint<'_>) -> Taken {
        let Some(spare) = self.engine.slots.take_for_query(slots) else {
            let message = format!(
                "this node has too little address space for the {slots} plugins that the read needs at once; ask another \
                 node, or raise the limit (`ulimit -v`)"
            );
            return Ok(Err(Rejection::new(RejectionCode::NoSpace, message)));
        };
        self.spare = spare;
        self.take(blueprint, 0)
    }

    fn take(&mut self, blueprint: Blueprint<'_>, waiting: usize) -> Taken {
        let is_its = |(pool, _): &(_, _)| Arc::ptr_eq(pool, blueprint.pool);
        if let Some(position) = self.idle.iter().position(is_its) {
            return Ok(Ok(self.idle.swap_remove(position).1));
        }
        if let Some(idle) = blueprint.pool.take(self.checkpoint) {
            return Ok(Ok(idle));
        }
        let slots = &self.engine.slots;
        let slot = (self.spare.pop())
            .or_else(|| slots.try_take_for_query())
            .or_else(|| Some(self.idle.pop()?.1.into_slot()));
        let Some(slot) = slot else {
            self.slots_needed = Some(waiting + 1);
            return Ok(Err(out_of_fuel()));
        };
        slots.register(blueprint.pool);
        blueprint.make(&self.engine, slot)
    }
}

impl Drop for QueryInstances {
    fn drop(&mut self) {
        for (pool, instance) in self.idle.drain(..) {
            pool.put(instance, self.checkpoint);
        }
    }
}
