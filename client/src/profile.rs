//! What the commands of plugins have used. It needs an admin.

pub use hostd_protocol::profile::{NodeProfile, PluginProfile, Profiles, Usage};
use hostd_protocol::{CallError, Request, Response};

use crate::client::Client;
use crate::failure;

impl Client {
    /// The counters of each member, since its process started.
    pub async fn plugin_profiles(&self) -> Result<Profiles, CallError> {
        match self.ask(Request::Profile).await? {
            Response::Profile(profiles) => Ok(profiles),
            _ => Err(failure::unexpected()),
        }
    }
}
