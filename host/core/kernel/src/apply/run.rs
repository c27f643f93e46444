//! Runs a plugin's code for the log. A run only charges its fuel. Its writes come back as a value,
//! for `commit`.

use std::sync::Arc;

use hostd_protocol::{Access, Claims, Limits, Outcome, Rejection, RejectionCode};
use hostd_store::Writes;

use super::Kernel;
use crate::Fault;
use crate::data::keyspace::databases::{Database, Selection};
use crate::observer::{Cause, Label};
use crate::plugins::catalogue::{Catalogue, Installed, Target};
use crate::sandbox::{
    Attachment, Blueprint, CommandTime, Counters, Directory, Engine, Event, Finished, Generator,
    Instance, Instances, LogInstances, Message, Messages, Nesting, Plugin, Published, Purpose,
    ReplyBudget, Sample, Task, Writer, out_of_fuel,
};
use crate::state::context::Context;
use crate::time::Moment;

/// Limit for all replies of one batch together, and the size up to which a reply is always accepted. Fixed by the
/// cluster version.
const BATCH_REPLY_BYTES_MAX: usize = 64 << 20;
const SMALL_REPLY_BYTES: usize = 4 << 10;

/// A run that is prepared: whose code runs, why, and for whom.
pub struct Run<'a> {
    /// The plugin.
    pub installed: &'a Installed,
    /// Why it runs.
    pub cause: Cause<'a>,
    /// Its row of the plugin's profile.
    pub counters: &'a Counters,
    /// Whether it may write.
    pub access: Access,
    /// The database in which it begins.
    pub database: u32,
    /// 0 for a call, and the timer's number for a timer. Each step of a command draws other random
    /// numbers.
    pub step: u32,
    /// Who calls. Empty unless it is a call.
    pub principal: &'a str,
    /// Of an end user's call.
    pub claims: Option<&'a Claims>,
    /// See [`Task::is_for_outsider`].
    pub is_for_outsider: bool,
    /// The plugins that it can call, if any.
    pub callees: Option<Arc<dyn Directory>>,
    /// See [`Task::attachment`].
    pub attachment: Option<Attachment>,
}

impl<'a> Run<'a> {
    /// Of code that no client has called. It may write.
    #[inline]
    pub fn of_host(
        installed: &'a Installed,
        database: u32,
        cause: Cause<'a>,
        counters: &'a Counters,
    ) -> Self {
        Self {
            installed,
            cause,
            counters,
            access: Access::Write,
            database,
            step: 0,
            principal: "",
            claims: None,
            is_for_outsider: false,
            callees: None,
            attachment: None,
        }
    }

    /// Of a client's call.
    #[inline]
    pub fn of_call(target: &'a Target, database: u32, principal: &'a str) -> Self {
        let (command, counters) = (target.description(), &target.usage.applied);
        Self {
            access: command.access,
            principal,
            ..Self::of_host(
                &target.installed,
                database,
                Cause::Command(&command.name),
                counters,
            )
        }
    }

    /// Its name in the plugin's logs.
    pub fn label(&self) -> Label<'a> {
        Label {
            plugin: &self.installed.name,
            cause: self.cause,
            caller: self.principal,
        }
    }
}

/// The result of a run, before any of it is part of the state. Until the commit, the caller can add
/// writes, or reject it.
#[must_use = "a run has no effect unless it is committed"]
pub struct Ran {
    /// The reply or the rejection.
    pub outcome: Outcome,
    /// With those of nested calls. Empty unless the outcome is ok.
    pub writes: Writes,
    /// What it has published. Empty unless the outcome is ok.
    pub events: Vec<Event>,
    /// `None` unless the outcome is ok and the command has replaced a database of its own plugin.
    pub databases: Option<Selection>,
    /// Whether it or a callee has drawn cryptographic bytes.
    pub has_drawn_secret: bool,
    /// The plugins whose write commands it has called. Empty unless the outcome is ok.
    pub(crate) callees: Vec<Writer>,
    /// False if there was no fuel for it, or if its instance did not start.
    pub(crate) has_started: bool,
    /// Fuel of all commands when it ended. It shows whether anything has run since.
    pub(super) fuel_at_end: u64,
    pub(crate) messages: Vec<Message>,
    pub(crate) sample: Option<Sample>,
}

impl Ran {
    fn refused(cx: &Context<'_>, rejection: Rejection, sample: Option<Sample>) -> Self {
        Self {
            outcome: Err(rejection),
            writes: Writes::new(),
            events: Vec::new(),
            databases: None,
            has_drawn_secret: false,
            callees: Vec::new(),
            has_started: false,
            fuel_at_end: cx.fuel(),
            messages: Vec::new(),
            sample,
        }
    }

    /// Counts the run in the plugin's profile and keeps its output, once nothing but a limit can
    /// reject it.
    #[inline]
    pub(crate) fn report(&mut self, cx: &Context<'_>, catalogue: &Catalogue, run: &Run<'_>) {
        if self.has_started {
            run.counters
                .add_effects(self.writes.len(), self.outcome.as_ref().err());
        }
        if self.outcome.is_err() || !self.messages.is_empty() {
            let messages = std::mem::take(&mut self.messages);
            cx.log(
                catalogue,
                run.label(),
                messages,
                self.outcome.as_ref().err(),
            );
        }
    }

    /// Undoes the run. Its fuel stays charged.
    #[cold]
    pub fn reject(&mut self, rejection: Rejection) {
        self.outcome = Err(rejection);
        self.writes.clear();
        self.events.clear();
        self.databases = None;
        self.callees.clear();
    }

    /// Undoes the run for a mistake of the plugin that shows only at its end.
    #[cold]
    pub fn trap(&mut self, message: impl Into<String>) {
        self.reject(Rejection::new(RejectionCode::Trapped, message));
    }
}

/// What the earlier commands of a batch leave for the next one.
#[derive(Default)]
pub(super) struct Allowance {
    /// Size of the batch's replies so far.
    pub(super) reply_bytes: usize,
    /// Fuel that the remaining calls of the running transaction can use together.
    transaction_fuel: Option<u64>,
}

impl Allowance {
    /// The size that the next reply may have. All replies of a batch are in memory at the same
    /// time, so once they are large, only small ones are taken.
    fn reply_budget(&self, limits: &Limits) -> ReplyBudget {
        let left = BATCH_REPLY_BYTES_MAX.saturating_sub(self.reply_bytes);
        let alone = limits.reply_bytes_max as usize;
        let bytes_max = alone.min(left.max(SMALL_REPLY_BYTES));
        // A call of a transaction cannot be retried alone.
        let may_come_again = self.transaction_fuel.is_none();
        ReplyBudget {
            bytes_max,
            grows: may_come_again && bytes_max < alone,
        }
    }
}

impl Kernel {
    /// Runs a plugin. `export` chooses the function, such as [`Instance::call`] for a command.
    /// The result must be [committed](Self::commit), also if it is a rejection.
    #[hostd_planted::site("panic")]
    pub fn run(
        &mut self,
        moment: &Moment<'_>,
        run: &Run<'_>,
        export: impl FnOnce(&mut Instance, Box<Task>) -> Finished,
    ) -> Result<Ran, Fault> {
        let (mut runner, mut cx, _) = self.split(moment);
        runner.run(&mut cx, run, None, export)
    }

    /// Lets the next calls share this fuel, or with `None` gives each its own again.
    #[inline]
    pub fn set_transaction_fuel(&mut self, fuel: Option<u64>) {
        self.allowance.transaction_fuel = fuel;
    }

    /// Whether the replies of the running batch leave a transaction less than half of what they may have.
    pub fn has_large_replies(&self) -> bool {
        self.allowance.reply_bytes > BATCH_REPLY_BYTES_MAX / 2
    }

    /// Writes a plugin's mistake to the node's log, once for each instance.
    #[cold]
    pub fn log_mistake(&mut self, installed: &Installed, message: &str) {
        let plugin = &*installed.name;
        if let Some(Some(instance)) = self.instances.get_mut(&installed.databases[0].space) {
            instance.log_mistake(plugin, message);
        } else {
            tracing::warn!(target: "plugin", plugin, "{message}");
        }
    }

    /// Keeps a failure in a plugin's logs, although its code has not run.
    #[cold]
    pub fn log_failure(&mut self, moment: &Moment<'_>, label: Label<'_>, rejection: &Rejection) {
        let (cx, parts) = self.lend(moment);
        cx.log(parts.catalogue, label, Vec::new(), Some(rejection));
    }
}

/// The version that a migration runs instead of the installed one.
pub(crate) struct NewVersion<'a> {
    pub(crate) plugin: &'a Plugin,
    /// The databases that it sees. There is an instance for the key space of the first one.
    pub(crate) databases: Arc<[Database]>,
}

/// Runs the code of plugins for the log: for commands, and for migrations.
pub(crate) struct Runner<'a> {
    pub(crate) engine: &'a Arc<Engine>,
    pub(crate) instances: &'a mut LogInstances,
    pub(super) allowance: &'a mut Allowance,
}

impl Runner<'_> {
    /// Lends the rows to an instance, calls it, and charges its fuel.
    pub(crate) fn run(
        &mut self,
        cx: &mut Context<'_>,
        run: &Run<'_>,
        new_version: Option<NewVersion<'_>>,
        export: impl FnOnce(&mut Instance, Box<Task>) -> Finished,
    ) -> Result<Ran, Fault> {
        let sample = run.counters.begin_sample(self.engine.stopwatch);
        let (installed, moment, migrating) = (run.installed, cx.moment, new_version.is_some());
        let (limits, cluster_version) = (&installed.limits, cx.cluster_version);
        // The migration of a command's writes must not depend on earlier commands.
        let fuel_max = match self.allowance.transaction_fuel {
            Some(fuel) if !migrating => fuel.min(limits.fuel_per_command),
            _ => limits.fuel_per_command,
        };
        if fuel_max == 0 {
            return Ok(Ran::refused(cx, out_of_fuel(), sample));
        }
        let (plugin, databases) = match new_version {
            Some(new) => (new.plugin, new.databases),
            None => (&*installed.plugin, Arc::clone(&installed.databases)),
        };
        let blueprint = Blueprint {
            plugin,
            space: databases[0].space,
            ..installed.blueprint(cluster_version)
        };
        let (purpose, messages) = if cx.observer.is_replay {
            (Purpose::Replay, Messages::Dropped)
        } else {
            (Purpose::Log, Messages::Collected)
        };
        let mut instance = match blueprint.for_log(self.engine, purpose, self.instances)? {
            Ok(instance) => instance,
            Err(rejection) => return Ok(Ran::refused(cx, rejection, sample)),
        };

        let task = Box::new(Task {
            databases: Selection::new(databases, run.database, cx.unused_number()),
            caller: plugin.caller(run.principal),
            claims: plugin.claims(run.claims),
            is_for_outsider: run.is_for_outsider,
            host_space: installed.record.host_space,
            plugin_name: Arc::clone(&installed.name),
            access: run.access,
            migrating,
            reads_whole_rows: false,
            revision: moment.revision,
            time: CommandTime::new(moment.now, moment.now, cx.dates()),
            generator: Generator::new(moment.seed, moment.revision.position, run.step),
            layers: cx.layers.lend(),
            limits: Arc::clone(limits),
            fuel_max,
            cluster_version,
            reply_budget: self.allowance.reply_budget(limits),
            wanted_json: None,
            messages,
            published: Published::default(),
            nesting: (run.callees.clone()).map(|it| self.begin_nesting(cx, it, purpose) as _),
            attachment: run.attachment.clone(),
        });
        let mut finished = run.counters.while_running(|| export(&mut instance, task));

        let nesting = finished.nesting.take();
        let callees = nesting.map(|nest| self.end_nesting(cx, *Nesting::of(nest)));
        blueprint.keep(instance, self.instances);
        assert!(
            finished.fuel <= fuel_max,
            "a run has used more fuel than it had"
        );
        cx.charge(finished.fuel);
        if let Some(fuel) = &mut self.allowance.transaction_fuel {
            *fuel = fuel.saturating_sub(finished.fuel);
        }
        cx.observer.ran(run.counters, &finished);
        cx.layers.take_back(finished.layers);
        let outcome = finished.outcome?;
        Ok(Ran {
            databases: Some(finished.databases).filter(|all| all.is_changed && outcome.is_ok()),
            callees: callees.filter(|_| outcome.is_ok()).unwrap_or_default(),
            outcome,
            writes: finished.writes,
            events: finished.events,
            has_drawn_secret: finished.has_secrets,
            has_started: true,
            fuel_at_end: cx.fuel(),
            messages: finished.messages,
            sample,
        })
    }

    /// Lends a command what it needs to call other plugins.
    fn begin_nesting(
        &mut self,
        cx: &Context<'_>,
        callees: Arc<dyn Directory>,
        purpose: Purpose,
    ) -> Box<Nesting> {
        let instances = Instances::Log {
            engine: Arc::clone(self.engine),
            purpose,
            instances: std::mem::take(self.instances),
        };
        let mut nesting = Nesting::new(callees, instances, 1);
        nesting.trace = cx.observer.trace.as_ref().map(|_| Vec::new());
        Box::new(nesting)
    }

    /// Takes back what [`Self::begin_nesting`] has lent. Returns the callees that have written.
    fn end_nesting(&mut self, cx: &mut Context<'_>, nesting: Nesting) -> Vec<Writer> {
        if let Instances::Log { instances, .. } = nesting.instances {
            *self.instances = instances;
        }
        if let Some((trace, nested)) = cx.observer.trace.as_mut().zip(nesting.trace) {
            trace.nested = nested;
        }
        nesting.writers
    }
}
