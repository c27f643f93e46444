//! The deterministic part of hostd: it takes log entries and computes outcomes and the new state.
//!
//! Every replica gives the same [`Machine`] the same entries and reaches the same state, the same outcomes and the same
//! fuel, independent of its clock, threads and restarts. The rules that make it so are in `docs/internals/determinism.md`; the
//! short form: the log and the state at a checkpoint are the only inputs.
//!
//! This crate must not know: clocks, entropy, threads, sockets, async runtimes, consensus. Time
//! and seed arrive inside the entry; the disk is a [`redb::StorageBackend`] given from outside;
//! work that may run elsewhere ([`FlushJob`], [`Maintenance`], queries on a [`View`]) is handed out as values. Only compiled code is
//! kept in files of its own ([`Engine::keep_compiled`]): nothing depends on whether they are there. The compiler runs in a child
//! process ([`serve_as_compiler`]), and its limits decide no outcome.
//!
//! The rows are kept by [`hostd_store`]. A feature's folder has its rows, and up to three modules with fixed names: `commands`
//! changes them for the [`Machine`], `reads` has methods of [`View`], and `imports` has the functions that plugins call.
//! These count as parts of `machine`, `view` and `sandbox`.
//!
//! With that, each module uses only modules of the lines above it, or of its own line, never in a circle:
//!
//! | modules | what they are |
//! |---|---|
//! | `time` | when a command runs; timers, jobs and schedules |
//! | `data` (key spaces, tables, settings), `outbox`, `sessions`, `sites`, `deploy`, `logins`, `passwords` | features whose rows need no plugin |
//! | `sandbox`, each `imports` | compiles plugins and runs their code |
//! | `plugins`, `access`, `watch` | features that know plugins |
//! | `state` | all parts together |
//! | `view`, each `reads` | answers queries |
//! | `machine`, each `commands` | applies log entries |

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod access;
mod bulk;
mod data;
mod deploy;
mod erasure;
mod extensions;
mod features;
mod inspect;
mod invariants;
mod kernel;
mod logins;
mod machine;
mod observer;
mod outbox;
mod ownership;
mod passwords;
mod plugins;
mod replay;
mod routes;
mod sandbox;
mod sessions;
mod settings;
mod sites;
mod state;
mod tables;
mod time;
mod timers;
mod verification;
mod view;
mod watch;
mod webhooks;
mod zones;

pub use access::policy;
pub use access::restored::LaterPolicy;
pub use bulk::reads::BulkReader;
pub use deploy::reads::{DeploysReader, Rollback};
pub use erasure::reads::ErasureReader;
pub use erasure::{Cut, Mark, Rounds, reads::Held};
pub use extensions::FEATURES;
pub use inspect::{Inspection, inspect};
pub use invariants::gate::MigrationCheck;
pub use invariants::reads::Audit;
pub use invariants::reads::AuditsReader;
pub use invariants::reads::monitor::Monitor;
pub use kernel::{Durable, Savepoint, TurnEnds};
pub use logins::reads::LoginsReader;
pub use logins::reads::{Login, LoginGenerations};
pub use logins::{login_has_ended, login_shard};
pub use machine::{Applied, Input, Machine};
pub use machine::{CallRecord, Called, Change, NestedCall, Sink, Subject};
pub use machine::{Changed, ChangedKind, Effects};
pub use machine::{SnapshotSum, check_snapshot, restore};
pub use observer::{WorkItem, WorkListener};
pub use outbox::commands::turn_is_over;
pub use outbox::reads::OutboxReader;
pub use outbox::reads::{PluginBacklog, ReadyRequest};
pub use outbox::{AttemptTimes, OutboxVersion, RequestRecord};
pub use ownership::ownership_of;
pub use ownership::reads::OwnershipReader;
pub use ownership::{Breach, BreachKind, Fallback, OwnershipChecks, RowAccess};
pub use passwords::reads::PasswordsReader;
pub use passwords::{DeviceId, HashCost, PasswordAttempt, PasswordTask, device_token};
pub use plugins::catalogue::Catalogue;
pub use plugins::logs::{Kept, PluginLogs, Ring};
pub use replay::deferred::{Deferred, DeferredChange, Fate};
pub use replay::{AppliedPart, Rebuild, Replay, ReplaySource, Scratch};
pub use sandbox::{
    CALL_DEPTH_MAX, CompileError, DescriptionProblem, Engine, Event, Plugin, PluginError,
    UsageMetrics, is_name, serve_as_compiler,
};
pub use settings::reads::SettingsReader;
pub use sites::reads::SitesReader;
pub use tables::reads::TablesReader;
pub use time::dates::{CORRECTION_NS, Dates};
pub use timers::reads::TimersReader;
pub use verification::{
    FoundRow, Names, Piece, RowLocation, Rows, RowsAnswer, RowsQuestion, Sum, Verifier,
};
pub use view::plugins::PluginsReader;
pub use view::{Answered, Budget, Dependencies, Query, QueryTime, View, Views};
pub use watch::reads::WatchesReader;
pub use watch::reads::initial_snapshot::{InitialSnapshotCursor, InitialSnapshotPage};
pub use watch::{ChangedKeys, LazyChanged, Past};
pub use zones::ZonesReader;

pub use hostd_protocol::Revision;
pub use hostd_schema::{Invariant, Ownership, OwnershipAction};
pub use hostd_store::{
    CacheMetrics, ChangedCursor, ChangedRows, Fault, FlushJob, Flushed, Frozen, InstallError,
    KeptChanges, Maintenance, OpenError, Position, RangeCount, ReadIndex, ReadSet, SnapshotReader,
    StateFile, StoreErasure, StoreMetrics, StoreOptions, WriteSet, WrittenKeys, catch_panic,
    is_panic_of_redb, set_row_cache_bytes,
};
