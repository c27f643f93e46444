//! Sends one request until there is an answer, or the deadline has passed.
//!
//! When a node does not answer within the attempt timeout, the request is sent to another node as well, long before
//! the connection to a dead node times out. That is safe: a write carries a number or a key by which the cluster
//! recognises it, and a read changes nothing. A large request or answer is given the time that its bytes need, because a
//! second copy would only compete with it for the link.
//!
//! It must not know sessions: a request itself says by what the cluster recognises it.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_protocol::backoff::ExponentialBackoff;
use hostd_protocol::operation::Retry;
use hostd_protocol::{CallError, Failure, FailureCode, Once, Reply, Request, Response};
use hostd_quic::transfer_time;
use tokio::time::{Instant, sleep_until};

use crate::cluster::{Cluster, NoRoute, Route};
use crate::failure;
use crate::link::{Completion, Pending};
use crate::node::Node;

/// The longest time after which another node is asked as well.
const ATTEMPT_TIMEOUT_MAX: Duration = Duration::from_mins(1);

/// The shortest time for a request that may wait for a compilation. A node reports its progress well within it.
const ATTEMPT_TIMEOUT_COMPILING: Duration = Duration::from_secs(5);

/// Pauses after a node answered that it cannot decide now, and after lost connections.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_millis(10), Duration::from_millis(100));

/// A write that was only refused so far is not sent again in this time before its deadline, or in the last tenth of a
/// short timeout.
const LAST_ATTEMPT_MARGIN: Duration = Duration::from_millis(500);

/// If all known nodes are being asked, how often to check whether there is a new one.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// How a request may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The request may be sent twice, because that has the effect of sending it once.
    pub(crate) repeatable: bool,
    /// The request may change something. So an error must say if its outcome is unknown.
    pub(crate) writes: bool,
    /// Any node can answer, so the nodes take turns.
    pub(crate) rotate: bool,
    /// The request may wait for a compilation. It ends with the node's report of progress, for the caller to repeat it.
    pub(crate) compiles: bool,
    /// The caller has chosen an idempotency key, and so can repeat the call safely.
    pub(crate) has_callers_key: bool,
}

impl Plan {
    /// A read.
    pub(crate) const READ: Self = Self::of(Retry::Read);
    /// A write that the cluster recognises when it is repeated.
    pub(crate) const WRITE: Self = Self::of(Retry::Idempotent);

    pub(crate) const fn of(retry: Retry) -> Self {
        Self {
            repeatable: matches!(retry, Retry::Read | Retry::Idempotent),
            writes: matches!(retry, Retry::Idempotent | Retry::ChangeOnce),
            rotate: false,
            compiles: false,
            has_callers_key: false,
        }
    }
}

/// How a request ended.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) answer: Result<Response, CallError>,
    /// How often it was sent.
    pub(crate) sends: u32,
}

/// A request that was sent once. Most calls end with [`Self::settle`], and the others go on with [`resume`].
pub(crate) struct FirstAttempt {
    route: Route,
    pending: Pending,
    begun: Instant,
    /// When another node is asked as well.
    until: Instant,
    /// An answer that has not settled the call.
    answer: Option<Box<Completion>>,
}

impl FirstAttempt {
    pub(crate) fn new(route: Route, pending: Pending, begun: Instant, until: Instant) -> Self {
        Self {
            route,
            pending,
            begun,
            until,
            answer: None,
        }
    }

    /// Sends a request. `None` if the connection has ended, and nothing was sent.
    pub(crate) fn send(
        route: Route,
        request: &mut Request,
        attempt_timeout: Duration,
        (begun, deadline): (Instant, Instant),
    ) -> Option<Self> {
        set_time_left(request, deadline.saturating_duration_since(begun));
        let pending = route.link.send(request).ok()?;
        let until = (begun + attempt_timeout + transfer_time(pending.size_bytes())).min(deadline);
        Some(Self::new(route, pending, begun, until))
    }

    /// Waits for the answer to a call, and returns it if it is final. It may be called only once.
    pub(crate) async fn settle(&mut self) -> Option<Result<Reply, CallError>> {
        match self.pending.until(self.until).await? {
            Ok(Ok(Response::Reply(reply))) => Some(Ok(reply)),
            Ok(Err(error @ CallError::Rejected(_)))
                if !matches!(error.code(), "session_expired" | "session_full") =>
            {
                Some(Err(error))
            }
            other => {
                self.answer = Some(Box::new(other));
                None
            }
        }
    }
}

/// Sends a request until there is a final answer, or `deadline` has passed.
pub(crate) fn send<'a>(
    cluster: &'a Arc<Cluster>,
    request: &'a mut Request,
    plan: Plan,
    deadline: Instant,
) -> BoxFuture<'a, Outcome> {
    resume(cluster, request, plan, deadline, None)
}

/// As [`send`], for a request whose first attempt may have been `made` already.
// Boxed and not inlined, so that it is compiled here and not again in every program.
#[inline(never)]
pub(crate) fn resume<'a>(
    cluster: &'a Arc<Cluster>,
    request: &'a mut Request,
    plan: Plan,
    deadline: Instant,
    made: Option<FirstAttempt>,
) -> BoxFuture<'a, Outcome> {
    Box::pin(async move {
        let begun = made.as_ref().map_or_else(Instant::now, |made| made.begun);
        let mut attempts = Attempts {
            cluster,
            plan,
            has_key: matches!(request, Request::Call(call) | Request::Block { call, .. }
                if matches!(call.once, Some(Once::Key(_)))),
            begun,
            deadline,
            pending: Vec::new(),
            sends: 0,
            next: begun,
            attempt_timeout: if plan.compiles {
                cluster.attempt_timeout().max(ATTEMPT_TIMEOUT_COMPILING)
            } else {
                cluster.attempt_timeout()
            },
            backoff: BACKOFF,
            passed_over: None,
            last_error: None,
            uncertain: false,
            has_lost_connection: false,
        };
        if let Some(mut attempt) = made.or_else(|| attempts.begin(request)) {
            attempts.sends = 1;
            let answer = match attempt.answer {
                Some(answer) => Some(*answer),
                None => attempt.pending.until(attempt.until).await,
            };
            if let Some(answer) = answer {
                if let Some(answer) = attempts.judge(&attempt.route.node, answer) {
                    return Outcome { answer, sends: 1 };
                }
            } else {
                attempts.start_hedging(&attempt.route);
                attempts.pending.push((attempt.route.node, attempt.pending));
            }
        }
        // Boxed because it is large, and few requests get here.
        let answer = Box::pin(attempts.run(request)).await;
        Outcome {
            answer,
            sends: attempts.sends,
        }
    })
}

/// The attempts at one request.
struct Attempts<'a> {
    cluster: &'a Arc<Cluster>,
    plan: Plan,
    /// Whether the request is a call with an idempotency key.
    has_key: bool,
    begun: Instant,
    deadline: Instant,
    /// Nodes that are asked and have not answered.
    pending: Vec<(Arc<Node>, Pending)>,
    sends: u32,
    /// When to ask a further node.
    next: Instant,
    /// How long a node may take before another one is asked too. It grows, so that a slow cluster does not get more and
    /// more requests.
    attempt_timeout: Duration,
    backoff: ExponentialBackoff,
    /// A node that could not answer. It is asked again only if there is no other.
    passed_over: Option<Arc<Node>>,
    last_error: Option<CallError>,
    /// Whether an attempt may have taken effect although its answer is an error, or missing.
    uncertain: bool,
    has_lost_connection: bool,
}

impl Attempts<'_> {
    /// Makes the first attempt, if a node is connected.
    fn begin(&self, request: &mut Request) -> Option<FirstAttempt> {
        let cluster = self.cluster;
        let rotated = if self.plan.rotate {
            cluster.rotate()
        } else {
            None
        };
        let route = rotated.or_else(|| cluster.primary())?;
        let (node, times) = (route.node.clone(), (self.begun, self.deadline));
        let attempt = FirstAttempt::send(route, request, self.attempt_timeout, times);
        if attempt.is_none() {
            cluster.unsettle(&node);
        }
        attempt
    }

    async fn run(&mut self, request: &mut Request) -> Result<Response, CallError> {
        // Silence says nothing about a node at which a call blocks. The call is sent again when the connection ends.
        let may_hedge = self.plan.repeatable && !matches!(request, Request::Block { .. });
        loop {
            let may_ask = self.pending.is_empty() || may_hedge;
            let asked: Vec<_> = self.pending.iter().map(|(node, _)| node.clone()).collect();
            let (cluster, next) = (self.cluster, self.next);
            let passed_over = self.passed_over.clone();
            tokio::select! {
                biased;
                (node, answer) = first(&mut self.pending), if !asked.is_empty() => {
                    if let Some(answer) = self.judge(&node, answer) {
                        return answer;
                    }
                }
                () = sleep_until(self.deadline) => return Err(self.expired()),
                route = async {
                    sleep_until(next).await;
                    cluster.route(&asked, passed_over.as_ref()).await
                }, if may_ask => self.ask(request, route)?,
            }
        }
    }

    /// Sends the request once more.
    #[hostd_planted::site("retry-without-number")]
    fn ask(
        &mut self,
        request: &mut Request,
        route: Result<Route, NoRoute>,
    ) -> Result<(), CallError> {
        let arrives = |(_, pending): &(_, Pending)| pending.is_arriving(self.attempt_timeout);
        if self.pending.iter().any(arrives) {
            self.wait(LOOK_AGAIN);
            return Ok(());
        }
        match route {
            Ok(route) => {
                set_timeout(request, self.deadline);
                if let Ok(pending) = route.link.send(request) {
                    self.sends += 1;
                    self.wait(self.attempt_timeout + transfer_time(pending.size_bytes()));
                    self.pending.push((route.node, pending));
                    self.attempt_timeout = (self.attempt_timeout * 2).min(ATTEMPT_TIMEOUT_MAX);
                } else {
                    self.cluster.unsettle(&route.node);
                    self.pause_after_loss();
                }
                Ok(())
            }
            Err(NoRoute::AllAsked) => {
                // There may be members that this client does not know yet.
                self.cluster.unsettled.notify_one();
                self.wait(LOOK_AGAIN);
                Ok(())
            }
            Err(NoRoute::Unreachable(failed)) => {
                // If one of the nodes may still be running, it may accept the certificate.
                let refused: Option<Vec<_>> = failed
                    .iter()
                    .map(|(address, why)| failure::refusal(address, why))
                    .collect();
                match refused.and_then(|refused| refused.into_iter().next()) {
                    Some(refused) if self.pending.is_empty() => Err(refused),
                    _ => {
                        self.pause();
                        Ok(())
                    }
                }
            }
        }
    }

    /// Decides whether an answer is final; `None` if the request goes on.
    fn judge(
        &mut self,
        node: &Arc<Node>,
        answer: Completion,
    ) -> Option<Result<Response, CallError>> {
        match answer {
            Ok(Ok(response)) => Some(Ok(response)),
            Ok(Err(error)) => self.judge_error(node, error),
            Err(ended) => {
                if let Some(refusal) = failure::refusal(node.address(), &ended)
                    && !self.is_open()
                {
                    return Some(Err(refusal));
                }
                self.cluster.unsettle(node);
                self.uncertain = true;
                if !self.plan.repeatable {
                    return Some(Err(failure::lost(node.address(), ended.message())));
                }
                self.pause_after_loss();
                None
            }
        }
    }

    fn judge_error(
        &mut self,
        node: &Arc<Node>,
        error: CallError,
    ) -> Option<Result<Response, CallError>> {
        let CallError::Failed(Failure { code, leader, .. }) = &error else {
            // The cluster does not remember this refusal, so an earlier attempt may still run once there is room.
            let is_forgotten =
                error.code() == "session_full" || (self.has_key && error.code() == "no_space");
            if is_forgotten && self.is_open() {
                let unknown = self.timed_out(self.begun.elapsed(), true);
                return self.pending.is_empty().then_some(Err(unknown));
            }
            return Some(Err(error));
        };
        if self.plan.compiles && error.is_still_compiling() {
            return Some(Err(error));
        }
        let never_began = never_began(*code);
        let may_repeat = self.plan.repeatable || never_began;
        if !error.is_retryable() || !may_repeat {
            if !self.is_open() {
                return Some(Err(error));
            }
            // This refusal is final for this node. But another node that was asked before may have done it.
            if self.pending.is_empty() {
                return Some(Err(self.timed_out(self.begun.elapsed(), true)));
            }
            return None;
        }
        self.uncertain |= !never_began;
        if let Some((id, address)) = leader {
            self.cluster.learn_leader(*id, address);
        }
        if *code == FailureCode::Overloaded {
            // Another node would only forward it to the same leader.
            self.passed_over = None;
        } else {
            self.passed_over = Some(node.clone());
            self.cluster.unsettle(node);
        }
        if !is_vague(&error) || self.last_error.as_ref().is_none_or(is_vague) {
            self.last_error = Some(error);
        }
        self.pause();
        // An attempt that the deadline cuts off would make the outcome unknown, although nothing has begun so far.
        let margin = ((self.deadline - self.begun) / 10).min(LAST_ATTEMPT_MARGIN);
        if self.plan.writes && !self.is_open() && self.next + margin > self.deadline {
            self.next = self.deadline;
        }
        None
    }

    /// The first node took too long, so the request is hedged: other nodes are asked too.
    fn start_hedging(&mut self, route: &Route) {
        if self.cluster.is_silent(&route.link) {
            self.cluster.unsettle(&route.node);
        }
        self.next = Instant::now();
        self.attempt_timeout = (self.attempt_timeout * 2).min(ATTEMPT_TIMEOUT_MAX);
    }

    /// Whether an earlier attempt may have taken effect, or may still do so.
    fn is_open(&self) -> bool {
        self.plan.writes && (self.uncertain || !self.pending.is_empty())
    }

    fn wait(&mut self, pause: Duration) {
        self.next = Instant::now() + pause;
    }

    fn pause(&mut self) {
        let pause = next_pause(&mut self.backoff);
        self.wait(pause);
    }

    /// After one lost connection the next node is asked at once. Further losses get pauses, because a node may close every
    /// connection.
    fn pause_after_loss(&mut self) {
        if std::mem::replace(&mut self.has_lost_connection, true) {
            self.pause();
        } else {
            self.next = Instant::now();
        }
    }

    /// The error when the deadline has passed.
    fn expired(&mut self) -> CallError {
        let after = self.deadline - self.begun;
        if self.sends == 0 {
            return failure::unreachable(&self.cluster.addresses(), after);
        }
        match self.last_error.take() {
            // The cluster's own message is better, unless it says that nothing happened although something may have.
            Some(error) if !(self.is_open() && is_certain(&error)) => error,
            Some(error) => failure::after(&self.timed_out(after, true), &error),
            None => self.timed_out(after, self.plan.writes),
        }
    }

    /// The cluster does not recognise a repeated change or a repeated call without a key, so the error must not suggest that.
    fn timed_out(&self, after: Duration, of_write: bool) -> CallError {
        if of_write && !self.plan.repeatable {
            failure::timeout_of_change(after)
        } else if of_write && !self.plan.has_callers_key {
            failure::timeout_without_key(after)
        } else {
            failure::timeout(after, of_write)
        }
    }
}

/// The next pause of any retry, with jitter.
pub(crate) fn next_pause(backoff: &mut ExponentialBackoff) -> Duration {
    backoff.next_pause_with_jitter(getrandom::u32().unwrap_or(0))
}

/// Whether this error means that the node has started nothing.
fn never_began(code: FailureCode) -> bool {
    matches!(
        code,
        FailureCode::NoLeader
            | FailureCode::NoQuorum
            | FailureCode::Overloaded
            | FailureCode::NoSpace
    )
}

/// Whether an error says that nothing took effect.
fn is_certain(error: &CallError) -> bool {
    match error {
        CallError::Rejected(_) => true,
        CallError::Failed(failure) => never_began(failure.code),
    }
}

/// Whether an error says less than an earlier one that names an unknown outcome, or a lost majority.
fn is_vague(error: &CallError) -> bool {
    is_certain(error) && error.code() != "no_quorum"
}

/// Waits for the first of several answers. Returns it with its node, and removes both from the list.
async fn first(pending: &mut Vec<(Arc<Node>, Pending)>) -> (Arc<Node>, Completion) {
    poll_fn(|context| {
        for position in 0..pending.len() {
            if let Poll::Ready(answer) = Pin::new(&mut pending[position].1).poll(context) {
                let (node, _) = pending.swap_remove(position);
                return Poll::Ready((node, answer));
            }
        }
        Poll::Pending
    })
    .await
}

fn set_timeout(request: &mut Request, deadline: Instant) {
    set_time_left(request, deadline.saturating_duration_since(Instant::now()));
}

/// Sets the node's time limit a little shorter than the caller's, so that the node's own error arrives in time.
pub(crate) fn set_time_left(request: &mut Request, left: Duration) {
    if let Request::Block { call, wait_ms } = request {
        // The call's own timeout is left for its last attempt.
        let left_ms = u64::try_from(left.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX);
        *wait_ms = left_ms.saturating_sub(call.timeout_ms.into());
        return;
    }
    let Some(timeout_ms) = request.timeout_ms_mut() else {
        return;
    };
    let left = left.saturating_sub((left / 10).min(Duration::from_millis(100)));
    *timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
}
