//! Types that all parts of hostd share: what a client asks ([`Request`]), what the log carries ([`Entry`]), what a
//! command answers ([`Reply`] or [`Rejection`]), and how each is encoded ([`codec`]).
//!
//! This crate does no I/O and must not know who uses it: no sockets, no clock, no consensus,
//! no WebAssembly.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod backoff;
pub mod backup;
mod bounded;
mod call;
mod caller;
pub mod cause;
pub mod cluster_version;
pub mod codec;
pub mod compat;
pub mod database;
mod decoder;
pub mod deploy;
mod deployment;
pub mod description;
pub mod dry_run;
mod encoded;
pub mod enroll;
pub mod entry;
pub mod erasure;
pub mod error;
pub mod float;
pub mod history;
pub mod invariants;
pub mod json;
pub mod limits;
pub mod live;
pub mod logins;
pub mod migration;
pub mod operation;
pub mod outbox;
pub mod outcome;
pub mod past;
pub mod plugin;
pub mod plugin_logs;
pub mod policy;
pub mod principal;
pub mod profile;
pub mod reply;
pub mod request;
pub mod revision;
pub mod rollback;
pub mod rows;
pub mod schema;
pub mod settings;
mod shared;
pub mod show;
pub mod site;
pub mod slow_command;
pub mod snapshot;
pub mod status;
pub mod tagged;
pub mod text;
pub mod timers;
pub mod traces;
pub mod verify;
pub mod watch;
pub mod zones;

pub use call::{ARGUMENTS_MAX, Call, Consistency};
pub use caller::Principal;
pub use cluster_version::EngineIdentity;
pub use decoder::EntryDecoder;
pub use description::{
    Access, Argument, ArgumentKind, ArgumentType, CommandDescription, PluginDescription,
};
pub use encoded::EncodedCommands;
pub use enroll::{EnrollRequest, Enrolled, TokenChange, TokenInfo, TokenRequest};
pub use entry::{Batch, Command, Entry, ONCE_KEY_BYTES_MAX, Once, SeenKey, Skipped};
pub use error::{CallError, Failure, FailureCode};
pub use history::{
    Compared, Difference, DryRun, LogLine, LogPage, Logged, WriteDifference, Written,
};
pub use limits::{LimitInfo, Limits};
pub use live::{LiveRequest, LiveUpdate};
pub use outcome::{Outcome, Rejection, RejectionCode};
pub use plugin::{
    Activated, FailedMigration, MigrationInfo, PluginChange, PluginInfo, UPLOAD_CHUNK_BYTES,
    VersionInfo,
};
pub use policy::{
    EVERYBODY, Grant, Policy, PolicyChange, ROOT, RULES_FILE_BYTES_MAX, Rule, RuleError,
    RulesFileError, check_identity, check_new_identity, read_rules,
};
pub use principal::Claims;
pub use reply::{REPLY_DEPTH_MAX, Reply};
pub use request::{FullScan, MemberChange, Request, Response};
pub use revision::{NoRevision, Revision};
pub use schema::{Candidate, TablePage, TableQuery, UpgradeCheck};
pub use show::{hex, show, show_apart, show_bytes};
pub use snapshot::{NO_SUCH_SNAPSHOT, SNAPSHOT_PIECE_BYTES_MAX, SnapshotInfo, SnapshotRequest};
pub use status::{
    ClockComparison, ClockInfo, ClusterStatus, Health, Member, MemberStatus, NodeStatus,
    PluginStatus, RaftInfo, Role, Warning, WarningKind,
};
pub use timers::{FailedTimer, FailedTimerPage, TimerAction, TimerChange};
pub use verify::{DifferenceKind, KeyDifference, Verdict, Verified, VerifiedNode};
pub use watch::{Change, ChangeEvent, Changed, PresentKey, Start, Subject, Watch, WatchItem};

/// A node's number, 1 or more, chosen by its operator (`--node-id`) and never reused.
pub type NodeId = u64;

/// A point on the cluster's clock, in nanoseconds. The clock measures elapsed time and counts from the Unix epoch, unless
/// wall clocks were wrong when the cluster was bootstrapped. It strictly rises from command to command.
pub type TimeNs = u64;

/// ALPN protocol of client connections.
pub const ALPN_CLIENT: &[u8] = b"hostd/4";

/// ALPN protocol of clients and nodes of hostd 0.7. It lacks [`Response::WatchedWithout`].
pub const ALPN_CLIENT_0_7: &[u8] = b"hostd/3";

/// ALPN protocols of clients before hostd 0.7. A node accepts them only to tell the client to upgrade.
pub const ALPN_OUTDATED_CLIENTS: [&[u8]; 2] = [b"hostd/2", b"hostd/1"];

/// ALPN protocol of connections between nodes.
pub const ALPN_PEER: &[u8] = b"hostd-peer/1";

/// Address a node listens on, and a client dials, when nothing else is said.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:11001";
