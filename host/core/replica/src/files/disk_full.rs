//! Lets the threads that write in the background wait while the disk is full.
//!
//! A database accepts no writes after an error, so an error ends the process. But a full disk is a temporary error,
//! until an operator frees space. Meanwhile the thread that writes the log and the one that writes checkpoints wait, and
//! the node continues to answer reads. Any other thread gets the error, and so do tools that only open a node's files.
//!
//! redb writes a page under a lock that its readers need too. So the writes of a database are [`Deferred`], and its sync waits.

use std::{
    cell::RefCell,
    collections::VecDeque,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;

/// Bytes of one file that wait in memory. Only a larger commit waits in the middle of a write.
const DEFERRED_BYTES_MAX: usize = 64 << 20;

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

fn is_full(result: &io::Result<()>) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    result
        .as_ref()
        .is_err_and(|error| matches!(error.kind(), StorageFull | QuotaExceeded))
}

/// Runs a write. If the disk is full, it is repeated.
pub(crate) fn write(mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let mut waits = false;
    loop {
        let result = attempt();
        if !is_full(&result) || !may_wait() {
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

/// Writes that a full disk has not taken yet. `to_file` writes bytes at an offset.
#[derive(Debug, Default)]
pub(super) struct Deferred(RwLock<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// Offsets and bytes, oldest first.
    writes: VecDeque<(u64, Vec<u8>)>,
    bytes: usize,
}

impl Deferred {
    /// Writes at once if it can. Otherwise a thread that may wait does so in [`Self::finish`].
    pub(super) fn write(
        &self,
        offset: u64,
        data: &[u8],
        to_file: impl Fn(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        if self.0.read().bytes > DEFERRED_BYTES_MAX {
            self.finish(&to_file)?;
        }
        if self.0.read().writes.is_empty() {
            let result = to_file(offset, data);
            if !is_full(&result) || !may_wait() {
                return result;
            }
        }
        let mut queue = self.0.write();
        queue.bytes += data.len();
        queue.writes.push_back((offset, data.to_vec()));
        Ok(())
    }

    /// Returns once the file has all writes. No lock is held between two attempts.
    pub(super) fn finish(&self, to_file: impl Fn(u64, &[u8]) -> io::Result<()>) -> io::Result<()> {
        if self.0.read().writes.is_empty() {
            return Ok(());
        }
        write(|| {
            let queue = &mut *self.0.write();
            while let Some((offset, data)) = queue.writes.front() {
                to_file(*offset, data)?;
                queue.bytes -= data.len();
                queue.writes.pop_front();
            }
            Ok(())
        })
    }

    /// Reads as if the file had all writes.
    pub(super) fn read(
        &self,
        offset: u64,
        out: &mut [u8],
        from_file: impl FnOnce(&mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let queue = self.0.read();
        from_file(out)?;
        for (start, data) in &queue.writes {
            let from = data.get(offset.saturating_sub(*start) as usize..);
            if let Some((from, to)) = from.zip(out.get_mut(start.saturating_sub(offset) as usize..))
            {
                let length = from.len().min(to.len());
                to[..length].copy_from_slice(&from[..length]);
            }
        }
        Ok(())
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
