//! The libraries that scripts can have, and how built-in functions read their arguments.

mod base;
mod bit;
mod coroutine;
mod format;
pub(crate) mod internal;
pub(crate) mod json;
pub(crate) mod math;
mod messages;
mod patterns;
mod string;
mod structs;
mod table;

pub use base::BASE;
pub use bit::BIT;
pub use coroutine::COROUTINE;
pub use json::JSON;
pub use math::MATH;
pub use messages::MESSAGES;
pub use string::STRING;
pub use structs::STRUCT;
pub use table::TABLE;

use crate::heap::Heap;
use crate::library::{Result, wrong};
use crate::strings::Bytes;
use crate::value::{TableId, Value};

/// The error for an argument of another type.
#[cold]
fn expected<T>(what: &str, arguments: &[Value], place: usize) -> Result<T> {
    let given = arguments
        .get(place)
        .map_or("no value", |value| value.type_name());
    wrong(place, format!("{what} expected, got {given}"))
}

/// Any argument that must be there.
fn any(arguments: &[Value], place: usize) -> Result<Value> {
    match arguments.get(place) {
        Some(value) => Ok(*value),
        None => wrong(place, "value expected"),
    }
}

/// An argument that can be left out or `nil`.
fn optional(arguments: &[Value], place: usize) -> Option<Value> {
    arguments
        .get(place)
        .copied()
        .filter(|value| !value.is_nil())
}

fn number(heap: &Heap, arguments: &[Value], place: usize) -> Result<f64> {
    match arguments.get(place).and_then(|value| heap.number(*value)) {
        Some(number) => Ok(number),
        None => expected("number", arguments, place),
    }
}

fn integer(heap: &Heap, arguments: &[Value], place: usize) -> Result<i64> {
    Ok(number(heap, arguments, place)? as i64)
}

fn integer_or(heap: &Heap, arguments: &[Value], place: usize, default: i64) -> Result<i64> {
    match optional(arguments, place) {
        Some(_) => integer(heap, arguments, place),
        None => Ok(default),
    }
}

fn table(arguments: &[Value], place: usize) -> Result<TableId> {
    match arguments.get(place) {
        Some(Value::Table(table)) => Ok(*table),
        _ => expected("table", arguments, place),
    }
}

/// The text of a string or a number.
fn text(heap: &Heap, arguments: &[Value], place: usize) -> Result<Bytes> {
    let mut text = Vec::new();
    match arguments.get(place) {
        Some(Value::String(id)) => Ok(heap.strings.share(*id)),
        Some(value) if heap.write(*value, &mut text) => Ok(text.into()),
        _ => expected("string", arguments, place),
    }
}
