//! Lets the threads that write in the background wait while the disk is full.
//!
//! A database accepts no writes after an error, so an error ends the process. But a full disk is a temporary error,
//! until an operator frees space. Meanwhile the thread that writes the log and the one that writes checkpoints wait, and
//! the node continues to answer reads. Any other thread gets the error, and so do tools that only open a node's files.

use std::{
    cell::RefCell,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Pause between two attempts to write.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

thread_local! {
    /// Set in a thread that waits for free space. Becomes true when the thread must end.
    static ENDS: RefCell<Option<Arc<AtomicBool>>> = const { RefCell::new(None) };
}

/// Makes writes of this thread wait while the disk is full, until `ends` is set.
pub(crate) fn wait_for_space_in_this_thread(ends: Arc<AtomicBool>) {
    ENDS.set(Some(ends));
}

fn may_wait() -> bool {
    let goes_on = |ends: &Option<Arc<AtomicBool>>| {
        let ends = ends.as_ref();
        ends.is_some_and(|ends| !ends.load(Ordering::Relaxed))
    };
    ENDS.with_borrow(goes_on)
}

/// Runs a write. If the disk is full, it is repeated.
pub(crate) fn write(mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let mut waits = false;
    loop {
        let result = attempt();
        let is_full = result.as_ref().is_err_and(|error| {
            use io::ErrorKind::{QuotaExceeded, StorageFull};
            matches!(error.kind(), StorageFull | QuotaExceeded)
        });
        if !is_full || !may_wait() {
            if waits && result.is_ok() {
                tracing::info!(
                    "there is room on the disk again; this node writes what had to wait"
                );
            }
            return result;
        }
        if !waits {
            waits = true;
            tracing::error!(
                "the disk is full: this node answers reads and writes nothing. Make room in the file system of its \
                 data directory; it then goes on by itself"
            );
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a write that fails so many times, because the disk is full. Returns the number of attempts.
    fn attempts(full_for: usize, ends: &Arc<AtomicBool>) -> (usize, io::Result<()>) {
        let mut made = 0;
        let result = write(|| {
            made += 1;
            if made <= full_for {
                ends.store(made > 1, Ordering::Relaxed);
                return Err(io::ErrorKind::StorageFull.into());
            }
            Ok(())
        });
        (made, result)
    }

    #[test]
    fn only_background_threads_wait_for_space_and_only_until_they_must_end() {
        let ends = Arc::new(AtomicBool::new(false));
        assert!(matches!(attempts(1, &ends), (1, Err(_))));
        let waiting = std::thread::spawn({
            let ends = Arc::clone(&ends);
            move || {
                wait_for_space_in_this_thread(Arc::clone(&ends));
                assert!(matches!(attempts(1, &ends), (2, Ok(()))));
                // The second attempt is the last, because the thread must end by then.
                assert!(matches!(attempts(5, &ends), (2, Err(_))));
                let mut made = 0;
                let other = write(|| {
                    made += 1;
                    Err(io::Error::other("broken"))
                });
                assert!(other.is_err() && made == 1);
            }
        });
        waiting.join().unwrap();
    }
}
