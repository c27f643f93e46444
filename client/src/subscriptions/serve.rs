//! The task that keeps a client's live queries subscribed at some node. It must not know what the program has taken.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use hostd_protocol::backoff::ExponentialBackoff;
use hostd_protocol::codec::FRAME_BYTES_MAX;
use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};
use hostd_quic::{Ended, FrameStream};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::shared::Shared;
use super::table::is_final;
use crate::cluster::Cluster;
use crate::failure;
use crate::link::LAST_WORDS;
use crate::request::{Plan, send};
use crate::watch_connections::WatchConnection;

/// How long a node that owes an answer may be silent. It doubles after each such node, because queries may be expensive.
pub(super) const SILENCE_FIRST: Duration = Duration::from_secs(5);
const SILENCE_LAST: Duration = Duration::from_mins(1);

/// Pauses before the nodes are asked again.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// Time without a node that serves the queries, before the first warning and between two.
const WARN_EVERY: Duration = Duration::from_secs(10);

type Frame = (u64, Result<Response, CallError>);

pub(super) struct Task {
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    silence: Duration,
    /// The last node that has served the queries. It has failed since, so it is asked last.
    last: Option<String>,
}

impl Task {
    pub(super) fn new(cluster: Arc<Cluster>, shared: Arc<Shared>) -> Self {
        Self {
            cluster,
            shared,
            silence: SILENCE_FIRST,
            last: None,
        }
    }

    /// Runs until it is aborted.
    pub(super) async fn run(mut self) {
        let mut backoff = BACKOFF;
        let mut unserved_since = Instant::now();
        loop {
            while self.shared.table.lock().is_empty() {
                self.shared.changed.notified().await;
                unserved_since = Instant::now();
            }
            if self.round().await {
                (backoff, unserved_since) = (BACKOFF, Instant::now());
            } else if unserved_since.elapsed() >= WARN_EVERY
                && let Some(trouble) = &*self.shared.trouble.lock()
            {
                unserved_since = Instant::now();
                let reason = trouble.message();
                tracing::warn!("no node serves the live queries; trying again: {reason}");
            }
            sleep(crate::request::next_pause(&mut backoff)).await;
        }
    }

    /// Asks each node once, until one serves the queries. Returns whether one did, after it has stopped doing so.
    async fn round(&mut self) -> bool {
        let mut nodes = self.cluster.in_turn();
        nodes.sort_by_key(|node| Some(node.address()) == self.last.as_deref());
        let mut errors = Vec::new();
        for node in &nodes {
            errors.push(self.serve(node.address()).await);
            // A node's own reason says more than that another one is down.
            let best = errors.iter().max_by_key(|error| !is_unreachable(error));
            *self.shared.trouble.lock() = best.cloned();
            if let Some(served) = self.shared.node.lock().take() {
                self.last = Some(served);
                return true;
            }
        }
        let refusal = errors.iter().find(|error| is_refusal(error));
        if let Some(refusal) = refusal
            && (errors.iter()).all(|error| is_refusal(error) || is_unreachable(error))
            && !self.finds_more_members(nodes.len()).await
        {
            // A query that has begun waits for the node that is down.
            let all = errors.iter().all(is_refusal);
            self.shared.table.lock().end_many(all, refusal);
        }
        false
    }

    /// Asks for the members. Returns whether the client knows more than so many nodes now.
    async fn finds_more_members(&self, known: usize) -> bool {
        let (cluster, mut request) = (&self.cluster, Request::Members);
        let deadline = Instant::now() + cluster.attempt_timeout();
        let asked = send(cluster, &mut request, Plan::READ, deadline).await;
        if let Ok(Response::Members(members)) = asked.answer {
            cluster.learn_members(&members);
        }
        cluster.addresses().len() > known
    }

    /// Subscribes at one node, and stores its updates. Returns why that has ended.
    async fn serve(&mut self, address: &str) -> CallError {
        let connection = match self.cluster.dialer.connect(address).await {
            Ok(connection) => WatchConnection::new(connection),
            Err(ended) => return lost(address, &ended),
        };
        let exchanged = async {
            let stream = FrameStream::open(&connection.quic, FRAME_BYTES_MAX).await?;
            self.exchange(address, stream).await
        };
        match exchanged.await {
            Ok(error) => error,
            Err(ended) => match timeout(LAST_WORDS, connection.quic.closed()).await {
                Ok(reason) => lost(address, &Ended::new(&reason)),
                Err(_) => lost(address, &ended),
            },
        }
    }

    /// Sends requests and stores answers, until the node sends an error or the stream breaks.
    async fn exchange(
        &mut self,
        address: &str,
        mut stream: FrameStream,
    ) -> Result<CallError, Ended> {
        let shared = &self.shared;
        let (id, first) = shared.table.lock().restart();
        stream.writer.push(&(id, Request::Live(first)));
        let mut owed_since = None;
        loop {
            let (requests, awaits_answer) = {
                let mut table = shared.table.lock();
                (table.requests(), table.awaits_answer())
            };
            for (id, request) in requests {
                stream.writer.push(&(id, Request::Live(request)));
            }
            owed_since = awaits_answer.then(|| owed_since.unwrap_or_else(Instant::now));
            let limit = owed_since.unwrap_or_else(Instant::now) + self.silence;
            let next = poll_fn(|context| match stream.poll_write(context) {
                Poll::Ready(Err(ended)) => match stream.poll_read(context) {
                    // The node's error says more than that it has stopped reading.
                    Poll::Pending => Poll::Ready(Err(ended)),
                    read @ Poll::Ready(_) => read,
                },
                _ => stream.poll_read::<Frame>(context),
            });
            tokio::select! {
                biased;
                frame = next => {
                    if let Err(error) = self.store(address, frame?) {
                        return Ok(error);
                    }
                    owed_since = None;
                }
                () = shared.changed.notified() => {}
                () = sleep_until(limit), if awaits_answer => {
                    self.silence = (self.silence * 2).min(SILENCE_LAST);
                    return Err(Ended::Lost("it did not answer in time".into()));
                }
            }
        }
    }

    /// Fails if the client needs another node.
    fn store(&self, address: &str, frame: Frame) -> Result<(), CallError> {
        let mut table = self.shared.table.lock();
        match frame {
            (_, Ok(Response::Live(update))) => table.update(update)?,
            (id, Ok(Response::Done)) => {
                table.done(id);
                self.shared.synced.send_replace(table.synced());
            }
            (_, Ok(_)) => return Err(failure::unexpected()),
            (0, Err(error)) => {
                if is_final(&error) {
                    table.end_many(true, &error);
                }
                return Err(error);
            }
            (id, Err(error)) => table.refused(id, error)?,
        }
        let mut node = self.shared.node.lock();
        if node.is_none() {
            *node = Some(address.to_owned());
            *self.shared.trouble.lock() = None;
        }
        Ok(())
    }
}

/// The error after a connection has ended.
fn lost(address: &str, ended: &Ended) -> CallError {
    failure::refusal(address, ended).unwrap_or_else(|| {
        let message = format!("{address} serves no live queries: {}", ended.message());
        Failure::new(FailureCode::Unreachable, message).into()
    })
}

fn is_unreachable(error: &CallError) -> bool {
    error.code() == "unreachable"
}

/// Whether it is useless to ask the same node again.
fn is_refusal(error: &CallError) -> bool {
    matches!(error.code(), "unsupported" | "unauthenticated")
}
