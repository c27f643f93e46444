//! Executes one call of a plugin's command: checks it, and runs the plugin's code.
//!
//! `call` (deduplication) → `call_plugin` (arguments, access rules) → `run` → `Runner::run_guest`, and then `commit` in the
//! file of that name. Timers and responses enter at `run`, and migrations at `run_guest`.

use std::borrow::Cow;
use std::sync::Arc;

use hostd_protocol::cluster_version::{
    VERSION_GUARDS, VERSION_REQUEST_SCOPE, VERSION_SCHEMA, VERSION_STRICT,
};
use hostd_protocol::timers::job_of;
use hostd_protocol::{Access, Claims, Limits, Once, Outcome, Rejection, RejectionCode, Reply};
use hostd_schema::CommandSpec;
use serde_bytes::ByteBuf;

use super::commit::Ran;
use super::logs::{self, Cause, Whose};
use super::record::Recorder;
use super::{Called, Machine};
use crate::Fault;
use crate::access::callees::Callees;
use crate::access::guards;
use crate::access::policy;
use crate::data::keyspace::databases::{Database, Selection};
use crate::logins::{login_has_ended, reply_is_not_kept};
use crate::outbox::Source;
use crate::passwords::commands as passwords;
use crate::plugins::catalogue::{Catalogue, Installed, Target};
use crate::plugins::logs::PluginLogs;
use crate::sandbox::{
    Blueprint, CommandTime, Counters, Engine, Event, Finished, Generator, Instance, Instances,
    LogInstances, Message, Messages, Nesting, Plugin, Published, Purpose, ReplyBudget, Task,
    Writer, out_of_fuel,
};
use crate::sessions::{Admission, CallIdentity};
use crate::state::State;
use crate::state::context::Context;
use crate::time::Moment;

/// Limit for all replies of one batch together, and the size up to which a reply is always accepted. Fixed by the
/// cluster version.
pub(super) const BATCH_REPLY_BYTES_MAX: usize = 64 << 20;
const SMALL_REPLY_BYTES: usize = 4 << 10;

/// A call, as it is in the log.
pub(crate) struct Call<'a> {
    /// The identity alone. Sessions and idempotency keys belong to it, whatever the claims are.
    pub(crate) principal: &'a str,
    pub(crate) claims: Option<&'a Claims>,
    pub(crate) plugin: Option<&'a str>,
    pub(crate) command: &'a str,
    pub(crate) arguments: Cow<'a, [ByteBuf]>,
    /// The places of the values that a node has made of passwords.
    pub(crate) passwords: &'a str,
}

/// Which code runs, and on what.
pub(crate) struct Code<'a> {
    /// The databases that it sees. There is an instance for the key space of the first one.
    pub(crate) databases: Arc<[Database]>,
    pub(crate) origin: Origin<'a>,
    pub(crate) plugin: &'a Plugin,
    /// Whether it migrates a state of an older schema version.
    pub(crate) migrating: bool,
    /// `None` if it cannot call other plugins.
    pub(crate) callees: Option<Arc<Callees>>,
}

/// Where a command comes from.
#[derive(Clone, Copy)]
pub(crate) struct Origin<'a> {
    pub(crate) cause: Cause<'a>,
    /// Its row of the plugin's profile.
    pub(crate) counters: &'a Counters,
    /// 0 for a call, and the timer's number for a timer.
    pub(crate) step: u32,
    /// The database in which it begins.
    pub(crate) database: u32,
    /// Empty unless it is a call.
    pub(crate) principal: &'a str,
    /// Of an end user's call.
    pub(crate) claims: Option<&'a Claims>,
    /// See [`Task::is_for_outsider`].
    is_for_outsider: bool,
}

impl<'a> Origin<'a> {
    /// Of code that no client has called.
    pub(crate) fn of_host(
        cause: Cause<'a>,
        counters: &'a Counters,
        step: u32,
        database: u32,
    ) -> Self {
        Self {
            cause,
            counters,
            step,
            database,
            principal: "",
            claims: None,
            is_for_outsider: false,
        }
    }
}

impl Machine {
    /// The outcome of a call. A retry gets the outcome of the first attempt.
    #[hostd_planted::site("forget-attempt")]
    pub(crate) fn call(
        &mut self,
        moment: &Moment<'_>,
        call: Call<'_>,
        once: Option<&Once>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        if let Some(Once::Key(content)) = once
            && policy::is_delivery(call.principal, call.claims)
        {
            return self.deliver(moment, call, content, events);
        }
        let Some(once) = once else {
            return self.call_and_record(moment, call, events);
        };
        let has_key = matches!(once, Once::Key(_) | Once::KeyAttempt(_));
        let identity = has_key.then(|| {
            let located = self.state.catalogue.locate(call.plugin, call.command).ok();
            let resolved = located.map(|(target, database)| (&*target.installed.name, database));
            let written = (call.plugin, call.command);
            let arguments = located.map_or(Cow::Borrowed(&*call.arguments), |(target, _)| {
                passwords::without_salts(&target.spec, &call.arguments)
            });
            CallIdentity::new(written, resolved, &arguments, self.cluster_version())
        });
        let principal = call.principal;
        let steady = self.state.system.running.steady;
        match self
            .state
            .sessions
            .admit(once, identity, principal, steady, &self.state.limits)
        {
            Ok(Admission::Run) => {}
            Ok(Admission::Replay(outcome)) => return Ok(outcome),
            Err(rejection) => return Ok(Err(rejection)),
        }
        (self.has_made_login, self.has_drawn_secret) = (false, false);
        let names = (call.plugin, call.command);
        let outcome = self.call_and_record(moment, call, events)?;
        if once.is_attempt() && outcome == Ok(Reply::Nil) {
            return Ok(Err(Rejection::would_block()));
        }
        let may_run_later = match outcome.as_ref().map_err(|rejection| &rejection.code) {
            Ok(_) => false,
            Err(RejectionCode::PermissionDenied) => true,
            // A caller repeats the call with the same key. In a session it gets a new number, so the old one keeps its
            // refusal: otherwise a delayed copy could take effect as well.
            Err(RejectionCode::NoSpace) => {
                has_key && self.cluster_version() >= VERSION_REQUEST_SCOPE
            }
            Err(code) => code.is_for_now(),
        };
        if !may_run_later {
            let steady = self.state.system.running.steady;
            let withheld = (self.in_place_of_reply((principal, once), names, &outcome)).map(Err);
            self.state.sessions.record(
                once,
                identity,
                principal,
                withheld.as_ref().unwrap_or(&outcome),
                steady,
                &self.state.limits,
            );
        }
        Ok(outcome)
    }

    /// What a retry gets, if the reply may have a new secret. Visitors share their request ids, so anybody who guesses one could
    /// fetch its reply. Before cluster version 17, the sessions of a plugin that is not strict kept it.
    fn in_place_of_reply(
        &self,
        (principal, once): (&str, &Once),
        (plugin, command): (Option<&str>, &str),
        outcome: &Outcome,
    ) -> Option<Rejection> {
        /// A UUID without its dashes has this length. Fixed by the cluster version.
        const RANDOM_KEY_BYTES: usize = 32;
        let can_be_guessed = || match once {
            Once::Key(key) | Once::KeyAttempt(key) => key.len() < RANDOM_KEY_BYTES,
            _ if self.cluster_version() >= VERSION_GUARDS => true,
            _ => (self.state.catalogue.locate(plugin, command))
                .is_ok_and(|(target, _)| target.spec.schema().is_strict()),
        };
        if self.has_made_login {
            return Some(reply_is_not_kept());
        }
        let may_have_secret = self.has_drawn_secret
            && !matches!(outcome, Err(_) | Ok(Reply::Ok | Reply::Nil))
            && self.cluster_version() >= VERSION_STRICT
            && policy::is_visitor(&self.state.policy, principal)
            && can_be_guessed();
        let message =
            "this command ran before, and a visitor's reply that may have a new secret is not kept";
        may_have_secret.then(|| Rejection::new(RejectionCode::ReplyForgotten, message))
    }

    /// Runs a call that is no retry, and reports it to the recorder if this machine has one.
    pub(crate) fn call_and_record(
        &mut self,
        moment: &Moment<'_>,
        call: Call<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        if self.recorder.is_none() {
            return self.call_plugin(moment, call, events);
        }
        let target = self.state.catalogue.resolve(call.plugin, call.command);
        let target = target.ok().cloned();
        let principal = call.principal;
        let (name, arguments) = (call.command.to_owned(), call.arguments.to_vec());
        let fuel_before = self.state.system.running.fuel;
        let outcome = self.call_plugin(moment, call, events)?;
        let breaches = self.end_ownership_check(&arguments, &outcome)?;
        if let Some(recorder) = &mut self.recorder {
            recorder.breaches = breaches;
        }
        let called = Called::Command { name, arguments };
        let result = (&outcome, self.state.system.running.fuel - fuel_before);
        let answered = target.as_ref().map(|target| &*target.installed);
        self.record_call(moment, principal, answered, called, result);
        Ok(outcome)
    }

    /// Checks a call against the schema and the access rules, and runs it.
    #[hostd_planted::site("panic", "write-outlasts-logout")]
    fn call_plugin(
        &mut self,
        moment: &Moment<'_>,
        mut call: Call<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        if let Some(skipped) = self.cursor.rejection() {
            return Ok(Err(skipped));
        }
        let catalogue = Arc::clone(&self.state.catalogue);
        let (target, database) = match admitted(&self.state, &catalogue, &call) {
            Ok(admitted) => admitted,
            Err(rejection) => return Ok(self.refuse_call(moment, &call, rejection)),
        };
        if catalogue.has_login_ended(
            &self.state.layers,
            (call.principal, call.claims),
            moment.now,
        )? {
            return Ok(Err(login_has_ended()));
        }
        let cluster_version = self.cluster_version();
        // A node that is behind may have let the client in under the cluster version before.
        if policy::subject_of(&self.state.policy, call.principal).is_none()
            && let Err(rejection) = policy::check_not_reserved(call.principal, cluster_version)
        {
            return Ok(Err(rejection));
        }
        let words = match passwords::words(&target.spec, call.passwords, &call.arguments) {
            Ok(words) => words,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let place = (&*target.installed, database);
        passwords::follow_replacements(place, &self.state.layers, &words, &mut call.arguments)?;
        if cluster_version >= VERSION_SCHEMA {
            let clock = (moment.now, self.schema_dates(moment));
            match target.typed_arguments(&call.arguments, clock, cluster_version) {
                Ok(Some(encoded)) => call.arguments = encoded.into(),
                Ok(None) => {}
                Err(rejection) => return Ok(self.refuse_call(moment, &call, rejection)),
            }
        }
        if self.recorder.is_some() {
            let caller = (call.principal, call.claims);
            self.begin_ownership_check(moment, (target, database), caller, &call.arguments);
        }
        let origin = Origin {
            cause: if policy::is_delivery(call.principal, call.claims) {
                Cause::Delivery(&target.description().name)
            } else {
                Cause::Command(&target.description().name)
            },
            counters: &target.usage.applied,
            step: 0,
            database,
            principal: call.principal,
            claims: call.claims,
            is_for_outsider: cluster_version >= VERSION_GUARDS
                && policy::is_outsider(&self.state.policy, call.principal),
        };
        let (mut declined, mut has_drawn_secret) = (None, false);
        let outcome = self.run(
            moment,
            origin,
            &target.installed,
            target.description().access,
            events,
            |instance, task| {
                let (spec, name) = (&target.spec, &target.description().name);
                let cluster_version = task.cluster_version;
                let mut finished = instance.call(task, name, &call.arguments, &target.key_patterns);
                if spec.declared().route.is_some() {
                    guards::check_reply(
                        (&target.installed.plugin, name),
                        &mut finished,
                        cluster_version,
                    );
                    declined = settle_answer(spec, &mut finished, cluster_version);
                    settle_error(spec, instance, &mut finished, cluster_version);
                }
                passwords::refuse_unverified_login(&catalogue, &words, &mut finished);
                if !words.is_empty()
                    && cluster_version >= VERSION_GUARDS
                    && let Err(fault) = passwords::refuse_unverified_change(
                        &target.installed,
                        &words,
                        &mut finished,
                    )
                {
                    finished.outcome = Err(fault);
                }
                if !words.is_empty()
                    && let Err(fault) = passwords::replace_hashes(
                        &target.installed,
                        database,
                        &words,
                        &mut finished,
                    )
                {
                    finished.outcome = Err(fault);
                }
                if cluster_version >= VERSION_STRICT {
                    end_replaced_login(target, call.claims, &mut finished);
                }
                has_drawn_secret = finished.has_secrets;
                finished
            },
        )?;
        self.has_drawn_secret = has_drawn_secret;
        Ok(declined.map_or(outcome, Ok))
    }

    /// The outcome of a call that does not reach its plugin. That of a delivery is kept in the plugin's logs.
    #[cold]
    pub(crate) fn refuse_call(
        &self,
        moment: &Moment<'_>,
        call: &Call<'_>,
        rejection: Rejection,
    ) -> Outcome {
        if policy::is_delivery(call.principal, call.claims)
            && let Ok(target) = self.state.catalogue.resolve(call.plugin, call.command)
        {
            let cause = Cause::Delivery(&target.description().name);
            let whose = (&target.installed.name, cause, call.principal);
            self.log_run(moment, whose, Vec::new(), Some(&rejection));
        }
        Err(rejection)
    }

    /// Runs guest code as one atomic command.
    #[hostd_planted::site("panic")]
    pub(crate) fn run(
        &mut self,
        moment: &Moment<'_>,
        origin: Origin<'_>,
        installed: &Installed,
        access: Access,
        events: &mut Vec<Event>,
        call: impl FnOnce(&mut Instance, Box<Task>) -> Finished,
    ) -> Result<Outcome, Fault> {
        if let Some(skipped) = self.cursor.rejection() {
            return Ok(Err(skipped));
        }
        let makes_calls = !installed.plugin.schema().calls.is_empty();
        let code = Code {
            databases: Arc::clone(&installed.databases),
            origin,
            plugin: &installed.plugin,
            migrating: false,
            callees: makes_calls.then(|| Arc::new(self.callees())),
        };
        let sample = origin.counters.begin_sample(self.engine.stopwatch);
        let (mut runner, mut cx, parts) = self.split(moment);
        let ran = runner.run_guest(&mut cx, parts.catalogue, installed, code, access, call)?;
        let (is_logged, outcome) = match ran {
            Ok(ran) => (
                ran.outcome.is_err(),
                self.commit(moment, origin.cause, installed, ran, events),
            ),
            Err(rejection) => (false, Ok(Err(rejection))),
        };
        origin.counters.end_sample(sample);
        origin.counters.add_call(!matches!(outcome, Ok(Ok(_))));
        if let (Ok(Err(rejection)), false) = (&outcome, is_logged) {
            let whose = (&installed.name, origin.cause, origin.principal);
            self.log_run(moment, whose, Vec::new(), Some(rejection));
        }
        outcome
    }

    fn callees(&self) -> Callees {
        Callees {
            cluster_version: self.cluster_version(),
            catalogue: Arc::clone(&self.state.catalogue),
            policy: Arc::clone(&self.state.policy),
            migrations: Arc::clone(&self.state.migrations),
        }
    }
}

/// Runs the code of plugins for the log. It commits nothing.
pub(crate) struct Runner<'a> {
    pub(crate) engine: &'a Arc<Engine>,
    pub(crate) instances: &'a mut LogInstances,
    pub(super) purpose: Purpose,
    pub(super) transaction_fuel: &'a mut Option<u64>,
    pub(super) batch_reply_bytes: usize,
    pub(super) recorder: &'a mut Option<Recorder>,
    pub(super) logs: Option<&'a PluginLogs>,
}

impl Runner<'_> {
    /// Runs guest code. What it wrote is not part of the state yet.
    pub(crate) fn run_guest(
        &mut self,
        cx: &mut Context<'_>,
        catalogue: &Catalogue,
        installed: &Installed,
        code: Code<'_>,
        access: Access,
        call: impl FnOnce(&mut Instance, Box<Task>) -> Finished,
    ) -> Result<Result<Ran, Rejection>, Fault> {
        let (moment, limits) = (cx.moment, &installed.limits);
        // The migration of a command's writes must not depend on earlier commands.
        let fuel_max = match *self.transaction_fuel {
            Some(fuel) if !code.migrating => fuel.min(limits.fuel_per_command),
            _ => limits.fuel_per_command,
        };
        if fuel_max == 0 {
            return Ok(Err(out_of_fuel()));
        }
        let cluster_version = cx.cluster_version;
        let reply_budget = self.reply_budget(limits);
        let origin = code.origin;
        let blueprint = Blueprint {
            plugin: code.plugin,
            space: code.databases[0].space,
            ..installed.blueprint(cluster_version)
        };
        let mut instance = match blueprint.for_log(self.engine, self.purpose, self.instances)? {
            Ok(instance) => instance,
            Err(rejection) => return Ok(Err(rejection)),
        };

        let task = Box::new(Task {
            databases: Selection::new(code.databases, origin.database, cx.unused_number()),
            caller: code.plugin.caller(origin.principal),
            claims: code.plugin.claims(origin.claims),
            is_for_outsider: origin.is_for_outsider,
            logins: installed.record.logins,
            plugin_name: Arc::clone(&installed.name),
            source: source(cx, &installed.name, &origin),
            access,
            migrating: code.migrating,
            is_checked: false,
            revision: moment.revision,
            time: CommandTime::new(moment.now, moment.now, cx.dates()),
            generator: Generator::new(moment.seed, moment.revision.position, origin.step),
            layers: cx.layers.lend(),
            limits: Arc::clone(limits),
            fuel_max,
            cluster_version,
            reply_budget,
            wanted_json: None,
            messages: if cx.is_replay {
                Messages::Dropped
            } else {
                Messages::Collected
            },
            published: Published::default(),
            nesting: code.callees.map(|it| self.begin_nesting(it) as _),
            pending: None,
        });
        let mut finished = origin.counters.while_running(|| call(&mut instance, task));
        let callees = finished
            .nesting
            .take()
            .map(|nest| self.end_nesting(*Nesting::of(nest)));
        blueprint.keep(instance, self.instances);
        cx.charge(finished.fuel);
        if let Some(fuel) = self.transaction_fuel {
            *fuel = fuel.saturating_sub(finished.fuel);
        }
        origin.counters.add_run(&finished);
        if let Some((_, effects)) = self.recorder.as_mut().and_then(|it| it.effects.as_mut()) {
            effects.has_drawn_secret |= finished.has_secrets;
        }
        cx.layers.take_back(finished.layers);
        let outcome = finished.outcome?;
        if outcome.is_err() || !finished.messages.is_empty() {
            let whose = (&installed.name, origin.cause, origin.principal);
            self.log_run(
                cx,
                catalogue,
                whose,
                finished.messages,
                outcome.as_ref().err(),
            );
        }
        Ok(Ok(Ran {
            databases: Some(finished.databases).filter(|all| all.is_changed && outcome.is_ok()),
            callees: callees.filter(|_| outcome.is_ok()).unwrap_or_default(),
            outcome,
            writes: finished.writes,
            events: finished.events,
        }))
    }

    /// Lends a command what it needs to call other plugins.
    fn begin_nesting(&mut self, callees: Arc<Callees>) -> Box<Nesting> {
        let instances = Instances::Log {
            engine: Arc::clone(self.engine),
            purpose: self.purpose,
            instances: std::mem::take(self.instances),
        };
        let mut nesting = Nesting::new(callees, instances, 1);
        nesting.trace = self.recorder.as_ref().map(|_| Vec::new());
        Box::new(nesting)
    }

    /// Takes back what [`Self::begin_nesting`] has lent. Returns the callees that have written.
    fn end_nesting(&mut self, nesting: Nesting) -> Vec<Writer> {
        if let Instances::Log { instances, .. } = nesting.instances {
            *self.instances = instances;
        }
        if let (Some(recorder), Some(trace)) = (&mut *self.recorder, nesting.trace) {
            recorder.trace = trace;
        }
        nesting.writers
    }

    /// The size that the next reply may have. All replies of a batch are in memory at the same
    /// time, so once they are large, only small ones are taken.
    fn reply_budget(&self, limits: &Limits) -> ReplyBudget {
        let left = BATCH_REPLY_BYTES_MAX.saturating_sub(self.batch_reply_bytes);
        let alone = limits.reply_bytes_max as usize;
        let bytes_max = alone.min(left.max(SMALL_REPLY_BYTES));
        // A call of a transaction cannot be retried alone.
        let may_come_again = self.transaction_fuel.is_none();
        ReplyBudget {
            bytes_max,
            grows: may_come_again && bytes_max < alone,
        }
    }

    /// As [`Machine::log_run`].
    #[cold]
    pub(crate) fn log_run(
        &self,
        cx: &Context<'_>,
        catalogue: &Catalogue,
        whose: Whose<'_>,
        messages: Vec<Message>,
        rejection: Option<&Rejection>,
    ) {
        let state = (catalogue, cx.dates());
        logs::add_run(self.logs, state, &cx.moment, whose, messages, rejection);
    }
}

/// The source of the requests that a command makes to endpoints.
fn source(cx: &Context<'_>, plugin: &str, origin: &Origin<'_>) -> Source {
    // A cluster that has never had an endpoint saves the hashing.
    if !cx.has_had_endpoints() {
        return Source::default();
    }
    let plugin = plugin.as_bytes();
    let name = match origin.cause {
        Cause::Response(_, Some(inherited)) => return inherited,
        Cause::Timer(id) => {
            if let Some((job, key)) = job_of(id) {
                let database = origin.database.to_le_bytes();
                return Source::new(&[plugin, b"job", job], &[&database, key]);
            }
            // The ids of other timers are data, so there can be any number of them.
            ""
        }
        Cause::Migration => "",
        Cause::Command(name)
        | Cause::Delivery(name)
        | Cause::Schedule(name)
        | Cause::Response(name, None) => name,
    };
    let run: [&[u8]; 3] = [
        &cx.moment.revision.index.to_le_bytes(),
        &cx.moment.revision.position.to_le_bytes(),
        &origin.step.to_le_bytes(),
    ];
    Source::new(&[plugin, name.as_bytes()], &run)
}

/// Undoes the call of a route whose answer cannot be sent, or declines a delivery. Returns a reply that declines, which the
/// sender still gets.
fn settle_answer(
    spec: &CommandSpec,
    finished: &mut Finished,
    cluster_version: u32,
) -> Option<Reply> {
    let Ok(Ok(reply)) = &finished.outcome else {
        return None;
    };
    let (schema, command) = (spec.schema(), spec.declared());
    let checked = schema.check_answer_in(command, reply, cluster_version);
    let (rejection, declined) = if let Err(rejection) = checked {
        (rejection, None)
    } else {
        let status = schema.declining_status(command, reply)?;
        let message = format!("the answer has the status {status}, so the delivery has no effect");
        let code = RejectionCode::Rejected("declined".into());
        (Rejection::new(code, message), Some(reply.clone()))
    };
    finished.outcome = Ok(Err(rejection));
    finished.writes.clear();
    finished.events.clear();
    declined
}

/// A client takes an error status to mean that nothing has changed, and may repeat its request. So a write that changes
/// something and answers with one is a mistake, unless its command declares that.
fn settle_error(
    spec: &CommandSpec,
    instance: &mut Instance,
    finished: &mut Finished,
    cluster_version: u32,
) {
    let (schema, command) = (spec.schema(), spec.declared());
    let Ok(Ok(reply)) = &finished.outcome else {
        return;
    };
    // Nil lets a blocking command wait.
    let waits = *reply == Reply::Nil && command.blocks.is_some();
    let is_meant = waits || command.commit_on_error;
    let Some(status) = schema.error_status(command, reply).filter(|_| !is_meant) else {
        return;
    };
    let message = format!(
        "`{}` has changed something, but its route answers {status}, so a retry would do that again; reject the call, which \
         undoes it, or declare `commit_on_error` (Go: `CommitOnError`, TypeScript: `commitOnError`) to keep the change",
        command.name
    );
    finished.outcome = match has_changes(finished) {
        Ok(false) => return,
        Ok(true) if !schema.is_strict() || cluster_version < VERSION_STRICT => {
            return instance.log_mistake(&schema.name, &message);
        }
        Ok(true) => Ok(Err(Rejection::new(RejectionCode::Trapped, message))),
        Err(fault) => Err(fault),
    };
    finished.writes.clear();
    finished.events.clear();
}

/// Deleting a row that does not exist is no change, and neither is storing the value that it has.
fn has_changes(finished: &Finished) -> Result<bool, Fault> {
    for (key, value) in &finished.writes {
        if finished.layers.get(key)?.map(|row| row.value) != *value {
            return Ok(true);
        }
    }
    Ok(!finished.events.is_empty() || finished.databases.is_changed)
}

/// Ends the caller's login if the answer replaces or clears the cookie, because no logout could reach it later.
fn end_replaced_login(target: &Target, claims: Option<&Claims>, finished: &mut Finished) {
    if let Some((logins, id)) = target.installed.record.logins.zip(Claims::login_of(claims))
        && let Ok(Ok(reply)) = &finished.outcome
        && (target.spec.schema()).sets_cookie(target.spec.declared(), reply)
        && let Err(fault) = logins.end(&finished.layers, &mut finished.writes, id)
    {
        finished.outcome = Err(fault);
    }
}

/// The command and the database that a call means, if the call may run now.
#[hostd_planted::site("policy-only-in-frontend")]
fn admitted<'a>(
    state: &State,
    catalogue: &'a Catalogue,
    call: &Call<'_>,
) -> Result<(&'a Target, u32), Rejection> {
    let (target, database) = catalogue.locate(call.plugin, call.command)?;
    let (description, installed) = (target.description(), &target.installed);
    let version = state.system.cluster_version();
    policy::judge_trigger(
        &state.policy,
        version,
        (call.principal, call.claims),
        &target.spec,
    )?;
    target.check_arguments(&call.arguments, version)?;
    state.authorize(call.principal, &target.spec, &call.arguments)?;
    guards::check_caller(
        (&installed.plugin, &description.name),
        (&state.policy, call.principal),
        version,
    )?;
    if description.access == Access::Write && state.writes_wait(installed.id) {
        return Err(installed.migrating());
    }
    Ok((target, database))
}
