//! The deterministic part of hostd: it takes log entries and computes outcomes and the new state.
//!
//! Every replica gives the same [`Machine`] the same entries and reaches the same state, the same outcomes and the same
//! fuel, independent of its clock, threads and restarts. The rules that make it so are in `docs/internals/determinism.md`; the
//! short form: the log and the state at a checkpoint are the only inputs.
//!
//! This crate must not know: clocks, entropy, threads, sockets, async runtimes, consensus. Time
//! and seed arrive inside the entry; the disk is a [`redb::StorageBackend`] given from outside;
//! work that may run elsewhere ([`FlushJob`], [`Maintenance`], queries on a [`View`]) is handed out as values. Only compiled code is
//! kept in files of its own ([`Engine::keep_compiled`]): nothing depends on whether they are there.
//!
//! Each module uses only modules of the lines above it, or of its own line, never in a circle:
//!
//! | modules | what they are |
//! |---|---|
//! | `fault`, `position`, `moment`, `dates`, `cluster_version` | plain types |
//! | `store` | the rows of the state, in memory and on disk |
//! | `backoffs`, `failed_timers`, `timers`, `jobs`, `zones`, `settings`, `schedules`, `tables`, `indexes`, `outbox`, `sessions`, `deliveries`, `uploads`, `policy`, `revoked`, `tokens` | parts of the state that need no plugin |
//! | `sandbox` | compiles plugins and runs their code |
//! | `callees`, `catalogue`, `edits`, `migrations`, `plugin_logs`, `removals`, `system`, `watched`, `writers` | parts of the state that know plugins |
//! | `state`, `view` | all parts together; the same for readers |
//! | `verification`, `machine` | sums of the rows; applies log entries |
//! | `replay`, `rebuild`, `restore` | uses of a machine that is not the node's own |

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod backoffs;
mod callees;
mod catalogue;
mod cluster_version;
mod databases;
mod dates;
mod deliveries;
mod edits;
mod failed_timers;
mod fault;
mod indexes;
mod jobs;
mod machine;
mod migrations;
mod moment;
mod outbox;
mod panics;
mod plugin_logs;
pub mod policy;
mod position;
mod prefetch;
mod rebuild;
mod removals;
mod replay;
mod restore;
mod revoked;
mod sandbox;
mod schedules;
mod sessions;
mod settings;
mod state;
mod store;
mod system;
mod tables;
mod timers;
mod tokens;
mod uploads;
mod verification;
mod view;
mod watched;
mod writers;
mod zones;

pub use catalogue::Catalogue;
pub use cluster_version::{
    VERSION_ACCOUNTING, VERSION_ATTEMPTS, VERSION_BACKUP, VERSION_CALLS, VERSION_CERTIFICATES,
    VERSION_DATABASES, VERSION_DATES, VERSION_DELIVERY_IDS, VERSION_END_USERS,
    VERSION_FAILED_TIMERS, VERSION_LINKED_BACKUP, VERSION_OUTBOX, VERSION_PROVIDERS,
    VERSION_REQUEST_SCOPE, VERSION_RESUMED_SNAPSHOTS, VERSION_SCHEMA, VERSION_TIMESTAMPS,
    VERSION_TRANSACTION_EFFECTS, VERSION_TRIGGERS, VERSION_UNHANDLED_TIMERS,
    VERSION_VISITOR_WRITES, arguments_max,
};
pub use dates::{CORRECTION_NS, Dates};
pub use fault::{Fault, OpenError};
pub use machine::{Applied, Durable, Input, Machine, turn_is_over};
pub use machine::{CallRecord, Called, Change, NestedCall, Sink, Subject};
pub use outbox::{OutboxVersion, RequestRecord};
pub use panics::{catch_panic, is_panic_of_redb};
pub use plugin_logs::{Kept, PluginLogs, Ring};
pub use position::Position;
pub use rebuild::Rebuild;
pub use replay::{Replay, ReplaySource};
pub use restore::{SnapshotSum, check_snapshot, restore};
pub use sandbox::{
    CALL_DEPTH_MAX, CompileError, Engine, Event, Inspection, Plugin, PluginError, UsageMetrics,
    is_name,
};
pub use store::{CacheMetrics, Maintenance, RangeCount, StateFile, StoreMetrics, StoreOptions};
pub use store::{ChangedCursor, ChangedRows, KeptChanges};
pub use store::{FlushJob, Flushed, Frozen, InstallError, SnapshotReader, set_row_cache_bytes};
pub use store::{ReadIndex, ReadSet, WriteSet, WrittenKeys};
pub use verification::{
    FoundRow, Names, Piece, RowLocation, Rows, RowsAnswer, RowsQuestion, Sum, Verifier,
};
pub use view::{
    Budget, Dependencies, InitialSnapshotCursor, InitialSnapshotPage, PluginBacklog, Query,
    QueryTime, ReadyRequest, View, Views,
};
pub use watched::{ChangedKeys, LazyChanged, Past};

pub use hostd_protocol::Revision;
