//! Questions about the past: the versions of a row, the calls of the log, and the state of a moment. It must not know who
//! answers: a node from its own log, or `hostctl` from an archive.
//!
//! All times are dates, by the cluster's newest correction. Only [`Effects`] have what was secret then or is secret now.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::backup::{Point, Target};
pub use crate::rows::write::FieldChange;
use crate::{Call, LogLine, PluginDescription, Reply, Revision, TablePage, TableQuery};

/// The most commands, or versions of a row, in one answer of a node.
pub const COUNT_MAX: u32 = 10_000;

/// A question. Its [`Answer`] has the same name, or is [`Answer::OutOfReach`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    /// The versions of a row.
    History(HistoryQuery),
    /// Commands of the log.
    Log(LogQuery),
    /// The plugins of a moment.
    Moment(Target),
    /// Rows of a table as they were.
    Rows(Target, TableQuery),
    /// Calls a command that only reads, with the state and the clock of a moment.
    Call(Target, Call),
    /// What is secret now.
    Secrets,
    /// What a command has changed, without so many first rows.
    Effects(Revision, u64),
}

impl Question {
    /// Whether a node limits its replay for it to about a second.
    pub fn is_cheap(&self) -> bool {
        matches!(self, Self::Log(query) if query.detail == Detail::Cheap)
    }
}

/// The answer to the [`Question`] of the same name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    /// The versions of a row.
    History(RowHistory),
    /// Commands of the log.
    Log(LogExcerpt),
    /// The plugins of a moment.
    Moment(Moment),
    /// Rows of a table.
    Rows(TablePage),
    /// The reply of a command.
    Call(Reply),
    /// What is secret now.
    Secrets(Secrets),
    /// The moment, or the whole period, is before this one, which is the oldest that the node has. An archive may have it.
    OutOfReach(Point),
    /// What a command has changed.
    Effects(Box<Effects>),
}

/// What is needed to undo a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Effects {
    /// The identity of the cluster that ran it.
    pub cluster: String,
    /// The command.
    pub line: LogLine,
    /// The number of commands in its entry.
    pub commands: u32,
    /// The schemas of its rows as JSON, by plugin.
    pub schemas: BTreeMap<String, String>,
    /// The rows that it has changed, table by table, in the order of their keys.
    pub rows: Vec<StoredChange>,
    /// Whether further rows do not fit into the answer.
    pub has_more: bool,
    /// What else it has changed, such as `timers`, and how many of each.
    pub others: BTreeMap<String, u64>,
}

/// A changed row as it is stored, with its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChange {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// The table.
    pub table: String,
    /// The primary key.
    pub key: ByteBuf,
    /// The row before.
    pub old: Option<ByteBuf>,
    /// The row afterwards.
    pub new: Option<ByteBuf>,
}

/// The commands between two moments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// `None` for the cluster's beginning.
    pub since: Option<Target>,
    /// `None` for the newest moment.
    pub until: Option<Target>,
}

/// What an answer has looked at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The oldest moment that the source has. Its date is 0 at the cluster's beginning.
    pub first: Point,
    /// Index of the last entry.
    pub last: u64,
    /// False if the source begins too late for a whole answer.
    pub is_complete: bool,
    /// Sentences for people about all else that is left out: gaps, skipped entries, unknown outcomes.
    pub notes: Vec<String>,
}

/// Which versions of a row to list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryQuery {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// The table.
    pub table: String,
    /// All fields of the primary key, written as arguments of a call are.
    #[serde(deserialize_with = "crate::call::arguments")]
    pub key: Vec<String>,
    /// When they were written.
    pub period: Period,
    /// The most versions. The newest ones are listed.
    pub count: u32,
    /// Also replays the entries between two checkpoints that both lack the row.
    pub is_exhaustive: bool,
}

/// The versions of a row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowHistory {
    /// What was looked at.
    pub reach: Reach,
    /// The row before the first of these versions, as JSON, with the revision that wrote it; `None` if it did not exist.
    pub initial: Option<(Revision, String)>,
    /// The oldest first.
    pub versions: Vec<RowVersion>,
    /// Whether older versions were left out because of their number. A period that ends before the first one has them.
    pub has_older: bool,
}

/// A version of a row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RowVersion {
    /// What wrote it, with revision and date: a call, `timer`, `handler`, `migration`, another command of hostd, or `unknown`
    /// if its entry is missing.
    pub line: LogLine,
    /// The nested call that wrote it, if one did.
    pub nested: Option<LogLine>,
    /// The version of the row's plugin.
    pub plugin_version: String,
    /// What changed.
    pub change: RowChange,
    /// The whole row afterwards, as JSON; `None` if it was deleted.
    pub row: Option<String>,
}

/// What a command did to a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowChange {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// Empty for a key outside of tables. That has the one field `value`.
    pub table: String,
    /// The fields of the primary key, as [`HistoryQuery::key`] takes them.
    pub key: Vec<String>,
    /// What happened.
    pub kind: ChangeKind,
    /// The fields that differ.
    pub fields: Vec<FieldChange>,
}

/// What happened to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    /// It did not exist before.
    Inserted,
    /// It was written again.
    Updated,
    /// It does not exist afterwards.
    Deleted,
}

impl ChangeKind {
    /// The word that users see.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Inserted => "inserted",
            Self::Updated => "updated",
            Self::Deleted => "deleted",
        }
    }
}

/// Which commands of the log to list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogQuery {
    /// When they were logged.
    pub period: Period,
    /// Only those that concern this plugin.
    pub plugin: Option<String>,
    /// Only those of this identity.
    pub caller: Option<String>,
    /// Only those with this name, perhaps as `PLUGIN.COMMAND`, or of this kind, such as `activate`.
    pub command: Option<String>,
    /// The most commands, of all pages together.
    pub count: u64,
    /// Selects the last commands of the period instead of the first.
    pub is_newest: bool,
    /// What is computed again.
    pub detail: Detail,
    /// Leaves out the first changed rows of each command. This gets those that an answer has [omitted](LoggedCommand).
    pub skipped_rows: u64,
}

/// What is computed again for the commands of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    /// Their outcomes, as far as that costs a node little.
    #[default]
    Cheap,
    /// Their outcomes.
    Outcomes,
    /// Their outcomes, the rows that they changed, and a line for each timer and request that they changed.
    Rows,
}

/// A page of commands.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogExcerpt {
    /// What was looked at.
    pub reach: Reach,
    /// The oldest first.
    pub commands: Vec<LoggedCommand>,
    /// The query for the next page, which has newer commands; `None` after the last.
    pub next: Option<Box<LogQuery>>,
}

/// A command of the log with its effects.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LoggedCommand {
    /// Its own line, then those of what ran inside it: see [`trees`](crate::history::trees).
    pub lines: Vec<LogLine>,
    /// The rows that it changed; `None` if they were not asked for, or it cannot be replayed.
    pub rows: Option<Vec<RowChange>>,
    /// Number of further rows that do not fit into the answer.
    pub omitted_rows: u64,
}

/// The plugins of a moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Moment {
    /// Names the same moment in further questions, also while the log grows.
    pub target: Target,
    /// The last entry that counts, at least in part, and the date that queries see.
    pub point: Point,
    /// Each plugin's description, sorted by name.
    pub commands: Vec<PluginDescription>,
    /// Each plugin's schema as JSON, by name. Fields that are secret now are marked too.
    pub schemas: BTreeMap<String, String>,
    /// What to add to a time of the cluster's clock for its date.
    pub time_correction_ns: i64,
}

/// What is secret, by plugin.
pub type Secrets = BTreeMap<String, SecretNames>;

/// The names of what a plugin declares secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretNames {
    /// Fields, for each `table NAME`, `type NAME` and `reply COMMAND`. `settings` has the secret settings. A field that is not
    /// secret has an empty entry, such as `table NAME/FIELD`.
    pub fields: BTreeMap<String, BTreeSet<String>>,
    /// Arguments, by command.
    pub arguments: BTreeMap<String, BTreeSet<String>>,
    /// Commands whose whole reply is secret.
    pub replies: BTreeSet<String>,
    /// Commands of other plugins, as `PLUGIN.COMMAND`, to which it passes a secret or from which it gets one.
    pub calls: BTreeSet<String>,
}
