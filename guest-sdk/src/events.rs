//! Events for subscribers.

use core::fmt;
use core::marker::PhantomData;

use crate::Context;
use crate::bindings::hostd::plugin::events;
use crate::value::Value;

/// Names a topic whose events are of type `T`. [`#[plugin]`](macro@crate::plugin) makes a constant of it for each of its
/// `topics`.
pub struct TopicKind<T> {
    name: &'static str,
    payload: PhantomData<fn(&T)>,
}

impl<T> TopicKind<T> {
    #[doc(hidden)]
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            payload: PhantomData,
        }
    }
}

impl<T> Clone for TopicKind<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for TopicKind<T> {}

impl<T> fmt::Debug for TopicKind<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TopicKind({})", self.name)
    }
}

/// A topic whose events are of type `T`. Subscribers get them as JSON, without secret fields, once the command has taken
/// effect, and not at all if it is rejected.
///
/// ```no_run
/// use hostd_sdk::prelude::*;
///
/// #[derive(Record)]
/// struct Sale {
///     seat: String,
///     cents: u32,
/// }
///
/// struct Shop;
///
/// #[plugin(topics = [sold: Sale])]
/// impl Shop {
///     /// Sells a seat, and tells the subscribers of `sold/SHOW`.
///     #[write]
///     fn sell(ctx: &Context, show: &str, seat: String) {
///         ctx.topic(Self::SOLD).publish_under(show, &Sale { seat, cents: 900 });
///     }
/// }
/// # fn main() {}
/// ```
#[derive(Debug)]
pub struct Topic<'ctx, T> {
    kind: TopicKind<T>,
    context: PhantomData<&'ctx Context>,
}

impl<T: Value> Topic<'_, T> {
    pub(crate) fn new(kind: TopicKind<T>) -> Self {
        Self {
            kind,
            context: PhantomData,
        }
    }

    /// Publishes an event under the topic's name.
    pub fn publish(&self, payload: &T) {
        publish(self.kind.name, &payload.to_bytes());
    }

    /// Publishes an event under `name/suffix`, so that a client can subscribe to a part of the events.
    pub fn publish_under(&self, suffix: &str, payload: &T) {
        publish(&[self.kind.name, "/", suffix].concat(), &payload.to_bytes());
    }
}

/// Publishes `payload` under `topic`.
pub(crate) fn publish(topic: &str, payload: &[u8]) {
    events::publish(topic, payload);
}
