//! What a plugin's schema means for an upgrade: a version that would misread rows is refused, new indexes are filled
//! before it takes over, and the entries of indexes that it lacks are deleted afterwards.
//!
//! Filling is a migration that stays in its key space. The running version does not know the new indexes, so it cannot see
//! half of one, and the host adds their entries to its writes.

use hostd_protocol::cluster_version::{VERSION_ACCOUNTING, VERSION_SCHEMA, VERSION_TABLE_SPACES};
use hostd_protocol::migration::UpgradeOptions;
use hostd_schema::Severity;
use hostd_store::{Key, Writes, space_prefix};

use super::convert::Halt;
use super::migrate::{is_last_step, rows_after};
use crate::Fault;
use crate::data::keyspace::usage::Usage;
use crate::data::tables::indexes::{self, Indexes, Prefix};
use crate::machine::Machine;
use crate::plugins::catalogue::{Installed, Record};
use crate::plugins::migrations::{self, Moving, Phase};
use crate::plugins::writers;
use crate::sandbox::Plugin;
use crate::time::Moment;

/// Findings that a refusal names. `hostctl plugin upgrade` lists all.
const NAMED_MAX: usize = 3;

impl Machine {
    /// Why a version would misread stored rows, if it would.
    #[hostd_planted::site("accept-misread")]
    pub(crate) fn misreads(
        &self,
        next: &Plugin,
        migrates: bool,
        options: Option<UpgradeOptions>,
    ) -> Result<Option<String>, Fault> {
        if self.cluster_version() < VERSION_SCHEMA {
            return Ok(None);
        }
        let report = writers::check(
            &self.state.layers,
            &self.state.catalogue,
            next,
            migrates,
            options,
            self.cluster_version(),
        )?;
        let found = report.of(Severity::Misreads).take(NAMED_MAX);
        let found: Vec<_> = found.map(ToString::to_string).collect();
        let version = &next.description().version;
        let reason = || {
            format!(
                "version {version} would misread stored data: {}",
                found.join(". Also ")
            )
        };
        Ok((!found.is_empty()).then(reason))
    }

    /// The indexes that are complete.
    fn maintained(&self, record: &Record) -> Result<Vec<Prefix>, Fault> {
        match self.state.catalogue.by_id(record.id) {
            Some(running) => Ok(Indexes::of(running.plugin.schema()).prefixes()),
            None => indexes::kept(&self.state.layers, record.id),
        }
    }

    /// Whether a version has indexes that must be filled before it takes over.
    pub(crate) fn lacks_indexes(&self, record: &Record, next: &Plugin) -> Result<bool, Fault> {
        let layers = &self.state.layers;
        let new = Indexes::of(next.schema()).without(&self.maintained(record)?);
        for table in new.tables() {
            if record.has_rows(layers, &table)? {
                return Ok(true);
            }
        }
        indexes::is_swept(layers, record.spaces(), &new.prefixes())
    }

    /// The indexes that are being filled; `None` while entries that they had in an earlier version are being deleted.
    fn filling<'a>(
        &self,
        installed: &Installed,
        moving: &'a Moving,
    ) -> Result<Option<Indexes<'a>>, Fault> {
        let new = moving.new_indexes(installed);
        let waits = indexes::is_swept(
            &self.state.layers,
            installed.record.spaces(),
            &new.prefixes(),
        )?;
        Ok((!waits).then_some(new))
    }

    /// Writes the entries of the next rows. The error says why the upgrade fails.
    pub(crate) fn fill_some(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
    ) -> Result<(), Halt> {
        let Some(new) = self.filling(installed, moving)? else {
            return Ok(());
        };
        let mut next = moving.clone();
        let database = moving.row.others.database;
        let mut space = installed.databases[database].space;
        let passed = moving.row.passed.as_deref().unwrap_or_default();
        let mut rows = Vec::new();
        let mut tables = new.tables();
        tables.retain(|table| passed.starts_with(table) || passed < &table[..]);
        let mut tables = tables.iter();
        while rows.is_empty()
            && let Some(table) = tables.next()
        {
            let passed = Some(passed).filter(|passed| passed.starts_with(table));
            space = installed.databases[database].space_of(table);
            rows = rows_after(&self.state.layers, space, table, passed)?;
        }
        let count = indexes::rows_of_step(moving.plugin.layouts(), &rows);
        let is_end = tables.len() == 0 && is_last_step(&rows) && count == rows.len();
        rows.truncate(count);
        next.row.keys += rows.len() as u64;
        next.row.passed = rows.last().map(|(key, _)| key.to_vec());
        let row_key = |key: &[u8]| Key::from(&[&space_prefix(space)[..], key].concat()[..]);
        let rows = rows
            .into_iter()
            .map(|(key, value)| (row_key(&key), Some(value)));
        let bounds = (space, installed.limits.key_bytes_max);
        let entries = new.entries_of_stored(
            (&self.state.layers, moving.plugin.layouts()),
            bounds,
            &rows.collect(),
        )??;
        self.write_new(moment, installed, moving, entries)?;
        if is_end {
            (next.row.others.database, next.row.passed) = (database + 1, None);
            if moving.row.space_of(database + 1).is_none() {
                let Some(partial) = &mut next.row.partial else {
                    return self.reach_gate(moment, installed, moving.clone());
                };
                (partial.is_filling, next.row.others.database) = (false, 0);
            }
        }
        self.put_migration(moment, installed.id, next);
        Ok(())
    }

    /// The entries that go with the writes of the running version, while indexes are filled. Also for rows that the
    /// filling has not reached: an entry that is written twice is the same.
    #[hostd_planted::site("forget-entries")]
    pub(crate) fn new_entries(
        &self,
        installed: &Installed,
        moving: &Moving,
        writes: &Writes,
    ) -> Result<Writes, Halt> {
        match self.filling(installed, moving)? {
            Some(new) => self.entries_in(&new, installed, moving, writes),
            None => Ok(Writes::new()),
        }
    }

    /// Adds the entries of all indexes to the rows that a migration writes to its new key spaces.
    pub(crate) fn with_entries(
        &self,
        installed: &Installed,
        moving: &Moving,
        mut writes: Writes,
    ) -> Result<Writes, Halt> {
        let all = Indexes::of(moving.plugin.schema());
        writes.extend(self.entries_in(&all, installed, moving, &writes)?);
        Ok(writes)
    }

    fn entries_in(
        &self,
        indexes: &Indexes<'_>,
        installed: &Installed,
        moving: &Moving,
        writes: &Writes,
    ) -> Result<Writes, Halt> {
        let mut all = Writes::new();
        let new = moving
            .row
            .spaces()
            .filter(|_| moving.row.phase != Phase::Indexes);
        for space in new.chain(installed.record.spaces()) {
            let bounds = (space, installed.limits.key_bytes_max);
            all.extend(indexes.entries(
                (&self.state.layers, moving.plugin.layouts()),
                bounds,
                writes,
            )??);
        }
        Ok(all)
    }

    /// Deletes what a filling that does not end has written.
    pub(crate) fn abandon_filling(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        moving: &Moving,
    ) -> Result<(), Fault> {
        let mut writes = Writes::new();
        let new = moving.new_indexes(installed).prefixes();
        indexes::sweep(
            &self.state.layers,
            installed.record.spaces(),
            &new,
            &mut writes,
        )?;
        self.put_schema_rows(moment, writes)
    }

    /// Changes the machine's own rows for a version that takes over. Call it while the catalogue has the version before.
    pub(crate) fn switch_schema(
        &mut self,
        moment: &Moment<'_>,
        record: &Record,
        next: &Plugin,
        migration: Option<(&Installed, &Moving)>,
    ) -> Result<(), Fault> {
        if self.cluster_version() < VERSION_SCHEMA {
            return Ok(());
        }
        let layers = &self.state.layers;
        let mut writes = writers::take_over(layers, record, next, migration)?;
        writers::keep_tables(layers, record.id, None, &mut writes)?;
        let (mut dropped, kept) = (
            self.maintained(record)?,
            Indexes::of(next.schema()).prefixes(),
        );
        dropped.retain(|prefix| !kept.contains(prefix));
        indexes::sweep(layers, record.spaces(), &dropped, &mut writes)?;
        indexes::keep(layers, record.id, &[], &mut writes)?;
        self.put_schema_rows(moment, writes)
    }

    /// Adds the changes of the machine's own rows for a plugin that is removed.
    pub(crate) fn remove_schema(
        &self,
        record: &Record,
        purge: bool,
        writes: &mut Writes,
    ) -> Result<(), Fault> {
        let layers = &self.state.layers;
        if purge {
            writers::forget(layers, record.id, writes)?;
            writers::keep_tables(layers, record.id, None, writes)?;
            migrations::set_report(layers, record.id, None, writes)?;
            return indexes::keep(layers, record.id, &[], writes);
        }
        if self.cluster_version() >= VERSION_ACCOUNTING {
            let last = writers::last_schema(layers, &self.state.catalogue, record)?;
            writers::keep_tables(layers, record.id, Some(&last), writes)?;
        }
        indexes::keep(layers, record.id, &self.maintained(record)?, writes)
    }

    /// Deletes some entries of indexes that no version maintains.
    pub(crate) fn sweep_indexes(&mut self, moment: &Moment<'_>) -> Result<(), Fault> {
        if !self.state.has_sweeps {
            return Ok(());
        }
        let writes = indexes::sweep_some(&self.state.layers)?;
        self.put_schema_rows(moment, writes)?;
        if !self.state.has_sweeps && self.cluster_version() >= VERSION_TABLE_SPACES {
            // The last table of a key space may have left it.
            let usages = &mut self.state.system.running.usage;
            usages.retain(|_, usage| *usage != Usage::default());
        }
        Ok(())
    }

    pub(crate) fn put_schema_rows(
        &mut self,
        moment: &Moment<'_>,
        writes: Writes,
    ) -> Result<(), Fault> {
        if !writes.is_empty() {
            self.state.write(writes, moment.revision)?;
            self.state.has_sweeps = indexes::has_sweeps(&self.state.layers)?;
        }
        Ok(())
    }
}

impl Moving {
    /// The indexes that its version adds to tables that stay where they are.
    pub(super) fn new_indexes(&self, installed: &Installed) -> Indexes<'_> {
        let running = Indexes::of(installed.plugin.schema()).prefixes();
        let new = Indexes::of(self.plugin.schema()).without(&running);
        new.of_tables(|table| !self.row.replaces(&table.prefix()))
    }
}
