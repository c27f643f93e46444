//! A plugin's table as PostgreSQL has it: names, types, and values as text.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{Arc, Once};

use hostd_protocol::hex;
use hostd_schema::decimal::DIGITS_MAX;
use hostd_schema::{Cell, Dates, Fields, Schema, Type, Variant};
use serde_json::Value;

use crate::DataError;
use crate::Observer;
use crate::quoted;
use crate::source::SourceTable;

/// PostgreSQL cuts longer names off.
const NAME_BYTES_MAX: usize = 63;

/// Every table of PostgreSQL has these columns already.
const SYSTEM_COLUMNS: [&str; 6] = ["cmax", "cmin", "ctid", "tableoid", "xmax", "xmin"];

/// Text in PostgreSQL cannot have NUL. So that is this noncharacter and `0`, and the noncharacter itself is followed by `1`.
const ESCAPE: char = '\u{ffff}';

const ENUM_PREFIX: &str = "hostd_enum_";

pub(super) struct Table {
    pub(super) source: Arc<SourceTable>,
    pub(super) name: String,
    /// Schema and name, quoted.
    pub(super) path: String,
    pub(super) columns: Vec<Column>,
    /// See [`shape`].
    pub(super) shape: String,
    /// What is left out or has another name.
    pub(super) notes: Vec<String>,
    pub(super) observer: &'static dyn Observer,
    warned: Once,
    warned_of_zero: Once,
}

pub(super) struct Column {
    pub(super) name: String,
    /// As `format_type` prints it, or the [`path`] of an enum.
    pub(super) ty: String,
    /// The labels of its enum, as a list in SQL.
    pub(super) labels: Option<String>,
    pub(super) is_optional: bool,
    /// The position of its field in the primary key.
    pub(super) key: Option<usize>,
    field: usize,
    /// It has the nanoseconds that the field's own column cannot hold.
    is_remainder: bool,
}

impl Table {
    pub(super) fn new(
        source: Arc<SourceTable>,
        schema: &str,
        secrets: bool,
        dates: Dates,
        observer: &'static dyn Observer,
    ) -> Self {
        let (table, mut notes) = (&source.name, Vec::new());
        let hidden = source.schema.secret_fields(&source.table().row);
        if !secrets && !hidden.is_empty() {
            let hidden = Vec::from_iter(hidden).join(", ");
            notes.push(format!(
                "the secret fields of {table} are left out ({hidden}); --secrets includes them"
            ));
        }
        let fields = source.columns.iter().filter(|it| secrets || !it.is_secret);
        let precise = fields
            .clone()
            .filter(|it| matches!(it.ty, Type::Timestamp | Type::Time | Type::Duration));
        let mut taken = BTreeSet::from(SYSTEM_COLUMNS.map(str::to_owned));
        let mut columns = Vec::new();
        for (field, is_remainder) in fields
            .map(|it| (it, false))
            .chain(precise.map(|it| (it, true)))
        {
            let labels = labels(&field.ty);
            if labels.is_none() && field.ty.is_ordered_enum() {
                notes.push(format!("the column {} of {table} is text and sorts by name, because PostgreSQL cannot have its variants in an enum", field.name));
            }
            let (suffix, ty) = match (&labels, &field.ty) {
                _ if is_remainder => ("_ns", "smallint".into()),
                (Some(labels), _) => ("", path(schema, &enum_name(labels))),
                (_, Type::Decimal(scale)) => ("", format!("numeric({DIGITS_MAX},{scale})")),
                _ => ("", sql_type(field).into()),
            };
            let wanted = format!("{}{suffix}", field.name);
            let name = free_name(&wanted, &mut taken);
            if name != wanted {
                notes.push(format!("the column {wanted} of {table} is named {name}"));
            }
            columns.push(Column {
                name,
                ty,
                labels,
                is_optional: field.is_optional,
                key: source.table().key.iter().position(|it| *it == field.name),
                field: field.number,
                is_remainder,
            });
        }
        Self {
            name: name(table),
            path: path(schema, &name(table)),
            columns,
            shape: shape(&source.schema, source.table(), secrets, dates),
            notes,
            observer,
            warned: Once::new(),
            warned_of_zero: Once::new(),
            source,
        }
    }

    /// The columns of the primary key, in its order.
    pub(super) fn key(&self) -> Vec<&Column> {
        let mut key: Vec<_> = self.columns.iter().filter(|it| it.key.is_some()).collect();
        key.sort_by_key(|it| it.key);
        key
    }

    /// The statement that inserts or replaces the rows of a query.
    pub(super) fn upsert(&self, query: &str) -> String {
        let (all, new) = (list("", &self.columns), list("excluded.", &self.columns));
        format!(
            "INSERT INTO {} AS t ({all}) {query} ON CONFLICT ({}) DO UPDATE SET ({all}) = ROW({new})",
            self.path,
            list("", self.key())
        )
    }

    /// The values of some columns in a row; `None` for NULL.
    pub(super) fn values<'a>(
        &'a self,
        columns: &[&Column],
        row: &'a [u8],
    ) -> Result<Vec<Option<Cow<'a, str>>>, DataError> {
        let (layout, mut fields) = (self.source.layout(), Fields::default());
        let values = layout.split(row, &mut fields).and_then(|()| {
            let value = |column: &&Column| {
                let cell = self.source.columns[column.field].cell(fields.get(row, column.field))?;
                Ok(self.text(column, &cell))
            };
            columns.iter().map(value).collect()
        });
        values.map_err(|problem| {
            let SourceTable { plugin, name, .. } = &*self.source;
            DataError::Failed(format!(
                "a row of {name} cannot be read: {problem}; `hostctl data {plugin} {name}` names it"
            ))
        })
    }

    fn text<'a>(&self, column: &Column, cell: &Cell<'a>) -> Option<Cow<'a, str>> {
        let escaped = |text: &str, nul: &str| {
            if text.contains(nul) || text.contains(ESCAPE) {
                self.warned.call_once(|| {
                    self.observer.warn(&format!(
                        "PostgreSQL cannot hold NUL in text: in {}.{} it is written as U+FFFF and 0, and U+FFFF as U+FFFF and 1",
                        self.name, column.name
                    ));
                });
            }
            text.replace(ESCAPE, "\u{ffff}1").replace(nul, "\u{ffff}0")
        };
        let text = match *cell {
            Cell::Absent => return None,
            Cell::Text(text) if !text.contains(['\0', ESCAPE]) => return Some(text.into()),
            Cell::Text(text) => escaped(text, "\0"),
            Cell::Json(ref value) => {
                if has_negative_zero(value) {
                    self.warned_of_zero.call_once(|| {
                        self.observer.warn(&format!(
                            "jsonb cannot hold -0: in {}.{} it becomes 0",
                            self.name, column.name
                        ));
                    });
                }
                // What follows an escaped backslash is no escape.
                let json = cell.to_string();
                let parts = json.split(r"\\").map(|part| escaped(part, r"\u0000"));
                parts.collect::<Vec<_>>().join(r"\\")
            }
            Cell::Bytes(bytes) => format!(r"\x{}", hex(bytes)),
            Cell::Timestamp(ns) if column.is_remainder => ns.rem_euclid(1000).to_string(),
            Cell::Timestamp(ns) => Cell::Timestamp(ns - ns.rem_euclid(1000)).to_string(),
            Cell::Duration(ns) if column.is_remainder => (ns % 1000).to_string(),
            Cell::Duration(ns) => {
                let (seconds, micros) = (ns / 1_000_000_000, ns / 1000 % 1_000_000);
                format!(
                    "{}:{}:{}.{micros:06}",
                    seconds / 3600,
                    seconds / 60 % 60,
                    seconds % 60
                )
            }
            _ => cell.to_string(),
        };
        Some(text.into())
    }
}

fn has_negative_zero(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_negative_zero),
        Value::Object(fields) => fields.values().any(has_negative_zero),
        _ => value
            .as_f64()
            .is_some_and(|it| it == 0.0 && it.is_sign_negative()),
    }
}

/// The variants of an ordered enum, if PostgreSQL takes them as labels.
fn labels(ty: &Type) -> Option<String> {
    let Type::Enum(variants) = ty else {
        return None;
    };
    let labels = variants.iter().map(|Variant { name, rank, .. }| {
        let fits = rank.is_some() && name.len() <= NAME_BYTES_MAX && !name.contains(['\0', ESCAPE]);
        fits.then(|| format!("E'{}'", name.replace('\\', r"\\").replace('\'', "''")))
    });
    Some(labels.collect::<Option<Vec<_>>>()?.join(", ")).filter(|it| !it.is_empty())
}

/// Columns with the same variants share a type, so they can be compared. Other variants make another type.
fn enum_name(labels: &str) -> String {
    format!(
        "{ENUM_PREFIX}{}",
        hex(&blake3::hash(labels.as_bytes()).as_bytes()[..8])
    )
}

/// The name of an export's enum, without schema and quotes, if this type is one.
pub(super) fn enum_in(ty: &str) -> Option<&str> {
    ty[ty.rfind(ENUM_PREFIX)?..].strip_suffix('"')
}

fn sql_type(field: &hostd_schema::Column) -> &'static str {
    match field.ty {
        _ if field.is_json() => "jsonb",
        Type::Bool => "boolean",
        // Arithmetic on a `smallint` overflows too soon.
        Type::U8 | Type::I8 | Type::U16 | Type::I16 | Type::I32 => "integer",
        Type::U32 | Type::I64 => "bigint",
        Type::U64 => "numeric(20,0)",
        Type::F32 | Type::F64 => "double precision",
        Type::Bytes | Type::FixedBytes(_) => "bytea",
        Type::Timestamp | Type::Time => "timestamp with time zone",
        Type::Date => "date",
        Type::Uuid => "uuid",
        Type::Duration => "interval",
        _ => "text",
    }
}

/// A digest of all that decides what a stored row is in PostgreSQL. Comments, indexes and the names of types are not in it.
pub(super) fn shape(
    schema: &Schema,
    table: &hostd_schema::Table,
    secrets: bool,
    dates: Dates,
) -> String {
    let mut words = vec![format!("{:?}", (&table.name, &table.key))];
    let (mut types, mut seen) = (vec![&table.row], Vec::new());
    while let Some(ty) = types.pop() {
        let (word, inner): (String, Vec<&Type>) = match ty {
            Type::Ref(name) => {
                let known = seen.iter().position(|it| *it == name);
                seen.push(name);
                (
                    format!("ref {known:?}"),
                    Vec::from_iter(known.is_none().then(|| schema.resolve(ty))),
                )
            }
            Type::Option(item) => ("option".into(), vec![item]),
            Type::List(item) => ("list".into(), vec![item]),
            Type::Map(key, value) => ("map".into(), vec![key, value]),
            Type::Tuple(items) => (format!("tuple {}", items.len()), items.iter().collect()),
            Type::Record(fields) => {
                let shown = fields.iter().filter(|it| secrets || !it.secret);
                let defaults = shown
                    .clone()
                    .filter_map(|it| Some((&it.name, it.default.as_ref()?)));
                words.extend(defaults.map(|it| format!("default {it:?}")));
                let (names, inner): (Vec<_>, _) = shown.map(|it| (&it.name, &it.ty)).unzip();
                (format!("record {names:?}"), inner)
            }
            Type::Enum(variants) => {
                let names: Vec<_> = variants
                    .iter()
                    .map(|it| (&it.name, it.ty.is_some()))
                    .collect();
                words.extend(ty.is_ordered_enum().then(|| "ordered".into()));
                (format!("enum {names:?}"), ty.children())
            }
            Type::Time => (format!("time {}", dates.0), Vec::new()),
            scalar => (format!("{scalar:?}"), Vec::new()),
        };
        words.push(word);
        types.extend(inner);
    }
    hex(&blake3::hash(words.join("\n").as_bytes()).as_bytes()[..16])
}

/// A name that PostgreSQL keeps as it is. A longer one ends with a hash of itself.
pub(super) fn name(wanted: &str) -> String {
    if wanted.len() <= NAME_BYTES_MAX {
        return wanted.into();
    }
    let hash = hex(&blake3::hash(wanted.as_bytes()).as_bytes()[..4]);
    let end = wanted.floor_char_boundary(NAME_BYTES_MAX - hash.len() - 1);
    format!("{}_{hash}", &wanted[..end])
}

/// Appends `_` until the name is not taken.
fn free_name(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let mut wanted = wanted.to_owned();
    while !taken.insert(name(&wanted)) {
        wanted.push('_');
    }
    name(&wanted)
}

pub(super) fn path(schema: &str, table: &str) -> String {
    format!("{}.{}", quoted(schema), quoted(table))
}

/// The names of columns, each after `prefix`.
pub(super) fn list<'a>(prefix: &str, columns: impl IntoIterator<Item = &'a Column>) -> String {
    let names = columns
        .into_iter()
        .map(|it| format!("{prefix}{}", quoted(&it.name)));
    names.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::has_negative_zero;

    #[test]
    fn negative_zero_is_found_inside_a_value() {
        assert!(has_negative_zero(&json!({"a": [1, -0.0]})));
        assert!(!has_negative_zero(&json!(["-0.0", -0.01, 0.0])));
    }
}
