//! The global functions.

use super::internal::{NEXT, NEXT_ITEM};
use super::{any, expected, integer, integer_or, number, optional, table, text};
use crate::heap::{Heap, Metamethod};
use crate::interpreter::{Arguments, Lua};
use crate::library::{Error, Item, Library, Native, Result, fail, wrong};
use crate::numbers;
use crate::value::Value;

/// `pairs`, `type`, `pcall` and the others that are in no table.
pub static BASE: Library = Library {
    name: "_G",
    items: &[
        ("_VERSION", Item::Text("Lua 5.1")),
        ("assert", Item::Function(Native::Many(assert))),
        (
            "collectgarbage",
            Item::Function(Native::One(collect_garbage)),
        ),
        ("error", Item::Function(Native::One(error))),
        (
            "gcinfo",
            Item::Function(Native::One(|heap, _| Ok(Value::Number(kilobytes(heap))))),
        ),
        ("getmetatable", Item::Function(Native::One(get_metatable))),
        ("ipairs", Item::Function(Native::Many(ipairs))),
        ("load", Item::Function(Native::Calling(load))),
        ("loadstring", Item::Function(Native::Calling(load_string))),
        ("next", Item::Function(Native::Many(super::internal::next))),
        ("pairs", Item::Function(Native::Many(pairs))),
        ("pcall", Item::Function(Native::Protected)),
        ("rawequal", Item::Function(Native::One(raw_equal))),
        ("rawget", Item::Function(Native::One(raw_get))),
        ("rawset", Item::Function(Native::One(raw_set))),
        ("select", Item::Function(Native::Many(select))),
        ("setmetatable", Item::Function(Native::One(set_metatable))),
        ("tonumber", Item::Function(Native::One(to_number))),
        ("tostring", Item::Function(Native::Calling(to_string))),
        ("type", Item::Function(Native::One(type_of))),
        ("unpack", Item::Function(Native::Many(unpack))),
        ("xpcall", Item::Function(Native::ProtectedWithHandler)),
    ],
};

fn assert(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    if any(arguments, 0)?.is_true() {
        results.extend_from_slice(arguments);
        return Ok(());
    }
    if optional(arguments, 1).is_none() {
        return fail("assertion failed!");
    }
    let text = text(heap, arguments, 1)?;
    let text = heap.string(&*text);
    Err(Error::Raised(text, 1))
}

/// About how much memory the script has taken.
fn kilobytes(heap: &Heap) -> f64 {
    ((heap.allocated >> 10) + 32) as f64
}

/// Garbage is collected without being asked.
fn collect_garbage(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let what = match optional(arguments, 0) {
        Some(_) => text(heap, arguments, 0)?,
        None => b"collect".to_vec().into(),
    };
    match &*what {
        b"count" => Ok(Value::Number(kilobytes(heap))),
        b"step" => Ok(Value::Boolean(true)),
        b"collect" | b"stop" | b"restart" | b"setpause" | b"setstepmul" => Ok(Value::Number(0.0)),
        other => wrong(
            0,
            format!("invalid option '{}'", String::from_utf8_lossy(other)),
        ),
    }
}

fn error(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let value = arguments.first().copied().unwrap_or_default();
    let level = integer_or(heap, arguments, 1, 1)?;
    Err(match value {
        Value::String(_) if level > 0 => Error::Raised(value, level as usize),
        _ => Error::Thrown(value),
    })
}

fn get_metatable(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let value = any(arguments, 0)?;
    let Some(metatable) = heap.metatable(value) else {
        return Ok(Value::Nil);
    };
    let protected = heap.metamethod(value, Metamethod::Metatable);
    Ok(if protected.is_nil() {
        Value::Table(metatable)
    } else {
        protected
    })
}

fn set_metatable(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let target = table(arguments, 0)?;
    let metatable = match arguments.get(1) {
        Some(Value::Nil) => None,
        Some(Value::Table(metatable)) => Some(*metatable),
        _ => return wrong(1, "nil or table expected"),
    };
    if !heap
        .metamethod(arguments[0], Metamethod::Metatable)
        .is_nil()
    {
        return fail("cannot change a protected metatable");
    }
    if heap.tables.at(target.0).readonly {
        return Err(Error::Plain("Attempt to modify a readonly table".into()));
    }
    heap.set_metatable(target, metatable);
    Ok(arguments[0])
}

fn ipairs(_: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let table = Value::Table(table(arguments, 0)?);
    results.extend([Value::Native(NEXT_ITEM), table, Value::Number(0.0)]);
    Ok(())
}

fn pairs(_: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let table = Value::Table(table(arguments, 0)?);
    results.extend([Value::Native(NEXT), table, Value::Nil]);
    Ok(())
}

fn load_string(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let given = lua.arguments(arguments);
    let code = text(&lua.heap, given, 0)?;
    let name = match optional(given, 1) {
        Some(_) => text(&lua.heap, given, 1)?,
        None => code.clone(),
    };
    load_text(lua, &code, &name, results);
    Ok(())
}

/// Takes the text in pieces from a function.
fn load(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let given = lua.arguments(arguments);
    let Some(function @ (Value::Function(_) | Value::Native(_))) = given.first().copied() else {
        return expected("function", given, 0);
    };
    let name = match optional(given, 1) {
        Some(_) => text(&lua.heap, given, 1)?,
        None => b"=(load)".to_vec().into(),
    };
    let mut code = Vec::new();
    loop {
        let piece = lua.call_for_one(function, &[])?;
        match piece {
            Value::Nil => break,
            Value::String(id) if lua.heap.bytes(id).is_empty() => break,
            Value::String(_) => lua.heap.write(piece, &mut code),
            _ => return fail("reader function must return a string"),
        };
    }
    load_text(lua, &code, &name, results);
    Ok(())
}

fn load_text(lua: &mut Lua<'_>, code: &[u8], name: &[u8], results: &mut Vec<Value>) {
    match lua.load(code, name) {
        Ok(function) => results.push(function),
        Err(message) => {
            let message = lua.heap.string(message);
            results.extend([Value::Nil, message]);
        }
    }
}

fn raw_equal(_: &mut Heap, arguments: &[Value]) -> Result<Value> {
    Ok(Value::Boolean(any(arguments, 0)? == any(arguments, 1)?))
}

fn raw_get(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let table = table(arguments, 0)?;
    Ok(heap.get(table, any(arguments, 1)?))
}

fn raw_set(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let table = table(arguments, 0)?;
    heap.set(table, any(arguments, 1)?, any(arguments, 2)?)?;
    Ok(arguments[0])
}

fn select(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let count = arguments.len() as i64;
    if let Some(Value::String(id)) = arguments.first()
        && heap.bytes(*id).starts_with(b"#")
    {
        results.push(Value::Number((count - 1) as f64));
        return Ok(());
    }
    let mut place = integer(heap, arguments, 0)?;
    if place < 0 {
        place += count;
    }
    if place < 1 {
        return wrong(0, "index out of range");
    }
    results.extend_from_slice(arguments.get(place as usize..).unwrap_or_default());
    Ok(())
}

fn to_number(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    match arguments {
        [value] => Ok(heap.number(*value).map_or(Value::Nil, Value::Number)),
        _ => to_number_in_base(heap, arguments),
    }
}

#[cold]
fn to_number_in_base(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let base = integer_or(heap, arguments, 1, 10)?;
    let value = any(arguments, 0)?;
    if base == 10 {
        return to_number(heap, &[value]);
    }
    let text = text(heap, arguments, 0)?;
    if !(2..=36).contains(&base) {
        return wrong(1, "base out of range");
    }
    let trimmed = numbers::trim(&text);
    let (digits, is_negative) = match trimmed {
        [b'-', digits @ ..] => (digits, true),
        [b'+', digits @ ..] => (digits, false),
        digits => (digits, false),
    };
    let digits = match digits {
        [b'0', b'x' | b'X', digits @ ..] if base == 16 => digits,
        digits => digits,
    };
    let digits: Option<Vec<u32>> = digits
        .iter()
        .map(|digit| char::from(*digit).to_digit(base as u32))
        .collect();
    let Some(digits) = digits.filter(|digits| !digits.is_empty()) else {
        return Ok(Value::Nil);
    };
    // As C's `strtoul` with 64 bits.
    let number = digits.iter().fold(0_u64, |number, digit| {
        number
            .saturating_mul(base as u64)
            .saturating_add(u64::from(*digit))
    });
    let number = if is_negative {
        number.wrapping_neg()
    } else {
        number
    };
    Ok(Value::Number(number as f64))
}

fn to_string(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let value = any(lua.arguments(arguments), 0)?;
    results.push(lua.text(value)?);
    Ok(())
}

fn type_of(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    Ok(heap.string(any(arguments, 0)?.type_name()))
}

fn unpack(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    /// Size of Lua's own stack.
    const RESULTS_MAX: i64 = 8_000;
    let table = table(arguments, 0)?;
    let first = integer_or(heap, arguments, 1, 1)?;
    let last = match optional(arguments, 2) {
        Some(_) => number(heap, arguments, 2)? as i64,
        None => heap.length(table) as i64,
    };
    if last.saturating_sub(first) >= RESULTS_MAX {
        return fail("too many results to unpack");
    }
    for place in first..=last {
        results.push(heap.get(table, Value::Number(place as f64)));
    }
    Ok(())
}
