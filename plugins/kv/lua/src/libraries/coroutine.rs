//! `coroutine`.

use super::expected;
use super::internal::RESUME;
use crate::interpreter::{Arguments, Lua};
use crate::library::{Error, Item, Library, Native, Result};
use crate::value::{CoroutineId, Value};

/// The functions of `coroutine`.
pub static COROUTINE: Library = Library {
    name: "coroutine",
    items: &[
        ("create", Item::Function(Native::Calling(create))),
        ("resume", Item::Function(Native::Calling(resume))),
        ("running", Item::Function(Native::Calling(running))),
        ("status", Item::Function(Native::Calling(status))),
        ("wrap", Item::Function(Native::Calling(wrap))),
        ("yield", Item::Function(Native::Calling(give_back))),
    ],
};

fn function(arguments: &[Value]) -> Result<Value> {
    match arguments.first() {
        Some(Value::Function(_)) => Ok(arguments[0]),
        _ => super::wrong(0, "Lua function expected"),
    }
}

fn coroutine(arguments: &[Value]) -> Result<CoroutineId> {
    match arguments.first() {
        Some(Value::Coroutine(id)) => Ok(*id),
        _ => expected("coroutine", arguments, 0),
    }
}

fn create(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let function = function(lua.arguments(arguments))?;
    results.push(lua.create_coroutine(function));
    Ok(())
}

fn resume(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let coroutine = coroutine(lua.arguments(arguments))?;
    let arguments = lua.arguments(arguments)[1..].to_vec();
    results.push(Value::Boolean(true));
    match lua.resume(coroutine, &arguments, results) {
        Err(Error::Thrown(error)) => {
            results.clear();
            results.extend([Value::Boolean(false), error]);
            Ok(())
        }
        outcome => outcome,
    }
}

fn running(lua: &mut Lua<'_>, _: Arguments, results: &mut Vec<Value>) -> Result<()> {
    results.push(lua.running_coroutine().map_or(Value::Nil, Value::Coroutine));
    Ok(())
}

fn status(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let coroutine = coroutine(lua.arguments(arguments))?;
    let status = lua.coroutine_status(coroutine);
    results.push(lua.heap.string(status));
    Ok(())
}

fn wrap(lua: &mut Lua<'_>, arguments: Arguments, results: &mut Vec<Value>) -> Result<()> {
    let function = function(lua.arguments(arguments))?;
    let coroutine = lua.create_coroutine(function);
    results.push(lua.heap.bind(RESUME, vec![coroutine]));
    Ok(())
}

fn give_back(lua: &mut Lua<'_>, arguments: Arguments, _: &mut Vec<Value>) -> Result<()> {
    Err(lua.yield_with(arguments))
}
