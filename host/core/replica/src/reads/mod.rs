//! What a read must see: everything that was acknowledged anywhere before it began.
//!
//! This module must not know what is read.

mod rounds;

use std::sync::{Arc, atomic::Ordering};

use futures_util::{FutureExt, future::BoxFuture, stream::FuturesUnordered};
use hostd_protocol::{Command, Failure, FailureCode};
use openraft::{
    LinearizerOption,
    errors::{LinearizableReadError, RaftError},
};
use tokio::time::{Instant, timeout_at};

use self::rounds::Rounds;
use crate::{
    cluster::{Cluster, misunderstood},
    messages::{PeerRequest, PeerResponse, Refusal},
    raft::{
        apply::quarantined,
        apply_groups::ApplyGroups,
        lease::Lease,
        read_index::{SendHeartbeat, majority_accepts},
    },
    refusal::{no_leader, no_quorum, not_leader, stopped},
    state::State,
    types::{Vote, term_and_index},
    writes::WritePath,
};

/// Rounds of the read index that may overlap. A read waits about a sixteenth of a round trip for its round to begin.
const READ_ROUNDS_MAX: u32 = 16;

/// Lets linearizable reads wait for the read index, or the present time.
pub(crate) struct ReadPath {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    writes: Arc<WritePath>,
    lease: Arc<Lease>,
    heartbeats: SendHeartbeat,
    apply_groups: Arc<ApplyGroups>,
    read_indexes: Arc<Rounds<u64>>,
    ticks: Arc<Rounds<()>>,
}

impl ReadPath {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        writes: &Arc<WritePath>,
        lease: &Arc<Lease>,
        heartbeats: SendHeartbeat,
        apply_groups: &Arc<ApplyGroups>,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            writes: Arc::clone(writes),
            lease: Arc::clone(lease),
            heartbeats,
            apply_groups: Arc::clone(apply_groups),
            read_indexes: Rounds::new(READ_ROUNDS_MAX),
            ticks: Rounds::new(1),
        })
    }

    /// Waits until everything acknowledged before this call, anywhere in the cluster, is visible in [`crate::Replica::views`]
    /// here.
    pub(crate) async fn read_barrier(self: &Arc<Self>, deadline: Instant) -> Result<(), Failure> {
        if self.state.quarantined() {
            return Err(quarantined());
        }
        let shown = self.state.latest().position();
        if shown.is_some_and(|shown| self.lease.read_index(shown) == Some(shown.index))
            && self.state.is_served()
        {
            return Ok(());
        }
        self.catch_up(deadline).await
    }

    /// Whether a lease or a majority confirms that a term has not ended. A paused machine can be wrong about that.
    pub(crate) async fn confirms_term(self: &Arc<Self>, term: u64, deadline: Instant) -> bool {
        (self.lease.holds_in(term) || self.read_index_once(deadline).await.is_ok())
            && self.cluster.leadership().borrow().term == term
    }

    #[inline(never)]
    #[hostd_planted::site("read-before-apply")]
    fn catch_up(self: &Arc<Self>, deadline: Instant) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let index = self
                .cluster
                .retry(deadline, true)
                .run(|| self.read_index_once(deadline))
                .await?;
            let mut applied = self.state.progress().applied_next.clone();
            let reached = applied.wait_for(|next| *next > index && self.state.is_served());
            match timeout_at(deadline, reached).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(stopped().failure),
                Err(_) => {
                    self.state.check_served()?;
                    Err(Failure::new(
                        FailureCode::Timeout,
                        "this node did not catch up with the leader in time; try again, or ask another node",
                    ))
                }
            }
        })
    }

    /// Logs an entry with the present time and waits until this node has applied it.
    pub(crate) async fn log_time(self: &Arc<Self>, deadline: Instant) -> Result<(), Failure> {
        let reads = Arc::clone(self);
        let round = self.ticks.get(move || {
            let reads = Arc::clone(&reads);
            async move { reads.log_time_once().await }
        });
        match timeout_at(deadline, round).await {
            Ok(logged) => logged.map_err(|refusal| self.cluster.with_leader(refusal.failure)),
            Err(_) => Err(Failure::new(
                FailureCode::Timeout,
                "this read must log the present time first, and that took too long",
            )),
        }
    }

    async fn log_time_once(self: &Arc<Self>) -> Result<(), Refusal> {
        let deadline = Instant::now() + self.cluster.config().unavailable_after;
        let begun = self.state.clock().now();
        let ended = async {
            // It also fires timers that are due, which would happen anyway. No machine rejects it.
            drop(self.writes.write(Command::Wake, deadline).await?);
            // A follower answers a write before it has applied it. Without the time, it cannot tell whether it has.
            let applied = self.state.progress().time.load(Ordering::Relaxed);
            if begun.is_some_and(|begun| applied >= begun) {
                return Ok(());
            }
            self.read_barrier(deadline).await
        };
        ended.await.map_err(Refusal::untouched)
    }

    /// Index of the last entry that a read must see which begins now.
    pub(crate) async fn read_index_once(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<u64, Refusal> {
        let shown = self.state.latest().position();
        if let Some(index) = shown.and_then(|shown| self.lease.read_index(shown)) {
            return Ok(index);
        }
        self.apply_groups.note_client();
        let reads = Arc::clone(self);
        let round = self.read_indexes.get(move || {
            let reads = Arc::clone(&reads);
            async move { reads.read_index_round().await }
        });
        timeout_at(deadline, round)
            .await
            .unwrap_or_else(|_| Err(Refusal::untouched(no_quorum())))
    }

    /// One round that confirms the leadership, for all reads that wait.
    #[hostd_planted::site("follower-reads")]
    async fn read_index_round(&self) -> Result<u64, Refusal> {
        match self.cluster.other_leader()? {
            None => self.read_index_here().await,
            Some(leader) => {
                let deadline = Instant::now() + self.cluster.config().timing.election_max * 2;
                match self
                    .cluster
                    .ask_leader(leader, PeerRequest::ReadIndex, deadline)
                    .await?
                {
                    PeerResponse::ReadIndex(index) => Ok(index),
                    _ => Err(misunderstood()),
                }
            }
        }
    }

    #[hostd_planted::site("skip-read-index", "old-answer-confirms")]
    pub(crate) async fn read_index_here(&self) -> Result<u64, Refusal> {
        // openraft answers at once if a majority was alive lately. That confirms nothing.
        let option = LinearizerOption::new(None, true)
            .with_wait_timeout(self.cluster.config().timing.election_max);
        match self.cluster.raft().get_read_log_id(option).await {
            Ok((read, _)) => {
                let term = term_and_index(read.log_id()).0;
                self.confirm_leadership(term).await?;
                // The only voter needs no answers, so its lease begins here.
                self.lease.renew();
                Ok(read.index())
            }
            Err(RaftError::APIError(error)) => Err(Refusal::untouched(match error {
                LinearizableReadError::ForwardToLeader(forward) => not_leader(&forward),
                LinearizableReadError::QuorumNotEnough(_) => no_quorum(),
            })),
            Err(RaftError::Fatal(_)) => Err(stopped()),
        }
    }

    /// Sends the other voters a heartbeat, and waits until a majority has accepted this node as the leader of `term`.
    async fn confirm_leadership(&self, term: u64) -> Result<(), Refusal> {
        let members = self.cluster.known(|known| {
            let is_current = known.vote.leader_id().term <= term;
            is_current.then(|| Arc::clone(&known.membership_config))
        });
        let members = members.ok_or_else(|| Refusal::untouched(no_leader()))?;
        let (members, own) = (members.membership(), self.cluster.id());
        let (vote, answers) = (Vote::new_committed(term, own), FuturesUnordered::new());
        for id in members.voter_ids().filter(|id| *id != own) {
            if let Some(node) = members.get_node(&id) {
                answers.push((self.heartbeats)(id, node, vote).map(move |accepts| (id, accepts)));
            }
        }
        let mut terms = self.cluster.raft().changes();
        let deposed = async { drop(terms.wait_for(|now| *now > term).await) };
        tokio::select! {
            biased;
            accepts = majority_accepts(members.get_joint_config(), own, answers) => {
                accepts.then_some(()).ok_or_else(|| Refusal::untouched(no_quorum()))
            }
            () = deposed => Err(Refusal::untouched(no_leader())),
        }
    }

    /// Waits until this node has applied everything that was in its log when it became leader.
    pub(crate) async fn apply_own_log(&self) -> Result<(), Refusal> {
        let index = self.read_index_here().await?;
        let mut applied = self.state.progress().applied_next.clone();
        match applied.wait_for(|next| *next > index).await {
            Ok(_) => Ok(()),
            Err(_) => Err(stopped()),
        }
    }
}
