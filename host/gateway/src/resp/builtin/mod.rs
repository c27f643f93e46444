//! Built-in commands: those of Redis about the connection, and those about the node and its cluster.

mod auth;
mod client;
mod cluster;
mod command;
mod config;
pub(super) mod connection;
mod debug;
mod info;
mod machine;
mod measured;
mod others;
mod pubsub;
mod raft;
mod snapshot;
mod subscribe;
mod tracking;
mod transaction;

use std::sync::Arc;

pub(super) use self::raft::sent;
pub(super) use self::subscribe::out_of_context;
use hostd_protocol::{CallError, Request, Response};

use super::Door;
use super::encode::Value;
use super::failure::line;
use super::run::Later;
use super::session::Session;
use super::tracking::{Options, Prefixes};
use super::transaction::Own;
use crate::answer::WRONG_KIND;
use crate::context::Shared;
use crate::shown::word;
use crate::{Caller, Service};

/// Time limit of what a built-in command asks of the node.
const TIMEOUT_MS: u32 = 10_000;

/// Bytes of the shortest and of the longest name.
const NAME_BYTES_MIN: usize = 4;
const NAME_BYTES_MAX: usize = 12;

/// The result of a built-in command.
pub(super) enum Step<'a> {
    Now(Value),
    Later(Later<'a, Value>),
    /// It has a second part, see [`go_on`]. An error is the answer.
    First(Later<'a, Result<Rest, Value>>),
}

/// The part of a command that needs the session after a wait.
pub(super) enum Rest {
    /// The commands of a transaction whose calls have run.
    Transaction(Vec<Own>),
    /// CLIENT TRACKING, with prefixes whose watches have begun.
    Tracking(Options, Prefixes),
    /// SELECT, with the error if the node could not catch up.
    Select(Vec<Vec<u8>>, Option<Value>),
}

/// The context of a built-in command.
pub(super) struct Asking<'s, 'a, S> {
    pub(super) shared: &'a Arc<Shared<S>>,
    pub(super) door: &'a Door,
    pub(super) session: &'s mut Session,
}

/// A command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Builtin {
    Auth,
    Barrier,
    Client,
    Cluster,
    Command,
    Config,
    Debug,
    Discard,
    Echo,
    Exec,
    Hello,
    Info,
    Latency,
    Machine,
    Monitor,
    Multi,
    PatternSubscribe,
    PatternUnsubscribe,
    Ping,
    PubSub,
    Quit,
    Raft,
    ReadOnly,
    Reset,
    Select,
    SlowLog,
    Subscribe,
    Time,
    Unsubscribe,
    Unwatch,
    Version,
    Wait,
    Watch,
}

/// The description of a built-in command: its name, its arity as in Redis, and one line.
struct About {
    builtin: Builtin,
    name: &'static str,
    arity: i64,
    summary: &'static str,
}

const fn about(builtin: Builtin, name: &'static str, arity: i64, summary: &'static str) -> About {
    About {
        builtin,
        name,
        arity,
        summary,
    }
}

/// All of them, sorted by name.
const ALL: &[About] = &[
    about(Builtin::Auth, "auth", -2, "Logs the client in."),
    about(
        Builtin::Barrier,
        "barrier",
        1,
        "Waits until this node has applied all earlier writes.",
    ),
    about(
        Builtin::Client,
        "client",
        -2,
        "Shows or closes connections, and sets the options of this one.",
    ),
    about(
        Builtin::Cluster,
        "cluster",
        -2,
        "Describes the nodes in the format of Redis Cluster.",
    ),
    about(Builtin::Command, "command", -1, "Describes commands."),
    about(
        Builtin::Config,
        "config",
        -2,
        "Shows in Redis's settings what the node does.",
    ),
    about(Builtin::Debug, "debug", -2, "Helps to test clients."),
    about(
        Builtin::Discard,
        "discard",
        1,
        "Drops the commands since MULTI.",
    ),
    about(Builtin::Echo, "echo", 2, "Returns its argument."),
    about(
        Builtin::Exec,
        "exec",
        1,
        "Runs the commands since MULTI as a transaction.",
    ),
    about(
        Builtin::Hello,
        "hello",
        -1,
        "Chooses the version of the protocol.",
    ),
    about(Builtin::Info, "info", -1, "Describes the node."),
    about(
        Builtin::Latency,
        "latency",
        -2,
        "Answers that nothing was slow; /metrics has the times.",
    ),
    about(
        Builtin::Machine,
        "machine",
        -1,
        "Shows the cluster's time and when the cluster was founded.",
    ),
    about(
        Builtin::Monitor,
        "monitor",
        1,
        "Shows each command that this node receives over the Redis protocol.",
    ),
    about(Builtin::Multi, "multi", 1, "Begins a transaction."),
    about(Builtin::Ping, "ping", -1, "Returns PONG, or its argument."),
    about(
        Builtin::PatternSubscribe,
        "psubscribe",
        -2,
        "Subscribes to all channels that match the patterns.",
    ),
    about(
        Builtin::PubSub,
        "pubsub",
        -2,
        "Shows the subscriptions of all clients of this node.",
    ),
    about(
        Builtin::PatternUnsubscribe,
        "punsubscribe",
        -1,
        "Ends subscriptions to patterns.",
    ),
    about(Builtin::Quit, "quit", -1, "Ends the connection."),
    about(
        Builtin::Raft,
        "raft",
        -2,
        "Shows the state of Raft, changes members, takes snapshots.",
    ),
    about(
        Builtin::ReadOnly,
        "readonly",
        1,
        "Does nothing: every node answers reads.",
    ),
    about(
        Builtin::ReadOnly,
        "readwrite",
        1,
        "Does nothing: every node accepts writes.",
    ),
    about(
        Builtin::Reset,
        "reset",
        1,
        "Resets the connection to its initial state.",
    ),
    about(Builtin::Select, "select", 2, "Chooses a database."),
    about(
        Builtin::SlowLog,
        "slowlog",
        -2,
        "Answers that nothing was slow; /metrics has the times.",
    ),
    about(
        Builtin::Subscribe,
        "subscribe",
        -2,
        "Subscribes to channels: topics of plugins, or changes of keys.",
    ),
    about(
        Builtin::Time,
        "time",
        1,
        "Shows the time in seconds and microseconds.",
    ),
    about(
        Builtin::Unsubscribe,
        "unsubscribe",
        -1,
        "Ends subscriptions to channels.",
    ),
    about(Builtin::Unwatch, "unwatch", 1, "Forgets the watched keys."),
    about(Builtin::Version, "version", -1, "Shows hostd's version."),
    about(
        Builtin::Wait,
        "wait",
        3,
        "Shows on how many nodes, besides the leader, every answered write is.",
    ),
    about(
        Builtin::Watch,
        "watch",
        -2,
        "Makes the next transaction fail if one of these keys is changed before it.",
    ),
];

/// The names of all built-in commands.
pub(super) fn names<'a>() -> impl Iterator<Item = &'a str> {
    ALL.iter().map(|about| -> &'a str { about.name })
}

impl Builtin {
    /// The built-in command with this name, in any case.
    pub(super) fn named(name: &[u8]) -> Option<Self> {
        if !(NAME_BYTES_MIN..=NAME_BYTES_MAX).contains(&name.len()) {
            return None;
        }
        let lowercase = || name.iter().map(u8::to_ascii_lowercase);
        let place = ALL.binary_search_by(|about| about.name.bytes().cmp(lowercase()));
        place.ok().map(|place| ALL[place].builtin)
    }

    /// Whether a client may use it before it has logged in.
    pub(super) fn is_for_everybody(self) -> bool {
        matches!(self, Self::Auth | Self::Hello | Self::Quit | Self::Reset)
    }

    /// Whether a plugin's command of the same name has precedence. hostd has these only because Redis's libraries use them,
    /// and a plugin may have had the name before.
    pub(super) fn gives_way(self) -> bool {
        matches!(
            self,
            Self::Config | Self::Debug | Self::Latency | Self::PubSub | Self::SlowLog | Self::Wait
        )
    }

    /// Whether a client with subscriptions may use it in RESP2.
    pub(super) fn is_for_subscribers(self) -> bool {
        matches!(
            self,
            Self::PatternSubscribe
                | Self::PatternUnsubscribe
                | Self::Ping
                | Self::Quit
                | Self::Reset
                | Self::Subscribe
                | Self::Unsubscribe
        )
    }

    /// Whether it takes effect at once between MULTI and EXEC.
    pub(super) fn is_for_transactions(self) -> bool {
        matches!(
            self,
            Self::Discard | Self::Exec | Self::Multi | Self::Quit | Self::Reset | Self::Watch
        )
    }

    /// Whether it can be part of a transaction. It has no effect on data, so its answer can be made before EXEC.
    pub(super) fn is_only_answered(self) -> bool {
        matches!(
            self,
            Self::Config | Self::Echo | Self::Ping | Self::ReadOnly | Self::Unwatch | Self::Version
        )
    }

    /// Whether it can be part of a transaction otherwise. It touches no data, so it runs after the calls.
    pub(super) fn may_run_after_calls(self, words: &[Vec<u8>]) -> bool {
        let (wanted, _) = subcommand(&words[1..]);
        match self {
            // These change what is sent to the client, or may have several answers.
            Self::Client => !matches!(wanted.as_str(), "caching" | "reply" | "tracking"),
            Self::Debug => wanted != "protocol",
            Self::Cluster
            | Self::Info
            | Self::Latency
            | Self::Machine
            | Self::PubSub
            | Self::SlowLog
            | Self::Time
            | Self::Wait => true,
            _ => false,
        }
    }

    /// Refuses a wrong number of arguments, with a message.
    pub(super) fn check_arity(self, words: &[Vec<u8>]) -> Result<(), String> {
        let about = ALL.iter().find(|about| about.builtin == self);
        let arity = about.map_or(-1, |about| about.arity);
        let least = usize::try_from(arity.unsigned_abs()).unwrap_or(usize::MAX);
        if words.len() < least || (arity > 0 && words.len() > least) {
            let name = word(&words[0]).to_ascii_lowercase();
            return Err(format!("wrong number of arguments for '{name}' command"));
        }
        Ok(())
    }

    /// Whether MONITOR does not show it, because it can have a password.
    pub(super) fn is_hidden(self) -> bool {
        matches!(self, Self::Auth | Self::Config)
    }

    /// Whether MONITOR hides the word at this position.
    pub(super) fn hides(self, words: &[Vec<u8>], position: usize) -> bool {
        let auth = |word: &Vec<u8>| word.eq_ignore_ascii_case(b"auth");
        self == Self::Hello
            && words
                .iter()
                .position(auth)
                .is_some_and(|auth| position > auth)
    }
}

/// Answers a built-in command.
pub(super) fn answer<'a, S: Service>(
    builtin: Builtin,
    asking: &mut Asking<'_, 'a, S>,
    words: Vec<Vec<u8>>,
) -> Step<'a> {
    if let Err(message) = builtin.check_arity(&words) {
        return Step::Now(transaction::refuse(asking.session, &words, message));
    }
    let arguments = &words[1..];
    match builtin {
        Builtin::Auth => auth::auth(asking, arguments),
        Builtin::Barrier => machine::barrier(asking),
        Builtin::Client => client::client(asking, arguments),
        Builtin::Cluster => cluster::cluster(asking, arguments),
        Builtin::Command => command::command(asking, arguments),
        Builtin::Config => config::config(asking, arguments),
        Builtin::Debug => debug::debug(asking, arguments),
        Builtin::Discard => Step::Now(transaction::discard(asking)),
        Builtin::Echo => Step::Now(Value::Bulk(arguments[0].clone())),
        Builtin::Exec => transaction::exec(asking),
        Builtin::Hello => auth::hello(asking, arguments),
        Builtin::Info => info::info(asking, arguments),
        Builtin::Latency => Step::Now(measured::latency(arguments)),
        Builtin::Machine => machine::machine(asking, arguments),
        Builtin::Monitor => Step::Now(connection::monitor(asking)),
        Builtin::Multi => Step::Now(transaction::multi(asking)),
        Builtin::PatternSubscribe => subscribe::subscribe(asking, arguments, true),
        Builtin::PatternUnsubscribe => Step::Now(subscribe::unsubscribe(asking, arguments, true)),
        Builtin::Ping => Step::Now(connection::ping(asking, arguments)),
        Builtin::PubSub => pubsub::pubsub(asking, arguments),
        Builtin::Quit => {
            asking.session.ends = true;
            Step::Now(Value::OK)
        }
        Builtin::Raft => raft::raft(asking, arguments),
        Builtin::ReadOnly => Step::Now(Value::OK),
        Builtin::Reset => Step::Now(connection::reset(asking)),
        Builtin::Select => connection::select(asking, words),
        Builtin::SlowLog => Step::Now(measured::slowlog(arguments)),
        Builtin::Subscribe => subscribe::subscribe(asking, arguments, false),
        Builtin::Time => machine::time(asking),
        Builtin::Unsubscribe => Step::Now(subscribe::unsubscribe(asking, arguments, false)),
        Builtin::Unwatch => Step::Now(transaction::unwatch(asking)),
        Builtin::Version => Step::Now(Value::from(env!("CARGO_PKG_VERSION"))),
        Builtin::Wait => machine::wait(asking, arguments),
        Builtin::Watch => transaction::watch(asking, arguments),
    }
}

/// Runs the second part of a command.
pub(super) fn go_on<'a, S: Service>(asking: &mut Asking<'_, 'a, S>, rest: Rest) -> Step<'a> {
    match rest {
        Rest::Transaction(all) => transaction::finish(asking, all),
        Rest::Select(words, error) => Step::Now(connection::end_select(asking, &words, error)),
        Rest::Tracking(options, prefixes) => Step::Now(tracking::begin(asking, options, prefixes)),
    }
}

impl<'a, S: Service> Asking<'_, 'a, S> {
    /// Sends a request of this client to the service. `render` makes the answer from the response.
    fn ask(
        &self,
        request: Request,
        render: impl FnOnce(Response) -> Option<Value> + Send + 'a,
    ) -> Step<'a> {
        let Some(node) = self.node() else {
            return Step::Now(Value::Error(super::failure::no_authentication().into()));
        };
        Step::Later(Box::pin(async move {
            match node.ask(request).await {
                Ok(response) => render(response).unwrap_or_else(unexpected),
                Err(error) => error,
            }
        }))
    }

    /// The service for requests of this client; `None` until it has logged in.
    fn node(&self) -> Option<Node<'a, S>> {
        Some(Node {
            shared: self.shared,
            caller: self.session.caller.clone()?,
        })
    }
}

/// The service, for requests of one client.
struct Node<'a, S> {
    shared: &'a Arc<Shared<S>>,
    caller: Arc<Caller>,
}

impl<S: Service> Node<'_, S> {
    /// Sends a request. An error is the answer for the client.
    async fn ask(&self, request: Request) -> Result<Response, Value> {
        let writes = matches!(request, Request::Member(_) | Request::Barrier { .. });
        let answered = self.shared.service.handle(&self.caller, request).await;
        answered.map_err(|error: CallError| Value::Error(line(&error, writes)))
    }
}

fn unexpected() -> Value {
    Value::error(WRONG_KIND)
}

/// The first argument in lowercase, and the others.
fn subcommand(arguments: &[Vec<u8>]) -> (String, &[Vec<u8>]) {
    let (first, rest) = arguments
        .split_first()
        .map_or((&[][..], arguments), |(first, rest)| {
            (first.as_slice(), rest)
        });
    (String::from_utf8_lossy(first).to_ascii_lowercase(), rest)
}

/// Reads a number. An error is the answer for the client.
fn integer(text: &[u8]) -> Result<i64, Value> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| Value::error("value is not an integer or out of range"))
}

/// Answer to a subcommand that is unknown or has a wrong number of arguments.
fn unknown_subcommand(of: &str, given: &str) -> Value {
    let given = word(given.as_bytes());
    let of = of.to_ascii_uppercase();
    Value::error(format!(
        "unknown subcommand or wrong number of arguments for '{given}'. Try {of} HELP."
    ))
}

/// Lines of help.
fn help(lines: &[&'static str]) -> Value {
    Value::Array(lines.iter().map(|line| Value::Simple(line)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_any_case_and_fit() {
        assert_eq!(Builtin::named(b"pInG"), Some(Builtin::Ping));
        assert_eq!(Builtin::named(b"get"), None);
        let longest = ALL.iter().map(|about| about.name.len()).max();
        assert_eq!(longest, Some(NAME_BYTES_MAX));
        for about in ALL {
            assert_eq!(Builtin::named(about.name.as_bytes()), Some(about.builtin));
        }
        assert!(ALL.is_sorted_by_key(|about| about.name));
    }
}
