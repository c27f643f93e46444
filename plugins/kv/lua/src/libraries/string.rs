//! `string`.

use super::{format, integer, integer_or, patterns, text};
use crate::heap::Heap;
use crate::library::{Item, Library, Native, Result, fail, wrong};
use crate::value::Value;

/// The functions of `string`, which are also the methods of strings.
pub static STRING: Library = Library {
    name: "string",
    items: &[
        ("byte", Item::Function(Native::Many(bytes))),
        ("char", Item::Function(Native::One(from_bytes))),
        // Compiled code cannot be loaded again, so this is only its beginning.
        (
            "dump",
            Item::Function(Native::One(|heap, _| Ok(heap.string(b"\x1bLua")))),
        ),
        ("find", Item::Function(Native::Many(patterns::find))),
        ("format", Item::Function(Native::One(format::format))),
        ("gfind", Item::Function(Native::One(patterns::all_matches))),
        ("gmatch", Item::Function(Native::One(patterns::all_matches))),
        ("gsub", Item::Function(Native::Calling(patterns::replace))),
        (
            "len",
            Item::Function(Native::One(|heap, arguments| {
                Ok(Value::Number(text(heap, arguments, 0)?.len() as f64))
            })),
        ),
        (
            "lower",
            Item::Function(Native::One(|heap, arguments| {
                let text = text(heap, arguments, 0)?.to_ascii_lowercase();
                Ok(heap.string_owned(text))
            })),
        ),
        ("match", Item::Function(Native::Many(patterns::first_match))),
        ("rep", Item::Function(Native::One(repeat))),
        (
            "reverse",
            Item::Function(Native::One(|heap, arguments| {
                let mut text = text(heap, arguments, 0)?.to_vec();
                text.reverse();
                Ok(heap.string_owned(text))
            })),
        ),
        ("sub", Item::Function(Native::One(part))),
        (
            "upper",
            Item::Function(Native::One(|heap, arguments| {
                let text = text(heap, arguments, 0)?.to_ascii_uppercase();
                Ok(heap.string_owned(text))
            })),
        ),
    ],
};

/// The part of a text between two places, which count from 1 on, or from the end if they are negative.
fn slice(text: &[u8], first: i64, last: i64) -> &[u8] {
    let length = text.len() as i64;
    let from_start = |place: i64| {
        if place < 0 {
            (place + length + 1).max(0)
        } else {
            place
        }
    };
    let (first, last) = (from_start(first).max(1), from_start(last).min(length));
    if first > last {
        return &[];
    }
    &text[first as usize - 1..last as usize]
}

fn part(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let text = text(heap, arguments, 0)?;
    let first = integer(heap, arguments, 1)?;
    let last = integer_or(heap, arguments, 2, -1)?;
    Ok(heap.string(slice(&text, first, last)))
}

fn bytes(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let text = text(heap, arguments, 0)?;
    let first = integer_or(heap, arguments, 1, 1)?;
    let last = integer_or(heap, arguments, 2, first)?;
    let bytes = slice(&text, first, last).iter();
    results.extend(bytes.map(|byte| Value::Number(f64::from(*byte))));
    Ok(())
}

fn from_bytes(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let mut text = Vec::with_capacity(arguments.len());
    for place in 0..arguments.len() {
        match u8::try_from(integer(heap, arguments, place)?) {
            Ok(byte) => text.push(byte),
            Err(_) => return wrong(place, "invalid value"),
        }
    }
    Ok(heap.string_owned(text))
}

fn repeat(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    /// More than a plugin's memory.
    const BYTES_MAX: usize = 1 << 28;
    let text = text(heap, arguments, 0)?;
    let times = integer(heap, arguments, 1)?.max(0) as usize;
    if text.len().saturating_mul(times) > BYTES_MAX {
        return fail("resulting string too large");
    }
    Ok(heap.string_owned(text.repeat(times)))
}
