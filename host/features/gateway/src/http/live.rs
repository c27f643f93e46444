//! `/v1/live/{plugin}/{command}`: sends the reply of a read as a server-sent event, now and whenever it changes.

use std::future::poll_fn;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use futures_util::stream::{StreamExt as _, iter, unfold};

use super::calls::call_of;
use super::client::HttpClient;
use super::events::{ALIVE, Interruptions, LIVE, endless, error_event};
use crate::Service;
use crate::admission::{ConnectionPermit, MemoryPermit};
use crate::call::live::{Queries, Query, stopping};
use crate::call::{Client, named};
use crate::parse::{self, CallQuery};
use crate::refused::Refused;

/// The id of a request's only query.
const ID: u64 = 1;

/// GET: subscribes to a command that only reads.
pub(super) async fn subscribe<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    let (parameters, named) = CallQuery::parse_live(request.uri().query())?;
    let call = call_of(&request, LIVE, parameters)?;
    drop(request);
    let (memory, permit) = (&client.memory, client.memory.connection());
    let client = client.with(&permit);
    let named = named
        .as_deref()
        .map(|json| parse::json_text(json, "the parameter args"));
    let query = match named.transpose()? {
        None => call.into(),
        Some(json) if named::is_object(json) && call.arguments.is_empty() => {
            let named = named::parse(json, |bytes| memory.add(bytes))?;
            client.typed_query(call, named).await?
        }
        Some(_) => {
            return Err(Refused::invalid(
                "the parameter args must be a JSON object with all arguments; it cannot be combined with arg",
            ));
        }
    };
    let mut events = Events::new(&client, query)?;
    // An error before the first reply gets a status of its own.
    let first = loop {
        if let Some(first) = events.next().await? {
            break first;
        }
    };
    let audience = client.audience();
    let rest = unfold(Some(events), move |events| async move {
        let mut events = events?;
        Some(match events.next().await {
            Ok(event) => (event.unwrap_or_else(|| ALIVE.to_owned()), Some(events)),
            Err(refused) => (error_event(audience.adapt(refused), ""), None),
        })
    });
    Ok(endless(iter([first]).chain(rest)))
}

/// The events of a live query, as text.
struct Events {
    queries: Queries,
    interruptions: Interruptions,
    permit: Arc<ConnectionPermit>,
    /// Memory of the last event, until the client has taken it.
    telling: Option<MemoryPermit>,
}

impl Events {
    fn new<S: Service>(client: &Client<'_, S>, query: Query) -> Result<Self, Refused> {
        let mut queries = Queries::new(client)?;
        queries.subscribe(ID, query)?;
        Ok(Self {
            queries,
            interruptions: Interruptions::new(client.shared, client.caller, stopping),
            permit: Arc::clone(client.permit),
            telling: None,
        })
    }

    /// `None` if there was none for a while. An error ends the query.
    async fn next(&mut self) -> Result<Option<String>, Refused> {
        // The next event is asked for only after the client has taken the last one.
        self.telling = None;
        let update = poll_fn(|context| self.queries.poll_update(context));
        let Some(update) = self.interruptions.wait(update).await?.transpose()? else {
            return Ok(None);
        };
        let Some(change) = update.changes.last() else {
            return Ok(None);
        };
        let (name, data) = change.event()?;
        self.telling = self.permit.take_soon(data.get().len()).await;
        // JSON has no line breaks. One would end the data.
        let revision = update.revision;
        Ok(Some(format!(
            "event: {name}\nid: {revision}\ndata: {data}\n\n"
        )))
    }
}
