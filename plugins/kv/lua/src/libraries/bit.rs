//! `bit`: operations on the bits of 32-bit numbers, as LuaBitOp has them.

use super::{integer_or, number};
use crate::heap::Heap;
use crate::library::{Item, Library, Native, Result};
use crate::value::Value;

/// The functions of `bit`.
pub static BIT: Library = Library {
    name: "bit",
    items: &[
        (
            "arshift",
            Item::Function(Native::One(|heap, arguments| {
                shift(heap, arguments, |bits, by| (bits as i32 >> by) as u32)
            })),
        ),
        (
            "band",
            Item::Function(Native::One(|heap, arguments| {
                fold(heap, arguments, |a, b| a & b)
            })),
        ),
        (
            "bnot",
            Item::Function(Native::One(|heap, arguments| {
                Ok(signed(!bits(heap, arguments, 0)?))
            })),
        ),
        (
            "bor",
            Item::Function(Native::One(|heap, arguments| {
                fold(heap, arguments, |a, b| a | b)
            })),
        ),
        (
            "bswap",
            Item::Function(Native::One(|heap, arguments| {
                Ok(signed(bits(heap, arguments, 0)?.swap_bytes()))
            })),
        ),
        (
            "bxor",
            Item::Function(Native::One(|heap, arguments| {
                fold(heap, arguments, |a, b| a ^ b)
            })),
        ),
        (
            "lshift",
            Item::Function(Native::One(|heap, arguments| {
                shift(heap, arguments, |bits, by| bits << by)
            })),
        ),
        (
            "rol",
            Item::Function(Native::One(|heap, arguments| {
                shift(heap, arguments, u32::rotate_left)
            })),
        ),
        (
            "ror",
            Item::Function(Native::One(|heap, arguments| {
                shift(heap, arguments, u32::rotate_right)
            })),
        ),
        (
            "rshift",
            Item::Function(Native::One(|heap, arguments| {
                shift(heap, arguments, |bits, by| bits >> by)
            })),
        ),
        (
            "tobit",
            Item::Function(Native::One(|heap, arguments| {
                Ok(signed(bits(heap, arguments, 0)?))
            })),
        ),
        ("tohex", Item::Function(Native::One(to_hex))),
    ],
};

/// The lowest 32 bits of an argument, rounded to a whole number.
fn bits(heap: &Heap, arguments: &[Value], place: usize) -> Result<u32> {
    // Added to this, a number has its whole part in the lowest bits.
    const SHIFT: f64 = 6_755_399_441_055_744.0;
    Ok((number(heap, arguments, place)? + SHIFT).to_bits() as u32)
}

fn signed(bits: u32) -> Value {
    Value::Number(f64::from(bits as i32))
}

fn fold(heap: &Heap, arguments: &[Value], join: fn(u32, u32) -> u32) -> Result<Value> {
    let mut all = bits(heap, arguments, 0)?;
    for place in 1..arguments.len() {
        all = join(all, bits(heap, arguments, place)?);
    }
    Ok(signed(all))
}

fn shift(heap: &Heap, arguments: &[Value], shift: fn(u32, u32) -> u32) -> Result<Value> {
    let (value, by) = (bits(heap, arguments, 0)?, bits(heap, arguments, 1)?);
    Ok(signed(shift(value, by & 31)))
}

fn to_hex(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let bits = bits(heap, arguments, 0)?;
    let digits = integer_or(heap, arguments, 1, 8)?;
    let text = if digits < 0 {
        format!("{bits:08X}")
    } else {
        format!("{bits:08x}")
    };
    let shown = digits.unsigned_abs().min(8) as usize;
    Ok(heap.string(&text[8 - shown..]))
}
