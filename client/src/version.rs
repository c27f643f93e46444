//! Checks the cluster version before a request that older nodes do not know.

use hostd_protocol::{CallError, Failure, FailureCode, Request, Response};

use crate::client::Client;
use crate::failure;
use crate::request::Plan;

impl Client {
    /// Fails unless the cluster has this version: an older node would close the connection without an answer. `lack` says
    /// what an older hostd does not do, such as "has no outbox".
    pub(crate) async fn require_version(&self, version: u32, lack: &str) -> Result<(), CallError> {
        let status = self.ask(Request::Status { all: false }, Plan::READ).await?;
        let Response::Status(nodes) = status else {
            return Err(failure::unexpected());
        };
        let mut engines = nodes.iter().filter_map(|node| node.engine.as_ref());
        if engines.any(|engine| engine.rules >= version) {
            return Ok(());
        }
        let message = format!(
            "a node of this cluster runs an older hostd that {lack}: upgrade it first; `hostctl status` shows the versions"
        );
        Err(Failure::new(FailureCode::Unsupported, message).into())
    }
}
