//! What the leader knows of its members.

use hostd_protocol::{Failure, FailureCode, NodeId};
use openraft::{Instant as _, async_runtime::WatchReceiver};

use crate::{
    messages::{Destination, PeerRequest, PeerResponse, Refusal},
    replica::Replica,
    types::Node,
};

/// A learner that lacks no more entries than this is in sync.
const IN_SYNC_ENTRIES: u64 = 32;
/// Entries that a node may still have to apply when it gets a vote or leadership. Checkpoints wait for a majority to apply
/// them, and all writes for the leader.
const UNAPPLIED_ENTRIES_MAX: u64 = 256;

/// The error for a change that makes no sense now.
pub(super) fn invalid(message: String) -> Refusal {
    Refusal::untouched(Failure::new(FailureCode::InvalidArgument, message))
}

pub(super) fn known(replica: &Replica, id: NodeId) -> Result<Node, Refusal> {
    replica
        .member(id)
        .ok_or_else(|| invalid(format!("node {id} is not a member")))
}

pub(super) fn is_voter(replica: &Replica, id: NodeId) -> bool {
    replica.members_known(|members| members.voter_ids().any(|voter| voter == id))
}

pub(super) fn keep_a_voter(replica: &Replica, id: NodeId) -> Result<(), Refusal> {
    if replica.members_known(|members| members.voter_ids().all(|voter| voter == id)) {
        return Err(invalid(format!("node {id} is the only voter")));
    }
    Ok(())
}

/// The number of entries that a node lacks; `None` if it did not answer lately.
pub(super) fn lag(replica: &Replica, id: NodeId) -> Option<u64> {
    let data = replica.inner().raft.data_metrics();
    let data = data.borrow_watched();
    let heard = data.heartbeat.as_ref()?.get(&id)?.as_ref()?;
    if heard.into_inner().elapsed() > replica.inner().config.timing.election_max {
        return None;
    }
    let matched = data.replication.as_ref()?.get(&id)?.as_ref()?.index();
    let last = data.last_log.as_ref().map_or(0, openraft::LogId::index);
    Some(last.saturating_sub(matched))
}

pub(super) fn in_sync(replica: &Replica, id: NodeId) -> bool {
    lag(replica, id).is_some_and(|lag| lag <= IN_SYNC_ENTRIES)
}

/// Whether a node has the log, and has applied most of it. After a long absence, applying takes far longer than receiving.
pub(super) async fn has_caught_up(replica: &Replica, id: NodeId) -> bool {
    in_sync(replica, id) && has_applied(replica, id).await
}

async fn has_applied(replica: &Replica, id: NodeId) -> bool {
    let Some(node) = replica.member(id) else {
        return false;
    };
    let committed = replica.committed_index().max(replica.applied_index());
    let Some(needed) = committed.checked_sub(UNAPPLIED_ENTRIES_MAX) else {
        return true;
    };
    let within = 2 * replica.inner().config.timing.election_max;
    let asked = replica.ask(Destination::Member(id, node), PeerRequest::Status, within);
    matches!(asked.await, Ok(PeerResponse::Status(status)) if status.applied >= needed)
}

/// The other voters that have answered lately, from the most complete log to the least.
fn voters_by_log(replica: &Replica) -> Vec<NodeId> {
    let mut voters: Vec<_> = replica
        .others_voting()
        .into_iter()
        .filter_map(|voter| Some((lag(replica, voter)?, voter)))
        .collect();
    voters.sort_unstable();
    voters.into_iter().map(|(_, voter)| voter).collect()
}

/// Of the other voters that have applied most of the log, the one whose log is most complete.
pub(crate) async fn caught_up_voter(replica: &Replica) -> Option<NodeId> {
    for voter in voters_by_log(replica) {
        if has_applied(replica, voter).await {
            return Some(voter);
        }
    }
    None
}

/// The voter that should lead after this node.
pub(super) async fn best_voter(
    replica: &Replica,
    deadline: tokio::time::Instant,
) -> Option<NodeId> {
    // A voter that has just died must not use up the time for the handover.
    let within = deadline.saturating_duration_since(tokio::time::Instant::now()) / 4;
    let caught_up = tokio::time::timeout(within, caught_up_voter(replica))
        .await
        .ok()
        .flatten();
    caught_up.or_else(|| voters_by_log(replica).first().copied())
}
