//! Runs a read command on a view, in a lane that fits the fuel of the command's recent runs. Each lane has its own threads and its
//! own limit on fuel, so a read waits only for reads of its size. One that exceeds its lane's limit starts again in the next.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};

use hostd_gateway::{Caller, ClientKey};
use hostd_machine::{Budget, Fault, QueryTime, View};
use hostd_protocol::{
    Call, CallError, Claims, Command, Consistency, Failure, FailureCode, Outcome, Principal,
    RejectionCode, Reply,
};
use hostd_replica::Reader;
use hostd_schema::JsonForm;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Duration, Instant, timeout_at};

use super::{failure, unreadable};
use crate::fair_queue::{FairPool, FairQueue, Flow};

/// How long reads run before other tasks get the thread.
pub(super) const SLICE: Duration = Duration::from_micros(500);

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

/// Memory for the replies to the reads of one pipeline.
const REPLIES_BYTES_MAX: usize = 64 << 20;

/// Memory that each pipeline can always use.
const REPLIES_BYTES_MIN: usize = 64 << 10;

/// The leader does not know the clients' addresses, so all pipelined reads count as those of one client when long queries take
/// turns.
const FROM: ClientKey = ClientKey::Network(IpAddr::V6(Ipv6Addr::UNSPECIFIED));

/// The lanes of a node's reads. Clones are the same.
#[derive(Clone)]
pub(super) struct Lanes {
    short: FairPool,
    pub(super) medium: FairPool,
    /// Also for SQL, exports and live queries.
    pub(super) long: FairQueue,
    /// The short reads that are not tiny, and wait or run.
    short_reads: Arc<AtomicUsize>,
    histories: Arc<[History]>,
}

impl Lanes {
    pub(super) fn new(long_at_once: usize) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            short: FairPool::new(cores),
            medium: FairPool::new(cores),
            long: FairQueue::new(long_at_once),
            short_reads: Arc::default(),
            histories: (0..COMMAND_SLOTS).map(|_| History::default()).collect(),
        }
    }

    pub(super) fn history(&self, plugin: Option<&str>, command: &str) -> &History {
        let plugin = plugin.unwrap_or_default();
        let add = |hash: usize, byte| hash.wrapping_mul(257) ^ usize::from(byte);
        let hash = plugin.bytes().chain(command.bytes()).fold(0, add);
        &self.histories[hash % COMMAND_SLOTS]
    }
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
pub(super) struct History {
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
    pub(super) fn flow(&self, client: ClientKey) -> Flow {
        (client, std::ptr::from_ref(self).addr())
    }

    fn is_tiny(&self) -> bool {
        self.expected.load(Relaxed) <= TINY_FUEL && !self.is_long.load(Relaxed)
    }

    /// The budget with which a call begins. The short one leaves room for a larger run.
    pub(super) fn budget(&self) -> Budget {
        if self.is_long.load(Relaxed) {
            Budget::Full
        } else if self.expected.load(Relaxed) > Budget::SHORT_FUEL / 4 * 3 {
            Budget::Medium
        } else {
            Budget::Short
        }
    }

    /// Whether a call that would wait for the medium lane should try a short run first.
    fn begins_attempt(&self, arguments: &impl Hash) -> bool {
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
    pub(super) fn note(&self, fuel: u64, was_enough: bool) {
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
        if was_enough && fuel <= TINY_FUEL {
            self.earn_attempt();
        }
        let before = self.expected.load(Relaxed);
        if before.max(fuel) > TINY_FUEL {
            let expected = fuel.max(before - before / DECAY);
            self.expected.store(expected, Relaxed);
        }
    }
}

/// A read to run.
pub(super) struct Query<'a> {
    principal: &'a str,
    claims: Option<&'a Claims>,
    /// Clients take turns with long queries.
    from: ClientKey,
    call: &'a Call,
    deadline: Instant,
    /// As [`hostd_gateway::Submission::json_form`].
    pub(super) json_form: Option<JsonForm>,
}

impl<'a> Query<'a> {
    pub(super) fn of(caller: &'a Caller, call: &'a Call, deadline: Instant) -> Self {
        Self {
            principal: &caller.identity,
            claims: caller.claims.as_deref(),
            from: caller.key(),
            call,
            deadline,
            json_form: None,
        }
    }

    /// Runs it on a view; `None` when the outcome depends on time that is not logged yet.
    pub(super) async fn run(
        &self,
        time: QueryTime,
        view: impl Fn() -> Arc<View>,
        lanes: &Lanes,
    ) -> Result<Option<Found>, CallError> {
        let history = lanes.history(self.call.plugin.as_deref(), &self.call.command);
        let mut budget = history.budget();
        if history.is_tiny() {
            let found = self.run_here(time, &view())?;
            if is_final(found.as_ref(), history) {
                return Ok(found);
            }
            budget = Budget::Medium;
        }
        // Boxed because it is large, and most reads are tiny.
        Box::pin(self.run_in_lanes(budget, time, view, lanes)).await
    }

    async fn run_in_lanes(
        &self,
        budget: Budget,
        time: QueryTime,
        view: impl Fn() -> Arc<View>,
        lanes: &Lanes,
    ) -> Result<Option<Found>, CallError> {
        let history = lanes.history(self.call.plugin.as_deref(), &self.call.command);
        // A short call must not wait behind larger ones of its command. For a long call, the attempt is a small part.
        let tries_short = match budget {
            Budget::Short => true,
            Budget::Medium => {
                lanes.medium.is_full() && history.begins_attempt(&self.call.arguments)
            }
            Budget::Full => lanes.long.is_full(),
        };
        if tries_short {
            let found = self.run_short(time, &view, lanes, history).await?;
            if is_final(found.as_ref(), history) {
                history.earn_attempt();
                return Ok(found);
            }
        }
        if budget != Budget::Full {
            let job = self.job(time, view(), Budget::Medium);
            let found = self.run_in(&lanes.medium, history, job).await?;
            if is_final(found.as_ref(), history) {
                return Ok(found);
            }
        }
        let turn = timeout_at(self.deadline, lanes.long.take(self.from.clone())).await;
        let _turn = turn.map_err(|_| too_many_long_queries())?;
        let found = off_thread(self.job(time, view(), Budget::Full)).await?;
        if let Some(found) = &found {
            history.note(found.fuel, !found.is_out_of_fuel());
        }
        Ok(found)
    }

    /// A read that is alone saves the change of thread. Several use all cores.
    async fn run_short(
        &self,
        time: QueryTime,
        view: impl Fn() -> Arc<View>,
        lanes: &Lanes,
        history: &History,
    ) -> Result<Option<Found>, CallError> {
        let counted = Counted::new(&lanes.short_reads);
        if counted.is_alone() {
            // Lets the requests that have arrived with this one get here.
            tokio::task::yield_now().await;
        }
        if counted.is_alone() {
            return self.run_here(time, &view());
        }
        let job = self.job(time, view(), Budget::Short);
        self.run_in(&lanes.short, history, job).await
    }

    async fn run_in(
        &self,
        pool: &FairPool,
        history: &History,
        job: impl FnOnce() -> Result<Option<Found>, CallError> + Send + 'static,
    ) -> Result<Option<Found>, CallError> {
        let running = pool.run(history.flow(self.from.clone()), job, |found| match found {
            Ok(Some(Found {
                outcome: Ok(reply), ..
            })) => reply.size_bytes(),
            _ => 0,
        });
        let found = timeout_at(self.deadline, running).await;
        found
            .map_err(|_| too_many_long_queries())?
            .ok_or_else(crashed)?
    }

    fn run_here(&self, time: QueryTime, view: &View) -> Result<Option<Found>, CallError> {
        let caller = (self.principal, self.claims);
        run_query(
            view,
            time,
            caller,
            self.call,
            (Budget::Short, self.json_form),
        )
    }

    /// A run for another thread.
    fn job(
        &self,
        time: QueryTime,
        view: Arc<View>,
        budget: Budget,
    ) -> impl FnOnce() -> Result<Option<Found>, CallError> + use<> {
        let (principal, claims) = (self.principal.to_owned(), self.claims.cloned());
        let (call, json_form) = (self.call.clone(), self.json_form);
        move || {
            let caller = (principal.as_str(), claims.as_ref());
            run_query(&view, time, caller, &call, (budget, json_form))
        }
    }
}

/// Whether the budget of a run was enough. Its fuel is noted in either case, so that the next calls begin in the next lane.
fn is_final(found: Option<&Found>, history: &History) -> bool {
    found.is_none_or(|found| {
        history.note(found.fuel, !found.is_out_of_fuel());
        !found.is_out_of_fuel()
    })
}

/// Runs a long query on a thread that serves no clients.
pub(super) async fn off_thread<T: Send + 'static>(
    run: impl FnOnce() -> Result<T, CallError> + Send + 'static,
) -> Result<T, CallError> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        // A simulator has one thread and must not get others.
        return run();
    }
    let ran = tokio::task::spawn_blocking(run).await;
    ran.map_err(|_| crashed())?
}

/// The result of a query.
pub(super) struct Found {
    pub(super) outcome: Outcome,
    pub(super) fuel: u64,
    pub(super) is_json: bool,
    /// Log index of the last entry that the query saw.
    pub(super) revision: u64,
}

impl Found {
    fn is_out_of_fuel(&self) -> bool {
        matches!(&self.outcome, Err(rejection) if rejection.code == RejectionCode::FuelExhausted)
    }
}

/// `None` when the outcome depends on time that is not logged yet.
fn run_query(
    view: &View,
    time: QueryTime,
    (principal, claims): (&str, Option<&Claims>),
    call: &Call,
    (budget, json_form): (Budget, Option<JsonForm>),
) -> Result<Option<Found>, CallError> {
    let query = hostd_machine::Query {
        principal,
        claims,
        plugin: call.plugin.as_deref(),
        command: &call.command,
        arguments: &call.arguments,
    };
    let answered = view.answer_at(time, query, budget, json_form);
    Ok(answered.map_err(query_fault)?.map(|answered| Found {
        outcome: answered.outcome,
        fuel: answered.fuel,
        is_json: answered.is_json,
        revision: view.position().map_or(0, |position| position.index),
    }))
}

pub(super) fn query_fault(fault: Fault) -> CallError {
    match fault {
        Fault::Instances(_) => {
            tracing::warn!(%fault, "a query failed");
            let message = "this node lacks the resources for the query, and its log says which; try again in a moment";
            failure(FailureCode::Overloaded, message)
        }
        fault => unreadable(fault, "a query failed"),
    }
}

/// Answers the reads between the writes of pipelines. The leader does this for the clients of all nodes.
pub(super) fn pipelined_reader(lanes: Lanes, all_bytes_max: usize) -> Reader {
    let all = Arc::<AtomicUsize>::default();
    Arc::new(move |reads, deadline| {
        let lanes = lanes.clone();
        let replies = Replies {
            all: Arc::clone(&all),
            all_bytes_max,
            bytes: 0,
        };
        Box::pin(async move { answer_all(reads, deadline, &lanes, replies).await })
    })
}

/// The memory of one pipeline's replies.
struct Replies {
    /// The sum for all pipelines.
    all: Arc<AtomicUsize>,
    all_bytes_max: usize,
    bytes: usize,
}

impl Replies {
    fn has_budget(&self) -> bool {
        self.bytes < REPLIES_BYTES_MIN
            || (self.bytes < REPLIES_BYTES_MAX && self.all.load(Relaxed) < self.all_bytes_max)
    }

    fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.all.fetch_add(bytes, Relaxed);
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Relaxed);
    }
}

async fn answer_all(
    reads: Vec<(Arc<View>, Command)>,
    deadline: Instant,
    lanes: &Lanes,
    mut replies: Replies,
) -> Vec<Result<Outcome, Failure>> {
    let mut answers = Vec::with_capacity(reads.len());
    let mut resumed = Instant::now();
    for (view, read) in reads {
        if resumed.elapsed() > SLICE {
            tokio::task::yield_now().await;
            resumed = Instant::now();
        }
        let answer = if replies.has_budget() {
            answer(&view, read, deadline, lanes).await
        } else {
            Err(Failure::new(
                FailureCode::Overloaded,
                "the replies to this pipeline are too large; send reads and writes in separate pipelines",
            ))
        };
        let reply = answer
            .as_ref()
            .ok()
            .and_then(|outcome| outcome.as_ref().ok());
        replies.add(reply.map_or(0, Reply::size_bytes));
        answers.push(answer);
    }
    answers
}

/// Runs a read at the time of its view, which is the time of the writes before it.
async fn answer(
    view: &Arc<View>,
    read: Command,
    deadline: Instant,
    lanes: &Lanes,
) -> Result<Outcome, Failure> {
    let Some((principal, call)) = call_of(read) else {
        return Err(Failure::new(
            FailureCode::Fault,
            "this command is not a read",
        ));
    };
    let claims = principal.claims();
    let query = Query {
        principal: principal.identity(),
        claims: claims.as_deref(),
        from: FROM,
        call: &call,
        deadline,
        json_form: None,
    };
    let found = query.run(QueryTime::OfView, || Arc::clone(view), lanes);
    match found.await {
        Ok(Some(found)) => Ok(found.outcome),
        Ok(None) => Err(Failure::new(
            FailureCode::Fault,
            "the time of a view is not known",
        )),
        Err(CallError::Rejected(rejection)) => Ok(Err(rejection)),
        Err(CallError::Failed(failure)) => Err(failure),
    }
}

/// The call in a command of the log, and its client.
fn call_of(command: Command) -> Option<(Principal, Call)> {
    let Command::Call {
        principal,
        plugin,
        command,
        arguments,
        once,
    } = command
    else {
        return None;
    };
    let call = Call {
        plugin,
        command,
        arguments,
        consistency: Consistency::Linearizable,
        once,
        timeout_ms: 0,
    };
    Some((principal, call))
}

pub(super) fn too_many_long_queries() -> CallError {
    let message = "too many long queries are waiting; try again in a moment";
    failure(FailureCode::Overloaded, message)
}

pub(super) fn crashed() -> CallError {
    failure(FailureCode::Fault, "the thread of the query has crashed")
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
