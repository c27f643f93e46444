//! Commands for numbers of a few bits in a string.

use core::ops::Range;

use hostd_sdk::{Argument as _, prelude::*};

use crate::bits::{check_offset, parse_offset};
use crate::errors;
use crate::notifications::Event;
use crate::store::{self, Editor, Record};

pub(crate) struct BitFields;

#[commands]
impl BitFields {
    /// Reads and changes numbers in a key's value, each of a few bits.
    ///
    /// `GET type offset` reads a number. `SET type offset value` sets one, and replies with the old one. `INCRBY type
    /// offset increment` adds to one, and replies with the result. The type is `i` for signed or `u` for unsigned numbers,
    /// with the number of bits, such as `u8`. The offset is in bits, or in numbers of this type with `#`.
    ///
    /// `OVERFLOW` says what the SETs and INCRBYs after it do with a number that does not fit: WRAP, the default, cuts off
    /// its highest bits; SAT takes the nearest number that fits; FAIL changes nothing, and the reply is nil.
    ///
    /// Cost grows with the number of operations.
    #[write(
        example = "bitfield players INCRBY u8 #3 1",
        example = "bitfield players OVERFLOW SAT SET i5 100 15 GET u4 0"
    )]
    fn bitfield(
        ctx: &Context,
        key: Key,
        #[optional] operations: Vec<Vec<u8>>,
    ) -> Result<Vec<Option<i64>>> {
        let operations = parse(operations)?;
        let mut string = Editor::open(ctx, key)?;
        let written = operations.iter().filter(|operation| operation.writes());
        let length = written.map(|operation| operation.field.bytes().end).max();
        let mut has_changed = false;
        if let Some(length) = length.filter(|length| *length > string.length()) {
            string.grow(length);
            has_changed = true;
        }
        let run = |operation: &Operation| {
            let Range { start, end } = operation.field.bytes();
            let mut window = string.bytes_at(start);
            let reply = operation.run(&mut window);
            let changes = match operation.action {
                Action::Get => false,
                // SET replies with the old number.
                Action::Set(new) => reply.is_some_and(|old| old != new),
                Action::Add(_) => reply.is_some(),
            };
            if changes {
                string.write(start, &window[..(end - start) as usize]);
                has_changed = true;
            }
            reply
        };
        let replies = operations.iter().map(run).collect();
        if has_changed {
            string.save(Event::string("setbit"));
        }
        Ok(replies)
    }

    /// Reads numbers in a key's value: BITFIELD with nothing but GET.
    ///
    /// Cost grows with the number of operations.
    #[read(name = "bitfield_ro", example = "bitfield_ro players GET u8 #3")]
    fn bitfield_ro(
        view: &View,
        key: Key,
        #[optional] operations: Vec<Vec<u8>>,
    ) -> Result<Vec<Option<i64>>> {
        let operations = parse(operations)?;
        if operations.iter().any(Operation::writes) {
            return Err(errors::only_get());
        }
        let string = store::get(view, &key)?;
        let run = |operation: &Operation| {
            let read = |string: &Record| string.bytes_at(view, operation.field.bytes().start);
            operation.run(&mut string.as_ref().map(read).unwrap_or_default())
        };
        Ok(operations.iter().map(run).collect())
    }
}

struct Operation {
    field: Field,
    action: Action,
    overflow: Overflow,
}

#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

/// What happens to a number that does not fit.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

fn parse(arguments: Vec<Vec<u8>>) -> Result<Vec<Operation>> {
    let mut operations = Vec::new();
    let mut overflow = Overflow::Wrap;
    let mut arguments = arguments.into_iter();
    while let Some(name) = arguments.next() {
        let mut next = || arguments.next().ok_or_else(errors::syntax);
        let name = name.to_ascii_uppercase();
        if name == b"OVERFLOW" {
            overflow = match next()?.to_ascii_uppercase().as_slice() {
                b"WRAP" => Overflow::Wrap,
                b"SAT" => Overflow::Saturate,
                b"FAIL" => Overflow::Fail,
                _ => return Err(errors::invalid_overflow()),
            };
            continue;
        }
        let (kind, offset) = (next()?, next()?);
        let number = match name.as_slice() {
            b"GET" => None,
            b"SET" | b"INCRBY" => Some(next()?),
            _ => return Err(errors::syntax()),
        };
        let field = Field::parse(&kind, offset)?;
        let number = number.map(|number| i64::parse(number).map_err(|_| errors::not_an_integer()));
        let action = match number.transpose()? {
            None => Action::Get,
            Some(value) if name == b"SET" => Action::Set(value),
            Some(increment) => Action::Add(increment),
        };
        operations.push(Operation {
            field,
            action,
            overflow,
        });
    }
    Ok(operations)
}

impl Operation {
    fn writes(&self) -> bool {
        !matches!(self.action, Action::Get)
    }

    /// Does it, and returns the reply.
    fn run(&self, value: &mut Window) -> Option<i64> {
        let old = self.field.read(value);
        let wanted = match self.action {
            Action::Get => return Some(old as i64),
            // A negative number is a large one for a field without a sign.
            Action::Set(number) if !self.field.is_signed => i128::from(number as u64),
            Action::Set(number) => i128::from(number),
            Action::Add(increment) => old + i128::from(increment),
        };
        let fits = self.field.min() <= wanted && wanted <= self.field.max();
        let new = match self.overflow {
            Overflow::Saturate => wanted.clamp(self.field.min(), self.field.max()),
            Overflow::Fail if !fits => return None,
            Overflow::Wrap | Overflow::Fail => self.field.wrap(wanted),
        };
        self.field.write(value, new);
        let is_set = matches!(self.action, Action::Set(_));
        Some(if is_set { old } else { new } as i64)
    }
}

/// A number in a string.
#[derive(Clone, Copy)]
struct Field {
    is_signed: bool,
    /// At most 64, and 63 without a sign.
    bits: u32,
    /// The position of its first bit.
    offset: u64,
}

/// A number lies in so many bytes at most.
const FIELD_BYTES_MAX: usize = 9;

/// The bytes of a string from the first one of a number on.
type Window = [u8; FIELD_BYTES_MAX];

impl Field {
    fn parse(kind: &[u8], offset: Vec<u8>) -> Result<Self> {
        let (is_signed, bits_max, bits) = match kind {
            [b'i', bits @ ..] => (true, 64, bits),
            [b'u', bits @ ..] => (false, 63, bits),
            _ => return Err(errors::invalid_bit_field()),
        };
        let bits = u32::parse(bits.to_vec()).ok();
        let bits = bits.filter(|bits| (1..=bits_max).contains(bits));
        let bits = bits.ok_or_else(errors::invalid_bit_field)?;
        let offset = if let [b'#', position @ ..] = offset.as_slice() {
            let position = i64::parse(position.to_vec()).ok();
            let offset = position.and_then(|position| position.checked_mul(bits.into()));
            let offset = offset.and_then(check_offset);
            offset.ok_or_else(errors::not_a_bit_offset)?
        } else {
            parse_offset(offset)?
        };
        Ok(Self {
            is_signed,
            bits,
            offset,
        })
    }

    fn min(self) -> i128 {
        if self.is_signed {
            -(1 << (self.bits - 1))
        } else {
            0
        }
    }

    fn max(self) -> i128 {
        self.min() + (1 << self.bits) - 1
    }

    /// The number that the lowest bits of a number mean in this field.
    fn wrap(self, number: i128) -> i128 {
        let bits = number & ((1 << self.bits) - 1);
        if bits > self.max() {
            bits - (1 << self.bits)
        } else {
            bits
        }
    }

    /// The bytes of a string in which it lies.
    fn bytes(self) -> Range<u64> {
        self.offset / 8..(self.offset + u64::from(self.bits)).div_ceil(8)
    }

    /// Its window as one number, and how many bits follow it there.
    fn surroundings(self, window: &Window) -> (i128, u32) {
        let bytes = window.iter();
        let number = bytes.fold(0, |number, byte| number << 8 | i128::from(*byte));
        let before = (self.offset % 8) as u32;
        (number, 8 * FIELD_BYTES_MAX as u32 - before - self.bits)
    }

    fn read(self, window: &Window) -> i128 {
        let (number, after) = self.surroundings(window);
        self.wrap(number >> after)
    }

    fn write(self, window: &mut Window, new: i128) {
        let (number, after) = self.surroundings(window);
        let mask = (1 << self.bits) - 1;
        let number = number & !(mask << after) | (new & mask) << after;
        let bytes = number.to_be_bytes();
        window.copy_from_slice(&bytes[bytes.len() - FIELD_BYTES_MAX..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_read_as_it_was_written() {
        for (is_signed, bits) in [(true, 1), (true, 5), (true, 64), (false, 1), (false, 63)] {
            for offset in 0..20 {
                let field = Field {
                    is_signed,
                    bits,
                    offset,
                };
                for number in [field.min(), 0, field.max()] {
                    let mut value = [0xa5; 9];
                    field.write(&mut value, number);
                    assert_eq!(field.read(&value), number);
                    field.write(&mut value, Field::read(field, &[0xa5; 9]));
                    assert_eq!(value, [0xa5; 9], "neighbours have changed");
                }
            }
        }
    }
}
