//! The one way of calls through a node: single ones, pipelines and transactions, of every frontend, at the leader and at
//! followers.
//!
//! [`Service::submit`] cuts calls into batches. A batch is either a write with the writes and reads after it, which
//! [`Service::write`] proposes as one piece of the log, or consecutive reads, which [`Service::read`] answers on this node.
//!
//! The future of `submit` is allocated and copied for every request, so the futures of rare paths are boxed.

use std::mem::{replace, take};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use hostd_gateway::{CallResult, Caller, Credential, Mode, NEEDS_TLS, Submission, Submitted};
use hostd_machine::policy::{Action, allows, judge_trigger};
use hostd_machine::{QueryTime, View};
use hostd_protocol::{
    CallError, Command, Consistency, Failure, FailureCode, Health, Once, Principal, Rejection,
    RejectionCode, Reply, hex,
};
use hostd_replica::Writer;
use hostd_schema::{DeliveryKey, ResolvedCall};
use tokio::time::{Duration, Instant, sleep};

use super::deduplicate::{Proposed, have_ids, must_wait};
use super::query::{Found, Query, SLICE};
use super::traces::{Place, Spent};
use crate::access::{check_caller, permit_entry};
use crate::audit;
use crate::config::DEFAULT_IDENTITY;
use crate::service::{Service, TIMEOUT, failure, timeout_of};

/// Reads whose rows are fetched ahead. Large replies end a batch early, and the work for the others is lost.
const PREFETCHED_MAX: usize = 64;

/// The pause before a write that could not run, as during a migration, is proposed again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Writes of a pipeline are not proposed again once its replies have this size. The client repeats them.
const RETRIED_BYTES_MAX: usize = 64 << 20;

impl Service {
    /// See [`hostd_gateway::Service::submit`].
    pub(crate) async fn submit(
        &self,
        calls: &mut [ResolvedCall],
        mut submission: Submission<'_>,
    ) -> Submitted {
        let mut done = Submitted::with_capacity(0);
        let is_transaction = matches!(submission.mode, Mode::Transaction(_));
        if let Err(closed) = self.until_open().await {
            let count = if is_transaction { 1 } else { calls.len() };
            done.results.resize(count, Err(closed));
            let (now, ended) = (
                Instant::now(),
                (&*calls, &done.results[..count.min(calls.len())]),
            );
            let client = (submission.caller, submission.trace);
            self.trace(client, ended, (now, now), &Spent::default());
            return done;
        }
        if is_transaction {
            done.results = Box::pin(self.transact(calls, &submission)).await;
        }
        while !is_transaction
            && done.results.len() < calls.len()
            && done.reply_bytes < submission.reply_bytes_max
        {
            let (first, begun) = (done.results.len(), Instant::now());
            let rest = &mut calls[first..];
            let deadline = begun + timeout_of(rest[0].call.timeout_ms);
            let spent = &mut Spent::default();
            match self.admit(&mut rest[0], &submission, deadline).await {
                Err(refused) => done.results.push(Err(refused)),
                Ok(()) if rest[0].is_read() => {
                    self.read(rest, &submission, (begun, deadline), (&mut done, spent))
                        .await;
                }
                Ok(()) => {
                    let count = self.batch_length(rest, &submission);
                    let written = self
                        .write(&mut rest[..count], &submission, deadline, spent)
                        .await;
                    if first == 0 {
                        done.results = written;
                    } else {
                        done.results.extend(written);
                    }
                    submission.has_written = true;
                }
            }
            self.record(
                &submission,
                (&calls[first..], &done.results[first..]),
                begun,
                spent,
            );
        }
        for error in done.results.iter_mut().filter_map(|it| it.as_mut().err()) {
            crate::plugin_logins::as_unauthenticated(error);
            self.name_slow_command(Some(submission.caller), error);
        }
        done
    }

    /// A transaction is one batch, whatever its calls do. It is refused here only for access, or to keep a password or a
    /// route's oversized body out of the log: the machine decides the rest, on the state that the transaction meets.
    async fn transact(
        &self,
        calls: &mut [ResolvedCall],
        submission: &Submission<'_>,
    ) -> Vec<CallResult> {
        let (caller, begun) = (submission.caller, Instant::now());
        let deadline = begun + TIMEOUT;
        for call in calls.iter_mut() {
            match self.admit(call, submission, deadline).await {
                Err(error) if audit::is_refusal(&error) => {
                    self.audit.note(caller, &audit::name(call), Err(&error));
                    return vec![Err(error)];
                }
                Err(error @ CallError::Failed(_)) => return vec![Err(error)],
                Err(error) if call.may_have_password() || call.has_body_limit() => {
                    return vec![Err(error)];
                }
                _ => {}
            }
        }
        let spent = &mut Spent::default();
        let mut results = self.write(calls, submission, deadline, spent).await;
        match &results[0] {
            Ok(Reply::Ok) => {
                if let (Place::Logged(first), [_, ..]) = (&mut spent.place, &*spent.fuel) {
                    first.position += 1;
                    spent.fuel.remove(0);
                }
                self.record(submission, (calls, &results[1..]), begun, spent);
                return results;
            }
            Err(error) if audit::is_refusal(error) => {
                self.audit.note(caller, "transaction", Err(error));
            }
            _ => {}
        }
        results.truncate(1);
        results
    }

    /// Checks a call. A command or an access rule that is missing may be newer than this node's state, so the node catches up
    /// and looks again before it refuses. It also catches up for an attempt, which needs the newest hash.
    #[hostd_planted::site("verify-stale-hash")]
    async fn admit(
        &self,
        call: &mut ResolvedCall,
        submission: &Submission<'_>,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let mut checked = check(&self.views.latest(), call, submission);
        let catches_up = match checked.as_ref().map_err(CallError::code) {
            Ok(()) => call.takes_passwords(),
            Err("unknown_command" | "permission_denied") => true,
            Err("invalid_argument" | "wrong_arity") => call.may_have_password(),
            Err(_) => false,
        };
        if catches_up {
            self.replica.read_barrier(deadline).await?;
            self.resolve_again(call);
            checked = check(&self.views.latest(), call, submission);
        }
        if let (Err(_), Some(sink)) = (&checked, self.refusal_sink) {
            sink(&submission.caller.identity, call, &self.views.latest());
        }
        let checked = checked.map_err(|error| self.with_hint(call, error));
        if let Err(CallError::Rejected(rejection)) = &checked
            && let Some(Credential::Signature(..)) = submission.caller.credential
        {
            let view = self.views.latest();
            view.log_refusal(&call.call, &submission.caller.identity, rejection);
        }
        checked
    }

    /// How many calls go through the log together with the first one, which writes.
    fn batch_length(&self, calls: &[ResolvedCall], submission: &Submission<'_>) -> usize {
        // A password can take long, and be refused by itself.
        if calls.len() == 1 || calls[0].takes_passwords() {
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
                && !call.takes_passwords()
                && (is_repeat || check_command(&view, call, submission.caller).is_ok())
                && check_call(&view, call, submission).is_ok()
        };
        1 + calls[1..].iter().take_while(joins).count()
    }

    /// Sends calls through the log, in their order and with nothing between them. The leader answers the reads among them
    /// from snapshots that it takes while it applies the writes.
    #[hostd_planted::site("ack-unknown")]
    async fn write(
        &self,
        calls: &mut [ResolvedCall],
        submission: &Submission<'_>,
        deadline: Instant,
        spent: &mut Spent,
    ) -> Vec<CallResult> {
        let (caller, mode) = (submission.caller, &submission.mode);
        let mut sealed = Vec::new();
        if calls.iter().any(ResolvedCall::takes_passwords) {
            let begun = Instant::now();
            let hashed = Box::pin(self.seal(calls, submission, deadline)).await;
            spent.queue = begun.elapsed();
            match hashed {
                Ok(all) => sealed = all,
                Err(refused) => return vec![Err(refused); calls.len()],
            }
        }
        let (mut commands, is_read) =
            take_commands(calls, caller, mode, Self::delivery_key(caller).as_ref());
        for call in &mut sealed {
            call.exchange(&mut commands);
        }
        let client = Writer::new(self.visitor(caller));
        let proposed = if let Err(refused) = self.confirm_credential(caller, deadline).await {
            vec![Err(refused); commands.len()]
        } else {
            let (writer, is_attempt) = (Some(&client), matches!(mode, Mode::Attempt));
            let mut proposed = self
                .propose_once(&commands, &is_read, writer, is_attempt, deadline)
                .await;
            if proposed.iter().any(must_wait) {
                let proposed = &mut proposed;
                if have_ids(&commands) {
                    Box::pin(self.retry_each(&commands, proposed, writer, deadline)).await;
                } else {
                    let retry =
                        self.retry_tail(&commands, &is_read, mode, proposed, writer, deadline);
                    Box::pin(retry).await;
                }
            }
            proposed
        };
        for call in &mut sealed {
            call.exchange(&mut commands);
        }
        restore_calls(calls, commands);
        let cost = client.into_cost();
        spent.queue += cost.queue;
        (spent.plugin, spent.fuel, spent.place) =
            (cost.plugin, cost.fuel, Place::Logged(cost.first));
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

    /// The request id of a webhook's delivery; `None` for other callers.
    fn delivery_key(caller: &Caller) -> Option<Once> {
        let Some(Credential::Signature(content, id)) = &caller.credential else {
            return None;
        };
        let id = id.map(|id| hex(&id));
        let key = DeliveryKey {
            content: &hex(content),
            id: id.as_deref(),
        };
        Some(Once::Key(key.to_string()))
    }

    /// Proposes a transaction or the end of a pipeline again while it must wait. No write runs after a later one.
    async fn retry_tail(
        &self,
        commands: &[Command],
        is_read: &[bool],
        mode: &Mode,
        proposed: &mut Vec<Proposed>,
        writer: Option<&Writer>,
        deadline: Instant,
    ) {
        let is_attempt = matches!(mode, Mode::Attempt);
        loop {
            let again = match mode {
                Mode::Transaction(_) if proposed.first().is_some_and(must_wait) => proposed.len(),
                Mode::Transaction(_) => 0,
                _ => tail_length(proposed, is_read, must_wait),
            };
            if again == 0 || !may_retry(proposed, deadline) {
                return;
            }
            let first = proposed.len() - again;
            proposed.truncate(first);
            sleep(RETRY_PAUSE).await;
            let (commands, is_read) = (&commands[first..], &is_read[first..]);
            let round = self.propose_once(commands, is_read, writer, is_attempt, deadline);
            proposed.extend(round.await);
        }
    }

    /// Proposes calls with request ids again while they must wait, wherever they are in their batch. The size of the other
    /// replies does not end that, because the client has sent each call by itself.
    async fn retry_each(
        &self,
        commands: &[Command],
        proposed: &mut [Proposed],
        writer: Option<&Writer>,
        deadline: Instant,
    ) {
        while is_retried_here(proposed) && Instant::now() + RETRY_PAUSE < deadline {
            sleep(RETRY_PAUSE).await;
            let again: Vec<_> = commands
                .iter()
                .zip(&*proposed)
                .filter(|(_, result)| must_wait(result))
                .map(|(command, _)| command.clone())
                .collect();
            let round = self.replica.propose(&again, writer, true, deadline).await;
            replace_waiting(proposed, round);
        }
    }

    /// The address of a visitor: a client that has not logged in, and that the access rules restrict.
    fn visitor(&self, caller: &Caller) -> Option<IpAddr> {
        let is_visitor = caller.credential.is_none()
            && &*caller.identity == DEFAULT_IDENTITY
            && !self.logins.needs_password()
            && !allows(
                self.views.latest().policy(),
                DEFAULT_IDENTITY,
                Action::Administer,
            );
        is_visitor.then(|| caller.network())
    }

    /// Answers the reads at the start of `calls` on this node, after one read barrier for all. It ends early when the replies
    /// are large, or before a call that must be admitted anew.
    async fn read(
        &self,
        calls: &mut [ResolvedCall],
        submission: &Submission<'_>,
        (begun, deadline): (Instant, Instant),
        (done, spent): (&mut Submitted, &mut Spent),
    ) {
        let count = calls.iter().take_while(|call| call.is_read()).count();
        let consistency = calls[0].call.consistency;
        if consistency == Consistency::Linearizable
            && let Err(failure) = self.read_barrier(deadline, submission.has_written).await
        {
            let length = done.results.len() + count;
            spent.consensus = begun.elapsed();
            return done.results.resize(length, Err(failure.into()));
        }
        done.results.reserve(count);
        if count > 1 {
            let ahead = calls[..count.min(PREFETCHED_MAX)].iter();
            self.views.latest().prefetch(ahead.map(|call| &call.call));
        }
        // All have the same time, so at most one entry is logged for it.
        let time = self.read_time(consistency);
        let mut resumed = Instant::now();
        (spent.consensus, spent.place) = (resumed - begun, Place::Read(0));
        spent.fuel.reserve(count);
        for (position, call) in calls[..count].iter_mut().enumerate() {
            if done.reply_bytes >= submission.reply_bytes_max {
                return;
            }
            if position > 0 && resumed.elapsed() > SLICE {
                tokio::task::yield_now().await;
                resumed = Instant::now();
            }
            let found = self.query(submission, call, (time, deadline), spent).await;
            let fuel = found.as_ref().map_or(0, |it| it.fuel);
            let mut result = found.and_then(|found| {
                done.is_json = found.is_json;
                done.revision = found.revision;
                Ok(found.outcome?)
            });
            if let Err(error) = &result {
                let was_replaced = may_be_outdated(error) && self.resolve_again(call);
                if was_replaced || (position > 0 && may_be_outdated(error)) {
                    return;
                }
                let scan = Box::pin(self.scan(call, error, submission, &mut done.revision));
                result = scan.await.unwrap_or(result);
            }
            spent.place = Place::Read(done.revision);
            spent.fuel.push(fuel);
            done.reply_bytes += result.as_ref().map_or(0, Reply::size_bytes);
            done.results
                .push(result.map_err(|error| self.with_hint(call, error)));
        }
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
        let (time, spent) = (
            self.read_time(Consistency::Linearizable),
            &mut Spent::default(),
        );
        for (call, result) in calls.into_iter().filter(|(call, _)| call.is_read()) {
            let found = match &barrier {
                Ok(()) => {
                    self.query(&Submission::new(caller), call, (time, deadline), spent)
                        .await
                }
                Err(failure) => Err(failure.clone().into()),
            };
            let found = found.and_then(|found| Ok(found.outcome?));
            *result = found.map_err(|error| self.with_hint(call, error));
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
        (mut time, deadline): (QueryTime, Instant),
        spent: &mut Spent,
    ) -> Result<Found, CallError> {
        let (caller, json_form) = (submission.caller, submission.json_form);
        self.check_credential(caller)?;
        self.refuse_while_quarantined()?;
        let mut query = Query::of(caller, &call.call, deadline);
        query.submission = Some(submission);
        // The sink looks into the reply.
        query.json_form = json_form.filter(|_| self.read_sink.is_none());
        loop {
            let latest = || self.views.latest();
            if let Some(found) = query
                .run((time, latest), &self.lanes, &mut spent.queue)
                .await?
            {
                if let Some(sink) = &self.read_sink {
                    sink(&crate::service::Read {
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
            spent.consensus += begun.elapsed();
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
    fn resolve_again(&self, call: &mut ResolvedCall) -> bool {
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
                    (Some(call), Err(rejection)) => Err(self.with_hint(call, rejection.into())),
                });
        results.collect()
    }

    /// Counts calls that have ended, traces failed and slow ones, and writes refused ones to the audit log.
    fn record(
        &self,
        submission: &Submission<'_>,
        (calls, results): (&[ResolvedCall], &[CallResult]),
        begun: Instant,
        spent: &mut Spent,
    ) {
        let (caller, now) = (submission.caller, Instant::now());
        self.calls.count(calls, results, now - begun);
        // One part is what the others leave, so that cheap calls read no further clock.
        let rest = (now - begun).saturating_sub(spent.queue + spent.consensus + spent.plugin);
        match spent.place {
            Place::Read(_) => spent.plugin = rest,
            _ => spent.consensus += rest,
        }
        // A client library tries each command as a read, until it learns from this error that the command writes.
        let is_probe = matches!((&submission.mode, calls, results), (Mode::ReadOnly, [call], [Err(error)])
            if !call.is_read() && error.code() == "read_only");
        if is_probe {
            return;
        }
        self.trace(
            (caller, submission.trace),
            (calls, results),
            (begun, now),
            spent,
        );
        // No person reads the answer to a delivery.
        let is_delivery = matches!(caller.credential, Some(Credential::Signature(..)));
        for (call, result) in calls.iter().zip(results) {
            if let Err(error) = result
                && (audit::is_refusal(error) || (is_delivery && error.code() == "no_space"))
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
fn check_command(view: &View, call: &ResolvedCall, caller: &Caller) -> Result<(), CallError> {
    check_caller(view, caller)?;
    // The refusal of a delivery's command names the rule that it needs.
    if !matches!(caller.credential, Some(Credential::Signature(..))) {
        permit_entry(view.policy(), &caller.identity)?;
    }
    let command = call.command.as_ref().map_err(Rejection::clone)?;
    let claims = caller.claims.as_deref();
    judge_trigger(
        view.policy(),
        view.cluster_version(),
        (&caller.identity, claims),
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
    if caller.is_cleartext && call.takes_passwords() {
        return Err(Rejection::new(RejectionCode::PermissionDenied, NEEDS_TLS).into());
    }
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
    let is_logged = !call.is_read() || matches!(submission.mode, Mode::Transaction(_));
    if is_logged && call.may_have_password() {
        view.passwords().find(command, arguments)?;
    }
    Ok(())
}

/// Whether a read may have failed because its plugin or the access rules have changed since it was admitted.
pub(crate) fn may_be_outdated(error: &CallError) -> bool {
    use RejectionCode::{PermissionDenied, ReadOnly, UnknownCommand};
    matches!(error, CallError::Rejected(rejection)
        if matches!(rejection.code, PermissionDenied | ReadOnly | UnknownCommand))
}

/// The commands for the log, and which of them are reads that need not be logged. They hold the names and arguments of the
/// calls until [`restore_calls`], so that nothing is copied.
fn take_commands(
    calls: &mut [ResolvedCall],
    caller: &Caller,
    mode: &Mode,
    delivery_key: Option<&Once>,
) -> (Vec<Command>, Vec<bool>) {
    let mut commands = Vec::with_capacity(calls.len() + 1);
    let mut is_read = Vec::with_capacity(calls.len() + 1);
    if let Mode::Transaction(watched) = mode {
        let count = u32::try_from(calls.len()).unwrap_or(u32::MAX);
        commands.push(Command::transaction(
            caller.identity.to_string(),
            count,
            watched.clone(),
        ));
        is_read.push(false);
    }
    let principal = Principal::new(&caller.identity, caller.claims.as_deref());
    for (principal, resolved) in std::iter::repeat_n(principal, calls.len()).zip(calls) {
        is_read.push(resolved.is_read() && !matches!(mode, Mode::Transaction(_)));
        let call = &mut resolved.call;
        commands.push(Command::Call {
            principal,
            plugin: call.plugin.take(),
            command: take(&mut call.command),
            arguments: take(&mut call.arguments),
            once: match (delivery_key, mode) {
                (Some(key), _) => Some(key.clone()),
                (_, Mode::Attempt) => call.once.clone().map(Once::into_attempt),
                _ => call.once.clone(),
            },
        });
    }
    (commands, is_read)
}

fn restore_calls(calls: &mut [ResolvedCall], commands: Vec<Command>) {
    for (resolved, lent) in calls.iter_mut().rev().zip(commands.into_iter().rev()) {
        if let Command::Call {
            plugin,
            command,
            arguments,
            ..
        } = lent
        {
            let call = &mut resolved.call;
            (call.plugin, call.command, call.arguments) = (plugin, command, arguments);
        }
    }
}

/// Whether this node retries the calls with request ids that must wait. Answers that are ready do not wait for a migration,
/// which may outlast their deadline: the other calls end with `timeout`, and their client repeats them.
fn is_retried_here(proposed: &[Proposed]) -> bool {
    let is_busy =
        |result: &Proposed| matches!(result, Ok(Err(it)) if it.code == RejectionCode::Busy);
    proposed.iter().all(must_wait) || proposed.iter().any(is_busy)
}

/// Replaces the results of the calls with request ids that had to wait by those of their next `round`.
fn replace_waiting(proposed: &mut [Proposed], round: Vec<Proposed>) {
    let waiting = proposed.iter_mut().filter(|result| must_wait(result));
    for (result, next) in waiting.zip(round) {
        *result = match (&*result, next) {
            // No session remembers a call that had to wait, so an earlier copy of it may still run.
            (Ok(Err(reason)), Err(_)) => Err(waited_too_long(reason.clone())),
            (_, next) => next,
        };
    }
}

fn may_retry(proposed: &[Proposed], deadline: Instant) -> bool {
    let replies = proposed.iter().flatten().flatten();
    Instant::now() + RETRY_PAUSE < deadline
        && replies.map(Reply::size_bytes).sum::<usize>() <= RETRIED_BYTES_MAX
}

/// The error for a write that has waited for a migration until its deadline.
fn waited_too_long(rejection: Rejection) -> Failure {
    Failure::new(FailureCode::Timeout, rejection.message)
}

/// The length of the longest tail that starts with a write, and in which `such` is true of every write.
fn tail_length<T>(results: &[T], is_read: &[bool], such: impl Fn(&T) -> bool) -> usize {
    let mut length = 0;
    let from_the_end = results.iter().zip(is_read).rev();
    for (behind, (result, is_read)) in from_the_end.enumerate() {
        match (*is_read, such(result)) {
            (true, _) => {}
            (false, true) => length = behind + 1,
            (false, false) => break,
        }
    }
    length
}

/// Whether it is certain that a write was not logged.
fn was_not_logged(result: &CallResult) -> bool {
    use FailureCode::{NoLeader, NoQuorum, NoSpace, Overloaded};
    matches!(result, Err(CallError::Failed(failure))
        if matches!(failure.code, NoLeader | NoQuorum | NoSpace | Overloaded))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_tried_again_with_the_reads_after_them() {
        // W and R are calls that were done, w and r those that were not.
        let again = |ended: &str| {
            let ended: Vec<char> = ended.chars().collect();
            let is_read: Vec<_> = ended.iter().map(|one| "rR".contains(*one)).collect();
            tail_length(&ended, &is_read, |one| *one == 'w')
        };
        assert_eq!(again("WRW"), 0);
        assert_eq!(again("WRWR"), 0);
        assert_eq!(again("WRwRw"), 3);
        assert_eq!(again("WRwrwR"), 4);
        assert_eq!(
            again("wRWrw"),
            1,
            "never past a write that has taken effect"
        );
        assert_eq!(again("wr"), 2);
    }

    #[test]
    fn an_answer_does_not_wait_for_the_migration_that_another_call_needs() {
        let refused = |code| -> Proposed { Ok(Err(Rejection::new(code, "later"))) };
        let migrating = || refused(RejectionCode::Migrating);
        assert!(is_retried_here(&[migrating(), migrating()]));
        assert!(!is_retried_here(&[Ok(Ok(Reply::Ok)), migrating()]));
        assert!(is_retried_here(&[
            Ok(Ok(Reply::Ok)),
            refused(RejectionCode::Busy)
        ]));
    }

    #[test]
    fn only_calls_that_had_to_wait_get_new_results_and_a_failed_retry_is_uncertain() {
        let busy = Rejection::new(RejectionCode::Busy, "busy");
        let done = |number| -> Proposed { Ok(Ok(Reply::Integer(number))) };
        let mut proposed = [Ok(Err(busy.clone())), done(1), Ok(Err(busy.clone()))];
        let no_leader = Err(Failure::new(FailureCode::NoLeader, ""));
        replace_waiting(&mut proposed, vec![done(2), no_leader]);
        assert_eq!(proposed, [done(2), done(1), Err(waited_too_long(busy))]);
    }
}
