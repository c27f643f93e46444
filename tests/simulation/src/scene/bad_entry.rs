//! A call panics in hostd's own code, and an operator skips it with `hostd recover-entry`: on all nodes, or by mistake on some.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use hostd_backup::StoppedNode;
use hostd_client::{CallOptions, Reply};
use hostd_protocol::Revision;

use super::{CALLERS, NODES, Scene};
use crate::node::Death;
use crate::world::{Violation, World};

/// The argument at which the planted fault panics.
const POISON: &str = "poison";

/// The writes that are sent together, and which of them panic.
const WRITES: usize = 30;
const BAD_WRITES: [usize; 2] = [15, 20];

fn ensure(holds: bool, text: impl std::fmt::Display) -> Result<(), Violation> {
    if holds {
        Ok(())
    } else {
        Err(Violation::new("recover-entry", text))
    }
}

/// Each node names the same command. After two skips, both writes are rejected, also when they are retried, and all others
/// take effect.
pub(super) fn skip_everywhere(scene: &mut Scene) -> Result<(), Violation> {
    hostd_planted::arm_panic(POISON);
    // That check takes the moment at which an entry is first applied for its time, and here the outage lies between them.
    scene.world.invariants.end("cluster clock");
    scene.world.last_words = Some(BTreeMap::new());
    let dialing = scene.world.dialing().clone();
    let answers = Arc::new(Mutex::new(Vec::new()));
    let told = Arc::clone(&answers);
    scene.world.clients.spawn(async move {
        let client = dialing.connect(CALLERS + 2).await;
        let options = CallOptions {
            timeout: Some(Duration::from_mins(5)),
            ..CallOptions::default()
        };
        let keys: Vec<_> = (0..WRITES).map(|number| [key(number)]).collect();
        let calls = keys
            .iter()
            .map(|key| client.call_with("kv.incr", key, &options));
        let all = join_all(calls).await;
        *told.lock().unwrap() = all;
    });

    // As a service manager would. A node without a majority may never learn that the entry is committed.
    let mut advised = BTreeMap::new();
    for _ in 0..5 {
        scene.world.run_until(3_000, |_| false)?;
        for (id, words) in scene.world.last_words.replace(BTreeMap::new()).unwrap() {
            if words.contains("hostd recover-entry") {
                advised.insert(id, words);
            } else {
                scene.world.start(id);
            }
        }
    }
    ensure(
        advised.len() >= 2,
        format!("only these nodes say what to do: {advised:?}"),
    )?;
    switch_all_off(scene);
    // A node that lacks the entry gets it from the others.
    let skipped: Vec<_> = (1..=NODES).filter_map(|id| skip(scene, id)).collect();
    let bad = *skipped.first().expect("the command fails");
    ensure(
        skipped.iter().all(|it| *it == bad),
        format!("the nodes skip {skipped:?}"),
    )?;
    for id in 1..=NODES {
        let second = skip(scene, id);
        ensure(
            second.is_none_or(|it| it > bad),
            format!("{bad} still fails"),
        )?;
    }
    for words in advised.values() {
        let names_it = words.contains(&format!("command {bad} (call kv.incr by "));
        ensure(
            names_it && !words.contains(POISON),
            format!("{bad} fails, and a node says: {words}"),
        )?;
    }

    scene.world.last_words = None;
    (1..=NODES).for_each(|id| scene.world.start(id));
    let answered = |_: &mut World| !answers.lock().unwrap().is_empty();
    ensure(
        scene.world.run_until(60_000, answered)?,
        "the writes get no answers",
    )?;
    // The skip must also hold when the log is replayed.
    for id in 1..=NODES {
        scene.world.crash(id, Death::Power, 500);
    }
    ensure(
        scene.world.run_until(60_000, World::all_well)?,
        "the nodes do not return",
    )?;
    let answers = std::mem::take(&mut *answers.lock().unwrap());
    for (number, answer) in answers.into_iter().enumerate() {
        let value = scene.call("kv.get", &[&key(number)]);
        let (holds, what) = if BAD_WRITES.contains(&number) {
            let is_rejected = answer
                .as_ref()
                .is_err_and(|error| error.to_string().contains("skipped"));
            (is_rejected && value == Reply::Nil, "was skipped")
        } else {
            (
                answer.is_ok() && value == Reply::Bytes(b"1".to_vec()),
                "was not skipped",
            )
        };
        ensure(
            holds,
            format!("write {number} {what}, and has the answer {answer:?} and the value {value:?}"),
        )?;
    }
    // The usual checks compare the digests of the next checkpoints.
    scene.world.run_until(9_000, |_| false).map(drop)
}

fn key(number: usize) -> String {
    if BAD_WRITES.contains(&number) {
        format!("{POISON}-{number}")
    } else {
        format!("good-{number}")
    }
}

/// The node that has applied the command stops, instead of serving another state.
pub(super) fn skip_on_two(scene: &mut Scene) -> Result<(), Violation> {
    let ended = skip_applied(scene, &[1, 2], &[1, 2])?;
    ensure(
        ended.contains_key(&3),
        "node 3 keeps serving with the skipped write",
    )?;
    ensure(
        ended.len() == 1 && ended[&3].contains("--recover"),
        format!("{ended:?}"),
    )?;
    ensure(
        scene.call("kv.get", &[POISON]) == Reply::Nil,
        "the skipped write has taken effect",
    )
}

/// The majority keeps the write, even if it meets the mistaken node first.
pub(super) fn skip_on_one(scene: &mut Scene) -> Result<(), Violation> {
    let ended = skip_applied(scene, &[1], &[1, 2])?;
    ensure(
        ended.keys().all(|id| *id == 1),
        format!("the others stop: {ended:?}"),
    )?;
    let value = scene.call("kv.get", &[POISON]);
    ensure(
        value == Reply::Bytes(b"1".to_vec()),
        format!("the acknowledged write has left {value:?}"),
    )
}

/// Lets all nodes apply a write, and skips it on some, where it panics only meanwhile. Starts the nodes `first`, and later the
/// rest. Returns the last words of those that stop.
fn skip_applied(
    scene: &mut Scene,
    skipping: &[u64],
    first: &[u64],
) -> Result<BTreeMap<u64, String>, Violation> {
    scene.call("kv.incr", &[POISON]);
    scene.pass(200);
    switch_all_off(scene);
    hostd_planted::arm_panic(POISON);
    for id in skipping {
        skip(scene, *id).expect("no checkpoint has the write yet");
    }
    hostd_planted::arm_panic("a word that no call has");
    // Each node replays its own version of the entry.
    scene.world.invariants.end("agreement");
    scene.world.invariants.end("cluster clock");
    scene.world.last_words = Some(BTreeMap::new());
    for id in first {
        scene.world.start(*id);
    }
    scene.world.run_until(3_000, |_| false)?;
    let rest = (1..=NODES).filter(|id| !first.contains(id));
    rest.for_each(|id| scene.world.start(id));
    let has_ended = |world: &mut World| world.last_words.as_ref().is_some_and(|it| !it.is_empty());
    match scene.world.run_until(10_000, has_ended) {
        // It finds the difference too, but only at a checkpoint.
        Err(violation) => Err(Violation::new(
            "recover-entry",
            format!("a node keeps serving: {violation}"),
        )),
        Ok(_) => Ok(scene.world.last_words.take().unwrap()),
    }
}

fn switch_all_off(scene: &mut Scene) {
    for id in 1..=NODES {
        scene.world.switch_off(id, Death::Process);
    }
}

/// Skips the command that fails on a stopped node, if one does, and returns its revision.
fn skip(scene: &mut Scene, id: u64) -> Option<Revision> {
    let world = &mut scene.world;
    let root = tempfile::tempdir().unwrap();
    let (directory, into) = (root.path().join("old"), root.path().join("new"));
    let disk = &world.nodes[&id].disk;
    disk.save(&directory).unwrap();
    std::fs::create_dir(&into).unwrap();
    let node = StoppedNode {
        directory: &directory,
        id,
        engine: Arc::clone(&world.fixtures.engine),
    };
    let diagnosis = node.diagnose().unwrap();
    let revision = diagnosis.bad.as_ref()?.place.revision;
    node.skip(&diagnosis, &into).unwrap();
    disk.load(&into).unwrap();
    world.invariants.rewritten(revision.index);
    world.counters.add("commands skipped", 1);
    Some(revision)
}
