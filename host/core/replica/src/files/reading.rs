//! Shows other threads whether a thread waits for a read from the disk, so that they do not take a slow disk for slow code.

use std::{
    cell::OnceCell,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

thread_local! {
    static IS_READING: OnceCell<Arc<AtomicBool>> = const { OnceCell::new() };
}

/// Sets this flag during each read of this thread, from now on.
pub(crate) fn show_in_this_thread(is_reading: Arc<AtomicBool>) {
    IS_READING.with(|flag| drop(flag.set(is_reading)));
}

/// Runs a read.
pub(super) fn read<T>(read: impl FnOnce() -> T) -> T {
    IS_READING.with(|flag| {
        let Some(flag) = flag.get() else {
            return read();
        };
        flag.store(true, Ordering::Relaxed);
        let result = read();
        flag.store(false, Ordering::Relaxed);
        result
    })
}
