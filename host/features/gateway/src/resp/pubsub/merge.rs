//! Merges the watches of one connection into one stream, ordered by revision.
//!
//! All watches of a node read the same history. If watch A has returned revision 7, and watch B is asked after that and
//! has nothing, then B has no change up to revision 7. So this module keeps one item of each watch, and returns an item
//! once every other watch was asked after it. There is no queue: if the client reads nothing, nobody asks the watches,
//! and a watch that falls too far behind ends by itself.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::Stream;
use futures_util::task::AtomicWaker;
use hostd_protocol::{CallError, Changed, Failure, FailureCode, Revision, WatchItem};

/// The stream of a watch.
pub(crate) type Told = Pin<Box<dyn Stream<Item = Result<WatchItem, CallError>> + Send>>;

/// Watches by number.
#[derive(Default)]
pub(crate) struct Merge {
    sources: BTreeMap<u64, Source>,
    last_number: u64,
    /// The next item of each watch that has one.
    ahead: BTreeMap<(Revision, u64), WatchItem>,
    /// Up to this revision, no watch has an item that is missing in `ahead`.
    settled: Revision,
    task: Arc<Task>,
}

struct Source {
    told: Told,
    bell: Arc<Bell>,
    waker: Waker,
    /// Its next item is in `ahead`, so it is not asked.
    is_ahead: bool,
}

/// The waker of a watch. It wakes the connection's task and notes which watch woke it.
struct Bell {
    rung: AtomicBool,
    task: Arc<Task>,
}

/// Wakes the connection's task.
#[derive(Default)]
struct Task {
    /// A watch may have an item.
    rung: AtomicBool,
    waker: AtomicWaker,
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.rung.store(true, Ordering::Release);
        self.task.rung.store(true, Ordering::Release);
        self.task.waker.wake();
    }
}

impl Merge {
    /// Adds a watch that has begun, and returns its number.
    pub(crate) fn add(&mut self, told: Told) -> u64 {
        let bell = Arc::new(Bell {
            rung: AtomicBool::new(true),
            task: Arc::clone(&self.task),
        });
        // It has not been asked yet.
        self.task.rung.store(true, Ordering::Release);
        self.last_number += 1;
        let waker = Waker::from(Arc::clone(&bell));
        let source = Source {
            told,
            bell,
            waker,
            is_ahead: false,
        };
        self.sources.insert(self.last_number, source);
        self.last_number
    }

    /// Ends a watch and drops its next item.
    pub(crate) fn remove(&mut self, number: u64) {
        self.sources.remove(&number);
        self.ahead.retain(|(_, of), _| *of != number);
    }

    /// Returns the next item with the number of its watch, or the reason why a watch has ended.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<(u64, WatchItem), CallError>> {
        self.task.waker.register(context.waker());
        loop {
            if let Some(first) = self.ahead.first_entry()
                && first.key().0 <= self.settled
            {
                let ((_, number), item) = first.remove_entry();
                if let Some(source) = self.sources.get_mut(&number) {
                    source.is_ahead = false;
                }
                if !self.ask(number)? {
                    self.settled = Revision::default();
                }
                return Poll::Ready(Ok((number, item)));
            }
            let Some(((last, _), _)) = self.ahead.last_key_value() else {
                if !self.task.rung.swap(false, Ordering::AcqRel) {
                    return Poll::Pending;
                }
                self.ask_all(|source| source.bell.rung.load(Ordering::Acquire))?;
                if self.ahead.is_empty() && !self.task.rung.load(Ordering::Acquire) {
                    return Poll::Pending;
                }
                if self.ahead.is_empty() {
                    // A watch has stopped searching, to continue later.
                    context.waker().wake_by_ref();
                    return Poll::Pending;
                }
                continue;
            };
            let last = *last;
            // A watch may be woken slightly later than its item is there, so all of them are asked.
            if !self.ask_all(|_| true)? {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.settled = last;
        }
    }

    /// What the other watches have of the command whose first item was just returned.
    pub(crate) fn ahead_at(&self, revision: Revision) -> impl Iterator<Item = &Changed> {
        let items = self.ahead.range((revision, 0)..=(revision, u64::MAX));
        items.filter_map(|(_, item)| match item {
            WatchItem::Changed(changed) => Some(changed),
            _ => None,
        })
    }

    /// Asks the watches that have no item in `ahead`. Returns whether each of them has answered, see
    /// [`ask`](Self::ask).
    fn ask_all(&mut self, of: impl Fn(&Source) -> bool) -> Result<bool, CallError> {
        let wanted =
            |(number, source): (&u64, &Source)| (!source.is_ahead && of(source)).then_some(*number);
        let wanted: Vec<u64> = self.sources.iter().filter_map(wanted).collect();
        let mut all = true;
        for number in wanted {
            all &= self.ask(number)?;
        }
        Ok(all)
    }

    /// Asks a watch for its next item. Returns `false` if it has stopped searching, to continue later, so that nobody
    /// knows yet whether it has one.
    fn ask(&mut self, number: u64) -> Result<bool, CallError> {
        let Some(source) = self.sources.get_mut(&number) else {
            return Ok(true);
        };
        source.bell.rung.store(false, Ordering::Release);
        let mut context = Context::from_waker(&source.waker);
        match source.told.as_mut().poll_next(&mut context) {
            Poll::Pending => Ok(!source.bell.rung.load(Ordering::Acquire)),
            Poll::Ready(Some(Ok(item))) => {
                let revision = match &item {
                    WatchItem::Changed(changed) => changed.revision,
                    // All other items are sent at once.
                    _ => Revision::default(),
                };
                source.is_ahead = true;
                self.ahead.insert((revision, number), item);
                Ok(true)
            }
            Poll::Ready(Some(Err(error))) => Err(error),
            Poll::Ready(None) => Err(ended()),
        }
    }
}

impl std::fmt::Debug for Merge {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Merge")
            .field("sources", &self.sources.len())
            .field("ahead", &self.ahead.len())
            .finish_non_exhaustive()
    }
}

fn ended() -> CallError {
    Failure::new(
        FailureCode::Overloaded,
        "the node has ended its watches; subscribe again at another node",
    )
    .into()
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::Mutex;
    use std::sync::atomic::AtomicUsize;

    use futures_util::stream;

    use super::*;

    /// A watch whose items a test provides, with or without waking.
    #[derive(Default)]
    struct Script {
        items: Mutex<VecDeque<Result<WatchItem, CallError>>>,
        waker: Mutex<Option<Waker>>,
        asked: AtomicUsize,
    }

    impl Script {
        fn put(&self, index: u64) {
            let changed = Changed {
                revision: Revision::start_of(index),
                changes: Vec::new(),
            };
            let mut items = self.items.lock().unwrap();
            items.push_back(Ok(WatchItem::Changed(changed)));
        }

        fn wake(&self) {
            if let Some(waker) = self.waker.lock().unwrap().take() {
                waker.wake();
            }
        }

        fn told(self: &Arc<Self>) -> Told {
            let script = Arc::clone(self);
            Box::pin(stream::poll_fn(move |context| {
                script.asked.fetch_add(1, Ordering::Relaxed);
                if let Some(item) = script.items.lock().unwrap().pop_front() {
                    return Poll::Ready(Some(item));
                }
                *script.waker.lock().unwrap() = Some(context.waker().clone());
                Poll::Pending
            }))
        }
    }

    fn told(merge: &mut Merge) -> Vec<(u64, u64)> {
        let mut context = Context::from_waker(Waker::noop());
        let mut all = Vec::new();
        while let Poll::Ready(told) = merge.poll_next(&mut context) {
            let (number, item) = told.unwrap();
            if let WatchItem::Changed(changed) = item {
                all.push((number, changed.revision.index));
            }
        }
        all
    }

    fn two() -> (Merge, [Arc<Script>; 2]) {
        let scripts = [Arc::<Script>::default(), Arc::default()];
        let mut merge = Merge::default();
        for script in &scripts {
            merge.add(script.told());
        }
        (merge, scripts)
    }

    #[test]
    fn items_of_all_watches_are_ordered_by_revision() {
        let (mut merge, [one, two]) = two();
        for index in [1, 4, 5, 7] {
            one.put(index);
        }
        for index in [2, 3, 5, 6, 9] {
            two.put(index);
        }
        let told = told(&mut merge);
        let indexes: Vec<u64> = told.iter().map(|(_, index)| *index).collect();
        assert_eq!(indexes, [1, 2, 3, 4, 5, 5, 6, 7, 9]);
        assert_eq!(told[4..6], [(1, 5), (2, 5)]);
    }

    #[test]
    fn the_order_does_not_depend_on_which_watch_is_woken_first() {
        let (mut merge, [one, two]) = two();
        assert_eq!(told(&mut merge), []);
        one.put(4);
        two.put(5);
        // The first watch has an item and has not been woken yet.
        two.wake();
        assert_eq!(told(&mut merge), [(1, 4), (2, 5)]);
        one.wake();
        assert_eq!(told(&mut merge), []);
    }

    #[test]
    fn watches_are_not_asked_unless_one_of_them_wakes() {
        let (mut merge, [one, two]) = two();
        assert_eq!(told(&mut merge), []);
        let before = one.asked.load(Ordering::Relaxed);
        assert_eq!(told(&mut merge), []);
        assert_eq!(one.asked.load(Ordering::Relaxed), before);
        two.put(1);
        two.wake();
        assert_eq!(told(&mut merge), [(2, 1)]);
    }

    #[test]
    fn a_removed_watch_has_no_more_items_and_an_error_ends_all() {
        let (mut merge, [one, two]) = two();
        one.put(1);
        two.put(2);
        one.put(3);
        let mut context = Context::from_waker(Waker::noop());
        assert!(merge.poll_next(&mut context).is_ready());
        merge.remove(1);
        assert_eq!(told(&mut merge), [(2, 2)]);
        two.items.lock().unwrap().push_back(Err(ended()));
        two.wake();
        let Poll::Ready(Err(_)) = merge.poll_next(&mut context) else {
            panic!("the error is not told");
        };
    }
}
