//! Counts what each command of a plugin uses on this node, for metrics and profiles. The counts are not state: they start
//! at 0 with the process, include queries, which only this node runs, and no result depends on them.
//!
//! Counting a run takes no lock, and only a sample of the runs is timed.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hostd_protocol::profile::{PluginProfile, Usage};
use hostd_protocol::{Rejection, RejectionCode};
use parking_lot::Mutex;

use super::instance::Finished;

/// Handlers of one plugin that are counted by name. A plugin can make up any number of names.
const HANDLERS_MAX: usize = 64;

/// A command's first runs are all timed, so that a cold start does not represent later runs.
const TIMED_FIRST: u64 = 32;

/// A command's running time between two samples.
const SAMPLE_PERIOD_NS: u64 = 100_000;

/// The most runs that one sample represents. A prime, so that each call of a repeated sequence has its turn.
const SAMPLE_RUNS_MAX: u64 = 61;

/// Sums over all runs of a plugin's code, for log entries and for queries.
#[derive(Debug)]
pub struct UsageMetrics {
    /// See [`PluginProfile::epoch`].
    epoch: u64,
    commands: Mutex<BTreeMap<String, Arc<CommandUsage>>>,
    handlers: [OnceLock<Box<Handler>>; HANDLERS_MAX],
    other_handlers: Counters,
}

/// The counters of one command.
#[derive(Debug)]
pub struct CommandUsage {
    pub(crate) applied: Counters,
    /// Its runs as a query.
    pub queried: Counters,
}

#[derive(Debug)]
struct Handler {
    kind: &'static str,
    name: Box<[u8]>,
    counters: Counters,
}

/// The source of a [`Usage`].
#[derive(Debug, Default)]
pub struct Counters {
    /// Whether several threads count here at once.
    is_shared: bool,
    /// Whether the code runs for a log entry at this moment.
    is_running: AtomicBool,
    calls: AtomicU64,
    failures: AtomicU64,
    runs: AtomicU64,
    traps: AtomicU64,
    own_fuel: AtomicU64,
    callees_fuel: AtomicU64,
    rows_read: AtomicU64,
    rows_written: AtomicU64,
    sampled_runs: AtomicU64,
    sampled_ns: AtomicU64,
    /// Runs that are not timed after each sample.
    skipped: AtomicU64,
}

/// A run that is being timed.
pub struct Sample {
    stopwatch: fn() -> Duration,
    began: Duration,
}

impl Counters {
    /// Starts to time a run, if it is its turn.
    #[inline]
    pub fn begin_sample(&self, stopwatch: fn() -> Duration) -> Option<Sample> {
        let due = self.sampled_runs.load(Relaxed) + self.skipped.load(Relaxed);
        (self.runs.load(Relaxed) >= due).then(|| Sample {
            stopwatch,
            began: stopwatch(),
        })
    }

    /// Runs the plugin's code for a log entry. Meanwhile [`UsageMetrics::running`] names it.
    #[inline]
    pub(crate) fn while_running<T>(&self, run: impl FnOnce() -> T) -> T {
        self.is_running.store(true, Relaxed);
        let result = run();
        self.is_running.store(false, Relaxed);
        result
    }

    /// Counts a run of the plugin's code.
    #[inline]
    pub fn add_run(&self, finished: &Finished) {
        self.add_cost(finished);
        let rejection = finished
            .outcome
            .as_ref()
            .ok()
            .and_then(|it| it.as_ref().err());
        self.add_effects(finished.writes.len(), rejection);
    }

    #[inline]
    pub(crate) fn add_cost(&self, finished: &Finished) {
        self.add(&self.runs, 1);
        self.add(
            &self.own_fuel,
            finished.fuel.saturating_sub(finished.callees_fuel),
        );
        self.add(&self.callees_fuel, finished.callees_fuel);
        self.add(&self.rows_read, finished.rows_read);
    }

    #[inline]
    pub(crate) fn add_effects(&self, rows_written: usize, rejection: Option<&Rejection>) {
        self.add(&self.rows_written, rows_written as u64);
        if rejection.is_some_and(|it| it.code == RejectionCode::Trapped) {
            self.add(&self.traps, 1);
        }
    }

    /// Stops timing a run, after [`Self::add_run`] has counted it.
    #[inline]
    pub fn end_sample(&self, sample: Option<Sample>) {
        if let Some(Sample { stopwatch, began }) = sample {
            self.add_sample(stopwatch().saturating_sub(began).as_nanos() as u64);
        }
    }

    /// Counts a call, once its last run has ended.
    #[inline]
    pub fn add_call(&self, has_failed: bool) {
        self.add(&self.calls, 1);
        self.add(&self.failures, has_failed.into());
    }

    /// A sample represents the runs since the one before. Its weight thus does not depend on its own duration, which would
    /// bias the estimate.
    #[cold]
    fn add_sample(&self, ns: u64) {
        let runs = self.runs.load(Relaxed);
        let weight = runs.saturating_sub(self.sampled_runs.fetch_max(runs, Relaxed));
        self.add(&self.sampled_ns, ns * weight.min(SAMPLE_RUNS_MAX));
        if runs >= TIMED_FIRST {
            let skipped = (SAMPLE_PERIOD_NS / ns.max(1)).min(SAMPLE_RUNS_MAX - 1);
            self.skipped.store(skipped, Relaxed);
        }
    }

    #[inline]
    fn add(&self, counter: &AtomicU64, count: u64) {
        if count == 0 {
            return;
        }
        if self.is_shared {
            counter.fetch_add(count, Relaxed);
        } else {
            // A single writer needs no locked instruction.
            counter.store(counter.load(Relaxed).wrapping_add(count), Relaxed);
        }
    }

    fn usage(&self) -> Usage {
        Usage {
            calls: self.calls.load(Relaxed),
            failures: self.failures.load(Relaxed),
            runs: self.runs.load(Relaxed),
            fuel: self.own_fuel.load(Relaxed) + self.callees_fuel.load(Relaxed),
            rows_read: self.rows_read.load(Relaxed),
            rows_written: self.rows_written.load(Relaxed),
            sampled_runs: self.sampled_runs.load(Relaxed),
            sampled_ns: self.sampled_ns.load(Relaxed),
        }
    }
}

impl Default for UsageMetrics {
    fn default() -> Self {
        static EPOCHS: AtomicU64 = AtomicU64::new(0);
        Self {
            epoch: EPOCHS.fetch_add(1, Relaxed),
            commands: Mutex::default(),
            handlers: [const { OnceLock::new() }; HANDLERS_MAX],
            other_handlers: Counters::default(),
        }
    }
}

impl UsageMetrics {
    /// The counters of a command, which the catalogue keeps beside it.
    pub fn command(&self, name: &str) -> Arc<CommandUsage> {
        let mut commands = self.commands.lock();
        Arc::clone(commands.entry(name.to_owned()).or_insert_with(|| {
            Arc::new(CommandUsage {
                applied: Counters::default(),
                queried: Counters {
                    is_shared: true,
                    ..Counters::default()
                },
            })
        }))
    }

    /// The counters of code that the log runs without a call, such as a job.
    pub fn handler(&self, kind: &'static str, name: &[u8]) -> &Counters {
        let new = || {
            Box::new(Handler {
                kind,
                name: name.into(),
                counters: Counters::default(),
            })
        };
        let mut handlers = self.handlers.iter().map(|slot| slot.get_or_init(new));
        let found = handlers.find(|handler| handler.kind == kind && *handler.name == *name);
        found.map_or(&self.other_handlers, |handler| &handler.counters)
    }

    fn visit(&self, mut visit: impl FnMut(&str, &Counters)) {
        for (name, usage) in &*self.commands.lock() {
            visit(name, &usage.applied);
            visit(name, &usage.queried);
        }
        for handler in self.handlers.iter().map_while(OnceLock::get) {
            let name = format!("{}:{}", handler.kind, handler.name.escape_ascii());
            visit(&name, &handler.counters);
        }
        visit("other:*", &self.other_handlers);
    }

    fn sum(&self, counter: fn(&Counters) -> &AtomicU64) -> u64 {
        let mut sum = 0;
        self.visit(|_, counters| sum += counter(counters).load(Relaxed));
        sum
    }

    /// The counters of each command and handler that has run.
    pub fn profile(&self) -> PluginProfile {
        let mut profile = PluginProfile {
            epoch: self.epoch,
            ..PluginProfile::default()
        };
        self.visit(|name, counters| {
            let usage = counters.usage();
            let part = if counters.is_shared {
                &mut profile.queried
            } else {
                &mut profile.applied
            };
            if usage.runs > 0 {
                part.insert(name.to_owned(), usage);
            }
        });
        profile
    }

    /// The command or handler that the log runs at this moment, by its name in the profile, with the number of its earlier runs.
    pub fn running(&self) -> Option<(String, u64)> {
        let mut running = None;
        self.visit(|name, counters| {
            if counters.is_running.load(Relaxed) {
                running = Some((name.to_owned(), counters.runs.load(Relaxed)));
            }
        });
        running
    }

    /// Runs of commands, also as nested calls, of timers' handlers and queries.
    pub fn runs(&self) -> u64 {
        self.sum(|counters| &counters.runs)
    }

    /// Runs that trapped.
    pub fn traps(&self) -> u64 {
        self.sum(|counters| &counters.traps)
    }

    /// Fuel that they used, without that of the plugins that they called.
    pub fn fuel(&self) -> u64 {
        self.sum(|counters| &counters.own_fuel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_runs_are_all_timed_and_short_ones_sampled() {
        for (ns, expected) in [(1_000_000, 642), (1_000, 42)] {
            let (counters, mut timed) = (Counters::default(), 0);
            for _ in 0..642 {
                let sample = counters.begin_sample(|| Duration::ZERO);
                counters.add(&counters.runs, 1);
                if sample.is_some() {
                    counters.add_sample(ns);
                    timed += 1;
                }
            }
            assert_eq!((timed, counters.usage().sampled_ns), (expected, 642 * ns));
        }
    }

    #[test]
    fn handlers_beyond_the_limit_are_counted_together() {
        let metrics = UsageMetrics::default();
        for name in (0..70).chain(*b"0") {
            let counters = metrics.handler("job", &[name]);
            counters.add(&counters.runs, 1);
        }
        let applied = metrics.profile().applied;
        assert_eq!((applied["job:0"].runs, applied["other:*"].runs), (2, 6));
        assert_eq!(metrics.runs(), 71);
    }
}
