//! Stages tables in key spaces of their own, and exchanges kept tables with the present ones.
//!
//! References are checked in steps before a swap. Writes do not wait for that: each one is checked against the kept tables too.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_kernel::apply::overlay_is_full;
use hostd_kernel::data::keyspace::databases::Moved;
use hostd_kernel::data::keyspace::usage::{self, Usage};
use hostd_kernel::data::tables::references::{Check, Progress};
use hostd_kernel::plugins::catalogue::Installed;
use hostd_kernel::plugins::writers;
use hostd_protocol::cluster_version::VERSION_ACCOUNT_CHANGES;
use hostd_protocol::rows::bulk::{
    Kind, LaterWrites, NOT_EMPTY, Phase, Staged, Stepped, first_step,
};
use hostd_protocol::rows::write::{
    MISSING_REFERENCE, Order, ROW_CHANGED, Step, Write, Written, at_row, rejection,
};
use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::Layout;
use hostd_store::{Key, Span, Table, Writes, prefix_end, space_prefix, writes_bytes};

use super::{Bulk, Halt, KEPT_NS, invalid, outcome_of};
use crate::Fault;
use crate::bulk::{Entry, KeptTable};
use crate::tables::reads::edits::{Edited, NamedTable};

impl Bulk<'_> {
    pub(super) fn begin_staging(
        &mut self,
        plugin: &str,
        tables: &[Staged],
        import: Step,
    ) -> Result<Stepped, Halt> {
        let names: BTreeSet<_> = tables.iter().map(|it| &it.table).collect();
        if names.is_empty() || names.len() < tables.len() {
            return Err(invalid("name at least one table, and each only once"));
        }
        let catalogue = Arc::clone(self.catalogue);
        let place = |it: &Staged| NamedTable::find(&catalogue, plugin, &it.table);
        let places: Vec<_> = tables.iter().map(place).collect::<Result<_, _>>()?;
        let installed = places[0].installed;
        if !installed.plugin.has_host_tables {
            return Err(invalid(format!(
                "{plugin} keeps its tables with its own code; build it with a newer SDK, and upgrade it"
            )));
        }
        self.refuse_during_upgrade(installed)?;
        let mut entry = self.new_entry(installed, plugin, Kind::Staged, import)?;
        let is_earlier = |it: &Entry| {
            (it.kind, it.origin) == (Kind::Staged, entry.origin)
                && it.tables.iter().any(|table| names.contains(&table.name))
        };
        let new = names
            .iter()
            .map(|it| (entry.plugin, entry.database, it.as_str()));
        self.check_entry_count(&new.collect(), is_earlier)?;
        while let Some(earlier) = self.kept.find(is_earlier) {
            self.discard_entry(&earlier)?;
        }
        for (staged, place) in tables.iter().zip(places) {
            entry.tables.push(KeptTable {
                sequence: staged.sequence,
                ..super::kept_table(installed, place.layout, self.cx.next_number())
            });
        }
        self.add_entry(&entry)?;
        Ok(self.stepped(Phase::Done, 0))
    }

    /// Writes the next batch of a staging.
    pub(crate) fn stage_rows(
        &mut self,
        write: &Write,
        step: Step,
    ) -> Result<Result<Written, Rejection>, Fault> {
        outcome_of(self.stage(write, step))
    }

    fn stage(&mut self, write: &Write, step: Step) -> Result<Written, Halt> {
        let catalogue = Arc::clone(self.catalogue);
        let mut places = NamedTable::all(&catalogue, write)?;
        let is_own = |it: &Entry| it.kind == Kind::Staged && first_step(it.id, 0).id == step.id;
        let mut entry = self.kept.find(is_own).ok_or_else(|| {
            let message = "the staged rows were discarded, by an admin, an upgrade or another replacement; run the command again";
            Rejection::new(RejectionCode::NotFound, message)
        })?;
        // The import's mark has let it through, but a cluster keeps only the newest marks.
        let from = entry.import.from;
        let is_next = step.order(write.count(), Step { from, ..step }) == Order::Next
            && write.count() <= entry.import.total - step.from;
        for (place, part) in places.iter_mut().zip(&write.parts) {
            let table = entry.table(&part.table);
            let table = table.filter(|_| is_next && place.installed.id == entry.plugin);
            let table = table.ok_or_else(|| invalid("this batch does not fit its staging"))?;
            place.space = space_prefix(table.space);
        }
        let mut edited = Edited::new(self.cx.layers, write, &places, 1)?;
        self.cx.charge(edited.fuel);
        if let Some((number, refusal)) = edited.checked.refused.pop() {
            return Err(at_row(step.from + number, refusal).into());
        }
        let overlay_bytes = self.cx.layers.overlay_bytes() + writes_bytes(&edited.writes);
        if overlay_bytes > self.cx.limits.overlay_bytes_max {
            return Err(overlay_is_full().into());
        }
        // This lets one batch too many through, which the swap then refuses.
        self.check_quota(places[0].installed, &entry)?;
        self.cx.write(edited.writes)?;
        self.cx.layers.forget_reads();
        entry.import.from += write.count();
        entry.expires = self.cx.moment.now + KEPT_NS;
        self.put_entry(entry);
        Ok(Written {
            revision: self.cx.moment.revision,
            counts: edited.checked.counts,
        })
    }

    pub(super) fn swap_staged(
        &mut self,
        installed: &Installed,
        entry: Entry,
        only_if_empty: bool,
    ) -> Result<Stepped, Halt> {
        if entry.kind != Kind::Staged || entry.import.from != entry.import.total {
            return Err(invalid(format!("{} is no complete staging", entry.id)));
        }
        for table in entry.tables.iter().filter(|_| only_if_empty) {
            let start = present_rows(installed, &entry, table);
            if self.cx.layers.has_rows(&start, &prefix_end(&start))? {
                let name = &table.name;
                let message = format!("the table '{name}' has rows; --replace replaces them");
                return Err(rejection(NOT_EMPTY, message).into());
            }
        }
        self.approach_swap(installed, entry)
    }

    pub(super) fn revert_swap(
        &mut self,
        installed: &Installed,
        entry: Entry,
        later: LaterWrites,
    ) -> Result<Stepped, Halt> {
        let (id, database) = (entry.id, &installed.databases[entry.database]);
        let is_replaced =
            |it: &KeptTable| it.successor != Some(database.space_of(it.layout(installed).prefix()));
        let obstacle = match (later, entry.written) {
            (LaterWrites::Leave, _) => {
                return Err(invalid(format!(
                    "{id} has replaced whole tables, and is only taken back as a whole; leave out --partial"
                )));
            }
            (LaterWrites::Refuse, Some(first)) => format!("written to since, first at {first}"),
            (LaterWrites::Refuse, None) if entry.tables.iter().any(is_replaced) => {
                "replaced again since".into()
            }
            _ => return self.approach_swap(installed, entry),
        };
        let message = format!(
            "the tables of {id} were {obstacle}; --force takes that back too, and can itself be reverted"
        );
        Err(rejection(ROW_CHANGED, message).into())
    }

    /// Checks some references, and swaps after the last.
    fn approach_swap(&mut self, installed: &Installed, mut entry: Entry) -> Result<Stepped, Halt> {
        self.refuse_during_upgrade(installed)?;
        self.check_quota(installed, &entry)?;
        let checked = match entry.check.take().unwrap_or(Ok(Progress::default())) {
            Ok(mut progress) => self
                .as_if_swapped(installed, &entry, |it| it.stored(&mut progress))?
                .map(|is_done| (is_done, progress)),
            Err(orphans) => Err(orphans),
        };
        match checked {
            Ok((true, progress)) => {
                self.swap(installed, entry)?;
                Ok(self.stepped(Phase::Done, progress.rows))
            }
            Ok((false, progress)) => {
                let rows = progress.rows;
                entry.check = Some(Ok(progress));
                self.put_entry(entry);
                Ok(self.stepped(Phase::Checking, rows))
            }
            Err(orphans) => {
                let advice = if entry.kind == Kind::Replaced {
                    "add the missing rows first, or change or delete these if they are not among the kept rows"
                } else {
                    "repair or delete these rows first"
                };
                self.put_entry(entry);
                let message =
                    format!("no table was changed, because afterwards {orphans}; {advice}");
                Err(rejection(MISSING_REFERENCE, message).into())
            }
        }
    }

    /// Brings the tables of an entry in, and keeps the present ones in a new entry.
    #[hostd_planted::site("swap-keeps-rows")]
    fn swap(&mut self, installed: &Installed, mut entry: Entry) -> Result<(), Fault> {
        // `approach_swap` refuses during an upgrade, and `review_kept` discards an entry as soon as it does not fit.
        assert!(
            !self.migrations.contains_key(&installed.id) && self.fits(&entry, installed),
            "the tables of {} do not fit '{}', or that is being migrated",
            entry.id,
            installed.name
        );
        self.remove_entry(&entry);
        let (mut writes, mut moves) = (Writes::new(), Vec::new());
        for table in &mut entry.tables {
            let layout = table.layout(installed);
            let present = installed.databases[entry.database].space_of(layout.prefix());
            writes.extend(self.merged_sequence(layout, present, table)?);
            let writers = table.writers.drain(..);
            writes.extend(writers.map(|(key, row)| (key[..].into(), Some(row.into()))));
            let start = Table::Writer.key(&[&installed.id.to_be_bytes(), layout.prefix()]);
            let end = prefix_end(&start);
            for item in self.cx.layers.rows(Span::new(&start, &end))? {
                let (key, row) = item?;
                table.writers.push((key.to_vec(), row.value.to_vec()));
            }
            moves.push((layout, table.space));
            (table.successor, table.space) = (Some(table.space), present);
        }
        self.cx.write(writes)?;
        self.move_tables(installed, entry.database, &moves)?;
        if entry.kind == Kind::Replaced {
            entry.import = Step::default();
        }
        let replaced = Entry {
            id: self.cx.moment.revision,
            kind: Kind::Replaced,
            expires: self.cx.moment.now + KEPT_NS,
            written: None,
            ..entry
        };
        self.put_entry(replaced);
        Ok(())
    }

    /// Gives tables the rows that other key spaces have in the running version's shapes.
    fn move_tables(
        &mut self,
        installed: &Installed,
        database: usize,
        tables: &[(&Layout, u32)],
    ) -> Result<(), Fault> {
        let (mut databases, mut shapes) = (installed.databases.to_vec(), Writes::new());
        for &(table, space) in tables {
            let index = self.cx.moment.revision.index;
            for prefix in [table.prefix().to_vec(), table.table().sequence_key()] {
                databases[database]
                    .moved
                    .insert(prefix, Moved { space, index });
            }
            writers::note_table(installed, table.prefix(), &mut shapes);
        }
        self.cx.write(shapes)?;
        self.catalogue
            .set_databases(&mut self.cx, installed, databases);
        // The same ids can belong to other people now.
        let schema = installed.plugin.schema();
        if self.cx.cluster_version >= VERSION_ACCOUNT_CHANGES
            && tables.iter().any(|it| schema.has_hash(it.0.table()))
        {
            // That ends all of its logins.
            self.catalogue.clear_host_space(&mut self.cx, installed.id);
        }
        Ok(())
    }

    /// The sequence of a table that comes in. It never goes back, so that no id is given out twice.
    fn merged_sequence(
        &self,
        layout: &Layout,
        present: u32,
        table: &KeptTable,
    ) -> Result<Writes, Fault> {
        let own = layout.table().sequence_key();
        let key = |space: u32| Table::Data.key(&[&space.to_be_bytes(), &own]);
        let mut last = table.sequence.filter(|id| *id > 0);
        for space in [present, table.space] {
            let stored = self.cx.layers.get(&key(space))?;
            let bytes = stored.and_then(|row| row.value[..].try_into().ok());
            last = last.max(bytes.map(i64::from_le_bytes));
        }
        let write = last.map(|id| (key(table.space), Some(id.to_le_bytes()[..].into())));
        Ok(write.into_iter().collect())
    }

    /// Shows a command's writes to the entries that watch its plugin. Call it just before they are merged.
    #[hostd_planted::site("revert-loses-writes")]
    pub(crate) fn watch_for_kept(
        &mut self,
        installed: &Installed,
        writes: &Writes,
    ) -> Result<(), Fault> {
        let (kept, mut changed) = (&self.kept, Vec::new());
        for (_, id) in kept.watching.iter().filter(|it| it.0 == installed.id) {
            let entry = &*kept.entries[id];
            let is_written = |table: &KeptTable| {
                let space = space_prefix(table.successor.unwrap_or(table.space));
                let mut own = writes.keys().filter_map(|key| key.strip_prefix(&space));
                own.any(|key| key.starts_with(table.layout(installed).prefix()))
            };
            let is_first = entry.is_unwritten() && entry.tables.iter().any(is_written);
            let broken = match entry.check {
                Some(Ok(_)) => self
                    .as_if_swapped(installed, entry, |it| it.written(writes))?
                    .err(),
                _ => None,
            };
            if is_first || broken.is_some() {
                changed.push(Entry {
                    written: entry
                        .written
                        .or(is_first.then_some(self.cx.moment.revision)),
                    check: broken.map(Err).or_else(|| entry.check.clone()),
                    ..entry.clone()
                });
            }
        }
        for entry in changed {
            self.put_entry(entry);
        }
        Ok(())
    }

    /// Checks the references from and to the tables of an entry.
    fn as_if_swapped<T>(
        &self,
        installed: &Installed,
        entry: &Entry,
        check: impl FnOnce(&Check<'_>) -> T,
    ) -> T {
        let layouts = installed.plugin.layouts();
        let kept = |layout: &Layout| entry.table(&layout.table().name);
        check(&Check {
            layers: self.cx.layers,
            layouts,
            space_of: &|layout| match kept(layout) {
                Some(table) => space_prefix(table.space),
                None => installed.databases[entry.database].table_space(layout),
            },
            is_wanted: &|link| layouts.ends(link).into_iter().any(|it| kept(it).is_some()),
        })
    }

    /// Refuses tables with which the plugin would exceed its quota. Usage is known only for whole key spaces, so replaced
    /// rows count while they share one with other data.
    fn check_quota(&self, installed: &Installed, entry: &Entry) -> Result<(), Rejection> {
        let database = &installed.databases[entry.database];
        let before: BTreeSet<_> = installed.record.spaces().collect();
        let (mut after, mut staying) = (before.clone(), vec![database.space]);
        for layout in installed.plugin.layouts().all() {
            let (present, kept) = (
                database.space_of(layout.prefix()),
                entry.table(&layout.table().name),
            );
            after.remove(&present);
            staying.push(kept.map_or(present, |it| it.space));
        }
        after.extend(staying);
        let [before, after] = [before, after].map(|spaces| {
            let (mut sum, usages) = (Usage::default(), self.cx.usage());
            for usage in spaces.iter().filter_map(|it| usages.get(it)) {
                sum += *usage;
            }
            sum
        });
        usage::excess(before, after, &installed.limits).map_or(Ok(()), |reason| {
            let message = format!(
                "{reason}, or see `hostctl plugin limits`. Replaced rows can count until `hostctl table discard` deletes them"
            );
            Err(Rejection::new(RejectionCode::NoSpace, message))
        })
    }

    /// The end of the upgrade could discard the replaced rows at once.
    fn refuse_during_upgrade(&self, installed: &Installed) -> Result<(), Rejection> {
        if !self.migrations.contains_key(&installed.id) {
            return Ok(());
        }
        let name = &installed.name;
        let message = format!(
            "'{name}' is being upgraded; try again when that is done, or end it with `hostctl plugin cancel {name}`"
        );
        Err(rejection("migrating", message))
    }
}

/// The prefix of the rows that a kept table would replace.
fn present_rows(installed: &Installed, entry: &Entry, table: &KeptTable) -> Key {
    let layout = table.layout(installed);
    let space = installed.databases[entry.database].space_of(layout.prefix());
    Table::Data.key(&[&space.to_be_bytes(), layout.prefix()])
}
