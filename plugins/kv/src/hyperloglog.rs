//! Commands that estimate how many different elements there are, and keep at most 12 KiB for them: `HyperLogLog`.
//!
//! The value is a string in Redis's format, so that it can come from a Redis and go there, and the estimate is the same.

#![expect(
    clippy::float_cmp,
    reason = "the series end where a further term changes nothing"
)]

use hostd_sdk::prelude::*;

use crate::errors;
use crate::notifications::Event;
use crate::store::{self, Changes, Record};

pub(crate) struct HyperLogLogs;

const ADDED: Event = Event::string("pfadd");

#[commands]
impl HyperLogLogs {
    /// Adds elements to a set that keeps only an estimate of its size.
    ///
    /// Replies 1 if the estimate may have changed, else 0. Without elements, it only creates the set if the key does not exist.
    ///
    /// Cost grows with the length of the elements, and not with their number in the set.
    #[write(example = "pfadd visitors alice bob")]
    fn pfadd(ctx: &Context, key: Key, #[optional] elements: Vec<Vec<u8>>) -> Result<bool> {
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open_string(key)?;
        let is_new = old.is_none();
        let record = old.unwrap_or_else(|| Record::new(Vec::new(), None));
        let mut registers = Registers::new();
        if !is_new {
            registers.merge(&record.value)?;
        }
        let mut has_changed = is_new;
        for element in elements {
            has_changed |= registers.add(&element);
        }
        if has_changed {
            let value = registers.to_value();
            changes.set(slot, Record { value, ..record }, &[ADDED]);
            changes.write();
        }
        Ok(has_changed)
    }

    /// Estimates how many different elements were added to sets with PFADD, counted once for all keys together.
    ///
    /// The standard error is 0.81 %.
    ///
    /// Cost grows with the number of keys, and not with that of elements.
    #[read(example = "pfcount visitors")]
    fn pfcount(view: &View, keys: Vec<Key>) -> Result<u64> {
        Ok(union(view, &keys)?.estimate())
    }

    /// Adds all elements of other sets to a set, as if each were added with PFADD.
    ///
    /// Without other sets, it only creates the set if the key does not exist.
    ///
    /// Cost grows with the number of keys, and not with that of elements.
    #[write(example = "pfmerge week monday tuesday")]
    fn pfmerge(ctx: &Context, destkey: Key, #[optional] sourcekeys: Vec<Key>) -> Result<()> {
        let mut registers = union(ctx, &sourcekeys)?;
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open_string(destkey)?;
        if let Some(old) = &old {
            registers.merge(&old.value)?;
        }
        let record = Record {
            value: registers.to_value(),
            ..old.unwrap_or_else(|| Record::new(Vec::new(), None))
        };
        changes.set(slot, record, &[ADDED]);
        changes.write();
        Ok(())
    }
}

fn union(view: &View, keys: &[Key]) -> Result<Registers> {
    let mut registers = Registers::new();
    for key in keys {
        if let Some(record) = store::get(view, key)? {
            registers.merge(&record.value)?;
        }
    }
    Ok(registers)
}

/// The lowest bits of an element's hash choose the register.
const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;

/// Bits of the hash whose zeros are counted.
const COUNTED_BITS: u32 = 64 - INDEX_BITS;

/// Before the registers: the name, the encoding, three unused bytes, and the last estimate with a bit that says whether
/// it is out of date. It always is, because computing it anew costs little.
const HEADER_BYTES: usize = 16;
const NAME: &[u8; 4] = b"HYLL";
const NO_ESTIMATE: u8 = 1 << 7;

/// Encodings: six bits for each register, or runs of equal ones.
const DENSE: u8 = 0;
const SPARSE: u8 = 1;

const DENSE_BYTES: usize = REGISTERS * 6 / 8;

/// Redis changes to the dense encoding from this length on.
const SPARSE_BYTES_MAX: usize = 3_000;

/// For each register one more than the most zeros at the end of a hash that belongs to it; 0 if there was no such hash.
struct Registers(Vec<u8>);

impl Registers {
    fn new() -> Self {
        Self(vec![0; REGISTERS])
    }

    /// Adds an element, and returns whether a register has changed.
    fn add(&mut self, element: &[u8]) -> bool {
        let hash = hash(element);
        let register = &mut self.0[hash as usize % REGISTERS];
        let zeros = (hash >> INDEX_BITS | 1 << COUNTED_BITS).trailing_zeros();
        let new = zeros as u8 + 1;
        let has_changed = new > *register;
        *register = new.max(*register);
        has_changed
    }

    /// Takes the larger one of each register and that in a value. A string in pieces has none, and is too long anyway.
    fn merge(&mut self, value: &[u8]) -> Result<()> {
        let (header, value) = value
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or_else(errors::no_hyperloglog)?;
        if !header.starts_with(NAME) || header[4] > SPARSE {
            return Err(errors::no_hyperloglog());
        }
        if header[4] == SPARSE {
            return self.merge_runs(value);
        }
        if value.len() != DENSE_BYTES {
            return Err(errors::no_hyperloglog());
        }
        // Four registers have three bytes.
        for (registers, bytes) in self.0.chunks_exact_mut(4).zip(value.chunks_exact(3)) {
            let bits = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
            for (position, register) in (0..).zip(registers) {
                *register = (*register).max((bits >> (6 * position) & 63) as u8);
            }
        }
        Ok(())
    }

    fn merge_runs(&mut self, mut runs: &[u8]) -> Result<()> {
        let mut left = self.0.as_mut_slice();
        while let [first, rest @ ..] = runs {
            let (number, length);
            (number, length, runs) = match (first >> 6, rest) {
                (0, _) => (0, usize::from(first & 63) + 1, rest),
                (1, [second, rest @ ..]) => {
                    let length = usize::from(first & 63) << 8 | usize::from(*second);
                    (0, length + 1, rest)
                }
                (1, []) => return Err(errors::damaged_hyperloglog()),
                _ => ((first >> 2 & 31) + 1, usize::from(first & 3) + 1, rest),
            };
            let (run, after) = left
                .split_at_mut_checked(length)
                .ok_or_else(errors::damaged_hyperloglog)?;
            if number > 0 {
                for register in run {
                    *register = number.max(*register);
                }
            }
            left = after;
        }
        if left.is_empty() {
            Ok(())
        } else {
            Err(errors::damaged_hyperloglog())
        }
    }

    fn to_value(&self) -> Vec<u8> {
        let mut value = vec![0; HEADER_BYTES];
        value[..4].copy_from_slice(NAME);
        value[4] = SPARSE;
        value[HEADER_BYTES - 1] = NO_ESTIMATE;
        for run in self.0.chunk_by(|one, other| one == other) {
            if run[0] > 32 || value.len() > SPARSE_BYTES_MAX {
                return self.to_dense_value(value);
            }
            push_run(&mut value, run[0], run.len());
        }
        value
    }

    fn to_dense_value(&self, mut value: Vec<u8>) -> Vec<u8> {
        value.truncate(HEADER_BYTES);
        value.reserve_exact(DENSE_BYTES);
        value[4] = DENSE;
        for registers in self.0.chunks_exact(4) {
            let bits = registers.iter().rev();
            let bits = bits.fold(0, |bits, register| bits << 6 | u32::from(*register));
            value.extend_from_slice(&bits.to_le_bytes()[..3]);
        }
        value
    }

    /// How many different elements were added, probably.
    fn estimate(&self) -> u64 {
        let mut counts = [0u32; COUNTED_BITS as usize + 2];
        for register in &self.0 {
            counts[usize::from(*register).min(COUNTED_BITS as usize + 1)] += 1;
        }
        let [empty, middle @ .., full] = counts.map(f64::from);
        let registers = REGISTERS as f64;
        let mut sum = registers * tau((registers - full) / registers);
        for count in middle.iter().rev() {
            sum = 0.5 * (sum + count);
        }
        sum += registers * sigma(empty / registers);
        let alpha = 0.5 / core::f64::consts::LN_2;
        (alpha * registers * registers / sum).round() as u64
    }
}

/// Appends a run of equal registers to a sparse value.
fn push_run(value: &mut Vec<u8>, register: u8, mut length: usize) {
    while length > 0 {
        let part = length.min(if register == 0 { REGISTERS } else { 4 });
        let last = part - 1;
        match register {
            0 if part <= 64 => value.push(last as u8),
            0 => value.extend_from_slice(&[1 << 6 | (last >> 8) as u8, last as u8]),
            _ => value.push(1 << 7 | (register - 1) << 2 | last as u8),
        }
        length -= part;
    }
}

/// The correction for registers that have the largest number.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let mut y = 1.0;
    let mut sum = 1.0 - x;
    loop {
        x = x.sqrt();
        y *= 0.5;
        let next = sum - (1.0 - x) * (1.0 - x) * y;
        if next == sum {
            return sum / 3.0;
        }
        sum = next;
    }
}

/// The correction for registers without a number.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let mut y = 1.0;
    let mut sum = x;
    loop {
        x *= x;
        let next = sum + x * y;
        y += y;
        if next == sum {
            return sum;
        }
        sum = next;
    }
}

/// `MurmurHash64A` with Redis's seed.
fn hash(element: &[u8]) -> u64 {
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    const SEED: u64 = 0xadc8_3b19;
    let mix = |word: u64| {
        let word = word.wrapping_mul(FACTOR);
        (word ^ word >> 47).wrapping_mul(FACTOR)
    };
    let mut hash = SEED ^ (element.len() as u64).wrapping_mul(FACTOR);
    let (words, rest) = element.as_chunks();
    for word in words {
        hash = (hash ^ mix(u64::from_le_bytes(*word))).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let rest = rest.iter().rev();
        let word = rest.fold(0, |word, byte| word << 8 | u64::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 47).wrapping_mul(FACTOR);
    hash ^ hash >> 47
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_encodings_keep_all_registers() {
        let mut registers = Registers::new();
        for number in 0..20_000u32 {
            registers.add(&number.to_le_bytes());
            if number.is_power_of_two() || number == 19_999 {
                let mut read = Registers::new();
                read.merge(&registers.to_value()).unwrap();
                assert_eq!(read.0, registers.0, "{number}");
            }
        }
        assert_eq!(registers.to_value().len(), HEADER_BYTES + DENSE_BYTES);
        assert!((19_500..20_500).contains(&registers.estimate()));
        assert_eq!(Registers::new().estimate(), 0);
    }
}
