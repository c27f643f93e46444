//! The core of the service: admits calls, proposes writes and runs queries. Begin with `submit`.
//!
//! It must not know passwords, logins, webhook deliveries, routes, sites or the outbox. Those
//! features use the core, and settle what a call needs before they submit it.

pub(super) mod advice;
pub(super) mod commands;
mod deduplicate;
pub(super) mod gate;
pub(super) mod lanes;
pub(super) mod query;
mod retry;
mod scan;
mod sessions;
mod shedding;
pub(super) mod submit;
pub(super) mod traces;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use hostd_gateway::Caller;
use hostd_machine::{Fault, View, Views};
use hostd_protocol::{Call, CallError, Command, Failure, FailureCode, Outcome, Reply};
use hostd_replica::Replica;
use tokio::time::Instant;

use self::deduplicate::Deduplicator;
use self::gate::{Gate, Serving};
use self::lanes::Lanes;
use self::traces::Tracer;
use crate::access::check_caller;
use crate::audit::AuditLog;
use crate::config::NodeConfig;
use crate::memory::Budget;
use crate::metrics::Calls;
use crate::plugins::Installation;

/// The longest that a client may ask a node to try.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_mins(1);

/// Time limit of a request that brings none.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// What a node needs to answer calls.
pub(crate) struct Core {
    pub(crate) replica: Replica,
    pub(crate) views: Views,
    pub(crate) gate: Gate,
    pub(super) lanes: Lanes,
    deduplicator: Deduplicator,
    pub(super) open_reads: bool,
    /// `--auth` is set, so a client with the identity `default` has authenticated.
    has_auth: bool,
    /// This node has caught up with the leader since its start.
    caught_up: AtomicBool,
    pub(super) calls: Calls,
    pub(super) tracer: Tracer,
    pub(crate) audit: AuditLog,
    /// Is told of each read, for `hostd dev`.
    pub(crate) read_sink: Option<ReadSink>,
    pub(crate) refusal_sink: Option<RefusalSink>,
}

/// Is called for each read, and for each subscriber whenever its live query has a result.
pub(crate) type ReadSink = Arc<dyn Fn(&Read<'_>) + Send + Sync>;

/// A read that has run.
pub(crate) struct Read<'a> {
    pub(crate) caller: &'a Caller,
    pub(crate) call: &'a Call,
    pub(crate) outcome: &'a Outcome,
    pub(crate) fuel: u64,
    /// The state and the time that it has seen, or slightly later ones.
    pub(crate) view: &'a View,
    pub(crate) time: hostd_protocol::TimeNs,
    pub(crate) is_live: bool,
}

/// Gets each call that is refused before it runs, with the identity of its caller.
pub(crate) type RefusalSink = fn(&str, &hostd_schema::ResolvedCall, &View);

impl Core {
    pub(crate) fn new(
        replica: Replica,
        config: &NodeConfig,
        audit: AuditLog,
        installation: Installation,
    ) -> Self {
        let lanes = Lanes::new();
        let replies_bytes_max = Budget::of(config).pipelines;
        replica.answer_reads(query::pipelined_reader(lanes.clone(), replies_bytes_max));
        let serving = if config.access.policy.is_empty() {
            Serving::Everybody
        } else {
            Serving::Nobody
        };
        Self {
            views: replica.views(),
            gate: Gate::new(replica.clone(), serving, installation),
            lanes,
            deduplicator: Deduplicator::new(replica.clone()),
            open_reads: config.open_reads,
            has_auth: config.access.auth.is_some(),
            caught_up: AtomicBool::new(false),
            calls: Calls::default(),
            tracer: Tracer::new(replica.clone(), config, audit.traces.clone()),
            audit,
            read_sink: None,
            refusal_sink: None,
            replica,
        }
    }

    /// The state with every write that was answered before now.
    pub(super) async fn current_view(&self) -> Result<Arc<View>, Failure> {
        self.replica.read_barrier(Instant::now() + TIMEOUT).await?;
        Ok(self.views.latest())
    }

    /// Runs a command through the log, within the default time limit.
    pub(super) async fn run_command(&self, command: Command) -> Result<Reply, CallError> {
        let deadline = Instant::now() + TIMEOUT;
        Ok(self.replica.write(command, deadline).await??)
    }

    /// Checks on the present state that a client's credential is still valid, and has rights.
    pub(super) fn check_credential(&self, caller: &Caller) -> Result<(), Failure> {
        if caller.credential.is_none() {
            return Ok(());
        }
        check_caller(&self.views.latest(), caller)
    }

    /// Whether this node knows of access rules that restrict all clients.
    pub(crate) fn has_rules(&self) -> bool {
        !self.views.latest().policy().is_open()
    }
}

/// The timeout that the client asks for, but at most `TIMEOUT_MAX`.
pub(super) fn timeout_of(timeout_ms: u32) -> Duration {
    Duration::from_millis(timeout_ms.into()).min(TIMEOUT_MAX)
}

pub(super) fn failure(code: FailureCode, message: &str) -> CallError {
    Failure::new(code, message).into()
}

/// Logs a fault of the state, and returns the error for the client.
pub(super) fn unreadable(fault: Fault, what: &str) -> CallError {
    tracing::error!(%fault, "{what}");
    failure(
        FailureCode::Fault,
        "this node cannot read its data; ask another one",
    )
}
