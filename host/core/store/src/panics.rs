//! Tells a damaged file from a bug. redb does not verify the pages that it reads, and panics on some damaged ones.
//!
//! Only a panic hook learns where a panic comes from, so the first use puts one in front of the program's hook. If the
//! program replaces that later, every panic counts as a bug, for which no data is set aside.
//!
//! It must not know: which file is read, and what becomes of a fault.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::Once;

use crate::Fault;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Guard {
    Absent,
    Armed,
    RedbPanicked,
}

thread_local! {
    static GUARD: Cell<Guard> = const { Cell::new(Guard::Absent) };
}

/// Runs code that uses redb.
///
/// # Errors
/// [`Fault::Corrupt`] if redb panics. [`Fault::Internal`] if other code does: the program's panic hook sees only that.
pub fn catch_panic<T>(run: impl FnOnce() -> T) -> Result<T, Fault> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let next = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if GUARD.get() == Guard::Armed && is_panic_of_redb(panic) {
                GUARD.set(Guard::RedbPanicked);
                tracing::debug!("redb cannot use a page: {panic}");
            } else {
                next(panic);
            }
        }));
    });
    let outer = GUARD.replace(Guard::Armed);
    let result = panic::catch_unwind(AssertUnwindSafe(run));
    let guard = GUARD.replace(outer);
    result.map_err(|payload| {
        if guard == Guard::RedbPanicked {
            return Fault::Corrupt("its pages contradict each other".into());
        }
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
        Fault::Internal(message.unwrap_or("a panic").into())
    })
}

/// Whether a panic comes from redb's source code, in a registry's directory or a vendored one.
pub fn is_panic_of_redb(panic: &PanicHookInfo<'_>) -> bool {
    let package = panic.location().and_then(|location| {
        let (directory, _) = location.file().rsplit_once("/src/")?;
        directory.rsplit('/').next()
    });
    package.is_some_and(|name| name == "redb" || name.starts_with("redb-"))
}
