//! Planted bugs: the simulator switches one on, to show that its checks find it.
//!
//! The bugs are patches in `bugs.txt`, which describes its format. A function that is patched has the attribute
//! [`site`]. Without the feature `planted`, which only builds for tests have, the attribute does nothing.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

use std::cell::Cell;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

pub use hostd_planted_macros::{bugs, site};

/// Whether this build contains the bugs.
pub const IS_BUILT_IN: bool = cfg!(feature = "planted");

/// A bug, and how the simulator finds it. [`bugs!`] lists all.
#[derive(Debug)]
pub struct Bug {
    /// Its position in `bugs.txt`.
    pub number: usize,
    /// Its name on the command line.
    pub name: &'static str,
    /// The promise that it breaks.
    pub description: &'static str,
    /// The kinds of faults that find it; empty for all kinds.
    pub only: &'static [&'static str],
    /// The workloads that find it; empty for the usual ones.
    pub load: &'static [&'static str],
    /// The longest time with faults, in simulated seconds.
    pub seconds: Option<u32>,
    /// The script that finds it, instead of faults and workloads.
    pub script: Option<&'static str>,
    /// The first seed to try.
    pub seed: u64,
    /// The check that must find it.
    pub check: &'static str,
    /// A part of that check's message; empty for any message.
    pub finding: &'static str,
}

static ACTIVE: AtomicUsize = AtomicUsize::new(usize::MAX);

impl Bug {
    /// Switches this bug on, for the whole process.
    pub fn plant(&self) {
        ACTIVE.store(self.number, Ordering::Relaxed);
    }
}

/// Whether the bug with this number is on. [`site`] generates the calls.
#[inline]
pub fn is_active(number: usize) -> bool {
    ACTIVE.load(Ordering::Relaxed) == number
}

thread_local! {
    static FAULT: Cell<Option<u64>> = const { Cell::new(None) };
    static HAS_WRONG_ROWS: Cell<bool> = const { Cell::new(false) };
    static PANIC_WORD: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Makes the next checkpoint that this thread writes wrong in one row; `choice` decides in which. `None` turns this
/// off. Returns the value from before.
pub fn arm(choice: Option<u64>) -> Option<u64> {
    FAULT.replace(choice)
}

/// The row, out of so many, that the fault `wrong-row` changes. Once for each call of [`arm`].
pub fn wrong_row(rows: impl FnOnce() -> usize) -> Option<usize> {
    let choice = FAULT.get()?;
    let row = choice.checked_rem(rows() as u64)?;
    FAULT.set(None);
    HAS_WRONG_ROWS.set(true);
    Some(row as usize)
}

/// Whether this thread has ever written a [wrong row](wrong_row).
pub fn has_wrong_rows() -> bool {
    HAS_WRONG_ROWS.get()
}

/// Makes [`trip`] panic at this word, in this thread.
pub fn arm_panic(word: &'static str) {
    PANIC_WORD.set(Some(word));
}

/// Panics if `bytes` contain the word of [`arm_panic`] or of the variable `PLANTED_PANIC`. Aborts at that of `PLANTED_ABORT`.
/// Only the fault `panic` calls it, so releases read neither variable.
pub fn trip(bytes: &[u8]) {
    static WORDS: LazyLock<[Option<String>; 2]> =
        LazyLock::new(|| ["PLANTED_PANIC", "PLANTED_ABORT"].map(|name| std::env::var(name).ok()));
    let has = |word: &str| String::from_utf8_lossy(bytes).contains(word);
    let [panic, abort] = &*WORDS;
    if abort.as_deref().is_some_and(has) {
        std::process::abort();
    }
    let word = PANIC_WORD.get().or(panic.as_deref());
    assert!(!word.is_some_and(has), "a planted panic");
}
