//! The founder loses its disk. Its new directory reads the log from the start, where its number is the only voter.

use std::time::Duration;

use hostd_replica::CheckpointPolicy;

use super::{NODES, Scene, quiet};
use crate::faults::partition::{cut_for, host};
use crate::node::Death;
use crate::past::Alone;
use crate::plan::Plan;
use crate::world::Violation;

/// The number of entries that the founder logs alone. They need several messages.
const ENTRIES: u64 = 1_000;

/// Time limit for each step.
const STEP_MS: u64 = 60_000;

/// How long the founder is cut off: several election timeouts.
const CUT_MS: u64 = 8_000;

/// No checkpoint is made, so a new directory gets the log and not a snapshot.
pub(super) fn plan(seed: u64) -> Plan {
    Plan {
        one_by_one: true,
        alone: Some(Alone {
            entries: ENTRIES,
            checkpoint: None,
        }),
        checkpoint: CheckpointPolicy {
            bytes: u64::MAX,
            interval: Duration::from_hours(1),
            ..quiet(seed).checkpoint
        },
        ..quiet(seed)
    }
}

/// The founder is cut off while it has only the beginning of the log. It must wait, and return as a follower.
pub(super) fn play(scene: &mut Scene) -> Result<(), Violation> {
    let world = &mut scene.world;
    world.switch_off(1, Death::Power);
    world.begin_recovery(1);
    world.set_aside(1);
    let is_replaced = world.run_until(STEP_MS, |world| {
        world.invariants.leader.is_some_and(|(id, _)| id != 1)
    });
    assert!(is_replaced?);
    world.start(1);
    assert!(world.run_until(STEP_MS, |world| world.invariants.last_log(1) > 0)?);
    let others = (2..=NODES).map(host).collect();
    cut_for(world, vec![host(1)], others, CUT_MS);
    world.run_until(CUT_MS - 1, |_| false)?;
    let last = world.invariants.last_log(1);
    assert!(last < ENTRIES, "the founder has got {last} entries");
    if world.run_until(STEP_MS, |world| world.end_recovery(1))? {
        return Ok(());
    }
    Err(Violation::new("liveness", "the founder does not return"))
}
