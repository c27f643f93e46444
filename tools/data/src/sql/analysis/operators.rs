//! The rules for arithmetic and for the operators on text.

use hostd_schema::Type;
use sqlite3_parser::ast::Operator;

use super::fields;
use super::shape::Shape;
use super::unify::{Use, nanoseconds, same_unit, unify};
use super::value::{Ty, Unit, Value};
use crate::sql::decimal::DIGITS_MAX;
use crate::sql::number::FLOAT_REMAINDER;
use crate::sql::{Checked, casts};

/// Makes numbers of two operands, and returns their common type. Functions convert between these in each row.
pub(super) fn numbers(left: Value, right: Value) -> Checked<(Value, Value, Ty)> {
    let (mut left, mut right) = match (left.ty, right.ty) {
        (Ty::Quoted, Ty::Quoted) => return left.refuse("a number", "write it without quotes"),
        (Ty::Quoted, _) => right
            .number()
            .and_then(|right| Ok((left.parse(right.ty)?, right)))?,
        (_, Ty::Quoted) => left
            .number()
            .and_then(|left| Ok((right.parse(left.ty)?, left)))
            .map(|(right, left)| (left, right))?,
        _ => (left.number()?, right.number()?),
    };
    if left.ty.max(right.ty).is_decimal() {
        (left, right) = (left.exactly(), right.exactly());
        if let Some(float) = [&left, &right].into_iter().find(|it| it.ty == Ty::Real) {
            let advice = format!(
                "write decimal({}) for its digits, or CAST(x AS REAL) for the decimal",
                float.written
            );
            return float.refuse("exact", &advice);
        }
    }
    let ty = left.ty.max(right.ty);
    Ok((left, right, ty))
}

/// The unit of a result of arithmetic.
fn result_unit(both: &mut [Value; 2], operator: Operator) -> Checked<Unit> {
    if !matches!(operator, Operator::Multiply | Operator::Divide) {
        same_unit(both)?;
        return Ok(both[0].unit.max(both[1].unit));
    }
    let [left, right] = &*both;
    let is_duration = |it: &Value| matches!(it.unit, Unit::Nanoseconds | Unit::Scaled);
    let (duration, factor) = match (is_duration(left), is_duration(right), operator) {
        (true, false, _) => (left, right),
        (false, true, Operator::Multiply) => (right, left),
        _ => return Ok(Unit::None),
    };
    let is_multiple = operator == Operator::Multiply && factor.ty == Ty::Integer;
    Ok(if is_multiple {
        duration.unit
    } else {
        Unit::Scaled
    })
}

/// `+`, `-`, `*`, `/` and `%`.
pub(super) fn arithmetic(left: Value, operator: Operator, right: Value) -> Checked<Value> {
    let (x, y) = (&left.written, &right.written);
    if operator == Operator::Subtract && left.ty.is_time() && right.ty.is_time() {
        return Err(format!(
            "SQLite would subtract only the years; write unixepoch({x}) - unixepoch({y}) for seconds, or julianday({x}) - \
             julianday({y}) for days"
        ));
    }
    let mut both = [left, right];
    let unit = result_unit(&mut both, operator)?;
    let is_inexact = both.iter().any(Value::is_inexact);
    let [left, right] = both;
    let (mut left, right, mut ty) = numbers(left, right)?;
    let is_exact = ty == Ty::Real && !is_inexact;
    let name = match operator {
        Operator::Add => "add",
        Operator::Subtract => "subtract",
        Operator::Multiply => {
            if ty.is_decimal() {
                ty = Ty::Decimal((left.ty.scale() + right.ty.scale()).min(DIGITS_MAX));
            }
            "multiply"
        }
        Operator::Modulus if is_inexact => return Err(FLOAT_REMAINDER.into()),
        Operator::Modulus => "remainder",
        _ if is_exact => "divide",
        _ => {
            // Both floats may be integers in a row.
            if ty == Ty::Real && !(right.ty == Ty::Real && right.constant.is_some()) {
                left = left.convert(casts::REAL, ty)?;
            }
            let sql = format!("hostd_divide({}, {}, {})", left.sql, right.sql, ty.scale());
            return Ok(Value {
                unit,
                ..Value::new(sql, ty)
            });
        }
    };
    let function = format!("hostd_{}{name}(", if is_exact { "exact_" } else { "" });
    // `a + b + c` is one call, because SQLite limits the nesting of calls.
    let earlier = left
        .sql
        .strip_prefix(&function)
        .and_then(|it| it.strip_suffix(')'));
    let sql = format!("{function}{}, {})", earlier.unwrap_or(&left.sql), right.sql);
    Ok(Value {
        unit,
        is_rounded: operator == Operator::Divide,
        ..Value::new(sql, ty)
    })
}

/// `||` takes all types as they are printed.
pub(super) fn concatenate(left: Value, right: Value) -> Checked<Value> {
    let is_unit = |text: &str| {
        ["second", "minute", "hour", "day"].contains(&text.trim().trim_end_matches('s'))
    };
    if left.unit == Unit::Nanoseconds && right.text().is_some_and(is_unit) {
        return Err(nanoseconds(&left));
    }
    if right.unit == Unit::Nanoseconds && matches!(left.text(), Some("+" | "-")) {
        return Err(nanoseconds(&right));
    }
    let ty = match (left.ty, right.ty) {
        (Ty::Blob, Ty::Blob) => {
            return Ok(Value::new(
                format!("CAST({} || {} AS BLOB)", left.sql, right.sql),
                Ty::Blob,
            ));
        }
        (Ty::Blob, _) | (_, Ty::Blob) => {
            return Err("|| joins a blob only with a blob; write hex(x) or CAST(x AS TEXT)".into());
        }
        (ty, _) if ty.is_time() || matches!(ty, Ty::Formatted | Ty::Digits) => Ty::Formatted,
        _ => Ty::Text,
    };
    Ok(Value::new(
        format!("{} || {}", left.shown().sql, right.shown().sql),
        ty,
    ))
}

/// The operands of `LIKE` or `GLOB`: the text, the pattern, and perhaps the escape character.
pub(super) fn pattern(operands: Vec<Value>, ignores_case: bool) -> Checked<Vec<Value>> {
    // SQLite's LIKE ignores only the case of ASCII. `İ` and the Kelvin sign have their lowercase there.
    let needs_lower = ignores_case
        && !operands
            .get(1)
            .and_then(Value::text)
            .is_some_and(|it| it.is_ascii() && !it.contains(['i', 'I', 'k', 'K']));
    let convert = |operand: Value| {
        let text = if operand.ty.is_decimal() {
            operand.shown()
        } else {
            operand.textual()?
        };
        Ok(if needs_lower {
            Value::new(format!("lower({})", text.sql), Ty::Text)
        } else {
            text
        })
    };
    operands.into_iter().map(convert).collect()
}

/// The item of `list MATCH item`, as the list's JSON has it.
pub(super) fn item(list: &Value, item: Value) -> Checked<Value> {
    let Some(shape) = list
        .shape
        .as_ref()
        .filter(|it| matches!(*it.ty, Type::List(_)))
        .and_then(Shape::item)
    else {
        return Ok(item.shown());
    };
    let model = Value {
        written: format!("an item of {}", list.written),
        ..fields::in_json(shape, String::new())?
    };
    if model.ty.is_time() {
        return item.textual();
    }
    let mut both = [model, item];
    unify(&mut both, Use::Membership)?;
    let [model, item] = both;
    Ok(if model.ty.is_decimal() {
        Value {
            ty: model.ty,
            ..item
        }
    } else {
        item
    }
    .shown())
}
