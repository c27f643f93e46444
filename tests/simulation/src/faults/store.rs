//! Faults of the object store that the nodes archive to.

use super::{Fault, somebody};
use crate::backup::Accident;
use crate::chance::Chance;
use crate::store::StoreFault;
use crate::world::World;

/// The kinds.
pub(crate) enum Store {
    /// No node reaches the store.
    Outage,
    /// One node does not reach it, most often the leader.
    Cut,
    /// It takes no objects.
    Full,
    /// Requests are slow or fail, and some that fail take effect.
    Unreliable,
}

impl Fault for Store {
    fn name(&self) -> &'static str {
        match self {
            Self::Outage => "store-outage",
            Self::Cut => "store-cut",
            Self::Full => "store-full",
            Self::Unreliable => "store-unreliable",
        }
    }

    fn needs_backup(&self) -> bool {
        true
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let Some(store) = world.backup.as_ref().map(|it| it.store.clone()) else {
            return;
        };
        let (hangs, leader) = (chance.percent(30), chance.percent(70));
        let (fault, for_ms) = match self {
            Self::Outage => (StoreFault::Down { only: None, hangs }, for_ms),
            Self::Cut => {
                let only = somebody(world, chance, leader);
                // Often long enough for another node to take over.
                (StoreFault::Down { only, hangs }, 2 * for_ms)
            }
            Self::Full => (StoreFault::Full, for_ms),
            Self::Unreliable => (
                StoreFault::Unreliable(chance.within(10..=70) as u32),
                for_ms,
            ),
        };
        world
            .trace
            .say(&format!("the store is {fault:?} for {for_ms} ms"));
        store.change_faults(|faults| faults.push(fault));
        world.later(for_ms, move |_| {
            store.change_faults(|faults| {
                if let Some(at) = faults.iter().position(|it| *it == fault) {
                    faults.remove(at);
                }
            });
        });
    }
}

impl Fault for Accident {
    fn name(&self) -> &'static str {
        match self {
            Self::WrongClock => "wrong-clock-at-start",
            Self::SlowVerify => "slow-verify",
            Self::LostObjects => "lost-objects",
            Self::ClonedNode => "cloned-node",
        }
    }

    fn needs_backup(&self) -> bool {
        true
    }

    fn begin(&self, world: &mut World, _: &mut Chance, _: u64) {
        if let Some(backup) = &mut world.backup {
            backup.accidents.insert(*self);
        }
    }
}
