//! What watchers and the feed read of a view: the keys that they begin with, and the rows that have changed.

mod feed;
pub(crate) mod initial_snapshot;
