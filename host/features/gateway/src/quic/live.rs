//! Serves a stream that carries [live queries](hostd_protocol::live). While it is idle, it needs no buffer and no timer.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use hostd_protocol::live::{LiveRequest, LiveUpdate};
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};
use hostd_quic::Close;
use quinn::{RecvStream, SendStream};
use tokio::time::Instant;

use super::finish;
use super::frames::{Finished, Incoming, Stream};
use crate::Service;
use crate::admission::MemoryPermit;
use crate::answer::overloaded;
use crate::call::live::{Queries, Update, stopping};
use crate::call::{Client, SLICE};

/// The request id of updates, and of the error that ends all queries.
const ALL: u64 = 0;

/// Serves live queries until the client stops the stream, or an error ends them all. `prefix` are the first bytes of the
/// stream, which have been read already.
pub(super) async fn serve_live<S: Service>(
    client: Client<'_, S>,
    send: SendStream,
    recv: RecvStream,
    prefix: Vec<u8>,
) -> Finished {
    let busy = client.permit.keep();
    let mut gone = pin!(send.stopped());
    let mut stop = client.shared.stop.clone();
    let mut stopped = pin!(async move { drop(stop.wait_for(|stop| *stop).await) });
    let mut live = LiveStream {
        stream: Stream::new(send, recv, &client.shared.limits, client.permit),
        queries: None,
        syncing: FuturesUnordered::new(),
        revision: 0,
        buffers: MemoryPermit::new(client.permit),
        client,
    };
    live.stream.feed(&prefix);
    drop(prefix);
    match Queries::new(&live.client) {
        Ok(queries) if busy.is_some() => live.queries = Some(queries),
        Ok(_) => live.end(overloaded()),
        Err(error) => live.end(error),
    }
    let finished = poll_fn(|context| {
        if gone.as_mut().poll(context).is_ready() {
            return Poll::Ready(Err(Finished::Answered));
        }
        if live.queries.is_some() && stopped.as_mut().poll(context).is_ready() {
            live.end(stopping());
        }
        live.poll(context)
    });
    let finished = finished.await;
    let mut send = live.stream.send;
    match finished {
        Ok(()) => {
            finish(send).await;
            Finished::Answered
        }
        Err(finished) => {
            // Unsent updates are dropped, so that the reason for closing does not wait behind them.
            let _ = send.reset(Close::Done.code());
            finished
        }
    }
}

struct LiveStream<'a, S> {
    client: Client<'a, S>,
    stream: Stream<'a>,
    /// `None` once an error has ended them.
    queries: Option<Queries>,
    /// Each has the id of a [`LiveRequest::Sync`].
    syncing: FuturesUnordered<BoxFuture<'static, Result<u64, CallError>>>,
    /// Of the last update.
    revision: u64,
    /// Unlike streams for requests, these can be thousands, so their small buffers are counted too.
    buffers: MemoryPermit,
}

impl<S: Service> LiveStream<'_, S> {
    /// Does all that can be done now. Ready when the last frame is written.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Finished>> {
        let started = Instant::now();
        loop {
            let mut moved = false;
            self.stream.limit_requests();
            while let Some(incoming) = self.stream.poll_request(context, &mut moved)? {
                self.begin(incoming)?;
            }
            if self.stream.has_room() {
                moved |= self.poll_update(context);
            }
            while let Poll::Ready(Some(synced)) = self.syncing.poll_next_unpin(context) {
                match synced {
                    Ok(id) => self.stream.push(&(id, Ok(Response::Done))),
                    Err(error) => self.end(error),
                }
            }
            let was_full = !self.stream.has_room();
            self.stream.poll_flush(context)?;
            self.stream.poll_rest(context)?;
            // What waited for room can go on, and nothing else would wake it.
            moved |= was_full && self.stream.has_room();
            let has_queries = self.queries.as_ref().is_some_and(|open| !open.is_empty());
            if self.stream.is_done() && !has_queries && self.syncing.is_empty() {
                return Poll::Ready(Ok(()));
            }
            if !moved {
                let bytes = self.stream.free_buffers();
                if !self.buffers.set(bytes) {
                    return Poll::Ready(Err(Finished::Gone));
                }
                return Poll::Pending;
            }
            if started.elapsed() >= SLICE {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
    }

    fn begin(&mut self, incoming: Incoming) -> Result<(), Finished> {
        let Some(queries) = &mut self.queries else {
            return Ok(());
        };
        let (id, request, bytes) = match incoming {
            Ok(request) => request,
            // Only a subscription can be too large to be read.
            Err((id, refusal)) => {
                self.refuse(id, refusal);
                return Ok(());
            }
        };
        match request {
            Request::Live(LiveRequest::Subscribe(_)) if id == ALL || queries.has(id) => {
                let reason = format!("the id {id} is not free for a live query");
                return Err(Finished::Broken(Close::Malformed, reason));
            }
            Request::Live(LiveRequest::Subscribe(call)) => {
                if let Err(refusal) = queries.subscribe(id, call.into()) {
                    self.refuse(id, refusal);
                }
            }
            Request::Live(LiveRequest::Cancel) => queries.cancel(id),
            Request::Live(LiveRequest::Sync) => {
                let Some(permit) = self.client.permit.begin(bytes) else {
                    // Without an answer the client could not tell which updates are older than its write.
                    self.end(overloaded());
                    return Ok(());
                };
                let subscriptions = queries.subscriptions();
                self.syncing.push(Box::pin(async move {
                    let caught_up = subscriptions.catch_up().await;
                    drop(permit);
                    caught_up.map(|()| id)
                }));
            }
            _ => {
                let message = "a stream of live queries carries no other requests";
                let refusal = Failure::new(FailureCode::InvalidArgument, message);
                self.stream.push(&(id, Err(refusal.into())));
            }
        }
        Ok(())
    }

    /// Queues an update, and returns whether one was ready.
    fn poll_update(&mut self, context: &mut Context<'_>) -> bool {
        let queries = self.queries.as_mut();
        match queries.map(|queries| queries.poll_update(context)) {
            Some(Poll::Ready(Ok(Update { revision, changes }))) => {
                self.revision = revision;
                let replies = changes.into_iter();
                let replies = replies.map(|one| (one.id, one.reply.map(|run| run.outcome.clone())));
                let replies = replies.collect();
                self.send(LiveUpdate { revision, replies });
            }
            Some(Poll::Ready(Err(error))) => self.end(error),
            Some(Poll::Pending) | None => return false,
        }
        true
    }

    /// Ends one query, as the node does.
    fn refuse(&mut self, id: u64, refusal: CallError) {
        self.send(LiveUpdate {
            revision: self.revision,
            replies: vec![(id, Err(refusal))],
        });
    }

    fn send(&mut self, update: LiveUpdate) {
        let frame = (ALL, Ok(Response::Live(update)));
        if self.stream.try_push(&frame).is_err() {
            self.end(overloaded());
        }
    }

    /// Ends all queries, and then the stream.
    fn end(&mut self, error: CallError) {
        self.queries = None;
        self.syncing.clear();
        self.stream.reading = false;
        self.stream.push(&(ALL, Err(error)));
    }
}
