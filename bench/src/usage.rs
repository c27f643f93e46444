//! What servers have read, written and computed, and the space that their files take.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::cpu;

/// An idle server uses less than this share of a CPU, and reads and writes less than this between two samples.
const IDLE_SHARE: f64 = 0.05;
const IDLE_BYTES: u64 = 64 << 10;

/// Counters of some processes with their children, living or ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) cpu_seconds: f64,
    /// `rchar` and `wchar` of `man 5 proc_pid_io`: they do not depend on the page cache, and lack `send` and `recv`.
    pub(crate) read_bytes: u64,
    pub(crate) written_bytes: u64,
}

impl Usage {
    /// Since the start of the processes.
    pub(crate) fn of(pids: &[u32]) -> Result<Self> {
        Ok(Self {
            cpu_seconds: cpu::total(pids)?,
            read_bytes: total(pids, "io", "rchar:"),
            written_bytes: total(pids, "io", "wchar:"),
        })
    }

    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            read_bytes: self.read_bytes.saturating_sub(before.read_bytes),
            written_bytes: self.written_bytes.saturating_sub(before.written_bytes),
        }
    }
}

/// The sum of a field of `/proc/PID/FILE`, over the processes and their children.
fn total(pids: &[u32], file: &str, field: &str) -> u64 {
    let of = |pid: &str| {
        let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(field))?;
        value.split_whitespace().next()?.parse::<u64>().ok()
    };
    let with_children = |pid: &u32| {
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        let family = format!("{pid} {}", children.unwrap_or_default());
        family.split_whitespace().filter_map(of).sum::<u64>()
    };
    pids.iter().map(with_children).sum()
}

/// The most resident memory of a process since the last call.
pub(crate) fn take_peak_bytes(pid: u32) -> u64 {
    let peak = total(&[pid], "status", "VmHWM:") << 10;
    // If the kernel does not reset the peak, the next one is that since the start.
    let _ = fs::write(format!("/proc/{pid}/clear_refs"), "5");
    peak
}

/// Waits until the servers have finished their background work, such as merges, and returns their counters.
pub(crate) async fn when_idle(pids: &[u32]) -> Result<Usage> {
    const WINDOW: Duration = Duration::from_secs(2);
    const WITHIN: Duration = Duration::from_mins(30);
    let begun = Instant::now();
    loop {
        let before = Usage::of(pids)?;
        tokio::time::sleep(WINDOW).await;
        let now = Usage::of(pids)?;
        let used = now.since(before);
        let share = used.cpu_seconds / WINDOW.as_secs_f64() / pids.len() as f64;
        if share < IDLE_SHARE && used.read_bytes + used.written_bytes < IDLE_BYTES {
            return Ok(now);
        }
        ensure!(
            begun.elapsed() < WITHIN,
            "the servers are still busy {WITHIN:?} after their load"
        );
    }
}

/// Allocated blocks below a directory, without the entries whose names begin with one of `except`. A running server may
/// remove files meanwhile.
pub(crate) fn disk_bytes(dir: &Path, except: &[&str]) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| {
            !except
                .iter()
                .any(|start| entry.file_name().to_string_lossy().starts_with(start))
        })
        .map(|entry| match entry.metadata() {
            Ok(about) if about.is_dir() => disk_bytes(&entry.path(), &[]),
            Ok(about) => about.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_space_lacks_holes_and_excepted_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("below")).unwrap();
        for (file, bytes) in [("a", 10_000), ("below/b", 10_000), ("log.journal", 100_000)] {
            fs::write(dir.path().join(file), vec![1; bytes]).unwrap();
        }
        fs::File::create(dir.path().join("hole"))
            .unwrap()
            .set_len(1 << 20)
            .unwrap();
        let bytes = disk_bytes(dir.path(), &["log"]);
        assert!((20_000..80_000).contains(&bytes), "{bytes}");
    }

    #[test]
    fn written_bytes_are_counted() {
        let (dir, own) = (tempfile::tempdir().unwrap(), [std::process::id()]);
        fs::write(dir.path().join("a"), vec![1; 1 << 20]).unwrap();
        assert!(Usage::of(&own).unwrap().written_bytes >= 1 << 20);
    }
}
