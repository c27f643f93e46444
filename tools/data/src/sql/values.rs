//! Fields as values of SQLite, which must compare and sort as their keys do.
//!
//! SQLite sorts NULL, numbers, text and blobs in this order. It has no NaN and no integers from 2^63 on, so NaN is text, and
//! such an integer is a blob of 20 characters. Both then sort after all other numbers.
//!
//! Decimals and ordered enums are blobs whose bytes sort as the values do, so SQLite compares, groups and joins them without help. A
//! collation would not do: SQLite loses that of a column in each function, and passes an explicit one on to unrelated results.

use std::cmp::Ordering;

use hostd_schema::{Cell, Column, Type};
use rusqlite::types::ValueRef;
use serde_json::Value;

use super::decimal::Decimal;

/// The collation of timestamps and dates.
pub(super) const INSTANT: &str = "instant";

pub(super) const DAY_NS: i128 = 86_400_000_000_000;

/// Below this, floats and integers are the same.
pub(super) const EXACT_FLOATS: f64 = (1u64 << 53) as f64;

pub(super) const NAN: &[u8] = b"NaN";

/// The first byte of the blob for a variant of an ordered enum.
const RANKED: u8 = 0xf8;

/// The type of a column in SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Boolean,
    Integer,
    Duration,
    Real,
    Text,
    Blob,
    Timestamp,
    Date,
    Json,
    Decimal,
    /// An ordered enum.
    Ranked,
    Uuid,
}

/// For each kind, its name and then a word that gives it its affinity.
const DECLARED: [(Kind, &str); 12] = [
    (Kind::Boolean, "boolean integer"),
    (Kind::Integer, "integer"),
    (Kind::Duration, "duration integer"),
    (Kind::Real, "real"),
    (Kind::Text, "text"),
    (Kind::Blob, "blob"),
    (Kind::Timestamp, "timestamp text"),
    (Kind::Date, "date text"),
    (Kind::Json, "json text"),
    (Kind::Decimal, "decimal blob"),
    (Kind::Ranked, "enum blob"),
    (Kind::Uuid, "uuid text"),
];

impl Kind {
    /// The type is no option and no reference.
    pub(super) fn of(ty: &Type) -> Self {
        match ty {
            Type::Bool => Self::Boolean,
            Type::Duration => Self::Duration,
            Type::F32 | Type::F64 => Self::Real,
            Type::Decimal(_) => Self::Decimal,
            Type::Uuid => Self::Uuid,
            Type::Enum(variants) if variants.iter().any(|it| it.ty.is_some()) => Self::Json,
            _ if ty.is_ordered_enum() => Self::Ranked,
            Type::Text | Type::Enum(_) => Self::Text,
            Type::Bytes | Type::FixedBytes(_) => Self::Blob,
            Type::Time | Type::Timestamp => Self::Timestamp,
            Type::Date => Self::Date,
            _ if ty.integers().is_some() => Self::Integer,
            _ => Self::Json,
        }
    }

    pub(super) fn declared(self) -> &'static str {
        DECLARED[self as usize].1
    }

    pub(super) fn declared_as(declared: &str) -> Option<Self> {
        DECLARED
            .iter()
            .find(|it| it.1.eq_ignore_ascii_case(declared))
            .map(|it| it.0)
    }

    pub(super) fn name(self) -> &'static str {
        self.declared().split(' ').next().unwrap_or_default()
    }

    pub(super) fn collation(self) -> &'static str {
        match self {
            Self::Timestamp | Self::Date => INSTANT,
            _ => "binary",
        }
    }
}

pub(super) fn text_of(value: ValueRef<'_>) -> Option<&str> {
    match value {
        ValueRef::Text(text) => str::from_utf8(text).ok(),
        _ => None,
    }
}

/// An item of a list, as `MATCH` compares it.
pub(super) fn item_text(value: ValueRef<'_>) -> Option<String> {
    match value {
        ValueRef::Integer(number) => Some(number.to_string()),
        ValueRef::Blob(digits) => big_integer(digits).map(|it| it.to_string()),
        _ => text_of(value).map(str::to_owned),
    }
}

pub(super) fn big_digits(number: u64) -> String {
    format!("{number:20}")
}

/// The reverse of [`big_digits`], for an integer from 2^63 on.
pub(super) fn big_integer(digits: &[u8]) -> Option<u64> {
    let number = str::from_utf8(digits).ok()?.trim_start().parse().ok()?;
    (i64::try_from(number).is_err() && big_digits(number).as_bytes() == digits).then_some(number)
}

/// The blob for a variant of an ordered enum.
pub(super) fn ranked(rank: u32, name: &str) -> Vec<u8> {
    [&[RANKED][..], &rank.to_be_bytes(), name.as_bytes()].concat()
}

/// The name in a blob from [`ranked`].
pub(super) fn unranked(blob: &[u8]) -> Option<&str> {
    str::from_utf8(blob.strip_prefix(&[RANKED])?.get(size_of::<u32>()..)?).ok()
}

/// The decimal, variant or large integer that a blob stands for. A decimal is shown with at least this scale.
pub(super) fn decode(value: ValueRef<'_>, scale: u8) -> Option<Cell<'_>> {
    let blob = value.as_blob().ok()?;
    let number = Decimal::decode(blob).map(|it| it.cell(scale));
    number
        .or_else(|| unranked(blob).map(Cell::Text))
        .or_else(|| Some(Cell::Integer(big_integer(blob)?.into())))
}

/// Hands `take` the value that SQLite gets for a cell.
#[inline]
pub(super) fn to_sql<T>(
    column: &Column,
    cell: &Cell<'_>,
    take: impl FnOnce(ValueRef<'_>) -> T,
) -> T {
    let number = match cell {
        Cell::Integer(number) => *number,
        Cell::Duration(nanos) => (*nanos).into(),
        Cell::Bool(value) => (*value).into(),
        Cell::Absent | Cell::Json(Value::Null) => return take(ValueRef::Null),
        Cell::Float(number) if number.is_nan() => return take(ValueRef::Text(NAN)),
        Cell::Float(number) => return take(ValueRef::Real(*number)),
        &Cell::Decimal(units, scale) => {
            return take(ValueRef::Blob(&Decimal { units, scale }.encode()));
        }
        Cell::Text(name) if column.ty.is_ordered_enum() => {
            return take(ValueRef::Blob(&ranked(
                column.rank(name).unwrap_or_default(),
                name,
            )));
        }
        Cell::Text(text) => return take(ValueRef::Text(text.as_bytes())),
        Cell::Json(Value::String(variant)) => return take(ValueRef::Text(variant.as_bytes())),
        Cell::Bytes(bytes) => return take(ValueRef::Blob(bytes)),
        Cell::Timestamp(unix_ns) => return take(ValueRef::Text(&Cell::sortable_instant(*unix_ns))),
        Cell::Date(_) | Cell::Json(_) | Cell::Uuid(_) => {
            return take(ValueRef::Text(cell.to_string().as_bytes()));
        }
    };
    match i64::try_from(number) {
        Ok(number) => take(ValueRef::Integer(number)),
        Err(_) => take(ValueRef::Blob(big_digits(number as u64).as_bytes())),
    }
}

/// A value of the result. An expression has no `kind`.
pub(super) fn from_sql(value: ValueRef<'_>, kind: Option<Kind>) -> Cell<'_> {
    match value {
        ValueRef::Null => Cell::Absent,
        ValueRef::Integer(number @ (0 | 1)) if kind == Some(Kind::Boolean) => {
            Cell::Bool(number == 1)
        }
        ValueRef::Integer(number) => Cell::Integer(number.into()),
        ValueRef::Real(number) => Cell::Float(number),
        ValueRef::Blob(bytes) => match big_integer(bytes) {
            Some(number) if kind != Some(Kind::Blob) => Cell::Integer(number.into()),
            _ => Cell::Bytes(bytes),
        },
        ValueRef::Text(bytes) => {
            let Ok(text) = str::from_utf8(bytes) else {
                return Cell::Bytes(bytes);
            };
            let typed = match kind {
                Some(Kind::Timestamp) if is_sortable(bytes) => {
                    Cell::parse_instant(text).map(Cell::Timestamp)
                }
                Some(Kind::Json) if text.starts_with(['[', '{']) => {
                    serde_json::from_str(text).ok().map(Cell::Json)
                }
                _ => None,
            };
            typed.unwrap_or(Cell::Text(text))
        }
    }
}

fn is_sortable(text: &[u8]) -> bool {
    text.len() == 30 && matches!((text[10], text[28], text[29]), (b'T', b'0'..=b'9', b'Z'))
}

/// The collation [`INSTANT`]: the order of bytes, once each time has the same form.
pub(super) fn compare_instants(one: &[u8], other: &[u8]) -> Ordering {
    if one.len() == 10 && other.len() == 10 {
        return one.cmp(other);
    }
    let forms = [one, other].map(sortable);
    let [one, other] = [(one, &forms[0]), (other, &forms[1])]
        .map(|(text, form)| form.as_ref().map_or(text, |it| it));
    one.cmp(other)
}

/// The form that timestamps have in rows, if this is a time in another.
fn sortable(text: &[u8]) -> Option<[u8; 30]> {
    let text = str::from_utf8(text).ok().filter(|_| !is_sortable(text))?;
    Cell::parse_instant(text).map(Cell::sortable_instant)
}
