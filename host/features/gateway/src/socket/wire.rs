//! Reads messages from a connection and writes answers to it, and counts the memory of both buffers.

use std::future::poll_fn;
use std::mem::{MaybeUninit, replace, take};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use serde::Serialize;
use tokio::io::ReadBuf;
use tokio::time::Instant;

use super::answer::Answer;
use super::frames::{Close, CloseCode, Decoder, Received, encode_ping, encode_pong, encode_text};
use super::message::Message;
use crate::Caller;
use crate::Limits;
use crate::admission::{BUSY, Backlog, ConnectionPermit, FREE_BYTES, MemoryPermit, counted};
use crate::audience::Audience;
use crate::login::permit_of;
use crate::output::{Output, linger};
use crate::refused::Refused;
use crate::tcp_client::Io;

/// Bytes that are read at a time.
const READ_BYTES: usize = 16 << 10;

/// No further answer joins a message of this size.
const BATCH_BYTES: usize = 64 << 10;

/// An idle connection has no buffer. The next one begins with this capacity, so that a usual answer does not grow it.
const SMALL_ANSWER_BYTES: usize = 128;

/// The batch's buffer keeps this capacity between messages.
const KEEP_BYTES: usize = 16 << 10;

/// Bytes of one part of a split message, without its mark.
const PART_BYTES: usize = 16 << 10;

/// Time between two heartbeats while a message is arriving. Clients leave a node after a second of silence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);

/// Why no more messages arrive.
#[derive(Debug)]
pub(super) enum Ended {
    /// The client is gone, or does not read. Nothing can be sent.
    Gone,
    /// The client has sent a close frame.
    Left,
    /// The node closes the connection.
    Closing(Close),
}

impl From<Close> for Ended {
    fn from(close: Close) -> Self {
        Self::Closing(close)
    }
}

/// A connection's stream.
pub(super) struct Wire<'a> {
    limits: &'a Limits,
    audience: Audience,
    permit: Arc<ConnectionPermit>,
    stream: Box<dyn Io>,
    decoder: Decoder,
    /// Bytes have arrived since [`Self::take_heard`].
    heard: bool,
    /// The message that is arriving: its memory, and how fast it comes.
    arriving: MemoryPermit,
    rest: Backlog,
    /// When the next heartbeat is due, while a message is arriving.
    heartbeat_at: Option<Instant>,
    /// The client has sent the request `split`.
    splits: bool,
    /// The answers of the next message, separated by commas.
    batch: Vec<u8>,
    batch_count: usize,
    output: Output,
    /// Memory of `batch` and `output`.
    unread: MemoryPermit,
}

impl<'a> Wire<'a> {
    /// `begun` are the first bytes, which have been read already.
    pub(super) fn new(
        stream: Box<dyn Io>,
        begun: &[u8],
        limits: &'a Limits,
        permit: &Arc<ConnectionPermit>,
        audience: Audience,
    ) -> Self {
        let mut decoder = Decoder::default();
        decoder.push(begun);
        Self {
            limits,
            audience,
            permit: Arc::clone(permit),
            stream,
            decoder,
            heard: false,
            arriving: MemoryPermit::new(permit),
            rest: Backlog::new(permit),
            heartbeat_at: None,
            splits: false,
            batch: Vec::new(),
            batch_count: 0,
            output: Output::new(permit),
            unread: MemoryPermit::new(permit),
        }
    }

    /// After `hello`: counts for its client from now on, and returns the client's permit.
    pub(super) fn count_for(&mut self, caller: &Caller) -> Result<Arc<ConnectionPermit>, Refused> {
        let permit = permit_of(caller, &self.permit)?;
        self.arriving = MemoryPermit::new(&permit);
        self.rest = Backlog::new(&permit);
        self.output.move_to(&permit);
        self.unread = MemoryPermit::new(&permit);
        self.permit = Arc::clone(&permit);
        Ok(permit)
    }

    /// The next message among the bytes that were read, which may have `bytes_max`. Pings are answered.
    pub(super) fn next(&mut self, bytes_max: usize) -> Result<Option<Message>, Ended> {
        let before = self.decoder.unfinished_bytes();
        let text = loop {
            match self.decoder.next(bytes_max)? {
                Some(Received::Text(text)) => break Some(text),
                Some(Received::Ping(payload)) => encode_pong(&payload, self.output.buffer()),
                Some(Received::Close) => return Err(Ended::Left),
                None => break None,
            }
        };
        let unfinished = self.decoder.unfinished_bytes();
        let bytes = text.as_ref().map_or(unfinished, String::len);
        // Only the message's own bytes are progress, so pings cannot keep its memory.
        self.rest.set(counted(unfinished), bytes - before);
        if !self.arriving.set(counted(bytes)) {
            return Err(Close::new(CloseCode::Again, BUSY).into());
        }
        if unfinished == 0 {
            self.heartbeat_at = None;
        } else if unfinished > before {
            self.heartbeat();
        }
        Ok(text.map(|text| {
            let memory = replace(&mut self.arriving, MemoryPermit::new(&self.permit));
            Message::new(text, memory)
        }))
    }

    /// Shows the client that its message is arriving. On a slow link, its probes wait behind that message.
    fn heartbeat(&mut self) {
        let now = Instant::now();
        if self.heartbeat_at.take_if(|due| *due <= now).is_some() && self.is_flushed() {
            if self.splits {
                encode_text(&[b"+"], self.output.buffer());
            } else {
                // RFC 6455, section 5.5.3. A client could not answer a ping in the middle of its frame.
                encode_pong(&[], self.output.buffer());
            }
        }
        self.heartbeat_at.get_or_insert(now + HEARTBEAT_INTERVAL);
    }

    /// Sends large messages in parts from now on. A browser shows a page neither pongs nor the bytes of an unfinished message.
    pub(super) fn split_messages(&mut self) {
        self.splits = true;
    }

    /// Reads more bytes.
    pub(super) fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        if self.rest.bytes() > 0 && self.rest.poll_given_up(context).is_ready() {
            let reason = "the rest of a large message arrived too slowly";
            return Poll::Ready(Err(Close::new(CloseCode::Policy, reason).into()));
        }
        // On the stack, so that an idle connection needs no buffer.
        let mut room = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut read = ReadBuf::uninit(&mut room);
        let filled = ready!(Pin::new(&mut *self.stream).poll_read(context, &mut read));
        if filled.is_err() || read.filled().is_empty() {
            return Poll::Ready(Err(Ended::Gone));
        }
        self.heard = true;
        self.decoder.push(read.filled());
        Poll::Ready(Ok(()))
    }

    /// Frees what has arrived, because nothing more will be read.
    pub(super) fn discard_input(&mut self) {
        self.decoder = Decoder::default();
        self.arriving.force(0);
        self.rest.set(0, 0);
    }

    /// Frees the buffers that are empty.
    pub(super) fn free_buffers(&mut self) {
        self.batch.shrink_to_fit();
        self.output.free_buffer();
        self.decoder.free_buffer();
    }

    /// Whether bytes have arrived since the last call.
    pub(super) fn take_heard(&mut self) -> bool {
        take(&mut self.heard)
    }

    pub(super) fn ping(&mut self) {
        encode_ping(self.output.buffer());
    }

    /// Queues an answer.
    pub(super) fn push(&mut self, answer: &Answer) {
        let adapted = answer.adapted(self.audience);
        self.push_together([adapted.as_ref().unwrap_or(answer)]);
    }

    /// Queues answers in one message.
    pub(super) fn push_together(&mut self, answers: impl IntoIterator<Item = impl Serialize>) {
        if self.batch.len() >= BATCH_BYTES {
            self.end_message();
        }
        self.batch.reserve(SMALL_ANSWER_BYTES);
        for answer in answers {
            if self.batch_count > 0 {
                self.batch.push(b',');
            }
            // This cannot fail, because only maps whose keys are not text would.
            let _ = serde_json::to_writer(&mut self.batch, &answer);
            self.batch_count += 1;
        }
    }

    /// Takes the memory for answers of this size. Returns `false` if they are large and there is none.
    pub(super) fn reserve(&mut self, bytes: usize) -> bool {
        bytes <= FREE_BYTES || self.unread.set(counted(self.pending_bytes() + bytes))
    }

    /// Queues an answer, unless it is large and there is no memory for it.
    pub(super) fn try_push(&mut self, answer: &Answer) -> bool {
        if self.batch.len() >= BATCH_BYTES {
            self.end_message();
        }
        let before = self.batch.len();
        self.push(answer);
        let is_small = self.batch.len() - before <= FREE_BYTES;
        let fits = is_small || self.unread.set(counted(self.pending_bytes()));
        if !fits {
            self.batch.truncate(before);
            self.batch_count -= 1;
        }
        fits
    }

    fn end_message(&mut self) {
        match take(&mut self.batch_count) {
            0 => {}
            _ if self.splits && self.batch.len() > PART_BYTES => {
                encode_parts(&self.batch, self.output.buffer());
            }
            1 => encode_text(&[&self.batch], self.output.buffer()),
            _ => encode_text(&[b"[", &self.batch, b"]"], self.output.buffer()),
        }
        self.batch.clear();
        self.batch.shrink_to(KEEP_BYTES);
    }

    /// Bytes of the answers that are not sent yet.
    pub(super) fn pending_bytes(&self) -> usize {
        self.batch.len() + self.output.pending()
    }

    /// Whether more answers may be queued.
    pub(super) fn has_room(&self) -> bool {
        self.pending_bytes() < self.limits.backlog_bytes_max
    }

    /// Whether all answers are sent.
    pub(super) fn is_flushed(&self) -> bool {
        self.batch.is_empty() && self.output.is_flushed()
    }

    /// Whether a large message is arriving.
    pub(super) fn is_receiving(&self) -> bool {
        self.rest.bytes() > 0
    }

    /// Writes the queued answers until the stream accepts no more.
    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Result<(), Ended> {
        self.end_message();
        let flushed = self.output.poll_flush(&mut self.stream, context);
        // The memory is in use already, and `has_room` limits it.
        self.unread.force(counted(self.output.pending()));
        flushed.map_err(|_| Ended::Gone)
    }

    /// Sends the last answers and the close frame, and ends the connection.
    pub(super) async fn close(mut self, close: &Close) {
        self.discard_input();
        self.end_message();
        close.encode(self.output.buffer());
        let flushed = poll_fn(|context| match self.poll_flush(context) {
            Ok(()) if !self.is_flushed() => Poll::Pending,
            flushed => Poll::Ready(flushed),
        });
        if flushed.await.is_ok() {
            linger(&mut self.stream).await;
        }
    }
}

/// Appends the array of the answers in `batch` as several messages. The last begins with `.`, and the others with `+`.
fn encode_parts(batch: &[u8], output: &mut Vec<u8>) {
    encode_text(&[b"+["], output);
    // JSON is UTF-8, so nothing is replaced or copied.
    let mut rest = &*String::from_utf8_lossy(batch);
    while !rest.is_empty() {
        let (part, after) = rest.split_at(rest.floor_char_boundary(PART_BYTES));
        encode_text(&[b"+", part.as_bytes()], output);
        rest = after;
    }
    encode_text(&[b".]"], output);
}
