//! Runs `hostd recover-cluster` on copies of two nodes' disks. Each copy becomes a new cluster, while the old one
//! continues.

use std::path::Path;
use std::sync::Arc;

use hostd_backup::{Restoration, Survivor, begin_from_survivor};
use hostd_machine::{Machine, check_snapshot};
use hostd_replica::{STATE_FILE, open_database};

use crate::chance::Chance;
use crate::faults::Fault;
use crate::workloads::check_is_paused;
use crate::world::{Violation, World};

/// Each new cluster must have all data of the node's disk. If both nodes have the same log, the new clusters must have
/// the same state, even if their last checkpoints differ.
pub(crate) struct Survive;

impl Fault for Survive {
    fn name(&self) -> &'static str {
        "recover-cluster"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, _for_ms: u64) {
        // Only some of these events do anything, because it takes long to compile all plugins again.
        if chance.percent(60) || world.invariants.unsettled().is_some() {
            return;
        }
        let well = world
            .nodes
            .values()
            .filter(|node| node.is_ready() && world.is_sound(node.id) && !node.disk.has_flipped());
        let mut ids: Vec<u64> = well.map(|node| node.id).collect();
        let mut states = Vec::new();
        for _ in 0..ids.len().min(2) {
            let id = ids.remove(chance.below(ids.len() as u64) as usize);
            world
                .trace
                .say(&format!("a new cluster is made from node {id}"));
            match begin_anew(world, id, chance) {
                Ok(state) => states.push(state),
                Err(text) => {
                    let text = format!("of node {id}: {text}");
                    return world.fail(Violation::new("recover-cluster", text));
                }
            }
        }
        if let [(one, contents), (other, others)] = &states[..]
            && one == other
            && contents != others
        {
            let text = format!("two survivors with the same log up to {one:?} differ");
            world.fail(Violation::new("recover-cluster", text));
        }
    }
}

/// Returns the node's last entry, and a digest of the new cluster's state.
fn begin_anew(
    world: &mut World,
    id: u64,
    chance: &mut Chance,
) -> Result<((u64, u64), [u8; 32]), String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let mut number = [0; 8];
    chance.fill(&mut number);
    let number = u64::from_le_bytes(number);
    let restoration = Restoration {
        node: id,
        address: "127.0.0.1:1".into(),
        cluster: format!("{number:016x}"),
        incarnation: number,
    };
    let root = world.fixtures.directory.join(&restoration.cluster);
    let (from, into) = (root.join("from"), root.join("into"));
    std::fs::create_dir_all(&into).map_err(|error| text(&error))?;
    world.nodes[&id]
        .disk
        .save(&from)
        .map_err(|error| text(&error))?;
    let engine = &world.fixtures.engine;
    let survivor =
        Survivor::examine(&from, id, Arc::clone(engine)).map_err(|error| text(&error))?;
    begin_from_survivor(&from, &into, Arc::clone(engine), &restoration)
        .map_err(|error| text(&error))?;
    let (position, contents, cluster) = read(world, &into)?;
    if cluster.as_deref() != Some(&*restoration.cluster) {
        return Err("the new cluster still has the identity of the old one".into());
    }
    // A checkpoint follows the last entry.
    let checkpoint = hostd_machine::Position {
        index: survivor.last + 1,
        ..position
    };
    if position != checkpoint.restored_as(&restoration.cluster) {
        return Err(format!(
            "the node had entries up to {}, but the new cluster does not begin with all of them",
            survivor.last
        ));
    }
    std::fs::remove_dir_all(&root).map_err(|error| text(&error))?;
    world.counters.add("clusters begun anew", 1);
    Ok(((position.term, survivor.last), contents))
}

fn read(
    world: &mut World,
    directory: &Path,
) -> Result<(hostd_machine::Position, [u8; 32], Option<String>), String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let state = open_database(&directory.join(STATE_FILE), false, 1 << 20);
    let engine = Arc::clone(&world.fixtures.engine);
    let machine = Machine::open(engine, state.map_err(|error| text(&error))?);
    let machine = machine.map_err(|error| text(&error))?;
    let reader = machine.snapshot().map_err(|error| text(&error))?;
    let reader = reader.ok_or("there is no checkpoint")?;
    let position = reader.position();
    let chunks = reader.map(|chunk| chunk.map_err(std::io::Error::other));
    let sum = check_snapshot(position, chunks).map_err(|error| text(&error))?;
    let cluster = machine.views().latest().cluster().map(str::to_owned);
    check_is_paused(world, &machine)?;
    super::histories::check(world, machine)?;
    Ok((position, sum.contents, cluster))
}
