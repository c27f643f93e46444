//! `struct`: texts that are laid out as structs in C, as Roberto Ierusalimschy's library does it.

use super::{integer_or, number, text};
use crate::heap::Heap;
use crate::library::{Item, Library, Native, Result, fail, wrong};
use crate::value::Value;

/// Size of the largest integer.
const INTEGER_BYTES_MAX: usize = 32;

/// The strictest alignment of C's types.
const ALIGN_MAX: usize = 8;

/// The functions of `struct`.
pub static STRUCT: Library = Library {
    name: "struct",
    items: &[
        ("pack", Item::Function(Native::One(pack))),
        ("size", Item::Function(Native::One(size))),
        ("unpack", Item::Function(Native::Many(unpack))),
    ],
};

/// An item of a format.
#[derive(Clone, Copy)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Double,
    /// One byte without a value.
    Padding,
    /// A text of a fixed length; 0 means a length that was given before, or the whole text.
    Characters,
    /// A text with a zero behind it.
    Terminated,
}

/// Reads a format item by item.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    align: usize,
}

struct Part {
    kind: Kind,
    size: usize,
    /// How many zeros are in front.
    padding: usize,
}

impl<'a> Format<'a> {
    fn new(format: &'a [u8]) -> Self {
        Self {
            rest: format,
            is_big_endian: false,
            align: 1,
        }
    }

    fn digits(&mut self, default: usize) -> Result<usize> {
        let digits = self
            .rest
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        if digits == 0 {
            return Ok(default);
        }
        let (digits, rest) = self.rest.split_at(digits);
        self.rest = rest;
        let number = digits.iter().try_fold(0_usize, |number, digit| {
            number
                .checked_mul(10)?
                .checked_add(usize::from(digit - b'0'))
        });
        match number.filter(|number| i32::try_from(*number).is_ok()) {
            Some(number) => Ok(number),
            None => fail("integral size overflow"),
        }
    }

    /// The next item that has a place in the text, which is `at` bytes long so far.
    fn next(&mut self, at: usize) -> Result<Option<Part>> {
        loop {
            let [letter, rest @ ..] = self.rest else {
                return Ok(None);
            };
            self.rest = rest;
            let (kind, size) = match letter {
                b'b' => (Kind::Signed, 1),
                b'B' => (Kind::Unsigned, 1),
                b'h' => (Kind::Signed, 2),
                b'H' => (Kind::Unsigned, 2),
                b'l' => (Kind::Signed, 8),
                b'L' | b'T' => (Kind::Unsigned, 8),
                b'i' | b'I' => {
                    let size = self.digits(4)?;
                    if size > INTEGER_BYTES_MAX {
                        return fail(format!(
                            "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                        ));
                    }
                    let kind = if *letter == b'i' {
                        Kind::Signed
                    } else {
                        Kind::Unsigned
                    };
                    (kind, size)
                }
                b'f' => (Kind::Float, 4),
                b'd' => (Kind::Double, 8),
                b'x' => (Kind::Padding, 1),
                b'c' => (Kind::Characters, self.digits(1)?),
                b's' => (Kind::Terminated, 0),
                b' ' => continue,
                b'>' | b'<' => {
                    self.is_big_endian = *letter == b'>';
                    continue;
                }
                b'!' => {
                    self.align = self.digits(ALIGN_MAX)?;
                    if !self.align.is_power_of_two() {
                        return fail("alignment is not a power of 2");
                    }
                    continue;
                }
                other => {
                    let other = char::from(*other);
                    return wrong(0, format!("invalid format option '{other}'"));
                }
            };
            let is_aligned = !matches!(kind, Kind::Characters) && size > 1;
            let align = if is_aligned { size.min(self.align) } else { 1 };
            let padding = if align > 1 {
                (align - (at & (align - 1))) & (align - 1)
            } else {
                0
            };
            return Ok(Some(Part {
                kind,
                size,
                padding,
            }));
        }
    }

    fn in_order(&self, mut bytes: Vec<u8>) -> Vec<u8> {
        if self.is_big_endian {
            bytes.reverse();
        }
        bytes
    }
}

fn pack(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let format = text(heap, arguments, 0)?;
    let mut format = Format::new(&format);
    let mut packed = Vec::new();
    let mut place = 1;
    while let Some(part) = format.next(packed.len())? {
        packed.resize(packed.len() + part.padding, 0);
        match part.kind {
            Kind::Padding => {
                packed.push(0);
                continue;
            }
            Kind::Signed | Kind::Unsigned => {
                let number = number(heap, arguments, place)?;
                let bits = if number < 0.0 {
                    number as i64 as u64
                } else {
                    number as u64
                };
                // Larger integers are filled up with zeros.
                let mut bytes = bits.to_le_bytes().to_vec();
                bytes.resize(part.size, 0);
                packed.extend(format.in_order(bytes));
            }
            Kind::Float => {
                let number = number(heap, arguments, place)? as f32;
                packed.extend(format.in_order(number.to_le_bytes().to_vec()));
            }
            Kind::Double => {
                let number = number(heap, arguments, place)?;
                packed.extend(format.in_order(number.to_le_bytes().to_vec()));
            }
            Kind::Characters | Kind::Terminated => {
                let text = text(heap, arguments, place)?;
                let length = if part.size == 0 {
                    text.len()
                } else {
                    part.size
                };
                let Some(text) = text.get(..length) else {
                    return wrong(place + 1, "string too short");
                };
                packed.extend_from_slice(text);
                if let Kind::Terminated = part.kind {
                    packed.push(0);
                }
            }
        }
        place += 1;
    }
    Ok(heap.string_owned(packed))
}

fn size(heap: &mut Heap, arguments: &[Value]) -> Result<Value> {
    let format = text(heap, arguments, 0)?;
    let mut format = Format::new(&format);
    let mut size = 0;
    while let Some(part) = format.next(size)? {
        match part.kind {
            Kind::Terminated => return wrong(0, "variable-size format in size"),
            Kind::Characters if part.size == 0 => {
                return wrong(0, "variable-length format in size");
            }
            _ => size += part.padding + part.size,
        }
    }
    Ok(Value::Number(size as f64))
}

fn unpack(heap: &mut Heap, arguments: &[Value], results: &mut Vec<Value>) -> Result<()> {
    let format = text(heap, arguments, 0)?;
    let packed = text(heap, arguments, 1)?;
    let start = integer_or(heap, arguments, 2, 1)?;
    if start < 1 && start != -1 {
        return wrong(2, "offset must be 1 or greater");
    }
    let mut at = (start - 1) as usize;
    let mut format = Format::new(&format);
    while let Some(part) = format.next(at)? {
        at = at.saturating_add(part.padding);
        let Some(rest) = packed.get(at..).filter(|rest| rest.len() >= part.size) else {
            return wrong(1, "data string too short");
        };
        let bytes = &rest[..part.size];
        let mut length = part.size;
        match part.kind {
            Kind::Padding => {}
            Kind::Signed | Kind::Unsigned => {
                let is_signed = matches!(part.kind, Kind::Signed);
                let bytes = format.in_order(bytes.to_vec());
                results.push(Value::Number(whole(&bytes, is_signed)));
            }
            Kind::Float => {
                let bytes = format.in_order(bytes.to_vec());
                let bits = whole(&bytes, false) as u32;
                results.push(Value::Number(f64::from(f32::from_bits(bits))));
            }
            Kind::Double => {
                let bytes = format.in_order(bytes.to_vec());
                let bits = bytes.try_into().expect("a double has 8 bytes");
                results.push(Value::Number(f64::from_le_bytes(bits)));
            }
            Kind::Characters => {
                if length == 0 {
                    let Some(Value::Number(before)) = results.pop() else {
                        return fail("format 'c0' needs a previous size");
                    };
                    length = before as usize;
                    if rest.len() < length {
                        return wrong(1, "data string too short");
                    }
                }
                results.push(heap.string(&rest[..length]));
            }
            Kind::Terminated => {
                let Some(end) = rest.iter().position(|byte| *byte == 0) else {
                    return fail("unfinished string in data");
                };
                results.push(heap.string(&rest[..end]));
                length = end + 1;
            }
        }
        at += length;
    }
    results.push(Value::Number(at as f64 + 1.0));
    Ok(())
}

/// The integer of bytes whose lowest one is first.
fn whole(bytes: &[u8], is_signed: bool) -> f64 {
    let low = bytes.iter().take(8).rev();
    let bits = low.fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    if !is_signed {
        return bits as f64;
    }
    let unused = 64 - 8 * bytes.len().min(8) as u32;
    let bits = if unused < 64 {
        (bits << unused) as i64 >> unused
    } else {
        0
    };
    bits as f64
}
