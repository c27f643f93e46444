//! The memory that the host reads and writes for small calls, replies and rows; see `wit/world.wit`.

#![expect(unsafe_code, reason = "the host writes into this memory")]

use core::cell::Cell;
use core::ops::{Deref, DerefMut};

use crate::Result;
use crate::bindings::hostd::plugin::types::Token;
use crate::dispatch::Tokens;

const CALL_BYTES: usize = 4 << 10;
const EXCHANGE_BYTES: usize = 4 << 10;

/// Stands for the size of a result that is not in the buffer.
pub(crate) const ABSENT: u32 = u32::MAX;

#[repr(C, align(8))]
struct Areas {
    call: [u8; CALL_BYTES],
    exchange: [u8; EXCHANGE_BYTES],
}

static mut AREAS: Areas = Areas {
    call: [0; _],
    exchange: [0; _],
};

thread_local! {
    /// Whether the host knows the buffer, and there is no [`Exchange`]. Never set on a target with threads.
    static IS_FREE: Cell<bool> = const { Cell::new(false) };
    /// The bytes of the area for the call that have a use. The allocator can have the others.
    static USED: Cell<usize> = const { Cell::new(CALL_BYTES) };
    static RESULT: Cell<Option<Result<Tokens>>> = const { Cell::new(None) };
}

/// Returns the address of the list's address and length, as the canonical ABI does.
#[cfg(target_arch = "wasm32")]
#[unsafe(export_name = "shared-buffer")]
extern "C" fn export() -> *const [usize; 2] {
    static mut LIST: [usize; 2] = [0; 2];
    IS_FREE.set(true);
    // SAFETY: there is one thread, and no reference to it.
    unsafe { LIST = [(&raw mut AREAS).expose_provenance(), size_of::<Areas>()] };
    &raw const LIST
}

/// Lets each call allocate what it leaves of its area. The host copies those pages back after the call anyway, and must do
/// so from now on.
pub(crate) fn lend_call_area() {
    USED.set(0);
}

/// A block that lasts until the end of the call, if there is room. Sizes and addresses are multiples of 8.
#[inline]
pub(crate) fn allocate(bytes: usize) -> Option<*mut u8> {
    let used = USED.get();
    (bytes <= CALL_BYTES - used).then(|| {
        USED.set(used + bytes);
        call_area().wrapping_add(used)
    })
}

/// Whether a block is one of [`allocate`].
pub(crate) fn has(block: *mut u8) -> bool {
    block.addr().wrapping_sub(call_area().addr()) < CALL_BYTES
}

#[inline]
fn call_area() -> *mut u8 {
    (&raw mut AREAS).cast()
}

/// The right to use the exchange area. No slice of it may be held while an import writes there.
pub(crate) struct Exchange(());

impl Exchange {
    /// `None` if the host does not use the buffer, and while a row is decoded from it.
    #[inline]
    pub(crate) fn take() -> Option<Self> {
        if IS_FREE.replace(false) {
            Some(Self(()))
        } else {
            None
        }
    }

    /// The area with these bytes at its start, if it is free and they fit.
    #[inline]
    pub(crate) fn with(first: &[u8], second: &[u8]) -> Option<Self> {
        let mut exchange = Self::take()?;
        let mut rest = &mut exchange[..];
        append(&mut rest, first)?;
        append(&mut rest, second)?;
        Some(exchange)
    }
}

impl Drop for Exchange {
    #[inline]
    fn drop(&mut self) {
        IS_FREE.set(true);
    }
}

impl Deref for Exchange {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: there is one `Exchange` at most.
        unsafe { core::slice::from_raw_parts((&raw const AREAS.exchange).cast(), EXCHANGE_BYTES) }
    }
}

impl DerefMut for Exchange {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: there is one `Exchange` at most.
        unsafe { core::slice::from_raw_parts_mut((&raw mut AREAS.exchange).cast(), EXCHANGE_BYTES) }
    }
}

#[inline]
#[expect(clippy::mut_mut, reason = "it advances the slice")]
fn append(rest: &mut &mut [u8], bytes: &[u8]) -> Option<()> {
    if !bytes.is_empty() {
        crate::bytes::write(bytes, rest.split_off_mut(..bytes.len())?);
    }
    Some(())
}

/// Runs the packed call in the buffer. Returns the size of the reply, or keeps the result for [`take_result`].
#[inline]
pub(crate) fn call(bytes: u32, run: impl FnOnce(&[u8]) -> Result<Tokens>) -> u32 {
    let bytes = CALL_BYTES.min(bytes as usize);
    USED.set(USED.get().max(bytes.next_multiple_of(8)));
    // SAFETY: only the host writes these bytes, and only before it enters the plugin.
    let result = run(unsafe { core::slice::from_raw_parts(call_area(), bytes) });
    let written = result.as_deref().ok().and_then(write_reply);
    written.unwrap_or_else(|| {
        RESULT.set(Some(result));
        ABSENT
    })
}

pub(crate) fn take_result() -> Result<Tokens> {
    RESULT.take().expect("the host asks only for a kept result")
}

#[inline]
fn write_reply(tokens: &[Token]) -> Option<u32> {
    // A long reply seldom fits, and the attempt costs fuel.
    if tokens.len() > EXCHANGE_BYTES / 32 {
        return None;
    }
    let mut exchange = Exchange::take()?;
    let mut rest = &mut exchange[..];
    for token in tokens {
        let (case, number, content): (u8, u64, &[u8]) = match token {
            Token::Nil => (0, 0, &[]),
            Token::Ok => (1, 0, &[]),
            Token::Integer(value) => (2, *value as u64, &[]),
            Token::Double(value) => (3, value.to_bits(), &[]),
            Token::Text(text) => (4, text.len() as u64, text.as_bytes()),
            Token::Bytes(bytes) => (5, bytes.len() as u64, bytes),
            Token::Array(count) => (6, (*count).into(), &[]),
            Token::Map(count) => (7, (*count).into(), &[]),
        };
        let head = rest.split_off_mut(..9)?;
        head[0] = case;
        head[1..].copy_from_slice(&number.to_le_bytes());
        append(&mut rest, content)?;
    }
    Some((EXCHANGE_BYTES - rest.len()) as u32)
}
