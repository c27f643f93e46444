//! Shares the engine's pool of instances. Each instance has a slot, so wasmtime never finds its pool full.
//!
//! Instances of the log live until the next checkpoint, and results depend on that. They can have all slots but one.
//! Queries and descriptions take turns in the slots that are left, so waiting for one always ends. Only one thread
//! at a time waits for a slot while it has others for a query.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Condvar, Mutex};

use super::address_space;
use crate::Fault;

/// Instances for queries, running and idle.
pub(super) const QUERY_INSTANCES_MAX: u32 = 64;

/// What an instance is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Commands of the log.
    Log,
    /// Commands that are played again on a copy of the machine. They do not wait for other commands.
    Replay,
    /// One call, while a plugin is compiled.
    Describe,
    /// Queries. The instance is dropped if it is idle and its slot is needed.
    Query,
}

/// An owner of idle instances, which gives their slots back on demand.
pub(super) trait Evict: Send + Sync {
    /// Drops one idle instance. Returns whether there was one.
    fn evict(&self) -> bool;
}

/// The slots of an engine.
pub(super) struct Slots {
    total: u32,
    usage: Mutex<Usage>,
    changed: Condvar,
    /// Whether a thread waits. Each query reads it, without the lock.
    is_wanted: AtomicBool,
    /// Held by the query that collects several slots.
    collecting: Mutex<()>,
    /// Where idle instances may be.
    pools: Mutex<Vec<Weak<dyn Evict>>>,
}

#[derive(Default)]
struct Usage {
    /// Slots in use, and threads that wait for one, by [`Purpose`].
    taken: [u32; 4],
    waiting: [u32; 4],
    /// Rises with each change that a thread may wait for.
    changes: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Take,
    Wait,
    Refuse,
}

impl Usage {
    fn taken(&self, purpose: Purpose) -> u32 {
        self.taken[purpose as usize]
    }

    fn for_commands(&self) -> u32 {
        self.taken(Purpose::Log) + self.taken(Purpose::Replay)
    }

    /// `together` is how many slots the thread needs at once, with those that it has.
    fn decide(&self, purpose: Purpose, together: u32, total: u32) -> Decision {
        let commands_are_full = self.for_commands() + 1 >= total;
        let others_wait = self.waiting.iter().sum::<u32>() > self.waiting[Purpose::Query as usize];
        match purpose {
            Purpose::Log if commands_are_full && self.taken(Purpose::Replay) > 0 => Decision::Wait,
            Purpose::Log | Purpose::Replay if commands_are_full => Decision::Refuse,
            Purpose::Query if self.for_commands() + together > total => Decision::Refuse,
            Purpose::Query if others_wait || self.taken(purpose) >= QUERY_INSTANCES_MAX => {
                Decision::Wait
            }
            _ if self.taken.iter().sum::<u32>() < total => Decision::Take,
            _ => Decision::Wait,
        }
    }
}

/// Permission for one instance. Drop it after the instance.
pub(crate) struct Slot {
    slots: Arc<Slots>,
    purpose: Purpose,
}

impl Slot {
    /// Whether a thread waits for a slot.
    pub(super) fn is_wanted(&self) -> bool {
        self.slots.is_wanted.load(Ordering::SeqCst)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let purpose = self.purpose as usize;
        self.slots.change(|usage| usage.taken[purpose] -= 1);
    }
}

impl Slots {
    pub(super) fn new(total: u32) -> Self {
        Self {
            total,
            usage: Mutex::default(),
            changed: Condvar::new(),
            is_wanted: AtomicBool::new(false),
            collecting: Mutex::default(),
            pools: Mutex::default(),
        }
    }

    /// Refuses more plugins than can have an instance for the log.
    pub(super) fn check_plugins(&self, plugins: usize) -> Result<(), Fault> {
        let instances = plugins as u64 + 1;
        if instances <= self.total.into() {
            return Ok(());
        }
        let plural = if plugins == 1 { "" } else { "s" };
        let what = format!("running {plugins} plugin{plural}");
        Err(address_space::too_small(&what, instances))
    }

    /// Takes a slot. Drops idle instances, or waits for queries and descriptions that run, if that is necessary.
    ///
    /// # Errors
    /// If commands have all the slots that they can have.
    pub(super) fn take(self: &Arc<Self>, purpose: Purpose) -> Result<Slot, Fault> {
        self.take_one_of(purpose, 1)
    }

    /// Takes several slots for a query whose thread has none yet. `None` if commands leave fewer than that, now or while it
    /// waits: they keep theirs until the next checkpoint, and may need one of those that it has collected.
    pub(super) fn take_for_query(self: &Arc<Self>, count: usize) -> Option<Vec<Slot>> {
        // Two queries that each have some of their slots would wait for each other.
        let _turn = self.collecting.lock();
        let take = |_| self.take_one_of(Purpose::Query, count as u32).ok();
        (0..count).map(take).collect()
    }

    fn take_one_of(self: &Arc<Self>, purpose: Purpose, together: u32) -> Result<Slot, Fault> {
        if let Ok(slot) = self.take_now(purpose, together)? {
            return Ok(slot);
        }
        // From here on queries drop their instances when they end. Those that became idle before are found below.
        self.change(|usage| usage.waiting[purpose as usize] += 1);
        let slot = loop {
            match self.take_now(purpose, together) {
                Ok(Ok(slot)) => break Ok(slot),
                Ok(Err(changes)) => {
                    let mut usage = self.usage.lock();
                    self.changed
                        .wait_while(&mut usage, |usage| usage.changes == changes);
                }
                Err(fault) => break Err(fault),
            }
        };
        self.change(|usage| usage.waiting[purpose as usize] -= 1);
        slot
    }

    /// A slot for a query, if there is one without waiting and no other thread waits.
    pub(super) fn try_take_for_query(self: &Arc<Self>) -> Option<Slot> {
        if self.is_wanted.load(Ordering::SeqCst) {
            return None;
        }
        self.take_now(Purpose::Query, 1).ok()?.ok()
    }

    /// A slot, or the number of changes at which there was none.
    fn take_now(
        self: &Arc<Self>,
        purpose: Purpose,
        together: u32,
    ) -> Result<Result<Slot, u64>, Fault> {
        loop {
            let mut usage = self.usage.lock();
            match usage.decide(purpose, together, self.total) {
                Decision::Take => {
                    usage.taken[purpose as usize] += 1;
                    // A query that waits for several slots may have to give up now.
                    if usage.waiting != [0; 4] {
                        usage.changes += 1;
                        self.changed.notify_all();
                    }
                    let slots = Arc::clone(self);
                    return Ok(Ok(Slot { slots, purpose }));
                }
                Decision::Refuse => {
                    let instances = u64::from(usage.for_commands()) + 2;
                    let what = match purpose {
                        Purpose::Replay => "replaying the log",
                        _ => "one more instance",
                    };
                    return Err(address_space::too_small(what, instances));
                }
                Decision::Wait => {}
            }
            let changes = usage.changes;
            drop(usage);
            if !self.drop_idle() {
                return Ok(Err(changes));
            }
        }
    }

    /// Notes that idle instances may be in this pool.
    pub(super) fn register(&self, pool: &Arc<impl Evict + 'static>) {
        let pool = Arc::downgrade(pool) as Weak<dyn Evict>;
        let mut all = self.pools.lock();
        all.retain(|known| known.strong_count() > 0 && !known.ptr_eq(&pool));
        all.push(pool);
    }

    /// Drops an idle instance of any plugin. Returns whether there was one.
    pub(super) fn drop_idle(&self) -> bool {
        let all = self.pools.lock().clone();
        all.iter()
            .any(|pool| pool.upgrade().is_some_and(|pool| pool.evict()))
    }

    fn change(&self, change: impl FnOnce(&mut Usage)) {
        let mut usage = self.usage.lock();
        change(&mut usage);
        usage.changes += 1;
        self.is_wanted
            .store(usage.waiting != [0; 4], Ordering::SeqCst);
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_leave_one_slot_to_queries() {
        let slots = Arc::new(Slots::new(3));
        slots.check_plugins(2).unwrap();
        assert!(slots.check_plugins(3).is_err());
        let _log = [Purpose::Log; 2].map(|purpose| slots.take(purpose).unwrap());
        assert!(slots.take(Purpose::Log).is_err());
        assert!(slots.take(Purpose::Replay).is_err());
        let query = slots.try_take_for_query().unwrap();
        assert!(slots.try_take_for_query().is_none());
        drop(query);
        slots.take(Purpose::Describe).unwrap();
    }

    /// Returns when a thread waits for a slot.
    fn until_wanted(slots: &Slots) {
        while !slots.is_wanted.load(Ordering::SeqCst) {
            std::thread::yield_now();
        }
    }

    #[test]
    fn queries_that_need_several_slots_take_turns() {
        let slots = Arc::new(Slots::new(4));
        let _log = slots.take(Purpose::Log).unwrap();
        assert!(slots.take_for_query(4).is_none());
        let running = slots.take_for_query(3).unwrap();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..100).for_each(|_| drop(slots.take_for_query(3).unwrap())));
            }
            until_wanted(&slots);
            drop(running);
        });
    }

    #[test]
    fn a_query_gives_up_the_slots_that_it_has_collected_when_the_log_needs_them() {
        let slots = Arc::new(Slots::new(3));
        let running = slots.take(Purpose::Query).unwrap();
        let describing = slots.take(Purpose::Describe).unwrap();
        std::thread::scope(|scope| {
            let query = scope.spawn(|| slots.take_for_query(3).is_some());
            until_wanted(&slots);
            drop(running);
            let log = scope.spawn(|| [Purpose::Log; 2].map(|purpose| slots.take(purpose).unwrap()));
            while slots.usage.lock().waiting[Purpose::Log as usize] == 0 && !log.is_finished() {
                std::thread::yield_now();
            }
            // Until here the query cannot have all three, and from here on the log comes first.
            drop(describing);
            let _taken = log.join().unwrap();
            assert!(!query.join().unwrap());
        });
    }

    #[test]
    fn the_log_waits_for_a_replay_or_a_query_and_comes_before_other_queries() {
        for purposes in [&[Purpose::Replay][..], &[Purpose::Query; 2]] {
            let slots = Arc::new(Slots::new(2));
            let take = |purpose: &Purpose| slots.take(*purpose).unwrap();
            let taken: Vec<Slot> = purposes.iter().map(take).collect();
            std::thread::scope(|scope| {
                let log = scope.spawn(|| slots.take(Purpose::Log));
                while !taken[0].is_wanted() {
                    assert!(!log.is_finished());
                    std::thread::yield_now();
                }
                let decision = slots.usage.lock().decide(Purpose::Query, 1, 100);
                assert_eq!(decision, Decision::Wait);
                drop(taken);
                log.join().unwrap().unwrap();
            });
            assert!(slots.try_take_for_query().is_some());
        }
    }
}
