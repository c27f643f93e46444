//! Many requests on one stream, answered in any order: their numbers, who waits for which answer, and what becomes of
//! them when the stream ends.
//!
//! Callers encode their requests into a shared buffer. One task writes everything that is in the buffer, reads the
//! answers that have arrived, and wakes their callers. A request needs no task of its own, and no channel except the
//! one-shot for its answer.
//!
//! Deadlines are the caller's: it drops a request that takes too long.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::hash::{BuildHasherDefault, Hasher};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use hostd_protocol::codec::{DecodeError, encode_frame};
use parking_lot::Mutex;
use quinn::{Connection, ReadError, WriteError};
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::{Close, Ended, FrameStream, Next};

/// Rounds of writing and reading before other tasks get their turn.
const ROUNDS_MAX: usize = 16;

/// The asking side of a stream.
#[derive(Debug)]
pub struct Mux<A>(Arc<Shared<A>>);

/// Reads a frame: the number of a request, and its answer.
pub type Decode<A> = fn(&[u8]) -> Result<(u64, A), DecodeError>;

/// What differs between protocols.
#[derive(Clone, Copy, Debug)]
pub struct MuxConfig<A> {
    /// An error ends the connection.
    pub decode: Decode<A>,
    /// Bytes that may wait for a peer that does not read them.
    pub backlog_bytes_max: usize,
    /// When the other side ends the stream, how long to wait until it says why by closing the connection.
    pub last_words: Duration,
}

#[derive(Debug)]
struct Shared<A> {
    state: Mutex<State<A>>,
    /// Bytes that the task has taken, and that the stream has not accepted yet.
    unwritten: AtomicUsize,
    config: MuxConfig<A>,
}

#[derive(Debug)]
struct State<A> {
    /// Encoded requests that the task has not taken yet.
    outgoing: Vec<u8>,
    waiting: HashMap<u64, oneshot::Sender<Result<A, Ended>>, BuildHasherDefault<IdHasher>>,
    next_id: u64,
    /// Wakes the task. Set while it has nothing to do.
    waker: Option<Waker>,
    /// Since when there are requests without any data from the other side.
    unheard_since: Option<Instant>,
    /// When the last bytes arrived of an answer that is not complete yet.
    partial_at: Option<Instant>,
    /// Set once, when no answer will come any more.
    ended: Option<Ended>,
}

impl<A: Send + 'static> Mux<A> {
    /// Uses a stream for requests. When that ends, the connection is closed.
    pub fn new(connection: Connection, stream: FrameStream, config: MuxConfig<A>) -> Self {
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                outgoing: Vec::new(),
                waiting: HashMap::default(),
                next_id: 0,
                waker: None,
                unheard_since: None,
                partial_at: None,
                ended: None,
            }),
            unwritten: AtomicUsize::new(0),
            config,
        });
        let task = Task {
            shared: shared.clone(),
            connection,
            stream,
            answered: Vec::new(),
        };
        tokio::spawn(task.run());
        Self(shared)
    }

    /// Sends a request, together with others that are waiting. `request` gets its number, and returns the content of its
    /// frame. If this fails, nothing was sent.
    pub fn send<Q: Serialize>(&self, request: impl FnOnce(u64) -> Q) -> Result<Pending<A>, Ended> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.0.state.lock();
        if let Some(ended) = &state.ended {
            return Err(ended.clone());
        }
        let backlog = state.outgoing.len() + self.0.unwritten.load(Ordering::Relaxed);
        if backlog > self.0.config.backlog_bytes_max {
            return Err(Ended::Lost("it reads nothing more".to_owned()));
        }
        let id = state.next_id;
        state.next_id += 1;
        let before = state.outgoing.len();
        encode_frame(&request(id), &mut state.outgoing);
        let bytes = state.outgoing.len() - before;
        state.waiting.insert(id, sender);
        if state.unheard_since.is_none() {
            state.unheard_since = Some(Instant::now());
        }
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(Pending {
            receiver,
            id,
            bytes,
            shared: self.0.clone(),
            answered: false,
        })
    }

    /// Whether answers may still come.
    pub fn is_up(&self) -> bool {
        self.0.state.lock().ended.is_none()
    }

    /// For how long there have been requests without any data from the other side.
    pub fn silent_for(&self) -> Duration {
        let since = self.0.state.lock().unheard_since;
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// A request without an answer so far. If this is dropped, the answer is ignored, but the other side may still execute the
/// request.
#[derive(Debug)]
pub struct Pending<A> {
    receiver: oneshot::Receiver<Result<A, Ended>>,
    id: u64,
    bytes: usize,
    shared: Arc<Shared<A>>,
    answered: bool,
}

impl<A> Pending<A> {
    /// The size of the request on the wire.
    pub fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a part of a large answer has arrived on the stream within this time. It is this answer, or one before it.
    pub fn is_arriving(&self, within: Duration) -> bool {
        let partial_at = self.shared.state.lock().partial_at;
        partial_at.is_some_and(|at| at.elapsed() < within)
    }
}

impl<A> Future for Pending<A> {
    type Output = Result<A, Ended>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.receiver).poll(context).map(|answer| {
            self.answered = true;
            // The sender is dropped unused only together with the runtime.
            answer.unwrap_or_else(|_| Err(Ended::Lost("the client is shutting down".to_owned())))
        })
    }
}

impl<A> Drop for Pending<A> {
    fn drop(&mut self) {
        if !self.answered {
            self.shared.state.lock().waiting.remove(&self.id);
        }
    }
}

/// The task that writes and reads.
struct Task<A> {
    shared: Arc<Shared<A>>,
    connection: Connection,
    stream: FrameStream,
    /// Decoded answers of one round, so that the lock is taken once for all of them.
    answered: Vec<(u64, A)>,
}

/// Why the task stops.
enum Stop {
    /// The stream has ended; the connection may say why.
    Stream,
    Ended(Ended),
}

impl<A> Task<A> {
    async fn run(mut self) {
        let stop = poll_fn(|context| self.poll(context)).await;
        let ended = match stop {
            Stop::Ended(ended) => ended,
            Stop::Stream => {
                let last_words = self.shared.config.last_words;
                match timeout(last_words, self.connection.closed()).await {
                    Ok(error) => Ended::new(&error),
                    Err(_) => Ended::Lost("the node ended the stream".to_owned()),
                }
            }
        };
        if self.connection.close_reason().is_none() {
            Close::Done.close(&self.connection, ended.message());
        }
        let mut state = self.shared.state.lock();
        let waiting = std::mem::take(&mut state.waiting);
        state.ended = Some(ended.clone());
        state.unheard_since = None;
        state.outgoing = Vec::new();
        drop(state);
        for sender in waiting.into_values() {
            let _ = sender.send(Err(ended.clone()));
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Stop> {
        for _ in 0..ROUNDS_MAX {
            match self.round(context) {
                Ok(true) => {}
                Ok(false) => return Poll::Pending,
                Err(stop) => return Poll::Ready(stop),
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Writes and reads once. Returns whether there may be more to do.
    fn round(&mut self, context: &mut Context<'_>) -> Result<bool, Stop> {
        let FrameStream {
            send,
            writer,
            recv,
            reader,
        } = &mut self.stream;
        let more = {
            let mut state = self.shared.state.lock();
            // While the other side reads slowly, requests stay where they are, so that none is copied.
            if writer.pending_bytes() == 0 && !state.outgoing.is_empty() {
                writer.take(&mut state.outgoing);
            }
            match &mut state.waker {
                Some(waker) => waker.clone_from(context.waker()),
                None => state.waker = Some(context.waker().clone()),
            }
            !state.outgoing.is_empty()
        };
        let written = writer.poll_write(context, send);
        let unwritten = writer.pending_bytes();
        self.shared.unwritten.store(unwritten, Ordering::Relaxed);
        match written {
            Poll::Ready(Ok(_)) if more => return Ok(true),
            Poll::Ready(Ok(_)) | Poll::Pending => {}
            Poll::Ready(Err(WriteError::ConnectionLost(error))) => {
                return Err(Stop::Ended(Ended::new(&error)));
            }
            Poll::Ready(Err(_)) => return Err(Stop::Stream),
        }
        match reader.poll_fill(context, recv) {
            Poll::Pending => return Ok(false),
            Poll::Ready(Ok(0)) => return Err(Stop::Stream),
            Poll::Ready(Ok(_)) => {}
            Poll::Ready(Err(ReadError::ConnectionLost(error))) => {
                return Err(Stop::Ended(Ended::new(&error)));
            }
            Poll::Ready(Err(_)) => return Err(Stop::Stream),
        }
        loop {
            match reader.next() {
                Next::Partial => break,
                Next::Frame(payload) => match (self.shared.config.decode)(payload) {
                    Ok(answer) => self.answered.push(answer),
                    Err(error) => return Err(Stop::Ended(Ended::Lost(error.to_string()))),
                },
                Next::Oversized { length, .. } => {
                    return Err(Stop::Ended(Ended::Lost(format!(
                        "the node sent an answer of {length} bytes"
                    ))));
                }
            }
        }
        self.deliver();
        Ok(true)
    }

    fn deliver(&mut self) {
        let mut state = self.shared.state.lock();
        let found: Vec<_> = self
            .answered
            .drain(..)
            // Answers whose callers have given up are dropped here.
            .filter_map(|(id, answer)| Some((state.waiting.remove(&id)?, answer)))
            .collect();
        state.partial_at = (!self.stream.reader.at_boundary()).then(Instant::now);
        state.unheard_since = (!state.waiting.is_empty()).then(Instant::now);
        drop(state);
        for (sender, answer) in found {
            let _ = sender.send(Ok(answer));
        }
    }
}

/// Hashes request numbers. They are consecutive, and nobody else can choose them.
#[derive(Debug, Default)]
struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, id: u64) {
        // Fibonacci hashing: the golden ratio of 2^64, odd.
        self.0 = (self.0 ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}
