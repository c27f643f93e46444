//! Runs queries on an immutable view of the state, while entries are applied and other queries run.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use hostd_kernel::data::keyspace::databases::Selection;
use hostd_kernel::plugins::catalogue::{Installed, QUERY_FUEL_TIMES, Target};
use hostd_kernel::sandbox::{
    CommandTime, Counters, Generator, Instances, Message, Messages, Nesting, Published,
    QueryInstances, ReplyBudget, Task, TimeUse, end_run, is_failure,
};
use hostd_protocol::plugin_logs::Place;
use hostd_protocol::{Access, Call, Claims, Outcome, Rejection, RejectionCode, Revision, TimeNs};
use hostd_schema::JsonForm;
use hostd_store::{Layers, ReadSet};
use serde_bytes::ByteBuf;

use super::View;
use crate::Fault;
use crate::access::callees::Callees;
use crate::access::guards;
use crate::access::policy::{self, Action};
use crate::logins::login_has_ended;

/// How long a query may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// About a millisecond; then it is rejected with `fuel_exhausted` and may be run again with
    /// the full budget elsewhere. A query has no effects, so running it twice does no harm. The same happens
    /// if it would have to wait for an instance.
    Short,
    /// As [`Budget::Short`], with [`Budget::MEDIUM_FUEL`].
    Medium,
    /// Ten times what a command may use.
    Full,
}

impl Budget {
    /// Fuel of a query that must not block its thread: about a millisecond.
    pub const SHORT_FUEL: u64 = 1_000_000;
    /// Fuel of a query that must not keep the pages of an application waiting: 10 to 20 ms.
    pub const MEDIUM_FUEL: u64 = 40_000_000;
}

/// The time that a query sees. It always sees the state of its view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryTime {
    /// The time of the last command that the view includes.
    OfView,
    /// This time, if the view is not later.
    At(TimeNs),
    /// A time between the view's and this one. The log has not reached it yet. If the outcome depends on the exact
    /// time, the query has no answer.
    UpTo(TimeNs),
}

/// A call of a read command.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// Who asks.
    pub principal: &'a str,
    /// The claims of an end user.
    pub claims: Option<&'a Claims>,
    /// The plugin's name, perhaps with a database; `None` if the command's name is enough.
    pub plugin: Option<&'a str>,
    /// The command's name, in any case.
    pub command: &'a str,
    /// Its arguments.
    pub arguments: &'a [ByteBuf],
}

/// What the outcome of a query depends on, besides its plugin and its arguments.
#[derive(Debug, Default)]
pub struct Dependencies {
    /// The keys that it has read, with its callees.
    pub reads: ReadSet,
    /// It has asked who calls, so other clients may get another outcome.
    pub asked_caller: bool,
    /// It has drawn cryptographic bytes, so its outcome is for one subscriber only.
    pub has_secrets: bool,
    /// It has read a clock, so the outcome may be another one at any later time.
    pub has_read_clock: bool,
    /// The outcome may be another one from this time on.
    pub deadline: Option<TimeNs>,
}

/// The result of [`View::answer_at`].
#[derive(Debug)]
pub struct Answered {
    /// The reply or the rejection.
    pub outcome: Outcome,
    /// Of all runs that the answer took.
    pub fuel: u64,
    /// Whether the reply is [`Reply::Bytes`](hostd_protocol::Reply::Bytes) with the JSON that was asked for.
    pub is_json: bool,
}

/// How a query runs.
#[derive(Clone)]
struct Run {
    budget: Budget,
    time: CommandTime,
    /// Seeds its random numbers.
    number: u64,
    /// Whether its read set is recorded.
    is_tracked: bool,
    /// Set if the reply may be its JSON.
    json_form: Option<JsonForm>,
}

/// The result of one run of a query.
struct Ran<'a> {
    /// `None` if the plugin has not run.
    counters: Option<&'a Counters>,
    outcome: Outcome,
    is_json: bool,
    fuel: u64,
    time_use: TimeUse,
    asked_caller: bool,
    has_secrets: bool,
    /// Empty unless it was recorded.
    reads: ReadSet,
    /// What the plugin has logged. Queries may run several times for one answer, and only one run is to be in the log.
    messages: Vec<Message>,
    /// How many instances it needs at once, if it has ended because there was none for a callee.
    slots_needed: Option<usize>,
}

impl Ran<'_> {
    /// A query that was refused before its plugin ran.
    fn refused(rejection: Rejection) -> Self {
        Self {
            counters: None,
            outcome: Err(rejection),
            is_json: false,
            fuel: 0,
            time_use: TimeUse::default(),
            asked_caller: false,
            has_secrets: false,
            reads: ReadSet::default(),
            messages: Vec::new(),
            slots_needed: None,
        }
    }

    /// The outcome and the fuel of the run that gives the answer. Counts the call and logs its messages, unless the query
    /// runs again because this budget was too short.
    fn ended(self, view: &View, budget: Budget) -> (Outcome, u64) {
        let is_exhausted = matches!(&self.outcome, Err(rejection) if rejection.code == RejectionCode::FuelExhausted);
        let is_last = budget == Budget::Full || !is_exhausted;
        if is_last && let Some(counters) = self.counters {
            counters.add_call(self.outcome.is_err());
        }
        if is_last && !self.messages.is_empty() {
            hostd_kernel::plugins::logs::to_node_log(&view.catalogue, &self.messages);
            if let Some(logs) = &view.logs {
                logs.add(
                    &view.catalogue,
                    logs.of_read(view.time, &view.dates),
                    self.messages,
                );
            }
        }
        (self.outcome, self.fuel)
    }
}

impl View {
    /// The `PATH:LINE` at which a caller's command has last failed: the write with this revision, or else a read on this node.
    pub fn place_of_failure(
        &self,
        plugin: &str,
        command: &str,
        caller: &str,
        write: Option<Revision>,
    ) -> Option<String> {
        let kept = self.logs.as_ref()?.of(plugin);
        let ring = if write.is_some() {
            kept.writes
        } else {
            kept.reads
        };
        let mut lines = ring.lines.iter().rev().map(|(_, line)| line);
        let line = lines.find(|line| {
            line.code.is_some()
                && write.map_or_else(
                    || line.command.eq_ignore_ascii_case(command) && line.caller == caller,
                    |revision| line.place == Place::Write(revision),
                )
        });
        line?.source.clone()
    }

    /// Keeps in a plugin's logs that this node has refused a call before it was logged.
    pub fn log_refusal(&self, call: &Call, caller: &str, rejection: &Rejection) {
        if let Some(logs) = &self.logs
            && let Ok(target) = self
                .catalogue
                .resolve(call.plugin.as_deref(), &call.command)
        {
            let mut messages = Vec::new();
            end_run(
                &mut messages,
                &target.installed.name,
                &target.description().name,
                caller,
                Some(rejection),
            );
            let at = logs.of_read(self.time, &self.dates);
            logs.add(&self.catalogue, at, messages);
        }
    }

    /// Prepares for several reads: brings the rows that they probably need into the processor's cache.
    pub fn prefetch<'a>(&self, calls: impl Iterator<Item = &'a Call>) {
        let calls = calls.map(|call| {
            let name = (call.plugin.as_deref(), call.command.as_str());
            (name, &call.arguments[..])
        });
        self.layers.prefetch(self.catalogue.likely_rows(calls));
    }

    /// Runs a read command at the view's time, for nobody. Takes as long as the command does, in the caller's thread.
    ///
    /// Random numbers drawn in a query are the same for the same state.
    pub fn query(
        &self,
        plugin: Option<&str>,
        command: &str,
        arguments: &[ByteBuf],
        budget: Budget,
    ) -> Result<Outcome, Fault> {
        let query = Query {
            principal: "",
            claims: None,
            plugin,
            command,
            arguments,
        };
        self.query_unchecked(query, budget)
    }

    /// Runs a read command at the view's time, whatever the access rules say.
    pub fn query_unchecked(&self, query: Query<'_>, budget: Budget) -> Result<Outcome, Fault> {
        let located = match self.catalogue.locate(query.plugin, query.command) {
            Ok(located) => located,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let ran = self.run_query(located, query, &self.next_run(budget))?;
        Ok(ran.ended(self, budget).0)
    }

    /// As [`Self::query_unchecked`] with the full budget. Also returns the keys that the command and its callees have read.
    pub fn query_with_reads(&self, query: Query<'_>) -> Result<(Outcome, ReadSet), Fault> {
        let run = Run {
            is_tracked: true,
            ..self.next_run(Budget::Full)
        };
        let mut ran = match self.catalogue.locate(query.plugin, query.command) {
            Ok(located) => self.run_query(located, query, &run)?,
            Err(rejection) => Ran::refused(rejection),
        };
        let reads = std::mem::take(&mut ran.reads);
        Ok((ran.ended(self, Budget::Full).0, reads))
    }

    /// Runs a read command at the view's time if the access rules allow it, for a live query. Returns its outcome, its
    /// fuel, and what would change the outcome.
    pub fn query_tracked(
        &self,
        query: Query<'_>,
        budget: Budget,
    ) -> Result<(Outcome, u64, Dependencies), Fault> {
        let run = Run {
            is_tracked: true,
            ..self.next_run(budget)
        };
        let mut ran = match self.locate_permitted(query) {
            Ok(located) => self.run_for_client(located, query, &run)?,
            Err(rejection) => Ran::refused(rejection),
        };
        let dependencies = Dependencies {
            reads: std::mem::take(&mut ran.reads),
            asked_caller: ran.asked_caller,
            has_secrets: ran.has_secrets,
            has_read_clock: ran.time_use.has_read_clock,
            deadline: ran.time_use.deadline,
        };
        let (outcome, fuel) = ran.ended(self, budget);
        Ok((outcome, fuel, dependencies))
    }

    /// A run at the view's time.
    fn next_run(&self, budget: Budget) -> Run {
        Run {
            budget,
            time: CommandTime::new(self.time, self.time, self.dates),
            number: self.queries.fetch_add(1, Ordering::Relaxed),
            is_tracked: false,
            json_form: None,
        }
    }

    /// Runs a read command if the access rules allow it, at another time than the view's. Returns the fuel that it used too. `None` when the outcome
    /// depends on time that has passed since the view: the caller must log an entry and ask the newer view.
    ///
    /// A plugin that asked for the exact time is run twice, at both ends of the possible range. One that only checked that
    /// its expiry times are still to come is run once.
    pub fn query_at(
        &self,
        time: QueryTime,
        query: Query<'_>,
        budget: Budget,
    ) -> Result<Option<(Outcome, u64)>, Fault> {
        let answered = self.answer_at(time, query, budget, None)?;
        Ok(answered.map(|it| (it.outcome, it.fuel)))
    }

    /// As [`Self::query_at`]. With `json_form`, an encoded reply may become its JSON at once.
    #[hostd_planted::site("reads-stand-still")]
    pub fn answer_at(
        &self,
        time: QueryTime,
        query: Query<'_>,
        budget: Budget,
        json_form: Option<JsonForm>,
    ) -> Result<Option<Answered>, Fault> {
        let answer = |ran: Ran<'_>, more_fuel| {
            let is_json = ran.is_json;
            let (outcome, fuel) = ran.ended(self, budget);
            Answered {
                outcome,
                fuel: fuel + more_fuel,
                is_json,
            }
        };
        let located = match self.locate_permitted(query) {
            Ok(located) => located,
            Err(rejection) => return Ok(Some(answer(Ran::refused(rejection), 0))),
        };
        // Both runs draw the same random numbers: only the time may make a difference.
        let both = Run {
            json_form,
            ..self.next_run(budget)
        };
        let run = |now, latest| {
            let time = CommandTime::new(now, latest, self.dates);
            self.run_for_client(located, query, &Run { time, ..both })
        };
        let (now, latest) = match time {
            QueryTime::OfView => (self.time, self.time),
            QueryTime::At(time) => (time.max(self.time), time.max(self.time)),
            QueryTime::UpTo(latest) => (self.time, latest),
        };
        let has_ended = |time| self.logins().has_ended(query.principal, query.claims, time);
        if has_ended(latest)? {
            // If it expires within the range, the outcome depends on the exact time.
            return Ok(has_ended(now)?.then(|| answer(Ran::refused(login_has_ended()), 0)));
        }
        let first = run(now, latest)?;
        if !first.time_use.is_exact || latest <= now {
            return Ok(Some(answer(first, 0)));
        }
        let last = run(latest, latest)?;
        Ok((first.outcome == last.outcome).then(|| answer(first, last.fuel)))
    }

    fn locate_permitted(&self, query: Query<'_>) -> Result<(&Target, u32), Rejection> {
        policy::judge(
            &self.policy,
            self.cluster_version(),
            query.principal,
            Action::Enter,
        )?;
        let (target, database) = self.catalogue.locate(query.plugin, query.command)?;
        self.authorize(query.principal, &target.spec, query.arguments)?;
        Ok((target, database))
    }

    /// Runs a query within the node's memory for reads.
    fn run_for_client<'a>(
        &self,
        located: (&'a Target, u32),
        query: Query<'_>,
        run: &Run,
    ) -> Result<Ran<'a>, Fault> {
        let read = || self.run_query(located, query, run);
        match &self.engine.read_memory {
            Some(memory) => memory.run(run.budget == Budget::Full, read),
            None => read(),
        }
    }

    fn run_query<'a>(
        &self,
        (target, database): (&'a Target, u32),
        query: Query<'_>,
        run: &Run,
    ) -> Result<Ran<'a>, Fault> {
        let refused = |rejection| Ok(Ran::refused(rejection));
        if let Err(rejection) = target.check_arguments(query.arguments, self.cluster_version()) {
            return refused(rejection);
        }
        let description = target.description();
        if description.access == Access::Write {
            let message = format!("'{}' is a write command", description.name);
            return refused(Rejection::new(RejectionCode::ReadOnly, message));
        }
        if let Err(rejection) = guards::check_caller(
            target,
            &self.policy,
            query.principal,
            self.cluster_version(),
        ) {
            return refused(rejection);
        }
        let clock = (self.time, self.schema_dates());
        let encoded = match target.typed_arguments(query.arguments, clock, self.cluster_version()) {
            Ok(encoded) => encoded,
            Err(rejection) => return refused(rejection),
        };
        let query = Query {
            arguments: encoded.as_deref().unwrap_or(query.arguments),
            ..query
        };
        // It needs more slots each time, and no more than one for each level of calls.
        let mut reserved = None;
        loop {
            let ran = self.run_plugin(target, database, query, run.clone(), reserved)?;
            reserved = ran.slots_needed;
            if reserved.is_none() || run.budget != Budget::Full {
                return Ok(ran);
            }
        }
    }

    /// Runs the plugin once. With `reserved`, it first waits until it has so many slots for itself and its callees.
    fn run_plugin<'a>(
        &self,
        target: &'a Target,
        database: u32,
        query: Query<'_>,
        run: Run,
        reserved: Option<usize>,
    ) -> Result<Ran<'a>, Fault> {
        let Run {
            budget,
            time,
            number,
            is_tracked,
            json_form,
        } = run;
        let (blueprint, limits) = (
            target.installed.blueprint(self.cluster_version()),
            &target.installed.limits,
        );
        let makes_calls = !blueprint.plugin.schema().calls.is_empty();
        let checkpoint = self.pool_checkpoint();
        let mut instances =
            makes_calls.then(|| QueryInstances::new(Arc::clone(&self.engine), checkpoint));
        let taken = match (&mut instances, reserved) {
            (Some(instances), Some(slots)) => instances.reserve(slots, blueprint),
            _ => blueprint.for_query(&self.engine, checkpoint, budget == Budget::Full),
        };
        let mut instance = match taken? {
            Ok(instance) => instance,
            Err(rejection) => return Ok(Ran::refused(rejection)),
        };
        let mut layers = Box::new(self.layers.snapshot());
        layers.reads = is_tracked.then(Box::default);
        let installed = &target.installed;
        let mut task = self.read_task(installed, database, time, number, layers, instances);
        task.caller = installed.plugin.caller(query.principal);
        task.claims = installed.plugin.claims(query.claims);
        let command = &target.description().name;
        // The guard reads a reply, and not its JSON.
        let json_form = json_form.filter(|_| !installed.plugin.leaks.checks(command));
        task.wanted_json = json_form.map(|form| (form, self.schema_dates()));
        task.fuel_max = match budget {
            Budget::Short => limits.fuel_per_command.min(Budget::SHORT_FUEL),
            Budget::Medium => task.fuel_max.min(Budget::MEDIUM_FUEL),
            Budget::Full => task.fuel_max,
        };
        let counters = &target.usage.queried;
        let sample = counters.begin_sample(self.engine.stopwatch);
        let mut finished = instance.call(task, command, query.arguments, &target.key_patterns);
        if let Ok(Ok(reply)) = &finished.outcome
            && let Some(problem) =
                guards::leak_in(&installed.plugin, command, reply, self.cluster_version())
        {
            finished.outcome = Ok(Err(Rejection::new(RejectionCode::Trapped, problem)));
        }
        counters.add_run(&finished);
        counters.end_sample(sample);
        if instance.is_reusable() {
            blueprint.pool.put(instance, checkpoint);
        }
        let outcome = finished.outcome?;
        let failure = outcome.as_ref().err().filter(|rejection| {
            // The node puts a reply that exceeds a limit together in steps.
            let is_scanned =
                rejection.code != RejectionCode::Trapped && target.spec.declared().scan.is_some();
            is_failure(rejection) && !is_scanned
        });
        // The frontend refuses such an answer.
        let (schema, declared) = (target.spec.schema(), target.spec.declared());
        let reply = outcome.as_ref().ok().filter(|_| declared.route.is_some());
        let invalid = reply.and_then(|reply| schema.check_answer(declared, reply).err());
        let failure = failure.or(invalid.as_ref());
        if failure.is_some() || !finished.messages.is_empty() {
            end_run(
                &mut finished.messages,
                &target.installed.name,
                command.as_str(),
                query.principal,
                failure,
            );
        }
        Ok(Ran {
            counters: Some(counters),
            outcome,
            is_json: finished.is_json,
            fuel: finished.fuel,
            time_use: finished.time_use,
            asked_caller: finished.asked_caller,
            has_secrets: finished.has_secrets,
            reads: finished
                .layers
                .reads
                .map_or_else(ReadSet::default, |reads| reads.into_inner().finish()),
            messages: finished.messages,
            slots_needed: finished
                .nesting
                .and_then(|nest| Nesting::of(nest).instances.slots_needed()),
        })
    }

    /// The checkpoint under which its reads keep idle instances.
    pub(crate) fn pool_checkpoint(&self) -> Option<u64> {
        self.checkpoint.filter(|_| self.engine.drops_instances)
    }

    /// The task of a read for nobody, with its full fuel. `number` seeds its random numbers.
    #[inline]
    pub(crate) fn read_task(
        &self,
        installed: &Installed,
        database: u32,
        time: CommandTime,
        number: u64,
        layers: Box<Layers>,
        callees: Option<QueryInstances>,
    ) -> Box<Task> {
        let mut seed = [0; 16];
        seed[..8].copy_from_slice(&self.time.to_le_bytes());
        seed[8..].copy_from_slice(&number.to_le_bytes());
        Box::new(Task {
            databases: Selection::new(Arc::clone(&installed.databases), database, 0),
            caller: String::new(),
            is_for_outsider: false,
            claims: Claims::default(),
            host_space: None,
            migrating: false,
            reads_whole_rows: false,
            plugin_name: Arc::clone(&installed.name),
            access: Access::Read,
            revision: Revision::start_of(0),
            time,
            generator: Generator::new(&seed, u32::MAX, 0).with_entropy(self.entropy),
            layers,
            limits: Arc::clone(&installed.limits),
            fuel_max: installed.query_fuel,
            // No other node runs this query, so it need not follow the cluster version in force.
            cluster_version: u32::MAX,
            reply_budget: ReplyBudget {
                bytes_max: installed.limits.reply_bytes_max as usize,
                grows: false,
            },
            wanted_json: None,
            messages: Messages::Collected,
            published: Published::default(),
            nesting: callees.map(|instances| self.nesting(instances) as _),
            attachment: None,
        })
    }

    pub(crate) fn callees(&self) -> Callees {
        Callees {
            cluster_version: self.cluster_version(),
            catalogue: Arc::clone(&self.catalogue),
            policy: Arc::clone(&self.policy),
            migrations: Arc::clone(&self.migrations),
        }
    }

    /// What a query needs to call other plugins.
    fn nesting(&self, instances: QueryInstances) -> Box<Nesting> {
        Box::new(Nesting::new(
            Arc::new(self.callees()),
            Instances::Query(instances),
            QUERY_FUEL_TIMES,
        ))
    }
}
