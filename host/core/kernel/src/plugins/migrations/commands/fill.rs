//! Fills new indexes before their version takes over, and adds the entries of converted rows.
//!
//! Filling is a migration that stays in its key space. The running version does not know the new indexes, so it cannot see
//! half of one, and the host adds their entries to its writes.

use hostd_protocol::cluster_version::VERSION_LISTED_DUPLICATES;
use hostd_store::{Key, Writes, space_prefix};

use super::{Migrator, is_last_step, rows_after};
use crate::Fault;
use crate::data::tables::indexes::Bounds;
use crate::data::tables::indexes::{self, Entries, Indexes};
use crate::plugins::catalogue::Installed;
use crate::plugins::migrations::halt::Halt;
use crate::plugins::migrations::{Moving, Phase};

impl Migrator<'_> {
    /// The indexes that are being filled; `None` while entries that they had in an earlier version are being deleted.
    fn filling<'a>(
        &self,
        installed: &Installed,
        moving: &'a Moving,
    ) -> Result<Option<Indexes<'a>>, Fault> {
        let new = moving.new_indexes(installed);
        let waits = indexes::is_swept(self.cx.layers, installed.record.spaces(), &new.prefixes())?;
        Ok((!waits).then_some(new))
    }

    /// Writes the entries of the next rows. The error says why the upgrade fails.
    pub(super) fn fill_some(&mut self, installed: &Installed, moving: &Moving) -> Result<(), Halt> {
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
            rows = rows_after(self.cx.layers, space, table, passed)?;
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
        let bounds = Bounds {
            space,
            key_bytes_max: installed.limits.key_bytes_max,
        };
        let entries = new.entries_of_stored(
            self.cx.layers,
            moving.plugin.layouts(),
            bounds,
            &rows.collect(),
        )??;
        let entries = if self.cx.cluster_version >= VERSION_LISTED_DUPLICATES {
            self.note_duplicates(installed.id, entries.duplicates)?;
            entries.writes
        } else {
            entries.without_duplicates()?
        };
        self.write_new(installed, moving, entries)?;
        if is_end {
            (next.row.others.database, next.row.passed) = (database + 1, None);
            if moving.row.space_of(database + 1).is_none() {
                let Some(partial) = &mut next.row.partial else {
                    return self.reach_gate(installed, moving.clone());
                };
                (partial.is_filling, next.row.others.database) = (false, 0);
            }
        }
        self.put_migration(installed.id, next);
        Ok(())
    }

    /// The entries that go with the writes of the running version, while indexes are filled. Also for rows that the
    /// filling has not reached: an entry that is written twice is the same.
    #[hostd_planted::site("forget-entries")]
    pub(super) fn new_entries(
        &self,
        installed: &Installed,
        moving: &Moving,
        writes: &Writes,
    ) -> Result<Writes, Halt> {
        match self.filling(installed, moving)? {
            Some(new) => Ok(self
                .entries_in(&new, installed, moving, writes)?
                .without_duplicates()?),
            None => Ok(Writes::new()),
        }
    }

    /// The entries of all indexes for the rows that a migration writes to its new key spaces.
    pub(super) fn all_entries(
        &self,
        installed: &Installed,
        moving: &Moving,
        writes: &Writes,
    ) -> Result<Entries, Halt> {
        self.entries_in(
            &Indexes::of(moving.plugin.schema()),
            installed,
            moving,
            writes,
        )
    }

    fn entries_in(
        &self,
        indexes: &Indexes<'_>,
        installed: &Installed,
        moving: &Moving,
        writes: &Writes,
    ) -> Result<Entries, Halt> {
        let mut all = Entries::default();
        let new = moving
            .row
            .spaces()
            .filter(|_| moving.row.phase != Phase::Indexes);
        for space in new.chain(installed.record.spaces()) {
            let bounds = Bounds {
                space,
                key_bytes_max: installed.limits.key_bytes_max,
            };
            let entries = indexes.entries_and_duplicates(
                self.cx.layers,
                moving.plugin.layouts(),
                bounds,
                writes,
            )??;
            all.writes.extend(entries.writes);
            all.duplicates.extend(entries.duplicates);
        }
        Ok(all)
    }

    /// Deletes what a filling that does not end has written.
    pub(super) fn abandon_filling(
        &mut self,
        installed: &Installed,
        moving: &Moving,
    ) -> Result<(), Fault> {
        let mut writes = Writes::new();
        let new = moving.new_indexes(installed).prefixes();
        indexes::sweep(self.cx.layers, installed.record.spaces(), &new, &mut writes)?;
        self.cx.put_schema_rows(writes)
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
