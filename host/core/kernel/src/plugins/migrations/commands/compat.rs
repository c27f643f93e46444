//! Runs *conversions*, by which components from before 0.8 migrate between schema versions: key by
//! key, or as a whole on a copy of the data while writes wait.

use hostd_protocol::Access;
use hostd_store::{Writes, space_prefix};

use super::Migrator;
use super::convert::{Converter, Pair};
use crate::Fault;
use crate::data::tables::indexes::Indexes;
use crate::plugins::catalogue::Installed;
use crate::plugins::migrations::halt::Halt;
use crate::plugins::migrations::{self, Moving, in_space};

impl Converter<'_, '_> {
    /// Lets the new version's code convert a pair.
    pub(crate) fn translate(
        &mut self,
        database: usize,
        (key, value): &Pair,
    ) -> Result<Vec<Pair>, Halt> {
        let (from, pair) = (
            self.installed.record.state_version,
            (key.clone().into(), value.clone().into()),
        );
        let pairs = self.call(from, database, key, pair)?;
        let pairs = pairs.map_err(|rejection| format!("{rejection} ({})", self.place(key)))?;
        if pairs.iter().any(|(key, _)| !self.moving.row.replaces(key)) {
            return Err(format!(
                "a conversion writes outside the tables and jobs that the schema's `conversions` name ({}); name them, or \
                 leave out `converts_only_listed`",
                self.place(key)
            )
            .into());
        }
        self.check_sizes(&pairs, key)?;
        Ok(pairs)
    }
}

impl Migrator<'_> {
    /// One step of the new version on the copy.
    pub(super) fn step(&mut self, installed: &Installed, mut moving: Moving) -> Result<(), Halt> {
        let (from, cursor) = (installed.record.state_version, moving.row.cursor.clone());
        let mut next = None;
        let finished = self.migrating(installed, &moving, Access::Write, |instance, task| {
            instance.migrate(task, from, cursor, &mut next)
        })?;
        let writes = finished.and_then(|ran| ran.outcome.map(|_| ran.writes));
        let mut writes = writes.map_err(|rejection| rejection.to_string())?;
        self.count_step(installed, &moving, &mut writes)?;
        self.write_new(installed, &moving, writes)?;
        if next.is_none() {
            let Some(database) = self.next_with_keys(installed, &moving) else {
                return self.reach_gate(installed, moving);
            };
            moving.row.others.database = database;
        }
        moving.row.cursor = next.unwrap_or_default();
        self.put_migration(installed.id, moving);
        Ok(())
    }

    /// The next database that has anything to migrate.
    fn next_with_keys(&self, installed: &Installed, moving: &Moving) -> Option<usize> {
        let mut later = moving.row.others.database + 1..moving.row.spaces().count();
        later.find(|number| {
            let usage = self.cx.usage();
            let mut spaces = installed.databases[*number].spaces();
            spaces.any(|space| usage.get(&space).is_some_and(|usage| usage.keys > 0))
        })
    }

    /// Counts what a step of a migration as a whole writes, each row against the old one with its key. Adds the report to
    /// the writes.
    fn count_step(
        &self,
        installed: &Installed,
        moving: &Moving,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let Some(accounting) = &moving.row.accounting else {
            return Ok(());
        };
        let (layers, transition) = (&self.cx.layers, moving.transition(installed));
        let mut ledger = migrations::report(layers, installed.id)?.unwrap_or_default();
        let dates = accounting.correction();
        let indexes = Indexes::of(transition.new).prefixes();
        for (database, space) in installed.databases.iter().zip(moving.row.spaces()) {
            for (key, write) in &*writes {
                let Some(own) = key.strip_prefix(&space_prefix(space)) else {
                    continue;
                };
                if transition.new.is_sequence(own)
                    || indexes.iter().any(|index| own.starts_with(index))
                {
                    continue;
                }
                let is_erased = accounting.rewritten_table(own).is_some()
                    && transition.old.table_of(own).is_none();
                let old = layers
                    .get(&in_space(database.space_of(own), own))?
                    .filter(|_| !is_erased);
                let before = layers.get(key)?;
                let [old, before] =
                    [&old, &before].map(|row| row.as_ref().map(|row| (own, &*row.value)));
                let after = write.as_deref().map(|value| (own, value));
                let [old, before, after] = [&old, &before, &after].map(Option::as_slice);
                transition.count(&mut ledger, old, before, -1, dates);
                let loses = transition.count(&mut ledger, old, after, 1, dates);
                if accounting.takes_samples {
                    transition.sample(&mut ledger.report, [old, after], loses, dates);
                }
            }
        }
        migrations::set_report(layers, installed.id, Some(&ledger), writes)
    }
}
