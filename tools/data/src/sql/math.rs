//! SQLite's mathematical functions (<https://sqlite.org/lang_mathfunc.html>). The bundled SQLite has them only if a variable
//! is set in the environment of the build, which no manifest can ensure.

use std::cmp::Ordering;

use rusqlite::Connection;
use rusqlite::types::Value;

use super::Checked;
use super::decimal::Rounding;
use super::functions::{add, number, places};
use super::number::{Number, Operation};

type Unary = (&'static str, fn(f64) -> f64);
type Binary = (&'static str, fn(f64, f64) -> f64);

const ROUNDING: [(&str, Rounding); 5] = [
    ("ceil", Rounding::Ceiling),
    ("ceiling", Rounding::Ceiling),
    ("floor", Rounding::Floor),
    ("round", Rounding::Nearest),
    ("trunc", Rounding::Truncate),
];

const UNARY: [Unary; 20] = [
    ("acos", f64::acos),
    ("acosh", f64::acosh),
    ("asin", f64::asin),
    ("asinh", asinh),
    ("atan", f64::atan),
    ("atanh", f64::atanh),
    ("cos", f64::cos),
    ("cosh", f64::cosh),
    ("degrees", f64::to_degrees),
    ("exp", f64::exp),
    ("ln", |x| above(0.0, x).ln()),
    ("log", |x| above(0.0, x).log10()),
    ("log10", |x| above(0.0, x).log10()),
    ("log2", |x| above(0.0, x).log2()),
    ("radians", f64::to_radians),
    ("sin", f64::sin),
    ("sinh", f64::sinh),
    ("sqrt", f64::sqrt),
    ("tan", f64::tan),
    ("tanh", f64::tanh),
];

const BINARY: [Binary; 4] = [
    ("atan2", f64::atan2),
    ("log", |base, x| above(0.0, x).log(above(0.0, base))),
    ("pow", f64::powf),
    ("power", f64::powf),
];

/// Whether this is a function from floats to a float.
pub(super) fn takes_floats(function: &str) -> bool {
    UNARY.iter().any(|it| it.0 == function) || BINARY.iter().any(|it| it.0 == function)
}

pub(super) fn register(connection: &Connection) -> rusqlite::Result<()> {
    for (name, rounding) in ROUNDING {
        add(connection, name, 1, move |call| {
            number(call, 0)?.round(0, rounding)?.value()
        })?;
    }
    add(connection, "round", 2, |call| {
        number(call, 0)?
            .round(places(call, 1)?, Rounding::Nearest)?
            .value()
    })?;
    for (name, apply) in UNARY {
        add(connection, name, 1, move |call| {
            let x = number(call, 0)?.real();
            defined(name, &[x], apply(x))
        })?;
    }
    for (name, apply) in BINARY {
        add(connection, name, 2, move |call| {
            let (x, y) = (number(call, 0)?.real(), number(call, 1)?.real());
            defined(name, &[x, y], apply(x, y))
        })?;
    }
    add(connection, "mod", 2, |call| {
        match (number(call, 0)?, number(call, 1)?) {
            (x @ Number::Real(_), y) | (x, y @ Number::Real(_)) if !y.is_zero() => {
                defined("mod", &[x.real(), y.real()], x.real() % y.real())
            }
            (x, y) => x.apply(Operation::Remainder, y)?.value(),
        }
    })?;
    add(connection, "abs", 1, |call| {
        let x = number(call, 0)?;
        if sign(x) == Some(Ordering::Less) {
            x.negated()?
        } else {
            x
        }
        .value()
    })?;
    add(connection, "sign", 1, |call| {
        Ok((sign(number(call, 0)?).ok_or("NaN has no sign")? as i64).into())
    })?;
    add(connection, "pi", 0, |_| Ok(std::f64::consts::PI.into()))
}

fn sign(number: Number) -> Option<Ordering> {
    match number {
        Number::Decimal(number) => Some(number.units.cmp(&0)),
        _ => number.real().partial_cmp(&0.0),
    }
}

/// `f64::asinh` calls `hypot`, with which a program that is linked on Debian 12 needs glibc 2.35. RHEL 9 has 2.34.
fn asinh(x: f64) -> f64 {
    let size = x.abs();
    // Both are ln(x + √(x² + 1)). The first form cannot overflow, and the second keeps the digits of a small x.
    let result = if size > 1e9 {
        size.ln() + std::f64::consts::LN_2
    } else {
        let square = size * size;
        (size + square / (1.0 + (1.0 + square).sqrt())).ln_1p()
    };
    result.copysign(x)
}

/// NaN outside of a function's domain.
fn above(bound: f64, x: f64) -> f64 {
    if x > bound { x } else { f64::NAN }
}

/// Refuses a result that is NaN or infinite although no argument is.
fn defined(name: &str, arguments: &[f64], result: f64) -> Checked<Value> {
    let is_undefined = result.is_nan() && !arguments.iter().any(|it| it.is_nan());
    if is_undefined || (result.is_infinite() && arguments.iter().all(|it| it.is_finite())) {
        let arguments: Vec<_> = arguments.iter().map(|it| format!("{it:?}")).collect();
        return Err(format!(
            "{name}({}) is undefined or too large; leave such rows out with WHERE or CASE",
            arguments.join(", ")
        ));
    }
    Number::Real(result).value()
}
