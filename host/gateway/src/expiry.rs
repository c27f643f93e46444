//! When an end user's token expires, for requests and connections that could outlast it. It must not know the protocols.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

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
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let left = Duration::from_secs(second).saturating_sub(now.unwrap_or_default());
    Some(left.min(LEFT_MAX))
}

/// When a client's token expires; `None` if it has no token.
pub(crate) fn deadline(caller: &Caller) -> Option<Instant> {
    time_left(caller).map(|left| Instant::now() + left)
}

/// The error that ends a request when its token expires.
pub(crate) fn expired() -> CallError {
    let message = "the token has expired; log in with a new one";
    Failure::new(FailureCode::Unauthenticated, message).into()
}
