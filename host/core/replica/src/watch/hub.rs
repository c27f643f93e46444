//! The newest changes, and the watchers that wait for more.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use hostd_machine::{LazyChanged, Past};
use hostd_protocol::{Changed, Failure, FailureCode, Revision, Watch};
use parking_lot::Mutex;

use super::index::Index;

/// Changes that a watcher checks before other tasks get their turn.
const SCAN_MAX: usize = 1024;

/// Commands whose changes a watcher takes from `past` at once.
const AHEAD_MAX: usize = 64;

/// The newest changes, which all watches of this node share.
#[derive(Debug)]
pub(crate) struct Hub {
    state: Mutex<State>,
    bytes_max: usize,
}

#[derive(Debug)]
struct State {
    /// The newest changes, oldest first.
    past: VecDeque<RetainedChanges>,
    /// Size of all changes so far, and of those that were dropped.
    bytes: u64,
    bytes_dropped: u64,
    /// How many changes were dropped from the front of `past`. Cursors count from the very first change.
    dropped: u64,
    /// `past` has all changes from this revision on.
    from: Revision,
    /// Everything before this revision is applied.
    next: Revision,
    index: Index,
    waiting: BTreeMap<u64, Waiting>,
    last_watcher: u64,
    /// How often all watches were ended, and the last reason.
    cuts: u64,
    cut: Option<Failure>,
}

/// The changes of one command.
#[derive(Debug)]
struct RetainedChanges {
    changed: LazyChanged,
    /// Size of all changes so far, up to this one.
    bytes: u64,
}

/// A watcher that waits, or will wait.
#[derive(Debug, Default)]
struct Waiting {
    waker: Option<Waker>,
    /// The first change for this watcher that it has not been sent.
    found: Option<u64>,
}

/// A watcher's position in the changes.
#[derive(Debug)]
pub(super) struct Cursor {
    hub: Arc<Hub>,
    watch: Watch,
    number: u64,
    /// Changes before this revision are not for this watcher.
    start: Revision,
    /// The next change to check; `None` if there was nothing new.
    at: Option<u64>,
    /// Whether it has reached the newest change once. Only then does it count as slow when it falls behind, because it
    /// may have begun with old changes.
    was_current: bool,
    /// How often all watches had been ended before this one began.
    cuts: u64,
}

impl Hub {
    /// Continues from saved changes. Everything before `next` is applied.
    pub(crate) fn new(past: Past, next: Revision, bytes_max: usize) -> Self {
        let mut bytes = 0;
        let retained = past.changed.into_iter().map(|changed| {
            bytes += changed.size_bytes() as u64;
            let changed = changed.into();
            RetainedChanges { changed, bytes }
        });
        let retained: VecDeque<_> = retained.collect();
        Self {
            state: Mutex::new(State {
                past: retained,
                bytes,
                bytes_dropped: 0,
                dropped: 0,
                from: past.from,
                next,
                index: Index::default(),
                waiting: BTreeMap::new(),
                last_watcher: 0,
                cuts: 0,
                cut: None,
            }),
            bytes_max,
        }
    }

    /// Adds the changes of everything before `next`, and wakes the watchers that they are for.
    pub(crate) fn publish(&self, changed: impl Iterator<Item = LazyChanged>, next: Revision) {
        let mut wakers = Vec::new();
        {
            let mut state = self.state.lock();
            for changed in changed {
                state.note(&changed, &mut wakers);
                state.bytes += changed.size_bytes() as u64;
                let bytes = state.bytes;
                state.past.push_back(RetainedChanges { changed, bytes });
            }
            state.next = next;
            state.drop_over(self.bytes_max);
        }
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Called when the state was replaced. Nothing is known of changes before `from`.
    #[hostd_planted::site("watch-skips-snapshot")]
    pub(crate) fn begin_anew(&self, from: Revision) {
        let mut state = self.state.lock();
        state.dropped += state.past.len() as u64;
        state.past.clear();
        state.bytes_dropped = state.bytes;
        state.from = from;
        state.next = from;
        drop(state);
        self.cut_all(compacted(from));
    }

    /// Drops the changes of the entries up to `index`.
    pub(crate) fn erase_until(&self, index: u64) {
        let mut state = self.state.lock();
        let past = &state.past;
        let count = past.partition_point(|it| it.changed.revision().index <= index);
        if let Some(last) = count.checked_sub(1) {
            let kept = state.bytes - state.past[last].bytes;
            state.drop_over(usize::try_from(kept).unwrap_or(usize::MAX));
        }
    }

    /// Ends all present watches.
    pub(crate) fn cut_all(&self, why: Failure) {
        let mut state = self.state.lock();
        state.cuts += 1;
        state.cut = Some(why);
        drop(state);
        self.wake_all();
    }

    /// Makes every watch check whether it may continue.
    pub(crate) fn wake_all(&self) {
        let mut state = self.state.lock();
        let waiting = state.waiting.values_mut();
        let wakers: Vec<_> = waiting.filter_map(|waiting| waiting.waker.take()).collect();
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Begins a watch at revision `start`, or with the next change.
    #[hostd_planted::site("watch-repeats")]
    pub(super) fn watch(
        self: &Arc<Self>,
        watch: Watch,
        start: Option<Revision>,
    ) -> Result<Cursor, Failure> {
        let mut state = self.state.lock();
        let start = start.unwrap_or(state.next);
        if start < state.from {
            return Err(compacted(state.from));
        }
        state.last_watcher += 1;
        let number = state.last_watcher;
        state.index.add(&watch, number);
        state.waiting.insert(number, Waiting::default());
        let before = state
            .past
            .partition_point(|retained| retained.changed.revision() < start);
        let at = state.dropped + before as u64;
        let cuts = state.cuts;
        drop(state);
        Ok(Cursor {
            hub: Arc::clone(self),
            watch,
            number,
            start,
            at: Some(at),
            was_current: false,
            cuts,
        })
    }

    /// The number of watchers.
    pub(crate) fn watchers(&self) -> usize {
        self.state.lock().waiting.len()
    }
}

impl State {
    /// Finds the watchers for which a command has changes. The command is the next one in `past`.
    fn note(&mut self, changed: &LazyChanged, wakers: &mut Vec<Waker>) {
        if self.waiting.is_empty() {
            return;
        }
        let number = self.dropped + self.past.len() as u64;
        let waiting = &mut self.waiting;
        for change in &changed.read_for(|_| false).changes {
            self.index.find(change, |watcher| {
                let Some(waiting) = waiting.get_mut(&watcher) else {
                    return;
                };
                if waiting.found.is_none() {
                    waiting.found = Some(number);
                    wakers.extend(waiting.waker.take());
                }
            });
        }
    }

    fn drop_over(&mut self, bytes_max: usize) {
        while self.bytes - self.bytes_dropped > bytes_max as u64 {
            let Some(oldest) = self.past.pop_front() else {
                break;
            };
            self.bytes_dropped = oldest.bytes;
            self.dropped += 1;
            self.from = oldest.changed.revision().next();
        }
    }

    fn waiting(&mut self, number: u64) -> &mut Waiting {
        let waiting = self.waiting.get_mut(&number);
        waiting.expect("it waits as long as it lives")
    }

    /// Whether the changes since the one at `at` have half of the size that is kept.
    fn is_far_behind(&self, at: u64, bytes_max: usize) -> bool {
        let skipped = (at - self.dropped) as usize;
        let before = match skipped.checked_sub(1) {
            Some(last) => self
                .past
                .get(last)
                .map_or(self.bytes, |retained| retained.bytes),
            None => self.bytes_dropped,
        };
        self.bytes - before > bytes_max as u64 / 2
    }
}

impl Cursor {
    /// The revision with which this watch began.
    pub(super) fn start(&self) -> Revision {
        self.start
    }

    /// The next command's changes that are for this watch.
    pub(super) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<Changed, Failure>> {
        let (mut scanned, mut ahead) = (0, 1);
        loop {
            // Compared without the lock, because the thread that applies entries waits for it.
            let Some(next) = self.next(context, ahead)? else {
                return Poll::Pending;
            };
            for changed in next {
                let changed = changed.read_for(|change| self.watch.matches(change));
                self.at = self.at.map(|at| at + 1);
                scanned += changed.changes.len() + 1;
                if let Some(found) = self.matching_changes(&changed)? {
                    return Poll::Ready(Ok(found));
                }
                if scanned > SCAN_MAX {
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
            }
            ahead = AHEAD_MAX;
        }
    }

    /// The changes of the next commands, `ahead` of them at most; `None` if there is nothing new, and the watch waits.
    fn next(
        &mut self,
        context: &Context<'_>,
        ahead: usize,
    ) -> Result<Option<Vec<LazyChanged>>, Failure> {
        let hub = Arc::clone(&self.hub);
        let mut state = hub.state.lock();
        if state.cuts > self.cuts {
            return Err(state.cut.clone().expect("a cut has a reason"));
        }
        self.at = self.at.or_else(|| state.waiting(self.number).found.take());
        if let Some(at) = self.at {
            if at < state.dropped {
                return Err(compacted(state.from));
            }
            if self.was_current && state.is_far_behind(at, hub.bytes_max) {
                return Err(slow());
            }
            let skipped = (at - state.dropped) as usize;
            if skipped < state.past.len() {
                let next = state.past.iter().skip(skipped).take(ahead);
                return Ok(Some(
                    next.map(|retained| retained.changed.clone()).collect(),
                ));
            }
            self.at = None;
            self.was_current = true;
        }
        let waiting = state.waiting(self.number);
        waiting.found = None;
        match &mut waiting.waker {
            Some(waker) => waker.clone_from(context.waker()),
            None => waiting.waker = Some(context.waker().clone()),
        }
        Ok(None)
    }

    /// Those of a command's changes that are for this watch.
    #[hostd_planted::site("watch-repeats")]
    fn matching_changes(&self, changed: &Changed) -> Result<Option<Changed>, Failure> {
        let Changed { revision, changes } = changed;
        if *revision < self.start {
            return Ok(None);
        }
        if changes.iter().any(|change| self.watch.is_ended_by(change)) {
            return Err(compacted(revision.next()));
        }
        let matching = changes.iter().filter(|change| self.watch.matches(change));
        let changes: Vec<_> = matching.cloned().collect();
        let revision = *revision;
        Ok((!changes.is_empty()).then_some(Changed { revision, changes }))
    }

    /// The revision before which this watch was sent everything; `None` if there are changes to be sent.
    pub(super) fn notified_until(&self) -> Option<Revision> {
        let state = self.hub.state.lock();
        let waiting = state.waiting.get(&self.number)?;
        let current = self.at.is_none() && waiting.found.is_none() && state.cuts == self.cuts;
        current.then(|| state.next.max(self.start))
    }

    /// A number that differs between watches, to spread their regular work over time.
    pub(super) fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        let mut state = self.hub.state.lock();
        state.index.remove(&self.watch, self.number);
        state.waiting.remove(&self.number);
    }
}

fn compacted(first: Revision) -> Failure {
    Failure::new(
        FailureCode::Compacted(first),
        format!(
            "first={first}: this node no longer has older changes. Read the present state, and watch from there"
        ),
    )
}

fn slow() -> Failure {
    Failure::new(
        FailureCode::Overloaded,
        "changes come faster than this watcher reads them; watch again from the last one that it has",
    )
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Change, ChangeEvent, Start, Subject};
    use serde_bytes::ByteBuf;

    use super::*;

    const BYTES_MAX: usize = 100_000;

    fn hub() -> Arc<Hub> {
        let past = Past {
            from: Revision::start_of(1),
            changed: Vec::new(),
        };
        Arc::new(Hub::new(past, Revision::start_of(1), BYTES_MAX))
    }

    fn keys(prefix: &str) -> Watch {
        Watch {
            plugin: Some("kv".into()),
            subject: Subject::Keys(ByteBuf::from(prefix)),
            start: Start::Now,
            progress_ms: 0,
            cluster: None,
        }
    }

    fn publish(hub: &Hub, index: u64, event: ChangeEvent) {
        let changed = Changed {
            revision: Revision::start_of(index),
            changes: vec![Change {
                plugin: "kv".into(),
                event,
            }],
        };
        let next = Revision::start_of(index + 1);
        let changed = LazyChanged::from(Arc::new(changed));
        hub.publish([changed].into_iter(), next);
    }

    fn put(hub: &Hub, index: u64, key: &str, bytes: usize) {
        let event = ChangeEvent::Put {
            key: key.as_bytes().into(),
            value: Some(vec![0; bytes].into()),
        };
        publish(hub, index, event);
    }

    /// Counts how often a watcher is woken.
    #[derive(Default)]
    struct Bell(std::sync::atomic::AtomicUsize);

    impl std::task::Wake for Bell {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
    }

    impl Bell {
        fn count(&self) -> usize {
            self.0.load(std::sync::atomic::Ordering::Relaxed)
        }
    }

    fn poll(cursor: &mut Cursor, bell: &Arc<Bell>) -> Option<Result<u64, Failure>> {
        let waker = Waker::from(Arc::clone(bell));
        match cursor.poll_next(&mut Context::from_waker(&waker)) {
            Poll::Ready(next) => Some(next.map(|changed| changed.revision.index)),
            Poll::Pending => None,
        }
    }

    #[test]
    fn watchers_get_their_changes_once_and_are_woken_only_for_them() {
        let hub = hub();
        let bell = Arc::default();
        let mut cursor = hub.watch(keys("a"), None).unwrap();
        assert_eq!(poll(&mut cursor, &bell), None);
        for index in 1..100 {
            put(&hub, index, "b", 10);
        }
        assert_eq!(bell.count(), 0, "nothing concerned it");
        put(&hub, 100, "a1", 10);
        put(&hub, 101, "a2", 10);
        assert_eq!(bell.count(), 1, "one wake does for several");
        assert_eq!(cursor.notified_until(), None);
        assert_eq!(poll(&mut cursor, &bell), Some(Ok(100)));
        assert_eq!(poll(&mut cursor, &bell), Some(Ok(101)));
        assert_eq!(poll(&mut cursor, &bell), None);
        assert_eq!(cursor.notified_until(), Some(Revision::start_of(102)));
        drop(cursor);
        assert_eq!(hub.watchers(), 0);
    }

    #[test]
    fn a_watch_continues_from_any_revision_that_is_kept() {
        let hub = hub();
        let bell = Arc::default();
        for index in 1..=10 {
            put(&hub, index, "a", 10);
        }
        let mut cursor = hub.watch(keys("a"), Some(Revision::start_of(9))).unwrap();
        assert_eq!(poll(&mut cursor, &bell), Some(Ok(9)));
        let after = hub.watch(keys("a"), Some(Revision::start_of(10).next()));
        assert_eq!(poll(&mut after.unwrap(), &bell), None);
        // A watcher that comes from a more recent node waits until this node has changes that are new to it.
        let mut ahead = hub.watch(keys("a"), Some(Revision::start_of(12))).unwrap();
        put(&hub, 11, "a", 10);
        assert_eq!(poll(&mut ahead, &bell), None);
        put(&hub, 12, "a", 10);
        assert_eq!(poll(&mut ahead, &bell), Some(Ok(12)));
        for index in 13..100 {
            put(&hub, index, "a", 10_000);
        }
        let gone = hub.watch(keys("a"), Some(Revision::start_of(9)));
        let FailureCode::Compacted(first) = gone.unwrap_err().code else {
            panic!("the past is gone");
        };
        assert!(hub.watch(keys("a"), Some(first)).is_ok());
    }

    #[test]
    fn a_watcher_is_not_slow_because_of_changes_for_others() {
        let hub = hub();
        let bell = Arc::default();
        let mut cursor = hub.watch(keys("a"), None).unwrap();
        assert_eq!(poll(&mut cursor, &bell), None);
        for index in 1..100 {
            put(&hub, index, "b", 10_000);
        }
        put(&hub, 100, "a", 10);
        assert_eq!(poll(&mut cursor, &bell), Some(Ok(100)));
    }

    #[test]
    fn a_slow_watcher_is_stopped_while_its_next_change_is_still_kept() {
        let hub = hub();
        let bell = Arc::default();
        let mut slow = hub.watch(keys("a"), None).unwrap();
        let mut brisk = hub.watch(keys("a"), None).unwrap();
        assert_eq!(poll(&mut slow, &bell), None);
        for index in 1..=7 {
            put(&hub, index, "a", 10_000);
            assert_eq!(poll(&mut brisk, &bell), Some(Ok(index)));
            assert_eq!(poll(&mut brisk, &bell), None);
        }
        let cut = poll(&mut slow, &bell).unwrap().unwrap_err();
        assert_eq!(cut.code, FailureCode::Overloaded);
        let mut again = hub.watch(keys("a"), Some(Revision::start_of(1))).unwrap();
        for index in 1..=7 {
            assert_eq!(poll(&mut again, &bell), Some(Ok(index)));
        }
    }

    #[test]
    fn a_replaced_state_ends_all_watches() {
        let hub = hub();
        let bell = Arc::default();
        let mut idle = hub.watch(keys("a"), None).unwrap();
        assert_eq!(poll(&mut idle, &bell), None);
        publish(&hub, 1, ChangeEvent::Renewed);
        assert_eq!(bell.count(), 1);
        let first = FailureCode::Compacted(Revision::start_of(1).next());
        assert_eq!(poll(&mut idle, &bell).unwrap().unwrap_err().code, first);

        let mut idle = hub.watch(keys("a"), None).unwrap();
        assert_eq!(poll(&mut idle, &bell), None);
        hub.begin_anew(Revision::start_of(50));
        let first = FailureCode::Compacted(Revision::start_of(50));
        assert_eq!(poll(&mut idle, &bell).unwrap().unwrap_err().code, first);
        assert!(hub.watch(keys("a"), Some(Revision::start_of(49))).is_err());
        assert!(hub.watch(keys("a"), None).is_ok());
    }
}
