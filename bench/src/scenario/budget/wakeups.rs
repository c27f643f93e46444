//! Counts how often each thread has slept and was woken: its voluntary context switches. The node runs alone, because
//! valgrind and strace put threads to sleep themselves.

use std::collections::HashMap;
use std::fs;
use std::path::Path;

use anyhow::Result;

use super::{Counter, Counts, thread_name};

/// The count of each thread when it was last taken.
pub(super) struct Wakeups(HashMap<u32, u64>);

impl Counter for Wakeups {
    const NAME: &str = "wake-ups";

    fn new(_: &Path) -> Result<Self> {
        Ok(Self(HashMap::new()))
    }

    fn command(&self) -> Vec<String> {
        Vec::new()
    }

    async fn take(&mut self, pid: u32, mut add: impl FnMut(&str, &str, Counts)) -> Result<()> {
        let threads = fs::read_dir(format!("/proc/{pid}/task"))?.flatten();
        for (thread, total) in threads.filter_map(|it| switches(&it.path())) {
            let counts = Counts {
                wakeups: total.saturating_sub(self.0.insert(thread, total).unwrap_or(0)),
                ..Counts::default()
            };
            add(&thread_name(pid, thread), "", counts);
        }
        Ok(())
    }
}

/// The id and the count of a thread, unless it has ended.
fn switches(dir: &Path) -> Option<(u32, u64)> {
    let status = fs::read_to_string(dir.join("status")).ok()?;
    let field = |name| status.lines().find_map(|it| it.strip_prefix(name));
    let (id, count) = (field("Pid:")?, field("voluntary_ctxt_switches:")?);
    Some((id.trim().parse().ok()?, count.trim().parse().ok()?))
}
