//! A running node: calls it, and stops its parts in order. It must not know how its parts work.
//!
//! A `builder` starts it. `boot` gets what it needs from the operating system, and `assemble` connects its parts.

mod assemble;
mod boot;
mod builder;

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_gateway::{
    Authenticator as _, Caller, Catalogue as _, Gateway, Service as _, Submission,
};
use hostd_outbox::Dispatcher;
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::{
    Call, CallError, Consistency, Failure, FailureCode, NodeId, PluginChange, Rejection,
    RejectionCode, Reply, UPLOAD_CHUNK_BYTES,
};
use hostd_schema::ResolvedCall;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

pub(crate) use self::assemble::Extras;
pub use self::builder::NodeBuilder;
use crate::certificates::Upkeep;
use crate::config::NodeConfig;
use crate::data_dir::DataDir;
use crate::recover;
use crate::reload::Reload;
use crate::service::{Service, changes, migrations};

/// How long a node that stops waits for its checkpoint.
const STOP_CHECKPOINT: Duration = Duration::from_secs(2);

/// How long a node that stops waits for its backup, before the handover and again after the last request.
const STOP_BACKUP: Duration = Duration::from_secs(2);

/// How long a node that stops waits for another one to take over leadership, and again for requests under way.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// How long a node that starts tries to reach a majority before it looks again, and the pause between two attempts.
const SERVING_LOOK: Duration = Duration::from_secs(5);
const SERVING_PAUSE: Duration = Duration::from_millis(100);

/// How long an embedded call may take.
const CALL_TIMEOUT_MS: u32 = 10_000;

/// A running node. [`shutdown`](Self::shutdown) stops it in order. Dropping it works like a crash, which loses no data.
pub struct Node {
    id: NodeId,
    address: SocketAddr,
    site_address: Option<SocketAddr>,
    cluster: String,
    pub(crate) service: Service,
    gateway: Gateway,
    outbox: Dispatcher,
    /// The tasks that finish the start and sweep sites, and that of `--audit-every`.
    tasks: JoinSet<()>,
    pub(crate) replica: hostd_replica::Replica,
    endpoint: quinn::Endpoint,
    /// Reads certificates again when they change on disk.
    _reload: Option<Reload>,
    /// Renews certificates.
    _upkeep: Option<Upkeep>,
    /// Locked as long as the node runs.
    data: Option<DataDir>,
    /// It was started with `--peers`.
    has_peers: bool,
}

impl Node {
    /// Prepares the start of a node.
    pub fn builder(config: NodeConfig) -> NodeBuilder {
        NodeBuilder {
            config,
            advanced: Box::new(|_| {}),
            environment: None,
            extras: Extras::default(),
        }
    }

    /// This node's number.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// The address that this node listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the port of `--site-listen`, if this node has opened one.
    pub fn site_address(&self) -> Option<SocketAddr> {
        self.site_address
    }

    /// The cluster's identity.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Calls a command as the client `principal` of this node. Writes go through the log, reads are linearizable.
    pub async fn call<A: AsRef<[u8]>>(
        &self,
        principal: &str,
        command: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> Result<Reply, CallError> {
        let arguments = arguments
            .into_iter()
            .map(|argument| argument.as_ref().to_vec().into())
            .collect();
        let call = Call {
            plugin: None,
            command: command.to_owned(),
            arguments,
            consistency: Consistency::Linearizable,
            once: None,
            timeout_ms: CALL_TIMEOUT_MS,
        };
        self.answer(principal, call).await
    }

    #[inline(never)]
    fn answer<'a>(
        &'a self,
        principal: &'a str,
        call: Call,
    ) -> BoxFuture<'a, Result<Reply, CallError>> {
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        let caller = Caller::new(principal.into(), nowhere);
        Box::pin(async move {
            let command = self.service.resolve(None, &call.command);
            let calls = &mut [ResolvedCall { call, command }];
            let submitted = self.service.submit(calls, Submission::new(&caller)).await;
            match submitted.into_single() {
                // Embedding programs get every denial as a rejection.
                Err(CallError::Failed(denied)) if denied.code == FailureCode::PermissionDenied => {
                    Err(Rejection::new(RejectionCode::PermissionDenied, denied.message).into())
                }
                result => result,
            }
        })
    }

    /// Upgrades a plugin to this component, or installs it. `compiling` is called now and then while that takes long.
    pub(crate) async fn upgrade(
        &self,
        principal: &str,
        component: &[u8],
        options: UpgradeOptions,
        mut compiling: impl FnMut(),
    ) -> Result<Reply, CallError> {
        let digest = *blake3::hash(component).as_bytes();
        let deadline = || Instant::now() + Duration::from_millis(CALL_TIMEOUT_MS.into());
        for (number, piece) in component.chunks(UPLOAD_CHUNK_BYTES).enumerate() {
            let change = PluginChange::Upload {
                digest,
                total: component.len() as u64,
                offset: (number * UPLOAD_CHUNK_BYTES) as u64,
                bytes: piece.to_vec(),
            };
            changes::change_plugins(&self.service.core, principal, change, deadline()).await?;
        }
        loop {
            let change = MigrationChange::activate(digest, true, options);
            let changed =
                migrations::change_migration(&self.service.core, principal, change, deadline());
            match changed.await {
                Err(error) if error.is_still_compiling() => compiling(),
                result => return result,
            }
        }
    }

    /// Waits until this node answers reads and writes: a majority follows a leader, and this node has applied all that was
    /// acknowledged before. A node that is meant to vote also waits until it does. `waiting` is told the reason whenever that
    /// changes.
    pub async fn until_serving(&self, mut waiting: impl FnMut(&str)) {
        self.service
            .monitoring
            .readiness
            .until_finished(&mut waiting)
            .await;
        let mut told = String::new();
        loop {
            let deadline = Instant::now() + SERVING_LOOK;
            let Err(failure) = self.replica.read_barrier(deadline).await else {
                return;
            };
            if failure.message != told {
                waiting(&failure.message);
                told = failure.message;
            }
            tokio::time::sleep(SERVING_PAUSE).await;
        }
    }

    /// Whether this node has finished its start, as `/readyz` requires: it has caught up, and votes if it is meant to.
    pub fn has_started(&self) -> bool {
        self.service.monitoring.readiness.problem().is_none()
    }

    /// Logs it if RESP and HTTP are closed. Call it after [`Node::until_serving`], when the node knows the access rules.
    pub fn log_access(&self) {
        if let Some(reason) = self.service.anonymous().closed {
            tracing::info!("{reason}");
        }
    }

    /// Waits until this node has a fault, such as a disk error, and returns the reason. The node serves nothing that needs its disk
    /// from then on.
    pub async fn fault(&self) -> String {
        self.replica.fault().await
    }

    /// As [`Node::fault`], without a borrow of the node.
    pub fn fault_of(&self) -> impl Future<Output = String> + Send + 'static {
        self.replica.fault_of()
    }

    /// Makes a checkpoint on every node of the cluster, and waits until the leader has applied it. Does not borrow the node.
    pub fn checkpoint(&self) -> impl Future<Output = Result<(), Failure>> + Send + 'static {
        let replica = self.replica.clone();
        async move {
            let within = Duration::from_millis(CALL_TIMEOUT_MS.into());
            replica.checkpoint(Instant::now() + within).await.map(drop)
        }
    }

    /// Hands leadership over, finishes what is in flight, and stops.
    #[inline(never)]
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.stop())
    }

    async fn stop(mut self) {
        self.tasks.shutdown().await;
        self.outbox.shutdown().await;
        // Before the handover: if all nodes stop at once, there is no next leader to log it.
        self.replica.checkpoint_before_stop(STOP_CHECKPOINT).await;
        self.replica.archive_before_stop(STOP_BACKUP).await;
        self.replica.hand_over(STOP_GRACE).await;
        self.gateway.shutdown(STOP_GRACE).await;
        self.replica.archive_before_stop(STOP_BACKUP).await;
        self.service.core.audit.report_omitted();
        self.replica.shutdown().await;
        if let Some(data) = self.data.as_ref().filter(|_| self.has_peers) {
            recover::note_stop(data);
        }
        self.endpoint.close(0u32.into(), b"the node stops");
        let _ = timeout(Duration::from_secs(1), self.endpoint.wait_idle()).await;
    }
}
