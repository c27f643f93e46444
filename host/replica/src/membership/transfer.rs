//! Hands leadership to another voter.

use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_protocol::{Failure, FailureCode, NodeId};
use tokio::time::{Instant, timeout_at};

use super::{
    members::{best_voter, has_caught_up, in_sync, invalid, is_voter, known},
    propose::CHECK_INTERVAL,
};
use crate::{messages::Refusal, refusal::stopped, replica::Replica};

impl Replica {
    /// Hands leadership to another voter, if this node has it, and waits until another leads or
    /// `within` has passed. Returns whether this node does not lead.
    #[inline(never)]
    pub fn hand_over(&self, within: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if !self.is_leader() {
                return true;
            }
            let deadline = Instant::now() + within;
            if let Err(refusal) = transfer(self, None, deadline).await {
                tracing::info!(reason = %refusal.failure, "leadership was not handed over");
            }
            !self.is_leader()
        })
    }
}

/// Hands leadership to a voter, or to the best one, and waits until it leads.
pub(crate) async fn transfer(
    replica: &Replica,
    to: Option<NodeId>,
    deadline: Instant,
) -> Result<(), Refusal> {
    if to == Some(replica.id()) {
        return Ok(());
    }
    // A transfer that is refused does not hold up the outbox.
    ready_voter(replica, to, deadline).await?;
    let _hold = drain_outbox(replica, replica.id(), deadline).await;
    transfer_drained(replica, to, deadline).await
}

/// If `leaving` is this node, waits for the outbox's attempts under way, which the next leader would repeat. No other begins
/// until the result is dropped. Most of the time is left for the handover, so an urgent one hardly waits.
pub(super) async fn drain_outbox(
    replica: &Replica,
    leaving: NodeId,
    deadline: Instant,
) -> Option<Box<dyn Send>> {
    if leaving != replica.id() {
        return None;
    }
    let outbox = replica.inner().hooks.outbox.get()?;
    let left = deadline.saturating_duration_since(Instant::now());
    Some((outbox.drain)(left / 4).await)
}

/// As [`transfer`], after [`drain_outbox`].
pub(super) async fn transfer_drained(
    replica: &Replica,
    to: Option<NodeId>,
    deadline: Instant,
) -> Result<(), Refusal> {
    loop {
        let target = ready_voter(replica, to, deadline).await?;
        let Some(target) = target else {
            return Ok(());
        };
        // A node that is about to stop does not take over. Then another one may.
        let time_limit = replica.inner().config.timing.election_max * 3;
        let attempt = match to {
            Some(_) => deadline,
            None => deadline.min(Instant::now() + time_limit),
        };
        if hand_to(replica, target, attempt).await? {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(Refusal::unknown(Failure::new(
                FailureCode::Timeout,
                format!("node {target} has not taken over in time"),
            )));
        }
    }
}

/// The voter to hand leadership to, once it has all entries. One without them would refuse, and the
/// cluster would have no leader for a while. `None` if this node does not lead any more.
async fn ready_voter(
    replica: &Replica,
    to: Option<NodeId>,
    deadline: Instant,
) -> Result<Option<NodeId>, Refusal> {
    loop {
        if !replica.is_leader() {
            return Ok(None);
        }
        let target = match to {
            Some(id) => {
                known(replica, id)?;
                if !is_voter(replica, id) {
                    return Err(invalid(format!("node {id} is not a voter")));
                }
                id
            }
            None => best_voter(replica, deadline)
                .await
                .ok_or_else(|| invalid("there is no other voter that can be reached".into()))?,
        };
        let is_ready = match to {
            Some(_) => timeout_at(deadline, has_caught_up(replica, target)).await == Ok(true),
            // If all are behind in applying, one of them is better than no leader.
            None => in_sync(replica, target),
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

/// Returns whether another node leads now.
async fn hand_to(replica: &Replica, target: NodeId, until: Instant) -> Result<bool, Refusal> {
    let mut leadership = replica.leadership();
    let raft = &replica.inner().raft;
    raft.trigger()
        .transfer_leader(target)
        .await
        .map_err(|_| stopped())?;
    let passed = leadership.wait_for(|leadership| !leadership.here && leadership.leader.is_some());
    match timeout_at(until, passed).await {
        Ok(Ok(_)) => Ok(true),
        Ok(Err(_)) => Err(stopped()),
        Err(_) => Ok(false),
    }
}
