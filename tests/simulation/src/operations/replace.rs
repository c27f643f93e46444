//! Replaces a node with a damaged disk, as docs/reference/cluster.md says: the node is removed, and a new one joins under a new
//! number.

use hostd_client::MemberChange;

use crate::world::World;

/// Pause between two attempts.
const AGAIN_MS: u64 = 1_000;

/// Replaces a node. Repeats this until it succeeds.
pub(crate) fn replace(world: &mut World, id: u64) {
    world.counters.add("nodes replaced", 1);
    let operator = world.operator.clone();
    operator.change(world, MemberChange::Remove(id), move |world, answer| {
        if answer.is_ok() {
            world.discard(id);
            world.add_joiner();
        } else {
            world.later(AGAIN_MS, move |world| replace(world, id));
        }
    });
}
