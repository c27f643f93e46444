//! Client library of hostd.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use hostd_client::{Client, Credentials};
//!
//! let credentials = Credentials::from_dir_client("data/pki".as_ref(), "admin")?;
//! let client = Client::builder()
//!     .servers(["127.0.0.1:11001", "127.0.0.1:11002"])
//!     .credentials(credentials)
//!     .connect()
//!     .await?;
//! let ticket = client.call("ticket", [""; 0]).await?;
//! # Ok(()) }
//! ```
//!
//! Many tasks can share a [`Client`] by cloning it; their calls use one connection. The client learns the members from the
//! first server that answers and connects to the leader. When a node does not answer, it asks another one long before the
//! deadline.
//!
//! # Exactly once
//!
//! Every write carries a mark by which the cluster recognises it, so the client can send it again when an answer is lost.
//! The mark is a number in a session, which the first write opens, or an idempotency key that you choose
//! ([`CallOptions::key`]), which also works across clients and restarts. After the errors `timeout`, `fault` and `session_expired`
//! the outcome of a write is unknown. After any other error it had no effect.
//!
//! # Pipelines
//!
//! [`Client::pipeline`] sends many independent calls together.
//!
//! # Watching
//!
//! [`Client::watch`] returns changes of keys, or messages that plugins publish, from now or from an earlier revision on. Each
//! comes once and in order, also when connections break and nodes stop. [`Client::follow`] does the same for the records of a
//! stream of the plugin `log`, and [`Client::tree`] for the objects of the plugin `secrets`.
//!
//! # Live queries
//!
//! [`Client::live`] returns the reply of a read now, and again whenever it changes, also when nodes stop.
//!
//! # Typed clients
//!
//! `hostctl plugin client NAME --lang rust` writes a method for each command of a plugin. They rest on [`typed`].
//!
//! The layers, of which each uses only the ones after it: `client` (the interface) → `session`, `catalogue` → `request` (one
//! request until its deadline, with retries) → `cluster` (chooses a node) → `node` (connects to one address) → `link` (the
//! requests of all callers on one connection). On top of `client` are `watch`, which has its own connections (`watch_connections`), and
//! with it `follow`, `tree` and `typed`; `pipeline`; and `live`, whose stream is that of `subscriptions`.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod builder;
pub mod bulk;
mod catalogue;
mod client;
mod cluster;
mod deploy;
mod failure;
pub mod feed;
mod follow;
mod full_scan;
pub mod invariants;
mod leader_discovery;
mod link;
mod live;
mod logins;
mod migrations;
mod node;
mod outbox;
mod pages;
pub mod past;
mod pipeline;
pub mod plugin_logs;
pub mod profile;
pub mod read;
mod request;
mod schema;
mod session;
mod settings;
mod snapshots;
mod subscriptions;
mod timers;
pub mod traces;
mod tree;
pub mod typed;
mod upgrades;
mod watch;
mod watch_connections;
pub mod write;
mod zones;

pub use builder::Builder;
pub use client::{ARGUMENTS_BYTES_MAX, CallOptions, Client};
pub use follow::{Follower, Origin, Records};
pub use hostd_pki::Credentials;
pub use hostd_protocol::dry_run::{
    BreachGroup, Breaches, CallGroup, DryRunReport, Omission, TriedInvariant,
};
pub use hostd_protocol::migration::{MigrationReport, UpgradeOptions};
pub use hostd_protocol::outbox::{
    Endpoint, EndpointOptions, EndpointStatus, OutboxPage, OutboxQuery, Pause, Rate, RequestId,
    RequestInfo, RequestState,
};
pub use hostd_protocol::settings::{SettingInfo, SettingValue};
pub use hostd_protocol::timers::{
    Backoff, Job, ListedTimer, PendingSchedule, PendingTimer, TimerPage, TimerQuery, TimerStatus,
};
pub use hostd_protocol::zones::ZoneData;
pub use hostd_protocol::{
    Access, Activated, CallError, Consistency, Failure, FailureCode, Limits, Member, MemberChange,
    NodeStatus, Outcome, PluginChange, PluginDescription, PluginInfo, PolicyChange, Rejection,
    RejectionCode, Reply, Revision, Rule,
};
pub use hostd_protocol::{Candidate, TablePage, TableQuery, UpgradeCheck};
pub use hostd_protocol::{
    Change, ChangeEvent, Changed, PresentKey, Start, Subject, Watch, WatchItem,
};
pub use hostd_protocol::{ClusterStatus, MemberStatus, Warning, WarningKind};
pub use hostd_protocol::{FailedTimer, TimerAction, TimerChange};
pub use hostd_schema::{Finding, Report, Schema, Severity};
pub use live::Live;
pub use outbox::Requests;
pub use pages::{LivePages, PagedList};
pub use pipeline::Pipeline;
pub use snapshots::{Download, Snapshots};
pub use tree::{Object, ObjectChange, Tree, TreeItem};
pub use watch::Watcher;
