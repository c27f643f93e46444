//! Disks whose syncs take seconds.

use std::sync::{Arc, Mutex};

use hostd_client::{Watch, WatchItem};

use super::{CALLERS, NODES, Scene, quiet, scene};
use crate::net::node_address;
use crate::node::Death;

/// The longest time of a sync. It is far longer than a call.
const SLOW_MS: u64 = 3_000;
/// The longest time of a sync. It is longer than the time between two checkpoints.
const STUCK_MS: u64 = 30_000;

impl Scene {
    fn slow_disk(&self, id: u64, longest_ms: u64) {
        let disk = &self.world.nodes[&id].disk;
        disk.change_faults(|faults| faults.sync_ms_max = longest_ms);
    }
}

#[test]
fn no_client_waits_for_a_followers_slow_disk() {
    scene(1, |scene| {
        let leader = scene.leader();
        let well = scene.pass(10_000);
        scene.slow_disk(scene.follower(), SLOW_MS);
        let slow = scene.pass(20_000);
        let (usual_ms, slowest_ms) = (scene.slowest_ms(&well), scene.slowest_ms(&slow));
        assert!(
            slowest_ms <= 2 * usual_ms,
            "{slowest_ms} ms instead of {usual_ms} ms"
        );
        assert_eq!(scene.leader(), leader);
    });
}

#[test]
fn a_leader_with_a_slow_disk_hands_over_and_no_client_waits_for_it() {
    for longest_ms in [SLOW_MS, STUCK_MS] {
        scene(2, move |scene| {
            let leader = scene.leader();
            let well = scene.pass(10_000);
            scene.slow_disk(leader, longest_ms);
            let handing_over = scene.pass(20_000);
            assert_ne!(scene.leader(), leader);
            // Calls wait until there is a new leader, but not for a sync.
            let slowest_ms = scene.slowest_ms(&handing_over);
            assert!(slowest_ms <= SLOW_MS / 3, "{slowest_ms} ms");
            let slow = scene.pass(20_000);
            let (usual_ms, slowest_ms) = (scene.slowest_ms(&well), scene.slowest_ms(&slow));
            assert!(
                slowest_ms <= 2 * usual_ms,
                "{slowest_ms} ms instead of {usual_ms} ms"
            );
            assert_ne!(scene.leader(), leader);
        });
    }
}

#[test]
fn a_leader_whose_disk_hangs_says_so_and_does_not_count_as_a_second_leader() {
    scene(2, |scene| {
        let hung = scene.leader();
        scene.slow_disk(hung, 1_000 * STUCK_MS);
        scene.pass(20_000);
        let status = scene.ask(async |client| client.cluster_status().await.unwrap());
        let rows = status.members.iter().map(|it| &it.node);
        let leaders = rows.filter(|row| row.leader).map(|row| row.id);
        assert_eq!(leaders.collect::<Vec<_>>(), [scene.leader()]);
        assert_ne!(scene.leader(), hung);
        let degraded = status.members[hung as usize - 1].degraded();
        assert_eq!(degraded, Some("disk_hung"), "{status:?}");
    });
}

#[test]
fn a_watcher_gets_changes_although_its_followers_disk_hangs() {
    scene(4, |scene| {
        let follower = scene.follower();
        let address = node_address(follower).to_string();
        let dialing = scene.world.dialing().clone();
        let changes = Arc::new(Mutex::new(0));
        let counted = Arc::clone(&changes);
        scene.world.clients.spawn(async move {
            let client = dialing.connect(CALLERS + 2).await;
            // Watches go to the nodes in turn.
            let mut watcher = loop {
                let mut watcher = client.watch(Watch::keys("key-").of("kv"));
                watcher.next().await.unwrap();
                if watcher.node() == Some(address.as_str()) {
                    break watcher;
                }
            };
            loop {
                match watcher.next().await {
                    Ok(WatchItem::Changed(_)) => *counted.lock().unwrap() += 1,
                    Ok(_) => {}
                    // The other nodes may not keep all changes that it has missed meanwhile.
                    Err(error) => {
                        assert_eq!(error.code(), "compacted");
                        watcher = client.watch(Watch::keys("key-").of("kv"));
                    }
                }
            }
        });
        scene.pass(1_000);
        assert!(*changes.lock().unwrap() > 0);
        scene.slow_disk(follower, 1_000 * STUCK_MS);
        // The node applies what others have on disk until it needs a snapshot. Then it turns watchers away.
        scene.pass(20_000);
        let before = *changes.lock().unwrap();
        scene.pass(2_000);
        assert!(*changes.lock().unwrap() > before);
    });
}

#[test]
fn slow_checkpoints_of_the_leader_or_a_majority_throttle_writes_and_none_waits_a_second() {
    const VALUE_BYTES: usize = 10_000;
    for at_leader in [true, false] {
        scene(5, move |scene| {
            for id in (1..=NODES).filter(|id| (*id == scene.leader()) == at_leader) {
                let disk = &scene.world.nodes[&id].disk;
                disk.change_faults(|faults| faults.checkpoint_ms = 5_000);
            }
            let (time, begun_ms) = (scene.world.time.clone(), scene.world.now_ms());
            let written = scene.ask(async move |client| {
                let mut written = 0;
                while time.now_ms() < begun_ms + 4_500 {
                    let pair = [format!("bulk-{written}"), "x".repeat(VALUE_BYTES)];
                    client.call("kv.set", &pair).await.unwrap();
                    written += VALUE_BYTES as u64;
                }
                written
            });
            // One checkpoint is being written, and about two more are in memory.
            let bytes = quiet(5).checkpoint.bytes;
            assert!((2 * bytes..4 * bytes).contains(&written), "{written} bytes");
            let end_ms = scene.pass(2_000).end;
            let slowest_ms = scene.slowest_ms(&(begun_ms..end_ms));
            assert!(slowest_ms < 1_000, "{slowest_ms} ms");
        });
    }
}

/// Shows that the other tests of this file could detect a wait for a slow disk.
#[test]
fn clients_wait_for_a_slow_disk_that_the_majority_needs() {
    scene(3, |scene| {
        scene.slow_disk(scene.leader(), SLOW_MS);
        let follower = scene.follower();
        scene.world.switch_off(follower, Death::Process);
        scene.pass(2_000);
        let slow = scene.pass(30_000);
        let slowest_ms = scene.slowest_ms(&slow);
        assert!(slowest_ms >= SLOW_MS / 2, "{slowest_ms} ms");
    });
}
