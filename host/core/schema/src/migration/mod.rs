//! What two versions of a plugin mean for the rows of its tables in a migration: which types read them, what hostd changes
//! by itself (`rewrite`), and what becomes of each value (`account`, `wipes`, `sample`).
//!
//! Removing a field or a table changes no row, so that a rollback finds the values. Until a row is written again, they are
//! *leftovers*, which no later version must take for its own.

mod account;
mod obstacles;
mod rewrite;
mod sample;
#[cfg(test)]
mod tests;
mod wipes;

use hostd_protocol::migration::MigrationReport;

pub use self::account::{Ledger, Wipes};
pub use self::obstacles::Obstacles;
use crate::{Conversion, Schema, Table, Type, key, paths, value};

/// A key of a plugin's state and its value.
pub type Pair<'a> = (&'a [u8], &'a [u8]);

/// The way from one version of a plugin to another.
#[derive(Clone, Copy, Debug)]
pub struct Transition<'a> {
    /// The version that runs.
    pub old: &'a Schema,
    /// The version that is to take over.
    pub new: &'a Schema,
    /// The state version from which its code migrates, if it does.
    pub from: Option<u32>,
}

/// Leftovers that the new version would read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leftover {
    /// The table that has them.
    pub table: String,
    /// Such as `table users, field code`.
    pub place: String,
    /// The same as `users.code`.
    pub path: String,
    /// The version that has stored them.
    pub version: String,
}

impl Conversion {
    /// Whether it converts the state of this version.
    pub fn converts(&self, state_version: u32) -> bool {
        self.from.is_empty() || self.from.contains(&state_version)
    }

    /// Whether it is called for each row of this table.
    pub(crate) fn is_of(&self, table: &str) -> bool {
        let own = self.table.as_ref().or(self.tables.first());
        own.is_some_and(|own| own == table)
    }

    /// The tables whose rows it gets in addition.
    pub(crate) fn joined(&self) -> &[String] {
        let joins = self.table.is_none() && self.job.is_none();
        self.tables.get(1..).filter(|_| joins).unwrap_or_default()
    }

    pub(crate) fn joins(&self, table: &str) -> bool {
        self.joined().iter().any(|joined| joined == table)
    }
}

impl<'a> Transition<'a> {
    /// The conversions that run.
    pub(crate) fn conversions(self) -> impl Iterator<Item = &'a Conversion> {
        let all = self.new.conversions.iter();
        all.filter(move |one| self.from.is_some_and(|from| one.converts(from)))
    }

    /// Whether no row of an old table stays as it is.
    pub fn is_converted(self, table: &str) -> bool {
        self.conversions().any(|one| one.is_of(table)) || self.is_absorbed(table)
    }

    /// Whether the rows of an old table go on only in those to which they are joined.
    pub fn is_absorbed(self, table: &str) -> bool {
        self.conversions().any(|one| one.joins(table))
            && !self.conversions().any(|one| one.is_of(table))
            && self.new.table(table).is_none()
    }

    /// The types as which conversions read the rows of an old table.
    pub(crate) fn old_types(self, table: &str) -> Vec<&'a Type> {
        let old_type = |one: &'a Conversion| {
            if one.joins(table) {
                let field = paths::member((self.new, &one.old), table)?;
                return Some(self.new.without_option(field).0);
            }
            one.is_of(table).then_some(&one.old)
        };
        self.conversions().filter_map(old_type).collect()
    }

    /// All types as which the new version reads the rows of an old table.
    fn readers(self, table: &str) -> Vec<&'a Type> {
        let mut readers = self.old_types(table);
        if !self.is_converted(table) {
            readers.extend(self.new.table(table).map(|table| &table.row));
        }
        readers
    }

    /// Whether the new version reads a field of an old table.
    pub(crate) fn reads(self, table: &str, path: &str) -> bool {
        let mut readers = self.readers(table).into_iter();
        readers.any(|ty| paths::has((self.new, ty), path))
    }

    /// Whether a table that takes the rows of an old one has this field.
    pub(crate) fn still_has(self, table: &str, path: &str) -> bool {
        let own = self
            .conversions()
            .filter(|one| one.is_of(table) || one.joins(table));
        let names = own.filter_map(|one| one.into.as_deref()).chain([table]);
        let mut targets = names.filter_map(|name| self.new.table(name));
        targets.any(|target| paths::has((self.new, &target.row), path))
    }

    /// Whether the plugin declares that it drops a field's values or, with an empty path, a table's rows.
    pub(crate) fn drops(self, table: &str, path: &str) -> bool {
        let declared = self.conversions().flat_map(|one| &one.drops);
        let mut declared = declared.filter_map(|place| paths::within(place, table));
        declared.any(|outer| {
            outer.is_empty() == path.is_empty() && paths::within(path, outer).is_some()
        })
    }

    /// Whether hostd converts fields of an old table from `time` to `timestamp`. All readers get the same row, so none may
    /// take such a field as a time.
    pub fn converts_times(self, table: &str) -> bool {
        let (Some(old), readers) = (self.old.table(table), self.readers(table)) else {
            return false;
        };
        let any_pair = |is_it: fn([Option<&Type>; 3]) -> bool| {
            let has = |one: &'a Type, other: &'a Type| {
                !paths::find(
                    [(self.old, &old.row), (self.new, one), (self.new, other)],
                    is_it,
                )
                .is_empty()
            };
            readers
                .iter()
                .any(|&one| readers.iter().any(|&other| has(one, other)))
        };
        any_pair(|types| matches!(types, [Some(Type::Time), Some(Type::Timestamp), _]))
            && !any_pair(|types| {
                matches!(
                    types,
                    [Some(Type::Time), Some(Type::Timestamp), Some(Type::Time)]
                )
            })
    }

    /// The leftovers that the new version would read. `writers` has the shapes in which the existing rows were written.
    pub fn leftovers(self, writers: &[Schema]) -> Vec<Leftover> {
        let mut found: Vec<Leftover> = Vec::new();
        // A version without a schema may use any row.
        for writer in writers.iter().filter(|_| self.old.declared) {
            for table in &writer.tables {
                for field in self.leftover_fields(writer, table) {
                    let name = &table.name;
                    let (place, path) = match field {
                        Some(it) => (format!("table {name}, field {it}"), format!("{name}.{it}")),
                        None => (format!("table {name}"), name.clone()),
                    };
                    if found.iter().all(|known| known.place != place) {
                        let (table, version) = (table.name.clone(), writer.version.clone());
                        found.push(Leftover {
                            table,
                            place,
                            path,
                            version,
                        });
                    }
                }
            }
        }
        found
    }

    /// `None` stands for the whole table.
    fn leftover_fields(self, writer: &Schema, written: &Table) -> Vec<Option<String>> {
        let name = &written.name;
        let readers = self.readers(name).into_iter();
        let Some(running) = self.old.table(name) else {
            return readers.map(|_| None).collect();
        };
        let paths = readers.flat_map(|reader| {
            let types = [
                (writer, &written.row),
                (self.old, &running.row),
                (self.new, reader),
            ];
            paths::find(types, |types| matches!(types, [Some(_), None, Some(_)]))
        });
        paths.map(Some).collect()
    }

    /// A leftover that a conversion would lose although the new version has its field. The report cannot count it, because
    /// the running version has no type for it.
    pub fn unread_leftover(self, writers: &[Schema]) -> Option<String> {
        let tables = writers
            .iter()
            .flat_map(|writer| writer.tables.iter().map(move |table| (writer, table)));
        for (writer, written) in tables {
            let name = &written.name;
            let is_counted = |path: &str| {
                self.old
                    .table(name)
                    .is_some_and(|old| paths::has((self.old, &old.row), path))
            };
            for old_type in self.old_types(name) {
                for path in paths::find([(writer, &written.row), (self.new, old_type)], |types| {
                    types[1].is_none()
                }) {
                    if !is_counted(&path)
                        && !self.reads(name, &path)
                        && self.still_has(name, &path)
                        && !self.drops(name, &path)
                    {
                        return Some(format!("{name}.{path}"));
                    }
                }
            }
        }
        None
    }

    /// The keys of the rows that are joined to an old row.
    pub fn joined_to(self, key: &[u8]) -> Vec<Vec<u8>> {
        self.related(
            key,
            |one, table| if one.is_of(table) { one.joined() } else { &[] },
        )
    }

    /// The keys of the rows to which an old row is joined.
    pub fn joining(self, key: &[u8]) -> Vec<Vec<u8>> {
        self.related(key, |one, table| {
            if one.joins(table) {
                &one.tables[..1]
            } else {
                &[]
            }
        })
    }

    fn related(
        self,
        key: &[u8],
        tables: impl Fn(&'a Conversion, &str) -> &'a [String],
    ) -> Vec<Vec<u8>> {
        let Some((table, primary)) = self.old.table_of(key) else {
            return Vec::new();
        };
        let names = self.conversions().flat_map(|one| tables(one, &table.name));
        let tables = names.filter_map(|name| self.old.table(name));
        let mut keys: Vec<_> = tables
            .map(|table| [&table.prefix(), primary].concat())
            .collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// The id that a new table's sequence must have reached, given the key of its last row. `None` if its ids are those of
    /// one old table, whose sequence it gets.
    pub fn last_id(self, report: &MigrationReport, last_key: &[u8]) -> Option<i64> {
        let (table, id) = self.new.id_of(last_key)?;
        let rows = report.tables.get(&table.name)?.rows.after;
        let sources = report
            .tables
            .values()
            .filter(|old| old.into.contains(&table.name));
        if let [only] = sources.collect::<Vec<_>>()[..]
            && only.rows.changed == 0
            && rows <= only.rows.before
        {
            return None;
        }
        Some(id)
    }
}

impl Schema {
    /// The table of a row, and its key if that is an id that a sequence could give out.
    pub fn id_of(&self, key: &[u8]) -> Option<(&Table, i64)> {
        let (table, mut primary) = self.table_of(key)?;
        let [name] = &table.key[..] else { return None };
        let ty = self.resolve(&self.field(table, name)?.ty);
        ty.integers()?;
        let id = value::integer(ty, &key::take(ty, &mut primary).ok()?).ok()?;
        Some((table, i64::try_from(id).ok().filter(|id| *id > 0)?))
    }
}
