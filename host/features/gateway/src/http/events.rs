//! Server-sent events (HTML Standard, section 9.2), for watches and live queries.
//!
//! An `EventSource` gives up for good after any status but 200, and reconnects with its last id whenever a stream ends. So
//! it gets temporary errors as events.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt as _};
use hostd_protocol::{CallError, Failure};
use hyper::header::{ACCEPT, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::refused::Temporary;
use super::request::Endless;
use crate::context::Shared;
use crate::expiry::{Expiry, logged_out};
use crate::refused::Refused;
use crate::watch::{ADDRESS as WATCH, Id};
use crate::{Caller, Service};

/// Path of a live query; the names of the plugin and the command follow.
pub(super) const LIVE: &str = "/v1/live/";

/// The last event that a reconnecting client has received.
pub(super) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Tells proxies not to buffer the events.
const ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Interval of comments on an idle connection, so that proxies and clients do not take it for dead.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// That comment. Writing it also shows whether the client is gone.
pub(super) const ALIVE: &str = ": alive\n\n";

/// Milliseconds after which an `EventSource` asks again, as `Retry-After` tells other clients.
const RETRY_MS: u32 = 1_000;

/// The request of an `EventSource` for a watch or a live query.
pub(super) struct EventSource {
    last_id: Option<String>,
}

impl EventSource {
    /// Recognises it by two headers that the standard makes it send. `Accept` alone is common in programs that act on
    /// statuses, and browsers send `Sec-Fetch-Mode` only over TLS or to their own machine.
    pub(super) fn of(request: &Request) -> Option<Self> {
        let header = |name| request.headers().get(name).map(HeaderValue::as_bytes);
        let path = request.uri().path();
        let is_watch = path.starts_with(WATCH);
        let is_one = (is_watch || path.starts_with(LIVE))
            && header(ACCEPT).is_some_and(|kind| kind == b"text/event-stream")
            && header(CACHE_CONTROL).is_some_and(|how| how == b"no-cache");
        // A live query begins with the present reply, whatever its client has seen.
        let last_id = header(LAST_EVENT_ID).filter(|id| is_watch && Id::parse(id).is_ok());
        is_one.then(|| Self {
            last_id: last_id.map(|id| String::from_utf8_lossy(id).into_owned()),
        })
    }

    /// Turns a temporary error into a stream that tells the reason and ends, so that the client asks again.
    pub(super) fn keep_trying(self, response: Response) -> Response {
        let Some(Temporary(error)) = response.extensions().get() else {
            return response;
        };
        // By the standard, an event without an id in a new stream makes the client forget its last one.
        let id = id_line(self.last_id);
        let text = format!("retry: {RETRY_MS}\nevent: error\n{id}data: {error}\n\n");
        let mut response = event_stream(text.into());
        // With a new connection, a load balancer can choose another node.
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(CONNECTION, close);
        response
    }
}

/// An answer that sends these events.
pub(super) fn endless(events: impl Stream<Item = String> + Send + 'static) -> Response {
    let mut response = event_stream(Body::from_stream(events.map(Ok::<_, Infallible>)));
    response.extensions_mut().insert(Endless);
    response
}

fn event_stream(body: Body) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/event-stream; charset=utf-8"),
        (CACHE_CONTROL, "no-cache"),
        (ACCEL_BUFFERING, "no"),
    ];
    (headers, body).into_response()
}

/// What interrupts a stream's wait for its next event.
pub(super) struct Interruptions {
    stop: watch::Receiver<bool>,
    /// The error for when the node stops.
    stopping: fn() -> CallError,
    /// Of the client's token.
    expiry: Option<Expiry>,
    login: Option<BoxFuture<'static, Failure>>,
}

impl Interruptions {
    pub(super) fn new<S: Service>(
        shared: &Shared<S>,
        caller: &Caller,
        stopping: fn() -> CallError,
    ) -> Self {
        Self {
            stop: shared.stop.clone(),
            stopping,
            expiry: Expiry::of(caller),
            login: shared.service.logged_out(caller),
        }
    }

    /// Waits for `next`. `None` if [`ALIVE`] is due first; an error when the node stops or the client's token ends.
    pub(super) async fn wait<T>(
        &mut self,
        next: impl Future<Output = T>,
    ) -> Result<Option<T>, CallError> {
        let heartbeat = Instant::now() + HEARTBEAT;
        let due = self
            .expiry
            .map_or(heartbeat, |end| end.deadline.min(heartbeat));
        let next = tokio::select! {
            biased;
            // The sender lives as long as the gateway.
            _ = self.stop.wait_for(|stop| *stop) => return Err((self.stopping)()),
            ended = logged_out(&mut self.login) => return Err(ended),
            next = next => Some(next),
            () = sleep_until(due) => None,
        };
        // Also if there is an event: a busy stream never waits.
        self.expiry.map_or(Ok(()), Expiry::check)?;
        Ok(next)
    }
}

/// `id` is a line, or empty.
pub(super) fn error_event(error: impl Into<Refused>, id: &str) -> String {
    format!("event: error\n{id}data: {}\n\n", error.into().to_json())
}

pub(super) fn id_line(id: Option<String>) -> String {
    id.map_or_else(String::new, |id| format!("id: {id}\n"))
}
