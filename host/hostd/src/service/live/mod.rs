//! Live queries: reads whose replies are sent again whenever they change.
//!
//! | file | what happens there |
//! |---|---|
//! | `mod` | one task follows what the node applies, and another one logs the time that queries wait for |
//! | `results` | a write, or the time, invalidates the results that depend on it |
//! | `registry` | their subscriptions become stale, and their connections are woken |
//! | `connection` | each connection refreshes its stale subscriptions on one view, and yields the replies that differ |
//! | `run` | the first subscriber that needs a result runs the query in a [lane](super::core::lanes); the others take its result |
//! | `throttle` | a connection whose reruns have used much fuel pauses |
//!
//! Nothing is pushed to connections, so one that is slow or has an expensive query delays no other. The thread that applies
//! entries only lists the keys that it writes. This module must not know protocols.

mod connection;
mod registry;
mod results;
mod run;
mod throttle;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream::{StreamExt as _, unfold};
use hostd_gateway::{Caller, Live};
use hostd_machine::Views;
use hostd_replica::Replica;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep, timeout};

use self::connection::Connection;
use self::registry::{Id, Registry};
use self::throttle::{Budgets, Throttle};
use super::core::Core;
use super::core::lanes::rerun_threads;
use crate::fair_queue::FairQueue;
use crate::metrics::LiveCounts;

/// How long a node may take to apply all acknowledged writes, or to log the time.
const CATCH_UP: Duration = Duration::from_secs(3);

/// How often a node checks that it still gets changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The least time between two entries that are logged for live queries alone.
const LOG_INTERVAL: Duration = Duration::from_millis(50);

/// Connections with a turn for each thread of reruns. Several keep it busy.
const TURNS_PER_THREAD: usize = 16;

/// The live queries of a node. Clones share them.
#[derive(Clone)]
pub(super) struct LiveQueries(Arc<Inner>);

struct Inner {
    registry: Mutex<Registry>,
    budgets: Budgets,
    /// Connections take turns before they choose the view of a rerun. So one that has waited skips to the newest state, and a
    /// write that thousands have read does not fill the serving thread with their work.
    turns: FairQueue,
    /// They run only while there are connections.
    tasks: Mutex<JoinSet<()>>,
    /// The time for which [`LiveQueries::keep_time`] waits, and what tells it of an earlier one.
    awaited: AtomicU64,
    rescheduled: Notify,
    runs: AtomicU64,
}

impl LiveQueries {
    pub(super) fn new(views: Views, replies_bytes_max: usize) -> Self {
        Self(Arc::new(Inner {
            registry: Mutex::new(Registry::new(views, replies_bytes_max)),
            budgets: Budgets::default(),
            turns: FairQueue::new(TURNS_PER_THREAD * rerun_threads()),
            tasks: Mutex::default(),
            awaited: AtomicU64::new(u64::MAX),
            rescheduled: Notify::new(),
            runs: AtomicU64::new(0),
        }))
    }

    /// See [`hostd_gateway::Service::live`].
    pub(super) fn connect(&self, core: &Arc<Core>, caller: &Caller) -> Live {
        let connection = Arc::new(Connection::open(core, self, caller));
        let throttle = Throttle::new(&self.0.budgets, caller.key());
        let open = Some((Arc::clone(&connection), throttle));
        let updates = unfold(open, |open| async move {
            let (connection, mut throttle) = open?;
            let update = connection.next(&mut throttle).await;
            let open = update.is_ok().then_some((connection, throttle));
            Some((update, open))
        });
        Live {
            subscriptions: connection,
            updates: updates.boxed(),
        }
    }

    pub(super) fn counts(&self) -> LiveCounts {
        let (subscriptions, queries) = self.registry().counts();
        LiveCounts {
            subscriptions,
            queries,
            runs: self.0.runs.load(Ordering::Relaxed),
        }
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.0.registry.lock()
    }

    fn open(&self, replica: &Replica, wake: Arc<Notify>) -> Id {
        let (mut registry, mut tasks) = (self.registry(), self.0.tasks.lock());
        if tasks.is_empty() {
            tasks.spawn(self.clone().follow(replica.clone()));
            tasks.spawn(self.clone().keep_time(replica.clone()));
        }
        registry.open(wake)
    }

    fn close(&self, connection: Id) {
        let mut registry = self.registry();
        if registry.close(connection) {
            *self.0.tasks.lock() = JoinSet::new();
        }
    }

    /// Counts a run, and returns whether its read set must be coarse.
    fn begin_run(&self) -> bool {
        self.0.runs.fetch_add(1, Ordering::Relaxed);
        self.registry().results.is_crowded()
    }

    /// Is called after runs, one of which may be due earlier than all others.
    fn reschedule(&self) {
        let due = self.registry().next_due();
        if due.is_some_and(|due| due < self.0.awaited.load(Ordering::Relaxed)) {
            self.0.rescheduled.notify_one();
        }
    }

    async fn follow(self, replica: Replica) {
        let mut applied = replica.new_views();
        while applied.changed().await.is_ok() {
            self.registry().advance();
        }
    }

    /// Logs the time when a result is due and no other entry has brought it. Ends all live queries while this node gets no
    /// changes, as it ends watches, so that clients go to another node and do not keep a stale reply.
    async fn keep_time(self, replica: Replica) {
        loop {
            if let Err(failure) = replica.check_following() {
                self.registry().fail(&failure);
            }
            let due = {
                let mut registry = self.registry();
                registry.advance();
                let due = registry.next_due().unwrap_or(u64::MAX);
                self.0.awaited.store(due, Ordering::Relaxed);
                due
            };
            let left = Duration::from_nanos(due.saturating_sub(replica.now()));
            if left.is_zero() {
                let logged = replica.log_time(Instant::now() + CATCH_UP).await;
                sleep(logged.map_or(CHECK_INTERVAL, |()| LOG_INTERVAL)).await;
            } else {
                drop(timeout(left.min(CHECK_INTERVAL), self.0.rescheduled.notified()).await);
            }
        }
    }
}
