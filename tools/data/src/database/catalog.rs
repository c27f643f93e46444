//! What a database says about its tables, in its own names.

use hostd_schema::Type;
use serde::Deserialize;

use super::gaps::Gaps;
use crate::DataError;
use crate::files::read::{self, Pointer};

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
    /// Whether other tables inherit from it, so that a query also finds their rows.
    pub(super) has_children: bool,
    pub(super) columns: Vec<Column>,
    pub(super) key: Vec<String>,
    pub(super) indexes: Vec<Index>,
    pub(super) references: Vec<Reference>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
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
    /// Whether its values only name content elsewhere in the database, as an `oid` does.
    pub(super) is_pointer: bool,
    pub(super) collation: Collation,
    /// The user's options for it.
    #[serde(skip)]
    pub(super) reading: read::Options,
    /// An option that its import needs and the user has not given, as `OPTION=VALUE`.
    pub(super) needed_option: Option<String>,
}

/// Which texts count as equal.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Collation {
    #[default]
    Exact,
    IgnoresCase,
    /// Some different texts are equal, by a rule that hostd does not have.
    Other,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Index {
    pub(super) name: String,
    /// An expression has the empty name, until `indexes` has read it.
    pub(super) columns: Vec<String>,
    /// For each of the columns.
    pub(super) collations: Vec<Collation>,
    pub(super) is_unique: bool,
    /// Its `CREATE INDEX` statement, if it has an expression or a condition.
    pub(super) definition: Option<String>,
    /// What a row must satisfy to be in it: columns, each with its test.
    #[serde(skip)]
    pub(super) conditions: Vec<(String, Test)>,
}

/// What a partial index asks of one column.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Test {
    IsNull,
    IsNotNull,
    /// With a literal of SQL.
    Equals(String),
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

impl Catalog {
    /// Gives each column its options.
    pub(super) fn set_options(&mut self, options: &read::Options) -> Result<(), DataError> {
        let mut unused: Vec<_> = options.per_column.iter().collect();
        for table in &mut self.tables {
            for column in &mut table.columns {
                let place = format!("{}.{}", table.name, column.name);
                column.reading = options.of_column(|it| it == place);
                column.is_optional |= column.reading.has_own("null");
                unused.retain(|it| it.column != place);
                let can_follow = matches!(
                    &*column.declared,
                    "oid" | "bigint" | "text" | "character varying"
                ) && !column.is_array;
                if column.reading.pointer == Some(Pointer::Follow) && !can_follow {
                    return Err(DataError::Usage(format!(
                        "{place} cannot have the numbers of large objects; pointer=keep imports its values as they are"
                    )));
                }
            }
        }
        unused.first().map_or(Ok(()), |it| {
            Err(DataError::Usage(format!(
                "--read '{it}' names no TABLE.COLUMN of the database"
            )))
        })
    }
}

impl Column {
    /// The type that an option for this column asks for.
    pub(super) fn requested_type(&self) -> Option<Type> {
        let is_text = matches!(&*self.declared, "text" | "character varying");
        match (self.reading.pointer, self.reading.round) {
            (Some(Pointer::Follow), _) => Some(if is_text { Type::Text } else { Type::Bytes }),
            (_, Some(decimals)) => Some(Type::Decimal(decimals)),
            _ if self.reading.duration.is_some() => Some(Type::Duration),
            _ if !self.reading.has_own("unix-time") => None,
            _ => Some(if self.declared == "date" {
                Type::Date
            } else {
                Type::Timestamp
            }),
        }
    }
}

impl Table {
    /// What follows `FROM`. With `is_only`, the query leaves out the rows of child tables.
    pub(super) fn source(&self, is_only: bool) -> String {
        format!("{}{}", if is_only { "ONLY " } else { "" }, self.path)
    }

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

/// The error for a column whose values cannot have its [`Column::requested_type`].
pub(super) fn words_refused(place: &str) -> DataError {
    DataError::Usage(format!(
        "{place} has words, which the import cannot read with round, duration or unix-time; leave the option out, or name a placeholder \
         with --read '{place}:null=TEXT'"
    ))
}

/// A field, and the column that fills it. `None` stands for the number of the row.
pub(super) type Selected<'a> = (String, Option<&'a Column>);

/// The difference of a decimal whose column declares no scale.
pub(super) const SCALE_OF_VALUES: &str =
    "no scale is declared, so the decimal has that of the present values";
