//! Status of this node and of the members: role, progress, health.
//!
//! This module must not know what is done about bad health.

use std::{
    os::unix::fs::MetadataExt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use hostd_protocol::{
    Health, MemberStatus, NodeStatus, PluginStatus, RaftInfo, Role, Warning, WarningKind, hex,
};
use openraft::{ServerState, async_runtime::WatchReceiver};

use crate::{
    advice,
    cluster::{Cluster, REQUEST_TIMEOUT},
    files::JOURNAL_FILE,
    measure::Measures,
    messages::{PeerRequest, PeerResponse},
    state::State,
    types::term_and_index,
    witness::Dispute,
    writes::LowDisk,
};

/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;

/// A node that has so many committed entries to apply is behind.
const LAGGING_ENTRIES: u64 = 1_000;

/// Tells what needs an operator in the node's program, such as a certificate that expires.
pub type Warner = Arc<dyn Fn() -> Vec<Warning> + Send + Sync>;

/// Reports health and progress.
pub(crate) struct Status {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    low_disk: Arc<LowDisk>,
    measures: Arc<Measures>,
    warner: OnceLock<Warner>,
}

impl Status {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        low_disk: &Arc<LowDisk>,
        measures: &Arc<Measures>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            low_disk: Arc::clone(low_disk),
            measures: Arc::clone(measures),
            warner: OnceLock::new(),
        })
    }

    /// Whether this node can do its own part.
    pub(crate) fn health(&self) -> Health {
        if self.state.quarantined() {
            Health::Quarantined
        } else if self
            .cluster
            .committed_index()
            .saturating_sub(self.state.applied_index())
            > LAGGING_ENTRIES
        {
            Health::Lagging
        } else if self.low_disk.is_on() {
            Health::NoSpace
        } else {
            Health::Ok
        }
    }

    /// This node's row.
    pub(crate) fn own_status(&self) -> NodeStatus {
        let server = self.cluster.known(Clone::clone);
        let data = self.cluster.raft().data_metrics().borrow_watched().clone();
        let durable = self.state.progress().durable.borrow().clone();
        let applied = self.state.applied_index();
        let view = self.state.latest();
        let config = self.cluster.config();
        let journal_file = config.log_file.with_file_name(JOURNAL_FILE);
        let role = self.role(server.state);
        NodeStatus {
            id: self.cluster.id(),
            address: config.address.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            role,
            leader: role == Role::Leader,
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
            honours: self.state.supported_versions(),
            data_bytes: [&config.state_file, &config.log_file, &journal_file]
                .into_iter()
                .filter_map(|file| std::fs::metadata(file).ok())
                .map(|metadata| metadata.len().min(metadata.blocks() * BLOCK_BYTES))
                .sum(),
            health: match self.health() {
                // Without a leader, it cannot know which entries it lacks.
                Health::Ok if self.cluster.indecision().is_some() => Health::Lagging,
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

    /// Asks this function for the warnings that only the node's program knows, from now on.
    pub(crate) fn answer_warnings(&self, warner: Warner) {
        let _ = self.warner.set(warner);
    }

    /// This node's row, with all that needs an operator.
    pub(crate) fn own_report(&self) -> MemberStatus {
        let cluster = &self.cluster;
        let mut own = MemberStatus::from(self.own_status());
        own.slow_command = self.measures.slow_command();
        own.warnings = self.warner.get().map_or_else(Vec::new, |warner| warner());
        let mut warn = |kind, message| own.warnings.push(Warning::new(kind, message));
        if let Some(reason) = cluster.hold().reason() {
            warn(
                WarningKind::Held,
                format!("node {}: {reason}", cluster.id()),
            );
        }
        if let Some(message) = cluster.hung_disk() {
            warn(WarningKind::DiskHung, message);
        }
        for (id, why) in cluster.witness().disputed(&cluster.other_nodes()) {
            let message = match why {
                Dispute::Held | Dispute::OtherLog(_) => advice::disputed_member(id),
                Dispute::OtherCluster => advice::foreign_member(id),
            };
            warn(WarningKind::Disputed, message);
        }
        own
    }

    /// A row for every member, asked at the same time, sorted by number. A member that does not
    /// answer is listed as unreachable.
    pub(crate) async fn statuses(&self) -> Vec<NodeStatus> {
        let all = self
            .ask_all(PeerRequest::Status, self.own_status().into())
            .await;
        all.into_iter().map(|member| member.node).collect()
    }

    /// The same with their warnings.
    pub(crate) async fn reports(&self) -> Vec<MemberStatus> {
        self.ask_all(PeerRequest::Report, self.own_report()).await
    }

    async fn ask_all(&self, request: PeerRequest, own: MemberStatus) -> Vec<MemberStatus> {
        let others = self.cluster.other_nodes();
        let asked = self
            .cluster
            .ask_each(others.clone(), request, REQUEST_TIMEOUT);
        let row = |(id, response)| match response {
            Some(PeerResponse::Report(report)) => *report.0,
            Some(PeerResponse::Status(status)) => (*status).into(),
            _ => MemberStatus::from(NodeStatus {
                id,
                address: others[&id].address.clone(),
                ..NodeStatus::default()
            }),
        };
        let mut all: Vec<_> = asked.await.into_iter().map(row).collect();
        all.push(own);
        all.sort_by_key(|member| member.node.id);
        // A leader may not have noticed its successor yet.
        let mut leaders: Vec<_> = all
            .iter_mut()
            .map(|it| &mut it.node)
            .filter(|it| it.leader)
            .collect();
        let newest = leaders.iter().map(|it| it.term).max();
        for deposed in leaders.iter_mut().filter(|it| Some(it.term) < newest) {
            (deposed.leader, deposed.role) = (false, Role::Candidate);
        }
        all
    }

    /// This node's view of Raft.
    pub(crate) fn raft_info(&self) -> RaftInfo {
        let server = self.cluster.known(Clone::clone);
        let data = self.cluster.raft().data_metrics().borrow_watched().clone();
        let durable = self.state.progress().durable.borrow().clone();
        let snapshot = durable.position;
        let contact = if server.state == ServerState::Leader {
            Some(Duration::ZERO)
        } else {
            self.cluster.leader_silence()
        };
        RaftInfo {
            id: self.cluster.id(),
            address: self.cluster.config().address.clone(),
            role: self.role(server.state),
            voter: self.state.counts(self.cluster.id()),
            leader: self.cluster.heard_leader(),
            term: server.vote.leader_id().term,
            last_log: data.last_log.as_ref().map_or((0, 0), term_and_index),
            committed: self.cluster.committed_index(),
            applied: self.state.applied_index(),
            snapshot: snapshot.map_or((0, 0), |position| (position.term, position.index)),
            members: self.cluster.members(),
            last_contact_ms: contact.map(|contact| contact.as_millis() as u64),
        }
    }

    fn role(&self, state: ServerState) -> Role {
        match state {
            ServerState::Shutdown => Role::Unknown,
            // Raft cannot step down before its disk has saved that.
            ServerState::Leader
                if self.cluster.hung_disk().is_some() && !self.cluster.has_quorum() =>
            {
                Role::Candidate
            }
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            _ if self.cluster.knows_of_removal() => Role::Unknown,
            ServerState::Follower if !self.state.counts(self.cluster.id()) => Role::Learner,
            // In Raft, a node first asks the others whether it would win, and becomes a candidate later.
            ServerState::Follower if self.cluster.heard_leader().is_none() => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner => Role::Learner,
        }
    }
}
