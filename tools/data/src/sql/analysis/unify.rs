//! Gives one type to values that are compared, or of which one is chosen.

use hostd_schema::{Cell, Type};
use rusqlite::types::{Value as Constant, ValueRef};

use super::shape::Shape;
use super::value::{Ty, Unit, Value, string};
use crate::sql::values::{DAY_NS, EXACT_FLOATS, INSTANT};
use crate::sql::{Checked, casts};

/// Why values must have one type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    /// One of them is the result, as in `CASE` and `UNION`.
    Choice,
    /// `=`, `<>` or `IS`.
    Equality,
    /// `IN`, where only the collation of the first value counts.
    Membership,
    /// `<` and the like, or `BETWEEN`.
    Order,
    /// The least or the greatest of them is the result.
    Extreme,
}

impl Use {
    fn is_result(self) -> bool {
        matches!(self, Self::Choice | Self::Extreme)
    }

    fn is_equality(self) -> bool {
        matches!(self, Self::Equality | Self::Membership)
    }
}

/// Converts the values to their common type. Returns a value of that type, without SQL.
pub(super) fn unify(values: &mut [Value], usage: Use) -> Checked<Value> {
    same_unit(values)?;
    let has = |is_wanted: fn(&Value) -> bool| values.iter().any(is_wanted);
    let has_float = has(Value::is_inexact);
    let is_exact = !has_float && !has(Value::may_be_rounded);
    // As floats, integers next to such a bound would equal it.
    let has_large_bound = !usage.is_result()
        && has(|it| it.ty == Ty::Integer)
        && has(|it| it.ty == Ty::Real && it.constant.is_some() && !is_below(it, EXACT_FLOATS));
    for value in &mut *values {
        if has_float {
            *value = std::mem::take(value).nearest();
        } else if is_exact && has_large_bound {
            *value = std::mem::take(value).exactly();
        }
    }
    let Some(leader) = values.iter().max_by_key(|it| it.ty).cloned() else {
        return Ok(Value::default());
    };
    if values.iter().filter(|it| it.ty != Ty::Null).count() < 2 && usage != Use::Extreme {
        return Ok(leader.like(String::new()));
    }
    let common = Common {
        ty: common_type(values, &leader, usage),
        has_placeholder: values.iter().any(|it| it.has_placeholder),
        is_exact,
        keeps_integers: !usage.is_result() && keeps_integers(values),
        has_quoted: values.iter().any(|it| it.ty == Ty::Quoted),
        has_true_or_false: values
            .iter()
            .any(|it| matches!(it.text(), Some("true" | "false"))),
        has_time_of_day: values
            .iter()
            .any(|it| it.ty == Ty::Formatted && it.unit == Unit::TimeOfDay),
        first: values[0].sql.clone(),
        leader,
        usage,
    };
    let shape = common.leader.shape.clone().filter(|shape| {
        let has_shape =
            |it: &Value| it.ty == Ty::Null || it.shape.as_ref().is_some_and(|it| it == shape);
        common.ty == Ty::Ranked || values.iter().all(has_shape)
    });
    for (position, value) in values
        .iter_mut()
        .enumerate()
        .filter(|it| it.1.ty != Ty::Null)
    {
        *value = common.convert(std::mem::take(value), position)?;
    }
    let scale = values.iter().map(|it| it.ty.scale()).max().unwrap_or(0);
    let units = values
        .iter()
        .filter(|it| it.ty != Ty::Null)
        .map(|it| it.unit);
    // Other text among periods may be no time.
    let unit = units
        .clone()
        .max()
        .filter(|it| *it != Unit::Period)
        .or(units.min());
    Ok(Value {
        written: common.leader.written,
        ty: if common.ty.is_decimal() {
            Ty::Decimal(scale)
        } else {
            common.ty
        },
        unit: unit.unwrap_or_default(),
        has_placeholder: values.iter().any(|it| it.has_placeholder),
        shape,
        ..Value::default()
    })
}

/// Refuses durations beside times or seconds. Beside a duration, a literal in quotes becomes one.
pub(super) fn same_unit(values: &mut [Value]) -> Checked<()> {
    let is_time = |it: &Value| it.unit == Unit::Epoch || it.ty.is_time() || it.ty == Ty::Digits;
    let duration = values.iter().find(|it| it.unit == Unit::Nanoseconds);
    if let Some(duration) = duration.filter(|_| values.iter().any(is_time)) {
        return Err(nanoseconds(duration));
    }
    let unit = values.iter().map(|it| it.unit).max().unwrap_or_default();
    for value in values {
        match (
            unit,
            value.text().filter(|it| it.contains(char::is_numeric)),
        ) {
            (Unit::Nanoseconds, Some(text)) => {
                // Months and years have no fixed length.
                let has_months = text
                    .split(|it: char| !it.is_alphabetic())
                    .any(|it| it == "M" || it.starts_with("mo") || it.starts_with('y'));
                let duration = hostd_schema::parse_duration(text).filter(|_| !has_months);
                let Some(nanos) = duration.and_then(|it| i64::try_from(it.as_nanos()).ok()) else {
                    return value.refuse(
                        "a duration",
                        "write it with units up to weeks, as in '90s' or '1h30m'",
                    );
                };
                *value = Value {
                    written: value.written.clone(),
                    unit,
                    ..Value::constant(nanos.into(), Ty::Integer)
                };
            }
            (Unit::Scaled, Some(text)) if text != "0" => {
                return Err(format!(
                    "{} stands beside a duration that may no longer be in nanoseconds; write a number without quotes, or \
                     duration('1h') for nanoseconds",
                    value.written
                ));
            }
            (Unit::Epoch, Some(text)) if text.parse::<f64>().is_err() => {
                return value.refuse(
                    "a number",
                    &format!("write unixepoch({}) for seconds", value.written),
                );
            }
            _ => {}
        }
    }
    Ok(())
}

pub(super) fn nanoseconds(Value { written: x, .. }: &Value) -> String {
    format!(
        "{x} is a duration in nanoseconds; write ({x}) / 1e9 for seconds, as in datetime(TIME, (({x}) / 1e9) || ' seconds', 'subsec')"
    )
}

/// A warning about a comparison that is valid, but probably not meant.
pub(super) fn warning(value: &Value, literal: &Value, usage: Use) -> Option<String> {
    let name = &value.written;
    if value.unit == Unit::Nanoseconds
        && literal.ty.is_number()
        && literal.constant.is_some()
        && literal.integer() != Some(0)
    {
        let bound = &literal.written;
        return Some(format!(
            "{name} is compared with {bound} nanoseconds; for seconds, write duration('{bound}s')"
        ));
    }
    let (shape, text) = (
        value.shape.as_ref()?,
        literal.text().filter(|_| usage.is_equality())?,
    );
    match &*shape.ty {
        Type::Enum(variants)
            if !text.starts_with(['{', '"']) && variants.iter().all(|it| it.name != text) =>
        {
            Some(format!(
                "{name} is compared with a value that it never has; its variants are '{}'",
                shape.variants().replace('\n', "', '")
            ))
        }
        _ => None,
    }
}

/// Whether it is a literal of a smaller magnitude.
fn is_below(value: &Value, bound: f64) -> bool {
    match value.constant {
        Some(Constant::Integer(number)) => (number as f64).abs() < bound,
        Some(Constant::Real(number)) => number.abs() < bound,
        _ => false,
    }
}

/// Whether an index may serve an integer column that is compared with floats.
fn keeps_integers(values: &[Value]) -> bool {
    let is_column = |value: &Value, ty| value.is_column && value.ty == ty;
    let compared = if values.len() == 2 {
        values
    } else {
        &values[..1]
    };
    compared.iter().any(|it| is_column(it, Ty::Integer))
        && !values.iter().any(|it| is_column(it, Ty::Real))
}

/// The leader's type, unless that cannot hold all the values.
fn common_type(values: &[Value], leader: &Value, usage: Use) -> Ty {
    let has = |is_wanted: &dyn Fn(&Value) -> bool| values.iter().any(is_wanted);
    let has_text = has(&|it| it.ty == Ty::Any || (it.ty.is_text() && it.ty != Ty::Quoted));
    let all_quoted = |fits: fn(&str) -> bool| {
        has(&|it| it.ty == Ty::Quoted) && values.iter().filter_map(Value::text).all(fits)
    };
    match leader.ty {
        Ty::Quoted => values
            .iter()
            .map(|it| it.like(String::new()).ty)
            .max()
            .unwrap_or(Ty::Text),
        ty if ty.is_text() && usage.is_result() && has(&|it| it.ty == Ty::Any) => Ty::Any,
        Ty::Digits
            if leader.unit == Unit::Part
                && (usage == Use::Order
                    || (usage.is_equality() && all_quoted(|it| it.parse::<f64>().is_ok()))) =>
        {
            Ty::Number
        }
        Ty::Formatted
            if leader.unit == Unit::Period
                && !usage.is_result()
                && all_quoted(|it| Cell::parse_instant(it).is_some()) =>
        {
            Ty::Timestamp
        }
        Ty::Digits if has(&|it| it.text().is_some_and(|text| text.parse::<u64>().is_err())) => {
            Ty::Text
        }
        Ty::Ranked
            if (usage.is_equality() || usage == Use::Choice)
                && has(&|it| it.ty == Ty::Ranked && it.shape != leader.shape) =>
        {
            Ty::Text
        }
        Ty::Ranked | Ty::Uuid if usage == Use::Choice && has_text => Ty::Text,
        Ty::Boolean | Ty::Integer if has(&|it| matches!(it.ty, Ty::Any | Ty::Digits)) => Ty::Number,
        ty if ty.is_time() && usage == Use::Choice && has(&|it| it.ty == Ty::Formatted) => {
            Ty::Formatted
        }
        ty @ (Ty::Date | Ty::DateTime) => {
            let step_ns = if ty == Ty::Date {
                DAY_NS
            } else {
                1_000_000_000
            };
            let is_finer = |it: &Value| {
                it.text()
                    .and_then(Cell::parse_instant)
                    .is_some_and(|it| it % step_ns != 0)
            };
            if has_text || has(&|it| is_finer(it) || (it.ty.is_time() && it.ty != ty)) {
                Ty::Timestamp
            } else {
                ty
            }
        }
        ty => ty,
    }
}

/// The type that several values must take, and what their conversions depend on.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
struct Common {
    ty: Ty,
    /// The value whose type comes last in [`Ty`].
    leader: Value,
    usage: Use,
    has_placeholder: bool,
    has_quoted: bool,
    has_true_or_false: bool,
    has_time_of_day: bool,
    /// Whether all floats stand for decimals, so that no integer may be rounded.
    is_exact: bool,
    /// Whether floats take a form that compares with integers, and not the reverse.
    keeps_integers: bool,
    /// The SQL of the first value.
    first: String,
}

impl Common {
    fn convert(&self, value: Value, position: usize) -> Checked<Value> {
        let takes_placeholder =
            self.usage == Use::Choice || (self.has_placeholder && self.usage.is_equality());
        let is_numeral = self.ty.is_number()
            && value
                .text()
                .is_some_and(|it| it.trim().parse::<f64>().is_ok());
        let is_placeholder = (value.ty == Ty::Quoted && !is_numeral)
            || (self.ty.is_time() && value.ty == Ty::Integer && value.integer() == Some(0));
        if takes_placeholder && is_placeholder {
            return Ok(self.strictly(value.clone(), position).unwrap_or(Value {
                has_placeholder: true,
                ..value
            }));
        }
        // A placeholder sorts after all numbers, and has no form in another type.
        let keeps_form = value.ty == self.ty || (value.ty.is_decimal() && self.ty.is_decimal());
        if self.ty.is_number() && !(takes_placeholder && keeps_form) {
            return self.strictly(value.without_placeholder()?, position);
        }
        self.strictly(value, position)
    }

    fn strictly(&self, value: Value, position: usize) -> Checked<Value> {
        let converted = match self.ty {
            ty if ty.is_number() => self.number(value.clone()),
            ty if ty.is_time() => self.time(value.clone(), position),
            _ => self.other(value.clone(), position),
        };
        converted.unwrap_or_else(|| Err(self.mismatch(&value)))
    }

    /// `None` if the value cannot become a number.
    fn number(&self, value: Value) -> Option<Checked<Value>> {
        Some(match (value.ty, self.ty) {
            (Ty::Quoted, Ty::Real) => {
                return value
                    .parse(Ty::Real)
                    .map_or_else(|it| Some(Err(it)), |it| self.number(it));
            }
            (Ty::Quoted, ty) => value.parse(ty),
            (Ty::Any | Ty::Digits, _) => return self.number(value.number().ok()?),
            (own, _) if !own.is_number() => return None,
            (Ty::Real, Ty::Decimal(_)) => {
                Ok(Some(value.exactly()).filter(|it| it.ty.is_decimal())?)
            }
            (Ty::Boolean | Ty::Integer | Ty::Number, Ty::Decimal(_)) => {
                value.convert(casts::ONLY_EXACT, Ty::Decimal(0))
            }
            (Ty::Real, _) if self.keeps_integers && !is_below(&value, i64::MAX as f64) => {
                value.convert(casts::INTEGER_BOUND, Ty::Real)
            }
            (Ty::Integer | Ty::Number, Ty::Real)
                if !self.keeps_integers && !is_below(&value, EXACT_FLOATS) =>
            {
                let is_exact = self.is_exact && self.usage.is_result();
                value.convert(
                    if is_exact {
                        casts::EXACT_FLOAT
                    } else {
                        casts::REAL
                    },
                    Ty::Real,
                )
            }
            _ => Ok(value),
        })
    }

    /// `None` if the value cannot become a time.
    fn time(&self, value: Value, position: usize) -> Option<Checked<Value>> {
        Some(match (value.ty, self.ty) {
            (own, ty) if own == ty => Ok(value),
            (Ty::Quoted, Ty::Date) => value.convert(casts::DATE, Ty::Date),
            (Ty::Quoted, Ty::DateTime) => {
                value.convert(casts::TIMESTAMP, Ty::Timestamp).map(|it| {
                    let seconds = it
                        .text()
                        .and_then(|it| it.split('.').next())
                        .unwrap_or_default();
                    Value::constant(seconds.replace('T', " ").into(), Ty::DateTime)
                })
            }
            // A function around the column would keep its index from serving.
            (Ty::Date, _)
                if value.is_column
                    && !self.usage.is_result()
                    && (position == 0 || self.usage != Use::Membership) =>
            {
                Ok(value.like(format!("{} COLLATE {INSTANT}", value.sql)))
            }
            (Ty::Quoted | Ty::Any | Ty::Date | Ty::DateTime, _) => {
                value.convert(casts::TIMESTAMP, Ty::Timestamp)
            }
            (Ty::Formatted | Ty::Digits, _) => value.convert(casts::PERIOD, Ty::Timestamp),
            _ => return None,
        })
    }

    /// For the types that are neither numbers nor times. `None` if the value cannot take the type.
    fn other(&self, value: Value, position: usize) -> Option<Checked<Value>> {
        let is_text = value.ty.is_text() || value.ty == Ty::Any;
        Some(match (value.ty, self.ty) {
            (Ty::Ranked, Ty::Ranked) if value.shape != self.leader.shape => return None,
            (Ty::Quoted, _)
                if self.has_time_of_day && self.usage == Use::Order && !value.sql.contains(':') =>
            {
                return None;
            }
            (own, ty)
                if self.has_time_of_day
                    && is_text
                    && ty.is_text()
                    && (!self.usage.is_result()
                        || (own == Ty::Quoted && self.usage == Use::Extreme)) =>
            {
                value.convert(casts::TIME_OF_DAY, ty)
            }
            (Ty::Quoted, Ty::Json) if self.usage != Use::Order => self.json(value),
            (Ty::Any, _)
                if self.has_true_or_false
                    && self.usage.is_equality()
                    && value.json_text.is_none() =>
            {
                value
                    .convert(casts::NO_BOOLEAN, Ty::Any)
                    .map(|it| it.to_text())
            }
            (Ty::Any | Ty::Quoted, Ty::Any) if self.usage.is_result() => Ok(value),
            (Ty::Any, Ty::Any) if self.usage == Use::Order && position > 0 => {
                Ok(value.like(format!("hostd_alike({}, {})", value.sql, self.first)))
            }
            // As in PostgreSQL, where `->>` gives text.
            (Ty::Any, Ty::Any) if self.usage.is_equality() && self.has_quoted => {
                Ok(value.to_text())
            }
            (Ty::Any, Ty::Any) if self.has_quoted => value.convert(casts::ONLY_TEXT, Ty::Text),
            (Ty::Json, _) if self.usage == Use::Order => {
                value.refuse("a value with an order", "take one out with ->>")
            }
            (own, ty) if own == ty => Ok(value),
            (Ty::Any, ty) if ty.is_text() && self.usage == Use::Order => {
                value.convert(casts::ONLY_TEXT, Ty::Text)
            }
            (Ty::Any, ty) if ty.is_text() => Ok(value.to_text()),
            (Ty::Blob, Ty::Uuid) => value.convert(casts::UUID, Ty::Uuid),
            (own, _) if own == Ty::Blob || own.is_number() => return None,
            (_, ty) if ty.is_text() || ty == Ty::Any => Ok(value.shown()),
            (Ty::Quoted, Ty::Uuid) if self.usage != Use::Order => {
                value.convert(casts::UUID, Ty::Uuid)
            }
            (_, Ty::Uuid) if is_text => value.convert(casts::UUID_OR_TEXT, Ty::Uuid),
            (_, Ty::Ranked) if is_text => self.variant(&value),
            _ => return None,
        })
    }

    /// A literal in quotes beside JSON.
    fn json(&self, value: Value) -> Checked<Value> {
        let (name, shape) = (
            &self.leader.written,
            self.leader.shape.as_ref().filter(|it| it.is_json()),
        );
        let parsed = serde_json::from_str::<serde_json::Value>(value.text().unwrap_or_default());
        match (shape.map(|it| &*it.ty), parsed) {
            (_, Ok(_)) if self.usage.is_result() => Ok(value),
            // A field of these types has its strings without quotes.
            (Some(Type::Enum(_) | Type::Any | Type::Option(_)), _) if self.usage.is_equality() => Ok(value),
            (Some(Type::List(_)), parsed) if !parsed.as_ref().is_ok_and(serde_json::Value::is_array) => value.refuse(
                "a list",
                &format!(r#"write all items as in '["a", "b"]', or search for one with {name} MATCH 'item'"#),
            ),
            (_, Ok(_)) => Ok(value.like(format!("json({})", value.sql))),
            (_, Err(_)) => value.refuse("JSON", r#"take text out with ->>, or write JSON as in '"text"'"#),
        }
    }

    fn variant(&self, value: &Value) -> Checked<Value> {
        let names = self
            .leader
            .shape
            .as_ref()
            .map(Shape::variants)
            .unwrap_or_default();
        let variant = match value.text() {
            Some(text) => Value::constant(
                casts::variant(ValueRef::Text(text.as_bytes()), &names)?,
                Ty::Ranked,
            ),
            None => Value::new(
                format!(
                    "hostd_variant({}, {}, {})",
                    value.sql,
                    string(&names),
                    self.usage.is_equality()
                ),
                Ty::Ranked,
            ),
        };
        Ok(Value {
            shape: self.leader.shape.clone(),
            ..variant
        })
    }

    fn mismatch(&self, value: &Value) -> String {
        let (leader, x) = (&self.leader.written, &value.written);
        let advice = match (self.leader.ty, value.ty) {
            (Ty::Decimal(_), Ty::Real) => {
                format!("write decimal({x}) for the float's digits, or CAST({leader} AS REAL)")
            }
            (ty, Ty::Text) if ty.is_time() => format!("write CAST({x} AS TIMESTAMP)"),
            (ty, _) if ty.is_time() => {
                format!("use a time in quotes, or write unixepoch({leader}) for seconds")
            }
            _ if self.has_time_of_day => "write a time of day in quotes, as in '09:00'".into(),
            (ty, Ty::Formatted) if ty.is_number() => {
                "write the number in quotes, or take one part as in strftime('%H', TIME)".into()
            }
            (Ty::Ranked, Ty::Ranked) => {
                "they have no common order, so write CAST(x AS TEXT) for one of them".into()
            }
            (Ty::Blob, _) => "write x'00ff', unbase64('AP8=') or CAST('text' AS BLOB)".into(),
            (_, Ty::Ranked) => format!("use the names of its variants, or write CAST({x} AS TEXT)"),
            (_, Ty::Uuid) => format!("{leader} is no UUID"),
            (ty, Ty::Text | Ty::Json) if ty.is_number() => {
                format!("write CAST({x} AS DECIMAL), or CAST({leader} AS TEXT)")
            }
            _ => "write CAST(x AS TEXT) for both".into(),
        };
        format!(
            "{x} is {}, and {leader} is {}; {advice}",
            value.ty.name(),
            self.leader.ty.name()
        )
    }
}
