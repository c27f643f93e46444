//! Scripts of `kv` that stay within the limits that it declares, but not within the defaults. A node that judges one of them
//! differently gets another state, which the checks of the replicas find.

use std::sync::Arc;

use super::{Boxed, CallResult, User, Workload};
use crate::world::World;

/// It publishes more than the default of `event_bytes_max`.
const SCRIPT: &str = "redis.call('publish', 'large', string.rep(string.rep('x', 1100), 1000)) \
                      return redis.call('incr', KEYS[1])";

/// The percentage of steps with a script, which takes long to simulate.
const SCRIPT_PERCENT: u32 = 20;

pub(super) struct DeclaredLimits;

impl Workload for DeclaredLimits {
    fn name(&self) -> &'static str {
        "declared limits"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.chance.percent(SCRIPT_PERCENT) {
                // Below cluster version 12, all nodes reject it.
                let answer = user.call("kv.eval", &[SCRIPT, "1", "large"], None).await;
                if let CallResult::Reply(_) = answer {
                    user.counters.add("scripts beyond the default limits", 1);
                }
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        Ok(())
    }
}
