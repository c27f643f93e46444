//! What operators, casts and functions make of times, and which uses of them are refused.

use hostd_schema::Cell;
use sqlite3_parser::ast::{Expr, Literal, Operator};

use crate::sql::math;

/// What a value means. Of several alternatives, as in `CASE`, the greatest counts.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meaning {
    #[default]
    Other,
    Number,
    /// A number from a column or a cast. SQLite converts text that is compared with it.
    Declared,
    /// A number as text, from `strftime('%Y', …)`.
    Digits,
    /// Seconds or days, from `unixepoch` or `julianday`.
    Epoch,
    /// Nanoseconds.
    Duration,
    /// Text such as `12:30:00` or `2026-01`.
    Formatted,
    /// A timestamp or a date, as text.
    Instant,
}

use Meaning::{Declared, Digits, Duration, Epoch, Formatted, Instant, Number, Other};

pub(super) type Operand<'a> = (&'a Expr, Meaning);

/// The error says what to write instead.
pub(super) type Checked<T = Meaning> = Result<T, String>;

pub(super) fn literal(expr: &Expr) -> Meaning {
    match expr {
        Expr::Literal(Literal::Numeric(_)) => Number,
        Expr::Literal(Literal::CurrentDate | Literal::CurrentTimestamp) => Instant,
        Expr::Literal(Literal::CurrentTime) => Formatted,
        _ if text(expr).and_then(Cell::parse_instant).is_some() => Instant,
        _ => Other,
    }
}

fn text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(Literal::String(text)) => Some(text.trim_matches('\'')),
        _ => None,
    }
}

pub(super) fn integer(expr: &Expr) -> Option<u64> {
    match expr {
        Expr::Literal(Literal::Numeric(digits)) => digits.parse().ok(),
        _ => None,
    }
}

/// Checks an operand that SQLite converts to a number.
pub(super) fn number((expr, meaning): Operand<'_>) -> Checked {
    match meaning {
        Instant => Err(format!(
            "{expr} is a time, and SQLite would compute with its year; write unixepoch({expr}) for seconds, julianday({expr}) for days, or datetime({expr}, '+7 days') to move it"
        )),
        Formatted => Err(format!(
            "{expr} is text, and SQLite would compute with its first digits; use unixepoch(…) for seconds, or strftime('%H', …) for one part"
        )),
        Epoch | Duration => Ok(meaning),
        _ => Ok(Number),
    }
}

fn nanoseconds(expr: &Expr) -> String {
    format!(
        "{expr} is a duration in nanoseconds; write ({expr}) / 1e9 for seconds, as in datetime(TIME, (({expr}) / 1e9) || ' seconds')"
    )
}

/// Checks values that are added or compared.
fn same_unit(left: Operand<'_>, right: Operand<'_>) -> Checked<()> {
    for ((expr, meaning), other) in [(left, right), (right, left)] {
        let word = text(other.0).filter(|it| it.parse::<f64>().is_err());
        match (meaning, other.1, word) {
            (Duration, Epoch | Digits | Formatted | Instant, _) => return Err(nanoseconds(expr)),
            (Duration, _, Some(_)) => {
                return Err(format!(
                    "{expr} is a duration, and {} is text; write it as in duration('1h30m')",
                    other.0
                ));
            }
            (Epoch, _, Some(_)) => {
                return Err(format!(
                    "{expr} is a number, and {} is text; write seconds as in unixepoch('2026-01-31', '+1 day')",
                    other.0
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

fn lacks_year(text: &str) -> bool {
    !text.bytes().take(4).all(|it| it.is_ascii_digit())
}

/// `2026-01-31`, which is 1994.
fn is_unquoted_date(expr: &Expr) -> bool {
    matches!(expr, Expr::Binary(left, Operator::Subtract, _)
        if matches!(&**left, Expr::Binary(year, Operator::Subtract, _) if matches!(integer(year), Some(1000..=9999))))
}

pub(super) fn compare(left: Operand<'_>, right: Operand<'_>) -> Checked<()> {
    for ((expr, meaning), other) in [(left, right), (right, left)] {
        match (meaning, other.1) {
            (Instant | Formatted, Number | Declared | Digits | Epoch) => {
                return Err(format!(
                    "{expr} is a time, and {} is a number; compare it with a time in quotes, or write unixepoch({expr}) for seconds",
                    other.0
                ));
            }
            (Instant, Other) if text(expr).is_none() && text(other.0).is_some_and(lacks_year) => {
                return Err(format!(
                    "{expr} is a time; compare it with a time in quotes, such as '2026-01-31', or with datetime('now')"
                ));
            }
            (Digits, Number | Epoch) => {
                return Err(format!(
                    "{expr} is text, which is greater than any number; write CAST({expr} AS INTEGER)"
                ));
            }
            _ => {}
        }
    }
    same_unit(left, right)
}

/// For all operators but comparisons.
pub(super) fn binary(left: Operand<'_>, operator: Operator, right: Operand<'_>) -> Checked {
    let is_unit = |text: &str| {
        ["second", "minute", "hour", "day"].contains(&text.trim().trim_end_matches('s'))
    };
    match operator {
        Operator::Concat if left.1 == Duration && text(right.0).is_some_and(is_unit) => {
            Err(nanoseconds(left.0))
        }
        Operator::Concat if right.1 == Duration && matches!(text(left.0), Some("+" | "-")) => {
            Ok(Duration)
        }
        Operator::Concat if left.1 >= Formatted => Ok(left.1),
        Operator::Concat
        | Operator::And
        | Operator::Or
        | Operator::ArrowRight
        | Operator::ArrowRightShift => Ok(Other),
        Operator::Subtract if (left.1, right.1) == (Instant, Instant) => Err(format!(
            "SQLite would subtract only the years; write unixepoch({0}) - unixepoch({1}) for seconds, or julianday({0}) - julianday({1}) for days",
            left.0, right.0
        )),
        Operator::Add | Operator::Subtract => {
            same_unit(left, right)?;
            Ok(number(left)?.max(number(right)?))
        }
        // A factor may change the unit.
        _ => number(left).and(number(right)).map(|_| Number),
    }
}

/// SQLite takes each type that it does not know for a numeric one.
pub(super) fn cast(operand: Operand<'_>, ty: &str) -> Checked {
    let has = |parts: &[&str]| parts.iter().any(|it| ty.contains(it));
    let function = match ty {
        _ if has(&["char", "clob", "text", "blob"]) => {
            return Ok(if operand.1 >= Formatted {
                operand.1
            } else {
                Other
            });
        }
        _ if has(&["timestamp", "datetime"]) => "datetime",
        "date" => "date",
        _ if has(&["time"]) => "time",
        "interval" | "duration" => "duration",
        _ => return Ok(number(operand)?.max(Declared)),
    };
    Err(format!(
        "SQLite has no type {ty}, and CAST would keep only the first digits; write {function}({})",
        operand.0
    ))
}

pub(super) fn function(name: &str, arguments: &[Operand<'_>]) -> Checked {
    let greatest = |all: &[Operand<'_>]| all.iter().map(|it| it.1).max().unwrap_or_default();
    let numbers = || {
        arguments
            .iter()
            .try_fold(Number, |all, it| number(*it).map(|it| it.max(all)))
    };
    let of_time = |result| match arguments.iter().find(|it| it.1 == Duration) {
        Some((expr, _)) => Err(nanoseconds(expr)),
        None if arguments.iter().any(|it| is_unquoted_date(it.0)) => {
            Err("a date without quotes is a subtraction; write it as in '2026-01-31'".into())
        }
        None => Ok(result),
    };
    match (name, arguments) {
        ("date" | "datetime", _) => of_time(Instant),
        ("time" | "timediff", _) => of_time(Formatted),
        ("unixepoch" | "julianday", _) => of_time(Epoch),
        ("strftime", [(format, _), ..]) => of_time(match text(format) {
            Some(format) if format.contains(['-', ':', '/', ' ', 'F', 'R', 'T']) => Formatted,
            Some(_) => Digits,
            None => Other,
        }),
        ("duration", _) => Ok(Duration),
        ("count" | "length", _) => Ok(Number),
        ("substr" | "substring", [(_, Instant), _, (length, _)]) if integer(length) > Some(4) => {
            Ok(Formatted)
        }
        ("min" | "max" | "coalesce" | "ifnull", all) | ("iif" | "if", [_, all @ ..]) => {
            Ok(greatest(all))
        }
        (
            "nullif" | "lag" | "lead" | "first_value" | "last_value" | "nth_value" | "trim",
            [first, ..],
        ) => Ok(first.1),
        ("avg", [(expr, Instant)]) => Err(format!(
            "SQLite would average only the years; write datetime(avg(unixepoch({expr})), 'unixepoch')"
        )),
        ("sum" | "total" | "avg" | "abs" | "round", _) => numbers(),
        _ if name == "sign" || math::has(name) => numbers().map(|_| Number),
        _ => Ok(Other),
    }
}
