//! Memory for keys, rows and the host's results. It is used again, so a call of the host allocates nothing.

#![expect(unsafe_code, reason = "the host writes its results into a buffer")]

use core::cell::{Cell, RefCell};
use core::mem;
use core::ops::{Deref, DerefMut};
use core::ptr::NonNull;

use crate::bindings::hostd::plugin::tables;

/// Capacity of a new buffer. Most rows fit.
const FIRST_BYTES: usize = 1 << 10;
/// Limits of the unused buffers that an instance keeps.
const KEPT_MAX: usize = 8;
const KEPT_BYTES_MAX: usize = 128 << 10;

thread_local! {
    static UNUSED: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
    /// The empty vector that gets the result of the running call.
    static RECEIVER: Cell<Option<NonNull<Vec<u8>>>> = const { Cell::new(None) };
}

/// A vector whose memory goes to the next one.
pub(super) struct Buffer(Vec<u8>);

impl Buffer {
    pub(super) fn new() -> Self {
        let unused = UNUSED.with_borrow_mut(Vec::pop);
        Self(unused.unwrap_or_else(|| Vec::with_capacity(FIRST_BYTES)))
    }

    #[inline]
    pub(super) fn of(write: impl FnOnce(&mut Vec<u8>)) -> Self {
        let mut buffer = Self::new();
        write(&mut buffer);
        buffer
    }

    /// The result of an import. `call` must call that one import, and return its result untouched: the vector does not
    /// own its memory.
    #[inline]
    fn receive(call: impl FnOnce() -> Option<Vec<u8>>) -> Option<Self> {
        let mut buffer = Self::new();
        RECEIVER.set(Some(NonNull::from(&mut buffer.0)));
        let result = call();
        if RECEIVER.take().is_some() {
            return result.map(Self);
        }
        let length = mem::ManuallyDrop::new(result?).len();
        // SAFETY: `import_realloc` has reserved so many bytes, and the host has written them.
        unsafe { buffer.0.set_len(length) };
        Some(buffer)
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        UNUSED.with_borrow_mut(|unused| {
            if unused.len() < KEPT_MAX && self.0.capacity() <= KEPT_BYTES_MAX {
                self.0.clear();
                unused.push(mem::take(&mut self.0));
            }
        });
    }
}

impl Deref for Buffer {
    type Target = Vec<u8>;

    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

/// Defines functions that call the imports of their names, and receive the result in a buffer.
macro_rules! imports {
    ($($name:ident($($argument:ident: $type:ty),*);)*) => {$(
        pub(super) fn $name($($argument: $type),*) -> Option<Buffer> {
            Buffer::receive(|| tables::$name($($argument),*).into())
        }
    )*};
}

imports! {
    get(table: u32, key: &[u8], fields: &[u8]);
    get_many(table: u32, keys: &[u8], fields: &[u8]);
    delete(table: u32, key: &[u8]);
    query(table: u32, index: u32, conditions: &[u8], fields: &[u8], position: &[u8], limit: u32);
    page(table: u32, index: u32, conditions: &[u8], fields: &[u8], cursor: &[u8], limit: u32);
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
