//! The handle of a replica, and the parts that it holds.

use std::{
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_machine::{ReplaySource, Views};
use hostd_protocol::{CertificateWarning, EnrollRequest, Enrolled, Failure, NodeId};
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet};

use super::{
    archiving::Archiving,
    contact::{LeaderContact, Outage},
    low_disk::LowDisk,
    meter::Meter,
    pipeline::Reader,
    prepared::Prepared,
    rounds::Rounds,
    verification::Verification,
};
use crate::{
    clock::ClusterClock,
    config::ReplicaConfig,
    files::partial::Incoming,
    measure::Measures,
    messages::{Issuers, OutboxAnswer, OutboxQuestion},
    peers::Peers,
    proposer::Proposer,
    raft::{
        Raft,
        apply::{ApplyHandle, Progress},
        apply_groups::ApplyGroups,
        backlog::Backlog,
        lease::Lease,
        log_store::{LogStore, LogWriter},
        pacing::Followers,
        promise::Promise,
        retention::Retention,
    },
    types::Node,
    watch::Hub,
};

/// A running replica. Cloning is cheap; all clones are the same replica. When the last one is
/// dropped the replica stops as if its process had died, which loses nothing that was
/// acknowledged; [`Replica::shutdown`] stops it with care.
#[derive(Clone)]
pub struct Replica {
    pub(super) inner: Arc<ReplicaInner>,
    /// `None` in the replica's own tasks, which must not prevent it from being dropped.
    _running: Option<Arc<Running>>,
}

/// Stops the replica when dropped.
struct Running(Arc<ReplicaInner>);

impl Drop for Running {
    fn drop(&mut self) {
        let inner = Arc::clone(&self.0);
        inner.peers.stop();
        // Without a runtime, none of its tasks runs any more.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { inner.stop().await });
        }
    }
}

/// The parts of a replica.
pub(crate) struct ReplicaInner {
    pub(crate) config: ReplicaConfig,
    pub(crate) node: Node,
    pub(crate) raft: Raft,
    pub(crate) views: Views,
    pub(crate) hub: Arc<Hub>,
    pub(crate) changed_keys: Arc<hostd_machine::ChangedKeys>,
    pub(crate) plugin_logs: Arc<hostd_machine::PluginLogs>,
    /// Random number of this process.
    pub(crate) boot: u64,
    /// When this process started, if the node was a member before.
    pub(crate) restarted: Option<tokio::time::Instant>,
    pub(crate) progress: Progress,
    pub(crate) proposer: Proposer,
    pub(crate) clock: Arc<ClusterClock>,
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// One checkpoint is logged at a time. The value is when this node proposed its last one.
    pub(crate) checkpointing: tokio::sync::Mutex<Option<tokio::time::Instant>>,
    pub(crate) low_disk: LowDisk,
    pub(crate) prepared: Prepared,
    pub(crate) replay_source: ReplaySource,
    pub(crate) verification: Verification,
    pub(crate) hooks: Hooks,
    pub(crate) taking_snapshot: TakingSnapshot,
    pub(crate) measures: Arc<Measures>,
    /// One replay of the log runs at a time.
    pub(crate) replaying: tokio::sync::Mutex<()>,
    pub(crate) reads: Arc<Rounds<u64>>,
    pub(crate) ticks: Arc<Rounds<()>>,
    pub(crate) log: LogStore,
    pub(crate) retention: Mutex<Retention>,
    pub(crate) archiving: Option<Archiving>,
    pub(crate) backlog: Backlog,
    pub(crate) apply_groups: ApplyGroups,
    pub(crate) incoming: Incoming,
    pub(crate) writer: Arc<LogWriter>,
    pub(crate) apply: Arc<ApplyHandle>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) outage: Outage,
    pub(crate) lease: Arc<Lease>,
    pub(crate) followers: Arc<Followers>,
    pub(crate) promise: Promise,
    /// The term in which this node votes since it stepped down because no majority answered; 0 for none.
    pub(crate) stepped_down: AtomicU64,
    /// The process whose contradicting messages were logged last.
    pub(crate) refused_boot: AtomicU64,
    /// This node is or was a member of its cluster.
    pub(crate) joined: AtomicBool,
    pub(crate) fault: watch::Sender<Option<String>>,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) tasks: Mutex<JoinSet<()>>,
}

/// The snapshot file that a replica writes.
#[derive(Default)]
pub(crate) struct TakingSnapshot {
    /// One is written at a time.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
    /// Bytes of the state that were read for it.
    pub(crate) read: Meter,
    /// The replica stops, and its process must not wait for the file.
    pub(crate) is_cancelled: AtomicBool,
}

/// The leader, as this node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader and its address.
    pub leader: Option<(NodeId, String)>,
    /// Whether it is this node.
    pub here: bool,
    /// The term.
    pub term: u64,
}

impl fmt::Debug for Replica {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Replica")
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}

/// Answers requests of new nodes that other nodes pass on. A node that cannot answer returns `unsupported`. The
/// function gets the replica as an argument, because keeping one would prevent it from being dropped.
pub type Enroller = Arc<
    dyn Fn(Replica, EnrollRequest) -> BoxFuture<'static, Result<Enrolled, Failure>> + Send + Sync,
>;

/// Tells which of this node's certificates need an operator.
pub type CertificateWarner = Arc<dyn Fn() -> Vec<CertificateWarning> + Send + Sync>;

/// Functions of the outbox's sender. They must not keep the replica.
pub struct OutboxHooks {
    /// Answers with what this node knows as the leader.
    pub answer: Box<dyn Fn(OutboxQuestion) -> BoxFuture<'static, OutboxAnswer> + Send + Sync>,
    /// Waits at most so long for the attempts under way, before leadership is handed over. No other begins until the
    /// result is dropped.
    pub drain: Box<dyn Fn(Duration) -> BoxFuture<'static, Box<dyn Send>> + Send + Sync>,
}

/// Functions of the node, for what this crate must not know: queries of plugins, the CA, certificates, and HTTP.
#[derive(Default)]
pub(crate) struct Hooks {
    pub(crate) reader: OnceLock<Reader>,
    pub(crate) enroller: OnceLock<Enroller>,
    pub(crate) certificate_warner: OnceLock<CertificateWarner>,
    pub(crate) outbox: OnceLock<OutboxHooks>,
    pub(crate) issuers: OnceLock<Issuers>,
}

impl Replica {
    /// The node's handle. The replica stops when its last clone is dropped.
    pub(crate) fn new(inner: Arc<ReplicaInner>) -> Self {
        Self {
            _running: Some(Arc::new(Running(Arc::clone(&inner)))),
            inner,
        }
    }

    /// A handle for the replica's own use.
    pub(crate) fn from_inner(inner: Arc<ReplicaInner>) -> Self {
        Self {
            inner,
            _running: None,
        }
    }

    pub(crate) fn inner(&self) -> &ReplicaInner {
        &self.inner
    }

    /// Runs a task that ends with the replica, and does not keep it running.
    pub(crate) fn spawn_task<F: Future<Output = ()> + Send + 'static>(
        &self,
        task: impl FnOnce(Self) -> F,
    ) {
        let task = task(Self::from_inner(Arc::clone(&self.inner)));
        self.inner.tasks.lock().spawn(task);
    }

    /// Answers pipelined reads with this function, from now on; without one they are logged. A second call has no
    /// effect.
    pub fn answer_reads(&self, reader: Reader) {
        let _ = self.inner.hooks.reader.set(reader);
    }

    /// Answers requests that other nodes pass on with this function, from now on. A second call has no effect.
    pub fn answer_enrollments(&self, enroller: Enroller) {
        let _ = self.inner.hooks.enroller.set(enroller);
    }

    /// Asks this function about this node's certificates, from now on. A second call has no effect.
    pub fn answer_certificate_warnings(&self, warner: CertificateWarner) {
        let _ = self.inner.hooks.certificate_warner.set(warner);
    }

    /// Stops the replica. Afterwards nothing is proposed, applied or answered any more, and all writes are on disk.
    /// Call [`Replica::hand_over`] before, so that the others continue without a pause.
    #[inline(never)]
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.peers.stop();
            self.inner.stop().await;
        })
    }
}

impl ReplicaInner {
    async fn stop(&self) {
        self.lease.end_before(u64::MAX);
        self.taking_snapshot
            .is_cancelled
            .store(true, Ordering::Relaxed);
        // Raft's own task may have ended before.
        drop(self.raft.shutdown().await);
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        let (writer, apply) = (Arc::clone(&self.writer), Arc::clone(&self.apply));
        let stop = move || {
            writer.close();
            apply.stop();
        };
        // If the runtime has ended, the replica has ended with it.
        let _ = self.config.mode.beside(stop).await;
    }

    /// Called when this node's state differs from the majority's.
    pub(crate) async fn quarantine(&self) {
        // If apply has stopped, nothing is served anyway.
        drop(self.apply.run(|applier| applier.quarantine()).await);
    }
}
