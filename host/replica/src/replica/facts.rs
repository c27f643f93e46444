//! What this node knows of itself and its cluster.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use hostd_machine::Views;
use hostd_protocol::{EngineIdentity, Failure, FailureCode, NodeId};
use openraft::{ServerState, async_runtime::WatchReceiver, metrics::RaftServerMetrics};
use tokio::sync::watch;

use super::handle::{Leadership, Replica};
use crate::{
    messages::{Destination, PeerRequest, PeerResponse, Refusal},
    raft::{apply_groups::NewViews, log_store::Fact},
    types::{LogId, Membership, Node, Nodes, StoredMembership, TypeConfig},
};

/// Time limit for asking a node for its identity or status.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

impl Replica {
    /// This node's number.
    pub fn id(&self) -> NodeId {
        self.inner.config.id
    }

    /// Random number of this node's data directory.
    pub fn incarnation(&self) -> u64 {
        self.inner.node.incarnation
    }

    /// The cluster's identity, once this node has applied the bootstrap entry.
    pub fn cluster(&self) -> Option<String> {
        self.inner.views.latest().cluster().map(str::to_owned)
    }

    /// Waits until this node has applied the bootstrap entry of its cluster, and returns the cluster's
    /// identity.
    pub async fn bootstrapped(&self) -> String {
        let mut applied = self.inner.progress.applied_next.clone();
        let known = applied.wait_for(|_| self.cluster().is_some()).await.is_ok();
        match self.cluster() {
            Some(cluster) if known => cluster,
            // Apply has stopped. The caller learns of the fault elsewhere.
            _ => std::future::pending().await,
        }
    }

    /// Where queries find the newest state that was applied here.
    pub fn views(&self) -> Views {
        self.inner.views.clone()
    }

    /// Index of the last entry that is applied here and visible in [`Replica::views`].
    pub fn applied_index(&self) -> u64 {
        self.inner.progress.applied_next.borrow().saturating_sub(1)
    }

    /// Changes whenever a new view is published; its value is the index of the next entry to apply.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.inner.progress.applied_next.clone()
    }

    /// As [`Self::applied`], for a client that waits: no entries are applied in groups meanwhile.
    pub fn new_views(&self) -> NewViews {
        self.inner.apply_groups.subscribe(self.applied())
    }

    /// The members as of the last entry that was applied here; changes can be awaited.
    pub fn membership(&self) -> watch::Receiver<Arc<StoredMembership>> {
        self.inner.progress.membership.clone()
    }

    /// The members as of the last entry that was applied here.
    pub(crate) fn applied_membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.inner.progress.membership.borrow())
    }

    /// Who leads; changes can be awaited.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.subscribe()
    }

    /// Whether this node stopped the last time because the leader's log contradicted its own.
    pub fn was_contradicted(&self) -> bool {
        self.inner.log.knows(Fact::Contradicted)
    }

    /// Whether this node's state was found to differ from the majority's. It then refuses reads,
    /// and does not lead.
    pub fn quarantined(&self) -> bool {
        *self.inner.progress.diverged.borrow()
    }

    /// The error for a write that low-disk mode refuses.
    pub(crate) fn no_space(&self) -> Failure {
        Failure::new(
            FailureCode::NoSpace,
            format!(
                "the disk of node {}, which leads, is almost full; nothing was started. Only commands that free space are \
                 accepted, such as DEL, and those that take access away. Make room in the file system of {}: other writes \
                 then go on by themselves",
                self.id(),
                self.inner.config.state_file.display()
            ),
        )
    }

    /// Reads what Raft knows now: role, vote, leader, and the newest membership, committed or not.
    pub(crate) fn known<T>(&self, read: impl FnOnce(&RaftServerMetrics<TypeConfig>) -> T) -> T {
        read(&self.inner.raft.server_metrics().borrow_watched())
    }

    /// Reads the newest membership that Raft knows, committed or not.
    pub(crate) fn members_known<T>(&self, read: impl FnOnce(&Membership) -> T) -> T {
        self.known(|known| read(known.membership_config.membership()))
    }

    /// Whether this node has the beginning of a cluster's log.
    pub fn is_initialized(&self) -> bool {
        self.known(|known| known.membership_config.log_id().is_some())
    }

    /// Whether this node leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.known(|known| known.state == ServerState::Leader)
    }

    /// Whether this node is or was a member of the cluster whose log it has.
    pub fn has_joined(&self) -> bool {
        let joined = &self.inner.joined;
        joined.load(Ordering::Relaxed) || {
            let named = self.is_in(&self.applied_membership());
            joined.fetch_or(named, Ordering::Relaxed) || named
        }
    }

    /// Whether a membership names this node with this directory, and not with an older one of the same number.
    pub(crate) fn is_in(&self, membership: &StoredMembership) -> bool {
        let node = membership.membership().get_node(&self.id());
        node.is_some_and(|node| node.incarnation == self.incarnation())
    }

    /// What the membership says about a node.
    pub(crate) fn member(&self, id: NodeId) -> Option<Node> {
        self.members_known(|members| members.get_node(&id).cloned())
    }

    /// The cluster versions that this node supports, oldest first.
    pub(crate) fn supported_versions(&self) -> Vec<EngineIdentity> {
        self.views().latest().honours().to_vec()
    }

    /// Whether this node replaces a member that had its number.
    pub(crate) fn replaces(&self) -> bool {
        self.inner.config.replaces
    }

    /// Log index of the newest membership that this node knows, committed or not.
    pub(crate) fn membership_index(&self) -> Option<u64> {
        self.known(|known| known.membership_config.log_id().as_ref().map(LogId::index))
    }

    /// The same, if that membership names this directory.
    pub(crate) fn member_as_of(&self) -> Option<u64> {
        let own = self.member(self.id())?;
        (own.incarnation == self.incarnation())
            .then(|| self.membership_index())
            .flatten()
    }

    /// Whether this directory is the only voter, as far as its log shows.
    pub(crate) fn is_alone(&self) -> bool {
        self.members_known(|members| members.voter_ids().eq([self.id()]))
            && self.member_as_of().is_some()
    }

    /// The other voters.
    pub(crate) fn others_voting(&self) -> Vec<NodeId> {
        self.members_known(|members| {
            let others = members.voter_ids().filter(|voter| *voter != self.id());
            others.collect()
        })
    }

    /// All members.
    pub(crate) fn nodes(&self) -> Nodes {
        self.members_known(|members| {
            let nodes = members.nodes();
            nodes.map(|(id, node)| (*id, node.clone())).collect()
        })
    }

    /// Asks another node.
    pub(crate) async fn ask(
        &self,
        whom: Destination,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerResponse, Refusal> {
        self.inner.peers.ask(whom, request, within).await
    }
}
