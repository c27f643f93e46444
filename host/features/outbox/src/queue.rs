//! What a sender needs of the cluster: the ready requests, and the log for their responses. Tests replace it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use hostd_machine::{AttemptTimes, Fault, ReadyRequest};
use hostd_protocol::cluster_version::VERSION_FIRST_ATTEMPTS;
use hostd_protocol::outbox::{HttpRequest, RequestId};
use hostd_protocol::{Command, Failure, Outcome, TimeNs};
use hostd_replica::Replica;
use tokio::time::Instant;

/// How long a proposal of responses may take, or the confirmation that this node leads.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The requests of one endpoint. Each function reads the newest state.
pub(crate) trait Queue: Send + Sync {
    /// Up to `count` ready requests, from the position `from` on.
    fn ready(&self, from: u64, count: usize) -> Result<Vec<ReadyRequest>, Fault>;

    /// The flows that may have requests with a number above `known`, and the highest number so far.
    fn grown_flows(&self, known: u64) -> Result<(Vec<u64>, u64), Fault>;

    /// Up to `count` requests of a flow with their numbers, from the number `from` on.
    fn flow(&self, flow: u64, from: u64, count: usize) -> Result<Vec<(u64, ReadyRequest)>, Fault>;

    /// What to send; `None` unless the request is ready.
    fn request(&self, id: RequestId) -> Result<Option<HttpRequest>, Fault>;

    /// Since when a request may have been sent.
    fn attempt_times(&self, id: RequestId) -> Result<AttemptTimes, Fault>;

    /// Logs that a request is about to be sent for the first time. Returns whether it may be sent now.
    fn log_first_attempt(&self, id: RequestId) -> BoxFuture<'_, bool>;

    /// Whether nobody but this sender can have sent a request: no earlier or later leader, and no sender before an operator
    /// queued it again. `false` if that cannot be found out.
    fn is_only_sender(&self, request: ReadyRequest) -> BoxFuture<'_, bool>;

    /// Whether a lease or a majority confirms that this node still leads. A long entry that is being applied does not delay it.
    fn is_leader(&self) -> BoxFuture<'_, bool>;

    /// By when earlier leaders have stopped sending; `None` if they had nothing to send.
    fn taken_over_at(&self) -> Option<Instant>;

    /// The version of the operators' settings; `None` if this node's state cannot be trusted.
    fn settings_version(&self) -> Option<u64>;

    /// Whether responses are likely to be refused for now, because of a migration or a full overlay.
    fn is_busy(&self) -> bool;

    /// Logs responses, and returns the result of each.
    fn respond<'a>(&'a self, commands: &'a [Command]) -> BoxFuture<'a, Results>;

    /// The cluster's clock.
    fn now(&self) -> TimeNs;

    /// The cluster's date.
    fn date(&self) -> SystemTime;
}

pub(crate) type Results = Vec<Result<Outcome, Failure>>;

/// An endpoint's requests in the replicated state.
pub(crate) struct Replicated {
    pub(crate) replica: Replica,
    pub(crate) endpoint: String,
    /// The term in which this node leads.
    pub(crate) term: u64,
    /// When it noticed that it leads.
    pub(crate) since: Instant,
    /// The last position that was ready under an earlier leader, or before a restart.
    pub(crate) inherited: u64,
}

impl Queue for Replicated {
    fn ready(&self, from: u64, count: usize) -> Result<Vec<ReadyRequest>, Fault> {
        let view = self.replica.views().latest();
        view.outbox().ready_requests(&self.endpoint, from, count)
    }

    fn grown_flows(&self, known: u64) -> Result<(Vec<u64>, u64), Fault> {
        let view = self.replica.views().latest();
        let grown = view.outbox().grown_flows(&self.endpoint, known)?;
        Ok((grown, view.outbox().version().ready))
    }

    fn flow(&self, flow: u64, from: u64, count: usize) -> Result<Vec<(u64, ReadyRequest)>, Fault> {
        let view = self.replica.views().latest();
        view.outbox()
            .flow_requests(&self.endpoint, flow, from, count)
    }

    #[hostd_planted::site("key-of-the-term")]
    fn request(&self, id: RequestId) -> Result<Option<HttpRequest>, Fault> {
        self.replica
            .views()
            .latest()
            .outbox()
            .request(&self.endpoint, id)
    }

    #[hostd_planted::site("retry-time-of-the-leader")]
    fn attempt_times(&self, id: RequestId) -> Result<AttemptTimes, Fault> {
        let view = self.replica.views().latest();
        // Before that version, no operator could allow an old request to be sent.
        if view.cluster_version() < VERSION_FIRST_ATTEMPTS {
            return Ok(AttemptTimes::default());
        }
        view.outbox().attempt_times(&self.endpoint, id)
    }

    fn log_first_attempt(&self, id: RequestId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if self.replica.views().latest().cluster_version() < VERSION_FIRST_ATTEMPTS {
                return true;
            }
            let endpoint = self.endpoint.clone();
            let commands = [Command::FirstAttempt { endpoint, id }];
            matches!(self.respond(&commands).await[..], [Ok(Ok(_))])
        })
    }

    #[hostd_planted::site("forget-earlier-leaders")]
    fn is_only_sender(&self, request: ReadyRequest) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if request.position <= self.inherited {
                return false;
            }
            // A leader that is cut off does not know of its successor, which sends the same requests.
            let deadline = Instant::now() + PROPOSAL_TIMEOUT;
            let is_current = self.replica.read_barrier(deadline).await.is_ok();
            let is_leader = is_current && self.replica.leadership().borrow().term == self.term;
            let view = self.replica.views().latest();
            is_leader
                && matches!(
                    view.outbox().was_requeued(&self.endpoint, request.id),
                    Ok(false)
                )
        })
    }

    fn is_leader(&self) -> BoxFuture<'_, bool> {
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        Box::pin(self.replica.confirms_term(self.term, deadline))
    }

    fn taken_over_at(&self) -> Option<Instant> {
        (self.inherited > 0).then_some(self.since)
    }

    fn settings_version(&self) -> Option<u64> {
        let version = self.replica.views().latest().outbox().version();
        (!self.replica.quarantined()).then_some(version.settings)
    }

    fn is_busy(&self) -> bool {
        let view = self.replica.views().latest();
        view.has_work()
            || view.plugins().awaited_verdicts().count() > 0
            || view.overlay_bytes() > view.limits().overlay_bytes_max
    }

    fn respond<'a>(&'a self, commands: &'a [Command]) -> BoxFuture<'a, Results> {
        // Only the first response to a request counts, so they are repeatable.
        let deadline = Instant::now() + PROPOSAL_TIMEOUT;
        self.replica.propose(commands, None, true, deadline)
    }

    fn now(&self) -> TimeNs {
        self.replica.now()
    }

    fn date(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_nanos(self.replica.date())
    }
}
