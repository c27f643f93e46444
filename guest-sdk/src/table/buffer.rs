//! Memory for keys, rows and the host's results. It is used again, so a call of the host allocates nothing.

#![expect(unsafe_code, reason = "the host writes its results into a buffer")]

use core::cell::Cell;
use core::mem;
use core::ops::{Deref, DerefMut};
use core::ptr::NonNull;

use crate::bindings::hostd::plugin::tables::{self, WriteMode};
use crate::shared_buffer::{ABSENT, Exchange};

/// Capacity of a new buffer. Most rows fit.
const FIRST_BYTES: usize = 1 << 10;
/// Limits of the unused buffers that an instance keeps.
const KEPT_MAX: usize = 8;
const KEPT_BYTES_MAX: usize = 128 << 10;

thread_local! {
    static UNUSED: Cell<Option<Box<Node>>> = const { Cell::new(None) };
    static UNUSED_COUNT: Cell<usize> = const { Cell::new(0) };
    /// The empty vector that gets the result of the running call.
    static RECEIVER: Cell<Option<NonNull<Vec<u8>>>> = const { Cell::new(None) };
}

/// A vector whose memory goes to the next one. It is one pointer, so that it moves in a register, and is `None` only
/// while it is dropped.
pub(super) struct Buffer(Option<Box<Node>>);

struct Node {
    bytes: Vec<u8>,
    next_unused: Option<Box<Node>>,
}

impl Buffer {
    #[inline]
    pub(super) fn new() -> Self {
        let Some(mut node) = UNUSED.take() else {
            return Self::allocate();
        };
        UNUSED.set(node.next_unused.take());
        UNUSED_COUNT.set(UNUSED_COUNT.get() - 1);
        Self(Some(node))
    }

    #[cold]
    #[inline(never)]
    fn allocate() -> Self {
        Self::holding(Vec::with_capacity(FIRST_BYTES))
    }

    fn holding(bytes: Vec<u8>) -> Self {
        Self(Some(Box::new(Node {
            bytes,
            next_unused: None,
        })))
    }

    #[inline]
    pub(super) fn of(write: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut buffer = Self::new();
        write(&mut buffer);
        buffer
    }

    /// The result of an import.
    ///
    /// # Safety
    /// `call` must call that one import, and return its result untouched: the vector does not own its memory.
    #[inline]
    unsafe fn receive(call: impl FnOnce() -> Option<Vec<u8>>) -> Option<Self> {
        let mut buffer = Self::new();
        RECEIVER.set(Some(NonNull::from(&mut *buffer)));
        let result = call();
        if RECEIVER.take().is_some() {
            return result.map(Self::holding);
        }
        let length = mem::ManuallyDrop::new(result?).len();
        // SAFETY: `import_realloc` has reserved so many bytes, and the host has written them.
        unsafe { buffer.set_len(length) };
        Some(buffer)
    }
}

impl Drop for Buffer {
    #[inline]
    fn drop(&mut self) {
        if let Some(node) = self.0.take() {
            recycle(node);
        }
    }
}

#[inline(never)]
fn recycle(mut node: Box<Node>) {
    let count = UNUSED_COUNT.get();
    if count < KEPT_MAX && node.bytes.capacity() <= KEPT_BYTES_MAX {
        UNUSED_COUNT.set(count + 1);
        node.bytes.clear();
        node.next_unused = UNUSED.take();
        UNUSED.set(Some(node));
    }
}

impl Deref for Buffer {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.0.as_ref().expect("it is not dropped").bytes
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0.as_mut().expect("it is not dropped").bytes
    }
}

/// Defines functions that call the imports of their names, and receive the result in a buffer.
macro_rules! imports {
    ($($name:ident($($argument:ident: $type:ty),*);)*) => {$(
        pub(super) fn $name($($argument: $type),*) -> Option<Buffer> {
            // SAFETY: the closure calls one import, and at most wraps its result in `Some`.
            unsafe { Buffer::receive(|| tables::$name($($argument),*).into()) }
        }
    )*};
}

imports! {
    get(table: u32, key: &[u8], fields: &[u8]);
    take_overflow();
    get_many(table: u32, keys: &[u8], fields: &[u8]);
    delete(table: u32, key: &[u8]);
    query(table: u32, index: u32, conditions: &[u8], fields: &[u8], position: &[u8], limit: u32);
    page(table: u32, index: u32, conditions: &[u8], fields: &[u8], cursor: &[u8], limit: u32);
}

/// A row or a message from the host.
pub(super) enum Received {
    Shared(Exchange, usize),
    Own(Buffer),
}

impl Received {
    #[inline]
    fn of(exchange: Exchange, size: u32) -> Option<Self> {
        match size {
            ABSENT => None,
            _ if size as usize > exchange.len() => take_overflow().map(Self::Own),
            _ => Some(Self::Shared(exchange, size as usize)),
        }
    }
}

impl Deref for Received {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Shared(exchange, size) => &exchange[..*size],
            Self::Own(buffer) => buffer,
        }
    }
}

/// These fields of the row with this key.
pub(super) fn read(table: u32, key: &[u8], fields: &[u8]) -> Option<Received> {
    let Some(exchange) = Exchange::with(key, fields) else {
        return get(table, key, fields).map(Received::Own);
    };
    let size = tables::get_in_buffer(table, key.len() as u32, fields.len() as u32);
    Received::of(exchange, size)
}

/// Writes a row, or returns the message for a duplicate. Only replacing needs the key.
pub(super) fn write(table: u32, mode: WriteMode, key: &[u8], row: &[u8]) -> Option<String> {
    let Some(exchange) = Exchange::with(key, row) else {
        return match mode {
            WriteMode::Insert => tables::insert(table, row),
            WriteMode::Put => tables::put(table, row),
            WriteMode::Replace => tables::replace(table, key, row),
        };
    };
    let size = tables::write_in_buffer(table, mode, key.len() as u32, row.len() as u32);
    Some(String::from_utf8_lossy(&Received::of(exchange, size)?).into())
}

/// The items of a packed list of `wit/tables.wit`. A row that does not exist is `None`.
pub(super) struct Packed<'bytes>(pub(super) &'bytes [u8]);

impl<'bytes> Packed<'bytes> {
    pub(super) fn of(result: Option<&'bytes Buffer>) -> Self {
        Self(result.map_or(&[], |buffer| buffer))
    }
}

impl<'bytes> Iterator for Packed<'bytes> {
    type Item = Option<&'bytes [u8]>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let length;
        (length, self.0) = self.0.split_first_chunk()?;
        Some(self.0.split_off(..u32::from_le_bytes(*length) as usize))
    }
}

/// Gives the host memory for the result of any import.
///
/// # Safety
/// As for `realloc` of the canonical ABI.
#[inline]
pub unsafe fn import_realloc(
    old: *mut u8,
    old_bytes: usize,
    align: usize,
    bytes: usize,
) -> *mut u8 {
    let Some(mut receiver) = RECEIVER.take() else {
        // The import decides on the encoding of indexes, so a plugin has it even if no command uses a table. The optimiser
        // then keeps only this branch.
        core::hint::black_box::<fn(u32) -> u64>(tables::next_id);
        // SAFETY: the caller's promise.
        return unsafe { wit_bindgen::rt::cabi_realloc(old, old_bytes, align, bytes) };
    };
    // SAFETY: `receive` does not touch its buffer until the import returns.
    let receiver = unsafe { receiver.as_mut() };
    if receiver.capacity() < bytes {
        *receiver = Vec::with_capacity(bytes.next_multiple_of(FIRST_BYTES));
    }
    receiver.as_mut_ptr()
}

/// Makes a plugin import `tables`, and receive rows in buffers. Plugins without tables pay for neither.
#[doc(hidden)]
#[macro_export]
macro_rules! __import_tables {
    () => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            #[unsafe(export_name = "cabi_import_realloc")]
            unsafe extern "C" fn realloc(
                old: *mut u8,
                old_bytes: usize,
                align: usize,
                bytes: usize,
            ) -> *mut u8 {
                // SAFETY: only the host calls it.
                unsafe { $crate::__private::__sdk::import_realloc(old, old_bytes, align, bytes) }
            }
        };
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_small_buffers_are_kept_and_come_back_empty() {
        let filled = |bytes| Buffer::of(|out| out.resize(bytes, 1));
        drop([1; 2 * KEPT_MAX].map(filled));
        assert_eq!(UNUSED_COUNT.get(), KEPT_MAX);
        assert!(Buffer::new().is_empty());
        drop(filled(KEPT_BYTES_MAX + 1));
        assert_eq!(UNUSED_COUNT.get(), KEPT_MAX - 1);
    }
}
