//! SQLite's mathematical functions (<https://sqlite.org/lang_mathfunc.html>). The bundled SQLite has them only if a variable
//! is set in the environment of the build, which no manifest can ensure.

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::{Value, ValueRef};

use super::values::{big_integer, text_of};

type Unary = (&'static str, fn(f64) -> f64);
type Binary = (&'static str, fn(f64, f64) -> f64);

/// These leave integers as they are.
const ROUNDING: [Unary; 4] = [
    ("ceil", f64::ceil),
    ("ceiling", f64::ceil),
    ("floor", f64::floor),
    ("trunc", f64::trunc),
];

const UNARY: [Unary; 20] = [
    ("acos", f64::acos),
    ("acosh", f64::acosh),
    ("asin", f64::asin),
    ("asinh", f64::asinh),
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
    ("log", |base, x| above(0.0, x).log(above(1.0, base))),
    ("pow", f64::powf),
    ("power", f64::powf),
];

pub(super) fn has(function: &str) -> bool {
    let unary = ROUNDING.iter().chain(&UNARY).map(|it| it.0);
    unary
        .chain(BINARY.map(|it| it.0))
        .chain(["mod"])
        .any(|it| it == function)
}

pub(super) fn register(connection: &Connection) -> rusqlite::Result<()> {
    let flags = || FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    for (name, round) in ROUNDING {
        connection.create_scalar_function(name, 1, flags(), move |call| match call.get_raw(0) {
            value if integer(value).is_some() => call.get(0),
            value => Ok(Value::from(real(value).map(round))),
        })?;
    }
    for (name, apply) in UNARY {
        connection.create_scalar_function(name, 1, flags(), move |call| {
            Ok(real(call.get_raw(0)).map(apply))
        })?;
    }
    for (name, apply) in BINARY {
        connection.create_scalar_function(name, 2, flags(), move |call| {
            let both = real(call.get_raw(0)).zip(real(call.get_raw(1)));
            Ok(both.map(|(x, y)| apply(x, y)))
        })?;
    }
    connection.create_scalar_function("mod", 2, flags(), |call| {
        let (x, y) = (call.get_raw(0), call.get_raw(1));
        // As a float, a large id would lose the digits that matter here.
        Ok(match integer(x).zip(integer(y)) {
            Some((x, y)) => x.checked_rem(y).map(|it| it as f64),
            None => real(x).zip(real(y)).map(|(x, y)| x % y),
        })
    })?;
    connection.create_scalar_function("pi", 0, flags(), |_| Ok(std::f64::consts::PI))
}

/// SQLite turns NaN into NULL, which is the result outside of a function's domain.
fn above(bound: f64, x: f64) -> f64 {
    if x > bound { x } else { f64::NAN }
}

fn integer(value: ValueRef<'_>) -> Option<i128> {
    match value {
        ValueRef::Integer(number) => Some(number.into()),
        ValueRef::Blob(digits) => big_integer(digits).map(i128::from),
        _ => None,
    }
}

fn real(value: ValueRef<'_>) -> Option<f64> {
    match value {
        ValueRef::Real(number) => Some(number),
        ValueRef::Text(_) => text_of(value)?
            .trim()
            .parse()
            .ok()
            .filter(|it: &f64| it.is_finite()),
        _ => integer(value).map(|it| it as f64),
    }
}
