//! Raft's values as they are encoded, in messages and on disk.
//!
//! openraft is built without its feature `serde`, so none of its types can be encoded, and an update of it cannot change a
//! format. The types here are released formats: the order of their fields and variants never changes.

use hostd_protocol::{
    NodeId,
    codec::{self, DecodeError},
};
use openraft::{EntryPayload, raft};
use serde::{Deserialize, Serialize};

use super::{LogEntry, Membership, Payload, TypeConfig, log_id, term_and_index, uncommitted};

/// A vote, cast or committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    term: u64,
    voted_for: VotedFor,
    committed: bool,
}

/// Encoded as an `Option` that is never `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Option<NodeId>", into = "Option<NodeId>")]
struct VotedFor(NodeId);

impl TryFrom<Option<NodeId>> for VotedFor {
    type Error = &'static str;

    fn try_from(node: Option<NodeId>) -> Result<Self, Self::Error> {
        node.map(Self).ok_or("a vote names no node")
    }
}

impl From<VotedFor> for Option<NodeId> {
    fn from(node: VotedFor) -> Self {
        Some(node.0)
    }
}

impl From<super::Vote> for Vote {
    fn from(vote: super::Vote) -> Self {
        Self {
            term: vote.leader_id.term,
            voted_for: VotedFor(vote.leader_id.voted_for),
            committed: vote.committed,
        }
    }
}

impl From<Vote> for super::Vote {
    fn from(vote: Vote) -> Self {
        Self {
            committed: vote.committed,
            ..Self::new(vote.term, vote.voted_for.0)
        }
    }
}

/// Term and index of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogId(u64, u64);

impl From<super::LogId> for LogId {
    fn from(id: super::LogId) -> Self {
        let (term, index) = term_and_index(&id);
        Self(term, index)
    }
}

impl From<LogId> for super::LogId {
    fn from(LogId(term, index): LogId) -> Self {
        log_id(term, index)
    }
}

/// A membership with the log entry that made it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredMembership(Option<LogId>, Membership);

impl From<&super::StoredMembership> for StoredMembership {
    fn from(stored: &super::StoredMembership) -> Self {
        Self(stored.log_id().map(Into::into), stored.membership().clone())
    }
}

impl From<StoredMembership> for super::StoredMembership {
    fn from(StoredMembership(id, members): StoredMembership) -> Self {
        Self::new(id.map(Into::into), members)
    }
}

/// A membership as the machine's state has it.
pub fn encode_membership(stored: &super::StoredMembership) -> Vec<u8> {
    codec::encode(&StoredMembership::from(stored))
}

/// The reverse of [`encode_membership`].
///
/// # Errors
/// The bytes are not a membership.
pub fn decode_membership(bytes: &[u8]) -> Result<super::StoredMembership, DecodeError> {
    codec::decode::<StoredMembership>(bytes).map(Into::into)
}

/// The last entry of a snapshot, and the members at that point.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapshotMeta {
    /// The last entry.
    pub last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    /// Always empty.
    snapshot_id: String,
}

impl From<super::SnapshotMeta> for SnapshotMeta {
    fn from(meta: super::SnapshotMeta) -> Self {
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: (&meta.last_membership).into(),
            snapshot_id: String::new(),
        }
    }
}

impl From<SnapshotMeta> for super::SnapshotMeta {
    fn from(meta: SnapshotMeta) -> Self {
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: meta.last_membership.into(),
        }
    }
}

/// What a log entry contains.
#[derive(Debug, Serialize, Deserialize)]
enum Content {
    Blank,
    Normal(Payload),
    Membership(Membership),
}

/// Log entries for a follower, or a heartbeat.
#[derive(Debug, Serialize, Deserialize)]
pub struct AppendRequest {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<(LogId, Content)>,
    leader_commit: Option<LogId>,
}

impl From<raft::AppendEntriesRequest<TypeConfig>> for AppendRequest {
    fn from(request: raft::AppendEntriesRequest<TypeConfig>) -> Self {
        let entries = request.entries.into_iter().map(|entry| {
            let content = match entry.payload {
                EntryPayload::Blank => Content::Blank,
                EntryPayload::Normal(payload) => Content::Normal(payload),
                EntryPayload::Membership(members) => Content::Membership(members),
            };
            (entry.log_id.into(), content)
        });
        Self {
            vote: request.vote.into(),
            prev_log_id: request.prev_log_id.map(Into::into),
            entries: entries.collect(),
            leader_commit: request.leader_commit.map(Into::into),
        }
    }
}

impl From<AppendRequest> for raft::AppendEntriesRequest<TypeConfig> {
    fn from(request: AppendRequest) -> Self {
        let entries = request.entries.into_iter().map(|(id, content)| LogEntry {
            log_id: id.into(),
            payload: match content {
                Content::Blank => EntryPayload::Blank,
                Content::Normal(payload) => EntryPayload::Normal(payload),
                Content::Membership(members) => EntryPayload::Membership(members),
            },
        });
        Self {
            vote: request.vote.into(),
            prev_log_id: request.prev_log_id.map(Into::into),
            entries: entries.collect(),
            leader_commit: request.leader_commit.map(Into::into),
        }
    }
}

/// The answer to an [`AppendRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendResponse {
    /// The follower has all entries of the request on disk.
    Success,
    /// It has those up to this one. No release sends this.
    PartialSuccess(Option<LogId>),
    /// It lacks the entry before the request's first.
    Conflict,
    /// It has a newer vote.
    HigherVote(Vote),
}

impl From<raft::AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: raft::AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(raft::AppendError::Conflict { .. }) => Self::Conflict,
            Err(raft::AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl AppendResponse {
    /// What this says about a request with the entries after `prev` up to `last`. A conflict has no hint, so the leader
    /// searches for the end of the common log.
    ///
    /// # Errors
    /// The answer is impossible for this request.
    pub fn into_result(
        self,
        prev: Option<super::LogId>,
        last: Option<super::LogId>,
    ) -> Result<raft::AppendResult<TypeConfig>, &'static str> {
        Ok(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(matching) => Ok(matching.map(Into::into)),
            Self::Conflict => Err(raft::AppendError::Conflict {
                log_id: prev.ok_or("the answer is a conflict before the first entry")?,
                hint: None,
            }),
            Self::HigherVote(vote) => Err(raft::AppendError::HigherVote(uncommitted(vote.into()))),
        })
    }
}

/// A candidate's request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// The leader of the term before has asked the candidate to take over.
    pub(crate) leadership_transfer: bool,
}

impl VoteRequest {
    /// The last entry of the candidate's log.
    pub(crate) fn last_log_id(&self) -> Option<super::LogId> {
        self.last_log_id.map(Into::into)
    }
}

impl From<raft::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: raft::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.into(),
            last_log_id: request.last_log_id.map(Into::into),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

/// As a request that no leader has asked for.
impl From<VoteRequest> for raft::VoteRequest<TypeConfig> {
    fn from(request: VoteRequest) -> Self {
        Self::new(request.vote.into(), request.last_log_id.map(Into::into))
    }
}

impl VoteRequest {
    /// The request for a node whose vote is `own`. Raft wants to know which leader has asked for a transfer, and the
    /// message does not name it. But a term has one leader, so it is this node's if that leads the term before.
    pub(crate) fn for_voter(self, own: super::Vote) -> raft::VoteRequest<TypeConfig> {
        let follows = own.committed && self.vote.term.checked_sub(1) == Some(own.leader_id.term);
        raft::VoteRequest {
            leadership_transfer_from: (self.leadership_transfer && follows).then_some(own),
            ..self.into()
        }
    }
}

/// The answer to a [`VoteRequest`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct VoteResponse {
    vote: Vote,
    granted: bool,
    last_log_id: Option<LogId>,
}

impl From<raft::VoteResponse<TypeConfig>> for VoteResponse {
    fn from(response: raft::VoteResponse<TypeConfig>) -> Self {
        Self {
            vote: response.vote.into(),
            granted: response.vote_granted,
            last_log_id: response.last_log_id.map(Into::into),
        }
    }
}

impl From<VoteResponse> for raft::VoteResponse<TypeConfig> {
    fn from(response: VoteResponse) -> Self {
        Self {
            vote: response.vote.into(),
            vote_granted: response.granted,
            last_log_id: response.last_log_id.map(Into::into),
        }
    }
}

/// A leader's message to all voters that one of them is to take over.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct TransferRequest {
    from: Vote,
    to: NodeId,
    last_log_id: Option<LogId>,
}

impl From<raft::TransferLeaderRequest<TypeConfig>> for TransferRequest {
    fn from(request: raft::TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            from: (*request.from_leader()).into(),
            to: *request.to_node_id(),
            last_log_id: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<TransferRequest> for raft::TransferLeaderRequest<TypeConfig> {
    fn from(request: TransferRequest) -> Self {
        let last_log_id = request.last_log_id.map(Into::into);
        Self::new(request.from.into(), request.to, last_log_id)
    }
}

/// Why a node refuses a [`TransferRequest`]: what the leader expected, and what the node has.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum TransferError {
    /// It has another vote.
    VoteChanged(Vote, Vote),
    /// It lacks entries.
    LogNotFlushed(Option<LogId>, Option<LogId>),
}

impl From<raft::TransferLeaderError<TypeConfig>> for TransferError {
    fn from(error: raft::TransferLeaderError<TypeConfig>) -> Self {
        match error {
            raft::TransferLeaderError::VoteChanged { expected, actual } => {
                Self::VoteChanged(expected.into(), actual.into())
            }
            raft::TransferLeaderError::LogNotFlushed { expected, actual } => {
                Self::LogNotFlushed(expected.map(Into::into), actual.map(Into::into))
            }
        }
    }
}

impl From<TransferError> for raft::TransferLeaderError<TypeConfig> {
    fn from(error: TransferError) -> Self {
        match error {
            TransferError::VoteChanged(expected, actual) => Self::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            TransferError::LogNotFlushed(expected, actual) => Self::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types;

    #[test]
    fn a_transfer_counts_only_for_the_leader_of_the_term_before() {
        let request = VoteRequest {
            vote: types::Vote::new(4, 5).into(),
            last_log_id: None,
            leadership_transfer: true,
        };
        let from = |request: VoteRequest, own| request.for_voter(own).leadership_transfer_from;
        let leader = types::Vote::new_committed(3, 2);
        assert_eq!(from(request, leader), Some(leader));
        assert_eq!(from(request, types::Vote::new_committed(2, 2)), None);
        assert_eq!(from(request, types::Vote::new(3, 2)), None);
        let ordinary = VoteRequest {
            leadership_transfer: false,
            ..request
        };
        assert_eq!(from(ordinary, leader), None);
    }

    #[test]
    fn impossible_values_are_refused() {
        assert!(codec::decode::<Vote>(&[3, 0, 1]).is_err());
        assert!(AppendResponse::Conflict.into_result(None, None).is_err());
    }
}
