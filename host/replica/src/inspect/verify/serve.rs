//! Answers questions about the rows on this node's disk. During one comparison it keeps the checkpoint, so that a large
//! state can be compared while newer checkpoints are made.

use std::sync::Arc;

use hostd_machine::{Fault, RowsQuestion};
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
        let reach_by = deadline.min(Instant::now() + REACH_MAX);
        let expired = tokio::time::sleep_until(deadline);
        self.rows_until(checkpoint, question, reach_by, expired)
            .await
    }

    /// As [`Self::rows_here`], for as long as [`Self::rows_read`] keeps the checkpoint.
    pub(crate) async fn rows_while_polled(
        &self,
        checkpoint: u64,
        question: RowsQuestion,
        reach_by: Instant,
    ) -> Result<PeerResponse, Refusal> {
        let released = self.inner().verification.released(checkpoint);
        self.rows_until(checkpoint, question, reach_by, released)
            .await
    }

    /// Reports progress, and keeps the checkpoint for further questions.
    pub(crate) fn rows_read(&self, checkpoint: u64) -> PeerResponse {
        let verification = &self.inner().verification;
        drop(verification.retained(checkpoint));
        PeerResponse::RowsRead(verification.read_here.get())
    }

    async fn rows_until(
        &self,
        checkpoint: u64,
        question: RowsQuestion,
        reach_by: Instant,
        end: impl Future<Output = ()>,
    ) -> Result<PeerResponse, Refusal> {
        let verification = &self.inner().verification;
        let rows = if let Some(rows) = verification.retained(checkpoint) {
            rows
        } else {
            self.reach(checkpoint, reach_by).await?;
            let rows = match verification.verifier.latest() {
                Ok(rows) => Arc::new(rows),
                Err(fault) => return unreadable(&fault),
            };
            if rows.position().map(|position| position.index) != Some(checkpoint) {
                return Ok(PeerResponse::Passed);
            }
            verification.retain(checkpoint, &rows);
            rows
        };
        // The thread stops reading when this future ends or is dropped.
        let read = Arc::new(verification.read_here.clone());
        let wanted = Arc::downgrade(&read);
        let on_row = move || {
            let read = wanted
                .upgrade()
                .ok_or_else(|| Fault::Storage("cancelled".into()))?;
            read.add(1);
            Ok(())
        };
        let answer = async {
            let _turn = verification.reading.lock().await;
            let answer = move || rows.answer_with(&question, &on_row);
            self.inner().config.mode.beside(answer).await
        };
        tokio::select! {
            biased;
            answer = answer => match answer {
                Some(Ok(answer)) => Ok(PeerResponse::Rows(Box::new(answer))),
                Some(Err(fault)) => unreadable(&fault),
                None => Err(late("the thread that read them has panicked")),
            },
            () = end => Err(late("it has not read all its rows in time")),
        }
    }

    /// Waits until this node's disk has a checkpoint.
    async fn reach(&self, checkpoint: u64, deadline: Instant) -> Result<(), Refusal> {
        let there = self.inner().progress.durable_at(checkpoint);
        match timeout_at(deadline, there).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(late("it is stopping")),
            Err(_) => Err(late("it has not reached the checkpoint in time")),
        }
    }
}

fn unreadable(fault: &Fault) -> Result<PeerResponse, Refusal> {
    match fault {
        Fault::Corrupt(_) => Ok(PeerResponse::Damaged(fault.to_string())),
        _ => Err(late(&format!("it cannot read its rows: {fault}"))),
    }
}

fn late(why: &str) -> Refusal {
    Refusal::untouched(Failure::new(FailureCode::Timeout, why))
}
