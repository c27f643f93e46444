//! An output for whose reader the command never waits.
//!
//! The output of a mirror can be a pipe that nobody reads, a pipe whose reader has ended, or a file on a full disk. The
//! mirror must go on in each case. So a thread writes its messages. Those that do not fit into the queue or cannot be
//! written are counted, and the user learns their number as soon as the output works again.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

/// Memory for messages that wait to be written.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// How long a command that ends waits for its last messages to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Unwaited {
    queue: Sender<Vec<u8>>,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    waiting_bytes: AtomicUsize,
    /// Messages that were not written, and that the user has not learnt of yet.
    lost: AtomicU64,
}

impl Unwaited {
    /// Starts the thread that writes to `output`. It calls `tell_lost` with the number of missing messages.
    pub(super) fn start(
        mut output: impl Write + Send + 'static,
        tell_lost: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Self> {
        let (queue, messages) = channel::<Vec<u8>>();
        let counts = Arc::<Counts>::default();
        let own = Arc::clone(&counts);
        let write = move || {
            for message in messages {
                if output.write_all(&message).is_ok() && output.flush().is_ok() {
                    let lost = own.lost.swap(0, Ordering::Relaxed);
                    if lost > 0 {
                        tell_lost(lost);
                    }
                } else {
                    own.lost.fetch_add(1, Ordering::Relaxed);
                }
                own.waiting_bytes
                    .fetch_sub(message.len(), Ordering::Release);
            }
        };
        std::thread::Builder::new()
            .name("output".into())
            .spawn(write)?;
        Ok(Self { queue, counts })
    }

    /// Queues a message, or counts it as lost if there is no room.
    pub(super) fn push(&self, message: &[u8]) {
        let waiting = &self.counts.waiting_bytes;
        if waiting.load(Ordering::Relaxed) + message.len() <= WAITING_BYTES_MAX {
            waiting.fetch_add(message.len(), Ordering::Relaxed);
            if self.queue.send(message.to_vec()).is_ok() {
                return;
            }
        }
        self.counts.lost.fetch_add(1, Ordering::Relaxed);
    }

    /// Waits until all messages are written, for a second at most.
    pub(super) fn flush(&self) {
        let end = Instant::now() + FLUSH_TIMEOUT;
        while self.counts.waiting_bytes.load(Ordering::Acquire) > 0 && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, pipe};

    use super::*;

    #[test]
    fn output_that_nobody_reads_stops_nothing_and_lost_messages_are_counted() {
        const MESSAGES: u64 = 3 << 10;
        let (mut reader, writer) = pipe().unwrap();
        let (told, lost) = channel();
        let output = Unwaited::start(writer, move |lost| told.send(lost).unwrap()).unwrap();
        let message = [b'x'; 1 << 10];
        for _ in 0..MESSAGES {
            output.push(&message);
        }
        output.flush();
        // The thread ends once everything is written.
        drop(output);
        let mut read = Vec::new();
        reader.read_to_end(&mut read).unwrap();
        let lost: u64 = lost.iter().sum();
        assert!(lost > 0);
        assert_eq!((read.len() as u64 >> 10) + lost, MESSAGES);
    }

    #[test]
    fn an_output_that_fails_is_tried_again() {
        /// Its first write fails.
        struct Full(bool);
        impl Write for Full {
            fn write(&mut self, message: &[u8]) -> io::Result<usize> {
                if std::mem::take(&mut self.0) {
                    return Err(io::ErrorKind::StorageFull.into());
                }
                Ok(message.len())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let (told, lost) = channel();
        let output = Unwaited::start(Full(true), move |lost| told.send(lost).unwrap()).unwrap();
        output.push(b"one\n");
        output.push(b"two\n");
        assert_eq!(lost.recv(), Ok(1));
    }
}
