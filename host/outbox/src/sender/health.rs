//! Keeps an endpoint's last error, and logs when it begins to fail and when it recovers.

use std::time::Duration;

use tokio::time::Instant;

/// The least time between two warnings, because failures and responses can alternate.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct Health {
    pub(super) last_error: Option<String>,
    warned_at: Option<Instant>,
    /// The last line in the log was a warning.
    is_reported: bool,
}

impl Health {
    pub(super) fn failed(&mut self, endpoint: &str, error: &str, now: Instant) {
        self.last_error = Some(error.to_owned());
        if !self.is_reported && self.warned_at.is_none_or(|at| now >= at + WARNING_INTERVAL) {
            tracing::warn!(endpoint, error, "an endpoint fails");
            (self.warned_at, self.is_reported) = (Some(now), true);
        }
    }

    pub(super) fn recovered(&mut self, endpoint: &str) {
        self.last_error = None;
        if std::mem::take(&mut self.is_reported) {
            tracing::info!(endpoint, "an endpoint works again");
        }
    }
}
