//! Locks with fencing tokens. Each holder gets a larger token than the one before, so the protected resource can
//! refuse a holder that has not noticed that its time is up.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

/// The map from a lock to the token of its holder.
const HOLDERS: &str = "holders";

struct Lock;

#[plugin]
impl Lock {
    /// Takes a lock for a time, and replies with its token.
    ///
    /// Rejected with `held` while another holder has it.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "lock printer 30s")]
    fn lock(ctx: &Context, #[key] name: &str, time: Duration) -> Result<i64> {
        if let Some(holder) = Self::holder(ctx, name) {
            return Err(Rejection::new(
                "held",
                format!("token {holder} holds {name}"),
            ));
        }
        let token = ctx.counter("tokens").add(1);
        ctx.map::<String, i64>(HOLDERS).insert(name, &token);
        ctx.timer(name).set_after(time);
        Ok(token)
    }

    /// Keeps a lock for this time from now on.
    ///
    /// Rejected with `lost` if its time is up.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "renew printer 1 30s")]
    fn renew(ctx: &Context, #[key] name: &str, token: i64, time: Duration) -> Result<()> {
        if Self::holder(ctx, name) != Some(token) {
            return Err(Rejection::new(
                "lost",
                format!("token {token} does not hold {name}"),
            ));
        }
        ctx.timer(name).set_after(time);
        Ok(())
    }

    /// Gives a lock back.
    ///
    /// Rejected with `lost` if its time is up.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "unlock printer 1")]
    fn unlock(ctx: &Context, #[key] name: &str, token: i64) -> Result<()> {
        Self::renew(ctx, name, token, Duration::ZERO)?;
        ctx.timer(name).cancel();
        Self::free(ctx, name);
        Ok(())
    }

    /// The token of a lock's holder, or nil if the lock is free.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "holder printer")]
    fn holder(view: &View, #[key] name: &str) -> Option<i64> {
        // The timer may fire a little later than the holder's time ends.
        let until = view.timer(name).due()?;
        if view.is_past(until) {
            return None;
        }
        view.map::<String, i64>(HOLDERS).get(name)
    }

    /// The time of a holder is up. Clients that wait for the lock subscribe to the topic with its name.
    #[wake]
    fn free(ctx: &Context, name: &str) {
        ctx.map::<String, i64>(HOLDERS).remove(name);
        ctx.publish(name, "free");
    }

    /// Each lock ends, and its next holder gets a larger token.
    #[invariant]
    fn locks_end(view: &View) -> Result<()> {
        let newest = view.counter("tokens").get();
        for (name, token) in &view.map::<String, i64>(HOLDERS) {
            ensure!(view.timer(&name).due().is_some(), "{name} has no timer");
            ensure!(token <= newest, "token {token} will be given out again");
        }
        Ok(())
    }
}
