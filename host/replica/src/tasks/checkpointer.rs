//! Logs checkpoints, when they are due and on request.
//!
//! A node that reaches a checkpoint before its last one is on disk applies nothing until it is. So the leader logs one at a
//! time, and only when the last one is on its own disk and those of a majority. Meanwhile it throttles writes.

use std::{
    sync::{OnceLock, atomic::Ordering},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_protocol::{Entry, Failure};
use tokio::time::Instant;

use super::{
    divergence,
    turns::{CHECK_INTERVAL, Turns},
};
use crate::{
    messages::{PeerRequest, PeerResponse, Refusal},
    replica::{Replica, ReplicaInner, misunderstood},
};

/// A checkpoint is also due when a restart would read so much of the state, but at most once in this time: each one adds
/// runs that have to be merged.
const REPLAY_READ_BYTES: u64 = 160 << 20;
const REPLAY_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Logs the checkpoints that are due, until the replica stops.
pub(crate) async fn run(replica: Replica) {
    let mut turns = Turns::new(&replica);
    let mut last = LastCheckpoint::none();
    while turns.begin().await {
        let due_in = tokio::select! {
            biased;
            due_in = checkpoint_if_due(&replica, &mut last) => due_in,
            // This ends the throttling, so waiting writes go to the next leader at once.
            _ = turns.until_leader_is(false) => Ok(CHECK_INTERVAL),
        };
        turns.rest(due_in).await;
    }
}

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
    fn update(&mut self, inner: &ReplicaInner) -> u64 {
        let index = *inner.progress.checkpoint.borrow();
        let logged_bytes = inner.log.appended_bytes();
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

/// The size of the changes at which a checkpoint is due. Throttled writes add up to three times as much, and the machine
/// begins to refuse commands at half of its limit.
fn due_bytes(inner: &ReplicaInner) -> u64 {
    let limit = inner.views.latest().limits().overlay_bytes_max;
    inner.config.checkpoint.bytes.min(limit / 8)
}

/// Returns when to check again.
async fn checkpoint_if_due(
    replica: &Replica,
    last: &mut LastCheckpoint,
) -> Result<Duration, Refusal> {
    let inner = replica.inner();
    let policy = inner.config.checkpoint;
    let mut proposed_at = inner.checkpointing.lock().await;
    // A small command can make a large change, so both the log and the changes are limited. The log may be
    // larger: rows that are written again and again then go to disk less often.
    let is_full = last.update(inner) / 2 >= policy.bytes
        || inner.views.latest().overlay_bytes() >= due_bytes(inner);
    let age = last.at.elapsed();
    if !inner.progress.dirty.load(Ordering::Relaxed)
        || inner.views.latest().cluster().is_none()
        || awaits_free_space(replica)
    {
        return Ok(policy.interval);
    }
    let reads_much =
        || age >= REPLAY_INTERVAL_MIN && inner.views.latest().replay_reads_over(REPLAY_READ_BYTES);
    if !is_full && age < policy.interval && !reads_much() {
        return Ok(policy.interval.saturating_sub(age));
    }
    // An earlier leader's checkpoint may be in the log, not yet applied here.
    let term = replica.leadership().borrow().term;
    if last.caught_up_in != term {
        replica.apply_own_log().await?;
        last.caught_up_in = term;
        return Ok(Duration::ZERO);
    }
    *proposed_at = Some(log_checkpoint(replica).await?);
    Ok(policy.interval)
}

impl Replica {
    /// Makes a checkpoint now, on every node. Returns its log index, or that of one that was made since.
    #[inline(never)]
    pub fn checkpoint(&self, deadline: Instant) -> BoxFuture<'_, Result<u64, Failure>> {
        Box::pin(async move {
            let attempt = || async {
                match self.other_leader()? {
                    None => self.checkpoint_here().await,
                    Some(leader) => {
                        match self
                            .ask_leader(leader, PeerRequest::Checkpoint, deadline)
                            .await?
                        {
                            PeerResponse::Checkpoint(index) => Ok(index),
                            _ => Err(misunderstood()),
                        }
                    }
                }
            };
            self.retry(deadline, true).run(attempt).await
        })
    }

    /// Asks for a checkpoint of all entries that this node has applied, and waits until it is on this node's disk or
    /// `within` has passed. The next start, perhaps of another hostd, then does not run these entries again.
    ///
    /// The checkpoint goes through the log: it resets the plugins' memory, which all nodes must do at the same entry.
    #[inline(never)]
    pub fn checkpoint_before_stop(&self, within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let progress = &self.inner().progress;
            let applied = self.applied_index();
            if !progress.dirty.load(Ordering::Relaxed) || self.other_leader().is_err() {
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
        })
    }

    pub(crate) async fn checkpoint_here(&self) -> Result<u64, Refusal> {
        make_checkpoint(self).await?;
        Ok(*self.inner().progress.checkpoint.borrow())
    }
}

/// Whether the last checkpoint still waits for free space on this node's disk. After another one, nothing more could be
/// applied, and so nothing could be read.
fn awaits_free_space(replica: &Replica) -> bool {
    let inner = replica.inner();
    inner.low_disk.is_on() && is_being_written(inner)
}

/// Whether the last checkpoint is not on this node's disk yet.
fn is_being_written(inner: &ReplicaInner) -> bool {
    let durable = inner.progress.durable.borrow().position;
    let durable = durable.map_or(0, |position| position.index);
    *inner.progress.checkpoint.borrow() > durable
}

/// Logs a checkpoint and waits until it is applied here.
pub(crate) async fn make_checkpoint(replica: &Replica) -> Result<(), Refusal> {
    let inner = replica.inner();
    if awaits_free_space(replica) {
        // Usually the last one is only being written, which takes milliseconds.
        let last = *inner.progress.checkpoint.borrow();
        let written = inner.progress.durable_at(last);
        if !matches!(
            tokio::time::timeout(CHECK_INTERVAL, written).await,
            Ok(Some(_))
        ) {
            return Err(Refusal::untouched(replica.no_space()));
        }
    }
    let asked_at = Instant::now();
    let mut proposed_at = inner.checkpointing.lock().await;
    // Requests that have waited together share a checkpoint.
    if *proposed_at <= Some(asked_at) {
        *proposed_at = Some(log_checkpoint(replica).await?);
    }
    Ok(())
}

/// Waits for the last checkpoint, and logs the next. Returns when it was proposed. The caller holds `checkpointing`.
async fn log_checkpoint(replica: &Replica) -> Result<Instant, Refusal> {
    let inner = replica.inner();
    let throttling = OnceLock::new();
    let throttle = || {
        let overlay_bytes = inner.views.latest().overlay_bytes();
        throttling.get_or_init(|| inner.proposer.throttle(due_bytes(inner), overlay_bytes));
    };
    if is_being_written(inner) {
        throttle();
    }
    let previous = divergence::agreed(replica, &throttle).await;
    // A checkpoint may be requested as soon as this node leads.
    inner.clock.known().await;
    let entry = Entry::Checkpoint {
        time: inner.proposer.time(),
        previous,
    };
    let proposed_at = Instant::now();
    inner.proposer.propose_entry(entry).await?;
    Ok(proposed_at)
}
