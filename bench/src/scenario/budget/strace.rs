//! Counts system calls with strace. callgrind would count readings of the clock too, and can charge a call that blocks to
//! another thread.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{Counter, Counts, thread_name};
use crate::tool;

pub(super) struct Strace {
    program: PathBuf,
    trace: PathBuf,
    /// Length of the part of the trace that was taken.
    taken_bytes: usize,
}

impl Counter for Strace {
    const NAME: &str = "strace";

    fn new(dir: &Path) -> Result<Self> {
        let program = tool::find("strace", &[])
            .context("strace is missing: `apt-get install strace` installs it")?;
        Ok(Self {
            program,
            trace: dir.join("trace"),
            taken_bytes: 0,
        })
    }

    fn command(&self) -> Vec<String> {
        let [program, trace] = [&self.program, &self.trace].map(|it| it.display().to_string());
        // With -D, the started process is hostd itself, and strace ends with it.
        [program.as_str(), "-D", "-f", "-e", "raw=all", "-o", &trace]
            .map(str::to_owned)
            .to_vec()
    }

    async fn take(&mut self, pid: u32, mut add: impl FnMut(&str, &str, Counts)) -> Result<()> {
        let trace = fs::read_to_string(&self.trace)?;
        let end = trace.rfind('\n').unwrap_or(0);
        let one = Counts {
            system_calls: 1,
            ..Counts::default()
        };
        for (thread, call) in trace[self.taken_bytes..end].lines().filter_map(system_call) {
            add(&thread_name(pid, thread), call, one);
        }
        self.taken_bytes = end;
        Ok(())
    }
}

/// The thread and the name of the system call that begins in this line.
fn system_call(line: &str) -> Option<(u32, &str)> {
    let mut words = line.split_whitespace();
    Some((
        words.next()?.parse().ok()?,
        words.next()?.split_once('(')?.0,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_call_counts_once() {
        assert_eq!(
            system_call("81  futex(0x1, 0x89 <unfinished ...>"),
            Some((81, "futex"))
        );
        assert_eq!(
            system_call("81  <... futex resumed>) = -1 EAGAIN (Try again)"),
            None
        );
    }
}
