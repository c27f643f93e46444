//! The output and the failures of plugins. It needs an admin.

pub use hostd_protocol::plugin_logs::{Level, Line, Logs, LogsQuery, Place};
use hostd_protocol::{CallError, Request, Response};

use crate::client::Client;
use crate::failure;

impl Client {
    /// The lines of a plugin from all members, each once. To follow them, ask again with [`Logs::cursor`].
    pub async fn plugin_logs(&self, query: LogsQuery) -> Result<Logs, CallError> {
        match self.ask(Request::PluginLogs(Box::new(query))).await? {
            Response::PluginLogs(logs) => Ok(*logs),
            _ => Err(failure::unexpected()),
        }
    }
}
