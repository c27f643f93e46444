//! The queue of calls that wait to be proposed, and how they are divided into entries.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use hostd_machine::View;
use hostd_protocol::{EncodedCommands, Outcome, Revision, cause::Unavailable};
use tokio::{
    sync::{Notify, oneshot},
    time::Instant,
};

use super::linger::Linger;
use super::throttle::Throttle;
use super::windows::{Claim, Origin, Size, Windows};
use crate::{Codel, config::ProposeLimits, messages::Refusal};

/// An entry that takes the machine so long is worth its messages and its sync.
const WORTHWHILE: Duration = Duration::from_millis(2);

/// Expensive calls are divided into so many entries: one is applied while the next is committed and the last is answered.
const STAGES: usize = 3;

/// The most work in one entry, unless a commit takes longer. What is in the log cannot be shed, and linearizable reads wait for it.
const ENTRY_WORK_MAX: Duration = Duration::from_millis(10);

/// Cheaper writes cost a leader more than a follower, which therefore keeps up.
const EXPENSIVE: Duration = Duration::from_millis(1);

/// The result of one proposal.
pub(crate) type ProposalResult = Result<Completed, Refusal>;

/// The outcomes of a proposal that was applied here.
#[derive(Debug, Default)]
pub(crate) struct Completed {
    /// One for each command, in their order.
    pub(crate) outcomes: Vec<Outcome>,
    /// The views that were requested.
    pub(crate) views: Vec<Arc<View>>,
    /// Its share, by commands, of what its entry has added to the changes in memory.
    pub(crate) added_bytes: u64,
    /// The revision of its first command, and the fuel of each.
    pub(crate) first: Revision,
    pub(crate) fuel: Vec<u64>,
    /// The time that its entry has waited for a majority, and its share of the time for applying that.
    pub(crate) commit: Duration,
    pub(crate) plugin: Duration,
}

#[derive(Default)]
pub(super) struct Queue {
    /// Set once this node knows the cluster's time. Nothing is proposed before.
    pub(super) is_open: bool,
    pub(super) windows: Windows,
    pub(super) throttle: Throttle,
    /// Proposals that wait for room in their client's window, by number.
    held: BTreeMap<u64, Queued>,
    /// Admitted proposals, which wait for an entry.
    pub(super) waiting: VecDeque<Queued>,
    /// The places of those in `waiting` that were held, by number.
    places: BTreeMap<u64, u64>,
    /// Calls in `waiting`, and their bytes.
    pub(super) calls: usize,
    pub(super) bytes: usize,
    pub(super) in_flight: usize,
    /// Entries under way that have writes of clients.
    pub(super) client_entries: usize,
    /// Proposals in `waiting` that are not those of clients, and so are never throttled.
    exempt: usize,
    /// Calls that are in `waiting` or under way.
    pub(super) pending: usize,
    /// Complete batches that were not passed to Raft yet.
    pub(super) outgoing: VecDeque<Vec<Queued>>,
    /// A thread is passing them to Raft. Two threads at once could change the order.
    pub(super) submitting: bool,
    /// A task is about to propose the waiting calls.
    pub(super) gathering: bool,
    /// Clients for which the next entry waits.
    pub(super) linger: Linger,
    /// A task waits until these clients have called again, or are late.
    pub(super) has_linger_timer: bool,
    /// The last number or place that a proposal got.
    pub(super) proposals: u64,
    /// How long the machine has worked on all entries that have ended.
    pub(super) applying: Duration,
    /// The same for the recent ones, and their calls. Older entries count less.
    recent_seconds: f64,
    recent_calls: f64,
    codel: Codel,
    /// Told whenever expensive writes of clients were applied, and others wait.
    pub(super) busy: Arc<Notify>,
    /// The writes of clients wait for followers.
    pub(super) is_paused: bool,
    /// The moment from which `codel` counts.
    origin: Option<Instant>,
}

/// Calls that are logged together in one entry.
pub(super) struct Queued {
    pub(super) number: u64,
    /// Rises along `waiting`. It equals `number` unless the proposal was held.
    place: u64,
    /// When it came, or was released from its window.
    since: Instant,
    /// When it came, if writes were throttled then.
    pub(super) throttled_at: Option<Instant>,
    pub(super) claim: Option<Claim>,
    pub(super) commands: EncodedCommands,
    /// After how many of them a view is needed, in rising order.
    pub(super) after: Vec<u32>,
    pub(super) answer: oneshot::Sender<ProposalResult>,
}

impl Queue {
    /// Adds calls at the end, or holds them; `None` if too many wait already.
    pub(super) fn push(
        &mut self,
        commands: EncodedCommands,
        after: Vec<u32>,
        origin: Option<&Origin<'_>>,
        limits: &ProposeLimits,
    ) -> Option<(u64, oneshot::Receiver<ProposalResult>)> {
        let bytes = commands.size_bytes();
        if self.calls >= limits.waiting_max
            || (self.bytes > 0 && self.bytes + bytes > limits.waiting_bytes_max)
        {
            return None;
        }
        let (answer, receiver) = oneshot::channel();
        self.proposals += 1;
        let number = self.proposals;
        let size = Size {
            commands: commands.count(),
            bytes,
        };
        let since = Instant::now();
        let throttled_at = (origin.is_some() && self.throttle.is_active()).then_some(since);
        let queued = |claim| Queued {
            number,
            place: number,
            since,
            throttled_at,
            claim,
            commands,
            after,
            answer,
        };
        let admitted = origin.map(|origin| self.windows.admit(origin, size));
        match admitted.transpose() {
            Ok(claim) => self.append(queued(claim)),
            Err(claim) => {
                let max = Size {
                    commands: limits.waiting_max,
                    bytes: limits.waiting_bytes_max,
                };
                if !self.windows.hold(number, claim.clone(), max) {
                    return None;
                }
                self.held.insert(number, queued(Some(claim)));
            }
        }
        Some((number, receiver))
    }

    /// Moves the held proposals for which there is room to the end of `waiting`.
    pub(super) fn release(&mut self) {
        let mut has_shed = true;
        while std::mem::take(&mut has_shed) {
            for (number, claim) in self.windows.release() {
                let mut queued = self.held.remove(&number).expect("it was held");
                let now = Instant::now();
                if self.sheds(&queued, now) {
                    self.windows.end(&claim, None);
                    drop(queued.answer.send(Err(shed())));
                    has_shed = true;
                    continue;
                }
                self.proposals += 1;
                // Under overload it is almost late, and would be shed in `waiting` after it has used its window.
                (queued.place, queued.claim, queued.since) = (self.proposals, Some(claim), now);
                self.places.insert(number, queued.place);
                self.append(queued);
            }
        }
    }

    /// Whether a proposal that has left `held` or `waiting` is shed. The throttle has its own limit on waiting.
    fn sheds(&mut self, queued: &Queued, now: Instant) -> bool {
        let (behind, origin) = (
            self.held.len() + self.waiting.len(),
            self.origin.get_or_insert(now),
        );
        let is_late = self.codel.sheds(now - queued.since, behind, now - *origin);
        is_late && queued.claim.is_some() && !self.throttle.is_active()
    }

    fn append(&mut self, queued: Queued) {
        assert!(
            self.waiting
                .back()
                .is_none_or(|last| last.place < queued.place),
            "places must rise along the queue, or a proposal could not be withdrawn"
        );
        self.calls += queued.commands.count();
        self.pending += queued.commands.count();
        self.bytes += queued.commands.size_bytes();
        self.exempt += usize::from(queued.claim.is_none());
        self.waiting.push_back(queued);
    }

    fn take(&mut self, position: usize) -> Queued {
        let taken = self.waiting.remove(position).expect("it is in the queue");
        self.bytes -= taken.commands.size_bytes();
        self.calls -= taken.commands.count();
        self.exempt -= usize::from(taken.claim.is_none());
        if taken.place != taken.number {
            self.places.remove(&taken.number);
        }
        taken
    }

    /// Forgets a proposal that was taken from `waiting`.
    fn discard(&mut self, taken: &Queued) {
        self.pending -= taken.commands.count();
        if let Some(claim) = &taken.claim {
            self.windows.end(claim, None);
            self.release();
        }
    }

    pub(super) fn is_held(&self, number: u64) -> bool {
        self.held.contains_key(&number)
    }

    /// Whether a proposal is not part of an entry yet.
    pub(super) fn is_waiting(&self, number: u64) -> bool {
        self.is_held(number) || self.position(number).is_some()
    }

    /// Removes a proposal. Returns `false` if it is part of an entry already.
    pub(super) fn withdraw(&mut self, number: u64) -> bool {
        if let Some(claim) = self.held.remove(&number).and_then(|held| held.claim) {
            self.windows.cancel(number, &claim);
            return true;
        }
        let Some(position) = self.position(number) else {
            return false;
        };
        let taken = self.take(position);
        self.discard(&taken);
        true
    }

    /// The position of a proposal in `waiting`.
    fn position(&self, number: u64) -> Option<usize> {
        let place = self.places.get(&number).unwrap_or(&number);
        self.waiting
            .binary_search_by_key(place, |waiting| waiting.place)
            .ok()
    }

    /// Notes how long the machine has worked on an entry.
    pub(super) fn note_applied(&mut self, calls: usize, took: Duration) {
        self.applying += took;
        self.recent_seconds = self.recent_seconds * 0.9 + took.as_secs_f64();
        self.recent_calls = self.recent_calls * 0.9 + calls as f64;
        if self.client_entries > 0 && took >= (EXPENSIVE * calls as u32).max(WORTHWHILE) {
            self.busy.notify_one();
        }
    }

    /// The most calls for one entry. If all expensive ones shared it, the machine would idle until their clients call again.
    fn stage_calls(&self) -> usize {
        if self.recent_seconds <= 0.0 {
            return usize::MAX;
        }
        let calls_in = |time: Duration| {
            (time.as_secs_f64() * self.recent_calls / self.recent_seconds) as usize
        };
        (self.pending / STAGES)
            .min(calls_in(ENTRY_WORK_MAX.max(self.windows.commit_time())))
            .max(calls_in(WORTHWHILE))
            .saturating_add(1)
    }

    /// Builds the next batch, if one is to be proposed now.
    pub(super) fn next_batch(&mut self, limits: &ProposeLimits) {
        let waits = !self.is_open || (self.is_paused && self.exempt == 0);
        if waits || self.in_flight >= limits.in_flight_max {
            return;
        }
        if self.throttle.is_active() {
            self.next_throttled(limits);
            return;
        }
        // An entry costs every node a message and a sync, however small it is. So another one at the same time is
        // proposed only if it has as many calls as are under way. Otherwise its calls wait for the next one. With this
        // rule, 50 clients that call at the same time become two groups that take turns, and thousands of calls are
        // still a few large entries.
        let worth = match self.in_flight {
            0 => 1,
            _ => limits.pipeline_commands_min.max(self.pending - self.calls),
        };
        let stage_calls = self.stage_calls();
        let mut worth = worth.min(stage_calls);
        let stage = ProposeLimits {
            entry_commands_max: limits.entry_commands_max.min(stage_calls),
            ..*limits
        };
        while self.calls >= worth.max(1) && self.in_flight < limits.in_flight_max {
            self.cut_batch(&stage, |_, _, _| true);
            worth = stage_calls;
        }
    }

    /// Clients have one entry at a time, since its changes decide when the next one goes. Other proposals overtake theirs,
    /// each in an entry of its own, so that nobody pauses for the changes of another.
    #[hostd_planted::site("throttle-timers")]
    fn next_throttled(&mut self, limits: &ProposeLimits) {
        if self.client_entries == 0 {
            let now = Instant::now();
            let allowed = self.throttle.allowed_bytes(now);
            self.cut_batch(limits, |throttle, next, bytes| {
                next.claim.is_some()
                    && (bytes < allowed || throttle.is_overdue(next.throttled_at, now))
            });
        }
        while self.exempt > 0 && self.in_flight < limits.in_flight_max {
            let position = self.waiting.iter().position(|it| it.claim.is_none());
            let next = self.take(position.expect("they are counted"));
            if next.answer.is_closed() {
                self.discard(&next);
            } else {
                self.send(vec![next]);
            }
        }
    }

    /// Makes a batch of the first proposals. `admits` gets each with the bytes of those before it.
    fn cut_batch(
        &mut self,
        limits: &ProposeLimits,
        admits: impl Fn(&Throttle, &Queued, usize) -> bool,
    ) {
        let bytes_max = limits.entry_bytes_max.min(self.throttle.entry_bytes());
        let mut batch = Vec::new();
        let (mut calls, mut bytes, now) = (0, 0, Instant::now());
        while let Some(next) = self.waiting.front() {
            let full = calls + next.commands.count() > limits.entry_commands_max
                || bytes + next.commands.size_bytes() > bytes_max;
            if (full && !batch.is_empty()) || !admits(&self.throttle, next, bytes) {
                break;
            }
            let next = self.take(0);
            // Its caller has given up, and must not be surprised by a late effect.
            if next.answer.is_closed() || self.sheds(&next, now) {
                self.discard(&next);
                drop(next.answer.send(Err(shed())));
                continue;
            }
            calls += next.commands.count();
            bytes += next.commands.size_bytes();
            batch.push(next);
        }
        if !batch.is_empty() {
            self.send(batch);
        }
    }

    fn send(&mut self, batch: Vec<Queued>) {
        assert!(!batch.is_empty(), "an entry must have a proposal");
        self.in_flight += 1;
        self.client_entries += usize::from(batch.iter().any(|it| it.claim.is_some()));
        self.outgoing.push_back(batch);
    }
}

fn shed() -> Refusal {
    Refusal::untouched(Unavailable::Shed.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Queues `count` calls, each with its own caller. Returns how many of all waiting calls would be proposed now.
    fn calls(
        queue: &mut Queue,
        count: usize,
        callers: &mut Vec<oneshot::Receiver<ProposalResult>>,
    ) -> usize {
        let limits = ProposeLimits::default();
        for _ in 0..count {
            let pushed = queue.push(
                EncodedCommands::new(&[&hostd_protocol::Command::Wake]),
                Vec::new(),
                None,
                &limits,
            );
            callers.push(pushed.expect("there is room").1);
        }
        let before = queue.calls;
        queue.next_batch(&limits);
        before - queue.calls
    }

    #[test]
    fn expensive_calls_are_divided_among_entries_and_cheap_ones_share_one() {
        let entries = |micros_each: u64| {
            let mut queue = Queue {
                is_open: true,
                ..Queue::default()
            };
            queue.note_applied(10, Duration::from_micros(10 * micros_each));
            calls(&mut queue, 40, &mut Vec::new());
            queue.outgoing.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(entries(0), [40]);
        assert_eq!(entries(10), [40]);
        assert_eq!(entries(200), [14, 14]);
        assert_eq!(entries(3_000), [4; 4]);
        assert_eq!(entries(50_000), [1; 4]);
    }

    #[test]
    fn a_further_entry_has_as_many_calls_as_are_under_way() {
        let mut queue = Queue {
            is_open: true,
            ..Queue::default()
        };
        let mut callers = Vec::new();
        assert_eq!(
            calls(&mut queue, 1, &mut callers),
            1,
            "nothing was under way"
        );
        assert_eq!(calls(&mut queue, 15, &mut callers), 0, "not worth a sync");
        assert_eq!(calls(&mut queue, 10, &mut callers), 25);
        assert_eq!(calls(&mut queue, 25, &mut callers), 0, "26 are under way");
        assert_eq!(calls(&mut queue, 1, &mut callers), 26);
    }
}
