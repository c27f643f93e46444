//! Fair queues for queries. A few run at a time, and clients take turns: one that sends a thousand, over
//! however many connections, does not delay another one by more than one query.
//!
//! Each waiting query belongs to a round; a client has one query in each round (start-time fair queueing, Goyal, Vin
//! and Cheng, 1996, with equal costs).
//!
//! It must not know what a query does.

use std::collections::{BTreeMap, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use hostd_gateway::ClientKey;
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

/// Who takes turns: a client, and a number for the kind of its queries.
pub(crate) type Flow = (ClientKey, usize);

/// What waits, in the order of its turns.
struct State<T> {
    /// Free turns.
    free: usize,
    /// The round of the query that began last.
    round: u64,
    /// Number of queries that had to wait, which orders them within a round.
    asked: u64,
    waiting: BTreeMap<(u64, u64), T>,
    /// For each flow that waits, the round of its last query.
    last: HashMap<Flow, u64>,
}

impl<T> State<T> {
    fn shared(at_once: usize) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            free: at_once,
            round: 0,
            asked: 0,
            waiting: BTreeMap::new(),
            last: HashMap::new(),
        }))
    }

    fn take_free(&mut self) -> bool {
        let is_free = self.free > 0;
        self.free -= usize::from(is_free);
        is_free
    }

    fn push(&mut self, flow: Flow, waiter: T) {
        let last = self.last.entry(flow).or_default();
        *last = self.round.max(*last) + 1;
        self.asked += 1;
        self.waiting.insert((*last, self.asked), waiter);
    }

    /// Ends a turn, and returns who gets it.
    fn pass_on(&mut self) -> Option<T> {
        let Some(((round, _), next)) = self.waiting.pop_first() else {
            self.last.clear();
            self.free += 1;
            return None;
        };
        if round != self.round {
            self.round = round;
            self.last.retain(|_, last| *last > round);
        }
        Some(next)
    }
}

/// Hands out turns, for work in several steps. Clones are the same one.
#[derive(Clone)]
pub(crate) struct FairQueue(Arc<Mutex<State<oneshot::Sender<Turn>>>>);

/// The right to run a query, until it is dropped.
pub(crate) struct Turn(FairQueue);

impl FairQueue {
    pub(crate) fn new(at_once: usize) -> Self {
        Self(State::shared(at_once))
    }

    /// Whether [`Self::take`] would wait.
    pub(crate) fn is_full(&self) -> bool {
        self.0.lock().free == 0
    }

    /// Waits for the turn of a client. Dropping the future leaves the queue.
    pub(crate) async fn take(&self, client: ClientKey) -> Turn {
        let turn = {
            let mut state = self.0.lock();
            if state.take_free() {
                return Turn(self.clone());
            }
            let (sender, turn) = oneshot::channel();
            state.push((client, 0), sender);
            turn
        };
        turn.await.unwrap_or_else(|_| Turn(self.clone()))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        // Skips queries whose client does not wait any more.
        let next = std::iter::from_fn(|| state.pass_on()).find(|next| !next.is_closed());
        drop(state);
        if let Some(next) = next {
            // If the receiver was dropped in this moment, dropping the turn passes it on.
            drop(next.send(Turn(self.0.clone())));
        }
    }
}

/// Returns whether its turn has ended.
type Job = Box<dyn FnOnce() -> bool + Send>;

/// A larger result keeps its turn until its task has it. Otherwise the pool would fill the memory, and bury the tasks of Raft under
/// results that take the serving thread long to encode.
const UNCOLLECTED_BYTES_MAX: usize = 64 << 10;

/// Runs jobs on threads that serve no clients. A thread goes from one job straight to the next, so under load it never sleeps.
/// Clones are the same one.
#[derive(Clone)]
pub(crate) struct FairPool(Arc<Mutex<State<Job>>>);

/// The turn of a job whose thread has ended.
struct HeldTurn(FairPool);

impl FairPool {
    pub(crate) fn new(threads: usize) -> Self {
        Self(State::shared(threads))
    }

    /// Whether a job would wait.
    pub(crate) fn is_full(&self) -> bool {
        self.0.lock().free == 0
    }

    /// Runs a job in its flow's turn. `None` if it has panicked. If the future is dropped, a job that still waits does not run.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        flow: Flow,
        job: impl FnOnce() -> T + Send + 'static,
        bytes_of: fn(&T) -> usize,
    ) -> Option<T> {
        if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            // A simulator has one thread and must not get others.
            return Some(job());
        }
        let (sender, result) = oneshot::channel();
        let pool = Arc::downgrade(&self.0);
        let job = move || {
            if sender.is_closed() {
                return true;
            }
            let result = job();
            let pool = pool
                .upgrade()
                .filter(|_| bytes_of(&result) > UNCOLLECTED_BYTES_MAX);
            let has_ended = pool.is_none();
            drop(sender.send((result, pool.map(|pool| HeldTurn(Self(pool))))));
            has_ended
        };
        self.submit(flow, Box::new(job));
        result.await.ok().map(|(result, _turn)| result)
    }

    fn submit(&self, flow: Flow, job: Job) {
        let mut state = self.0.lock();
        if !state.take_free() {
            return state.push(flow, job);
        }
        drop(state);
        self.start(job);
    }

    /// Uses a turn for this job and the next ones.
    fn start(&self, first: Job) {
        // Without a runtime, no task waits for a result.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        let state = Arc::clone(&self.0);
        runtime.spawn_blocking(move || {
            let later = std::iter::from_fn(|| state.lock().pass_on());
            for job in std::iter::once(first).chain(later) {
                // In a program that embeds hostd, a panic need not end the process, and the other jobs still wait.
                if !catch_unwind(AssertUnwindSafe(job)).unwrap_or(true) {
                    break;
                }
            }
        });
    }
}

impl Drop for HeldTurn {
    fn drop(&mut self) {
        let next = self.0.0.lock().pass_on();
        if let Some(next) = next {
            self.0.start(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn client(last: u8) -> ClientKey {
        ClientKey::Network([192, 0, 2, last].into())
    }

    #[tokio::test]
    async fn clients_take_turns_however_much_one_asks_for() {
        let fair_queue = FairQueue::new(1);
        let mut running = fair_queue.take(client(1)).await;
        let mut waiting = Vec::new();
        let mut ask = |last| {
            let mut turn = Box::pin(fair_queue.take(client(last)));
            assert!((&mut turn).now_or_never().is_none());
            waiting.push((last, turn));
        };
        [1, 1, 1, 1, 2, 3, 2].into_iter().for_each(&mut ask);
        let mut order = Vec::new();
        while !waiting.is_empty() {
            drop(running);
            let next = waiting
                .iter_mut()
                .enumerate()
                .find_map(|(place, (_, turn))| Some((place, turn.now_or_never()?)));
            let (place, turn) = next.expect("a query has the turn");
            order.push(waiting.remove(place).0);
            running = turn;
        }
        assert_eq!(order, [1, 2, 3, 1, 2, 1, 1]);
    }

    #[tokio::test]
    async fn a_cancelled_query_takes_no_turn() {
        let fair_queue = FairQueue::new(1);
        let running = fair_queue.take(client(1)).await;
        let mut first = Box::pin(fair_queue.take(client(2)));
        let mut second = Box::pin(fair_queue.take(client(3)));
        assert!((&mut first).now_or_never().is_none());
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        drop(running);
        drop(second.await);
        assert_eq!(fair_queue.0.lock().free, 1);
        assert!(fair_queue.0.lock().last.is_empty());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_pool_runs_jobs_in_turns_without_the_cancelled_ones_and_survives_a_panic() {
        let (pool, order) = (FairPool::new(1), Arc::new(Mutex::new(Vec::new())));
        let (release, released) = std::sync::mpsc::channel::<()>();
        let mut first =
            Box::pin(pool.run((client(1), 0), move || released.recv().unwrap(), |()| 0));
        assert!((&mut first).now_or_never().is_none());
        let mut jobs = Vec::new();
        for last in [1, 1, 2, 3, 2] {
            let order = Arc::clone(&order);
            let mut job =
                Box::pin(pool.run((client(last), 0), move || order.lock().push(last), |()| 0));
            assert!((&mut job).now_or_never().is_none());
            jobs.push(job);
        }
        drop(jobs.remove(3));
        // This makes the first job panic.
        drop(release);
        assert!(first.await.is_none());
        for job in jobs {
            assert!(job.await.is_some());
        }
        assert_eq!(*order.lock(), [1, 2, 1, 2]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_large_result_keeps_its_turn_until_it_is_collected() {
        let (pool, flow) = (FairPool::new(1), (client(1), 0));
        let (release, released) = std::sync::mpsc::channel::<()>();
        let job = move || released.recv().unwrap();
        let mut large = Box::pin(pool.run(flow.clone(), job, |()| usize::MAX));
        let mut next = Box::pin(pool.run(flow, || (), |()| 0));
        assert!((&mut large).now_or_never().is_none());
        assert!((&mut next).now_or_never().is_none());
        release.send(()).unwrap();
        let early = tokio::time::timeout(std::time::Duration::from_millis(50), &mut next);
        assert!(early.await.is_err());
        assert!(large.await.is_some() && next.await.is_some());
    }
}
