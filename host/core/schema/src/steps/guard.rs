//! The *guard* of a rollback counts the values that the earlier version could not keep.
//!
//! A value is lost if the way forward would not make it again. For a field, each stage's way back
//! shows that. A table that steps fill is deleted, so that the next deploy can fill it again. Each
//! of its rows counts as lost, and each row that the steps would make again is subtracted.

use std::collections::BTreeSet;

use super::chain::{Lane, REMOVED, Source, Stage};
use super::collections::is_collection;
use super::recorded::imported_fields;
use super::run::Run;
use super::{Chain, Environment, Work};
use crate::compare::{Difference, tagged_differences};
use crate::{Conversion, Finding, Pair, Schema, Severity, Table, Type};

/// The way forward, by which a rollback is checked.
#[derive(Clone, Debug)]
pub(super) struct Guard {
    forward: Chain,
    /// The tables that the rollback deletes, because the next deploy makes their rows anew.
    remade: BTreeSet<String>,
}

impl Chain {
    /// This way back with a guard. `forward` leads from the earlier version to the running one.
    pub(super) fn guarded(mut self, forward: Self) -> Self {
        let mut remade = BTreeSet::new();
        for table in self.old.tables.clone() {
            let name = &table.name;
            let fields = imported_fields(self.old.row_fields(&table), "old");
            let earlier_name = self.new_name(name).map(str::to_owned);
            let mut work = Work::None;
            if forward.fills_from(earlier_name.as_ref().unwrap_or(name)) {
                work = Work::Read;
            }
            let mut conversions = self.schema.conversions.iter();
            let is_emptied =
                conversions.any(|it| it.table.as_ref() == Some(name) && it.into.is_none());
            match self.schema.table(name) {
                _ if earlier_name.is_some() => {}
                // The earlier version has another table of this name.
                Some(_) if is_emptied => drop(remade.insert(name.clone())),
                Some(_) if is_collection(name) => {}
                Some(earlier) if lacks_fields((&self.old, &table), (&self.schema, earlier)) => {
                    let back = Stage {
                        after: fields.clone(),
                        ..Stage::default()
                    };
                    let mut lane = Lane::new(Source::Stored(name.clone()), &fields);
                    lane.into.clone_from(name);
                    lane.stages.push(Stage {
                        table: name.clone(),
                        after: self.schema.row_fields(earlier).to_vec(),
                        back: Some(Box::new(back)),
                        ..Stage::default()
                    });
                    self.lanes.push(lane);
                    work = Work::Read;
                }
                None if forward.begins_empty.contains(name) => {
                    self.schema.conversions.push(Conversion {
                        table: Some(name.clone()),
                        drops: vec![name.clone()],
                        old: Type::Record(fields),
                        ..Conversion::default()
                    });
                    self.findings.push(Finding {
                        severity: Severity::Breaks,
                        place: format!("table {name}"),
                        change: "is deleted, because the next deploy makes its rows anew".into(),
                        advice:
                            "the rollback stops if it has a row that its steps would not make again"
                                .into(),
                        callers: Vec::new(),
                    });
                    remade.insert(name.clone());
                    work = Work::Copy;
                }
                _ => {}
            }
            if work > self.work_of(name) {
                self.work.insert(name.clone(), work);
            }
        }
        self.list_prefixes();
        self.guard = Some(Box::new(Guard { forward, remade }));
        self
    }

    /// Whether it counts what the earlier version could not keep.
    pub fn is_guarded(&self) -> bool {
        self.guard.is_some()
    }

    /// The first place at which its steps delete rows or values on purpose.
    pub fn first_drop(&self) -> Option<String> {
        let removed = self.findings.iter().find(|it| it.change == REMOVED);
        let mut conversions = self.schema.conversions.iter();
        let dropping = conversions.find(|it| !it.drops.is_empty());
        // A step that only removes fields converts nothing, and has no finding.
        let mut unconverted =
            (self.old.tables.iter()).filter(|it| self.work_of(&it.name) <= Work::Read);
        let narrowed = unconverted.find(|table| {
            let next = self.schema.table(&table.name);
            next.is_some_and(|it| lacks_fields((&self.old, table), (&self.schema, it)))
        });
        let table = dropping
            .and_then(|it| it.table.as_ref())
            .or(narrowed.map(|it| &it.name));
        (removed.map(|it| it.place.clone())).or(table.map(|it| format!("table {it}")))
    }

    /// Whether a guard must read the rows that were written in this shape.
    pub(super) fn may_lose(&self, writer: &Schema, table: &Table) -> bool {
        let earlier = self.schema.table(&table.name);
        self.is_guarded()
            && self.new_name(&table.name).is_some()
            && earlier.is_some_and(|it| lacks_fields((writer, table), (&self.schema, it)))
    }

    /// The table of a stored key, if the rollback deletes that table.
    pub fn remade_table(&self, key: &[u8]) -> Option<&str> {
        let guard = self.guard.as_ref().filter(|it| !it.remade.is_empty())?;
        guard.remade.get(self.subject_of(key)?).map(String::as_str)
    }

    /// The table and the key of each stored row that the next deploy would make again: of this row of the
    /// earlier version, or without one of the seed rows.
    pub fn made_again<E: From<String>>(
        &self,
        source: Option<Pair<'_>>,
        environment: &mut dyn Environment<E>,
    ) -> Result<Vec<(String, Vec<u8>)>, E> {
        let Some(Guard { forward, remade }) = self.guard.as_deref() else {
            return Ok(Vec::new());
        };
        let unpacked = source.and_then(|it| forward.old_collections.as_row(it));
        let source = unpacked
            .as_ref()
            .map(|it| (&it.0[..], &it.1[..]))
            .or(source);
        let table = source.and_then(|it| forward.old.table_of(it.0));
        let mut tables = Vec::new();
        for lane in forward.lanes.iter().filter(|it| remade.contains(&it.into)) {
            let rows = match (&lane.source, source) {
                (Source::Stored(name), Some((_, row)))
                    if table.is_some_and(|it| it.0.name == *name) =>
                {
                    vec![row]
                }
                (Source::Seeds(rows), None) => rows.iter().map(Vec::as_slice).collect(),
                _ => continue,
            };
            for row in rows {
                for (key, made) in Run::new(forward, environment).try_pairs(lane, row)? {
                    let table = self.old.table(&lane.into).expect("a lane ends in a table");
                    let form = |stored: &[u8]| {
                        let unpacked = self.old_collections.as_row((&key, stored));
                        let row = unpacked.as_ref().map_or(stored, |it| &it.1);
                        self.old.comparable(self.old.row_fields(table), row)
                    };
                    if environment
                        .stored(&key)?
                        .is_some_and(|it| form(&it) == form(&made))
                    {
                        tables.push((lane.into.clone(), key));
                    }
                }
            }
        }
        Ok(tables)
    }
}

impl Schema {
    /// Whether one of its tables lacks a field that it has in `later`.
    pub fn lacks_fields_of(&self, later: &Self) -> bool {
        let lacks = |table: &Table| {
            Some(lacks_fields(
                (later, table),
                (self, self.table(&table.name)?),
            ))
        };
        later.tables.iter().any(|it| lacks(it) == Some(true))
    }
}

fn lacks_fields((old, table): (&Schema, &Table), (new, earlier): (&Schema, &Table)) -> bool {
    let found = tagged_differences((old, &table.row), (new, &earlier.row));
    found.iter().any(|it| it.1 == Difference::FieldRemoved)
}
