//! The messages that nodes send each other.
//!
//! A node dials each peer to which it has to send something, and opens bidirectional streams on the connection. All of
//! them are long-lived, except those for snapshots. The first frame of a stream is an [`Opening`]; what follows is one
//! kind of question and answer:
//!
//! ```text
//! control    heartbeats, votes, leadership transfer     answered in any order
//! append     log entries, one stream per log and peer   answered in order
//! forward    commands, read indexes, membership         answered in any order
//! snapshot   one snapshot                               answered once, at the end
//! ```
//!
//! Frames are those of [`hostd_protocol::codec`]. Every question names its Raft group, so that
//! several groups can share a connection.
//!
//! This module must not know who sends the messages, or how.

use std::time::Duration;

use hostd_machine::{RowsAnswer, RowsQuestion};
use hostd_protocol::{
    CertificateWarning, ClockComparison, Command, EngineIdentity, EnrollRequest, Enrolled, Failure,
    FailureCode, MemberChange, NodeId, NodeStatus, Outcome, TimeNs,
};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::types::{Node, Nodes, SnapshotMeta, TypeConfig, Vote};

/// Version of everything in this module. Nodes of different versions cannot communicate, so a rolling upgrade needs the
/// same version. To keep it, add new variants at the end of the enums here, and add no field to any struct that is
/// sent, including [`hostd_protocol::NodeStatus`].
pub const PROTOCOL_VERSION: u32 = 3;

/// How a node introduces itself. Sent once on each connection, in both directions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// [`PROTOCOL_VERSION`]. First, so that every version can read it.
    pub protocol: u32,
    /// hostd's version, for people.
    pub software: String,
    /// The node's number.
    pub node: NodeId,
    /// What the membership says about this node.
    pub identity: Node,
    /// Random number of this process: a peer that sees a new one knows that all its connections
    /// to the old process are dead.
    pub boot: u64,
    /// The cluster's identity, once the node knows one.
    pub cluster: Option<String>,
    /// Log index of the newest membership that the node knows, if that names this data directory. A peer with an older
    /// membership cannot decide which node has the number now.
    pub seated_at: Option<u64>,
    /// It asks to replace the member with its number.
    pub replaces: bool,
}

/// Why a node refuses a connection to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebuff {
    /// One line for a person.
    pub reason: String,
    /// Another attempt would be refused too.
    pub final_word: bool,
}

impl Rebuff {
    /// A refusal after which another attempt may succeed.
    pub(crate) fn for_now(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            final_word: false,
        }
    }

    /// A permanent refusal.
    pub(crate) fn for_good(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            final_word: true,
        }
    }
}

/// How the refusal of a node begins that belongs to another cluster.
pub(crate) const OTHER_CLUSTER: &str = "it belongs to cluster";

/// The first frame of a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Opening {
    /// The first stream of a connection. Answered by the other side's hello, or by the reason for a refusal:
    /// `Result<Hello, Rebuff>`.
    Control(Hello),
    /// Followed by `Question<AppendEntriesRequest>`.
    Append,
    /// Followed by `Question<Ask>`.
    Forward,
    /// Followed by a [`SnapshotHead`] and [`SnapshotPart`]s. Answered once.
    Snapshot,
}

/// A request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Question<T> {
    /// The Raft group that is asked.
    pub group: u64,
    /// Number on this stream, rising.
    pub id: u64,
    /// What is asked.
    pub body: T,
}

/// The answer to the question with the same number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Answer<T> {
    /// The question's number.
    pub id: u64,
    /// The answer, or one line that says why there is none.
    pub body: Result<T, String>,
}

/// Messages that must not wait behind others.
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound = "")]
pub enum ControlAsk {
    /// A heartbeat.
    Heartbeat(AppendEntriesRequest<TypeConfig>),
    /// A vote.
    Vote(VoteRequest<TypeConfig>),
    /// Whether a vote would be given.
    PreVote(VoteRequest<TypeConfig>),
    /// Leadership passes to another node.
    Transfer(TransferLeaderRequest<TypeConfig>),
}

/// The answer to a [`ControlAsk`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound = "")]
pub enum ControlTell {
    /// To a heartbeat.
    Heartbeat(AppendEntriesResponse<TypeConfig>),
    /// To a vote or pre-vote.
    Vote(VoteResponse<TypeConfig>),
    /// To a transfer.
    Transfer(TransferLeaderResponse<TypeConfig>),
}

/// Questions between replicas, besides Raft's own messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Ask {
    /// The leader: propose this command.
    Write {
        /// The command.
        command: Box<Command>,
        /// When the asker stops waiting.
        within: Duration,
    },
    /// The leader: which log index must be applied for a read that starts now?
    ReadIndex,
    /// The leader: change the membership.
    Change {
        /// The change.
        change: MemberChange,
        /// When the asker stops waiting.
        within: Duration,
    },
    /// The leader: add this node as a member, or save its new address.
    Join(Joiner),
    /// The leader: make a checkpoint now.
    Checkpoint,
    /// Any node: who are you, and do you belong to a cluster?
    Meet,
    /// Any node: how are you?
    Status,
    /// Any node: validate and compile the component with this digest.
    Prepare {
        /// BLAKE3 of the component.
        digest: [u8; 32],
        /// When the asker stops waiting.
        within: Duration,
    },
    /// Any node: what rows are on your disk at this checkpoint, once you have it?
    Rows {
        /// Log index of the checkpoint.
        checkpoint: u64,
        /// What about them.
        question: RowsQuestion,
        /// When the asker stops waiting.
        within: Duration,
    },
    /// The leader: propose these commands, to be logged in this order.
    Writes {
        /// The commands.
        commands: Vec<Command>,
        /// When the asker stops waiting.
        within: Duration,
    },
    /// A node that has the authority's key: give this new node its certificate, if its token is valid.
    Enroll(Box<EnrollRequest>),
    /// The leader: what is the cluster's time? Asked under rules 9 and later.
    Clock {
        /// The asker's wall clock.
        wall: TimeNs,
        /// The cluster's time, if the asker knows it.
        time: Option<TimeNs>,
    },
    /// Any node: which of your certificates need an operator? Asked under rules 10 and later.
    Certificates,
}

/// A node that wants to become a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joiner {
    /// Its number.
    pub id: NodeId,
    /// What the membership is to say about it.
    pub node: Node,
    /// It replaces the member with its number, whose data is lost.
    pub replaces: bool,
    /// The engines that it can honour.
    pub honours: Vec<EngineIdentity>,
}

/// The node to ask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A member.
    Member(NodeId, Node),
    /// The node that listens at an address.
    Address(String),
}

/// The largest answer to an [`Ask`]: the replies of all commands that were passed on together, which the machine
/// bounds to less.
pub const ANSWER_BYTES_MAX: usize = 160 << 20;

/// The answer to an [`Ask`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Tell {
    /// To a write.
    Outcome(Outcome),
    /// To a read index.
    ReadIndex(u64),
    /// To a change, a join or a preparation.
    Done,
    /// To a meeting.
    Met(Meeting),
    /// To a status.
    Status(Box<NodeStatus>),
    /// To a checkpoint: the log index of one that was made since.
    Checkpoint(u64),
    /// To a question about rows.
    Rows(Box<RowsAnswer>),
    /// The same: this node has a newer checkpoint, and no longer has the rows of the requested one.
    Passed,
    /// The same: some row cannot be read, or fails its checksum.
    Damaged(String),
    /// To several writes: the result of each.
    Outcomes(Outcomes),
    /// To a new node's request.
    Enrolled(Box<Enrolled>),
    /// The answer to `Ask::Clock`.
    Clock {
        /// The cluster's time; `None` as long as the leader does not know it.
        time: Option<TimeNs>,
        /// How the members' clocks compare.
        compared: ClockComparison,
    },
    /// The answer to `Ask::Certificates`.
    Certificates(Vec<CertificateWarning>),
}

/// The results of commands, in their order.
pub(crate) type Outcomes = Vec<Result<Outcome, Refusal>>;

/// Why a question has no answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The error for the caller.
    pub failure: Failure,
    /// It is certain that nothing was started. So the question can be asked again, here or at another node.
    pub untouched: bool,
    /// The other node did not get the question. Only the node that asked knows this.
    #[serde(skip)]
    pub unreached: bool,
}

impl Refusal {
    /// Nothing was started.
    pub fn untouched(failure: Failure) -> Self {
        Self {
            failure,
            untouched: true,
            unreached: false,
        }
    }

    /// The other node cannot be reached, so nothing was started.
    pub fn unreached(reason: &str) -> Self {
        let message = format!("the node to ask cannot be reached: {reason}");
        Self {
            unreached: true,
            ..Self::untouched(Failure::new(FailureCode::NoLeader, message))
        }
    }

    /// It may have been done already, or may still be done.
    pub fn unknown(failure: Failure) -> Self {
        Self {
            failure,
            untouched: false,
            unreached: false,
        }
    }
}

/// How a node describes itself to a node that is not a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meeting {
    /// The node's number.
    pub id: NodeId,
    /// What a membership would say about it.
    pub node: Node,
    /// It has the beginning of a cluster's log, so it belongs to a cluster or is about to.
    pub initialized: bool,
    /// It is or was a member of a cluster.
    pub joined: bool,
    /// The members as of the last entry that it has applied, and the index of the entry that made
    /// them.
    pub members: Nodes,
    /// See `members`; `None` as long as it has applied none.
    pub membership: Option<u64>,
    /// The engines that it can honour.
    pub honours: Vec<EngineIdentity>,
}

/// The first frame of a snapshot, before its chunks.
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound = "")]
pub struct SnapshotHead {
    /// The Raft group it is for.
    pub group: u64,
    /// The leader's vote.
    pub vote: Vote,
    /// The last entry that it includes, and the members at that point.
    pub meta: SnapshotMeta,
}

/// A piece of a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SnapshotPart {
    /// One of the machine's chunks.
    Chunk(#[serde(with = "serde_bytes")] Vec<u8>),
    /// All chunks were sent.
    End,
}

/// The answer to a snapshot.
pub type SnapshotTell = Result<SnapshotResponse<TypeConfig>, String>;
