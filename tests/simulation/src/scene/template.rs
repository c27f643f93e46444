//! An orchestrator restarts nodes that all have the same flags, and nobody is there to change them.

use std::collections::BTreeMap;

use hostd::Formation;
use hostd_client::Reply;

use super::{NODES, Scene};
use crate::node::Death;
use crate::world::{Violation, World};

/// Time limit for a start.
const START_MS: u64 = 60_000;

/// How long nodes are watched that must not start.
const WATCHED_MS: u64 = 8_000;

fn ensure(holds: bool, text: impl std::fmt::Display) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation::new("template", text))
    }
}

/// Rollouts and full stops lose no write, as long as one disk is lost at a time. With more, no cluster starts.
pub(super) fn restarts(scene: &mut Scene) -> Result<(), Violation> {
    let cluster = scene.world.nodes[&1].started_in().expect("it has started");
    // A node cannot upload while it waits for its vote, and that check expects one that does.
    let store = scene.world.backup.take().map(|uploads| uploads.store);
    for round in 1..=4 {
        let world = &mut scene.world;
        if round % 2 == 1 {
            for id in (1..=NODES).rev() {
                let loses_disk = round == 1 || world.chance.percent(50);
                stop(world, id, loses_disk);
                world.start(id);
                until_started(world, id, &cluster)?;
            }
        } else {
            let lost = world.chance.within(0..=NODES);
            for id in 1..=NODES {
                stop(world, id, id == lost);
                let pause_ms = world.chance.within(1..=3_000);
                world.later(pause_ms, move |world| world.start(id));
            }
            for id in 1..=NODES {
                until_started(world, id, &cluster)?;
            }
        }
        let count = scene.call("kv.incr", &["rounds"]);
        ensure(
            count == Reply::Integer(round),
            format!("round {round} counts {count:?}"),
        )?;
    }

    let world = &mut scene.world;
    world.invariants.end_all();
    stop(world, NODES, false);
    for id in 1..NODES {
        stop(world, id, true);
        world.nodes.get_mut(&id).expect("a node").store = None;
        world.start(id);
    }
    stay_out(world, "while the only node with data is down")?;
    world.start(NODES);
    stay_out(world, "beside the only node with data")?;
    for id in 1..=NODES {
        stop(world, id, true);
        world
            .nodes
            .get_mut(&id)
            .expect("a node")
            .store
            .clone_from(&store);
    }
    (1..=NODES).for_each(|id| world.start(id));
    stay_out(world, "beside the archive")
}

/// The node that has lost its disk stops, and the others go on.
pub(super) fn duplicate(scene: &mut Scene) -> Result<(), Violation> {
    scene.call("kv.incr", &["count"]);
    let world = &mut scene.world;
    world.invariants.end_all();
    world.last_words = Some(BTreeMap::new());
    stop(world, 1, true);
    world.nodes.get_mut(&1).expect("a node").formation = Formation::Found;
    world.start(1);
    world.run_until(WATCHED_MS, |world| !world.nodes[&1].is_on())?;
    let words = world.last_words.take().unwrap_or_default();
    let has_said_why = words
        .get(&1)
        .is_some_and(|it| it.contains("belongs to an older one"));
    ensure(
        has_said_why && words.len() == 1,
        format!("a duplicate must stop, and no other node: {words:?}"),
    )?;
    let count = scene.call("kv.incr", &["count"]);
    ensure(
        count == Reply::Integer(2),
        format!("two increments count {count:?}"),
    )
}

fn stop(world: &mut World, id: u64, loses_disk: bool) {
    world.switch_off(id, Death::Power);
    if loses_disk {
        world.set_aside(id);
    }
}

fn until_started(world: &mut World, id: u64, cluster: &str) -> Result<(), Violation> {
    world.run_until(START_MS, |world| world.nodes[&id].started_in().is_some())?;
    let found = world.nodes[&id].started_in();
    ensure(
        found.as_deref() == Some(cluster),
        format!("node {id} has started in {found:?}, not in {cluster}"),
    )?;
    ensure(
        world.invariants.votes(id),
        format!("node {id} is ready before it votes"),
    )
}

fn stay_out(world: &mut World, when: &str) -> Result<(), Violation> {
    let has_formed = world.run_until(WATCHED_MS, |world| world.nodes[&1].is_ready())?;
    ensure(!has_formed, format!("an empty cluster starts {when}"))
}
