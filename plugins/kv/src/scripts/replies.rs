//! Converts replies of commands to values in Lua, and results of scripts to replies.
//!
//! Replies have no sets, booleans, big numbers, verbatim strings, or errors that leave the writes in place. Such a result becomes a map whose
//! only key is a text that names the type, and the Redis frontend sends it as that type.

use hostd_lua::{Heap, TableId, Value, write_short};
use hostd_sdk::prelude::*;

use crate::errors;

/// How deep the tables of a result can be nested: hostd takes replies with 32 levels.
const DEPTH_MAX: usize = 31;

/// The value of a reply. The protocol is 2 or 3, as `redis.setresp` has chosen it.
pub(super) fn to_lua(heap: &mut Heap, reply: Reply, protocol: u8) -> Value {
    match reply {
        Reply::Nil if protocol == 2 => Value::Boolean(false),
        Reply::Nil => Value::Nil,
        Reply::Ok => status(heap, "OK"),
        Reply::Integer(number) => Value::Number(number as f64),
        Reply::Double(number) if protocol == 2 => {
            let mut text = Vec::new();
            write_short(number, 17, &mut text);
            heap.string_owned(text)
        }
        Reply::Double(number) => wrapped(heap, "double", Value::Number(number)),
        Reply::Text(text) => heap.string_owned(text.into_bytes()),
        Reply::Bytes(bytes) => heap.string_owned(bytes),
        Reply::Array(items) => {
            let items = items.into_iter().map(|item| to_lua(heap, item, protocol));
            let items = items.collect();
            Value::Table(heap.array(items))
        }
        Reply::Map(pairs) if protocol == 2 => {
            let items = pairs.into_iter().flat_map(|(key, value)| [key, value]);
            to_lua(heap, Reply::Array(items.collect()), protocol)
        }
        Reply::Map(pairs) => {
            let map = heap.table();
            for (key, value) in pairs {
                let (key, value) = (to_lua(heap, key, protocol), to_lua(heap, value, protocol));
                // No command replies with a map that has nil as a key.
                let _ = heap.set(map, key, value);
            }
            wrapped(heap, "map", Value::Table(map))
        }
    }
}

/// A status reply, such as `{ok = 'OK'}`.
pub(super) fn status(heap: &mut Heap, text: &str) -> Value {
    let text = heap.string(text);
    wrapped(heap, "ok", text)
}

/// An error reply: `{err = 'ERR ...'}`.
pub(super) fn error(heap: &mut Heap, text: &str) -> Value {
    let text = heap.string(text);
    wrapped(heap, "err", text)
}

pub(super) fn wrapped(heap: &mut Heap, name: &str, value: Value) -> Value {
    let table = heap.table();
    heap.set_field(table, name, value);
    Value::Table(table)
}

/// The text of what a script has raised.
pub(super) fn error_text(heap: &mut Heap, error: Value) -> String {
    let (value, code) = match error {
        Value::Table(table) => (heap.field(table, "err"), ""),
        value => (value, "ERR "),
    };
    let mut text = code.as_bytes().to_vec();
    if !heap.write(value, &mut text) {
        text = format!("ERR {}", value.type_name()).into_bytes();
    }
    String::from_utf8_lossy(&text).into_owned()
}

/// The reply for a script's result. The protocol is the one that the script has chosen last.
pub(super) fn from_lua(heap: &mut Heap, value: Value, protocol: u8) -> Result<Reply> {
    convert(heap, value, protocol, 0)
}

/// `depth` is the number of arrays and maps around the value.
fn convert(heap: &mut Heap, value: Value, protocol: u8, depth: usize) -> Result<Reply> {
    Ok(match value {
        Value::String(id) => Reply::Bytes(heap.bytes(id).to_vec()),
        Value::Number(number) => Reply::Integer(whole(number)),
        Value::Boolean(true) if protocol == 2 => Reply::Integer(1),
        Value::Boolean(false) if protocol == 2 => Reply::Nil,
        Value::Boolean(_) | Value::Table(_) if depth >= DEPTH_MAX => {
            return Err(errors::too_deep_reply());
        }
        Value::Boolean(truth) => tagged("boolean", Reply::Integer(truth.into())),
        Value::Table(table) => return convert_table(heap, table, protocol, depth + 1),
        _ => Reply::Nil,
    })
}

fn tagged(tag: &str, value: Reply) -> Reply {
    Reply::Map(vec![(Reply::Text(tag.into()), value)])
}

/// A text that is sent as one line.
fn line(text: &[u8]) -> Reply {
    Reply::Text(String::from_utf8_lossy(text).replace(['\r', '\n'], " "))
}

/// As C converts a double: numbers out of range become the smallest integer.
fn whole(number: f64) -> i64 {
    const END: f64 = 9_223_372_036_854_775_808.0;
    if (-END..END).contains(&number) {
        number as i64
    } else {
        i64::MIN
    }
}

fn convert_table(heap: &mut Heap, table: TableId, protocol: u8, depth: usize) -> Result<Reply> {
    if !heap.has_fields(table) {
        return convert_array(heap, table, protocol, depth);
    }
    if let Some(text) = text(heap, table, "err") {
        return Ok(tagged("err", line(&text)));
    }
    if let Some(text) = text(heap, table, "ok") {
        return Ok(match text.as_slice() {
            b"OK" => Reply::Ok,
            _ => line(&text),
        });
    }
    if let Value::Number(number) = heap.field(table, "double") {
        return Ok(Reply::Double(number));
    }
    if let Value::Table(map) = heap.field(table, "map") {
        let pairs: Vec<_> = heap.pairs(map).collect();
        let pairs = pairs.into_iter().map(|(key, value)| {
            Ok((
                convert(heap, key, protocol, depth)?,
                convert(heap, value, protocol, depth)?,
            ))
        });
        return pairs.collect::<Result<_>>().map(Reply::Map);
    }
    if let Value::Table(set) = heap.field(table, "set") {
        let keys: Vec<_> = heap.pairs(set).map(|(key, _)| key).collect();
        let keys = keys
            .into_iter()
            .map(|key| convert(heap, key, protocol, depth + 1));
        return Ok(tagged("set", Reply::Array(keys.collect::<Result<_>>()?)));
    }
    if let Some(text) = text(heap, table, "big_number") {
        return Ok(tagged("big_number", line(&text)));
    }
    if let Value::Table(verbatim) = heap.field(table, "verbatim_string")
        && let Some(mut format) = text(heap, verbatim, "format")
        && let Some(text) = text(heap, verbatim, "string")
    {
        format.resize(3, b' ');
        let all = [&format[..], b":", &text].concat();
        return Ok(tagged("verbatim_string", Reply::Bytes(all)));
    }
    convert_array(heap, table, protocol, depth)
}

/// An array ends before its first nil.
fn convert_array(heap: &mut Heap, table: TableId, protocol: u8, depth: usize) -> Result<Reply> {
    let mut items = Vec::with_capacity(heap.length(table));
    loop {
        let value = heap.get(table, Value::Number(items.len() as f64 + 1.0));
        if let Value::Nil = value {
            return Ok(Reply::Array(items));
        }
        items.push(convert(heap, value, protocol, depth)?);
    }
}

fn text(heap: &mut Heap, table: TableId, name: &str) -> Option<Vec<u8>> {
    match heap.field(table, name) {
        Value::String(id) => Some(heap.bytes(id).to_vec()),
        _ => None,
    }
}
