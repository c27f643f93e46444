//! Answers questions about the rows on this node's disk. During one comparison it keeps the checkpoint, so that a large
//! state can be compared while newer checkpoints are made.

use std::sync::Arc;

use hostd_machine::RowsQuestion;
use hostd_protocol::{Failure, FailureCode};
use tokio::time::{Duration, Instant, timeout_at};

use crate::{
    messages::{PeerResponse, Refusal},
    replica::Replica,
};

/// How long a node may take to reach the checkpoint that it is asked about.
const REACH_MAX: Duration = Duration::from_secs(30);

impl Replica {
    /// Answers a question about the rows on this node's disk at a checkpoint, once it is there.
    pub(crate) async fn rows_here(
        &self,
        checkpoint: u64,
        question: RowsQuestion,
        deadline: Instant,
    ) -> Result<PeerResponse, Refusal> {
        let verification = &self.inner().verification;
        let rows = if let Some(rows) = verification.retained(checkpoint) {
            rows
        } else {
            self.reach(checkpoint, deadline).await?;
            let rows = match verification.verifier.latest() {
                Ok(rows) => Arc::new(rows),
                Err(fault) => return Ok(PeerResponse::Damaged(fault.to_string())),
            };
            if rows.position().map(|position| position.index) != Some(checkpoint) {
                return Ok(PeerResponse::Passed);
            }
            verification.retain(checkpoint, &rows);
            rows
        };
        let Ok(_turn) = timeout_at(deadline, verification.reading.lock()).await else {
            return Err(late("it already reads its rows for another comparison"));
        };
        let answer = self
            .inner()
            .config
            .mode
            .beside(move || rows.answer(&question));
        match timeout_at(deadline, answer).await {
            Ok(Some(Ok(answer))) => Ok(PeerResponse::Rows(Box::new(answer))),
            Ok(Some(Err(fault))) => Ok(PeerResponse::Damaged(fault.to_string())),
            Ok(None) => Err(late("the thread that read them has panicked")),
            Err(_) => Err(late("it has not read all its rows in time")),
        }
    }

    /// Waits until this node's disk has a checkpoint.
    async fn reach(&self, checkpoint: u64, deadline: Instant) -> Result<(), Refusal> {
        let there = self.inner().progress.durable_at(checkpoint);
        match timeout_at(deadline.min(Instant::now() + REACH_MAX), there).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(late("it is stopping")),
            Err(_) => Err(late("it has not reached the checkpoint in time")),
        }
    }
}

fn late(why: &str) -> Refusal {
    Refusal::untouched(Failure::new(FailureCode::Timeout, why))
}
