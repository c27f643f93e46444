//! The types that SQLite lacks, and the functions that rewritten queries call for them.
//!
//! Each value has one form whose bytes sort as the values do, so SQLite compares, groups and joins them without help. A collation
//! would not do: SQLite loses that of a column in each function, and passes an explicit one on to unrelated results.

use hostd_schema::{Cell, Type, Variant, uuid};
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Error, Result};

use super::decimal::{Decimal, Rounding};
use super::values::{big_integer, ranked, text_of, unranked};
use crate::source::Source;

pub(super) const OVERFLOW: &str = "a decimal needs more than 38 digits; round(x, 4) shortens a factor or a quotient, and CAST(x AS REAL) computes with floats";
pub(super) const NO_NUMBER: &str = "a decimal is combined with text or bytes; write decimal(x) for text that is a number, or CAST(x AS TEXT) for the decimal";
const FLOAT: &str = "a decimal is combined with a float, which is not exact; write decimal(x) for the float's digits, or CAST(x AS REAL) for the decimal";

/// A quotient has at least so many decimals before it is rounded.
const QUOTIENT_PLACES: u8 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exact {
    /// Text in lower case.
    Uuid,
    /// A blob of rank and name. The number is the enum's position in [`Enums`].
    Ranked(usize),
    /// A blob that has no scale. It is shown with at least so many decimals.
    Decimal(u8),
}

impl Exact {
    /// Whether values of the two can be compared as they are.
    pub(super) fn is_like(self, other: Self) -> bool {
        self == other || matches!((self, other), (Self::Decimal(_), Self::Decimal(_)))
    }

    /// The decimals that it is shown with.
    pub(super) fn scale(self) -> u8 {
        if let Self::Decimal(scale) = self {
            scale
        } else {
            0
        }
    }
}

/// The value that a blob of one of these types stands for.
pub(super) fn decode(value: ValueRef<'_>, scale: u8) -> Option<Cell<'_>> {
    let blob = value.as_blob().ok()?;
    let number = Decimal::decode(blob).map(|it| it.cell(scale));
    number.or_else(|| unranked(blob).map(Cell::Text))
}

/// The ordered enums of all columns. Those with the same variants count as one type.
pub(super) struct Enums(Vec<Vec<Variant>>);

impl Enums {
    pub(super) fn of(source: &Source) -> Self {
        let columns = source.all_tables().iter().flat_map(|it| &it.columns);
        let ordered = columns.filter_map(|column| match &column.ty {
            Type::Enum(variants) if column.ty.is_ordered_enum() => Some(variants.clone()),
            _ => None,
        });
        Self(ordered.collect())
    }

    pub(super) fn exact(&self, ty: &Type) -> Option<Exact> {
        match ty {
            Type::Decimal(scale) => Some(Exact::Decimal(*scale)),
            Type::Uuid => Some(Exact::Uuid),
            Type::Enum(variants) => self
                .0
                .iter()
                .position(|it| it == variants)
                .map(Exact::Ranked),
            _ => None,
        }
    }

    /// The blob of a variant. The error lists the variants.
    pub(super) fn encode(&self, number: usize, name: &str) -> Result<Vec<u8>, String> {
        let names = self
            .0
            .get(number)
            .into_iter()
            .flatten()
            .map(|it| it.name.as_str());
        let rank = names.clone().position(|it| it == name);
        rank.map(|rank| ranked(rank as u32, name)).ok_or_else(|| {
            format!(
                "an ordered enum is compared with a value that it never has; its variants are '{}'",
                names.collect::<Vec<_>>().join("', '")
            )
        })
    }
}

pub(super) fn refusal(text: &str) -> Error {
    Error::UserFunctionError(text.into())
}

pub(super) fn number(value: ValueRef<'_>) -> Result<Decimal> {
    let number = match value {
        ValueRef::Integer(number) => Decimal::new(number.into(), 0),
        ValueRef::Blob(blob) => {
            Decimal::decode(blob).or_else(|| Decimal::new(big_integer(blob)?.into(), 0))
        }
        ValueRef::Real(_) => return Err(refusal(FLOAT)),
        _ => None,
    };
    number.ok_or_else(|| refusal(NO_NUMBER))
}

fn blob(result: Option<Decimal>) -> Result<Value> {
    Ok(result.ok_or_else(|| refusal(OVERFLOW))?.encode().into())
}

/// Adds a function that is NULL if an argument is.
fn add(
    connection: &Connection,
    name: &str,
    arguments: i32,
    apply: impl Fn(&Context<'_>) -> Result<Value> + Send + 'static,
) -> Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    connection.create_scalar_function(name, arguments, flags, move |call| {
        let has_null = (0..call.len()).any(|it| call.get_raw(it) == ValueRef::Null);
        if has_null {
            Ok(Value::Null)
        } else {
            apply(call)
        }
    })
}

pub(super) fn register(connection: &Connection, enums: Enums) -> Result<()> {
    add(connection, "decimal", 1, |call| {
        let digits = match call.get_raw(0) {
            ValueRef::Real(float) => format!("{float:e}"),
            ValueRef::Text(_) => call.get(0)?,
            other => return blob(Some(number(other)?)),
        };
        blob(Decimal::parse(digits.trim()))
            .map_err(|_| refusal("decimal() takes a number of at most 38 digits, such as '-12.30'"))
    })?;
    add(connection, "hostd_decimal", 1, |call| {
        blob(Some(number(call.get_raw(0))?))
    })?;
    add(connection, "hostd_text", 2, |call| {
        decode(call.get_raw(0), call.get(1)?)
            .map_or_else(|| call.get(0), |it| Ok(it.to_string().into()))
    })?;
    add(connection, "hostd_uuid", 1, |call| {
        let bytes = match call.get_raw(0) {
            ValueRef::Blob(bytes) => bytes.try_into().ok(),
            other => text_of(other).and_then(uuid::parse),
        };
        bytes.map_or_else(|| call.get(0), |it| Ok(uuid::show(&it).into()))
    })?;
    // The third argument says whether a value must be a variant.
    add(connection, "hostd_variant", 3, move |call| {
        let name = text_of(call.get_raw(0)).unwrap_or_default();
        match enums.encode(call.get::<u32>(1)? as usize, name) {
            Ok(blob) => Ok(blob.into()),
            Err(problem) if call.get(2)? => Err(refusal(&problem)),
            Err(_) => call.get(0),
        }
    })?;
    register_arithmetic(connection)
}

fn register_arithmetic(connection: &Connection) -> Result<()> {
    /// The last argument is the scale with which the result is shown.
    type Binary = fn(Decimal, Decimal, u8) -> Option<Decimal>;
    let operators: [(&str, bool, Binary); 5] = [
        ("hostd_add", false, |x, y, _| {
            x.aligned(y, i128::checked_add)
        }),
        ("hostd_subtract", false, |x, y, _| {
            x.aligned(y, i128::checked_sub)
        }),
        ("hostd_multiply", false, |x, y, _| x.times(y)),
        ("hostd_mod", true, |x, y, _| x.aligned(y, i128::checked_rem)),
        ("hostd_divide", true, |x, y, scale| {
            x.over(y, scale.max(QUOTIENT_PLACES))
        }),
    ];
    for (name, divides, apply) in operators {
        add(connection, name, 3, move |call| {
            let (x, y) = (number(call.get_raw(0))?, number(call.get_raw(1))?);
            // As for SQLite's own numbers.
            if divides && y.units == 0 {
                return Ok(Value::Null);
            }
            blob(apply(x, y, call.get(2)?))
        })?;
    }
    for (name, rounding) in [
        ("hostd_round", Rounding::Nearest),
        ("hostd_floor", Rounding::Floor),
        ("hostd_ceil", Rounding::Ceiling),
        ("hostd_ceiling", Rounding::Ceiling),
        ("hostd_trunc", Rounding::Truncate),
    ] {
        add(connection, name, 2, move |call| {
            let places = call.get(1).map_err(|_| {
                refusal("round() takes a whole number of decimals, as in round(x, 2)")
            })?;
            blob(number(call.get_raw(0))?.round(places, rounding))
        })?;
    }
    add(connection, "hostd_abs", 1, |call| {
        let x = number(call.get_raw(0))?;
        blob(Decimal::new(x.units.abs(), x.scale.into()))
    })?;
    add(connection, "hostd_integer", 1, |call| {
        let whole = number(call.get_raw(0))?.round(0, Rounding::Truncate);
        let whole = whole
            .and_then(|it| it.units.try_into().ok())
            .map(Value::Integer);
        whole
            .ok_or_else(|| refusal("a decimal is too large for CAST(x AS INTEGER); write trunc(x)"))
    })
}
