//! Starts watches. A node that gets no changes while other nodes may ends its watches, and refuses new ones until it
//! gets changes again.
//!
//! This module must not know how changes reach a client.

use std::{sync::Arc, time::Duration};

use hostd_machine::ChangedKeys;
use hostd_protocol::{Failure, FailureCode, Watch};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::Cluster,
    raft::apply::quarantined,
    state::State,
    watch::{Hub, Watching},
};

/// For how many of the longest election timeouts a node may be without changes. Watches outlast a change of the leader,
/// also if it takes several elections.
const ELECTIONS: u32 = 8;

/// The watches of this node's clients.
pub(crate) struct Watches {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    hub: Arc<Hub>,
    changed_keys: Arc<ChangedKeys>,
    outage: Outage,
}

impl Watches {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        hub: &Arc<Hub>,
        changed_keys: &Arc<ChangedKeys>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            hub: Arc::clone(hub),
            changed_keys: Arc::clone(changed_keys),
            outage: Outage::default(),
        })
    }

    /// Starts a watch of the changes that are applied here.
    #[hostd_planted::site("cut-watches-once")]
    pub(crate) fn watch(&self, watch: Watch) -> Result<Watching, Failure> {
        self.check_following()?;
        Watching::begin(&self.hub, &self.state.views(), watch)
    }

    /// Checks that this node gets the cluster's changes, or has been without them only for the time of a few elections.
    pub(crate) fn check_following(&self) -> Result<(), Failure> {
        if self.state.quarantined() {
            return Err(quarantined());
        }
        self.cluster.check_not_removed()?;
        let applied = self.state.applied_index();
        let problem = if !self.is_in_touch() {
            Some("this node does not reach the leader; watch another node")
        } else if !self.cluster.is_leader() && self.cluster.committed_index() > applied {
            // Heartbeats also reach a node whose disk hangs, or that waits for a snapshot.
            Some("this node is behind the leader and does not catch up; watch another node")
        } else {
            None
        };
        let lasted = self
            .outage
            .measure(problem.is_none(), applied, Instant::now());
        match problem {
            Some(problem) if lasted >= self.cluster.config().timing.election_max * ELECTIONS => {
                Err(Failure::new(FailureCode::NoLeader, problem))
            }
            _ => Ok(()),
        }
    }

    /// Whether this node knows a leader that has a majority, as far as it can tell.
    fn is_in_touch(&self) -> bool {
        if self.cluster.is_leader() {
            self.cluster.has_quorum()
        } else {
            self.cluster.heard_leader().is_some()
        }
    }

    /// The keys of the rows that were changed last, for the feed.
    pub(crate) fn changed_keys(&self) -> Arc<ChangedKeys> {
        Arc::clone(&self.changed_keys)
    }

    /// How many watches there are on this node.
    pub(crate) fn watchers(&self) -> usize {
        self.hub.watchers()
    }

    /// Ends all watches whenever [`Self::check_following`] fails, as long as the replica runs. So it also ends those
    /// that began just as the check started to fail.
    #[hostd_planted::site("cut-watches-once")]
    pub(crate) async fn cut_watches(self: Arc<Self>) {
        loop {
            sleep(self.cluster.config().timing.election_max).await;
            if let Err(why) = self.check_following() {
                self.hub.cut_all(why);
            }
        }
    }
}

/// Since when this node has been without the cluster's changes, and the index that it had applied then.
#[derive(Debug, Default)]
struct Outage(Mutex<Option<(Instant, u64)>>);

impl Outage {
    /// Records what the node's state is now, and returns how long the outage has lasted. Each applied entry ends one.
    fn measure(&self, is_current: bool, applied: u64, now: Instant) -> Duration {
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
