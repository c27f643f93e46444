//! Where the calls of all frontends arrive. Plain calls go straight to [the core](super::core). For
//! a call with a password and for a webhook's delivery, this module first settles what the log
//! gets. It must not know how a call is proposed or answered.

use std::slice;

use hostd_gateway::{CallResult, Mode, Submission, Submitted};
use hostd_protocol::{CallError, Reply};
use hostd_schema::ResolvedCall;
use tokio::time::{Duration, Instant};

use super::core::advice::name_slow_command;
use super::core::commands::Settled;
use super::core::submit::may_be_newer;
use super::core::traces::{RanAt, Timing};
use super::core::{Core, TIMEOUT, timeout_of};
use super::{deliveries, passwords};
use crate::audit;
use crate::passwords::Passwords;

/// See [`hostd_gateway::Service::submit`].
pub(super) async fn submit(
    core: &Core,
    hasher: &Passwords,
    calls: &mut [ResolvedCall],
    mut submission: Submission<'_>,
) -> Submitted {
    let mut done = Submitted::with_capacity(0);
    let is_transaction = matches!(submission.mode, Mode::Transaction(_));
    if let Err(closed) = core.gate.until_open().await {
        let count = if is_transaction { 1 } else { calls.len() };
        done.results.resize(count, Err(closed));
        let (results, timing) = (
            &done.results[..count.min(calls.len())],
            Timing::begin(Duration::ZERO),
        );
        core.tracer
            .trace(&submission, calls, results, &timing, timing.begun);
        return done;
    }
    if is_transaction {
        done.results = Box::pin(transact(core, hasher, calls, &submission)).await;
    }
    while !is_transaction
        && done.results.len() < calls.len()
        && done.reply_bytes < submission.reply_bytes_max
    {
        let rest = &mut calls[done.results.len()..];
        let (submission, done) = (&mut submission, &mut done);
        let plain = rest.iter().take_while(|it| is_plain(core, it, submission));
        match plain.count() {
            // By itself, because a password can take long. Boxed because it is rare.
            0 => Box::pin(submit_one(core, hasher, &mut rest[0], submission, done)).await,
            count => core.submit(&mut rest[..count], submission, done).await,
        }
    }
    for error in done.results.iter_mut().filter_map(|it| it.as_mut().err()) {
        crate::plugin_logins::as_unauthenticated(error);
        name_slow_command(core, Some(submission.caller), error);
    }
    done
}

/// Whether a call may be logged as its client has sent it. An unknown command may turn out to take
/// a password, and malformed arguments for a plugin with passwords may contain one.
fn is_plain(core: &Core, call: &ResolvedCall, submission: &Submission<'_>) -> bool {
    let is_well_formed = || passwords::check(&core.views.latest(), call, submission).is_ok();
    !deliveries::is_delivery(submission.caller)
        && !call.takes_passwords()
        && (!call.may_have_password() || call.is_read() || is_well_formed())
}

/// Admits, settles and runs a call that is not plain.
async fn submit_one(
    core: &Core,
    hasher: &Passwords,
    call: &mut ResolvedCall,
    submission: &mut Submission<'_>,
    done: &mut Submitted,
) {
    let first = done.results.len();
    let timing = &mut Timing::begin(timeout_of(call.call.timeout_ms));
    let admitted = admit(core, call, submission, timing.deadline).await;
    let calls = slice::from_mut(call);
    match admitted {
        Err(refused) => done.results.push(Err(refused)),
        Ok(()) if calls[0].is_read() => {
            core.read(calls, submission, timing, done).await;
        }
        Ok(()) => {
            done.results
                .extend(write(core, hasher, calls, submission, timing).await);
            submission.has_written = true;
        }
    }
    core.record(submission, calls, &done.results[first..], timing);
    if let Some(Err(error)) = done.results.get(first) {
        deliveries::note_failure(core, submission.caller, &calls[0], error);
    }
}

/// A transaction is one batch, whatever its calls do. It is refused here only for access, or to
/// keep a password or a route's oversized body out of the log: the machine decides the rest, on the
/// state that the transaction meets.
async fn transact(
    core: &Core,
    hasher: &Passwords,
    calls: &mut [ResolvedCall],
    submission: &Submission<'_>,
) -> Vec<CallResult> {
    let (caller, timing) = (submission.caller, &mut Timing::begin(TIMEOUT));
    for call in calls.iter_mut() {
        match admit(core, call, submission, timing.deadline).await {
            Err(error) if audit::is_refusal(&error) => {
                core.audit.note(caller, &audit::name(call), Err(&error));
                return vec![Err(error)];
            }
            Err(error @ CallError::Failed(_)) => return vec![Err(error)],
            Err(error) if call.may_have_password() || call.has_body_limit() => {
                return vec![Err(error)];
            }
            _ => {}
        }
    }
    let mut results = write(core, hasher, calls, submission, timing).await;
    match &results[0] {
        Ok(Reply::Ok) => {
            if let (RanAt::Log(first), [_, ..]) = (&mut timing.ran_at, &*timing.fuel) {
                first.position += 1;
                timing.fuel.remove(0);
            }
            core.record(submission, calls, &results[1..], timing);
            return results;
        }
        Err(error) if audit::is_refusal(error) => {
            core.audit.note(caller, "transaction", Err(error));
        }
        _ => {}
    }
    results.truncate(1);
    results
}

/// Checks a call before any work is spent on its passwords. As the core does, the node catches up
/// and looks again before it refuses. It also catches up for an attempt, which needs the newest
/// hash.
#[hostd_planted::site("verify-stale-hash")]
async fn admit(
    core: &Core,
    call: &mut ResolvedCall,
    submission: &Submission<'_>,
    deadline: Instant,
) -> Result<(), CallError> {
    let mut checked = passwords::check(&core.views.latest(), call, submission);
    let catches_up = match &checked {
        Ok(()) => call.takes_passwords(),
        Err(error) if matches!(error.code(), "invalid_argument" | "wrong_arity") => {
            call.may_have_password()
        }
        Err(error) => may_be_newer(error),
    };
    if catches_up {
        if call.command.is_err() {
            core.gate.until_installed(None).await?;
        }
        core.replica.read_barrier(deadline).await?;
        core.resolve_again(call);
        checked = passwords::check(&core.views.latest(), call, submission);
    }
    checked
        .map_err(|error| core.refusal(call, submission.caller, error))
        .inspect_err(|error| deliveries::log_refusal(core, submission.caller, call, error))
}

/// Settles the passwords and the request id of admitted calls, and has the core log them.
async fn write(
    core: &Core,
    hasher: &Passwords,
    calls: &mut [ResolvedCall],
    submission: &Submission<'_>,
    timing: &mut Timing,
) -> Vec<CallResult> {
    let mut settled = Settled {
        request_id: deliveries::request_id(submission.caller),
        substitutes: Vec::new(),
    };
    if calls.iter().any(ResolvedCall::takes_passwords) {
        let begun = Instant::now();
        let sealed = passwords::seal(core, hasher, calls, submission, timing.deadline).await;
        timing.queue = begun.elapsed();
        match sealed {
            Ok(substitutes) => settled.substitutes = substitutes,
            Err(refused) => return vec![Err(refused); calls.len()],
        }
    }
    core.write(calls, settled, submission, timing).await
}
