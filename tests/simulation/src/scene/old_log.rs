//! A cluster of an old release is killed at work, and starts with today's hostd. Its log has entries after the last checkpoint, of
//! which some are not committed.
//!
//! The planted fault `old-release` lets a node serve an old cluster version if it supports no newer one.

use std::time::Duration;

use hostd_client::{CallOptions, Consistency, Reply};
use hostd_protocol::cluster_version::{VERSION_LATEST, VERSION_OLDEST_SERVED, VERSION_SCHEMA};

use super::{CALLERS, NODES, Scene, quiet};
use crate::chance::Chance;
use crate::faults::partition::{cut_for, host};
use crate::net::node_address;
use crate::node::Death;
use crate::operator::Dialing;
use crate::plan::Plan;
use crate::world::{Violation, World};

/// Time limit for each step.
const STEP_MS: u64 = 60_000;

/// Increments that the old release acknowledges.
const INCREMENTS: u64 = 5;

/// Faults while the majority starts.
const FAULTS: u64 = 6;

fn ensure(holds: bool, text: &str) -> Result<(), Violation> {
    holds
        .then_some(())
        .ok_or_else(|| Violation::new("old version", text))
}

/// The workloads' plugins need schemas, so the oldest versions are left to the tests of released data.
pub(super) fn plan(seed: u64) -> Plan {
    let versions = VERSION_SCHEMA.into()..=u64::from(VERSION_OLDEST_SERVED - 1);
    Plan {
        old_version: Some(Chance::new(seed, "old version").within(versions) as u32),
        ..quiet(seed)
    }
}

/// One node alone serves nothing. Two reach the oldest version that is served, and the newest waits for the third.
pub(super) fn play(scene: &mut Scene) -> Result<(), Violation> {
    let mut chance = Chance::new(scene.world.seed, "old log");
    kill_at_work(scene, &mut chance);
    let first = chance.within(1..=NODES);
    let [second, last] = [first % NODES + 1, (first + 1) % NODES + 1];

    scene.world.start(first);
    ensure(
        !answers_stale_read(scene, first)?,
        "a node answers a read under the old cluster version",
    )?;

    let world = &mut scene.world;
    world.start(second);
    for _ in 0..FAULTS {
        // Most faults come just after an election, while the version changes.
        let leader = world.invariants.leader;
        world.run_until(5_000, |world| world.invariants.leader != leader)?;
        world.run_until(chance.below(100), |_| false)?;
        let id = if chance.percent(50) { first } else { second };
        let for_ms = chance.within(1..=2_000);
        match chance.below(3) {
            0 => cut_for(world, vec![host(first)], vec![host(second)], for_ms),
            _ => world.crash(id, death(&mut chance), for_ms),
        }
    }
    let has = |version: u32| move |world: &mut World| world.rules == u64::from(version);
    ensure(
        world.run_until(STEP_MS, has(VERSION_OLDEST_SERVED))?,
        "a majority does not leave the old cluster version",
    )?;
    ensure(
        !world.run_until(10_000, has(VERSION_LATEST))?,
        "the newest cluster version does not wait for all members",
    )?;
    let count = scene.call("kv.get", &["count"]);
    ensure(
        count == Reply::Bytes(INCREMENTS.to_string().into()),
        &format!("{INCREMENTS} increments have left {count:?}"),
    )?;

    scene.world.start(last);
    ensure(
        scene.world.run_until(STEP_MS, has(VERSION_LATEST))?,
        "all members do not reach the newest cluster version",
    )?;
    // The usual checks compare the digests of the next checkpoints.
    scene.world.run_until(9_000, |_| false).map(drop)
}

fn death(chance: &mut Chance) -> Death {
    if chance.percent(50) {
        Death::Power
    } else {
        Death::Process
    }
}

/// Ends the old release on all nodes. A timer is due at their next start.
fn kill_at_work(scene: &mut Scene, chance: &mut Chance) {
    for _ in 0..INCREMENTS {
        scene.call("kv.incr", &["count"]);
    }
    scene.call("kv.set", &["expiring", "value", "PX", "1000"]);
    scene.pass(100);
    for id in 1..=NODES {
        scene.pass(chance.below(30));
        scene.world.switch_off(id, death(chance));
    }
    scene.pass(1_000);
    for node in scene.world.nodes.values_mut() {
        node.older = false;
    }
    scene.world.invariants.left_old_release();
}

fn answers_stale_read(scene: &mut Scene, id: u64) -> Result<bool, Violation> {
    let dialing = Dialing {
        servers: vec![node_address(id).to_string()],
        stays: true,
        ..scene.world.dialing().clone()
    };
    let (sender, mut answer) = tokio::sync::oneshot::channel();
    scene.world.clients.spawn(async move {
        let options = CallOptions {
            consistency: Consistency::Stale,
            timeout: Some(Duration::from_secs(8)),
            ..CallOptions::default()
        };
        let client = dialing.connect(CALLERS + 2).await;
        let read = client.call_with("kv.get", &["count"], &options).await;
        let _ = sender.send(read.is_ok());
    });
    assert!(scene.world.run_until(STEP_MS, |_| !answer.is_empty())?);
    Ok(answer.try_recv() == Ok(true))
}
