//! How long this node has been without its leader, and without the cluster's changes.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The moment of the leader's last message.
#[derive(Default)]
pub(crate) struct LeaderContact(Mutex<Option<Instant>>);

impl LeaderContact {
    /// Saves that the leader was heard now.
    pub(crate) fn now(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    /// The time since the last message; `None` if there was none yet.
    pub(crate) fn since(&self) -> Option<Duration> {
        let heard = *self.0.lock();
        heard.map(|heard| heard.elapsed())
    }
}

/// Since when this node has been without the cluster's changes, and the index that it had applied then.
#[derive(Debug, Default)]
pub(crate) struct Outage(Mutex<Option<(Instant, u64)>>);

impl Outage {
    /// Records what the node's state is now, and returns how long the outage has lasted. Each applied entry ends one.
    pub(super) fn measure(&self, is_current: bool, applied: u64, now: Instant) -> Duration {
        let mut outage = self.0.lock();
        let going_on = outage.filter(|(_, before)| *before == applied);
        *outage = (!is_current).then(|| going_on.unwrap_or((now, applied)));
        outage.map_or(Duration::ZERO, |(since, _)| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_lasts_until_the_node_is_current_or_applies_an_entry() {
        let (outage, start) = (Outage::default(), Instant::now());
        let lasted = |second, is_current, applied| {
            let now = start + Duration::from_secs(second);
            outage.measure(is_current, applied, now).as_secs()
        };
        assert_eq!(lasted(0, true, 7), 0);
        // The time before, in which the process may have been paused, does not count.
        assert_eq!(lasted(60, false, 7), 0);
        assert_eq!(lasted(65, false, 7), 5);
        assert_eq!(lasted(90, false, 7), 30);
        assert_eq!(lasted(91, false, 8), 0);
        assert_eq!(lasted(93, false, 8), 2);
        assert_eq!(lasted(94, true, 8), 0);
        assert_eq!(lasted(95, false, 8), 0);
    }
}
