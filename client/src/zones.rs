//! The cluster's time zones.

use hostd_protocol::zones::ZoneData;
use hostd_protocol::{CallError, Reply, Request, Response};

use crate::client::Client;
use crate::failure;

impl Client {
    /// The version of the time zones, such as `2026a`; `None` until a plugin needs them.
    pub async fn zones_version(&self) -> Result<Option<String>, CallError> {
        match self.ask(Request::ZonesVersion).await? {
            Response::Reply(Reply::Text(version)) => Ok(Some(version)),
            Response::Reply(Reply::Nil) => Ok(None),
            _ => Err(failure::unexpected()),
        }
    }

    /// Replaces the rules of these time zones, on all nodes with one log entry.
    pub async fn update_zones(&self, data: ZoneData) -> Result<(), CallError> {
        self.ask(Request::UpdateZones(Box::new(data)))
            .await
            .map(drop)
    }
}
