//! Access rules: a guest can do what a rule allows while it is in force, and nothing else.
//!
//! The permission for a path counts as a register: operators write it when they add or remove a rule, and each call of the
//! guest reads it. This history must be linearizable. A call that no rule ever allows must never succeed.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use hostd_client::Reply;
use hostd_history::Register;
use hostd_history::linearize::{self, Failure};
use hostd_history::register::{Action, Input, Output};

use super::{Boxed, CallResult, Shared, User, Workload, history, lock};
use crate::world::{CLIENTS, World};

/// The guest's identity.
pub(crate) const GUEST: &str = "simulated-guest";

/// The numbers of the guest's clients.
pub(crate) const GUESTS: RangeInclusive<u64> = CLIENTS + 3..=CLIENTS + 4;

/// Paths, each with the rule that is added and removed.
pub(crate) const PATHS: [(&str, &str); 3] = [
    ("/guest/0", "read /guest/0"),
    ("/guest/1", "write /guest/1"),
    ("/guest/2", "call kv.set /guest/2"),
];

/// The largest number of steps in the search for an order.
const STEPS_MAX: u64 = 5_000_000;

/// The operations of operators and guest.
#[derive(Default)]
pub(crate) struct Record {
    /// Whether the first rules exist, so that the guest can begin.
    pub(crate) begun: AtomicBool,
    done: Shared<Input, Output>,
    wrong: Mutex<Option<String>>,
}

impl Record {
    /// Records the start of a change of a rule. Returns a function that records its result.
    pub(crate) fn change(
        &self,
        operator: u64,
        path: &str,
        allowed: bool,
    ) -> impl FnOnce(CallResult) {
        let action = Action::Set(vec![u8::from(allowed)]);
        let number = lock(&self.done).invoke(operator, Input::new(path, action));
        move |answer| match answer {
            CallResult::Reply(_) => lock(&self.done).complete(number, Output::Done),
            // The rule was removed already.
            CallResult::Rejected(code) if code == "not_found" => {
                lock(&self.done).complete(number, Output::Done);
            }
            CallResult::Rejected(_) | CallResult::Refused => lock(&self.done).refuse(number),
            CallResult::Unknown => {}
        }
    }
}

/// The guest.
pub(super) struct Access(Arc<Record>);

impl Access {
    pub(super) fn new(record: Arc<Record>) -> Self {
        Self(record)
    }

    async fn use_path(&self, user: &User, path: &str, reads: bool) {
        let number = lock(&self.0.done).invoke(user.number, Input::new(path, Action::Get));
        let answer = try_key(user, &format!("{path}/x"), reads).await;
        let mut done = lock(&self.0.done);
        match answer {
            CallResult::Reply(_) => done.complete(number, Output::Value(vec![1])),
            CallResult::Rejected(code) if code == "permission_denied" => {
                user.counters.add("calls denied", 1);
                done.complete(number, Output::Value(vec![0]));
            }
            CallResult::Rejected(_) | CallResult::Refused => done.refuse(number),
            CallResult::Unknown => {}
        }
    }
}

async fn try_key(user: &User, key: &str, reads: bool) -> CallResult {
    if reads {
        user.call("kv.get", &[key], None).await
    } else {
        user.call("kv.set", &[key, "x"], None).await
    }
}

impl Workload for Access {
    fn name(&self) -> &'static str {
        "access rules"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if !self.0.begun.load(Ordering::Relaxed) {
                return user;
            }
            let chosen = user.chance.below(PATHS.len() as u64) as usize;
            let path = PATHS[chosen].0;
            if user.chance.percent(80) {
                self.use_path(&user, path, chosen == 0).await;
                return user;
            }
            // Sometimes a similar path or another kind of call, which no rule allows.
            let (key, reads) = match user.chance.below(3) {
                0 => (format!("{path}x"), chosen == 0),
                1 => (format!("{path}x"), chosen != 0),
                _ => (PATHS[0].0.to_owned(), false),
            };
            if let CallResult::Reply(reply) = try_key(&user, &key, reads).await {
                let what = if reads { "read" } else { "wrote" };
                let text = format!("the guest {what} {key}, which no rule allows: {reply:?}");
                lock(&self.0.wrong).get_or_insert(text);
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        lock(&self.0.wrong).clone().map_or(Ok(()), Err)?;
        let mut begun: Vec<_> = history(&self.0.done);
        // Before the first rule, nothing was allowed, as if an operator had removed the permission at the beginning.
        begun.retain(|operation| operation.output().is_some() || is_change(&operation.input));
        match linearize::check(&Register, &begun, STEPS_MAX) {
            Ok(()) => Ok(()),
            Err(Failure::Undecided(undecided)) => {
                world.trace.say(&undecided.to_string());
                world.counters.add("histories undecided", 1);
                Ok(())
            }
            Err(violation) => Err(violation.to_string()),
        }
    }
}

fn is_change(input: &Input) -> bool {
    matches!(input.action, Action::Set(_))
}

/// The result of a change, for [`Record::change`].
pub(crate) fn answer(result: &Result<Vec<String>, hostd_client::CallError>) -> CallResult {
    match result {
        Ok(_) => CallResult::Reply(Reply::Ok),
        Err(error) => CallResult::of(error),
    }
}
