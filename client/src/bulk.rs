//! Replacing whole tables and taking imports back, for admins.

use std::time::Duration;

pub use hostd_protocol::rows::bulk::*;
use hostd_protocol::{CallError, Request, Response};

use crate::client::{Client, random_key};
use crate::failure;

/// The shortest deadline of a step, which may wait for a checkpoint or an election.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

impl Client {
    /// The rows that are kept beside the tables of all plugins, the oldest first.
    pub async fn kept_rows(&self) -> Result<Vec<Kept>, CallError> {
        match self.ask(Request::KeptRows).await? {
            Response::KeptRows(kept) => Ok(kept),
            _ => Err(failure::unexpected()),
        }
    }

    /// Runs an action to its end, exactly once. `on_step` gets each step before the last.
    pub async fn change_tables(
        &self,
        plugin: &str,
        action: Action,
        mut on_step: impl FnMut(Stepped),
    ) -> Result<Stepped, CallError> {
        let change = Box::new(BulkChange {
            action,
            plugin: plugin.into(),
            once: random_key()?,
        });
        let timeout = self.inner.timeout.max(STEP_TIMEOUT);
        loop {
            let request = Request::Bulk(change.clone());
            let Response::Reply(reply) = self.ask_within(request, timeout).await? else {
                return Err(failure::unexpected());
            };
            let stepped = Stepped::from_reply(&reply).ok_or_else(failure::unexpected)?;
            if stepped.phase == Phase::Done {
                return Ok(stepped);
            }
            on_step(stepped);
        }
    }
}
