//! A leader that no majority answers steps down.
//!
//! In Raft, a leader leads until it hears of another one (openraft's documentation calls it `CheckQuorum`). If the
//! others receive its messages and it does not receive their answers, this stops the whole cluster: as long as they
//! hear from a leader, they do not elect another. And the node calls itself a leader although it cannot commit
//! anything.
//!
//! So this leader acts as if it was asked to hand leadership over. It names another voter, which takes over at once if
//! it receives the message. Then it votes for that node in the next term, and is a follower.

use std::{sync::Arc, time::Duration};

use hostd_protocol::NodeId;
use openraft::{ServerState, async_runtime::WatchReceiver, raft::VoteRequest};
use tokio::time::Instant;

use crate::{
    cluster::Cluster,
    raft::lease::Lease,
    types::{LogId, Vote},
};

/// Checks whether a majority answers, as long as the replica runs.
pub(crate) async fn keep_majority(cluster: Arc<Cluster>, lease: Arc<Lease>) {
    let timing = cluster.config().timing;
    // An answer to the last heartbeat may still come.
    let time_limit = timing.election_max + timing.heartbeat;
    let mut server = cluster.raft().changes();
    let mut leads: Option<(u64, Instant)> = None;
    loop {
        let term = leads_others(&cluster);
        leads = term.map(|term| match leads {
            Some(known) if known.0 == term => known,
            _ => (term, Instant::now()),
        });
        let left = leads.map_or(Duration::MAX, |(_, since)| {
            let silence = cluster.majority_silence().unwrap_or(Duration::MAX);
            // Nodes that have just voted for it may not have answered yet.
            time_limit.saturating_sub(silence.min(since.elapsed()))
        });
        if let (Some((term, _)), Duration::ZERO) = (leads, left) {
            if !step_down(&cluster, &lease, term).await {
                return;
            }
            continue;
        }
        tokio::select! {
            changed = server.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(left), if leads.is_some() => {}
        }
    }
}

/// The term in which this node leads, if it needs other nodes for that.
fn leads_others(cluster: &Cluster) -> Option<u64> {
    cluster.known(|known| {
        let mut voters = known.membership_config.membership().voter_ids();
        let has_others = voters.any(|voter| voter != cluster.id());
        (known.state == ServerState::Leader && has_others).then(|| known.vote.leader_id().term)
    })
}

/// Returns whether Raft still runs.
async fn step_down(cluster: &Cluster, lease: &Lease, term: u64) -> bool {
    let Some(successor) = successor(cluster) else {
        return true;
    };
    tracing::warn!(
        term,
        "no majority of the members answers this node; it no longer leads"
    );
    // From here on, reads must not rely on the lease.
    lease.end_before(term + 1);
    let trigger = cluster.raft().trigger();
    if trigger.transfer_leader(successor).await.is_err() {
        return false;
    }
    tokio::time::sleep(cluster.config().timing.heartbeat).await;
    if leads_others(cluster) != Some(term) {
        return true;
    }
    let last_log_id: Option<LogId> = cluster.raft().data_metrics().borrow_watched().last_log;
    let request = VoteRequest {
        vote: Vote::new(term + 1, successor),
        last_log_id,
        leadership_transfer_from: Some(Vote::new_committed(term, cluster.id())),
    };
    let Ok(answer) = cluster.raft().vote(request).await else {
        return false;
    };
    if answer.vote_granted {
        cluster.note_stepped_down(term + 1);
    }
    true
}

/// The other voter whose log is most complete.
fn successor(cluster: &Cluster) -> Option<NodeId> {
    let others = cluster.others_voting();
    let data = cluster.raft().data_metrics();
    let data = data.borrow_watched();
    let matched = |voter: &NodeId| {
        let matched = data.replication.as_ref()?.get(voter)?.as_ref();
        matched.map(LogId::index)
    };
    others.into_iter().max_by_key(matched)
}
