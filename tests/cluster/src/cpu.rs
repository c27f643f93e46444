//! The processor time of a process.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::{WAIT_TIMEOUT, wait_for_value};

/// How long a process must be idle. Longer than the period of any loop that would poll.
const IDLE_FOR: Duration = Duration::from_secs(3);

/// Waits until a process uses at most so many percent of a core, for some seconds. Work that is left from before only
/// delays this, but a process that polls never gets there.
pub fn wait_until_idle(process: u32, percent_max: u64) -> Result<()> {
    let is_idle = || -> Result<bool> {
        let (begun, before) = (Instant::now(), cpu_ticks(process)?);
        std::thread::sleep(IDLE_FOR);
        Ok(cpu_ticks(process)? - before <= percent_max * begun.elapsed().as_secs())
    };
    let what = format!("process {process} uses at most {percent_max} % of a core");
    wait_for_value(&what, WAIT_TIMEOUT, || match is_idle() {
        Ok(false) => None,
        other => Some(other.map(drop)),
    })?
}

/// Processor time that a process has used so far, in hundredths of a second.
pub fn cpu_ticks(process: u32) -> Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // proc_pid_stat(5): utime and stime are fields 14 and 15, and the name, which is field 2, ends with
    // the last parenthesis.
    let (_, rest) = stat.rsplit_once(')').context("no name")?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    let (user, system) = (fields.get(11), fields.get(12));
    let ticks = |field: Option<&&str>| -> Result<u64> { Ok(field.context("no time")?.parse()?) };
    Ok(ticks(user)? + ticks(system)?)
}
