//! Computes what an admin's [`Write`] changes, for the machine and for trials on a view, and keeps the marks of imports.
//!
//! It must not know: who asks, and whether the changes are committed.

use std::collections::{BTreeMap, BTreeSet};

use hostd_kernel::data::tables::{Mode, Scratch, Stop, Tables};
use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_protocol::cause::RejectionCause;
use hostd_protocol::rows::write::{
    Change, Checked, Counts, DUPLICATE, Expect, Mark, PARTS_MAX, Part, Purpose, ROW_CHANGED,
    ROWS_MAX, TABLE_CHANGED, Write, rejection,
};
use hostd_protocol::text::shortened;
use hostd_protocol::{Rejection, RejectionCode, Revision, database};
use hostd_schema::{Fields, IdField, Invalid, Layout};
use hostd_store::{Key, Layers, Table, Writes};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// The most fuel of one write, and that of a row on top of its bytes. Fixed by the cluster version.
const FUEL_MAX: u64 = 1_000_000_000;
const ROW_FUEL: u64 = 500;

/// Imports that the state remembers. Fixed by the cluster version.
const MARKS_MAX: usize = 64;
const MARKS: &[u8] = b"imports";

/// A table in one database of a running plugin.
#[derive(Clone, Copy)]
pub(crate) struct NamedTable<'a> {
    pub(crate) installed: &'a Installed,
    pub(crate) layout: &'a Layout,
    pub(crate) space: [u8; 5],
}

impl<'a> NamedTable<'a> {
    pub(crate) fn find(
        catalogue: &'a Catalogue,
        plugin: &str,
        table: &str,
    ) -> Result<Self, Rejection> {
        let not_found = |message| Rejection::new(RejectionCode::NotFound, message);
        let (name, number) = database::split(plugin);
        let found = catalogue
            .get(name)
            .and_then(|it| Some((it, it.databases.get(number.unwrap_or(0) as usize)?)));
        let (installed, database) = found.ok_or_else(|| {
            not_found(format!(
                "no plugin named '{}' runs; `hostctl plugin list` shows those that do",
                shortened(plugin, 64)
            ))
        })?;
        let layout = installed.plugin.layouts().named(table).ok_or_else(|| {
            not_found(format!(
                "{name} has no table '{}'; `hostctl data {name}` lists its tables",
                shortened(table, 64)
            ))
        })?;
        Ok(Self {
            installed,
            layout,
            space: database.table_space(layout),
        })
    }

    /// The place of each part of a write.
    pub(crate) fn all(catalogue: &'a Catalogue, write: &Write) -> Result<Vec<Self>, Rejection> {
        if write.count() > ROWS_MAX || !(1..=PARTS_MAX).contains(&write.parts.len()) {
            let message = format!("a write has at most {ROWS_MAX} rows, in 1 to {PARTS_MAX} parts");
            return Err(Rejection::new(RejectionCode::TooLarge, message));
        }
        let place = |part: &Part| {
            let place = Self::find(catalogue, &part.plugin, &part.table)?;
            let (schema, table) = (place.installed.plugin.schema(), place.layout.table());
            if schema.row_type(table) != part.row_type {
                let message = format!(
                    "an upgrade of {} has changed the table '{}' meanwhile; run the command again",
                    schema.name, table.name
                );
                return Err(rejection(TABLE_CHANGED, message));
            }
            let fields = schema.row_fields(table).len();
            let is_valid = part
                .keep
                .as_ref()
                .is_none_or(|it| it.fields.len() <= fields);
            is_valid.then_some(place).ok_or_else(malformed)
        };
        write.parts.iter().map(place).collect()
    }

    pub(crate) fn unfit(&self, invalid: &Invalid) -> Rejection {
        invalid.in_row(&self.layout.table().name)
    }
}

fn malformed() -> Rejection {
    Rejection::new(RejectionCode::InvalidArgument, "the write is malformed")
}

/// What a write changes. Its writes are of no use if a row is refused.
#[derive(Default)]
pub(crate) struct Edited {
    pub(crate) writes: Writes,
    pub(crate) checked: Checked,
    pub(crate) fuel: u64,
    scratch: Scratch,
    /// The number of each row in the write, by its key, if its plugin has references.
    numbers: BTreeMap<Key, u64>,
}

impl Edited {
    /// Ends early when so many rows are refused.
    pub(crate) fn new(
        layers: &mut Layers,
        write: &Write,
        places: &[NamedTable<'_>],
        refused_max: usize,
    ) -> Result<Self, Fault> {
        layers.forget_reads();
        let (mut edited, mut postponed, mut number) = (Self::default(), Vec::new(), 0);
        for (part, &place) in write.parts.iter().zip(places) {
            let (schema, table) = (place.installed.plugin.schema(), place.layout.table());
            let mut editor = Editor {
                place,
                part,
                fields: Fields::default(),
                key: Vec::new(),
                id_field: table
                    .key
                    .last()
                    .and_then(|name| IdField::named(schema, table, name)),
                last_id: None,
            };
            for change in part.rows.each() {
                let change = change.filter(|it| it.deletes || write.purpose != Purpose::Delete);
                edited.attempt(layers, place, number, |tables, counts| {
                    let row = editor.change(tables, change.ok_or_else(malformed)?, counts)?;
                    postponed.extend(row.map(|row| (place, number, row)));
                    Ok(())
                })?;
                if edited.checked.refused.len() >= refused_max {
                    return Ok(edited);
                }
                if !place.installed.plugin.layouts().links().is_empty() {
                    let key = [&place.space, place.layout.prefix(), &editor.key].concat();
                    edited.numbers.insert(key.into(), number);
                }
                number += 1;
            }
            let last_id = editor
                .last_id
                .filter(|_| !matches!(write.purpose, Purpose::Undo(_)));
            if let Some(id) = part.sequence.max(last_id) {
                edited.attempt(layers, place, number.saturating_sub(1), |tables, _| {
                    tables
                        .advance_sequence(place.layout, |last| Some(last.max(id)))
                        .map(drop)
                })?;
            }
        }
        for (place, number, Postponed { row, existed }) in postponed {
            edited.attempt(layers, place, number, |tables, counts| {
                tables.write(place.layout, &row, Mode::Insert)?;
                count_put(counts, existed);
                Ok(())
            })?;
        }
        // A refused row would seem to be missing.
        if edited.checked.refused.is_empty() && !edited.numbers.is_empty() {
            edited.follow_references(layers, write.purpose, places, refused_max)?;
        }
        edited.checked.refused.sort_by_key(|(number, _)| *number);
        edited.checked.refused.truncate(refused_max);
        Ok(edited)
    }

    /// Refuses the rows that would leave orphans. An import or an undo changes only the rows that it names, so neither cascades.
    fn follow_references(
        &mut self,
        layers: &mut Layers,
        purpose: Purpose,
        places: &[NamedTable<'_>],
        refused_max: usize,
    ) -> Result<(), Fault> {
        let (mut followed, mut broken) = (BTreeSet::new(), Vec::new());
        for &place in places {
            // Staged rows are in no database yet. They are checked before they get there.
            let database = (place.installed.databases.iter())
                .find(|it| it.table_space(place.layout) == place.space);
            let Some(database) = database.filter(|it| followed.insert(it.space)) else {
                continue;
            };
            let (layouts, space_of) = (place.installed.plugin.layouts(), |it: &Layout| {
                database.table_space(it)
            });
            self.attempt(layers, place, 0, |tables, counts| {
                if matches!(purpose, Purpose::Put | Purpose::Delete) {
                    let cascaded = tables.cascade(layouts, &space_of)?;
                    counts.deleted += cascaded.deleted as u64;
                    counts.updated += cascaded.updated.len() as u64;
                }
                broken.extend(tables.broken(layouts, &space_of, refused_max)?);
                Ok(())
            })?;
        }
        let number = |row: &Key| self.numbers.get(row).copied().unwrap_or(0);
        self.checked
            .refused
            .extend(broken.into_iter().map(|it| (number(&it.row), it.refusal)));
        Ok(())
    }

    /// Does the work for one row, and notes if that is refused.
    fn attempt(
        &mut self,
        layers: &mut Layers,
        place: NamedTable<'_>,
        number: u64,
        work: impl FnOnce(&mut Tables<'_>, &mut Counts) -> Result<(), Stop>,
    ) -> Result<(), Fault> {
        let mut tables = Tables {
            layers,
            writes: &mut self.writes,
            space: place.space,
            limits: &place.installed.limits,
            fuel: FUEL_MAX - self.fuel,
            scratch: &mut self.scratch,
        };
        let done = work(&mut tables, &mut self.checked.counts);
        self.fuel = FUEL_MAX - tables.fuel;
        let refusal = match done {
            Ok(()) => return Ok(()),
            Err(Stop::Fault(fault)) => return Err(fault),
            Err(Stop::Refused(refusal)) => refusal,
            Err(Stop::Duplicate(message)) => rejection(DUPLICATE, message),
            Err(Stop::OutOfFuel) => Rejection::new(
                RejectionCode::FuelExhausted,
                "these rows are too much work for one command; write fewer at once",
            ),
        };
        self.checked.refused.push((number, refusal));
        Ok(())
    }
}

/// A row with a unique value that a later row of the write may give up. It has given up its own.
struct Postponed {
    row: Vec<u8>,
    existed: bool,
}

fn count_put(counts: &mut Counts, existed: bool) {
    counts.updated += u64::from(existed);
    counts.inserted += u64::from(!existed);
}

/// Changes the rows of one part.
struct Editor<'a> {
    place: NamedTable<'a>,
    part: &'a Part,
    fields: Fields,
    /// The primary key of the present row.
    key: Vec<u8>,
    id_field: Option<IdField<'a>>,
    /// The greatest id of the inserted rows.
    last_id: Option<i64>,
}

impl Editor<'_> {
    fn change(
        &mut self,
        tables: &mut Tables<'_>,
        change: Change<'_>,
        counts: &mut Counts,
    ) -> Result<Option<Postponed>, Stop> {
        let (place, layout) = (self.place, self.place.layout);
        self.read_key(change).map_err(|it| place.unfit(&it))?;
        let key = tables.key(layout, &self.key)?;
        // An import saves a search for each row: its insert looks for the stored one.
        let old = match change.expect {
            Expect::Absent if !change.deletes && self.part.rows.count() > 1 => None,
            _ => tables.layers.get_for_update(tables.writes, &key, false)?,
        };
        let bytes = change.bytes.len() + old.as_ref().map_or(0, |old| old.len());
        tables.fuel = tables
            .fuel
            .checked_sub(ROW_FUEL + bytes as u64)
            .ok_or(Stop::OutOfFuel)?;
        let existed = old.is_some();
        if existed && change.expect == Expect::AbsentOrSkip {
            counts.skipped += 1;
            return Ok(None);
        }
        self.check(tables, &key, change.expect, existed)?;
        if change.deletes {
            self.check_entries(tables, old.as_deref())?;
            tables.delete(layout, &key)?;
            counts.deleted += u64::from(existed);
            counts.unchanged += u64::from(!existed);
            return Ok(None);
        }
        let kept = old
            .as_deref()
            .zip(self.part.keep.as_ref())
            .map(|(old, keep)| {
                let schema = place.installed.plugin.schema();
                schema.keeping(layout.table(), keep, [old, change.bytes])
            });
        let kept = kept.transpose().map_err(|it| place.unfit(&it))?;
        // Upgrades rely on each version writing the fields for which it has defaults.
        let row = &*layout.with_defaults(kept.as_deref().unwrap_or(change.bytes));
        if old
            .as_ref()
            .is_some_and(|old| layout.with_defaults(old) == row)
        {
            counts.unchanged += 1;
            return Ok(None);
        }
        self.check_entries(tables, old.as_deref())?;
        if !existed && let Some(field) = self.id_field {
            self.last_id = self.last_id.max(field.id(change.bytes, &self.fields));
        }
        match tables.write(layout, row, if existed { Mode::Put } else { Mode::Insert }) {
            Ok(_) => count_put(counts, existed),
            Err(Stop::Duplicate(_)) => {
                if existed {
                    tables.delete(layout, &key)?;
                }
                return Ok(Some(Postponed {
                    row: row.into(),
                    existed,
                }));
            }
            Err(stop) => return Err(stop),
        }
        Ok(None)
    }

    fn read_key(&mut self, Change { deletes, bytes, .. }: Change<'_>) -> Result<(), Invalid> {
        let layout = self.place.layout;
        self.key.clear();
        if deletes {
            return layout.push_given_key(bytes, &mut self.key);
        }
        layout.split(bytes, &mut self.fields)?;
        layout.push_primary_key((bytes, &self.fields), &mut self.key)
    }

    /// Refuses a row that is not as expected.
    #[hostd_planted::site("ignore-row-revision")]
    fn check(
        &self,
        tables: &Tables<'_>,
        key: &Key,
        expect: Expect,
        exists: bool,
    ) -> Result<(), Stop> {
        let words = |what: &str| {
            let key = self.place.layout.key_text(&self.key);
            format!(
                "the row '{}' of the table '{}' {what}",
                shortened(&key, 200),
                self.part.table
            )
        };
        let refusal = match expect {
            Expect::Absent if !exists => return Ok(()),
            _ if tables.writes.contains_key(key) => rejection(DUPLICATE, words("is written twice")),
            Expect::Absent => {
                let (table, key) = (&self.part.table, &self.place.layout.key_text(&self.key));
                RejectionCause::RowExists { table, key }.into()
            }
            Expect::Present if !exists => {
                Rejection::new(RejectionCode::NotFound, words("does not exist"))
            }
            Expect::Revision(expected) => {
                let now = match tables.layers.revision(key)? {
                    Some(revision) if revision == expected => return Ok(()),
                    Some(revision) => format!("its revision is {revision}, not {expected}"),
                    None => "it does not exist".into(),
                };
                rejection(
                    ROW_CHANGED,
                    words(&format!(
                        "has changed meanwhile: {now}; `hostctl history` shows its versions"
                    )),
                )
            }
            _ => return Ok(()),
        };
        Err(refusal.into())
    }

    /// Refuses a stored row to which the plugin's own code has given other index entries: those would stay behind.
    fn check_entries(&self, tables: &mut Tables<'_>, old: Option<&[u8]>) -> Result<(), Stop> {
        let NamedTable {
            installed,
            layout,
            space,
        } = self.place;
        let is_readable = |row| layout.check(row, &mut Fields::default()).is_ok();
        let Some(old) = old.filter(|row| !installed.plugin.has_host_tables && is_readable(*row))
        else {
            return Ok(());
        };
        for (order, index) in layout.orders[1..].iter().zip(&layout.table().indexes) {
            for entry in layout.index_keys(order, &self.key, old).unwrap_or_default() {
                let entry = [&space[..], &entry].concat();
                if tables
                    .get(&entry[..].into())?
                    .is_none_or(|owner| *owner != *self.key)
                {
                    let message = format!(
                        "the plugin keeps the index '{}' with its own code, and has another entry for the row '{}' than hostd \
                         computes; change this row with a command of the plugin",
                        index.name,
                        shortened(&layout.key_text(&self.key), 200)
                    );
                    return Err(Rejection::new(RejectionCode::InvalidArgument, message).into());
                }
            }
        }
        Ok(())
    }
}

/// How far the last imports are, the oldest first. Each has its plugin's number, which a purge does not outlast.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Marks(Vec<(u32, Mark)>);

impl Marks {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        Ok(layers
            .value(&Table::System.key(&[MARKS]))?
            .unwrap_or_default())
    }

    pub(crate) fn take(&mut self, plugin: u32, id: [u8; 16]) -> Option<Mark> {
        let at = self
            .0
            .iter()
            .position(|it| (it.0, it.1.next.id) == (plugin, id))?;
        Some(self.0.remove(at).1)
    }

    pub(crate) fn save_with(
        mut self,
        plugin: u32,
        mark: Mark,
        layers: &mut Layers,
        revision: Revision,
    ) {
        if self.0.len() >= MARKS_MAX {
            let finished = self.0.iter().position(|it| it.1.is_finished());
            self.0.remove(finished.unwrap_or(0));
        }
        self.0.push((plugin, mark));
        layers.set_value(Table::System.key(&[MARKS]), &self, revision);
    }
}
