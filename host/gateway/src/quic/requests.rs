//! Serves one stream: reads requests, and writes the answers in any order.
//!
//! A single task does all of it. It reads all frames that have arrived, starts a future for each, polls those that can
//! continue, and writes all answers that are ready together. There is no task, channel or timer per request, because at
//! high rates those cost more than the requests.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::stream::{FuturesUnordered, StreamExt};
use hostd_protocol::codec::{FRAME_BYTES_MAX, decode, decode_prefix};
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};
use hostd_quic::{Close, FrameReader, FrameWriter, Next};
use quinn::{RecvStream, SendStream};
use tokio::time::Instant;

use super::finish;
use crate::admission::{
    BUFFER_BYTES, Backlog, ConnectionPermit, FREE_BYTES, MemoryPermit, RequestPermit, counted,
};
use crate::answer::no_room;
use crate::call::{Client, IfBlocking, SLICE};
use crate::context::Shared;
use crate::{Caller, Limits, Mode, Service};

type ResponseFrame = (u64, Result<Response, CallError>);

/// A stream of a client.
pub(crate) struct RequestStream<S> {
    pub(crate) shared: Arc<Shared<S>>,
    pub(crate) caller: Arc<Caller>,
    pub(crate) permit: Arc<ConnectionPermit>,
    pub(crate) if_blocking: IfBlocking,
}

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

/// A request that has arrived in full.
struct Admitted {
    id: u64,
    request: Request,
    bytes: usize,
    request_permit: RequestPermit,
}

impl Admitted {
    fn is_call(&self) -> bool {
        matches!(self.request, Request::Call(_) | Request::Read(_))
    }
}

impl<S: Service> RequestStream<S> {
    /// Answers requests until the stream ends. `prefix` are its first bytes, which have been read already.
    pub(crate) async fn run(self, send: SendStream, recv: RecvStream, prefix: &[u8]) -> Finished {
        let Self {
            shared,
            caller,
            permit,
            if_blocking,
        } = &self;
        let client = &Client {
            shared,
            caller,
            permit,
        };
        let mut stop = shared.stop.clone();
        let mut stopping = false;
        // Why the client's certificate is not accepted any more.
        let mut revoked = None;
        let mut stream = Stream::new(send, recv, &shared.limits, permit);
        stream.reader.feed(prefix);
        let mut busy = None;
        let mut answers = FuturesUnordered::new();
        // Calls that start when others of the connection are answered.
        let mut waiting = VecDeque::new();
        let answer = |admitted: Admitted| async move {
            let answer = match admitted.request {
                Request::Call(call) => client.call(call, Mode::Pipeline, *if_blocking).await,
                Request::Read(call) => client.call(call, Mode::ReadOnly, IfBlocking::RunOnce).await,
                Request::Block { .. } => Err(misplaced_block(admitted.bytes)),
                request => shared.service.handle(caller, request).await,
            };
            drop(admitted.request_permit);
            (admitted.id, answer)
        };

        let finished = loop {
            let round = poll_fn(|context| {
                let started = Instant::now();
                loop {
                    let mut moved = false;
                    stream.limit_requests();
                    while let Some(frame) = stream.poll_request(context, &mut moved)? {
                        match frame.and_then(|frame| admit(permit, frame)) {
                            Ok(admitted) if admitted.is_call() => waiting.push_back(admitted),
                            Ok(admitted) => answers.push(answer(admitted)),
                            Err(refusal) => stream.writer.push(&refusal),
                        }
                    }
                    while let Some(next) = waiting.front_mut() {
                        if !next.request_permit.add_call() {
                            if !answers.is_empty() {
                                break;
                            }
                            // Answers on the connection's other streams would not wake this one.
                            next.request_permit.force_call();
                        }
                        answers.extend(waiting.pop_front().map(answer));
                    }
                    while stream.has_room() && started.elapsed() < SLICE {
                        let Poll::Ready(Some(answer)) = answers.poll_next_unpin(context) else {
                            break;
                        };
                        if let Some(reason) = refusal(&answer) {
                            revoked = Some(reason.to_owned());
                            stream.reading = false;
                        }
                        stream.push(&answer);
                        moved = true;
                    }
                    let full = !stream.has_room();
                    stream.poll_flush(context)?;
                    stream.poll_rest(context)?;
                    // What waited for room can go on, and nothing else would wake it.
                    moved |= full && stream.has_room();
                    let is_answered = answers.is_empty() && waiting.is_empty();
                    let is_quiet = is_answered && stream.is_quiet();
                    if stream.is_done() && (is_quiet || is_answered && revoked.is_some()) {
                        return Poll::Ready(Ok(()));
                    }
                    if started.elapsed() >= SLICE {
                        context.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                    if !moved {
                        permit.keep_while(&mut busy, !is_quiet);
                        return Poll::Pending;
                    }
                }
            });
            tokio::select! {
                biased;
                finished = round => break finished,
                _ = stop.wait_for(|stop| *stop), if !stopping => stopping = true,
            }
            // The node is stopping. Requests that have arrived are still answered.
            stream.reading = false;
        };
        match finished {
            Ok(()) => {
                finish(stream.send).await;
                revoked.map_or(Finished::Answered, |reason| {
                    Finished::Broken(Close::Refused, reason)
                })
            }
            Err(finished) => {
                // Unsent answers are dropped, so that the reason for closing does not wait behind them.
                let _ = stream.send.reset(Close::Done.code());
                finished
            }
        }
    }
}

/// Why the client's certificate is not accepted, if this answer says so.
fn refusal((_, answer): &ResponseFrame) -> Option<&str> {
    match answer {
        Err(CallError::Failed(failure)) if failure.code == FailureCode::Unauthenticated => {
            Some(&failure.message)
        }
        _ => None,
    }
}

/// Admits a request if there is memory for it. Requests for status and metrics are always admitted.
fn admit(
    permit: &Arc<ConnectionPermit>,
    (id, request, bytes): (u64, Request, usize),
) -> Result<Admitted, ResponseFrame> {
    let is_vital = matches!(
        request,
        Request::Status { .. } | Request::Members | Request::Raft | Request::Metrics
    );
    let request_permit = match is_vital {
        true => Some(permit.begin_vital(bytes)),
        false if permit.is_over_limit() => None,
        false => permit.begin(bytes),
    };
    request_permit
        .map(|request_permit| Admitted {
            id,
            request,
            bytes,
            request_permit,
        })
        .ok_or_else(|| (id, Err(overloaded())))
}

/// Reads from and writes to a stream, with a buffer for each direction.
struct Stream<'a> {
    limits: &'a Limits,
    permit: &'a ConnectionPermit,
    send: SendStream,
    recv: RecvStream,
    reader: FrameReader,
    writer: FrameWriter,
    /// The client may send more requests.
    reading: bool,
    /// Memory for a large request that is arriving, and for unread answers.
    held: MemoryPermit,
    /// Answers that the client has not read.
    unread: Backlog,
    /// The rest of a large request.
    rest: Backlog,
    /// Bytes that have arrived since `rest` was updated.
    come: usize,
}

type Incoming = Result<(u64, Request, usize), ResponseFrame>;

impl<'a> Stream<'a> {
    fn new(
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

    /// Bytes of a large request that has not arrived in full.
    fn unfinished_bytes(&self) -> usize {
        counted(self.reader.buffered_bytes())
    }

    /// A request may be as large as there is memory for. A larger one is refused and skipped.
    fn limit_requests(&mut self) {
        let room = (self.permit.budget() + self.unfinished_bytes()).max(SMALL_BYTES);
        self.reader
            .set_limit(self.limits.request_bytes_max.min(room));
    }

    /// Queues an answer, or an error in its place if it is large and there is no memory for it.
    fn push(&mut self, answer: &ResponseFrame) {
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
            return;
        };
        self.writer.retract(bytes);
        self.writer
            .push(&(answer.0, Err::<Response, CallError>(refusal)));
    }

    /// Counts the memory of the stream. Returns `false` if it may not have that much.
    fn hold(&mut self) -> bool {
        let bytes = self.unfinished_bytes() + counted(self.writer.pending_bytes());
        self.held.set(bytes)
    }

    /// Fails if the rest of a large request arrives too slowly.
    fn poll_rest(&mut self, context: &mut Context<'_>) -> Result<(), Finished> {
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
    fn has_room(&self) -> bool {
        self.writer.pending_bytes() < self.limits.backlog_bytes_max
    }

    /// Whether the stream can end without losing an answer or part of a request.
    fn is_quiet(&self) -> bool {
        self.writer.pending_bytes() == 0 && self.unfinished_bytes() == 0
    }

    fn is_done(&self) -> bool {
        !self.reading && self.writer.pending_bytes() == 0
    }

    /// Returns the next request, or the error that answers it; `None` if none has arrived or none may be accepted now.
    /// Reads from the stream only while `moved` is false, and then sets it.
    fn poll_request(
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
                    let (id, request) = decode::<(u64, Request)>(payload)
                        .map_err(|error| Finished::Broken(Close::Malformed, error.to_string()))?;
                    return Ok(Some(Ok((id, request, payload.len()))));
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

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Result<(), Finished> {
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

/// A request up to this size is always read, because it may be a health check.
const SMALL_BYTES: usize = 1 << 10;

/// The error for a blocking call of so many bytes that was not served as the first request of its stream.
fn misplaced_block(bytes: usize) -> CallError {
    if bytes <= BUFFER_BYTES {
        // There was no memory to wait for the rest of the stream's first frame.
        return overloaded();
    }
    let message = format!(
        "a blocking call can have {BUFFER_BYTES} bytes, and this one has {bytes}; block on fewer or shorter keys"
    );
    Failure::new(FailureCode::TooLarge, message).into()
}

pub(super) fn overloaded() -> CallError {
    Failure::new(FailureCode::Overloaded, crate::admission::BUSY).into()
}

fn oversized(length: usize, prefix: &[u8], limits: &Limits) -> Result<ResponseFrame, Finished> {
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
    Ok((id, Err(refusal)))
}
