//! Serves one connection: reads commands, runs them, and writes the answers in order.
//!
//! A single task does all of it, as in `quic/requests`. It reads what has arrived, starts the commands that can run
//! together, and writes all answers that are ready with one system call.

mod batch_size;
mod calls;
mod in_flight;
mod push;
mod transaction;
mod unknown;

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use hostd_protocol::Access;
use tokio::time::{Instant, Sleep};

use self::batch_size::BatchSize;
use self::in_flight::{BYTES_MAX, COMMANDS_MAX, InFlight};
use crate::Service;
use crate::admission::{MemoryPermit, RequestPermit};
use crate::auth::{NOT_OWNER, audit_anonymous};
use crate::burst;
use crate::context::Shared;
use crate::output::Broken;
use crate::resp::builtin::{self, Invocation, Step, out_of_context, redirect_error};
use crate::resp::call::Lookup;
use crate::resp::clients::Listed;
use crate::resp::names::Builtin;
use crate::resp::pubsub::subscriptions::Subscriptions;
use crate::resp::session::{Session, TRIES_MAX};
use crate::resp::wire::decode::{Bounds, Next};
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors;
use crate::resp::wire::socket::Socket;
use crate::resp::{Frontend, SLICE};
use crate::seldom::Seldom;
use crate::shown::word;
use crate::tcp_client::Io;

/// Buffers up to this size are not counted, because every connection has some.
const SMALL_BYTES: usize = 64 << 10;

/// Memory of a word of a command besides its bytes.
const WORD_BYTES: usize = 48;

/// Bytes of commands that a client may send behind a blocking one.
const BEHIND_BYTES_MAX: usize = 16 << 20;

/// Limits for a client that has not logged in, as in Redis.
const ANONYMOUS_WORDS_MAX: usize = 10;
const ANONYMOUS_BYTES_MAX: usize = 16 << 10;

/// How a connection ended.
#[derive(Debug)]
pub(crate) enum Ended {
    /// The client ended it, or the node is stopping. Every command was answered.
    Answered,
    /// The client is gone.
    Gone,
    /// The node ended it, for this reason.
    Cut(&'static str),
}

/// A connection.
pub(crate) struct Connection<'a, S, T> {
    shared: &'a Arc<Shared<S>>,
    frontend: &'a Frontend,
    session: Session,
    listed: Listed<'a>,
    /// Other connections may not see the present state of the session yet.
    is_changed: bool,
    socket: Socket<'a, T>,
    /// Memory for commands that have not begun, transactions, and answers that are not read.
    held: MemoryPermit,
    /// Runs until the next attempt to get memory for a subscription's message.
    retry: Option<Pin<Box<Sleep>>>,
    queue: VecDeque<Queued>,
    /// Bytes of the commands in `queue`.
    queued_bytes: usize,
    in_flight: InFlight<'a>,
    batch_size: BatchSize,
}

/// A command that waits for its turn.
enum Queued {
    Command {
        words: Vec<Vec<u8>>,
        bytes: usize,
        /// It is looked up when it is first needed.
        kind: OnceCell<Kind>,
    },
    /// A command that was dropped, with its name and the error that answers it.
    Refused(Vec<u8>, Value),
    /// A protocol error, which ends the connection.
    Last(Value),
}

/// Who answers a command.
enum Kind {
    Builtin(Builtin),
    /// Also a command that this node does not know: its plugin may have been installed a moment ago.
    Plugin(Lookup),
}

impl<'a, S: Service, T: Io> Connection<'a, S, T> {
    pub(crate) fn new(
        shared: &'a Arc<Shared<S>>,
        frontend: &'a Frontend,
        (session, listed): (Session, Listed<'a>),
        stream: T,
        begun: &[u8],
    ) -> Self {
        let permit = Arc::clone(&session.peer.permit);
        Self {
            shared,
            frontend,
            session,
            listed,
            is_changed: false,
            socket: Socket::new(stream, begun, &shared.limits, &permit),
            held: MemoryPermit::new(&permit),
            retry: None,
            queue: VecDeque::new(),
            queued_bytes: 0,
            in_flight: InFlight::Nothing,
            batch_size: BatchSize::default(),
        }
    }

    /// Answers commands until the connection ends.
    pub(crate) async fn run(mut self) -> Ended {
        let mut stop = self.shared.stop.clone();
        let mut stopping = false;
        let ended = loop {
            tokio::select! {
                biased;
                ended = poll_fn(|context| self.poll(context)) => break ended,
                _ = Seldom::new(stop.wait_for(|stop| *stop)), if !stopping => stopping = true,
            }
            // The node is stopping. Commands that have arrived are still answered.
            self.socket.reading = false;
        };
        match ended {
            Ok(()) => {
                // Before the client sees the end, so that it is no longer counted by then.
                self.session.subscriptions = None;
                self.session.tracking = None;
                drop(self.listed);
                self.socket.finish().await;
                Ended::Answered
            }
            Err(ended) => ended,
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        if !self.session.peer.permit.mark_busy() {
            // A new connection has taken its place. `tcp::serve` ends it now.
            return Poll::Pending;
        }
        // First, because a command may have ended the rights of its own client, which still gets the reply.
        let has_waited = self.socket.pending() > 0;
        if has_waited {
            self.flush(context)?;
        }
        if self.session.client.poll_killed(context) {
            return Poll::Ready(Err(Ended::Cut("another client sent CLIENT KILL")));
        }
        let begun = Instant::now();
        let in_time = || begun.elapsed() < SLICE;
        let (service, peer) = (&self.shared.service, &self.session.peer);
        // After AUTH, the certificate may still be what lets the client in.
        let callers = [self.session.caller.as_deref(), peer.certificate.as_ref()];
        if callers
            .into_iter()
            .flatten()
            .any(|caller| service.verify(caller).is_err())
        {
            return Poll::Ready(Err(Ended::Cut(
                "its certificate was revoked, or the user or token that it logged in with was removed",
            )));
        }
        // Without its last access rule, the node would let this client do everything.
        if peer.certificate.is_none() && service.is_closed_to(self.session.is_outside()) {
            return Poll::Ready(Err(Ended::Cut(
                "the node serves only clients with a certificate now",
            )));
        }
        // Calls that are pending wake this task, so they are not polled again in this turn.
        let mut calls_are_pending = false;
        loop {
            let mut arrived = 0;
            let read = self.take_in(context, begun, &mut arrived);
            self.frontend.statistics.count_commands(arrived);
            let mut moved = read?;
            // The blocking command ends by itself. The commands behind it count on its result, so they do not run.
            if self.in_flight.is_blocked() && self.socket.closed.is_cancelled() {
                self.session.ends = true;
            }
            if !calls_are_pending {
                moved |= self.run_commands(context, begun, &in_time, &mut calls_are_pending);
            }
            let subscriptions = self.session.subscriptions.as_ref();
            if self.in_flight.is_blocked() && subscriptions.and_then(Subscriptions::ended).is_some()
            {
                // The client learns why from the next command, or from none.
                self.in_flight = InFlight::Nothing;
                moved = true;
            }
            moved |= self.push_monitor_lines(context)?;
            moved |= self.push_messages(context, &in_time);
            self.push_redirected();
            self.publish();
            if arrived > 0 && !has_waited && burst::defers(self.socket.pending(), context) {
                self.hold();
                return Poll::Pending;
            }
            let room = self.socket.room();
            self.flush(context)?;
            self.hold();
            if self.in_flight.is_blocked() && self.queued_bytes > BEHIND_BYTES_MAX {
                return Poll::Ready(Err(Ended::Cut("it sends too much while a command waits")));
            }
            // What waited for room can go on, and nothing else would wake it.
            moved |= self.socket.room() > room;
            if self.is_done() {
                return Poll::Ready(Ok(()));
            }
            if moved && !in_time() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            // The client is not to blame while the node does not read.
            let unfinished = if self.may_take_more() {
                large(self.socket.held() + self.session.kept_bytes())
            } else {
                0
            };
            if self.socket.poll_rest(context, unfinished) {
                return Poll::Ready(Err(Ended::Cut(
                    "the rest of a large command or transaction arrives too slowly",
                )));
            }
            if !moved {
                let quiet = self.socket.poll_idle(context);
                let waits = self.session.mailbox.is_some()
                    || self.session.tracking.is_some()
                    || self.session.is_subscribed();
                if quiet && self.in_flight.is_nothing() && !waits {
                    return Poll::Ready(Err(Ended::Cut("it sent no command for too long")));
                }
                if quiet {
                    self.socket.reset_idle_timer();
                    continue;
                }
                if self.is_quiet(waits) {
                    self.session.peer.permit.mark_idle();
                }
                return Poll::Pending;
            }
        }
    }

    fn flush(&mut self, context: &mut Context<'_>) -> Result<(), Ended> {
        let pending = self.socket.pending();
        self.socket.poll_flush(context).map_err(ended)?;
        let written = pending - self.socket.pending();
        self.frontend.statistics.count_output(written);
        Ok(())
    }

    /// Begins commands and queues their answers. Returns whether there may be more to do.
    fn run_commands(
        &mut self,
        context: &mut Context<'_>,
        now: Instant,
        in_time: &impl Fn() -> bool,
        calls_are_pending: &mut bool,
    ) -> bool {
        let mut moved = false;
        // A blocked client is in a wait queue with others, so it must notice when it is woken.
        while self.socket.has_room() || self.in_flight.is_blocked() {
            if self.in_flight.is_nothing() || self.in_flight.is_blocked() {
                moved |= self.push_invalidations(context, in_time);
            }
            if self.in_flight.is_nothing() && !self.begin(now) {
                break;
            }
            if !self.in_flight.is_nothing() {
                if self.poll_in_flight(context).is_pending() {
                    *calls_are_pending = matches!(self.in_flight, InFlight::Calls { .. });
                    break;
                }
                if self.in_flight.is_nothing() {
                    self.batch_size.end(now);
                }
            }
            moved = true;
            if !in_time() {
                break;
            }
        }
        moved
    }

    /// Queues the next answers of the commands that run.
    fn poll_in_flight(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let InFlight::BuiltinFirstPhase { rest, .. } = &mut self.in_flight {
            let rest = ready!(rest.as_mut().poll(context));
            if let InFlight::BuiltinFirstPhase { request_permit, .. } =
                std::mem::take(&mut self.in_flight)
            {
                let step = rest.map_or_else(Step::Now, |rest| {
                    builtin::go_on(&mut self.invocation(), rest)
                });
                self.take_step(step, request_permit);
            }
            return Poll::Ready(());
        }
        let form = (self.session.version, self.session.is_silent());
        let mut failed = |line: &str| note_error(self.frontend, &mut self.session, line);
        let output = self.socket.output();
        self.in_flight
            .poll_next(context, form, output, &mut self.batch_size, &mut failed)
    }

    /// Shows other connections what commands have changed, before the client gets their answers.
    fn publish(&mut self) {
        if self.is_changed {
            self.session.publish();
            self.is_changed = matches!(
                self.in_flight,
                InFlight::Builtin { .. } | InFlight::BuiltinFirstPhase { .. }
            );
        }
    }

    /// Whether the connection may be closed in favour of a new one: its client loses no answer, transaction or
    /// subscription. A client that has not logged in has none.
    fn is_quiet(&self, waits: bool) -> bool {
        let in_between = self.socket.pending() > 0
            || self.socket.held() > SMALL_BYTES
            || self.session.transaction.is_some()
            || self.session.watched.bytes() > 0;
        self.session.caller.is_none() || (self.in_flight.is_nothing() && !waits && !in_between)
    }

    fn is_done(&self) -> bool {
        let over = self.session.ends || (!self.socket.reading && self.queue.is_empty());
        over && self.in_flight.is_nothing() && self.socket.pending() == 0
    }

    /// Queues commands that have arrived, as many as may wait. Reads from the connection at most once, and returns
    /// whether it did. Counts the commands in `arrived`.
    fn take_in(
        &mut self,
        context: &mut Context<'_>,
        now: Instant,
        arrived: &mut u64,
    ) -> Result<bool, Ended> {
        let bounds = self.bounds();
        let mut read = false;
        loop {
            if !self.may_take_more() {
                return Ok(read);
            }
            let next = match self.socket.next(&bounds) {
                Ok(next) => next,
                Err(malformed) => {
                    self.socket.reading = false;
                    let mut message = format!("Protocol error: {malformed}");
                    if self.session.caller.is_none() && malformed.is_limit() {
                        message = message.replacen("invalid", "unauthenticated", 1)
                            + " before the client has logged in";
                    }
                    self.queue.push_back(Queued::Last(Value::error(message)));
                    return Ok(read);
                }
            };
            match next {
                Next::Command(words) => {
                    *arrived += 1;
                    self.enqueue(words);
                }
                Next::TooLarge(bytes) => {
                    let name = self.socket.dropped().to_vec();
                    let limit = bounds.command_bytes_max;
                    let refusal = if bytes > limit {
                        Value::error(format!(
                            "too_large the limit of a command is {limit} bytes, and this one has {bytes}"
                        ))
                    } else {
                        busy()
                    };
                    self.queue.push_back(Queued::Refused(name, refusal));
                }
                Next::Partial if read => return Ok(read),
                Next::Partial => match self.socket.poll_fill(context, now) {
                    Poll::Pending => return Ok(false),
                    Poll::Ready(Ok(0)) => {
                        self.socket.reading = false;
                        return Ok(true);
                    }
                    Poll::Ready(Ok(bytes)) => {
                        self.frontend.statistics.count_input(bytes);
                        read = true;
                    }
                    Poll::Ready(Err(broken)) => return Err(ended(broken)),
                },
            }
        }
    }

    fn may_take_more(&self) -> bool {
        // While a command blocks, only reading shows that the client is gone.
        // Commands after AUTH may be large only if AUTH succeeds, so they wait for its answer.
        let is_known = self.session.caller.is_some() || self.queue.is_empty();
        is_known
            && self.socket.reading
            && !self.session.ends
            && self.socket.has_room()
            && (self.in_flight.is_blocked()
                || (self.queue.len() < COMMANDS_MAX && self.queued_bytes < BYTES_MAX))
    }

    /// Counts the memory of the connection. Drops the large command that is arriving if there is no memory for it.
    fn hold(&mut self) {
        let unfinished = self.socket.held() + self.queued_bytes + self.session.kept_bytes();
        let answers = large(self.socket.pending());
        if !self.held.set(large(unfinished) + answers) {
            // There was memory for everything else when it arrived. A small command takes nothing that is counted.
            if large(self.socket.held()) > 0 {
                self.socket.give_up_command();
            }
            let unfinished = self.socket.held() + self.queued_bytes + self.session.kept_bytes();
            self.held.force(large(unfinished) + answers);
        }
    }

    fn bounds(&self) -> Bounds {
        let limits = &self.shared.limits;
        let all = Bounds {
            words_max: hostd_protocol::ARGUMENTS_MAX + 1,
            command_bytes_max: limits.request_bytes_max,
            skip_bytes_max: limits.skip_bytes_max,
            line_bytes_max: limits.line_bytes_max,
        };
        if self.session.caller.is_some() {
            return all;
        }
        Bounds {
            words_max: ANONYMOUS_WORDS_MAX,
            command_bytes_max: ANONYMOUS_BYTES_MAX,
            skip_bytes_max: ANONYMOUS_BYTES_MAX,
            line_bytes_max: all.line_bytes_max.min(ANONYMOUS_BYTES_MAX),
        }
    }

    fn enqueue(&mut self, words: Vec<Vec<u8>>) {
        let bytes: usize = words.iter().map(|word| word.len() + WORD_BYTES).sum();
        self.queued_bytes += bytes;
        let kind = OnceCell::new();
        self.queue.push_back(Queued::Command { words, bytes, kind });
    }

    /// Starts the next command in the queue, or answers it at once. Returns `false` if there is none.
    fn begin(&mut self, now: Instant) -> bool {
        if self.session.ends {
            self.queue.clear();
            return false;
        }
        if let Some(error) = self
            .session
            .subscriptions
            .as_ref()
            .and_then(Subscriptions::ended)
        {
            self.end_for(&error);
            return true;
        }
        if !self.queue.is_empty() {
            self.session.next_command();
        }
        let (words, bytes, kind) = match self.queue.pop_front() {
            None => return false,
            Some(Queued::Refused(name, error)) => {
                self.session.refuse(&[name]);
                self.answer(&error);
                return true;
            }
            Some(Queued::Last(error)) => {
                self.answer(&error);
                self.session.ends = true;
                return true;
            }
            Some(Queued::Command { words, bytes, kind }) => {
                self.queued_bytes -= bytes;
                (words, bytes, kind)
            }
        };
        let Some(request_permit) = self.session.peer.permit.begin(bytes) else {
            self.refuse_for_now(&words);
            return true;
        };
        let kind = kind.into_inner().unwrap_or_else(|| self.kind(&words[0]));
        let builtin = match kind {
            Kind::Builtin(builtin) => Some(builtin),
            Kind::Plugin(_) => None,
        };
        self.note_command(&kind, &words, now);
        if self.session.is_confined() && !builtin.is_some_and(Builtin::is_for_subscribers) {
            self.session.refuse(&words);
            self.answer(&out_of_context(&words[0]));
            return true;
        }
        if !self.session.may_run(builtin) {
            self.session.refuse(&words);
            let (command, database) = (word(&words[0]), self.session.database);
            self.answer(&Value::error(format!(
                "'{command}' was not run: SELECT was refused on this connection, and the command would use database \
                 {database}; send SELECT {database} first if that is what you want"
            )));
            return true;
        }
        let belongs = !builtin.is_some_and(Builtin::is_for_transactions);
        if self.session.transaction.is_some() && belongs {
            self.take_into_transaction(kind, words, bytes, request_permit);
            return true;
        }
        match (kind, self.session.caller.clone()) {
            (Kind::Builtin(builtin), _) => self.begin_builtin(builtin, words, request_permit),
            (Kind::Plugin(_), None) => self.refuse_anonymous(&words),
            (Kind::Plugin(lookup), Some(caller)) => {
                self.show(&lookup, &words);
                let call = lookup.into_call(words);
                let access = if call.is_read() {
                    Access::Read
                } else {
                    Access::Write
                };
                match redirect_error(&self.shared.service, &self.session, access) {
                    Some(redirection) => self.answer(&redirection),
                    None => self.begin_calls(caller, call, request_permit, now),
                }
            }
        }
        true
    }

    /// Notes what CLIENT LIST shows of a command, and whether it uses up a CLIENT CACHING.
    fn note_command(&mut self, kind: &Kind, words: &[Vec<u8>], now: Instant) {
        // The name of an unknown command may be a password that was typed too early.
        let is_unknown = matches!(kind, Kind::Plugin(lookup) if !lookup.is_known());
        self.session
            .client
            .begins(if is_unknown { &[] } else { &words[0] }, now);
        let is_queued = self.session.transaction.is_some();
        self.is_changed |= is_queued
            || matches!(kind, Kind::Builtin(builtin) if !matches!(builtin, Builtin::Ping | Builtin::Echo));
        let Some(tracking) = &mut self.session.tracking else {
            return;
        };
        tracking.is_exception &= match kind {
            Kind::Builtin(Builtin::Client | Builtin::Multi | Builtin::Exec) => true,
            Kind::Builtin(builtin) => is_queued && *builtin != Builtin::Discard,
            Kind::Plugin(lookup) => is_queued || lookup.access(words).is_some(),
        };
    }

    fn invocation(&mut self) -> Invocation<'_, 'a, S> {
        Invocation {
            shared: self.shared,
            frontend: self.frontend,
            session: &mut self.session,
        }
    }

    fn take_step(&mut self, step: Step<'a>, request_permit: RequestPermit) {
        match step {
            Step::Now(value) | Step::NotSet(value) => self.answer(&value),
            Step::Later(answer) => {
                self.in_flight = InFlight::Builtin {
                    answer,
                    request_permit,
                }
            }
            Step::First(rest) => {
                self.in_flight = InFlight::BuiltinFirstPhase {
                    rest,
                    request_permit,
                }
            }
        }
    }

    fn begin_builtin(
        &mut self,
        builtin: Builtin,
        words: Vec<Vec<u8>>,
        mut request_permit: RequestPermit,
    ) {
        if self.session.caller.is_none() && !builtin.is_for_everybody() {
            self.refuse_anonymous(&words);
            return;
        }
        let kept = self.session.kept_bytes();
        if builtin == Builtin::Exec && !request_permit.add(kept) {
            self.refuse_for_now(&words);
            return;
        }
        let monitors = &self.frontend.monitors;
        if monitors.any() && !builtin.is_hidden() {
            monitors.show(&self.from(), &words, |position| {
                builtin.hides(&words, position)
            });
        }
        let step = builtin::answer(builtin, &mut self.invocation(), words);
        self.take_step(step, request_permit);
        if self.session.tries >= TRIES_MAX {
            self.session.ends = true;
        }
    }

    /// Refuses a command of a client that has not logged in. The audit log gets the first one of each connection.
    fn refuse_anonymous(&mut self, words: &[Vec<u8>]) {
        if !self.session.is_noted {
            let command = String::from_utf8_lossy(&words[0]);
            let from = self.session.peer.from;
            audit_anonymous(&self.shared.service, from, &command);
            self.session.is_noted = true;
        }
        self.session.refuse(words);
        let anonymous = self.shared.service.anonymous();
        let line = if anonymous.lacks_owner(self.session.peer.is_owner) {
            format!("NOAUTH Authentication required: {NOT_OWNER}")
        } else {
            errors::NO_AUTH.into()
        };
        self.answer(&Value::Error(line));
    }

    /// Looks the name of a command up. That happens once, and only when the commands before it cannot change the database.
    fn kind(&self, name: &[u8]) -> Kind {
        let builtin = Builtin::named(name);
        if let Some(builtin) = builtin.filter(|builtin| !builtin.gives_way()) {
            return Kind::Builtin(builtin);
        }
        let lookup = Lookup::of(self.shared, self.database(), name);
        match builtin {
            Some(builtin) if !lookup.is_known() => Kind::Builtin(builtin),
            _ => Kind::Plugin(lookup),
        }
    }

    /// Shows a plugin's command to monitors.
    fn show(&self, lookup: &Lookup, words: &[Vec<u8>]) {
        let monitors = &self.frontend.monitors;
        if !monitors.any() {
            return;
        }
        let command = lookup.command.as_ref().ok();
        let secrets = command.map(|command| command.spec.description().secrets(&words[1..]));
        monitors.show(&self.from(), words, |position| {
            // Any argument of an unknown command may be secret.
            let hidden = |secrets: &Vec<bool>| secrets.get(position - 1).copied().unwrap_or(false);
            position > 0 && secrets.as_ref().is_none_or(hidden)
        });
    }

    /// The database of the next call.
    fn database(&self) -> u32 {
        let transaction = self.session.transaction.as_ref();
        transaction.map_or(self.session.database, |queued| queued.database)
    }

    /// The database and the client's address, as monitors see them.
    fn from(&self) -> String {
        format!("{} {}", self.database(), self.session.peer.from)
    }

    fn answer(&mut self, value: &Value) {
        value.errors(&mut |line| note_error(self.frontend, &mut self.session, line));
        if !self.session.is_silent() || value.is_push() {
            self.socket.push(value, self.session.version);
        }
    }
}

/// Notes that a command is answered with an error.
fn note_error(frontend: &Frontend, session: &mut Session, line: &str) {
    frontend.statistics.count_error(line);
    if let Some(tracking) = &mut session.tracking {
        tracking.fail();
    }
}

/// The number of these bytes that are counted.
fn large(bytes: usize) -> usize {
    if bytes > SMALL_BYTES { bytes } else { 0 }
}

fn ended(broken: Broken) -> Ended {
    match broken {
        Broken::Gone => Ended::Gone,
        Broken::Stalled => Ended::Cut("it reads its answers too slowly"),
    }
}

/// The answer to a command for which there is no memory.
fn busy() -> Value {
    Value::Error(format!("BUSY {}", crate::admission::BUSY))
}
