//! Turns a catalog into the tables of a schema. It must not know which database the catalog is from.

use std::collections::BTreeSet;
use std::mem::take;

use hostd_schema::{Field, ForeignKey, OnDelete, Schema, Type, Variant};

use super::catalog::{Catalog, Column, Gaps, Index, Reference, Table};
use super::{defaults, names};

/// The limit of the SDK for Rust.
const KEY_FIELDS_MAX: usize = 6;

/// The tables of a plugin that can hold a database.
#[derive(Debug)]
pub struct Design {
    /// Only tables, whose rows are records in place, and the enums to which these refer.
    pub schema: Schema,
    /// What the schema does not express.
    pub gaps: Gaps,
    /// Whether an import must be told the time zone of some timestamps.
    pub needs_zone: bool,
}

impl Design {
    pub(super) fn of(
        Catalog {
            mut tables,
            mut gaps,
        }: Catalog,
    ) -> Self {
        for table in &mut tables {
            choose_key(table, &mut gaps);
        }
        match_types(&mut tables);
        let needs_zone = tables
            .iter()
            .flat_map(|it| &it.columns)
            .any(|it| it.needs_zone);
        let mut design = Self {
            schema: Schema::default(),
            gaps,
            needs_zone,
        };
        let names = names::tables(&tables);
        for (table, name) in tables.iter().zip(&names) {
            design.note_name(&table.name, &table.name, name);
            let (fields, added) = names::fields(table);
            let named = |columns: &[String]| -> Vec<String> {
                columns
                    .iter()
                    .filter_map(|it| table.position(it))
                    .map(|at| fields[at].clone())
                    .collect()
            };
            let (mut row, mut key) = (design.row(table, &fields), named(&table.key));
            if key.is_empty() {
                key.push(added.clone());
                row.insert(
                    0,
                    Field {
                        name: added,
                        ty: Type::I64,
                        ..Field::default()
                    },
                );
            }
            let (mut indexes, mut taken) = (Vec::new(), BTreeSet::new());
            for index in design.indexes(table) {
                let fields = named(&index.columns);
                let name = names::take(
                    &names::ascii(&format!("by {}", fields.join(" "))),
                    &mut taken,
                );
                indexes.push(hostd_schema::Index {
                    name,
                    fields,
                    unique: index.is_unique,
                    ..Default::default()
                });
            }
            let mut references = Vec::<ForeignKey>::new();
            for reference in &table.references {
                let Some((parent, columns, on_delete)) =
                    design.reference(&tables, table, reference)
                else {
                    continue;
                };
                let (fields, table) = (named(&columns), names[parent].clone());
                if !references
                    .iter()
                    .any(|it| it.fields == fields && it.table == table)
                {
                    references.push(ForeignKey {
                        fields,
                        table,
                        on_delete,
                    });
                }
            }
            let (name, row) = (name.clone(), Type::Record(row));
            design.schema.tables.push(hostd_schema::Table {
                name,
                row,
                key,
                indexes,
                watchable: false,
                references,
            });
        }
        design
    }

    /// Snake case alone is not worth a note.
    fn note_name(&mut self, place: &str, old: &str, new: &str) {
        let letters = |name: &str| name.replace([' ', '_', '-'], "").to_lowercase();
        if letters(old) != letters(new) {
            self.gaps.add("renamed", format!("{place} to {new}"));
        }
    }

    /// The fields of the key get its order among themselves, because Rust and Go take that from the struct.
    fn row(&mut self, table: &Table, names: &[String]) -> Vec<Field> {
        let mut key = table.key.iter().filter_map(|it| table.position(it));
        let field = |(at, column): (usize, &Column)| {
            let at = if table.key.contains(&column.name) {
                key.next().unwrap_or(at)
            } else {
                at
            };
            self.field(table, &table.columns[at], &names[at])
        };
        table.columns.iter().enumerate().map(field).collect()
    }

    fn field(&mut self, table: &Table, column: &Column, name: &str) -> Field {
        let place = format!("{}.{}", table.name, column.name);
        self.note_name(&place, &column.name, name);
        if !column.labels.is_empty() {
            let variant = |(name, rank): (&String, u32)| Variant {
                name: name.clone(),
                ty: None,
                rank: Some(rank),
            };
            let variants = column.labels.iter().zip(0..).map(variant).collect();
            self.schema
                .types
                .insert(column.declared.clone(), Type::Enum(variants));
        }
        let mut default = None;
        if let Some(expression) = column
            .default
            .as_deref()
            .filter(|it| !defaults::is_null(it))
        {
            if !column.is_optional && !table.key.contains(&column.name) {
                default = defaults::encode(&self.schema, &column.ty, expression);
            }
            if default.is_none() {
                self.gaps.add(
                    "defaults are left out, except constants of required fields outside the key",
                    place,
                );
            }
        }
        let ty = column.ty.clone();
        Field {
            name: name.into(),
            ty: if column.is_optional {
                Type::Option(Box::new(ty))
            } else {
                ty
            },
            secret: false,
            default,
            summary: column.comment.clone(),
        }
    }

    /// Without those that repeat the primary key or another index.
    fn indexes(&mut self, table: &Table) -> Vec<Index> {
        let mut kept = Vec::<Index>::new();
        for mut index in table.indexes.iter().cloned() {
            let mut seen = BTreeSet::new();
            index.columns.retain(|it| seen.insert(it.clone()));
            if index
                .columns
                .iter()
                .filter_map(|it| table.column(it))
                .any(|it| it.is_array)
            {
                self.gaps.add(
                    "indexes over whole arrays are left out",
                    table.place(&index.columns),
                );
            } else if let Some(same) = kept.iter_mut().find(|it| it.columns == index.columns) {
                same.is_unique |= index.is_unique;
            } else if table.key != index.columns
                && (index.is_unique || !table.key.starts_with(&index.columns))
            {
                kept.push(index);
            }
        }
        kept
    }

    /// The position of the other table, the columns in the order of its key, and what a deletion does.
    fn reference(
        &mut self,
        tables: &[Table],
        table: &Table,
        reference: &Reference,
    ) -> Option<(usize, Vec<String>, OnDelete)> {
        let mut note = |difference| self.gaps.add(difference, table.place(&reference.columns));
        let Some((parent, pairs)) = resolve(tables, table, reference) else {
            note(
                "foreign keys to anything but the primary key of one of these tables are left out",
            );
            return None;
        };
        if pairs
            .iter()
            .any(|(own, key)| table.columns[*own].ty != key.ty)
        {
            note("foreign keys between different types are left out");
            return None;
        }
        if reference.acts_on_update {
            note(
                "ON UPDATE is left out, so a command that changes a key must change the referring rows",
            );
        }
        let columns = pairs.iter().map(|(own, _)| &table.columns[*own]);
        let on_delete = match &*reference.on_delete {
            "CASCADE" => OnDelete::Cascade,
            "SET NULL" if columns.clone().all(|it| it.is_optional) => OnDelete::Absent,
            "NO ACTION" | "RESTRICT" => OnDelete::Refuse,
            _ => {
                note("ON DELETE cannot be expressed, so the deletion is refused");
                OnDelete::Refuse
            }
        };
        Some((
            parent,
            columns.map(|it| it.name.clone()).collect(),
            on_delete,
        ))
    }
}

/// Takes the primary key, or else a unique index. If none of them can be a key, the key stays empty.
fn choose_key(table: &mut Table, gaps: &mut Gaps) {
    let can_be_key = |columns: &[String]| {
        let fits = |it: &Column| {
            !it.is_optional && !matches!(it.ty, Type::F32 | Type::F64 | Type::List(_))
        };
        (1..=KEY_FIELDS_MAX).contains(&columns.len())
            && BTreeSet::from_iter(columns).len() == columns.len()
            && columns.iter().all(|it| table.column(it).is_some_and(fits))
    };
    if can_be_key(&table.key) {
        return;
    }
    let unique = table
        .indexes
        .iter()
        .find(|it| it.is_unique && can_be_key(&it.columns))
        .cloned();
    if !table.key.is_empty() {
        table.indexes.push(Index {
            columns: take(&mut table.key),
            is_unique: true,
        });
    }
    if let Some(Index { columns, .. }) = unique {
        gaps.add(
            "there is no usable primary key, so a unique index becomes it",
            table.place(&columns),
        );
        table.key = columns;
    } else {
        gaps.add(
            "there is no usable primary key, so the import numbers the rows",
            table.place(&[names::fields(table).1]),
        );
    }
}

/// The position of the other table, and each column of its key after the position of the column that refers to it.
fn resolve<'a>(
    tables: &'a [Table],
    table: &Table,
    reference: &Reference,
) -> Option<(usize, Vec<(usize, &'a Column)>)> {
    let at = tables.iter().position(|it| it.name == reference.table)?;
    let pair = |name: &String| {
        let (own, _) = reference
            .columns
            .iter()
            .zip(&reference.targets)
            .find(|(_, target)| *target == name)?;
        Some((table.position(own)?, tables[at].column(name)?))
    };
    let pairs: Vec<_> = tables[at].key.iter().map(pair).collect::<Option<_>>()?;
    (pairs.len() == reference.columns.len()).then_some((at, pairs))
}

/// Gives a number the type of the key to which it refers: SQL lets a `smallint` refer to an `integer`.
fn match_types(tables: &mut [Table]) {
    let is_exact = |ty: &Type| ty.integers().is_some() || matches!(ty, Type::Decimal(_));
    // A key can refer to another key, and no chain is longer than this.
    for _ in 0..tables.len() {
        let mut changes = Vec::new();
        for (at, table) in tables.iter().enumerate() {
            let resolved = table
                .references
                .iter()
                .filter_map(|it| resolve(tables, table, it));
            for (own, key) in resolved.flat_map(|(_, pairs)| pairs) {
                let ty = &table.columns[own].ty;
                if *ty != key.ty && is_exact(ty) && is_exact(&key.ty) {
                    changes.push((at, own, key.ty.clone()));
                }
            }
        }
        if changes.is_empty() {
            break;
        }
        for (table, column, ty) in changes {
            tables[table].columns[column].ty = ty;
        }
    }
}
