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

/// How long to read and drop what a client still sends, so that it can read the last answer.
const LINGER: Duration = Duration::from_secs(1);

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

/// Ends a connection so that its last answer arrives. If it were closed while bytes of the client are unread, the operating
/// system would reset it, and the client could lose the answer.
pub(crate) async fn linger(stream: &mut impl Io) {
    let drain = async {
        stream.shutdown().await?;
        let mut dropped = [0; 1 << 10];
        while stream.read(&mut dropped).await? > 0 {}
        Ok::<_, io::Error>(())
    };
    // If that fails, there is nothing more to do.
    let _ = timeout(LINGER, drain).await;
}
