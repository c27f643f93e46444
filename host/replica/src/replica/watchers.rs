//! Starts watches. A node that gets no changes while other nodes may ends its watches, and refuses new ones until it
//! gets changes again.

use std::sync::Arc;

use hostd_machine::ChangedKeys;
use hostd_protocol::{Failure, FailureCode, Watch};
use tokio::time::{Instant, sleep};

use super::handle::Replica;
use crate::{raft::apply::quarantined, watch::Watching};

/// For how many of the longest election timeouts a node may be without changes. Watches outlast a change of the leader,
/// also if it takes several elections.
const ELECTIONS: u32 = 8;

impl Replica {
    /// Starts a watch of the changes that are applied here.
    ///
    /// # Errors
    /// `compacted` when it would begin further back than this node knows; `no_leader` while this node gets no changes.
    #[hostd_planted::site("cut-watches-once")]
    pub fn watch(&self, watch: Watch) -> Result<Watching, Failure> {
        check(self)?;
        Watching::begin(&self.inner.hub, &self.inner.views, watch)
    }

    /// Checks that this node gets the cluster's changes, or has been without them only for the time of a few elections.
    pub fn check_following(&self) -> Result<(), Failure> {
        check(self)
    }

    /// Whether this node knows a leader that has a majority, as far as it can tell.
    fn is_in_touch(&self) -> bool {
        if self.is_leader() {
            self.has_quorum()
        } else {
            self.heard_leader().is_some()
        }
    }

    /// The keys of the rows that were changed last, for the feed.
    pub fn changed_keys(&self) -> Arc<ChangedKeys> {
        Arc::clone(&self.inner.changed_keys)
    }

    /// How many watches there are on this node.
    pub fn watchers(&self) -> usize {
        self.inner.hub.watchers()
    }
}

/// Ends all watches whenever [`check`] fails, as long as the replica runs. So it also ends those that began just as
/// the check started to fail.
#[hostd_planted::site("cut-watches-once")]
pub(crate) async fn cut_watches(replica: Replica) {
    loop {
        sleep(replica.inner().config.timing.election_max).await;
        if let Err(why) = check(&replica) {
            replica.inner().hub.cut_all(why);
        }
    }
}

/// Checks that a watch may begin on this node. The error tells the watcher to use another one.
fn check(replica: &Replica) -> Result<(), Failure> {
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
