//! What a read must see: everything that was acknowledged anywhere before it began.

use std::{sync::atomic::Ordering, time::Duration};

use futures_util::future::BoxFuture;
use hostd_machine::QueryTime;
use hostd_protocol::{Command, Failure, FailureCode, TimeNs};
use openraft::{
    LinearizerOption,
    async_runtime::WatchReceiver,
    errors::{LinearizableReadError, RaftError},
};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{handle::Replica, leader::misunderstood};
use crate::{
    messages::{PeerRequest, PeerResponse, Refusal},
    raft::{apply::quarantined, read_index::Message},
    refusal::{NO_LEADER, no_quorum, not_leader, stopped},
    types::term_and_index,
};

impl Replica {
    /// Waits until everything acknowledged before this call, anywhere in the cluster, is visible
    /// in [`Replica::views`] here. A leader with a lease that has applied everything does not wait.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), Failure> {
        if self.quarantined() {
            return Err(quarantined());
        }
        let shown = self.inner.views.latest().position();
        if shown.is_some_and(|shown| self.inner.lease.read_index(shown) == Some(shown.index)) {
            return Ok(());
        }
        self.catch_up(deadline).await
    }

    /// Whether a lease or a majority confirms that a term has not ended. Unlike a read, it does not wait until the log is applied.
    pub async fn confirms_term(&self, term: u64, deadline: Instant) -> bool {
        self.read_index_once(deadline).await.is_ok() && self.leadership().borrow().term == term
    }

    #[inline(never)]
    #[hostd_planted::site("read-before-apply")]
    fn catch_up(&self, deadline: Instant) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let index = self
                .retry(deadline, true)
                .run(|| self.read_index_once(deadline))
                .await?;
            let mut applied = self.inner.progress.applied_next.clone();
            let reached = applied.wait_for(|next| *next > index);
            match timeout_at(deadline, reached).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(_)) => Err(stopped().failure),
                Err(_) => Err(Failure::new(
                    FailureCode::Timeout,
                    "this node did not catch up with the leader in time; try again, or ask another node",
                )),
            }
        })
    }

    /// The time for a linearizable read that begins now. The state that it reads may be older.
    pub fn read_time(&self) -> QueryTime {
        // A node that does not know the time yet cannot exclude any time.
        QueryTime::UpTo(self.inner.clock.latest().unwrap_or(TimeNs::MAX))
    }

    /// Logs an entry with the present time and waits until this node has applied it. The time of [`Replica::views`] is then
    /// not before this call. Concurrent callers share one entry.
    #[inline(never)]
    pub fn log_time(&self, deadline: Instant) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let replica = self.clone();
            let round = self.inner.ticks.get(move || {
                let replica = replica.clone();
                async move { replica.log_time_once().await }
            });
            match timeout_at(deadline, round).await {
                Ok(logged) => logged.map_err(|refusal| self.with_leader(refusal.failure)),
                Err(_) => Err(Failure::new(
                    FailureCode::Timeout,
                    "this read must log the present time first, and that took too long",
                )),
            }
        })
    }

    async fn log_time_once(&self) -> Result<(), Refusal> {
        let deadline = Instant::now() + self.inner.config.unavailable_after;
        let begun = self.inner.clock.now();
        let ended = async {
            // It also fires timers that are due, which would happen anyway. No machine rejects it.
            drop(self.write(Command::Wake, deadline).await?);
            // A follower answers a write before it has applied it. Without the time, it cannot tell whether it has.
            let applied = self.inner.progress.time.load(Ordering::Relaxed);
            if begun.is_some_and(|begun| applied >= begun) {
                return Ok(());
            }
            self.read_barrier(deadline).await
        };
        ended.await.map_err(Refusal::untouched)
    }

    /// Index of the last entry that a read must see which begins now.
    pub(crate) async fn read_index_once(&self, deadline: Instant) -> Result<u64, Refusal> {
        let shown = self.inner.views.latest().position();
        if let Some(index) = shown.and_then(|shown| self.inner.lease.read_index(shown)) {
            return Ok(index);
        }
        self.inner.apply_groups.note_client();
        let replica = self.clone();
        let round = self.inner.reads.get(move || {
            let replica = replica.clone();
            async move { replica.read_index_round().await }
        });
        timeout_at(deadline, round)
            .await
            .unwrap_or_else(|_| Err(Refusal::untouched(no_quorum())))
    }

    /// One round that confirms the leadership, for all reads that wait.
    #[hostd_planted::site("follower-reads")]
    async fn read_index_round(&self) -> Result<u64, Refusal> {
        match self.other_leader()? {
            None => self.read_index_here().await,
            Some(leader) => {
                let deadline = Instant::now() + self.inner.config.timing.election_max * 2;
                match self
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
        let number = self.inner.lease.acknowledgements.next_number();
        // openraft sends heartbeats at once, and fails if no majority is alive.
        let option = LinearizerOption::new(Some(Duration::ZERO), true)
            .with_wait_timeout(self.inner.config.timing.election_max);
        match self.inner.raft.get_read_log_id(option).await {
            Ok((read, _)) => {
                let term = term_and_index(read.log_id()).0;
                self.confirm_leadership(Message { term, number }).await?;
                // The only voter needs no answers, so its lease begins here.
                self.inner.lease.renew();
                Ok(read.index())
            }
            Err(RaftError::APIError(error)) => Err(Refusal::untouched(match error {
                LinearizableReadError::ForwardToLeader(forward) => not_leader(&forward),
                LinearizableReadError::QuorumNotEnough(_) => no_quorum(),
            })),
            Err(RaftError::Fatal(_)) => Err(stopped()),
        }
    }

    /// Waits until a majority has accepted this leader's message, or a later one.
    async fn confirm_leadership(&self, first: Message) -> Result<(), Refusal> {
        let deadline = Instant::now() + self.inner.config.unavailable_after;
        let mut acknowledged = self.inner.lease.acknowledgements.subscribe();
        let mut server = self.inner.raft.server_metrics();
        loop {
            let voters = self.known(|known| {
                let is_current = known.vote.leader_id().term <= first.term;
                let members = known.membership_config.membership();
                is_current.then(|| members.get_joint_config().clone())
            });
            let Some(voters) = voters else {
                return Err(Refusal::untouched(Failure::new(
                    FailureCode::NoLeader,
                    NO_LEADER,
                )));
            };
            if acknowledged
                .borrow_and_update()
                .confirms(first, &voters, self.id())
            {
                return Ok(());
            }
            tokio::select! {
                biased;
                _ = acknowledged.changed() => {}
                changed = server.changed() => changed.map_err(|_| stopped())?,
                () = sleep_until(deadline) => return Err(Refusal::untouched(no_quorum())),
            }
        }
    }

    /// Waits until this node has applied everything that was in its log when it became leader.
    pub(crate) async fn apply_own_log(&self) -> Result<(), Refusal> {
        let index = self.read_index_here().await?;
        let mut applied = self.inner.progress.applied_next.clone();
        match applied.wait_for(|next| *next > index).await {
            Ok(_) => Ok(()),
            Err(_) => Err(stopped()),
        }
    }
}
