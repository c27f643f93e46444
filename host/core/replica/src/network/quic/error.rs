//! Why a request to a peer has failed, and how that is reported to Raft.

use openraft::errors::{NetworkError, RPCError, Unreachable};
use thiserror::Error;

use crate::types::TypeConfig;

pub(super) type RaftError = RPCError<TypeConfig>;

/// Why a peer did not answer.
#[derive(Clone, Debug, Error)]
pub(crate) enum PeerError {
    /// It cannot be reached; nothing was sent.
    #[error("{0}")]
    Unreachable(String),
    /// The connection was lost, or it took too long; the request may have arrived.
    #[error("{0}")]
    Broken(String),
    /// It has answered with an error.
    #[error("{0}")]
    Refused(String),
    /// One of the two nodes refuses the other, and that will not change.
    #[error("{0}")]
    Unwelcome(String),
}

pub(super) fn rpc_error(lost: PeerError) -> RaftError {
    match lost {
        PeerError::Unreachable(reason) | PeerError::Unwelcome(reason) => unreachable(&reason),
        PeerError::Broken(reason) | PeerError::Refused(reason) => network(&reason),
    }
}

pub(super) fn unreachable(reason: &str) -> RaftError {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

pub(super) fn network(reason: &str) -> RaftError {
    RPCError::Network(NetworkError::from_string(reason))
}
