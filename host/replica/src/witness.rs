//! What this node has seen of the other members' directories. It is only in memory, and a probe asks for it.
//!
//! This module must not know what follows from it.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::NodeId;
use parking_lot::Mutex;

use crate::types::Nodes;

/// Addresses of moved nodes that are kept.
const MOVERS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct Witness {
    /// By number: an incarnation, and the index of a committed entry that it has had on disk.
    acknowledged: Mutex<BTreeMap<NodeId, (u64, u64)>>,
    /// The incarnations of the members that wait with writes which the cluster may lack.
    disputed: Mutex<BTreeMap<NodeId, u64>>,
    /// The addresses of moved nodes that have probed this one, which may not know them otherwise.
    movers: Mutex<BTreeSet<String>>,
    /// The process and the term of the last leader whose log was compared with this node's.
    compared: Mutex<(u64, u64)>,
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

    /// With `None`, the member takes part again.
    pub(crate) fn note_dispute(&self, id: NodeId, incarnation: Option<u64>) {
        let mut all = self.disputed.lock();
        all.remove(&id);
        all.extend(incarnation.map(|it| (id, it)));
    }

    /// The disputed ones of these members. A directory that was replaced does not count.
    pub(crate) fn disputed(&self, members: &Nodes) -> Vec<NodeId> {
        let all = self.disputed.lock();
        let disputed = members
            .iter()
            .filter(|(id, node)| all.get(id) == Some(&node.incarnation));
        disputed.map(|(id, _)| *id).collect()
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

    /// Whether this is the first message of a leader's process in a term.
    pub(crate) fn is_new_leader(&self, boot: u64, term: u64) -> bool {
        std::mem::replace(&mut *self.compared.lock(), (boot, term)) != (boot, term)
    }
}
