//! The live queries of a connection. One that has never had any has nothing of this but a pointer.

use std::collections::BTreeMap;
use std::task::{Context, Poll};

use futures_util::future::{AbortHandle, Abortable, BoxFuture, FutureExt as _, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use hostd_protocol::CallError;
use serde::Serialize;
use serde_json::value::RawValue;

use super::answer::{Answer, Barrier};
use super::request::CallRequest;
use super::wire::Wire;
use crate::Service;
use crate::admission::RequestPermit;
use crate::answer::overloaded;
use crate::call::Client;
use crate::call::live::{Queries, Query, Update};
use crate::refused::Refused;

/// Bytes of an event besides its data.
const EVENT_BYTES: usize = 96;

type Converted = (u64, Result<Query, Refused>);

pub(super) struct LiveQueries<'a> {
    queries: Queries,
    barrier: &'a Barrier,
    /// Queries whose named arguments are being converted, which may wait for the node to catch up.
    converting: FuturesUnordered<Abortable<BoxFuture<'a, Converted>>>,
    handles: BTreeMap<u64, AbortHandle>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Sent<'a> {
    Event {
        id: u64,
        event: &'static str,
        revision: &'a str,
        data: &'a RawValue,
    },
    Error(Answer),
}

impl<'a> LiveQueries<'a> {
    pub(super) fn new<S: Service>(
        client: &Client<'_, S>,
        barrier: &'a Barrier,
    ) -> Result<Self, CallError> {
        Ok(Self {
            queries: Queries::new(client)?,
            barrier,
            converting: FuturesUnordered::new(),
            handles: BTreeMap::new(),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queries.is_empty() && self.handles.is_empty()
    }

    pub(super) fn has(&self, id: u64) -> bool {
        self.queries.has(id) || self.handles.contains_key(&id)
    }

    /// Begins a query. `permit` has the memory of its request.
    pub(super) fn subscribe<S: Service>(
        &mut self,
        client: &'a Client<'a, S>,
        id: u64,
        request: CallRequest,
        permit: RequestPermit,
    ) -> Result<(), Refused> {
        let CallRequest { call, named, .. } = request;
        let Some(named) = named else {
            drop(permit);
            return self.start(id, call.into());
        };
        let converted = async move {
            let query = client.typed_query(call, named).await;
            drop(permit);
            (id, query)
        };
        let (converted, handle) = abortable(converted.boxed());
        self.converting.push(converted);
        self.handles.insert(id, handle);
        Ok(())
    }

    fn start(&mut self, id: u64, query: Query) -> Result<(), Refused> {
        self.queries.subscribe(id, query)?;
        self.update_barrier();
        Ok(())
    }

    pub(super) fn cancel(&mut self, id: u64) {
        if let Some(handle) = self.handles.remove(&id) {
            handle.abort();
        }
        self.queries.cancel(id);
        self.update_barrier();
    }

    fn update_barrier(&self) {
        let subscriptions = (!self.queries.is_empty()).then(|| self.queries.subscriptions());
        *self.barrier.0.lock() = subscriptions;
    }

    /// Ends all queries, and returns their ids.
    pub(super) fn into_ids(self) -> impl Iterator<Item = u64> {
        *self.barrier.0.lock() = None;
        self.queries.into_ids().chain(self.handles.into_keys())
    }

    /// Starts a query or queues an update, and returns whether one was ready. An error ends all queries. Sets `has_failed` if
    /// one query ends with an error that blames this node.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
        wire: &mut Wire<'_>,
        has_failed: &mut bool,
    ) -> Result<bool, CallError> {
        // First, so that queries that arrive together get their first replies together.
        if let Poll::Ready(Some(converted)) = self.converting.poll_next_unpin(context) {
            if let Ok((id, query)) = converted {
                self.handles.remove(&id);
                if let Err(refused) = query.and_then(|query| self.start(id, query)) {
                    let answer = Answer::error(id, refused);
                    *has_failed |= answer.blames_node();
                    wire.push(&answer);
                }
            }
            return Ok(true);
        }
        let Poll::Ready(update) = self.queries.poll_update(context)? else {
            return Ok(false);
        };
        self.queue(&update, wire, has_failed);
        if self.queries.is_empty() {
            self.update_barrier();
        }
        Ok(true)
    }

    /// Queues an update as one message. It cannot wait for memory, because the answer to a later write would overtake it.
    fn queue(&mut self, update: &Update, wire: &mut Wire<'_>, has_failed: &mut bool) {
        let events = update.changes.iter().filter_map(|one| one.event().ok());
        let bytes = events.map(|(_, data)| EVENT_BYTES + data.get().len());
        let fits = wire.reserve(bytes.sum());
        let revision = &update.revision.to_string();
        wire.push_together(update.changes.iter().map(|change| {
            let id = change.id;
            match change.event() {
                Ok((event, data)) if fits => Sent::Event {
                    id,
                    event,
                    revision,
                    data,
                },
                Ok(_) => {
                    self.queries.cancel(id);
                    Sent::Error(Answer::error(id, overloaded()))
                }
                Err(refused) => {
                    let answer = Answer::error(id, refused);
                    *has_failed |= answer.blames_node();
                    Sent::Error(answer)
                }
            }
        }));
    }
}
