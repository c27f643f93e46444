//! The messages that nodes send each other.
//!
//! A node dials each peer to which it has to send something, and opens bidirectional streams on the connection. All of
//! them are long-lived, except those for snapshots. The first frame of a stream is an [`Opening`]; what follows is one
//! kind of request and response:
//!
//! ```text
//! control    heartbeats, votes, leadership transfer     answered in any order
//! append     log entries, one stream per log and peer   answered in order
//! forward    commands, read indexes, membership         answered in any order
//! snapshot   one snapshot                               answered with its progress and result
//! ```
//!
//! Frames are those of [`hostd_protocol::codec`]. Every request names its Raft group, so that
//! several groups can share a connection.
//!
//! This module must not know who sends the messages, or how.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use hostd_machine::{RowsAnswer, RowsQuestion};
use hostd_protocol::codec::Retired;
use hostd_protocol::profile::NodeProfile;
use hostd_protocol::traces::{TraceQuery, Traces};
use hostd_protocol::{
    ClockComparison, Command, EngineIdentity, EnrollRequest, Enrolled, Failure, FailureCode,
    MemberChange, MemberStatus, NodeId, NodeStatus, Outcome, TimeNs,
    outbox::{RequestId, Selection},
    plugin_logs::{Line, LogsQuery},
    tagged::Tagged,
};
use serde::{Deserialize, Serialize};

use crate::{
    files::partial::Prefix,
    term_history::TermHistory,
    types::{
        LogId, Node, Nodes,
        wire::{
            self, AppendRequest, AppendResponse, TransferError, TransferRequest, VoteRequest,
            VoteResponse,
        },
    },
};

/// Version of everything in this module. Nodes of different versions cannot communicate, so a rolling upgrade needs the
/// same version. To keep it, add new variants at the end of the enums here, and add fields only to what
/// is [`Tagged`].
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
    /// The cluster's identity, once the node knows one. From generation 1 on, `+` and the generation follow, so that nodes of all
    /// releases refuse other generations.
    pub cluster: Option<String>,
    /// Log index of the newest membership that the node knows, if that names this data directory. A peer with an older
    /// membership cannot decide which node has the number now.
    pub member_as_of: Option<u64>,
    /// It asks to replace the member with its number.
    pub replaces: bool,
}

/// Why a node refuses a connection to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HelloRejection {
    /// One line for a person.
    pub reason: String,
    /// Another attempt would be refused too.
    pub is_permanent: bool,
}

impl HelloRejection {
    /// A refusal after which another attempt may succeed.
    pub(crate) fn temporary(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            is_permanent: false,
        }
    }

    /// A permanent refusal.
    pub(crate) fn permanent(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            is_permanent: true,
        }
    }

    /// The refusal of a node that belongs to the cluster `other`, by a node of the cluster `own`.
    pub(crate) fn other_cluster(other: &str, own: &str) -> Self {
        Self::permanent(format!("{OTHER_CLUSTER}{other}, this node to {own}"))
    }

    /// Whether a request has failed with [`HelloRejection::other_cluster`]. The transport may say first which side has refused.
    pub(crate) fn is_other_cluster(failure: &Failure) -> bool {
        let message = failure.message.as_str();
        let reason = [REFUSED_THERE, REFUSED_HERE]
            .iter()
            .find_map(|side| message.strip_prefix(side));
        failure.code == FailureCode::InvalidArgument
            && reason.unwrap_or(message).starts_with(OTHER_CLUSTER)
    }
}

/// How the refusal of a node begins that belongs to another cluster. Nodes of older releases read it too.
const OTHER_CLUSTER: &str = "it belongs to cluster ";

/// How the refusal of a node ends that has the number of the refusing one. hostd 0.6.0 and before refuse probes with it too.
pub(crate) const SAME_NUMBER: &str = "is in use by another process";

/// What a node that has dialled puts before a [`HelloRejection`] of the other node, and before its own.
pub(crate) const REFUSED_THERE: &str = "it refuses this node: ";
pub(crate) const REFUSED_HERE: &str = "this node refuses it: ";

/// The first frame of a stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Opening {
    /// The first stream of a connection. Answered by the other side's hello, or by the reason for a refusal:
    /// `Result<Hello, HelloRejection>`.
    Control(Hello),
    /// Followed by `RequestFrame<AppendRequest>`.
    Append,
    /// Followed by `RequestFrame<PeerRequest>`.
    Forward,
    /// Not used.
    Retired(Retired),
    /// Followed by a [`SnapshotHead`] and [`SnapshotPart`]s, and answered by [`SnapshotReport`]s. It continues where an earlier stream
    /// broke.
    Snapshot,
    /// Followed by the opening for entries or a snapshot.
    Leader(LeaderLog),
}

/// A leader's vote and log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaderLog {
    pub(crate) vote: wire::Vote,
    pub(crate) history: TermHistory,
}

/// A request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequestFrame<T> {
    /// The Raft group that is asked.
    pub group: u64,
    /// Number on this stream, rising.
    pub id: u64,
    /// What is asked.
    pub body: T,
}

/// The response to the request with the same number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ResponseFrame<T> {
    /// The request's number.
    pub id: u64,
    /// The response, or one line that says why there is none.
    pub body: Result<T, String>,
}

/// Messages that must not wait behind others.
#[derive(Debug, Serialize, Deserialize)]
pub enum ControlRequest {
    /// A heartbeat.
    Heartbeat(AppendRequest),
    /// Not used.
    Retired1(Retired),
    /// Not used.
    Retired2(Retired),
    /// Leadership passes to another node.
    Transfer(TransferRequest),
    /// Asks for a vote.
    Candidate {
        /// The request.
        request: VoteRequest,
        /// Whether it only asks if a vote would be given.
        is_pre_vote: bool,
        /// The candidate's log.
        history: TermHistory,
    },
}

/// The response to a [`ControlRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub enum ControlResponse {
    /// To a heartbeat.
    Heartbeat(AppendResponse),
    /// To a vote or pre-vote.
    Vote(VoteResponse),
    /// To a transfer.
    Transfer(Result<(), TransferError>),
}

/// Requests between replicas, besides Raft's own messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerRequest {
    /// The leader: propose this command. Only hostd 0.7 sends it.
    Write {
        /// The command.
        command: Box<Command>,
        /// How long the sender waits.
        within: Duration,
    },
    /// The leader: which log index must be applied for a read that starts now?
    ReadIndex,
    /// The leader: change the membership.
    Change {
        /// The change.
        change: MemberChange,
        /// How long the sender waits.
        within: Duration,
    },
    /// The leader: add this node as a member, or save its new address.
    Join(Joiner),
    /// The leader: make a checkpoint now.
    Checkpoint,
    /// Any node: who are you, and do you belong to a cluster?
    Identify,
    /// Any node: report your status.
    Status,
    /// Any node: validate and compile the component with this digest.
    Prepare {
        /// BLAKE3 of the component.
        digest: [u8; 32],
        /// How long the sender waits.
        within: Duration,
    },
    /// Any node: what rows are on your disk at this checkpoint, once you have it?
    Rows {
        /// Log index of the checkpoint.
        checkpoint: u64,
        /// What about them.
        question: RowsQuestion,
        /// How long the sender waits.
        within: Duration,
    },
    /// The leader: propose these commands, to be logged in this order.
    Writes {
        /// The commands.
        commands: Vec<Command>,
        /// How long the sender waits.
        within: Duration,
    },
    /// A node that has the CA's key: give this new node its certificate, if its token is valid.
    Enroll(Box<EnrollRequest>),
    /// The leader: what is the cluster's time?
    Clock {
        /// The sender's wall clock.
        wall: TimeNs,
        /// The cluster's time, if the sender knows it.
        time: Option<TimeNs>,
    },
    /// Is refused. A node of hostd 0.7 sends it for its older clients, and must not lose its connection for that.
    Certificates,
    /// The leader: a question for the sender of the outbox.
    Outbox(OutboxQuestion),
    /// Not used.
    Retired1(Retired),
    /// Any node: whose tokens do you accept? Sent by nodes that have issuers.
    Issuers,
    /// Any node: as `Rows`, for as long as `RowsRead` keeps coming.
    RowsWhilePolled {
        /// Log index of the checkpoint.
        checkpoint: u64,
        /// What about its rows.
        question: RowsQuestion,
        /// How long the node may take to reach the checkpoint.
        reach_within: Duration,
    },
    /// Any node: how many rows have you read for verifications since you started? Keep this checkpoint.
    RowsRead {
        /// Log index of the checkpoint.
        checkpoint: u64,
    },
    /// Any node: how far is your backup?
    Backup,
    /// Any node: what has this plugin logged?
    PluginLogs(Box<LogsQuestion>),
    /// Any node: what have the commands of plugins used?
    Profile,
    /// Any node: how far have you erased?
    Erasure,
    /// Any node: what do you know about my directory?
    Testify(Inquiry),
    /// Any node: report your status with your warnings.
    Report,
    /// The leader: as `Writes`, for a client, with what the commands have cost.
    ClientWrites {
        /// The commands.
        commands: Vec<Command>,
        /// The client's address, if it has not logged in. It decides the client's share of the log.
        visitor: Option<IpAddr>,
        /// How long the sender waits.
        within: Duration,
    },
    /// Any node: which of your clients' requests have failed or were slow?
    Traces(Tagged<TraceQuery>),
}

/// What a node asks and tells about its directory.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Inquiry {
    /// Look whether another process answers at the member's address.
    pub(crate) for_twin: bool,
    /// It is held because it has a new address.
    pub(crate) has_moved: bool,
    /// It has writes that the cluster may lack.
    pub(crate) is_disputed: bool,
    /// It is not held for them, because it takes the other node for the one that is wrong.
    pub(crate) goes_on: bool,
}

impl Inquiry {
    pub(crate) fn of_dispute() -> Self {
        Self {
            is_disputed: true,
            ..Self::default()
        }
    }
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Testimony {
    /// The answering node is held because it has a new address.
    pub(crate) has_moved: bool,
    /// The number of voters in its cluster.
    pub(crate) voters: usize,
    /// Its log.
    pub(crate) history: TermHistory,
    /// An incarnation of the asking member, and an index that this has had on disk.
    pub(crate) acknowledged: Option<(u64, u64)>,
    /// Another process runs as the asking member.
    pub(crate) knows_twin: bool,
}

/// Selects lines of a plugin on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogsQuestion {
    pub(crate) query: LogsQuery,
    /// Log index of the first entry.
    pub(crate) writes_from: u64,
    /// A process of the node, and the number of its first line. Another process reports all.
    pub(crate) reads_from: Option<(u64, u64)>,
}

/// The answer to a [`LogsQuestion`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogsReport {
    /// As [`Hello::boot`].
    pub(crate) boot: u64,
    /// The date on which the process started, unless it is the member's first.
    pub(crate) restarted: Option<TimeNs>,
    pub(crate) writes: LogsPart,
    pub(crate) reads: LogsPart,
}

/// Selected lines of a [`hostd_machine::Ring`], with their positions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LogsPart {
    pub(crate) lines: Vec<(u64, Line)>,
    /// The positions of which the node has all lines.
    pub(crate) complete: std::ops::Range<u64>,
    /// Lines up to this date may be missing.
    pub(crate) lost_until: TimeNs,
}

/// A node's backup, for the other members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BackupReport {
    pub(crate) status: hostd_protocol::backup::BackupStatus,
    /// The number in the name of its marker, once that is in its archive.
    pub(crate) process: Option<u64>,
    pub(crate) archived: Archived,
    pub(crate) is_quarantined: bool,
}

/// How far a node has erased its files, and its archive if it uploads.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ErasureReport {
    /// Its `--erase-after`.
    pub(crate) bound: Option<Duration>,
    /// Nothing is left there that was deleted before this time of the cluster's clock; 0 if no such time is known.
    pub(crate) clean: TimeNs,
    /// The node that uploads to its archive, and reports for it.
    pub(crate) uploader: Option<NodeId>,
    pub(crate) holds: Vec<hostd_protocol::erasure::Hold>,
}

/// What an archive has. Each end is the index of the first entry that is not included.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Archived {
    /// Entries that no node needs to keep for it.
    pub(crate) log: std::ops::Range<u64>,
    /// The newest checkpoint.
    pub(crate) rows_end: u64,
    /// The newest state that can be restored.
    pub(crate) restorable_end: u64,
}

/// The issuers whose tokens a node accepts, by their names.
pub type Issuers = BTreeMap<Option<String>, String>;

/// A question about attempts, which are not in the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum OutboxQuestion {
    /// Why do endpoints fail?
    Errors,
    /// How often were these requests sent?
    Tried(Selection),
    /// Send these requests now.
    Hurry(Selection),
}

/// The answer to an [`OutboxQuestion`]. What was not asked for is empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OutboxAnswer {
    /// The last error of each endpoint that has one.
    pub errors: BTreeMap<String, String>,
    /// The requests that the leader has begun to send.
    pub tried: BTreeMap<RequestId, Tried>,
}

/// The leader's attempts at a request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Tried {
    /// Their number.
    pub attempts: u32,
    /// Why the last one has failed.
    pub error: Option<String>,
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
    /// The cluster versions that it supports.
    pub honours: Vec<EngineIdentity>,
}

/// The node to ask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A member.
    Member(NodeId, Node),
    /// The node that listens at an address.
    Address(String),
    /// The same, of any cluster. This node introduces itself as one without a cluster.
    Foreign(String),
}

impl Hello {
    /// The introduction of a probe. It names no directory, so that no node of any release takes it for a member.
    pub(crate) fn of_probe(node: NodeId, address: &str, boot: u64) -> Self {
        Self {
            protocol: PROTOCOL_VERSION,
            software: env!("CARGO_PKG_VERSION").into(),
            node,
            identity: Node {
                address: address.to_owned(),
                ..Node::default()
            },
            boot,
            cluster: None,
            member_as_of: None,
            replaces: true,
        }
    }

    /// The introduction for [`Destination::Foreign`].
    #[must_use]
    pub fn without_cluster(self) -> Self {
        Self::of_probe(self.node, &self.identity.address, self.boot)
    }

    pub(crate) fn is_probe(&self) -> bool {
        self.identity.incarnation == 0 && self.cluster.is_none() && self.replaces
    }

    /// What [`Self::cluster`] has for a cluster's identity and generation.
    pub(crate) fn cluster_of(identity: &str, generation: u32) -> String {
        match generation {
            0 => identity.to_owned(),
            _ => format!("{identity}+{generation}"),
        }
    }

    /// The cluster's identity and generation.
    pub(crate) fn lineage(&self) -> Option<(&str, u32)> {
        let cluster = self.cluster.as_deref()?;
        let split = cluster
            .rsplit_once('+')
            .and_then(|(it, number)| Some((it, number.parse().ok()?)));
        Some(split.unwrap_or((cluster, 0)))
    }

    /// Whether it runs a hostd before 0.7, which lacks the oldest cluster version that is served. Only probes talk to such a node.
    pub(crate) fn is_too_old(&self) -> bool {
        let numbers = self
            .software
            .split('.')
            .map_while(|it| it.parse::<u32>().ok());
        numbers.lt([0, 7])
    }
}

/// The largest response to a [`PeerRequest`]: the replies of all commands that were passed on together, which the machine
/// bounds to less.
pub const RESPONSE_BYTES_MAX: usize = 160 << 20;

/// The response to a [`PeerRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerResponse {
    /// To a write.
    Outcome(Outcome),
    /// To a read index.
    ReadIndex(u64),
    /// To a change, a join or a preparation.
    Done,
    /// To `Identify`.
    Identity(NodeInfo),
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
    /// To `Clock`.
    Clock {
        /// The cluster's time; `None` as long as the leader does not know it.
        time: Option<TimeNs>,
        /// How the members' clocks compare.
        compared: ClockComparison,
    },
    /// Not used.
    Certificates(Retired),
    /// To `Outbox`.
    Outbox(OutboxAnswer),
    /// To `Issuers`.
    Issuers(Issuers),
    /// To `RowsRead`.
    RowsRead(u64),
    /// To `Backup`; `None` from a node that has none.
    Backup(Option<Box<BackupReport>>),
    /// To `PluginLogs`.
    PluginLogs(Box<LogsReport>),
    /// To `Profile`.
    Profile(Box<NodeProfile>),
    /// To `Erasure`.
    Erasure(Box<ErasureReport>),
    /// To `Testify`.
    Testimony(Testimony),
    /// To `Report`.
    Report(Tagged<MemberStatus>),
    /// To `ClientWrites`.
    ClientOutcomes(Outcomes, crate::Cost),
    /// To `Traces`; `None` if they cannot be read.
    Traces(Option<Tagged<Traces>>),
}

/// The results of commands, in their order.
pub(crate) type Outcomes = Vec<Result<Outcome, Refusal>>;

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The error for the caller.
    pub failure: Failure,
    /// It is certain that nothing was started. So the request can be sent again, here or at another node.
    pub untouched: bool,
    /// The other node did not get the request. Only the node that asked knows this.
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
pub struct NodeInfo {
    /// The node's number.
    pub id: NodeId,
    /// What a membership would say about it.
    pub node: Node,
    /// It has the beginning of a cluster's log, or knows in another way that a cluster exists. So none must be bootstrapped.
    pub initialized: bool,
    /// It is or was a member of a cluster.
    pub joined: bool,
    /// The members as of the last entry that it has applied, and the index of the entry that made
    /// them.
    pub members: Nodes,
    /// See `members`; `None` as long as it has applied none.
    pub membership: Option<u64>,
    /// The cluster versions that it supports.
    pub honours: Vec<EngineIdentity>,
}

/// The first frame of a snapshot, before its chunks.
#[derive(Debug, Serialize, Deserialize)]
pub struct SnapshotHead {
    /// The Raft group it is for.
    pub group: u64,
    /// The leader's vote.
    pub vote: wire::Vote,
    /// The last entry that it includes, and the members at that point.
    pub meta: wire::SnapshotMeta,
}

impl SnapshotHead {
    /// The last entry that the snapshot includes.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.meta.last_log_id.map(Into::into)
    }
}

/// A piece of a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SnapshotPart {
    /// One of the machine's chunks, as a zstd frame.
    Chunk(#[serde(with = "serde_bytes")] Vec<u8>),
    /// All chunks were sent.
    End,
}

/// What the receiver of a snapshot sends.
#[derive(Debug, Serialize, Deserialize)]
pub enum SnapshotReport {
    /// It has these chunks already. The sender answers with a `bool`: whether it continues after them.
    Has(Prefix),
    /// Another chunk has arrived.
    Stored {
        /// Bytes of the chunks that are durable, and so will not be asked for again.
        synced_bytes: u64,
    },
    /// The installation has made progress.
    Installing,
    /// The last report.
    Done(SnapshotResult),
}

/// The response to a snapshot: the receiver's vote.
pub type SnapshotResult = Result<wire::Vote, String>;

#[cfg(test)]
mod tests {
    use hostd_protocol::codec::{decode, encode};
    use openraft::{EntryPayload, raft};
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::types::{
        LogEntry, Membership, Payload, SnapshotMeta, Standing, StoredMembership, Vote, log_id,
    };

    /// Asserts that a message has these bytes, and returns what they are decoded to.
    #[track_caller]
    fn pinned<T: Serialize + DeserializeOwned>(message: &T, bytes: &[u8]) -> T {
        assert_eq!(encode(message), bytes);
        let decoded = decode(bytes).unwrap();
        assert_eq!(encode(&decoded), bytes);
        decoded
    }

    fn members() -> (Membership, [u8; 12]) {
        let node = Node {
            address: "a".into(),
            incarnation: 7,
            standing: Standing::Leaving,
        };
        let voters = vec![[2].into(), [2, 5].into()];
        (
            Membership::new(voters, [(2, node)].into()),
            [2, 1, 2, 2, 2, 5, 1, 2, 1, b'a', 7, 2],
        )
    }

    #[test]
    fn elections_and_heartbeats_keep_their_released_encoding() {
        let (leader, last) = (Vote::new_committed(3, 2), Some(log_id(3, 9)));
        let vote = raft::VoteRequest {
            leadership_transfer_from: Some(leader),
            ..raft::VoteRequest::new(Vote::new(4, 5), last)
        };
        let candidate = ControlRequest::Candidate {
            request: vote.clone().into(),
            is_pre_vote: true,
            history: TermHistory::default(),
        };
        pinned(&candidate, &[4, 4, 1, 5, 0, 1, 3, 9, 1, 1, 0, 0, 0]);
        assert_eq!(VoteRequest::from(vote.clone()).for_voter(leader), vote);
        let refused = raft::VoteResponse::new(leader, last, false).into();
        pinned(
            &ControlResponse::Vote(refused),
            &[1, 3, 1, 2, 1, 0, 1, 3, 9],
        );
        let heartbeat = raft::AppendEntriesRequest {
            vote: leader,
            prev_log_id: last,
            entries: Vec::new(),
            leader_commit: None,
        };
        let heartbeat = ControlRequest::Heartbeat(heartbeat.into());
        pinned(&heartbeat, &[0, 3, 1, 2, 1, 1, 3, 9, 0, 0]);
        pinned(
            &ControlResponse::Heartbeat(AppendResponse::Success),
            &[0, 0],
        );
        pinned(&AppendResponse::Conflict, &[2]);
        pinned(&AppendResponse::HigherVote(leader.into()), &[3, 3, 1, 2, 1]);
    }

    #[test]
    fn retired_variants_keep_the_numbers_of_the_later_ones() {
        pinned(&Opening::Snapshot, &[4]);
        pinned(&PeerRequest::Issuers, &[15]);
        pinned(&PeerRequest::Report, &[23]);
        assert!(decode::<Opening>(&[3, 0]).is_err());
    }

    #[test]
    fn transfers_keep_their_released_encoding() {
        let (leader, last) = (Vote::new_committed(3, 2), Some(log_id(3, 9)));
        let transfer = raft::TransferLeaderRequest::new(leader, 5, last).into();
        pinned(
            &ControlRequest::Transfer(transfer),
            &[3, 3, 1, 2, 1, 5, 1, 3, 9],
        );
        pinned(&ControlResponse::Transfer(Ok(())), &[2, 0]);
        let refused =
            |error: raft::TransferLeaderError<_>| ControlResponse::Transfer(Err(error.into()));
        let changed = raft::TransferLeaderError::VoteChanged {
            expected: leader,
            actual: Vote::new(4, 5),
        };
        pinned(&refused(changed), &[2, 1, 0, 3, 1, 2, 1, 4, 1, 5, 0]);
        let behind = raft::TransferLeaderError::LogNotFlushed {
            expected: last,
            actual: None,
        };
        pinned(&refused(behind), &[2, 1, 1, 1, 3, 9, 0]);
    }

    #[test]
    fn entries_keep_their_released_encoding() {
        let (members, members_bytes) = members();
        let payloads = [
            EntryPayload::Blank,
            EntryPayload::Normal(Payload::from_bytes(vec![8, 8].into())),
            EntryPayload::Membership(members),
        ];
        let entries = payloads
            .into_iter()
            .zip(5..)
            .map(|(payload, index)| LogEntry {
                log_id: log_id(3, index),
                payload,
            });
        let request = raft::AppendEntriesRequest {
            vote: Vote::new_committed(3, 2),
            prev_log_id: Some(log_id(2, 4)),
            entries: entries.collect(),
            leader_commit: Some(log_id(1, 300)),
        };
        let bytes = [
            &[3, 1, 2, 1, 1, 2, 4, 3][..],
            &[3, 5, 0],
            &[3, 6, 1, 2, 8, 8],
            &[3, 7, 2],
            &members_bytes,
            &[1, 1, 0xac, 2],
        ];
        let received = pinned(&AppendRequest::from(request.clone()), &bytes.concat());
        let received = raft::AppendEntriesRequest::from(received);
        assert_eq!(received.to_string(), request.to_string());
        assert_eq!(received.entries, request.entries);
    }

    #[test]
    fn snapshots_and_the_membership_in_the_state_keep_their_released_encoding() {
        let (members, members_bytes) = members();
        let stored = StoredMembership::new(Some(log_id(2, 4)), members);
        let stored_bytes = [&[1, 2, 4][..], &members_bytes].concat();
        assert_eq!(wire::encode_membership(&stored), stored_bytes);
        assert_eq!(wire::decode_membership(&stored_bytes).unwrap(), stored);
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(3, 9)),
            last_membership: stored,
        };
        let head = SnapshotHead {
            group: 0,
            vote: Vote::new_committed(3, 2).into(),
            meta: meta.clone().into(),
        };
        let bytes = [&[0, 3, 1, 2, 1, 1, 3, 9][..], &stored_bytes, &[0]].concat();
        assert_eq!(SnapshotMeta::from(pinned(&head, &bytes).meta), meta);
        pinned(&SnapshotReport::Done(Ok(head.vote)), &[3, 0, 3, 1, 2, 1]);
    }

    #[test]
    fn another_cluster_is_recognised_only_by_its_refusal() {
        let reason = HelloRejection::other_cluster("aa", "bb").reason;
        assert_eq!(reason, "it belongs to cluster aa, this node to bb");
        let refused = |message| Failure::new(FailureCode::InvalidArgument, message);
        for side in ["", REFUSED_THERE, REFUSED_HERE] {
            assert!(HelloRejection::is_other_cluster(&refused(format!(
                "{side}{reason}"
            ))));
        }
        // The other side chooses the reason with which it closes a connection.
        let closed = Refusal::unreached(&reason).failure;
        assert!(!HelloRejection::is_other_cluster(&closed));
        let quoted = refused(format!("its address is {reason}"));
        assert!(!HelloRejection::is_other_cluster(&quoted));
    }
}
