//! Migrates a plugin's state for a version that cannot read it. Each step is bounded and part of a log entry, and
//! writes to a new key space. The old version runs on the old one until the migration is complete. A *partial* migration
//! does that only for the tables and jobs that it converts.
//!
//! What ends a migration is a text for its record, the same on every replica.

use std::sync::Arc;

use hostd_protocol::cluster_version::{VERSION_TABLE_SPACES, VERSION_TURNS};
use hostd_protocol::{Access, FailedMigration, Outcome, Rejection, RejectionCode, Reply, hex};
use hostd_store::{Layers, Span, Writes, prefix_end, space_prefix};

use super::convert::{Converter, Halt, Pair};
use crate::Fault;
use crate::data::keyspace::placement::{StoredRange, stored_range};
use crate::data::keyspace::usage;
use crate::data::tables::indexes;
use crate::machine::Machine;
use crate::machine::call::{Code, Origin};
use crate::machine::commit::Ran;
use crate::machine::logs::Cause;
use crate::machine::turns::Work;
use crate::plugins::catalogue::{Installed, Record};
use crate::plugins::migrations::{
    Accounting, Gate, Migration, Moving, Others, Partial, Phase, row_key,
};
use crate::sandbox::{Finished, Instance, Plugin, Task};
use crate::state::backoffs::TURN_FUEL;
use crate::state::system::Dropping;
use crate::time::Moment;

/// Rows and bytes of one step. Steps are small, so that other commands are not delayed. Fixed by the cluster version.
const STEP_ROWS: usize = 1_000;
const STEP_BYTES: usize = 1 << 20;

/// What a step takes of its turn beside the plugin's fuel: hostd copies rows and fills indexes without any. Fixed by the
/// cluster version.
const STEP_FUEL: u64 = TURN_FUEL / 10;

/// Rows that one step deletes of a removed state. Fixed by the cluster version.
const DROP_ROWS: usize = 2_000;

impl Machine {
    /// Begins to migrate a plugin's state to the schema version of `plugin`.
    pub(crate) fn begin_migration(
        &mut self,
        moment: &Moment<'_>,
        record: &Record,
        (plugin, phase): (Arc<Plugin>, Phase),
        accounting: Option<Accounting>,
        checks_invariants: bool,
        principal: String,
    ) -> Result<(), Fault> {
        let spaces = record.databases().into_iter().map(|present| match phase {
            Phase::Indexes => present.space,
            _ => self.state.next_number(),
        });
        let mut spaces: Vec<u32> = spaces.collect();
        let space = spaces.remove(0);
        let others = Others {
            spaces,
            database: 0,
        };
        let row = Migration {
            to: plugin.digest(),
            space,
            phase,
            passed: None,
            cursor: Vec::new(),
            keys: 0,
            since: moment.now,
            principal,
            others,
            accounting,
            gate: checks_invariants.then_some(Gate::Ahead),
            partial: None,
            references: None,
        };
        let mut moving = Moving { row, plugin };
        if self.cluster_version() >= VERSION_TABLE_SPACES
            && let Some(installed) = self.state.catalogue.by_id(record.id)
        {
            moving.row.partial = Partial::of(installed, &moving);
            let fills = !moving.new_indexes(installed).prefixes().is_empty();
            if let Some(partial) = &mut moving.row.partial {
                partial.is_filling = fills;
            }
        }
        self.begin_report(moment, record.id, &moving)?;
        self.put_migration(moment, record.id, moving);
        Ok(())
    }

    /// Begins a plugin's migration again, if it has one, because its databases were replaced.
    pub(crate) fn restart_migration(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
    ) -> Result<(), Fault> {
        if let Some(moving) = self.take_migration(moment, installed.id)? {
            self.discard_migrated(moment, installed, &moving)?;
            let Moving { row, plugin } = moving;
            let phase = match row.phase {
                Phase::Steps => Phase::Copy,
                first => first,
            };
            self.begin_migration(
                moment,
                &installed.record,
                (plugin, phase),
                row.accounting,
                row.gate.is_some(),
                row.principal,
            )?;
        }
        Ok(())
    }

    /// Removes, in the background, what a migration has written.
    fn discard_migrated(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
    ) -> Result<(), Fault> {
        if moving.row.phase != Phase::Indexes {
            let dropping = &mut self.state.system.running.dropping;
            dropping.extend(moving.row.spaces().map(Dropping::new));
        }
        self.abandon_filling(moment, installed, moving)
    }

    pub(crate) fn put_migration(&mut self, moment: &Moment<'_>, id: u32, moving: Moving) {
        self.state.layers.set(
            row_key(id),
            Some(moving.row.to_row().into()),
            moment.revision,
        );
        Arc::make_mut(&mut self.state.migrations).insert(id, moving);
    }

    fn take_migration(&mut self, moment: &Moment<'_>, id: u32) -> Result<Option<Moving>, Fault> {
        let Some(moving) = Arc::make_mut(&mut self.state.migrations).remove(&id) else {
            return Ok(None);
        };
        self.instances.remove(&moving.row.space);
        self.state
            .layers
            .merge(Writes::from([(row_key(id), None)]), moment.revision)?;
        Ok(Some(moving))
    }

    /// Does a bounded piece of the background work.
    pub(crate) fn work(&mut self, moment: &Moment<'_>) -> Result<Outcome, Fault> {
        let mut ids: Vec<u32> = self.state.migrations.keys().copied().collect();
        ids.retain(|id| !self.state.migrations[id].row.awaits_verdict());
        if self.cluster_version() >= VERSION_TURNS {
            // The first may use the whole turn, so it must not always be the same.
            let first = usize::from(moment.seed[0]).checked_rem(ids.len());
            ids.rotate_left(first.unwrap_or(0));
        }
        for id in ids {
            // What a step writes is in memory until the next checkpoint.
            if self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max / 2
                && self.has_turn(Work::Migrations)
            {
                let fuel_before = self.state.system.running.fuel;
                self.migrate_some(moment, id)?;
                let fuel = self.state.system.running.fuel - fuel_before;
                self.charge_turn(Work::Migrations, fuel + STEP_FUEL);
            }
        }
        if self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max / 2 {
            self.sweep_indexes(moment)?;
            self.drop_some(moment)?;
        }
        self.expire_kept(moment)?;
        self.sweep_timers(moment)?;
        Ok(Ok(Reply::Ok))
    }

    /// A migration that is going on, and the version that runs.
    pub(crate) fn migration_of(&self, id: u32) -> Result<(Moving, Arc<Installed>), Fault> {
        let moving = self.state.migrations.get(&id).cloned();
        let both = moving.zip(self.state.catalogue.by_id(id).cloned());
        both.ok_or_else(|| Fault::Corrupt("a migration of no plugin".into()))
    }

    fn migrate_some(&mut self, moment: &Moment<'_>, id: u32) -> Result<(), Fault> {
        let (moving, installed) = self.migration_of(id)?;
        let stepped = match moving.row.phase {
            _ if moving.row.references.is_some() => self.reach_gate(moment, &installed, moving),
            Phase::Steps => self.step(moment, &installed, moving),
            _ if moving.row.is_filling() => self.fill_some(moment, &installed, &moving),
            _ => self.pass_keys(moment, &installed, moving),
        };
        self.fail_if_halted(moment, id, stepped)
    }

    pub(crate) fn fail_if_halted(
        &mut self,
        moment: &Moment<'_>,
        id: u32,
        stepped: Result<(), Halt>,
    ) -> Result<(), Fault> {
        match stepped {
            Ok(()) => Ok(()),
            Err(Halt::Failed(reason)) => self.fail_migration(moment, id, reason),
            Err(Halt::Fault(fault)) => Err(fault),
        }
    }

    /// Translates, or copies, the next keys of the old key space.
    fn pass_keys(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        mut moving: Moving,
    ) -> Result<(), Halt> {
        let database = moving.row.others.database;
        let rows = rows_in(&self.state.layers, &left_to_pass(installed, &moving.row))?;
        let step = &rows[..indexes::rows_of_step(moving.plugin.layouts(), &rows)];
        let (passed, writes) = Converter::new(self, moment, installed, &moving)?.pass(step)?;
        let end = passed == rows.len() && is_last_step(&rows);
        if let Some((key, _)) = passed.checked_sub(1).and_then(|last| rows.get(last)) {
            moving.row.passed = Some(key.to_vec());
            moving.row.keys += passed as u64;
        }
        self.write_new(moment, installed, &moving, writes)?;
        if !end {
            self.put_migration(moment, installed.id, moving);
        } else if moving.row.space_of(database + 1).is_some() {
            (moving.row.others.database, moving.row.passed) = (database + 1, None);
            self.put_migration(moment, installed.id, moving);
        } else if moving.row.phase != Phase::Copy {
            return self.reach_gate(moment, installed, moving);
        } else {
            (moving.row.phase, moving.row.others.database) = (Phase::Steps, 0);
            self.put_migration(moment, installed.id, moving);
        }
        Ok(())
    }

    /// One step of the new version on the copy.
    fn step(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        mut moving: Moving,
    ) -> Result<(), Halt> {
        let (from, cursor) = (installed.record.state_version, moving.row.cursor.clone());
        let mut next = None;
        let finished = self.migrating(
            moment,
            installed,
            &moving,
            Access::Write,
            |instance, task| instance.migrate(task, from, cursor, &mut next),
        )?;
        let writes = finished.and_then(|ran| ran.outcome.map(|_| ran.writes));
        let mut writes = writes.map_err(|rejection| rejection.to_string())?;
        self.count_step(installed, &moving, &mut writes)?;
        self.write_new(moment, installed, &moving, writes)?;
        if next.is_none() {
            let Some(database) = self.next_with_keys(installed, &moving) else {
                return self.reach_gate(moment, installed, moving);
            };
            moving.row.others.database = database;
        }
        moving.row.cursor = next.unwrap_or_default();
        self.put_migration(moment, installed.id, moving);
        Ok(())
    }

    /// The next database that has anything to migrate.
    fn next_with_keys(&self, installed: &Installed, moving: &Moving) -> Option<usize> {
        let mut later = moving.row.others.database + 1..moving.row.spaces().count();
        later.find(|number| {
            let usage = &self.state.system.running.usage;
            let mut spaces = installed.databases[*number].spaces();
            spaces.any(|space| usage.get(&space).is_some_and(|usage| usage.keys > 0))
        })
    }

    /// Runs the new version's code on the new key space.
    pub(crate) fn migrating(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
        access: Access,
        call: impl FnOnce(&mut Instance, Box<Task>) -> Finished,
    ) -> Result<Result<Ran, Rejection>, Fault> {
        let counters = installed.usage_metrics.handler("migration", b"*");
        let database = moving.row.others.database as u32;
        let code = Code {
            databases: moving.row.databases(&installed.databases).into(),
            origin: Origin::of_host(Cause::Migration, counters, 0, database),
            plugin: &moving.plugin,
            migrating: true,
        };
        let sample = counters.begin_sample(self.engine.stopwatch);
        let ran = self.run_guest(moment, installed, code, access, call)?;
        counters.end_sample(sample);
        counters.add_call(!ran.as_ref().is_ok_and(|ran| ran.outcome.is_ok()));
        Ok(ran)
    }

    /// Writes the new version's rows to the new key space, within the plugin's quota.
    pub(crate) fn write_new(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
        writes: Writes,
    ) -> Result<(), Halt> {
        let counted = self.state.count(&writes)?;
        let databases = moving.row.databases(&installed.databases);
        if let Some(reason) = self
            .state
            .over_quota(&counted, [&databases; 2], &installed.limits)
        {
            return Err(format!("no_space: {reason}").into());
        }
        self.state.merge(writes, counted, moment.revision)?;
        Ok(())
    }

    /// The state is migrated: the new version takes over, unless its invariants have a `failure`. The error says why it
    /// cannot.
    pub(crate) fn finish_migration(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        failure: Option<String>,
    ) -> Result<(), Halt> {
        let Some(moving) = self.state.migrations.get(&installed.id).cloned() else {
            return Ok(());
        };
        let is_copied = moving.row.phase != Phase::Indexes;
        // The old version may have written to a table that was empty when the migration began.
        let migrates = moving.transition(installed).from.is_some();
        if let Some(reason) = self.misreads(
            &moving.plugin,
            migrates,
            moving.row.accounting.as_ref().map(|it| it.options),
        )? {
            return Err(reason.into());
        }
        self.settle(moment, installed, &moving)?;
        // Only now, so that the report is complete, and a loss is named before what it breaks.
        if let Some(reason) = failure {
            return Err(reason.into());
        }
        self.take_migration(moment, installed.id)?;
        let mut record = installed.record.clone();
        if let Some(partial) = &moving.row.partial {
            self.migrate_kept(moment, installed, &moving)?;
            for (space, prefixes) in partial.left_behind(installed) {
                self.drop_table_rows(moment, space, &prefixes)?;
            }
        } else if is_copied {
            let dropping = &mut self.state.system.running.dropping;
            dropping.extend(record.spaces().map(Dropping::new));
        }
        record.set_databases(
            moving
                .row
                .databases_after(&installed.databases, moment.revision.index),
        );
        self.switch_schema(moment, &record, &moving.plugin, Some((installed, &moving)))?;
        Ok(self.run_version(moment, record, moving.plugin, moving.row.principal)?)
    }

    /// Removes what the migration has written. The old version stays.
    pub(crate) fn fail_migration(
        &mut self,
        moment: &Moment<'_>,
        id: u32,
        reason: String,
    ) -> Result<(), Fault> {
        let Some(moving) = self.take_migration(moment, id)? else {
            return Ok(());
        };
        let Some(installed) = self.state.catalogue.by_id(id).cloned() else {
            return Ok(());
        };
        let version = moving.plugin.description().version.clone();
        if !self.is_replay {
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
        let whose = (&installed.name, Cause::Migration, "");
        self.log_run(moment, whose, Vec::new(), Some(&failure));
        self.discard_migrated(moment, &installed, &moving)?;
        let mut record = installed.record.clone();
        record.failed = Some(FailedMigration {
            to: hex(&moving.row.to),
            version,
            reason,
            keys: moving.row.keys,
            time: moment.now,
        });
        self.drop_unkept(moment, &record, &moving.row.to)?;
        // The cluster version may have changed meanwhile.
        self.add_databases(&mut record, &installed.plugin);
        self.put_record(moment, record, Arc::clone(&installed.plugin));
        Ok(())
    }

    /// Deletes some rows of removed states.
    fn drop_some(&mut self, moment: &Moment<'_>) -> Result<(), Fault> {
        let Some(Dropping { space, passed }) = self.state.system.running.dropping.first().cloned()
        else {
            return Ok(());
        };
        let prefix = space_prefix(space);
        let start = [&prefix, passed.as_slice()].concat();
        let end = prefix_end(&prefix);
        let span = Span {
            keys_only: true,
            ..Span::new(&start, &end)
        };
        let mut writes = Writes::new();
        for item in self.state.layers.rows(span)?.take(DROP_ROWS) {
            writes.insert(item?.0, None);
        }
        if writes.is_empty() {
            self.state.system.running.dropping.remove(0);
            // Timers are counted under the plugin's first key space, even if that was removed.
            if let Some(usage) = self.state.system.running.usage.get_mut(&space) {
                (usage.keys, usage.bytes) = (0, 0);
            }
            self.state
                .system
                .running
                .usage
                .retain(|_, usage| *usage != usage::Usage::default());
            return Ok(());
        }
        if let Some((last, _)) = writes.last_key_value() {
            self.state.system.running.dropping[0].passed = last[prefix.len()..].to_vec();
        }
        self.state.layers.merge(writes, moment.revision)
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
    let ranges = partial.prefixes.iter().map(|prefix| {
        stored_range(
            database.space_of(prefix),
            prefix.max(&next),
            Some(&prefix_end(prefix)),
        )
    });
    ranges.filter(|(start, end)| start < end).collect()
}

/// Pairs of a key space whose keys begin with `within` and come after `passed`, as many as one step processes.
pub(crate) fn rows_after(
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
pub(crate) fn is_last_step(rows: &[Pair]) -> bool {
    let sizes = rows.iter().map(|(key, value)| key.len() + 5 + value.len());
    rows.len() < STEP_ROWS && sizes.sum::<usize>() < STEP_BYTES
}
