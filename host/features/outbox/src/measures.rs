//! Counts an endpoint's attempts, for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hostd_protocol::outbox::{HttpResponse, Undelivered, UndeliveredCode};
use hostd_replica::Distribution;

const RESULTS: [&str; 5] = ["success", "refused", "status", "timeout", "unreachable"];

/// The attempts that this node has made at one endpoint.
#[derive(Debug, Default)]
pub struct Attempts {
    counts: [AtomicU64; RESULTS.len()],
    /// How long they took.
    pub took: Distribution,
}

impl Attempts {
    /// Their number by result: `success` (2xx), `refused` (another status that is not retried), or the code of a failure.
    pub fn by_result(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let counts = self.counts.iter();
        let counts = counts.map(|count| count.load(Ordering::Relaxed));
        RESULTS.into_iter().zip(counts)
    }

    pub(crate) fn count(&self, result: Result<&HttpResponse, &Undelivered>, took: Duration) {
        let index = match result.map(|it| it.status).map_err(|why| why.code) {
            Ok(200..=299) => 0,
            Ok(_) => 1,
            Err(UndeliveredCode::Status) => 2,
            Err(UndeliveredCode::Timeout) => 3,
            Err(UndeliveredCode::Unreachable) => 4,
        };
        self.counts[index].fetch_add(1, Ordering::Relaxed);
        self.took.observe(took);
    }
}
