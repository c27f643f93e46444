//! Commands that a leader logs by itself: the bootstrap of a new cluster, timers that are due, and steps of background
//! work. Timers and steps wait neither for each other nor for a checkpoint. An idle log does not grow.

use std::{sync::Arc, time::Duration};

use hostd_protocol::{Command, EngineIdentity, Failure, FailureCode, TimeNs};
use tokio::time::Instant;

use super::turns::{CHECK_INTERVAL, REST, Turns};
use super::verdicts::Verdicts;
use crate::{
    cluster::Cluster, messages::Refusal, proposer::Proposer, reads::ReadPath, state::State,
    status::Status,
};

/// The shortest pause between two steps of background work.
const STEP_REST_MIN: Duration = Duration::from_micros(100);

/// The most steps in which a manual clock is advanced.
const ADVANCE_STEPS: TimeNs = 1_000;

/// Logs the leader's own commands.
pub(crate) struct Timekeeper {
    cluster: Arc<Cluster>,
    state: Arc<State>,
    reads: Arc<ReadPath>,
    status: Arc<Status>,
    proposer: Proposer,
}

impl Timekeeper {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        reads: &Arc<ReadPath>,
        status: &Arc<Status>,
        proposer: Proposer,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            state: Arc::clone(cluster.state()),
            reads: Arc::clone(reads),
            status: Arc::clone(status),
            proposer,
        })
    }

    /// Lets a [manual clock](crate::Uptime::for_manual_clock) run from where it is, or holds it there.
    pub(crate) fn run_clock(&self, runs: bool) {
        let (clock, now) = (self.state.clock(), self.state.now());
        clock.hold(now);
        if runs {
            clock.begin(now);
        }
    }

    /// Moves a manual clock forward and holds it there.
    pub(crate) async fn advance_clock(&self, by: Duration) -> Result<(), Failure> {
        let mut time = self.state.now();
        let Ok(end) = i64::try_from(u128::from(time) + by.as_nanos()) else {
            let message = "the clock cannot go beyond the year 2262";
            return Err(Failure::new(FailureCode::InvalidArgument, message));
        };
        let end = end as TimeNs;
        let step = (end - time).div_ceil(ADVANCE_STEPS);
        let due = || self.state.latest().next_timer().filter(|due| *due <= end);
        loop {
            time = due().unwrap_or(end).max(time + step).min(end);
            self.state.clock().hold(time);
            self.log(&Command::Wake).await.map_err(|it| it.failure)?;
            if time == end && due().is_none() {
                return Ok(());
            }
        }
    }

    /// Bootstraps the cluster and fires timers, until the replica stops.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        let mut turns = Turns::new(&self.cluster);
        while self.state.cluster_id().is_none() && turns.lead().await {
            let bootstrapped = self.bootstrap_cluster().await;
            turns.rest(bootstrapped.map(|()| Duration::ZERO)).await;
        }
        while turns.begin().await {
            turns.rest(self.wake().await).await;
        }
    }

    /// Drives migrations and the removal of old data, until the replica stops.
    pub(crate) async fn run_work(self: Arc<Self>) {
        let mut turns = Turns::new(&self.cluster);
        let mut verdicts = Verdicts::default();
        while turns.begin().await {
            turns.rest(self.work(&mut verdicts).await).await;
        }
    }

    /// The first proposal of a cluster's first leader.
    async fn bootstrap_cluster(&self) -> Result<(), Refusal> {
        if self.state.latest().cluster().is_some() {
            return Ok(());
        }
        // An earlier leader's bootstrap entry may be in the log, not yet applied here.
        self.reads.apply_own_log().await?;
        if self.state.latest().cluster().is_some() {
            return Ok(());
        }
        let bootstrap = self.cluster.config().bootstrap.clone();
        // Nodes that bootstrap a cluster together may run different versions of hostd.
        let members = self.status.statuses().await;
        let all_can = |engine: &&EngineIdentity| {
            let mut members = members.iter().filter(|member| member.reachable);
            members.all(|member| member.honours.contains(engine))
        };
        let supported = self.state.supported_versions();
        let engine = supported.iter().rev().find(all_can).or(supported.last());
        let engine = engine.expect("an engine honours at least one").clone();
        tracing::info!(cluster = bootstrap.cluster, "founding the cluster");
        let command = Command::Bootstrap {
            cluster: bootstrap.cluster,
            engine,
            limits: bootstrap.limits,
        };
        let mut proposal = self.proposer.enqueue(&[&command], Vec::new(), None)?;
        drop(proposal.applied().await?);
        Ok(())
    }

    /// Fires the timers that are due, and returns when to check again.
    #[hostd_planted::site("timers-await-checkpoint")]
    async fn wake(&self) -> Result<Duration, Refusal> {
        let Some(due) = self.state.latest().next_timer() else {
            return Ok(CHECK_INTERVAL);
        };
        // A timer can be due at the very moment of a copy, such as the next step of a job.
        if self.state.clock().is_held() {
            return Ok(CHECK_INTERVAL);
        }
        let now = self.state.now();
        if due > now {
            return Ok(Duration::from_nanos(due - now));
        }
        self.log(&Command::Wake).await?;
        // More timers may be due than one `Wake` fires.
        Ok(REST)
    }

    /// Logs steps as long as there is work, and returns when to check again.
    async fn work(&self, verdicts: &mut Verdicts) -> Result<Duration, Refusal> {
        loop {
            verdicts.start(&self.cluster, &self.proposer);
            let has_expired = self
                .state
                .latest()
                .bulk()
                .has_expired_rows(self.state.now());
            if !has_expired && !self.state.latest().has_work() {
                return Ok(CHECK_INTERVAL);
            }
            let begun = Instant::now();
            let rest = match self.log(&Command::Work).await? {
                // The work may be waiting for something.
                0 => REST,
                // Clients get some entries without a step.
                _ => (begun.elapsed() / 4).clamp(STEP_REST_MIN, REST),
            };
            tokio::time::sleep(rest).await;
        }
    }

    /// Runs a command, and returns the bytes that it has changed. It overtakes throttled writes, so it pauses for these
    /// bytes afterwards: a job or a migration can fill the memory as fast as any client.
    async fn log(&self, command: &Command) -> Result<u64, Refusal> {
        let proposer = &self.proposer;
        let mut proposal = proposer.enqueue(&[command], Vec::new(), None)?;
        let added_bytes = proposal.applied().await?.added_bytes;
        proposer.pause_for(added_bytes).await;
        Ok(added_bytes)
    }
}
