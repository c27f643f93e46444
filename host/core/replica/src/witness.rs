//! What this node has seen of the other members' directories. It is only in memory, and a probe asks for it.
//!
//! This module must not know what follows from it.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::NodeId;
use parking_lot::Mutex;

use crate::types::{Node, Nodes};

/// Addresses of moved nodes that are kept.
const MOVERS_MAX: usize = 64;

/// Why a member may have writes that the cluster lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dispute {
    /// Its log contradicts the cluster's, and it is held.
    Held,
    /// Its log contradicts this node's, and its process with this boot number still dials the members.
    OtherLog(u64),
    /// It belongs to another cluster.
    OtherCluster,
}

#[derive(Default)]
pub(crate) struct Witness {
    /// By number: an incarnation, and the index of a committed entry that it has had on disk.
    acknowledged: Mutex<BTreeMap<NodeId, (u64, u64)>>,
    /// The incarnations of the members that have writes which the cluster may lack.
    disputed: Mutex<BTreeMap<NodeId, (u64, Dispute)>>,
    /// The addresses of moved nodes that have probed this one, which may not know them otherwise.
    movers: Mutex<BTreeSet<String>>,
    /// The process and the term of the last leader whose log has agreed with this node's.
    leader: Mutex<(u64, u64)>,
}

impl Witness {
    pub(crate) fn note_acknowledged(&self, id: NodeId, incarnation: u64, index: u64) {
        let mut all = self.acknowledged.lock();
        let known = all
            .get(&id)
            .filter(|it| it.0 == incarnation)
            .map_or(0, |it| it.1);
        all.insert(id, (incarnation, index.max(known)));
    }

    pub(crate) fn acknowledged(&self, id: NodeId) -> Option<(u64, u64)> {
        self.acknowledged.lock().get(&id).copied()
    }

    pub(crate) fn note_dispute(&self, id: NodeId, member: &Node, why: Dispute) {
        self.disputed.lock().insert(id, (member.incarnation, why));
    }

    /// A process of the member has dialled this node, so it is not held.
    pub(crate) fn end_dispute(&self, id: NodeId, boot: u64) {
        let stays = |it: Dispute| it == Dispute::OtherLog(boot);
        self.disputed
            .lock()
            .retain(|known, it| *known != id || stays(it.1));
    }

    /// The disputed ones of these members. A directory that was replaced does not count.
    pub(crate) fn disputed(&self, members: &Nodes) -> BTreeMap<NodeId, Dispute> {
        let all = self.disputed.lock();
        let dispute = |(id, node): (&NodeId, &Node)| {
            let found = all.get(id).filter(|it| it.0 == node.incarnation)?;
            Some((*id, found.1))
        };
        members.iter().filter_map(dispute).collect()
    }

    pub(crate) fn note_mover(&self, address: &str) {
        let mut all = self.movers.lock();
        if all.len() < MOVERS_MAX {
            all.insert(address.to_owned());
        }
    }

    pub(crate) fn movers(&self) -> BTreeSet<String> {
        self.movers.lock().clone()
    }

    pub(crate) fn note_leader(&self, boot: u64, term: u64) {
        *self.leader.lock() = (boot, term);
    }

    pub(crate) fn knows_leader(&self, boot: u64, term: u64) -> bool {
        *self.leader.lock() == (boot, term)
    }
}
