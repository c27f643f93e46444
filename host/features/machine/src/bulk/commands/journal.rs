//! Keeps what each batch of an ordinary import has overwritten, and puts it back.
//!
//! A revert goes from the last batch to the first, so unique values and references hold after each step as they did then.
//! It compares rows by value, so it can be repeated, and works again once a later write is undone.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_kernel::data::tables::references::Check;
use hostd_kernel::plugins::catalogue::Installed;
use hostd_protocol::cluster_version::VERSION_TABLE_SPACES;
use hostd_protocol::rows::bulk::{Kind, LaterWrites, Phase, Stepped};
use hostd_protocol::rows::write::{
    Counts, DUPLICATE, Expect, Mark, Part, Purpose, ROW_CHANGED, STILL_REFERENCED, Step, Write,
    has_code, refused_row, rejection,
};
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, RejectionCode, database};
use hostd_store::{Key, Table, Writes, encode};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Bulk, Halt, KEPT_NS, Next, Pending, Waiting, invalid};
use crate::Fault;
use crate::bulk::{Entry, Journal};
use crate::tables::reads::edits::{Edited, Marks, NamedTable};

/// An import with a batch that overwrites more is not kept. Fixed by the cluster version.
const BATCH_BYTES_MAX: usize = 32 << 20;

/// A row that an import has changed.
#[derive(Serialize, Deserialize)]
pub(crate) struct Overwritten {
    primary_key: ByteBuf,
    old: Option<ByteBuf>,
    /// The hash of the imported row.
    new: Option<[u8; 8]>,
}

fn hash(row: &[u8]) -> [u8; 8] {
    let hash = blake3::hash(row);
    std::array::from_fn(|at| hash.as_bytes()[at])
}

fn batch_key(entry: &Entry, number: u64) -> Key {
    Table::Data.key(&[&entry.tables[0].space.to_be_bytes(), &number.to_be_bytes()])
}

fn row_key(place: NamedTable<'_>, primary_key: &[u8]) -> Key {
    [&place.space, place.layout.prefix(), primary_key].concat()[..].into()
}

impl Bulk<'_> {
    /// What uncommitted writes overwrite; `None` unless they are a batch of an import that can be kept.
    pub(crate) fn overwritten(
        &self,
        write: &Write,
        places: &[NamedTable<'_>],
        writes: &Writes,
        counts: Counts,
    ) -> Result<Option<Vec<Overwritten>>, Fault> {
        let prefix = row_key(places[0], &[]);
        if !matches!(write.purpose, Purpose::Import(_))
            || self.cx.cluster_version < VERSION_TABLE_SPACES
            || places.iter().any(|it| row_key(*it, &[]) != prefix)
        {
            return Ok(None);
        }
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (key, new) in writes.iter().filter(|it| it.0.starts_with(&prefix)) {
            let old = match counts.updated + counts.deleted {
                0 => None,
                _ => self.cx.layers.get(key)?,
            };
            bytes += key.len() + old.as_ref().map_or(0, |row| row.value.len());
            if bytes > BATCH_BYTES_MAX {
                return Ok(None);
            }
            rows.push(Overwritten {
                primary_key: key[prefix.len()..].to_vec().into(),
                old: old.map(|row| row.value.to_vec().into()),
                new: new.as_deref().map(hash),
            });
        }
        Ok(Some(rows))
    }

    /// Refuses the first batch of an import if no further journal can be kept. `rows` are those that it overwrites.
    pub(crate) fn check_journal(
        &self,
        write: &Write,
        place: NamedTable<'_>,
        rows: Option<&[Overwritten]>,
    ) -> Result<(), Rejection> {
        match (write.purpose, rows) {
            (Purpose::Import(step), Some(_)) if step.from == 0 => {
                let part = &write.parts[0];
                let database = database::split(&part.plugin).1.unwrap_or(0) as usize;
                let new = [(place.installed.id, database, &*place.layout.table().name)];
                self.check_entry_count(&new.into(), |_| false)
            }
            _ => Ok(()),
        }
    }

    /// Adds a committed batch to the journal of its import. A journal has all batches so far, or does not exist.
    #[hostd_planted::site("journal-misses-batch")]
    pub(crate) fn keep_overwritten(
        &mut self,
        write: &Write,
        place: NamedTable<'_>,
        step: Step,
        rows: Option<Vec<Overwritten>>,
    ) -> Result<(), Fault> {
        let (installed, part) = (place.installed, &write.parts[0]);
        let own = (Kind::Imported, installed.id, step);
        let mut entry = match self.kept.find(|it| (it.kind, it.plugin, it.import) == own) {
            Some(entry) => entry,
            None if step.from == 0 && rows.is_some() => {
                let table = super::kept_table(installed, place.layout, self.cx.next_number());
                Entry {
                    tables: vec![table],
                    ..self.new_entry(installed, &part.plugin, Kind::Imported, step)?
                }
            }
            None => return Ok(()),
        };
        let is_same_table = entry.table(&part.table).is_some()
            && installed.databases[entry.database].table_space(place.layout) == place.space;
        let Some(rows) = rows.filter(|_| is_same_table) else {
            return self.discard_entry(&entry);
        };
        if !rows.is_empty() {
            let key = batch_key(&entry, entry.journal.batches);
            let writes = Writes::from([(key, Some(encode(&rows).into()))]);
            self.cx.write(writes)?;
            entry.journal.batches += 1;
            entry.journal.rewind();
        }
        entry.import.from += write.count();
        entry.expires = self.cx.moment.now + KEPT_NS;
        if entry.import.from >= step.total && entry.journal.batches == 0 {
            self.remove_entry(&entry);
        } else {
            self.add_entry(&entry)?;
        }
        Ok(())
    }

    /// Checks or reverts one batch. All are checked before the first is reverted.
    pub(super) fn revert_import(
        &mut self,
        installed: &Installed,
        mut entry: Entry,
        later: LaterWrites,
    ) -> Result<Next, Halt> {
        if later == LaterWrites::Displace {
            return Err(invalid(
                "--force is for replaced tables; --partial takes back the rows that have not changed since",
            ));
        }
        let (journal, leaves) = (&mut entry.journal, later == LaterWrites::Leave);
        if !journal.is_checked && (leaves || journal.passed == journal.batches) {
            journal.rewind();
            journal.is_checked = true;
        }
        if journal.is_checked {
            entry.expires = self.cx.moment.now + KEPT_NS;
        }
        let mut passed = Ok(());
        if journal.passed < journal.batches {
            match self.pass_batch(installed, &mut entry, leaves) {
                Ok(Some((write, journal))) => {
                    let waiting = Waiting::Revert(Box::new(entry), journal);
                    return Ok(Next::Write(write, Pending(waiting)));
                }
                other => passed = other.map(drop),
            }
        }
        self.end_revert_step(entry, passed).map(Next::Reply)
    }

    /// Saves how far a revert is, after its batch has `passed` or was refused.
    pub(super) fn end_revert_step(
        &mut self,
        mut entry: Entry,
        passed: Result<(), Halt>,
    ) -> Result<Stepped, Halt> {
        match passed {
            Err(Halt::Refused(Rejection {
                code: code @ RejectionCode::Rejected(_),
                message,
            })) => {
                let done = match entry.journal {
                    Journal {
                        is_checked: true,
                        rows: rows @ 1..,
                        ..
                    } => format!("{rows} of the rows are taken back already"),
                    _ => "nothing was changed".into(),
                };
                entry.journal.rewind();
                self.put_entry(entry);
                let cause = refused_row(&message).map_or(&*message, |it| it.1);
                let message = format!(
                    "{cause}; {done}. Repair that row and repeat the command, or leave it with --partial"
                );
                return Err(Rejection::new(code, message).into());
            }
            passed => passed?,
        }
        let journal = &mut entry.journal;
        let phase = match (journal.is_checked, journal.passed < journal.batches) {
            (false, _) => Phase::Checking,
            (true, true) => Phase::Reverting,
            (true, false) => Phase::Done,
        };
        let stepped = Stepped {
            left: journal.left,
            ..self.stepped(phase, journal.rows)
        };
        if phase == Phase::Done {
            journal.rewind();
        }
        if phase != Phase::Checking {
            self.end_import(&entry)?;
        }
        if phase == Phase::Done && stepped.left == 0 {
            self.discard_entry(&entry)?;
        } else {
            self.put_entry(entry);
        }
        Ok(stepped)
    }

    /// Checks the next batch. Once all are checked, returns the write that reverts it, and the journal after that write.
    fn pass_batch(
        &mut self,
        installed: &Installed,
        entry: &mut Entry,
        leaves: bool,
    ) -> Result<Option<(Write, Journal)>, Halt> {
        let catalogue = Arc::clone(self.catalogue);
        let (plugin, table) = (&installed.names[entry.database], &entry.tables[0].name);
        let place = NamedTable::find(&catalogue, plugin, table)?;
        let (rows, left) = self.revertible(place, entry, leaves)?;
        let mut part = Part {
            plugin: plugin.to_string(),
            table: table.clone(),
            row_type: installed.plugin.schema().row_type(place.layout.table()),
            ..Part::default()
        };
        for (_, row) in &rows {
            match &row.old {
                Some(old) => part.rows.put(old, Expect::Any),
                None => part.rows.delete(&row.primary_key, Expect::Any),
            }
        }
        let write = Write {
            purpose: Purpose::Undo(entry.id),
            once: None,
            parts: vec![part],
        };
        if entry.journal.is_checked {
            if leaves {
                let tried = Edited::new(self.cx.layers, &write, &[place], usize::MAX)?;
                let refused = tried.checked.refused.iter();
                let refused: Vec<_> = refused.filter_map(|it| rows.get(it.0 as usize)).collect();
                if !refused.is_empty() {
                    // Rows that stay can hold others back, so the next step tries the rest again.
                    entry.journal.refused.extend(refused.iter().map(|it| it.0));
                    return Ok(None);
                }
            }
        } else if !installed.plugin.layouts().links().is_empty() {
            self.check_other_tables(place, entry.database, &write)?;
        }
        let journal = Journal {
            passed: entry.journal.passed + 1,
            rows: entry.journal.rows + rows.len() as u64,
            left: entry.journal.left + left,
            refused: BTreeSet::new(),
            ..entry.journal
        };
        if journal.is_checked {
            return Ok(Some((write, journal)));
        }
        entry.journal = journal;
        Ok(None)
    }

    /// The rows of the next batch that are as the import has written them, with their positions, and how many must stay.
    fn revertible(
        &self,
        place: NamedTable<'_>,
        entry: &Entry,
        leaves: bool,
    ) -> Result<(Vec<(usize, Overwritten)>, u64), Halt> {
        let (layers, journal) = (&self.cx.layers, &entry.journal);
        let batch: Vec<Overwritten> = layers
            .value(&batch_key(entry, journal.batches - journal.passed - 1))?
            .ok_or_else(|| Fault::Corrupt("the journal of an import lacks a batch".into()))?;
        let (mut rows, mut left) = (Vec::new(), 0);
        for (position, row) in batch.into_iter().enumerate() {
            let stored = layers.get(&row_key(place, &row.primary_key))?;
            let value = stored.as_ref().map(|it| &*it.value);
            let filled = |row| place.layout.with_defaults(row);
            if value.map(filled) == row.old.as_ref().map(|it| filled(it)) {
                continue;
            }
            if value.map(hash) == row.new && !(leaves && journal.refused.contains(&position)) {
                rows.push((position, row));
            } else if leaves {
                left += 1;
            } else {
                let message = format!(
                    "the row '{}' of the table '{}' was {} after the import",
                    shortened(&place.layout.key_text(&row.primary_key), 200),
                    entry.tables[0].name,
                    stored.map_or("deleted".into(), |it| format!("written at {}", it.revision))
                );
                return Err(rejection(ROW_CHANGED, message).into());
            }
        }
        Ok((rows, left))
    }

    /// References within the table can only be judged when the later batches are reverted.
    fn check_other_tables(
        &mut self,
        place: NamedTable<'_>,
        database: usize,
        write: &Write,
    ) -> Result<(), Halt> {
        let tried = Edited::new(self.cx.layers, write, &[place], usize::MAX)?;
        self.cx.layers.forget_reads();
        // A row whose unique value a later batch has taken would seem to be deleted.
        if tried
            .checked
            .refused
            .iter()
            .any(|it| has_code(&it.1, DUPLICATE))
        {
            return Ok(());
        }
        let check = Check {
            layers: self.cx.layers,
            layouts: place.installed.plugin.layouts(),
            space_of: &|layout| place.installed.databases[database].table_space(layout),
            is_wanted: &|link| link.child_name() != link.declared.table,
        };
        let checked = check.written(&tried.writes)?;
        Ok(checked.map_err(|it| rejection(STILL_REFERENCED, it))?)
    }

    /// Refuses further batches of an import that is being reverted. If it is resumed, it begins again.
    fn end_import(&mut self, entry: &Entry) -> Result<(), Fault> {
        let (mut marks, import) = (Marks::load(self.cx.layers)?, entry.import);
        if marks.take(entry.plugin, import.id).map(|it| it.next) == Some(import) {
            let next = Step {
                run: import.run + 1,
                from: 0,
                ..import
            };
            let mark = Mark {
                next,
                ..Mark::default()
            };
            marks.save_with(entry.plugin, mark, self.cx.layers, self.cx.moment.revision);
        }
        Ok(())
    }
}
