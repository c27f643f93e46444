//! `/v1/watch/{plugin}`: sends changes as server-sent events (HTML Standard, section 9.2).
//!
//! One event holds all changes of one command, and its id is their revision. A client that reconnects with
//! `Last-Event-ID` gets the changes after it. Progress events carry ids too, so that an idle client does not start far
//! back.
//!
//! An `EventSource` gives up for good after any status but 200, and reconnects with its last id whenever a stream ends. So
//! it gets temporary errors as events, and after `compacted` its stream goes on with a new watch.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, Request, State};
use axum::response::{IntoResponse, Response};
use futures_util::StreamExt;
use futures_util::stream::{iter, unfold};
use hostd_protocol::{CallError, Revision, Start, Watch, WatchItem};
use hostd_schema::Schema;
use hyper::header::{ACCEPT, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderName, HeaderValue};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use super::refused::Temporary;
use super::request::{Connection, Endless};
use crate::admission::{ConnectionPermit, MemoryPermit, WatchPermit};
use crate::call::named::schema_of;
use crate::context::Shared;
use crate::refused::Refused;
use crate::watch::{ADDRESS, Event, asked, revision, size_bytes, stopping};
use crate::{Caller, Service};

/// The last event that a reconnecting client has received.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Tells proxies not to buffer the events.
const ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Interval of comments on an idle connection, so that proxies and clients do not take it for dead.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Milliseconds after which an `EventSource` asks again, as `Retry-After` tells other clients.
const RETRY_MS: u32 = 1_000;

/// The request of an `EventSource` for a watch.
pub(super) struct EventSource {
    last_id: Option<Revision>,
}

impl EventSource {
    /// Recognises it by two headers that the standard makes it send. `Accept` alone is common in programs that act on
    /// statuses, and browsers send `Sec-Fetch-Mode` only over TLS or to their own machine.
    pub(super) fn of(request: &Request) -> Option<Self> {
        let header = |name| request.headers().get(name).map(HeaderValue::as_bytes);
        let is_one = request.uri().path().starts_with(ADDRESS)
            && header(ACCEPT).is_some_and(|kind| kind == b"text/event-stream")
            && header(CACHE_CONTROL).is_some_and(|how| how == b"no-cache");
        is_one.then(|| Self {
            last_id: header(LAST_EVENT_ID).and_then(|id| revision(id).ok()),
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

/// GET: sends the changes of a plugin's keys, or the messages that it publishes.
pub(super) async fn watch<S: Service>(
    State(shared): State<Arc<Shared<S>>>,
    Extension(caller): Extension<Caller>,
    Extension(connection): Extension<Connection>,
    request: Request,
) -> Result<Response, Refused> {
    let mut watch = watch_of(&request)?;
    let anew = EventSource::of(&request).map(|_| match watch.start {
        Start::Present => watch.clone(),
        _ => watch.clone().starting(Start::Now),
    });
    watch.start = resumed(&request)?.unwrap_or(watch.start);
    let permit = connection.peer.permit;
    let counted = permit.watch(0).ok_or_else(Refused::overloaded)?;
    let mut present = watch.start == Start::Present;
    let mut first = None;
    let watching = match (shared.service.watch(&caller, watch).await, &anew) {
        (Err(error), Some(anew)) if is_compacted(&error) => {
            present = anew.start == Start::Present;
            first = Some(gap(&error, present));
            shared.service.watch(&caller, anew.clone()).await?
        }
        (begun, _) => begun?,
    };
    let events = Events {
        watching,
        stop: shared.stop.clone(),
        shared,
        caller,
        anew,
        permit,
        present,
        telling: None,
        over: false,
        _counted: counted,
    };
    let events = unfold(events, async |mut events| {
        Some((events.next().await?, events))
    });
    let events = iter(first).chain(events).map(Ok::<_, Infallible>);
    let mut response = event_stream(Body::from_stream(events));
    response.extensions_mut().insert(Endless);
    Ok(response)
}

fn event_stream(body: Body) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/event-stream; charset=utf-8"),
        (CACHE_CONTROL, "no-cache"),
        (ACCEL_BUFFERING, "no"),
    ];
    (headers, body).into_response()
}

/// The events of a watch, as text.
struct Events<S: Service> {
    watching: S::Watching,
    stop: watch::Receiver<bool>,
    shared: Arc<Shared<S>>,
    caller: Caller,
    /// The watch with which an `EventSource` continues after `compacted`.
    anew: Option<Watch>,
    permit: Arc<ConnectionPermit>,
    /// The watch begins with the present keys.
    present: bool,
    /// Memory of the last event, until the client has taken it.
    telling: Option<MemoryPermit>,
    over: bool,
    _counted: WatchPermit,
}

impl<S: Service> Events<S> {
    async fn next(&mut self) -> Option<String> {
        // The next event is asked for only after the client has taken the last one.
        self.telling = None;
        if self.over {
            return None;
        }
        let mut item = tokio::select! {
            item = self.watching.next() => item?,
            // The sender lives as long as the gateway.
            _ = self.stop.wait_for(|stop| *stop) => Err(stopping()),
            // Writing also shows whether the client is gone.
            () = sleep(HEARTBEAT) => return Some(": alive\n\n".to_owned()),
        };
        if let (Err(error), Some(anew)) = (&item, &self.anew)
            && is_compacted(error)
        {
            match self.shared.service.watch(&self.caller, anew.clone()).await {
                Ok(watching) => {
                    self.watching = watching;
                    self.present = anew.start == Start::Present;
                    return Some(gap(error, self.present));
                }
                // The client keeps its id, so it learns of the gap when it reconnects.
                Err(error) => item = Err(error),
            }
        }
        // Bytes are longer in JSON.
        let bytes = item.as_ref().map_or(0, |item| 2 * size_bytes(item));
        self.telling = self.permit.take_soon(bytes).await;
        self.over = item.is_err();
        let schema = |plugin: &str| schema_of(&self.shared.service, plugin);
        Some(event(item, self.present, schema))
    }
}

fn is_compacted(error: &CallError) -> bool {
    error.code() == "compacted"
}

/// Tells an `EventSource` that it has missed changes. The new watch has begun already, so a page that reads the state
/// now misses nothing more. If `present` keys follow, the empty id makes a client that loses some of them begin again.
fn gap(error: &CallError, present: bool) -> String {
    error_event(error, if present { "id:\n" } else { "" })
}

fn error_event(error: &CallError, id: &str) -> String {
    let data = json!({ "code": error.code(), "message": error.message() });
    format!("event: error\n{id}data: {data}\n\n")
}

fn id_line(id: Option<Revision>) -> String {
    id.map_or_else(String::new, |id| format!("id: {id}\n"))
}

/// Reads the path and the query.
fn watch_of(request: &Request) -> Result<Watch, Refused> {
    let path = request.uri().path();
    let plugin = path.strip_prefix(ADDRESS).unwrap_or_default();
    Ok(asked(plugin, request.uri().query())?)
}

/// Where a client continues that reconnects. It sends its first URL again, so this counts more.
fn resumed(request: &Request) -> Result<Option<Start>, Refused> {
    let Some(last) = request.headers().get(LAST_EVENT_ID) else {
        return Ok(None);
    };
    Ok(Some(Start::From(revision(last.as_bytes())?.next())))
}

/// An item as an event, or as a comment where nothing happened. `schema` finds a plugin's schema.
fn event(
    item: Result<WatchItem, CallError>,
    present: bool,
    schema: impl Fn(&str) -> Option<Arc<Schema>>,
) -> String {
    let item = match item {
        Ok(item) => item,
        Err(error) => return error_event(&error, ""),
    };
    let Event { name, id, data } = Event::typed(&item, present, schema);
    let id = id_line(id);
    match item {
        // A comment with an id: clients remember the id, and show no event.
        WatchItem::Begin(from) | WatchItem::Progress(from) => {
            format!(": {name} from {from}\n{id}\n")
        }
        // JSON has no line breaks. One would end the data.
        _ => format!("event: {name}\n{id}data: {data}\n\n"),
    }
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Change, ChangeEvent, Changed, Failure, FailureCode};

    use super::*;

    #[test]
    fn a_client_that_reconnects_continues_after_its_last_event() {
        let asked = |last: &str| {
            let request = Request::builder().uri("/v1/watch/kv?from=1");
            let request = request.header(LAST_EVENT_ID, last).body(Body::empty());
            resumed(&request.unwrap())
        };
        let revision: Revision = "12-3".parse().unwrap();
        assert_eq!(asked("12-3"), Ok(Some(Start::From(revision.next()))));
        assert_eq!(asked("?").unwrap_err().status, 400);
    }

    #[test]
    fn a_command_is_one_event_whose_id_is_its_revision() {
        let change = |key: &[u8]| Change {
            plugin: "kv".into(),
            event: ChangeEvent::Delete {
                key: key.into(),
                expired: false,
            },
        };
        let revision = Revision::start_of(7);
        let changed = Changed {
            revision,
            changes: vec![change(b"a"), change(b"b\n")],
        };
        let text = event(Ok(WatchItem::Changed(changed)), false, |_| None);
        assert_eq!(
            text,
            "event: changed\nid: 7-0\ndata: {\"changes\":[\
             {\"key\":\"a\",\"plugin\":\"kv\",\"revision\":\"7-0\",\"type\":\"delete\"},\
             {\"key\":\"b\\n\",\"plugin\":\"kv\",\"revision\":\"7-0\",\"type\":\"delete\"}],\
             \"revision\":\"7-0\"}\n\n"
        );
        let text = event(
            Ok(WatchItem::Progress(Revision::start_of(8))),
            false,
            |_| None,
        );
        let id = text.lines().find_map(|line| line.strip_prefix("id: "));
        let next = id.unwrap().parse::<Revision>().unwrap().next();
        assert_eq!(next, Revision::start_of(8));
        let error = Failure::new(FailureCode::Compacted(revision), "gone");
        assert!(event(Err(error.into()), false, |_| None).contains("\"code\":\"compacted\""));
    }
}
