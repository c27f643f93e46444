//! Writes to a TCP connection, and notices a client that does not read. It must not know the protocols.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::admission::{Backlog, ConnectionPermit};
use crate::tcp_client::Io;

/// A buffer that has grown beyond this is freed when it is empty.
const KEEP_BYTES: usize = 16 << 10;

/// Written bytes are removed from the buffer once there are this many, even if the buffer is never empty.
const RECLAIM_BYTES: usize = 64 << 10;

/// Limits of [`linger`]: how long the client may be silent, and how long and how much it may send in all.
const LINGER_SILENCE: Duration = Duration::from_secs(2);
const LINGER_MAX: Duration = Duration::from_secs(30);
const LINGER_BYTES_MAX: usize = 256 << 20;

/// Why no more can be read or written.
#[derive(Debug)]
pub(crate) enum Broken {
    /// The client is gone.
    Gone,
    /// The client reads its answers too slowly.
    Stalled,
}

/// The answers that a connection has yet to send.
pub(crate) struct Output {
    buffer: Vec<u8>,
    /// Bytes of `buffer` that are written.
    written: usize,
    /// The stream has not sent all that it has buffered.
    flushing: bool,
    unread: Backlog,
}

impl Output {
    pub(crate) fn new(permit: &Arc<ConnectionPermit>) -> Self {
        Self {
            buffer: Vec::new(),
            written: 0,
            flushing: false,
            unread: Backlog::new(permit),
        }
    }

    /// Counts under another permit from now on.
    pub(crate) fn move_to(&mut self, permit: &Arc<ConnectionPermit>) {
        self.unread = Backlog::new(permit);
    }

    /// The buffer that answers are appended to.
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Frees the buffer if it is empty.
    pub(crate) fn free_buffer(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = Vec::new();
        }
    }

    /// Bytes that are not written yet.
    pub(crate) fn pending(&self) -> usize {
        self.buffer.len() - self.written
    }

    /// Whether the stream has sent everything.
    pub(crate) fn is_flushed(&self) -> bool {
        self.pending() == 0 && !self.flushing
    }

    /// Writes answers until the stream accepts no more.
    pub(crate) fn poll_flush(
        &mut self,
        stream: &mut impl Io,
        context: &mut Context<'_>,
    ) -> Result<(), Broken> {
        let before = self.pending();
        if before == 0 && !self.flushing {
            return Ok(());
        }
        if self.written >= RECLAIM_BYTES.max(before) {
            // With a client that reads slowly the buffer may never be empty.
            self.buffer.drain(..self.written);
            self.written = 0;
            // Only unread answers are counted as memory of the client.
            self.buffer.shrink_to(2 * before.max(KEEP_BYTES));
        }
        let written = self.poll_write(stream, context);
        // TLS may hold bytes that the socket has not accepted.
        self.flushing = written.is_pending();
        let waits = self.pending().max(usize::from(self.flushing));
        self.unread.set(waits, before - self.pending());
        match written {
            Poll::Ready(Err(_)) => Err(Broken::Gone),
            Poll::Pending if self.unread.poll_given_up(context).is_ready() => Err(Broken::Stalled),
            _ => Ok(()),
        }
    }

    fn poll_write(
        &mut self,
        stream: &mut impl Io,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.written < self.buffer.len() {
            let rest = &self.buffer[self.written..];
            let count = ready!(Pin::new(&mut *stream).poll_write(context, rest))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written += count;
        }
        self.written = 0;
        self.buffer.clear();
        self.buffer.shrink_to(KEEP_BYTES);
        Pin::new(&mut *stream).poll_flush(context)
    }
}

/// Closes a connection in stages, so that its last answer arrives (RFC 9112, section 9.6). If it were closed while the client
/// still sends, the operating system would reset it, and the client could lose the answer.
pub(crate) async fn linger(stream: &mut impl Io) {
    let drain = async {
        timeout(LINGER_SILENCE, stream.shutdown()).await??;
        let (mut dropped, mut left) = (vec![0; KEEP_BYTES], LINGER_BYTES_MAX);
        while left > 0 {
            match timeout(LINGER_SILENCE, stream.read(&mut dropped)).await?? {
                0 => break,
                bytes => left = left.saturating_sub(bytes),
            }
        }
        Ok::<_, io::Error>(())
    };
    // If that fails, there is nothing more to do.
    let _ = timeout(LINGER_MAX, drain).await;
}

#[cfg(test)]
mod tests {
    use tokio::io::{duplex, join, repeat, sink};
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_cannot_keep_a_closing_connection_open() {
        for (pause, expected) in [
            (LINGER_MAX, LINGER_SILENCE),
            (LINGER_SILENCE / 3, LINGER_MAX),
        ] {
            let (mut client, mut server) = duplex(8);
            tokio::spawn(async move {
                while client.write_all(b"x").await.is_ok() {
                    sleep(pause).await;
                }
            });
            let begun = Instant::now();
            linger(&mut server).await;
            assert_eq!(begun.elapsed().as_secs(), expected.as_secs());
        }
        let mut flood = join(repeat(0).take(2 * LINGER_BYTES_MAX as u64), sink());
        linger(&mut flood).await;
        assert_eq!(flood.reader().limit(), LINGER_BYTES_MAX as u64);
    }
}
