//! Makes the updates of one connection, on that connection's own task. It must not know protocols.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use hostd_gateway::{Caller, LiveUpdate, Mode, Submission, Subscriptions, Trace};
use hostd_machine::{Budget, View};
use hostd_protocol::{Call, CallError, FailureCode, Rejection, RejectionCode};
use hostd_schema::ResolvedCall;
use parking_lot::MutexGuard;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, sleep_until, timeout};

use super::super::core::advice::with_hint;
use super::super::core::lanes::{Reader, crashed};
use super::super::core::query::SLICE;
use super::super::core::submit::may_be_outdated;
use super::super::core::{Core, Read, failure};
use super::super::passwords::check;
use super::registry::{Id, Registry, Source, Task};
use super::run::{Identity, QueryKey, Run, RunSender, revision_of};
use super::throttle::{RUN_FUEL, Throttle};
use super::{CATCH_UP, LiveQueries};
use crate::audit::{self, traces::is_crash};
use crate::fair_queue::{Shedding, Turn};

/// How long the answer to a write waits for the update that shows the write.
const SYNC_WAIT: Duration = Duration::from_millis(250);

/// The same after an update was dropped because an answer could not wait for it. Otherwise a client with a slow query that
/// writes all the time would get no update at all.
const SYNC_WAIT_MAX: Duration = Duration::from_secs(5);

/// The replies of one update.
const UPDATE_BYTES_MAX: usize = 32 << 20;

/// A connection in the registry, until it is dropped.
pub(super) struct Connection {
    core: Arc<Core>,
    live: LiveQueries,
    id: Id,
    caller: Caller,
    identity: Identity,
    wake: Arc<Notify>,
    /// One of its queries has had a result.
    is_served: AtomicBool,
}

impl Subscriptions for Connection {
    fn subscribe(&self, id: u64, call: Call) {
        self.registry().subscribe(self.id, id, call);
    }

    fn cancel(&self, id: u64) {
        self.registry().cancel(self.id, id);
        // A write may be waiting for the update of this query.
        self.wake.notify_one();
    }

    fn sync(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let has_dropped = self.registry().has_dropped(self.id);
            let wait = if has_dropped {
                SYNC_WAIT_MAX
            } else {
                SYNC_WAIT
            };
            if timeout(wait, self.catch_up()).await != Ok(Ok(())) {
                self.registry().fence(self.id);
            }
        })
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), CallError>> {
        Box::pin(async move {
            if !self.registry().has_subscriptions(self.id) {
                return Ok(());
            }
            let replica = &self.core.replica;
            replica.read_barrier(Instant::now() + CATCH_UP).await?;
            let behind = self.registry().raise_floor(self.id);
            if let Some((revision, mut sent)) = behind {
                // The sender lives as long as this connection.
                drop(sent.wait_for(|sent| *sent >= revision).await);
            }
            Ok(())
        })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.live.close(self.id);
    }
}

impl Connection {
    pub(super) fn open(core: &Arc<Core>, live: &LiveQueries, caller: &Caller) -> Self {
        let wake = Arc::<Notify>::default();
        Self {
            id: live.open(&core.replica, Arc::clone(&wake)),
            core: Arc::clone(core),
            live: live.clone(),
            caller: caller.clone(),
            identity: Identity::of(caller),
            wake,
            is_served: AtomicBool::new(false),
        }
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.live.registry()
    }

    /// Waits until some reply has changed.
    pub(super) async fn next(&self, throttle: &mut Throttle) -> Result<LiveUpdate, CallError> {
        loop {
            while !self.registry().has_work(self.id)? {
                self.wake.notified().await;
            }
            // Boxed because it is large, and most connections are idle.
            let update = Box::pin(self.refresh(throttle)).await?;
            if !update.replies.is_empty() {
                return Ok(update);
            }
        }
    }

    /// Brings all subscriptions to one revision.
    #[hostd_planted::site("live-without-barrier")]
    async fn refresh(&self, throttle: &mut Throttle) -> Result<LiveUpdate, CallError> {
        if let Some(end) = throttle.pause() {
            sleep_until(end).await;
        }
        let replica = &self.core.replica;
        let reruns_alone = self.registry().reruns_alone(self.id);
        let mut turn = None;
        if reruns_alone {
            turn = Some(self.live.0.turns.take(self.caller.key()).await);
        }
        let prepared = self.registry().prepare(self.id);
        self.core.gate.until_open().await?;
        if prepared.needs_barrier {
            turn = None;
            self.core.gate.until_installed(None).await?;
            replica.read_barrier(Instant::now() + CATCH_UP).await?;
        }
        self.core.gate.refuse_while_quarantined()?;
        let (view, tasks) = self.registry().begin(self.id, prepared);
        let (mut results, mut fuel, mut bytes) = (Vec::new(), 0, 0);
        let (mut needs_time, mut resumed) = (false, Instant::now());
        for task in &tasks {
            if resumed.elapsed() > SLICE {
                tokio::task::yield_now().await;
                resumed = Instant::now();
            }
            let trace = Trace::begin();
            let evaluated = self.evaluate(task, &view, &mut fuel, turn.take()).await;
            let Some(mut result) = evaluated.transpose() else {
                continue;
            };
            self.trace(&trace, task, &result);
            if !prepared.needs_barrier && result.as_ref().is_err_and(may_be_outdated) {
                // The command or the rule may be newer than this node's state, so it catches up before it refuses.
                self.registry().fence(self.id);
            }
            if let Ok(Run { summary, .. }) = &result {
                let is_due = summary.due.is_some_and(|due| due <= replica.now());
                needs_time |= task.needs_time && (summary.has_read_clock || is_due);
                if bytes + summary.bytes > UPDATE_BYTES_MAX && bytes > 0 {
                    result = Err(update_too_large());
                } else {
                    bytes += summary.bytes;
                }
            }
            if let (Some(sink), Ok(run)) = (&self.core.read_sink, &result) {
                sink(&Read {
                    caller: &self.caller,
                    call: &task.key.call(),
                    outcome: &run.reply.outcome,
                    fuel: run.summary.fuel,
                    view: &view,
                    time: view.time(),
                    is_live: true,
                });
            }
            results.push((task.subscription, result));
        }
        throttle.spend(fuel);
        let news = if needs_time {
            // Queries see only logged time, so that no node shows an earlier one later. If none can be logged, as on a
            // full disk, the time of the last entry has to do.
            drop(replica.log_time(Instant::now() + CATCH_UP).await);
            let mut registry = self.registry();
            let revision = revision_of(&registry.advance());
            registry.give_up(self.id, &tasks, Some(revision));
            Vec::new()
        } else {
            self.registry().finish(self.id, &tasks, results)
        };
        self.live.reschedule();
        let replies = news.into_iter();
        Ok(LiveUpdate {
            revision: revision_of(&view),
            replies: replies
                .map(|(id, run)| (id, run.map(|run| run.reply)))
                .collect(),
        })
    }

    /// The result of a subscription in a view; `None` if it was cancelled. Adds the cost of its own reruns to `fuel`.
    async fn evaluate(
        &self,
        task: &Task,
        view: &Arc<View>,
        fuel: &mut u64,
        turn: Option<Turn>,
    ) -> Result<Option<Run>, CallError> {
        self.permit(&task.key)?;
        // The long lane has turns of its own.
        let _turn = turn.filter(|_| task.key.history(&self.core.lanes).budget() != Budget::Full);
        loop {
            let source = self.registry().source(task.subscription, view);
            let run = match source {
                Source::Cancelled => return Ok(None),
                Source::Known(run) => {
                    self.is_served.store(true, Ordering::Relaxed);
                    return Ok(Some(run));
                }
                Source::Running {
                    query,
                    sender,
                    is_new,
                } => {
                    let mut receiver = sender.subscribe();
                    if is_new {
                        tokio::spawn(self.run(query, task, view, sender));
                    }
                    let ended = receiver.wait_for(Option::is_some).await;
                    let run = ended.ok().and_then(|run| run.clone());
                    let run = match run.ok_or_else(crashed)? {
                        // It ran for another client, which may have left or lost its rights.
                        Err(_) if !is_new => continue,
                        run => run?,
                    };
                    if is_new && task.is_rerun {
                        *fuel += RUN_FUEL + run.summary.fuel;
                    }
                    run
                }
            };
            if self
                .registry()
                .record(task.subscription, &self.identity, &run)
            {
                self.is_served.store(true, Ordering::Relaxed);
                return Ok(Some(run));
            }
        }
    }

    /// Leaves a line if a subscription ends with an error, or its query has crashed.
    fn trace(&self, trace: &Trace, task: &Task, result: &Result<Run, CallError>) {
        let error = match result.as_ref().map(|run| &run.reply.outcome) {
            Err(error) => error.clone(),
            Ok(Err(rejection)) if is_crash(rejection.code.as_str()) => rejection.clone().into(),
            Ok(_) => return,
        };
        let call = resolve(&self.core.views.latest(), &task.key);
        self.core
            .tracer
            .trace_live(trace, &self.caller, &call, &error);
    }

    /// Checks this client's call as any other read, on the newest access rules. A shared run is not enough for that.
    fn permit(&self, key: &QueryKey) -> Result<(), CallError> {
        let view = self.core.views.latest();
        let call = resolve(&view, key);
        let submission = Submission {
            mode: Mode::ReadOnly,
            ..Submission::new(&self.caller)
        };
        check(&view, &call, &submission).map_err(|error| {
            if audit::is_refusal(&error) {
                let audit_log = &self.core.audit;
                audit_log.note(&self.caller, &audit::name(&call), Err(&error));
            }
            match error {
                CallError::Rejected(it) if it.code == RejectionCode::ReadOnly => writes(&call.call),
                error => with_hint(&self.core.views, &call, error),
            }
        })
    }

    /// A run in its client's turn. It is a task of its own, so that a client that does not read keeps neither the turn nor the
    /// other subscribers waiting.
    fn run(
        &self,
        query: Id,
        task: &Task,
        view: &Arc<View>,
        sender: RunSender,
    ) -> impl Future<Output = ()> + use<> {
        let (live, lanes) = (self.live.clone(), self.core.lanes.clone());
        let reader = Reader {
            client: self.caller.key(),
            // A connection runs one query at a time, so only new ones can pile up. A client that is refused may begin all of its
            // queries again.
            shedding: if self.is_served.load(Ordering::Relaxed) {
                Shedding::Never
            } else {
                Shedding::UnderLoad(None)
            },
            deadline: None,
            is_rerun: task.is_rerun,
            permit: None,
        };
        let identity = self.identity.with_subscription(Some(task.subscription));
        let (key, view) = (Arc::clone(&task.key), Arc::clone(view));
        async move {
            let (revision, history) = (revision_of(&view), key.history(&lanes));
            let (runner, asked) = (live.clone(), Arc::clone(&key));
            let run = move |budget| {
                // A run for an earlier revision may have ended meanwhile, and still hold.
                let known = runner.registry().results.get(query, 0..=revision);
                match known.filter(|run| !run.summary.has_read_clock) {
                    Some(run) => Ok(run),
                    None => Run::new(&view, &key, &identity, budget, runner.begin_run()),
                }
            };
            let queued = &mut Duration::default();
            let run = tokio::select! {
                biased;
                () = sender.closed() => Err(failure(FailureCode::Overloaded, "the query was cancelled")),
                run = lanes.run(&reader, history, &asked.arguments, || run.clone(), queued) => run,
            };
            live.registry().end_run(query, revision);
            sender.send_replace(Some(run));
        }
    }
}

fn resolve(view: &View, key: &QueryKey) -> ResolvedCall {
    let call = key.call();
    let command = (view.catalogue()).command(call.plugin.as_deref(), &call.command);
    ResolvedCall { call, command }
}

fn writes(call: &Call) -> CallError {
    let message = format!(
        "'{}' writes; only a read command can be a live query",
        call.command
    );
    Rejection::new(RejectionCode::ReadOnly, message).into()
}

fn update_too_large() -> CallError {
    let message = "the replies of this connection's live queries have more than 32 MiB together; ask for less";
    Rejection::new(RejectionCode::TooLarge, message).into()
}
