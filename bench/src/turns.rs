//! Figures of loads on hostd alone, which take turns within one scenario.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::Serialize;

use crate::cpu::Used;
use crate::load::{Measured, quantile};
use crate::median::median;
use crate::sample::Sample;

/// One load, with a sample for each round.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Rounds(pub(crate) Vec<Sample>);

impl Rounds {
    /// Adds a round whose load had no warm-up. Its rate is that of the whole time of `used`.
    pub(crate) fn add(&mut self, measured: &Measured, used: &Used) -> Result<()> {
        let error = &measured.first_error;
        ensure!(error.is_empty(), "a call failed: {error}");
        let each_us = |seconds: f64| 1e6 * seconds / measured.total as f64;
        self.0.push(Sample {
            per_second: measured.total as f64 / used.elapsed.as_secs_f64(),
            p50_us: measured.p50_us,
            p99_us: measured.p99_us,
            servers_cpu_us: used.servers.iter().copied().map(each_us).collect(),
            apply_cpu_us: each_us(used.applying()),
            client_cpu_us: each_us(used.own),
            foreign_share: used.foreign_share,
            ..Sample::default()
        });
        Ok(())
    }

    /// The median over the rounds.
    pub(crate) fn median(&self, get: impl Fn(&Sample) -> f64) -> f64 {
        median(self.0.iter().map(get))
    }

    /// A figure, divided by the other's: the median of each round's ratio.
    pub(crate) fn ratio(&self, other: &Self, get: impl Fn(&Sample) -> f64) -> f64 {
        let rounds = self.0.iter().zip(&other.0);
        median(rounds.map(|(own, other)| get(own) / get(other)))
    }
}

/// CPU time of all servers for one request.
pub(crate) fn cpu_us(sample: &Sample) -> f64 {
    sample.servers_cpu_us.iter().sum()
}

/// Latencies of one kind, from all rounds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latencies(Vec<u32>);

/// What tables show of [`Latencies`].
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Percentiles {
    pub(crate) count: usize,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
}

impl Latencies {
    pub(crate) fn add(&mut self, latency: Duration) {
        let micros = u32::try_from(latency.as_micros());
        self.0.push(micros.unwrap_or(u32::MAX));
    }

    pub(crate) fn percentiles(mut self) -> Percentiles {
        self.0.sort_unstable();
        Percentiles {
            count: self.0.len(),
            p50_us: quantile(&self.0, 0.5),
            p99_us: quantile(&self.0, 0.99),
        }
    }
}

/// The time from writes to their effects elsewhere. A client cannot see the commit, which lies between a write's sending
/// and its reply. So the time from the commit lies between these two.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Delay<T = Percentiles> {
    pub(crate) from_sending: T,
    /// 0 for an effect that was seen before the reply.
    pub(crate) from_reply: T,
}

impl Delay<Latencies> {
    /// Adds the effect of a write that took from its sending to its reply.
    pub(crate) fn add(&mut self, write: &Range<Instant>, effect: Instant) {
        self.from_sending.add(effect.duration_since(write.start));
        self.from_reply.add(effect.duration_since(write.end));
    }

    pub(crate) fn percentiles(self) -> Delay {
        Delay {
            from_sending: self.from_sending.percentiles(),
            from_reply: self.from_reply.percentiles(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_effect_before_the_reply_has_no_delay_from_it() {
        let (start, ms) = (Instant::now(), Duration::from_millis);
        let mut delay = Delay::<Latencies>::default();
        delay.add(&(start..start + ms(3)), start + ms(2));
        let delay = delay.percentiles();
        assert!((delay.from_sending.p99_us - 2_000.0).abs() < 0.1);
        assert!(delay.from_reply.p99_us.abs() < 0.1);
    }
}
