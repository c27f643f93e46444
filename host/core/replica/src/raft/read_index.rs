//! Confirms the leadership for a read (`ReadIndex`; Ongaro's dissertation, section 6.4): a majority must accept heartbeats
//! that were sent after the read began. That depends on no clock.
//!
//! Each round sends its own heartbeats. Those of openraft wait for the answer to the one before, and it can take the answer
//! to an older one for that to a newer one ([`super::heartbeats`]).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{Stream, StreamExt, future::BoxFuture};
use hostd_protocol::NodeId;
use openraft::{network::RPCOption, raft::AppendEntriesRequest};

use super::heartbeats::PeerClient;
use crate::types::{Node, Vote};

/// Calls [`heartbeat`] with a client for this member.
pub(crate) type SendHeartbeat =
    Box<dyn Fn(NodeId, &Node, Vote) -> BoxFuture<'static, bool> + Send + Sync>;

/// Whether a node accepts the leader with this vote. The heartbeat names no entry and no commit, so the follower neither
/// writes to its disk nor waits for it.
pub(crate) async fn heartbeat(mut client: impl PeerClient, vote: Vote, within: Duration) -> bool {
    let request = AppendEntriesRequest {
        vote,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    let answer = client.append_entries(request, RPCOption::new(within)).await;
    matches!(answer, Ok(Ok(_)))
}

/// Whether a majority of each of these sets of voters accepts the leader `own`. Ends as soon as the answers decide that.
pub(crate) async fn majority_accepts(
    voters: &[BTreeSet<NodeId>],
    own: NodeId,
    mut answers: impl Stream<Item = (NodeId, bool)> + Unpin,
) -> bool {
    let mut known = BTreeMap::from([(own, true)]);
    loop {
        let has_majority = |if_silent: bool| {
            let accepts = |voter: &&NodeId| known.get(*voter).copied().unwrap_or(if_silent);
            let is_enough = |set: &BTreeSet<_>| set.iter().filter(accepts).count() > set.len() / 2;
            !voters.is_empty() && voters.iter().all(is_enough)
        };
        if has_majority(false) == has_majority(true) {
            return has_majority(false);
        }
        let Some((voter, accepts)) = answers.next().await else {
            return false;
        };
        known.insert(voter, accepts);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, stream};

    use super::*;

    /// What leader 1 decides after these answers; `None` if it waits for more.
    fn decided(voters: &[&[NodeId]], answers: &[(NodeId, bool)]) -> Option<bool> {
        let sets = voters.iter().map(|set| set.iter().copied().collect());
        let sets: Vec<_> = sets.collect();
        let answers = stream::iter(answers.iter().copied()).chain(stream::pending());
        majority_accepts(&sets, 1, answers).now_or_never()
    }

    #[test]
    fn a_round_ends_as_soon_as_a_majority_is_reached_or_impossible() {
        assert_eq!(decided(&[&[1]], &[]), Some(true));
        assert_eq!(decided(&[], &[]), Some(false));
        assert_eq!(decided(&[&[2]], &[]), None, "the leader does not vote");
        let three: &[&[NodeId]] = &[&[1, 2, 3]];
        assert_eq!(decided(three, &[(2, false), (4, true)]), None);
        assert_eq!(decided(three, &[(2, true)]), Some(true));
        assert_eq!(decided(three, &[(2, false), (3, false)]), Some(false));
    }

    #[test]
    fn both_sets_of_voters_must_accept_while_they_change() {
        let change: &[&[NodeId]] = &[&[1, 2, 3], &[1, 4, 5]];
        assert_eq!(decided(change, &[(2, true), (3, true)]), None);
        assert_eq!(decided(change, &[(2, true), (5, true)]), Some(true));
        assert_eq!(decided(change, &[(4, false), (5, false)]), Some(false));
    }
}
