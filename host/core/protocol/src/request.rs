//! Requests of clients and the responses to them, on a QUIC connection with ALPN [`crate::ALPN_CLIENT`].
//!
//! A client opens one bidirectional stream and sends frames (see [`crate::codec`]), each a postcard-encoded `(u64
//! request id, Request)`. The node answers each, in any order, with `(u64 request id, Result<Response, CallError>)`.
//! The client chooses the ids. They are unique among its requests under way.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::backup::MemberBackup;
pub use crate::call::{ARGUMENTS_MAX, Call, Consistency};
use crate::codec::{DecodeError, Retired};
use crate::dry_run::DryRunReport;
use crate::live::{LiveRequest, LiveUpdate};
use crate::migration::{MigrationReport, MigrationRequest};
use crate::outbox::{EndpointOptions, EndpointStatus, OutboxChange, OutboxPage, OutboxQuery};
use crate::past::{Answer, Question};
use crate::plugin_logs::{Logs, LogsQuery};
use crate::profile::Profiles;
use crate::rows::feed::{FeedPage, FeedQuery};
use crate::rows::read::{ReadRequest, ReadResponse};
use crate::rows::sizes::TableSize;
use crate::rows::write::{WriteRequest, WriteResponse};
use crate::tagged::{self, Tagged};
use crate::timers::{Backoff, TimerChange, TimerPage, TimerQuery};
use crate::{
    Candidate, ClockComparison, ClockInfo, ClusterStatus, Limits, LogPage, Member, NodeId,
    NodeStatus, PluginChange, PluginDescription, PluginInfo, Policy, PolicyChange, RaftInfo, Reply,
    SnapshotInfo, SnapshotRequest, TablePage, TableQuery, TokenInfo, TokenRequest, UpgradeCheck,
    Verified, Watch, WatchItem,
};

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Call a plugin's command. Answered by [`Response::Reply`].
    Call(Call),
    /// Open a session for exactly-once calls. Answered by [`Response::Session`].
    OpenSession,
    /// End a session. Answered by [`Response::Done`].
    CloseSession {
        /// The session's number.
        session: u64,
    },
    /// Every plugin's description. Answered by [`Response::Commands`].
    Commands,
    /// The state of this node, or of every member it can reach. Answered by
    /// [`Response::Status`].
    Status {
        /// Ask the other members too.
        all: bool,
    },
    /// The members as this node knows them. Answered by [`Response::Members`].
    Members,
    /// Change the membership. Answered by [`Response::Done`].
    Member(MemberChange),
    /// Change the plugins or limits. Answered by [`Response::Reply`].
    Plugin {
        /// What to change.
        change: PluginChange,
        /// How long the node may take before it answers `timeout`, in milliseconds.
        timeout_ms: u32,
    },
    /// Every plugin with its versions, and the limits. Answered by [`Response::Plugins`].
    Plugins,
    /// A piece of the answering node's log. Answered by [`Response::Log`].
    Log {
        /// Index of the first entry. If the node no longer has it, the answer begins with the first that it has.
        from: u64,
        /// Only what concerns this plugin.
        plugin: Option<String>,
        /// How many lines at most.
        count: u32,
    },
    #[doc(hidden)]
    Retired10(Retired),
    /// Make a checkpoint, and compare the states of all members at it, row by row where they differ.
    /// Answered by [`Response::Verified`].
    Verify {
        /// How long the node may take, in milliseconds.
        timeout_ms: u32,
    },
    /// Call a command that only reads. Answered by [`Response::Read`], or by [`Response::Writes`] if the command
    /// writes.
    Read(Call),
    /// Who may do what. Answered by [`Response::Policy`].
    Policy,
    /// Change who may do what. Answered by [`Response::Reply`]: the rules that came or went, as text.
    ChangePolicy {
        /// What to change.
        change: PolicyChange,
        /// How long the node may take before it answers `timeout`, in milliseconds.
        timeout_ms: u32,
    },
    /// Lists or reads the snapshots that the answering node keeps. Answered by [`Response::Snapshots`] or
    /// [`Response::SnapshotPiece`].
    Snapshot(SnapshotRequest),
    /// What the answering node counts and measures. Answered by [`Response::Metrics`].
    Metrics,
    /// Log an entry without any effect, and wait until the answering node has applied it and all
    /// before. Answered by [`Response::Done`].
    Barrier {
        /// How long the node may take before it answers `timeout`, in milliseconds.
        timeout_ms: u32,
    },
    /// The answering node's part in Raft, also while it applies nothing. Answered by
    /// [`Response::Raft`].
    Raft,
    /// The cluster's clock on the answering node, as dates. Answered by [`Response::Clock`].
    Clock,
    /// Makes, lists or removes join tokens. Answered by [`Response::Done`] or [`Response::Tokens`].
    Token(TokenRequest),
    /// Watch changes. The first and only request of its stream; answered by [`Response::Watched`]
    /// again and again.
    Watch(Watch),
    /// The cluster's identity. A cluster that was restored from a snapshot of this one has another identity. Answered
    /// by [`Response::Reply`]: a text.
    Cluster,
    /// How the members' clocks compare. Answered by [`Response::Clocks`].
    Clocks,
    /// Whose certificates were revoked. Answered by [`Response::Revoked`].
    Revoked,
    #[doc(hidden)]
    Retired25(Retired),
    /// How many failed timers each plugin has on the answering node. Answered by [`Response::FailedTimerCounts`].
    FailedTimerCounts,
    #[doc(hidden)]
    Retired27(Retired),
    /// Retries or drops failed timers. Answered by [`Response::Reply`]: their number.
    ChangeTimers(TimerChange),
    /// The schema of a running plugin. Answered by [`Response::Schema`].
    Schema {
        /// The plugin's name.
        plugin: String,
        /// How fresh the answer must be.
        consistency: Consistency,
    },
    /// Rows of a plugin's table. Answered by [`Response::Rows`].
    Rows(Box<TableQuery>),
    /// What activating a version of a plugin would change for callers and for stored data. Answered by [`Response::UpgradeCheck`].
    CheckUpgrade {
        /// The version.
        candidate: Candidate,
        /// How long the node may take before it answers `timeout`, in milliseconds.
        timeout_ms: u32,
    },
    /// A call that was answered by [`Response::Blocks`]. It is the only request of its stream, and stopping the stream
    /// cancels it. Answered by [`Response::Reply`].
    Block {
        /// The call. Its timeout is that of each attempt.
        call: Call,
        /// How long it blocks at most, in milliseconds. A retry has what is left.
        wait_ms: u64,
    },
    /// The endpoints, each with its backlog. Answered by [`Response::Endpoints`].
    Endpoints,
    /// Lists requests of the outbox. Answered by [`Response::Outbox`].
    Outbox(OutboxQuery),
    /// Changes endpoints or their requests. Answered by [`Response::Reply`]: how many it has changed.
    ChangeOutbox(Box<OutboxChange>),
    /// A request about [live queries](crate::live), on a stream that has no others. Answered by [`Response::Live`] again and again.
    Live(LiveRequest),
    /// A request about a plugin's migration.
    Migration {
        /// What is asked for.
        request: Box<MigrationRequest>,
        /// How long the node may take before it answers `timeout`, in milliseconds.
        timeout_ms: u32,
    },
    /// The options of all endpoints. Answered by [`Response::EndpointOptions`].
    EndpointOptions,
    /// As [`Request::Verify`], but it may take any time.
    VerifyUnlessStalled {
        /// How long a member may make no progress, in milliseconds.
        stall_ms: u32,
    },
    /// How far the answering node is with its newest scan of this kind. Answered by [`Response::Progress`].
    Progress(FullScan),
    /// Each member's continuous backup. Answered by [`Response::Backups`].
    Backups,
    /// A question that the node answers from its own log. Answered by [`Response::Past`].
    Past(Box<Question>),
    /// Reads tables at one revision. Answered by [`Response::ReadRows`].
    ReadRows(Box<ReadRequest>),
    /// Writes rows of tables. Answered by [`Response::WriteRows`].
    WriteRows(Box<WriteRequest>),
    /// The rows that have changed since a revision. Answered by [`Response::Feed`].
    Feed(Box<FeedQuery>),
    /// The rows and bytes of a plugin's tables. Answered by [`Response::TableSizes`].
    TableSizes {
        /// The plugin's name, perhaps with a [database](crate::database).
        plugin: String,
    },
    /// The version of the time zones. Answered by [`Response::Reply`]: text or nil.
    ZonesVersion,
    /// Replaces the rules of time zones. Answered by [`Response::Done`].
    UpdateZones(Box<crate::zones::ZoneData>),
    /// A plugin's output and failures on all members. Answered by [`Response::PluginLogs`].
    PluginLogs(Box<LogsQuery>),
    #[doc(hidden)]
    Retired50(Retired),
    /// What the commands of plugins have used on all members. Answered by [`Response::Profile`].
    Profile,
    /// The settings of a plugin. Answered by [`Response::Settings`].
    Settings {
        /// The plugin's name.
        plugin: String,
    },
    /// Sets and resets settings of a plugin. Answered by [`Response::Done`].
    ChangeSettings(Box<crate::settings::SettingsChange>),
    /// Lists pending or failed timers with their jobs. Answered by [`Response::Timers`].
    Timers(Box<TimerQuery>),
    /// The steps that the answering node knows to be delayed. Answered by [`Response::Backoffs`].
    Backoffs,
    /// Cancels jobs. Answered by [`Response::Reply`]: their number.
    CancelJobs(crate::timers::JobCancellation),
    /// Checks a plugin's invariants. Answered by [`Response::Audit`].
    Audit(Box<crate::invariants::AuditStep>),
    /// Lists the rows that are kept beside tables. Answered by [`Response::KeptRows`].
    KeptRows,
    /// Takes a step in a change of whole tables. Answered by [`Response::Reply`]: a [`crate::rows::bulk::Stepped`].
    Bulk(Box<crate::rows::bulk::BulkChange>),
    /// Plans a deploy, or applies one.
    Deploy {
        /// What is asked for.
        request: Box<crate::deploy::DeployRequest>,
        /// How long the node may take before it answers `timeout`, in milliseconds.
        timeout_ms: u32,
    },
    /// Changes what the cluster keeps of sites. Answered by [`Response::Reply`].
    Site(crate::site::SiteChange),
    /// Ends the logins of a user. Answered by [`Response::Reply`] with their number.
    EndLogins(crate::logins::UserLogins),
    /// How far deleted data are erased. Answered by [`Response::Erasure`].
    Erasure,
    /// The status of all members with their warnings. Answered by [`Response::ClusterStatus`].
    ClusterStatus,
    /// Plans the rollback of a deploy, or applies it.
    Rollback {
        /// What is asked for.
        request: Box<crate::rollback::RollbackRequest>,
        /// How long the node may take before it answers `timeout`, in milliseconds.
        timeout_ms: u32,
    },
    /// Failed and slow requests at all members. Answered by [`Response::Traces`].
    Traces(Box<crate::traces::TraceQuery>),
    /// The history of deploys, upgrades and rollbacks. Answered by [`Response::Changes`].
    Changes,
}

/// Work that reads the whole state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FullScan {
    /// Taking a snapshot. Its progress is in bytes before compression.
    Snapshot,
    /// Comparing the members. Its progress is in rows, of all members together.
    Verify,
}

impl Request {
    /// Whether an encoded request is a [retired](Retired) one. Superseded methods of the client library 0.7 send those.
    pub fn is_retired(encoded: &[u8]) -> bool {
        const MIGRATION: u8 = 37;
        matches!(encoded, [10 | 25 | 27 | 50, ..] | [MIGRATION, 2, ..])
    }

    /// The time limit that a client sets for each attempt, if the request has one.
    pub fn timeout_ms_mut(&mut self) -> Option<&mut u32> {
        match self {
            Self::Call(Call { timeout_ms, .. })
            | Self::Plugin { timeout_ms, .. }
            | Self::Migration { timeout_ms, .. }
            | Self::CheckUpgrade { timeout_ms, .. }
            | Self::Deploy { timeout_ms, .. }
            | Self::Rollback { timeout_ms, .. }
            | Self::Verify { timeout_ms }
            | Self::ChangePolicy { timeout_ms, .. }
            | Self::Snapshot(SnapshotRequest::Now { timeout_ms }) => Some(timeout_ms),
            _ => None,
        }
    }
}

/// A change of the membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Add a node that is, or soon will be, listening at `address`.
    Add {
        /// The node's number.
        node: NodeId,
        /// `host:port` that the others dial.
        address: String,
        /// Stay a learner instead of becoming a voter once in sync.
        learner: bool,
    },
    /// Make a learner a voter. Refused while it lags.
    Promote(NodeId),
    /// Make a voter a learner.
    Demote(NodeId),
    /// Remove a node permanently. Refused if it may have acknowledged writes that the cluster lacks.
    Remove(NodeId),
    /// Hand leadership to this voter, or to the most up-to-date one.
    Transfer(Option<NodeId>),
    /// Remove a node, and give up any writes that only it has.
    ForceRemove(NodeId),
}

/// A node's answer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    /// A command's reply.
    Reply(Reply),
    /// The number of the session that was opened.
    Session(u64),
    /// Done.
    Done,
    /// Every installed plugin's description, sorted by name.
    Commands(Vec<PluginDescription>),
    /// One status per member, sorted by node.
    Status(Vec<NodeStatus>),
    /// The members, sorted by node.
    Members(Vec<Member>),
    /// The plugins, sorted by name, and the limits of the cluster.
    Plugins(Vec<PluginInfo>, Box<Limits>),
    /// A piece of the log.
    Log(LogPage),
    #[doc(hidden)]
    Retired8(Retired),
    /// The result of comparing the members' states.
    Verified(Box<Verified>),
    /// A read command's reply.
    Read {
        /// The reply.
        reply: Reply,
        /// Log index of the last entry that the reply takes account of.
        revision: u64,
    },
    /// The command writes, although only a read was asked for. Nothing was done.
    Writes,
    /// Who may do what. Secrets are given as digests.
    Policy(Box<Policy>),
    /// Snapshots, oldest first.
    Snapshots(Vec<SnapshotInfo>),
    /// A part of a snapshot's file.
    SnapshotPiece(ByteBuf),
    /// In the text format of OpenMetrics 1.0, which Prometheus reads.
    Metrics(String),
    /// A node's part in Raft.
    Raft(Box<RaftInfo>),
    /// The cluster's clock, as dates.
    Clock(ClockInfo),
    /// Join tokens, by id.
    Tokens(Vec<TokenInfo>),
    /// The next message of a watch.
    Watched(WatchItem),
    /// How the members' clocks compare, as the leader last found.
    Clocks(ClockComparison),
    /// Clients by name, each with the last second (since the Unix epoch) whose certificates are refused.
    Revoked(BTreeMap<String, u64>),
    #[doc(hidden)]
    Retired22(Retired),
    /// The number of failed timers, by plugin.
    FailedTimerCounts(BTreeMap<String, u64>),
    #[doc(hidden)]
    Retired24(Retired),
    /// A plugin's schema, as JSON.
    Schema(String),
    /// Rows of a table.
    Rows(TablePage),
    /// The result of checking a version of a plugin.
    UpgradeCheck(Box<UpgradeCheck>),
    /// The call may block, so it was not run: send it as [`Request::Block`].
    Blocks {
        /// How long, in milliseconds; `None` for ever.
        wait_ms: Option<u64>,
    },
    /// The endpoints, sorted by name.
    Endpoints(Vec<EndpointStatus>),
    /// Some requests of the outbox.
    Outbox(OutboxPage),
    /// New replies of live queries.
    Live(LiveUpdate),
    /// The report of a plugin's last migration, if it has one.
    MigrationReport(Option<Box<MigrationReport>>),
    #[doc(hidden)]
    Retired33(Retired),
    /// The options of the endpoints that have any, by name.
    EndpointOptions(BTreeMap<String, EndpointOptions>),
    /// How much a [`FullScan`] has read.
    Progress(u64),
    /// Each member's continuous backup, sorted by node.
    Backups(Vec<(NodeId, MemberBackup)>),
    /// The answer to a question about the past.
    Past(Box<Answer>),
    /// The answer about a read snapshot.
    ReadRows(Box<ReadResponse>),
    /// The answer about a write of rows.
    WriteRows(Box<WriteResponse>),
    /// Changed rows.
    Feed(Box<FeedPage>),
    /// The sizes of a plugin's tables.
    TableSizes(Vec<TableSize>),
    /// A plugin's output and failures.
    PluginLogs(Box<Logs>),
    #[doc(hidden)]
    Retired43(Retired),
    /// What the commands of plugins have used.
    Profile(Profiles),
    /// The settings of a plugin: those that it declares in their order, and then values that are only kept.
    Settings(Vec<crate::settings::SettingInfo>),
    /// Some timers with their jobs.
    Timers(TimerPage),
    /// Steps that are delayed, because they keep failing.
    Backoffs(Vec<Backoff>),
    /// What an audit has found since its first step.
    Audit {
        /// One for each invariant.
        checked: Vec<crate::invariants::Checked>,
        /// Whether this was the last step. Before it, no invariant is known to hold.
        is_done: bool,
    },
    #[doc(hidden)]
    Retired49(Retired),
    /// The rows that are kept beside tables.
    KeptRows(Vec<crate::rows::bulk::Kept>),
    /// What a deploy would do.
    Plan(Box<crate::deploy::Plan>),
    /// How far deleted data are erased; `None` if erasure is off.
    Erasure(Option<crate::erasure::Erasure>),
    /// Another response in the [tagged encoding](tagged).
    Tagged(ByteBuf),
    /// The status of all members.
    ClusterStatus(Tagged<ClusterStatus>),
    /// The result of a dry run, with what it has covered.
    DryRunReport(Tagged<DryRunReport>),
    /// The steps that have run on a plugin's data, the oldest first.
    Steps(Vec<crate::migration::RanStep>),
    /// What a rollback would do.
    RollbackPlan(Box<crate::rollback::RollbackPlan>),
    /// Failed and slow requests.
    Traces(Box<crate::traces::Traces>),
    /// As [`Response::Watched`], with the rising positions of the keys or changes whose values are omitted.
    WatchedWithout(WatchItem, Vec<usize>),
    /// The history of changes, the oldest first.
    Changes(Vec<crate::rollback::PastChange>),
}

impl WatchItem {
    /// The response that carries this item. Omitted values are sent as empty ones, with their positions if the client
    /// `knows_omitted`.
    pub fn into_response(mut self, knows_omitted: bool) -> Response {
        let mut omitted = Vec::new();
        self.each_value(|position, value| {
            if value.is_none() {
                *value = Some(std::sync::Arc::default());
                omitted.push(position);
            }
        });
        if knows_omitted && !omitted.is_empty() {
            Response::WatchedWithout(self, omitted)
        } else {
            Response::Watched(self)
        }
    }
}

impl Response {
    /// Gives an administrative reply the tagged encoding. Replies of calls, and rows and other data, stay as they are.
    #[must_use]
    pub fn into_tagged(self) -> Self {
        match self {
            Self::Reply(_)
            | Self::Read { .. }
            | Self::Session(_)
            | Self::Done
            | Self::Rows(_)
            | Self::ReadRows(_)
            | Self::WriteRows(_)
            | Self::Feed(_)
            | Self::SnapshotPiece(_)
            | Self::ClusterStatus(_)
            | Self::DryRunReport(_) => self,
            report => Self::Tagged(tagged::encode(&report).into()),
        }
    }

    /// Undoes [`Response::into_tagged`].
    pub fn untagged(self) -> Result<Self, DecodeError> {
        match self {
            Self::Tagged(bytes) => tagged::decode(&bytes),
            other => Ok(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;

    use super::*;

    /// The names of an enum's variants in the order of their numbers. serde lists them in its error about an unknown one.
    fn variants<T: DeserializeOwned + std::fmt::Debug>() -> Vec<String> {
        let error = serde_json::from_str::<T>(r#""?""#).unwrap_err().to_string();
        let quoted = error.split('`').skip(3).step_by(2);
        quoted.map(str::to_owned).collect()
    }

    /// Released programs use these numbers. New variants go to the end.
    #[test]
    fn variants_keep_their_numbers() {
        let check = |actual: Vec<String>, pinned: &str| {
            let pinned: Vec<_> = pinned.split(' ').collect();
            assert_eq!(actual[..pinned.len()], pinned);
        };
        check(
            variants::<Request>(),
            "Call OpenSession CloseSession Commands Status Members Member Plugin Plugins Log Retired10 Verify Read Policy \
             ChangePolicy Snapshot Metrics Barrier Raft Clock Token Watch Cluster Clocks Revoked Retired25 FailedTimerCounts \
             Retired27 ChangeTimers Schema Rows CheckUpgrade Block Endpoints Outbox ChangeOutbox Live Migration EndpointOptions \
             VerifyUnlessStalled Progress Backups Past ReadRows WriteRows Feed TableSizes ZonesVersion UpdateZones PluginLogs \
             Retired50 Profile Settings ChangeSettings Timers Backoffs CancelJobs Audit KeptRows Bulk Deploy Site EndLogins \
             Erasure ClusterStatus Rollback Traces",
        );
        check(
            variants::<Response>(),
            "Reply Session Done Commands Status Members Plugins Log Retired8 Verified Read Writes Policy Snapshots SnapshotPiece \
             Metrics Raft Clock Tokens Watched Clocks Revoked Retired22 FailedTimerCounts Retired24 Schema Rows UpgradeCheck \
             Blocks Endpoints Outbox Live MigrationReport Retired33 EndpointOptions Progress Backups Past ReadRows WriteRows \
             Feed TableSizes PluginLogs Retired43 Profile Settings Timers Backoffs Audit Retired49 KeptRows Plan Erasure Tagged \
             ClusterStatus DryRunReport Steps RollbackPlan Traces",
        );
        check(
            variants::<MigrationRequest>(),
            "Change Report Retired2 Trial AwaitsVerdict Steps",
        );
    }

    #[test]
    fn exactly_the_placeholders_count_as_retired() {
        let nested = variants::<MigrationRequest>();
        for (name, number) in variants::<Request>().iter().zip(0..) {
            for (inner, inner_number) in nested.iter().zip(0..) {
                let name = if name == "Migration" { inner } else { name };
                let is_retired = Request::is_retired(&[number, inner_number]);
                assert_eq!(is_retired, name.starts_with("Retired"), "{name}");
            }
        }
    }
}
