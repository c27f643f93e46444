//! The values of fields, and those inside their JSON, with the types that the schema gives them.

use hostd_schema::Type;

use super::shape::Shape;
use super::value::{Ty, Unit, Value, string};
use crate::sql::{Checked, casts};

/// A column of this type.
pub(super) fn stored(shape: Shape, sql: String) -> Value {
    let ty = match *shape.ty {
        _ if shape.is_json() => Ty::Json,
        _ if shape.ty.is_ordered_enum() => Ty::Ranked,
        Type::Bool => Ty::Boolean,
        Type::F32 | Type::F64 => Ty::Real,
        Type::Decimal(scale) => Ty::Decimal(scale),
        Type::Uuid => Ty::Uuid,
        Type::Text | Type::Enum(_) => Ty::Text,
        Type::Bytes | Type::FixedBytes(_) => Ty::Blob,
        Type::Time | Type::Timestamp => Ty::Timestamp,
        Type::Date => Ty::Date,
        _ => Ty::Integer,
    };
    let unit = if *shape.ty == Type::Duration {
        Unit::Nanoseconds
    } else {
        Unit::None
    };
    Value {
        unit,
        shape: Some(shape),
        ..Value::new(sql, ty)
    }
}

/// What SQLite takes out of typed JSON, converted to the form that a column has. Bytes and durations stay text.
pub(super) fn in_json(shape: Shape, sql: String) -> Checked<Value> {
    let value = stored(shape.clone(), sql);
    let ty = value.ty;
    match (ty, &*shape.ty) {
        (_, Type::Any | Type::Unit | Type::Option(_)) => Ok(Value::new(value.sql, Ty::Any)),
        (Ty::Blob, _) | (_, Type::Duration) => Ok(Value::new(value.sql, Ty::Text)),
        (Ty::Ranked, _) => Ok(value.like(format!(
            "hostd_variant({}, {}, false)",
            value.sql,
            string(&shape.variants())
        ))),
        (_, Type::U64) => value.convert(casts::WIDE_INTEGER, ty),
        (Ty::Real, _) => value.convert(casts::REAL, ty),
        (Ty::Decimal(_), _) => value.convert(casts::DECIMAL, ty),
        (Ty::Timestamp, _) => value.convert(casts::TIMESTAMP, ty),
        _ => Ok(value),
    }
}

/// The value at a path in a document. `sql` takes it out, as `->>` does.
pub(super) fn extracted(document: &Value, path: &Value, sql: String) -> Checked<Value> {
    // The type `any` says nothing about the value.
    match document.shape_at(path).filter(|it| *it.ty != Type::Any) {
        Some(shape) => in_json(shape, sql),
        None => Ok(Value {
            json_text: Some(format!(
                "iif(typeof({sql}) IN ('integer', 'real'), ({}) -> ({}) || '', {sql})",
                document.sql, path.sql
            )),
            ..Value::new(sql, Ty::Any)
        }),
    }
}
