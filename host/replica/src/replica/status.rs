//! Status of this node and of the members: role, progress, health.

use std::{
    collections::BTreeSet, os::unix::fs::MetadataExt, sync::atomic::Ordering, time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_protocol::{
    ClockComparison, ClockInfo, Failure, FailureCode, Health, Member, NodeId, NodeStatus,
    PluginStatus, RaftInfo, Role, TimeNs, hex,
};
use openraft::{ServerState, async_runtime::WatchReceiver};

use super::{facts::REQUEST_TIMEOUT, handle::Replica};
use crate::{
    files::JOURNAL_FILE,
    measure::Measures,
    messages::{Destination, PeerRequest, PeerResponse},
    refusal::no_quorum,
    types::{Node, Standing, term_and_index},
};

/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;

/// A node that has so many committed entries to apply is behind.
const LAGGING_ENTRIES: u64 = 1_000;

impl Replica {
    /// This node's row; or with `all`, a row for every member.
    #[inline(never)]
    pub fn status(&self, all: bool) -> BoxFuture<'_, Vec<NodeStatus>> {
        Box::pin(async move {
            if all {
                self.statuses().await
            } else {
                vec![self.own_status()]
            }
        })
    }

    /// Whether this node can do its own part. Whether a leader has a majority is reported by [`Replica::indecision`].
    pub fn health(&self) -> Health {
        if self.quarantined() {
            Health::Quarantined
        } else if self.committed_index().saturating_sub(self.applied_index()) > LAGGING_ENTRIES {
            Health::Lagging
        } else if self.inner.low_disk.is_on() {
            Health::NoSpace
        } else {
            Health::Ok
        }
    }

    /// Why this node can neither write nor do linearizable reads at present, as far as it knows; `None` if it
    /// can.
    pub fn indecision(&self) -> Option<Failure> {
        if self.is_leader() {
            return (!self.has_quorum()).then(no_quorum);
        }
        if self.heard_leader().is_some() {
            return None;
        }
        let vote = self.known(|known| known.vote);
        if self.has_stepped_down(&vote) {
            return Some(no_quorum());
        }
        let message = match (self.inner.leader_contact.since(), self.has_joined()) {
            _ if self.knows_of_removal() => {
                "this node was removed from its cluster. Stop it; to bring it back, start it \
                 with --recover"
                    .to_owned()
            }
            // A removed learner does not learn of its removal.
            (Some(since), true) => format!(
                "this node has not heard from a leader for {} s. If it was removed from its cluster, stop it \
                 (`hostctl -s ADDRESS status` with the address of another node shows the members)",
                since.as_secs()
            ),
            _ => "this node knows no leader".to_owned(),
        };
        Some(Failure::new(FailureCode::NoLeader, message))
    }

    /// Whether this node knows that it was removed from its cluster. A voter first loses its vote, and then learns the
    /// reason.
    fn knows_of_removal(&self) -> bool {
        let own = self.member(self.id());
        own.is_some_and(|own| own.standing == Standing::Leaving) && self.heard_leader().is_none()
    }

    /// Index of the first entry that is still in this node's log.
    pub fn log_begins_at(&self) -> u64 {
        let data = self.inner.raft.data_metrics();
        let data = data.borrow_watched();
        data.purged.as_ref().map_or(0, |purged| purged.index() + 1)
    }

    /// This node's row.
    pub fn own_status(&self) -> NodeStatus {
        let server = self.known(Clone::clone);
        let data = self.inner.raft.data_metrics().borrow_watched().clone();
        let durable = self.inner.progress.durable.borrow().clone();
        let applied = self.applied_index();
        let view = self.views().latest();
        let config = &self.inner.config;
        let journal_file = config.log_file.with_file_name(JOURNAL_FILE);
        NodeStatus {
            id: self.id(),
            address: config.address.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            role: self.role(server.state),
            leader: server.state == ServerState::Leader,
            term: server.vote.leader_id().term,
            first_log: data.purged.as_ref().map_or(0, |purged| purged.index() + 1),
            last_log: data.last_log.as_ref().map_or(0, openraft::LogId::index),
            applied,
            checkpoint: durable.position.map_or(0, |position| position.index),
            digest: match durable.position {
                Some(_) => hex(&durable.digest),
                None => String::new(),
            },
            engine: view.runs().cloned(),
            honours: self.supported_versions(),
            data_bytes: [&config.state_file, &config.log_file, &journal_file]
                .into_iter()
                .filter_map(|file| std::fs::metadata(file).ok())
                .map(|metadata| metadata.len().min(metadata.blocks() * BLOCK_BYTES))
                .sum(),
            health: match self.health() {
                // Without a leader, it cannot know which entries it lacks.
                Health::Ok if self.indecision().is_some() => Health::Lagging,
                health => health,
            },
            reachable: true,
            plugins: view
                .catalogue()
                .plugins()
                .map(|(description, digest)| PluginStatus {
                    name: description.name.clone(),
                    version: description.version.clone(),
                    digest: hex(&digest),
                })
                .collect(),
        }
    }

    /// A row for every member, asked at the same time, sorted by number. A member that does not
    /// answer is listed as unreachable.
    async fn statuses(&self) -> Vec<NodeStatus> {
        let own = self.id();
        let others =
            self.nodes()
                .into_iter()
                .filter(|(id, _)| *id != own)
                .map(|(id, node)| async move {
                    let answer = self
                        .ask(
                            Destination::Member(id, node.clone()),
                            PeerRequest::Status,
                            REQUEST_TIMEOUT,
                        )
                        .await;
                    match answer {
                        Ok(PeerResponse::Status(status)) => *status,
                        _ => unreachable_status(id, &node),
                    }
                });
        let mut all = futures_util::future::join_all(others).await;
        all.push(self.own_status());
        all.sort_by_key(|status| status.id);
        all
    }

    /// The members as this node knows them, sorted by number.
    pub fn members(&self) -> Vec<Member> {
        let leader = self.heard_leader().map(|(id, _)| id);
        let member = |(id, node): (NodeId, Node)| Member {
            id,
            address: node.address,
            voter: self.counts(id),
            leader: leader == Some(id),
        };
        self.nodes().into_iter().map(member).collect()
    }

    /// This node's view of Raft. It does not wait for the thread that applies entries.
    pub fn raft_info(&self) -> RaftInfo {
        let server = self.known(Clone::clone);
        let data = self.inner.raft.data_metrics().borrow_watched().clone();
        let durable = self.inner.progress.durable.borrow().clone();
        let snapshot = durable.position;
        let contact = if server.state == ServerState::Leader {
            Some(Duration::ZERO)
        } else {
            self.inner.leader_contact.since()
        };
        RaftInfo {
            id: self.id(),
            address: self.inner.config.address.clone(),
            role: self.role(server.state),
            voter: self.counts(self.id()),
            leader: self.heard_leader(),
            term: server.vote.leader_id().term,
            last_log: data.last_log.as_ref().map_or((0, 0), term_and_index),
            committed: self.committed_index(),
            applied: self.applied_index(),
            snapshot: snapshot.map_or((0, 0), |position| (position.term, position.index)),
            members: self.members(),
            last_contact_ms: contact.map(|contact| contact.as_millis() as u64),
        }
    }

    /// The leader and its address, if this node leads or has heard from it lately. Raft itself still names a leader
    /// that crashed, until another is elected.
    pub fn heard_leader(&self) -> Option<(NodeId, String)> {
        let leadership = self.leadership();
        let leadership = leadership.borrow();
        let lately = || {
            let since = self.inner.leader_contact.since();
            since.is_some_and(|since| since < 2 * self.inner.config.timing.election_max)
        };
        let leader = leadership.leader.as_ref();
        leader.filter(|_| leadership.here || lately()).cloned()
    }

    /// The cluster's time by this node's estimate, which may be ahead of the log. Use it only for display, and for
    /// reads that need not be exact.
    pub fn now(&self) -> TimeNs {
        let applied = self.inner.progress.time.load(Ordering::Relaxed);
        self.inner.clock.now().unwrap_or(0).max(applied)
    }

    /// The same as a date in UTC.
    pub fn date(&self) -> TimeNs {
        let now = self.now();
        let dates = *self.views().latest().dates();
        now.saturating_add_signed(dates.correction_at(now))
    }

    /// The cluster's clock, as dates.
    pub fn clock_info(&self) -> ClockInfo {
        let view = self.views().latest();
        ClockInfo {
            founded: view.bootstrapped().map(|time| view.date(time)),
            last: view.date(view.time()),
            wall: self.date(),
        }
    }

    /// How the members' wall clocks compare, as the leader found last.
    pub fn clocks(&self) -> ClockComparison {
        self.inner.clock.compared()
    }

    fn role(&self, state: ServerState) -> Role {
        match state {
            ServerState::Shutdown => Role::Unknown,
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            _ if self.knows_of_removal() => Role::Unknown,
            ServerState::Follower if !self.counts(self.id()) => Role::Learner,
            // In Raft, a node first asks the others whether it would win, and becomes a candidate later.
            ServerState::Follower if self.heard_leader().is_none() => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner => Role::Learner,
        }
    }

    /// What this replica has counted since it was opened.
    pub fn measures(&self) -> &Measures {
        &self.inner.measures
    }

    /// Log index of the last entry that is known to be committed.
    pub fn committed_index(&self) -> u64 {
        let data = self.inner.raft.data_metrics();
        let data = data.borrow_watched();
        data.cluster_committed
            .as_ref()
            .map_or(0, openraft::LogId::index)
            .max(self.inner.backlog.withheld_index())
    }

    /// Commands that wait to be proposed, or are under way.
    pub fn proposals_pending(&self) -> usize {
        self.inner.proposer.pending()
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
}

fn unreachable_status(id: NodeId, node: &Node) -> NodeStatus {
    NodeStatus {
        id,
        address: node.address.clone(),
        version: String::new(),
        role: Role::Unknown,
        leader: false,
        term: 0,
        first_log: 0,
        last_log: 0,
        applied: 0,
        checkpoint: 0,
        digest: String::new(),
        engine: None,
        honours: Vec::new(),
        data_bytes: 0,
        health: Health::Unreachable,
        reachable: false,
        plugins: Vec::new(),
    }
}
