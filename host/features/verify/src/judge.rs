//! Decides which state is right: the one that a majority has.

use std::collections::{BTreeMap, BTreeSet};

use hostd_machine::Sum;
use hostd_protocol::NodeId;

/// The result of comparing the members' sums.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Judgement {
    /// Whether more than half of all members have the same state.
    pub(super) majority: bool,
    /// The members with the right state. Without a majority, these are all that answered if they agree, and otherwise
    /// none.
    pub(super) right: BTreeSet<NodeId>,
    /// The member with which the others are compared; `None` if none answered.
    pub(super) reference: Option<NodeId>,
}

/// `sums` has the sums of the members that answered. `members` is the number of all members: two of five that agree may
/// be wrong.
#[hostd_planted::site("blame-the-right")]
pub(super) fn judge(sums: Vec<(NodeId, Sum)>, members: usize) -> Judgement {
    let mut groups: BTreeMap<[u8; 32], BTreeSet<NodeId>> = BTreeMap::new();
    for (id, sum) in sums {
        groups.entry(sum.digest).or_default().insert(id);
    }
    let alone = groups.len() == 1;
    // If several groups have the same size, this takes the one with the lowest number. So every node gives the same
    // answer.
    let largest = groups
        .into_values()
        .min_by_key(|group| (usize::MAX - group.len(), group.first().copied()))
        .unwrap_or_default();
    let majority = largest.len() > members / 2;
    Judgement {
        majority,
        reference: largest.first().copied(),
        right: if majority || alone {
            largest
        } else {
            BTreeSet::new()
        },
    }
}
