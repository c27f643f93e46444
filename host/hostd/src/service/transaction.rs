//! Transactions: all calls run with nothing between them, or none runs.

use std::slice;

use hostd_gateway::{Answers, Caller};
use hostd_machine::policy::{Action, decide};
use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Call, CallError, Command, Failure, FailureCode, Rejection, Reply, SeenKey};
use tokio::time::{Duration, Instant};

use super::calls::{may_call, no_answer};
use super::log::{Ended, waits};
use super::order::{SLICE, command};
use super::{Service, TIMEOUT_MAX, failure};
use crate::audit::{self, Called};

/// How long a transaction may take, and the reading of watched keys.
const TIMEOUT: Duration = TIMEOUT_MAX.checked_div(6).expect("six is not zero");

/// How often timers are fired before watched keys are read. A plugin can set another timer each time.
const WAKES_MAX: u32 = 16;

impl Service {
    /// Runs calls as a transaction. Returns `None`, and runs none, if a key has changed since it was `seen`.
    pub(crate) async fn run_together(
        &self,
        caller: &Caller,
        seen: Vec<(u32, SeenKey)>,
        calls: Vec<Call>,
    ) -> Result<Option<Answers>, CallError> {
        self.until_open().await?;
        let begun = Instant::now();
        self.ensure_proved(caller, begun + TIMEOUT).await?;
        if self.find_refused(caller, &calls).is_some() {
            // The rule that allows it may be newer than what this node has applied.
            self.replica.read_barrier(begun + TIMEOUT).await?;
            if let Some((call, refused)) = self.find_refused(caller, &calls) {
                let refused = refused.into();
                let what = Called::of(call).name(&self.views.latest());
                self.audit.note(caller, &what, Err(&refused));
                return Err(refused);
            }
        }
        let counted = self.count(&calls);
        let count = u32::try_from(calls.len()).unwrap_or(u32::MAX);
        let first = Command::transaction(caller.identity.to_string(), count, seen);
        let calls = calls.into_iter().map(|call| command(caller, call));
        let commands: Vec<_> = [first].into_iter().chain(calls).collect();
        let ended = self.run_when_possible(&commands, begun + TIMEOUT).await;
        match &ended {
            Ok(Some(answers)) => {
                self.note_ended(caller, &commands[1..], counted, answers, begun.elapsed());
            }
            Err(error) if audit::is_refusal(error) => {
                self.audit.note(caller, "transaction", Err(error));
            }
            _ => {}
        }
        ended
    }

    /// The first call that the client may not make.
    fn find_refused<'a>(
        &self,
        caller: &Caller,
        calls: &'a [Call],
    ) -> Option<(&'a Call, Rejection)> {
        let view = self.views.latest();
        calls.iter().find_map(|call| {
            let refused = may_call(&view, &caller.identity, call).err()?;
            Some((call, refused))
        })
    }

    /// Sends a transaction through the log. The outcome of the first command says whether the others ran.
    async fn run_when_possible(
        &self,
        commands: &[Command],
        deadline: Instant,
    ) -> Result<Option<Answers>, CallError> {
        let (first, calls) = if planted::active(Bug::SplitTransaction) {
            let mut ended = Vec::with_capacity(commands.len());
            for call in commands.iter().skip(1).map(slice::from_ref) {
                let repeatable = matches!(call, [Command::Call { once: Some(_), .. }]);
                ended.extend(self.replica.propose(call, repeatable, deadline).await);
            }
            (Some(Ok(Ok(Reply::Ok))), ended.into_iter())
        } else {
            let all = |ended: &[Ended]| {
                if ended.first().is_some_and(waits) {
                    ended.len()
                } else {
                    0
                }
            };
            let mut ended = self.log(commands, deadline, all).await.into_iter();
            (ended.next(), ended)
        };
        match first.ok_or_else(no_answer)??? {
            Reply::Ok => Ok(Some(self.answers(&commands[1..], calls))),
            _ => Ok(None),
        }
    }

    /// The present state of keys, which a transaction compares later.
    pub(crate) async fn see_keys(
        &self,
        caller: &Caller,
        database: u32,
        keys: Vec<Vec<u8>>,
    ) -> Result<Vec<SeenKey>, CallError> {
        self.until_open().await?;
        let deadline = Instant::now() + TIMEOUT;
        self.replica.read_barrier(deadline).await?;
        self.fire_due_timers(deadline).await?;
        let view = self.views.latest();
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
                self.audit.note(caller, "watch", Err(&refused));
                return Err(refused);
            }
            let found = view.see(database, &key).map_err(|fault| {
                tracing::error!(%fault, "a key cannot be read");
                failure(
                    FailureCode::Fault,
                    "this node cannot read its data; ask another one",
                )
            });
            seen.push(found?.ok_or_else(|| {
                let message = "this key cannot be watched: no plugin publishes keys of this form";
                failure(FailureCode::InvalidArgument, message)
            })?);
        }
        Ok(seen)
    }

    /// Fires the timers that are due. They remove expired keys, and that must not look like a later change.
    async fn fire_due_timers(&self, deadline: Instant) -> Result<(), Failure> {
        let now = self.replica.now();
        for _ in 0..WAKES_MAX {
            let view = self.views.latest();
            // A plugin that has more to remove sets a timer for the next nanosecond.
            let by = now.max(view.time() + 1);
            if view.next_timer().is_none_or(|due| due > by) {
                break;
            }
            self.replica.log_time(deadline).await?;
        }
        Ok(())
    }
}
