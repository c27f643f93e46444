//! A timer fires on time, however long checkpoints take and however much others write meanwhile. The check needs a cluster
//! that keeps its leader, and commits quickly.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::Reply;

use super::{Boxed, CallResult, User, Workload, lock};
use crate::world::{CLIENTS, World};

/// The first client sets timers, and the others fill checkpoints.
pub(super) const NUMBERS: RangeInclusive<u64> = CLIENTS + 62..=CLIENTS + 64;

const DELAY_MS: u64 = 300;
const LATE_MS: u64 = 400;
const VALUE_BYTES: usize = 3_000;

#[derive(Default)]
pub(super) struct Timers {
    late: Mutex<Vec<String>>,
}

impl Timers {
    async fn check_timer(&self, user: &User, id: String) {
        let delay = DELAY_MS.to_string();
        let CallResult::Reply(_) = user.call("hostile.timer", &[&id, &delay], None).await else {
            return;
        };
        tokio::time::sleep(Duration::from_millis(DELAY_MS + LATE_MS)).await;
        match user.call("hostile.due", &[&id], None).await {
            CallResult::Reply(Reply::Nil) => user.counters.add("timers on time", 1),
            CallResult::Reply(_) => lock(&self.late).push(id),
            _ => {}
        }
    }
}

impl Workload for Timers {
    fn name(&self) -> &'static str {
        "timers"
    }

    fn step(self: Arc<Self>, user: User) -> Boxed<User> {
        Box::pin(async move {
            let id = format!("timers-{}-{}", user.number, user.done);
            if user.number == *NUMBERS.start() {
                self.check_timer(&user, id).await;
            } else {
                let value = "x".repeat(VALUE_BYTES);
                user.call("kv.set", &[&id, &value], None).await;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        match lock(&self.late).first() {
            Some(id) => Err(format!("the timer {id} was more than {LATE_MS} ms late")),
            None => Ok(()),
        }
    }
}
