//! Logs checkpoints, when they are due and on request.
//!
//! A node that reaches a checkpoint before its last one is on disk applies nothing until it is. So the leader logs one at a
//! time, and only when the last one is on its own disk and those of a majority. Meanwhile it throttles writes.

use std::{
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

use hostd_protocol::{Entry, Failure};
use tokio::time::Instant;

use super::{
    divergence,
    turns::{CHECK_INTERVAL, Turns},
};
use crate::{
    cluster::{Cluster, misunderstood},
    messages::{PeerRequest, PeerResponse, Refusal},
    proposer::Proposer,
    raft::log_store::LogStore,
    reads::ReadPath,
    state::State,
    writes::{LowDisk, no_space},
};

/// A checkpoint is also due when a restart would read so much of the state, but at most once in this time: each one adds
/// runs that have to be merged.
const REPLAY_READ_BYTES: u64 = 160 << 20;
const REPLAY_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The last checkpoint that was applied.
struct LastCheckpoint {
    index: u64,
    at: Instant,
    /// Bytes that had been logged when this was noticed.
    logged_bytes: u64,
    /// The last term in which this node, as the leader, has applied the entries of all earlier terms.
    caught_up_in: u64,
}

impl LastCheckpoint {
    /// What a replica begins with.
    fn none() -> Self {
        Self {
            index: 0,
            at: Instant::now(),
            logged_bytes: 0,
            caught_up_in: 0,
        }
    }

    /// Updates it, if a newer one was applied. Returns the bytes that were logged since.
    fn update(&mut self, index: u64, logged_bytes: u64) -> u64 {
        if self.index != index {
            *self = Self {
                index,
                at: Instant::now(),
                logged_bytes,
                ..*self
            };
        }
        logged_bytes.saturating_sub(self.logged_bytes)
    }
}

/// Logs one checkpoint at a time.
pub(crate) struct Checkpoints {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    reads: Arc<ReadPath>,
    low_disk: Arc<LowDisk>,
    proposer: Proposer,
    log: LogStore,
    /// Held while one is logged. The value is when this node proposed its last one.
    checkpointing: tokio::sync::Mutex<Option<Instant>>,
}

impl Checkpoints {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        reads: &Arc<ReadPath>,
        low_disk: &Arc<LowDisk>,
        proposer: Proposer,
        log: LogStore,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            reads: Arc::clone(reads),
            low_disk: Arc::clone(low_disk),
            proposer,
            log,
            checkpointing: tokio::sync::Mutex::default(),
        })
    }

    /// Makes a checkpoint now, on every node.
    pub(crate) async fn checkpoint(&self, deadline: Instant) -> Result<u64, Failure> {
        let attempt = || async {
            let Some(leader) = self.cluster.other_leader()? else {
                return self.checkpoint_here().await;
            };
            let request = PeerRequest::Checkpoint;
            match self.cluster.ask_leader(leader, request, deadline).await? {
                PeerResponse::Checkpoint(index) => Ok(index),
                _ => Err(misunderstood()),
            }
        };
        self.cluster.retry(deadline, true).run(attempt).await
    }

    /// Asks for a checkpoint of all entries that this node has applied, and waits until it is on this node's disk or
    /// `within` has passed.
    pub(crate) async fn checkpoint_before_stop(&self, within: Duration) {
        let progress = self.state.progress();
        let applied = self.state.applied_index();
        if !progress.dirty.load(Ordering::Relaxed) || self.cluster.other_leader().is_err() {
            return;
        }
        let deadline = Instant::now() + within;
        let reason = tokio::select! {
            biased;
            // Any checkpoint will do, also that of another node that stops.
            _ = progress.durable_at(applied) => return,
            Err(failure) = self.checkpoint(deadline) => failure.message,
            () = tokio::time::sleep_until(deadline) => format!("it takes more than {within:?}"),
        };
        tracing::info!(
            reason,
            "not waiting for a checkpoint; the next start replays the log"
        );
    }

    pub(crate) async fn checkpoint_here(&self) -> Result<u64, Refusal> {
        self.make_checkpoint().await?;
        Ok(*self.state.progress().checkpoint.borrow())
    }

    /// Logs the checkpoints that are due, until the replica stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut turns = Turns::new(&self.cluster);
        let mut last = LastCheckpoint::none();
        while turns.begin().await {
            let due_in = tokio::select! {
                biased;
                due_in = self.checkpoint_if_due(&mut last) => due_in,
                // This ends the throttling, so waiting writes go to the next leader at once.
                _ = turns.until_leader_is(false) => Ok(CHECK_INTERVAL),
            };
            turns.rest(due_in).await;
        }
    }

    /// The size of the changes at which a checkpoint is due. Throttled writes add up to three times as much, and the machine
    /// begins to refuse commands at half of its limit.
    fn due_bytes(&self) -> u64 {
        let limit = self.state.latest().limits().overlay_bytes_max;
        self.cluster.config().checkpoint.bytes.min(limit / 8)
    }

    /// Returns when to check again.
    async fn checkpoint_if_due(&self, last: &mut LastCheckpoint) -> Result<Duration, Refusal> {
        let policy = self.cluster.config().checkpoint;
        let mut proposed_at = self.checkpointing.lock().await;
        // A small command can make a large change, so both the log and the changes are limited. The log may be
        // larger: rows that are written again and again then go to disk less often.
        let index = *self.state.progress().checkpoint.borrow();
        let is_full = last.update(index, self.log.appended_bytes()) / 2 >= policy.bytes
            || self.state.latest().overlay_bytes() >= self.due_bytes();
        let age = last.at.elapsed();
        if !self.state.progress().dirty.load(Ordering::Relaxed)
            || self.state.latest().cluster().is_none()
            || self.awaits_free_space()
        {
            return Ok(policy.interval);
        }
        let reads_much = || {
            age >= REPLAY_INTERVAL_MIN && self.state.latest().replay_reads_over(REPLAY_READ_BYTES)
        };
        if !is_full && age < policy.interval && !reads_much() {
            return Ok(policy.interval.saturating_sub(age));
        }
        // An earlier leader's checkpoint may be in the log, not yet applied here.
        let term = self.cluster.leadership().borrow().term;
        if last.caught_up_in != term {
            self.reads.apply_own_log().await?;
            last.caught_up_in = term;
            return Ok(Duration::ZERO);
        }
        *proposed_at = Some(self.log_checkpoint().await?);
        Ok(policy.interval)
    }

    /// Whether the last checkpoint still waits for free space on this node's disk. After another one, nothing more could be
    /// applied, and so nothing could be read.
    fn awaits_free_space(&self) -> bool {
        self.low_disk.is_on() && self.is_being_written()
    }

    /// Whether the last checkpoint is not on this node's disk yet.
    fn is_being_written(&self) -> bool {
        let durable = self.state.progress().durable.borrow().position;
        let durable = durable.map_or(0, |position| position.index);
        *self.state.progress().checkpoint.borrow() > durable
    }

    /// Logs a checkpoint and waits until it is applied here.
    pub(crate) async fn make_checkpoint(&self) -> Result<(), Refusal> {
        if self.awaits_free_space() {
            // Usually the last one is only being written, which takes milliseconds.
            let last = *self.state.progress().checkpoint.borrow();
            let written = self.state.progress().durable_at(last);
            if !matches!(
                tokio::time::timeout(CHECK_INTERVAL, written).await,
                Ok(Some(_))
            ) {
                return Err(Refusal::untouched(no_space(self.cluster.config())));
            }
        }
        let asked_at = Instant::now();
        let mut proposed_at = self.checkpointing.lock().await;
        // Requests that have waited together share a checkpoint.
        if *proposed_at <= Some(asked_at) {
            *proposed_at = Some(self.log_checkpoint().await?);
        }
        Ok(())
    }

    /// Waits for the last checkpoint, and logs the next. Returns when it was proposed. The caller holds `checkpointing`.
    async fn log_checkpoint(&self) -> Result<Instant, Refusal> {
        let throttling = OnceLock::new();
        let throttle = || {
            let overlay_bytes = self.state.latest().overlay_bytes();
            throttling.get_or_init(|| self.proposer.throttle(self.due_bytes(), overlay_bytes));
        };
        if self.is_being_written() {
            throttle();
        }
        let previous = divergence::agreed(&self.cluster, &throttle).await;
        // A checkpoint may be requested as soon as this node leads.
        self.state.clock().known().await;
        let entry = Entry::Checkpoint {
            time: self.proposer.time(),
            previous,
        };
        let proposed_at = Instant::now();
        self.proposer.propose_entry(entry).await?;
        Ok(proposed_at)
    }
}
