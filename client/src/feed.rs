//! The feed of changed rows. It must not know what rows contain.

pub use hostd_protocol::rows::feed::*;
use hostd_protocol::{CallError, Request, Response};

use crate::client::Client;
use crate::failure;

impl Client {
    /// The rows that have changed since a position. It does not wait for changes. Needs the rule `admin`.
    pub async fn feed(&self, query: FeedQuery) -> Result<FeedPage, CallError> {
        match self.ask(Request::Feed(Box::new(query))).await? {
            Response::Feed(page) => Ok(*page),
            _ => Err(failure::unexpected()),
        }
    }
}
