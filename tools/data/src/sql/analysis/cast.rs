//! The rule for `CAST`. SQLite would take any unknown name for a numeric type, and any text for a number.

use sqlite3_parser::ast::{Expr, Type, TypeSize};

use super::value::{Ty, Value};
use crate::sql::Checked;
use crate::sql::casts::{self, Cast};
use crate::sql::decimal::DIGITS_MAX;

const TYPES: [(&str, Ty); 9] = [
    (
        "integer|int|bigint|smallint|tinyint|int2|int4|int8|signed",
        Ty::Integer,
    ),
    ("real|float|double|double precision|float4|float8", Ty::Real),
    ("decimal|numeric|dec", Ty::Decimal(0)),
    (
        "text|varchar|nvarchar|char|character|character varying|clob",
        Ty::Text,
    ),
    ("blob|bytea", Ty::Blob),
    ("boolean|bool", Ty::Boolean),
    ("uuid", Ty::Uuid),
    ("date", Ty::Date),
    (
        "timestamp|timestamptz|timestamp with time zone|timestamp without time zone|datetime",
        Ty::Timestamp,
    ),
];

pub(super) fn cast(value: Value, to: Option<&Type>) -> Checked<Value> {
    let name = to
        .map(|it| it.name.to_ascii_lowercase())
        .unwrap_or_default();
    let Some(&(_, ty)) = TYPES.iter().find(|it| it.0.split('|').any(|it| it == name)) else {
        return Err(format!(
            "there is no type {name}; cast to INTEGER, DECIMAL, REAL, BOOLEAN, DATE, TIMESTAMP, UUID, TEXT or BLOB, or call \
             time(), duration() or json()"
        ));
    };
    let size = |expr: &Expr| {
        expr.to_string()
            .replace(' ', "")
            .parse::<i16>()
            .map_err(|_| format!("{expr} is no size of a type"))
    };
    let size = match to.and_then(|it| it.size.as_ref()) {
        None => None,
        Some(TypeSize::MaxSize(digits)) => Some((size(digits)?, 0)),
        Some(TypeSize::TypeSize(digits, scale)) => Some((size(digits)?, size(scale)?)),
    };
    let converted = convert(value, ty, &name)?;
    match (ty, size) {
        (_, None) => Ok(converted),
        (Ty::Decimal(_), Some((precision @ 1.., scale)))
            if scale.unsigned_abs() <= DIGITS_MAX.into() =>
        {
            let sql = format!("hostd_fit({}, {precision}, {scale})", converted.sql);
            Ok(Value::new(sql, Ty::Decimal(scale.max(0) as u8)))
        }
        (Ty::Text, Some((length @ 1.., 0))) => {
            Ok(converted.like(format!("substr({}, 1, {length})", converted.sql)))
        }
        _ => Err(format!("{name} cannot have this size; leave it out")),
    }
}

/// `decimal(x)`, or a cast to a decimal.
pub(super) fn decimal(value: Value, cast: Cast) -> Checked<Value> {
    // A column has only its float, which the cast may round.
    let value = source_of_number(if value.is_column {
        value
    } else {
        value.exactly()
    })?;
    match value.ty {
        Ty::Decimal(_) => Ok(value),
        Ty::Quoted => value.parse(Ty::Decimal(0)),
        _ => value.convert(cast, Ty::Decimal(0)),
    }
}

/// A number, or text that a cast reads as one.
fn source_of_number(value: Value) -> Checked<Value> {
    match value.ty {
        Ty::Quoted | Ty::Any | Ty::Json | Ty::Text | Ty::Formatted => Ok(value),
        _ => value.number(),
    }
}

fn convert(value: Value, ty: Ty, name: &str) -> Checked<Value> {
    let is_text = value.ty.is_text() || matches!(value.ty, Ty::Null | Ty::Any);
    match ty {
        Ty::Integer => source_of_number(value)?.convert(casts::INTEGER, ty),
        Ty::Real => source_of_number(value.nearest())?.convert(casts::REAL, ty),
        Ty::Boolean => source_of_number(value)?.convert(casts::BOOLEAN, ty),
        Ty::Decimal(_) => decimal(value, casts::DECIMAL),
        Ty::Text => Ok(value.to_text()),
        _ if value.ty == ty => value.without_placeholder(),
        Ty::Blob if is_text => Ok(Value::new(format!("CAST({} AS BLOB)", value.sql), ty)),
        Ty::Uuid if is_text || value.ty == Ty::Blob => value.convert(casts::UUID, ty),
        Ty::Date if is_text || value.ty.is_time() => value.convert(casts::DATE, ty),
        Ty::Timestamp if is_text || value.ty.is_time() => value.convert(casts::TIMESTAMP, ty),
        _ if ty.is_time() => value.refuse(
            "a time",
            &format!(
                "for seconds, write datetime({}, 'unixepoch')",
                value.written
            ),
        ),
        _ => value.refuse(
            &format!("text, so it has no cast to {name}"),
            "cast it to TEXT first",
        ),
    }
}
