//! Keeps an endpoint's last error, and logs when it begins to fail and when it recovers.

use std::time::Duration;

use hostd_protocol::outbox::{Undelivered, UndeliveredCode};
use tokio::time::Instant;

/// The least time between two warnings, because failures and responses can alternate.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

const TIMEOUT_ADVICE: &str = "; if the service needs longer, repeat `hostctl endpoint add` with --replace and a longer --attempt-timeout";

#[derive(Default)]
pub(super) struct Health {
    last_error: Option<String>,
    /// The last timeout, with what to do about it.
    advice: Option<String>,
    warned_at: Option<Instant>,
    /// The last line in the log was a warning.
    is_reported: bool,
}

impl Health {
    /// While a request that has timed out is pending, the advice stays: a slow service answers its repetitions with 409, and
    /// may answer other requests in time.
    pub(super) fn last_error(&self, has_slow_request: bool) -> Option<String> {
        let advice = self.advice.as_ref().filter(|_| has_slow_request);
        match (self.last_error.as_ref(), advice) {
            (Some(error), Some(advice)) if error != advice => {
                Some(format!("{error}; before that, {advice}"))
            }
            (error, advice) => error.or(advice).cloned(),
        }
    }

    pub(super) fn failed(&mut self, endpoint: &str, why: &Undelivered, now: Instant) {
        let mut error = why.message.clone();
        if why.code == UndeliveredCode::Timeout {
            error.push_str(TIMEOUT_ADVICE);
            // The first timeout is logged even if another failure just was.
            if self.advice.replace(error.clone()).as_ref() != Some(&error) {
                (self.warned_at, self.is_reported) = (None, false);
            }
        }
        self.last_error = Some(error.clone());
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
