//! Databases of kv: clients count in two databases while they exchange these two and empty a third one. No increment is
//! lost or counted twice, so the sum of both counters is right at the end.

use std::sync::{Arc, Mutex};

use hostd_client::Reply;

use super::{Boxed, CallResult, User, Workload, lock, registers};
use crate::world::World;

/// The same name in every database, and in no other workload.
const KEY: &str = "in-databases";

#[derive(Default)]
pub(super) struct Databases(Mutex<Counted>);

#[derive(Default)]
struct Counted {
    confirmed: i64,
    unknown: i64,
    /// The counters of the databases 0 to 2 at the end.
    last: Vec<i64>,
}

impl Workload for Databases {
    fn name(&self) -> &'static str {
        "databases"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let (command, arguments): (_, &[&str]) = match user.chance.below(10) {
                0 | 1 => ("kv.swapdb", &["1", "2"]),
                2 => ("kv@3.flushdb", &[]),
                3 => ("kv@1.copy", &[KEY, KEY, "DB", "3"]),
                4..=6 => ("kv@1.incr", &[KEY]),
                _ => ("kv@2.incr", &[KEY]),
            };
            let answer = user.call(command, arguments, None).await;
            match (arguments == [KEY], answer) {
                (true, CallResult::Reply(_)) => lock(&self.0).confirmed += 1,
                (true, CallResult::Unknown) => lock(&self.0).unknown += 1,
                (false, CallResult::Reply(_)) => user.counters.add("databases changed", 1),
                _ => {}
            }
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            // One call, because an exchange of unknown outcome may still take effect.
            let script = "local all = {} for n = 0, 2 do redis.call('select', n) \
                          all[n + 1] = redis.call('get', KEYS[1]) or '0' end return all";
            // The cluster may still follow rules without databases.
            if lock(&self.0).confirmed == 0 {
                return;
            }
            let Reply::Array(all) = user.insist("kv.eval", &[script, "1", KEY]).await else {
                return;
            };
            let numbers = all
                .iter()
                .filter_map(|one| registers::text(one)?.parse().ok());
            lock(&self.0).last = numbers.collect();
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        let Counted {
            confirmed,
            unknown,
            last,
        } = &*lock(&self.0);
        match last.as_slice() {
            [] if *confirmed == 0 => Ok(()),
            [0, one, other] if (*confirmed..=confirmed + unknown).contains(&(one + other)) => {
                Ok(())
            }
            _ => Err(format!(
                "{confirmed} increments in the databases 1 and 2 were confirmed and {unknown} unknown, but the counters \
                 from database 0 on are {last:?}"
            )),
        }
    }
}
