//! `math`. Its random numbers are those of Redis: the generator `drand48` of C.

use super::{integer, number};
use crate::heap::Heap;
use crate::interpreter::{Arguments, Lua};
use crate::library::{Item, Library, Native, Result, wrong};
use crate::value::Value;

macro_rules! functions {
    ($($name:literal $function:expr),* $(,)?) => {
        &[
            $(($name, Item::Function(Native::One(|heap, arguments| {
                let function: fn(f64) -> f64 = $function;
                Ok(Value::Number(function(number(heap, arguments, 0)?)))
            }))),)*
            ("atan2", Item::Function(Native::One(|heap, arguments| two(heap, arguments, f64::atan2)))),
            ("fmod", Item::Function(Native::One(|heap, arguments| two(heap, arguments, |a, b| a % b)))),
            ("frexp", Item::Function(Native::Many(split_exponent))),
            ("huge", Item::Number(f64::INFINITY)),
            ("ldexp", Item::Function(Native::One(|heap, arguments| {
                two(heap, arguments, |number, exponent| scale(number, exponent as i32))
            }))),
            ("max", Item::Function(Native::One(|heap, arguments| extreme(heap, arguments, |a, b| a > b)))),
            ("min", Item::Function(Native::One(|heap, arguments| extreme(heap, arguments, |a, b| a < b)))),
            ("mod", Item::Function(Native::One(|heap, arguments| two(heap, arguments, |a, b| a % b)))),
            ("modf", Item::Function(Native::Many(split_fraction))),
            ("pi", Item::Number(std::f64::consts::PI)),
            ("pow", Item::Function(Native::One(|heap, arguments| two(heap, arguments, f64::powf)))),
            ("random", Item::Function(Native::Calling(random))),
            ("randomseed", Item::Function(Native::Calling(random_seed))),
        ]
    };
}

/// The functions of `math`.
pub static MATH: Library = Library {
    name: "math",
    items: functions![
        "abs" f64::abs,
        "acos" f64::acos,
        "asin" f64::asin,
        "atan" f64::atan,
        "ceil" f64::ceil,
        "cos" f64::cos,
        "cosh" f64::cosh,
        "deg" |number| number / (std::f64::consts::PI / 180.0),
        "exp" f64::exp,
        "floor" f64::floor,
        "log" f64::ln,
        "log10" f64::log10,
        "rad" |number| number * (std::f64::consts::PI / 180.0),
        "sin" f64::sin,
        "sinh" f64::sinh,
        "sqrt" f64::sqrt,
        "tan" f64::tan,
        "tanh" f64::tanh,
    ],
};

fn two(heap: &Heap, arguments: &[Value], function: fn(f64, f64) -> f64) -> Result<Value> {
    let (one, other) = (number(heap, arguments, 0)?, number(heap, arguments, 1)?);
    Ok(Value::Number(function(one, other)))
}

fn extreme(heap: &Heap, arguments: &[Value], is_better: fn(f64, f64) -> bool) -> Result<Value> {
    let mut best = number(heap, arguments, 0)?;
    for place in 1..arguments.len() {
        let number = number(heap, arguments, place)?;
        if is_better(number, best) {
            best = number;
        }
    }
    Ok(Value::Number(best))
}

fn split_fraction(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let number = number(heap, arguments, 0)?;
    let fraction = if number.is_infinite() {
        0.0
    } else {
        number.fract()
    };
    results.extend([number.trunc(), fraction].map(Value::Number));
    Ok(())
}

/// Splits a number into a fraction from 0.5 to 1 and an exponent of 2.
fn split_exponent(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let number = number(heap, arguments, 0)?;
    let (mut fraction, mut exponent) = (number, 0);
    if number != 0.0 && number.is_finite() {
        if fraction.abs() < f64::MIN_POSITIVE {
            fraction *= 2_f64.powi(64);
            exponent = -64;
        }
        let bits = fraction.to_bits();
        exponent += (bits >> 52 & 0x7ff) as i32 - 1022;
        fraction = f64::from_bits(bits & !(0x7ff << 52) | 1022 << 52);
    }
    results.extend([fraction, f64::from(exponent)].map(Value::Number));
    Ok(())
}

fn scale(mut number: f64, mut exponent: i32) -> f64 {
    // In steps, because a power of 2 has a smaller range than the result.
    while exponent != 0 && number != 0.0 && number.is_finite() {
        let step = exponent.clamp(-1000, 1000);
        number *= 2_f64.powi(step);
        exponent -= step;
    }
    number
}

/// The generator's state for a seed.
pub(crate) fn seeded(seed: u32) -> u64 {
    u64::from(seed) << 16 | 0x330e
}

/// The next number below 2^31.
fn next_random(state: &mut u64) -> u32 {
    *state = state.wrapping_mul(0x5_deec_e66d).wrapping_add(0xb) & 0xffff_ffff_ffff;
    (*state >> 17) as u32
}

fn random_seed(lua: &mut Lua<'_>, arguments: Arguments, _: &mut Vec<Value>) -> Result<()> {
    let seed = integer(&lua.heap, lua.arguments(arguments), 0)?;
    *lua.random() = seeded(seed as u32);
    Ok(())
}

fn random(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    const MAX: u32 = i32::MAX as u32;
    let share = f64::from(next_random(lua.random()) % MAX) / f64::from(MAX);
    let given = lua.arguments(arguments);
    let number = match given.len() {
        0 => share,
        1 => {
            let last = integer(&lua.heap, given, 0)?;
            if last < 1 {
                return wrong(0, "interval is empty");
            }
            (share * last as f64).floor() + 1.0
        }
        2 => {
            let (first, last) = (integer(&lua.heap, given, 0)?, integer(&lua.heap, given, 1)?);
            if first > last {
                return wrong(1, "interval is empty");
            }
            (share * (last as f64 - first as f64 + 1.0)).floor() + first as f64
        }
        _ => return crate::library::fail("wrong number of arguments"),
    };
    results.push(Value::Number(number));
    Ok(())
}
