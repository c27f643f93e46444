//! Decides which reads of a snapshot get a line. One download has thousands of them.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hostd_gateway::Caller;
use tokio::time::Instant;

/// Time between two lines for one download.
const INTERVAL: Duration = Duration::from_mins(1);
/// A download that is pushed out gets its next line early.
const DOWNLOADS_MAX: usize = 64;

/// The client's identity and address, and the snapshot's id.
type Download = (Arc<str>, IpAddr, String);

/// The downloads that got a line in the last interval, oldest first.
#[derive(Debug, Default)]
pub(super) struct Downloads(VecDeque<(Download, Instant)>);

impl Downloads {
    /// Whether a successful read gets a line.
    pub(super) fn is_due(&mut self, caller: &Caller, snapshot: String, now: Instant) -> bool {
        let download = (Arc::clone(&caller.identity), caller.from.ip(), snapshot);
        self.0.retain(|(_, noted)| now < *noted + INTERVAL);
        if self.0.iter().any(|(known, _)| *known == download) {
            return false;
        }
        if self.0.len() == DOWNLOADS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((download, now));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reader_of_each_snapshot_gets_one_line_a_minute() {
        let (mut downloads, now) = (Downloads::default(), Instant::now());
        let mut is_due = |identity: &str, snapshot: &str, at: Instant| {
            let caller = Caller::new(identity.into(), ([127, 0, 0, 1], 1).into());
            downloads.is_due(&caller, snapshot.into(), at)
        };
        assert!(is_due("admin", "a", now));
        assert!(is_due("admin", "b", now));
        assert!(is_due("backup", "a", now));
        assert!(!is_due("admin", "a", now + INTERVAL / 2));
        assert!(is_due("admin", "a", now + INTERVAL));
    }
}
