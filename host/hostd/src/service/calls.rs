//! Calls of plugins' commands. Writes go through the log, reads run on this node's state.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hostd_gateway::Caller;
use hostd_machine::{Budget, Fault, QueryTime, View};
use hostd_planted::{self as planted, Bug};
use hostd_protocol::{
    Access, Call, CallError, Consistency, Failure, FailureCode, Health, Outcome, Rejection,
    RejectionCode, Reply,
};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Instant, timeout_at};

use super::order::command;
use super::{Service, failure, patience};
use crate::turns::Turns;

impl Service {
    /// Calls a command.
    pub(crate) async fn call(&self, caller: &Caller, call: Call) -> Result<Reply, CallError> {
        let counted = self.calls.of(&self.views.latest(), &call);
        let begun = Instant::now();
        let ended = self.perform(caller, call).await;
        counted.ended(begun.elapsed(), ended.as_ref());
        ended
    }

    async fn perform(&self, caller: &Caller, call: Call) -> Result<Reply, CallError> {
        let deadline = Instant::now() + patience(call.timeout_ms);
        match self.access(&caller.identity, &call, deadline).await? {
            Access::Write => {
                self.ensure_proved(caller, deadline).await?;
                let command = [command(caller, call)];
                let ended = self.write_all(&command, &[false], deadline).await.pop();
                match ended.unwrap_or_else(|| Err(no_answer().into())) {
                    Err(CallError::Failed(_)) if planted::active(Bug::AckUnknown) => {
                        Ok(Reply::Integer(1))
                    }
                    ended => ended,
                }
            }
            Access::Read => Ok(self.look_up(caller, &call, deadline).await?.outcome?),
        }
    }

    /// Calls a command that only reads; `None` when it writes.
    pub(super) async fn read(
        &self,
        caller: &Caller,
        call: Call,
    ) -> Result<Option<(Reply, u64)>, CallError> {
        let counted = self.calls.of(&self.views.latest(), &call);
        let begun = Instant::now();
        let deadline = begun + patience(call.timeout_ms);
        let found = match self.access(&caller.identity, &call, deadline).await {
            Ok(Access::Write) => return Ok(None),
            Ok(Access::Read) => self.look_up(caller, &call, deadline).await,
            Err(error) => Err(error),
        };
        let ended = found.and_then(|found| Ok((found.outcome?, found.revision)));
        counted.ended(begun.elapsed(), ended.as_ref().map(|(reply, _)| reply));
        ended.map(Some)
    }

    /// Runs a read, after this node has applied everything that the read must see.
    async fn look_up(
        &self,
        caller: &Caller,
        call: &Call,
        deadline: Instant,
    ) -> Result<Found, CallError> {
        if call.consistency == Consistency::Linearizable {
            self.freshen(deadline, false).await?;
        }
        let time = self.read_time(call.consistency);
        self.look(caller, call, time, deadline).await
    }

    /// The time for a read that begins now. A stale one uses this node's estimate.
    pub(crate) fn read_time(&self, consistency: Consistency) -> QueryTime {
        let is_exact = consistency == Consistency::Linearizable
            && !self.open_reads
            && !planted::active(Bug::UnloggedTime);
        if is_exact {
            self.replica.read_time()
        } else {
            QueryTime::At(self.replica.now())
        }
    }

    /// Runs a read on the present state.
    pub(crate) async fn look(
        &self,
        caller: &Caller,
        call: &Call,
        time: QueryTime,
        deadline: Instant,
    ) -> Result<Found, CallError> {
        self.check_proof(caller)?;
        let found = self.query(caller, call, time, deadline).await?;
        if let Some(sink) = &self.reads {
            sink(&caller.identity, call, &found.outcome, found.fuel);
        }
        let outcome = found.outcome.map_err(|refused| self.advised(call, refused));
        Ok(Found { outcome, ..found })
    }

    /// Waits until this node has applied everything that a read must see. With `--open-reads` it only waits until it has caught up
    /// once since its start, unless the client `has_written` and must see its own write.
    pub(crate) async fn freshen(
        &self,
        deadline: Instant,
        has_written: bool,
    ) -> Result<(), Failure> {
        if has_written || !self.open_reads || !self.caught_up.load(Ordering::Relaxed) {
            // Other nodes may have written while this one was down.
            self.replica.read_barrier(deadline).await?;
            self.caught_up.store(true, Ordering::Relaxed);
        } else if self.replica.health() == Health::Lagging {
            return Err(Failure::new(
                FailureCode::NoLeader,
                "this node is behind the leader and is catching up; ask another one, or try again in a moment",
            ));
        }
        Ok(())
    }

    /// Checks a client's certificate or secret before its write. A node that has not caught up since its start may not know that it
    /// was revoked, so it catches up first. Reads are checked on the state that answers.
    pub(crate) async fn ensure_proved(
        &self,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<(), Failure> {
        if caller.proof.is_none() || self.caught_up.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.freshen(deadline, true).await?;
        self.check_proof(caller)
    }

    /// Whether the command reads or writes, if the client may call it. If the command or an access rule is missing, it may be
    /// newer than this node's state, so the node catches up and looks again.
    async fn access(
        &self,
        principal: &str,
        call: &Call,
        deadline: Instant,
    ) -> Result<Access, CallError> {
        use RejectionCode::{PermissionDenied, UnknownCommand};
        let known = access(&self.views.latest(), principal, call);
        let may_be_old = matches!(&known, Err(rejection)
            if matches!(rejection.code, PermissionDenied | UnknownCommand));
        let known = if may_be_old {
            self.replica.read_barrier(deadline).await?;
            access(&self.views.latest(), principal, call)
        } else {
            known
        };
        Ok(known.map_err(|refused| self.advised(call, refused))?)
    }

    /// Runs a read. The access rules are checked in the same view that answers.
    async fn query(
        &self,
        caller: &Caller,
        call: &Call,
        mut time: QueryTime,
        deadline: Instant,
    ) -> Result<Found, CallError> {
        if self.replica.quarantined() {
            return Err(hostd_replica::quarantined().into());
        }
        loop {
            if let Some(found) = self.query_at(time, caller, call, deadline).await? {
                return Ok(found);
            }
            // The outcome depends on time that has passed since the last entry. This time is logged first, so that a key that a
            // read saw as expired stays expired under the next leader.
            self.replica.log_time(deadline).await?;
            time = QueryTime::OfView;
        }
    }

    /// Runs a query on the newest view; `None` when the outcome depends on time that is not logged yet.
    async fn query_at(
        &self,
        time: QueryTime,
        caller: &Caller,
        call: &Call,
        deadline: Instant,
    ) -> Result<Option<Found>, CallError> {
        let query = Query {
            principal: &caller.identity,
            from: caller.network(),
            call,
            deadline,
        };
        let latest = || self.views.latest();
        query.run(time, latest, &self.long_queries).await
    }
}

/// A read to run.
pub(super) struct Query<'a> {
    pub(super) principal: &'a str,
    /// Addresses take turns with long queries.
    pub(super) from: IpAddr,
    pub(super) call: &'a Call,
    pub(super) deadline: Instant,
}

impl Query<'_> {
    /// Runs it on a view; `None` when the outcome depends on time that is not logged yet.
    pub(super) async fn run(
        &self,
        time: QueryTime,
        view: impl Fn() -> Arc<View>,
        turns: &Turns,
    ) -> Result<Option<Found>, CallError> {
        let Query {
            principal,
            from,
            call,
            deadline,
        } = *self;
        let found = run_query(&view(), time, principal, call, Budget::Short)?;
        let is_long = found.as_ref().is_some_and(|found| {
            matches!(&found.outcome, Err(rejection) if rejection.code == RejectionCode::FuelExhausted)
        });
        if !is_long {
            return Ok(found);
        }
        let turn = timeout_at(deadline, turns.take(from));
        let Ok(_turn) = turn.await else {
            return Err(failure(
                FailureCode::Overloaded,
                "too many long queries are waiting; try again in a moment",
            ));
        };
        let view = view();
        if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            // A simulator has one thread and must not get others.
            return run_query(&view, time, principal, call, Budget::Full);
        }
        let (principal, call) = (principal.to_owned(), call.clone());
        tokio::task::spawn_blocking(move || run_query(&view, time, &principal, &call, Budget::Full))
            .await
            .unwrap_or_else(|_| {
                Err(failure(
                    FailureCode::Fault,
                    "the thread of the query has crashed",
                ))
            })
    }
}

/// The result of a query.
pub(crate) struct Found {
    pub(crate) outcome: Outcome,
    fuel: u64,
    /// Log index of the last entry that the query saw.
    revision: u64,
}

/// `None` when the outcome depends on time that is not logged yet.
fn run_query(
    view: &View,
    time: QueryTime,
    principal: &str,
    call: &Call,
    budget: Budget,
) -> Result<Option<Found>, CallError> {
    may_call(view, principal, call)?;
    let query = hostd_machine::Query {
        principal,
        plugin: call.plugin.as_deref(),
        command: &call.command,
        arguments: &call.arguments,
    };
    let answered = view.query_at(time, query, budget);
    let answered = answered.map_err(|fault| match fault {
        Fault::Instances(_) => failure(
            FailureCode::Overloaded,
            "this node has no memory for the query; try again in a moment",
        ),
        fault => {
            tracing::error!(%fault, "a query failed");
            failure(
                FailureCode::Fault,
                "this node cannot read its data; ask another one",
            )
        }
    })?;
    Ok(answered.map(|(outcome, fuel)| Found {
        outcome,
        fuel,
        revision: view.position().map_or(0, |position| position.index),
    }))
}

/// Whether a call reads or writes, if the client may make it.
pub(crate) fn access(view: &View, principal: &str, call: &Call) -> Result<Access, Rejection> {
    let plugin = call.plugin.as_deref();
    view.access(principal, plugin, &call.command, &call.arguments)
}

pub(crate) fn may_call(view: &View, principal: &str, call: &Call) -> Result<(), Rejection> {
    let plugin = call.plugin.as_deref();
    view.may_call(principal, plugin, &call.command, &call.arguments)
}

pub(crate) fn no_answer() -> Failure {
    Failure::new(FailureCode::Fault, "the node has no answer for this call")
}
