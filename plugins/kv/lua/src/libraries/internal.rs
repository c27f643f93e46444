//! Functions that others return, and that have no global name.

use super::{patterns, table};
use crate::heap::Heap;
use crate::interpreter::{Arguments, Lua};
use crate::library::{Error, Item, Library, Native, Result};
use crate::value::{NativeId, Value};

pub(crate) const NEXT: NativeId = NativeId::new(u8::MAX, 0);
pub(crate) const NEXT_ITEM: NativeId = NativeId::new(u8::MAX, 1);
pub(super) const NEXT_MATCH: NativeId = NativeId::new(u8::MAX, 2);
pub(super) const RESUME: NativeId = NativeId::new(u8::MAX, 3);

pub(crate) static INTERNAL: Library = Library {
    name: "",
    items: &[
        ("next", Item::Function(Native::Many(next))),
        ("next item", Item::Function(Native::Many(next_item))),
        (
            "next match",
            Item::Function(Native::Calling(patterns::next_match)),
        ),
        ("resume", Item::Function(Native::Calling(resume))),
    ],
};

pub(super) fn next(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let table = table(arguments, 0)?;
    let key = arguments.get(1).copied().unwrap_or_default();
    match heap.tables.at(table.0).next(key) {
        Ok(Some((key, value))) => results.extend([key, value]),
        Ok(None) => results.push(Value::Nil),
        Err(()) => return Err(Error::Plain("invalid key to 'next'".into())),
    }
    Ok(())
}

/// The step of `ipairs`.
fn next_item(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let table = table(arguments, 0)?;
    let place = super::number(heap, arguments, 1)? + 1.0;
    let value = heap.get(table, Value::Number(place));
    if !value.is_nil() {
        results.extend([Value::Number(place), value]);
    }
    Ok(())
}

/// What `coroutine.wrap` returns.
fn resume(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let callee = lua.callee(arguments);
    let Value::Coroutine(coroutine) = lua.heap.bound(callee)[0] else {
        unreachable!("the function has a coroutine");
    };
    let arguments = lua.arguments(arguments).to_vec();
    match lua.resume(coroutine, &arguments, results) {
        // As Lua does, with the place of this call in front.
        Err(Error::Thrown(text @ Value::String(_))) => Err(Error::Raised(text, 1)),
        outcome => outcome,
    }
}
