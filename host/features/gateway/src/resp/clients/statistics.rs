//! What INFO counts: since the node's start, or since CONFIG RESETSTAT.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use crate::CommandStats;

/// Codes of errors that are counted by name, and bytes of each. Scripts can make up any code.
const CODES_MAX: usize = 128;
const CODE_BYTES_MAX: usize = 64;

/// The shortest time over which rates are measured.
const RATE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Counters of all RESP connections of a node.
#[derive(Debug)]
pub(crate) struct Statistics {
    begun: Instant,
    run_id: String,
    connections: AtomicU64,
    rejected: AtomicU64,
    commands: AtomicU64,
    input_bytes: AtomicU64,
    output_bytes: AtomicU64,
    errors: Mutex<Errors>,
    sample: Mutex<Sample>,
    /// The node's counters at the last reset. They go on, because `/metrics` shows them too.
    reset_at: Mutex<BTreeMap<String, CommandStats>>,
}

/// Commands, bytes of input and bytes of output at one time, and their rates for each second before it.
#[derive(Debug)]
struct Sample {
    taken: Instant,
    totals: [u64; 3],
    rates: [f64; 3],
}

impl Sample {
    fn empty() -> Self {
        Self {
            taken: Instant::now(),
            totals: [0; 3],
            rates: [0.0; 3],
        }
    }
}

/// The errors that were answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct Errors {
    pub(crate) all: u64,
    pub(crate) by_code: BTreeMap<String, u64>,
}

impl Default for Statistics {
    fn default() -> Self {
        // The standard library seeds each of these hashers randomly.
        let random = || RandomState::new().hash_one(0) as u32;
        let run_id = [(); 5].map(|()| format!("{:08x}", random())).concat();
        Self {
            begun: Instant::now(),
            run_id,
            rejected: AtomicU64::new(0),
            input_bytes: AtomicU64::new(0),
            output_bytes: AtomicU64::new(0),
            sample: Mutex::new(Sample::empty()),
            reset_at: Mutex::default(),
            connections: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            errors: Mutex::default(),
        }
    }
}

impl Statistics {
    /// Time since the node's start.
    pub(crate) fn uptime(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// 40 hexadecimal digits that differ after a restart.
    pub(crate) fn run_id(&self) -> &str {
        &self.run_id
    }

    /// Connections that were refused because there were too many.
    pub(crate) fn rejected(&self) -> u64 {
        self.rejected.load(Ordering::Relaxed)
    }

    /// Commands, bytes of input, and bytes of output.
    pub(crate) fn totals(&self) -> [u64; 3] {
        [&self.commands, &self.input_bytes, &self.output_bytes]
            .map(|total| total.load(Ordering::Relaxed))
    }

    /// The [totals](Self::totals) for each second since the last call. So they need no timer.
    pub(crate) fn rates(&self, now: Instant) -> [f64; 3] {
        let mut sample = self.sample.lock();
        let interval = now.saturating_duration_since(sample.taken);
        if interval >= RATE_INTERVAL_MIN {
            let totals = self.totals();
            let more = |index: usize| totals[index].saturating_sub(sample.totals[index]) as f64;
            *sample = Sample {
                taken: now,
                totals,
                rates: [0, 1, 2].map(|index| more(index) / interval.as_secs_f64()),
            };
        }
        sample.rates
    }

    /// What the node's counters have gained since the last reset.
    pub(crate) fn since_reset(
        &self,
        mut all: BTreeMap<String, CommandStats>,
    ) -> BTreeMap<String, CommandStats> {
        let reset_at = self.reset_at.lock();
        all.retain(|name, stats| {
            let before = reset_at.get(name).copied().unwrap_or_default();
            *stats = CommandStats {
                calls: stats.calls.saturating_sub(before.calls),
                duration_us: stats.duration_us.saturating_sub(before.duration_us),
                rejected: stats.rejected.saturating_sub(before.rejected),
                failed: stats.failed.saturating_sub(before.failed),
            };
            stats.calls > 0
        });
        all
    }

    pub(crate) fn count_rejected(&self) {
        self.rejected.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_input(&self, bytes: usize) {
        self.input_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_output(&self, bytes: usize) {
        if bytes > 0 {
            self.output_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    pub(crate) fn count_connection(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_commands(&self, count: u64) {
        if count > 0 {
            self.commands.fetch_add(count, Ordering::Relaxed);
        }
    }

    pub(crate) fn errors(&self) -> Errors {
        self.errors.lock().clone()
    }

    pub(crate) fn count_error(&self, line: &str) {
        let code = line.split(' ').next().unwrap_or_default();
        let is_letter =
            |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
        let is_code = (1..=CODE_BYTES_MAX).contains(&code.len()) && code.bytes().all(is_letter);
        let mut errors = self.errors.lock();
        errors.all += 1;
        if let Some(count) = errors.by_code.get_mut(code) {
            *count += 1;
        } else if is_code && errors.by_code.len() < CODES_MAX {
            errors.by_code.insert(code.to_owned(), 1);
        }
    }

    /// Begins again at zero. `commands` are the node's counters at present.
    pub(crate) fn reset(&self, commands: BTreeMap<String, CommandStats>) {
        *self.errors.lock() = Errors::default();
        *self.reset_at.lock() = commands;
        *self.sample.lock() = Sample::empty();
        for counter in [
            &self.connections,
            &self.rejected,
            &self.commands,
            &self.input_bytes,
            &self.output_bytes,
        ] {
            counter.store(0, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_those_since_they_were_last_measured() {
        let statistics = Statistics::default();
        let begun = statistics.sample.lock().taken;
        let input_after =
            |ms| statistics.rates(begun + Duration::from_millis(ms))[1].round() as u64;
        statistics.count_input(1_000);
        assert_eq!(input_after(2_000), 500);
        statistics.count_input(40);
        assert_eq!([2_500, 6_000, 7_000].map(input_after), [500, 10, 0]);
    }

    #[test]
    fn only_some_codes_are_counted_by_name() {
        let statistics = Statistics::default();
        statistics.count_error("no\r\ncode:1 at all");
        for number in 0..2 * CODES_MAX {
            statistics.count_error("ERR syntax error");
            statistics.count_error(&format!("E{number} made up"));
        }
        let Errors { all, by_code } = statistics.errors();
        assert_eq!((all, by_code["ERR"], by_code.len()), (513, 256, CODES_MAX));
        assert!(by_code.keys().all(|code| code.starts_with('E')));
    }
}
