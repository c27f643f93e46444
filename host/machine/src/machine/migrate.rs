//! Migrates a plugin's state for a version that cannot read it. Each step is bounded and part of a log entry, and
//! writes to a new key space. The old version runs on the old one until the migration is complete.
//!
//! What ends a migration is a text for its record, the same on every replica.

use std::sync::Arc;

use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Access, FailedMigration, Outcome, Rejection, Reply, hex};

use super::Machine;
use super::call::{Code, Origin};
use super::commit::Ran;
use crate::Fault;
use crate::catalogue::{Installed, Record};
use crate::indexes::{self, Indexes};
use crate::migrations::{Migration, Moving, Others, Phase, row_key};
use crate::moment::Moment;
use crate::sandbox::{Finished, GuestPair, Instance, Plugin, Task};
use crate::store::{Key, Layers, Span, Value, Writes, data_key, prefix_end, space_prefix, usage};
use crate::system::Dropping;

/// Rows and bytes of one step. Steps are small, so that other commands are not delayed. Fixed by the cluster version.
const STEP_ROWS: usize = 1_000;
const STEP_BYTES: usize = 1 << 20;

/// Rows that one step deletes of a removed state. Fixed by the cluster version.
const DROP_ROWS: usize = 2_000;

/// A key as the plugin knows it, and its value.
pub(super) type Pair = (Key, Value);

/// The rows of the new key space that an old pair becomes.
type NewRows = Vec<(Key, Value)>;

impl Machine {
    /// Begins to migrate a plugin's state to the schema version of `plugin`.
    pub(super) fn begin_migration(
        &mut self,
        moment: &Moment<'_>,
        record: &Record,
        (plugin, phase): (Arc<Plugin>, Phase),
        principal: String,
    ) {
        let spaces = record.spaces().map(|present| match phase {
            Phase::Indexes => present,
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
        };
        self.put_migration(moment, record.id, Moving { row, plugin });
    }

    /// Begins a plugin's migration again, if it has one, because its databases were replaced.
    pub(super) fn restart_migration(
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
            self.begin_migration(moment, &installed.record, (plugin, phase), row.principal);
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
        if moving.row.phase == Phase::Indexes {
            return self.abandon_filling(moment, installed, moving);
        }
        let dropping = &mut self.state.system.running.dropping;
        dropping.extend(moving.row.spaces().map(Dropping::new));
        Ok(())
    }

    pub(super) fn put_migration(&mut self, moment: &Moment<'_>, id: u32, moving: Moving) {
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
        let ids: Vec<u32> = self.state.migrations.keys().copied().collect();
        for id in ids {
            // What a step writes is in memory until the next checkpoint.
            if self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max / 2 {
                self.migrate_some(moment, id)?;
            }
        }
        if self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max / 2 {
            self.sweep_indexes(moment)?;
            self.drop_some(moment)?;
        }
        self.sweep_timers(moment)?;
        Ok(Ok(Reply::Ok))
    }

    fn migrate_some(&mut self, moment: &Moment<'_>, id: u32) -> Result<(), Fault> {
        let (Some(moving), Some(installed)) = (
            self.state.migrations.get(&id).cloned(),
            self.state.catalogue.by_id(id).cloned(),
        ) else {
            return Err(Fault::Corrupt("a migration of no plugin".into()));
        };
        let stepped = match moving.row.phase {
            Phase::Keys | Phase::Copy => self.pass_keys(moment, &installed, moving),
            Phase::Steps => self.step(moment, &installed, moving),
            Phase::Indexes => self.fill_some(moment, &installed, &moving),
        };
        match stepped? {
            Ok(()) => Ok(()),
            Err(reason) => self.fail_migration(moment, id, reason),
        }
    }

    /// Translates, or copies, the next keys of the old key space.
    fn pass_keys(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        mut moving: Moving,
    ) -> Result<Result<(), String>, Fault> {
        let database = moving.row.others.database;
        let space = moving.row.space_of(database).expect("it is being migrated");
        let old_space = installed.databases[database].space;
        let rows = rows_after(
            &self.state.layers,
            old_space,
            &[],
            moving.row.passed.as_deref(),
        )?;
        let maintained = Indexes::of(installed.plugin.schema()).prefixes();
        let mut writes = Writes::new();
        let mut fuel = 0;
        let mut passed = 0;
        for (key, value) in &rows {
            passed += 1;
            // Indexes are built anew from the new rows.
            if indexes::is_entry(&self.state.layers, old_space, &maintained, key)? {
                continue;
            }
            if moving.row.phase != Phase::Keys {
                writes.insert(new_key(space, key), Some(value.clone()));
                continue;
            }
            let added = match self.translated(
                moment,
                installed,
                &moving,
                (space, key, value),
                &mut fuel,
            )? {
                Ok(new) => self.add_translated(&moving, new, &mut writes)?,
                Err(reason) => Err(reason),
            };
            if added.is_err() {
                return Ok(added);
            }
            if fuel >= installed.limits.fuel_per_command {
                break;
            }
        }
        let end = passed == rows.len() && is_last_step(&rows);
        if let Some((key, _)) = passed.checked_sub(1).and_then(|last| rows.get(last)) {
            moving.row.passed = Some(key.to_vec());
            moving.row.keys += passed as u64;
        }
        let written = match self.with_entries(installed, &moving, writes)? {
            Ok(writes) => self.write_new(moment, installed, &moving, writes)?,
            Err(reason) => Err(reason),
        };
        if written.is_err() {
            return Ok(written);
        }
        if !end {
            self.put_migration(moment, installed.id, moving);
        } else if moving.row.space_of(database + 1).is_some() {
            (moving.row.others.database, moving.row.passed) = (database + 1, None);
            self.put_migration(moment, installed.id, moving);
        } else if moving.row.phase == Phase::Keys {
            return self.finish_migration(moment, installed);
        } else {
            (moving.row.phase, moving.row.others.database) = (Phase::Steps, 0);
            self.put_migration(moment, installed.id, moving);
        }
        Ok(Ok(()))
    }

    /// One step of the new version on the copy.
    fn step(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        mut moving: Moving,
    ) -> Result<Result<(), String>, Fault> {
        let (from, cursor) = (installed.record.state_version, moving.row.cursor.clone());
        let mut next = None;
        let finished = self.migrating(
            moment,
            installed,
            &moving,
            Access::Write,
            |instance, task| instance.migrate(task, from, cursor, &mut next),
        )?;
        let written = match finished.and_then(|ran| ran.outcome.map(|_| ran.writes)) {
            Ok(writes) => self.write_new(moment, installed, &moving, writes)?,
            Err(rejection) => Err(rejection.to_string()),
        };
        if written.is_err() {
            return Ok(written);
        }
        if next.is_none() {
            let Some(database) = self.next_with_keys(installed, &moving) else {
                return self.finish_migration(moment, installed);
            };
            moving.row.others.database = database;
        }
        moving.row.cursor = next.unwrap_or_default();
        self.put_migration(moment, installed.id, moving);
        Ok(Ok(()))
    }

    /// The next database that has anything to migrate.
    fn next_with_keys(&self, installed: &Installed, moving: &Moving) -> Option<usize> {
        let mut later = moving.row.others.database + 1..moving.row.spaces().count();
        later.find(|number| {
            let usage = &self.state.system.running.usage;
            let usage = usage.get(&installed.databases[*number].space);
            usage.is_some_and(|usage| usage.keys > 0)
        })
    }

    /// Runs the new version's code on the new key space.
    fn migrating(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
        access: Access,
        call: impl FnOnce(&mut Instance, Task) -> Finished,
    ) -> Result<Result<Ran, Rejection>, Fault> {
        let code = Code {
            databases: moving.row.databases(&installed.databases).into(),
            origin: Origin {
                step: 0,
                database: moving.row.others.database as u32,
                principal: "",
                claims: None,
            },
            plugin: &moving.plugin,
            migrating: true,
        };
        self.run_guest(moment, installed, code, access, call)
    }

    /// Converts a pair of the old schema version to rows of a new key space.
    fn translated(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
        (space, key, value): (u32, &Key, &Value),
        fuel: &mut u64,
    ) -> Result<Result<NewRows, String>, Fault> {
        let mut pairs: Vec<GuestPair> = Vec::new();
        let before = self.state.system.running.fuel;
        let from = installed.record.state_version;
        let pair = (key.clone().into(), value.clone().into());
        let finished =
            self.migrating(moment, installed, moving, Access::Read, |instance, task| {
                instance.migrate_key(task, from, pair, &mut pairs)
            })?;
        let outcome = match finished {
            Ok(ran) => ran.outcome,
            Err(rejection) => return Ok(Err(rejection.to_string())),
        };
        *fuel += self.state.system.running.fuel - before;
        if let Err(rejection) = outcome {
            let key = key.escape_ascii();
            return Ok(Err(format!("{rejection} (at the key {key})")));
        }
        let limits = &installed.limits;
        let large = pairs.iter().any(|(key, value)| {
            key.len() as u64 > limits.key_bytes_max || value.len() as u64 > limits.value_bytes_max
        });
        if large {
            let key = key.escape_ascii();
            let reason = format!("a key or value is over the limit (at the key {key})");
            return Ok(Err(reason));
        }
        let rows = pairs.into_iter();
        let rows = rows.map(|(key, value)| (new_key(space, &key), value.into()));
        Ok(Ok(rows.collect()))
    }

    /// Adds translated rows to writes. A table's row must not take the place of another one, which would be lost.
    fn add_translated(
        &self,
        moving: &Moving,
        rows: NewRows,
        writes: &mut Writes,
    ) -> Result<Result<(), String>, Fault> {
        let schema = moving.plugin.schema();
        for (key, value) in rows {
            if let Some((table, primary)) = schema.table_of(own_part(&key))
                && self.state.layers.get_with(writes, &key)?.is_some()
            {
                let row = indexes::row_name(schema, table, primary);
                return Ok(Err(format!("the migration gives two rows the key {row}")));
            }
            writes.insert(key, Some(value));
        }
        Ok(Ok(()))
    }

    /// Writes the new version's rows to the new key space, within the plugin's quota.
    pub(super) fn write_new(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
        writes: Writes,
    ) -> Result<Result<(), String>, Fault> {
        let counted = self.state.count(&writes)?;
        let databases = moving.row.databases(&installed.databases);
        if let Some(reason) = self
            .state
            .over_quota(&counted, [&databases; 2], &installed.limits)
        {
            return Ok(Err(format!("no_space: {reason}")));
        }
        self.state.merge(writes, counted, moment.revision)?;
        Ok(Ok(()))
    }

    /// Converts the writes of a command of the old version, as far as they belong to the part of the state that is
    /// already migrated.
    ///
    /// The inner error says why the migration has to end. The command takes effect in any case.
    pub(super) fn mirrored(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        writes: &Writes,
    ) -> Result<Result<Writes, String>, Fault> {
        let mut mirrored = Writes::new();
        let Some(moving) = self.state.migrations.get(&installed.id).cloned() else {
            return Ok(Ok(mirrored));
        };
        if planted::active(Bug::ForgetMirror) {
            return Ok(Ok(mirrored));
        }
        if moving.row.phase == Phase::Indexes {
            return self.new_entries(installed, &moving, writes);
        }
        let passed = (moving.row.others.database, moving.row.passed.as_deref());
        let maintained = Indexes::of(installed.plugin.schema()).prefixes();
        // Added last, because a row can get the key that another row of this command has had.
        let mut table_rows = NewRows::new();
        let mut fuel = 0;
        for (key, write) in writes {
            let own = installed.own_key(key);
            let Some((database, own)) = own.filter(|(number, own)| (*number, Some(*own)) <= passed)
            else {
                continue;
            };
            let old_space = installed.databases[database].space;
            if indexes::is_entry(&self.state.layers, old_space, &maintained, own)? {
                continue;
            }
            let space = moving.row.space_of(database).expect("it is migrated");
            let own = Key::from(own);
            if moving.row.phase == Phase::Copy {
                mirrored.insert(new_key(space, &own), write.clone());
                continue;
            }
            let old = self.state.layers.get(key)?.map(|row| row.value);
            for (value, gone) in [(old, true), (write.clone(), false)] {
                let Some(value) = value else { continue };
                let old = (space, &own, &value);
                let pairs = match self.translated(moment, installed, &moving, old, &mut fuel)? {
                    Ok(pairs) => pairs,
                    Err(reason) => return Ok(Err(reason)),
                };
                for (key, value) in pairs {
                    if !gone && moving.plugin.schema().table_of(own_part(&key)).is_some() {
                        table_rows.push((key, value));
                    } else {
                        mirrored.insert(key, (!gone).then_some(value));
                    }
                }
            }
            if fuel > installed.limits.fuel_per_command {
                let reason = "a command wrote more than can be translated with it";
                return Ok(Err(format!("fuel_exhausted: {reason}")));
            }
        }
        match self.add_translated(&moving, table_rows, &mut mirrored)? {
            Ok(()) => self.with_entries(installed, &moving, mirrored),
            Err(reason) => Ok(Err(reason)),
        }
    }

    /// The state is migrated: the new version takes over. The error says why it cannot.
    pub(super) fn finish_migration(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
    ) -> Result<Result<(), String>, Fault> {
        let Some(moving) = self.state.migrations.get(&installed.id).cloned() else {
            return Ok(Ok(()));
        };
        let is_copied = moving.row.phase != Phase::Indexes;
        // The old version may have written to a table that was empty when the migration began.
        if let Some(reason) = self.misreads(&moving.plugin, is_copied)? {
            return Ok(Err(reason));
        }
        self.take_migration(moment, installed.id)?;
        let mut record = installed.record.clone();
        if is_copied {
            let dropping = &mut self.state.system.running.dropping;
            dropping.extend(record.spaces().map(Dropping::new));
            record.set_databases(moving.row.databases(&installed.databases));
        }
        let from = is_copied.then_some(record.state_version);
        self.switch_schema(moment, &record, &moving.plugin, from)?;
        self.run_version(moment, record, moving.plugin, moving.row.principal)
            .map(Ok)
    }

    /// Removes what the migration has written. The old version stays.
    pub(super) fn fail_migration(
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

/// Pairs of a key space whose keys begin with `within` and come after `passed`, as many as one step processes.
pub(super) fn rows_after(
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
    let mut rows = Vec::new();
    let mut size = 0;
    for item in layers.rows(Span::new(&start, &end))? {
        let (key, row) = item?;
        size += key.len() + row.value.len();
        rows.push((key[prefix.len()..].into(), row.value));
        if rows.len() == STEP_ROWS || size >= STEP_BYTES {
            break;
        }
    }
    Ok(rows)
}

fn new_key(space: u32, key: &[u8]) -> Key {
    let mut buffer = Vec::with_capacity(5 + key.len());
    data_key(&mut buffer, space, key);
    buffer.as_slice().into()
}

/// A row's key as the plugin knows it.
fn own_part(row_key: &[u8]) -> &[u8] {
    &row_key[space_prefix(0).len()..]
}

/// Whether [`rows_after`] has ended for lack of rows.
pub(super) fn is_last_step(rows: &[Pair]) -> bool {
    let sizes = rows.iter().map(|(key, value)| key.len() + 5 + value.len());
    rows.len() < STEP_ROWS && sizes.sum::<usize>() < STEP_BYTES
}
