//! The wake-ups that are under way, so that a write can wait for their end.
//!
//! A wake-up begins when the watch of a queue gets a change, goes from there to the queue's first client, and ends with that
//! client's attempt. The node wakes watches before it answers a write. So by then, each of its wake-ups has begun.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Wake, Waker};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout_at};

/// All wake-ups of a node.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    /// When each one began, by its number.
    under_way: Mutex<BTreeMap<u64, Instant>>,
    ended: Notify,
    changes: AtomicU64,
    served: AtomicU64,
}

/// A wake-up, or none. It ends when its last clone is dropped.
#[derive(Clone, Debug, Default)]
pub(super) struct Wakeup(Option<Arc<Entry>>);

#[derive(Debug)]
struct Entry {
    wakeups: Arc<Wakeups>,
    number: u64,
}

/// The waker of a queue's watch. It begins a wake-up at once, on the thread that applies the write, and not only when the
/// watch's task gets its turn.
#[derive(Debug)]
pub(super) struct WatchWaker {
    wakeups: Arc<Wakeups>,
    task: AtomicWaker,
    /// For changes that the task has not begun to read.
    unread: Mutex<Wakeup>,
    /// For those that it is reading.
    reading: Mutex<Wakeup>,
}

impl Wakeups {
    /// Grows whenever a watch has got a change.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    /// Grows whenever a woken client has got something. Its attempt may have caused further wake-ups.
    pub(crate) fn served(&self) -> u64 {
        self.served.load(Ordering::SeqCst)
    }

    /// Waits for the end of the wake-ups that are under way now, each until it has lasted for `timeout`. So a client that is
    /// stuck delays nobody after that time.
    pub(crate) async fn until_ended(&self, timeout: Duration) {
        let newest = self.under_way.lock().last_key_value().map(|last| *last.0);
        let Some(newest) = newest else { return };
        loop {
            let ended = self.ended.notified();
            let begun = {
                let under_way = self.under_way.lock();
                under_way.range(..=newest).next_back().map(|last| *last.1)
            };
            let Some(until) = begun.map(|begun| begun + timeout) else {
                return;
            };
            if until <= Instant::now() || timeout_at(until, ended).await.is_err() {
                return;
            }
        }
    }

    pub(super) fn count_served(&self) {
        self.served.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn begin(self: &Arc<Self>) -> Wakeup {
        let mut under_way = self.under_way.lock();
        let number = self.changes.fetch_add(1, Ordering::SeqCst);
        under_way.insert(number, Instant::now());
        let wakeups = Arc::clone(self);
        Wakeup(Some(Arc::new(Entry { wakeups, number })))
    }
}

impl Wakeup {
    /// One attempt serves for both. The older one stays, because a write that waits for the newer one also waits for that.
    pub(super) fn merge(&mut self, other: Self) {
        let both = self.0.take().into_iter().chain(other.0);
        self.0 = both.min_by_key(|entry| entry.number);
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.wakeups.under_way.lock().remove(&self.number);
        self.wakeups.ended.notify_waiters();
    }
}

impl WatchWaker {
    /// A new watch has changes to read from the start.
    pub(super) fn new(wakeups: &Arc<Wakeups>) -> Arc<Self> {
        Arc::new(Self {
            wakeups: Arc::clone(wakeups),
            task: AtomicWaker::new(),
            unread: Mutex::new(wakeups.begin()),
            reading: Mutex::default(),
        })
    }

    /// The wake-up for the changes that the watch is reading.
    pub(super) fn wakeup(&self) -> Wakeup {
        self.reading.lock().clone()
    }

    /// Runs a watch with this waker.
    pub(super) async fn run(self: Arc<Self>, watch: impl Future<Output = ()>) {
        let (mut watch, waker) = (pin!(watch), Waker::from(Arc::clone(&self)));
        poll_fn(|context| {
            self.task.register(context.waker());
            let unread = std::mem::take(&mut *self.unread.lock());
            *self.reading.lock() = unread;
            let polled = watch.as_mut().poll(&mut Context::from_waker(&waker));
            let read = std::mem::take(&mut *self.reading.lock());
            let mut unread = self.unread.lock();
            // A watch that was woken meanwhile may only have let other tasks run, and may not have read everything.
            if unread.0.is_some() {
                unread.merge(read);
            }
            polled
        })
        .await;
    }
}

impl Wake for WatchWaker {
    fn wake(self: Arc<Self>) {
        let wakeup = self.wakeups.begin();
        self.unread.lock().merge(wakeup);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const LONG: Duration = Duration::from_hours(1);

    #[tokio::test]
    async fn later_wake_ups_are_not_waited_for() {
        let wakeups = Arc::new(Wakeups::default());
        let earlier = wakeups.begin();
        let mut ended = pin!(wakeups.until_ended(LONG));
        assert!(ended.as_mut().now_or_never().is_none());
        let _later = wakeups.begin();
        drop(earlier);
        assert!(ended.now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_client_that_is_stuck_is_waited_for_only_once() {
        let (wakeups, timeout) = (Arc::new(Wakeups::default()), Duration::from_millis(5));
        let mut stuck = wakeups.begin();
        wakeups.until_ended(timeout).await;
        stuck.merge(wakeups.begin());
        assert!(wakeups.until_ended(timeout).now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_wake_up_begins_before_the_watch_runs() {
        let wakeups = Arc::new(Wakeups::default());
        let (change, changed) = tokio::sync::oneshot::channel();
        let watch = WatchWaker::new(&wakeups).run(async { changed.await.unwrap() });
        let mut watch = pin!(watch);
        let is_quiet = || wakeups.until_ended(LONG).now_or_never().is_some();
        assert!(watch.as_mut().now_or_never().is_none() && is_quiet());
        change.send(()).unwrap();
        assert!(!is_quiet());
        assert!(watch.now_or_never().is_some() && is_quiet());
    }
}
