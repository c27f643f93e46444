//! Counts the calls and the fuel of each plugin on this node, for metrics. The counts are not state: they start at 0
//! with the process and include queries, which only this node runs.

use std::sync::atomic::{AtomicU64, Ordering};

use hostd_protocol::RejectionCode;

use super::instance::Finished;

/// Sums over all runs of a plugin's code, for log entries and for queries.
#[derive(Debug, Default)]
pub struct UsageMetrics {
    runs: AtomicU64,
    traps: AtomicU64,
    fuel: AtomicU64,
}

impl UsageMetrics {
    pub(crate) fn add(&self, finished: &Finished) {
        let fuel = finished.fuel.saturating_sub(finished.callees_fuel);
        self.runs.fetch_add(1, Ordering::Relaxed);
        self.fuel.fetch_add(fuel, Ordering::Relaxed);
        if matches!(&finished.outcome, Ok(Err(rejection)) if rejection.code == RejectionCode::Trapped)
        {
            self.traps.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Runs of commands, also as nested calls, of timers' handlers and queries.
    pub fn runs(&self) -> u64 {
        self.runs.load(Ordering::Relaxed)
    }

    /// Runs that trapped.
    pub fn traps(&self) -> u64 {
        self.traps.load(Ordering::Relaxed)
    }

    /// Fuel that they used, without that of the plugins that they called.
    pub fn fuel(&self) -> u64 {
        self.fuel.load(Ordering::Relaxed)
    }
}
