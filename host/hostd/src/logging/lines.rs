//! A queue of log lines and the thread that writes them.
//!
//! Standard error can be a pipe that nobody reads, a pipe whose reader has ended, or a file on a full disk. A node must
//! go on serving in each case, so a thread that logs puts its line into the queue and never waits. Lines that do not
//! fit or cannot be written are counted, and the log says how many are missing as soon as it can.
//!
//! (`tracing-appender` has such a thread too. When it cannot write at the end of the process, it says so on standard
//! error, which blocks for ever.)

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Memory for lines that wait to be written.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// Lines on their way to an output. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Lines(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<Vec<u8>>,
    waiting_bytes: usize,
    /// The thread has taken lines and has not written all of them yet.
    is_writing: bool,
    /// Lines that were not written, and that the log has not mentioned yet.
    lost: u64,
}

impl Lines {
    /// Starts the thread that writes to `output`. `tell_lost` is called on it with the number of missing lines, and logs
    /// that number.
    ///
    /// # Errors
    /// The operating system starts no thread.
    pub(super) fn start(
        output: impl Write + Send + 'static,
        tell_lost: fn(u64),
    ) -> io::Result<Self> {
        let lines = Self::default();
        let own = lines.clone();
        std::thread::Builder::new()
            .name("log".into())
            .spawn(move || own.write_all_to(output, tell_lost))?;
        Ok(lines)
    }

    /// Queues one line, or counts it as lost where there is no room.
    pub(super) fn push(&self, line: &[u8]) {
        let mut queue = self.0.queue.lock();
        if queue.waiting_bytes + line.len() > WAITING_BYTES_MAX {
            queue.lost += 1;
            return;
        }
        queue.waiting_bytes += line.len();
        queue.waiting.push_back(line.to_vec());
        self.0.changed.notify_all();
    }

    /// Waits until all lines are written, but no longer than `within`.
    pub(super) fn flush(&self, within: Duration) {
        let is_busy = |queue: &mut Queue| queue.is_writing || !queue.waiting.is_empty();
        let mut queue = self.0.queue.lock();
        self.0.changed.wait_while_for(&mut queue, is_busy, within);
    }

    fn write_all_to(&self, mut output: impl Write, tell_lost: fn(u64)) {
        loop {
            let taken = self.take();
            let failed = taken
                .iter()
                .filter(|line| output.write_all(line).is_err())
                .count() as u64;
            let works = failed == 0 && output.flush().is_ok();
            let mut queue = self.0.queue.lock();
            queue.is_writing = false;
            queue.lost += failed;
            let lost = if works {
                std::mem::take(&mut queue.lost)
            } else {
                0
            };
            drop(queue);
            self.0.changed.notify_all();
            if lost > 0 {
                tell_lost(lost);
            }
        }
    }

    /// Waits for lines and takes all of them.
    fn take(&self) -> VecDeque<Vec<u8>> {
        let is_idle = |queue: &mut Queue| queue.waiting.is_empty();
        let mut queue = self.0.queue.lock();
        self.0.changed.wait_while(&mut queue, is_idle);
        queue.is_writing = true;
        queue.waiting_bytes = 0;
        std::mem::take(&mut queue.waiting)
    }
}

/// Each call of `write` is one line, as `tracing-subscriber` makes them.
impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, pipe};
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const SOON: Duration = Duration::from_secs(10);

    #[test]
    fn logging_never_waits_and_lost_lines_are_counted() {
        static LOST: AtomicU64 = AtomicU64::new(0);
        let (mut reader, writer) = pipe().unwrap();
        let lines = Lines::start(writer, |lost| {
            LOST.fetch_add(lost, Ordering::Relaxed);
        })
        .unwrap();
        let line = [b'x'; 1 << 10];
        for _ in 0..3 << 10 {
            lines.push(&line);
        }
        lines.flush(Duration::from_millis(10));

        let reading = std::thread::spawn(move || {
            let mut read = 0;
            let mut buffer = vec![0; 1 << 16];
            while let Ok(more @ 1..) = reader.read(&mut buffer) {
                read += more;
                if buffer[..more].contains(&b'e') {
                    break;
                }
            }
            read as u64 >> 10
        });
        lines.flush(SOON);
        lines.push(b"end");
        let read = reading.join().unwrap();
        let lost = LOST.load(Ordering::Relaxed);
        assert!(lost > 0);
        assert_eq!(read + lost, 3 << 10);
    }

    #[test]
    fn a_log_goes_on_once_its_output_works_again() {
        /// Its first `.0` writes fail.
        struct Full(u64, std::sync::mpsc::Sender<Vec<u8>>);
        impl Write for Full {
            fn write(&mut self, line: &[u8]) -> io::Result<usize> {
                if self.0 > 0 {
                    self.0 -= 1;
                    return Err(io::ErrorKind::StorageFull.into());
                }
                self.1.send(line.to_vec()).unwrap();
                Ok(line.len())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        static LOST: AtomicU64 = AtomicU64::new(0);
        let (sender, written) = std::sync::mpsc::channel();
        let lines = Lines::start(Full(2, sender), |lost| LOST.store(lost, Ordering::Release));
        let lines = lines.unwrap();
        for line in ["one", "two", "three"] {
            lines.push(line.as_bytes());
            lines.flush(SOON);
        }
        assert_eq!(written.recv_timeout(SOON).unwrap(), b"three");
        while LOST.load(Ordering::Acquire) != 2 {
            std::thread::yield_now();
        }
    }
}
