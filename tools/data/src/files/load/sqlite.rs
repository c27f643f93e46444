//! Reads one table of an SQLite file.

use std::path::Path;

use hostd_schema::Type;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, OpenFlags};

use crate::files::read::{Given, Origin, Rows, Stop, Target};
use crate::quoted;

/// From here on, a double does not hold every integer.
const EXACT_MAX: u64 = 1 << 53;

impl From<rusqlite::Error> for Stop {
    fn from(error: rusqlite::Error) -> Self {
        Self::Refused(format!("SQLite cannot read it: {error}"))
    }
}

pub(super) fn read(path: &Path, table: &str, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let database = Connection::open_with_flags(
        path,
        OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX,
    )?;
    database.execute_batch("PRAGMA trusted_schema = OFF")?;
    let mut tables =
        database.prepare("SELECT name FROM sqlite_schema WHERE type IN ('table', 'view')")?;
    let tables: Vec<String> = tables
        .query_map([], |row| row.get(0))?
        .collect::<Result<_, _>>()?;
    if !tables.iter().any(|name| name.eq_ignore_ascii_case(table)) {
        return Err(Stop::Refused(format!(
            "it has no table {table}; name one with --from-table: {}",
            tables.join(", ")
        )));
    }
    read_query(&database, &format!("SELECT * FROM {}", quoted(table)), rows)
}

pub(crate) fn read_query(
    database: &Connection,
    query: &str,
    rows: &mut Rows<'_>,
) -> Result<(), Stop> {
    let mut select = database.prepare(query)?;
    rows.origin = Origin::Database;
    let targets = rows.header(&select.column_names().collect::<Vec<_>>())?;
    let mut found = select.raw_query();
    for number in 1.. {
        let Some(row) = found.next()? else { break };
        if !rows.begin(number) {
            continue;
        }
        for (position, target) in targets.iter().enumerate() {
            match *target {
                Target::Field(field) => set(rows, position, field, row.get_ref(position)?)?,
                Target::Unknown => rows.problem(
                    position,
                    "",
                    "the column has no name; use --ignore with its number",
                ),
                Target::Ignored => {}
            }
        }
        rows.name_key(&targets, |position| match row.get_ref(position) {
            Ok(ValueRef::Integer(number)) => number.to_string(),
            Ok(ValueRef::Real(number)) => number.to_string(),
            Ok(ValueRef::Text(text)) => String::from_utf8_lossy(text).into(),
            Ok(ValueRef::Blob(bytes)) => hostd_protocol::hex(bytes),
            _ => String::new(),
        });
        rows.end()?;
    }
    Ok(())
}

/// SQLite lets any column have values of any type.
fn set(
    rows: &mut Rows<'_>,
    position: usize,
    field: usize,
    value: ValueRef<'_>,
) -> Result<(), Stop> {
    let column = &rows.columns[field];
    let takes_number = rows.takes_number(field);
    let mut set = |given: Given<'_>| rows.set(position, field, given);
    let is_float = matches!(column.ty, Type::F32 | Type::F64);
    match value {
        ValueRef::Null => set(Given::Absent),
        ValueRef::Blob(bytes) => set(Given::Bytes(bytes)),
        ValueRef::Text(bytes) => {
            set(str::from_utf8(bytes).map_or(Given::Bytes(bytes), Given::Text))
        }
        ValueRef::Integer(number) if matches!(column.ty, Type::Bool | Type::Text) => {
            set(Given::Text(&number.to_string()))
        }
        ValueRef::Real(number) if column.ty == Type::Text => {
            set(Given::Text(&format!("{number:?}")))
        }
        ValueRef::Integer(number) if takes_number => set(Given::Number(&number.to_string())),
        // These are its shortest digits. A larger float may have lost some before its point.
        ValueRef::Real(number) if takes_number && number.abs() < EXACT_MAX as f64 => {
            set(Given::Number(&number.to_string()))?;
            if matches!(column.ty, Type::Decimal(_))
                && format!("{number:.14e}").parse() != Ok(number)
            {
                rows.warn(position, field, "SQLite has stored this decimal as a float, so digits after the 15th may not be those that were written");
            }
            Ok(())
        }
        ValueRef::Integer(number) => set(Given::Json(&number.into())),
        ValueRef::Real(number) if number.is_infinite() => set(Given::Text(&number.to_string())),
        ValueRef::Real(number)
            if !is_float && number.fract() == 0.0 && number.abs() < EXACT_MAX as f64 =>
        {
            set(Given::Json(&(number as i64).into()))
        }
        ValueRef::Real(number) => set(Given::Json(&number.into())),
    }
}
