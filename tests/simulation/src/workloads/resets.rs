//! Commands that leave traces in the memory of a plugin and of its callee, grow it, and trap. No later call may see that.
//!
//! Nodes with an even number make a new instance for each call. A reply or fuel that differs there changes their digests.

use std::sync::{Arc, Mutex};

use hostd_client::Reply;

use super::{Boxed, CallResult, User, Workload, lock};
use crate::world::World;

/// Steps of the fixture `caller`, and how often they are drawn.
const STEPS: [(&str, usize); 9] = [
    ("scribble 3 2 5", 6),
    ("scribble 0 200 1", 1),
    ("leak 100", 2),
    ("leak 3000", 1),
    ("checksum", 1),
    ("reject", 1),
    ("panic", 1),
    (
        "try relay-a.run [ count leak 3000 ] try relay-a.run [ count leak 1 ]",
        1,
    ),
    (
        "try relay-a.run [ count panic ] try relay-a.run [ count scribble 0 9 2 ]",
        1,
    ),
];

/// The first reply that shows an earlier call.
#[derive(Default)]
pub(super) struct Resets(Mutex<Option<String>>);

impl Workload for Resets {
    fn name(&self) -> &'static str {
        "resets"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let steps = STEPS.map(|(step, times)| vec![step; times]).concat();
            let step = *user.chance.pick(&steps).expect("there are steps");
            let is_read = !step.contains(".run") && user.chance.percent(25);
            let command = if is_read {
                "relay-x.look"
            } else {
                "relay-x.run"
            };
            let words: Vec<&str> = ["count"].into_iter().chain(step.split(' ')).collect();
            if let CallResult::Reply(Reply::Array(items)) = user.call(command, &words, None).await {
                user.counters.add("calls that left traces in memory", 1);
                if items[0] != Reply::Integer(1) {
                    lock(&self.0).get_or_insert(format!("{command} {step} got {items:?}"));
                }
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        let seen = lock(&self.0).take();
        seen.map_or(Ok(()), |it| Err(format!("a call saw an earlier one: {it}")))
    }
}
