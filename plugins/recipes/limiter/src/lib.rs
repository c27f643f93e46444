//! Limits how often an event may happen: this many times at once, and as many again over each period.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

/// The map from an event to the time at which it may happen as often again as at the beginning.
const RESTED: &str = "rested";

struct Limiter;

#[plugin]
impl Limiter {
    /// Counts an event.
    ///
    /// Replies 0 if it may happen, or the number of milliseconds that it has to wait. Uses the generic cell rate
    /// algorithm: <https://en.wikipedia.org/wiki/Generic_cell_rate_algorithm>.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "admit login/ada 5 1m")]
    fn admit(ctx: &Context, #[key] what: &str, times: u32, period: Duration) -> Result<u64> {
        let each = period.checked_div(times);
        let each = each.ok_or_else(|| Rejection::invalid_argument("`times` must be 1 or more"))?;
        let times = ctx.map::<String, Time>(RESTED);
        let rested = times.get(what).unwrap_or(ctx.now()).max(ctx.now());
        let rested = rested.saturating_add(each);
        let wait = rested.since(ctx.now().saturating_add(period));
        if wait.is_zero() {
            times.insert(what, &rested);
            ctx.timer(what).set(rested);
        }
        Ok(wait.as_nanos().div_ceil(1_000_000) as u64)
    }

    /// Enough time has passed without the event, so its row is not needed any more.
    #[wake]
    fn forget(ctx: &Context, what: &str) {
        ctx.map::<String, Time>(RESTED).remove(what);
    }

    /// Each row is removed, but not before its time.
    #[invariant]
    fn rows_expire(view: &View) -> Result<()> {
        for (what, rested) in &view.map::<String, Time>(RESTED) {
            let due = view.timer(&what).due();
            ensure!(due >= Some(rested), "{what} has no timer, or an early one");
        }
        Ok(())
    }
}
