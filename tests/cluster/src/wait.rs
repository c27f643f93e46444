//! Waits until a condition is true.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// How long tests wait for something that a healthy cluster does within two seconds. It is far longer, because the
/// machine may be busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_mins(2);

/// How long tests wait for a checkpoint, which may take half a minute to begin.
pub const CHECKPOINT_TIMEOUT: Duration = Duration::from_mins(2);

/// How often to look.
const INTERVAL: Duration = Duration::from_millis(20);

/// Waits until `condition` holds. The error names `what`.
pub fn wait_for(
    what: &str,
    patience: Duration,
    mut condition: impl FnMut() -> bool,
) -> Result<Duration> {
    let start = Instant::now();
    wait_for_value(what, patience, || condition().then_some(()))?;
    Ok(start.elapsed())
}

/// Waits until `look` finds something. The error names `what`.
pub fn wait_for_value<T>(
    what: &str,
    patience: Duration,
    mut look: impl FnMut() -> Option<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return Ok(found);
        }
        if start.elapsed() > patience {
            bail!(
                "waited {} s without success for: {what}",
                patience.as_secs()
            );
        }
        std::thread::sleep(INTERVAL);
    }
}
