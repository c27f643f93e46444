//! Disconnects clients that make no progress. It sleeps while no client is waited for.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Load;

/// Between two looks at all waits.
const LOOK: Duration = Duration::from_secs(1);

/// From a refusal to the next look. Others may be refused at the same time, and one look is enough for all.
const SOON: Duration = Duration::from_millis(50);

/// Runs as long as `load` exists. A client may be too slow for `time_limit`.
pub(crate) async fn reap_slow_clients(load: Weak<Load>, time_limit: Duration) {
    let look = LOOK.min(time_limit / 8);
    let Some(backlogs) = load.upgrade().map(|load| Arc::clone(&load.backlogs)) else {
        return;
    };
    while load.strong_count() > 0 {
        if backlogs.is_empty() {
            backlogs.changed.notified().await;
        }
        sleep(SOON.min(look)).await;
        backlogs.look(Instant::now(), time_limit);
        let _ = timeout(look, backlogs.changed.notified()).await;
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.backlogs.changed.notify_one();
    }
}
