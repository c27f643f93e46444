//! `cmsgpack`: the format MessagePack, as version 0.4.0 of lua-cmsgpack does it.

use super::{integer, integer_or, text};
use crate::heap::Heap;
use crate::library::{Item, Library, Native, Result, fail, wrong};
use crate::value::{TableId, Value};

/// Tables that are nested deeper become `nil`.
const PACK_DEPTH_MAX: usize = 16;

/// How deep what is read can be nested.
const UNPACK_DEPTH_MAX: usize = 128;

/// The functions of `cmsgpack`.
pub static MESSAGES: Library = Library {
    name: "cmsgpack",
    items: &[
        (
            "_COPYRIGHT",
            Item::Text("Copyright (C) 2012, Salvatore Sanfilippo"),
        ),
        (
            "_DESCRIPTION",
            Item::Text("MessagePack C implementation for Lua"),
        ),
        ("_NAME", Item::Text("cmsgpack")),
        ("_VERSION", Item::Text("lua-cmsgpack 0.4.0")),
        ("pack", Item::Function(Native::One(pack))),
        (
            "unpack",
            Item::Function(Native::Many(|heap, arguments, results| {
                unpack(heap, arguments, 0, 0, results)
            })),
        ),
        (
            "unpack_limit",
            Item::Function(Native::Many(|heap, arguments, results| {
                let limit = integer(heap, arguments, 1)?;
                let start = integer_or(heap, arguments, 2, 0)?;
                unpack(heap, arguments, limit, start, results)
            })),
        ),
        (
            "unpack_one",
            Item::Function(Native::Many(|heap, arguments, results| {
                let start = integer_or(heap, arguments, 1, 0)?;
                unpack(heap, arguments, 1, start, results)
            })),
        ),
    ],
};

fn pack(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    if arguments.is_empty() {
        return wrong(usize::MAX, "MessagePack pack needs input.");
    }
    let mut packed = Vec::new();
    for value in arguments {
        write(heap, *value, 0, &mut packed);
    }
    Ok(heap.string_owned(packed))
}

fn write(heap: &mut Heap, value: Value, depth: usize, packed: &mut Vec<u8>) {
    match value {
        Value::String(id) => {
            let bytes = heap.bytes(id);
            match bytes.len() {
                length @ 0..32 => packed.push(0xa0 | length as u8),
                length @ 32..0x100 => packed.extend_from_slice(&[0xd9, length as u8]),
                length => write_length(length, [0xda, 0xdb], packed),
            }
            packed.extend_from_slice(bytes);
        }
        Value::Boolean(value) => packed.push(0xc2 | u8::from(value)),
        Value::Number(number) => write_number(number, packed),
        Value::Table(table) if depth < PACK_DEPTH_MAX => write_table(heap, table, depth, packed),
        _ => packed.push(0xc0),
    }
}

/// A length of 16 or 32 bits, behind the type for it.
fn write_length(length: usize, types: [u8; 2], packed: &mut Vec<u8>) {
    if let Ok(length) = u16::try_from(length) {
        packed.push(types[0]);
        packed.extend_from_slice(&length.to_be_bytes());
    } else {
        packed.push(types[1]);
        packed.extend_from_slice(&(length as u32).to_be_bytes());
    }
}

fn write_number(number: f64, packed: &mut Vec<u8>) {
    let whole = number as i64;
    if whole as f64 != number || number >= 9_223_372_036_854_775_808.0 {
        let short = number as f32;
        if f64::from(short) == number {
            packed.push(0xca);
            packed.extend_from_slice(&short.to_be_bytes());
        } else {
            packed.push(0xcb);
            packed.extend_from_slice(&number.to_be_bytes());
        }
        return;
    }
    // The type, and how many bytes follow.
    let (kind, length) = match whole {
        -32..=0x7f => return packed.push(whole as u8),
        0..=0xff => (0xcc, 1),
        0..=0xffff => (0xcd, 2),
        0..=0xffff_ffff => (0xce, 4),
        0.. => (0xcf, 8),
        -0x80..0 => (0xd0, 1),
        -0x8000..0 => (0xd1, 2),
        -0x8000_0000..0 => (0xd2, 4),
        _ => (0xd3, 8),
    };
    packed.push(kind);
    packed.extend_from_slice(&whole.to_be_bytes()[8 - length..]);
}

fn write_table(heap: &mut Heap, table: TableId, depth: usize, packed: &mut Vec<u8>) {
    let pairs: Vec<_> = heap.pairs(table).collect();
    let length = pairs.len();
    // An array has the keys from 1 to its length.
    let is_item = |key: Value| match key {
        Value::Number(number) => number >= 1.0 && number <= length as f64 && number.fract() == 0.0,
        _ => false,
    };
    if pairs.iter().all(|(key, _)| is_item(*key)) {
        match length {
            0..16 => packed.push(0x90 | length as u8),
            _ => write_length(length, [0xdc, 0xdd], packed),
        }
        for place in 1..=length {
            let value = heap.get(table, Value::Number(place as f64));
            write(heap, value, depth + 1, packed);
        }
        return;
    }
    match length {
        0..16 => packed.push(0x80 | length as u8),
        _ => write_length(length, [0xde, 0xdf], packed),
    }
    for (key, value) in pairs {
        write(heap, key, depth + 1, packed);
        write(heap, value, depth + 1, packed);
    }
}

/// Reads values from a place on: all, or as many as `limit` says, with the next place in front.
fn unpack(
    heap: &mut Heap,
    arguments: &[Value],
    limit: i64,
    start: i64,
    results: &mut Vec<Value>,
) -> Result<()> {
    let packed = text(heap, arguments, 0)?;
    if limit < 0 || start < 0 {
        return fail(format!(
            "Invalid request to unpack with offset of {start} and limit of {limit}."
        ));
    }
    let Some(mut rest) = packed.get(start as usize..) else {
        let length = packed.len();
        return fail(format!(
            "Start offset {start} greater than input length {length}."
        ));
    };
    let reads_all = limit == 0 && start == 0;
    let mut count = 0;
    while !rest.is_empty() && (reads_all || count < limit) {
        match read(heap, &mut rest, 0) {
            Ok(value) => results.push(value),
            Err(reason) => return fail(reason),
        }
        count += 1;
    }
    if !reads_all {
        let next = if rest.is_empty() {
            -1.0
        } else {
            (packed.len() - rest.len()) as f64
        };
        results.insert(0, Value::Number(next));
    }
    Ok(())
}

fn read(heap: &mut Heap, rest: &mut &[u8], depth: usize) -> Result<Value, &'static str> {
    let kind = take(rest, 1)?[0];
    let whole = |number: u64| Value::Number(number as f64);
    Ok(match kind {
        0..=0x7f => whole(u64::from(kind)),
        0x80..=0x8f => read_map(heap, rest, usize::from(kind & 0xf), depth)?,
        0x90..=0x9f => read_array(heap, rest, usize::from(kind & 0xf), depth)?,
        0xa0..=0xbf => heap.string(take(rest, usize::from(kind & 0x1f))?),
        0xc0 => Value::Nil,
        0xc2 | 0xc3 => Value::Boolean(kind == 0xc3),
        0xc4 | 0xd9 => read_text(heap, rest, 1)?,
        0xc5 | 0xda => read_text(heap, rest, 2)?,
        0xc6 | 0xdb => read_text(heap, rest, 4)?,
        0xca => Value::Number(f64::from(f32::from_bits(read_bits(rest, 4)? as u32))),
        0xcb => Value::Number(f64::from_bits(read_bits(rest, 8)?)),
        0xcc..=0xcf => whole(read_bits(rest, 1 << (kind - 0xcc))?),
        0xd0..=0xd3 => {
            let length = 1 << (kind - 0xd0);
            let unused = 64 - 8 * length as u32;
            let number = (read_bits(rest, length)? << unused) as i64 >> unused;
            Value::Number(number as f64)
        }
        0xdc | 0xdd => {
            let length = read_bits(rest, 2 << (kind - 0xdc))?;
            read_array(heap, rest, length as usize, depth)?
        }
        0xde | 0xdf => {
            let length = read_bits(rest, 2 << (kind - 0xde))?;
            read_map(heap, rest, length as usize, depth)?
        }
        0xe0.. => Value::Number(f64::from(kind as i8)),
        _ => return Err("Bad data format in input."),
    })
}

fn take<'a>(rest: &mut &'a [u8], length: usize) -> Result<&'a [u8], &'static str> {
    let (taken, behind) = rest
        .split_at_checked(length)
        .ok_or("Missing bytes in input.")?;
    *rest = behind;
    Ok(taken)
}

fn read_bits(rest: &mut &[u8], length: usize) -> Result<u64, &'static str> {
    let bytes = take(rest, length)?.iter();
    Ok(bytes.fold(0, |bits, byte| bits << 8 | u64::from(*byte)))
}

fn read_text(heap: &mut Heap, rest: &mut &[u8], digits: usize) -> Result<Value, &'static str> {
    let length = read_bits(rest, digits)? as usize;
    Ok(heap.string(take(rest, length)?))
}

fn check_depth(depth: usize) -> Result<(), &'static str> {
    if depth >= UNPACK_DEPTH_MAX {
        return Err("Too many nested tables in input.");
    }
    Ok(())
}

fn read_array(
    heap: &mut Heap,
    rest: &mut &[u8],
    length: usize,
    depth: usize,
) -> Result<Value, &'static str> {
    check_depth(depth)?;
    let table = heap.table();
    for place in 1..=length {
        let value = read(heap, rest, depth + 1)?;
        set(heap, table, Value::Number(place as f64), value)?;
    }
    Ok(Value::Table(table))
}

fn read_map(
    heap: &mut Heap,
    rest: &mut &[u8],
    length: usize,
    depth: usize,
) -> Result<Value, &'static str> {
    check_depth(depth)?;
    let table = heap.table();
    for _ in 0..length {
        let key = read(heap, rest, depth + 1)?;
        let value = read(heap, rest, depth + 1)?;
        set(heap, table, key, value)?;
    }
    Ok(Value::Table(table))
}

fn set(heap: &mut Heap, table: TableId, key: Value, value: Value) -> Result<(), &'static str> {
    heap.set(table, key, value)
        .map_err(|_| "Bad data format in input.")
}
