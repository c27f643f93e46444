//! A bank whose accounts are split over several clusters. Each runs this plugin, and has the others as endpoints.
//!
//! A transfer takes the amount here, and asks the other cluster to credit it until that answers. The other cluster decides
//! once for each transfer, and remembers its decision. See docs/reference/scaling.md.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

/// Maps: balances by account, transfers that are under way by id, and the decisions about those of other clusters by id.
const ACCOUNTS: &str = "accounts";
const OUTGOING: &str = "outgoing";
const DECIDED: &str = "decided";

/// The pause before a transfer is sent again that has got no decision, as when the other cluster lacks an access rule.
const RESEND_AFTER: Duration = Duration::from_mins(1);

#[derive(StateValue)]
struct Transfer {
    from: String,
    cluster: String,
    to: String,
    amount: u32,
}

struct Branch;

#[plugin]
impl Branch {
    /// Adds an amount to an account, and opens it if it is new.
    #[write(example = "deposit ada 100")]
    fn deposit(ctx: &Context, #[key] account: String, amount: u32) -> i64 {
        add(ctx, &account, amount.into())
    }

    /// Begins a transfer to an account of another cluster, and replies with what is left.
    ///
    /// If that account does not exist, the amount comes back.
    #[write(example = "remit ada east bob 10")]
    fn remit(
        ctx: &Context,
        #[key] from: String,
        cluster: String,
        to: String,
        amount: u32,
    ) -> Result<i64> {
        let left = add(ctx, &from, -i64::from(amount));
        if left < 0 {
            return Err(Rejection::new("insufficient", "the balance is too low"));
        }
        // Random, because a counter would repeat itself in another cluster, and after a restore.
        let id = format!(
            "{:016x}{:016x}",
            ctx.random().below(u64::MAX),
            ctx.random().below(u64::MAX)
        );
        let transfer = Transfer {
            from,
            cluster,
            to,
            amount,
        };
        send(ctx, &id, &transfer);
        ctx.map::<String, Transfer>(OUTGOING).insert(&id, &transfer);
        Ok(left)
    }

    /// Credits a transfer of another cluster, and replies whether it was accepted. A repetition gets the same reply.
    #[write(example = "credit 7f3a bob 10")]
    fn credit(ctx: &Context, id: String, #[key] to: String, amount: u32) -> bool {
        // Idempotency keys last only minutes, and a repetition can come days later.
        let decided = ctx.map::<String, bool>(DECIDED);
        decided.get(&id).unwrap_or_else(|| {
            // A refusal is a reply, and not a rejection, so that it is remembered: the sender refunds the amount.
            let is_accepted = ctx.map::<String, i64>(ACCOUNTS).get(&to).is_some();
            if is_accepted {
                add(ctx, &to, amount.into());
            }
            decided.insert(&id, &is_accepted);
            is_accepted
        })
    }

    #[response]
    fn answered(ctx: &Context, id: String, response: Result<Response, Undelivered>) {
        let outgoing = ctx.map::<String, Transfer>(OUTGOING);
        let Some(transfer) = outgoing.get(&id) else {
            return;
        };
        let status = response.as_ref().ok().map(Response::status);
        let response = response.ok().filter(Response::is_success);
        match response.as_ref().map(|it| it.body().trim_ascii()) {
            Some(b"1") => {}
            Some(b"0") => {
                add(ctx, &transfer.from, transfer.amount.into());
            }
            // An earlier attempt may have been credited, so a refund could make money.
            _ => {
                warn!(
                    "{} has not decided the transfer {id}; its status was {status:?}",
                    transfer.cluster
                );
                return ctx.timer(&id).set_after(RESEND_AFTER);
            }
        }
        outgoing.remove(&id);
    }

    #[wake]
    fn resend(ctx: &Context, id: String) {
        if let Some(transfer) = ctx.map::<String, Transfer>(OUTGOING).get(&id) {
            send(ctx, &id, &transfer);
        }
    }

    /// Replies with the balance of an account.
    #[read(example = "funds ada")]
    fn funds(view: &View, #[key] account: String) -> Option<i64> {
        view.map::<String, i64>(ACCOUNTS).get(&account)
    }

    /// Counts the transfers that the other cluster has not answered yet.
    #[read(example = "unsettled")]
    fn unsettled(view: &View) -> u64 {
        view.map::<String, Transfer>(OUTGOING).iter().count() as u64
    }

    /// No account is overdrawn.
    #[invariant]
    fn solvent(view: &View) -> Result<()> {
        for (account, balance) in &view.map::<String, i64>(ACCOUNTS) {
            ensure!(balance >= 0, "{account} has {balance}");
        }
        Ok(())
    }

    /// Each unsettled transfer has one request or waits to be sent again, and a settled one has no request.
    #[invariant]
    fn transfers_go_on(view: &View) -> Result<()> {
        let outgoing = view.map::<String, Transfer>(OUTGOING);
        let pending = view.pending(Self::ANSWERED);
        for id in outgoing.iter().keys() {
            let count = pending.count(&id) + usize::from(view.timer(&id).due().is_some());
            ensure!(count == 1, "{id} has {count} requests and timers");
        }
        for id in pending.contexts() {
            ensure!(outgoing.get(&id).is_some(), "{id} is settled, but sent");
        }
        Ok(())
    }
}

fn add(ctx: &Context, account: &str, amount: i64) -> i64 {
    let accounts = ctx.map::<String, i64>(ACCOUNTS);
    let balance = accounts.get(account).unwrap_or(0) + amount;
    accounts.insert(account, &balance);
    balance
}

fn send(ctx: &Context, id: &str, transfer: &Transfer) {
    ctx.endpoint(&transfer.cluster)
        .post("/v1/call/branch/credit")
        .query("arg", id)
        .query("arg", &transfer.to)
        .query("arg", transfer.amount.to_string())
        .then(Branch::ANSWERED, id);
}
