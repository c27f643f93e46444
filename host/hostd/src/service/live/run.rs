//! One run of a live query on a view. It must not know who else subscribes.

use std::sync::Arc;

use hostd_gateway::{Caller, LiveReply};
use hostd_machine::{Budget, Query, ReadSet, View};
use hostd_protocol::{Call, CallError, Claims, Consistency, RejectionCode, Reply, TimeNs, codec};
use serde_bytes::ByteBuf;
use tokio::sync::watch;

use super::super::core::lanes::{History, Lanes, Ran};
use super::super::core::query::query_fault;

/// A query that has read a clock runs again at each multiple of this time. So all of them share one log entry for it.
const CLOCK_INTERVAL_NS: TimeNs = 1_000_000_000;

/// Ranges of a read set while the node has too many.
const COARSE_RANGES: usize = 4;

/// All that a plugin can learn of its caller.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    name: Arc<str>,
    claims: Option<Arc<Claims>>,
    /// The subscription, for a run that is shared with no other, because it has drawn cryptographic bytes.
    pub(super) subscription: Option<u64>,
}

impl Identity {
    pub(super) fn of(caller: &Caller) -> Self {
        Self {
            name: Arc::clone(&caller.identity),
            claims: caller.claims.clone(),
            subscription: None,
        }
    }

    pub(super) fn with_subscription(&self, subscription: Option<u64>) -> Self {
        Self {
            subscription,
            ..self.clone()
        }
    }
}

/// Subscriptions with the same key share their runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueryKey {
    pub(super) arguments: Vec<ByteBuf>,
    command: String,
    plugin: Option<String>,
    /// Of a query that asks who calls, or draws cryptographic bytes.
    pub(super) caller: Option<Identity>,
}

impl QueryKey {
    /// The fuel of its command's recent runs.
    pub(super) fn history<'a>(&self, lanes: &'a Lanes) -> &'a History {
        lanes.history(self.plugin.as_deref(), &self.command)
    }

    pub(super) fn of(call: Call) -> Self {
        Self {
            arguments: call.arguments,
            command: call.command,
            plugin: call.plugin,
            caller: None,
        }
    }

    pub(super) fn of_caller(&self, identity: &Identity) -> Self {
        Self {
            caller: Some(identity.clone()),
            ..self.clone()
        }
    }

    pub(super) fn call(&self) -> Call {
        Call {
            plugin: self.plugin.clone(),
            command: self.command.clone(),
            arguments: self.arguments.clone(),
            consistency: Consistency::Stale,
            once: None,
            timeout_ms: 0,
        }
    }
}

/// The result of a run. Cloning is cheap.
#[derive(Clone)]
pub(super) struct Run {
    pub(super) reply: Arc<LiveReply>,
    pub(super) summary: Arc<Summary>,
}

/// What is kept of a run also when there is no memory for its reply.
pub(super) struct Summary {
    pub(super) revision: u64,
    /// Digest and size of its outcome.
    pub(super) digest: [u8; 32],
    pub(super) bytes: usize,
    pub(super) fuel: u64,
    pub(super) reads: ReadSet,
    /// For whom it ran, if it asked or has drawn cryptographic bytes.
    pub(super) caller: Option<Identity>,
    pub(super) has_read_clock: bool,
    /// When it must run again although nothing was written.
    pub(super) due: Option<TimeNs>,
}

/// Gives the result of a run to all that wait for it.
pub(super) type RunSender = watch::Sender<Option<Result<Run, CallError>>>;

/// Log index of the last entry in a view.
pub(super) fn revision_of(view: &View) -> u64 {
    view.position().map_or(0, |position| position.index)
}

impl Run {
    /// Runs a query. An error ends its subscription; a rejection that other data could change is its outcome.
    pub(super) fn new(
        view: &View,
        key: &QueryKey,
        identity: &Identity,
        budget: Budget,
        is_coarse: bool,
    ) -> Result<Self, CallError> {
        let query = Query {
            principal: &identity.name,
            claims: identity.claims.as_deref(),
            plugin: key.plugin.as_deref(),
            command: &key.command,
            arguments: &key.arguments,
        };
        let command = view.catalogue().command(query.plugin, query.command)?;
        let (outcome, fuel, mut dependencies) =
            view.query_tracked(query, budget).map_err(query_fault)?;
        let outcome = match outcome {
            Err(rejection) if !depends_on_data(&rejection.code) => return Err(rejection.into()),
            outcome => outcome,
        };
        if is_coarse {
            dependencies.reads.shrink(COARSE_RANGES);
        }
        let tick = (view.time() / CLOCK_INTERVAL_NS + 1) * CLOCK_INTERVAL_NS;
        let tick = dependencies.has_read_clock.then_some(tick);
        let encoded = codec::encode(&outcome);
        let summary = Summary {
            revision: revision_of(view),
            digest: *blake3::hash(&encoded).as_bytes(),
            bytes: outcome.as_ref().map_or(encoded.len(), Reply::size_bytes),
            fuel,
            reads: dependencies.reads,
            caller: if dependencies.has_secrets {
                Some(identity.clone())
            } else {
                dependencies
                    .asked_caller
                    .then(|| identity.with_subscription(None))
            },
            has_read_clock: dependencies.has_read_clock,
            due: tick.into_iter().chain(dependencies.deadline).min(),
        };
        let (schema, name) = (command.spec.schema(), &command.spec.description().name);
        let reply = LiveReply::new(
            outcome,
            Arc::clone(schema),
            name.clone(),
            view.schema_dates(),
        );
        Ok(Self {
            reply: Arc::new(reply),
            summary: Arc::new(summary),
        })
    }
}

impl Ran for Run {
    fn fuel(&self) -> Option<(u64, bool)> {
        let code = self.reply.outcome.as_ref().err().map(|it| &it.code);
        Some((
            self.summary.fuel,
            code != Some(&RejectionCode::FuelExhausted),
        ))
    }

    fn bytes(&self) -> usize {
        self.summary.bytes
    }
}

fn depends_on_data(code: &RejectionCode) -> bool {
    use RejectionCode::{FuelExhausted, MemoryExceeded, NotFound, Rejected, TooLarge, Trapped};
    matches!(
        code,
        Rejected(_) | NotFound | Trapped | FuelExhausted | MemoryExceeded | TooLarge
    )
}
