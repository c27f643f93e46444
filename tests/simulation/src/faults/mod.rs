//! The faults, one file for each group. A fault begins at its planned time and ends by itself. It has its own random
//! stream, so leaving out another fault does not change it.

mod clock;
mod crash;
mod damage;
mod disk;
mod flip;
pub(crate) mod network;
pub(crate) mod partition;
pub(crate) mod pause;
mod store;

pub(crate) use disk::{GarbledBlocks, SlowCheckpoints, fill_almost};
pub(crate) use flip::FlipValue;
pub(crate) use pause::Suspend;
pub(crate) use store::Store;

use crate::chance::Chance;
use crate::world::World;

/// A fault, or an operation during other faults.
pub(crate) trait Fault: Sync {
    /// Its name in plans and reports.
    fn name(&self) -> &'static str;

    /// Whether a cluster is healthy in spite of it, and so must keep its leader.
    fn is_harmless(&self) -> bool {
        false
    }

    /// Whether it happens only in runs whose nodes have a continuous backup.
    fn needs_backup(&self) -> bool {
        false
    }

    /// Begins the fault. It ends after about `for_ms`, by a change that is planned with [`World::later`], or at
    /// [`World::heal`].
    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64);
}

/// All faults of the first kinds.
pub(crate) const ALL: &[&dyn Fault] = &[
    &crash::Process,
    &crash::Power,
    &crash::Leader,
    &crash::Everybody,
    &crash::Doom,
    &crash::DoomAtStart,
    &pause::Any,
    &pause::Leader,
    &pause::Blink,
    &partition::Isolate,
    &partition::IsolateLeader,
    &partition::Split,
    &partition::OneWayIn,
    &partition::OneWayOut,
    &partition::Pair,
    &partition::Bridge,
    &partition::Flap,
    &partition::Clients,
    &network::Loss,
    &network::Delay,
    &network::Reorder,
    &network::Duplicate,
    &network::Lossy,
    &disk::SlowSync,
    &disk::SlowLeader,
    &disk::SlowEverywhere,
    &disk::StuckSync,
    &disk::SyncError,
    &disk::WriteError,
    &disk::Full,
    &disk::FlippedReads,
    &damage::Log,
    &damage::State,
    &clock::Forward,
    &clock::Back,
    &clock::Fast,
    &clock::Slow,
];

/// A running node. If `leader` is set, this is the leader if possible.
pub(crate) fn somebody(world: &World, chance: &mut Chance, leader: bool) -> Option<u64> {
    let on: Vec<u64> = world
        .nodes
        .values()
        .filter(|node| node.is_on())
        .map(|node| node.id)
        .collect();
    if leader
        && let Some((id, _)) = world.invariants.leader
        && on.contains(&id)
    {
        return Some(id);
    }
    chance.pick(&on).copied()
}
