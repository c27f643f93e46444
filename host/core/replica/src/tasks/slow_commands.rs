//! Finds the command that holds up the state machine, by sampling.
//!
//! The machine reads no clock: it only sets a flag while a plugin's code runs. If no entry was finished between two samples,
//! that time is charged to the code whose flag is set. So time in which the log waits for a majority or for the disk is charged
//! to no command.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use hostd_protocol::{slow_command::SlowCommand, text::shortened};
use tokio::time::Instant;

use crate::{cluster::Cluster, measure::Measures};

/// Pause between two samples.
const SAMPLE_PERIOD: Duration = Duration::from_millis(100);
/// The most time that one sample is charged. After a longer pause, the whole process was probably suspended.
const SAMPLE_MAX: Duration = Duration::from_millis(300);
/// A stall ends with this many samples in a row that charge no command. With fewer, a series of slow entries would fall apart.
const QUIET_SAMPLES: u32 = 3;
/// A stall is reported once this much time is charged in it.
const SLOW: Duration = Duration::from_secs(1);
/// The least time between two lines of the log about running commands.
const LOG_PERIOD: Duration = Duration::from_secs(10);
/// Characters of a name that are kept. A plugin chooses the names of its jobs.
const NAME_CHARS_MAX: usize = 200;

/// A plugin and its command.
type Name = (String, String);

/// What one command has used of a stall.
#[derive(Default)]
struct Share {
    time: Duration,
    /// The part of `time` that the metric has.
    counted: Duration,
    /// The numbers of the first and the last run that were seen.
    runs: (u64, u64),
}

/// A time in which the machine does little else than run slow code.
#[derive(Default)]
struct Stall {
    shares: BTreeMap<Name, Share>,
    /// The command that was charged last.
    last: Name,
    quiet_samples: u32,
    is_logged: bool,
}

impl Stall {
    /// Charges a sample to the run with this number, if there is one. Returns whether the stall goes on.
    fn sample(&mut self, running: Option<(Name, u64)>, time: Duration) -> bool {
        let Some((name, run)) = running else {
            self.quiet_samples += 1;
            return self.quiet_samples < QUIET_SAMPLES;
        };
        let share = self.shares.entry(name.clone()).or_default();
        let first = if share.time.is_zero() {
            run
        } else {
            share.runs.0
        };
        share.runs = (first, run);
        share.time += time.min(SAMPLE_MAX);
        (self.last, self.quiet_samples) = (name, 0);
        true
    }

    /// The command to name: the last one if it is slow by itself, and otherwise the one with the largest share.
    fn culprit(&self) -> Option<SlowCommand> {
        if self.shares.values().map(|it| it.time).sum::<Duration>() < SLOW {
            return None;
        }
        let rank = |(name, share): &(&Name, &Share)| {
            (**name == self.last && share.time >= SLOW, share.time)
        };
        let ((plugin, command), share) = self.shares.iter().max_by_key(rank)?;
        Some(SlowCommand {
            plugin: plugin.clone(),
            command: command.clone(),
            seconds: (share.time.as_secs_f64() * 10.0).round() / 10.0,
            runs: share.runs.1.saturating_sub(share.runs.0) + 1,
        })
    }

    /// Adds the time that is not counted yet to the totals.
    fn count(&mut self, totals: &mut BTreeMap<Name, Duration>) {
        for (name, share) in &mut self.shares {
            let counted = std::mem::replace(&mut share.counted, share.time);
            *totals.entry(name.clone()).or_default() += share.time.saturating_sub(counted);
        }
    }
}

/// The code that the machine runs at this moment, with the number of its run.
fn running(cluster: &Cluster) -> Option<(Name, u64)> {
    let view = cluster.state().latest();
    let mut plugins = view.catalogue().usage_metrics();
    plugins.find_map(|(plugin, usage)| {
        let (command, run) = usage.running()?;
        let command = shortened(&command, NAME_CHARS_MAX).into_owned();
        Some(((plugin.to_owned(), command), run))
    })
}

/// Publishes and logs slow commands, as long as the replica runs.
pub(crate) async fn watch(cluster: Arc<Cluster>, measures: Arc<Measures>) {
    let (mut stall, mut log_at) = (Stall::default(), Instant::now());
    loop {
        let (before, begun) = (cluster.state().applied_index(), Instant::now());
        tokio::time::sleep(SAMPLE_PERIOD).await;
        let is_held_up = cluster.state().applied_index() == before
            && cluster.committed_index() > before
            && !measures.apply_reads_disk.load(Ordering::Relaxed);
        let code = is_held_up.then(|| running(&cluster)).flatten();
        let goes_on = stall.sample(code, begun.elapsed());
        let culprit = stall.culprit();
        if let Some(slow) = &culprit {
            stall.count(&mut measures.slow_totals.lock());
            if goes_on && Instant::now() >= log_at {
                (stall.is_logged, log_at) = (true, Instant::now() + LOG_PERIOD);
                let plugin = &slow.plugin;
                tracing::warn!(
                    "{slow}; `hostctl plugin limits -p {plugin} fuel_per_command=VALUE` bounds later runs"
                );
            } else if !goes_on && stall.is_logged {
                tracing::warn!("writes go on, after {slow}");
            }
        }
        *measures.slow_command.lock() = culprit.filter(|_| goes_on);
        if !goes_on {
            stall = Stall::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The culprit after these samples, with its seconds and runs. A letter is a command, a capital one in a new run of it, and
    /// a dot charges none.
    fn culprit(samples: &str) -> Option<(String, u64)> {
        let (mut stall, mut run) = (Stall::default(), 0);
        for letter in samples.chars() {
            run += u64::from(letter.is_uppercase());
            let name = ("app".to_owned(), letter.to_lowercase().to_string());
            if !stall.sample((letter != '.').then_some((name, run)), SAMPLE_PERIOD) {
                stall = Stall::default();
            }
        }
        let slow = stall.culprit()?;
        Some((format!("{} {:.1}", slow.command, slow.seconds), slow.runs))
    }

    #[test]
    fn the_command_for_which_writes_wait_is_named_after_a_second() {
        let is = |what: &str, runs| Some((what.to_owned(), runs));
        assert_eq!(culprit("Aaaaaaaaa"), None);
        assert_eq!(culprit("Aaaaaaaaaa"), is("a 1.0", 1));
        assert_eq!(culprit("Aaaaaaaaaa..."), None);
        assert_eq!(culprit("AAAAAAAAAAAA"), is("a 1.2", 12));
        assert_eq!(culprit("Aaa.Aaa..Aaa.Aaa"), is("a 1.2", 4));
        assert_eq!(culprit("Aaaaa...Aaaaa...Aaaaa"), None);
        assert_eq!(culprit("AaaBbbbbbCc"), is("b 0.6", 1));
        assert_eq!(culprit("AaaaaaaaaaaaBb"), is("a 1.2", 1));
        assert_eq!(culprit("AaaaaaaaaaaaBbbbbbbbbb"), is("b 1.0", 1));
    }

    #[test]
    fn a_suspended_process_is_no_slow_command() {
        let mut stall = Stall::default();
        stall.sample(Some((Name::default(), 0)), Duration::from_mins(1));
        assert_eq!(stall.culprit(), None);
    }
}
