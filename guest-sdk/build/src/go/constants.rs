//! Moves the addresses of read-only data from the code into a constant pool in memory.
//!
//! Go's linker sorts all strings by length, so one edited word moves thousands of them. With their addresses in the code, up to
//! half of it would change, and hostd could not reuse what it has compiled before. The author's functions come last, so the
//! others keep their slots in the pool.
//!
//! A load gives the value of the constant that it replaces, so a number that only looks like an address does no harm.

use std::collections::HashMap;
use std::ops::Range;

use anyhow::Result;
use wasm_encoder::{ConstExpr, DataSection, InstructionSink, MemArg, MemArgTarget};
use wasmparser::{FunctionBody, Operator};

/// The linker gives each function 16 addresses from 0 on, and the data follow. Nothing is stored there, because code is not in
/// memory. Only the first 12 KiB are reserved (`wasmMinDataAddr` in cmd/link).
const POOL_START: usize = 12 << 10;
const ADDRESSES_PER_FUNCTION: usize = 16;

/// Smaller constants are mostly sizes and masks, which the compiler should see.
const ADDRESS_MIN: i64 = 0x1_0001;

/// A larger function stays as it is, so that it cannot grow beyond hostd's limit.
const FUNCTION_BYTES_MAX: usize = 128 << 10;

/// The address and the bytes of a data segment.
pub(super) type Segment<'a> = (usize, &'a [u8]);

pub(super) struct Pool {
    /// The constants that are moved.
    addresses: Range<i64>,
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Pool {
    /// `read_only` is where the module's types and strings are. It begins with the first data segment.
    pub(super) fn new(functions: usize, read_only: Range<usize>) -> Self {
        let end = read_only.start.min(functions * ADDRESSES_PER_FUNCTION);
        let [first, last] = [read_only.start, read_only.end].map(|it| i64::from(it as u32));
        Self {
            addresses: first.max(ADDRESS_MIN)..last,
            bytes: Vec::new(),
            bytes_max: end.saturating_sub(POOL_START),
        }
    }

    /// Returns the body with loads from the pool. Once that is full, constants stay.
    pub(super) fn rewrite(&mut self, body: &FunctionBody<'_>) -> Result<Vec<u8>> {
        let (old, start) = (body.as_bytes(), body.range().start);
        if old.len() > FUNCTION_BYTES_MAX {
            return Ok(old.to_vec());
        }
        // Functions share no slots: an address that happens to equal another function's number would shift all later ones.
        let mut slots = HashMap::new();
        let (mut new, mut copied) = (Vec::new(), 0);
        let mut code = body.get_operators_reader()?;
        while !code.eof() {
            if let (Operator::I64Const { value }, at) = code.read_with_offset()?
                && self.addresses.contains(&value)
                && let Some(offset) = *slots.entry(value).or_insert_with(|| self.add(value))
            {
                new.extend_from_slice(&old[copied..(at - start) as usize]);
                copied = (code.original_position() - start) as usize;
                let slot = MemArg {
                    offset,
                    align: 2,
                    target: MemArgTarget::Memory(0),
                    ordering: None,
                };
                InstructionSink::new(&mut new)
                    .i32_const(0)
                    .i64_load32_u(slot);
            }
        }
        new.extend_from_slice(&old[copied..]);
        Ok(new)
    }

    /// Returns the address of the new slot.
    fn add(&mut self, value: i64) -> Option<u64> {
        let (at, value) = (self.bytes.len(), (value as u32).to_le_bytes());
        (at + value.len() <= self.bytes_max).then(|| {
            self.bytes.extend(value);
            (POOL_START + at) as u64
        })
    }

    /// The module's data with the pool. It joins the first segment, because Go writes up to as many as a module can have.
    pub(super) fn data(&self, segments: &[Segment<'_>]) -> DataSection {
        let mut section = DataSection::new();
        for &(mut address, bytes) in segments {
            let mut data = Vec::new();
            if section.is_empty() && !self.bytes.is_empty() {
                data.clone_from(&self.bytes);
                data.resize(address - POOL_START, 0);
                address = POOL_START;
            }
            data.extend_from_slice(bytes);
            let address = ConstExpr::i32_const((address as u32).cast_signed());
            section.active(0, &address, data);
        }
        section
    }
}

#[cfg(test)]
mod tests {
    use wasm_encoder::Encode as _;
    use wasmparser::BinaryReader;

    use super::*;

    /// Leaves room for two slots.
    const DATA: usize = POOL_START + 9;

    fn body(constants: &[i64]) -> Vec<u8> {
        let mut body = vec![0];
        let mut code = InstructionSink::new(&mut body);
        for constant in constants {
            code.i64_const(*constant);
        }
        code.end();
        body
    }

    fn rewritten(constants: &[i64]) -> (Vec<u8>, Pool) {
        let (mut pool, body) = (Pool::new(1000, DATA..0x5_0000), body(constants));
        let body = pool.rewrite(&FunctionBody::new(BinaryReader::new(&body, 7)));
        (body.unwrap(), pool)
    }

    #[test]
    fn moved_strings_change_only_the_data() {
        let (code, pool) = rewritten(&[0x2_0001, 5, 0x2_0001, 0x3_0004]);
        assert_eq!(code, rewritten(&[0x2_0003, 5, 0x2_0003, 0x3_0006]).0);
        let mut data = Vec::new();
        pool.data(&[(DATA, b"text")]).encode(&mut data);
        assert!(data.ends_with(b"\x41\x80\xe0\0\x0b\x0d\x01\0\x02\0\x04\0\x03\0\0text"));
    }

    #[test]
    fn other_numbers_stay_and_so_do_addresses_beyond_a_full_pool() {
        let numbers = [-0x2_0000, 0xffff, 0x5_0000, 0x1_0002_0000];
        assert_eq!(rewritten(&numbers).0, body(&numbers));
        let (code, _) = rewritten(&[0x2_0000, 0x3_0000, 0x4_0000]);
        assert!(code.ends_with(&body(&[0x4_0000])[1..]));
    }
}
