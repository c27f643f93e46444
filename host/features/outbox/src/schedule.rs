//! Decides which of an endpoint's requests is sent next, and to which URL. It must not know HTTP, clocks or the log.
//!
//! Cursors run through the ready queue, so only requests that are under way or have failed take memory.
//!
//! A request whose first attempt has failed since the endpoint last answered is a *suspect*: the fault may be its own, or
//! the endpoint's. With [`SUSPECTS_MAX`] of them the endpoint counts as down. The suspects keep their own backoff, and of
//! the rest of the backlog only a probe is sent now and then. The first answer ends that. Requests that fail again and
//! again while others succeed are not suspects, so they hold up nobody.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use hostd_machine::{Fault, ReadyRequest};
use hostd_protocol::TimeNs;
use hostd_protocol::backoff::ExponentialBackoff;
use hostd_protocol::outbox::{Endpoint, RequestId, Undelivered, UndeliveredCode};
use tokio::time::Instant;

use crate::fair_queue::{FairQueue, PAGE};
use crate::policy::{self, BACKOFF_FIRST, Setback};
use crate::queue::Queue;

/// Requests that wait for a retry in memory. Further ones are forgotten, and read again when there is space.
pub(crate) const WINDOW: usize = if cfg!(test) { 256 } else { 16_384 };

/// Suspects with which an endpoint counts as down.
pub(crate) const SUSPECTS_MAX: usize = 32;

/// Pauses between two probes. The longest is the longest time until a recovery is noticed.
const PROBES: ExponentialBackoff = ExponentialBackoff::new(BACKOFF_FIRST, Duration::from_secs(1));

/// A request that this leader has taken from the queue.
pub(crate) struct Tracked {
    pub(crate) id: RequestId,
    pub(crate) attempts: u32,
    /// Why the last attempt failed.
    pub(crate) error: Option<Undelivered>,
    /// Attempts of unknown outcome, with the one that is under way.
    pub(crate) open_attempts: u32,
    /// An attempt has timed out since the last [`Schedule::restart`].
    pub(crate) has_timed_out: bool,
    /// The endpoint has refused the access token of the last attempt.
    was_unauthorized: bool,
    /// When this leader has logged the first attempt. Before cluster version 17, only this field has that time.
    pub(crate) logged_at: Option<TimeNs>,
    /// The end of its `Retry-After`.
    not_before: Instant,
}

/// Requests are named by their positions: one that an operator queues again keeps its id.
pub(crate) struct Schedule {
    tracked: BTreeMap<u64, Tracked>,
    unsent: FairQueue,
    /// No forgotten request is before this position.
    forgotten: Option<u64>,
    /// No request after this position was ever forgotten.
    last_forgotten: Option<u64>,
    /// Sent before all others, without any pause.
    urgent: VecDeque<u64>,
    suspects: BTreeSet<u64>,
    /// Suspects and other requests that wait for a retry, by when it is due.
    suspects_due: BTreeSet<(Instant, u64)>,
    others_due: BTreeSet<(Instant, u64)>,
    /// The last request that was taken was a suspect.
    was_suspect: bool,
    /// Whose turn it is: see [`Schedule::next_in_turn`].
    turn: usize,
    probes: u32,
    next_probe: Instant,
    /// The end of a `Retry-After` that is meant for all requests.
    held_until: Instant,
    url: usize,
}

impl Schedule {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            tracked: BTreeMap::new(),
            unsent: FairQueue::default(),
            forgotten: None,
            last_forgotten: None,
            urgent: VecDeque::new(),
            suspects: BTreeSet::new(),
            suspects_due: BTreeSet::new(),
            others_due: BTreeSet::new(),
            was_suspect: false,
            turn: 0,
            probes: 0,
            next_probe: now,
            held_until: now,
            url: 0,
        }
    }

    pub(crate) fn tracked(&self) -> impl Iterator<Item = &Tracked> {
        self.tracked.values()
    }

    /// Whether it has looked at the queue since that last grew.
    pub(crate) fn is_current(&self) -> bool {
        self.unsent.is_current()
    }

    /// Called when a request may have become ready.
    pub(crate) fn queue_grew(&mut self) {
        self.unsent.grew();
    }

    fn is_down(&self) -> bool {
        self.suspects.len() >= SUSPECTS_MAX
    }

    fn wants_forgotten(&self) -> bool {
        self.forgotten.is_some() && self.tracked.len() < WINDOW
    }

    /// When [`Schedule::next`] has a request, unless the queue grows before.
    pub(crate) fn next_due(&self, now: Instant) -> Option<Instant> {
        if !self.urgent.is_empty() {
            return Some(now);
        }
        let first = |due: &BTreeSet<(Instant, u64)>| due.first().map(|(at, _)| *at);
        let has_unsent = !self.unsent.is_empty() || self.wants_forgotten();
        let mut others = has_unsent.then_some(now).or(first(&self.others_due));
        if self.is_down() {
            others = others.map(|at| at.max(self.next_probe));
        }
        let due = others.into_iter().chain(first(&self.suspects_due)).min();
        due.map(|at| at.max(self.held_until))
    }

    /// Takes a request that can be sent now. It may have been dropped meanwhile.
    pub(crate) fn next(
        &mut self,
        queue: &dyn Queue,
        now: Instant,
    ) -> Result<Option<ReadyRequest>, Fault> {
        let position = match self.urgent.pop_front() {
            None if now < self.held_until => None,
            None => self.suspect_or_other(queue, now)?,
            urgent => urgent,
        };
        Ok(position.map(|position| ReadyRequest {
            position,
            id: self.tracked[&position].id,
        }))
    }

    /// They alternate. Otherwise a few suspects that run into the timeout could keep all slots.
    fn suspect_or_other(&mut self, queue: &dyn Queue, now: Instant) -> Result<Option<u64>, Fault> {
        if !self.was_suspect
            && let Some(suspect) = pop_due(&mut self.suspects_due, now)
        {
            self.was_suspect = true;
            return Ok(Some(suspect));
        }
        self.was_suspect = false;
        let other = self.next_in_turn(queue, now)?;
        if other.is_some() {
            return Ok(other);
        }
        let suspect = pop_due(&mut self.suspects_due, now);
        self.was_suspect = suspect.is_some();
        Ok(suspect)
    }

    /// New requests and retries take turns, so that neither starve.
    fn next_in_turn(&mut self, queue: &dyn Queue, now: Instant) -> Result<Option<u64>, Fault> {
        const TURNS: usize = 4;
        let is_probe = self.is_down();
        if is_probe && now < self.next_probe {
            return Ok(None);
        }
        for _ in 0..TURNS {
            self.turn = (self.turn + 1) % TURNS;
            let position = match self.turn {
                0 => pop_due(&mut self.others_due, now),
                1 => self.take_unsent(queue, now)?,
                2 if is_probe => self.take_newest(queue, now)?,
                3 if self.wants_forgotten() => self.take_forgotten(queue, now)?,
                _ => None,
            };
            if position.is_some() {
                if is_probe {
                    self.probes = self.probes.saturating_add(1);
                    self.next_probe = now + PROBES.nth(self.probes);
                }
                return Ok(position);
            }
        }
        Ok(None)
    }

    fn take_unsent(&mut self, queue: &dyn Queue, now: Instant) -> Result<Option<u64>, Fault> {
        while let Some(request) = self.unsent.pop(queue)? {
            if self.track(request, now) {
                return Ok(Some(request.position));
            }
        }
        Ok(None)
    }

    /// The endpoint may be fine, and a long run of bad requests be at the front. The queue is read only forwards, so its
    /// end is found by bisection.
    fn take_newest(&mut self, queue: &dyn Queue, now: Instant) -> Result<Option<u64>, Fault> {
        let (mut newest, mut from, mut end) = (None, 0_u64, u64::MAX);
        while from < end {
            let middle = from.midpoint(end);
            match queue.ready(middle, 1)?.pop() {
                Some(found) => (newest, from) = (Some(found), found.position + 1),
                None => end = middle,
            }
        }
        let newest = newest.filter(|request| self.track(*request, now));
        Ok(newest.map(|request| request.position))
    }

    fn take_forgotten(&mut self, queue: &dyn Queue, now: Instant) -> Result<Option<u64>, Fault> {
        let mut page = queue.ready(self.forgotten.unwrap_or_default(), PAGE)?;
        page.retain(|request| Some(request.position) <= self.last_forgotten);
        let found = page.iter().find(|request| self.track(**request, now));
        self.forgotten = found.or(page.last()).map(|last| last.position + 1);
        Ok(found.map(|request| request.position))
    }

    /// Returns whether the request is new here.
    fn track(&mut self, request: ReadyRequest, now: Instant) -> bool {
        let is_new = !self.tracked.contains_key(&request.position);
        self.tracked.entry(request.position).or_insert(Tracked {
            id: request.id,
            attempts: 0,
            error: None,
            open_attempts: u32::from(Some(request.position) <= self.last_forgotten),
            has_timed_out: false,
            was_unauthorized: false,
            logged_at: None,
            not_before: now,
        });
        is_new
    }

    /// Takes a request back that was not sent, or whose attempt was aborted.
    pub(crate) fn put_back(&mut self, position: u64) {
        self.urgent.push_back(position);
    }

    /// Takes a request back whose first attempt is logged now.
    pub(crate) fn logged(&mut self, position: u64, now: TimeNs) {
        self.tracked
            .get_mut(&position)
            .expect("it was taken")
            .logged_at = Some(now);
        self.put_back(position);
    }

    /// A request that was taken.
    pub(crate) fn taken(&self, position: u64) -> &Tracked {
        &self.tracked[&position]
    }

    /// Counts an attempt. Returns its number, and the index of its URL.
    pub(crate) fn begin(&mut self, position: u64, urls: usize) -> (u32, usize) {
        let tracked = self.tracked.get_mut(&position).expect("it was taken");
        tracked.attempts = tracked.attempts.saturating_add(1);
        tracked.open_attempts = tracked.open_attempts.saturating_add(1);
        self.url %= urls;
        (tracked.attempts, self.url)
    }

    /// Called when an attempt at this URL has brought a response.
    pub(crate) fn answered(&mut self, url: usize, now: Instant) {
        self.url = url;
        self.acquit(self.is_down(), now);
    }

    /// Called when the endpoint has refused an attempt's access token. Returns whether the request is sent again, which it is
    /// unless this is the second time in a row. The attempt then does not count, because it was not carried out.
    pub(crate) fn unauthorized(&mut self, position: u64) -> bool {
        let tracked = self.tracked.get_mut(&position).expect("it was taken");
        if std::mem::replace(&mut tracked.was_unauthorized, true) {
            return false;
        }
        tracked.attempts -= 1;
        tracked.open_attempts -= 1;
        self.put_back(position);
        true
    }

    /// Ends the suspicion, and shortens the backoff of the suspects, or of `all`.
    fn acquit(&mut self, all: bool, now: Instant) {
        let mut waiting = std::mem::take(&mut self.suspects_due);
        if all {
            waiting.append(&mut self.others_due);
        }
        for (due, position) in waiting {
            let soon = self.tracked[&position].not_before.max(now + BACKOFF_FIRST);
            self.others_due.insert((due.min(soon), position));
        }
        self.suspects.clear();
        self.probes = 0;
    }

    /// Called when an attempt at this URL has failed. Returns whether the request gets another.
    pub(crate) fn failed(
        &mut self,
        (position, url): (u64, usize),
        setback: &Setback,
        (endpoint, deadline): (&Endpoint, Instant),
        (now, random): (Instant, u32),
    ) -> bool {
        if self.url == url {
            self.url += 1;
        }
        let tracked = self.tracked.get_mut(&position).expect("it was taken");
        let is_first = tracked.error.replace(setback.why.clone()).is_none();
        tracked.open_attempts -= u32::from(setback.never_began);
        tracked.has_timed_out |= setback.why.code == UndeliveredCode::Timeout;
        tracked.was_unauthorized = false;
        tracked.not_before = now + setback.retry_after;
        if setback.is_overload && (is_first || self.suspects.contains(&position)) {
            // Limited, because the pause may be meant for this request alone.
            let hold = Duration::from_millis(endpoint.backoff_ms_max).min(setback.retry_after);
            self.held_until = self.held_until.max(now + hold);
        }
        let pause = policy::backoff(endpoint, tracked.attempts, deadline - now, random);
        let Some(pause) = pause.filter(|_| !setback.is_final) else {
            self.suspects.remove(&position);
            return false;
        };
        let retry = (tracked.not_before.max(now + pause), position);
        if is_first && !self.is_down() && self.others_due.len() < WINDOW {
            self.suspects.insert(position);
            self.next_probe = now + BACKOFF_FIRST;
        }
        if self.suspects.contains(&position) {
            self.suspects_due.insert(retry);
        } else if is_first && self.others_due.len() >= WINDOW {
            self.tracked.remove(&position);
            self.last_forgotten = self.last_forgotten.max(Some(position));
            self.forgotten = Some(self.forgotten.map_or(position, |from| from.min(position)));
        } else {
            self.others_due.insert(retry);
        }
        true
    }

    /// Called when a request that was taken is no longer in the queue.
    pub(crate) fn ended(&mut self, position: u64) {
        self.tracked.remove(&position);
        self.suspects.remove(&position);
    }

    /// Lets go of the suspects that an operator has dropped. Other requests are looked up when they are due.
    pub(crate) fn forget_dropped(&mut self, queue: &dyn Queue) {
        let is_dropped = |(_, position): &(Instant, u64)| {
            matches!(queue.request(self.tracked[position].id), Ok(None))
        };
        let dropped: Vec<_> = self.suspects_due.extract_if(.., is_dropped).collect();
        for (_, position) in dropped {
            self.ended(position);
        }
    }

    /// Ends the pauses of the `wanted` requests, and of the endpoint as a whole.
    pub(crate) fn hurry(&mut self, wanted: impl Fn(RequestId) -> bool, now: Instant) {
        self.acquit(false, now);
        self.held_until = now;
        // The operator may have renewed their time for retries.
        for tracked in self.tracked.values_mut().filter(|it| wanted(it.id)) {
            tracked.logged_at = None;
        }
        let is_wanted = |(_, position): &(Instant, u64)| wanted(self.tracked[position].id);
        let hurried = self.others_due.extract_if(.., is_wanted);
        self.urgent.extend(hurried.map(|(_, position)| position));
    }

    /// Called after a time in which nothing could be sent, or with new settings.
    pub(crate) fn restart(&mut self, now: Instant) {
        self.hurry(|_| false, now);
        // They are due, but not urgent: under a rate limit, thousands of them would hold up new requests.
        self.others_due = self
            .others_due
            .iter()
            .map(|(_, position)| (now, *position))
            .collect();
        self.url = 0;
        for tracked in self.tracked.values_mut() {
            tracked.has_timed_out = false;
            tracked.was_unauthorized = false;
        }
    }
}

fn pop_due(waiting: &mut BTreeSet<(Instant, u64)>, now: Instant) -> Option<u64> {
    waiting.first().filter(|(due, _)| *due <= now)?;
    waiting.pop_first().map(|(_, position)| position)
}
