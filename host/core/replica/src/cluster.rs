//! What this node knows of its cluster: the members, the leader, and whether a majority answers.
//!
//! A request for the leader is done here if this node leads. Otherwise it is sent to the leader, and repeated while that is
//! safe. This module must not know what is requested.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use hostd_protocol::{Failure, FailureCode, Member, NodeId};
use openraft::{
    Instant as _, ServerState, async_runtime::WatchReceiver, metrics::RaftServerMetrics,
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use crate::{
    config::ReplicaConfig,
    hold::Hold,
    measure::Measures,
    messages::{Destination, Hello, HelloRejection, NodeInfo, PeerRequest, PeerResponse, Refusal},
    observe,
    peers::Peers,
    raft::{Raft, backlog::Backlog},
    refusal::{no_leader, no_quorum, removed},
    state::State,
    types::{LogId, Membership, Node, Nodes, Standing, StoredMembership, TypeConfig, Vote},
    witness::{Dispute, Witness},
};

/// Time limit for asking a node for its identity or status.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Addresses of other clusters' nodes that are kept until they are asked.
const CALLERS_MAX: usize = 16;

/// The cluster as this node sees it, and the way to its other members.
pub(crate) struct Cluster {
    config: ReplicaConfig,
    /// Random number of this process.
    boot: u64,
    hold: Hold,
    witness: Witness,
    raft: Raft,
    peers: Arc<dyn Peers>,
    state: Arc<State>,
    /// For how many seconds a write of the log has waited for the disk, if that is too long; else 0.
    disk_hung: AtomicU64,
    /// This node is or was a member of its cluster.
    joined: AtomicBool,
    /// Another member has said that this node is removed.
    removed: AtomicBool,
    /// Since its start, this node has heard from a leader, or has tried to ask whether it is removed.
    has_asked: watch::Sender<bool>,
    /// This node is new, and knows no reason against bootstrapping a cluster.
    may_bootstrap: AtomicBool,
    /// Addresses of nodes that have greeted this one, and belong to a cluster that it does not belong to.
    callers: watch::Sender<BTreeSet<String>>,
    leadership: watch::Sender<Leadership>,
    /// The moment of the leader's last message.
    leader_contact: Mutex<Option<Instant>>,
    /// The term in which this node votes since it stepped down because no majority answered; 0 for none.
    stepped_down: AtomicU64,
    backlog: Backlog,
}

impl Cluster {
    pub(crate) fn new(
        config: ReplicaConfig,
        (boot, hold): (u64, Hold),
        raft: Raft,
        peers: Arc<dyn Peers>,
        state: &Arc<State>,
        joined: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            config,
            boot,
            removed: AtomicBool::new(hold.record().is_removed),
            has_asked: watch::Sender::new(!joined),
            hold,
            witness: Witness::default(),
            disk_hung: AtomicU64::new(0),
            raft,
            peers,
            state: Arc::clone(state),
            joined: AtomicBool::new(joined),
            may_bootstrap: AtomicBool::new(false),
            callers: watch::Sender::default(),
            leadership: watch::Sender::new(Leadership::default()),
            leader_contact: Mutex::default(),
            stepped_down: AtomicU64::new(0),
            backlog: Backlog::default(),
        })
    }

    /// This node's number.
    pub(crate) fn id(&self) -> NodeId {
        self.config.id
    }

    /// Random number of this node's data directory.
    pub(crate) fn incarnation(&self) -> u64 {
        self.hold.incarnation()
    }

    /// Who leads; changes can be awaited.
    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Reads what Raft knows now: role, vote, leader, and the newest membership, committed or not.
    pub(crate) fn known<T>(&self, read: impl FnOnce(&RaftServerMetrics<TypeConfig>) -> T) -> T {
        read(&self.raft.server())
    }

    /// Reads the newest membership that Raft knows, committed or not.
    pub(crate) fn members_known<T>(&self, read: impl FnOnce(&Membership) -> T) -> T {
        self.known(|known| read(known.membership_config.membership()))
    }

    /// Whether this node has the beginning of a cluster's log.
    pub(crate) fn is_initialized(&self) -> bool {
        self.known(|known| known.membership_config.log_id().is_some())
    }

    /// Whether this node leads, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        self.known(|known| known.state == ServerState::Leader)
    }

    /// Whether this node is or was a member of the cluster whose log it has.
    pub(crate) fn has_joined(&self) -> bool {
        let joined = &self.joined;
        joined.load(Ordering::Relaxed) || {
            let named = self.is_in(&self.state.applied_membership());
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

    /// Whether this node replaces a member that had its number.
    pub(crate) fn replaces(&self) -> bool {
        self.config.replaces || self.hold.is_moving()
    }

    /// Says whether this node takes part in bootstrapping a cluster, although it would replace a member of an existing one.
    pub(crate) fn offer_bootstrap(&self, is_offered: bool) {
        self.may_bootstrap.store(is_offered, Ordering::Relaxed);
    }

    /// Whether other nodes must not count this one as new. A node that has set its data aside is empty, but not new.
    pub(crate) fn forbids_bootstrap(&self) -> bool {
        self.is_initialized() || (self.replaces() && !self.may_bootstrap.load(Ordering::Relaxed))
    }

    /// Saves the address of a node that belongs to a cluster which this one does not belong to.
    pub(crate) fn note_caller(&self, address: &str) {
        let add = |all: &mut BTreeSet<_>| all.len() < CALLERS_MAX && all.insert(address.to_owned());
        self.callers.send_if_modified(add);
    }

    /// Waits for such addresses, and forgets them.
    pub(crate) async fn take_callers(&self) -> BTreeSet<String> {
        drop(
            self.callers
                .subscribe()
                .wait_for(|all| !all.is_empty())
                .await,
        );
        self.callers.send_replace(BTreeSet::new())
    }

    /// Saves that another member has said that this node is removed.
    pub(crate) fn note_removal(&self) {
        if self.removed.swap(true, Ordering::Relaxed) {
            return;
        }
        tracing::warn!("{}", removed().message);
        if let Err(error) = self.hold.save(|it| it.is_removed = true) {
            tracing::error!(%error, "this node cannot save that it was removed");
        }
    }

    /// Whether another member has said that this node is removed, also to an earlier process.
    pub(crate) fn is_removed(&self) -> bool {
        self.removed.load(Ordering::Relaxed)
    }

    pub(crate) fn has_asked(&self) -> &watch::Sender<bool> {
        &self.has_asked
    }

    /// Fails if this node is removed, or its log says that it is being removed. The next entry may be the last that it gets.
    pub(crate) fn check_not_removed(&self) -> Result<(), Failure> {
        let is_leaving = self.members_known(|members| {
            let own = members.get_node(&self.id());
            own.is_none_or(|own| own.standing == Standing::Leaving)
        });
        if self.is_removed() || (is_leaving && self.has_joined()) {
            return Err(removed());
        }
        Ok(())
    }

    /// Whether this node is meant to vote, and does not count for the majority yet.
    pub(crate) fn awaits_vote(&self) -> bool {
        let applied = self.state.applied_membership();
        let standing = applied
            .membership()
            .get_node(&self.id())
            .map(|it| it.standing);
        !(self.is_in(&applied)
            && (standing == Some(Standing::Learner) || self.state.counts(self.id())))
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

    /// The members without this node.
    pub(crate) fn other_nodes(&self) -> Nodes {
        let mut nodes = self.nodes();
        nodes.remove(&self.id());
        nodes
    }

    /// Asks another node.
    pub(crate) async fn ask(
        &self,
        whom: Destination,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerResponse, Refusal> {
        self.peers.ask(whom, request, within).await
    }

    /// Asks these members at the same time. The responses are sorted by number, with `None` for a member that gives none.
    pub(crate) async fn ask_each(
        &self,
        members: Nodes,
        request: PeerRequest,
        within: Duration,
    ) -> Vec<(NodeId, Option<PeerResponse>)> {
        let responses = members.into_iter().map(|(id, node)| {
            let response = self.ask(
                Destination::Member(id, node.clone()),
                request.clone(),
                within,
            );
            async move {
                let response = response.await;
                if response
                    .as_ref()
                    .is_err_and(|it| HelloRejection::is_other_cluster(&it.failure))
                {
                    self.witness.note_dispute(id, &node, Dispute::OtherCluster);
                }
                (id, response.ok())
            }
        });
        join_all(responses).await
    }

    /// Asks the leader, if that is another node.
    pub(crate) async fn ask_leader_once(
        &self,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerResponse, Refusal> {
        let leads = || Failure::new(FailureCode::NoLeader, "this node leads itself");
        let leader = self.other_leader()?;
        let leader = leader.ok_or_else(|| Refusal::untouched(leads()))?;
        self.ask_leader(leader, request, Instant::now() + within)
            .await
    }

    /// Begins the attempts at a request. If it is `repeatable`, an attempt of unknown outcome is repeated too.
    pub(crate) fn retry(&self, deadline: Instant, repeatable: bool) -> Retry<'_> {
        Retry {
            cluster: self,
            deadline: deadline.min(Instant::now() + self.config.unavailable_after),
            repeatable,
            unknown: None,
        }
    }

    pub(crate) fn with_leader(&self, mut failure: Failure) -> Failure {
        if failure.leader.is_none() {
            failure.leader.clone_from(&self.leadership.borrow().leader);
        }
        self.with_own_cause(failure)
    }

    /// The leader, if it is another node, and `None` if this node leads. An error if no leader is known.
    pub(crate) fn other_leader(&self) -> Result<Option<Leader>, Refusal> {
        if self.is_removed() {
            return Err(Refusal::untouched(removed()));
        }
        let server = self.raft.server();
        if server.state == ServerState::Leader {
            return Ok(None);
        }
        let leader = server.current_leader.filter(|leader| *leader != self.id());
        let leader = leader.and_then(|id| {
            let node = server.membership_config.membership().get_node(&id)?;
            Some(Leader {
                id,
                node: node.clone(),
                term: server.vote.leader_id().term,
            })
        });
        if leader.is_some() {
            return Ok(leader);
        }
        Err(Refusal::untouched(if self.has_stepped_down(&server.vote) {
            no_quorum()
        } else {
            no_leader()
        }))
    }

    /// Whether this node stepped down because no majority answered, and has not voted since.
    pub(crate) fn has_stepped_down(&self, vote: &Vote) -> bool {
        let term = self.stepped_down.load(Ordering::Relaxed);
        term == vote.leader_id().term && term > 0 && !vote.is_committed()
    }

    /// Whether this node, as a leader, has heard from a majority lately.
    pub(crate) fn has_quorum(&self) -> bool {
        if !self.is_leader() {
            return false;
        }
        let alone = self.members_known(|members| members.voter_ids().eq([self.id()]));
        let heard = self.majority_silence();
        alone || heard.is_some_and(|heard| heard < self.config.timing.election_max)
    }

    /// How long ago this leader sent the newest message that a majority has answered; `None` while there is none.
    pub(crate) fn majority_silence(&self) -> Option<Duration> {
        let data = self.raft.data_metrics();
        let sent = data.borrow_watched().last_quorum_acked;
        sent.map(|sent| sent.into_inner().elapsed())
    }

    pub(crate) async fn ask_leader(
        &self,
        leader: Leader,
        request: PeerRequest,
        deadline: Instant,
    ) -> Result<PeerResponse, Refusal> {
        let Leader { id, node, term } = leader;
        let response = self.ask(Destination::Member(id, node), request, remaining(deadline));
        let mut leadership = self.leadership();
        let deposed = async {
            let another = |now: &Leadership| {
                now.term >= term && now.leader.as_ref().is_some_and(|(leader, _)| *leader != id)
            };
            // Ends only with this replica.
            if leadership.wait_for(another).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        // A leader that crashed sends no message, and its connection is closed only after some time.
        tokio::select! {
            response = response => response.map_err(without_leader),
            () = deposed => Err(Refusal::unknown(Failure::new(
                FailureCode::Timeout,
                "another node became leader while the request was under way; its outcome is unknown",
            ))),
        }
    }

    /// Why this node can neither write nor do linearizable reads at present, as far as it knows; `None` if it can.
    pub(crate) fn indecision(&self) -> Option<Failure> {
        self.lack_of_leader().map(|it| self.with_own_cause(it))
    }

    fn lack_of_leader(&self) -> Option<Failure> {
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
        let message = match (self.leader_silence(), self.has_joined()) {
            _ if self.knows_of_removal() => return Some(removed()),
            // A node that reaches no member does not learn of its removal.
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
    pub(crate) fn knows_of_removal(&self) -> bool {
        let own = self.member(self.id());
        let is_leaving = own.is_some_and(|own| own.standing == Standing::Leaving);
        self.is_removed() || (is_leaving && self.heard_leader().is_none())
    }

    /// Index of the first entry that is still in this node's log.
    pub(crate) fn log_begins_at(&self) -> u64 {
        let data = self.raft.data_metrics();
        let data = data.borrow_watched();
        data.purged.as_ref().map_or(0, |purged| purged.index() + 1)
    }

    /// The members as this node knows them, sorted by number.
    pub(crate) fn members(&self) -> Vec<Member> {
        let leader = self.heard_leader().map(|(id, _)| id);
        let member = |(id, node): (NodeId, Node)| Member {
            id,
            address: node.address,
            voter: self.state.counts(id),
            leader: leader == Some(id),
        };
        self.nodes().into_iter().map(member).collect()
    }

    /// The leader and its address, if this node leads or has heard from it lately.
    pub(crate) fn heard_leader(&self) -> Option<(NodeId, String)> {
        let leadership = self.leadership();
        let leadership = leadership.borrow();
        let lately = || {
            let since = self.leader_silence();
            since.is_some_and(|since| since < 2 * self.config.timing.election_max)
        };
        let leader = leadership.leader.as_ref();
        leader.filter(|_| leadership.here || lately()).cloned()
    }

    /// Log index of the last entry that is known to be committed.
    pub(crate) fn committed_index(&self) -> u64 {
        let data = self.raft.data_metrics();
        let data = data.borrow_watched();
        data.cluster_committed
            .as_ref()
            .map_or(0, openraft::LogId::index)
            .max(self.backlog.withheld_index())
    }

    /// Whether this node may stand for election and take over leadership.
    #[hostd_planted::site("stand-for-another")]
    pub(crate) fn may_lead(&self) -> bool {
        self.member_as_of().is_some() && !self.state.quarantined() && self.hold.doubt().is_none()
    }

    pub(crate) async fn identify(&self, address: &str) -> Result<NodeInfo, Failure> {
        self.identify_at(Destination::Address(address.to_owned()))
            .await
    }

    /// As [`Self::identify`], also for a node of another cluster.
    pub(crate) async fn identify_foreign(&self, address: &str) -> Result<NodeInfo, Failure> {
        self.identify_at(Destination::Foreign(address.to_owned()))
            .await
    }

    async fn identify_at(&self, destination: Destination) -> Result<NodeInfo, Failure> {
        match self
            .ask(destination, PeerRequest::Identify, REQUEST_TIMEOUT)
            .await
        {
            Ok(PeerResponse::Identity(info)) => Ok(info),
            Ok(_) => Err(Failure::new(FailureCode::Fault, "it gave another answer")),
            Err(refusal) => Err(refusal.failure),
        }
    }

    /// Publishes which node leads, and passes the members to the transport.
    pub(crate) async fn watch_leadership(self: Arc<Self>, measures: Arc<Measures>) {
        let mut server = self.raft.changes();
        let mut nodes = Nodes::new();
        loop {
            let now = self.nodes();
            if now != nodes {
                self.peers.members_changed(&now);
                nodes = now;
            }
            let leadership = {
                server.mark_unchanged();
                let server = self.raft.server();
                let leader = server.current_leader.map(|leader| {
                    let node = server.membership_config.membership().get_node(&leader);
                    (
                        leader,
                        node.map_or_else(String::new, |node| node.address.clone()),
                    )
                });
                Leadership {
                    leader,
                    here: server.state == ServerState::Leader,
                    term: server.vote.leader_id().term,
                }
            };
            self.leadership.send_if_modified(|known| {
                let changed = *known != leadership;
                let another = known.leader.as_ref().map(|(id, _)| id)
                    != leadership.leader.as_ref().map(|(id, _)| id);
                if another && leadership.leader.is_some() {
                    measures.leader_changed();
                }
                if changed && leadership.here {
                    observe::leads(leadership.term, self.incarnation());
                }
                *known = leadership;
                changed
            });
            if server.changed().await.is_err() {
                return;
            }
        }
    }

    pub(crate) fn config(&self) -> &ReplicaConfig {
        &self.config
    }

    /// What a membership would say about this node.
    pub(crate) fn node(&self) -> Node {
        Node {
            address: self.config.address.clone(),
            incarnation: self.incarnation(),
            standing: Standing::Voter,
        }
    }

    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    pub(crate) fn hold(&self) -> &Hold {
        &self.hold
    }

    pub(crate) fn witness(&self) -> &Witness {
        &self.witness
    }

    /// See [`Hello::cluster`].
    pub(crate) fn lineage(&self) -> Option<String> {
        Some(Hello::cluster_of(
            &self.state.cluster_id()?,
            self.hold.generation(),
        ))
    }

    /// Goes on with this incarnation, which has or has not been a member.
    pub(crate) fn appear_as(&self, incarnation: u64, has_joined: bool) {
        self.hold.appear_as(incarnation);
        self.joined.store(has_joined, Ordering::Relaxed);
    }

    pub(crate) fn note_disk_hung(&self, since: Option<Duration>) {
        self.disk_hung
            .store(since.map_or(0, |it| it.as_secs()), Ordering::Relaxed);
    }

    /// What to say while this node's disk does not finish a write.
    pub(crate) fn hung_disk(&self) -> Option<String> {
        let seconds = self.disk_hung.load(Ordering::Relaxed);
        (seconds > 0).then(|| format!(
            "the disk of node {} has not finished a write for {seconds} s, so it hangs or is full. Check that disk, and use the other \
             nodes meanwhile",
            self.id()
        ))
    }

    /// Replaces the reason why this node knows no leader, if the cause is here and not in the other members.
    fn with_own_cause(&self, mut failure: Failure) -> Failure {
        if matches!(failure.code, FailureCode::NoLeader | FailureCode::NoQuorum)
            && let Some(cause) = self.hold.reason().or_else(|| self.hung_disk())
        {
            failure.message = cause;
        }
        failure
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn peers(&self) -> &dyn Peers {
        &*self.peers
    }

    pub(crate) fn state(&self) -> &Arc<State> {
        &self.state
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// Saves that the leader was heard now.
    pub(crate) fn hear_leader(&self) {
        *self.leader_contact.lock() = Some(Instant::now());
    }

    /// The time since the leader's last message; `None` if there was none yet.
    pub(crate) fn leader_silence(&self) -> Option<Duration> {
        let heard = *self.leader_contact.lock();
        heard.map(|heard| heard.elapsed())
    }

    /// Saves that this node has stepped down for want of a majority, and has voted in this term.
    pub(crate) fn note_stepped_down(&self, term: u64) {
        // Until now, the leader was this node itself.
        self.hear_leader();
        self.stepped_down.store(term, Ordering::Relaxed);
    }
}

/// Pause between two attempts at a request that needs a leader. A change of the leader ends it early.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(25);
/// The least time that an attempt must have.
const ATTEMPT_MIN: Duration = Duration::from_millis(50);

/// Decides whether a request for the leader gets another attempt.
pub(crate) struct Retry<'a> {
    cluster: &'a Cluster,
    deadline: Instant,
    repeatable: bool,
    /// An attempt of unknown outcome. A later attempt that certainly did nothing does not make it certain.
    unknown: Option<Failure>,
}

impl Retry<'_> {
    /// Waits until the next attempt is due. Returns the request's error if there must be none.
    #[hostd_planted::site("forget-open")]
    pub(crate) async fn back_off(&mut self, refusal: Refusal) -> Result<(), Failure> {
        let is_transient = matches!(
            refusal.failure.code,
            FailureCode::NoLeader | FailureCode::NoQuorum
        ) || (self.repeatable && refusal.failure.code == FailureCode::Timeout);
        // An attempt without enough time for an answer would only turn a certain refusal into an unknown outcome.
        let in_time = || Instant::now() + ATTEMPT_MIN < self.deadline;
        let again = is_transient && (refusal.untouched || self.repeatable) && in_time();
        if again {
            let mut leadership = self.cluster.leadership();
            leadership.mark_unchanged();
            // A new leader ends the pause.
            drop(tokio::time::timeout(ATTEMPT_PAUSE, leadership.changed()).await);
        }
        if !refusal.untouched {
            self.unknown = Some(refusal.failure.clone());
        }
        if again && in_time() {
            return Ok(());
        }
        let failure = self.unknown.take().unwrap_or(refusal.failure);
        Err(self.cluster.with_leader(failure))
    }

    /// Repeats an attempt until it succeeds, cannot succeed, or the time is over.
    pub(crate) async fn run<T, F>(mut self, mut attempt: impl FnMut() -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        loop {
            let refusal = match attempt().await {
                Ok(value) => return Ok(value),
                Err(refusal) => refusal,
            };
            self.back_off(refusal).await?;
        }
    }
}

/// The error for a client whose request did not reach the leader. Raft names a leader that crashed until another is elected,
/// so there may be none.
fn without_leader(refusal: Refusal) -> Refusal {
    if !refusal.unreached {
        return refusal;
    }
    tracing::debug!(reason = refusal.failure.message, "the leader was not asked");
    Refusal::untouched(no_leader())
}

/// Another node that leads.
pub(crate) struct Leader {
    id: NodeId,
    node: Node,
    term: u64,
}

/// The time until a deadline.
pub(crate) fn remaining(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

/// The error when a node answers another request than the one that it was asked.
pub(crate) fn misunderstood() -> Refusal {
    Refusal::unknown(Failure::new(
        FailureCode::Fault,
        "the other node gave an unexpected answer",
    ))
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
