//! Decides where a read runs, also that of a live query. It begins in the lane that fits the fuel of its command's recent runs, and
//! starts again in the next if it exceeds that lane's limit. Each lane has its own threads, so a read waits only for reads of its
//! size. All lanes queue and shed by [one policy](crate::turns).
//!
//! It must not know what a read does.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};

use hostd_gateway::{ClientKey, ConnectionPermit};
use hostd_machine::Budget;
use hostd_protocol::cause::Unavailable;
use hostd_protocol::{CallError, Failure, FailureCode};
use serde_bytes::ByteBuf;
use tokio::time::{Duration, Instant, timeout_at};

use crate::fair_queue::{FairPool, FairQueue, Flow, Shed, Shedding, Threads, has_one_thread};

/// Below this fuel, a change of thread costs more than it gains.
const TINY_FUEL: u64 = 40_000;

/// Each run lowers a command's expected fuel by this part, if it has used less. So a command whose fuel varies stays in the
/// lane of its larger runs, and seldom starts again.
const DECAY: u64 = 64;

/// After a run that has fitted the medium lane, a command's calls begin there until this many runs in a row were longer.
const LONG_RUNS_MAX: u32 = 64;

/// A failed attempt can cost more than a page, because it loses its instance. So a command has only this many, and earns more by short runs.
const ATTEMPTS_MAX: u32 = 16;

/// Commands with the same hash share their history. A wrong guess costs a change of thread, or a second run.
const COMMAND_SLOTS: usize = 1021;

/// Long queries that run at the same time.
const LONG_QUERIES_MAX: usize = 2;

/// Cores for each thread that reruns live queries.
const CORES_PER_RERUN: usize = 4;

/// The lanes of a node's reads. Clones are the same.
#[derive(Clone)]
pub(crate) struct Lanes {
    short: FairPool,
    medium: FairPool,
    /// Takes the place of those two for the reruns of live queries.
    reruns: FairPool,
    /// Also for SQL and exports.
    pub(crate) long: FairQueue,
    /// The short reads that are not tiny, and wait or run.
    short_reads: Arc<AtomicUsize>,
    histories: Arc<[History]>,
}

/// The result of a run.
pub(crate) trait Ran: Send + 'static {
    /// The fuel that it has used, and whether that was enough; `None` if the plugin's run says nothing about its command.
    fn fuel(&self) -> Option<(u64, bool)>;

    /// The size of its reply.
    fn bytes(&self) -> usize;
}

/// Who waits for a read.
pub(crate) struct Reader {
    pub(crate) client: ClientKey,
    pub(crate) shedding: Shedding,
    pub(crate) deadline: Option<Instant>,
    pub(crate) is_rerun: bool,
    /// As [`hostd_gateway::Submission::permit`].
    pub(crate) permit: Option<Arc<ConnectionPermit>>,
}

impl Lanes {
    pub(crate) fn new() -> Self {
        Self {
            short: FairPool::new(cores(), Threads::Reads),
            medium: FairPool::new(cores(), Threads::Reads),
            reruns: FairPool::new(rerun_threads(), Threads::Reruns),
            long: FairQueue::new(LONG_QUERIES_MAX),
            short_reads: Arc::default(),
            histories: (0..COMMAND_SLOTS).map(|_| History::default()).collect(),
        }
    }

    pub(crate) fn history(&self, plugin: Option<&str>, command: &str) -> &History {
        let plugin = plugin.unwrap_or_default();
        let add = |hash: usize, byte| hash.wrapping_mul(257) ^ usize::from(byte);
        let hash = plugin.bytes().chain(command.bytes()).fold(0, add);
        &self.histories[hash % COMMAND_SLOTS]
    }

    /// Runs a read. `job` makes one run, and `queued` gets the time that each has waited.
    pub(crate) async fn run<T: Ran, J: FnOnce(Budget) -> Result<T, CallError> + Send + 'static>(
        &self,
        reader: &Reader,
        history: &History,
        arguments: &[ByteBuf],
        job: impl Fn() -> J,
        queued: &mut Duration,
    ) -> Result<T, CallError> {
        let usual = history.budget();
        // A short call must not wait behind larger ones of its command. For a long call, the attempt is a small part.
        let attempts = match usual {
            Budget::Short => false,
            Budget::Medium => {
                !reader.is_rerun && self.medium.is_full() && history.begins_attempt(arguments)
            }
            Budget::Full => self.long.is_blocked(),
        };
        let mut budget = if attempts { Budget::Short } else { usual };
        loop {
            let (begun, job) = (Instant::now(), job());
            let timed = move || (Instant::now(), job(budget));
            let ran = self.run_in(budget, reader, history, timed).await;
            *queued += ran.as_ref().map_or_else(|_| Instant::now(), |it| it.0) - begun;
            let ran = ran?.1?;
            let is_final = history.is_final(&ran);
            budget = match budget {
                Budget::Short if !is_final && usual != Budget::Full => Budget::Medium,
                Budget::Short | Budget::Medium if !is_final => Budget::Full,
                _ => return Ok(ran),
            };
        }
    }

    async fn run_in<T: Ran>(
        &self,
        budget: Budget,
        reader: &Reader,
        history: &History,
        job: impl FnOnce() -> (Instant, Result<T, CallError>) + Send + 'static,
    ) -> Result<(Instant, Result<T, CallError>), CallError> {
        let (flow, shedding) = (history.flow(reader.client.clone()), reader.shedding.clone());
        let counted =
            (budget == Budget::Short && !reader.is_rerun).then(|| Counted::new(&self.short_reads));
        if let Some(counted) = counted.as_ref().filter(|it| it.is_alone()) {
            // A read that is alone saves the change of thread. This lets the requests that have arrived with it get here.
            tokio::task::yield_now().await;
            if counted.is_alone() {
                return Ok(job());
            }
        }
        let pool = match budget {
            Budget::Short | Budget::Medium if reader.is_rerun => &self.reruns,
            Budget::Short => &self.short,
            Budget::Medium => &self.medium,
            Budget::Full => {
                let turn = reader.wait(self.long.take_or_shed(flow, shedding)).await?;
                if has_one_thread() {
                    return Ok(job());
                }
                let threads = if reader.is_rerun {
                    Threads::Reruns
                } else {
                    Threads::Reads
                };
                // The turn lasts until the thread is free, also if the client leaves.
                let ran = threads.spawn(move || (job(), turn).0);
                return ran.await.map_err(|_| crashed());
            }
        };
        let ran = pool.run((flow, shedding, reader.permit.clone()), job, |it| {
            it.1.as_ref().map_or(0, T::bytes)
        });
        reader.wait(ran).await?.ok_or_else(crashed)
    }
}

impl Reader {
    async fn wait<T>(&self, turn: impl Future<Output = Result<T, Shed>>) -> Result<T, Failure> {
        let waited = match self.deadline {
            Some(deadline) => timeout_at(deadline, turn).await.unwrap_or(Err(Shed)),
            None => turn.await,
        };
        waited.map_err(|Shed| Unavailable::Shed.into())
    }
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The threads that rerun live queries.
pub(crate) fn rerun_threads() -> usize {
    // A simulated run is the same on every computer.
    if has_one_thread() {
        1
    } else {
        cores().div_ceil(CORES_PER_RERUN)
    }
}

pub(crate) fn crashed() -> CallError {
    Failure::new(FailureCode::Fault, "the thread of the query has crashed").into()
}

/// Counts a read until it is dropped.
struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count)
    }

    fn is_alone(&self) -> bool {
        self.0.load(Relaxed) == 1
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// What the recent runs of a command have needed. Threads can overwrite each other's notes, which costs at most a wrong guess.
#[derive(Default)]
pub(crate) struct History {
    /// The most fuel of those that have fitted the medium lane.
    expected: AtomicU64,
    /// How many more long runs it takes to be `is_long`. One large export must not send a command's pages to the long lane.
    long_runs_left: AtomicU32,
    is_long: AtomicBool,
    /// Short attempts that have failed or still run, less what later short runs have made up for.
    attempts: AtomicU32,
    /// The hash of the arguments of the last of them.
    attempted: AtomicU64,
}

impl History {
    /// Each command of a client has its own turns, so its pages do not wait behind all of its reports.
    fn flow(&self, client: ClientKey) -> Flow {
        (client, std::ptr::from_ref(self).addr())
    }

    /// Notes a run, and returns whether its budget was enough. If not, the next calls begin in the next lane.
    pub(crate) fn is_final(&self, ran: &impl Ran) -> bool {
        ran.fuel().is_none_or(|(fuel, was_enough)| {
            self.note(fuel, was_enough);
            was_enough
        })
    }

    /// Whether its calls cost no more than a change of thread, or than shedding them.
    pub(crate) fn is_tiny(&self) -> bool {
        self.expected.load(Relaxed) <= TINY_FUEL && !self.is_long.load(Relaxed)
    }

    /// The budget with which a call begins. The short one leaves room for a larger run.
    pub(crate) fn budget(&self) -> Budget {
        if self.is_long.load(Relaxed) {
            Budget::Full
        } else if self.expected.load(Relaxed) > Budget::SHORT_FUEL / 4 * 3 {
            Budget::Medium
        } else {
            Budget::Short
        }
    }

    /// Whether a call that would wait for the medium lane should try a short run first.
    fn begins_attempt(&self, arguments: &(impl Hash + ?Sized)) -> bool {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(arguments);
        let begins = self.attempts.load(Relaxed) < ATTEMPTS_MAX
            && self.attempted.swap(hash, Relaxed) != hash;
        self.attempts.fetch_add(begins.into(), Relaxed);
        begins
    }

    fn earn_attempt(&self) {
        let attempts = self.attempts.load(Relaxed);
        if attempts > 0 {
            self.attempts.store(attempts - 1, Relaxed);
            self.attempted.store(0, Relaxed);
        }
    }

    /// Notes the fuel of a run, and whether that was enough.
    fn note(&self, fuel: u64, was_enough: bool) {
        let long_runs_left = self.long_runs_left.load(Relaxed);
        if fuel >= Budget::MEDIUM_FUEL {
            self.long_runs_left
                .store(long_runs_left.saturating_sub(1), Relaxed);
            self.is_long.store(long_runs_left == 0, Relaxed);
            return;
        }
        // Tiny reads write nothing that all threads share.
        if was_enough && long_runs_left != LONG_RUNS_MAX {
            self.long_runs_left.store(LONG_RUNS_MAX, Relaxed);
            self.is_long.store(false, Relaxed);
        }
        if was_enough && fuel < Budget::SHORT_FUEL {
            self.earn_attempt();
        }
        let before = self.expected.load(Relaxed);
        if before.max(fuel) > TINY_FUEL {
            let expected = fuel.max(before - before / DECAY);
            self.expected.store(expected, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(history: &History, fuel: u64, times: u32) -> Budget {
        (0..times).for_each(|_| history.note(fuel, true));
        history.budget()
    }

    #[test]
    fn a_command_stays_in_the_medium_lane_until_its_larger_runs_are_rare() {
        let history = &History::default();
        assert_eq!(after(history, 500_000, 1), Budget::Short);
        assert_eq!(after(history, Budget::SHORT_FUEL, 1), Budget::Medium);
        assert_eq!(after(history, 5, 10), Budget::Medium);
        assert_eq!(after(history, 5, 1_000), Budget::Short);
        assert!(history.is_tiny());
    }

    #[test]
    fn a_command_is_long_only_while_none_of_its_recent_runs_is_a_page() {
        let (history, long) = (&History::default(), Budget::MEDIUM_FUEL);
        history.note(Budget::SHORT_FUEL, false);
        assert_eq!(after(history, long, 1), Budget::Full);
        history.note(Budget::SHORT_FUEL, false);
        assert_eq!(history.budget(), Budget::Full);
        assert_eq!(after(history, 2_000_000, 1), Budget::Medium);
        assert_eq!(after(history, long, LONG_RUNS_MAX), Budget::Medium);
        assert_eq!(after(history, long, 1), Budget::Full);
    }

    #[test]
    fn only_short_runs_make_up_for_failed_attempts() {
        let history = History::default();
        assert!(history.begins_attempt(&"large"));
        assert!(!history.begins_attempt(&"large"));
        let begun = (0..100).filter(|page| history.begins_attempt(page)).count();
        assert_eq!(begun + 1, ATTEMPTS_MAX as usize);
        history.note(2_000_000, true);
        assert!(!history.begins_attempt(&"small"));
        history.note(5, true);
        assert!(history.begins_attempt(&"small"));
    }
}
