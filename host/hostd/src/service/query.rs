//! Runs a read command on a view: briefly on the thread that serves its client, and on another thread if it takes longer.

use std::net::{IpAddr, Ipv6Addr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use hostd_gateway::{Caller, ClientKey};
use hostd_machine::{Budget, Fault, QueryTime, View};
use hostd_protocol::{
    Call, CallError, Command, Consistency, Failure, FailureCode, Outcome, RejectionCode, Reply,
};
use hostd_replica::Reader;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::{Duration, Instant, timeout_at};

use super::{failure, unreadable};
use crate::fair_queue::FairQueue;

/// How long reads run before other tasks get the thread.
pub(super) const SLICE: Duration = Duration::from_micros(500);

/// How long a command that was long waits for a turn before it tries a short run.
const TURN_WAIT: Duration = Duration::from_millis(5);

/// A command that was long counts as short again below this fuel. Without the gap, one whose fuel varies around the short
/// budget would often run twice.
const SHORT_AGAIN_FUEL: u64 = Budget::SHORT_FUEL / 4 * 3;

/// Memory for the replies to the reads of one pipeline.
const REPLIES_BYTES_MAX: usize = 64 << 20;

/// Memory that each pipeline can always use.
const REPLIES_BYTES_MIN: usize = 64 << 10;

/// The leader does not know the clients' addresses, so all pipelined reads count as those of one client when long queries take
/// turns.
const FROM: ClientKey = ClientKey::Network(IpAddr::V6(Ipv6Addr::UNSPECIFIED));

/// The queries that run on other threads. Clones are the same.
#[derive(Clone, Debug)]
pub(super) struct LongQueries {
    pub(super) turns: FairQueue,
    /// A bit for the hash of each command whose last run was long. A wrong guess costs a change of thread, or
    /// [`TURN_WAIT`].
    commands: Arc<AtomicU64>,
}

impl LongQueries {
    pub(super) fn new(at_once: usize) -> Self {
        Self {
            turns: FairQueue::new(at_once),
            commands: Arc::default(),
        }
    }

    fn was_long(&self, command: &str) -> bool {
        let commands = self.commands.load(Ordering::Relaxed);
        commands != 0 && commands & bit_of(command) != 0
    }

    fn note(&self, command: &str, fuel: u64) {
        if fuel > Budget::SHORT_FUEL {
            self.commands.fetch_or(bit_of(command), Ordering::Relaxed);
        } else if fuel < SHORT_AGAIN_FUEL {
            self.commands.fetch_and(!bit_of(command), Ordering::Relaxed);
        }
    }
}

fn bit_of(command: &str) -> u64 {
    let add = |hash: u64, byte| hash.wrapping_mul(257) ^ u64::from(byte);
    1 << (command.bytes().fold(0, add) % 61)
}

/// A read to run.
pub(super) struct Query<'a> {
    principal: &'a str,
    claims: Option<&'a str>,
    /// Clients take turns with long queries.
    from: ClientKey,
    call: &'a Call,
    deadline: Instant,
}

impl<'a> Query<'a> {
    pub(super) fn of(caller: &'a Caller, call: &'a Call, deadline: Instant) -> Self {
        Self {
            principal: &caller.identity,
            claims: caller.claims.as_deref(),
            from: caller.key(),
            call,
            deadline,
        }
    }

    /// Runs it on a view; `None` when the outcome depends on time that is not logged yet.
    pub(super) async fn run(
        &self,
        time: QueryTime,
        view: impl Fn() -> Arc<View>,
        long_queries: &LongQueries,
    ) -> Result<Option<Found>, CallError> {
        let was_long = long_queries.was_long(&self.call.command);
        if !was_long {
            let found = self.run_short(time, &view())?;
            if !found.as_ref().is_some_and(Found::is_out_of_fuel) {
                return Ok(found);
            }
        }
        // Boxed because it is large, and most reads are short.
        Box::pin(self.run_long(was_long, time, view, long_queries)).await
    }

    fn run_short(&self, time: QueryTime, view: &View) -> Result<Option<Found>, CallError> {
        let caller = (self.principal, self.claims);
        run_query(view, time, caller, self.call, Budget::Short)
    }

    /// Runs it on another thread when its turn comes. One that `may_be_short` tries a short run if that is not soon, and keeps
    /// its place in the queue meanwhile.
    async fn run_long(
        &self,
        may_be_short: bool,
        time: QueryTime,
        view: impl Fn() -> Arc<View>,
        long_queries: &LongQueries,
    ) -> Result<Option<Found>, CallError> {
        let mut place = pin!(long_queries.turns.take(self.from.clone()));
        let soon = self.deadline.min(Instant::now() + TURN_WAIT);
        let _turn = if let Ok(turn) = timeout_at(soon, &mut place).await {
            turn
        } else {
            if may_be_short {
                let found = self.run_short(time, &view())?;
                if !found.as_ref().is_some_and(Found::is_out_of_fuel) {
                    // The next call must not wait in vain too.
                    long_queries.note(&self.call.command, 0);
                    return Ok(found);
                }
            }
            let turn = timeout_at(self.deadline, place).await;
            turn.map_err(|_| too_many_long_queries())?
        };
        let view = view();
        let (principal, claims) = (self.principal.to_owned(), self.claims.map(str::to_owned));
        let call = self.call.clone();
        let found = off_thread(move || {
            let caller = (principal.as_str(), claims.as_deref());
            run_query(&view, time, caller, &call, Budget::Full)
        })
        .await?;
        if let Some(found) = &found {
            long_queries.note(&self.call.command, found.fuel);
        }
        Ok(found)
    }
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
    (principal, claims): (&str, Option<&str>),
    call: &Call,
    budget: Budget,
) -> Result<Option<Found>, CallError> {
    let query = hostd_machine::Query {
        principal,
        claims,
        plugin: call.plugin.as_deref(),
        command: &call.command,
        arguments: &call.arguments,
    };
    let answered = view.query_at(time, query, budget).map_err(query_fault)?;
    Ok(answered.map(|(outcome, fuel)| Found {
        outcome,
        fuel,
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
pub(super) fn pipelined_reader(long_queries: LongQueries, all_bytes_max: usize) -> Reader {
    let all = Arc::<AtomicUsize>::default();
    Arc::new(move |reads, deadline| {
        let long_queries = long_queries.clone();
        let replies = Replies {
            all: Arc::clone(&all),
            all_bytes_max,
            bytes: 0,
        };
        Box::pin(async move { answer_all(reads, deadline, &long_queries, replies).await })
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
            || (self.bytes < REPLIES_BYTES_MAX
                && self.all.load(Ordering::Relaxed) < self.all_bytes_max)
    }

    fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.all.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

async fn answer_all(
    reads: Vec<(Arc<View>, Command)>,
    deadline: Instant,
    long_queries: &LongQueries,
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
            answer(&view, read, deadline, long_queries).await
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
    long_queries: &LongQueries,
) -> Result<Outcome, Failure> {
    let Some((principal, call)) = call_of(read) else {
        return Err(Failure::new(
            FailureCode::Fault,
            "this command is not a read",
        ));
    };
    let (principal, claims) = hostd_protocol::principal::split(&principal);
    let query = Query {
        principal,
        claims,
        from: FROM,
        call: &call,
        deadline,
    };
    let found = query.run(QueryTime::OfView, || Arc::clone(view), long_queries);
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
fn call_of(command: Command) -> Option<(String, Call)> {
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

    #[test]
    fn a_command_stays_long_until_it_is_clearly_short() {
        let long_queries = LongQueries::new(1);
        let is_long_after = |fuel| {
            long_queries.note("report", fuel);
            long_queries.was_long("report")
        };
        assert!(!is_long_after(Budget::SHORT_FUEL));
        assert!(is_long_after(Budget::SHORT_FUEL + 1));
        assert!(!long_queries.was_long("get"));
        assert!(is_long_after(Budget::SHORT_FUEL));
        assert!(!is_long_after(5));
    }
}
