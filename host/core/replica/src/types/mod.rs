//! The types that openraft is configured with: log entries, nodes, and the results of applying.
//!
//! Everything in this crate builds on them. This module must not know anything of it.

mod membership;
pub mod wire;

use std::{fmt, ops::Range};

use bytes::Bytes;
use hostd_machine::Position;
use hostd_protocol::{Entry, NodeId, Outcome, TimeNs, codec};
use openraft::{
    ChangeMembers, EntryPayload, RaftTypeConfig,
    impls::{BoxedErrorSource, InlineBatch, leader_id_std},
    raft::responder::Responder,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::Instant;

pub use self::membership::{Membership, Node, Nodes, Standing};

/// The only Raft group so far.
pub(crate) const GROUP: u64 = 0;

/// A clone's identity has this before the usual 16 hexadecimal digits. All releases accept such an identity.
pub(crate) const CLONE_PREFIX: &str = "c10e";

/// Whether the cluster with this identity was made by `hostctl backup clone`. It never replaces its original.
pub(crate) fn is_clone(cluster: &str) -> bool {
    cluster
        .strip_prefix(CLONE_PREFIX)
        .is_some_and(|it| it.len() == 16)
}

/// Raft's types in hostd.
///
/// Leader ids are of the standard kind: at most one leader in a term, so a term and an index
/// name a log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl RaftTypeConfig for TypeConfig {
    type D = Payload;
    type R = Applied;
    type NodeId = NodeId;
    type Node = Node;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = ChangeMembers<NodeId, Node>;
    type Payload = EntryPayload<Payload, Membership>;
    type Entry = LogEntry;
    #[allow(deprecated)]
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = Callback<T>
    where
        T: Send + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// A term with the node that stands for it or leads it.
pub type LeaderId = leader_id_std::LeaderId<u64, NodeId>;
/// A term with its leader, as a log id holds it.
pub type CommittedLeaderId = <LeaderId as openraft::vote::RaftLeaderId>::Committed;
/// A vote, cast or committed.
pub type Vote = openraft::impls::Vote<LeaderId>;
/// The name of a log entry.
pub type LogId = openraft::LogId<CommittedLeaderId>;
/// A log entry.
pub type LogEntry = openraft::Entry<CommittedLeaderId, EntryPayload<Payload, Membership>>;
/// A set of voters and learners with the log entry that made it.
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;

/// The last entry of a snapshot, and the members at that point.
pub type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;

/// A snapshot with its content.
pub type Snapshot<D> = openraft::Snapshot<CommittedLeaderId, Membership, D>;

/// How a node uses the vote in another node's answer: only as information that there is a candidate of that term. A
/// node learns who leads a term from the leader's own messages alone, which a leader sends to all members. A node that
/// leads itself with an old membership does not send them to all, so it gets no requests of the cluster's clients.
pub(crate) fn uncommitted(vote: Vote) -> Vote {
    Vote {
        committed: false,
        ..vote
    }
}

/// The log id of `index` in `term`.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

/// Term and index of a log id.
pub fn term_and_index(log_id: &LogId) -> (u64, u64) {
    (**log_id.committed_leader_id(), log_id.index())
}

/// A log id as the machine has it.
pub fn position(log_id: &LogId) -> Position {
    let (term, index) = term_and_index(log_id);
    Position { term, index }
}

/// A position as Raft has it.
pub(crate) fn position_log_id(position: Position) -> LogId {
    log_id(position.term, position.index)
}

/// The cluster's time at an entry, unless it is one of Raft's own.
pub fn time_of(entry: &LogEntry) -> Option<TimeNs> {
    let EntryPayload::Normal(payload) = &entry.payload else {
        return None;
    };
    // Every kind of entry begins with its time, so the commands need not be decoded.
    let (_kind, time): (u32, TimeNs) = codec::decode_prefix(payload.bytes()).ok()?;
    Some(time)
}

/// A [`hostd_protocol::Entry`] in its encoded form, which log and network pass on unchanged.
#[derive(Clone)]
pub struct Payload {
    bytes: Bytes,
}

impl Payload {
    /// Encodes an entry.
    pub fn new(entry: Entry) -> Self {
        Self {
            bytes: codec::encode(&entry).into(),
        }
    }

    /// An entry that is encoded already.
    pub fn from_bytes(bytes: Bytes) -> Self {
        Self { bytes }
    }

    /// The encoded form.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.bytes.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = serde_bytes::ByteBuf::deserialize(deserializer)?;
        Ok(Self::from_bytes(bytes.into_vec().into()))
    }
}

/// What applying an entry answers to the node that proposed it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Applied {
    /// One outcome per command of a batch; none for other entries.
    pub outcomes: Vec<Outcome>,
    /// The fuel that each command used.
    pub fuel: Vec<u64>,
    /// When the machine worked on the entry.
    pub during: Option<Range<Instant>>,
    /// The changes in memory after the entry.
    pub overlay: Overlay,
}

/// The size of the changes since the last checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overlay {
    /// All of them.
    pub bytes: u64,
    /// The growth by the last entry.
    pub added_bytes: u64,
}

/// Raft's answer to a proposal, given to a function.
///
/// The function runs exactly once: with `None` when Raft drops the proposal without an answer,
/// which it does when it stops.
pub struct Callback<T>(Option<Box<dyn FnOnce(Option<T>) + Send>>);

impl<T> Callback<T> {
    /// Calls `function` with the answer.
    pub fn new(function: impl FnOnce(Option<T>) + Send + 'static) -> Self {
        Self(Some(Box::new(function)))
    }
}

impl<T> Drop for Callback<T> {
    fn drop(&mut self) {
        if let Some(function) = self.0.take() {
            function(None);
        }
    }
}

impl<T: Send + 'static> Responder<TypeConfig, T> for Callback<T> {
    fn on_complete(mut self, result: T) {
        if let Some(function) = self.0.take() {
            function(Some(result));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> Entry {
        Entry::Checkpoint {
            time: 7,
            previous: None,
        }
    }

    #[test]
    fn a_payload_is_sent_encoded_and_decoded_when_it_is_used() {
        let sent = Payload::new(entry());
        let wire = codec::encode(&sent);
        let received: Payload = codec::decode(&wire).unwrap();
        assert_eq!(received, sent);
        assert_eq!(codec::decode::<Entry>(received.bytes()), Ok(entry()));
    }

    #[test]
    fn a_dropped_callback_calls_its_function() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let answered = Callback::new({
            let sender = sender.clone();
            move |answer: Option<u8>| sender.send(answer).unwrap()
        });
        drop(Callback::<u8>::new(move |answer| {
            sender.send(answer).unwrap();
        }));
        answered.on_complete(3);
        let answers: Vec<_> = receiver.iter().collect();
        assert_eq!(answers, vec![None, Some(3)]);
    }
}
