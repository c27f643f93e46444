//! Many independent calls that are sent together.
//!
//! They share one buffer, one deadline and one write, and one future takes all answers. On the wire they are ordinary calls,
//! so every node understands them. A call that its first attempt does not settle goes on as a single call does, with the
//! request id that it has.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use hostd_protocol::{ARGUMENTS_MAX, Access, Call, CallError, FailureCode, Reply, Request};
use hostd_quic::transfer_time;
use serde_bytes::ByteBuf;
use tokio::time::Instant;

use crate::client::{ARGUMENTS_BYTES_MAX, CallOptions, Client, FOREVER, SentCall, new_call};
use crate::failure;
use crate::link::Pending;
use crate::request::{FirstAttempt, set_time_left};
use crate::session::Ticket;

/// Calls of a pipeline that are in flight at the same time. This leaves room in the session's window for other tasks.
const BATCH_CALLS_MAX: usize = 512;

/// A batch is encoded under its stream's lock, and its last call waits for the bytes of all others.
const BATCH_BYTES_MAX: usize = 256 << 10;

type CallResult = Result<Reply, CallError>;

/// Calls that are sent together, which costs less than sending each by itself.
///
/// Each call has its own result, and each write takes effect once at most, as with [`Client::call`]. A pipeline is no
/// transaction, and **its calls may run in any order**: a read need not see a write of the same pipeline.
///
/// ```no_run
/// # async fn example(client: hostd_client::Client) -> Result<(), hostd_client::CallError> {
/// let mut pipeline = client.pipeline();
/// pipeline.call("incr", ["visits"]).call("get", ["motd"]);
/// for result in pipeline.send().await {
///     println!("{:?}", result?);
/// }
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "a pipeline does nothing until it is sent"]
pub struct Pipeline<'a> {
    client: &'a Client,
    options: CallOptions,
    calls: Vec<Queued>,
    /// The names of the commands. Consecutive calls of one command share an element.
    commands: Vec<String>,
    /// The arguments of all calls, as ranges of `bytes`.
    arguments: Vec<Range<usize>>,
    bytes: Vec<u8>,
}

/// A call, as positions in the fields of its pipeline.
#[derive(Debug)]
struct Queued {
    command: usize,
    arguments: Range<usize>,
    bytes: usize,
}

impl Queued {
    fn is_too_large(&self) -> bool {
        self.arguments.len() > ARGUMENTS_MAX || self.bytes > ARGUMENTS_BYTES_MAX
    }
}

/// The first calls that fit into a batch, at least one, and the size of their arguments.
fn first_batch(calls: &[Queued]) -> (&[Queued], usize) {
    let mut bytes = 0;
    for (count, call) in calls.iter().enumerate() {
        if count == BATCH_CALLS_MAX || (count > 0 && bytes + call.bytes > BATCH_BYTES_MAX) {
            return (&calls[..count], bytes);
        }
        bytes += call.bytes;
    }
    (calls, bytes)
}

impl Client {
    /// An empty pipeline.
    pub fn pipeline(&self) -> Pipeline<'_> {
        self.pipeline_with(CallOptions::default())
    }

    /// An empty pipeline with options for all of its calls. An idempotency key belongs to one call, so with a key every call
    /// fails with `invalid_argument`.
    pub fn pipeline_with(&self, options: CallOptions) -> Pipeline<'_> {
        Pipeline {
            client: self,
            options,
            calls: Vec::new(),
            commands: Vec::new(),
            arguments: Vec::new(),
            bytes: Vec::new(),
        }
    }
}

impl Pipeline<'_> {
    /// Adds a call of a plugin's command.
    pub fn call<A: AsRef<[u8]>>(
        &mut self,
        command: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> &mut Self {
        if self.commands.last().is_none_or(|last| last != command) {
            self.commands.push(command.to_owned());
        }
        let (first, bytes_before) = (self.arguments.len(), self.bytes.len());
        for argument in arguments {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(argument.as_ref());
            self.arguments.push(start..self.bytes.len());
        }
        self.calls.push(Queued {
            command: self.commands.len() - 1,
            arguments: first..self.arguments.len(),
            bytes: self.bytes.len() - bytes_before,
        });
        self
    }

    /// Sends the calls, and returns their results in the order in which they were added.
    ///
    /// A long pipeline is sent in batches of 512 calls or 256 KiB, each after the one before has ended, and each with the whole
    /// timeout. Once a batch has timed out, the remaining calls are not sent, and fail with `unreachable`. A blocking call
    /// holds up its batch for as long as it blocks.
    pub async fn send(self) -> Vec<Result<Reply, CallError>> {
        if self.options.key.is_some() {
            let message = "a pipeline cannot have an idempotency key; send such a call by itself";
            return vec![Err(failure::setup(message)); self.calls.len()];
        }
        let mut results = Vec::with_capacity(self.calls.len());
        while results.len() < self.calls.len() {
            let done = results.len();
            let (batch, bytes) = first_batch(&self.calls[done..]);
            let usual = self.client.inner.timeout + transfer_time(bytes);
            let timeout = self.options.timeout.unwrap_or(usual).min(FOREVER);
            let deadline = Instant::now() + timeout;
            self.run(batch, timeout, deadline, &mut results).await;
            // A node gives up a little before the deadline.
            let has_timed_out = |result: &CallResult| match result {
                Err(CallError::Failed(failure)) => match failure.code {
                    FailureCode::Timeout => true,
                    FailureCode::TooLarge => false,
                    _ => Instant::now() >= deadline,
                },
                _ => false,
            };
            if results[done..].iter().any(has_timed_out) {
                results.resize(self.calls.len(), Err(failure::not_sent()));
            }
        }
        results
    }

    /// Appends the result of each call of a batch.
    // Boxed and not inlined, so that it is compiled here and not again in every program.
    #[inline(never)]
    fn run<'a>(
        &'a self,
        batch: &'a [Queued],
        timeout: Duration,
        deadline: Instant,
        results: &'a mut Vec<CallResult>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut sent = self.try_send(batch, deadline).unwrap_or_default();
            let (mut settled, mut has_written) = (0, false);
            // While one call is awaited, no other is retried. That must leave them time.
            let has_time = timeout >= 2 * self.client.inner.cluster.attempt_timeout();
            for call in sent.iter_mut().take_while(|_| has_time) {
                let Some(result) = call.attempt.settle().await else {
                    break;
                };
                results.push(result);
                settled += 1;
                has_written |= call.ticket.is_some();
            }
            // The oldest number ends last, so the session's window advances once. The other calls may wait for that.
            sent.drain(..settled).rev().for_each(drop);
            let (mut sent, mut others) = (sent.into_iter(), Vec::new());
            for queued in &batch[settled..] {
                others.push(self.finish(queued, sent.next(), timeout, deadline));
            }
            results.extend(join_all(others).await);
            if has_written {
                self.client.inner.subscriptions.sync().await;
            }
        })
    }

    /// Sends all calls of a batch with one write, or none if one of them cannot be sent at once.
    fn try_send(&self, batch: &[Queued], deadline: Instant) -> Option<Vec<SentCall>> {
        let (inner, now) = (&self.client.inner, Instant::now());
        if batch.iter().any(Queued::is_too_large) {
            return None;
        }
        let route = inner.cluster.primary()?;
        let tickets = self.try_tickets(batch, now)?;
        // All calls are encoded from this one, so that none allocates.
        let mut request = Request::Call(new_call("", [""; 0], &self.options).ok()?.0);
        set_time_left(&mut request, deadline.saturating_duration_since(now));
        let mut pending = Vec::with_capacity(batch.len());
        let written = route.link.requests.send_together(|requests| {
            for (queued, ticket) in batch.iter().zip(&tickets) {
                if let Request::Call(call) = &mut request {
                    self.fill(call, queued);
                    call.once = ticket.as_ref().map(Ticket::once);
                }
                pending.push(Pending::Shared(requests.add(|id| (id, &request))));
            }
        });
        written.ok()?;
        let bytes = pending.iter().map(Pending::size_bytes).sum();
        let until = (now + inner.cluster.attempt_timeout() + transfer_time(bytes)).min(deadline);
        let sent = |(pending, ticket)| SentCall {
            ticket,
            attempt: FirstAttempt::new(route.clone(), pending, now, until),
        };
        Some(pending.into_iter().zip(tickets).map(sent).collect())
    }

    /// For each call of a batch, its number if it writes. `None` if a command is unknown, or the session has no room.
    fn try_tickets(&self, batch: &[Queued], now: Instant) -> Option<Vec<Option<Ticket>>> {
        let table = self.client.ready_table(self.options.consistency, now)?;
        let mut writes = Vec::with_capacity(batch.len());
        for alike in batch.chunk_by(|one, next| one.command == next.command) {
            let command = &self.commands[alike[0].command];
            let access = table.access(self.options.plugin.as_deref(), command)?;
            writes.resize(writes.len() + alike.len(), access != Access::Read);
        }
        let count = writes.iter().filter(|writes| **writes).count();
        let mut tickets = self.client.inner.sessions.try_tickets(count)?.into_iter();
        let ticket = |writes| if writes { tickets.next() } else { None };
        Some(writes.into_iter().map(ticket).collect())
    }

    /// Overwrites the command and the arguments of `call`, and keeps its buffers.
    fn fill(&self, call: &mut Call, queued: &Queued) {
        call.command.clone_from(&self.commands[queued.command]);
        call.arguments
            .resize_with(queued.arguments.len(), ByteBuf::new);
        for (buffer, argument) in call.arguments.iter_mut().zip(self.arguments_of(queued)) {
            buffer.clear();
            buffer.extend_from_slice(argument);
        }
    }

    /// Goes on with a call by itself.
    async fn finish(
        &self,
        queued: &Queued,
        sent: Option<SentCall>,
        timeout: Duration,
        deadline: Instant,
    ) -> CallResult {
        let command = &self.commands[queued.command];
        let (call, _) = new_call(command, self.arguments_of(queued), &self.options)?;
        self.client.finish_call(call, sent, timeout, deadline).await
    }

    fn arguments_of(&self, queued: &Queued) -> impl Iterator<Item = &[u8]> {
        let ranges = self.arguments[queued.arguments.clone()].iter();
        ranges.map(|range| &self.bytes[range.clone()])
    }
}
