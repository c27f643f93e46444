//! Conversions that fail where SQLite's would guess. The type checker applies them to literals, and a query calls them for other values.

use hostd_protocol::text::shortened;
use hostd_schema::{Cell, uuid};
use rusqlite::types::{Value, ValueRef};

use super::Checked;
use super::decimal::{Decimal, Rounding};
use super::number::{DECIMAL_OVERFLOW, Number};
use super::values::{self, DAY_NS, EXACT_FLOATS, ranked, text_of};

/// The name of a function in SQL, and what it makes of a value that is not NULL.
pub(super) type Cast = (&'static str, fn(ValueRef<'_>) -> Checked<Value>);

pub(super) const ALL: [Cast; 21] = [
    BOOLEAN,
    INTEGER,
    WIDE_INTEGER,
    REAL,
    FINITE,
    INTEGER_BOUND,
    DECIMAL,
    SHORTEST_DECIMAL,
    EXACT_FLOAT,
    DIGITS,
    TIME_OF_DAY,
    TIMESTAMP,
    DATE,
    PERIOD,
    UUID,
    UUID_OR_TEXT,
    ONLY_NUMBER,
    ONLY_EXACT,
    ONLY_TEXT,
    ONLY_TIME,
    NO_BOOLEAN,
];

pub(super) const BOOLEAN: Cast = ("hostd_boolean", |value| {
    let Some(text) = text_of(value) else {
        return Ok((!Number::read(value)?.is_zero()).into());
    };
    match &*text.trim_ascii().to_ascii_lowercase() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Ok(true.into()),
        "false" | "f" | "no" | "n" | "off" | "0" => Ok(false.into()),
        _ => Err(misfit(value, "boolean; write true or false")),
    }
});

/// Truncates to an `i64`.
pub(super) const INTEGER: Cast = ("hostd_integer", |value| {
    let whole = i64::try_from(integer(value)?);
    Ok(whole
        .map_err(|_| {
            misfit(
                value,
                "integer of 64 bits with a sign; write trunc(x), or CAST(x AS DECIMAL)",
            )
        })?
        .into())
});

/// Also takes a `u64`.
pub(super) const WIDE_INTEGER: Cast = ("hostd_wide_integer", |value| {
    Number::Integer(integer(value)?).value()
});

pub(super) const REAL: Cast = ("hostd_real", |value| Number::Real(real(value)?).value());

/// For SQLite's own functions, which take NaN for 0.
pub(super) const FINITE: Cast = ("hostd_finite", |value| {
    Ok(Some(real(value)?)
        .filter(|it| it.is_finite())
        .ok_or_else(|| misfit(value, "finite number"))?
        .into())
});

/// A float that is compared with an integer column, which stays as it is so that its index serves.
pub(super) const INTEGER_BOUND: Cast = ("hostd_integer_bound", |value| match real(value)? {
    // This blob sorts after those of integers.
    float if float.is_nan() || float > u64::MAX as f64 => Ok(vec![u8::MAX].into()),
    float if float.abs() < EXACT_FLOATS || float < i64::MIN as f64 => Ok(float.into()),
    _ => Err(misfit(
        value,
        "exact bound for integers; write CAST(x AS REAL) for the integer",
    )),
});

/// A float keeps 15 digits, as in PostgreSQL.
pub(super) const DECIMAL: Cast = ("hostd_decimal", |value| {
    decimal(value, |float| format!("{float:.14e}"))
});

/// A float keeps the digits with which it is printed.
pub(super) const SHORTEST_DECIMAL: Cast = ("decimal", |value| {
    decimal(value, |float| format!("{float:e}"))
});

/// The float that is printed with the digits of a decimal or an integer.
pub(super) const EXACT_FLOAT: Cast = ("hostd_exact_float", |value| {
    let number = Number::read(value)?;
    let (exact, float) = (number.decimal()?, number.real());
    let digits = Decimal::of_float(float).or_else(|| Decimal::parse(&format!("{float:e}")));
    if digits
        .and_then(|it| it.aligned(exact, i128::checked_sub))
        .is_some_and(|it| it.units == 0)
    {
        return Ok(float.into());
    }
    let exact = exact.cell(0);
    Err(format!(
        "{exact} has too many digits for a float; write CAST(x AS DECIMAL) to keep them, or CAST(x AS REAL) to round"
    ))
});

/// Gives times of day one form, which sorts as they do. Text without digits is a placeholder, and stays.
pub(super) const TIME_OF_DAY: Cast = ("hostd_time_of_day", |value| {
    let text = text_of(value).unwrap_or("0").trim_ascii();
    if !text.contains(char::is_numeric) {
        return Ok(text.to_owned().into());
    }
    let clock = format!("{}{text}", if text.find(':') == Some(1) { "0" } else { "" });
    if ["24:00", "24:00:00"].contains(&&*clock) {
        return Ok("24:00:00".to_owned().into());
    }
    let instant = Cell::parse_instant(&format!("2000-01-01 {clock}Z"));
    let instant = instant
        .ok_or_else(|| misfit(value, "time of day; write one as in '09:00' or '17:30:15'"))?;
    let digits = String::from_utf8_lossy(&Cell::sortable_instant(instant)[11..29]).into_owned();
    Ok(digits
        .trim_end_matches('0')
        .trim_end_matches('.')
        .to_owned()
        .into())
});

/// The number in a part of a time, such as `2026` or `07.250`.
pub(super) const DIGITS: Cast = ("hostd_digits", |value| {
    INTEGER.1(value).or_else(|_| FINITE.1(value))
});

pub(super) const TIMESTAMP: Cast = ("hostd_timestamp", |value| {
    Ok(
        String::from_utf8_lossy(&Cell::sortable_instant(instant(value)?))
            .into_owned()
            .into(),
    )
});

pub(super) const DATE: Cast = ("hostd_date", |value| {
    Ok(Cell::Date(instant(value)?.div_euclid(DAY_NS) as i32)
        .to_string()
        .into())
});

/// A timestamp, or the first instant of a month such as `2026-01`, or of a year.
pub(super) const PERIOD: Cast = ("hostd_period", |value| {
    let begin = |rest| TIMESTAMP.1(format!("{}{rest}", text_of(value)?).as_str().into()).ok();
    TIMESTAMP.1(value).or_else(|error| ["-01", "-01-01"].into_iter().find_map(begin).ok_or(error))
});

pub(super) const UUID: Cast = ("hostd_uuid", |value| {
    let bytes = match value {
        ValueRef::Blob(bytes) => bytes.try_into().ok(),
        _ => text_of(value).and_then(uuid::parse),
    };
    let bytes = bytes.ok_or_else(|| {
        misfit(
            value,
            "UUID; write one as in '123e4567-e89b-12d3-a456-426614174000'",
        )
    })?;
    Ok(uuid::show(&bytes).into())
});

/// For text that is compared with a UUID. The beginning of a UUID is a useful bound.
pub(super) const UUID_OR_TEXT: Cast = ("hostd_uuid_or_text", |value| {
    UUID.1(value).or_else(|error| Ok(text_of(value).ok_or(error)?.to_ascii_lowercase().into()))
});

// These change no value. They check those whose type only the row tells.

pub(super) const ONLY_NUMBER: Cast = ("hostd_only_number", |value| Number::read(value)?.value());

pub(super) const ONLY_EXACT: Cast = ("hostd_only_exact", |value| {
    Ok(Number::read(value)?.decimal()?.encode().into())
});

pub(super) const ONLY_TEXT: Cast = ("hostd_only_text", |value| {
    Ok(text_of(value)
        .ok_or_else(|| {
            misfit(
                value,
                "text; write CAST(x AS TEXT), or compare it with a number",
            )
        })?
        .to_owned()
        .into())
});

/// SQLite's functions of times would take `2026-02-30` for a day in March, and `2026` for a Julian day.
pub(super) const ONLY_TIME: Cast = ("hostd_only_time", |value| {
    let text = text_of(value).unwrap_or_default();
    let is_now = ["now", "subsec", "subsecond"]
        .iter()
        .any(|it| it.eq_ignore_ascii_case(text));
    if !is_now && Cell::parse_instant(&format!("2000-01-01 {text}")).is_none() {
        instant(value)?;
    }
    Ok(text.to_owned().into())
});

/// For a value out of JSON that is compared with `'true'`, where it is not known any more whether 1 was a boolean.
pub(super) const NO_BOOLEAN: Cast = ("hostd_no_boolean", |value| match value {
    ValueRef::Integer(0 | 1) => {
        Err("JSON's true and false are 1 and 0 here, and no text; write CAST(x AS BOOLEAN)".into())
    }
    _ => Value::try_from(value).map_err(|error| error.to_string()),
});

/// The refusal of a value that is no such thing as `wanted`.
pub(super) fn misfit(value: ValueRef<'_>, wanted: &str) -> String {
    format!("{} is no {wanted}", quote(value))
}

/// A value for a message.
pub(super) fn quote(value: ValueRef<'_>) -> String {
    match text_of(value) {
        Some(text) => format!("'{}'", shortened(text, 60)),
        None => values::decode(value, 0)
            .unwrap_or_else(|| values::from_sql(value, None))
            .to_string(),
    }
}

/// A variant of the ordered enum whose names are the lines of `names`.
pub(super) fn variant(value: ValueRef<'_>, names: &str) -> Checked<Value> {
    let found = names
        .lines()
        .zip(0..)
        .find(|it| Some(it.0) == text_of(value));
    let (name, rank) = found.ok_or_else(|| {
        misfit(
            value,
            &format!(
                "value of the enum; its variants are '{}'",
                names.replace('\n', "', '")
            ),
        )
    })?;
    Ok(ranked(rank, name).into())
}

/// Rounds as `DECIMAL(precision, scale)` does.
pub(super) fn fit(number: Number, precision: i32, scale: i32) -> Checked<Value> {
    let rounded = number.round(scale, Rounding::Nearest)?.decimal()?;
    let digits = rounded
        .units
        .unsigned_abs()
        .checked_ilog10()
        .map(|it| it as i32 + 1 - i32::from(rounded.scale));
    if digits.is_some_and(|it| it > precision - scale) {
        return Err(format!(
            "{} does not fit DECIMAL({precision}, {scale}); allow more digits",
            rounded.cell(0)
        ));
    }
    Ok(rounded.encode().into())
}

fn integer(value: ValueRef<'_>) -> Checked<i128> {
    if let Some(text) = text_of(value) {
        return text
            .trim_ascii()
            .parse()
            .map_err(|_| misfit(value, "integer; for a fraction, write CAST(x AS DECIMAL)"));
    }
    match Number::read(value)? {
        Number::Integer(number) => Ok(number),
        // This saturates, far beyond what the callers accept.
        Number::Real(number) => Ok(number as i128),
        number @ Number::Decimal(_) => Ok(number.round(0, Rounding::Truncate)?.decimal()?.units),
    }
}

fn real(value: ValueRef<'_>) -> Checked<f64> {
    let Some(text) = text_of(value).map(str::trim_ascii) else {
        return Ok(Number::read(value)?.real());
    };
    let has_digits = text
        .split(['e', 'E'])
        .next()
        .is_some_and(|it| it.contains(|c| matches!(c, '1'..='9')));
    let is_in_range = |number: &f64| !has_digits || (number.is_finite() && *number != 0.0);
    text.parse()
        .ok()
        .filter(is_in_range)
        .ok_or_else(|| misfit(value, "float; write a number such as 1234.5"))
}

fn decimal(value: ValueRef<'_>, digits: fn(f64) -> String) -> Checked<Value> {
    let number = match (value, text_of(value)) {
        (_, Some(text)) => Decimal::parse(text.trim_ascii()).ok_or_else(|| {
            misfit(
                value,
                "decimal; write a number of at most 38 digits, such as 1234.50",
            )
        })?,
        (ValueRef::Real(float), _) => Decimal::parse(&digits(float)).ok_or(DECIMAL_OVERFLOW)?,
        _ => Number::read(value)?.decimal()?,
    };
    Ok(number.encode().into())
}

fn instant(value: ValueRef<'_>) -> Checked<i128> {
    let instant = text_of(value).and_then(Cell::parse_instant);
    instant.ok_or_else(|| {
        misfit(
            value,
            "time; write a time in quotes, such as '2026-01-31' or '2026-01-31 12:00', or \
    datetime('now', '-1 day')",
        )
    })
}
