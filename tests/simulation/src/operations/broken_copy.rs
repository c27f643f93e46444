//! A node joins a cluster whose state is larger than the kept log. Its links are slow and break, and checkpoints go on.
//! Once, the majority answers late.

use super::{checkpoint, join::Join};
use crate::chance::Chance;
use crate::faults::Fault;
use crate::faults::partition::{cut_for, host};
use crate::faults::pause::pause;
use crate::world::World;

/// Size of a value that is added to the state: eight times the longest log that a plan keeps behind a checkpoint.
const BALLAST_BYTES: usize = 512 << 10;
/// How long the links are slow.
const SLOW_MS: u64 = 10_000;
/// The pause between two requests for a checkpoint.
const CHECKPOINT_MS: usize = 1_000;
/// A silence of the followers that ends the lease, but for which the leader does not step down.
const LATE_MS: u64 = 620;

/// Text that hardly compresses, so that its copy takes time.
pub(crate) fn ballast() -> String {
    let mut state = 1_u32;
    let letter = || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        char::from(b'!' + state.to_be_bytes()[0] % 94)
    };
    std::iter::repeat_with(letter).take(BALLAST_BYTES).collect()
}

pub(crate) struct BrokenCopy;

impl Fault for BrokenCopy {
    fn name(&self) -> &'static str {
        "broken-copy"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let members: Vec<u64> = world.nodes.keys().copied().collect();
        Join.begin(world, chance, for_ms);
        let Some(&joiner) = world.nodes.keys().find(|id| !members.contains(id)) else {
            return;
        };
        world.operator.act(world, "a larger state", |client| {
            Box::pin(async move {
                let value = ballast();
                client.call("kv.set", &["ballast", &value]).await.map(drop)
            })
        });
        let others: Vec<_> = members.iter().copied().map(host).collect();
        for (at_ms, speed) in [(0, chance.within(200..=500)), (SLOW_MS, 0)] {
            for &other in &others {
                world.later(at_ms, move |world| {
                    world
                        .net
                        .change(other, host(joiner), |link| link.bytes_each_ms = speed);
                });
            }
        }
        // Long enough to end the connection.
        let cut_ms = chance.within(1_500..=3_000);
        let cut_at_ms = chance.within(500..=2_500);
        world.later(cut_at_ms, move |world| {
            cut_for(world, vec![host(joiner)], others, cut_ms);
        });
        world.later(cut_at_ms + CHECKPOINT_MS as u64, move |world| {
            let leader = world.invariants.leader.map(|it| it.0);
            for follower in members.into_iter().filter(|it| Some(*it) != leader) {
                pause(world, follower, LATE_MS);
            }
        });
        for at_ms in (0..SLOW_MS).step_by(CHECKPOINT_MS) {
            world.later(at_ms, |world| {
                if let Some((leader, _)) = world.invariants.leader {
                    checkpoint::ask(world, leader);
                }
            });
        }
    }
}
