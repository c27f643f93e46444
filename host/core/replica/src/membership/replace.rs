//! A member that lost its data returns under its number, with an empty directory.
//!
//! The lost directory has made promises: for whom it voted in each term, and which entries it has on disk. The empty
//! one does not know them. If it answered in place of the lost one, a term could have two leaders, or a leader could
//! lack acknowledged entries. Three rules prevent that:
//!
//! 1. **A member is a number and an incarnation**, the random number of its directory. Pre-votes, votes,
//!    entries, heartbeats and snapshots go only over a connection to the incarnation that the sender's
//!    own membership names. So no node takes an answer of the new directory for one of the lost one,
//!    however old its membership is.
//! 2. **The lost directory loses its vote before the new one is a member**, by a committed change. A
//!    majority of the remaining voters has that change on disk. A candidate without it gets no vote of
//!    theirs, because its log is older, and the others are no majority. The new directory is then added
//!    as a learner with an empty log. Raft makes one change of the membership at a time, so the order
//!    holds. The number is removed and added again, rather than changed, so that the leader forgets
//!    which entries the lost directory had.
//! 3. **The new directory stands for election only once the membership names it.** On its way there its
//!    log shows it the memberships of the past, in which its number votes, perhaps alone: see
//!    [`super::elections`].
//!
//! It votes again once it is in sync, by the change that makes every learner a voter. If the new
//! directory is lost as well, the same steps replace that one.

use hostd_protocol::NodeId;
use openraft::ChangeMembers;
use tokio::time::Instant;

use super::{
    members::{invalid, is_voter, keep_a_voter, lag},
    propose::{CHECK_INTERVAL, propose},
};
use crate::{
    cluster::Cluster,
    messages::Refusal,
    types::{Node, Standing},
};

/// After so many of the longest election timeouts without an answer, a member counts as stopped.
const GONE_AFTER_ELECTIONS: u32 = 4;

/// Replaces the member `old` by `node`. Runs on the leader, while no other change is under way. An interrupted attempt
/// is continued: the members show how far it came.
#[hostd_planted::site("keep-old-vote")]
pub(super) async fn replace(
    cluster: &Cluster,
    id: NodeId,
    old: Node,
    node: Node,
    deadline: Instant,
) -> Result<(), Refusal> {
    await_gone(cluster, id, &old, deadline).await?;
    tracing::info!(
        node = id,
        address = node.address,
        "a member comes back with an empty directory; it takes the place of the old one and gets all data anew"
    );
    let standing = match old.standing {
        Standing::Learner => Standing::Learner,
        Standing::Voter | Standing::Leaving => Standing::Voter,
    };
    let node = Node { standing, ..node };
    remove_vote(cluster, id, old, deadline).await?;
    propose(cluster, ChangeMembers::RemoveNodes([id].into()), deadline).await?;
    propose(
        cluster,
        ChangeMembers::AddNodes([(id, node)].into()),
        deadline,
    )
    .await
}

/// Makes a voter a learner.
pub(super) async fn remove_vote(
    cluster: &Cluster,
    id: NodeId,
    node: Node,
    deadline: Instant,
) -> Result<(), Refusal> {
    if !is_voter(cluster, id) {
        return Ok(());
    }
    keep_a_voter(cluster, id)?;
    let leaving = Node {
        standing: Standing::Leaving,
        ..node
    };
    let changes = vec![
        ChangeMembers::SetNodes([(id, leaving)].into()),
        ChangeMembers::RemoveVoters([id].into()),
    ];
    propose(cluster, ChangeMembers::Batch(changes), deadline).await
}

/// Waits until the old member does not answer any more. If it still answers after that time, two machines have the same
/// number.
async fn await_gone(
    cluster: &Cluster,
    id: NodeId,
    old: &Node,
    deadline: Instant,
) -> Result<(), Refusal> {
    let time_limit = cluster.config().timing.election_max * GONE_AFTER_ELECTIONS;
    let deadline = deadline.min(Instant::now() + time_limit);
    while id == cluster.id() || lag(cluster, id).is_some() {
        if Instant::now() + CHECK_INTERVAL >= deadline {
            return Err(invalid(format!(
                "{}, which still answers: stop that one first, or take another number",
                number_in_use_by(id, &old.address)
            )));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    Ok(())
}

pub(super) fn number_in_use_by(id: NodeId, address: &str) -> String {
    format!("node number {id} is in use, by the member at {address}")
}

/// The answer to a node that has the number of a member and another directory.
pub(crate) fn number_in_use(id: NodeId, address: &str) -> String {
    format!(
        "{}; if that is this node and it lost its data, start it with --recover: it then takes the \
         place of the old one and gets all data anew",
        number_in_use_by(id, address)
    )
}
