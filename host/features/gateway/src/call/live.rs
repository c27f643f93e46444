//! The live queries of one connection, for all frontends: their limits, their memory, and their replies in JSON.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::StreamExt as _;
use hostd_protocol::{Call, CallError, Failure, FailureCode};
use hostd_schema::Schema;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::Client;
use super::named::with_field;
use crate::admission::{ConnectionPermit, MemoryPermit};
use crate::answer::overloaded;
use crate::audience::Audience;
use crate::refused::Refused;
use crate::{Live, LiveReply, Service, Subscriptions};

/// Live queries of one WebSocket, or of one stream of QUIC.
const QUERIES_MAX: usize = 16_384;

/// Bytes of a live query's names and arguments. The node keeps them, and compares them with those of other queries.
pub(crate) const CALL_BYTES_MAX: usize = 64 << 10;

/// Memory of a live query besides its arguments, with a small reply.
const QUERY_BYTES: usize = 4 << 10;

/// Memory of an argument besides its bytes.
const ARGUMENT_BYTES: usize = 32;

/// What a client subscribes to.
pub(crate) struct Query {
    call: Call,
    typed: Option<Arc<Typed>>,
}

/// The command of a query whose arguments were named.
struct Typed {
    schema: Arc<Schema>,
    command: String,
}

impl From<Call> for Query {
    fn from(call: Call) -> Self {
        Self { call, typed: None }
    }
}

impl<S: Service> Client<'_, S> {
    /// Who reads its errors.
    pub(crate) fn audience(&self) -> Audience {
        self.shared.sites.audience(self.site.is_some())
    }

    /// A query with the arguments in `named`, which gets typed replies.
    pub(crate) async fn typed_query(
        &self,
        call: Call,
        named: Map<String, Value>,
    ) -> Result<Query, Refused> {
        let (schema, call) = self.with_arguments(call, named).await?;
        let command = call.command.clone();
        let typed = Some(Arc::new(Typed { schema, command }));
        Ok(Query { call, typed })
    }
}

/// The live queries of one connection.
pub(crate) struct Queries {
    live: Live,
    permit: Arc<ConnectionPermit>,
    open: BTreeMap<u64, Open>,
    audience: Audience,
}

struct Open {
    typed: Option<Arc<Typed>>,
    _memory: MemoryPermit,
}

/// The queries whose replies have changed at a revision.
pub(crate) struct Update {
    pub(crate) revision: u64,
    pub(crate) changes: Vec<Change>,
}

/// The new reply of a query, or the error that has ended it.
pub(crate) struct Change {
    pub(crate) id: u64,
    pub(crate) reply: Result<Arc<LiveReply>, CallError>,
    typed: Option<Arc<Typed>>,
    audience: Audience,
}

impl Change {
    /// The name and the data of its event.
    pub(crate) fn event(&self) -> Result<(&'static str, &RawValue), Refused> {
        let reply = self.reply.as_ref().map_err(|error| {
            let typed = self.typed.as_ref();
            let command = typed.and_then(|typed| typed.schema.command(&typed.command));
            let refused = with_field(error.clone().into(), command);
            self.audience.adapt(refused)
        })?;
        let name = match reply.outcome {
            Ok(_) => "reply",
            Err(_) => "rejected",
        };
        Ok((name, reply.json(self.typed.is_some(), self.audience)))
    }
}

impl Queries {
    /// None yet.
    pub(crate) fn new<S: Service>(client: &Client<'_, S>) -> Result<Self, CallError> {
        if *client.shared.stop.borrow() {
            return Err(stopping());
        }
        if client.permit.is_over_limit() {
            return Err(overloaded());
        }
        Ok(Self {
            live: client.shared.service.live(client.caller)?,
            permit: Arc::clone(client.permit),
            open: BTreeMap::new(),
            audience: client.audience(),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(crate) fn has(&self, id: u64) -> bool {
        self.open.contains_key(&id)
    }

    /// For [`Subscriptions::sync`].
    pub(crate) fn subscriptions(&self) -> Arc<dyn Subscriptions> {
        Arc::clone(&self.live.subscriptions)
    }

    /// Adds a query with an id that no other has.
    pub(crate) fn subscribe(&mut self, id: u64, query: Query) -> Result<(), CallError> {
        let Query { call, typed } = query;
        let names = call.command.len() + call.plugin.as_ref().map_or(0, String::len);
        let arguments = call.arguments.iter().map(|argument| argument.len());
        let bytes = names + arguments.sum::<usize>();
        if bytes > CALL_BYTES_MAX {
            return Err(too_large(bytes));
        }
        if self.open.len() >= QUERIES_MAX {
            let message = format!(
                "a connection can have {QUERIES_MAX} live queries; cancel some, or open another connection"
            );
            return Err(Failure::new(FailureCode::Overloaded, message).into());
        }
        // The node has the call once to run it, and once to find equal ones.
        let bytes = QUERY_BYTES + 2 * (bytes + call.arguments.len() * ARGUMENT_BYTES);
        let open = Open {
            typed,
            _memory: self.permit.take(bytes).ok_or_else(overloaded)?,
        };
        self.open.insert(id, open);
        self.live.subscriptions.subscribe(id, call);
        Ok(())
    }

    /// Ends a query, if there is one with this id.
    pub(crate) fn cancel(&mut self, id: u64) {
        if self.open.remove(&id).is_some() {
            self.live.subscriptions.cancel(id);
        }
    }

    /// Ends all queries, and returns their ids.
    pub(crate) fn into_ids(mut self) -> impl Iterator<Item = u64> {
        take(&mut self.open).into_keys()
    }

    /// The next update. After an error there is none: all queries have ended.
    pub(crate) fn poll_update(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Update, CallError>> {
        let update = ready!(self.live.updates.poll_next_unpin(context)).ok_or_else(stopping)??;
        let changes = update.replies.into_iter().filter_map(|(id, reply)| {
            let typed = self.open.get(&id)?.typed.clone();
            if reply.is_err() {
                self.open.remove(&id);
            }
            Some(Change {
                id,
                reply,
                typed,
                audience: self.audience,
            })
        });
        Poll::Ready(Ok(Update {
            revision: update.revision,
            changes: changes.collect(),
        }))
    }
}

/// The error that ends a live query when the node stops.
pub(crate) fn stopping() -> CallError {
    let message = "this node is stopping; subscribe at another node, or here after its restart";
    Failure::new(FailureCode::Unreachable, message).into()
}

/// The error for a live query of so many bytes.
pub(crate) fn too_large(bytes: usize) -> CallError {
    let message = format!(
        "the arguments of a live query can have {CALL_BYTES_MAX} bytes, and these have {bytes}"
    );
    Failure::new(FailureCode::TooLarge, message).into()
}
