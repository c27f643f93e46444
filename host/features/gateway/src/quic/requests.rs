//! Serves one stream: reads requests, and writes the answers in any order.
//!
//! A single task does all of it. It reads all frames that have arrived, starts a future for each request or
//! [batch of writes](super::batch), polls those that can continue, and writes all answers that are ready together. There is
//! no task, channel or timer per request, because at high rates those cost more than the requests.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use futures_util::FutureExt as _;
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};
use hostd_quic::Close;
use quinn::{RecvStream, SendStream};
use tokio::time::Instant;

use super::batch::{Admitted, Batch};
use super::finish;
use super::frames::{Finished, ResponseFrame, Stream};
use super::running::Running;
use crate::admission::{BUFFER_BYTES, ConnectionPermit};
use crate::answer::overloaded;
use crate::call::{Client, IfBlocking, SLICE, live};
use crate::{Mode, Service};

/// A stream of a client.
pub(crate) struct RequestStream<'a, S> {
    pub(crate) client: Client<'a, S>,
    /// The client is older than hostd 0.7, so each of its requests is refused. Closing the connection would not do: such a
    /// client would report a bad certificate, or retry until its timeout.
    pub(crate) is_outdated: bool,
}

/// The output of a future of the stream.
enum Answered {
    One(ResponseFrame),
    Batch(Vec<ResponseFrame>),
}

impl<S: Service> RequestStream<'_, S> {
    /// Answers requests until the stream ends. `prefix` are its first bytes, which have been read already.
    pub(crate) async fn run(self, send: SendStream, recv: RecvStream, prefix: &[u8]) -> Finished {
        let client = &self.client;
        let (shared, caller, permit) = (client.shared, client.caller, client.permit);
        let mut stop = shared.stop.clone();
        let mut stopping = false;
        // Why the client's certificate is not accepted any more.
        let mut revoked = None;
        let mut stream = Stream::new(send, recv, &shared.limits, permit);
        stream.feed(prefix);
        let mut busy = None;
        let mut running = Running::new();
        // Answers of a batch that wait for room in the stream.
        let mut ready = Vec::new().into_iter();
        // Calls that start when others of the connection are answered.
        let mut waiting = VecDeque::new();
        let answer = |admitted: Admitted| async move {
            let answer = match admitted.request {
                Request::Call(call) => {
                    client
                        .call(call, Mode::Pipeline, IfBlocking::Announce)
                        .await
                }
                Request::Read(call) => client.call(call, Mode::ReadOnly, IfBlocking::RunOnce).await,
                Request::Block { .. } => Err(misplaced_block(admitted.bytes)),
                Request::Live(_) => Err(misplaced_live(admitted.bytes)),
                request => {
                    let response = shared.service.handle(caller, request).await;
                    response.map(Response::into_tagged)
                }
            };
            drop(admitted.request_permit);
            Answered::One((admitted.id, answer))
        };

        let finished = loop {
            let round = poll_fn(|context| {
                let started = Instant::now();
                loop {
                    let mut moved = false;
                    stream.limit_requests();
                    while let Some(frame) = stream.poll_request(context, &mut moved)? {
                        match frame.and_then(|frame| admit(permit, frame)) {
                            Ok(Admitted { id, .. }) | Err((id, _)) if self.is_outdated => {
                                stream.push(&(id, Err(outdated())));
                            }
                            Ok(admitted) if admitted.is_call() => waiting.push_back(admitted),
                            Ok(admitted) => running.push(answer(admitted).left_future()),
                            Err((id, refusal)) => stream.push(&(id, Err(refusal))),
                        }
                    }
                    while let Some(next) = waiting.front_mut() {
                        if !next.request_permit.add_call() {
                            if !running.is_empty() {
                                break;
                            }
                            // Answers on the connection's other streams would not wake this one.
                            next.request_permit.force_call();
                        }
                        if let Some(batch) = Batch::take(&mut waiting, &shared.service) {
                            running.push(batch.run(client).map(Answered::Batch).right_future());
                        } else if let Some(admitted) = waiting.pop_front() {
                            running.push(answer(admitted).left_future());
                        }
                    }
                    while stream.has_room() {
                        let next = ready.next().map(Answered::One);
                        let answer = match next.or_else(|| running.poll_ended(context)) {
                            Some(Answered::One(answer)) => answer,
                            Some(Answered::Batch(answers)) => {
                                ready = answers.into_iter();
                                continue;
                            }
                            None => break,
                        };
                        if let Some(reason) = refusal(&answer) {
                            revoked = Some(reason.to_owned());
                            stream.reading = false;
                        }
                        stream.push(&answer);
                        moved = true;
                        if ready.as_slice().is_empty() && started.elapsed() >= SLICE {
                            break;
                        }
                    }
                    let full = !stream.has_room();
                    stream.poll_flush(context)?;
                    stream.poll_rest(context)?;
                    // What waited for room can go on, and nothing else would wake it.
                    moved |= full && stream.has_room();
                    let is_answered =
                        running.is_empty() && ready.as_slice().is_empty() && waiting.is_empty();
                    let is_quiet = is_answered && stream.is_quiet();
                    if stream.is_done() && (is_quiet || is_answered && revoked.is_some()) {
                        return Poll::Ready(Ok(()));
                    }
                    if moved && started.elapsed() >= SLICE {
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

fn outdated() -> CallError {
    let message = "this client is older than hostd 0.7, and the node no longer serves it: upgrade hostctl, or build your program \
                   with a newer hostd-client";
    Failure::new(FailureCode::Unsupported, message).into()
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
) -> Result<Admitted, (u64, CallError)> {
    let is_call = matches!(request, Request::Call(_) | Request::Read(_));
    let is_vital = !is_call && request.operation().is_vital;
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
        .ok_or_else(|| (id, overloaded()))
}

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

/// The same for a request about live queries.
fn misplaced_live(bytes: usize) -> CallError {
    if bytes <= live::CALL_BYTES_MAX {
        return overloaded();
    }
    live::too_large(bytes)
}
