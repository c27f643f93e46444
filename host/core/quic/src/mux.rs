//! Many requests on one stream, answered in any order: their numbers, who waits for which answer, and what becomes of
//! them when the stream ends.
//!
//! Callers encode their requests into a shared buffer. One task writes everything that is in the buffer, reads the
//! answers that have arrived, and wakes their callers. A request has no task, channel or timer of its own.

use std::collections::hash_map::{Entry, HashMap};
use std::future::{Future, poll_fn};
use std::hash::{BuildHasherDefault, Hasher};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use hostd_protocol::codec::{DecodeError, encode_frame};
use parking_lot::{Mutex, MutexGuard};
use quinn::{Connection, ReadError, WriteError};
use serde::Serialize;
use tokio::time::{Instant, Sleep, sleep_until, timeout};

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
    /// One for each [`Pending`] that has not returned its answer.
    slots: HashMap<u64, Slot<A>, BuildHasherDefault<IdHasher>>,
    /// The number of slots that have an answer.
    answered: usize,
    /// When the task next looks for deadlines that have passed. No slot has an earlier one. Answers do not move it.
    alarm: Option<Instant>,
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

/// Where the task and the caller of a request meet.
#[derive(Debug)]
struct Slot<A> {
    answer: Option<A>,
    caller: Option<Waker>,
    /// The task removes it when it has passed.
    deadline: Option<Instant>,
}

impl<A: Send + 'static> Mux<A> {
    /// Uses a stream for requests. When that ends, the connection is closed.
    pub fn new(connection: Connection, stream: FrameStream, config: MuxConfig<A>) -> Self {
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                outgoing: Vec::new(),
                slots: HashMap::default(),
                answered: 0,
                alarm: None,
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
            answers: Vec::new(),
            callers: Vec::new(),
            timer: None,
            has_yielded: false,
        };
        tokio::spawn(task.run());
        Self(shared)
    }

    /// Sends a request, together with others that are waiting. `request` gets its number, and returns the content of its
    /// frame. If this fails, nothing was sent.
    pub fn send<Q: Serialize>(&self, request: impl FnOnce(u64) -> Q) -> Result<Pending<A>, Ended> {
        self.send_together(|requests| requests.add(request))
    }

    /// Sends all requests that `add` adds with one write. It runs under the stream's lock, so it must not poll or drop a
    /// [`Pending`]. If this fails, nothing was sent.
    pub fn send_together<T>(
        &self,
        add: impl FnOnce(&mut Requests<'_, A>) -> T,
    ) -> Result<T, Ended> {
        let shared = &self.0;
        let state = shared.state.lock();
        if let Some(ended) = &state.ended {
            return Err(ended.clone());
        }
        let backlog = state.outgoing.len() + shared.unwritten.load(Ordering::Relaxed);
        if backlog > shared.config.backlog_bytes_max {
            return Err(Ended::Lost("it reads nothing more".to_owned()));
        }
        let mut requests = Requests { shared, state };
        let added = add(&mut requests);
        let mut state = requests.state;
        if state.unheard_since.is_none() {
            state.unheard_since = Some(Instant::now());
        }
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(added)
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

/// The requests of one [`Mux::send_together`].
#[derive(Debug)]
pub struct Requests<'a, A> {
    shared: &'a Arc<Shared<A>>,
    state: MutexGuard<'a, State<A>>,
}

impl<A> Requests<'_, A> {
    /// Adds a request. `request` gets its number, and returns the content of its frame.
    #[must_use]
    pub fn add<Q: Serialize>(&mut self, request: impl FnOnce(u64) -> Q) -> Pending<A> {
        let state = &mut *self.state;
        let id = state.next_id;
        state.next_id += 1;
        let before = state.outgoing.len();
        encode_frame(&request(id), &mut state.outgoing);
        let slot = Slot {
            answer: None,
            caller: None,
            deadline: None,
        };
        state.slots.insert(id, slot);
        Pending {
            id,
            bytes: state.outgoing.len() - before,
            shared: self.shared.clone(),
            answered: false,
        }
    }
}

/// A request without an answer so far. If this is dropped, the answer is ignored, but the other side may still execute the
/// request.
#[derive(Debug)]
pub struct Pending<A> {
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

    /// Waits for the answer; `None` if the deadline passes first, and the request stays pending. It uses the stream's one
    /// timer, which is much cheaper than a timeout around this future.
    pub fn until(&mut self, deadline: Instant) -> impl Future<Output = Option<Result<A, Ended>>> {
        let mut deadline = Some(deadline);
        poll_fn(move |context| self.poll_slot(context, deadline.take()))
    }

    /// Takes the answer, or registers the caller and its `new_deadline`. Ready with `None` if the slot has no deadline.
    fn poll_slot(
        &mut self,
        context: &Context<'_>,
        new_deadline: Option<Instant>,
    ) -> Poll<Option<Result<A, Ended>>> {
        let mut guard = self.shared.state.lock();
        let state = &mut *guard;
        let Entry::Occupied(mut entry) = state.slots.entry(self.id) else {
            panic!("a request was polled after its answer");
        };
        let slot = entry.get_mut();
        if let Some(answer) = slot.answer.take() {
            entry.remove();
            state.answered -= 1;
            self.answered = true;
            return Poll::Ready(Some(Ok(answer)));
        }
        if let Some(ended) = &state.ended {
            return Poll::Ready(Some(Err(ended.clone())));
        }
        let replaced = slot.caller.replace(context.waker().clone());
        slot.deadline = new_deadline.or(slot.deadline);
        let deadline = slot.deadline;
        let mut task = None;
        if deadline.is_some_and(|deadline| state.alarm.is_none_or(|alarm| deadline < alarm)) {
            state.alarm = deadline;
            task = state.waker.take();
        }
        drop(guard);
        // A waker may own other requests, so none is dropped under the lock.
        drop(replaced);
        if let Some(task) = task {
            task.wake();
        }
        deadline.map_or(Poll::Ready(None), |_| Poll::Pending)
    }
}

impl<A> Future for Pending<A> {
    type Output = Result<A, Ended>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match self.poll_slot(context, None) {
            Poll::Ready(Some(answer)) => Poll::Ready(answer),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }
}

impl<A> Drop for Pending<A> {
    fn drop(&mut self) {
        if self.answered {
            return;
        }
        let mut state = self.shared.state.lock();
        let slot = state.slots.remove(&self.id);
        state.answered -= usize::from(slot.as_ref().is_some_and(|slot| slot.answer.is_some()));
        drop(state);
    }
}

/// The task that writes and reads.
struct Task<A> {
    shared: Arc<Shared<A>>,
    connection: Connection,
    stream: FrameStream,
    /// Decoded answers of one round, so that the lock is taken once for all of them.
    answers: Vec<(u64, A)>,
    /// Callers to wake once the lock is released.
    callers: Vec<Waker>,
    /// Follows [`State::alarm`].
    timer: Option<Pin<Box<Sleep>>>,
    /// Whether the requests in [`State::outgoing`] have waited for others already.
    has_yielded: bool,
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
                let connection = self.connection.clone();
                let mut closed = pin!(timeout(last_words, connection.closed()));
                let closed = poll_fn(|context| {
                    self.poll_deadlines(context);
                    closed.as_mut().poll(context)
                });
                match closed.await {
                    Ok(error) => Ended::new(&error),
                    Err(_) => Ended::Lost("the node ended the stream".to_owned()),
                }
            }
        };
        if self.connection.close_reason().is_none() {
            Close::Done.close(&self.connection, ended.message());
        }
        self.end(ended);
    }

    /// Tells all callers that no answer will come. The first reason counts.
    fn end(&mut self, ended: Ended) {
        let mut state = self.shared.state.lock();
        state.ended.get_or_insert(ended);
        state.unheard_since = None;
        state.outgoing = Vec::new();
        let slots = state.slots.values_mut();
        self.callers
            .extend(slots.filter_map(|slot| slot.caller.take()));
        drop(state);
        self.callers.drain(..).for_each(Waker::wake);
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Stop> {
        let polled = self.poll_stream(context);
        // After reading, so that an answer that has arrived wins over its deadline.
        self.poll_deadlines(context);
        polled
    }

    /// Wakes the callers whose deadlines have passed, and sets the timer for the next one.
    fn poll_deadlines(&mut self, context: &mut Context<'_>) {
        loop {
            let alarm = {
                let mut state = self.shared.state.lock();
                state.waker.get_or_insert_with(|| context.waker().clone());
                state.alarm
            };
            let Some(alarm) = alarm else { return };
            let timer = self
                .timer
                .get_or_insert_with(|| Box::pin(sleep_until(alarm)));
            if timer.deadline() != alarm {
                timer.as_mut().reset(alarm);
            }
            if timer.as_mut().poll(context).is_pending() {
                return;
            }
            let now = Instant::now().max(alarm);
            let mut state = self.shared.state.lock();
            for slot in state.slots.values_mut() {
                if slot.deadline.take_if(|deadline| *deadline <= now).is_some() {
                    self.callers.extend(slot.caller.take());
                }
            }
            state.alarm = state.slots.values().filter_map(|slot| slot.deadline).min();
            drop(state);
            self.callers.drain(..).for_each(Waker::wake);
        }
    }

    fn poll_stream(&mut self, context: &mut Context<'_>) -> Poll<Stop> {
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
                // Callers that are about to take their answers often send again. tokio runs a woken task next, so
                // each of their requests would get a packet of its own unless they have their turn first.
                self.has_yielded = state.answered > 0 && !self.has_yielded;
                if self.has_yielded {
                    drop(state);
                    context.waker().wake_by_ref();
                    return Ok(false);
                }
                writer.take(&mut state.outgoing);
            }
            state.waker.get_or_insert_with(|| context.waker().clone());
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
                    Ok(answer) => self.answers.push(answer),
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
        let mut guard = self.shared.state.lock();
        let state = &mut *guard;
        for (id, answer) in self.answers.drain(..) {
            // Answers whose callers have given up are dropped here.
            if let Some(slot @ Slot { answer: None, .. }) = state.slots.get_mut(&id) {
                slot.answer = Some(answer);
                self.callers.extend(slot.caller.take());
                state.answered += 1;
            }
        }
        state.partial_at = (!self.stream.reader.at_boundary()).then(Instant::now);
        state.unheard_since = (state.slots.len() > state.answered).then(Instant::now);
        drop(guard);
        self.callers.drain(..).for_each(Waker::wake);
    }
}

impl<A> Drop for Task<A> {
    /// A task that has not ended is dropped only together with its runtime.
    fn drop(&mut self) {
        self.end(Ended::Lost("the client is shutting down".to_owned()));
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
