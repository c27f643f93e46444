//! Errors for callers whose commands Raft refuses. It must not know what the commands are.

use hostd_protocol::{Failure, FailureCode, NodeId};
use openraft::errors::{ClientWriteError, ForwardReason, ForwardToLeader};

use crate::{
    messages::Refusal,
    types::{Node, TypeConfig},
};

/// The error for a caller when Raft does not accept an entry.
pub(crate) fn refusal(error: ClientWriteError<TypeConfig>) -> Refusal {
    match error {
        ClientWriteError::ForwardToLeader(forward) => Refusal::untouched(not_leader(&forward)),
        ClientWriteError::LogEntryDiscarded(forward) => Refusal::unknown(Failure {
            code: FailureCode::Timeout,
            message: "the leader changed while the command was under way; its outcome is unknown"
                .into(),
            leader: leader_of(&forward),
        }),
        other => Refusal::untouched(Failure::new(
            FailureCode::InvalidArgument,
            other.to_string(),
        )),
    }
}

/// The error when the leader has no majority, with the way out if the members are lost permanently.
const NO_QUORUM: &str = "the leader cannot reach a majority of the members. Start them again; if they \
     are lost permanently, see `hostd recover-cluster --help`";

/// See [`NO_QUORUM`].
pub(crate) fn no_quorum() -> Failure {
    Failure::new(FailureCode::NoQuorum, NO_QUORUM)
}

/// The error when no leader is known.
const NO_LEADER: &str = "no leader is known: an election is going on, or this node reaches no majority \
     of the members. Start them again; if they are lost permanently, see `hostd recover-cluster --help`";

/// See [`NO_LEADER`].
pub(crate) fn no_leader() -> Failure {
    Failure::new(FailureCode::NoLeader, NO_LEADER)
}

/// The error of a node that knows of its removal.
pub(crate) fn removed() -> Failure {
    let message = "this node was removed from its cluster. Stop it; to bring it back, start it with --recover, or again with --peers";
    Failure::new(FailureCode::NoLeader, message)
}

/// The error of a node that is not a working leader, or is one no longer.
pub(crate) fn not_leader(forward: &ForwardToLeader<TypeConfig>) -> Failure {
    let (code, message) = match forward.reason {
        ForwardReason::LeaseExpired => (FailureCode::NoQuorum, NO_QUORUM),
        ForwardReason::LeadershipTransfer => (
            FailureCode::NoLeader,
            "another node is about to lead; try again in a moment",
        ),
        ForwardReason::NotLeader => (FailureCode::NoLeader, "this node is not the leader"),
    };
    Failure {
        code,
        message: message.into(),
        leader: leader_of(forward),
    }
}

fn leader_of(forward: &ForwardToLeader<TypeConfig>) -> Option<(NodeId, String)> {
    let node: &Node = forward.leader_node.as_ref()?;
    Some((forward.leader_id?, node.address.clone()))
}

/// The error when this node stopped while a command was under way.
pub fn stopped() -> Refusal {
    Refusal::unknown(hostd_protocol::cause::Unavailable::Stopping.into())
}
