//! The network loses, delays, reorders and duplicates datagrams, or is slow.

use super::{Fault, somebody};
use crate::chance::Chance;
use crate::net::{Link, Uplink, node_address};
use crate::world::World;

/// Changes all links for a while.
fn usual_for(world: &mut World, link: Link, for_ms: u64) {
    world
        .trace
        .say(&format!("network for {for_ms} ms: {link:?}"));
    world.net.set_usual(link);
    world.later(for_ms, |world| world.net.set_usual(Link::default()));
}

/// Loses some datagrams.
pub(crate) struct Loss;

impl Fault for Loss {
    fn name(&self) -> &'static str {
        "loss"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let link = Link {
            loss_ppm: chance.within(5_000..=200_000) as u32,
            ..Link::default()
        };
        usual_for(world, link, for_ms);
    }
}

/// Delays all datagrams.
pub(crate) struct Delay;

impl Fault for Delay {
    fn name(&self) -> &'static str {
        "delay"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let delay = chance.within(5..=150);
        let link = Link {
            delay_min_ms: delay,
            delay_max_ms: delay + 2,
            ..Link::default()
        };
        usual_for(world, link, for_ms);
    }
}

/// Lets datagrams arrive in another order.
pub(crate) struct Reorder;

impl Fault for Reorder {
    fn name(&self) -> &'static str {
        "reorder"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let link = Link {
            delay_min_ms: 1,
            delay_max_ms: chance.within(5..=100),
            ..Link::default()
        };
        usual_for(world, link, for_ms);
    }
}

/// Delivers some datagrams twice.
pub(crate) struct Duplicate;

impl Fault for Duplicate {
    fn name(&self) -> &'static str {
        "duplicate"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let link = Link {
            delay_max_ms: chance.within(1..=50),
            duplicate_ppm: chance.within(10_000..=500_000) as u32,
            ..Link::default()
        };
        usual_for(world, link, for_ms);
    }
}

/// Makes one node's links bad, each in one direction.
pub(crate) struct Lossy;

impl Fault for Lossy {
    fn name(&self) -> &'static str {
        "lossy-node"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let Some(id) = somebody(world, chance, chance.clone().percent(50)) else {
            return;
        };
        let others: Vec<u64> = world
            .nodes
            .keys()
            .copied()
            .filter(|other| *other != id)
            .collect();
        for other in others {
            let (one, other) = (node_address(id).ip(), node_address(other).ip());
            let (from, to) = if chance.percent(50) {
                (one, other)
            } else {
                (other, one)
            };
            let (loss, delay) = (chance.within(0..=600_000) as u32, chance.within(1..=80));
            world.net.change(from, to, |link| {
                link.loss_ppm = loss;
                link.delay_max_ms = delay;
            });
            world.later(for_ms, move |world| {
                world.net.change(from, to, |link| {
                    link.loss_ppm = 0;
                    link.delay_max_ms = link.delay_min_ms;
                });
            });
        }
    }
}

/// Limits what each node can send, to all others together.
pub(crate) fn limit_uplinks(world: &mut World, uplink: Option<Uplink>) {
    world.trace.say(&format!("uplinks: {uplink:?}"));
    for id in world.nodes.keys() {
        world.net.set_uplink(node_address(*id).ip(), uplink);
    }
}

/// Sets the round trip between any two nodes. Clients stay near all of them.
pub(crate) fn set_round_trip(world: &mut World, round_trip_ms: u64) {
    world.trace.say(&format!("round trips: {round_trip_ms} ms"));
    let hosts = || world.nodes.keys().map(|id| node_address(*id).ip());
    for (from, to) in hosts().flat_map(|from| hosts().map(move |to| (from, to))) {
        world.net.change(from, to, |link| {
            link.delay_min_ms = round_trip_ms / 2;
            link.delay_max_ms = round_trip_ms / 2;
        });
    }
}

/// Gives each node a line of 4 to 20 Mbit/s, with a short or a long queue.
pub(crate) struct SlowLinks;

impl Fault for SlowLinks {
    fn name(&self) -> &'static str {
        "slow-links"
    }

    fn is_harmless(&self) -> bool {
        true
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        let uplink = Uplink::new(chance.within(4_000..=20_000), chance.within(20..=1_000));
        limit_uplinks(world, Some(uplink));
        world.later(2 * for_ms, |world| limit_uplinks(world, None));
    }
}

/// Puts the nodes into distant regions.
pub(crate) struct FarRegions;

impl Fault for FarRegions {
    fn name(&self) -> &'static str {
        "far-regions"
    }

    fn is_harmless(&self) -> bool {
        true
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        set_round_trip(world, chance.within(60..=300));
        world.later(2 * for_ms, |world| set_round_trip(world, 2));
    }
}
