//! The rules for references and totals in a schema, and the indexes that hostd adds for references.

use std::collections::BTreeSet;
use std::fmt;

use crate::compare::type_name;
use crate::{ForeignKey, Index, OnDelete, Schema, Table, Totals, Type};

/// The most references of a table, and the most sums of an index.
const REFERENCES_MAX: usize = 64;
const SUMS_MAX: usize = 16;

impl Schema {
    /// Gives each reference an index that finds the referring rows, unless it has one.
    pub(crate) fn index_references(&mut self) {
        let mut tables = std::mem::take(&mut self.tables);
        for table in &mut tables {
            for reference in table.references.iter().take(REFERENCES_MAX) {
                if self.order_of(table, reference).is_none() {
                    table.indexes.push(Index {
                        name: format!("{}_reference", reference.fields.join("_")),
                        fields: reference.fields.clone(),
                        ..Index::default()
                    });
                }
            }
        }
        self.tables = tables;
    }

    /// The first order that has all rows, and begins with the exact fields of a reference: 0 for the primary key, 1 for the first index.
    pub fn order_of(&self, table: &Table, reference: &ForeignKey) -> Option<usize> {
        // A row without items is not in an index over a list.
        let is_list = |name: &String| matches!(self.type_of(table, name), Ok((Type::List(_), _)));
        let indexes = table.indexes.iter().map(|it| (&it.fields, it.is_plain()));
        std::iter::once((&table.key, true))
            .chain(indexes)
            .position(|(fields, is_plain)| {
                is_plain && fields.starts_with(&reference.fields) && !fields.iter().any(is_list)
            })
    }

    /// Whether the rows of this version certainly keep a reference of the next one. A new default lets rows refer to
    /// something that have referred to nothing.
    pub fn ensures(&self, next: &Schema, table: &str, reference: &ForeignKey) -> bool {
        let default =
            |schema: &Schema, name: &str| schema.field(schema.table(table)?, name)?.default.clone();
        let mut all = self.table(table).into_iter().flat_map(|it| &it.references);
        all.any(|own| own.is_like(reference))
            && reference
                .fields
                .iter()
                .all(|name| default(self, name) == default(next, name))
    }

    pub(crate) fn validate_relations(&self, table: &Table) -> Result<(), String> {
        if table.references.len() > REFERENCES_MAX {
            return Err(format!("it has more than {REFERENCES_MAX} references"));
        }
        for (number, reference) in table.references.iter().enumerate() {
            if table.references[..number]
                .iter()
                .any(|it| it.is_like(reference))
            {
                return Err(format!("it has the reference {reference} twice"));
            }
            self.validate_reference(table, reference)
                .map_err(|problem| format!("reference {reference}: {problem}"))?;
        }
        for index in &table.indexes {
            if let Some(totals) = &index.totals {
                self.validate_totals(table, index, totals)
                    .map_err(|problem| format!("index `{}`: {problem}", index.name))?;
            }
        }
        Ok(())
    }

    fn validate_reference(&self, table: &Table, reference: &ForeignKey) -> Result<(), String> {
        let parent = self.table(&reference.table).ok_or_else(|| {
            format!(
                "the plugin has no table `{}`; add it to its tables",
                reference.table
            )
        })?;
        if reference.fields.len() != parent.key.len() {
            return Err(format!(
                "it needs one field for each field of the primary key ({})",
                parent.key.join(", ")
            ));
        }
        let mut can_be_absent = false;
        for (name, key) in reference.fields.iter().zip(&parent.key) {
            let ((own, is_optional), (wanted, _)) =
                (self.type_of(table, name)?, self.type_of(parent, key)?);
            // Integers of all widths have the same keys.
            if own != wanted && own.integers().zip(wanted.integers()).is_none() {
                return Err(format!(
                    "field `{name}` is {}, but must have the type of `{key}` in `{}`, which is {}, or be an option of it",
                    type_name(own),
                    parent.name,
                    type_name(wanted)
                ));
            }
            if self.field(table, name).is_some_and(|field| field.secret) {
                return Err(format!(
                    "field `{name}` cannot be secret, because errors name both rows"
                ));
            }
            can_be_absent |= is_optional;
        }
        if reference.on_delete == OnDelete::Absent && !can_be_absent {
            return Err(
                "it cannot become absent; make its field optional, or let it refuse or cascade"
                    .into(),
            );
        }
        Ok(())
    }

    fn validate_totals(&self, table: &Table, index: &Index, totals: &Totals) -> Result<(), String> {
        if totals.depth_in(index) > index.fields.len() {
            return Err(format!(
                "the depth of its totals can be at most {}, the number of its fields",
                index.fields.len()
            ));
        }
        if totals.sums.len() > SUMS_MAX
            || BTreeSet::from_iter(&totals.sums).len() < totals.sums.len()
        {
            return Err(format!(
                "it can sum at most {SUMS_MAX} fields, and each once"
            ));
        }
        for name in &totals.sums {
            if !self.type_of(table, name)?.0.has_sums() {
                return Err(format!(
                    "it cannot sum `{name}`: only integers, decimals and durations have exact sums"
                ));
            }
        }
        Ok(())
    }

    /// The resolved type of a field without its option, and whether it has one.
    pub(crate) fn type_of<'a>(
        &'a self,
        table: &'a Table,
        name: &str,
    ) -> Result<(&'a Type, bool), String> {
        let field = self.field(table, name);
        let field =
            field.ok_or_else(|| format!("the rows of `{}` have no field `{name}`", table.name))?;
        Ok(self.without_option(&field.ty))
    }
}

impl Type {
    pub(crate) fn has_sums(&self) -> bool {
        self.integers().is_some() || matches!(self, Type::Decimal(_) | Type::Duration)
    }
}

impl Totals {
    /// For how many leading fields they are kept.
    pub fn depth_in(&self, index: &Index) -> usize {
        self.depth.map_or(index.fields.len(), usize::from)
    }
}

impl ForeignKey {
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (&self.fields, &self.table) == (&other.fields, &other.table)
    }
}

/// Such as `customer -> customers`.
impl fmt::Display for ForeignKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} -> {}", self.fields.join(", "), self.table)
    }
}
