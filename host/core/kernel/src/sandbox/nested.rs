//! Runs a command of another plugin inside the running one, as a subtransaction.
//!
//! The callee begins with no writes, and reads through those of its callers, which wait in [`Layers::callers`]. If it
//! succeeds, its writes and events become its caller's; otherwise they are dropped. So a call costs what it writes, however
//! much was written before it.
//!
//! [`Layers::callers`]: hostd_store::Layers::callers

use std::any::Any;
use std::sync::Arc;

use hostd_protocol::{Access, Claims, Limits, Outcome, Rejection, RejectionCode, Reply, database};
use hostd_schema::{CommandSpec, Dates};
use hostd_store::Writes;
use serde_bytes::ByteBuf;

use super::errors::out_of_fuel;
use super::host::{CallFunction, Meter, Nest, Published, Scope, Task};
use super::instance::Finished;
use super::instances::{Blueprint, Instances};
use super::output::{end_run, is_failure};
use super::target::Named;
use super::{CommandUsage, ReplyBudget};
use crate::data::keyspace::databases::{Database, Selection};
use crate::data::keyspace::prefetch::KeyPatterns;

/// How many calls can be inside each other, below the command itself. Fixed by the cluster version.
pub const CALL_DEPTH_MAX: usize = 4;

/// Finds the commands that plugins call, and decides whether they may. The sandbox knows neither the cluster's plugins nor
/// its access rules.
pub trait Directory: Send + Sync {
    /// The command that a call means, with its arguments.
    fn admit(
        &self,
        caller: Caller<'_>,
        target: Named<'_>,
        arguments: &Reply,
    ) -> Result<Callee<'_>, Rejection>;
}

/// The plugin that makes a call.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The plugin's name.
    pub name: &'a str,
    /// That of its running command.
    pub access: Access,
    /// That of its task.
    pub cluster_version: u32,
    /// The command's time.
    pub now: u64,
    /// What turns times into dates.
    pub dates: Dates,
}

/// A call that may run.
pub struct Callee<'a> {
    /// The plugin's name.
    pub name: &'a Arc<str>,
    /// How it gets an instance.
    pub blueprint: Blueprint<'a>,
    /// The plugin's limits.
    pub limits: &'a Arc<Limits>,
    /// The command's rows of the profile.
    pub usage: &'a CommandUsage,
    /// As they are in the state.
    pub databases: &'a Arc<[Database]>,
    /// The number of the one that the call names.
    pub database: u32,
    /// See [`Task::host_space`].
    pub host_space: Option<u32>,
    /// What the plugin declares of the command.
    pub spec: &'a CommandSpec,
    /// Predicts the keys that the command uses.
    pub key_patterns: &'a KeyPatterns,
    /// For the callee's import `caller`.
    pub identity: String,
    /// As a client would send them.
    pub arguments: Vec<ByteBuf>,
    /// As the plugin takes them, if they differ.
    pub encoded: Option<Vec<ByteBuf>>,
}

/// What the nested calls of one command share. The plugin that runs has it.
pub struct Nesting {
    directory: Arc<dyn Directory>,
    /// Where callees get their instances.
    pub instances: Instances,
    /// The plugins that wait for a call to return, the outermost first.
    waiting: Vec<Arc<str>>,
    /// How many calls have run.
    calls: u32,
    /// A callee's fuel is at most so many times its own limit for a command.
    fuel_times: u64,
    /// The callees whose writes are part of the command so far.
    pub(crate) writers: Vec<Writer>,
    /// All calls, in the order in which they began; `None` unless they are recorded.
    pub(crate) trace: Option<Vec<Traced>>,
    /// Whether the command ends, so that no caller can handle the rejection.
    is_aborted: bool,
}

/// What a plugin's earlier calls in this command leave for its next one, and for the commit.
#[derive(Clone)]
pub(crate) struct Writer {
    pub(crate) name: Arc<str>,
    pub(crate) databases: Selection,
    published: Published,
}

/// A call, for the observer.
pub struct Traced {
    /// 1 for a call that the command itself makes.
    pub depth: usize,
    /// As the caller named it, in lowercase.
    pub plugin: String,
    /// The command, in lowercase.
    pub command: String,
    /// Empty if it was refused before it ran.
    pub arguments: Vec<ByteBuf>,
    /// Its reply or its rejection.
    pub outcome: Outcome,
    /// With that of its own callees.
    pub fuel: u64,
    /// With those of its own callees.
    pub writes: Writes,
}

/// Makes a call for the running plugin. The outer error ends the whole command.
fn call(
    scope: &mut Scope,
    meter: &mut Meter,
    target: Named<'_>,
    arguments: &Reply,
) -> wasmtime::Result<Outcome> {
    let task = scope.task()?;
    let nesting = nesting_in(&mut task.nesting);
    let traced = nesting.begin(&task.plugin_name, target);
    let directory = Arc::clone(&nesting.directory);
    let caller = Caller {
        name: &task.plugin_name,
        access: task.access,
        cluster_version: task.cluster_version,
        now: task.time.peek(),
        dates: task.time.schema_dates(),
    };
    let admitted = nesting
        .check_nesting(target)
        .and_then(|()| directory.admit(caller, target, arguments));
    let fuel_before = meter.left();
    let result = match admitted {
        Ok(callee) => run(scope, meter, callee, traced),
        Err(rejection) if rejection.code == RejectionCode::Migrating => Err(rejection.into()),
        Err(rejection) => Ok(Err(rejection)),
    };
    let nesting = nesting_of(scope.task()?);
    nesting.waiting.pop();
    nesting.is_aborted |= result.is_err();
    if let Some(traced) = nesting.traced(traced) {
        traced.fuel = fuel_before - meter.left();
        let outcome = match &result {
            Ok(outcome) => Some(outcome.clone()),
            Err(error) => error.downcast_ref().cloned().map(Err),
        };
        // After a fault nobody reads the trace.
        if let Some(outcome) = outcome {
            traced.outcome = outcome;
        }
    }
    result
}

fn nesting_of(task: &mut Task) -> &mut Nesting {
    nesting_in(&mut task.nesting)
}

fn nesting_in(place: &mut Option<Box<dyn Nest>>) -> &mut Nesting {
    let nest: &mut dyn Any = place.as_deref_mut().expect("callees give it back");
    nest.downcast_mut().expect("there is no other `Nest`")
}

impl Nest for Nesting {
    fn function(&self) -> CallFunction {
        call
    }
}

/// Runs a call that was admitted.
#[hostd_planted::site("keep-rejected-call")]
fn run(
    scope: &mut Scope,
    meter: &mut Meter,
    callee: Callee<'_>,
    traced: usize,
) -> wasmtime::Result<Outcome> {
    let caller = scope.task.as_deref_mut().expect("a command runs");
    let nesting = nesting_of(caller);
    let fuel_max = callee
        .limits
        .fuel_per_command
        .saturating_mul(nesting.fuel_times);
    let fuel_max = fuel_max.min(meter.left());
    let depth = nesting.waiting.len();
    // Only a callee that calls others can change them before it fails.
    let calls_others = !callee.blueprint.plugin.schema().calls.is_empty();
    let writers_before = calls_others.then(|| nesting.writers.clone());
    let command = &callee.spec.description().name;
    let arguments = callee.encoded.as_ref().unwrap_or(&callee.arguments);
    let (counters, engine) = match &nesting.instances {
        Instances::Log { engine, .. } => (&callee.usage.applied, engine),
        Instances::Query(query) => (&callee.usage.queried, &query.engine),
    };
    let sample = counters.begin_sample(engine.stopwatch);

    let mut instance = nesting.instances.take(callee.blueprint, depth)??;
    let mut task = Box::new(task_for(caller, &callee, fuel_max));
    task.messages = scope.output.for_callee();
    task.layers.callers.push(std::mem::take(&mut scope.writes));
    let mut finished = instance.call(task, command, arguments, callee.key_patterns);
    counters.add_run(&finished);
    counters.end_sample(sample);
    counters.add_call(!matches!(finished.outcome, Ok(Ok(_))));
    let Finished {
        outcome,
        mut layers,
        ..
    } = finished;
    scope.writes = layers.callers.pop().expect("they were put there");
    caller.layers = layers;
    caller.nesting = finished.nesting;
    caller.time.note(finished.time_use);
    caller.generator.has_secrets |= finished.has_secrets;
    let rejection = outcome.as_ref().ok().and_then(|it| it.as_ref().err());
    end_run(
        &mut finished.messages,
        callee.name,
        command.as_str(),
        callee.identity.as_str(),
        rejection.filter(|it| is_failure(it)),
    );
    scope.output.adopt(finished.messages);
    scope.callees_fuel += finished.fuel;
    *scope.rows_read.get_mut() += finished.rows_read;

    let nesting = nesting_in(&mut caller.nesting);
    let restart_fuel = if instance.poisoned {
        instance.restart_fuel()
    } else {
        0
    };
    nesting.instances.put(callee.blueprint, instance);
    if let Some(traced) = nesting.traced(traced) {
        traced.arguments = callee.arguments;
        traced.writes.clone_from(&finished.writes);
    }
    meter.take(finished.fuel)?;
    let outcome = outcome?;
    if let Err(rejection) = &outcome
        && (finished.is_fatal || nesting.is_aborted)
    {
        return Err(rejection.clone().into());
    }
    meter.take(restart_fuel)?;
    if outcome.is_err() {
        if let Some(writers) = writers_before {
            nesting.writers = writers;
        }
    } else if callee.spec.description().access == Access::Write {
        caller.databases.next_number = finished.databases.next_number;
        nesting.note(Writer {
            name: Arc::clone(callee.name),
            databases: finished.databases,
            published: finished.published,
        });
        // Not `append`, which takes time for the rows of both.
        scope.writes.extend(finished.writes);
        scope.events.append(&mut finished.events);
    }
    Ok(outcome)
}

/// The task of a callee. It takes the rows and the [`Nesting`] from the caller's.
fn task_for(caller: &mut Task, callee: &Callee<'_>, fuel_max: u64) -> Task {
    let mut nesting = Nesting::of(caller.nesting.take().expect("callees give it back"));
    nesting.calls += 1;
    let earlier = nesting.writers.iter().find(|one| one.name == *callee.name);
    let databases = earlier.map_or(callee.databases, |earlier| &earlier.databases.all);
    let next_number = caller.databases.next_number;
    Task {
        databases: Selection {
            is_changed: earlier.is_some_and(|earlier| earlier.databases.is_changed),
            ..Selection::new(Arc::clone(databases), callee.database, next_number)
        },
        published: earlier.map_or_else(Published::default, |earlier| earlier.published),
        caller: callee.identity.clone(),
        claims: Claims::default(),
        is_for_outsider: caller.is_for_outsider,
        host_space: callee.host_space,
        plugin_name: Arc::clone(callee.name),
        access: callee.spec.description().access,
        migrating: false,
        reads_whole_rows: false,
        revision: caller.revision,
        time: caller.time.clone(),
        generator: caller.generator.for_call(nesting.calls),
        layers: Box::new(caller.layers.take()),
        limits: Arc::clone(callee.limits),
        fuel_max,
        cluster_version: caller.cluster_version,
        wanted_json: None,
        reply_budget: ReplyBudget {
            bytes_max: callee.limits.reply_bytes_max as usize,
            grows: false,
        },
        messages: super::Messages::Dropped,
        nesting: Some(nesting),
        attachment: caller.attachment.clone(),
    }
}

impl Nesting {
    /// For a command that has made no call yet.
    pub fn new(directory: Arc<dyn Directory>, instances: Instances, fuel_times: u64) -> Self {
        Self {
            directory,
            instances,
            waiting: Vec::new(),
            calls: 0,
            fuel_times,
            writers: Vec::new(),
            trace: None,
            is_aborted: false,
        }
    }

    /// Takes it back from a command that has finished.
    pub fn of(nest: Box<dyn Nest>) -> Box<Self> {
        let nest: Box<dyn Any> = nest;
        nest.downcast().expect("there is no other `Nest`")
    }

    /// Notes that a call begins, and returns its place in the trace.
    fn begin(&mut self, caller: &Arc<str>, target: Named<'_>) -> usize {
        self.waiting.push(Arc::clone(caller));
        let Some(trace) = &mut self.trace else {
            return 0;
        };
        trace.push(Traced {
            depth: self.waiting.len(),
            plugin: target.plugin.to_ascii_lowercase(),
            command: target.command.to_ascii_lowercase(),
            arguments: Vec::new(),
            outcome: Err(out_of_fuel()),
            fuel: 0,
            writes: Writes::new(),
        });
        trace.len() - 1
    }

    fn traced(&mut self, place: usize) -> Option<&mut Traced> {
        self.trace.as_mut()?.get_mut(place)
    }

    /// Refuses a call that is too deep, or of a plugin that waits: that one is in the middle of its changes.
    fn check_nesting(&self, target: Named<'_>) -> Result<(), Rejection> {
        let plugin = database::split(target.plugin).0;
        let (code, problem) = if self
            .waiting
            .iter()
            .any(|one| one.eq_ignore_ascii_case(plugin))
        {
            let problem = "a plugin cannot be called while it waits for a call of its own";
            ("call_cycle", problem.to_owned())
        } else if self.waiting.len() > CALL_DEPTH_MAX {
            let problem = format!("calls can be nested at most {CALL_DEPTH_MAX} deep");
            ("call_depth", problem)
        } else {
            return Ok(());
        };
        Err(Rejection::new(
            RejectionCode::Rejected(code.into()),
            format!("{problem}: {} -> {plugin}", self.waiting.join(" -> ")),
        ))
    }

    fn note(&mut self, writer: Writer) {
        match self.writers.iter_mut().find(|one| one.name == writer.name) {
            Some(earlier) => *earlier = writer,
            None => self.writers.push(writer),
        }
    }
}
