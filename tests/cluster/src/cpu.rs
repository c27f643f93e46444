//! The processor time of a process.

use std::fs;
use std::ops::RangeInclusive;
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
    sum_of_fields(process, 14..=15)
}

/// Processor time of this process, and of all below it that have ended and were waited for.
pub fn cpu_time_with_children() -> Result<Duration> {
    let ticks = sum_of_fields(std::process::id(), 14..=17)?;
    Ok(Duration::from_millis(10 * ticks))
}

/// The numbers are those of proc_pid_stat(5): utime, stime, cutime and cstime are the fields 14 to 17.
fn sum_of_fields(process: u32, numbers: RangeInclusive<usize>) -> Result<u64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The name, which is field 2, ends with the last parenthesis.
    let (_, rest) = stat.rsplit_once(')').context("no name")?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    numbers
        .map(|number| Ok(fields.get(number - 3).context("no time")?.parse::<u64>()?))
        .sum()
}
