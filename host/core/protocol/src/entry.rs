//! The entries of the replicated log. The machine's only inputs are the log and the state at a checkpoint, so an
//! entry has all that a command may depend on.

use serde::{Deserialize, Serialize};

use crate::caller::Principal;
use crate::cluster_version::EngineIdentity;
use crate::deployment::{Deployment, Step};
use crate::migration::{MigrationChange, MigrationVerdict};
use crate::outbox::{Delivery, OutboxChange};
use crate::rows::write::Write;
use crate::zones::ZoneData;
use crate::{Limits, PluginChange, PolicyChange, Revision, TimeNs, TimerChange, TokenChange};

/// One log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// Commands that waited at the same time, applied in order.
    Batch(Batch),
    /// Every replica drops its plugin instances, freezes its state and writes it to disk.
    Checkpoint {
        /// The cluster's time on the leader.
        time: TimeNs,
        /// The leader's own previous checkpoint, for comparison; `None` when it has none yet.
        previous: Option<CheckpointDigest>,
    },
}

/// The digest of the whole state at one checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointDigest {
    /// Log index of the checkpoint entry.
    pub index: u64,
    /// Digest of the state after it.
    pub digest: [u8; 32],
}

/// Commands with the time and the seed that the leader gave them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The cluster's time on the leader, in nanoseconds. It measures elapsed time. The command at position `i` runs at
    /// the greater of `time + i` and one nanosecond after the command before it.
    pub time: TimeNs,
    /// Operating-system entropy of the leader. The generator of the command at position `i` is
    /// seeded with a hash of this and `i`.
    pub seed: [u8; 16],
    /// The commands.
    pub commands: Vec<Command>,
}

/// One command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The cluster's first command: fixes what every replica must agree on.
    Bootstrap {
        /// The cluster's random identity, in hexadecimal.
        cluster: String,
        /// The engine that every replica must have.
        engine: EngineIdentity,
        /// Limits that every replica enforces.
        limits: Limits,
    },
    /// Makes a plugin part of the cluster, as a node does with those that it was started with. A
    /// plugin of the same name and digest is a no-op, another version of one that is there is
    /// refused.
    Install {
        /// Who asked.
        principal: String,
        /// The component's bytes.
        #[serde(with = "serde_bytes")]
        component: Vec<u8>,
    },
    /// Calls a write command of a plugin.
    Call {
        /// Who asked.
        principal: Principal,
        /// The plugin's name, perhaps with a [database](crate::database); `None` if the caller gave only the command's name.
        plugin: Option<String>,
        /// The command's name, in any case.
        command: String,
        /// Arguments as the client wrote them.
        arguments: Vec<serde_bytes::ByteBuf>,
        /// How a retry of this command is recognised.
        once: Option<Once>,
    },
    /// Opens a session for exactly-once calls. Its outcome is the session's number.
    OpenSession {
        /// Who asked.
        principal: String,
    },
    /// Ends a session and forgets its outcomes.
    CloseSession {
        /// Who asked; only the session's owner may close it.
        principal: String,
        /// The session's number.
        session: u64,
    },
    /// Fires timers that are due at this command's time, earliest first, up to a bound.
    Wake,
    /// Changes the plugins, or limits.
    Plugin {
        /// Who asked.
        principal: String,
        /// What is changed.
        change: PluginChange,
    },
    /// Does a bounded piece of background work: the next step of each migration, and the removal of some rows that
    /// are not used any more.
    Work,
    /// Raises the cluster version, as after a rolling upgrade of hostd. An engine with an older version, or the
    /// same, is a no-op.
    Engine {
        /// The engine that every replica must have from here on.
        engine: EngineIdentity,
    },
    /// Changes who may do what. Logged from cluster version 6 on.
    Policy {
        /// Who asked.
        principal: String,
        /// What is changed.
        change: PolicyChange,
    },
    /// Changes the join tokens, or uses one up.
    Token {
        /// Who asked; empty if a new node uses the token.
        principal: String,
        /// What is changed.
        change: TokenChange,
    },
    /// Begins a transaction: the calls that follow it run one after another with nothing between them, or none of
    /// them runs. Its outcome is ok if they run, and nil if a key has changed since it was seen. Logged from cluster
    /// version 8 on.
    Transaction {
        /// Who asked.
        principal: String,
        /// The number of calls that belong to it.
        calls: u32,
        /// Keys that must not have changed.
        seen: Vec<SeenKey>,
    },
    /// Corrects the dates that the cluster shows. Expiry times do not change. Logged from cluster version 9 on.
    Dates {
        /// What to add to the cluster's time for the date, in nanoseconds.
        correction: i64,
    },
    /// As [`Command::Transaction`], if some of the keys are not in database 0. Logged from cluster version 11 on.
    TransactionOfDatabases {
        /// Who asked.
        principal: String,
        /// The number of calls that belong to it.
        calls: u32,
        /// Keys that must not have changed, each after its database.
        seen: Vec<(u32, SeenKey)>,
    },
    /// Retries or drops failed timers. Its outcome is their number. Logged from cluster version 12 on.
    Timers {
        /// Who asked.
        principal: String,
        /// What is changed.
        change: TimerChange,
    },
    /// An operator changes endpoints or their requests. Logged from cluster version 12 on.
    Outbox {
        /// Who asked.
        principal: String,
        /// What is changed.
        change: Box<OutboxChange>,
    },
    /// The leader has the end of a request of the outbox. Only the first one for a request counts. Logged from cluster
    /// version 12 on.
    Respond(Box<Delivery>),
    /// Begins an upgrade with options, or cancels one. Logged from cluster version 13 on.
    Migration {
        /// Who asked.
        principal: String,
        /// What is changed.
        change: MigrationChange,
    },
    /// An admin writes rows of tables. Logged from cluster version 13 on.
    Rows {
        /// Who asked.
        principal: String,
        /// What is changed.
        write: Box<Write>,
    },
    /// Stores the rules of time zones. Logged from cluster version 13 on.
    Zones {
        /// Who asked; `None` if a node gives the cluster its first zones, which replaces none.
        principal: Option<String>,
        /// The rules.
        data: Box<ZoneData>,
    },
    /// An admin sets and resets settings of a plugin. Logged from cluster version 14 on.
    Settings {
        /// Who asked.
        principal: String,
        /// What is changed.
        change: Box<crate::settings::SettingsChange>,
    },
    /// An admin cancels jobs. Its outcome is their number. Logged from cluster version 14 on.
    CancelJobs {
        /// Who asked.
        principal: String,
        /// Which jobs.
        jobs: crate::timers::JobCancellation,
    },
    /// The leader has checked the invariants on a migration's result. Its outcome is nil if that migration does not wait any
    /// more. Logged from cluster version 14 on.
    MigrationVerdict(MigrationVerdict),
    /// An admin takes a step in a change of whole tables. Logged from cluster version 14 on.
    Bulk {
        /// Who asked.
        principal: String,
        /// What is changed.
        change: Box<crate::rows::bulk::BulkChange>,
    },
    /// Has a command of the same batch rejected, because a bug in hostd stops the nodes there. No node proposes it:
    /// `hostd recover-entry` adds it at the end of the batch, from cluster version 15 on.
    Skip {
        /// The position of that command.
        position: u32,
        /// How much of it does not run.
        part: Skipped,
    },
    /// An admin deploys an application. Logged from cluster version 15 on.
    Deploy {
        /// Who asked.
        principal: String,
        /// What is changed.
        deployment: Box<Deployment>,
    },
    /// Changes what the cluster keeps of sites. Logged from cluster version 15 on.
    Site {
        /// The admin who asked; `None` for the leader's sweep.
        principal: Option<String>,
        /// What is changed.
        change: crate::site::SiteChange,
    },
    /// An admin ends the logins of a user. Its outcome is their number. Logged from cluster version 15 on.
    EndLogins {
        /// Who asked.
        principal: String,
        /// Which logins.
        logins: crate::logins::UserLogins,
    },
    /// Drops the replies that were kept before the last round of erasure, and tells the nodes what to erase from their files.
    /// Logged from cluster version 15 on.
    Erase(crate::erasure::Round),
    /// The leader is about to send a request of the outbox for the first time. Its time for retries counts from here, under
    /// every leader. Logged from cluster version 17 on.
    FirstAttempt {
        /// The endpoint's name.
        endpoint: String,
        /// The request.
        id: crate::outbox::RequestId,
    },
    /// Pauses the outbox as a restore does, because all nodes have moved and may be copies. Each of them logs it, so it has no effect
    /// if a pause was begun or ended since the move. Logged from cluster version 17 on.
    PauseMoved {
        /// Index of the node's last entry from before the move.
        after: u64,
    },
}

/// How much of a command a [`Command::Skip`] leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skipped {
    /// Its work. The rejection is recorded as usual, so that neither a retry nor the leader brings the command back.
    Work,
    /// The handler of one timer that it fires, counted from 1. That timer is kept as a failed one.
    Timer(u32),
    /// All of it, if even recording the rejection fails.
    All,
}

impl Command {
    /// The command that begins a transaction. `seen` has each key after its database.
    pub fn transaction(principal: String, calls: u32, seen: Vec<(u32, SeenKey)>) -> Self {
        if seen.iter().any(|(database, _)| *database != 0) {
            return Self::TransactionOfDatabases {
                principal,
                calls,
                seen,
            };
        }
        let seen = seen.into_iter().map(|(_, key)| key).collect();
        Self::Transaction {
            principal,
            calls,
            seen,
        }
    }

    /// The command with the same effect as a step of a deploy, if there is one.
    pub fn of_step(principal: &str, step: &Step) -> Option<Self> {
        let principal = principal.to_owned();
        Some(match step.clone() {
            Step::Record(..)
            | Step::Conceal(..)
            | Step::Site(_)
            | Step::Stage(..)
            | Step::Remember(..)
            | Step::GoBack { .. }
            | Step::TakenBack(_) => return None,
            Step::Plugin(change) => Self::Plugin { principal, change },
            Step::Migration(change) => Self::Migration { principal, change },
            Step::Settings(change) => Self::Settings { principal, change },
            Step::Policy(change) => Self::Policy { principal, change },
            Step::Outbox(change) => Self::Outbox { principal, change },
        })
    }

    /// If it begins a transaction: who asked, and the number of calls that belong to it.
    pub fn begins_transaction(&self) -> Option<(&str, u32)> {
        match self {
            Self::Transaction {
                principal, calls, ..
            }
            | Self::TransactionOfDatabases {
                principal, calls, ..
            } => Some((principal, *calls)),
            _ => None,
        }
    }
}

/// The version of a key that a client has seen. Keys are named as watchers see them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenKey {
    /// The key.
    pub key: serde_bytes::ByteBuf,
    /// The revision of the key's last write, for each plugin that has the key, in the order of the plugins' names.
    pub written: Vec<Revision>,
    /// Log index of the last entry that the client's view included.
    pub at: u64,
}

/// Size of an idempotency key.
pub const ONCE_KEY_BYTES_MAX: usize = 256;

/// How a retry is recognised, so that a command takes effect once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Once {
    /// Within a session that the client opened.
    Session {
        /// The session's number, from [`Command::OpenSession`].
        session: u64,
        /// The command's number within the session, from 1.
        sequence: u64,
        /// The client has the replies of all commands up to this one; they can be forgotten.
        acknowledged: u64,
    },
    /// By a key that the caller chose, per principal; at most [`ONCE_KEY_BYTES_MAX`] long.
    Key(String),
    /// [`Once::Session`] for an [attempt](Once::into_attempt), from cluster version 12 on.
    SessionAttempt {
        /// The session's number.
        session: u64,
        /// The command's number within the session.
        sequence: u64,
        /// The client has the replies of all commands up to this one.
        acknowledged: u64,
    },
    /// [`Once::Key`] for an [attempt](Once::into_attempt), from cluster version 12 on.
    KeyAttempt(String),
}

impl Once {
    /// The same request id for an attempt of a blocking command that is not its last one. If the command replies nil, the
    /// outcome is [`Rejection::would_block`](crate::Rejection::would_block), and the id stays unused. So the log decides a
    /// blocking call once, on however many nodes a client has retried it: by the first attempt that finds something, or
    /// by the first last one.
    pub fn into_attempt(self) -> Self {
        match self {
            Self::Session {
                session,
                sequence,
                acknowledged,
            } => Self::SessionAttempt {
                session,
                sequence,
                acknowledged,
            },
            Self::Key(key) => Self::KeyAttempt(key),
            attempt => attempt,
        }
    }

    /// Whether this is the id of an attempt. Only nodes make these.
    pub fn is_attempt(&self) -> bool {
        matches!(self, Self::SessionAttempt { .. } | Self::KeyAttempt(_))
    }
}
