//! CPU time, from `/proc/PID/stat` and `/proc/stat`.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Ticks per second of the times in `/proc`: `USER_HZ`, which is 100 on every Linux platform that
/// hostd is built for (`man 5 proc_pid_stat`).
const TICKS_PER_SECOND: f64 = 100.0;

/// Measures the CPU time of the servers under load, of this process, and of the whole machine.
#[derive(Debug)]
pub(crate) struct Meter {
    pids: Vec<u32>,
    start: Instant,
    servers: f64,
    own: f64,
    machine: f64,
}

/// The result of a [`Meter`], in seconds of CPU time.
#[derive(Clone, Debug)]
pub(crate) struct Used {
    /// Of all servers with their child processes.
    pub(crate) servers: f64,
    /// Of this process and the load generators that it started.
    pub(crate) own: f64,
    /// The share of the machine's CPUs that other processes used: from 0 to 1.
    pub(crate) foreign_share: f64,
    /// The time that passed.
    pub(crate) elapsed: Duration,
}

impl Meter {
    /// Starts metering these processes and the machine.
    pub(crate) fn start(pids: &[u32]) -> Result<Self> {
        Ok(Self {
            pids: pids.to_vec(),
            start: Instant::now(),
            servers: total(pids)?,
            own: own()?,
            machine: machine()?,
        })
    }

    /// The CPU time since the start.
    pub(crate) fn stop(self) -> Result<Used> {
        let elapsed = self.start.elapsed();
        let servers = total(&self.pids)? - self.servers;
        let own = own()? - self.own;
        let foreign = machine()? - self.machine - servers - own;
        let cores = std::thread::available_parallelism().map_or(1, usize::from) as f64;
        Ok(Used {
            servers,
            own,
            foreign_share: (foreign / elapsed.as_secs_f64() / cores).clamp(0.0, 1.0),
            elapsed,
        })
    }
}

/// Waits until the processes are nearly idle, so that their work after a load, such as compaction, does not disturb the next
/// measurement. Gives up after a while, because some are never idle.
pub(crate) async fn settle(pids: &[u32]) -> Result<()> {
    const WINDOW: Duration = Duration::from_millis(200);
    // Each idle server takes about a hundredth of a core.
    let idle_share = 0.15 + 0.01 * pids.len() as f64;
    let deadline = Instant::now() + Duration::from_secs(5);
    while Instant::now() < deadline {
        let meter = Meter::start(pids)?;
        tokio::time::sleep(WINDOW).await;
        let used = meter.stop()?;
        if used.servers / used.elapsed.as_secs_f64() < idle_share {
            break;
        }
    }
    Ok(())
}

/// The CPU time of these processes since their start, with that of their children.
pub(crate) fn total(pids: &[u32]) -> Result<f64> {
    pids.iter().map(|pid| of(*pid)).sum()
}

/// The CPU time of a process and its children, living or ended. PostgreSQL has a child for each connection.
fn of(pid: u32) -> Result<f64> {
    let total = |pid: &str| Ok(ticks(&Path::new("/proc").join(pid))?.iter().sum::<f64>());
    let parent = Path::new("/proc").join(pid.to_string());
    loop {
        let before = ticks(&parent)?;
        let children = fs::read_to_string(parent.join(format!("task/{pid}/children")));
        let children = children.unwrap_or_default();
        let living = children.split_whitespace().map(total);
        let living: f64 = living.filter_map(|ticks: Result<f64>| ticks.ok()).sum();
        let after = ticks(&parent)?;
        // The time of a child that ends moves to its parent. If that happened meanwhile, it may have been counted twice.
        if before[2..] == after[2..] {
            return Ok((after.iter().sum::<f64>() + living) / TICKS_PER_SECOND);
        }
    }
}

/// The CPU time of each living thread of a process, in nanoseconds: for loads that take only a few ticks.
pub(crate) struct Threads(HashMap<PathBuf, u64>);

impl Threads {
    pub(crate) fn of(pid: u32) -> Result<Self> {
        let threads = fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
        let time = |thread: fs::DirEntry| {
            let stat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.path(), stat.split(' ').next()?.parse::<u64>().ok()?))
        };
        Ok(Self(threads.filter_map(time).collect()))
    }

    pub(crate) fn seconds_since(&self, before: &Self) -> f64 {
        let earlier = |thread: &PathBuf| before.0.get(thread).copied().unwrap_or(0);
        let used = self
            .0
            .iter()
            .map(|(thread, ns)| ns.saturating_sub(earlier(thread)));
        used.sum::<u64>() as f64 / 1e9
    }
}

fn own() -> Result<f64> {
    Ok(ticks(Path::new("/proc/self"))?.iter().sum::<f64>() / TICKS_PER_SECOND)
}

/// The [`fields`] of a process or thread, given its directory in `/proc`.
fn ticks(dir: &Path) -> Result<[f64; 4]> {
    let path = dir.join("stat");
    let stat = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    fields(&stat).with_context(|| format!("{} is not as expected", path.display()))
}

/// utime, stime, cutime and cstime of a `/proc/PID/stat` line. The process's name stands in
/// parentheses and may contain anything, so fields are counted from the last parenthesis.
fn fields(stat: &str) -> Option<[f64; 4]> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut times = rest
        .split_ascii_whitespace()
        .skip(11)
        .map(|field| field.parse().ok());
    Some([
        times.next()??,
        times.next()??,
        times.next()??,
        times.next()??,
    ])
}

/// CPU time that was not idle, over all CPUs.
fn machine() -> Result<f64> {
    let stat = fs::read_to_string("/proc/stat").context("read /proc/stat")?;
    busy(&stat).context("/proc/stat is not as expected")
}

fn busy(stat: &str) -> Option<f64> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let times: Vec<f64> = line
        .split_ascii_whitespace()
        .map(|field| field.parse().ok())
        .collect::<Option<_>>()?;
    // user nice system idle iowait irq softirq steal; guest time is part of user.
    let at = |index: usize| times.get(index).copied();
    Some((at(0)? + at(1)? + at(2)? + at(5)? + at(6)? + at(7)?) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_parentheses_does_not_shift_the_fields() {
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 5 0 0 0 150 50 20 10 20 0 9 0 100";
        assert_eq!(fields(stat), Some([150.0, 50.0, 20.0, 10.0]));
    }

    #[test]
    fn idle_and_waiting_for_the_disk_are_not_busy() {
        let stat = "cpu  100 10 50 99999 88888 5 15 20 3 0\ncpu0 1 2 3\n";
        assert_eq!(busy(stat), Some(2.0));
    }

    #[test]
    fn work_of_a_child_counts_after_it_has_ended() {
        let script = "(i=0; while [ $i -lt 50000 ]; do i=$((i+1)); done); echo done; exec sleep 60";
        let dir = tempfile::tempdir().unwrap();
        let mut command = std::process::Command::new("sh");
        let parent = cluster_tests::Process::start("sh", command.args(["-c", script]), dir.path());
        let parent = parent.unwrap();
        while fs::read(dir.path().join("sh.log")).unwrap().is_empty() {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert!(of(parent.pid()).unwrap() > 0.0);
    }

    #[test]
    fn own_work_is_seen() {
        let meter = Meter::start(&[std::process::id()]).unwrap();
        let start = Instant::now();
        let mut x = 0u64;
        while start.elapsed() < Duration::from_millis(200) {
            x = std::hint::black_box(x.wrapping_add(1));
        }
        assert!(meter.stop().unwrap().servers > 0.0);
    }
}
