//! Reads one table of an SQLite file.

use std::path::Path;

use hostd_schema::Type;
use rusqlite::types::ValueRef;

use super::SqliteFile;
use crate::files::read::{Given, Origin, Rows, Stop, Target};
use crate::quoted;

/// From here on, a double does not hold every integer.
const EXACT_MAX: u64 = 1 << 53;

/// A float is taken for the inexact form of a decimal only up to this scale.
const NOISE_DECIMALS_MAX: usize = 8;

/// The number of decimals that a float such as 20.189999999999998 seems to stand for. `None` if it has no such noise.
pub(crate) fn decimals_without_noise(number: f64) -> Option<usize> {
    let text = number.abs().to_string();
    let (whole, fraction) = text.split_once('.')?;
    let significant = format!("{whole}{fraction}").trim_start_matches('0').len();
    // A difference of large amounts keeps their absolute error.
    let error_max = (number.abs() * 1e-14).max(1e-9);
    let is_near = |decimals: &usize| {
        let rounded = format!("{number:.decimals$}").parse::<f64>();
        fraction.len() >= decimals + 4 && rounded.is_ok_and(|it| (it - number).abs() <= error_max)
    };
    (significant >= 14).then(|| (0..=NOISE_DECIMALS_MAX).find(is_near))?
}

impl From<rusqlite::Error> for Stop {
    fn from(error: rusqlite::Error) -> Self {
        Self::Refused(format!("SQLite cannot read it: {error}"))
    }
}

pub(super) fn read(path: &Path, table: &str, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let file = SqliteFile::open(path)?;
    let database = &file.connection;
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
    read_query(&file, &format!("SELECT * FROM {}", quoted(table)), rows)
}

pub(crate) fn read_query(file: &SqliteFile, query: &str, rows: &mut Rows<'_>) -> Result<(), Stop> {
    let mut select = file.connection.prepare(query)?;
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
    Ok(file.check_unchanged()?)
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
    let is_exact_decimal =
        matches!(column.ty, Type::Decimal(_)) && rows.options_of(field).round.is_none();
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
        ValueRef::Real(number)
            if is_exact_decimal && let Some(decimals) = decimals_without_noise(number) =>
        {
            let value = if column.is_secret {
                "the value".into()
            } else {
                format!("'{number}'")
            };
            // Other rows may need all decimals of the field.
            let decimals = match column.ty {
                Type::Decimal(scale) if usize::from(scale) <= NOISE_DECIMALS_MAX => scale.into(),
                _ => decimals,
            };
            let option = rows.option_for(field, &format!("round={decimals}"));
            let text = format!(
                "{value} has the error of a calculation with floats; round the column with {option}"
            );
            rows.problem(position, &column.name, &text);
            Ok(())
        }
        // These are its shortest digits. A larger float may have lost some before its point.
        ValueRef::Real(number) if takes_number && number.abs() < EXACT_MAX as f64 => {
            set(Given::Number(&number.to_string()))?;
            if is_exact_decimal && format!("{number:.14e}").parse() != Ok(number) {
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
