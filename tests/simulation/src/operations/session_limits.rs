//! Narrows and widens the limits of sessions again and again, while clients write.

use std::time::Duration;

use hostd_client::{CallError, Client, PluginChange};
use tokio::time::{Instant, sleep};

use crate::chance::Chance;
use crate::faults::Fault;
use crate::world::World;

/// For how long the operator tries to restore a default. Access rules may forbid it for good.
const RESET_WITHIN: Duration = Duration::from_secs(30);

/// The limits, each with its least and its greatest narrow value.
const LIMITS: [(&str, u64, u64); 3] = [
    ("session_window", 1, 3),
    ("sessions_max", 1, 8),
    ("session_idle_ns_max", 1_000_000_000, 1_000_000_000),
];

/// One limit changes between a narrow value and its default.
pub(crate) struct SessionLimits;

impl Fault for SessionLimits {
    fn name(&self) -> &'static str {
        "session-limits"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, for_ms: u64) {
        // The window is chosen most often, because it matters only to writes that are under way when it changes.
        let (limit, least, most) = LIMITS[chance.below(4).saturating_sub(1) as usize];
        let mut chance = Chance::new(chance.below(u64::MAX), limit);
        let operator = world.operator.clone();
        operator.act(world, self.name(), move |client| {
            Box::pin(async move {
                let end = Instant::now() + Duration::from_millis(for_ms);
                while Instant::now() < end {
                    // A change that fails may have taken effect all the same.
                    drop(set(&client, limit, Some(chance.within(least..=most))).await);
                    sleep(Duration::from_millis(chance.below(100))).await;
                    while set(&client, limit, None).await.is_err()
                        && Instant::now() < end + RESET_WITHIN
                    {
                        sleep(Duration::from_millis(100)).await;
                    }
                    sleep(Duration::from_millis(chance.below(100))).await;
                }
                Ok(())
            })
        });
    }
}

/// Sets a limit of the cluster; `None` is its default.
pub(crate) async fn set(client: &Client, limit: &str, value: Option<u64>) -> Result<(), CallError> {
    let change = PluginChange::Limit {
        plugin: None,
        values: vec![(limit.into(), value)],
    };
    client.change_plugins(change).await.map(drop)
}
