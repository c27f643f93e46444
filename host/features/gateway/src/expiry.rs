//! When an end user's token expires or its login ends, for requests and connections that could outlast it. It must not know the protocols.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use hostd_protocol::{CallError, Failure, FailureCode};
use tokio::time::Instant;

use crate::{Caller, Credential};

/// No timer is longer than this, so that no expiry overflows an instant.
const LEFT_MAX: Duration = Duration::from_hours(24 * 365);

/// For how long a client's token is still valid; `None` if it has no token. Only a token makes this read the wall clock.
pub(crate) fn time_left(caller: &Caller) -> Option<Duration> {
    let Some(Credential::Token(second)) = caller.credential else {
        return None;
    };
    Some(until(second))
}

fn until(second: u64) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let left = Duration::from_secs(second).saturating_sub(now.unwrap_or_default());
    left.min(LEFT_MAX)
}

/// When a token expires.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expiry {
    /// For a timer.
    pub(crate) deadline: Instant,
    second: u64,
}

impl Expiry {
    /// `None` if the client has no token.
    pub(crate) fn of(caller: &Caller) -> Option<Self> {
        let Some(Credential::Token(second)) = caller.credential else {
            return None;
        };
        let deadline = Instant::now() + until(second);
        Some(Self { deadline, second })
    }

    /// Asks the wall clock too, because a timer misses a suspension of this computer, and a correction of its clock.
    pub(crate) fn check(self) -> Result<(), CallError> {
        if self.deadline <= Instant::now() || until(self.second).is_zero() {
            return Err(expired());
        }
        Ok(())
    }
}

/// The error that ends a request when its token expires.
pub(crate) fn expired() -> CallError {
    let message = "the token has expired; log in with a new one";
    Failure::new(FailureCode::Unauthenticated, message).into()
}

/// Waits for the result of [`Authenticator::logged_out`](crate::Authenticator::logged_out), which is taken when it is ready.
pub(crate) async fn logged_out(waiting: &mut Option<BoxFuture<'static, Failure>>) -> CallError {
    let Some(future) = waiting else {
        return std::future::pending().await;
    };
    let failure = future.await;
    *waiting = None;
    failure.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_expires_by_the_wall_clock_before_its_timer() {
        let deadline = Instant::now() + LEFT_MAX;
        let is_valid = |second| Expiry { deadline, second }.check().is_ok();
        assert_eq!([1, u64::MAX].map(is_valid), [false, true]);
    }
}
