//! Runs a call again, and asks the plugin's checks. No run reaches the state, the plugin's logs or its metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_kernel::data::keyspace::prefetch::KeyPatterns;
use hostd_kernel::data::tables::indexes::Indexes;
use hostd_kernel::plugins::catalogue::QUERY_FUEL_TIMES;
use hostd_kernel::sandbox::output::Level;
use hostd_kernel::sandbox::{
    Blueprint, Callee, Caller, CommandTime, CommandUsage, Directory, Event, Generator,
    InstancePool, Instances, Named, Nesting, Plugin, QueryInstances, Task, UsageMetrics,
};
use hostd_protocol::text::shortened;
use hostd_protocol::{Claims, Outcome, Rejection, Reply};
use hostd_query::MadeCursor;
use hostd_schema::{Ownership, OwnershipAction};
use hostd_store::{ReadSet, Writes};
use serde_bytes::ByteBuf;

use super::{Check, FUEL_TIMES, QUESTIONS_MAX, Row, Rule, Verdict, over_limit};
use crate::Fault;
use crate::access::callees::Callees;
use crate::ownership::RowAccess;

/// The result of a run.
pub(super) struct Ran {
    pub(super) outcome: Outcome,
    pub(super) writes: Writes,
    pub(super) events: Vec<Event>,
    pub(super) reads: ReadSet,
    pub(super) cursors: Vec<MadeCursor>,
    pub(super) has_replaced_database: bool,
    /// The first error in the plugin's output. Only that has the message of a panic.
    error: Option<String>,
}

/// Admits calls of other plugins as usual, but keeps them out of their metrics, and out of instances that keep their memory.
struct Unobserved {
    callees: Callees,
    usage: Arc<CommandUsage>,
    patterns: KeyPatterns,
    pools: BTreeMap<Arc<str>, Arc<InstancePool>>,
}

impl Directory for Unobserved {
    fn admit(
        &self,
        caller: Caller<'_>,
        target: Named<'_>,
        arguments: &Reply,
    ) -> Result<Callee<'_>, Rejection> {
        let mut callee = self.callees.admit(caller, target, arguments)?;
        (callee.usage, callee.key_patterns) = (&self.usage, &self.patterns);
        if let Some(pool) = self.pools.get(callee.name) {
            callee.blueprint.pool = pool;
        }
        Ok(callee)
    }
}

/// The old and the new row, and the fields that an update changes, each with whether it becomes absent.
pub(super) type Changed<'a> = ([Option<&'a [u8]>; 2], &'a [(&'a str, bool)]);

impl Check<'_> {
    /// Runs the call on the state before it, with `overlay` on top.
    pub(super) fn run_call(&mut self, overlay: &mut Writes) -> Result<Ran, Fault> {
        let (call, installed) = (self.call, self.installed);
        let description = call.target.description();
        let mut task = self.task(
            &installed.plugin,
            call.database,
            &call.identity,
            call.claims.as_ref(),
        );
        task.layers.reads = overlay.is_empty().then(Box::default);
        task.reads_whole_rows = true;
        if let Some(logged) = &call.logged {
            task.access = description.access;
            task.host_space = installed.record.host_space;
            task.revision = logged.revision;
            task.generator = Generator::new(&logged.seed, logged.revision.position, 0);
            task.databases.next_number = logged.unused_number;
            task.cluster_version = self.view.cluster_version();
        }
        self.run(
            &installed.plugin,
            &installed.instance_pool,
            task,
            &description.name,
            &call.arguments,
            overlay,
        )
    }

    /// Whether any of the callers may see a row, in the state before the call with `overlay` on top. With a `change`, which has the
    /// old and the new row and the changed fields, whether one may change it.
    pub(super) fn ask(
        &mut self,
        rule: Rule<'_>,
        row: &Row<'_>,
        value: &[u8],
        change: Option<Changed<'_>>,
        overlay: &mut Writes,
    ) -> Result<Verdict, Fault> {
        let declared = match rule {
            Rule::Declared(declared) => declared,
            Rule::Fallback(allows) => {
                let key = match row.database {
                    0 => row.own_key().to_vec(),
                    number => [format!("@{number} ").as_bytes(), row.own_key()].concat(),
                };
                let is_allowed = self.callers.iter().any(|(caller, _)| {
                    allows(&RowAccess {
                        plugin: &self.installed.name,
                        table: row.table(),
                        key: &key,
                        row: value,
                        caller,
                        is_change: change.is_some(),
                    })
                });
                return Ok(if is_allowed {
                    Verdict::Allowed
                } else {
                    Verdict::Refused
                });
            }
        };
        let mut words = vec![ByteBuf::from(value)];
        if let Some((rows, fields)) = change.filter(|_| declared.action == OwnershipAction::Change)
        {
            let word = |row: Option<&[u8]>| row.map(|row| [&[1], row].concat()).unwrap_or_default();
            words.extend(rows.map(word).map(ByteBuf::from));
            words.extend(
                fields
                    .iter()
                    .map(|(name, _)| ByteBuf::from(name.as_bytes())),
            );
        }
        let mut verdict = Verdict::Refused;
        for caller in 0..self.callers.len() {
            match self.ask_as(caller, declared, row, &words, overlay)? {
                Verdict::Allowed => return Ok(Verdict::Allowed),
                Verdict::Refused => {}
                unknown @ Verdict::Unknown(_) => verdict = unknown,
            }
        }
        Ok(verdict)
    }

    fn ask_as(
        &mut self,
        caller: usize,
        declared: &Ownership,
        row: &Row<'_>,
        words: &[ByteBuf],
        overlay: &mut Writes,
    ) -> Result<Verdict, Fault> {
        let unknown = |reason: &str| Ok(Verdict::Unknown(reason.to_owned()));
        if self.questions_left == 0 {
            let excess = format!("needs more than {QUESTIONS_MAX} runs of checks");
            return unknown(&over_limit(&excess));
        }
        if let Some(reason) = self.lack_of_fuel() {
            return unknown(&reason);
        }
        self.questions_left -= 1;
        let (judge, running) = (self.judge.0, &self.installed.plugin);
        let is_other = judge.digest() != running.digest();
        let reads = || {
            (self.installed.record).is_read_by(judge.description(), &self.view.usage)
                && judge.needs_no_step_after(&self.installed.plugin)
        };
        if is_other && !reads() {
            return unknown("the version with the checks does not read the state of that time");
        }
        let (identity, claims) = &self.callers[caller];
        let database = u32::try_from(row.database).unwrap_or_default();
        let mut task = self.task(judge, database, identity, claims.as_ref());
        task.layers.reads = is_other.then(Box::default);
        let ran = self.run(
            self.judge.0,
            self.judge.1,
            task,
            &declared.command(),
            words,
            overlay,
        )?;
        if is_other && self.has_missing_index(ran.reads) {
            return unknown("the check uses an index that the state of that time lacks");
        }
        let action = declared.action;
        match ran.outcome {
            Ok(Reply::Integer(1)) => Ok(Verdict::Allowed),
            Ok(Reply::Integer(0)) => Ok(Verdict::Refused),
            Ok(_) => unknown(&format!(
                "the check of who may {action} it replies neither yes nor no"
            )),
            Err(rejection) => {
                let message = ran.error.unwrap_or(rejection.message);
                let message = shortened(&message, 400);
                unknown(&format!(
                    "the check of who may {action} it fails: {message}"
                ))
            }
        }
    }

    /// Why no further run may begin, if the fuel is used up.
    pub(super) fn lack_of_fuel(&self) -> Option<String> {
        let excess = || format!("needs more than the fuel of {FUEL_TIMES} reads to be checked");
        (self.fuel_left == 0).then(|| over_limit(&excess()))
    }

    /// Whether some reads are of an index that only the judging version has. It looks empty.
    fn has_missing_index(&self, reads: ReadSet) -> bool {
        let filled = Indexes::of(self.installed.plugin.schema()).prefixes();
        let missing = Indexes::of(self.judge.0.schema())
            .without(&filled)
            .prefixes();
        reads.into_ranges().iter().any(|(start, _)| {
            let own = self.installed.own_key(start);
            own.is_some_and(|(_, key)| missing.iter().any(|it| key.starts_with(it)))
        })
    }

    /// The task of a read at the call's time.
    fn task(
        &self,
        plugin: &Plugin,
        database: u32,
        identity: &str,
        claims: Option<&Claims>,
    ) -> Box<Task> {
        let view = self.view;
        let time = CommandTime::new(self.call.time, self.call.time, view.dates);
        let layers = Box::new(view.layers.snapshot());
        let mut task = view.read_task(self.installed, database, time, 0, layers, None);
        (task.caller, task.claims) = (plugin.caller(identity), plugin.claims(claims));
        task
    }

    fn run(
        &mut self,
        plugin: &Plugin,
        pool: &Arc<InstancePool>,
        mut task: Box<Task>,
        command: &str,
        arguments: &[ByteBuf],
        overlay: &mut Writes,
    ) -> Result<Ran, Fault> {
        let (view, checkpoint) = (self.view, self.view.pool_checkpoint());
        // What one run leaves in the plugin's memory must reach neither a query nor another run.
        let private = plugin.keeps_memory(task.cluster_version).then(Arc::default);
        let blueprint = Blueprint {
            plugin,
            pool: private.as_ref().unwrap_or(pool),
            ..self.installed.blueprint(view.cluster_version())
        };
        let mut instance = match blueprint.for_query(&view.engine, checkpoint, true)? {
            Ok(instance) => instance,
            Err(rejection) => {
                return Ok(Ran {
                    outcome: Err(rejection),
                    writes: Writes::new(),
                    events: Vec::new(),
                    reads: ReadSet::default(),
                    cursors: Vec::new(),
                    has_replaced_database: false,
                    error: None,
                });
            }
        };
        if !plugin.schema().calls.is_empty() {
            task.nesting = Some(Box::new(self.nesting(task.cluster_version)));
        }
        task.layers.callers.push(std::mem::take(overlay));
        let mut finished = instance.call(task, command, arguments, &KeyPatterns::default());
        *overlay = finished.layers.callers.pop().expect("it was put there");
        if instance.is_reusable() {
            blueprint.pool.put(instance, checkpoint);
        }
        self.fuel_left = self.fuel_left.saturating_sub(finished.fuel);
        let (outcome, mut messages) = (finished.outcome?, finished.messages.into_iter());
        Ok(Ran {
            has_replaced_database: outcome.is_ok() && finished.databases.is_changed,
            outcome,
            writes: finished.writes,
            events: finished.events,
            cursors: finished.cursors,
            reads: (finished.layers.reads).map_or_else(ReadSet::default, |it| it.into_inner()),
            error: (messages.find(|it| matches!(it.level, Level::Error))).map(|it| it.text),
        })
    }

    fn nesting(&self, cluster_version: u32) -> Nesting {
        let view = self.view;
        let keeping =
            (view.catalogue.installed()).filter(|it| it.plugin.keeps_memory(cluster_version));
        let directory = Unobserved {
            callees: view.callees(),
            usage: UsageMetrics::default().command(""),
            patterns: KeyPatterns::default(),
            pools: (keeping.map(|it| (Arc::clone(&it.name), Arc::default()))).collect(),
        };
        let instances = QueryInstances::new(Arc::clone(&view.engine), view.pool_checkpoint());
        Nesting::new(
            Arc::new(directory),
            Instances::Query(instances),
            QUERY_FUEL_TIMES,
        )
    }
}
