//! Sends log entries to a follower: pipelined requests on a stream of their own, which are answered in order.
//!
//! The replication task writes and reads the stream itself; there is no other task in between.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::Stream;
use hostd_quic::{Ended, transfer_time};
use openraft::{
    errors::RPCError,
    network::RPCOption,
    raft::{AppendEntriesRequest, AppendResult},
};
use tokio::time::{Instant, Sleep, sleep_until};

use super::{
    error::{PeerError, network, rpc_error},
    link::{BulkStream, Link, priority},
};
use crate::{
    messages::{Opening, RequestFrame, ResponseFrame},
    term_history::TermHistory,
    types::{
        GROUP, LogId, TypeConfig, Vote,
        wire::{AppendRequest, AppendResponse},
    },
};

/// Requests that may be unanswered at the same time.
const IN_FLIGHT_MAX: usize = 256;
/// Their size together. A follower that catches up has them in memory until its disk has taken them.
const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;
/// Bytes that may wait for a peer that does not read them.
const OUTBOX_BYTES_MAX: usize = 4 << 20;

/// An answer needs the peer's disk, which may take longer than a heartbeat may. Other messages show whether the peer is
/// alive.
const IDLE_MIN: Duration = Duration::from_secs(1);
const IDLE_HEARTBEATS: u32 = 10;
/// Followers that may share the slowest link.
const FOLLOWERS_MAX: u32 = 4;

/// How long the oldest request may wait while no answer arrives, besides the time that its bytes take.
pub(super) fn idle_timeout(option: &RPCOption) -> Duration {
    (option.soft_ttl() * IDLE_HEARTBEATS).max(IDLE_MIN)
}

/// An open stream.
pub(super) struct AppendStream {
    link: Arc<Link>,
    frames: BulkStream,
    next: u64,
}

impl AppendStream {
    pub(super) async fn open(
        link: Arc<Link>,
        vote: Vote,
        history: TermHistory,
    ) -> Result<Self, PeerError> {
        let frames = link
            .open_bulk(priority::APPEND, &Opening::Append, vote.into(), history)
            .await?;
        Ok(Self {
            link,
            frames,
            next: 0,
        })
    }

    pub(super) fn is_open(&self) -> bool {
        self.link.is_alive()
    }
}

struct InFlight {
    id: u64,
    /// Its size on the wire.
    bytes: usize,
    /// The entries before the first and at the end of the request.
    prev: Option<LogId>,
    last: Option<LogId>,
}

/// One stream of Raft's requests, over an open stream that outlives it. Answers to requests of
/// an earlier session are skipped.
pub(super) struct Session<'s, S> {
    stream: &'s mut Option<AppendStream>,
    input: Option<S>,
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    idle: Duration,
    /// Since when the oldest request is the oldest.
    waits_since: Instant,
    timer: Pin<Box<Sleep>>,
    ended: bool,
}

type Item = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

impl<'s, S> Session<'s, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    pub(super) fn new(
        stream: &'s mut Option<AppendStream>,
        first: AppendEntriesRequest<TypeConfig>,
        input: S,
        idle: Duration,
    ) -> Self {
        let mut session = Self {
            stream,
            input: Some(input),
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            idle,
            waits_since: Instant::now(),
            timer: Box::pin(sleep_until(Instant::now() + idle)),
            ended: false,
        };
        session.ask(first);
        session
    }

    fn ask(&mut self, request: AppendEntriesRequest<TypeConfig>) {
        let Some(stream) = self.stream.as_mut() else {
            return;
        };
        let (prev, last) = (request.prev_log_id, request.last_log_id());
        let id = stream.next;
        stream.next += 1;
        let before = stream.frames.0.writer.pending_bytes();
        stream.frames.0.writer.push(&RequestFrame {
            group: GROUP,
            id,
            body: AppendRequest::from(request),
        });
        let bytes = stream.frames.0.writer.pending_bytes() - before;
        self.in_flight_bytes += bytes;
        let is_oldest = self.in_flight.is_empty();
        self.in_flight.push_back(InFlight {
            id,
            bytes,
            prev,
            last,
        });
        if is_oldest {
            self.wait_for_oldest();
        }
    }

    /// How long the oldest request may wait for its answer. Those before it have arrived.
    fn timeout(&self) -> Duration {
        let bytes = self.in_flight.front().map_or(0, |oldest| oldest.bytes);
        let delay = self.stream.as_ref().map(|stream| stream.link.delay_max());
        self.idle + delay.unwrap_or_default() + transfer_time(bytes) * FOLLOWERS_MAX
    }

    fn wait_for_oldest(&mut self) {
        self.waits_since = Instant::now();
        self.timer.as_mut().reset(self.waits_since + self.idle);
    }

    /// Takes requests from Raft as long as they can be sent.
    fn poll_input(&mut self, context: &mut Context<'_>) {
        while let (Some(stream), Some(input)) = (self.stream.as_mut(), self.input.as_mut()) {
            if self.in_flight.len() >= IN_FLIGHT_MAX
                || self.in_flight_bytes >= IN_FLIGHT_BYTES_MAX
                || stream.frames.0.writer.pending_bytes() >= OUTBOX_BYTES_MAX
            {
                return;
            }
            let request = match Pin::new(input).poll_next(context) {
                Poll::Ready(Some(request)) => request,
                Poll::Ready(None) => {
                    self.input = None;
                    return;
                }
                Poll::Pending => return,
            };
            self.ask(request);
        }
    }

    /// Sends waiting requests, as far as the peer takes them.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Result<(), Ended> {
        let Some(stream) = self.stream.as_mut() else {
            return Ok(());
        };
        if stream.frames.0.writer.pending_bytes() == 0 {
            return Ok(());
        }
        match stream.frames.0.poll_write(context) {
            Poll::Ready(written) => written,
            Poll::Pending => Ok(()),
        }
    }

    /// The next answer that belongs to this session.
    fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<Result<Item, String>> {
        loop {
            let Some(stream) = self.stream.as_mut() else {
                return Poll::Ready(Err("the stream is closed".into()));
            };
            let answer = ready!(stream.frames.0.poll_read(context));
            let answer: ResponseFrame<AppendResponse> = answer?;
            let Some(oldest) = self.in_flight.front() else {
                continue;
            };
            if answer.id < oldest.id {
                continue;
            }
            if answer.id > oldest.id {
                return Poll::Ready(Err("answers are out of order".into()));
            }
            let Some(asked) = self.in_flight.pop_front() else {
                continue;
            };
            self.in_flight_bytes -= asked.bytes;
            self.wait_for_oldest();
            let result = answer.body?.into_result(asked.prev, asked.last)?;
            return Poll::Ready(Ok(Ok(result)));
        }
    }

    /// Closes the stream. The next session opens another one.
    fn fail(&mut self, error: RPCError<TypeConfig>) -> Poll<Option<Item>> {
        *self.stream = None;
        self.ended = true;
        Poll::Ready(Some(Err(error)))
    }
}

impl<S> Stream for Session<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    type Item = Item;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Item>> {
        let session = self.get_mut();
        if session.ended {
            return Poll::Ready(None);
        }
        session.poll_input(context);
        if let Err(ended) = session.poll_send(context) {
            return session.fail(network(ended.message()));
        }
        if session.in_flight.is_empty() && session.input.is_none() {
            session.ended = true;
            return Poll::Ready(None);
        }
        match session.poll_answer(context) {
            Poll::Ready(Ok(item)) => {
                // Requests after a refused one were sent in vain.
                if !matches!(item, Ok(Ok(_))) {
                    session.ended = true;
                }
                return Poll::Ready(Some(item));
            }
            Poll::Ready(Err(reason)) => return session.fail(network(&reason)),
            Poll::Pending => {}
        }
        if !session.in_flight.is_empty() && session.timer.as_mut().poll(context).is_ready() {
            // Only now is the round trip looked up, which takes the connection's lock.
            let until = session.waits_since + session.timeout();
            if until > Instant::now() {
                session.timer.as_mut().reset(until);
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let lost = PeerError::Broken(format!("no answer within {:?}", session.timeout()));
            return session.fail(rpc_error(lost));
        }
        Poll::Pending
    }
}
