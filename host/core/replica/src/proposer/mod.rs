//! Puts calls into log entries. Calls that wait at the same time share one entry.
//!
//! If no entry is under way, a call is proposed as soon as the calls that arrived together with it were read. Otherwise
//! calls wait until an entry ends, or until as many wait as are under way. Then they are proposed as one entry. So
//! under load there are larger entries instead of more of them. When the last entry has ended, waiting calls also wait
//! for the clients that it answered, if those usually call again at once ([`linger`]). Calls that keep the machine busy for
//! milliseconds are divided among a few entries instead, so that committing, applying and answering overlap.
//!
//! A client that asks for much work has only a part of it in the queue and the log at a time ([`windows`]). If the disk falls
//! behind, all clients are slowed down ([`throttle`]). Under overload, writes that have waited too long are shed before
//! they reach the log ([`Codel`](crate::Codel)).
//!
//! This module must not know what a call means, or who waits for its outcome.

#[cfg(test)]
mod fairness_tests;
mod linger;
#[cfg(test)]
mod overload_tests;
mod queue;
mod throttle;
#[cfg(test)]
mod throttle_tests;
mod windows;

use std::net::IpAddr;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use std::time::Duration;

use futures_util::FutureExt;
use hostd_machine::View;
use hostd_protocol::cause::Unavailable;
use hostd_protocol::{Command, EncodedCommands, Entry, Revision, TimeNs};
use openraft::raft::ClientWriteResult;
use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until},
};

pub(crate) use queue::Completed;
use queue::{ProposalResult, Queue, Queued};
use windows::{Claim, Origin};

use crate::{
    clock::ClusterClock,
    config::{Entropy, ProposeLimits},
    measure::Measures,
    messages::Refusal,
    raft::{Raft, mid_batch::MidBatchSnapshots},
    refusal::{refusal, stopped},
    types::{Applied, Callback, Payload, TypeConfig},
};

/// How often those that the throttle delays check whether they may go on.
const THROTTLE_TICK: Duration = Duration::from_millis(2);

/// Gives batches their time and seed.
pub(crate) struct Stamp {
    pub(crate) clock: Arc<ClusterClock>,
    /// Time of the last command that is applied here.
    pub(crate) applied: Arc<AtomicU64>,
    pub(crate) entropy: Entropy,
}

impl Stamp {
    fn time(&self) -> TimeNs {
        self.clock.stamp(self.applied.load(Ordering::Relaxed))
    }
}

/// The queue in front of Raft.
#[derive(Clone)]
pub(crate) struct Proposer(Arc<Shared>);

struct Shared {
    /// For code that runs on threads without a runtime.
    runtime: tokio::runtime::Handle,
    raft: Raft,
    stamp: Stamp,
    limits: ProposeLimits,
    queue: Mutex<Queue>,
    measures: Arc<Measures>,
    mid_batch: MidBatchSnapshots,
}

/// A caller that waits for a part of an entry's results.
struct Waiter {
    outcomes: usize,
    views: usize,
    bytes: usize,
    claim: Option<Claim>,
    answer: oneshot::Sender<ProposalResult>,
}

/// A proposal in the queue or under way.
pub(crate) struct Proposal {
    proposer: Proposer,
    number: u64,
    was_held: bool,
    answer: oneshot::Receiver<ProposalResult>,
}

/// Ends the throttling when it is dropped.
pub(crate) struct Throttling {
    proposer: Proposer,
    ticks: tokio::task::JoinHandle<()>,
}

impl Drop for Throttling {
    fn drop(&mut self) {
        self.ticks.abort();
        let shared = &self.proposer.0;
        let mut queue = shared.queue.lock();
        queue.throttle.end();
        shared.gather(&mut queue);
    }
}

impl Proposer {
    pub(crate) fn new(
        raft: Raft,
        stamp: Stamp,
        limits: ProposeLimits,
        measures: Arc<Measures>,
        mid_batch: MidBatchSnapshots,
    ) -> Self {
        Self(Arc::new(Shared {
            runtime: tokio::runtime::Handle::current(),
            raft,
            stamp,
            limits,
            queue: Mutex::default(),
            measures,
            mid_batch,
        }))
    }

    /// Queues commands, at least one, to be logged in this order and with nothing between them. They are proposed at
    /// once if possible. The result also has the views `after` so many of them, in rising order. A `visitor` is as in
    /// [`Replica::propose`](crate::Replica::propose).
    pub(crate) fn enqueue(
        &self,
        commands: &[&Command],
        after: Vec<u32>,
        visitor: Option<IpAddr>,
    ) -> Result<Proposal, Refusal> {
        let count = commands.len();
        let origin = Origin::of(commands, visitor);
        let commands = EncodedCommands::new(commands);
        let pushed = {
            let mut queue = self.0.queue.lock();
            let pushed = queue.push(commands, after, origin.as_ref(), &self.0.limits);
            if queue.in_flight == 0 {
                if queue.linger.arrive() {
                    self.0.start_linger_timer(&mut queue);
                } else {
                    self.0.gather(&mut queue);
                }
            } else {
                queue.next_batch(&self.0.limits);
            }
            pushed.map(|(number, answer)| (number, queue.is_held(number), answer))
        };
        self.0.submit_all();
        let Some((number, was_held, answer)) = pushed else {
            self.0.measures.proposals_failed(count);
            return Err(Refusal::untouched(Unavailable::QueueFull.into()));
        };
        Ok(Proposal {
            proposer: self.clone(),
            number,
            was_held,
            answer,
        })
    }

    /// Calls that wait or are under way.
    pub(crate) fn pending(&self) -> usize {
        let queue = self.0.queue.lock();
        queue.pending + queue.windows.held_commands()
    }

    /// Called when this node knows the cluster's time. From now on calls are proposed, including those that wait.
    pub(crate) fn open(&self) {
        let mut queue = self.0.queue.lock();
        if !std::mem::replace(&mut queue.is_open, true) {
            self.0.gather(&mut queue);
        }
    }

    /// Called when a checkpoint waits for a disk. Writes are throttled once the changes in memory, now `overlay_bytes`, have
    /// reached `checkpoint_bytes`.
    pub(crate) fn throttle(&self, checkpoint_bytes: u64, overlay_bytes: u64) -> Throttling {
        let (shared, now) = (Arc::clone(&self.0), Instant::now());
        shared
            .queue
            .lock()
            .throttle
            .begin(checkpoint_bytes, overlay_bytes, now);
        let ticks = self.0.runtime.spawn(async move {
            loop {
                tokio::time::sleep(THROTTLE_TICK).await;
                {
                    let mut queue = shared.queue.lock();
                    if queue.throttle.is_active() {
                        queue.next_batch(&shared.limits);
                    }
                }
                shared.submit_all();
            }
        });
        Throttling {
            proposer: self.clone(),
            ticks,
        }
    }

    /// While writes are throttled, waits for the time that these changes of timers or background work are worth.
    pub(crate) async fn pause_for(&self, added_bytes: u64) {
        let now = Instant::now();
        let pause = || {
            self.0
                .queue
                .lock()
                .throttle
                .background_pause(added_bytes, now)
        };
        while now.elapsed() < pause() {
            tokio::time::sleep(THROTTLE_TICK).await;
        }
    }

    /// Returns once the machine has been busy with expensive writes since the last call.
    pub(crate) async fn until_busy(&self) {
        let busy = Arc::clone(&self.0.queue.lock().busy);
        busy.notified().await;
    }

    /// Proposes no writes of clients for this time.
    pub(crate) async fn pause(&self, time: Duration) {
        self.0.queue.lock().is_paused = true;
        tokio::time::sleep(time).await;
        let mut queue = self.0.queue.lock();
        queue.is_paused = false;
        self.0.gather(&mut queue);
    }

    /// The time for an entry that is not a batch.
    pub(crate) fn time(&self) -> TimeNs {
        self.0.stamp.time()
    }

    /// Logs an entry that is not a batch and waits until it is applied here.
    pub(crate) async fn propose_entry(&self, entry: Entry) -> Result<(), Refusal> {
        let (sender, receiver) = oneshot::channel();
        let callback = Callback::new(move |result: Option<ClientWriteResult<TypeConfig>>| {
            let answer = match result {
                Some(Ok(_)) => Ok(()),
                Some(Err(error)) => Err(refusal(error)),
                None => Err(stopped()),
            };
            drop(sender.send(answer));
        });
        self.0
            .raft
            .client_write_ff(Payload::new(entry), Some(callback))
            .await
            .map_err(|_| Refusal::untouched(stopped().failure))?;
        receiver.await.map_err(|_| stopped())?
    }
}

impl Proposal {
    /// Waits for the outcomes.
    pub(crate) async fn applied(&mut self) -> ProposalResult {
        (&mut self.answer).await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Whether it is still in the queue.
    pub(crate) fn is_waiting(&self) -> bool {
        self.proposer.0.queue.lock().is_waiting(self.number)
    }

    /// Cancels it. Returns whether it is certain that it was not proposed and never will be.
    pub(crate) fn withdraw(&mut self) -> bool {
        self.proposer.0.queue.lock().withdraw(self.number)
    }
}

impl Drop for Proposal {
    /// A client that connects again and again must not pile up held writes.
    fn drop(&mut self) {
        if self.was_held {
            self.withdraw();
        }
    }
}

impl Shared {
    /// Proposes the waiting calls after everything that has arrived was read. The answers of an entry reach many
    /// clients at once, and their next calls become one entry again.
    fn gather(self: &Arc<Self>, queue: &mut Queue) {
        if queue.gathering {
            return;
        }
        queue.gathering = true;
        let shared = Arc::clone(self);
        self.runtime.spawn(async move {
            tokio::task::yield_now().await;
            {
                let mut queue = shared.queue.lock();
                queue.gathering = false;
                queue.next_batch(&shared.limits);
            }
            shared.submit_all();
        });
    }

    /// Passes finished batches to Raft, in their order.
    fn submit_all(self: &Arc<Self>) {
        loop {
            let (batch, applying) = {
                let mut queue = self.queue.lock();
                if queue.submitting {
                    return;
                }
                let Some(batch) = queue.outgoing.pop_front() else {
                    return;
                };
                queue.submitting = true;
                (batch, queue.applying)
            };
            // No lock is held, because this ends the entry at once if Raft has stopped.
            self.submit(batch, applying);
            self.queue.lock().submitting = false;
        }
    }

    fn submit(self: &Arc<Self>, batch: Vec<Queued>, applying: Duration) {
        let begun = Instant::now();
        let mut seed = [0; 16];
        (self.stamp.entropy)(&mut seed);
        let mut calls = 0;
        let mut parts = Vec::with_capacity(batch.len());
        let mut waiters = Vec::with_capacity(batch.len());
        let mut views_after = Vec::new();
        for waiting in batch {
            if let Some(since) = waiting.throttled_at {
                self.measures.throttled.observe(begun - since);
            }
            let before = calls as u32;
            views_after.extend(waiting.after.iter().map(|after| before + after));
            waiters.push(Waiter {
                outcomes: waiting.commands.count(),
                views: waiting.after.len(),
                bytes: waiting.commands.size_bytes(),
                claim: waiting.claim,
                answer: waiting.answer,
            });
            calls += waiting.commands.count();
            parts.push(waiting.commands);
        }
        let wants_views = !views_after.is_empty();
        if wants_views {
            self.mid_batch.want(seed, views_after);
        }
        let entry = EncodedCommands::entry(self.stamp.time(), &seed, &parts);
        let payload = Payload::from_bytes(entry.into());
        let shared = Arc::clone(self);
        let callback = Callback::new(move |result: Option<ClientWriteResult<TypeConfig>>| {
            let applied = result.as_ref().and_then(|it| Some(&it.as_ref().ok()?.data));
            if applied.is_none() {
                shared.measures.proposals_failed(calls);
            }
            // The next entry is started first, because it takes longer than sending the answers.
            let commit = shared.entry_ended(&waiters, applied, begun, applying);
            let views = if wants_views {
                shared.mid_batch.take(&seed)
            } else {
                Vec::new()
            };
            // Each task that the apply thread wakes can cost a system call, so it wakes one that wakes the others.
            if waiters.len() > 1 && applied.is_some() {
                let complete = async move { complete_all(waiters, result, views, commit) };
                shared.runtime.spawn(complete);
            } else {
                complete_all(waiters, result, views, commit);
            }
        });
        let raft = self.raft.clone();
        let mut send = Box::pin(async move {
            // If Raft has stopped, it drops the callback, which answers the waiting callers.
            drop(raft.client_write_ff(payload, Some(callback)).await);
        });
        // Raft's queue has space for far more than is ever under way.
        if (&mut send).now_or_never().is_none() {
            self.runtime.spawn(send);
        }
    }

    /// Proposes the waiting calls if the clients that it waits for do not call again in time.
    fn start_linger_timer(self: &Arc<Self>, queue: &mut Queue) {
        if queue.has_linger_timer {
            return;
        }
        queue.has_linger_timer = true;
        let shared = Arc::clone(self);
        self.runtime.spawn(async move {
            loop {
                // Sending the answers can take all of the time. Calls that have arrived meanwhile are not late.
                tokio::task::yield_now().await;
                let Some(until) = shared.expire_linger() else {
                    break;
                };
                sleep_until(until).await;
            }
            shared.submit_all();
        });
    }

    /// Returns until when the next entry still waits, if it does.
    fn expire_linger(&self) -> Option<Instant> {
        let mut queue = self.queue.lock();
        let until = queue.linger.until();
        if until.is_some_and(|until| until > Instant::now()) {
            return until;
        }
        queue.has_linger_timer = false;
        if until.is_some() {
            queue.linger.give_up();
            queue.next_batch(&self.limits);
        }
        None
    }

    /// Called when an entry has ended that was proposed at `begun`, when the machine had been `applying` for so long.
    /// Returns the part of the entry's time in which the machine was idle.
    fn entry_ended(
        self: &Arc<Self>,
        waiters: &[Waiter],
        applied: Option<&Applied>,
        begun: Instant,
        applying: Duration,
    ) -> Duration {
        let mut commit = Duration::ZERO;
        {
            let (mut queue, now) = (self.queue.lock(), Instant::now());
            assert!(queue.in_flight > 0, "each entry must end only once");
            queue.in_flight -= 1;
            let clients = waiters.iter().filter(|it| it.claim.is_some()).count();
            queue.client_entries -= usize::from(clients > 0);
            if let Some(applied) = applied {
                queue.throttle.set_overlay(applied.overlay.bytes, now);
                if clients == waiters.len() {
                    let bytes = waiters.iter().map(|it| it.bytes).sum();
                    queue.throttle.charge(bytes, applied.overlay, begun);
                }
            }
            let mut costs = applied.map(|applied| {
                let commands = applied.outcomes.iter().zip(&applied.fuel);
                commands.map(|(outcome, fuel)| windows::cost(outcome, *fuel))
            });
            for waiter in waiters {
                queue.pending -= waiter.outcomes;
                let fuel: Option<u64> = costs.as_mut().map(|it| it.take(waiter.outcomes).sum());
                if let Some(claim) = &waiter.claim {
                    queue.windows.end(claim, fuel);
                }
            }
            if let Some(during) = applied.and_then(|applied| applied.during.as_ref()) {
                let calls = waiters.iter().map(|it| it.outcomes).sum();
                queue.note_applied(calls, during.end - during.start);
                // If the machine's time counted, a flood would widen its own window.
                commit = (during.end - begun + applying).saturating_sub(queue.applying);
                queue.windows.entry_applied(commit, now);
            }
            queue.release();
            let (answered, waiting) = (waiters.len(), queue.waiting.len());
            if queue.in_flight == 0 && queue.linger.begin(answered, waiting, now - begun, now) {
                if waiting > 0 {
                    self.start_linger_timer(&mut queue);
                }
                return commit;
            }
            queue.next_batch(&self.limits);
        }
        self.submit_all();
        commit
    }
}

#[hostd_planted::site("swap-replies")]
fn complete_all(
    waiters: Vec<Waiter>,
    result: Option<ClientWriteResult<TypeConfig>>,
    views: Vec<Arc<View>>,
    commit: Duration,
) {
    // Callers may have given up. Their outcomes are in the state all the same.
    match result {
        Some(Ok(response)) => {
            let commands = response.data.outcomes.len().max(1) as u64;
            let added_bytes_each = response.data.overlay.added_bytes.div_ceil(commands);
            let mut outcomes = response.data.outcomes.into_iter();
            let mut views = views.into_iter();
            let mut first = Revision::start_of(response.log_id.index());
            let took = (response.data.during).map_or(0.0, |it| (it.end - it.start).as_secs_f64());
            let seconds_per_fuel = took / response.data.fuel.iter().sum::<u64>().max(1) as f64;
            let mut all_fuel = response.data.fuel.into_iter();
            for waiter in waiters {
                let fuel: Vec<_> = all_fuel.by_ref().take(waiter.outcomes).collect();
                let seconds = seconds_per_fuel * fuel.iter().sum::<u64>() as f64;
                let own = Completed {
                    first,
                    fuel,
                    commit,
                    plugin: Duration::from_secs_f64(seconds),
                    outcomes: outcomes.by_ref().take(waiter.outcomes).collect(),
                    views: views.by_ref().take(waiter.views).collect(),
                    added_bytes: added_bytes_each * waiter.outcomes as u64,
                };
                first.position += waiter.outcomes as u32;
                // A batch has one outcome per command.
                let complete = own.outcomes.len() == waiter.outcomes;
                drop(
                    waiter
                        .answer
                        .send(if complete { Ok(own) } else { Err(stopped()) }),
                );
            }
        }
        Some(Err(error)) => {
            let refusal = refusal(error);
            for waiter in waiters {
                drop(waiter.answer.send(Err(refusal.clone())));
            }
        }
        None => {
            for waiter in waiters {
                drop(waiter.answer.send(Err(stopped())));
            }
        }
    }
}
