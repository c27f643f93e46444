//! What a database says about its tables, in its own names.

use std::collections::{BTreeMap, BTreeSet};

use hostd_schema::Type;
use serde::{Deserialize, Serialize};

/// The tables of an SQLite file, or of one schema in PostgreSQL.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Catalog {
    pub(super) tables: Vec<Table>,
    pub(super) gaps: Gaps,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Table {
    pub(super) name: String,
    /// What follows `FROM` in a query of its rows.
    pub(super) path: String,
    pub(super) columns: Vec<Column>,
    pub(super) key: Vec<String>,
    pub(super) indexes: Vec<Index>,
    pub(super) references: Vec<Reference>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Column {
    pub(super) name: String,
    /// The name of its type in lower case, without domains and arrays.
    pub(super) declared: String,
    /// The declared precision and scale of a number.
    pub(super) digits: Option<(i32, i32)>,
    pub(super) is_array: bool,
    /// The labels of its enum, in their order.
    pub(super) labels: Vec<String>,
    pub(super) is_optional: bool,
    /// An expression of SQL.
    pub(super) default: Option<String>,
    /// The path of the sequence that fills it in PostgreSQL.
    pub(super) sequence: Option<String>,
    pub(super) comment: String,
    /// The type that is chosen for it, without the option. An enum is a [`Type::Ref`] to `declared`.
    pub(super) ty: Type,
    /// Whether it has timestamps without a time zone.
    pub(super) needs_zone: bool,
}

/// An index over whole columns and all rows.
#[derive(Clone, Deserialize)]
pub(super) struct Index {
    pub(super) columns: Vec<String>,
    pub(super) is_unique: bool,
}

/// A foreign key.
#[derive(Deserialize)]
pub(super) struct Reference {
    pub(super) columns: Vec<String>,
    pub(super) table: String,
    /// The columns of the other table.
    pub(super) targets: Vec<String>,
    /// As SQL writes it, such as `SET NULL`.
    pub(super) on_delete: String,
    pub(super) acts_on_update: bool,
}

/// What a plugin does not get from its database: each difference, with the objects that it concerns.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Gaps(BTreeMap<String, BTreeSet<String>>);

impl Gaps {
    pub(super) fn add(&mut self, difference: &str, object: impl Into<String>) {
        self.0
            .entry(difference.into())
            .or_default()
            .insert(object.into());
    }

    /// Only those that leave out whole tables.
    pub(super) fn of_tables(mut self) -> Self {
        let kinds = [
            "virtual tables",
            "foreign tables",
            "tables of other schemas",
        ];
        self.0
            .retain(|difference, _| kinds.iter().any(|it| difference.starts_with(it)));
        self
    }

    /// One line for each difference.
    pub fn lines(&self) -> Vec<String> {
        let line = |(difference, objects): (_, &BTreeSet<String>)| {
            let objects: Vec<_> = objects.iter().map(String::as_str).collect();
            format!("{difference}: {}", objects.join(", ")).replace(char::is_control, " ")
        };
        self.0.iter().map(line).collect()
    }
}

impl Table {
    pub(super) fn position(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|it| it.name == column)
    }

    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        self.position(name).map(|at| &self.columns[at])
    }

    /// Names some columns in a message.
    pub(super) fn place(&self, columns: &[String]) -> String {
        match columns {
            [one] => format!("{}.{one}", self.name),
            several => format!("{}({})", self.name, several.join(", ")),
        }
    }
}

/// A field, and the column that fills it. `None` stands for the number of the row.
pub(super) type Selected<'a> = (String, Option<&'a Column>);

/// The difference of a decimal whose column declares no scale.
pub(super) const SCALE_OF_VALUES: &str =
    "no scale is declared, so the decimal has that of the present values";
