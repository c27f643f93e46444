//! The cluster versions that this hostd supports.
//!
//! It must not know: what a version changes. Code that depends on it compares the version in force with a constant here.

use hostd_protocol::{ARGUMENTS_MAX, EngineIdentity};

/// The supported cluster versions, oldest first. A cluster version fixes everything on which results, fuel and the
/// state depend: the fuel of host calls, the random generator, the format of the state, the cost of a component, texts
/// that sessions keep. Nodes with different versions in force would diverge. Each version names the wasmtime with which
/// it was released; the current one computes the same results and fuel, except for commands that overflow their stack
/// before version 10.
///
/// A new cluster starts with the last one. After a rolling upgrade, a cluster moves to it once all members support it.
const SUPPORTED: &[(&str, u32)] = &[
    // The oldest from which a cluster can be upgraded node by node.
    ("48.0.8", 8),
    // Dates can be corrected (`Command::Dates`).
    ("48.0.8", 9),
    // A trap after which the engine does not know the used fuel costs all of the command's fuel; clients' certificates
    // can be revoked.
    ("48.0.11", 10),
    // Plugins can have databases, and learn who calls.
    ("48.0.11", 11),
    // Schemas and tables, calls between plugins, the outbox, end users.
    ("48.0.12", 12),
    // State format 2, tables in the host, routes and schedules, the continuous backup.
    ("48.0.12", 13),
    // Not released yet: all changes after hostd 0.4.0 share this version.
    ("48.0.12", 14),
];

/// [`SUPPORTED`] for a target of the compiler.
pub(crate) fn supported(target: &'static str) -> impl DoubleEndedIterator<Item = EngineIdentity> {
    SUPPORTED
        .iter()
        .map(move |(wasmtime, version)| EngineIdentity {
            wasmtime: (*wasmtime).into(),
            target: target.into(),
            rules: *version,
        })
}

/// From this version on, dates can be corrected, and all members can ask the leader for the cluster's time.
pub const VERSION_DATES: u32 = 9;

/// From this version on, clients' certificates can be revoked, and members tell each other which of theirs need an operator.
pub const VERSION_CERTIFICATES: u32 = hostd_protocol::operation::CERTIFICATES.version;

/// From this version on, plugins can have databases, and import `caller` and `databases`.
pub const VERSION_DATABASES: u32 = 11;

/// From this version on, schemas count: arguments and upgrades are checked, and plugins can have tables.
pub const VERSION_SCHEMA: u32 = hostd_protocol::operation::SCHEMAS.version;

/// From this cluster version on, the log can have [attempts](hostd_protocol::Once::into_attempt) of blocking commands.
pub const VERSION_ATTEMPTS: u32 = 12;

/// From this version on, a timer whose handler fails is kept, and can run again.
pub const VERSION_FAILED_TIMERS: u32 = hostd_protocol::timers::CLUSTER_VERSION;

/// From this version on, plugins can call each other, and no client has an identity that begins with `plugin:`.
pub const VERSION_CALLS: u32 = 12;

/// From this version on, identities that begin with `jwt:` are end users, and their calls can have claims.
pub const VERSION_END_USERS: u32 = 12;

/// From this version on, there are exact rules, and a refusal advises no rule that allows more than was refused.
pub(crate) const VERSION_EXACT_RULES: u32 = hostd_protocol::operation::EXACT_RULES.version;

/// The most arguments of a call that all nodes of a cluster with this version can decode.
pub fn arguments_max(version: u32) -> usize {
    if version >= 12 { ARGUMENTS_MAX } else { 65_536 }
}

/// From this version on, there is an outbox.
pub const VERSION_OUTBOX: u32 = hostd_protocol::outbox::CLUSTER_VERSION;

/// From this version on, the ready requests of the outbox are sorted into flows.
pub(crate) const VERSION_FAIR_OUTBOX: u32 = 14;

/// From this version on, a retry sends a request again if its handler has failed with `bad_status`.
pub(crate) const VERSION_BAD_STATUS: u32 = 13;

/// The first version in which a trap costs all fuel if the engine does not know how much was used.
pub(crate) const VERSION_TRAP_FUEL: u32 = 10;

/// From this version on, a transaction begins only if its session lets all of its calls run, and has at least the fuel of any
/// plugin's command.
pub(crate) const VERSION_WHOLE_TRANSACTIONS: u32 = 12;

/// From this version on, scans pay no fuel for rows that earlier commands have removed.
pub(crate) const VERSION_FREE_TOMBSTONES: u32 = 12;

/// From this version on, calls go to a plugin's export `call-packed`, if it has one.
pub(crate) const VERSION_PACKED_CALLS: u32 = 12;

/// From this version on, the numbers of a restored cluster's sessions skip as its log indexes do.
pub(crate) const VERSION_SKIPPED_SESSIONS: u32 = 12;

/// From this version on, schemas can have timestamps and calendar dates, and a write's argument that does not fit into a time or
/// a duration is refused.
pub const VERSION_TIMESTAMPS: u32 = 13;

/// From this version on, a migration accounts for rows and values before it takes over, and can be cancelled.
pub const VERSION_ACCOUNTING: u32 = hostd_protocol::migration::CLUSTER_VERSION;

/// In a migration that begins from this version on, values are lost if they become NaN, another placeholder, or one constant.
pub(crate) const VERSION_WIPES: u32 = 14;

/// From this version on, all nodes can tell what a whole transaction has changed, which its undo needs.
pub const VERSION_TRANSACTION_EFFECTS: u32 = 14;

/// From this version on, subjects of the form `:NAME:SUB` belong to the identity provider of that name.
pub const VERSION_PROVIDERS: u32 = 13;

/// From this version on, nodes agree on who uploads to an archive, and a restored cluster names its parent.
pub const VERSION_BACKUP: u32 = 13;

/// From this version on, nodes write their archives in format 2, which an older hostd cannot read.
pub const VERSION_LINKED_BACKUP: u32 = 14;

/// From this version on, nodes write their states in format 2, which an older hostd cannot open.
pub(crate) const VERSION_RUNS: u32 = 13;

/// From this version on, a due timer that nothing handles is kept.
pub const VERSION_UNHANDLED_TIMERS: u32 = 13;

/// From this version on, fuel bounds the background work of an entry, steps that keep failing are delayed, and those of
/// jobs are counted.
pub(crate) const VERSION_TURNS: u32 = hostd_protocol::operation::JOBS.version;

/// From this version on, a follower tells the leader the address of a visitor that writes.
pub const VERSION_VISITOR_WRITES: u32 = 13;

/// From this version on, a snapshot between nodes resumes where it broke.
pub const VERSION_RESUMED_SNAPSHOTS: u32 = 13;

/// From this version on, plugins can import `tables`, and operators can write rows.
pub(crate) const VERSION_TABLES: u32 = 13;

/// From this version on, the memory of a plugin that asks for it is reset after each call.
pub(crate) const VERSION_RESET: u32 = 14;

/// From this version on, calls go through a plugin's shared buffer, if it has one.
pub(crate) const VERSION_SHARED_BUFFER: u32 = 13;

/// From this version on, commands can have routes and schedules, and plugins can import `zones` and `hashes`.
pub const VERSION_TRIGGERS: u32 = 13;

/// From this version on, the key of a delivery from GitHub has its id, so that an event can recur.
pub const VERSION_DELIVERY_IDS: u32 = 14;

/// From this version on, a field in the body of a delivery fills one that its type spells in another way.
pub(crate) const VERSION_FIELD_SPELLINGS: u32 = 14;

/// From this version on, plugins can import `settings`, and operators can change them.
pub(crate) const VERSION_SETTINGS: u32 = hostd_protocol::settings::CLUSTER_VERSION;

/// From this version on, a request id is valid only for its own call, and in the history in which it was made.
pub const VERSION_REQUEST_SCOPE: u32 = 13;

/// From this version on, the idempotency keys of the outbox have a limited length.
pub(crate) const VERSION_SHORT_KEYS: u32 = 13;
