//! Answers requests of other nodes, for every transport.

use std::{
    fmt,
    sync::{Arc, Weak},
};

use hostd_protocol::{Failure, FailureCode, NodeId};
use openraft::raft::AppendEntriesRequest;

use super::{contradiction, receiver::SnapshotReceiver};
use crate::{
    advice, directory,
    hold::Doubt,
    membership::number_in_use,
    messages::{
        ControlRequest, ControlResponse, Hello, HelloRejection, LeaderLog, PROTOCOL_VERSION,
        PeerRequest, PeerResponse, Refusal, SAME_NUMBER, SnapshotHead,
    },
    observe,
    pace::WriterMode,
    raft::{Raft, lease::Lease, promise::Promise},
    replica::ReplicaInner,
    term_history::TermHistory,
    types::{
        LogId, Node, Nodes, TypeConfig,
        wire::{AppendResponse, VoteRequest},
    },
};

const HELD: &str = "it takes no part in the cluster yet; its log says why";

const OTHER_GENERATION: &str = "the members of one of the two have all changed their addresses, so they may be copies. If the \
    node that has kept its address belongs to them, give all nodes the present addresses in --peers. Or stop that node, run \
    `hostd confirm-move` there, and start it";

/// The receiving side of a transport.
#[derive(Clone)]
pub struct PeerService(Arc<Core>);

/// The parts of the node that answer.
pub(crate) struct Core {
    pub(crate) id: NodeId,
    pub(crate) boot: u64,
    pub(crate) raft: Raft,
    pub(crate) replica: Weak<ReplicaInner>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) promise: Promise,
}

impl fmt::Debug for PeerService {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("PeerService")
            .field("node", &self.0.id)
            .finish_non_exhaustive()
    }
}

impl PeerService {
    pub(crate) fn new(core: Core) -> Self {
        Self(Arc::new(core))
    }

    fn replica(&self) -> Result<Arc<ReplicaInner>, String> {
        let replica = self.0.replica.upgrade();
        replica.ok_or_else(|| "the node is stopping".into())
    }

    /// How this node introduces itself.
    pub fn hello(&self) -> Result<Hello, String> {
        let cluster = &self.replica()?.cluster;
        Ok(Hello {
            protocol: PROTOCOL_VERSION,
            software: env!("CARGO_PKG_VERSION").into(),
            node: cluster.id(),
            identity: cluster.node(),
            boot: self.0.boot,
            cluster: cluster.lineage(),
            member_as_of: cluster.member_as_of(),
            replaces: cluster.replaces(),
        })
    }

    /// Checks a node that connects, or that has answered. `certified` is the node number in its certificate, if the
    /// transport knows it.
    ///
    /// # Errors
    /// The reason to have nothing to do with that node.
    pub fn admit(&self, hello: &Hello, certified: Option<NodeId>) -> Result<(), HelloRejection> {
        let core = &self.0;
        if hello.protocol != PROTOCOL_VERSION {
            return Err(HelloRejection::permanent(format!(
                "it speaks version {} of the peer protocol, this node version {PROTOCOL_VERSION}",
                hello.protocol
            )));
        }
        if let Some(certified) = certified
            && certified != hello.node
        {
            return Err(HelloRejection::permanent(format!(
                "its certificate is for node {certified}, but it says it is node {}",
                hello.node
            )));
        }
        if hello.is_probe() {
            return Ok(());
        }
        if hello.node == core.id && hello.boot != core.boot {
            return Err(HelloRejection::permanent(format!(
                "node number {} {SAME_NUMBER}",
                core.id
            )));
        }
        let replica = self.replica().map_err(HelloRejection::temporary)?;
        // The members may ask a contradicted node for its status.
        if matches!(
            replica.cluster.hold().doubt(),
            Some(Doubt::Twin | Doubt::Moved)
        ) {
            return Err(HelloRejection::temporary(HELD));
        }
        if hello.cluster.is_some() && hello.cluster != replica.cluster.lineage() {
            replica.cluster.note_caller(&hello.identity.address);
        }
        check_cluster(&replica, hello)?;
        if hello.is_too_old() {
            return Err(HelloRejection::permanent(advice::old_peer(&hello.software)));
        }
        // A node that replaces a member is not known here before the leader has added it.
        if hello.replaces || hello.member_as_of > replica.cluster.membership_index() {
            return Ok(());
        }
        match replica.cluster.member(hello.node) {
            Some(known) if known.incarnation != hello.identity.incarnation => Err(
                HelloRejection::permanent(number_in_use(hello.node, &known.address)),
            ),
            _ => Ok(()),
        }
    }

    /// Whether this is the node that has its number in the membership, and not one that wants to replace it.
    pub(crate) fn is_itself(&self, hello: &Hello) -> bool {
        let member = self
            .replica()
            .ok()
            .and_then(|replica| replica.cluster.member(hello.node));
        !hello.is_probe()
            && member.is_none_or(|member| member.incarnation == hello.identity.incarnation)
    }

    /// Whether this is another member, at an address that the membership does not have.
    pub(super) fn has_moved(&self, hello: &Hello) -> bool {
        let others = self.other_members();
        let Node {
            address,
            incarnation,
            ..
        } = &hello.identity;
        others
            .get(&hello.node)
            .is_some_and(|it| it.incarnation == *incarnation && it.address != *address)
    }

    /// Whether this node must dial no member.
    pub(crate) fn is_held(&self) -> bool {
        self.replica()
            .is_ok_and(|it| it.cluster.hold().doubt().is_some())
    }

    /// The replica, if it may take a message of Raft from this node.
    fn replica_for(&self, from: &Hello) -> Result<Arc<ReplicaInner>, String> {
        let replica = self.replica()?;
        let hold = replica.cluster.hold();
        if hold.doubt().is_some() {
            return Err(HELD.into());
        }
        // A new node has the generation of the cluster whose log it gets.
        if let Some((_, generation)) = from.lineage().filter(|_| !replica.cluster.has_joined()) {
            hold.save(|it| it.generation = generation)
                .map_err(|error| error.to_string())?;
        }
        Ok(replica)
    }

    /// The members that this node may dial.
    pub(crate) fn other_members(&self) -> Nodes {
        let replica = self.0.replica.upgrade().filter(|_| !self.is_held());
        replica.map_or_else(Nodes::new, |it| it.cluster.other_nodes())
    }

    /// Called when a member has connected.
    pub(super) fn end_dispute(&self, from: &Hello) {
        if let Ok(replica) = self.replica() {
            replica.cluster.witness().end_dispute(from.node, from.boot);
        }
    }

    /// Called when a node that may have been unreachable was heard: replication to it continues at once.
    pub async fn came_back(&self, node: NodeId) {
        // Raft may have stopped.
        drop(self.0.raft.trigger().reset_backoff([node]).await);
    }

    /// Answers the leader that sends log entries. `from` is how that node introduced itself.
    ///
    /// # Errors
    /// One line on why this node cannot say.
    pub async fn append(
        &self,
        from: &Hello,
        mut request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResponse, String> {
        let raft = &self.0.raft;
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let known = request.prev_log_id.into_iter().chain(request.leader_commit);
        let entries = entries.chain(known);
        let committed = request.leader_commit;
        let term = request.vote.leader_id.term;
        contradiction::refuse(
            &self.replica_for(from)?,
            from,
            &request.vote,
            committed,
            entries,
        )
        .await?;
        if let Ok(replica) = self.replica() {
            request.leader_commit = admitted_commit(&replica, &request);
        }
        let answered = raft.append_entries(request).await;
        if let (Ok(_), Some(replica)) = (&answered, self.0.replica.upgrade()) {
            replica.cluster.hear_leader();
            self.0.lease.end_before(term);
        }
        answered.map(Into::into).map_err(|error| error.to_string())
    }

    /// Called while a large message of a node arrives. If that is this node's leader, and its heartbeats are late, Raft
    /// gets one in their place. It can only delay an election, so no guarantee depends on it.
    pub(crate) async fn still_hears(&self, node: NodeId) {
        let Ok(replica) = self.replica() else { return };
        let heartbeat = replica.cluster.config().timing.heartbeat;
        let heard = replica.cluster.leader_silence();
        let vote = replica.cluster.known(|known| known.vote);
        let leads = vote.is_committed() && vote.leader_id().voted_for == node;
        if leads && heard.is_some_and(|since| since > heartbeat) {
            let request = AppendEntriesRequest {
                vote,
                prev_log_id: None,
                entries: Vec::new(),
                leader_commit: None,
            };
            if self.0.raft.append_entries(request).await.is_ok() {
                replica.cluster.hear_leader();
            }
        }
    }

    /// Answers a heartbeat, a vote or a transfer. `from` is how that node introduced itself.
    ///
    /// # Errors
    /// One line on why this node cannot say.
    pub async fn control(
        &self,
        from: &Hello,
        request: ControlRequest,
    ) -> Result<ControlResponse, String> {
        let raft = &self.0.raft;
        if !matches!(request, ControlRequest::Heartbeat(_)) {
            contradiction::check_only_voter(&self.replica_for(from)?, from).await?;
        }
        match request {
            ControlRequest::Heartbeat(request) => {
                let request = AppendEntriesRequest::from(request);
                let acknowledged = request.prev_log_id;
                let answer = self.append(from, request).await?;
                let replica = self.replica()?;
                let answer = contradiction::check_heartbeat(&replica, from, acknowledged, answer);
                answer.await.map(ControlResponse::Heartbeat)
            }
            ControlRequest::Retired1(never) | ControlRequest::Retired2(never) => match never {},
            ControlRequest::Candidate {
                request,
                is_pre_vote,
                history,
            } => self.vote(from, request, is_pre_vote, &history).await,
            ControlRequest::Transfer(_) if !self.replica()?.cluster.may_lead() => {
                Err("this node must not lead: it is not a member, or its state is wrong".into())
            }
            ControlRequest::Transfer(request) => raft
                .handle_transfer_leader(request.into())
                .await
                .map(|answer| ControlResponse::Transfer(answer.map_err(Into::into)))
                .map_err(|error| error.to_string()),
        }
    }

    async fn vote(
        &self,
        from: &Hello,
        request: VoteRequest,
        is_pre_vote: bool,
        history: &TermHistory,
    ) -> Result<ControlResponse, String> {
        let raft = &self.0.raft;
        contradiction::check_candidate(&*self.replica()?, from, request.last_log_id(), history)?;
        // The leader itself has asked for a transfer, so it does not rely on the promise any more.
        if is_pre_vote || !request.leadership_transfer {
            self.0.promise.ended().await;
        }
        if is_pre_vote {
            let answer = raft.pre_vote(request.into()).await;
            let answer = answer.map_err(|error| error.to_string())?;
            return Ok(ControlResponse::Vote(answer.into()));
        }
        // Raft's metrics could still show the vote before a new leader's.
        let own = raft.with_raft_state(|state| *state.vote_ref()).await;
        let request = request.for_voter(own.map_err(|error| error.to_string())?);
        let term = request.vote.leader_id.term;
        let answer = raft.vote(request).await;
        let answer = answer.map_err(|error| error.to_string())?;
        if answer.vote_granted {
            // Done before the candidate gets the vote and may lead.
            self.0.lease.end_before(term);
        }
        Ok(ControlResponse::Vote(answer.into()))
    }

    /// The history of this node's log, which another node compares with its own.
    pub(super) fn history(&self) -> Result<TermHistory, String> {
        Ok(self.replica()?.log.history())
    }

    /// Checks the log of the leader `from`, which opens a stream for entries or a snapshot.
    pub(super) fn admit_leader(&self, from: &Hello, leader: &LeaderLog) -> Result<(), String> {
        contradiction::check_leader(&self.replica_for(from)?, from, leader)
    }

    /// Answers all other requests between replicas.
    ///
    /// # Errors
    /// Why there is no answer, and whether anything was started.
    pub async fn ask(&self, from: &Hello, request: PeerRequest) -> Result<PeerResponse, Refusal> {
        let replica = self
            .replica()
            .map_err(|reason| Refusal::untouched(Failure::new(FailureCode::NoLeader, reason)))?;
        // This node may have joined another cluster since the connection was made.
        check_cluster(&replica, from).map_err(|it| {
            Refusal::untouched(Failure::new(FailureCode::InvalidArgument, it.reason))
        })?;
        if let PeerRequest::Testify(inquiry) = request {
            let testimony = directory::testify(&replica.cluster, &replica.log, from, inquiry);
            return Ok(PeerResponse::Testimony(testimony.await));
        }
        replica.serve(from, request).await
    }

    /// Begins to receive a snapshot, and keeps the chunks of earlier attempts. `from` is how the sending node introduced itself.
    ///
    /// # Errors
    /// This node's disk does not take it, or it contradicts this node's log.
    pub async fn receive_snapshot(
        &self,
        from: &Hello,
        head: SnapshotHead,
    ) -> Result<SnapshotReceiver, String> {
        let (vote, last) = (head.vote.into(), head.last_log_id());
        contradiction::refuse(
            &self.replica_for(from)?,
            from,
            &vote,
            last,
            last.into_iter(),
        )
        .await?;
        SnapshotReceiver::open(self.replica()?, head).await
    }

    /// Where the chunks of an outgoing snapshot are read.
    pub(super) fn snapshot_mode(&self) -> Result<WriterMode, String> {
        Ok(self.replica()?.cluster.config().mode.clone())
    }

    /// Keeps the log after the snapshot at `index` for the member that gets it. Returns false if it is too late.
    pub(super) fn keep_log_after(&self, member: NodeId, index: u64) -> bool {
        let replica = self.0.replica.upgrade();
        replica.is_some_and(|replica| replica.retention.keep_after(member, index))
    }
}

/// Refuses a node of another cluster, or of another generation of this one.
fn check_cluster(replica: &ReplicaInner, hello: &Hello) -> Result<(), HelloRejection> {
    let view = replica.state.latest();
    let (Some(own), Some((other, generation))) = (view.cluster(), hello.lineage()) else {
        return Ok(());
    };
    let cluster = &replica.cluster;
    if other != own {
        return Err(HelloRejection::other_cluster(other, own));
    }
    let hold = cluster.hold();
    if generation == hold.generation() || !cluster.has_joined() {
        return Ok(());
    }
    // The other node checks its flags too. Those of an original do not name its copies.
    if !hold.named().contains(&hello.identity.address) {
        return Err(HelloRejection::permanent(OTHER_GENERATION));
    }
    hold.save(|it| it.generation = it.generation.max(generation))
        .map_err(|error| HelloRejection::temporary(error.to_string()))
}

/// What Raft is told of the commit in a leader's request.
fn admitted_commit(
    replica: &ReplicaInner,
    request: &AppendEntriesRequest<TypeConfig>,
) -> Option<LogId> {
    // The heartbeat of a read has none, and must not prolong a group.
    let commit = request.leader_commit?;
    let last_entry = request.entries.last().map(|entry| entry.log_id);
    // A node that is being removed may get no further message.
    let applied_members = replica
        .state
        .applied_membership()
        .log_id()
        .map(|it| it.index());
    if applied_members == replica.cluster.membership_index()
        && replica.watches.watchers() == 0
        && replica.apply_groups.defers(Some(commit), last_entry)
    {
        observe::commit_deferred();
        return None;
    }
    let queued_upto = replica.log.reader().committed_index();
    let queued = queued_upto.saturating_sub(replica.state.applied_index());
    replica.cluster.backlog().admit(Some(commit), queued)
}
