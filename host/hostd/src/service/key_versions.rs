//! The versions of the keys that a transaction watches. The machine compares them when it applies the transaction.

use hostd_gateway::Caller;
use hostd_machine::policy::{Action, decide};
use hostd_protocol::{CallError, Failure, FailureCode, SeenKey};
use tokio::time::Instant;

use super::core::query::SLICE;
use super::core::{Core, TIMEOUT, failure, unreadable};

/// How often timers are fired before watched keys are read. A plugin can set another timer each time.
const WAKES_MAX: u32 = 16;

/// The present state of keys, which a transaction compares later.
pub(super) async fn key_versions(
    core: &Core,
    caller: &Caller,
    database: u32,
    keys: Vec<Vec<u8>>,
) -> Result<Vec<SeenKey>, CallError> {
    core.gate.until_open().await?;
    let deadline = Instant::now() + TIMEOUT;
    core.replica.read_barrier(deadline).await?;
    fire_due_timers(core, deadline).await?;
    let view = core.views.latest();
    crate::access::admit(view.policy(), caller)?;
    let mut seen = Vec::with_capacity(keys.len());
    let mut resumed = Instant::now();
    for key in keys {
        if resumed.elapsed() > SLICE {
            tokio::task::yield_now().await;
            resumed = Instant::now();
        }
        let action = Action::See { key: &key };
        if let Err(reason) = decide(view.policy(), &caller.identity, action) {
            let refused = failure(FailureCode::PermissionDenied, &reason);
            core.audit.note(caller, "watch", Err(&refused));
            return Err(refused);
        }
        let found = view
            .see(database, &key)
            .map_err(|fault| unreadable(fault, "a key cannot be read"));
        seen.push(found?.ok_or_else(|| {
            let message = "this key cannot be watched: no plugin publishes keys of this form";
            failure(FailureCode::InvalidArgument, message)
        })?);
    }
    Ok(seen)
}

/// Fires the timers that are due. They remove expired keys, and that must not look like a later change.
async fn fire_due_timers(core: &Core, deadline: Instant) -> Result<(), Failure> {
    let now = core.replica.now();
    for _ in 0..WAKES_MAX {
        let view = core.views.latest();
        // A plugin that has more to remove sets a timer for the next nanosecond.
        let by = now.max(view.time() + 1);
        if view.next_timer().is_none_or(|due| due > by) {
            break;
        }
        core.replica.log_time(deadline).await?;
    }
    Ok(())
}
