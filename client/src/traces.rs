//! Failed and slow requests. It needs an admin.

pub use hostd_protocol::traces::{Line, TraceQuery, Traces};
use hostd_protocol::{CallError, Request, Response};

use crate::client::Client;
use crate::failure;

impl Client {
    /// The lines that requests have left at all members.
    pub async fn traces(&self, query: TraceQuery) -> Result<Traces, CallError> {
        match self.ask(Request::Traces(Box::new(query))).await? {
            Response::Traces(traces) => Ok(*traces),
            _ => Err(failure::unexpected()),
        }
    }
}
