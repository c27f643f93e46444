//! One live query: the reply of a read now, and again whenever it changes. It must not know nodes.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use hostd_protocol::{CallError, Failure, FailureCode, Outcome};
use tokio::time::{Instant, timeout_at};

use crate::client::{CallOptions, Client, new_call};
use crate::failure;
use crate::subscriptions::Subscription;

/// A live query. Made by [`Client::live`], and cancelled when it is dropped.
///
/// - When a connection breaks or a node stops, it continues at another node. It never goes back to an older state, and never
///   returns the same outcome twice in a row. While no node can serve it, the client keeps trying, and logs the reason as a
///   warning with `tracing`.
/// - All live queries of a client and its clones move from one revision to the next together.
/// - Once a write of this client has returned, no query returns an older state. For that, writes take up to 250 ms longer
///   while the client has live queries.
#[derive(Debug)]
pub struct Live {
    /// Or why the query was never sent.
    subscription: Result<Subscription, CallError>,
    revision: Option<u64>,
    begun: Instant,
    /// For the first outcome.
    timeout: Duration,
    /// It learns of new members as long as it exists.
    _client: Client,
}

impl Client {
    /// Subscribes to a command that only reads.
    pub fn live<A: AsRef<[u8]>>(
        &self,
        command: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> Live {
        self.live_with(command, arguments, &CallOptions::default())
    }

    /// Subscribes with options. [`CallOptions::consistency`] and [`CallOptions::timeout`] are about the first outcome, and
    /// [`CallOptions::key`] is ignored.
    pub fn live_with<A: AsRef<[u8]>>(
        &self,
        command: &str,
        arguments: impl IntoIterator<Item = A>,
        options: &CallOptions,
    ) -> Live {
        let inner = &self.inner;
        let subscription = new_call(command, arguments, options).map(|(mut call, _)| {
            call.once = None;
            inner.subscriptions.subscribe(&inner.cluster, call)
        });
        Live::new(self, subscription, options)
    }
}

impl Live {
    pub(crate) fn new(
        client: &Client,
        subscription: Result<Subscription, CallError>,
        options: &CallOptions,
    ) -> Self {
        Self {
            subscription,
            revision: None,
            begun: Instant::now(),
            timeout: options
                .timeout
                .unwrap_or(client.inner.timeout)
                .min(crate::client::FOREVER),
            _client: client.clone(),
        }
    }

    /// Returns the newest outcome, as soon as it differs from the last one that was returned: the reply, or a rejection
    /// such as `not_found`, after which the query goes on. Waits without a limit, but for the first outcome only as long as a
    /// call may take. Dropping the future loses nothing.
    ///
    /// # Errors
    /// An error ends the query, and is returned again: such as `read_only` for a command that writes, `permission_denied`,
    /// or `unsupported` if the nodes run a hostd before 0.7.
    pub async fn next(&mut self) -> Result<Outcome, CallError> {
        if self.revision.is_none() {
            let deadline = self.begun + self.timeout;
            match timeout_at(deadline, poll_fn(|context| self.poll_next(context))).await {
                Ok(next) => return next,
                Err(_) => self.end_unless_begun(),
            }
        }
        poll_fn(|context| self.poll_next(context)).await
    }

    /// As [`next`](Self::next), but returns `None` instead of waiting. After one query has returned an outcome, this gets
    /// those of the others at the same revision, or a later one.
    pub fn try_next(&mut self) -> Result<Option<Outcome>, CallError> {
        self.take(None)
    }

    /// A log index at which the last returned outcome was true: the newest one that [`next`](Self::next) or
    /// [`try_next`](Self::try_next) have seen. Outcomes with equal revisions are of one state.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Address of the node that serves the client's live queries now.
    pub fn node(&self) -> Option<String> {
        self.subscription
            .as_ref()
            .ok()?
            .shared()
            .node
            .lock()
            .clone()
    }

    /// The outcomes as a stream, which ends after the first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Outcome, CallError>> + Send {
        futures_util::stream::unfold(Some(self), |live| async move {
            let mut live = live?;
            let next = live.next().await;
            let rest = next.is_ok().then_some(live);
            Some((next, rest))
        })
    }

    /// Stores new outcomes beside their queries, all of one revision. Ready if each has one, and any is new.
    pub(crate) fn poll_together<'a>(
        queries: impl Iterator<Item = &'a mut (Self, Option<Outcome>)>,
        context: &Context<'_>,
    ) -> Poll<Result<(), CallError>> {
        let (mut locked, mut has_news, mut is_complete) = (None, false, true);
        for (live, outcome) in queries {
            let subscription = live.subscription.as_ref().map_err(Clone::clone)?;
            let shared = subscription.shared();
            let (first, table) = locked.get_or_insert_with(|| (shared, shared.table.lock()));
            if !std::ptr::eq(*first, shared) {
                let message = "all pages of a live list must be queries of one client";
                let failure = Failure::new(FailureCode::Unsupported, message);
                return Poll::Ready(Err(failure.into()));
            }
            match table.take(subscription.id)? {
                Poll::Ready((_, Some(new))) => (*outcome, has_news) = (Some(new), true),
                Poll::Ready(_) => is_complete &= outcome.is_some(),
                Poll::Pending => is_complete = false,
            }
            table.register(subscription.id, context.waker());
        }
        if has_news && is_complete {
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    fn poll_next(&mut self, context: &Context<'_>) -> Poll<Result<Outcome, CallError>> {
        let next = self.take(Some(context)).transpose();
        next.map_or(Poll::Pending, Poll::Ready)
    }

    /// Takes a new outcome. If there is none, the task of `context` is woken for the next one.
    fn take(&mut self, context: Option<&Context<'_>>) -> Result<Option<Outcome>, CallError> {
        let subscription = self.subscription.as_ref().map_err(Clone::clone)?;
        let mut table = subscription.shared().table.lock();
        if let Poll::Ready((revision, outcome)) = table.take(subscription.id)? {
            self.revision = Some(revision);
            if outcome.is_some() {
                return Ok(outcome);
            }
        }
        if let Some(context) = context {
            table.register(subscription.id, context.waker());
        }
        Ok(None)
    }

    fn end_unless_begun(&self) {
        let Ok(subscription) = &self.subscription else {
            return;
        };
        let trouble = subscription.shared().trouble.lock().clone();
        let error = trouble.unwrap_or_else(|| failure::timeout(self.timeout, false));
        subscription.shared().change(|table| {
            if table.is_beginning(subscription.id) {
                table.end(subscription.id, error);
            }
        });
    }
}
