//! A node returns under writes, with at most one copy of the state.

use super::{Scene, scene};
use crate::faults::network::limit_uplinks;
use crate::net::Uplink;
use crate::node::Death;

impl Scene {
    fn counted(&self, what: &str) -> u64 {
        self.world.counters.all().get(what).copied().unwrap_or(0)
    }

    /// Writes more than the log keeps behind a checkpoint to each key.
    fn write_large(&mut self, keys: &[&str]) {
        for key in keys {
            self.call("kv.set", &[key, &"x".repeat(300 << 10)]);
        }
        self.pass(1_000);
    }

    fn catch_up(&mut self, id: u64) {
        let last = self.world.invariants.last_log(self.leader());
        self.world.start(id);
        let done = self
            .world
            .run_until(60_000, |world| world.invariants.last_log(id) > last);
        assert!(done.unwrap());
    }
}

#[test]
fn an_absent_node_gets_the_log_also_from_a_restarted_leader() {
    scene(71, |scene| {
        let (leader, away) = (scene.leader(), scene.follower());
        scene.write_large(&["one", "two"]);
        let installed = scene.counted("snapshots installed");
        scene.world.switch_off(away, Death::Power);
        scene.write_large(&["one", "three"]);
        scene.world.crash(leader, Death::Process, 1_000);
        scene.write_large(&["four"]);
        let last = scene.world.invariants.last_log(away);
        for id in scene.world.nodes.keys() {
            assert!(scene.world.invariants.purged(*id) <= last, "node {id}");
        }
        scene.catch_up(away);
        assert_eq!(scene.counted("snapshots installed"), installed);
    });
}

#[test]
fn a_copy_resumes_after_its_receiver_was_killed() {
    scene(72, |scene| {
        let away = scene.follower();
        scene.world.switch_off(away, Death::Process);
        scene.write_large(&["one"; 5]);
        let begun = scene.counted("snapshots begun");
        limit_uplinks(&mut scene.world, Some(Uplink::new(4_000, 50)));
        scene.world.start(away);
        let has_begun = scene.world.run_until(10_000, |world| {
            world.counters.all().get("snapshots begun").copied() > Some(begun)
        });
        assert!(has_begun.unwrap());
        scene.pass(300);
        scene.world.switch_off(away, Death::Process);
        limit_uplinks(&mut scene.world, None);
        scene.write_large(&["one"; 5]);
        scene.catch_up(away);
        assert_eq!(scene.counted("snapshots begun"), begun + 1);
        assert_eq!(scene.counted("snapshots resumed"), 1);
    });
}
