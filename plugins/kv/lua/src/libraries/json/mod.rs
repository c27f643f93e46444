//! `cjson`, as version 2.1.0 of lua-cjson does it.

mod decode;
mod encode;

use super::{integer, optional, text};
use crate::heap::Heap;
use crate::library::{Item, Library, Native, Result, wrong};
use crate::value::Value;

/// The functions of `cjson`.
pub static JSON: Library = Library {
    name: "cjson",
    items: &[
        ("_NAME", Item::Text("cjson")),
        ("_VERSION", Item::Text("2.1.0")),
        ("decode", Item::Function(Native::One(decode::decode))),
        (
            "decode_invalid_numbers",
            Item::Function(Native::One(|heap, arguments| {
                let given = invalid(heap, arguments)?;
                let setting = &mut heap.json.decode_invalid;
                if let Some(given) = given {
                    *setting = given != Invalid::Refused;
                }
                Ok(Value::Boolean(*setting))
            })),
        ),
        (
            "decode_max_depth",
            Item::Function(Native::One(|heap, arguments| {
                number(heap, arguments, 0, i32::MAX as usize, |settings| {
                    &mut settings.decode_depth
                })
            })),
        ),
        ("encode", Item::Function(Native::One(encode::encode))),
        (
            "encode_invalid_numbers",
            Item::Function(Native::One(|heap, arguments| {
                if let Some(given) = invalid(heap, arguments)? {
                    heap.json.encode_invalid = given;
                }
                Ok(match heap.json.encode_invalid {
                    Invalid::Refused => Value::Boolean(false),
                    Invalid::Allowed => Value::Boolean(true),
                    Invalid::Null => heap.string("null"),
                })
            })),
        ),
        (
            "encode_keep_buffer",
            Item::Function(Native::One(|heap, arguments| {
                let setting = &mut heap.json.keep_buffer;
                if let Some(given) = optional(arguments, 0) {
                    *setting = given.is_true();
                }
                Ok(Value::Boolean(*setting))
            })),
        ),
        (
            "encode_max_depth",
            Item::Function(Native::One(|heap, arguments| {
                number(heap, arguments, 0, i32::MAX as usize, |settings| {
                    &mut settings.encode_depth
                })
            })),
        ),
        (
            "encode_number_precision",
            Item::Function(Native::One(|heap, arguments| {
                number(heap, arguments, 0, 14, |settings| &mut settings.precision)
            })),
        ),
        ("encode_sparse_array", Item::Function(Native::Many(sparse))),
        (
            "new",
            Item::Function(Native::One(|heap, _| {
                let globals = heap.globals();
                Ok(heap.field(globals, "cjson"))
            })),
        ),
        ("null", Item::Null),
    ],
};

/// What to do with numbers that JSON does not have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Invalid {
    Refused,
    Allowed,
    Null,
}

/// What a script has set. It ends with the script.
pub(crate) struct Settings {
    /// Whether an array with many gaps becomes an object.
    sparse_convert: bool,
    sparse_ratio: usize,
    sparse_safe: usize,
    encode_depth: usize,
    decode_depth: usize,
    encode_invalid: Invalid,
    decode_invalid: bool,
    precision: usize,
    /// Makes no difference here.
    keep_buffer: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth: 1000,
            decode_depth: 1000,
            encode_invalid: Invalid::Refused,
            decode_invalid: true,
            precision: 14,
            keep_buffer: true,
        }
    }
}

/// Changes a setting if an argument says so, and returns it.
fn number(
    heap: &mut Heap,
    arguments: &[Value],
    place: usize,
    max: usize,
    setting: fn(&mut Settings) -> &mut usize,
) -> Result<Value> {
    if optional(arguments, place).is_some() {
        let given = integer(heap, arguments, place)?;
        let min = usize::from(place == 0);
        match usize::try_from(given) {
            Ok(given) if (min..=max).contains(&given) => *setting(&mut heap.json) = given,
            _ => return wrong(0, format!("expected integer between {min} and {max}")),
        }
    }
    Ok(Value::Number(*setting(&mut heap.json) as f64))
}

fn invalid(heap: &Heap, arguments: &[Value]) -> Result<Option<Invalid>> {
    Ok(Some(match optional(arguments, 0) {
        None => return Ok(None),
        Some(Value::Boolean(false)) => Invalid::Refused,
        Some(Value::Boolean(true)) => Invalid::Allowed,
        Some(_) => match &*text(heap, arguments, 0)? {
            b"off" => Invalid::Refused,
            b"on" => Invalid::Allowed,
            b"null" => Invalid::Null,
            other => {
                let other = String::from_utf8_lossy(other);
                return wrong(0, format!("invalid option '{other}'"));
            }
        },
    }))
}

fn sparse(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    if let Some(given) = optional(arguments, 0) {
        heap.json.sparse_convert = given.is_true();
    }
    results.push(Value::Boolean(heap.json.sparse_convert));
    let max = i32::MAX as usize;
    results.push(number(heap, arguments, 1, max, |settings| {
        &mut settings.sparse_ratio
    })?);
    results.push(number(heap, arguments, 2, max, |settings| {
        &mut settings.sparse_safe
    })?);
    Ok(())
}
