//! How a call is admitted, proposed and answered: the same for every frontend, at the leader and at
//! followers. It must not know what a command does.
//!
//! [`Core::submit`] cuts calls into batches. A batch is either a write with the writes and reads
//! after it, which [`Core::write`] proposes as one piece of the log, or consecutive reads, which
//! [`Core::read`] answers on this node.
//!
//! The future of `submit` is allocated and copied for every request, so the futures of rare paths
//! are boxed.

use std::mem::replace;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hostd_gateway::{CallResult, Caller, Mode, Submission, Submitted};
use hostd_machine::policy::{Action, allows, judge_trigger};
use hostd_machine::{QueryTime, View};
use hostd_protocol::{
    CallError, Consistency, Failure, FailureCode, Health, Once, Rejection, RejectionCode, Reply,
};
use hostd_replica::Writer;
use hostd_schema::ResolvedCall;
use tokio::time::{Duration, Instant};

use super::advice::with_hint;
use super::commands::{Settled, restore_calls, take_commands};
use super::deduplicate::{Proposed, must_wait};
use super::query::{Found, Query, SLICE};
use super::retry::{retry, tail_length, waited_too_long};
use super::scan::scan;
use super::traces::{RanAt, Timing};
use super::{Core, Read, failure, timeout_of};
use crate::access::{check_caller, permit_entry};
use crate::audit;
use crate::config::DEFAULT_IDENTITY;

/// Reads whose rows are fetched ahead. Large replies end a batch early, and the work for the others is lost.
const PREFETCHED_MAX: usize = 64;

/// What became of a call that was not refused.
enum Admission {
    Admitted,
    /// Its name means another command now.
    Replaced,
}

impl Core {
    /// Runs calls in their order, and adds their results to `done`. It ends early when the replies
    /// are large, and before a call whose plugin was replaced: the caller submits that one anew.
    pub(crate) async fn submit(
        &self,
        mut calls: &mut [ResolvedCall],
        submission: &mut Submission<'_>,
        done: &mut Submitted,
    ) {
        let mut is_replaced = false;
        while !calls.is_empty() && !is_replaced && done.reply_bytes < submission.reply_bytes_max {
            let first = done.results.len();
            let timing = &mut Timing::begin(timeout_of(calls[0].call.timeout_ms));
            match self.admit(&mut calls[0], submission, timing.deadline).await {
                Err(refused) => done.results.push(Err(refused)),
                Ok(Admission::Replaced) => return,
                Ok(Admission::Admitted) if calls[0].is_read() => {
                    is_replaced = self.read(calls, submission, timing, done).await;
                }
                Ok(Admission::Admitted) => {
                    let count = self.batch_length(calls, submission);
                    let written = self
                        .write(&mut calls[..count], Settled::default(), submission, timing)
                        .await;
                    if first == 0 {
                        done.results = written;
                    } else {
                        done.results.extend(written);
                    }
                    submission.has_written = true;
                }
            }
            self.record(submission, calls, &done.results[first..], timing);
            calls = &mut calls[done.results.len() - first..];
        }
    }

    /// Checks the first call of a batch. Before it refuses, the node catches up and looks again.
    async fn admit(
        &self,
        call: &mut ResolvedCall,
        submission: &Submission<'_>,
        deadline: Instant,
    ) -> Result<Admission, CallError> {
        let mut checked = check(&self.views.latest(), call, submission);
        if checked.as_ref().is_err_and(may_be_newer) {
            self.replica.read_barrier(deadline).await?;
            if self.resolve_again(call) {
                return Ok(Admission::Replaced);
            }
            checked = check(&self.views.latest(), call, submission);
        }
        checked.map_err(|error| self.refusal(call, submission.caller, error))?;
        Ok(Admission::Admitted)
    }

    /// The error for a call that is refused before it runs.
    pub(crate) fn refusal(
        &self,
        call: &ResolvedCall,
        caller: &Caller,
        error: CallError,
    ) -> CallError {
        if let Some(sink) = self.refusal_sink {
            sink(&caller.identity, call, &self.views.latest());
        }
        with_hint(&self.views, call, error)
    }

    /// How many calls go through the log together with the first one, which writes.
    fn batch_length(&self, calls: &[ResolvedCall], submission: &Submission<'_>) -> usize {
        if calls.len() == 1 {
            return 1;
        }
        let view = self.views.latest();
        // `hostd dev` sees only the reads that run by themselves.
        let takes_reads = self.read_sink.is_none();
        let mut permitted = None;
        let joins = |call: &&ResolvedCall| {
            let command = call.spec().map(Arc::as_ptr);
            let is_repeat = command.is_some() && replace(&mut permitted, command) == command;
            (takes_reads || !call.is_read())
                && (is_repeat || check_command(&view, call, submission.caller).is_ok())
                && check_call(&view, call, submission).is_ok()
        };
        1 + calls[1..].iter().take_while(joins).count()
    }

    /// Sends calls through the log, in their order and with nothing between them. The leader answers the reads among them
    /// from snapshots that it takes while it applies the writes.
    #[hostd_planted::site("ack-unknown")]
    pub(crate) async fn write(
        &self,
        calls: &mut [ResolvedCall],
        mut settled: Settled,
        submission: &Submission<'_>,
        timing: &mut Timing,
    ) -> Vec<CallResult> {
        let (caller, mode, deadline) = (submission.caller, &submission.mode, timing.deadline);
        let (commands, is_read) = take_commands(calls, &mut settled, submission);
        let client = Writer::new(self.visitor(caller));
        let proposed = if let Err(refused) = self.confirm_credential(caller, deadline).await {
            vec![Err(refused); commands.len()]
        } else {
            let (writer, is_attempt) = (Some(&client), matches!(mode, Mode::Attempt));
            let mut proposed = self
                .deduplicator
                .propose_once(&commands, &is_read, writer, is_attempt, deadline)
                .await;
            if proposed.iter().any(must_wait) {
                let results = &mut proposed;
                let retried = retry(self, &commands, &is_read, mode, results, writer, deadline);
                Box::pin(retried).await;
            }
            proposed
        };
        restore_calls(calls, &mut settled, commands);
        let cost = client.into_cost();
        timing.queue += cost.queue;
        (timing.plugin, timing.fuel, timing.ran_at) =
            (cost.plugin, cost.fuel, RanAt::Log(cost.first));
        let mut results = self.results(calls, proposed);
        let not_logged = tail_length(&results, &is_read, was_not_logged);
        if is_read[is_read.len() - not_logged..].contains(&true) {
            let has_written = submission.has_written || not_logged < calls.len();
            let tail = calls
                .iter()
                .zip(&mut results)
                .skip(calls.len() - not_logged);
            Box::pin(self.read_instead(caller, tail.collect(), has_written, deadline)).await;
        }
        results
    }

    /// The address of a visitor: an anonymous client that the access rules restrict.
    fn visitor(&self, caller: &Caller) -> Option<IpAddr> {
        let is_visitor = caller.credential.is_none()
            && &*caller.identity == DEFAULT_IDENTITY
            && !self.has_auth
            && !allows(
                self.views.latest().policy(),
                DEFAULT_IDENTITY,
                Action::Administer,
            );
        is_visitor.then(|| caller.network())
    }

    /// Answers the reads at the start of `calls` on this node, after one read barrier for all. It
    /// ends early when the replies are large, or before a call that must be admitted anew. Returns
    /// whether that call's plugin was replaced.
    pub(crate) async fn read(
        &self,
        calls: &mut [ResolvedCall],
        submission: &Submission<'_>,
        timing: &mut Timing,
        done: &mut Submitted,
    ) -> bool {
        let count = calls.iter().take_while(|call| call.is_read()).count();
        let consistency = calls[0].call.consistency;
        if consistency == Consistency::Linearizable
            && let Err(failure) = self
                .read_barrier(timing.deadline, submission.has_written)
                .await
        {
            let length = done.results.len() + count;
            timing.consensus = timing.begun.elapsed();
            done.results.resize(length, Err(failure.into()));
            return false;
        }
        done.results.reserve(count);
        if count > 1 {
            let ahead = calls[..count.min(PREFETCHED_MAX)].iter();
            self.views.latest().prefetch(ahead.map(|call| &call.call));
        }
        // All have the same time, so at most one entry is logged for it.
        let time = self.read_time(consistency);
        let mut resumed = Instant::now();
        (timing.consensus, timing.ran_at) = (resumed - timing.begun, RanAt::View(0));
        timing.fuel.reserve(count);
        for (position, call) in calls[..count].iter_mut().enumerate() {
            if done.reply_bytes >= submission.reply_bytes_max {
                break;
            }
            if position > 0 && resumed.elapsed() > SLICE {
                tokio::task::yield_now().await;
                resumed = Instant::now();
            }
            let found = self.query(submission, call, time, timing).await;
            let fuel = found.as_ref().map_or(0, |it| it.fuel);
            let mut result = found.and_then(|found| {
                done.is_json = found.is_json;
                done.revision = found.revision;
                Ok(found.outcome?)
            });
            if let Err(error) = &result {
                let was_replaced = may_be_outdated(error) && self.resolve_again(call);
                if was_replaced || (position > 0 && may_be_outdated(error)) {
                    return was_replaced;
                }
                let scan = Box::pin(scan(self, call, error, submission, &mut done.revision));
                result = scan.await.unwrap_or(result);
            }
            timing.ran_at = RanAt::View(done.revision);
            timing.fuel.push(fuel);
            done.reply_bytes += result.as_ref().map_or(0, Reply::size_bytes);
            done.results
                .push(result.map_err(|error| with_hint(&self.views, call, error)));
        }
        false
    }

    /// Answers the reads between writes that were not logged, as on a full disk.
    async fn read_instead(
        &self,
        caller: &Caller,
        calls: Vec<(&ResolvedCall, &mut CallResult)>,
        has_written: bool,
        deadline: Instant,
    ) {
        let barrier = self.read_barrier(deadline, has_written).await;
        let time = self.read_time(Consistency::Linearizable);
        let timing = &mut Timing {
            deadline,
            ..Timing::begin(Duration::ZERO)
        };
        for (call, result) in calls.into_iter().filter(|(call, _)| call.is_read()) {
            let found = match &barrier {
                Ok(()) => {
                    self.query(&Submission::new(caller), call, time, timing)
                        .await
                }
                Err(failure) => Err(failure.clone().into()),
            };
            let found = found.and_then(|found| Ok(found.outcome?));
            *result = found.map_err(|error| with_hint(&self.views, call, error));
        }
    }

    /// Waits until this node has applied everything that a read must see. With `--open-reads` it only waits until it has
    /// caught up once since its start, unless the client `has_written` and must see its own write.
    async fn read_barrier(&self, deadline: Instant, has_written: bool) -> Result<(), Failure> {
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

    /// The time for a read that begins now. A stale one uses this node's estimate.
    #[hostd_planted::site("unlogged-time")]
    fn read_time(&self, consistency: Consistency) -> QueryTime {
        let is_exact = consistency == Consistency::Linearizable && !self.open_reads;
        if is_exact {
            self.replica.read_time()
        } else {
            QueryTime::At(self.replica.now())
        }
    }

    /// Runs a read on the newest view, which also checks the access rules.
    async fn query(
        &self,
        submission: &Submission<'_>,
        call: &ResolvedCall,
        mut time: QueryTime,
        timing: &mut Timing,
    ) -> Result<Found, CallError> {
        let (caller, json_form, deadline) =
            (submission.caller, submission.json_form, timing.deadline);
        self.check_credential(caller)?;
        self.gate.refuse_while_quarantined()?;
        let mut query = Query::of(caller, &call.call, deadline);
        query.submission = Some(submission);
        // The sink looks into the reply.
        query.json_form = json_form.filter(|_| self.read_sink.is_none());
        loop {
            let latest = || self.views.latest();
            if let Some(found) = query
                .run(time, latest, &self.lanes, &mut timing.queue)
                .await?
            {
                if let Some(sink) = &self.read_sink {
                    sink(&Read {
                        caller,
                        call: &call.call,
                        outcome: &found.outcome,
                        fuel: found.fuel,
                        view: &self.views.latest(),
                        time: self.replica.now(),
                        is_live: false,
                    });
                }
                return Ok(found);
            }
            // The outcome depends on time that has passed since the last entry. This time is logged first, so that a key
            // that a read saw as expired stays expired under the next leader.
            let begun = Instant::now();
            let logged = self.replica.log_time(deadline).await;
            timing.consensus += begun.elapsed();
            logged?;
            time = QueryTime::OfView;
        }
    }

    /// A node that has not caught up since its start may not know that a client's certificate or secret was revoked, so it
    /// catches up before the client's first write.
    async fn confirm_credential(&self, caller: &Caller, deadline: Instant) -> Result<(), Failure> {
        if caller.credential.is_none() || self.caught_up.load(Ordering::Relaxed) {
            return Ok(());
        }
        Box::pin(self.read_barrier(deadline, true)).await?;
        self.check_credential(caller)
    }

    /// Resolves a call on the newest view. Returns whether it has another command now.
    pub(crate) fn resolve_again(&self, call: &mut ResolvedCall) -> bool {
        let before = call.spec().cloned();
        let view = self.views.latest();
        let (plugin, name) = (call.call.plugin.as_deref(), &call.call.command);
        call.command = view.catalogue().command(plugin, name);
        before.as_ref().map(Arc::as_ptr) != call.spec().map(Arc::as_ptr)
    }

    /// The results of a transaction's beginning, if there is one, and of calls that went through the log.
    fn results(&self, calls: &[ResolvedCall], proposed: Vec<Proposed>) -> Vec<CallResult> {
        let begins = proposed.len() - calls.len();
        let calls = std::iter::repeat_n(None, begins).chain(calls.iter().map(Some));
        let results =
            proposed
                .into_iter()
                .zip(calls)
                .map(|(proposed, call)| match (call, proposed?) {
                    (_, Ok(reply)) => Ok(reply),
                    (None, Err(rejection)) => Err(rejection.into()),
                    (Some(_), Err(rejection)) if rejection.code == RejectionCode::Migrating => {
                        Err(waited_too_long(rejection).into())
                    }
                    (Some(call), Err(rejection)) => {
                        Err(with_hint(&self.views, call, rejection.into()))
                    }
                });
        results.collect()
    }

    /// Counts calls that have ended, traces failed and slow ones, and writes refused ones to the audit log.
    pub(crate) fn record(
        &self,
        submission: &Submission<'_>,
        calls: &[ResolvedCall],
        results: &[CallResult],
        timing: &mut Timing,
    ) {
        let (caller, begun, now) = (submission.caller, timing.begun, Instant::now());
        self.calls.count(calls, results, now - begun);
        // One part is what the others leave, so that cheap calls read no further clock.
        let rest = (now - begun).saturating_sub(timing.queue + timing.consensus + timing.plugin);
        match timing.ran_at {
            RanAt::View(_) => timing.plugin = rest,
            _ => timing.consensus += rest,
        }
        // A client library tries each command as a read, until it learns from this error that the command writes.
        let is_probe = matches!((&submission.mode, calls, results), (Mode::ReadOnly, [call], [Err(error)])
            if !call.is_read() && error.code() == "read_only");
        if is_probe {
            return;
        }
        self.tracer.trace(submission, calls, results, timing, now);
        for (call, result) in calls.iter().zip(results) {
            if let Err(error) = result
                && audit::is_refusal(error)
            {
                self.audit.note(caller, &audit::name(call), Err(error));
            }
        }
    }
}

/// Checks all that can be checked without running a call. The machine checks a write again when it applies it, and that
/// result counts.
pub(crate) fn check(
    view: &View,
    call: &ResolvedCall,
    submission: &Submission<'_>,
) -> Result<(), CallError> {
    check_command(view, call, submission.caller)?;
    check_call(view, call, submission)
}

/// The checks that are the same for all calls of one command by one client.
pub(crate) fn check_command(
    view: &View,
    call: &ResolvedCall,
    caller: &Caller,
) -> Result<(), CallError> {
    check_caller(view, caller)?;
    permit_entry(view.policy(), caller)?;
    let command = call.command.as_ref().map_err(Rejection::clone)?;
    let claims = caller.claims.as_deref();
    judge_trigger(
        view.policy(),
        view.cluster_version(),
        &caller.identity,
        claims,
        &command.spec,
    )?;
    Ok(())
}

/// The checks of each call: its keys, sizes and request id.
fn check_call(
    view: &View,
    call: &ResolvedCall,
    submission: &Submission<'_>,
) -> Result<(), CallError> {
    let (caller, arguments) = (submission.caller, &call.call.arguments);
    let command = call.command.as_ref().map_err(Rejection::clone)?;
    view.authorize(&caller.identity, &command.spec, arguments)?;
    command
        .spec
        .check_sizes(arguments, command.arguments_bytes_max)?;
    command.spec.check_body(arguments)?;
    if call.call.once.as_ref().is_some_and(Once::is_attempt) {
        let message = "a client cannot send the request id of an attempt";
        return Err(failure(FailureCode::InvalidArgument, message));
    }
    if matches!(submission.mode, Mode::ReadOnly) && !call.is_read() {
        return Err(Rejection::new(RejectionCode::ReadOnly, "the command writes").into());
    }
    Ok(())
}

/// Whether a call was refused for lack of a command or an access rule. Either may be newer than
/// this node's state.
pub(crate) fn may_be_newer(refusal: &CallError) -> bool {
    matches!(refusal.code(), "unknown_command" | "permission_denied")
}

/// Whether a read may have failed because its plugin or the access rules have changed since it was admitted.
pub(crate) fn may_be_outdated(error: &CallError) -> bool {
    use RejectionCode::{PermissionDenied, ReadOnly, UnknownCommand};
    matches!(error, CallError::Rejected(rejection)
        if matches!(rejection.code, PermissionDenied | ReadOnly | UnknownCommand))
}

/// Whether it is certain that a write was not logged.
fn was_not_logged(result: &CallResult) -> bool {
    use FailureCode::{NoLeader, NoQuorum, NoSpace, Overloaded};
    matches!(result, Err(CallError::Failed(failure))
        if matches!(failure.code, NoLeader | NoQuorum | NoSpace | Overloaded))
}
