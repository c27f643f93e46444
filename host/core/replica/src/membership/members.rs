//! What the leader knows of its members.

use hostd_protocol::{Failure, FailureCode, NodeId};
use openraft::{Instant as _, async_runtime::WatchReceiver};
use tokio::time::{Instant, sleep};

use super::propose::CHECK_INTERVAL;
use crate::{
    cluster::Cluster,
    messages::{Destination, PeerRequest, PeerResponse, Refusal},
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

pub(super) fn known(cluster: &Cluster, id: NodeId) -> Result<Node, Refusal> {
    cluster
        .member(id)
        .ok_or_else(|| invalid(format!("node {id} is not a member")))
}

pub(super) fn is_voter(cluster: &Cluster, id: NodeId) -> bool {
    cluster.members_known(|members| members.voter_ids().any(|voter| voter == id))
}

pub(super) fn keep_a_voter(cluster: &Cluster, id: NodeId) -> Result<(), Refusal> {
    if cluster.members_known(|members| members.voter_ids().all(|voter| voter == id)) {
        return Err(invalid(format!("node {id} is the only voter")));
    }
    Ok(())
}

/// Refuses to take the vote of a node without which the voters that answer are no majority. Nothing could be committed afterwards,
/// not even the change back.
#[hostd_planted::site("remove-needed-voter")]
pub(super) async fn keep_a_majority(cluster: &Cluster, id: NodeId) -> Result<(), Refusal> {
    // A node that has just died has answered lately, so only an answer from now on counts.
    let began = Instant::now();
    let answers = |it: &NodeId| {
        let waited = began.elapsed();
        *it == cluster.id() || silence(cluster, *it).is_some_and(|it| it <= waited)
    };
    let deadline = began + cluster.config().timing.election_max;
    while is_voter(cluster, id) && (id == cluster.id() || lag(cluster, id).is_some()) {
        let mut rest: Vec<_> = cluster.members_known(|members| members.voter_ids().collect());
        rest.retain(|it| *it != id);
        let (up, down): (Vec<_>, Vec<_>) = rest.into_iter().partition(answers);
        match down.first() {
            Some(_) if up.len() <= down.len() && Instant::now() < deadline => {
                sleep(CHECK_INTERVAL).await;
            }
            Some(first) if up.len() <= down.len() => {
                return Err(invalid(format!(
                    "node {first} does not answer, so without node {id} the cluster would have no majority, and stop. Start node \
                     {first}, or first run `hostctl member remove {first}`"
                )));
            }
            _ => break,
        }
    }
    Ok(())
}

/// How long ago the leader sent the last message that a node has acknowledged.
fn silence(cluster: &Cluster, id: NodeId) -> Option<std::time::Duration> {
    let data = cluster.raft().data_metrics();
    let heard = (*data.borrow_watched().heartbeat.as_ref()?.get(&id)?)?;
    Some(heard.into_inner().elapsed())
}

/// The number of entries that a node lacks; `None` if it did not answer lately.
pub(super) fn lag(cluster: &Cluster, id: NodeId) -> Option<u64> {
    if silence(cluster, id)? > cluster.config().timing.election_max {
        return None;
    }
    let data = cluster.raft().data_metrics();
    let data = data.borrow_watched();
    let matched = data.replication.as_ref()?.get(&id)?.as_ref()?.index();
    let last = data.last_log.as_ref().map_or(0, openraft::LogId::index);
    Some(last.saturating_sub(matched))
}

pub(super) fn in_sync(cluster: &Cluster, id: NodeId) -> bool {
    lag(cluster, id).is_some_and(|lag| lag <= IN_SYNC_ENTRIES)
}

/// Whether a node has the log, and has applied most of it. After a long absence, applying takes far longer than receiving.
pub(super) async fn has_caught_up(cluster: &Cluster, id: NodeId) -> bool {
    in_sync(cluster, id) && has_applied(cluster, id).await
}

async fn has_applied(cluster: &Cluster, id: NodeId) -> bool {
    let Some(node) = cluster.member(id) else {
        return false;
    };
    let committed = cluster
        .committed_index()
        .max(cluster.state().applied_index());
    let Some(needed) = committed.checked_sub(UNAPPLIED_ENTRIES_MAX) else {
        return true;
    };
    let within = 2 * cluster.config().timing.election_max;
    let asked = cluster.ask(Destination::Member(id, node), PeerRequest::Status, within);
    matches!(asked.await, Ok(PeerResponse::Status(status)) if status.applied >= needed)
}

/// The other voters that have answered lately, from the most complete log to the least.
fn voters_by_log(cluster: &Cluster) -> Vec<NodeId> {
    let mut voters: Vec<_> = cluster
        .others_voting()
        .into_iter()
        .filter_map(|voter| Some((lag(cluster, voter)?, voter)))
        .collect();
    voters.sort_unstable();
    voters.into_iter().map(|(_, voter)| voter).collect()
}

/// Of the other voters that have applied most of the log, the one whose log is most complete.
pub(crate) async fn caught_up_voter(cluster: &Cluster) -> Option<NodeId> {
    for voter in voters_by_log(cluster) {
        if has_applied(cluster, voter).await {
            return Some(voter);
        }
    }
    None
}

/// The voter that should lead after this node.
pub(super) async fn best_voter(cluster: &Cluster, deadline: Instant) -> Option<NodeId> {
    // A voter that has just died must not use up the time for the handover.
    let within = deadline.saturating_duration_since(Instant::now()) / 4;
    let caught_up = tokio::time::timeout(within, caught_up_voter(cluster))
        .await
        .ok()
        .flatten();
    caught_up.or_else(|| voters_by_log(cluster).first().copied())
}
