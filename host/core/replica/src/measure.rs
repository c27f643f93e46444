//! Counters and durations of a replica, for the metrics. Counting takes no lock.
//!
//! This module must not know who counts, or who reads the counters.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use hostd_protocol::{NodeId, slow_command::SlowCommand};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The upper bound of the first bucket; each further one is twice as large.
const FIRST_BOUND: Duration = Duration::from_micros(25);

/// Buckets with an upper bound: up to 13 s.
const BUCKETS: usize = 20;

/// How many durations fell between which bounds.
#[derive(Debug, Default)]
pub struct Distribution {
    /// The last one has no upper bound.
    buckets: [AtomicU64; BUCKETS + 1],
    nanos: AtomicU64,
}

impl Distribution {
    /// Records a duration.
    pub fn observe(&self, took: Duration) {
        self.observe_many(took, 1);
    }

    /// Records the same duration `count` times.
    pub fn observe_many(&self, took: Duration, count: u64) {
        let parts = took.as_nanos().div_ceil(FIRST_BOUND.as_nanos()).max(1);
        // The bucket is the logarithm, rounded up.
        let bucket = (parts - 1).bit_width() as usize;
        self.buckets[bucket.min(BUCKETS)].fetch_add(count, Ordering::Relaxed);
        self.nanos.fetch_add(
            (took.as_nanos() as u64).wrapping_mul(count),
            Ordering::Relaxed,
        );
    }

    /// Sum of all durations, in seconds.
    pub fn sum_seconds(&self) -> f64 {
        Duration::from_nanos(self.nanos.load(Ordering::Relaxed)).as_secs_f64()
    }

    /// The upper bound of each bucket in seconds, and the number of durations in it. The last bound is infinite.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        let bounds = (0..BUCKETS).map(|power| (FIRST_BOUND * (1 << power)).as_secs_f64());
        let counts = self
            .buckets
            .iter()
            .map(|count| count.load(Ordering::Relaxed));
        bounds.chain([f64::INFINITY]).zip(counts).collect()
    }
}

/// What a replica counts by itself.
#[derive(Debug, Default)]
pub struct Measures {
    /// Commits of the log: one transaction with its sync.
    pub log_commit: Distribution,
    /// Writes of a checkpoint to the state's file.
    pub checkpoint: Distribution,
    leader_changes: AtomicU64,
    proposals_failed: AtomicU64,
    /// Waits of writes in the queue while writes were throttled.
    pub throttled: Distribution,
    /// When the checkpoint was applied that is not on disk yet.
    pub(crate) checkpoint_begun: Mutex<Option<Instant>>,
    pub(crate) round_trips: Mutex<BTreeMap<NodeId, Arc<Distribution>>>,
    /// Whether the apply thread waits for a read from the disk.
    pub(crate) apply_reads_disk: Arc<AtomicBool>,
    pub(crate) slow_command: Mutex<Option<SlowCommand>>,
    pub(crate) slow_totals: Mutex<BTreeMap<(String, String), Duration>>,
}

impl Measures {
    pub(crate) fn leader_changed(&self) {
        self.leader_changes.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn proposals_failed(&self, count: usize) {
        self.proposals_failed
            .fetch_add(count as u64, Ordering::Relaxed);
    }

    /// How long the last checkpoint has been waiting for the disk; zero if it is written.
    pub fn checkpoint_lag(&self) -> Duration {
        let begun = *self.checkpoint_begun.lock();
        begun.map_or(Duration::ZERO, |begun| begun.elapsed())
    }

    /// The command that holds up this node's writes, if one does.
    pub fn slow_command(&self) -> Option<SlowCommand> {
        self.slow_command.lock().clone()
    }

    /// How long slow commands have held up writes, by plugin and command.
    pub fn slow_totals(&self) -> BTreeMap<(String, String), Duration> {
        self.slow_totals.lock().clone()
    }

    /// How often this node has seen a new leader.
    pub fn leader_changes(&self) -> u64 {
        self.leader_changes.load(Ordering::Relaxed)
    }

    /// Commands whose proposal failed here, or was refused because the queue was full.
    pub fn failed(&self) -> u64 {
        self.proposals_failed.load(Ordering::Relaxed)
    }

    /// Round trips to each member that this node has a connection to.
    pub fn round_trips(&self) -> BTreeMap<NodeId, Arc<Distribution>> {
        self.round_trips.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_in_the_first_bucket_with_a_larger_bound() {
        let observed = |nanos| {
            let distribution = Distribution::default();
            distribution.observe(Duration::from_nanos(nanos));
            let buckets = distribution.buckets();
            let found = buckets.iter().position(|(_, count)| *count == 1);
            (found.unwrap(), buckets)
        };
        for nanos in [
            0,
            1,
            25_000,
            25_001,
            50_000,
            50_001,
            1_000_000,
            13_000_000_000,
        ] {
            let (found, buckets) = observed(nanos);
            let seconds = nanos as f64 / 1e9;
            assert!(seconds <= buckets[found].0, "{nanos}");
            assert!(found == 0 || seconds > buckets[found - 1].0, "{nanos}");
        }
        let (found, buckets) = observed(3_600_000_000_000);
        assert_eq!((found, buckets[found].0), (BUCKETS, f64::INFINITY));
        assert_eq!(buckets.len(), BUCKETS + 1);
    }

    #[test]
    fn a_duration_counts_as_often_as_it_was_observed() {
        let distribution = Distribution::default();
        distribution.observe_many(Duration::from_nanos(5), 3);
        assert_eq!(distribution.buckets()[0].1, 3);
        assert_eq!(distribution.nanos.into_inner(), 15);
    }
}
