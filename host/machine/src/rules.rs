//! The versions of the rules that this hostd can follow.
//!
//! It must not know: what the rules say. Who follows a rule compares the version in force with a constant here.

use hostd_protocol::EngineIdentity;

/// The versions of the rules that this hostd can follow, oldest first. Rules are everything on which results, fuel
/// and the state depend: the fuel of host calls, the random generator, the layout of the state, the cost of a
/// component, texts that sessions keep. Nodes that followed different rules would have different states. Each version
/// names the wasmtime with which it was released; the present one computes the same results and fuel, except for
/// commands that overflow their stack under rules before 10.
///
/// A new cluster starts with the last one. A cluster that was upgraded node by node changes to it once all members
/// know it.
const HONOURED: &[(&str, u32)] = &[
    // The oldest from which a cluster can be upgraded node by node.
    ("48.0.8", 8),
    // Dates can be corrected (`Command::Dates`).
    ("48.0.8", 9),
    // A trap after which the engine does not know the used fuel costs all of the command's fuel; clients' certificates
    // can be revoked.
    ("48.0.11", 10),
    // Plugins can have databases, and learn who calls.
    ("48.0.11", 11),
    // Not released yet: all changes after hostd 0.2.0 share this version.
    ("48.0.12", 12),
];

/// [`HONOURED`] for a target of the compiler.
pub(crate) fn honoured(target: &'static str) -> impl DoubleEndedIterator<Item = EngineIdentity> {
    HONOURED
        .iter()
        .map(move |(wasmtime, rules)| EngineIdentity {
            wasmtime: (*wasmtime).into(),
            target: target.into(),
            rules: *rules,
        })
}

/// The first rules with access rules. Every cluster that this hostd can run has them.
pub const RULES_POLICY: u32 = 6;

/// The first rules with join tokens. Every cluster that this hostd can run has them.
pub const RULES_TOKENS: u32 = 6;

/// The first rules with transactions. Every cluster that this hostd can run has them.
pub const RULES_TRANSACTIONS: u32 = 8;

/// From these rules on, dates can be corrected, and all members can ask the leader for the cluster's time.
pub const RULES_DATES: u32 = 9;

/// From these rules on, clients' certificates can be revoked, and members tell each other which of theirs need an operator.
pub const RULES_CERTIFICATES: u32 = 10;

/// From these rules on, plugins can have databases, and import `caller` and `databases`.
pub const RULES_DATABASES: u32 = 11;

/// From these rules on, schemas count: arguments and upgrades are checked, and plugins can have tables.
pub const RULES_SCHEMA: u32 = 12;

/// From these rules on, a timer whose handler fails is kept, and can run again.
pub const RULES_FAILED_TIMERS: u32 = hostd_protocol::timers::CLUSTER_VERSION;

/// The first rules by which a trap costs all fuel if the engine does not know how much was used.
pub(crate) const RULES_TRAP_FUEL: u32 = 10;

/// From these rules on, a transaction begins only if its session lets all of its calls run.
pub(crate) const RULES_WHOLE_TRANSACTIONS: u32 = 12;
