//! Raises the cluster version once all members support a newer one.
//!
//! During a rolling upgrade, all nodes run the cluster version that the oldest of them supports. The leader asks which
//! versions the others support, and logs the change. A member that does not support it would have to stop. So a
//! member that does not answer delays the change, even a learner. Nothing happens for a few seconds after the
//! membership or the leader has changed, because a member that is being replaced is missing for a moment.
//!
//! A cluster below [`VERSION_OLDEST_SERVED`] changes to that version at once, and a majority is enough: the greeting has refused
//! every peer that lacks it. That cannot happen before an election, because only a leader knows which entries are committed, and
//! those must be applied under the version that logged them.

use std::{sync::Arc, time::Duration};

use hostd_protocol::{Command, EngineIdentity, cluster_version::VERSION_OLDEST_SERVED};
use tokio::time::{Instant, timeout};

use super::{checkpointer::Checkpoints, turns::Turns};
use crate::{
    cluster::Cluster, membership::MemberChanges, messages::Refusal, proposer::Proposer,
    status::Status,
};

/// Pause between two checks of the members' supported versions, while this node leads.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long the membership and the leader must have been the same. A node that is being replaced asks to join more
/// often than this.
const SETTLED: Duration = Duration::from_secs(3);
/// How long the change may take before other changes of the membership continue.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Raises the cluster version.
pub(crate) struct Upgrader {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) status: Arc<Status>,
    pub(crate) changes: Arc<MemberChanges>,
    pub(crate) checkpoints: Arc<Checkpoints>,
    pub(crate) proposer: Proposer,
}

impl Upgrader {
    /// Runs until the replica stops. Only the leader does anything.
    pub(crate) async fn keep_raising(self) {
        self.leave_old_version().await;
        let mut server = self.cluster.raft().changes();
        let mut known = self.term_and_membership();
        let mut since = Instant::now();
        loop {
            let now = self.term_and_membership();
            if now != known {
                (known, since) = (now, Instant::now());
            }
            let alive = if self.cluster.is_leader() {
                if since.elapsed() >= SETTLED
                    && let Err(refusal) = self.raise(known).await
                {
                    tracing::debug!(reason = %refusal.failure, "the cluster version cannot rise yet");
                }
                timeout(CHECK_INTERVAL, server.changed())
                    .await
                    .map_or(true, |changed| changed.is_ok())
            } else {
                server.changed().await.is_ok()
            };
            if !alive {
                return;
            }
        }
    }

    /// Changes to the oldest version that is served, if the cluster has an older one. A follower may wait here until it leads.
    async fn leave_old_version(&self) {
        let state = self.cluster.state();
        state.bootstrapped().await;
        if let Some(reason) = state.old_version() {
            tracing::info!("{reason}");
        }
        let mut supported = state.supported_versions().into_iter();
        let Some(engine) = supported.find(|it| it.rules == VERSION_OLDEST_SERVED) else {
            return;
        };
        let mut turns = Turns::new(&self.cluster);
        while turns.lead().await && !state.is_served() {
            tracing::info!(%engine, "the cluster changes to the oldest version that this hostd serves");
            if let Err(refusal) = self.change_to(engine.clone(), ()).await {
                tracing::debug!(reason = %refusal.failure, "the change is not complete");
                turns.rest(Err(refusal)).await;
            }
        }
    }

    /// The term, and the index of the entry that made the membership.
    fn term_and_membership(&self) -> (u64, Option<u64>) {
        let term = self.cluster.leadership().borrow().term;
        (term, self.cluster.membership_index())
    }

    /// Logs the change to the newest version that all members support, if the current one is older. Does nothing if term
    /// or membership differ from `known`.
    async fn raise(&self, known: (u64, Option<u64>)) -> Result<(), Refusal> {
        let Some(engine) = self.next().await else {
            return Ok(());
        };
        // Checks again, now that no node can join or be replaced meanwhile.
        let changing = self.changes.turn(Instant::now() + CHECK_INTERVAL).await?;
        if self.next().await.as_ref() != Some(&engine) || self.term_and_membership() != known {
            return Ok(());
        }
        tracing::info!(%engine, "all members support a newer cluster version: the cluster changes to it");
        self.change_to(engine, changing).await
    }

    /// Logs a version and a checkpoint. `guard` is held until the version is applied.
    async fn change_to(&self, engine: EngineIdentity, guard: impl Send) -> Result<(), Refusal> {
        let mut proposal =
            self.proposer
                .enqueue(&[&Command::Engine { engine }], Vec::new(), None)?;
        // Changes of the membership wait for this one, but not if a majority cannot be reached.
        match timeout(ANSWER_TIMEOUT, proposal.applied()).await {
            Ok(answer) => drop(answer?),
            Err(_) => return Ok(()),
        }
        drop(guard);
        // So a hostd that no longer supports the old version can start from the state on disk.
        self.checkpoints.make_checkpoint().await
    }

    /// The newest version that all members support, if the current one is older.
    #[hostd_planted::site("rules-unasked")]
    async fn next(&self) -> Option<EngineIdentity> {
        let newer: Vec<EngineIdentity> = {
            let view = self.cluster.state().latest();
            let runs = view.runs()?.rules;
            let honours = view.honours().iter().rev();
            honours
                .take_while(|known| known.rules > runs)
                .cloned()
                .collect()
        };
        if newer.is_empty() {
            return None;
        }
        let members = self.status.statuses().await;
        newer.into_iter().find(|engine| {
            let mut members = members.iter();
            members.all(|member| member.honours.contains(engine))
        })
    }
}
