//! Runs a read command on a view: a tiny one at once, and any other in its [lane](super::lanes).

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hostd_gateway::{Caller, ClientKey, Submission};
use hostd_machine::{Budget, Fault, QueryTime, View};
use hostd_protocol::cause::Unavailable;
use hostd_protocol::{
    Call, CallError, Claims, Command, Consistency, Failure, FailureCode, Outcome, Principal,
    RejectionCode, Reply,
};
use hostd_replica::Reader;
use hostd_schema::JsonForm;
use tokio::time::{Duration, Instant};

use super::lanes::{self, Lanes, Ran, crashed};
use super::{failure, unreadable};
use crate::fair_queue::{Shedding, has_one_thread};

/// How long reads run before other tasks get the thread.
pub(crate) const SLICE: Duration = Duration::from_micros(500);

/// Memory for the replies to the reads of one pipeline.
const REPLIES_BYTES_MAX: usize = 64 << 20;

/// Memory that each pipeline can always use.
const REPLIES_BYTES_MIN: usize = 64 << 10;

/// The leader does not know the clients' addresses, so all pipelined reads count as those of one client when long queries take
/// turns.
const FROM: ClientKey = ClientKey::Network(IpAddr::V6(Ipv6Addr::UNSPECIFIED));

/// A read to run.
pub(crate) struct Query<'a> {
    principal: &'a str,
    claims: Option<&'a Claims>,
    /// Clients take turns with long queries.
    from: ClientKey,
    call: &'a Call,
    deadline: Instant,
    /// As [`hostd_gateway::Submission::json_form`].
    pub(crate) json_form: Option<JsonForm>,
    pub(crate) can_be_shed: bool,
    /// Tells of its client's connection.
    pub(crate) submission: Option<&'a Submission<'a>>,
}

impl<'a> Query<'a> {
    pub(crate) fn of(caller: &'a Caller, call: &'a Call, deadline: Instant) -> Self {
        Self {
            principal: &caller.identity,
            claims: caller.claims.as_deref(),
            from: caller.key(),
            call,
            deadline,
            json_form: None,
            can_be_shed: true,
            submission: None,
        }
    }

    /// Runs it on a view; `None` when the outcome depends on time that is not logged yet. `queued` gets the time that it waits.
    pub(crate) async fn run(
        &self,
        time: QueryTime,
        view: impl Fn() -> Arc<View>,
        lanes: &Lanes,
        queued: &mut Duration,
    ) -> Result<Option<Found>, CallError> {
        let history = lanes.history(self.call.plugin.as_deref(), &self.call.command);
        let json_form = self.json_form;
        if history.is_tiny() {
            let query = machine_query(self.principal, self.claims, self.call);
            let found = run_query(&view(), time, query, Budget::Short, json_form)?;
            if history.is_final(&found) {
                return Ok(found);
            }
        }
        let reader = lanes::Reader {
            client: self.from.clone(),
            shedding: if self.can_be_shed {
                Shedding::UnderLoad(self.submission.and_then(|it| it.closed.cloned()))
            } else {
                Shedding::Never
            },
            deadline: Some(self.deadline),
            is_rerun: false,
            permit: self.submission.and_then(|it| it.permit.cloned()),
        };
        let job = || {
            let (principal, claims) = (self.principal.to_owned(), self.claims.cloned());
            let (call, view) = (self.call.clone(), view());
            move |budget| {
                let query = machine_query(&principal, claims.as_ref(), &call);
                run_query(&view, time, query, budget, json_form)
            }
        };
        // Boxed because it is large, and most reads are tiny.
        Box::pin(lanes.run(&reader, history, &self.call.arguments, job, queued)).await
    }
}

/// Runs a long query on a thread that serves no clients.
pub(crate) async fn off_thread<T: Send + 'static>(
    run: impl FnOnce() -> Result<T, CallError> + Send + 'static,
) -> Result<T, CallError> {
    if has_one_thread() {
        return run();
    }
    let ran = tokio::task::spawn_blocking(run).await;
    ran.map_err(|_| crashed())?
}

/// The result of a query.
pub(crate) struct Found {
    pub(crate) outcome: Outcome,
    pub(crate) fuel: u64,
    pub(crate) is_json: bool,
    /// Log index of the last entry that the query saw.
    pub(crate) revision: u64,
}

impl Ran for Option<Found> {
    fn fuel(&self) -> Option<(u64, bool)> {
        let found = self.as_ref()?;
        let code = found.outcome.as_ref().err().map(|it| &it.code);
        Some((found.fuel, code != Some(&RejectionCode::FuelExhausted)))
    }

    fn bytes(&self) -> usize {
        let reply = self.as_ref().and_then(|it| it.outcome.as_ref().ok());
        reply.map_or(0, Reply::size_bytes)
    }
}

fn machine_query<'a>(
    principal: &'a str,
    claims: Option<&'a Claims>,
    call: &'a Call,
) -> hostd_machine::Query<'a> {
    hostd_machine::Query {
        principal,
        claims,
        plugin: call.plugin.as_deref(),
        command: &call.command,
        arguments: &call.arguments,
    }
}

/// `None` when the outcome depends on time that is not logged yet.
fn run_query(
    view: &View,
    time: QueryTime,
    query: hostd_machine::Query<'_>,
    budget: Budget,
    json_form: Option<JsonForm>,
) -> Result<Option<Found>, CallError> {
    let answered = view.answer_at(time, query, budget, json_form);
    Ok(answered.map_err(query_fault)?.map(|answered| Found {
        outcome: answered.outcome,
        fuel: answered.fuel,
        is_json: answered.is_json,
        revision: view.position().map_or(0, |position| position.index),
    }))
}

pub(crate) fn query_fault(fault: Fault) -> CallError {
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
pub(crate) fn pipelined_reader(lanes: Lanes, all_bytes_max: usize) -> Reader {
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
        // Its pipeline's writes are done, and the state that it must see is not kept.
        can_be_shed: false,
        submission: None,
    };
    let (view, queued) = (|| Arc::clone(view), &mut Duration::default());
    match query.run(QueryTime::OfView, view, lanes, queued).await {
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

pub(crate) fn too_many_long_queries() -> CallError {
    Failure::from(Unavailable::LongQueries).into()
}
