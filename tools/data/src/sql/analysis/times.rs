//! What operators, casts and functions make of times, and which uses of them are refused.

use hostd_schema::Cell;
use sqlite3_parser::ast::{Expr, Literal, Operator};

use super::meaning::{Checked, Meaning, integer, text};
use crate::sql::math;

pub(super) fn one_of(alternatives: &[Operand<'_>]) -> Meaning {
    alternatives.iter().fold(Other, |all, it| all.or(it.1))
}

use Meaning::{Declared, Digits, Duration, Epoch, Formatted, Instant, Label, Mixed, Number, Other};

pub(super) type Operand<'a> = (&'a Expr, Meaning);

/// An operand as these rules see it. It has no `COLLATE`, which hostctl may have added, so that messages quote what the user wrote.
pub(super) fn operand(expr: &Expr, meaning: Meaning) -> Operand<'_> {
    match (expr, meaning) {
        (Expr::Collate(inner, _), _) => operand(inner, meaning),
        _ if meaning.scale().is_some() => (expr, Declared),
        (_, Meaning::Exact(_) | Meaning::Items(_)) => (expr, Other),
        _ => (expr, meaning),
    }
}

pub(super) fn literal(expr: &Expr) -> Meaning {
    match expr {
        Expr::Literal(Literal::Numeric(_)) => Number,
        Expr::Literal(Literal::CurrentDate | Literal::CurrentTimestamp) => Instant,
        Expr::Literal(Literal::CurrentTime) => Formatted,
        _ if text(expr).and_then(Cell::parse_instant).is_some() => Instant,
        Expr::Literal(Literal::String(_)) => Label,
        _ => Other,
    }
}

/// Checks an operand that SQLite converts to a number.
pub(super) fn number((expr, meaning): Operand<'_>) -> Checked {
    match meaning {
        Instant | Mixed => Err(format!(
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
            (Duration, Epoch | Digits | Formatted | Instant | Mixed, _) => {
                return Err(nanoseconds(expr));
            }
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

fn is_placeholder(expr: &Expr) -> bool {
    integer(expr) == Some(0) || text(expr).is_some_and(|it| !it.contains(char::is_numeric))
}

/// `strftime('%Y', …)`. A time begins with such text, so the two sort together.
fn is_year(expr: &Expr) -> bool {
    matches!(expr, Expr::FunctionCall { args: Some(args), .. } if args.first().and_then(text) == Some("%Y"))
}

/// `2026-01-31`, which is 1994.
fn is_unquoted_date(expr: &Expr) -> bool {
    matches!(expr, Expr::Binary(left, Operator::Subtract, _)
        if matches!(&**left, Expr::Binary(year, Operator::Subtract, _) if matches!(integer(year), Some(1000..=9999))))
}

pub(super) fn compare(left: Operand<'_>, right: Operand<'_>) -> Checked<()> {
    for ((expr, meaning), other) in [(left, right), (right, left)] {
        match (meaning, other.1) {
            (Mixed, _) if is_placeholder(other.0) => {}
            (Instant | Formatted | Mixed, Digits) if is_year(other.0) => {}
            (Instant | Formatted | Mixed, Number | Declared | Digits | Epoch) => {
                return Err(format!(
                    "{expr} is a time, and {} is a number; compare it with a time in quotes, or write unixepoch({expr}) for seconds",
                    other.0
                ));
            }
            (Instant | Mixed, Label)
                if text(expr).is_none() && text(other.0).is_some_and(lacks_year) =>
            {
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
        _ if matches!(operand.0, Expr::Literal(Literal::Null)) => return Ok(Other),
        "string" | "uuid" | "json" | "jsonb" | "bytea"
            if !matches!(operand.1, Number | Declared) =>
        {
            return Err(format!(
                "SQLite has no type {ty}, and CAST would keep only the first digits; cast to TEXT or BLOB"
            ));
        }
        "bool" | "boolean" if text(operand.0).is_some_and(|it| it.parse::<u8>().is_err()) => {
            return Err(format!(
                "SQLite has no type {ty}, and CAST would give 0; write true or false without quotes"
            ));
        }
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
        // The seconds begin at character 18, and are a number with their decimals.
        ("substr" | "substring", [(_, Instant | Mixed), (start, _), (length, _)])
            if integer(start) < Some(18) && integer(length) > Some(4) =>
        {
            Ok(Formatted)
        }
        ("min" | "max" | "coalesce" | "ifnull", all) | ("iif" | "if", [_, all @ ..]) => {
            Ok(one_of(all))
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
