//! `/v1/watch/{plugin}`: sends changes as [server-sent events](super::events).
//!
//! One event holds all changes of one command, and its id has their revision. A client that reconnects with
//! `Last-Event-ID` gets the changes after it. Progress events carry ids too, so that an idle client does not start far
//! back.
//!
//! An `EventSource` would give up for good after the status of `compacted`, so its stream goes on with a new watch.

use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use futures_util::StreamExt;
use futures_util::stream::{iter, unfold};
use hostd_protocol::{CallError, Start, Watch, WatchItem};
use hostd_schema::Schema;

use super::client::HttpClient;
use super::events::{
    ALIVE, EventSource, Interruptions, LAST_EVENT_ID, endless, error_event, id_line,
};
use crate::admission::{ConnectionPermit, MemoryPermit, WatchPermit};
use crate::audience::Audience;
use crate::call::named::schema_of;
use crate::context::Shared;
use crate::refused::Refused;
use crate::watch::{ADDRESS, Event, Id, asked, id_text, size_bytes, stopping};
use crate::{Caller, Service};

/// GET: sends the changes of a plugin's keys, or the messages that it publishes.
pub(super) async fn watch<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    let mut watch = watch_of(&request)?;
    let anew = EventSource::of(&request).map(|_| match watch.start {
        Start::Present => watch.clone(),
        _ => watch.clone().starting(Start::Now),
    });
    if let Some(id) = resumed(&request)? {
        id.start_at(&mut watch);
    }
    let audience = client.audience();
    let (shared, caller, permit) = (client.shared, client.caller, client.memory.connection());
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
        cluster: shared.service.cluster_in_watch_ids(),
        interruptions: Interruptions::new(&shared, &caller, stopping),
        shared,
        caller,
        audience,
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
    Ok(endless(iter(first).chain(events)))
}

/// The events of a watch, as text.
struct Events<S: Service> {
    watching: S::Watching,
    /// The cluster that the ids name.
    cluster: Option<String>,
    interruptions: Interruptions,
    shared: Arc<Shared<S>>,
    caller: Caller,
    audience: Audience,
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
        let mut item = match self.interruptions.wait(self.watching.next()).await {
            Ok(Some(item)) => item?,
            Ok(None) => return Some(ALIVE.to_owned()),
            Err(error) => Err(error),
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
        let item = item.map_err(|error| self.audience.adapt(error.into()));
        Some(event(item, self.present, self.cluster.as_deref(), schema))
    }
}

fn is_compacted(error: &CallError) -> bool {
    error.code() == "compacted"
}

/// Tells an `EventSource` that it has missed changes. The new watch has begun already, so a page that reads the state
/// now misses nothing more. If `present` keys follow, the empty id makes a client that loses some of them begin again.
fn gap(error: &CallError, present: bool) -> String {
    error_event(error.clone(), if present { "id:\n" } else { "" })
}

/// Reads the path and the query.
fn watch_of(request: &Request) -> Result<Watch, Refused> {
    let path = request.uri().path();
    let plugin = path.strip_prefix(ADDRESS).unwrap_or_default();
    Ok(asked(plugin, request.uri().query())?)
}

/// Where a client continues that reconnects. It sends its first URL again, so this counts more.
fn resumed(request: &Request) -> Result<Option<Id>, Refused> {
    let Some(last) = request.headers().get(LAST_EVENT_ID) else {
        return Ok(None);
    };
    Ok(Some(Id::parse(last.as_bytes())?.next()))
}

/// An item as an event, or as a comment where nothing happened. `schema` finds a plugin's schema.
fn event(
    item: Result<WatchItem, Refused>,
    present: bool,
    cluster: Option<&str>,
    schema: impl Fn(&str) -> Option<Arc<Schema>>,
) -> String {
    let item = match item {
        Ok(item) => item,
        Err(error) => return error_event(error, ""),
    };
    let Event { name, id, data } = Event::typed(&item, present, schema);
    let id = id_line(id.map(|id| id_text(id, cluster)));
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
    use axum::body::Body;
    use hostd_protocol::{Change, ChangeEvent, Changed, Failure, FailureCode, Revision};

    use super::*;

    #[test]
    fn a_client_that_reconnects_continues_after_its_last_event() {
        let asked = |last: &str| {
            let request = Request::builder().uri("/v1/watch/kv?from=1");
            let request = request.header(LAST_EVENT_ID, last).body(Body::empty());
            resumed(&request.unwrap())
        };
        assert_eq!(asked("12-3"), Ok(Id::parse(b"12-4").ok()));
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
        let text = event(Ok(WatchItem::Changed(changed)), false, Some("c1"), |_| None);
        assert_eq!(
            text,
            "event: changed\nid: 7-0@c1\ndata: {\"changes\":[\
             {\"key\":\"a\",\"plugin\":\"kv\",\"revision\":\"7-0\",\"type\":\"delete\"},\
             {\"key\":\"b\\n\",\"plugin\":\"kv\",\"revision\":\"7-0\",\"type\":\"delete\"}],\
             \"revision\":\"7-0\"}\n\n"
        );
        let text = event(
            Ok(WatchItem::Progress(Revision::start_of(8))),
            false,
            None,
            |_| None,
        );
        let id = text.lines().find_map(|line| line.strip_prefix("id: "));
        let next = id.unwrap().parse::<Revision>().unwrap().next();
        assert_eq!(next, Revision::start_of(8));
        let error = Failure::new(FailureCode::Compacted(revision), "gone");
        assert!(
            event(Err(CallError::from(error).into()), false, None, |_| None)
                .contains("\"code\":\"compacted\"")
        );
    }
}
