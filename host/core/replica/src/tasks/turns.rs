//! Tells a task of the leader when to look at the state again.

use std::time::Duration;

use tokio::{sync::watch, time::Instant};

use crate::{cluster::Cluster, messages::Refusal};

/// The shortest pause between two checks of the state, even if many entries are applied.
pub(super) const REST: Duration = Duration::from_millis(5);
/// The longest pause while this node leads, because the machine may have been suspended.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a failed proposal.
const RETRY: Duration = Duration::from_millis(200);

pub(super) struct Turns<'a> {
    cluster: &'a Cluster,
    applied: watch::Receiver<u64>,
}

impl<'a> Turns<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Self {
        let applied = cluster.state().applied();
        Self { cluster, applied }
    }

    /// As [`Self::lead`], and first until this node has a cluster version that it serves.
    #[hostd_planted::site("tasks-under-old-version")]
    pub(super) async fn begin(&self) -> bool {
        self.cluster.state().until_served().await;
        self.lead().await
    }

    /// Waits until this node leads and knows the cluster's time. Returns `false` if the replica has stopped.
    pub(super) async fn lead(&self) -> bool {
        if !self.until_leader_is(true).await {
            return false;
        }
        self.cluster.state().clock().known().await;
        true
    }

    /// Waits until something is due, or entries were applied that may have changed that.
    pub(super) async fn rest(&mut self, due_in: Result<Duration, Refusal>) {
        let due = Instant::now() + due_in.unwrap_or(RETRY).min(CHECK_INTERVAL);
        tokio::time::sleep(REST).await;
        tokio::select! {
            biased;
            Ok(()) = self.applied.changed() => {}
            () = tokio::time::sleep_until(due) => {}
        }
    }

    /// Waits until the leader is `here`, or is not. Returns `false` if the replica has stopped.
    pub(super) async fn until_leader_is(&self, here: bool) -> bool {
        let mut server = self.cluster.raft().changes();
        while self.cluster.is_leader() != here {
            if server.changed().await.is_err() {
                return false;
            }
        }
        true
    }
}
