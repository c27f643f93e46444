//! What this node has applied: the views of the machine, the members and the time in them, and how far it is.
//!
//! This module must not know who leads, or anything else that is not committed.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use hostd_machine::{QueryTime, ReplaySource, View, Views};
use hostd_protocol::{
    ClockInfo, EngineIdentity, Failure, FailureCode, NodeId, TimeNs,
    cluster_version::VERSION_OLDEST_SERVED, entry::CheckpointDigest,
};
use tokio::sync::watch;

use crate::{
    advice,
    clock::ClusterClock,
    raft::apply::{ApplyHandle, Progress},
    types::StoredMembership,
};

/// This node's copy of the state machine.
pub(crate) struct State {
    views: Views,
    progress: Progress,
    apply: Arc<ApplyHandle>,
    clock: Arc<ClusterClock>,
    replay_source: ReplaySource,
    is_stopping: AtomicBool,
    /// Caches [`Self::is_served`], which never becomes false again.
    is_served: AtomicBool,
}

impl State {
    pub(crate) fn new(
        views: Views,
        progress: Progress,
        apply: &Arc<ApplyHandle>,
        clock: &Arc<ClusterClock>,
        replay_source: ReplaySource,
    ) -> Arc<Self> {
        Arc::new(Self {
            views,
            progress,
            apply: Arc::clone(apply),
            clock: Arc::clone(clock),
            replay_source,
            is_stopping: AtomicBool::new(false),
            is_served: AtomicBool::new(false),
        })
    }

    /// The cluster's identity, once this node has applied the bootstrap entry.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.views.latest().cluster().map(str::to_owned)
    }

    /// Waits until this node has applied the bootstrap entry of its cluster, and returns the cluster's identity.
    pub(crate) async fn bootstrapped(&self) -> String {
        let mut applied = self.progress.applied_next.clone();
        let known = applied
            .wait_for(|_| self.cluster_id().is_some())
            .await
            .is_ok();
        match self.cluster_id() {
            Some(cluster) if known => cluster,
            // Apply has stopped. The caller learns of the fault elsewhere.
            _ => std::future::pending().await,
        }
    }

    /// Whether this node has applied a cluster version that it serves. Until then, it only replays its log and takes part in Raft.
    #[hostd_planted::site("old-release")]
    pub(crate) fn is_served(&self) -> bool {
        if self.is_served.load(Ordering::Acquire) {
            return true;
        }
        let is_served = self.latest().cluster_version() >= VERSION_OLDEST_SERVED;
        self.is_served.fetch_or(is_served, Ordering::AcqRel) || is_served
    }

    /// Waits until [`Self::is_served`] holds.
    pub(crate) async fn until_served(&self) {
        if self.applied().wait_for(|_| self.is_served()).await.is_err() {
            // Apply has stopped. The caller learns of the fault elsewhere.
            std::future::pending::<()>().await;
        }
    }

    /// What to tell the operator while this node has a cluster version that it does not serve.
    pub(crate) fn old_version(&self) -> Option<String> {
        let version = self.latest().runs()?.rules;
        (!self.is_served()).then(|| advice::old_data(version))
    }

    /// Fails unless [`Self::is_served`] holds. Clients try again after this error.
    pub(crate) fn check_served(&self) -> Result<(), Failure> {
        if self.is_served() {
            return Ok(());
        }
        let unknown = || "this node does not know its cluster yet; try again in a moment".into();
        let message = self.old_version().unwrap_or_else(unknown);
        Err(Failure::new(FailureCode::NoLeader, message))
    }

    /// Where queries find the newest state that was applied here.
    pub(crate) fn views(&self) -> Views {
        self.views.clone()
    }

    /// Index of the last entry that is applied here and visible in [`crate::Replica::views`].
    pub(crate) fn applied_index(&self) -> u64 {
        self.progress.applied_next.borrow().saturating_sub(1)
    }

    /// Changes whenever a new view is published; its value is the index of the next entry to apply.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.progress.applied_next.clone()
    }

    /// The members as of the last entry that was applied here; changes can be awaited.
    pub(crate) fn membership(&self) -> watch::Receiver<Arc<StoredMembership>> {
        self.progress.membership.clone()
    }

    /// The members as of the last entry that was applied here.
    pub(crate) fn applied_membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.progress.membership.borrow())
    }

    /// Whether this node's state was found to differ from the majority's.
    pub(crate) fn quarantined(&self) -> bool {
        *self.progress.diverged.borrow()
    }

    /// The cluster versions that this node supports, oldest first.
    pub(crate) fn supported_versions(&self) -> Vec<EngineIdentity> {
        self.views.latest().honours().to_vec()
    }

    /// The time for a linearizable read that begins now.
    pub(crate) fn read_time(&self) -> QueryTime {
        // A node that does not know the time yet cannot exclude any time.
        QueryTime::UpTo(self.clock.latest().unwrap_or(TimeNs::MAX))
    }

    /// The cluster's time by this node's estimate, which may be ahead of the log.
    pub(crate) fn now(&self) -> TimeNs {
        let applied = self.progress.time.load(Ordering::Relaxed);
        self.clock.now().unwrap_or(0).max(applied)
    }

    /// The same as a date in UTC.
    pub(crate) fn date(&self) -> TimeNs {
        let now = self.now();
        let dates = *self.views.latest().dates();
        now.saturating_add_signed(dates.correction_at(now))
    }

    /// The cluster's clock, as dates.
    pub(crate) fn clock_info(&self) -> ClockInfo {
        let view = self.views.latest();
        ClockInfo {
            founded: view.bootstrapped().map(|time| view.date(time)),
            last: view.date(view.time()),
            wall: self.date(),
        }
    }

    /// Whether the cluster may rely on a node as a voter. While a change of the membership is under way, it needs a
    /// majority of both the old and the new members. Then this is true for nodes that are in both.
    pub(crate) fn counts(&self, id: NodeId) -> bool {
        self.voters().contains(&id)
    }

    /// The nodes of which [`Self::counts`] is true.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        let stored = self.applied_membership();
        let configs = stored.membership().get_joint_config().iter().cloned();
        configs
            .reduce(|both, voters| &both & &voters)
            .unwrap_or_default()
    }

    /// The newest view.
    pub(crate) fn latest(&self) -> Arc<View> {
        self.views.latest()
    }

    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    pub(crate) fn clock(&self) -> &Arc<ClusterClock> {
        &self.clock
    }

    pub(crate) fn replay_source(&self) -> &ReplaySource {
        &self.replay_source
    }

    pub(crate) fn apply(&self) -> &Arc<ApplyHandle> {
        &self.apply
    }

    /// Called when the majority has another digest at this checkpoint.
    pub(crate) async fn quarantine(&self, wrong: CheckpointDigest) {
        // If apply has stopped, nothing is served anyway.
        drop(self.apply.run(move |it| it.quarantine_at(wrong)).await);
    }

    /// Tells those who read the whole state to give up, because the process must not wait for them.
    pub(crate) fn begin_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }
}
