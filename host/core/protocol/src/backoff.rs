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

    /// As [`Self::next_pause`], shortened by up to a half according to a `random` number. So clients that have failed together
    /// do not come back together.
    pub fn next_pause_with_jitter(&mut self, random: u32) -> Duration {
        let part = f64::from(random) / f64::from(u32::MAX);
        self.next_pause().mul_f64(1.0 - part / 2.0)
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
        let pauses = [0, u32::MAX].map(|random| backoff.next_pause_with_jitter(random));
        assert_eq!(pauses, [max, max / 2]);
    }
}
