//! Serves one connection: reads commands, runs them, and writes the answers in order.
//!
//! A single task does all of it, as in `quic/exchange`. It reads what has arrived, starts the commands that can run
//! together, and writes all answers that are ready with one system call.

mod calls;
mod messages;
mod transaction;

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hostd_protocol::Access;
use tokio::time::{Instant, Sleep};

use super::Door;
use super::builtin::{self, Asking, Builtin, Step, out_of_context, sent};
use super::call::call;
use super::clients::Listed;
use super::decode::{Bounds, Next};
use super::encode::Value;
use super::failure;
use super::pace::Pace;
use super::pipe::{Broken, Pipe};
use super::run::{BYTES_MAX, COMMANDS_MAX, Run};
use super::session::{Session, TRIES_MAX};
use super::subscriptions::Subscriptions;
use super::waiting::{Wait, may_wait, waits};
use crate::context::Shared;
use crate::guest::Io;
use crate::share::{Taken, Underway};
use crate::shown::word;
use crate::{Caller, Service};

/// Time after which the task lets others run.
pub(crate) const SLICE: Duration = Duration::from_micros(500);

/// Buffers up to this size are not counted, because every connection has some.
const SMALL_BYTES: usize = 64 << 10;

/// Memory of a word of a command besides its bytes.
const WORD_BYTES: usize = 48;

/// Bytes of commands that a client may send behind one that waits.
const BEHIND_BYTES_MAX: usize = 16 << 20;

/// Limits for a client that has not logged in, as in Redis.
const UNPROVED_WORDS_MAX: usize = 10;
const UNPROVED_BYTES_MAX: usize = 16 << 10;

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
pub(crate) struct Exchange<'a, S, T> {
    shared: &'a Arc<Shared<S>>,
    door: &'a Door,
    session: Session,
    listed: Listed<'a>,
    /// Other connections may not see the present state of the session yet.
    is_changed: bool,
    pipe: Pipe<'a, T>,
    /// Memory for commands that have not begun, transactions, and answers that are not read.
    held: Taken,
    /// Runs until the next attempt to get memory for a subscription's message.
    retry: Option<Pin<Box<Sleep>>>,
    queue: VecDeque<Queued>,
    /// Bytes of the commands in `queue`.
    queued_bytes: usize,
    run: Run<'a>,
    pace: Pace,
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
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Builtin(Builtin),
    Plugin(Access),
    /// A plugin's command that waits until it has something to answer.
    Waiting(Access),
    Unknown,
}

impl<'a, S: Service, T: Io> Exchange<'a, S, T> {
    pub(crate) fn new(
        shared: &'a Arc<Shared<S>>,
        door: &'a Door,
        (session, listed): (Session, Listed<'a>),
        stream: T,
        begun: &[u8],
    ) -> Self {
        let seat = Arc::clone(&session.guest.seat);
        Self {
            shared,
            door,
            session,
            listed,
            is_changed: false,
            pipe: Pipe::new(stream, begun, &shared.limits, &seat),
            held: Taken::new(&seat),
            retry: None,
            queue: VecDeque::new(),
            queued_bytes: 0,
            run: Run::Nothing,
            pace: Pace::default(),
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
                _ = stop.wait_for(|stop| *stop), if !stopping => stopping = true,
            }
            // The node is stopping. Commands that have arrived are still answered.
            self.pipe.reading = false;
        };
        match ended {
            Ok(()) => {
                // Before the client sees the end, so that it is no longer counted by then.
                self.session.subscriptions = None;
                self.session.tracking = None;
                drop(self.listed);
                self.pipe.finish().await;
                Ended::Answered
            }
            Err(ended) => ended,
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        if !self.session.guest.seat.wakes() {
            // A new connection has taken its place. `tcp::serve` ends it now.
            return Poll::Pending;
        }
        if self.session.client.poll_killed(context) {
            return Poll::Ready(Err(Ended::Cut("another client sent CLIENT KILL")));
        }
        let begun = Instant::now();
        let in_time = || begun.elapsed() < SLICE;
        if let Some(caller) = &self.session.caller
            && !self.shared.service.is_still_proved(caller)
        {
            return Poll::Ready(Err(Ended::Cut(
                "its certificate was revoked, or the user or token that it logged in with was removed",
            )));
        }
        loop {
            let mut moved = self.take_in(context)?;
            if self.pipe.is_left && self.run.is_waiting() {
                return Poll::Ready(Err(Ended::Gone));
            }
            // A client that waits is in a line with others, so it must notice when it is called.
            while (self.pipe.has_room() || self.run.is_waiting()) && in_time() {
                if self.run.is_nothing() || self.run.is_waiting() {
                    self.take_invalid(context, &in_time);
                }
                if self.run.is_nothing() && !self.begin(begun) {
                    break;
                }
                if self.run.is_nothing() {
                    moved = true;
                    continue;
                }
                if self.poll_run(context).is_pending() {
                    break;
                }
                if self.run.is_nothing() {
                    self.pace.end(Instant::now());
                }
                moved = true;
            }
            let subscriptions = self.session.subscriptions.as_ref();
            if self.run.is_waiting() && subscriptions.and_then(Subscriptions::ended).is_some() {
                // The client learns why from the next command, or from none.
                self.run = Run::Nothing;
                moved = true;
            }
            moved |= self.take_messages(context)?;
            moved |= self.take_told(context, &in_time);
            self.take_redirected();
            self.publish();
            let room = self.pipe.room();
            self.pipe.poll_flush(context).map_err(ended)?;
            self.hold();
            if self.run.is_waiting() && self.queued_bytes > BEHIND_BYTES_MAX {
                return Poll::Ready(Err(Ended::Cut("it sends too much while a command waits")));
            }
            // What waited for room can go on, and nothing else would wake it.
            moved |= self.pipe.room() > room;
            if self.is_done() {
                return Poll::Ready(Ok(()));
            }
            if !in_time() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            // The client is not to blame while the node does not read.
            let unfinished = if self.may_take_more() {
                large(self.pipe.held() + self.session.kept_bytes())
            } else {
                0
            };
            if self.pipe.poll_rest(context, unfinished) {
                return Poll::Ready(Err(Ended::Cut(
                    "the rest of a large command or transaction arrives too slowly",
                )));
            }
            if !moved {
                let quiet = self.pipe.poll_idle(context);
                let waits = self.session.mailbox.is_some()
                    || self.session.tracking.is_some()
                    || self.session.is_subscribed();
                if quiet && self.run.is_nothing() && !waits {
                    return Poll::Ready(Err(Ended::Cut("it sent no command for too long")));
                }
                if quiet {
                    self.pipe.is_active();
                    continue;
                }
                if self.is_quiet(waits) {
                    self.session.guest.seat.rests();
                }
                return Poll::Pending;
            }
        }
    }

    /// Queues the next answers of the commands that run.
    fn poll_run(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Run::First { rest, .. } = &mut self.run {
            let rest = ready!(rest.as_mut().poll(context));
            if let Run::First { underway, .. } = std::mem::take(&mut self.run) {
                let step =
                    rest.map_or_else(Step::Now, |rest| builtin::go_on(&mut self.asking(), rest));
                self.take_step(step, underway);
            }
            return Poll::Ready(());
        }
        let form = (self.session.version, self.session.is_silent());
        let mut failed = |line: &str| note_error(self.door, &mut self.session, line);
        let output = self.pipe.output();
        self.run
            .poll_next(context, form, output, &mut self.pace, &mut failed)
    }

    /// Shows other connections what commands have changed, before the client gets their answers.
    fn publish(&mut self) {
        if self.is_changed {
            self.session.publish();
            self.is_changed = matches!(self.run, Run::Other { .. } | Run::First { .. });
        }
    }

    /// Whether the connection may be closed in favour of a new one: its client loses no answer, transaction or
    /// subscription. A client that has not logged in has none.
    fn is_quiet(&self, waits: bool) -> bool {
        let in_between = self.pipe.pending() > 0
            || self.pipe.held() > SMALL_BYTES
            || self.session.transaction.is_some()
            || self.session.watched.bytes() > 0;
        self.session.caller.is_none() || (self.run.is_nothing() && !waits && !in_between)
    }

    fn is_done(&self) -> bool {
        let over = self.session.ends || (!self.pipe.reading && self.queue.is_empty());
        over && self.run.is_nothing() && self.pipe.pending() == 0
    }

    /// Queues commands that have arrived, as many as may wait. Reads from the connection at most once, and returns
    /// whether it did.
    fn take_in(&mut self, context: &mut Context<'_>) -> Result<bool, Ended> {
        let mut read = false;
        loop {
            if !self.may_take_more() {
                return Ok(read);
            }
            let next = match self.pipe.next(&self.bounds()) {
                Ok(next) => next,
                Err(malformed) => {
                    self.pipe.reading = false;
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
                Next::Command(words) => self.enqueue(words),
                Next::TooLarge(bytes) => {
                    let name = self.pipe.dropped().to_vec();
                    let limit = self.bounds().command_bytes_max;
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
                Next::Partial => match self.pipe.poll_fill(context) {
                    Poll::Pending => return Ok(false),
                    Poll::Ready(Ok(0)) => {
                        self.pipe.reading = false;
                        return Ok(true);
                    }
                    Poll::Ready(Ok(_)) => read = true,
                    Poll::Ready(Err(broken)) => return Err(ended(broken)),
                },
            }
        }
    }

    fn may_take_more(&self) -> bool {
        // While a command waits, only reading shows that the client is gone.
        // Commands after AUTH may be large only if AUTH succeeds, so they wait for its answer.
        let is_known = self.session.caller.is_some() || self.queue.is_empty();
        is_known
            && self.pipe.reading
            && !self.session.ends
            && self.pipe.has_room()
            && (self.run.is_waiting()
                || (self.queue.len() < COMMANDS_MAX && self.queued_bytes < BYTES_MAX))
    }

    /// Counts the memory of the connection. Drops the large command that is arriving if there is no memory for it.
    fn hold(&mut self) {
        let unfinished = self.pipe.held() + self.queued_bytes + self.session.kept_bytes();
        let answers = large(self.pipe.pending());
        if !self.held.set(large(unfinished) + answers) {
            // There was memory for everything else when it arrived. A small command takes nothing that is counted.
            if large(self.pipe.held()) > 0 {
                self.pipe.give_up_command();
            }
            let unfinished = self.pipe.held() + self.queued_bytes + self.session.kept_bytes();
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
            words_max: UNPROVED_WORDS_MAX,
            command_bytes_max: UNPROVED_BYTES_MAX,
            skip_bytes_max: UNPROVED_BYTES_MAX,
            line_bytes_max: all.line_bytes_max.min(UNPROVED_BYTES_MAX),
        }
    }

    fn enqueue(&mut self, words: Vec<Vec<u8>>) {
        let bytes: usize = words.iter().map(|word| word.len() + WORD_BYTES).sum();
        self.queued_bytes += bytes;
        self.door.statistics.count_command();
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
        let Some(underway) = self.session.guest.seat.begin(bytes) else {
            self.refuse_for_now(&words);
            return true;
        };
        let kind = *kind.get_or_init(|| self.kind(&words));
        let builtin = match kind {
            Kind::Builtin(builtin) => Some(builtin),
            Kind::Plugin(_) | Kind::Waiting(_) | Kind::Unknown => None,
        };
        self.note_command(kind, &words[0], now);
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
            self.take_into_transaction(kind, words, bytes, underway);
            return true;
        }
        if let Some(builtin) = builtin {
            self.begin_builtin(builtin, words, underway);
            return true;
        }
        let Some(caller) = self.session.caller.clone() else {
            self.refuse_stranger(&words);
            return true;
        };
        self.show(&words);
        if matches!(kind, Kind::Waiting(_)) && Wait::has_too_many(&words) {
            self.answer(&Value::error(
                "too_large a command that waits can have 1024 keys",
            ));
            return true;
        }
        let (access, wait) = match kind {
            Kind::Plugin(access) => (Some(access), None),
            Kind::Waiting(access) => (Some(access), self.wait(&words, &caller)),
            _ => (None, None),
        };
        if let Some(elsewhere) = self
            .shared
            .service
            .elsewhere(access.unwrap_or(Access::Write))
        {
            self.answer(&sent(&elsewhere));
            return true;
        }
        let Some(call) = call(&self.shared.service, self.session.database, words) else {
            self.answer(&Value::error("unknown command: its name is not UTF-8"));
            return true;
        };
        match (access, wait) {
            (Some(access), Some(wait)) => {
                self.begin_waiting(caller, (access, call), wait, underway);
            }
            (Some(Access::Write), None) => self.begin_writes(caller, call, underway),
            (Some(Access::Read), None) => self.begin_reads(caller, call, underway),
            (None, _) => self.begin_unknown(caller, call, underway),
        }
        true
    }

    /// Notes what CLIENT LIST shows of a command, and whether it uses up a CLIENT CACHING.
    fn note_command(&mut self, kind: Kind, name: &[u8], now: Instant) {
        // The name of an unknown command may be a password that was typed too early.
        let name = if kind == Kind::Unknown { &[] } else { name };
        self.session.client.begins(name, now);
        let is_queued = self.session.transaction.is_some();
        self.is_changed |= is_queued
            || matches!(kind, Kind::Builtin(builtin) if !matches!(builtin, Builtin::Ping | Builtin::Echo));
        let keeps_it = matches!(
            kind,
            Kind::Plugin(_) | Kind::Builtin(Builtin::Client | Builtin::Multi | Builtin::Exec)
        );
        if let Some(tracking) = &mut self.session.tracking
            && !keeps_it
            && (!is_queued || kind == Kind::Builtin(Builtin::Discard))
        {
            tracking.is_exception = false;
        }
    }

    fn asking(&mut self) -> Asking<'_, 'a, S> {
        Asking {
            shared: self.shared,
            door: self.door,
            session: &mut self.session,
        }
    }

    fn take_step(&mut self, step: Step<'a>, underway: Underway) {
        match step {
            Step::Now(value) => self.answer(&value),
            Step::Later(answer) => self.run = Run::Other { answer, underway },
            Step::First(rest) => self.run = Run::First { rest, underway },
        }
    }

    fn begin_builtin(&mut self, builtin: Builtin, words: Vec<Vec<u8>>, mut underway: Underway) {
        if self.session.caller.is_none() && !builtin.is_for_everybody() {
            self.refuse_stranger(&words);
            return;
        }
        let kept = self.session.kept_bytes();
        if builtin == Builtin::Exec && !underway.add(kept) {
            self.refuse_for_now(&words);
            return;
        }
        let monitors = &self.door.monitors;
        if monitors.any() && !builtin.is_hidden() {
            monitors.show(&self.from(), &words, |position| {
                builtin.hides(&words, position)
            });
        }
        let step = builtin::answer(builtin, &mut self.asking(), words);
        self.take_step(step, underway);
        if self.session.tries >= TRIES_MAX {
            self.session.ends = true;
        }
    }

    /// Refuses a command of a client that has not logged in. The audit log gets the first one of each connection.
    fn refuse_stranger(&mut self, words: &[Vec<u8>]) {
        if !self.session.is_noted {
            let command = String::from_utf8_lossy(&words[0]);
            let from = self.session.guest.from;
            self.shared.service.note_stranger(from, &command);
            self.session.is_noted = true;
        }
        self.session.refuse(words);
        self.answer(&Value::Error(failure::no_authentication().into()));
    }

    fn kind(&self, words: &[Vec<u8>]) -> Kind {
        let builtin = Builtin::named(&words[0]);
        let otherwise = builtin.map_or(Kind::Unknown, Kind::Builtin);
        if builtin.is_some_and(|builtin| !builtin.gives_way()) {
            return otherwise;
        }
        let Ok(name) = std::str::from_utf8(&words[0]) else {
            return Kind::Unknown;
        };
        let service = &self.shared.service;
        let access = |found: Option<(&str, &hostd_protocol::CommandDescription)>| match found {
            Some(found @ (_, command)) if waits(words) || may_wait(service, found, words) => {
                Kind::Waiting(command.access)
            }
            Some((_, command)) => Kind::Plugin(command.access),
            None => otherwise,
        };
        service.describe(name, access)
    }

    /// How a command waits; `None` if its arguments are invalid.
    fn wait(&self, words: &[Vec<u8>], caller: &Caller) -> Option<Wait> {
        let (client, database) = (self.session.id, self.session.database);
        if waits(words) {
            return Wait::of(words, client, database);
        }
        let name = std::str::from_utf8(&words[0]).ok()?;
        self.shared.service.describe(name, |found| {
            Wait::declared(found?, words, (&caller.identity, database))
        })
    }

    /// Shows a plugin's command to monitors.
    fn show(&self, words: &[Vec<u8>]) {
        let monitors = &self.door.monitors;
        if !monitors.any() {
            return;
        }
        let arguments = &words[1..];
        let name = std::str::from_utf8(&words[0]);
        let secrets = name.ok().and_then(|name| {
            let of = |(_, command): (&str, &hostd_protocol::CommandDescription)| {
                command.secrets(arguments)
            };
            self.shared.service.describe(name, |found| found.map(of))
        });
        monitors.show(&self.from(), words, |position| {
            // Any argument of an unknown command may be secret.
            let hidden = |secrets: &Vec<bool>| secrets.get(position - 1).copied().unwrap_or(false);
            position > 0 && secrets.as_ref().is_none_or(hidden)
        });
    }

    /// The database and the client's address, as monitors see them.
    fn from(&self) -> String {
        let transaction = self.session.transaction.as_ref();
        let database = transaction.map_or(self.session.database, |queued| queued.database);
        format!("{database} {}", self.session.guest.from)
    }

    fn answer(&mut self, value: &Value) {
        value.errors(&mut |line| note_error(self.door, &mut self.session, line));
        if !self.session.is_silent() || value.is_push() {
            self.pipe.push(value, self.session.version);
        }
    }
}

/// Notes that a command is answered with an error.
fn note_error(door: &Door, session: &mut Session, line: &str) {
    door.statistics.count_error(line);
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
    Value::Error(format!("BUSY {}", crate::share::BUSY))
}
