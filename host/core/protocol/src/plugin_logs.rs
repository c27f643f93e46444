//! The output and the failures of a plugin, as `hostctl plugin logs` shows them.
//!
//! It must not know: how nodes keep them, and what a cursor contains.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{NodeId, Revision, TimeNs};

/// How much a line matters. The most important level is the smallest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// Also every failure.
    Error,
    /// Also standard error.
    Warn,
    /// Also standard output.
    Info,
    /// Details for the plugin's author.
    Debug,
    /// The finest details.
    Trace,
}

impl Level {
    /// Its name, in lowercase.
    pub fn as_str(self) -> &'static str {
        ["error", "warn", "info", "debug", "trace"][self as usize]
    }
}

impl FromStr for Level {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [
            Self::Error,
            Self::Warn,
            Self::Info,
            Self::Debug,
            Self::Trace,
        ]
        .into_iter()
        .find(|level| level.as_str().eq_ignore_ascii_case(text))
        .ok_or("the level must be error, warn, info, debug or trace")
    }
}

/// Where a command ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// In the log, and so on every node.
    Write(Revision),
    /// On this node alone.
    Read(NodeId),
}

/// One message of a plugin, or one failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The date of its command.
    pub time: TimeNs,
    /// How much it matters.
    pub level: Level,
    /// Where its command ran.
    pub place: Place,
    /// The command's name, `timer ID`, `schedule COMMAND`, `response HANDLER` or `migration`.
    pub command: String,
    /// The caller's identity. Empty if the cluster itself ran the command.
    pub caller: String,
    /// `PATH:LINE` in the plugin's source, if it is known.
    pub source: Option<String>,
    /// The code of a failure; `None` for a message.
    pub code: Option<String>,
    /// The plugin's text, which can have line breaks and other control characters.
    pub message: String,
}

/// Selects lines of one plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogsQuery {
    /// The plugin's name.
    pub plugin: String,
    /// Only lines that came after the answer with this [`Logs::cursor`]. Any node can continue.
    pub after: Option<String>,
    /// Only lines from this date on.
    pub since: Option<TimeNs>,
    /// Only so many of the newest lines that fit the other conditions.
    pub tail: Option<u32>,
    /// Only lines of this level, and more important ones.
    pub level: Option<Level>,
}

/// The lines that the members have, each once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logs {
    /// The oldest comes first.
    pub lines: Vec<Line>,
    /// Whether [`LogsQuery::tail`] has left out older lines.
    pub has_older: bool,
    /// The members that did not answer. The lines of their reads come in a later answer.
    pub unreachable: Vec<NodeId>,
    /// A sentence for each stretch of lines that is lost.
    pub gaps: Vec<String>,
    /// For [`LogsQuery::after`].
    pub cursor: String,
}
