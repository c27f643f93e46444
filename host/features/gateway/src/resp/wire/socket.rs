//! Reads from and writes to a connection, with a buffer for each direction.

use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::ReadBuf;
use tokio::time::{Instant, Sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::decode::{Bounds, Decoder, Malformed, Next};
use super::encode::{Value, Version, encode};
use crate::Limits;
use crate::admission::{Backlog, ConnectionPermit};
use crate::output::{Broken, Output, linger};
use crate::seldom::Seldom;
use crate::tcp_client::{Io, plain_end};

/// Bytes that are read at a time.
const READ_BYTES: usize = 16 << 10;

/// A connection's stream.
pub(crate) struct Socket<'a, T> {
    limits: &'a Limits,
    permit: Arc<ConnectionPermit>,
    stream: T,
    decoder: Decoder,
    output: Output,
    /// The client may send more.
    pub(crate) reading: bool,
    /// Cancelled when the client has closed the connection, or its side of it.
    pub(crate) closed: CancellationToken,
    /// The rest of a large command, or of a transaction.
    rest: Backlog,
    /// Bytes that have arrived since `rest` was updated.
    come: usize,
    /// When the last bytes arrived.
    active: Instant,
    idle: Seldom<Sleep>,
}

impl<'a, T: Io> Socket<'a, T> {
    /// `begun` are the first bytes, which have been read already.
    pub(crate) fn new(
        stream: T,
        begun: &[u8],
        limits: &'a Limits,
        permit: &Arc<ConnectionPermit>,
    ) -> Self {
        let mut decoder = Decoder::default();
        decoder.push(begun);
        let active = Instant::now();
        Self {
            limits,
            permit: Arc::clone(permit),
            stream,
            decoder,
            output: Output::new(permit),
            reading: true,
            closed: CancellationToken::new(),
            rest: Backlog::new(permit),
            come: 0,
            active,
            idle: Seldom::new(sleep_until(active + limits.idle_timeout)),
        }
    }

    /// Whether more answers may be queued. Many libraries send a whole pipeline before they read its first answer, so
    /// answers may take as much memory as the client gets.
    pub(crate) fn has_room(&self) -> bool {
        self.has_room_for_messages() || self.pending() < self.permit.budget()
    }

    /// Whether more push messages may be queued. They wait in the node's history, which all clients share.
    pub(crate) fn has_room_for_messages(&self) -> bool {
        self.pending() < self.limits.backlog_bytes_max
    }

    /// Whether there is room for answers, and for messages too. More room is greater.
    pub(crate) fn room(&self) -> (bool, bool) {
        (self.has_room(), self.has_room_for_messages())
    }

    /// Bytes that are not written yet.
    pub(crate) fn pending(&self) -> usize {
        self.output.pending()
    }

    /// Bytes of commands that have not arrived in full.
    pub(crate) fn held(&self) -> usize {
        self.decoder.held()
    }

    pub(crate) fn push(&mut self, value: &Value, version: Version) {
        encode(value, version, self.output.buffer());
    }

    /// The buffer that answers are encoded into.
    pub(crate) fn output(&mut self) -> &mut Vec<u8> {
        self.output.buffer()
    }

    /// Drops the command that is arriving, because there is no memory for it.
    pub(crate) fn give_up_command(&mut self) {
        self.decoder.give_up();
    }

    /// The name of the last command that was too large.
    pub(crate) fn dropped(&self) -> &[u8] {
        self.decoder.dropped()
    }

    /// The next command that has arrived.
    pub(crate) fn next(&mut self, bounds: &Bounds) -> Result<Next, Malformed> {
        self.decoder.next(bounds)
    }

    /// Reads more. Returns 0 when the client will send nothing more.
    pub(crate) fn poll_fill(
        &mut self,
        context: &mut Context<'_>,
        now: Instant,
    ) -> Poll<Result<usize, Broken>> {
        // On the stack, so that an idle connection needs no buffer.
        let mut room = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut read = ReadBuf::uninit(&mut room);
        let filled = ready!(Pin::new(&mut self.stream).poll_read(context, &mut read));
        plain_end(filled).map_err(|_| Broken::Gone)?;
        self.active = now;
        if read.filled().is_empty() {
            self.closed.cancel();
        }
        self.decoder.push(read.filled());
        self.come += read.filled().len();
        Poll::Ready(Ok(read.filled().len()))
    }

    /// Whether the rest of a large command or transaction arrives too slowly. `unfinished` bytes of it are here.
    pub(crate) fn poll_rest(&mut self, context: &mut Context<'_>, unfinished: usize) -> bool {
        self.rest.set(unfinished, std::mem::take(&mut self.come));
        unfinished > 0 && self.rest.poll_given_up(context).is_ready()
    }

    /// Whether the client has sent nothing for too long.
    pub(crate) fn poll_idle(&mut self, context: &mut Context<'_>) -> bool {
        while Pin::new(&mut self.idle).poll(context).is_ready() {
            let until = self.active + self.limits.idle_timeout;
            self.idle = Seldom::new(sleep_until(until));
            if until <= Instant::now() {
                return true;
            }
        }
        false
    }

    /// Notes that the connection is in use although no bytes arrive.
    pub(crate) fn reset_idle_timer(&mut self) {
        self.active = Instant::now();
    }

    /// Writes answers until the stream accepts no more.
    pub(crate) fn poll_flush(&mut self, context: &mut Context<'_>) -> Result<(), Broken> {
        self.output.poll_flush(&mut self.stream, context)
    }

    /// Ends the connection so that its last answer arrives.
    pub(crate) async fn finish(mut self) {
        linger(&mut self.stream).await;
    }
}
