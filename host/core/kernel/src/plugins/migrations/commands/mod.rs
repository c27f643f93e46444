//! Migrates a plugin's state for a version that cannot read it. Each step is bounded and part of a log entry, and
//! writes to a new key space. The old version runs on the old one until the migration is complete. A *partial* migration
//! does that only for the tables and jobs that it converts.
//!
//! What ends a migration is a text for its record, the same on every replica.

mod account;
mod compat;
pub mod convert;
mod fill;
mod gate;
mod references;
mod steps;

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_protocol::cause::MigrationFailure;
use hostd_protocol::cluster_version::{VERSION_LISTED_DUPLICATES, VERSION_TABLE_SPACES};
use hostd_protocol::{Access, FailedMigration, Outcome, Rejection, RejectionCode, Reply, hex};
use hostd_store::{Layers, Span, Writes, prefix_end, space_prefix};

use super::{Gate, Migration, Migrations, Moving, Others, Phase, Plan, Stepping, patch, row_key};
use crate::Fault;
use crate::apply::{NewVersion, Ran, Run, Runner};
use crate::data::kept::KeptRows;
use crate::data::keyspace::placement::{StoredRange, stored_range};
use crate::data::tables::indexes;
use crate::observer::{Cause, Label};
use crate::plugins::catalogue::commands::{Plugins, refuse};
use crate::plugins::catalogue::{Catalogue, Installed};
use crate::plugins::migrations::halt::{Halt, Restart};
use crate::plugins::writers::Takeover;
use crate::sandbox::{Finished, Instance, Task};
use crate::state::backoffs::Backoffs;
use crate::state::context::{Context, Parts};
use convert::{Converter, Pair};

/// Rows and bytes of one step. Steps are small, so that other commands are not delayed. Fixed by the cluster version.
const STEP_ROWS: usize = 1_000;
const STEP_BYTES: usize = 1 << 20;

/// How often writes can make a migration begin again before it fails. Fixed by the cluster version.
const RESTARTS_MAX: u8 = 3;

/// Changes the migrations. It runs the new version's code. It changes the catalogue, the backoffs and the kept rows only
/// when a migration ends.
pub struct Migrator<'a> {
    cx: Context<'a>,
    migrations: &'a mut Arc<Migrations>,
    runner: Runner<'a>,
    catalogue: &'a mut Arc<Catalogue>,
    backoffs: &'a mut Backoffs,
    kept: &'a mut Arc<KeptRows>,
}

impl<'a> Migrator<'a> {
    pub(crate) fn new(cx: Context<'a>, runner: Runner<'a>, parts: Parts<'a>) -> Self {
        Self {
            cx,
            runner,
            migrations: parts.migrations,
            catalogue: parts.catalogue,
            backoffs: parts.backoffs,
            kept: parts.kept,
        }
    }

    fn plugins(&mut self) -> Plugins<'_> {
        let (cx, runner) = (self.cx.reborrow(), &mut self.runner);
        Plugins::new(
            cx,
            self.catalogue,
            self.backoffs,
            runner.instances,
            self.migrations,
            runner.engine,
        )
    }

    /// Prepares a plugin's migration for a dry run, which needs the old rows beside the new ones, and sample rows.
    pub fn prepare_dry_run(&mut self, id: u32) -> Result<(), Fault> {
        if self.migrations.get(&id).is_some_and(|it| it.row.patches()) {
            self.halt(id, Halt::Restart(Restart::Copy))?;
        }
        let moving = Arc::make_mut(self.migrations).0.get_mut(&id);
        if let Some(accounting) = moving.and_then(|it| it.row.accounting.as_mut()) {
            accounting.takes_samples = true;
        }
        Ok(())
    }

    /// Begins to migrate a plugin's state to the schema version of `plugin`.
    pub(crate) fn begin_migration(&mut self, plan: Plan) -> Result<(), Fault> {
        let Plan {
            record,
            plugin,
            phase,
            ..
        } = plan;
        let spaces = record.databases().into_iter().map(|present| match phase {
            Phase::Indexes => present.space,
            _ => self.cx.next_number(),
        });
        let mut spaces: Vec<u32> = spaces.collect();
        let space = spaces.remove(0);
        let others = Others {
            spaces,
            database: 0,
        };
        let (chain, stepping) = plan.steps.unzip();
        let row = Migration {
            to: plugin.digest(),
            space,
            phase,
            passed: None,
            cursor: Vec::new(),
            keys: 0,
            since: self.cx.moment.now,
            principal: plan.principal,
            others,
            accounting: plan.accounting,
            gate: plan.checks_invariants.then_some(Gate::Ahead),
            partial: None,
            references: None,
            stepping,
        };
        let mut moving = Moving { row, plugin, chain };
        if self.cx.cluster_version >= VERSION_TABLE_SPACES
            && let Some(installed) = self.catalogue.by_id(record.id)
        {
            moving.choose_tables(installed);
            let fills = !moving.new_indexes(installed).prefixes().is_empty();
            if let Some(partial) = &mut moving.row.partial {
                partial.is_filling = fills;
            }
        }
        self.begin_report(record.id, &moving)?;
        self.put_migration(record.id, moving);
        Ok(())
    }

    /// Ends a migration or an index build, and replies with the version that does not take over.
    #[hostd_planted::site("ignore-cancel")]
    pub(crate) fn cancel(&mut self, principal: &str, name: &str) -> Result<Outcome, Fault> {
        let Some(installed) = self.catalogue.get(name).cloned() else {
            return refuse(
                RejectionCode::NotFound,
                format!("no plugin named '{name}' runs"),
            );
        };
        let version = match (self.migrations.get(&installed.id), &installed.record.failed) {
            (Some(moving), _) => moving.plugin.description().version.clone(),
            // A retry gets the same reply.
            (None, Some(failed))
                if matches!(
                    MigrationFailure::of(&failed.reason),
                    Some(MigrationFailure::Cancelled(_))
                ) =>
            {
                failed.version.clone()
            }
            (None, _) => {
                let running = &installed.plugin.description().version;
                let message = format!(
                    "'{name}' has no migration or index build to cancel; version {running} runs"
                );
                return refuse(RejectionCode::NotFound, message);
            }
        };
        let reason = MigrationFailure::Cancelled(principal).to_string();
        self.fail_migration(installed.id, reason)?;
        Ok(Ok(Reply::Text(version)))
    }

    /// Begins a plugin's migration again, if it has one, because its databases were replaced.
    pub(crate) fn restart_migration(&mut self, installed: &Installed) -> Result<(), Fault> {
        self.restart(installed, |_| {})
    }

    fn restart(
        &mut self,
        installed: &Installed,
        change: impl FnOnce(&mut Stepping),
    ) -> Result<(), Fault> {
        if let Some(moving) = self.take_migration(installed.id)? {
            self.discard_migrated(installed, &moving)?;
            let Moving {
                mut row,
                plugin,
                chain,
            } = moving;
            row.stepping.as_mut().map(change);
            let phase = match row.phase {
                Phase::Steps => Phase::Copy,
                first => first,
            };
            self.begin_migration(Plan {
                record: installed.record.clone(),
                plugin,
                phase,
                accounting: row.accounting,
                checks_invariants: row.gate.is_some(),
                steps: chain.zip(row.stepping),
                principal: row.principal,
            })?;
        }
        Ok(())
    }

    /// Removes, in the background, what a migration has written.
    fn discard_migrated(&mut self, installed: &Installed, moving: &Moving) -> Result<(), Fault> {
        if moving.row.phase != Phase::Indexes {
            self.cx.drop_spaces(moving.row.spaces());
        }
        self.abandon_filling(installed, moving)
    }

    fn put_migration(&mut self, id: u32, moving: Moving) {
        self.cx.layers.set(
            row_key(id),
            Some(moving.row.to_row().into()),
            self.cx.moment.revision,
        );
        Arc::make_mut(self.migrations).0.insert(id, moving);
    }

    fn take_migration(&mut self, id: u32) -> Result<Option<Moving>, Fault> {
        let Some(moving) = Arc::make_mut(self.migrations).0.remove(&id) else {
            return Ok(None);
        };
        self.runner.instances.remove(&moving.row.space);
        self.cx
            .layers
            .merge(Writes::from([(row_key(id), None)]), self.cx.moment.revision)?;
        Ok(Some(moving))
    }

    /// A migration that is going on, and the version that runs.
    fn migration_of(&self, id: u32) -> Result<(Moving, Arc<Installed>), Fault> {
        let moving = self.migrations.get(&id).cloned();
        let both = moving.zip(self.catalogue.by_id(id).cloned());
        both.ok_or_else(|| Fault::Corrupt("a migration of no plugin".into()))
    }

    /// Does the next step of a plugin's migration.
    pub(crate) fn migrate_some(&mut self, id: u32) -> Result<(), Fault> {
        let (moving, installed) = self.migration_of(id)?;
        let stepped = match moving.row.phase {
            _ if moving.row.references.is_some() => self.reach_gate(&installed, moving),
            Phase::Steps => self.step(&installed, moving),
            _ if moving.row.is_filling() => self.fill_some(&installed, &moving),
            _ => self.pass_keys(&installed, moving),
        };
        self.fail_if_halted(id, stepped)?;
        let obstacles = self.obstacles(id)?;
        match obstacles.list_duplicates().filter(|_| obstacles.is_full()) {
            Some(reason) => self.fail_migration(id, reason),
            None => Ok(()),
        }
    }

    fn fail_if_halted(&mut self, id: u32, stepped: Result<(), Halt>) -> Result<(), Fault> {
        stepped.or_else(|halt| self.halt(id, halt))
    }

    /// Ends a plugin's migration, or begins it again.
    pub(crate) fn halt(&mut self, id: u32, halt: Halt) -> Result<(), Fault> {
        // The command that has halted it may also have ended it.
        let Ok((moving, installed)) = self.migration_of(id) else {
            return halt.into_reason().map(drop);
        };
        let restarts = moving.row.stepping.map_or(0, |it| it.restarts);
        match halt {
            Halt::Restart(Restart::Copy) => self.restart(&installed, |it| it.patches = false),
            Halt::Restart(Restart::Dependents) if restarts < RESTARTS_MAX => {
                self.restart(&installed, |it| it.restarts += 1)
            }
            _ => {
                // After a duplicate, other failures may only be its consequences.
                let (reason, duplicates) =
                    (halt.into_reason()?, self.obstacles(id)?.list_duplicates());
                self.fail_migration(id, duplicates.unwrap_or(reason))
            }
        }
    }

    /// Translates, or copies, the next keys of the old key space.
    fn pass_keys(&mut self, installed: &Installed, mut moving: Moving) -> Result<(), Halt> {
        let database = moving.row.others.database;
        let rows = rows_in(self.cx.layers, &left_to_pass(installed, &moving.row))?;
        let step = &rows[..indexes::rows_of_step(moving.plugin.layouts(), &rows)];
        let (passed, writes) = Converter::new(self, installed, &moving)?.pass(step)?;
        let end = passed == rows.len() && is_last_step(&rows);
        if let Some((key, _)) = passed.checked_sub(1).and_then(|last| rows.get(last)) {
            moving.row.passed = Some(key.to_vec());
            moving.row.keys += passed as u64;
        }
        self.write_new(installed, &moving, writes)?;
        if self.outgrows_patch(&moving) {
            return Err(Halt::Restart(Restart::Copy));
        }
        if !end {
            self.put_migration(installed.id, moving);
        } else if moving.row.space_of(database + 1).is_some() {
            (moving.row.others.database, moving.row.passed) = (database + 1, None);
            self.put_migration(installed.id, moving);
        } else if moving.row.phase != Phase::Copy {
            self.add_seeds(installed, &moving)?;
            return self.reach_gate(installed, moving);
        } else {
            (moving.row.phase, moving.row.others.database) = (Phase::Steps, 0);
            self.put_migration(installed.id, moving);
        }
        Ok(())
    }

    /// Runs the new version's code on the new key space.
    fn migrating(
        &mut self,
        installed: &Installed,
        moving: &Moving,
        access: Access,
        call: impl FnOnce(&mut Instance, Box<Task>) -> Finished,
    ) -> Result<Result<Ran, Rejection>, Fault> {
        let counters = installed.usage_metrics.handler("migration", b"*");
        let database = moving.row.others.database as u32;
        let run = Run {
            access,
            ..Run::of_host(installed, database, Cause::Migration, counters)
        };
        let new_version = NewVersion {
            plugin: moving.code(installed),
            databases: moving.row.databases(&installed.databases).into(),
        };
        let mut ran = (self.runner).run(&mut self.cx, &run, Some(new_version), call)?;
        if ran.has_started {
            ran.report(&self.cx, self.catalogue, &run);
        }
        counters.end_sample(ran.sample.take());
        counters.add_call(ran.outcome.is_err());
        Ok(match ran.outcome {
            Err(rejection) if !ran.has_started => Err(rejection),
            _ => Ok(ran),
        })
    }

    /// Writes the new version's rows to the new key space, within the plugin's quota.
    fn write_new(
        &mut self,
        installed: &Installed,
        moving: &Moving,
        writes: Writes,
    ) -> Result<(), Halt> {
        let counted = self.cx.count(&writes)?;
        let databases = moving.row.databases(&installed.databases);
        if let Some(reason) = self
            .cx
            .over_quota(&counted, [&databases; 2], None, &installed.limits)
        {
            return Err(format!("no_space: {reason}").into());
        }
        self.cx.merge(writes, counted);
        Ok(())
    }

    /// The state is migrated: the new version takes over, unless its invariants have a `failure`. The error says why it
    /// cannot.
    fn finish_migration(
        &mut self,
        installed: &Installed,
        failure: Option<String>,
    ) -> Result<(), Halt> {
        let Some(moving) = self.migrations.get(&installed.id).cloned() else {
            return Ok(());
        };
        // Only the last step of the last phase leads here, and a plugin gets no databases while it is migrated.
        let row = &moving.row;
        assert!(
            row.phase != Phase::Copy
                && row.gate != Some(Gate::Ahead)
                && row.partial.as_ref().is_none_or(|it| !it.is_filling)
                && row.spaces().count() == installed.databases.len(),
            "the migration of '{}' takes over before it is complete",
            installed.name
        );
        let is_copied = row.phase != Phase::Indexes;
        // The old version may have written to a table that was empty when the migration began.
        let takeover = Takeover {
            next: &moving.plugin,
            migrates: moving.transition(installed).from.is_some() && moving.chain.is_none(),
            chain: moving.chain.as_deref(),
            options: moving.row.accounting.as_ref().map(|it| it.options),
        };
        if let Some(reason) = self.plugins().misreads(takeover)? {
            return Err(reason.into());
        }
        if self.outgrows_patch(&moving) {
            return Err(Halt::Restart(Restart::Copy));
        }
        self.settle(installed, &moving)?;
        let mut patch = match patch::writes(self.cx.layers, installed, &moving)? {
            // A patch names only its first duplicate, and a copy lists them.
            Err(_) if self.cx.cluster_version >= VERSION_LISTED_DUPLICATES => {
                return Err(Halt::Restart(Restart::Copy));
            }
            patch => patch?,
        };
        // Only now, so that the report is complete, and a loss is named before what it breaks.
        if let Some(reason) = failure {
            return Err(reason.into());
        }
        self.take_migration(installed.id)?;
        let mut record = installed.record.clone();
        if let Some(partial) = &moving.row.partial {
            (self.kept).migrate(&mut self.cx, self.catalogue, installed, &moving)?;
            for (space, prefixes) in partial.left_behind(installed) {
                self.cx.drop_table_rows(space, &prefixes)?;
            }
        } else if is_copied {
            self.cx.drop_spaces(record.spaces());
        }
        record.set_databases(
            moving
                .row
                .databases_after(&installed.databases, self.cx.moment.revision.index),
        );
        self.plugins()
            .switch_schema(&record, &moving.plugin, Some((installed, &moving)))?;
        if moving.row.stepping.is_some() {
            self.note_patch(&mut record, installed, &moving.plugin, &mut patch);
            self.cx.write(patch)?;
            let unused = moving
                .row
                .spaces()
                .filter(|it| record.spaces().all(|own| own != *it));
            self.cx.drop_spaces(unused);
        }
        Ok(self
            .plugins()
            .run_version(record, moving.plugin, moving.row.principal)?)
    }

    /// Removes what the migration has written. The old version stays.
    pub fn fail_migration(&mut self, id: u32, reason: String) -> Result<(), Fault> {
        let Some(moving) = self.take_migration(id)? else {
            return Ok(());
        };
        let Some(installed) = self.catalogue.by_id(id).cloned() else {
            return Ok(());
        };
        let version = moving.plugin.description().version.clone();
        if !self.cx.observer.is_replay {
            tracing::warn!(
                plugin = &*installed.name,
                version,
                reason,
                "a migration failed"
            );
        }
        let code = RejectionCode::Rejected("migration_failed".into());
        let failure = Rejection::new(
            code,
            format!("version {version} does not take over: {reason}"),
        );
        let label = Label {
            plugin: &installed.name,
            cause: Cause::Migration,
            caller: "",
        };
        self.cx
            .log(self.catalogue, label, Vec::new(), Some(&failure));
        self.discard_migrated(&installed, &moving)?;
        let failed = FailedMigration {
            to: hex(&moving.row.to),
            version,
            reason,
            keys: moving.row.keys,
            time: self.cx.moment.now,
        };
        self.plugins()
            .note_failure(&installed, &moving.row.to, failed)
    }
}

/// Where the keys are that a migration has still to convert in its present database.
fn left_to_pass(installed: &Installed, row: &Migration) -> Vec<StoredRange> {
    let database = &installed.databases[row.others.database];
    let next = row
        .passed
        .as_ref()
        .map(|passed| [&passed[..], &[0]].concat());
    let next = next.unwrap_or_default();
    let Some(partial) = &row.partial else {
        return database.ranges(installed.plugin.layouts(), &next, None);
    };
    let in_place = row.stepping.iter().flat_map(|it| &it.in_place);
    let prefixes: BTreeSet<_> = partial.prefixes.iter().chain(in_place).collect();
    let ranges = prefixes.into_iter().map(|prefix| {
        stored_range(
            database.space_of(prefix),
            prefix.max(&next),
            Some(&prefix_end(prefix)),
        )
    });
    ranges.filter(|(start, end)| start < end).collect()
}

/// Pairs of a key space whose keys begin with `within` and come after `passed`, as many as one step processes.
fn rows_after(
    layers: &Layers,
    space: u32,
    within: &[u8],
    passed: Option<&[u8]>,
) -> Result<Vec<Pair>, Fault> {
    let prefix = space_prefix(space);
    let first = [&prefix, within].concat();
    let end = prefix_end(&first);
    // With a zero byte, it is the first possible key after the one that was passed.
    let start = passed.map_or(first, |passed| [&prefix, passed, &[0]].concat());
    rows_in(layers, &[(start, end)])
}

/// The first pairs of these ranges, as many as one step processes.
fn rows_in(layers: &Layers, ranges: &[StoredRange]) -> Result<Vec<Pair>, Fault> {
    let mut rows = Vec::new();
    let mut size = 0;
    for (start, end) in ranges {
        for item in layers.rows(Span::new(start, end))? {
            let (key, row) = item?;
            size += key.len() + row.value.len();
            rows.push((key[space_prefix(0).len()..].into(), row.value));
            if rows.len() == STEP_ROWS || size >= STEP_BYTES {
                return Ok(rows);
            }
        }
    }
    Ok(rows)
}

/// Whether [`rows_after`] has ended for lack of rows.
fn is_last_step(rows: &[Pair]) -> bool {
    let sizes = rows.iter().map(|(key, value)| key.len() + 5 + value.len());
    rows.len() < STEP_ROWS && sizes.sum::<usize>() < STEP_BYTES
}
