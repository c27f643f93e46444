//! Answers queries of the feed of changed rows.

use hostd_gateway::Caller;
use hostd_protocol::CallError;
use hostd_protocol::rows::feed::{FeedPage, FeedQuery};

use super::core::Core;
use super::read_snapshots::read_in_turn;

/// Reads a page as a long query. The check of `admin` has had a read barrier, so no page is older than the one before.
pub(super) async fn feed_page(
    core: &Core,
    caller: &Caller,
    query: FeedQuery,
) -> Result<FeedPage, CallError> {
    core.gate.refuse_while_quarantined()?;
    let (view, keys) = (core.views.latest(), core.replica.changed_keys());
    let read = move || Ok(view.watches().feed_page(&keys, &query));
    read_in_turn(core, caller, read).await?
}
