//! Requests about the past and its backup. It must not know archives.

use std::time::Duration;

pub use hostd_protocol::backup::*;
pub use hostd_protocol::erasure::{Erasure, Hold};
pub use hostd_protocol::past::*;
use hostd_protocol::{CallError, NodeId, Request, Response};

use crate::client::Client;
use crate::failure;

/// The shortest deadline of a question, for which a node may replay its whole log.
const REPLAY_TIMEOUT: Duration = Duration::from_mins(5);

impl Client {
    /// What each member says of its continuous backup, sorted by node.
    pub async fn backup_status(&self) -> Result<Vec<(NodeId, MemberBackup)>, CallError> {
        match self.ask(Request::Backups).await? {
            Response::Backups(members) => Ok(members),
            _ => Err(failure::unexpected()),
        }
    }

    /// How far deleted data are erased, or `None` if erasure is off.
    pub async fn erasure_status(&self) -> Result<Option<Erasure>, CallError> {
        match self.ask(Request::Erasure).await? {
            Response::Erasure(erasure) => Ok(erasure),
            _ => Err(failure::unexpected()),
        }
    }

    /// Asks one node about the past that its log reaches, and waits at least five minutes for the answer unless the
    /// question [is cheap](Question::is_cheap). Needs the rule `admin`.
    pub async fn past(&self, question: Question) -> Result<Answer, CallError> {
        let timeout = if question.is_cheap() {
            self.inner.timeout
        } else {
            self.inner.timeout.max(REPLAY_TIMEOUT)
        };
        let request = Request::Past(Box::new(question));
        match self.ask_within(request, timeout).await? {
            Response::Past(answer) => Ok(*answer),
            _ => Err(failure::unexpected()),
        }
    }
}
