//! Which cluster version has which behaviour.
//!
//! A cluster version fixes everything on which results, fuel and the state depend: the fuel of host calls, the random
//! generator, the format of the state, the cost of a component, texts that sessions keep. Nodes with different versions in
//! force would diverge. Each constant is the first version with a behaviour, and code compares the version in force with it.

use serde::{Deserialize, Serialize};

/// What must be equal on every replica for the same code to compute the same result and the
/// same fuel. A node that does not support the cluster's identity refuses to apply.
///
/// A cluster has that of the hostd that bootstrapped it, until every member supports a newer one and
/// [`Command::Engine`](crate::Command::Engine) is logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineIdentity {
    /// wasmtime's version. It is `any` from cluster version 15 on, whose results do not depend on it.
    pub wasmtime: String,
    /// The target triple. From cluster version 15 on, x86-64 and arm64 share the name `64-bit Linux`.
    pub target: String,
    /// The cluster version, under its released name. It fixes the fuel of host calls, the random generator and the format
    /// of the state, and rises whenever any part of the identity changes.
    pub rules: u32,
}

impl std::fmt::Display for EngineIdentity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            wasmtime,
            target,
            rules,
        } = self;
        if wasmtime == ANY_WASMTIME {
            return write!(formatter, "cluster version {rules} on {target}");
        }
        write!(
            formatter,
            "wasmtime {wasmtime} on {target} with cluster version {rules}"
        )
    }
}

/// A new cluster starts with this version. After a rolling upgrade, a cluster moves to it once all members support it.
pub const VERSION_LATEST: u32 = SUPPORTED[SUPPORTED.len() - 1].1;

/// The oldest version that a node serves. It only replays the entries of older ones, and its leader then changes to this one at once.
/// So outside of the machine, no code needs to know an older version.
pub const VERSION_OLDEST_SERVED: u32 = 16;

/// The supported versions, oldest first, each with the wasmtime that its identity names. The current one computes the same results
/// and fuel, except for commands that overflow their stack before version 10.
pub const SUPPORTED: &[(&str, u32)] = &[
    ("48.0.8", 8),
    ("48.0.8", 9),
    ("48.0.11", 10),
    ("48.0.11", 11),
    ("48.0.12", 12),
    ("48.0.12", 13),
    ("48.0.12", 14),
    (ANY_WASMTIME, 15),
    (ANY_WASMTIME, 16),
    // Not released yet.
    (ANY_WASMTIME, 17),
];

/// What an identity has in place of wasmtime's version, from [`VERSION_OWN_METER`] on. Older programs print it.
const ANY_WASMTIME: &str = "any";

/// Dates can be corrected, and all members can ask the leader for the cluster's time.
pub const VERSION_DATES: u32 = 9;

/// Clients' certificates can be revoked, and members tell each other which of theirs need an operator.
pub const VERSION_CERTIFICATES: u32 = 10;
/// A trap costs all fuel if the engine does not know how much was used.
pub const VERSION_TRAP_FUEL: u32 = 10;

/// Plugins can have databases, and import `caller` and `databases`.
pub const VERSION_DATABASES: u32 = 11;

/// Schemas count: arguments and upgrades are checked, and plugins can have tables.
pub const VERSION_SCHEMA: u32 = 12;
/// A timer whose handler fails is kept, and can run again.
pub const VERSION_FAILED_TIMERS: u32 = 12;
/// Plugins can call each other, and no client has an identity that begins with `plugin:`.
pub const VERSION_CALLS: u32 = 12;
/// Identities that begin with `jwt:` are end users, and their calls can have claims.
pub const VERSION_END_USERS: u32 = 12;
/// There is an outbox.
pub const VERSION_OUTBOX: u32 = 12;
/// A transaction begins only if its session lets all of its calls run, and has at least the fuel of any plugin's command.
pub const VERSION_WHOLE_TRANSACTIONS: u32 = 12;
/// Scans pay no fuel for rows that earlier commands have removed.
pub const VERSION_FREE_TOMBSTONES: u32 = 12;
/// Calls go to a plugin's export `call-packed`, if it has one.
pub const VERSION_PACKED_CALLS: u32 = 12;
/// The numbers of a restored cluster's sessions skip as its log indexes do.
pub const VERSION_SKIPPED_SESSIONS: u32 = 12;

/// There are exact rules, and a refusal advises no rule that allows more than was refused.
pub const VERSION_EXACT_RULES: u32 = 13;
/// A retry sends a request again if its handler has failed with `bad_status`.
pub const VERSION_BAD_STATUS: u32 = 13;
/// Schemas can have timestamps and calendar dates, and a write's argument that does not fit into a time or a duration is
/// refused.
pub const VERSION_TIMESTAMPS: u32 = 13;
/// A migration accounts for rows and values before it takes over, and can be cancelled.
pub const VERSION_ACCOUNTING: u32 = 13;
/// Subjects of the form `:NAME:SUB` belong to the identity provider of that name.
pub const VERSION_PROVIDERS: u32 = 13;
/// Nodes agree on who uploads to an archive, and a restored cluster names its parent.
pub const VERSION_BACKUP: u32 = 13;
/// A due timer that nothing handles is kept.
pub const VERSION_UNHANDLED_TIMERS: u32 = 13;
/// Plugins can import `tables`, and operators can write rows.
pub const VERSION_TABLES: u32 = 13;
/// Calls go through a plugin's shared buffer, if it has one.
pub const VERSION_SHARED_BUFFER: u32 = 13;
/// Commands can have routes and schedules, and plugins can import `zones` and `hashes`.
pub const VERSION_TRIGGERS: u32 = 13;
/// A request id is valid only for its own call, and in the history in which it was made.
pub const VERSION_REQUEST_SCOPE: u32 = 13;
/// The idempotency keys of the outbox have a limited length.
pub const VERSION_SHORT_KEYS: u32 = 13;
/// Endpoints can have secret URLs, OAuth2 and other idempotency headers.
pub const VERSION_ENDPOINT_OPTIONS: u32 = 13;

/// The ready requests of the outbox are sorted into flows.
pub const VERSION_FAIR_OUTBOX: u32 = 14;
/// In a migration that begins in it, values are lost if they become NaN, another placeholder, or one constant.
pub const VERSION_WIPES: u32 = 14;
/// Fuel bounds the background work of an entry, steps that keep failing are delayed, and those of jobs are counted.
pub const VERSION_TURNS: u32 = 14;
/// The memory of a plugin that asks for it is reset after each call.
pub const VERSION_RESET: u32 = 14;
/// A field in the body of a delivery fills one that its type spells in another way.
pub const VERSION_FIELD_SPELLINGS: u32 = 14;
/// Plugins can import `settings`, and operators can change them.
pub const VERSION_SETTINGS: u32 = 14;
/// Plugins can import `pending`.
pub const VERSION_PENDING: u32 = 14;
/// A migration that begins in it takes over only if the new version's invariants hold.
pub const VERSION_VERDICTS: u32 = 14;
/// Endpoints can have rate limits.
pub const VERSION_RATE_LIMITS: u32 = 14;
/// Schemas can have decimals and UUIDs, and plugins can import `relations`.
pub const VERSION_RELATIONS: u32 = 14;
/// A table can have a key space of its own, so that a migration or an operator can replace it alone.
pub const VERSION_TABLE_SPACES: u32 = 14;

/// Plugins can import `indexes`: their indexes can be partial, and can ignore case.
pub const VERSION_PARTIAL_INDEXES: u32 = 15;

/// hostd counts fuel and stack itself, so no result depends on wasmtime or the processor.
pub const VERSION_OWN_METER: u32 = 15;

/// Routes can declare statuses, rejections and styles, responses can set `hostd-login`, and fields can be nullable.
/// Schemas can also have passwords, and the principal of a call says which of its values a node has made of them.
pub const VERSION_EXACT_ROUTES: u32 = 15;

/// A plugin that exports `encode-replies` can reply in the value encoding.
pub const VERSION_ENCODED_REPLIES: u32 = 15;

/// An operator can have a logged command rejected.
pub const VERSION_SKIPS: u32 = 15;

/// The leader can log rounds of erasure.
pub const VERSION_ERASURE: u32 = 15;

/// An argument or a setting is refused if a float would round a whole number in it, or if it repeats a name or a map's key.
pub const VERSION_EXACT_ARGUMENTS: u32 = 15;

/// Raw writes cannot change the tables that the host manages, clearing or swapping databases deletes no kept rows, and a
/// further bulk change deletes only those of a table that has newer ones.
pub const VERSION_PROTECTED_ROWS: u32 = 15;

/// Applications can be deployed, and the cluster records what each has declared.
pub const VERSION_DEPLOYS: u32 = 15;

/// Plugins can import `logins`, operators can end logins, and rules of end users can have `{sub}`.
pub const VERSION_LOGINS: u32 = 15;

/// `wasi:random/random` gives cryptographic bytes.
pub const VERSION_SECRET_BYTES: u32 = 15;

/// A removed plugin keeps its whole schema, against which the next version is checked. A node's start does not install it again.
pub const VERSION_LASTING_REMOVAL: u32 = 16;

/// The claims, the login and the verified passwords of a [caller](crate::Principal) are fields, and no parts of its name.
pub const VERSION_TYPED_CALLERS: u32 = 16;

/// Plugins can import `migrations`: the cluster records their named steps, and can take them back. A conversion that could run
/// twice or never is refused. A deploy remembers what it replaces, and can be taken back.
pub const VERSION_STEPS: u32 = 16;

/// A plugin can be strict, so that its likely mistakes fail the call. For all plugins, a loop gets each row
/// once, `next-id` skips the keys that are taken, and routes take no NaN.
pub const VERSION_STRICT: u32 = 16;

/// Plugins can import `queries`. A query over an index reads no row if the index has all wanted fields. A plugin that keeps its memory
/// can reply in the value encoding.
pub const VERSION_QUERIES: u32 = 16;

/// A node whose backup is encrypted encrypts its snapshot files for the same keys.
pub const VERSION_ENCRYPTED_SNAPSHOTS: u32 = 17;

/// The settings that a deploy gives to a new version take effect when that version takes over.
pub const VERSION_STAGED_SETTINGS: u32 = 17;

/// Certificates and users have no rights without a rule. A cluster without rules gets one for those that are older.
pub const VERSION_CLIENT_RULES: u32 = 17;

/// The cluster records the issuers of end users, so that no other one gets their identities by mistake.
pub const VERSION_ISSUERS: u32 = 17;

/// A rule can allow the reads or the writes of one plugin.
pub const VERSION_PLUGIN_RULES: u32 = 17;

/// The ids with which watches resume name their cluster.
pub const VERSION_WATCH_IDS: u32 = 17;

/// The changes that a node saves for watchers mark the values that are omitted.
pub const VERSION_OMITTED_VALUES: u32 = 17;

/// The leader logs the first attempt at each request of the outbox. A failed request is not sent again after a day unless the
/// operator allows duplicates, and it is sent again if its handler could not decode a truncated body.
pub const VERSION_FIRST_ATTEMPTS: u32 = 17;

/// Nodes that have all moved can log a pause of the outbox.
pub const VERSION_MOVE_PAUSE: u32 = 17;

/// Deploys, upgrades by hand and rollbacks are numbered changes in one history, and a rollback has
/// a target. It stops if it would lose a value, and what it sets aside comes back with a deploy.
pub const VERSION_CHANGES: u32 = 17;

/// Steps also migrate jobs, counters, cells, maps, lists and plain keys. A job that a migration has
/// moved cannot be started twice either.
pub const VERSION_COLLECTION_STEPS: u32 = 17;

/// A migration that meets duplicates goes on, and lists them when it fails.
pub const VERSION_LISTED_DUPLICATES: u32 = 17;

/// The guards of secrets and passwords also hold for a plugin that is not strict. No plugin can
/// answer with the JSON of a row that has a secret, and errors name no other row to outsiders.
pub const VERSION_GUARDS: u32 = 17;

/// An admin who deletes, replaces or gives away an account ends its logins.
pub const VERSION_ACCOUNT_CHANGES: u32 = 17;
