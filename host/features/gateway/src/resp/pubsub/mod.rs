//! Pub/sub and keyspace notifications. `channel` translates channels into watches, `merge` orders the items of several
//! watches, and `subscriptions` has the subscriptions of a connection and of the node.

pub(super) mod channel;
pub(super) mod keyspace;
mod merge;
pub(super) mod subscriptions;
