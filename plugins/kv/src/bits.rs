//! Commands for single bits of a string. The first bit is the highest of the first byte.

use core::ops::{ControlFlow, Range};

use hostd_sdk::{Argument as _, prelude::*};

use crate::errors;
use crate::notifications::Event;
use crate::parts::{STRING_BYTES_MAX, range_of};
use crate::store::{self, Changes, Editor, Record};

pub(crate) struct Bits;

/// How many bytes of a string `BITOP` has in memory besides its result.
const COMBINED_AT_ONCE: usize = 1 << 20;

#[commands]
impl Bits {
    /// Sets a bit of a key's value to 0 or 1, and replies with the old one.
    ///
    /// A value that is too short is filled up with zeros. The key keeps its deadline.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "setbit visitors 7 1")]
    fn setbit(ctx: &Context, key: Key, offset: Vec<u8>, value: Vec<u8>) -> Result<bool> {
        let offset = parse_offset(offset)?;
        let new = match value.as_slice() {
            b"0" => false,
            b"1" => true,
            _ => return Err(errors::not_a_bit()),
        };
        let mut string = Editor::open(ctx, key)?;
        let [byte] = string.bytes_at(offset / 8);
        let mask = 1 << (7 - offset % 8);
        let old = byte & mask != 0;
        if old != new || offset / 8 >= string.length() {
            string.write(offset / 8, &[if new { byte | mask } else { byte & !mask }]);
            string.save(Event::string("setbit"));
        }
        Ok(old)
    }

    /// A bit of a key's value, or 0 if the value is shorter.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "getbit visitors 7")]
    fn getbit(view: &View, key: Key, offset: Vec<u8>) -> Result<bool> {
        let offset = parse_offset(offset)?;
        let byte: [u8; 1] = string(view, &key)?.bytes_at(view, offset / 8);
        Ok(bit_at(&byte, offset % 8))
    }

    /// How many bits of a key's value are 1.
    ///
    /// START and END select a range of bytes, or of bits with BIT. Both belong to it, and negative ones count from the
    /// end of the value.
    ///
    /// Cost grows with the length of the range.
    #[read(example = "bitcount visitors", example = "bitcount visitors 0 99 BIT")]
    fn bitcount(
        view: &View,
        key: Key,
        start: Option<i64>,
        end: Option<i64>,
        #[flag("BYTE")] in_bytes: bool,
        #[flag("BIT")] in_bits: bool,
    ) -> Result<u64> {
        let string = string(view, &key)?;
        let range = match (start, end) {
            (None, None) if !in_bytes && !in_bits => (0, -1),
            (Some(start), Some(end)) if !(in_bytes && in_bits) => (start, end),
            _ => return Err(errors::syntax()),
        };
        if range.0 < 0 && range.1 < range.0 {
            return Ok(0);
        }
        let mut ones = 0;
        visit_bits(
            &string,
            view,
            bits_of(&string, range, in_bits),
            |_, run, bits| {
                ones += u64::from(count_ones(run, bits));
                ControlFlow::Continue(())
            },
        );
        Ok(ones)
    }

    /// The place of the first bit of a key's value that is 0 or 1; -1 if there is none.
    ///
    /// START and END select a range of bytes, or of bits with BIT. Both belong to it, and negative ones count from the
    /// end of the value. Without END, zeros follow the value.
    ///
    /// Cost grows with the length of the range, up to that bit.
    #[read(example = "bitpos visitors 1", example = "bitpos visitors 0 8 -1 BIT")]
    fn bitpos(
        view: &View,
        key: Key,
        bit: i64,
        start: Option<i64>,
        end: Option<i64>,
        #[flag("BYTE")] in_bytes: bool,
        #[flag("BIT")] in_bits: bool,
    ) -> Result<i64> {
        let wanted = match bit {
            0 => false,
            1 => true,
            _ => return Err(errors::neither_0_nor_1()),
        };
        if in_bytes && in_bits {
            return Err(errors::syntax());
        }
        if end.is_none() && (in_bytes || in_bits) {
            return Err(errors::not_an_integer());
        }
        let Some(string) = store::get(view, &key)? else {
            return Ok(if wanted { -1 } else { 0 });
        };
        let range = (start.unwrap_or(0), end.unwrap_or(-1));
        let range = bits_of(&string, range, in_bits);
        let after = range.end;
        let has_zeros_after = !wanted && end.is_none() && !range.is_empty();
        Ok(match first_bit(&string, view, range, wanted) {
            Some(position) => position as i64,
            None if has_zeros_after => after as i64,
            None => -1,
        })
    }

    /// Combines the values of keys bit by bit, stores the result in a key, and replies with its length.
    ///
    /// The operation is AND, OR, XOR, or NOT for a single key. Shorter values are filled up with zeros. An empty result
    /// removes the key.
    ///
    /// Cost grows with the length of all values.
    #[write(example = "bitop AND both monday tuesday")]
    fn bitop(ctx: &Context, operation: Vec<u8>, destkey: Key, keys: Vec<Key>) -> Result<usize> {
        let combine: fn(&mut [u8], &[u8]) = match operation.to_ascii_uppercase().as_slice() {
            b"AND" => |result, other| combine_words(result, other, |one, other| one & other),
            b"OR" => |result, other| combine_words(result, other, |one, other| one | other),
            b"XOR" => |result, other| combine_words(result, other, |one, other| one ^ other),
            b"NOT" if keys.len() == 1 => {
                |result, other| combine_words(result, other, |_, other| !other)
            }
            b"NOT" => return Err(errors::not_needs_one_key()),
            _ => return Err(errors::syntax()),
        };
        // NOT has no first operand.
        let is_not = operation.eq_ignore_ascii_case(b"NOT");
        let (mut result, others) = if is_not {
            (Vec::new(), &keys[..])
        } else {
            (string(ctx, &keys[0])?.into_value(ctx)?, &keys[1..])
        };
        for key in others {
            let other = string(ctx, key)?;
            let length = store::readable(other.length())?.max(result.len());
            result.reserve_exact(length - result.len());
            result.resize(length, 0);
            let parts = result.chunks_mut(COMBINED_AT_ONCE);
            for (start, part) in (0..).step_by(COMBINED_AT_ONCE).zip(parts) {
                combine(part, &other.read(ctx, start..start + part.len() as u64)?);
            }
        }
        let mut changes = Changes::new(ctx);
        let (slot, _) = changes.open(destkey);
        let length = result.len();
        if length == 0 {
            changes.remove(slot, &[]);
        } else {
            changes.set(slot, Record::new(result, None), &[Event::SET]);
        }
        changes.write();
        Ok(length)
    }
}

/// A key's string; an empty one if the key does not exist.
fn string(view: &View, key: &[u8]) -> Result<Record> {
    Ok(store::get(view, key)?.unwrap_or_else(|| Record::new(Vec::new(), None)))
}

/// The position of a bit in a string.
pub(crate) fn parse_offset(text: Vec<u8>) -> Result<u64> {
    let offset = i64::parse(text).ok().and_then(check_offset);
    offset.ok_or_else(errors::not_a_bit_offset)
}

/// The position, if a string can have it.
pub(crate) fn check_offset(offset: i64) -> Option<u64> {
    let offset = u64::try_from(offset).ok()?;
    (offset / 8 < STRING_BYTES_MAX).then_some(offset)
}

fn bit_at(value: &[u8], offset: u64) -> bool {
    let byte = value.get((offset / 8) as usize);
    byte.is_some_and(|byte| byte >> (7 - offset % 8) & 1 == 1)
}

/// The bits in a range of bytes or bits, as callers give it.
fn bits_of(string: &Record, (start, end): (i64, i64), in_bits: bool) -> Range<u64> {
    let bytes = string.length();
    if in_bits {
        return range_of(start, end, 8 * bytes);
    }
    let range = range_of(start, end, bytes);
    8 * range.start..8 * range.end
}

/// Visits the stored runs of bytes that have some of these bits: the position of the run's first bit, the run, and
/// which of its own bits are meant.
fn visit_bits(
    string: &Record,
    view: &View,
    bits: Range<u64>,
    mut visit: impl FnMut(u64, &[u8], Range<u64>) -> ControlFlow<()>,
) {
    string.visit(view, bits.start / 8..bits.end.div_ceil(8), |offset, run| {
        let first = 8 * offset;
        let end = (bits.end - first).min(8 * run.len() as u64);
        visit(first, run, bits.start.saturating_sub(first)..end)
    });
}

fn first_bit(string: &Record, view: &View, bits: Range<u64>, wanted: bool) -> Option<u64> {
    let (mut next, end, mut found) = (bits.start, bits.end, None);
    visit_bits(string, view, bits, |first, run, bits| {
        if !wanted && next < first {
            return ControlFlow::Break(());
        }
        next = first + bits.end;
        found = find_bit(run, bits, wanted).map(|position| first + position);
        found.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
    });
    // The bits that are not stored are zero.
    found.or((!wanted && next < end).then_some(next))
}

fn count_ones(value: &[u8], bits: Range<u64>) -> u32 {
    let bytes = &value[(bits.start / 8) as usize..bits.end.div_ceil(8) as usize];
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return 0;
    };
    let before = u32::from(*first) >> (8 - bits.start % 8);
    let after = u32::from(*last) & ((1 << (bits.end.next_multiple_of(8) - bits.end)) - 1);
    let (words, rest) = bytes.as_chunks();
    let in_words = words
        .iter()
        .map(|word| u64::from_ne_bytes(*word).count_ones());
    let in_rest = rest.iter().map(|byte| byte.count_ones());
    in_words.sum::<u32>() + in_rest.sum::<u32>() - before.count_ones() - after.count_ones()
}

fn find_bit(value: &[u8], bits: Range<u64>, wanted: bool) -> Option<u64> {
    let without_it = if wanted { 0x00 } else { 0xff };
    let mut position = bits.start;
    while position < bits.end {
        let skipped = store::leading(&value[(position / 8) as usize..], without_it);
        if skipped > 0 {
            position = 8 * (position / 8 + skipped as u64);
        } else if bit_at(value, position) == wanted {
            return Some(position);
        } else {
            position += 1;
        }
    }
    None
}

/// Combines two strings of the same length, eight bytes at a time.
fn combine_words(result: &mut [u8], other: &[u8], combine: impl Fn(u64, u64) -> u64) {
    let (words, rest) = result.as_chunks_mut();
    let (other_words, other_rest) = other.as_chunks();
    for (word, other) in words.iter_mut().zip(other_words) {
        let combined = combine(u64::from_ne_bytes(*word), u64::from_ne_bytes(*other));
        *word = combined.to_ne_bytes();
    }
    for (byte, other) in rest.iter_mut().zip(other_rest) {
        *byte = combine((*byte).into(), (*other).into()) as u8;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bits_in_the_range_are_counted() {
        let value = [0b1111_0000, 0xff, 0, 0b0001_1111, 1, 2, 3, 4, 5, 6];
        for start in 0..80 {
            for end in start..=80 {
                let ones = (start..end).filter(|position| bit_at(&value, *position));
                assert_eq!(
                    count_ones(&value, start..end),
                    ones.count() as u32,
                    "{start}..{end}"
                );
            }
        }
    }

    #[test]
    fn the_first_bit_in_the_range_is_found() {
        let value = [0, 0, 0b0001_0000, 0xff, 0xff, 0b1110_1111];
        for wanted in [false, true] {
            for start in 0..48 {
                let first = (start..48).find(|position| bit_at(&value, *position) == wanted);
                assert_eq!(find_bit(&value, start..48, wanted), first, "{start}");
            }
        }
    }
}
