//! Checks the invariants of a plugin in one view, piece by piece.

pub(crate) mod monitor;

use std::sync::Arc;

use hostd_kernel::data::keyspace::prefetch::KeyPatterns;
use hostd_kernel::data::settings::staged;
use hostd_kernel::plugins::catalogue::{Installed, Record};
use hostd_kernel::plugins::migrations::{Migration, patch};
use hostd_kernel::sandbox::output::Level;
use hostd_kernel::sandbox::{
    Blueprint, CommandTime, Instance, InstancePool, Message, Plugin, QueryInstances,
};
use hostd_protocol::cause::RejectionCause;
use hostd_protocol::invariants::{Checked, Failure, Verdict};
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, RejectionCode, TimeNs};
use hostd_schema::{Invariant, Layout, table_prefix};
use hostd_store::{Layers, prefix_end};
use serde_bytes::ByteBuf;

use crate::Fault;
use crate::outbox::pending::Pending;
use crate::view::{Dependencies, View};

/// A step ends after so many rows, bytes of rows, or units of fuel.
const STEP_ROWS: usize = 1_000;
const STEP_BYTES: usize = 1 << 20;
const STEP_FUEL: u64 = 50_000_000;

/// After so many unknown rows, the rest of a table is left out: each of them takes all the fuel of a query.
const UNKNOWN_MAX: u64 = 5;

/// Characters of a key or of a message that are kept.
const TEXT_CHARS_MAX: usize = 400;

/// A check of a plugin's invariants that is under way. It keeps its view.
pub struct Audit {
    view: Arc<View>,
    installed: Arc<Installed>,
    invariants: Vec<Invariant>,
    /// One for each of them.
    checked: Vec<Checked>,
    /// The commands of those that end after one step, unless that reads other rows.
    sampled: Vec<String>,
    /// Where the next step begins: an invariant, a database, and a primary key.
    next: (usize, usize, Vec<u8>),
    time: TimeNs,
    pending: Arc<Pending>,
    pool: Arc<InstancePool>,
    /// What runs read from, and `None` while one has it.
    layers: Option<Box<Layers>>,
    patterns: KeyPatterns,
    has_read_clock: bool,
    deadline: Option<TimeNs>,
}

/// Reads whether invariants hold. Its checks keep the view.
pub struct AuditsReader<'a> {
    pub(crate) view: &'a Arc<View>,
}

impl AuditsReader<'_> {
    /// Begins to check the invariants of a plugin.
    pub fn audit(&self, plugin: &str) -> Result<Audit, Rejection> {
        Ok(Audit::new(
            self.view,
            Arc::clone(self.view.plugins().audited(plugin)?),
        ))
    }

    /// Begins to check the invariants of another version, which must read the plugin's state as it is.
    pub fn audit_with(&self, plugin: &str, version: Arc<Plugin>) -> Result<Audit, Rejection> {
        let record = self
            .view
            .plugins()
            .record_read_by(plugin, &version, "invariant")?;
        Ok(self.audit_as(record.clone(), version))
    }

    /// Begins to check the invariants of a plugin's next version, on the rows that its migration has written.
    pub fn audit_migration(&self, plugin: &str) -> Result<Audit, Rejection> {
        let installed = self.view.plugins().audited(plugin)?;
        let moving = self.view.migrations.get(&installed.id).ok_or_else(|| {
            let message = format!("'{plugin}' has no migration");
            Rejection::new(RejectionCode::NotFound, message)
        })?;
        let mut record = installed.record.clone();
        record.set_databases(moving.row.databases_after(&installed.databases, 0));
        let mut audit = self.audit_as(record, Arc::clone(&moving.plugin));
        // If the patch cannot be made, the migration fails for that when it takes over.
        if let (Some(layers), Ok(Ok(patch))) = (
            &mut audit.layers,
            patch::writes(&self.view.layers, installed, moving),
        ) {
            layers.callers.extend((!patch.is_empty()).then_some(patch));
        }
        // A row that cannot be read stops the node when the migration ends.
        if let (Some(layers), Ok(settings)) =
            (&mut audit.layers, staged::writes(&self.view.layers, plugin))
        {
            layers
                .callers
                .extend((!settings.is_empty()).then_some(settings));
        }
        Ok(audit.sampling_unconverted(&installed.plugin, &moving.row))
    }

    fn audit_as(&self, record: Record, version: Arc<Plugin>) -> Audit {
        let name = version.description().name.clone();
        let mut catalogue = (*self.view.catalogue).clone();
        catalogue.put(record, version, &self.view.limits);
        let installed = catalogue.get(&name).expect("it was just put there");
        Audit::new(self.view, Arc::clone(installed))
    }
}

impl Audit {
    fn new(view: &Arc<View>, installed: Arc<Installed>) -> Self {
        let invariants = installed.plugin.invariants().to_vec();
        let unchecked = |invariant: &Invariant| Checked {
            name: invariant.name.clone(),
            table: invariant.table.clone(),
            ..Checked::default()
        };
        // What an invariant leaves in the plugin's memory must not reach a query.
        let pool = if installed.plugin.keeps_memory(u32::MAX) {
            Arc::default()
        } else {
            Arc::clone(&installed.instance_pool)
        };
        Self {
            view: Arc::clone(view),
            checked: invariants.iter().map(unchecked).collect(),
            invariants,
            sampled: Vec::new(),
            next: Default::default(),
            time: view.time,
            pending: Arc::new(Pending::new(&installed.name, installed.id)),
            pool,
            layers: Some(Box::new(view.layers.snapshot())),
            patterns: KeyPatterns::default(),
            has_read_clock: false,
            deadline: None,
            installed,
        }
    }

    /// Checks only this invariant. `_` and `-` are the same in its name.
    pub fn only(mut self, name: &str) -> Result<Self, Rejection> {
        let is_it = |own: &str| own.replace('_', "-") == name.replace('_', "-");
        if !self.invariants.iter().any(|it| is_it(&it.name)) {
            let names: Vec<_> = self.invariants.iter().map(|it| &*it.name).collect();
            let known = if names.is_empty() {
                "none".into()
            } else {
                names.join(", ")
            };
            let cause = RejectionCause::NoInvariant {
                plugin: &self.installed.name,
                invariant: &shortened(name, 64),
                known: &known,
            };
            return Err(cause.into());
        }
        self.invariants.retain(|it| is_it(&it.name));
        self.checked.retain(|it| is_it(&it.name));
        Ok(self)
    }

    /// Checks only the first rows of the tables that a partial migration does not convert. That is enough for an invariant
    /// that the old version has too, and that reads nothing but its own row.
    pub(crate) fn sampling_unconverted(mut self, old: &Plugin, migration: &Migration) -> Self {
        let sampled = self.invariants.iter().filter(|new| {
            migration.partial.is_some()
                && new
                    .table
                    .as_ref()
                    .is_some_and(|it| !migration.passes(&table_prefix(it)))
                && old
                    .invariants()
                    .iter()
                    .any(|old| old.name == new.name && old.table == new.table)
        });
        self.sampled = sampled.map(Invariant::command).collect();
        self
    }

    /// Lets the invariants see a later time than that of the view's last command.
    #[must_use]
    pub fn at(mut self, time: TimeNs) -> Self {
        self.time = self.time.max(time);
        self
    }

    /// Takes what the verdicts depend on. The rows that an invariant is given one by one are not part of that.
    fn dependencies(&mut self) -> Dependencies {
        let reads = self.layers.as_mut().and_then(|it| it.reads.take());
        Dependencies {
            reads: reads.map(|it| it.into_inner().finish()).unwrap_or_default(),
            asked_caller: false,
            has_secrets: false,
            has_read_clock: self.has_read_clock,
            deadline: self.deadline,
        }
    }

    /// What it has found so far. An invariant holds only once the last step is done.
    pub fn checked(&self) -> &[Checked] {
        &self.checked
    }

    /// Does all remaining steps.
    pub fn finish(mut self) -> Result<Vec<Checked>, Fault> {
        while self.step()? {}
        Ok(self.checked)
    }

    /// Runs one invariant, or checks some rows. Returns whether more is to be done.
    pub fn step(&mut self) -> Result<bool, Fault> {
        let Some(invariant) = self.invariants.get(self.next.0) else {
            return Ok(false);
        };
        let (command, installed) = (invariant.command(), Arc::clone(&self.installed));
        let layouts = installed.plugin.layouts();
        let mut instance = None;
        let rest = match invariant.table.as_ref().map(|it| layouts.named(it)) {
            Some(Some(layout)) => self.check_rows(&mut instance, &command, layout)?,
            Some(None) => {
                let message = "its table is not in the plugin's schema";
                self.fail(
                    &Rejection::new(RejectionCode::UnknownCommand, message),
                    &[],
                    None,
                );
                None
            }
            None => {
                self.run(&mut instance, &command, &[], || None)?;
                None
            }
        };
        if let Some(instance) = instance {
            self.pool.put(instance, self.view.pool_checkpoint());
        }
        let (invariant, database, _) = self.next;
        self.next = match rest.filter(|_| !self.sampled.contains(&command)) {
            Some(key) => (invariant, database, key),
            None if database + 1 < installed.database_count() as usize => {
                (invariant, database + 1, Vec::new())
            }
            None => (invariant + 1, 0, Vec::new()),
        };
        Ok(self.next.0 < self.invariants.len())
    }

    /// Checks the next rows of a table. Returns the primary key of the first that is left.
    #[hostd_planted::site("audit-skips-row")]
    fn check_rows(
        &mut self,
        instance: &mut Option<Box<Instance>>,
        command: &str,
        layout: &Layout,
    ) -> Result<Option<Vec<u8>>, Fault> {
        let (invariant, database, from) = self.next.clone();
        let space = self.installed.databases[database].table_space(layout);
        let prefix = [&space[..], layout.prefix()].concat();
        let (start, end) = ([&prefix[..], &from].concat(), prefix_end(&prefix));
        let (mut rows, mut bytes, mut rest) = (Vec::new(), 0, None);
        let is_long = !from.is_empty();
        (self.view.layers).visit([&start, &end], false, is_long, |key, _, row| {
            let key = key[prefix.len()..].to_vec();
            if rows.len() == STEP_ROWS || bytes >= STEP_BYTES {
                rest = Some(key);
                return false;
            }
            bytes += row.len();
            rows.push((key, ByteBuf::from(row)));
            true
        })?;
        // The patch of a migration lies on top of the stored rows.
        for (key, row) in self.layers.iter().flat_map(|it| &it.callers).flatten() {
            let is_in_step =
                |key: &&[u8]| **key >= *from && rest.as_deref().is_none_or(|rest| *key < rest);
            if let Some(key) = key.strip_prefix(&prefix[..]).filter(is_in_step) {
                let at = rows.partition_point(|it| *it.0 < *key);
                let end = at + usize::from(rows.get(at).is_some_and(|it| it.0 == key));
                rows.splice(
                    at..end,
                    row.iter().map(|it| (key.to_vec(), ByteBuf::from(&it[..]))),
                );
            }
        }
        let is_secret = has_secret_key(&self.installed, layout);
        let mut fuel = 0;
        for (key, row) in rows {
            if self.checked[invariant].unknown >= UNKNOWN_MAX {
                return Ok(None);
            }
            if fuel >= STEP_FUEL {
                return Ok(Some(key));
            }
            let key = || (!is_secret).then(|| layout.key_text(&key));
            fuel += self.run(instance, command, &[row], key)?;
        }
        Ok(rest)
    }

    /// Runs the current invariant once, and returns its fuel.
    fn run(
        &mut self,
        kept: &mut Option<Box<Instance>>,
        command: &str,
        arguments: &[ByteBuf],
        key: impl FnOnce() -> Option<String>,
    ) -> Result<u64, Fault> {
        let (view, installed) = (&self.view, &self.installed);
        self.checked[self.next.0].runs += 1;
        let blueprint = Blueprint {
            pool: &self.pool,
            ..installed.blueprint(view.cluster_version())
        };
        let taken = match kept.take() {
            Some(instance) => Ok(instance),
            None => blueprint.for_query(&view.engine, view.pool_checkpoint(), true)?,
        };
        let mut instance = match taken {
            Ok(instance) => instance,
            Err(rejection) => {
                let message = format!("the plugin does not start: {}", rejection.message);
                self.fail(&Rejection::new(RejectionCode::Busy, message), &[], key());
                return Ok(0);
            }
        };
        let time = CommandTime::new(self.time, self.time, view.dates);
        let mut layers = self.layers.take().expect("each run gives them back");
        let is_sampled = self.sampled.iter().any(|it| it == command);
        if is_sampled {
            layers.reads = Some(Box::default());
        }
        let callees = (!installed.plugin.schema().calls.is_empty())
            .then(|| QueryInstances::new(Arc::clone(&view.engine), view.pool_checkpoint()));
        let mut task = view.read_task(installed, self.next.1 as u32, time, 0, layers, callees);
        task.attachment = Some(Arc::clone(&self.pending) as _);
        let finished = instance.call(task, command, arguments, &self.patterns);
        *kept = Some(instance).filter(|it| it.is_reusable());
        self.layers = Some(finished.layers);
        // A query that finds nothing for this row may find converted rows for a later one.
        if is_sampled && !self.dependencies().reads.is_empty() {
            self.sampled.retain(|it| it != command);
        }
        self.has_read_clock |= finished.time_use.has_read_clock;
        self.deadline = (self.deadline.into_iter().chain(finished.time_use.deadline)).min();
        if let Err(rejection) = finished.outcome? {
            self.fail(&rejection, &finished.messages, key());
        }
        Ok(finished.fuel)
    }

    fn fail(&mut self, rejection: &Rejection, messages: &[Message], key: Option<String>) {
        use RejectionCode as Code;
        let error = messages.iter().find(|it| matches!(it.level, Level::Error));
        let (verdict, message) = match (&rejection.code, error) {
            (Code::FuelExhausted, _) => (Verdict::Unknown, Failure::OUT_OF_FUEL),
            (
                Code::MemoryExceeded
                | Code::UnknownCommand
                | Code::PermissionDenied
                | Code::TooLarge
                | Code::NoSpace
                | Code::ReadOnly
                | Code::Busy,
                _,
            ) => (Verdict::Unknown, &*rejection.message),
            // The message of a failed assertion is only in the plugin's output.
            (Code::Trapped, Some(error)) => (Verdict::Broken, &*error.text),
            _ => (Verdict::Broken, &*rejection.message),
        };
        let database = match self.next.1 {
            0 => String::new(),
            number => format!(" (in database {number})"),
        };
        self.checked[self.next.0].add(Failure {
            verdict,
            key: key.map(|key| shortened(&key, TEXT_CHARS_MAX).to_string()),
            message: format!("{}{database}", shortened(message, TEXT_CHARS_MAX)),
        });
    }
}

pub(crate) fn has_secret_key(installed: &Installed, layout: &Layout) -> bool {
    // In a state of the past, only the schema has the secrets of today, and not the layout.
    let (schema, table) = (installed.plugin.schema(), layout.table());
    let fields = schema.row_fields(schema.table(&table.name).unwrap_or(table));
    (fields.iter()).any(|it| it.secret && table.key.contains(&it.name))
}
