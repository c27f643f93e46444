//! Counts the progress of long work, so that it fails when it stalls and not after a fixed time.
//!
//! This module must not know the work.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How often the count is compared within the time that it may stand still.
const CHECKS: u32 = 8;

/// The amount of work that is done. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Meter(Arc<AtomicU64>);

impl Meter {
    /// The amount so far.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts more work.
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    /// Begins again at 0.
    pub fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// The result of `work`; `None` once the count has stood still for `stall`.
    pub async fn unless_stalled<T>(
        &self,
        stall: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = std::pin::pin!(work);
        let mut idle = 0;
        while idle < CHECKS {
            let before = self.get();
            if let Ok(done) = tokio::time::timeout(stall / CHECKS, &mut work).await {
                return Some(done);
            }
            idle = if self.get() == before { idle + 1 } else { 0 };
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_may_take_hours_and_fails_when_it_stalls() {
        let (meter, stall) = (Meter::default(), Duration::from_mins(2));
        let work = async |pause| {
            for _ in 0..600 {
                sleep(pause).await;
                meter.add(1);
            }
        };
        assert_eq!(meter.unless_stalled(stall, work(stall / 2)).await, Some(()));
        let begun = Instant::now();
        assert_eq!(meter.unless_stalled(stall, work(stall * 2)).await, None);
        assert_eq!(begun.elapsed().as_secs(), stall.as_secs());
    }
}
