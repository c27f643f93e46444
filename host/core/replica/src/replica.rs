//! The handle of a replica. It owns the parts, passes each public request to the one that answers it, and stops them.
//!
//! No part knows the handle, so neither a part nor a task keeps a dropped replica running.
//!
//! This module must not know how a part does its work, or how messages travel.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock, atomic::AtomicU64},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_machine::{ChangedKeys, OutboxVersion, Plugin, QueryTime, Views};
use hostd_protocol::traces::{TraceQuery, Traces};
use hostd_protocol::{
    ClockComparison, ClockInfo, ClusterStatus, Command, EnrollRequest, Enrolled, Failure, Health,
    Member, MemberChange, NodeId, NodeStatus, Outcome, RaftInfo, TimeNs, Watch,
    backup::{BackupStatus, MemberBackup},
    erasure::Erasure,
    plugin_logs::{Logs, LogsQuery},
    profile::Profiles,
};
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet, time::Instant};

use crate::{
    archiver::Archiver,
    cluster::{Cluster, Leadership},
    directory::{Examination, Flags, Unfit},
    erasure::Eraser,
    faults::Faults,
    files::partial::Incoming,
    measure::Measures,
    membership::{self, FormError, Formation, Handover, MemberChanges},
    messages::{Issuers, OutboxAnswer, OutboxQuestion},
    outbox::{OutboxHooks, OutboxLink},
    plugin_logs::PluginOutput,
    prepare::Compiler,
    raft::{
        apply_groups::{ApplyGroups, NewViews},
        lease::Lease,
        log_store::{Fact, LogStore, LogWriter},
        pacing::Followers,
    },
    reads::ReadPath,
    state::State,
    status::Status,
    status::Warner,
    surveys::Surveys,
    tasks::{checkpointer::Checkpoints, purge::LogRetention, timekeeper::Timekeeper},
    types::StoredMembership,
    verification::StoredRows,
    watch::Watching,
    watchers::Watches,
    writes::{LowDisk, Reader, WritePath},
};

/// A running replica. Cloning is cheap; all clones are the same replica. When the last one is
/// dropped the replica stops as if its process had died, which loses nothing that was
/// acknowledged; [`Replica::shutdown`] stops it with care.
#[derive(Clone)]
pub struct Replica {
    pub(super) inner: Arc<ReplicaInner>,
    /// `None` while another node is answered, which must not prevent it from being dropped.
    _running: Option<Arc<Running>>,
}

/// Stops the replica when dropped.
struct Running(Arc<ReplicaInner>);

impl Drop for Running {
    fn drop(&mut self) {
        let inner = Arc::clone(&self.0);
        inner.cluster.peers().stop();
        // Without a runtime, none of its tasks runs any more.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { inner.stop().await });
        }
    }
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

/// The parts of a replica. Only the handle and the answers to other nodes need all of them.
pub(crate) struct ReplicaInner {
    pub(crate) state: Arc<State>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) faults: Arc<Faults>,
    pub(crate) writes: Arc<WritePath>,
    pub(crate) reads: Arc<ReadPath>,
    pub(crate) watches: Arc<Watches>,
    pub(crate) status: Arc<Status>,
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) retention: Arc<LogRetention>,
    pub(crate) timekeeper: Arc<Timekeeper>,
    pub(crate) changes: Arc<MemberChanges>,
    pub(crate) handover: Arc<Handover>,
    pub(crate) compiler: Arc<Compiler>,
    pub(crate) surveys: Arc<Surveys>,
    pub(crate) outbox: Arc<OutboxLink>,
    pub(crate) output: Arc<PluginOutput>,
    pub(crate) archiver: Arc<Archiver>,
    pub(crate) eraser: Arc<Eraser>,
    pub(crate) rows: Arc<StoredRows>,
    pub(crate) low_disk: Arc<LowDisk>,
    pub(crate) measures: Arc<Measures>,
    pub(crate) log: LogStore,
    pub(crate) writer: Arc<LogWriter>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) followers: Arc<Followers>,
    pub(crate) apply_groups: Arc<ApplyGroups>,
    pub(crate) incoming: Arc<Incoming>,
    pub(crate) enroller: OnceLock<Enroller>,
    /// The process whose contradicting messages were logged last.
    pub(crate) refused_boot: AtomicU64,
    pub(crate) tasks: Mutex<JoinSet<()>>,
}

impl ReplicaInner {
    async fn stop(&self) {
        self.lease.end_before(u64::MAX);
        self.state.begin_stop();
        // Raft's own task may have ended before.
        drop(self.cluster.raft().shutdown().await);
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
        let (writer, apply) = (Arc::clone(&self.writer), Arc::clone(self.state.apply()));
        let stop = move || {
            writer.close();
            apply.stop();
        };
        // If the runtime has ended, the replica has ended with it.
        let _ = self.cluster.config().mode.beside(stop).await;
    }
}

impl Replica {
    /// The node's handle. The replica stops when its last clone is dropped.
    pub(crate) fn new(inner: Arc<ReplicaInner>) -> Self {
        Self {
            _running: Some(Arc::new(Running(Arc::clone(&inner)))),
            inner,
        }
    }

    /// A handle that does not keep the replica running.
    pub(crate) fn from_inner(inner: Arc<ReplicaInner>) -> Self {
        Self {
            inner,
            _running: None,
        }
    }

    /// Stops the replica. Afterwards nothing is proposed, applied or answered any more, and all writes are on disk.
    /// Call [`Replica::hand_over`] before, so that the others continue without a pause.
    #[inline(never)]
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.cluster.peers().stop();
            self.inner.stop().await;
        })
    }

    /// Answers requests that other nodes pass on with this function, from now on. A second call has no effect.
    pub fn answer_enrollments(&self, enroller: Enroller) {
        let _ = self.inner.enroller.set(enroller);
    }

    /// Takes over a connection that a peer has made. `node` is the number in its certificate.
    pub fn accept_peer(&self, node: NodeId, connection: quinn::Connection) {
        self.inner.cluster.peers().accept(node, connection);
    }

    /// What this replica has counted since it was opened.
    pub fn measures(&self) -> &Arc<Measures> {
        &self.inner.measures
    }

    /// Whether this node stopped the last time because the leader's log contradicted its own.
    pub fn was_contradicted(&self) -> bool {
        self.inner.log.knows(Fact::Contradicted)
    }

    /// As [`Self::applied`], for a client that waits: no entries are applied in groups meanwhile.
    pub fn new_views(&self) -> NewViews {
        self.inner.apply_groups.subscribe(self.applied())
    }

    /// Tells other members this node's issuers, and reports theirs until the replica stops. The reports begin when
    /// a member has answered or this node leads. A silent member keeps its last answer.
    pub fn exchange_issuers(
        &self,
        own: Issuers,
        report: impl Fn(&BTreeMap<NodeId, Issuers>) + Send + 'static,
    ) {
        self.inner.surveys.answer_issuers(own);
        let task = Arc::clone(&self.inner.surveys).report_issuers(report);
        self.inner.tasks.lock().spawn(task);
    }

    /// The cluster's identity, once this node has applied the bootstrap entry.
    pub fn cluster(&self) -> Option<String> {
        self.inner.state.cluster_id()
    }

    /// Waits until this node has applied the bootstrap entry of its cluster, and returns the cluster's
    /// identity.
    pub async fn bootstrapped(&self) -> String {
        self.inner.state.bootstrapped().await
    }

    /// Fails until this node has applied a [cluster version that it serves](hostd_protocol::cluster_version::VERSION_OLDEST_SERVED).
    /// Until then, it logs no writes, and read barriers wait.
    pub fn check_served(&self) -> Result<(), Failure> {
        self.inner.state.check_served()
    }

    /// Waits until [`Replica::check_served`] succeeds.
    pub async fn until_served(&self) {
        self.inner.state.until_served().await;
    }

    /// What to tell the operator while this node has a cluster version that it does not serve.
    pub fn old_version(&self) -> Option<String> {
        self.inner.state.old_version()
    }

    /// Where queries find the newest state that was applied here.
    pub fn views(&self) -> Views {
        self.inner.state.views()
    }

    /// Index of the last entry that is applied here and visible in [`Replica::views`].
    pub fn applied_index(&self) -> u64 {
        self.inner.state.applied_index()
    }

    /// Changes whenever a new view is published; its value is the index of the next entry to apply.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.inner.state.applied()
    }

    /// The members as of the last entry that was applied here; changes can be awaited.
    pub fn membership(&self) -> watch::Receiver<Arc<StoredMembership>> {
        self.inner.state.membership()
    }

    /// Whether this node's state was found to differ from the majority's. It then refuses reads,
    /// and does not lead.
    pub fn quarantined(&self) -> bool {
        self.inner.state.quarantined()
    }

    /// The time for a linearizable read that begins now. The state that it reads may be older.
    pub fn read_time(&self) -> QueryTime {
        self.inner.state.read_time()
    }

    /// The cluster's time by this node's estimate, which may be ahead of the log. Use it only for display, and for
    /// reads that need not be exact.
    pub fn now(&self) -> TimeNs {
        self.inner.state.now()
    }

    /// The same as a date in UTC.
    pub fn date(&self) -> TimeNs {
        self.inner.state.date()
    }

    /// The cluster's clock, as dates.
    pub fn clock_info(&self) -> ClockInfo {
        self.inner.state.clock_info()
    }

    /// How the members' wall clocks compare, as the leader found last.
    pub fn clocks(&self) -> ClockComparison {
        self.inner.state.clock().compared()
    }

    /// The outbox's version in [`Replica::views`]; changes can be awaited. Other entries wake nobody.
    pub fn outbox_version(&self) -> watch::Receiver<OutboxVersion> {
        self.inner.state.progress().outbox.clone()
    }

    /// This node's number.
    pub fn id(&self) -> NodeId {
        self.inner.cluster.id()
    }

    /// Random number of this node's data directory.
    pub fn incarnation(&self) -> u64 {
        self.inner.cluster.incarnation()
    }

    /// Who leads; changes can be awaited.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.cluster.leadership()
    }

    /// Whether this node has the beginning of a cluster's log.
    pub fn is_initialized(&self) -> bool {
        self.inner.cluster.is_initialized()
    }

    /// Whether this node leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.inner.cluster.is_leader()
    }

    /// Whether this node is or was a member of the cluster whose log it has.
    pub fn has_joined(&self) -> bool {
        self.inner.cluster.has_joined()
    }

    /// Fails if this node knows that it was removed. Its data and access rules are outdated then, so it must serve nothing.
    pub fn check_not_removed(&self) -> Result<(), Failure> {
        self.inner.cluster.check_not_removed()
    }

    /// Whether this node has tried since its start to find out if it was removed while it was down.
    pub fn has_asked_for_removal(&self) -> bool {
        *self.inner.cluster.has_asked().borrow()
    }

    /// Waits until [`Replica::has_asked_for_removal`] holds.
    pub async fn until_asked_for_removal(&self) {
        let mut has_asked = self.inner.cluster.has_asked().subscribe();
        drop(has_asked.wait_for(|it| *it).await);
    }

    /// Why this node can neither write nor do linearizable reads at present, as far as it knows; `None` if it
    /// can.
    pub fn indecision(&self) -> Option<Failure> {
        self.inner.cluster.indecision()
    }

    /// Index of the first entry that is still in this node's log.
    pub fn log_begins_at(&self) -> u64 {
        self.inner.cluster.log_begins_at()
    }

    /// The members as this node knows them, sorted by number.
    pub fn members(&self) -> Vec<Member> {
        self.inner.cluster.members()
    }

    /// The leader and its address, if this node leads or has heard from it lately. Raft itself still names a leader
    /// that crashed, until another is elected.
    pub fn heard_leader(&self) -> Option<(NodeId, String)> {
        self.inner.cluster.heard_leader()
    }

    /// Log index of the last entry that is known to be committed.
    pub fn committed_index(&self) -> u64 {
        self.inner.cluster.committed_index()
    }

    /// Waits until this node has applied a membership that names it. A leader's answer alone is not enough, because the
    /// leader may be replaced before its entry is committed.
    pub async fn until_joined(&self) -> Result<(), FormError> {
        membership::until_joined(&self.inner.cluster).await
    }

    /// Waits until this node has a fault of its own, and returns the reason. From then on nothing is acknowledged. The
    /// process should end and be started again.
    pub async fn fault(&self) -> String {
        self.fault_of().await
    }

    /// As [`Replica::fault`], without a reference to the replica.
    pub fn fault_of(&self) -> impl Future<Output = String> + Send + 'static {
        self.inner.faults.fault_of()
    }

    /// Runs commands through the log, in this order and with nothing between them, and returns the result of each. One
    /// may fail and a later one still succeed. Reads that follow the first command are not logged: they see the writes
    /// before them and none after them.
    ///
    /// Any node accepts commands. They are proposed again if an attempt certainly had no effect, and, if they are
    /// `repeatable`, also after an attempt whose outcome is unknown. A result of `timeout` means that it is unknown.
    ///
    /// Identities are admitted to the log fairly. If the commands are a client's, its `writer` gets their cost.
    ///
    /// The deadline is extended by [`Replica::transfer_time`].
    pub fn propose<'a>(
        &'a self,
        commands: &'a [Command],
        writer: Option<&'a crate::Writer>,
        repeatable: bool,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<Result<Outcome, Failure>>> {
        self.inner
            .writes
            .propose(commands, writer, repeatable, deadline)
    }

    /// Proposes one command of the node itself. It is repeatable if running it twice does no harm, or if the machine
    /// recognises the retry.
    ///
    /// # Errors
    /// `timeout` when the outcome is unknown.
    pub fn write(
        &self,
        command: Command,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Outcome, Failure>> {
        self.inner.writes.write(command, deadline)
    }

    /// The time that these commands need on the network, which [`Replica::propose`] adds to their deadline.
    pub fn transfer_time(commands: &[Command]) -> Duration {
        WritePath::transfer_time(commands)
    }

    /// Commands that wait to be proposed, or are under way.
    pub fn proposals_pending(&self) -> usize {
        self.inner.writes.proposals_pending()
    }

    /// Answers pipelined reads with this function, from now on; without one they are logged. A second call has no
    /// effect.
    pub fn answer_reads(&self, reader: Reader) {
        self.inner.writes.answer_reads(reader);
    }

    /// Waits until everything acknowledged before this call, anywhere in the cluster, is visible
    /// in [`Replica::views`] here. The leader asks a majority for that, unless it is the only voter.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), Failure> {
        self.inner.reads.read_barrier(deadline).await
    }

    /// Whether a lease or a majority confirms that a term has not ended. Unlike a read, it does not wait until the log is applied,
    /// and a paused machine can be wrong.
    pub async fn confirms_term(&self, term: u64, deadline: Instant) -> bool {
        self.inner.reads.confirms_term(term, deadline).await
    }

    /// Logs an entry with the present time and waits until this node has applied it. The time of [`Replica::views`] is then
    /// not before this call. Concurrent callers share one entry.
    #[inline(never)]
    pub fn log_time(&self, deadline: Instant) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.inner.reads.log_time(deadline))
    }

    /// Waits until this node knows the time, and has applied all that was in its log when it became leader. Returns whether
    /// it has; if not, it does not lead, or has no majority.
    #[inline(never)]
    pub fn catch_up_as_leader(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            // After a restart of its machine, the node's time is that of its last entry until it has compared clocks.
            self.inner.state.clock().known().await;
            self.inner.reads.apply_own_log().await.is_ok()
        })
    }

    /// Starts a watch of the changes that are applied here.
    ///
    /// # Errors
    /// `compacted` when it would begin further back than this node knows; `no_leader` while this node gets no changes.
    pub fn watch(&self, watch: Watch) -> Result<Watching, Failure> {
        self.inner.watches.watch(watch)
    }

    /// Checks that this node gets the cluster's changes, or has been without them only for the time of a few elections.
    pub fn check_following(&self) -> Result<(), Failure> {
        self.inner.watches.check_following()
    }

    /// The keys of the rows that were changed last, for the feed.
    pub fn changed_keys(&self) -> Arc<ChangedKeys> {
        self.inner.watches.changed_keys()
    }

    /// How many watches there are on this node.
    pub fn watchers(&self) -> usize {
        self.inner.watches.watchers()
    }

    /// This node's row; or with `all`, a row for every member.
    #[inline(never)]
    pub fn status(&self, all: bool) -> BoxFuture<'_, Vec<NodeStatus>> {
        Box::pin(async move {
            if all {
                self.inner.status.statuses().await
            } else {
                vec![self.own_status()]
            }
        })
    }

    /// The status of every member, with its warnings.
    #[inline(never)]
    pub fn cluster_status(&self) -> BoxFuture<'_, ClusterStatus> {
        Box::pin(async { ClusterStatus::new(self.inner.status.reports().await, &self.clocks()) })
    }

    /// Asks this function for the warnings of this node's program, from now on. A second call has no effect.
    pub fn answer_warnings(&self, warner: Warner) {
        self.inner.status.answer_warnings(warner);
    }

    /// Whether this node can do its own part. Whether a leader has a majority is reported by [`Replica::indecision`].
    pub fn health(&self) -> Health {
        self.inner.status.health()
    }

    /// This node's row.
    pub fn own_status(&self) -> NodeStatus {
        self.inner.status.own_status()
    }

    /// This node's view of Raft. It does not wait for the thread that applies entries.
    pub fn raft_info(&self) -> RaftInfo {
        self.inner.status.raft_info()
    }

    /// Asks every node to validate and compile a component that was uploaded or is kept. Succeeds once all that answer
    /// have done so, and these are a quorum.
    ///
    /// # Errors
    /// `invalid_argument` with what is wrong with the component; `overloaded` with
    /// [`StillCompiling`](hostd_protocol::cause::FailureCause::StillCompiling).
    #[inline(never)]
    pub fn prepare(
        &self,
        digest: [u8; 32],
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.inner.compiler.prepare(digest, deadline))
    }

    /// Logs the time zones of this build, if this version is the first that needs any.
    pub async fn provide_zones(&self, plugin: &Plugin, deadline: Instant) -> Result<(), Failure> {
        self.inner.compiler.provide_zones(plugin, deadline).await
    }

    /// Validates and compiles a component that was not uploaded, only on this node. It stays compiled for a while.
    ///
    /// # Errors
    /// As [`Replica::prepare`].
    pub async fn compile(&self, component: &[u8]) -> Result<(), Failure> {
        self.inner.compiler.compile(component).await
    }

    /// The version that [`Replica::prepare`] or [`Replica::compile`] has compiled on this node.
    ///
    /// # Errors
    /// As [`Replica::prepare`].
    pub async fn compiled_plugin(&self, digest: [u8; 32]) -> Result<Arc<Plugin>, Failure> {
        self.inner.compiler.compiled_plugin(digest).await
    }

    /// The counters of each member.
    pub async fn profiles(&self) -> Profiles {
        self.inner.surveys.profiles().await
    }

    /// Passes a request on to the other nodes, until one can answer it.
    #[inline(never)]
    pub fn enroll_elsewhere(
        &self,
        request: EnrollRequest,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Enrolled, Failure>> {
        Box::pin(self.inner.surveys.enroll_elsewhere(request, deadline))
    }

    /// Uses these functions of the outbox's sender, from now on. A second call has no effect.
    pub fn answer_outbox(&self, hooks: OutboxHooks) {
        self.inner.outbox.answer_outbox(hooks);
    }

    /// Asks the leader's sender. The answer is empty if no leader gives one.
    #[inline(never)]
    pub fn ask_outbox(&self, question: OutboxQuestion) -> BoxFuture<'_, OutboxAnswer> {
        Box::pin(self.inner.outbox.ask_outbox(question))
    }

    /// The lines that the members have, each once.
    pub async fn plugin_logs(&self, query: LogsQuery) -> Result<Logs, Failure> {
        self.inner.output.plugin_logs(query).await
    }

    /// Asks this function for the traces of this node's requests, and has it erase them, from now on.
    pub fn keep_traces(&self, keeper: crate::TraceKeeper) {
        let _ = self.inner.eraser.traces.0.set(keeper);
    }

    /// The traces of requests that the members have.
    pub async fn traces(&self, query: TraceQuery) -> Traces {
        let inner = &self.inner;
        inner.eraser.traces.gather(&inner.cluster, query).await
    }

    /// Makes a checkpoint now, on every node. Returns its log index, or that of one that was made since.
    #[inline(never)]
    pub fn checkpoint(&self, deadline: Instant) -> BoxFuture<'_, Result<u64, Failure>> {
        Box::pin(self.inner.checkpoints.checkpoint(deadline))
    }

    /// Asks for a checkpoint of all entries that this node has applied, and waits until it is on this node's disk or
    /// `within` has passed. The next start, perhaps of another hostd, then does not run these entries again.
    ///
    /// The checkpoint goes through the log: it resets the plugins' memory, which all nodes must do at the same entry.
    #[inline(never)]
    pub fn checkpoint_before_stop(&self, within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.inner.checkpoints.checkpoint_before_stop(within))
    }

    /// Lets a [manual clock](crate::Uptime::for_manual_clock) run from where it is, or holds it there.
    pub fn run_clock(&self, runs: bool) {
        self.inner.timekeeper.run_clock(runs);
    }

    /// Moves a manual clock forward and holds it there. It stops at the timers on its way and fires them, so one that
    /// sets itself again fires again.
    #[inline(never)]
    pub fn advance_clock(&self, by: Duration) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.inner.timekeeper.advance_clock(by))
    }

    /// Changes the membership.
    ///
    /// # Errors
    /// `invalid_argument` when the change makes no sense now; the message says why.
    #[inline(never)]
    pub fn change_membership(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.inner.changes.change_membership(change, deadline))
    }

    /// Makes this node a member of a cluster, unless it is or was one. Waits for as long as that takes, and logs the
    /// reasons for waiting.
    #[inline(never)]
    pub fn form(&self, formation: Formation) -> BoxFuture<'_, Result<(), FormError>> {
        Box::pin(membership::form(&self.inner.cluster, formation))
    }

    /// Whether the cluster has removed this node, or given its number to another directory. Asks the known members, and
    /// the nodes at `addresses`. One is enough that has applied a membership without this node which is not older than
    /// the one that this node knows. If none answers, and none has said so before, the result is `false`.
    #[inline(never)]
    pub fn is_removed(&self, addresses: Vec<String>) -> BoxFuture<'_, bool> {
        Box::pin(membership::is_removed(&self.inner.cluster, addresses))
    }

    /// As [`Replica::form`], for a node that may be new, or back with an empty directory. `peers` has all nodes, or one DNS name
    /// with a record for each. At least `count` new nodes bootstrap a cluster, while none of them has an `obstacle`. `waiting` gets
    /// each reason for waiting.
    #[inline(never)]
    pub fn discover<'a>(
        &'a self,
        (peers, count): (&'a [String], usize),
        obstacle: watch::Receiver<Option<String>>,
        waiting: &'a (dyn Fn(&str) + Sync),
    ) -> BoxFuture<'a, Result<(), FormError>> {
        Box::pin(membership::discover(
            &self.inner.cluster,
            (peers, count),
            obstacle,
            waiting,
        ))
    }

    /// Waits until members of a cluster call this new node as one of theirs, and returns their addresses.
    #[inline(never)]
    pub fn until_claimed(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(membership::until_claimed(&self.inner.cluster))
    }

    /// Addresses where nodes of a restored cluster answer. Empty if any member of this one answers. Asks the known members, and
    /// the nodes at `addresses`. With `only_later`, a cluster counts only if it can be restored from this one.
    #[inline(never)]
    pub fn superseded_by(
        &self,
        addresses: Vec<String>,
        only_later: bool,
    ) -> BoxFuture<'_, Vec<String>> {
        Box::pin(membership::superseded_by(
            &self.inner.cluster,
            addresses,
            only_later,
        ))
    }

    /// Whether this node must send no request, because it may be a copy, although this state has no pause for that yet.
    pub fn withholds_outbox(&self, view: &hostd_machine::View) -> bool {
        crate::outbox::unpaused_move(&self.inner.cluster, view).is_some()
    }

    /// Whether this node takes no part in its cluster until [`Replica::examine`] has released it.
    pub fn is_held(&self) -> bool {
        self.inner.cluster.hold().doubt().is_some()
    }

    /// Decides whether this node's directory may serve, and waits as long as that is open. It must be called at each start. A node
    /// that is held must accept connections meanwhile. If the directory `is_outdated`, this waits until it may be replaced.
    #[inline(never)]
    pub fn examine<'a>(
        &'a self,
        flags: Flags<'a>,
        is_outdated: bool,
    ) -> BoxFuture<'a, Result<(), Unfit>> {
        let examination = Examination {
            cluster: &self.inner.cluster,
            log: &self.inner.log,
            archiver: &self.inner.archiver,
            flags,
        };
        Box::pin(examination.run(is_outdated))
    }

    /// The other members that wait with acknowledged writes which this cluster may lack.
    pub fn disputed_members(&self) -> Vec<NodeId> {
        let cluster = &self.inner.cluster;
        cluster
            .witness()
            .disputed(&cluster.other_nodes())
            .into_keys()
            .collect()
    }

    /// What to say while this node's disk does not finish a write.
    pub fn hung_disk(&self) -> Option<String> {
        self.inner.cluster.hung_disk()
    }

    /// Whether this node is meant to vote, and does not count for the majority yet.
    pub fn awaits_vote(&self) -> bool {
        self.inner.cluster.awaits_vote()
    }

    /// Stops this node. [`Replica::fault`] returns the reason.
    #[inline(never)]
    pub fn give_up(&self, reason: String) -> BoxFuture<'_, ()> {
        Box::pin(async move { self.inner.faults.give_up(&reason).await })
    }

    /// Hands leadership to another voter, if this node has it, and waits until another leads or
    /// `within` has passed. Returns whether this node does not lead.
    #[inline(never)]
    pub fn hand_over(&self, within: Duration) -> BoxFuture<'_, bool> {
        Box::pin(self.inner.handover.hand_over(within))
    }

    /// If this node uploads the backup, waits at most so long until it has uploaded what it has now. From here on it goes
    /// on uploading after a handover, since the next leader may stop too.
    #[inline(never)]
    pub fn archive_before_stop(&self, within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.inner.archiver.archive_before_stop(within))
    }

    /// Erases deleted data within this time from now on. Call it once, before the node serves.
    #[inline(never)]
    pub fn erase_after(&self, bound: Duration) {
        let inner = &self.inner;
        let task = inner.eraser.start(bound, Arc::clone(&inner.faults));
        inner.tasks.lock().spawn(task);
    }

    /// Asks all members how far deleted data are erased; `None` if erasure is off.
    #[inline(never)]
    pub fn erasure(&self) -> BoxFuture<'_, Option<Erasure>> {
        Box::pin(self.inner.eraser.survey())
    }

    /// What this node has last found of that, some seconds ago at most; `None` if it does not erase.
    pub fn last_erasure(&self) -> Option<Erasure> {
        self.inner.eraser.surveyed()
    }

    /// This node's backup; `None` if it has none.
    pub fn backup_status(&self) -> Option<BackupStatus> {
        self.inner.archiver.backup_report().map(|it| it.status)
    }

    /// The backups of all members, by their numbers.
    #[inline(never)]
    pub fn backups(&self) -> BoxFuture<'_, Vec<(NodeId, MemberBackup)>> {
        Box::pin(self.inner.archiver.backups())
    }
}
