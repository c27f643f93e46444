//! Built-in commands: those of Redis about the connection, and those about the node and its cluster.

mod auth;
mod client;
mod client_list;
mod cluster;
mod command;
mod config;
pub(super) mod connection;
mod debug;
mod info;
mod machine;
mod pubsub;
mod raft;
mod slowlog;
mod snapshot;
mod subscribe;
mod tracking;
mod transaction;

use std::str::FromStr;
use std::sync::Arc;

pub(super) use self::raft::redirect_error;
pub(super) use self::subscribe::out_of_context;
use hostd_protocol::{CallError, Request, Response};
use hostd_schema::ResolvedCall;

use crate::answer::WRONG_KIND;
use crate::context::Shared;
use crate::resp::names::{ALL, Builtin, subcommand};
use crate::resp::session::Session;
use crate::resp::session::transaction::Own;
use crate::resp::tracking::{Options, Prefixes};
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors::{NO_AUTH, line};
use crate::resp::{Frontend, Later};
use crate::shown::word;
use crate::{CallResult, Caller, Mode, Service, Submission};

/// Time limit of what a built-in command asks of the node.
const TIMEOUT_MS: u32 = 10_000;

const HIDDEN: &str = "NOPERM this node does not describe its cluster to visitors; log in with AUTH";

/// The result of a built-in command.
pub(super) enum Step<'a> {
    Now(Value),
    /// The error of a CONFIG SET whose value cannot be set. Unlike other errors, it does not abort a transaction, as in Redis.
    NotSet(Value),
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
pub(super) struct Invocation<'s, 'a, S> {
    pub(super) shared: &'a Arc<Shared<S>>,
    pub(super) frontend: &'a Frontend,
    pub(super) session: &'s mut Session,
}

/// Answers a built-in command.
pub(super) fn answer<'a, S: Service>(
    builtin: Builtin,
    invocation: &mut Invocation<'_, 'a, S>,
    words: Vec<Vec<u8>>,
) -> Step<'a> {
    if let Err(message) = builtin.check_arity(&words) {
        return Step::Now(transaction::refuse(invocation.session, &words, message));
    }
    let arguments = &words[1..];
    match builtin {
        Builtin::Cluster
        | Builtin::Config
        | Builtin::Machine
        | Builtin::PubSub
        | Builtin::Raft
        | Builtin::Wait
            if invocation.session.is_visitor(&invocation.shared.service) =>
        {
            Step::Now(Value::Error(HIDDEN.into()))
        }
        Builtin::Auth => auth::auth(invocation, arguments),
        Builtin::Barrier => machine::barrier(invocation),
        Builtin::Client => client::client(invocation, arguments),
        Builtin::Cluster => cluster::cluster(invocation, arguments),
        Builtin::Command => command::command(invocation, arguments),
        Builtin::Config => config::config(invocation, arguments),
        Builtin::Debug => debug::debug(invocation, arguments),
        Builtin::Discard => Step::Now(transaction::discard(invocation)),
        Builtin::Echo => Step::Now(Value::Bulk(arguments[0].clone())),
        Builtin::Exec => transaction::exec(invocation),
        Builtin::Hello => auth::hello(invocation, arguments),
        Builtin::Info => info::info(invocation, arguments),
        Builtin::Latency => Step::Now(slowlog::latency(arguments)),
        Builtin::Machine => machine::machine(invocation, arguments),
        Builtin::Monitor => Step::Now(connection::monitor(invocation)),
        Builtin::Multi => Step::Now(transaction::multi(invocation)),
        Builtin::PatternSubscribe => subscribe::subscribe(invocation, arguments, true),
        Builtin::PatternUnsubscribe => {
            Step::Now(subscribe::unsubscribe(invocation, arguments, true))
        }
        Builtin::Ping => Step::Now(connection::ping(invocation, arguments)),
        Builtin::PubSub => pubsub::pubsub(invocation, arguments),
        Builtin::Quit => {
            invocation.session.ends = true;
            Step::Now(Value::OK)
        }
        Builtin::Raft => raft::raft(invocation, arguments),
        Builtin::ReadOnly => Step::Now(Value::OK),
        Builtin::Reset => Step::Now(connection::reset(invocation)),
        Builtin::Select => connection::select(invocation, words),
        Builtin::SlowLog => Step::Now(slowlog::slowlog(arguments)),
        Builtin::Subscribe => subscribe::subscribe(invocation, arguments, false),
        Builtin::Time => machine::time(invocation),
        Builtin::Unsubscribe => Step::Now(subscribe::unsubscribe(invocation, arguments, false)),
        Builtin::Unwatch => Step::Now(transaction::unwatch(invocation)),
        Builtin::Version => Step::Now(Value::from(env!("CARGO_PKG_VERSION"))),
        Builtin::Wait => machine::wait(invocation, arguments),
        Builtin::Watch => transaction::watch(invocation, arguments),
    }
}

/// Runs the second part of a command.
pub(super) fn go_on<'a, S: Service>(
    invocation: &mut Invocation<'_, 'a, S>,
    rest: Rest,
) -> Step<'a> {
    match rest {
        Rest::Transaction(all) => transaction::finish(invocation, all),
        Rest::Select(words, error) => Step::Now(connection::end_select(invocation, &words, error)),
        Rest::Tracking(options, prefixes) => {
            Step::Now(tracking::begin(invocation, options, prefixes))
        }
    }
}

impl<'a, S: Service> Invocation<'_, 'a, S> {
    /// Sends a request of this client to the service. `render` makes the answer from the response.
    fn ask(
        &self,
        request: Request,
        render: impl FnOnce(Response) -> Option<Value> + Send + 'a,
    ) -> Step<'a> {
        let Some(node) = self.node() else {
            return not_logged_in();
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
    /// Runs a plugin's command for a built-in one.
    async fn submit(&self, call: ResolvedCall, mode: Mode, has_written: bool) -> CallResult {
        let submission = Submission {
            mode,
            has_written,
            ..Submission::new(&self.caller)
        };
        self.shared
            .service
            .submit(&mut [call], submission)
            .await
            .into_single()
    }

    /// Sends a request. An error is the answer for the client.
    async fn ask(&self, request: Request) -> Result<Response, Value> {
        let writes = matches!(request, Request::Member(_) | Request::Barrier { .. });
        let answered = self.shared.service.handle(&self.caller, request).await;
        answered.map_err(|error: CallError| Value::Error(line(&error, writes)))
    }
}

/// Answer to a client that must log in first.
fn not_logged_in<'a>() -> Step<'a> {
    Step::Now(Value::Error(NO_AUTH.into()))
}

fn unexpected() -> Value {
    Value::error(WRONG_KIND)
}

/// Reads a number. An error is the answer for the client.
fn integer(text: &[u8]) -> Result<i64, Value> {
    number(text).ok_or_else(|| Value::error("value is not an integer or out of range"))
}

fn number<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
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
