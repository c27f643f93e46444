//! Measures how fast clients read their answers and send the rest of their requests.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant};

use super::{ConnectionPermit, FREE_BYTES, Usage};

/// A client must read or send at least this many bytes a second.
const RATE_MIN: u64 = 1 << 10;

/// A backlog must be this old before its client is disconnected in favour of others, or a thirtieth of the time limit if that
/// is more.
const IN_THE_WAY: Duration = Duration::from_secs(1);

/// The value of [`Backlogs::refused`] while no request was refused.
const NONE_REFUSED: usize = usize::MAX;

/// All backlogs of a node.
#[derive(Debug)]
pub(super) struct Backlogs {
    entries: Mutex<BTreeMap<u64, Watched>>,
    next: AtomicU64,
    /// Backlogs that are not empty.
    count: AtomicUsize,
    /// The least that an address held of which a request was refused since the last look.
    refused: AtomicUsize,
    /// Wakes the reaper.
    pub(super) changed: Notify,
}

/// Bytes that a client has yet to read, or to complete by sending the rest.
#[derive(Debug)]
pub(crate) struct Backlog {
    entry: Arc<Entry>,
    /// Its key in [`Backlogs::entries`], once it is there.
    number: OnceLock<u64>,
    /// Told whenever the client has read some.
    taken: Notify,
    /// Last, so that it is dropped after `entry`: a permit forgets its address only if nothing else refers to it.
    permit: Arc<ConnectionPermit>,
}

#[derive(Debug)]
struct Entry {
    /// What the client's address holds.
    address: Arc<Usage>,
    bytes: AtomicUsize,
    /// Bytes that the client has read or sent since the beginning.
    moved: AtomicU64,
    /// It was empty for a moment since the last look.
    rested: AtomicBool,
    given_up: AtomicBool,
    waker: Mutex<Option<Waker>>,
}

#[derive(Debug)]
struct Watched {
    entry: Arc<Entry>,
    seen: Option<Seen>,
}

/// What the reaper saw of a backlog.
#[derive(Clone, Copy, Debug)]
struct Seen {
    /// The client's rate is measured from here on.
    since: Instant,
    moved: u64,
    /// When the oldest of its bytes began to wait. They are gone when `moved` has reached `oldest_until`.
    oldest: Instant,
    oldest_until: u64,
}

impl Backlog {
    /// An empty one.
    pub(crate) fn new(permit: &Arc<ConnectionPermit>) -> Self {
        Self {
            entry: Arc::new(Entry {
                address: Arc::clone(&permit.address),
                bytes: AtomicUsize::new(0),
                moved: AtomicU64::new(0),
                rested: AtomicBool::new(false),
                given_up: AtomicBool::new(false),
                waker: Mutex::new(None),
            }),
            number: OnceLock::new(),
            taken: Notify::new(),
            permit: Arc::clone(permit),
        }
    }

    /// `bytes` wait now, and the client has read or sent `moved` bytes since the last call.
    pub(crate) fn set(&self, bytes: usize, moved: usize) {
        if moved > 0 {
            self.entry.moved.fetch_add(moved as u64, Ordering::Relaxed);
        }
        if bytes != self.entry.bytes.load(Ordering::Relaxed) {
            let before = self.entry.bytes.swap(bytes, Ordering::Relaxed);
            self.turned(before, bytes);
        }
    }

    /// Further bytes wait.
    pub(crate) fn add(&self, bytes: usize) {
        let before = self.entry.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.turned(before, before + bytes);
    }

    /// The client has read some of the bytes.
    pub(crate) fn take(&self, bytes: usize) {
        self.entry.moved.fetch_add(bytes as u64, Ordering::Relaxed);
        let before = self.entry.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.turned(before, before - bytes);
        self.taken.notify_waiters();
    }

    /// Waits until [`Self::take`] has left fewer than `bytes`.
    pub(crate) async fn until_below(&self, bytes: usize) {
        loop {
            let taken = self.taken.notified();
            if self.bytes() < bytes {
                return;
            }
            taken.await;
        }
    }

    /// Bytes that wait.
    pub(crate) fn bytes(&self) -> usize {
        self.entry.bytes.load(Ordering::Relaxed)
    }

    /// Ready when the client is to be disconnected.
    pub(crate) fn poll_given_up(&self, context: &mut Context<'_>) -> Poll<()> {
        match &mut *self.entry.waker.lock() {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        // After the waker is stored, so that no wake-up is missed.
        if self.entry.given_up.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Waits until the client is to be disconnected.
    pub(crate) async fn given_up(&self) {
        std::future::poll_fn(|context| self.poll_given_up(context)).await;
    }

    /// Keeps the count of backlogs that are not empty.
    fn turned(&self, before: usize, now: usize) {
        let backlogs = &self.permit.load.backlogs;
        match (before, now) {
            (0, 1..) => {
                self.number.get_or_init(|| {
                    let number = backlogs.next.fetch_add(1, Ordering::Relaxed);
                    let entry = Arc::clone(&self.entry);
                    let watched = Watched { entry, seen: None };
                    backlogs.entries.lock().insert(number, watched);
                    number
                });
                if backlogs.count.fetch_add(1, Ordering::Relaxed) == 0 {
                    backlogs.changed.notify_one();
                }
            }
            (1.., 0) => {
                self.entry.rested.store(true, Ordering::Relaxed);
                backlogs.count.fetch_sub(1, Ordering::Relaxed);
            }
            _ => {}
        }
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        self.set(0, 0);
        if let Some(number) = self.number.get() {
            self.permit.load.backlogs.entries.lock().remove(number);
        }
    }
}

impl Default for Backlogs {
    fn default() -> Self {
        Self {
            entries: Mutex::default(),
            next: AtomicU64::new(0),
            count: AtomicUsize::new(0),
            refused: AtomicUsize::new(NONE_REFUSED),
            changed: Notify::new(),
        }
    }
}

impl Backlogs {
    /// Whether there is nothing to look at.
    pub(super) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    /// A request was refused because there is no room. Its client's address holds `address_bytes`.
    pub(super) fn press(&self, address_bytes: usize) {
        if !self.is_empty()
            && self.refused.fetch_min(address_bytes, Ordering::Relaxed) == NONE_REFUSED
        {
            self.changed.notify_one();
        }
    }

    /// Disconnects clients that were too slow for `time_limit`. If a request was refused, disconnects one more: of the
    /// address that holds most, the client whose backlog takes most room for longest. An address that holds less than
    /// that of the refused request loses nobody.
    pub(super) fn look(&self, now: Instant, time_limit: Duration) {
        let mut entries = self.entries.lock();
        for watched in entries.values_mut() {
            watched.look(now, time_limit);
        }
        let refused = self.refused.swap(NONE_REFUSED, Ordering::Relaxed);
        if refused != NONE_REFUSED {
            let age_min = IN_THE_WAY.clamp(time_limit / 30, time_limit);
            let in_the_way = entries.values().filter_map(|watched| {
                let seen = watched.seen?;
                let age = now.saturating_duration_since(seen.oldest);
                let bytes = watched.entry.bytes.load(Ordering::Relaxed);
                let address = watched.entry.address.bytes.load(Ordering::Relaxed);
                let is_in_the_way = address >= refused && bytes > FREE_BYTES && age >= age_min;
                let cost = bytes as u128 * age.as_millis();
                is_in_the_way.then_some((address, cost, watched))
            });
            if let Some((.., first)) = in_the_way.max_by_key(|(address, cost, _)| (*address, *cost))
            {
                first.entry.give_up();
            }
        }
    }
}

impl Watched {
    fn look(&mut self, now: Instant, time_limit: Duration) {
        let entry = &self.entry;
        let rested = entry.rested.swap(false, Ordering::Relaxed);
        let bytes = entry.bytes.load(Ordering::Relaxed);
        let moved = entry.moved.load(Ordering::Relaxed);
        let fresh = Seen {
            since: now,
            moved,
            oldest: now,
            oldest_until: moved + bytes as u64,
        };
        let Some(seen) = self.seen.as_mut().filter(|_| !rested && bytes > 0) else {
            self.seen = (bytes > 0).then_some(fresh);
            return;
        };
        if moved >= seen.oldest_until {
            (seen.oldest, seen.oldest_until) = (now, fresh.oldest_until);
        }
        let passed = now.saturating_duration_since(seen.since);
        if passed < time_limit {
            return;
        }
        let least = u128::from(RATE_MIN) * passed.as_millis() / 1_000;
        if u128::from(moved - seen.moved) < least {
            entry.give_up();
        }
        (seen.since, seen.moved) = (now, moved);
    }
}

impl Entry {
    fn give_up(&self) {
        self.given_up.store(true, Ordering::Release);
        if let Some(waker) = self.waker.lock().take() {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Limits;
    use crate::admission::{Load, Transport};

    const STALL_TIMEOUT: Duration = Duration::from_secs(30);

    fn permit(load: &Arc<Load>, last: u8) -> Arc<ConnectionPermit> {
        load.permit([192, 0, 2, last].into(), Transport::Tcp)
    }

    fn is_given_up(wait: &Backlog) -> bool {
        wait.entry.given_up.load(Ordering::Relaxed)
    }

    /// Looks once a second, and does something before each look. Returns the time after the last one.
    fn pass(load: &Load, seconds: u64, mut act: impl FnMut()) -> Instant {
        let begin = Instant::now();
        for second in 1..=seconds {
            act();
            load.backlogs
                .look(begin + Duration::from_secs(second), STALL_TIMEOUT);
        }
        begin + Duration::from_secs(seconds)
    }

    #[test]
    fn a_client_that_hardly_moves_anything_is_given_up() {
        let load = Arc::new(Load::new(&Limits::default()));
        let permit = permit(&load, 1);
        let wait = || Backlog::new(&permit);
        let (stuck, slow, steady, brisk) = (wait(), wait(), wait(), wait());
        for wait in [&stuck, &slow, &steady, &brisk] {
            wait.add(1 << 20);
        }
        pass(&load, 120, || {
            slow.set(1 << 20, 1_000);
            steady.set(1 << 20, 1_100);
            // It takes all, and there is more at once.
            brisk.set(0, 10);
            brisk.set(10, 0);
        });
        let given_up = [&stuck, &slow, &steady, &brisk].map(is_given_up);
        assert_eq!(given_up, [true, true, false, false]);
    }

    #[test]
    fn after_a_refusal_the_largest_waiting_client_is_disconnected() {
        let load = Arc::new(Load::new(&Limits::default()));
        let (few, many) = (permit(&load, 1), permit(&load, 2));
        let usage = [few.take(9 << 20).unwrap(), many.take(50 << 20).unwrap()];
        let others = Backlog::new(&few);
        let (large, small, fresh) = (
            Backlog::new(&many),
            Backlog::new(&many),
            Backlog::new(&many),
        );
        others.add(9 << 20);
        large.add(8 << 20);
        small.add(1 << 20);
        let now = pass(&load, 3, || {});
        fresh.add(40 << 20);
        load.backlogs.look(now, STALL_TIMEOUT);
        let given_up = || [&others, &large, &small, &fresh].map(is_given_up);
        assert_eq!(given_up(), [false; 4], "nobody was refused");
        assert!(many.take(usize::MAX >> 8).is_none());
        load.backlogs.look(now, STALL_TIMEOUT);
        assert_eq!(given_up(), [false, true, false, false]);
        drop(usage);
    }

    #[test]
    fn a_refused_client_ends_no_wait_of_an_address_that_holds_less() {
        let load = Arc::new(Load::new(&Limits::default()));
        let (greedy, modest) = (permit(&load, 1), permit(&load, 2));
        let usage = [
            greedy.take(50 << 20).unwrap(),
            modest.take(9 << 20).unwrap(),
        ];
        let wait = Backlog::new(&modest);
        wait.add(9 << 20);
        let now = pass(&load, 3, || {});
        assert!(greedy.take(usize::MAX >> 8).is_none());
        load.backlogs.look(now, STALL_TIMEOUT);
        assert!(!is_given_up(&wait));
        // The refusal of a client that holds nothing counts, whatever else was refused.
        assert!(permit(&load, 3).take(usize::MAX >> 8).is_none());
        assert!(greedy.take(usize::MAX >> 8).is_none());
        load.backlogs.look(now, STALL_TIMEOUT);
        assert!(is_given_up(&wait));
        drop(usage);
    }

    #[test]
    fn finished_waits_are_removed() {
        let load = Arc::new(Load::new(&Limits::default()));
        let wait = Backlog::new(&permit(&load, 1));
        assert!(load.backlogs.is_empty() && load.backlogs.entries.lock().is_empty());
        wait.add(10);
        assert!(!load.backlogs.is_empty());
        wait.take(10);
        assert!(load.backlogs.is_empty());
        wait.add(10);
        drop(wait);
        assert!(load.backlogs.is_empty() && load.backlogs.entries.lock().is_empty());
    }
}
