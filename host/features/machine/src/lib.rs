//! hostd's state machine with all its features: it takes log entries, and computes outcomes and the
//! new state.
//!
//! [`hostd_kernel`] runs plugins, and commits what they write. Read that first. This crate adds
//! access rules, queries and watches, operators' commands, and what web applications need.
//!
//! Every replica gives the same [`Machine`] the same entries and reaches the same state, the same outcomes and the same
//! fuel, independent of its clock, threads and restarts. `docs/internals/determinism.md` has the rules.
//!
//! This crate must not know: clocks, entropy, threads, sockets, async runtimes, consensus. Time
//! and seed arrive inside the entry; the disk is a [`redb::StorageBackend`] given from outside;
//! work that may run elsewhere ([`FlushJob`], [`Maintenance`], queries on a [`View`]) is handed out as values.
//!
//! A feature's folder has its rows, and up to three modules with fixed names: `commands` changes
//! them for the [`Machine`], `reads` reads them in a [`View`], and `imports` has the functions that
//! plugins call. The first two count as parts of `machine` and `view`. With that, each module uses
//! only modules of the lines above it, or of its own line, never in a circle:
//!
//! | modules | what they are |
//! |---|---|
//! | `access`, `watch`, `logins`, `passwords`, `routes`, `webhooks`, `outbox`, `sites`, `deploy`, `erasure`, and others | the features |
//! | `extensions`, `features` | what they add to the kernel's sandbox, and what they keep in memory |
//! | `view`, each `reads` | answers queries |
//! | `machine`, each `commands` | applies log entries |
//! | `replay` | applies them again on a copy |

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod access;
mod bulk;
mod deferred;
mod deploy;
mod erasure;
mod extensions;
mod features;
mod inspect;
mod invariants;
mod logins;
mod machine;
mod outbox;
mod ownership;
mod passwords;
mod replay;
mod routes;
mod settings;
mod sites;
mod tables;
mod timers;
mod verification;
mod view;
mod watch;
mod webhooks;

pub use access::policy;
pub use access::restored::LaterPolicy;
pub use bulk::reads::BulkReader;
pub use deferred::{Deferred, DeferredChange, Fate};
pub use deploy::reads::{DeploysReader, Rollback};
pub use erasure::reads::ErasureReader;
pub use erasure::{Cut, Mark, Rounds, reads::Held};
pub use extensions::FEATURES;
pub use hostd_kernel::apply::{Durable, Savepoint, TurnEnds};
pub use hostd_kernel::observer::{WorkItem, WorkListener};
pub use hostd_kernel::plugins::catalogue::Catalogue;
pub use hostd_kernel::plugins::logs::{Kept, PluginLogs, Ring};
pub use hostd_kernel::sandbox::{
    CALL_DEPTH_MAX, CompileError, DescriptionProblem, Engine, Event, Plugin, PluginError,
    UsageMetrics, is_name, serve_as_compiler,
};
pub use hostd_kernel::time::dates::{CORRECTION_NS, Dates};
pub use inspect::{Inspection, inspect};
pub use invariants::gate::MigrationCheck;
pub use invariants::reads::Audit;
pub use invariants::reads::AuditsReader;
pub use invariants::reads::monitor::Monitor;
pub use logins::reads::LoginsReader;
pub use logins::reads::{Login, LoginGenerations};
pub use logins::{login_has_ended, login_shard};
pub use machine::{Applied, Input, Machine};
pub use machine::{CallRecord, Called, Change, NestedCall, Sink, Subject};
pub use machine::{Changed, ChangedKind, Effects};
pub use machine::{SnapshotSum, check_snapshot, restore};
pub use outbox::commands::turn_is_over;
pub use outbox::reads::OutboxReader;
pub use outbox::reads::{PluginBacklog, ReadyRequest};
pub use outbox::{AttemptTimes, OutboxVersion, RequestRecord};
pub use ownership::ownership_of;
pub use ownership::reads::OwnershipReader;
pub use ownership::{Breach, BreachKind, Fallback, OwnershipChecks, RowAccess};
pub use passwords::reads::PasswordsReader;
pub use passwords::{DeviceId, HashCost, PasswordAttempt, PasswordTask, device_token};
pub use replay::{AppliedPart, Rebuild, Replay, ReplaySource, Scratch};
pub use settings::reads::SettingsReader;
pub use sites::reads::SitesReader;
pub use tables::reads::TablesReader;
pub use timers::reads::TimersReader;
pub use verification::{
    FoundRow, Names, Piece, RowLocation, Rows, RowsAnswer, RowsQuestion, Sum, Verifier,
};
pub use view::plugins::PluginsReader;
pub use view::zones::ZonesReader;
pub use view::{Answered, Budget, Dependencies, Query, QueryTime, View, Views};
pub use watch::reads::WatchesReader;
pub use watch::reads::initial_snapshot::{InitialSnapshotCursor, InitialSnapshotPage};
pub use watch::{ChangedKeys, LazyChanged, Past};

pub use hostd_protocol::Revision;
pub use hostd_schema::{Invariant, Ownership, OwnershipAction};
pub use hostd_store::{
    CacheMetrics, ChangedCursor, ChangedRows, Fault, FlushJob, Flushed, Frozen, InstallError,
    KeptChanges, Maintenance, OpenError, Position, RangeCount, ReadIndex, ReadSet, SnapshotReader,
    StateFile, StoreErasure, StoreMetrics, StoreOptions, WriteSet, WrittenKeys, catch_panic,
    is_panic_of_redb, set_row_cache_bytes,
};
