//! Reads the requests of a stream and writes its answers, and counts the memory of both buffers.

use std::sync::Arc;
use std::task::{Context, Poll};

use hostd_protocol::codec::{DecodeError, FRAME_BYTES_MAX, decode_prefix, decode_within};
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};
use hostd_quic::{Close, FrameReader, FrameWriter, Next};
use quinn::{RecvStream, SendStream};

use crate::Limits;
use crate::admission::{
    BUFFER_BYTES, Backlog, ConnectionPermit, FREE_BYTES, MemoryPermit, counted,
};
use crate::answer::{no_room, overloaded};

pub(super) type ResponseFrame = (u64, Result<Response, CallError>);

/// How a stream ended.
#[derive(Debug)]
pub(crate) enum Finished {
    /// The client ended it, or the node is stopping. Every request was answered.
    Answered,
    /// The client reset it, or is gone.
    Gone,
    /// The connection must be closed for this reason.
    Broken(Close, String),
}

/// Reads from and writes to a stream, with a buffer for each direction.
pub(super) struct Stream<'a> {
    limits: &'a Limits,
    permit: &'a ConnectionPermit,
    pub(super) send: SendStream,
    recv: RecvStream,
    reader: FrameReader,
    writer: FrameWriter,
    /// The client may send more requests.
    pub(super) reading: bool,
    /// Memory for a large request that is arriving, and for unread answers.
    held: MemoryPermit,
    /// Answers that the client has not read.
    unread: Backlog,
    /// The rest of a large request.
    rest: Backlog,
    /// Bytes that have arrived since `rest` was updated.
    come: usize,
}

/// A request with its id and size, or the id and the error of one that was skipped.
pub(super) type Incoming = Result<(u64, Request, usize), (u64, CallError)>;

impl<'a> Stream<'a> {
    pub(super) fn new(
        send: SendStream,
        recv: RecvStream,
        limits: &'a Limits,
        permit: &'a Arc<ConnectionPermit>,
    ) -> Self {
        Self {
            limits,
            permit,
            send,
            recv,
            reader: FrameReader::new(limits.request_bytes_max),
            writer: FrameWriter::new(),
            reading: true,
            held: MemoryPermit::new(permit),
            unread: Backlog::new(permit),
            rest: Backlog::new(permit),
            come: 0,
        }
    }

    /// Accepts the first bytes of the stream, which have been read already.
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.reader.feed(bytes);
    }

    /// Bytes of a large request that has not arrived in full.
    fn unfinished_bytes(&self) -> usize {
        counted(self.reader.buffered_bytes())
    }

    /// A request may be as large as there is memory for. A larger one is refused and skipped.
    pub(super) fn limit_requests(&mut self) {
        let room = (self.permit.budget() + self.unfinished_bytes()).max(SMALL_BYTES);
        self.reader
            .set_limit(self.limits.request_bytes_max.min(room));
    }

    /// Queues an answer, or an error in its place if it is large and there is no memory for it.
    pub(super) fn push(&mut self, answer: &ResponseFrame) {
        if let Err(refusal) = self.try_push(answer) {
            self.writer
                .push(&(answer.0, Err::<Response, CallError>(refusal)));
        }
    }

    /// Queues an answer, unless it is large and there is no memory for it.
    pub(super) fn try_push(&mut self, answer: &ResponseFrame) -> Result<(), CallError> {
        let before = self.writer.pending_bytes();
        self.writer.push(answer);
        let pending = self.writer.pending_bytes();
        let bytes = pending - before;
        let refusal = if bytes > FRAME_BYTES_MAX {
            // The client would close the connection.
            let message = format!(
                "the reply has {bytes} bytes; the limit is {FRAME_BYTES_MAX}. Ask for less at a time"
            );
            Failure::new(FailureCode::TooLarge, message).into()
        } else if bytes > FREE_BYTES && !self.hold() {
            no_room()
        } else {
            return Ok(());
        };
        self.writer.retract(bytes);
        Err(refusal)
    }

    /// Frees the buffers that are empty. Returns the memory of the others, as far as it is not counted here.
    pub(super) fn free_buffers(&mut self) -> usize {
        let pending = self.writer.pending_bytes();
        if pending == 0 {
            self.writer = FrameWriter::new();
        }
        let unsent = pending - counted(pending);
        if !self.reader.at_boundary() {
            return unsent + BUFFER_BYTES;
        }
        self.reader = FrameReader::new(self.limits.request_bytes_max);
        unsent
    }

    /// Counts the memory of the stream. Returns `false` if it may not have that much.
    fn hold(&mut self) -> bool {
        let bytes = self.unfinished_bytes() + counted(self.writer.pending_bytes());
        self.held.set(bytes)
    }

    /// Fails if the rest of a large request arrives too slowly.
    pub(super) fn poll_rest(&mut self, context: &mut Context<'_>) -> Result<(), Finished> {
        // The client is not to blame while the node does not read.
        let unfinished = if self.reading && self.has_room() {
            self.unfinished_bytes()
        } else {
            0
        };
        self.rest.set(unfinished, std::mem::take(&mut self.come));
        if unfinished > 0 && self.rest.poll_given_up(context).is_ready() {
            let reason = "the rest of a large request arrived too slowly".to_owned();
            return Err(Finished::Broken(Close::Stalled, reason));
        }
        Ok(())
    }

    /// Whether more answers may be queued.
    pub(super) fn has_room(&self) -> bool {
        self.writer.pending_bytes() < self.limits.backlog_bytes_max
    }

    /// Whether the stream can end without losing an answer or part of a request.
    pub(super) fn is_quiet(&self) -> bool {
        self.writer.pending_bytes() == 0 && self.unfinished_bytes() == 0
    }

    pub(super) fn is_done(&self) -> bool {
        !self.reading && self.writer.pending_bytes() == 0
    }

    /// Returns the next request, or the error that answers it; `None` if none has arrived or none may be accepted now.
    /// Reads from the stream only while `moved` is false, and then sets it.
    pub(super) fn poll_request(
        &mut self,
        context: &mut Context<'_>,
        moved: &mut bool,
    ) -> Result<Option<Incoming>, Finished> {
        if !self.reading || !self.has_room() {
            return Ok(None);
        }
        loop {
            match self.reader.next() {
                Next::Frame(payload) => {
                    return decode_request(payload).map(Some);
                }
                Next::Oversized { length, prefix } => {
                    return oversized(length, prefix, self.limits).map(|answer| Some(Err(answer)));
                }
                Next::Partial if *moved => return Ok(None),
                Next::Partial => match self.reader.poll_fill(context, &mut self.recv) {
                    Poll::Pending => return Ok(None),
                    Poll::Ready(Ok(0)) if self.reader.at_boundary() => {
                        self.reading = false;
                        return Ok(None);
                    }
                    Poll::Ready(Ok(0)) => {
                        return Err(Finished::Broken(
                            Close::Malformed,
                            "the stream ends inside a frame".to_owned(),
                        ));
                    }
                    Poll::Ready(Ok(count)) => {
                        self.come += count;
                        *moved = true;
                    }
                    Poll::Ready(Err(_)) => return Err(Finished::Gone),
                },
            }
        }
    }

    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Result<(), Finished> {
        let before = self.writer.pending_bytes();
        if let Poll::Ready(Err(_)) = self.writer.poll_write(context, &mut self.send) {
            return Err(Finished::Gone);
        }
        let pending = self.writer.pending_bytes();
        self.unread.set(pending, before - pending);
        if !self.hold() {
            // The memory is in use already, and each stream's buffers are limited.
            let bytes = self.unfinished_bytes() + counted(pending);
            self.held.force(bytes);
        }
        if pending > 0 && self.unread.poll_given_up(context).is_ready() {
            let reason = "the client read its answers too slowly".to_owned();
            return Err(Finished::Broken(Close::Stalled, reason));
        }
        Ok(())
    }
}

/// Memory for the elements of a request's lists. The most arguments that a call can have take 6 MiB.
const LISTS_BYTES_MAX: usize = 16 << 20;

/// The size of a request includes that of long lists.
pub(super) fn decode_request(payload: &[u8]) -> Result<Incoming, Finished> {
    let malformed = |error: DecodeError| Finished::Broken(Close::Malformed, error.to_string());
    let (code, message) = match decode_within(payload, LISTS_BYTES_MAX) {
        Ok(Some(((id, request), lists))) => {
            return Ok(Ok((id, request, payload.len() + counted(lists))));
        }
        Ok(None) => (
            FailureCode::TooLarge,
            format!(
                "the lists of this request would take more than {LISTS_BYTES_MAX} bytes of memory; send fewer elements at a time"
            ),
        ),
        Err(_) if is_retired(payload) => (FailureCode::Unsupported, RETIRED.to_owned()),
        Err(error) => return Err(malformed(error)),
    };
    let id = decode_prefix(payload).map_err(malformed)?;
    Ok(Err((id, Failure::new(code, message).into())))
}

const RETIRED: &str = "hostd 0.8 has removed this request: use `cluster_status`, `dry_run_report` or `timers` of the client library";

fn is_retired(payload: &[u8]) -> bool {
    decode_prefix(payload).is_ok_and(|(_, start): (u64, [u8; 2])| Request::is_retired(&start))
}

/// A request up to this size is always read, because it may be a health check.
const SMALL_BYTES: usize = 1 << 10;

fn oversized(length: usize, prefix: &[u8], limits: &Limits) -> Result<(u64, CallError), Finished> {
    let limit = limits.request_bytes_max;
    let reason = format!("the request has {length} bytes; the limit is {limit}");
    if length > limits.skip_bytes_max {
        return Err(Finished::Broken(Close::TooLarge, reason));
    }
    let id = decode_prefix(prefix)
        .map_err(|error| Finished::Broken(Close::Malformed, error.to_string()))?;
    let refusal = if length > limit {
        Failure::new(FailureCode::TooLarge, reason).into()
    } else {
        overloaded()
    };
    Ok((id, refusal))
}
