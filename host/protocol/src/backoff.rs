//! Exponential backoff: the pauses between the attempts of anything that is retried.

use std::time::Duration;

/// Pauses that double after each failure, up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct ExponentialBackoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl ExponentialBackoff {
    /// Pauses from `first` up to `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            failures: 0,
        }
    }

    /// The pause after `doublings` earlier ones, for callers that count failures themselves.
    pub fn nth(self, doublings: u32) -> Duration {
        let factor = 2_u32.saturating_pow(doublings);
        self.first.saturating_mul(factor).min(self.max)
    }

    /// Counts a failure, and returns the pause that follows it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.nth(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let [first, max] = [30, 100].map(Duration::from_millis);
        let mut backoff = ExponentialBackoff::new(first, max);
        let pauses = [(); 4].map(|()| backoff.next_pause().as_millis());
        assert_eq!(pauses, [30, 60, 100, 100]);
        assert_eq!(backoff.nth(u32::MAX), max);
    }
}
