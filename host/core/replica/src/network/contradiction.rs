//! Refuses messages that contradict what this node knows to be committed.
//!
//! No leader asks a node to give up a committed entry, as long as every member keeps what it wrote.
//! A member whose directory was replaced by an old copy has not kept it. It may lead itself because
//! it was the only voter when the copy was made, or help to elect a leader that lacks committed
//! entries.
//!
//! Messages of such a leader never reach Raft. One of the two nodes is wrong, and their memberships
//! tell which: a leader has every committed entry, so a node that does not know the newest
//! committed membership cannot be one. Its messages are refused, and this node goes on. Otherwise
//! this node cannot follow its cluster any more. It stops and keeps its data.

use std::{
    fmt::Display,
    io,
    sync::{Arc, atomic::Ordering},
};

use hostd_protocol::NodeId;
use thiserror::Error;

use crate::{
    advice, directory,
    hold::Doubt,
    messages::{Hello, LeaderLog},
    raft::log_store::{Contradiction, Fact, epoch},
    replica::ReplicaInner,
    term_history::TermHistory,
    types::{LogId, Vote, wire::AppendResponse},
    witness::Dispute,
};

/// Refuses a message of the leader `from`, which has this vote, if the leader's log contradicts what is committed here.
/// `entries` are some entries of that log, and `committed` is its commit index. If this node is the one that is wrong,
/// it stops.
///
/// A leader that was deposed without noticing it may have other entries at the end of its log. Raft
/// refuses its old vote.
pub(crate) async fn refuse(
    replica: &Arc<ReplicaInner>,
    from: &Hello,
    vote: &Vote,
    committed: Option<LogId>,
    entries: impl Iterator<Item = LogId>,
) -> Result<(), String> {
    let mut contradicted = None;
    if replica.cluster.is_alone() {
        // Raft commits what the only voter logs before the log store is informed.
        let last = replica.log.know_all_committed();
        let last = last.map_err(|error| error.to_string())?;
        // Without the only voter, nothing can be committed. If the other log is committed beyond this one, this node
        // has lost entries. Its vote means nothing then, even if its term is higher.
        contradicted = last.filter(|last| committed.is_some_and(|all| all.index() > last.index()));
    }
    if contradicted.is_none() && !replica.log.outvotes(vote) {
        let found = replica.log.contradicted_by(entries);
        contradicted = found.map_err(|error| error.to_string())?;
    }
    let Some(committed) = contradicted else {
        return check_only_voter(replica, from).await;
    };
    Err(refuse_or_stop(replica, from, &Contradiction(committed)))
}

/// Compares the log of the leader `from` with this one, before any of its entries or its snapshot reach Raft. Unlike [`refuse`],
/// it finds a difference in purged entries, and between two leaders of one term.
pub(crate) fn check_leader(
    replica: &Arc<ReplicaInner>,
    from: &Hello,
    leader: &LeaderLog,
) -> Result<(), String> {
    let vote = Vote::from(leader.vote);
    if replica.log.outvotes(&vote) {
        return Ok(());
    }
    let (cluster, own, term) = (&replica.cluster, replica.log.history(), vote.leader_id.term);
    // A later stream of a known leader may have overtaken this one.
    let foreign = own
        .foreign_entries(term, &leader.history)
        .filter(|_| !cluster.witness().knows_leader(from.boot, term));
    let Some(index) = own.contradiction(&leader.history, true).or(foreign) else {
        cluster.witness().note_leader(from.boot, term);
        replica.log.prepend_history(&leader.history);
        return Ok(());
    };
    let has_other_leader = cluster.indecision().is_none() && {
        let leadership = cluster.leadership().borrow().clone();
        leadership.term == term && leadership.leader.is_some_and(|it| it.0 != from.node)
    };
    if has_other_leader {
        return Err(refuse_member(replica, from, index));
    }
    Err(refuse_or_stop(replica, from, &Differs(index)))
}

/// The error of a node whose log has other entries than the leader's, from this index on.
#[derive(Clone, Copy, Debug, Error)]
#[error(
    "the leader's log contradicts this node's from entry {0} on, because some node was started from an old copy of its disk. \
     This node may have acknowledged writes that the others lack. At its next start it waits, and says how to see them, keep them, \
     or give them up with --recover"
)]
struct Differs(u64);

/// Reports a member whose log differs from an index on, while this node goes on. Returns the reason to refuse it.
fn refuse_member(replica: &ReplicaInner, from: &Hello, index: u64) -> String {
    if let Some(member) = replica.cluster.member(from.node) {
        replica
            .cluster
            .witness()
            .note_dispute(from.node, &member, Dispute::OtherLog(from.boot));
    }
    if replica.refused_boot.swap(from.boot, Ordering::Relaxed) != from.boot {
        let own = &replica.cluster.config().address;
        let addresses = [own.as_str(), &from.identity.address];
        tracing::error!("{}", advice::logs_differ(from.node, addresses, index));
    }
    CONTRADICTS.into()
}

const CONTRADICTS: &str = "this log contradicts committed entries of the cluster";

/// Refuses a leader that contradicts this log. Unless its membership is older, this node stops. Returns the reason.
fn refuse_or_stop(replica: &Arc<ReplicaInner>, from: &Hello, reason: &impl Display) -> String {
    let membership = replica.state.applied_membership();
    if from.member_as_of < membership.log_id().as_ref().map(LogId::index) {
        // The other node repeats this many times a second, so it is logged once for each start of that node.
        if replica.refused_boot.swap(from.boot, Ordering::Relaxed) != from.boot {
            tracing::error!(
                node = from.node,
                address = from.identity.address,
                "another node calls itself the leader with an old membership, and its log contradicts the cluster's. Stop \
                 that node, and start it again with --recover"
            );
            // It may serve with a majority of old copies, and then only this node has the later writes.
            let (cluster, from) = (Arc::clone(&replica.cluster), from.clone());
            tokio::spawn(async move { directory::report_dispute_to(&cluster, &from).await });
        }
        return CONTRADICTS.into();
    }
    dispute(replica, from, reason)
}

/// The error of a node that lacks a committed membership, and is the only voter of an earlier one.
#[derive(Clone, Copy, Debug, Error)]
#[error(
    "this node takes itself for the only voter, but node {0} has a newer committed membership. This node had that entry \
     too, and its log does not have it. Its directory is an old copy, or its disk has lost writes. It may have acknowledged \
     writes since. At its next start it waits, and says how to see them, keep them, or give them up with --recover"
)]
struct NotAlone(NodeId);

/// If this node is the only voter, refuses a leader or candidate `from` that has a newer membership. If that is
/// committed, this node stops: nothing is committed without the only voter, so it has lost entries.
///
/// Raft's messages do not always show this. A request for a vote and a new leader's first entries name no commit. And an
/// old copy elects itself in terms that the cluster has used, so different entries can have the same term and index.
///
/// A healthy node may lack a membership that is not committed. Its refusal does no harm, because it elects itself.
pub(crate) async fn check_only_voter(
    replica: &Arc<ReplicaInner>,
    from: &Hello,
) -> Result<(), String> {
    let own = replica.cluster.membership_index();
    if from.member_as_of <= own || !replica.cluster.is_alone() {
        return Ok(());
    }
    if let Ok(other) = replica.cluster.identify(&from.identity.address).await
        && other.node.incarnation == from.identity.incarnation
        && other.membership > own
    {
        // This node may have logged that membership meanwhile. Raft's metrics would show it too late.
        let unchanged = replica.cluster.raft().with_raft_state(move |state| {
            let newest = state.membership_state.effective().log_id();
            newest.as_ref().map(LogId::index) == own
        });
        if unchanged.await.map_err(|error| error.to_string())? {
            return Err(dispute(replica, from, &NotAlone(from.node)));
        }
    }
    Err("this node is the only voter, and does not know the sender's membership".into())
}

/// Refuses a candidate whose log, which ends with `last`, has a skipped command that this log lacks. So a skip takes effect only
/// once an operator has made it on a majority, and one that is made on a single node by mistake cannot replace the others' entries.
///
/// Also refuses one whose `history` contradicts this log. So the majority that agrees goes on, and the other node stops when it meets
/// their leader.
#[hostd_planted::site("vote-across-skip")]
pub(crate) fn check_candidate(
    replica: &ReplicaInner,
    from: &Hello,
    last: Option<LogId>,
    history: &TermHistory,
) -> Result<(), String> {
    let own = replica
        .log
        .up_to(u64::MAX)
        .map_err(|error| error.to_string())?;
    if epoch(last) > epoch(own) {
        return Err(
            "the candidate has skipped a command with `hostd recover-entry`, and this node has not"
                .into(),
        );
    }
    let found = replica.log.history().contradiction(history, false);
    found.map_or(Ok(()), |index| Err(refuse_member(replica, from, index)))
}

/// The error of a node whose log ends before an entry that it has acknowledged.
#[derive(Clone, Copy, Debug, Error)]
#[error(
    "this node has acknowledged entry {}, and its log does not have it. Its directory is an old copy, or its disk has \
     lost writes. Start it again with --recover",
    .0.index()
)]
struct Lost(LogId);

/// Stops this node if it refuses a heartbeat of the leader `from` for want of an entry. A heartbeat names the last entry
/// that this node has acknowledged in the leader's term, and the leader never sends it again.
pub(crate) async fn check_heartbeat(
    replica: &ReplicaInner,
    from: &Hello,
    acknowledged: Option<LogId>,
    answer: AppendResponse,
) -> Result<AppendResponse, String> {
    match (&answer, acknowledged) {
        (AppendResponse::Conflict, Some(entry)) => {
            let noted = replica.log.note_incomplete().await;
            Err(stop(replica, from, &Lost(entry), noted).await)
        }
        _ => Ok(answer),
    }
}

/// Stops this node, which may have writes that the others lack, and tells them so. Returns the reason.
fn dispute(replica: &Arc<ReplicaInner>, from: &Hello, reason: &impl Display) -> String {
    replica.cluster.hold().set(Some(Doubt::Contradicted));
    let (replica, from, said) = (Arc::clone(replica), from.clone(), reason.to_string());
    // In a task, because the leader may give its request up meanwhile.
    tokio::spawn(async move {
        let noted = replica.log.note(Fact::Contradicted, true).await;
        directory::report_dispute(&replica.cluster).await;
        stop(&replica, &from, &said, noted).await
    });
    reason.to_string()
}

/// Stops this node, and returns the reason. `noted` is the result of saving it for the next start.
async fn stop(
    replica: &ReplicaInner,
    from: &Hello,
    reason: &impl Display,
    noted: io::Result<()>,
) -> String {
    tracing::error!(peer = from.node, "{reason}");
    if let Err(error) = noted {
        tracing::error!(%error, "this node cannot save that its log contradicts the leader's");
    }
    replica.faults.give_up(reason).await;
    reason.to_string()
}
