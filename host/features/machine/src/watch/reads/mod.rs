//! What watchers and the feed read of a view: the keys that they begin with, and the rows that have changed.

mod feed;
pub(crate) mod initial_snapshot;

use crate::view::View;

/// Reads the keys that a watch begins with, and the feed.
pub struct WatchesReader<'a> {
    pub(crate) view: &'a View,
}
