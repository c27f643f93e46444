//! Remembers some rows that a command's [own calls](crate::OwnCommand) have read.
//!
//! Such calls know nothing of each other, so they often read the same row: a script gets a value and then increments it, or
//! reads several fields of one hash. A copy costs far less than a call to the host. Nothing is kept from one command to the
//! next. In a plugin without own calls the cache is never on. Other plugins cannot change the rows: calls form no cycles.

use core::cell::{Cell, RefCell};

/// A key has one slot, which its hash chooses.
const SLOTS: usize = 16;

/// Size of the largest key with its value.
const ROW_BYTES_MAX: usize = 256;

struct Row {
    /// The key, and then the value.
    bytes: Vec<u8>,
    key_bytes: usize,
}

thread_local! {
    static IS_ON: Cell<bool> = const { Cell::new(false) };
    /// A bit for each slot whose row is the same as the host's.
    static VALID: Cell<u16> = const { Cell::new(0) };
    static ROWS: RefCell<[Row; SLOTS]> = const { RefCell::new([const { Row { bytes: Vec::new(), key_bytes: 0 } }; SLOTS]) };
}

/// Uses the cache for the rest of this command.
#[inline]
pub(crate) fn turn_on() {
    if !IS_ON.replace(true) {
        clear();
    }
}

/// Call this before each command.
#[inline]
pub(crate) fn turn_off() {
    IS_ON.set(false);
}

/// Call this when rows may change whose keys are not known, or when other rows become visible.
#[inline]
pub(crate) fn clear() {
    VALID.set(0);
}

/// The value of a key. `read` gets it from the host.
#[inline]
pub(super) fn get(key: &[u8], read: fn(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    if !IS_ON.get() {
        return read(key);
    }
    let slot = slot(key);
    if VALID.get() & 1 << slot != 0 {
        let cached = ROWS.with_borrow(|rows| {
            let (own, value) = rows[slot].bytes.split_at(rows[slot].key_bytes);
            (own == key).then(|| value.to_vec())
        });
        if cached.is_some() {
            return cached;
        }
    }
    let value = read(key);
    store(slot, key, value.as_deref());
    value
}

/// Notes that a key was set or removed.
#[inline]
pub(super) fn written(key: &[u8]) {
    if IS_ON.get() {
        VALID.set(VALID.get() & !(1 << slot(key)));
    }
}

#[inline]
fn store(slot: usize, key: &[u8], value: Option<&[u8]>) {
    let Some(value) = value.filter(|value| key.len() + value.len() <= ROW_BYTES_MAX) else {
        return;
    };
    ROWS.with_borrow_mut(|rows| {
        let row = &mut rows[slot];
        row.bytes.clear();
        row.bytes.extend_from_slice(key);
        row.bytes.extend_from_slice(value);
        row.key_bytes = key.len();
    });
    VALID.set(VALID.get() | 1 << slot);
}

/// By both ends of the key, where keys differ most.
#[inline]
fn slot(key: &[u8]) -> usize {
    let word = |bytes: Option<&[u8; 4]>| bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes));
    let ends = word(key.first_chunk()).rotate_left(5) ^ word(key.last_chunk());
    ((ends ^ key.len() as u32).wrapping_mul(0x9e37_79b9) >> 28) as usize
}
