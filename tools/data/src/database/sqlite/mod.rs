//! Reads an SQLite file, all in one transaction.

mod types;

use std::path::Path;
use std::rc::Rc;

use hostd_schema::Type;
use rusqlite::{Params, Row};

use self::types::Seen;
use super::catalog::{Catalog, Collation, Column, Index, Reference, Selected, Table};
use super::gaps::{Gaps, Loss};
use super::indexes;
use crate::files::load::{Reader, SqliteFile, read_query};
use crate::{DataError, quoted};

pub(super) struct Sqlite(Rc<SqliteFile>);

impl Sqlite {
    pub(super) fn open(path: &Path) -> Result<Self, DataError> {
        Ok(Self(Rc::new(SqliteFile::open(path).map_err(unreadable)?)))
    }

    pub(super) fn finish(&self) -> Result<(), DataError> {
        self.0.check_unchanged().map_err(unreadable)
    }

    pub(super) fn count(&self, query: &str) -> Result<i64, DataError> {
        self.0
            .connection
            .query_row(query, [], |row| row.get(0))
            .map_err(unreadable)
    }

    /// The rows of a query, as tuples.
    fn all<T>(&self, query: &str, parameters: impl Params) -> Result<Vec<T>, DataError>
    where
        T: for<'a> TryFrom<&'a Row<'a>, Error = rusqlite::Error>,
    {
        let mut query = self.0.connection.prepare(query).map_err(unreadable)?;
        let rows = query.query_map(parameters, |row| T::try_from(row));
        rows.and_then(Iterator::collect).map_err(unreadable)
    }

    pub(super) fn catalog(&self) -> Result<Catalog, DataError> {
        let query = "SELECT s.name, coalesce(l.type, s.type), sql FROM sqlite_schema s
            LEFT JOIN pragma_table_list l ON l.name = s.name AND s.type = 'table'
            WHERE s.name NOT GLOB 'sqlite_*' ORDER BY 1";
        let Catalog {
            mut tables,
            mut gaps,
        } = Catalog::default();
        for (name, kind, sql) in self.all::<(String, String, String)>(query, [])? {
            match &*kind {
                "table" => {
                    note_clauses(&name, &sql, &mut gaps);
                    tables.push(Table {
                        path: quoted(&name),
                        columns: self.columns(&name, &sql, &mut gaps)?,
                        key: self.key(&name)?,
                        indexes: self.indexes(&name)?,
                        has_children: false,
                        references: self.references(&name)?,
                        name,
                    });
                }
                "view" => gaps.add(Loss::Other, "views are left out", name),
                "trigger" => gaps.add(Loss::Rule, "triggers are left out", name),
                "virtual" => gaps.add(
                    Loss::Data,
                    "virtual tables are left out, with their rows",
                    name,
                ),
                // SQLite goes by the name, so this may be the user's own table, which a full-text index only reads.
                "shadow" if name.ends_with("_content") => {
                    gaps.add(
                        Loss::Data,
                        "virtual tables' content tables are left out",
                        name,
                    );
                }
                _ => {}
            }
        }
        Ok(Catalog { tables, gaps })
    }

    fn columns(&self, table: &str, sql: &str, gaps: &mut Gaps) -> Result<Vec<Column>, DataError> {
        let collated = indexes::collated_columns(sql);
        let query = r#"SELECT name, lower(type), NOT "notnull", dflt_value, hidden FROM pragma_table_xinfo(?)"#;
        let column =
            |(name, ty, is_optional, default, is_generated): (String, String, _, _, bool)| {
                if is_generated {
                    gaps.add(
                        Loss::Rule,
                        "generated columns become plain fields",
                        format!("{table}.{name}"),
                    );
                }
                let (declared, size) = ty
                    .trim_end_matches(')')
                    .split_once('(')
                    .unwrap_or((&ty, ""));
                let (precision, scale) = size.split_once(',').unwrap_or((size, "0"));
                let digits = precision.trim().parse().ok().zip(scale.trim().parse().ok());
                let is_exact = collated.as_ref().is_some_and(|it| !it.contains(&name));
                Column {
                    collation: if is_exact {
                        Collation::Exact
                    } else {
                        Collation::Other
                    },
                    name,
                    declared: declared.trim().into(),
                    digits,
                    is_optional,
                    default,
                    ..Column::default()
                }
            };
        Ok(self.all(query, [table])?.into_iter().map(column).collect())
    }

    fn key(&self, table: &str) -> Result<Vec<String>, DataError> {
        let names = self.all(
            "SELECT name FROM pragma_table_xinfo(?) WHERE pk ORDER BY pk",
            [table],
        )?;
        Ok(names.into_iter().map(|(name,)| name).collect())
    }

    /// With that of the primary key, which may have a collation.
    fn indexes(&self, table: &str) -> Result<Vec<Index>, DataError> {
        let query = r#"SELECT l.name, "unique", partial, sql FROM pragma_index_list(?) l
            LEFT JOIN sqlite_schema s ON s.name = l.name AND type = 'index' ORDER BY 1"#;
        let mut indexes = Vec::new();
        for (name, is_unique, is_partial, sql) in
            self.all::<(String, bool, bool, Option<String>)>(query, [table])?
        {
            let parts: Vec<(Option<String>, String)> = self.all(
                "SELECT name, upper(coll) FROM pragma_index_xinfo(?) WHERE key",
                [&name],
            )?;
            let collation = |name: &str| match name {
                "BINARY" => Collation::Exact,
                "NOCASE" => Collation::IgnoresCase,
                _ => Collation::Other,
            };
            indexes.push(Index {
                name,
                is_unique,
                definition: sql.filter(|_| is_partial || parts.iter().any(|it| it.0.is_none())),
                collations: parts.iter().map(|it| collation(&it.1)).collect(),
                columns: parts
                    .into_iter()
                    .map(|it| it.0.unwrap_or_default())
                    .collect(),
                conditions: Vec::new(),
            });
        }
        Ok(indexes)
    }

    /// A foreign key may spell names in another case, leave out the other table's key, or name a table that is gone.
    fn references(&self, table: &str) -> Result<Vec<Reference>, DataError> {
        let query = r#"SELECT seq = 0, "from",
            coalesce((SELECT name FROM sqlite_schema WHERE type = 'table' AND name = f."table" COLLATE NOCASE), ''),
            coalesce((SELECT name FROM pragma_table_xinfo(f."table") WHERE coalesce(name = f."to" COLLATE NOCASE, pk = f.seq + 1)), ''),
            on_delete, on_update NOT IN ('NO ACTION', 'RESTRICT')
            FROM pragma_foreign_key_list(?) f ORDER BY id DESC, seq"#;
        let mut references = Vec::<Reference>::new();
        for (is_first, column, table, target, on_delete, acts_on_update) in
            self.all(query, [table])?
        {
            if let (false, Some(last)) = (is_first, references.last_mut()) {
                last.columns.push(column);
                last.targets.push(target);
            } else {
                references.push(Reference {
                    columns: vec![column],
                    table,
                    targets: vec![target],
                    on_delete,
                    acts_on_update,
                });
            }
        }
        Ok(references)
    }

    pub(super) fn choose_types(&self, table: &mut Table, gaps: &mut Gaps) -> Result<(), DataError> {
        if self.has_table("django_migrations")? {
            read_as_django(table, gaps);
        }
        let mut seen: Vec<_> = table.columns.iter().map(Seen::new).collect();
        let mut query = self
            .0
            .connection
            .prepare(&format!("SELECT * FROM {}", table.path))
            .map_err(unreadable)?;
        let mut rows = query.raw_query();
        while let Some(row) = rows.next().map_err(unreadable)? {
            for (position, seen) in seen.iter_mut().enumerate() {
                seen.add(
                    row.get_ref(position).map_err(unreadable)?,
                    &table.columns[position].reading,
                );
            }
        }
        for (column, seen) in table.columns.iter_mut().zip(seen) {
            let place = format!("{}.{}", table.name, column.name);
            if seen.has_word && column.requested_type().is_some() {
                return Err(super::catalog::words_refused(&place));
            }
            let (ty, difference) = seen.choose(column);
            if let Some(difference) = difference {
                gaps.add(Loss::Other, difference, &place);
            }
            // A primary key can have NULL in SQLite.
            column.is_optional &= seen.has_null || !table.key.contains(&column.name);
            column.needs_zone = ty == Type::Timestamp && seen.lacks_zone;
            if let (Type::Decimal(scale), true, None) = (&ty, seen.has_noise, column.reading.round)
            {
                let difference = "calculations with floats have left errors such as 20.189999999999998, so the import needs round=N";
                gaps.add(Loss::Other, difference, place);
                column.needed_option = Some(format!("round={scale}"));
            }
            column.ty = ty;
        }
        // SQLite enforces foreign keys only on request. Its check fails if one of them names no unique columns.
        let query = "SELECT DISTINCT parent FROM pragma_foreign_key_check(?)";
        for (parent,) in self
            .all::<(String,)>(query, [&table.name])
            .unwrap_or_default()
        {
            let difference = "the import refuses references to missing rows; `PRAGMA foreign_key_check` lists them";
            gaps.add(
                Loss::Other,
                difference,
                format!("{} to {parent}", table.name),
            );
        }
        Ok(())
    }

    fn has_table(&self, name: &str) -> Result<bool, DataError> {
        let found = self.all::<(bool,)>("SELECT 1 FROM sqlite_schema WHERE name = ?", [name])?;
        Ok(!found.is_empty())
    }

    pub(super) fn last_id(&self, table: &Table) -> Result<Option<i64>, DataError> {
        if !self.has_table("sqlite_sequence")? {
            return Ok(None);
        }
        let ids = self.all(
            "SELECT CAST(seq AS INTEGER) FROM sqlite_sequence WHERE name = ?",
            [&table.name],
        )?;
        Ok(ids.into_iter().filter_map(|(id,)| id).max())
    }

    pub(super) fn reader(&self, table: &Table, selected: &[Selected<'_>]) -> Reader {
        // An application may know its rows by their rowid.
        let has_rowid = table.key.is_empty() && table.column("_rowid_").is_none();
        let number = if has_rowid {
            "_rowid_"
        } else {
            "row_number() OVER ()"
        };
        let value = |(field, column): &Selected<'_>| {
            format!(
                "{} AS {}",
                column.map_or(number.into(), |it| quoted(&it.name)),
                quoted(field)
            )
        };
        let values: Vec<_> = selected.iter().map(value).collect();
        let (connection, query) = (
            Rc::clone(&self.0),
            format!("SELECT {} FROM {}", values.join(", "), table.path),
        );
        Box::new(move |rows| read_query(&connection, &query, rows))
    }
}

/// Django declares only its UUIDs as `char(32)`. Its durations are `bigint`, as large integers are, so only the user can tell these apart.
fn read_as_django(table: &mut Table, gaps: &mut Gaps) {
    for column in &mut table.columns {
        let mut ids = table
            .references
            .iter()
            .flat_map(|it| &it.columns)
            .chain(&table.key);
        let difference = match (&*column.declared, column.digits) {
            _ if column.requested_type().is_some() => continue,
            ("char", Some((32, 0))) => {
                column.declared = "uuid".into();
                "Django's char(32) is read as a UUID, which is printed with hyphens"
            }
            ("bigint", _) if ids.all(|it| *it != column.name) => {
                "Django's bigint stays an integer; for a DurationField, which counts microseconds, add --read TABLE.COLUMN:duration=us"
            }
            _ => continue,
        };
        gaps.add(
            Loss::Other,
            difference,
            format!("{}.{}", table.name, column.name),
        );
    }
}

/// No pragma lists these clauses. Their words are reserved, so outside of quotes they are never names.
fn note_clauses(table: &str, sql: &str, gaps: &mut Gaps) {
    for word in sql.split(|it: char| it.is_whitespace() || "(),".contains(it)) {
        match &*word.to_ascii_lowercase() {
            "check" => gaps.add(Loss::Rule, "checks are left out", table),
            "collate" => gaps.add(Loss::Other, "collations are left out", table),
            _ => {}
        }
    }
}

fn unreadable(error: impl std::fmt::Display) -> DataError {
    DataError::Usage(format!("SQLite cannot read the file: {error}"))
}
