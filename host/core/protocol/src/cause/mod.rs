//! Causes of errors that programs must tell apart, where the log and the wire have only a code and a message.
//!
//! Each type here writes its message and reads it back, so no other module knows the wording. The wording is released: it
//! is part of replicated outcomes, and older clients and nodes read it.
//!
//! A reader checks the code first, and reads the message from its start. So a key or a name that a message quotes is never
//! taken for a cause. Plugins can use the codes `not_found`, `wrong_arity` and `rejected` themselves, and so can repeat one
//! of these rejections word for word, as they do when they pass on that of another plugin.

#[cfg(test)]
mod tests;

use std::fmt;

use crate::invariants::Checked;
use crate::rows::feed::TABLE_REPLACED;
use crate::rows::write::DUPLICATE;
use crate::{CallError, Failure, FailureCode, Rejection, RejectionCode, Revision};

/// The cause of a [`Rejection`] whose code has several. For limits, see [`OverLimit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionCause<'a> {
    /// Several plugins have the command, and the call names none of them.
    AmbiguousCommand {
        /// The name in the call.
        command: &'a str,
        /// The full names, such as `a.get or b.get`.
        choices: &'a str,
    },
    /// A call has too few or too many arguments. The SDKs write this message too.
    WrongArity {
        /// The command's name, followed by its arguments.
        usage: &'a str,
    },
    /// A plugin has sent a request to an endpoint that does not exist.
    NoEndpoint {
        /// The name that the plugin has used.
        endpoint: &'a str,
        /// The sender.
        plugin: &'a str,
    },
    /// A plugin has no invariant of this name.
    NoInvariant {
        /// The plugin's name.
        plugin: &'a str,
        /// The name that was asked for.
        invariant: &'a str,
        /// The names of the plugin's invariants, or `none`.
        known: &'a str,
    },
    /// An insert has found a row with its primary key. A conflict in a unique index has the same code.
    RowExists {
        /// The table's name.
        table: &'a str,
        /// The primary key, as text.
        key: &'a str,
    },
    /// An instance has stopped while it started, after it wrote to standard error.
    StoppedAtStart {
        /// The first lines that it wrote.
        output: &'a str,
        /// How it stopped.
        trap: &'a str,
    },
}

impl<'a> RejectionCause<'a> {
    /// The cause of a rejection, if it is one of these.
    pub fn of(rejection: &'a Rejection) -> Option<Self> {
        let message = rejection.message.as_str();
        let two = |start: &str, between: &str| message.strip_prefix(start)?.split_once(between);
        let cause = match &rejection.code {
            RejectionCode::UnknownCommand => {
                let (command, choices) = two("several plugins have '", "'; say ")?;
                Self::AmbiguousCommand { command, choices }
            }
            RejectionCode::WrongArity => Self::WrongArity {
                usage: message.split_once("; usage: ")?.1,
            },
            RejectionCode::NotFound => {
                if let Some((endpoint, rest)) = two("no endpoint is named '", "'; to add it: ") {
                    let plugin = rest.rsplit_once(" --plugin ")?.1;
                    Self::NoEndpoint { endpoint, plugin }
                } else {
                    let (plugin, rest) = message.split_once(' ')?;
                    let rest = rest.strip_prefix("has no invariant '")?;
                    let (invariant, known) = rest.rsplit_once("'; it has ")?;
                    Self::NoInvariant {
                        plugin,
                        invariant,
                        known,
                    }
                }
            }
            RejectionCode::Rejected(code) if code == DUPLICATE => {
                let (table, rest) = two("the table '", "' ")?;
                let rest = rest.strip_prefix("has a row with the key '")?;
                let key = rest.strip_suffix("' already")?;
                Self::RowExists { table, key }
            }
            RejectionCode::Trapped => {
                let (output, rest) = two("the plugin wrote \"", "\" and stopped (")?;
                let trap = rest.strip_suffix(')')?;
                Self::StoppedAtStart { output, trap }
            }
            _ => return None,
        };
        (cause.to_string() == message).then_some(cause)
    }

    /// As [`RejectionCause::of`], for any error of a call.
    pub fn of_call(error: &'a CallError) -> Option<Self> {
        match error {
            CallError::Rejected(rejection) => Self::of(rejection),
            CallError::Failed(_) => None,
        }
    }
}

impl fmt::Display for RejectionCause<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AmbiguousCommand { command, choices } => {
                write!(out, "several plugins have '{command}'; say {choices}")
            }
            Self::WrongArity { usage } => write!(out, "wrong number of arguments; usage: {usage}"),
            Self::NoEndpoint { endpoint, plugin } => write!(
                out,
                "no endpoint is named '{endpoint}'; to add it: hostctl endpoint add {endpoint} URL --plugin {plugin}"
            ),
            Self::NoInvariant {
                plugin,
                invariant,
                known,
            } => write!(
                out,
                "{plugin} has no invariant '{invariant}'; it has {known}"
            ),
            Self::RowExists { table, key } => write!(
                out,
                "the table '{table}' has a row with the key '{key}' already"
            ),
            Self::StoppedAtStart { output, trap } => {
                write!(out, "the plugin wrote \"{output}\" and stopped ({trap})")
            }
        }
    }
}

impl From<RejectionCause<'_>> for Rejection {
    fn from(cause: RejectionCause<'_>) -> Self {
        let code = match cause {
            RejectionCause::AmbiguousCommand { .. } => RejectionCode::UnknownCommand,
            RejectionCause::WrongArity { .. } => RejectionCode::WrongArity,
            RejectionCause::NoEndpoint { .. } | RejectionCause::NoInvariant { .. } => {
                RejectionCode::NotFound
            }
            RejectionCause::RowExists { .. } => RejectionCode::Rejected(DUPLICATE.into()),
            RejectionCause::StoppedAtStart { .. } => RejectionCode::Trapped,
        };
        Self::new(code, cause.to_string())
    }
}

/// What has exceeded one of the [limits](crate::Limits). A number is the value of the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverLimit {
    /// The arguments of a call.
    Arguments(u64),
    /// A reply. In a transaction, the number is what the earlier replies have left.
    Reply(u64),
    /// A key.
    Key,
    /// The id of a timer.
    TimerId,
    /// A value.
    Value,
    /// The number of a command's events.
    Events,
    /// The size of a command's events.
    EventBytes,
    /// The size of a component.
    Component(u64),
    /// The number of plugins.
    Plugins(u64),
    /// The number of a plugin's keys.
    Keys(u64),
    /// The size of a plugin's data.
    DataBytes(u64),
    /// The number of a plugin's timers.
    Timers(u64),
}

impl OverLimit {
    /// The cause of a rejection, if it is one of these. Advice may follow the message.
    pub fn of(rejection: &Rejection) -> Option<Self> {
        let message = match (&rejection.code, rejection.message.split_once(": ")) {
            // If a command has written to several plugins, the name of the full one comes first.
            (RejectionCode::NoSpace, Some((plugin, rest))) if !plugin.contains(' ') => rest,
            (RejectionCode::NoSpace | RejectionCode::TooLarge, _) => &rejection.message,
            _ => return None,
        };
        let max = message.split(' ').find_map(|word| word.parse().ok());
        Self::all(max.unwrap_or(0))
            .into_iter()
            .find(|it| it.code() == rejection.code && message.starts_with(&it.to_string()))
    }

    /// The name of the limit.
    pub fn limit(self) -> &'static str {
        match self {
            Self::Arguments(_) => "arguments_bytes_max",
            Self::Reply(_) => "reply_bytes_max",
            Self::Key | Self::TimerId => "key_bytes_max",
            Self::Value => "value_bytes_max",
            Self::Events => "events_max",
            Self::EventBytes => "event_bytes_max",
            Self::Component(_) => "component_bytes_max",
            Self::Plugins(_) => "plugins_max",
            Self::Keys(_) => "keys_max",
            Self::DataBytes(_) => "data_bytes_max",
            Self::Timers(_) => "timers_max",
        }
    }

    fn code(self) -> RejectionCode {
        match self {
            Self::Keys(_) | Self::DataBytes(_) | Self::Timers(_) => RejectionCode::NoSpace,
            _ => RejectionCode::TooLarge,
        }
    }

    fn all(max: u64) -> [Self; 12] {
        [
            Self::Arguments(max),
            Self::Reply(max),
            Self::Key,
            Self::TimerId,
            Self::Value,
            Self::Events,
            Self::EventBytes,
            Self::Component(max),
            Self::Plugins(max),
            Self::Keys(max),
            Self::DataBytes(max),
            Self::Timers(max),
        ]
    }
}

impl fmt::Display for OverLimit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Arguments(max) => write!(out, "the arguments are larger than {max} bytes"),
            Self::Reply(max) => write!(
                out,
                "the reply is larger than {max} bytes; ask for less at a time"
            ),
            Self::Key => out.write_str("a key is over the limit"),
            Self::TimerId => out.write_str("a timer's id is over the limit"),
            Self::Value => out.write_str("a value is over the limit"),
            Self::Events => out.write_str("more events than one command may publish"),
            Self::EventBytes => out.write_str("more bytes of events than one command may publish"),
            Self::Component(max) => write!(out, "the component is larger than {max} bytes"),
            Self::Plugins(max) => write!(
                out,
                "the cluster has {max} plugins, which is the limit; remove one, or raise plugins_max"
            ),
            Self::Keys(max) => write!(out, "the plugin may have {max} keys; remove some"),
            Self::DataBytes(max) => write!(out, "the plugin may have {max} bytes; remove some"),
            Self::Timers(max) => write!(out, "the plugin may have {max} timers; remove some"),
        }
    }
}

impl From<OverLimit> for Rejection {
    fn from(cause: OverLimit) -> Self {
        Self::new(cause.code(), cause.to_string())
    }
}

/// The cause of a [`Failure`] whose code has several.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause<'a> {
    /// An activation or a dry run waits for a compilation on these nodes, such as `nodes 1, 3`. The compilation goes on, and
    /// nothing else was done: send the request again.
    StillCompiling(&'a str),
    /// The node is taking another snapshot.
    SnapshotInProgress,
    /// The newest snapshot has the current state.
    NothingNewToSnapshot,
    /// See [`TABLE_REPLACED`]. The revision is that of [`FailureCode::Compacted`].
    TableReplaced(Revision),
}

impl<'a> FailureCause<'a> {
    /// The cause of a failure, if it is one of these. Only the start of a message counts, because its advice differs between
    /// releases.
    pub fn of(failure: &'a Failure) -> Option<Self> {
        let message = failure.message.as_str();
        let after = |start: &str, cause| message.starts_with(start).then_some(cause);
        match failure.code {
            FailureCode::Overloaded => match message.strip_prefix("still compiling") {
                Some(rest) => Some(Self::StillCompiling(rest.trim_start_matches(" on "))),
                None => after("in progress", Self::SnapshotInProgress),
            },
            FailureCode::InvalidArgument => {
                after("nothing new to snapshot", Self::NothingNewToSnapshot)
            }
            FailureCode::Compacted(from) => after(TABLE_REPLACED, Self::TableReplaced(from)),
            _ => None,
        }
    }

    /// As [`FailureCause::of`], for any error of a call.
    pub fn of_call(error: &'a CallError) -> Option<Self> {
        match error {
            CallError::Failed(failure) => Self::of(failure),
            CallError::Rejected(_) => None,
        }
    }
}

impl From<FailureCause<'_>> for Failure {
    fn from(cause: FailureCause<'_>) -> Self {
        use FailureCode::{Compacted, InvalidArgument, Overloaded};
        match cause {
            FailureCause::StillCompiling(nodes) => {
                Self::new(Overloaded, format!("still compiling on {nodes}"))
            }
            FailureCause::SnapshotInProgress => Self::new(
                Overloaded,
                "in progress: this node is taking one; ask again when it is done",
            ),
            FailureCause::NothingNewToSnapshot => Self::new(
                InvalidArgument,
                "nothing new to snapshot: `snapshot list` shows the newest one",
            ),
            FailureCause::TableReplaced(from) => Self::new(Compacted(from), TABLE_REPLACED),
        }
    }
}

impl CallError {
    /// Whether this is no failure, but a report that a compilation goes on: send the request again.
    pub fn is_still_compiling(&self) -> bool {
        let cause = FailureCause::of_call(self);
        matches!(cause, Some(FailureCause::StillCompiling(_)))
    }
}

/// The cause in the reason of a [`FailedMigration`](crate::FailedMigration). Where a reason quotes a plugin's rejection, the
/// code comes first, so a plugin cannot choose how it begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MigrationFailure<'a> {
    /// An operator with this identity has ended the migration.
    Cancelled(&'a str),
    /// A step has used all of its fuel, with this message.
    OutOfFuel(&'a str),
    /// Invariants do not hold on the migrated data. Each item is the line of a [`Checked`].
    Invariants(Vec<&'a str>),
}

impl<'a> MigrationFailure<'a> {
    const ALSO: &'static str = ". Also ";
    const ADVICE: &'static str = ". Correct that, or upgrade with --skip-invariants";

    /// The cause in a reason, if it is one of these.
    pub fn of(reason: &'a str) -> Option<Self> {
        if let Some(principal) = reason.strip_prefix("cancelled by ") {
            return Some(Self::Cancelled(principal));
        }
        if let Some(message) = reason.strip_prefix("fuel_exhausted: ") {
            return Some(Self::OutOfFuel(message));
        }
        let lines = reason.strip_prefix("in the migrated data, ")?;
        let lines = lines.strip_suffix(Self::ADVICE).unwrap_or(lines);
        Some(Self::Invariants(lines.split(Self::ALSO).collect()))
    }

    /// Whether a step of the migration, or the check of an invariant, has used all of its fuel.
    pub fn is_out_of_fuel(&self) -> bool {
        match self {
            Self::Cancelled(_) => false,
            Self::OutOfFuel(_) => true,
            Self::Invariants(lines) => lines.iter().any(|line| Checked::is_out_of_fuel(line)),
        }
    }
}

impl fmt::Display for MigrationFailure<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cancelled(principal) => write!(out, "cancelled by {principal}"),
            Self::OutOfFuel(message) => write!(out, "fuel_exhausted: {message}"),
            Self::Invariants(lines) => {
                let lines = lines.join(Self::ALSO);
                write!(out, "in the migrated data, {lines}{}", Self::ADVICE)
            }
        }
    }
}

/// The cause of a [`Failure`] that lies with the node as a whole, and not with a client's own limits. HTTP answers it with 503.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unavailable {
    /// The node is overloaded, and a request has waited too long for its turn.
    Shed,
    /// The same for SQL or an export.
    LongQueries,
    /// The leader's queue of writes is full.
    QueueFull,
    /// A write has waited in that queue until its deadline.
    QueuedTooLong,
    /// The node has stopped while a command was under way.
    Stopping,
}

impl Unavailable {
    /// The cause of a failure, if it is one of these.
    pub fn of(failure: &Failure) -> Option<Self> {
        use Unavailable::{LongQueries, QueueFull, QueuedTooLong, Shed, Stopping};
        let mut all = [Shed, LongQueries, QueueFull, QueuedTooLong, Stopping].into_iter();
        all.find(|it| failure.code == it.code() && failure.message.starts_with(it.message()))
    }

    fn code(self) -> FailureCode {
        match self {
            Self::Stopping => FailureCode::Fault,
            _ => FailureCode::Overloaded,
        }
    }

    fn message(self) -> &'static str {
        match self {
            Self::Shed => {
                "there are more requests than can be answered in time; try again in a moment"
            }
            Self::LongQueries => "too many long queries are waiting; try again in a moment",
            Self::QueueFull => "too many commands are waiting to be logged; try again in a moment",
            Self::QueuedTooLong => {
                "the command waited for its turn until its deadline; nothing was started"
            }
            Self::Stopping => "this node is stopping; the outcome is unknown",
        }
    }
}

impl From<Unavailable> for Failure {
    fn from(cause: Unavailable) -> Self {
        Self::new(cause.code(), cause.message())
    }
}

/// The cause of `overloaded` for a client that has tried too many wrong passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttled {
    /// The time until its next attempt is verified.
    pub seconds: u64,
}

impl Throttled {
    const BEGIN: &str = "too many wrong passwords; try again in ";

    /// Reads the message of an error with the code `overloaded`.
    pub fn of(message: &str) -> Option<Self> {
        let seconds = message.strip_prefix(Self::BEGIN)?.strip_suffix(" s")?;
        seconds.parse().ok().map(|seconds| Self { seconds })
    }
}

impl From<Throttled> for Failure {
    fn from(Throttled { seconds }: Throttled) -> Self {
        Self::new(
            FailureCode::Overloaded,
            format!("{}{seconds} s", Throttled::BEGIN),
        )
    }
}

/// The cause of `permission_denied` if the access rules know an identity, but do not allow what it asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotAllowed<'a> {
    /// Who was refused. In a nested call, that is not the client.
    pub identity: &'a str,
    /// What was refused, such as `call kv.get on /a`. Advice may follow.
    pub action: &'a str,
}

impl<'a> NotAllowed<'a> {
    /// Reads the message of an error with the code `permission_denied`.
    pub fn of(message: &'a str) -> Option<Self> {
        let (identity, action) = message.strip_prefix('\'')?.split_once("' may not ")?;
        Some(Self { identity, action })
    }
}

impl fmt::Display for NotAllowed<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "'{}' may not {}", self.identity, self.action)
    }
}
