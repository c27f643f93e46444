//! The answers to `hostctl log show` and `hostctl plugin upgrade --dry-run`: log entries for people, and how a new
//! version would have handled them.

mod causes;
mod tree;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

pub use self::causes::DeferredLine;
pub use self::tree::{Inner, Tree, trees};
use crate::{Outcome, TimeNs};

/// A piece of the log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LogPage {
    /// Index of the first entry that this node still has.
    pub first: u64,
    /// Index of the last entry that is applied here.
    pub last: u64,
    /// Index of the checkpoint from which the log was played again. The outcomes of the entries up to it are not
    /// known.
    pub checkpoint: u64,
    /// The lines, in order.
    pub lines: Vec<LogLine>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<u64>,
}

/// A command of the log, or an entry that holds none.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogLine {
    /// Index of the entry.
    pub index: u64,
    /// Position of the command in its entry.
    pub offset: u32,
    /// Term of the leader that proposed the entry.
    pub term: u64,
    /// Time of the command; `None` for entries without.
    pub time: Option<TimeNs>,
    /// What was logged.
    pub logged: Logged,
    /// Its outcome, if known.
    pub outcome: Option<Outcome>,
    /// The fuel that it used, if known.
    pub fuel: Option<u64>,
}

/// What was logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Logged {
    /// A call of a plugin's command.
    Call {
        /// Who called, perhaps [with claims](crate::compat::principal::split).
        principal: String,
        /// The plugin; `None` if no installed plugin has this command.
        plugin: Option<String>,
        /// The command.
        command: String,
        /// The arguments; `None` for one that the plugin marks as secret, and for all of a command
        /// that no plugin has.
        arguments: Vec<Option<ByteBuf>>,
    },
    /// Anything else.
    Own {
        /// Who asked for it; empty if the cluster did it by itself.
        principal: String,
        /// What it is, in one word.
        what: String,
        /// More about it.
        detail: String,
    },
}

/// The result of a dry run: how a new version handles the last calls of its plugin.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DryRun {
    /// The plugin.
    pub plugin: String,
    /// The version that runs.
    pub present: String,
    /// The version that was tried.
    pub candidate: String,
    /// Index of the checkpoint from which the calls were played.
    pub checkpoint: u64,
    /// Calls of the plugin that are logged since.
    pub available: u64,
    /// Calls that were played on both versions, the last ones.
    pub calls: u64,
    /// Whether both have the same schema version of the state. Otherwise their writes are not compared, because they must
    /// differ.
    pub same_layout: bool,
    /// How the new version took over the state, for people.
    pub takes_over: String,
    /// Number of calls with a different outcome or different changes.
    pub differing: u64,
    /// The first of these calls.
    pub differences: Vec<Difference>,
    /// Fuel of all calls by the version that runs.
    pub fuel_present: u64,
    /// Fuel of all calls by the version that was tried.
    pub fuel_candidate: u64,
}

/// A call with a different outcome or different changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Difference {
    /// The call, with its outcome on the version that runs.
    pub line: LogLine,
    /// Its outcome on the version that was tried; `None` if it did not run.
    pub outcome: Option<Outcome>,
    /// Fuel that it used there.
    pub fuel: u64,
    /// The writes that differ; empty if an argument is secret or the schema versions differ.
    pub writes: Vec<WriteDifference>,
}

/// What the two versions wrote to one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteDifference {
    /// What was compared.
    pub compared: Compared,
    /// The key, or a timer's id. For a row of a table it is `TABLE/KEY`, and the values are JSON without secret fields.
    pub key: ByteBuf,
    /// Whether it is a timer's.
    pub timer: bool,
    /// What the version that runs wrote.
    pub present: Written,
    /// What the other one wrote.
    pub candidate: Written,
    /// For these two, whether the version has left the value as it was.
    pub is_unchanged: [bool; 2],
}

/// What a [`WriteDifference`] is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Compared {
    /// A key or a timer of the plugin whose command was called.
    #[default]
    Own,
    /// One of this plugin, which a nested call has reached.
    OfCallee(String),
    /// The nested call with this number, from 1. It has no key, and the values describe it.
    Call(usize),
    /// The same for a request to an endpoint.
    Request(usize),
    /// The same for an event.
    Event(usize),
}

/// What was written to a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Written {
    /// It was not written.
    Nothing,
    /// It was removed.
    Removed,
    /// This value.
    Value {
        /// The value. Of a long one, the part in which the versions begin to differ, after `...` unless that is its beginning.
        start: ByteBuf,
        /// The value's length, in bytes.
        bytes: u64,
    },
}
