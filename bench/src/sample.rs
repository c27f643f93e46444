//! The result of one round of a load, and of all rounds together.

use crate::median::median;

/// One round of one load.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    /// Answered requests per second.
    pub(crate) per_second: f64,
    /// Median latency.
    pub(crate) p50_us: f64,
    /// 99th percentile of the latency.
    pub(crate) p99_us: f64,
    /// Requests that failed.
    pub(crate) errors: u64,
    /// The first failure's text, also if that was in the warm-up.
    pub(crate) first_error: String,
    /// CPU time of all servers per request; 0 for a peer on another machine.
    pub(crate) servers_cpu_us: f64,
    /// CPU time of the load generator per request.
    pub(crate) client_cpu_us: f64,
    /// Share of the machine's CPUs that others used meanwhile.
    pub(crate) foreign_share: f64,
}

/// One load, with a sample for each round.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rounds(pub(crate) Vec<Sample>);

impl Rounds {
    /// The median over the rounds.
    pub(crate) fn median(&self, get: impl Fn(&Sample) -> f64) -> f64 {
        median(self.0.iter().map(get))
    }

    /// For each round, a figure divided by the other's.
    pub(crate) fn ratios(&self, other: &Self, get: impl Fn(&Sample) -> f64) -> Vec<f64> {
        let rounds = self.0.iter().zip(&other.0);
        rounds.map(|(own, other)| get(own) / get(other)).collect()
    }
}
