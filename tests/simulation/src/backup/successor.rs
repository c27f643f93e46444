//! A restored cluster that archives to the same store has a timeline of its own, and leaves its parent's objects alone.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use hostd::Formation;
use hostd_protocol::backup::Target;
use hostd_replica::{CheckpointPolicy, Restoration, restore_moment};

use super::moments;
use crate::disk::Disk;
use crate::net::node_address;
use crate::node::{Death, SimNode};
use crate::store::{SimStore, StoreEvent};
use crate::world::World;

const NODE: u64 = 1;
const CLUSTER: &str = "00000000000000000000000000000001";

/// The new cluster's `--backup-keep`, by which all of its parent's objects are too old.
const KEEP_MS: u64 = 1_000;
/// Time limit for it to prune.
const PRUNE_MS: u64 = 60_000;

/// Restores the newest moment, and runs its node until that has pruned. The old nodes must be gone.
pub(super) fn check(world: &World, mut store: SimStore) -> Result<()> {
    let reader = moments::open(&store.objects(), None)?;
    while !store.is_idle() {
        store.tick();
    }
    let restoration = Restoration {
        node: NODE,
        address: node_address(NODE).to_string(),
        cluster: CLUSTER.into(),
        incarnation: 1,
    };
    let (engine, directory) = (
        &world.fixtures.engine,
        world.fixtures.directory.join(CLUSTER),
    );
    std::fs::create_dir_all(&directory)?;
    let restored = restore_moment(reader, Target::Latest, &directory, engine, &restoration)?;
    let disk = Disk::new(world.seed, CLUSTER, 0, world.counters.clone());
    disk.load(&directory)?;
    let (clock, checkpoint) = (world.time.wall_clock(), CheckpointPolicy::default());
    let mut node = SimNode::new(NODE, world.seed, disk, clock, Formation::Found, checkpoint);
    (store.keep, store.backlog_bytes) = (Duration::from_millis(KEEP_MS), None);
    node.store = Some(store.clone());
    world
        .trace
        .say("a cluster that was restored from the archive starts");
    node.start(&world.fixtures, &world.net)?;
    let pruned = run_until_pruned(world, &mut node, &store);
    node.kill(&world.net, Death::Process);
    pruned?;
    let reader = moments::open(&store.objects(), Some(CLUSTER))?;
    let parent = reader.timeline().parent();
    ensure!(
        parent == Some((&restored.parent, restored.until.index - 1)),
        "the restored cluster names {parent:?} as its parent"
    );
    world.counters.add("timelines begun", 1);
    moments::verify(reader, engine)
}

/// The world does not tick, because its checks know only one cluster.
fn run_until_pruned(world: &World, node: &mut SimNode, store: &SimStore) -> Result<()> {
    let mut has_pruned = false;
    for ms in 0..PRUNE_MS {
        world.trace.set_time(world.time.tick(std::iter::empty()));
        if ms.is_multiple_of(KEEP_MS) {
            node.checkpoint(&world.trace, &world.counters);
        }
        if let Some(exit) = node.tick() {
            bail!("the restored node has ended: {exit:?}");
        }
        for (path, event) in store.tick() {
            ensure!(
                path.starts_with(CLUSTER),
                "the restored cluster touches {path}: {event:?}"
            );
            has_pruned |= matches!(event, StoreEvent::Deleted);
        }
        if has_pruned {
            return Ok(());
        }
    }
    bail!("the restored cluster does not prune its archive")
}
