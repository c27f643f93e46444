//! Hands leadership to another voter.

use std::{sync::Arc, time::Duration};

use hostd_protocol::{Failure, FailureCode, NodeId};
use tokio::time::{Instant, timeout_at};

use super::{
    members::{best_voter, has_caught_up, in_sync, invalid, is_voter, known},
    propose::CHECK_INTERVAL,
};
use crate::{cluster::Cluster, messages::Refusal, outbox::OutboxLink, refusal::stopped};

/// Attempts to hand leadership to a named voter. Each one that fails stops the cluster for an election timeout. A voter that
/// has just restarted refuses the first, because it has not heard from the leader yet.
const NAMED_ATTEMPTS_MAX: u32 = 2;

/// Hands leadership over, after the outbox's attempts under way.
pub(crate) struct Handover {
    cluster: Arc<Cluster>,
    outbox: Arc<OutboxLink>,
}

impl Handover {
    pub(crate) fn new(cluster: &Arc<Cluster>, outbox: &Arc<OutboxLink>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            outbox: Arc::clone(outbox),
        })
    }

    /// Hands leadership to another voter, if this node has it, and waits until another leads or `within` has passed.
    pub(crate) async fn hand_over(&self, within: Duration) -> bool {
        if !self.cluster.is_leader() {
            return true;
        }
        let deadline = Instant::now() + within;
        if let Err(refusal) = self.transfer(None, deadline).await {
            tracing::info!(reason = %refusal.failure, "leadership was not handed over");
        }
        !self.cluster.is_leader()
    }

    /// Hands leadership to a voter, or to the best one, and waits until it leads.
    pub(crate) async fn transfer(
        &self,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        if to == Some(self.cluster.id()) {
            return Ok(());
        }
        // A transfer that is refused does not hold up the outbox.
        ready_voter(&self.cluster, to, deadline).await?;
        let _hold = self.drain_outbox(self.cluster.id(), deadline).await;
        self.transfer_drained(to, deadline).await
    }

    /// If `leaving` is this node, waits for the outbox's attempts under way, which the next leader would repeat. No other begins
    /// until the result is dropped. Most of the time is left for the handover, so an urgent one hardly waits.
    pub(super) async fn drain_outbox(
        &self,
        leaving: NodeId,
        deadline: Instant,
    ) -> Option<Box<dyn Send>> {
        if leaving != self.cluster.id() {
            return None;
        }

        let left = deadline.saturating_duration_since(Instant::now());
        self.outbox.drain(left / 4).await
    }

    /// As [`Self::transfer`], after [`Self::drain_outbox`].
    pub(super) async fn transfer_drained(
        &self,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let target = ready_voter(&self.cluster, to, deadline).await?;
            let Some(target) = target else {
                return Ok(());
            };
            // A node that is about to stop does not take over. Then another one may.
            let time_limit = self.cluster.config().timing.election_max * 3;
            let attempt = match to {
                Some(_) => deadline,
                None => deadline.min(Instant::now() + time_limit),
            };
            if hand_to(&self.cluster, target, attempt).await? {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(Refusal::unknown(Failure::new(
                    FailureCode::Timeout,
                    format!("node {target} has not taken over in time"),
                )));
            }
            if to.is_none() {
                await_any_voter(&self.cluster, deadline).await;
            } else if attempts == NAMED_ATTEMPTS_MAX {
                // A timeout would be retried.
                return Err(invalid(format!(
                    "node {target} does not take over; see `hostctl status`"
                )));
            }
        }
    }
}

/// A leader that was just elected again knows no voter that it can reach, until one has answered it.
async fn await_any_voter(cluster: &Cluster, deadline: Instant) {
    let until = deadline.min(Instant::now() + cluster.config().timing.election_max);
    while cluster.is_leader()
        && Instant::now() < until
        && best_voter(cluster, until).await.is_none()
    {
        tokio::time::sleep(CHECK_INTERVAL / 10).await;
    }
}

/// The voter to hand leadership to, once it has all entries. One without them would refuse, and the
/// cluster would have no leader for a while. `None` if this node does not lead any more.
async fn ready_voter(
    cluster: &Cluster,
    to: Option<NodeId>,
    deadline: Instant,
) -> Result<Option<NodeId>, Refusal> {
    loop {
        if !cluster.is_leader() {
            return Ok(None);
        }
        let target = match to {
            Some(id) => {
                known(cluster, id)?;
                if !is_voter(cluster, id) {
                    return Err(invalid(format!("node {id} is not a voter")));
                }
                id
            }
            None => best_voter(cluster, deadline)
                .await
                .ok_or_else(|| invalid("there is no other voter that can be reached".into()))?,
        };
        let is_ready = match to {
            Some(_) => timeout_at(deadline, has_caught_up(cluster, target)).await == Ok(true),
            // If all are behind in applying, one of them is better than no leader.
            None => in_sync(cluster, target),
        };
        if is_ready {
            return Ok(Some(target));
        }
        if Instant::now() + CHECK_INTERVAL >= deadline {
            return Err(invalid(format!(
                "node {target} lags behind or is out of reach"
            )));
        }
        tokio::time::sleep(CHECK_INTERVAL / 10).await;
    }
}

/// Returns whether another node leads now. If the target does not take over, this node may be elected again.
async fn hand_to(cluster: &Cluster, target: NodeId, until: Instant) -> Result<bool, Refusal> {
    let mut leadership = cluster.leadership();
    let term = leadership.borrow().term;
    let raft = cluster.raft();
    raft.trigger()
        .transfer_leader(target)
        .await
        .map_err(|_| stopped())?;
    let passed = leadership.wait_for(|now| now.leader.is_some() && (!now.here || now.term > term));
    match timeout_at(until, passed).await {
        Ok(Ok(now)) => Ok(!now.here),
        Ok(Err(_)) => Err(stopped()),
        Err(_) => Ok(false),
    }
}
