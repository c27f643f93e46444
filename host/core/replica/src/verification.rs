//! Answers questions about the rows on this node's disk. During one comparison of the members it keeps the checkpoint, so that
//! a large state can be compared while newer checkpoints are made. It must not know how answers are compared.

use std::{collections::BTreeMap, sync::Arc};

use hostd_machine::{Fault, Names, Rows, RowsQuestion, Verifier};
use hostd_protocol::{Failure, FailureCode};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant, timeout_at};

use crate::{
    cluster::{Cluster, misunderstood},
    messages::{PeerRequest, PeerResponse, Refusal},
    meter::Meter,
};

/// How long a checkpoint is retained after the last request. Meanwhile the disk keeps rows that later checkpoints have
/// replaced.
const RETENTION: Duration = Duration::from_secs(30);

/// Checkpoints that are retained at the same time. There can be several if verifications run on several nodes.
const RETAINED_MAX: usize = 2;

/// Checkpoints by log index, with the time of the last request.
type RetainedCheckpoints = BTreeMap<u64, (Arc<Rows>, Instant)>;

/// Answers a verification from the rows on this node's disk.
pub(crate) struct StoredRows {
    cluster: Arc<Cluster>,
    verifier: Verifier,
    /// One request at a time, because each may read all rows.
    reading: tokio::sync::Mutex<()>,
    /// Rows that this node has read since it started.
    read_here: Meter,
    retained: Arc<Mutex<RetainedCheckpoints>>,
}

impl StoredRows {
    pub(crate) fn new(cluster: &Arc<Cluster>, verifier: Verifier) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            verifier,
            reading: tokio::sync::Mutex::default(),
            read_here: Meter::default(),
            retained: Arc::default(),
        })
    }

    /// Answers a request about rows. The time that it allows is cut to `within_max`.
    pub(crate) async fn answer(
        &self,
        request: PeerRequest,
        within_max: Duration,
    ) -> Result<PeerResponse, Refusal> {
        let until = |within: Duration| Instant::now() + within.min(within_max);
        match request {
            PeerRequest::Rows {
                checkpoint,
                question,
                within,
            } => {
                let reach_by = until(within.min(REACH_MAX));
                let end = tokio::time::sleep_until(until(within));
                self.rows_until(checkpoint, question, reach_by, end).await
            }
            PeerRequest::RowsWhilePolled {
                checkpoint,
                question,
                reach_within,
            } => {
                let (reach_by, end) = (until(reach_within), self.released(checkpoint));
                self.rows_until(checkpoint, question, reach_by, end).await
            }
            PeerRequest::RowsRead { checkpoint } => {
                // Keeps the checkpoint for further questions.
                drop(self.retained(checkpoint));
                Ok(PeerResponse::RowsRead(self.read_here.get()))
            }
            _ => Err(misunderstood()),
        }
    }

    async fn rows_until(
        &self,
        checkpoint: u64,
        question: RowsQuestion,
        reach_by: Instant,
        end: impl Future<Output = ()>,
    ) -> Result<PeerResponse, Refusal> {
        let rows = if let Some(rows) = self.retained(checkpoint) {
            rows
        } else {
            self.reach(checkpoint, reach_by).await?;
            let rows = match self.verifier.latest() {
                Ok(rows) => Arc::new(rows),
                Err(fault) => return unreadable(&fault),
            };
            if rows.position().map(|position| position.index) != Some(checkpoint) {
                return Ok(PeerResponse::Passed);
            }
            self.retain(checkpoint, &rows);
            rows
        };
        // The thread stops reading when this future ends or is dropped.
        let read = Arc::new(self.read_here.clone());
        let wanted = Arc::downgrade(&read);
        let on_row = move || {
            let read = wanted
                .upgrade()
                .ok_or_else(|| Fault::Storage("cancelled".into()))?;
            read.add(1);
            Ok(())
        };
        let answer = async {
            let _turn = self.reading.lock().await;
            let answer = move || rows.answer_with(&question, &on_row);
            self.cluster.config().mode.beside(answer).await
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
        let there = self.cluster.state().progress().durable_at(checkpoint);
        match timeout_at(deadline, there).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(late("it is stopping")),
            Err(_) => Err(late("it has not reached the checkpoint in time")),
        }
    }

    fn retained(&self, checkpoint: u64) -> Option<Arc<Rows>> {
        let mut retained = self.retained.lock();
        let (rows, used) = retained.get_mut(&checkpoint)?;
        *used = Instant::now();
        Some(Arc::clone(rows))
    }

    /// Waits until a checkpoint is no longer retained.
    async fn released(&self, checkpoint: u64) {
        while self.retained.lock().contains_key(&checkpoint) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    fn retain(&self, checkpoint: u64, rows: &Arc<Rows>) {
        let mut retained = self.retained.lock();
        if retained.len() == RETAINED_MAX {
            let idlest = retained.iter().min_by_key(|(_, (_, used))| *used);
            let idlest = idlest.map(|(index, _)| *index);
            retained.retain(|index, _| Some(*index) != idlest);
        }
        retained.insert(checkpoint, (Arc::clone(rows), Instant::now()));
        // A weak reference, so that this task does not keep a dropped replica's state.
        let weak = Arc::downgrade(&self.retained);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(RETENTION).await;
                let Some(retained) = weak.upgrade() else {
                    return;
                };
                let mut retained = retained.lock();
                match retained.get(&checkpoint) {
                    Some((_, used)) if used.elapsed() < RETENTION => {}
                    _ => {
                        retained.remove(&checkpoint);
                        return;
                    }
                }
            }
        });
    }

    /// The names of the plugins on this node. A plugin without a name is shown by its number.
    pub(crate) async fn names(&self) -> Names {
        let verifier = self.verifier.clone();
        let names = move || verifier.latest()?.names();
        let names = self.cluster.config().mode.beside(names).await;
        names.and_then(Result::ok).unwrap_or_default()
    }
}

/// How long a node may take to reach the checkpoint that it is asked about.
const REACH_MAX: Duration = Duration::from_secs(30);

fn unreadable(fault: &Fault) -> Result<PeerResponse, Refusal> {
    match fault {
        Fault::Corrupt(_) => Ok(PeerResponse::Damaged(fault.to_string())),
        _ => Err(late(&format!("it cannot read its rows: {fault}"))),
    }
}

fn late(why: &str) -> Refusal {
    Refusal::untouched(Failure::new(FailureCode::Timeout, why))
}
