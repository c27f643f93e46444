//! Completes changes of the membership: a learner that is meant to vote becomes a voter once it is in sync, and a node
//! that is leaving is removed.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::future::join_all;
use hostd_protocol::NodeId;
use openraft::ChangeMembers;
use tokio::time::Instant;

use super::{
    change::MemberChanges,
    members::{has_caught_up, in_sync, is_voter},
    propose::{CHECK_INTERVAL, OWN_CHANGE_TIMEOUT, propose, under_way},
};
use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT},
    messages::{Destination, Joiner, PeerRequest},
    types::{Membership, Node, Standing},
};

/// Brings each node to its intended role. Runs until the replica stops. Only the leader changes anything; every node
/// announces its own address.
pub(crate) async fn keep(cluster: Arc<Cluster>, changes: Arc<MemberChanges>) {
    let mut server = cluster.raft().changes();
    loop {
        let unfinished = keep_once(&cluster, &changes).await;
        let changed = server.changed();
        let alive = if unfinished {
            tokio::time::timeout(CHECK_INTERVAL, changed)
                .await
                .unwrap_or(Ok(()))
                .is_ok()
        } else {
            changed.await.is_ok()
        };
        if !alive {
            return;
        }
    }
}

/// Returns whether something remains to be done.
async fn keep_once(cluster: &Cluster, changes: &MemberChanges) -> bool {
    let own = cluster.id();
    let moved = cluster
        .member(own)
        .is_some_and(|known| known.address != cluster.config().address);
    if moved && cluster.hold().doubt().is_none() {
        introduce(cluster).await;
        announce(cluster, changes).await;
    }
    if !cluster.is_leader() {
        return moved;
    }
    if is_demoted(cluster) {
        // The demotion hands leadership over itself, unless it has timed out or an earlier leader has begun it.
        tokio::time::sleep(cluster.config().timing.election_timeout()).await;
        if is_demoted(cluster) {
            changes.hand_over(OWN_CHANGE_TIMEOUT).await;
        }
        return true;
    }
    let ready = ready_learners(cluster).await;
    match intended(cluster, &ready) {
        None => return moved,
        Some(Intended::Later) => return true,
        Some(Intended::Now(_)) => {}
    }
    let deadline = Instant::now() + OWN_CHANGE_TIMEOUT;
    if let Ok(_turn) = changes.turn( deadline).await
        // Another task may have done it while this one waited for its turn.
        && let Some(Intended::Now(change)) = intended(cluster, &ready)
    {
        if let ChangeMembers::AddVoterIds(ids) = &change
            && let Some(&node) = ids.first()
        {
            tracing::info!(node, "a learner is in sync and becomes a voter");
        }
        if let Err(refusal) = propose(cluster, change, deadline).await {
            tracing::debug!(reason = %refusal.failure, "cannot change the membership yet");
        }
    }
    true
}

/// Whether this node is meant to be a learner, and has lost its vote.
fn is_demoted(cluster: &Cluster) -> bool {
    let own = cluster.member(cluster.id());
    own.is_some_and(|own| own.standing == Standing::Learner)
        && !is_voter(cluster, cluster.id())
        && !under_way(cluster)
}

/// Dials the nodes that may have moved too, while there is no leader. They learn this node's address from the connection.
async fn introduce(cluster: &Cluster) {
    if cluster.heard_leader().is_some() {
        return;
    }
    let mut addresses = cluster.witness().movers();
    addresses.extend(cluster.hold().named().iter().cloned());
    addresses.remove(&cluster.config().address);
    join_all(addresses.iter().map(|address| cluster.identify(address))).await;
}

/// Tells the leader this node's new address.
async fn announce(cluster: &Cluster, changes: &MemberChanges) {
    let joiner = Joiner {
        id: cluster.id(),
        node: cluster.node(),
        replaces: false,
        honours: cluster.state().supported_versions(),
    };
    let leader = cluster.leadership().borrow().clone();
    let response = match leader.leader {
        _ if leader.here => changes.take_in(joiner).await,
        Some((id, _)) => match cluster.member(id) {
            Some(node) => cluster
                .ask(
                    Destination::Member(id, node),
                    PeerRequest::Join(joiner),
                    REQUEST_TIMEOUT,
                )
                .await
                .map(drop),
            None => return,
        },
        None => return,
    };
    if let Err(refusal) = response {
        tracing::debug!(reason = %refusal.failure, "cannot tell the leader the new address yet");
    }
}

/// The learners that are meant to vote, and can.
async fn ready_learners(cluster: &Cluster) -> Vec<NodeId> {
    let learners: Vec<NodeId> = cluster.members_known(|members| members.learner_ids().collect());
    let mut ready = Vec::new();
    for id in learners {
        let standing = cluster.member(id).map(|node| node.standing);
        if standing == Some(Standing::Voter) && has_caught_up(cluster, id).await {
            ready.push(id);
        }
    }
    ready
}

enum Intended {
    /// Propose this change now.
    Now(ChangeMembers<NodeId, Node>),
    /// A learner must catch up first.
    Later,
}

/// The next change that brings a node to its intended role.
fn intended(cluster: &Cluster, ready: &[NodeId]) -> Option<Intended> {
    if under_way(cluster) {
        return Some(Intended::Later);
    }
    let members = cluster.members_known(Membership::clone);
    if members.get_joint_config().len() > 1 {
        // An earlier leader stopped between the two steps of a change, so this one takes the second step. If a change
        // is under way here, it completes by itself.
        return Some(Intended::Now(ChangeMembers::AddVoterIds(BTreeSet::new())));
    }
    let mut later = false;
    for id in members.learner_ids() {
        let standing = members.get_node(&id).map(|node| node.standing);
        match standing {
            Some(Standing::Leaving) => {
                return Some(Intended::Now(ChangeMembers::RemoveNodes([id].into())));
            }
            Some(Standing::Voter) if ready.contains(&id) && in_sync(cluster, id) => {
                return Some(Intended::Now(ChangeMembers::AddVoterIds([id].into())));
            }
            Some(Standing::Voter) => later = true,
            Some(Standing::Learner) | None => {}
        }
    }
    later.then_some(Intended::Later)
}
