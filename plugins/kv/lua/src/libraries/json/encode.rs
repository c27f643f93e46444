//! Writes JSON.

use std::vec::IntoIter;

use super::Invalid;
use crate::heap::Heap;
use crate::library::{Result, fail, wrong};
use crate::numbers;
use crate::value::{TableId, Value};

/// A table that is not written whole yet. They are no nested calls, so that any depth is safe.
enum Open {
    Array {
        table: TableId,
        length: usize,
        next: usize,
    },
    Object {
        rest: IntoIter<(Value, Value)>,
        is_first: bool,
    },
}

pub(super) fn encode(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let &[value] = arguments else {
        return wrong(0, "expected 1 argument");
    };
    let mut json = Vec::new();
    let mut open = Vec::new();
    write(heap, value, &mut json, &mut open)?;
    while let Some(last) = open.last_mut() {
        let value = match last {
            Open::Array {
                table,
                length,
                next,
            } => {
                if next == length {
                    json.push(b']');
                    open.pop();
                    continue;
                }
                if *next > 0 {
                    json.push(b',');
                }
                *next += 1;
                heap.get(*table, Value::Number(*next as f64))
            }
            Open::Object { rest, is_first } => {
                let Some((key, value)) = rest.next() else {
                    json.push(b'}');
                    open.pop();
                    continue;
                };
                if !std::mem::replace(is_first, false) {
                    json.push(b',');
                }
                write_key(heap, key, &mut json)?;
                value
            }
        };
        write(heap, value, &mut json, &mut open)?;
    }
    Ok(heap.string_owned(json))
}

/// Writes a value, or begins a table.
fn write(heap: &mut Heap, value: Value, json: &mut Vec<u8>, open: &mut Vec<Open>) -> Result<()> {
    match value {
        Value::String(id) => write_text(heap.bytes(id), json),
        Value::Number(number) => write_number(heap, number, json)?,
        Value::Boolean(true) => json.extend_from_slice(b"true"),
        Value::Boolean(false) => json.extend_from_slice(b"false"),
        Value::Nil | Value::Null => json.extend_from_slice(b"null"),
        Value::Table(table) => {
            let depth = open.len() + 1;
            if depth > heap.json.encode_depth {
                return fail(format!("Cannot serialise, excessive depth ({depth})"));
            }
            open.push(if let Some(length) = array_length(heap, table)? {
                json.push(b'[');
                Open::Array {
                    table,
                    length,
                    next: 0,
                }
            } else {
                json.push(b'{');
                let pairs: Vec<_> = heap.pairs(table).collect();
                Open::Object {
                    rest: pairs.into_iter(),
                    is_first: true,
                }
            });
        }
        _ => return unsupported(value, "type not supported"),
    }
    Ok(())
}

fn unsupported<T>(value: Value, reason: &str) -> Result<T> {
    fail(format!("Cannot serialise {}: {reason}", value.type_name()))
}

/// The length of a table that is an array: all its keys are whole numbers, and not too many are missing.
fn array_length(heap: &Heap, table: TableId) -> Result<Option<usize>> {
    let (mut length, mut count) = (0, 0);
    for (key, _) in heap.pairs(table) {
        match key {
            Value::Number(number) if number >= 1.0 && number.fract() == 0.0 => {
                length = length.max(number as usize);
                count += 1;
            }
            _ => return Ok(None),
        }
    }
    let settings = &heap.json;
    let is_sparse = settings.sparse_ratio > 0
        && length > count * settings.sparse_ratio
        && length > settings.sparse_safe;
    if is_sparse && !settings.sparse_convert {
        return unsupported(Value::Table(table), "excessively sparse array");
    }
    Ok((length > 0 && !is_sparse).then_some(length))
}

fn write_key(heap: &Heap, key: Value, json: &mut Vec<u8>) -> Result<()> {
    match key {
        Value::String(id) => write_text(heap.bytes(id), json),
        Value::Number(number) => {
            json.push(b'"');
            write_number(heap, number, json)?;
            json.push(b'"');
        }
        _ => return unsupported(key, "table key must be a number or string"),
    }
    json.push(b':');
    Ok(())
}

fn write_number(heap: &Heap, number: f64, json: &mut Vec<u8>) -> Result<()> {
    if !number.is_finite() {
        match heap.json.encode_invalid {
            Invalid::Refused => {
                return unsupported(Value::Number(number), "must not be NaN or Inf");
            }
            Invalid::Null => {
                json.extend_from_slice(b"null");
                return Ok(());
            }
            Invalid::Allowed if number.is_nan() => {
                json.extend_from_slice(b"nan");
                return Ok(());
            }
            Invalid::Allowed => {}
        }
    }
    numbers::write_short(number, heap.json.precision, json);
    Ok(())
}

fn write_text(text: &[u8], json: &mut Vec<u8>) {
    json.reserve(text.len() + 2);
    json.push(b'"');
    for byte in text {
        match byte {
            b'"' | b'\\' | b'/' => json.extend_from_slice(&[b'\\', *byte]),
            8 => json.extend_from_slice(b"\\b"),
            9 => json.extend_from_slice(b"\\t"),
            10 => json.extend_from_slice(b"\\n"),
            12 => json.extend_from_slice(b"\\f"),
            13 => json.extend_from_slice(b"\\r"),
            0..32 | 127 => json.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            byte => json.push(*byte),
        }
    }
    json.push(b'"');
}
