//! Deadlines, when clocks are set or all computers are off.

use hostd_client::Reply;

use super::{NODES, Scene, scene};
use crate::node::Death;

const HOUR_MS: i64 = 3_600_000;
/// The time between setting a key and its deadline.
const LIFE_MS: u64 = 30_000;
/// The precision with which the test sees a key expire. It depends on the pause between two reads and the time of a read.
const EXACT_MS: u64 = 500;

impl Scene {
    /// Sets the leader's clock.
    fn set_clock(&self, by_ms: i64) {
        self.world.nodes[&self.leader()].clock.shift_ms(by_ms);
    }

    /// Sets a key that expires after [`LIFE_MS`], and returns the time.
    fn expiring(&mut self) -> u64 {
        let life = LIFE_MS.to_string();
        self.call("kv.set", &["expiring", "here", "PX", &life]);
        self.world.now_ms()
    }

    /// Waits until the key has expired, and returns the time since `set`.
    fn lifetime_ms(&mut self, set: u64) -> u64 {
        // Each read costs a new client. If the key expires before the first one, its lifetime is still too short.
        let first_read = set + LIFE_MS - 4 * EXACT_MS;
        self.pass(first_read.saturating_sub(self.world.now_ms()));
        while self.call("kv.get", &["expiring"]) != Reply::Nil {
            self.pass(EXACT_MS / 5);
            assert!(
                self.world.now_ms() < set + 3 * LIFE_MS,
                "the key never expires"
            );
        }
        self.world.now_ms() - set
    }

    /// Cuts the power of all computers, and restores it after a while.
    fn switch_all_off(&mut self, for_ms: u64) {
        for id in 1..=NODES {
            self.world.crash(id, Death::Power, for_ms);
        }
        self.pass(for_ms);
        let back = self.world.run_until(60_000, |world| world.all_ready());
        assert!(back.unwrap(), "the cluster does not become healthy again");
    }
}

#[test]
fn a_key_expires_on_time_although_the_leaders_clock_is_set() {
    scene(7, |scene| {
        for by_ms in [0, HOUR_MS, -HOUR_MS] {
            let set = scene.expiring();
            scene.set_clock(by_ms);
            let lived = scene.lifetime_ms(set);
            assert!(lived.abs_diff(LIFE_MS) <= EXACT_MS, "{by_ms}: {lived} ms");
        }
    });
}

#[test]
fn a_key_expires_while_all_computers_are_off_although_one_clock_is_wrong() {
    scene(8, |scene| {
        let set = scene.expiring();
        scene.set_clock(HOUR_MS);
        scene.switch_all_off(LIFE_MS / 2);
        assert_ne!(scene.call("kv.get", &["expiring"]), Reply::Nil, "too early");
        let lived = scene.lifetime_ms(set);
        assert!(lived.abs_diff(LIFE_MS) <= EXACT_MS, "{lived} ms");
        let set = scene.expiring();
        scene.switch_all_off(LIFE_MS);
        assert_eq!(scene.call("kv.get", &["expiring"]), Reply::Nil, "{set}");
    });
}
