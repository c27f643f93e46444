//! Answers queries of the feed of changed rows.

use hostd_gateway::Caller;
use hostd_protocol::CallError;
use hostd_protocol::rows::feed::{FeedPage, FeedQuery};

use super::Service;

impl Service {
    /// Reads a page as a long query. The check of `admin` has had a read barrier, so no page is older than the one before.
    pub(super) async fn feed_page(
        &self,
        caller: &Caller,
        query: FeedQuery,
    ) -> Result<FeedPage, CallError> {
        self.refuse_while_quarantined()?;
        let (view, keys) = (self.views.latest(), self.replica.changed_keys());
        let read = move || Ok(view.watches().feed_page(&keys, &query));
        self.read_in_turn(caller, read).await?
    }
}
