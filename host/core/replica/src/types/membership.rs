//! The members of a cluster, and how Raft gets from one set of voters to another.
//!
//! These types are encoded in the log, in the state and in messages, so their fields never change.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    fmt,
};

use hostd_protocol::NodeId;
use openraft::{
    ChangeMembers,
    errors::MembershipError,
    membership::{NodeRef, NodeRole, RaftMembership, RaftMembershipEdit},
};
use serde::{Deserialize, Serialize};

/// What the membership knows about a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// `host:port` that the others dial.
    pub address: String,
    /// Random number made with the node's data directory. A node that returns with another one has lost its log, and
    /// with it the promises that it made. It counts as another member.
    pub incarnation: u64,
    /// The node's intended role. Part of the membership, so that a leader completes changes that an earlier one began.
    pub standing: Standing,
}

/// The intended role of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// A voter; a learner until it is in sync.
    #[default]
    Voter,
    /// A learner.
    Learner,
    /// It is to be removed.
    Leaving,
}

impl fmt::Display for Node {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}#{:016x}", self.address, self.incarnation)
    }
}

/// Members by id, voters and learners alike.
pub type Nodes = BTreeMap<NodeId, Node>;

/// A set of voters and learners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    voters: Vec<BTreeSet<NodeId>>,
    nodes: Nodes,
}

impl Membership {
    /// The sets of voters, as [`Self::get_joint_config`] returns them, and all members.
    pub fn new(voters: Vec<BTreeSet<NodeId>>, nodes: Nodes) -> Self {
        Self { voters, nodes }
    }

    /// The sets of voters, each of which must give a majority: one, or the old and the new ones during a change.
    pub fn get_joint_config(&self) -> &Vec<BTreeSet<NodeId>> {
        &self.voters
    }

    /// All members.
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeId, &Node)> {
        self.nodes.iter()
    }

    /// The member with this number.
    pub fn get_node(&self, id: &NodeId) -> Option<&Node> {
        self.nodes.get(id)
    }

    /// The members that vote in any set, in rising order.
    pub fn voter_ids(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|id| self.votes(*id))
    }

    /// The other members, in rising order.
    pub fn learner_ids(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|id| !self.votes(*id))
    }

    fn votes(&self, id: NodeId) -> bool {
        self.voters.iter().any(|voters| voters.contains(&id))
    }
}

/// All nodes vote.
impl From<Nodes> for Membership {
    fn from(nodes: Nodes) -> Self {
        Self::new(vec![nodes.keys().copied().collect()], nodes)
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

impl RaftMembership for Membership {
    type NodeId = NodeId;
    type Node = Node;
    type QuorumSet = Vec<BTreeSet<NodeId>>;
    type Iter = std::vec::IntoIter<NodeId>;

    fn read_quorum_set(&self) -> Self::QuorumSet {
        self.voters.clone()
    }

    fn write_quorum_set(&self) -> Self::QuorumSet {
        self.voters.clone()
    }

    /// Every change of the voters goes through joint consensus (Ongaro's dissertation, section 4.3). openraft's own
    /// membership adds or removes a single voter in one step. But the lease and the checks for old copies assume that a
    /// node becomes the only voter only after the earlier voters have committed that, and older releases assume the same.
    fn supports_direct_transition_to(&self, other: &Self) -> bool {
        self.voters.iter().any(|set| other.voters.contains(set))
    }

    fn joint_with(&self, goal: &Self) -> Self {
        let added = goal.voters.iter().filter(|set| !self.voters.contains(set));
        let voters = self.voters.iter().chain(added);
        let mut joint = Self::new(voters.cloned().collect(), goal.nodes.clone());
        for (id, node) in &self.nodes {
            if joint.votes(*id) {
                joint.nodes.entry(*id).or_insert_with(|| node.clone());
            }
        }
        joint
    }

    fn get_node(&self, id: &NodeId) -> Option<NodeRef<'_, Node>> {
        let votes = self.votes(*id);
        Some(NodeRef {
            node: self.nodes.get(id)?,
            role: if votes {
                NodeRole::ReceiveLogs | NodeRole::Campaigner
            } else {
                NodeRole::ReceiveLogs
            },
            is_read_voter: votes,
            is_write_voter: votes,
        })
    }

    fn node_ids(&self) -> Self::Iter {
        self.nodes.keys().copied().collect::<Vec<_>>().into_iter()
    }
}

impl RaftMembershipEdit<Membership> for ChangeMembers<NodeId, Node> {
    type Error = Infallible;

    /// Any change also completes one that an earlier leader has begun.
    fn apply(
        self,
        members: &Membership,
        retain: bool,
    ) -> Result<Membership, MembershipError<NodeId, Infallible>> {
        let newest = Vec::from_iter(members.voters.last().cloned());
        let before = openraft::Membership::new(newest, members.nodes.clone())?;
        let goal = self.apply(&before, retain)?;
        let nodes = goal.nodes().map(|(id, node)| (*id, node.clone()));
        Ok(Membership::new(
            goal.get_joint_config().clone(),
            nodes.collect(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// openraft requires that each quorum of the result is a quorum of both memberships.
    #[test]
    fn a_change_during_another_one_keeps_all_sets_of_voters() {
        let nodes = Nodes::from([1, 2, 3].map(|id| (id, Node::default())));
        let sets = [BTreeSet::from([1, 2, 3]), [2, 3].into(), [3].into()];
        let before = Membership::new(sets[..2].to_vec(), nodes);
        let remove = ChangeMembers::<NodeId, Node>::RemoveVoters([2].into());
        let goal = remove.apply(&before, true).unwrap();
        assert_eq!(before.joint_with(&goal).voters, sets);
    }

    #[test]
    fn a_single_voter_is_removed_by_joint_consensus() {
        let before = Membership::from(Nodes::from([1, 2].map(|id| (id, Node::default()))));
        let remove = ChangeMembers::<NodeId, Node>::RemoveVoters([1].into());
        let goal = remove.apply(&before, true).unwrap();
        assert!(goal.learner_ids().eq([1]));
        assert!(!before.supports_direct_transition_to(&goal));
        let joint = before.joint_with(&goal);
        assert_eq!(joint.voters, [BTreeSet::from([1, 2]), BTreeSet::from([2])]);
        assert!(joint.supports_direct_transition_to(&goal));
        let nothing = ChangeMembers::<NodeId, Node>::AddVoterIds(BTreeSet::new());
        assert_eq!(nothing.apply(&joint, true).unwrap(), goal);
    }
}
