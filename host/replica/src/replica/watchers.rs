//! Ends the watches of a node that gets no changes while other nodes may, and refuses new ones until it gets them again.

use std::time::Duration;

use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Failure, FailureCode};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::handle::Replica;
use crate::raft::apply::quarantined;

/// For how many of the longest election timeouts a node may be without changes. Watches outlast a change of the leader,
/// also if it takes several elections.
const ELECTIONS: u32 = 8;

/// Since when this node has been without the cluster's changes, and the index that it had applied then.
#[derive(Debug, Default)]
pub(crate) struct Outage(Mutex<Option<(Instant, u64)>>);

impl Outage {
    /// Records what the node's state is now, and returns how long the outage has lasted. Each applied entry ends one.
    fn measure(&self, is_current: bool, applied: u64, now: Instant) -> Duration {
        let mut outage = self.0.lock();
        let going_on = outage.filter(|(_, before)| *before == applied);
        *outage = (!is_current).then(|| going_on.unwrap_or((now, applied)));
        outage.map_or(Duration::ZERO, |(since, _)| now - since)
    }
}

/// Ends all watches whenever [`check`] fails, as long as the replica runs. So it also ends those that began just as
/// the check started to fail.
pub(crate) async fn watch(replica: Replica) {
    let mut has_cut = false;
    loop {
        sleep(replica.inner().config.timing.election_max).await;
        let checked = check_state(&replica);
        let is_spared = planted::active(Bug::CutWatchesOnce) && has_cut;
        has_cut = checked.is_err();
        if let (Err(why), false) = (checked, is_spared) {
            replica.inner().hub.cut_all(why);
        }
    }
}

/// Checks that a watch may begin on this node. The error tells the watcher to use another one.
pub(crate) fn check(replica: &Replica) -> Result<(), Failure> {
    if planted::active(Bug::CutWatchesOnce) && !replica.quarantined() {
        return Ok(());
    }
    check_state(replica)
}

fn check_state(replica: &Replica) -> Result<(), Failure> {
    if replica.quarantined() {
        return Err(quarantined());
    }
    let applied = replica.applied_index();
    let problem = if !replica.is_in_touch() {
        Some("this node does not reach the leader; watch another node")
    } else if !replica.is_leader() && replica.committed_index() > applied {
        // Heartbeats also reach a node whose disk hangs, or that waits for a snapshot.
        Some("this node is behind the leader and does not catch up; watch another node")
    } else {
        None
    };
    let inner = replica.inner();
    let lasted = inner
        .outage
        .measure(problem.is_none(), applied, Instant::now());
    match problem {
        Some(problem) if lasted >= inner.config.timing.election_max * ELECTIONS => {
            Err(Failure::new(FailureCode::NoLeader, problem))
        }
        _ => Ok(()),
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
