//! The requests that are still in the outbox, for invariants.

use core::fmt;
use core::marker::PhantomData;

use super::{AsContext, FromJson, Handler};
use crate::arguments::take_word;
use crate::bindings::hostd::plugin::pending;
use crate::{Rejection, Result, Value, View};

impl View {
    /// The requests whose response this handler has yet to take. A request that has failed and waits for an operator
    /// counts too.
    ///
    /// Only an [invariant](macro@crate::invariant) can read them: any other call traps.
    pub fn pending<C: Value>(&self, handler: Handler<C>) -> Pending<'_, C> {
        Pending {
            handler,
            view: PhantomData,
        }
    }

    /// The plugin's requests to an endpoint, with or without a handler, the oldest first. Otherwise as [`View::pending`].
    pub fn pending_requests(&self, endpoint: &str) -> Vec<PendingRequest> {
        let packed = pending::requests(endpoint);
        let mut items = items(&packed);
        let next = || {
            Some(PendingRequest {
                method: String::from_utf8_lossy(items.next()?).into(),
                path: String::from_utf8_lossy(items.next()?).into(),
                body: items.next()?.to_vec(),
            })
        };
        core::iter::from_fn(next).collect()
    }
}

/// The pending requests of one handler, from [`View::pending`].
#[derive(Debug)]
pub struct Pending<'view, C> {
    handler: Handler<C>,
    view: PhantomData<&'view View>,
}

impl<C: Value> Pending<'_, C> {
    /// How many have this context.
    pub fn count(&self, context: &(impl AsContext<C> + ?Sized)) -> usize {
        pending::count(self.handler.name, &context.to_context()) as usize
    }

    /// The context of each, the oldest first.
    ///
    /// # Panics
    /// If an earlier version has stored a context that the handler cannot read.
    pub fn contexts(&self) -> Vec<C> {
        let name = self.handler.name;
        let decode = |context| {
            C::decode(context).unwrap_or_else(|| {
                panic!("the handler '{name}' cannot read the context of a pending request")
            })
        };
        let packed = pending::contexts(name);
        items(&packed).map(decode).collect()
    }
}

/// A request in the outbox, from [`View::pending_requests`].
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingRequest {
    /// Such as `POST`.
    pub method: String,
    /// What follows the endpoint's URL, with the query.
    pub path: String,
    /// Empty if it has none.
    pub body: Vec<u8>,
}

impl PendingRequest {
    /// Reads the body as JSON. The rejection is `bad_request` if it is not a `T`.
    pub fn json<T: FromJson>(&self) -> Result<T> {
        T::from_json_body(&self.body).map_err(|error| {
            let message = format!("the request's body is not the expected JSON: {error}");
            Rejection::new("bad_request", message)
        })
    }
}

/// Leaves out path and body, which may be secrets.
impl fmt::Debug for PendingRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "PendingRequest({}, {} bytes)",
            self.method,
            self.body.len()
        )
    }
}

fn items(mut packed: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || take_word(&mut packed))
}
