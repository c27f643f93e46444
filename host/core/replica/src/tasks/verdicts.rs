//! The leader checks the invariants of migrations that wait for that, one after another, and logs the verdicts. A new
//! leader begins anew.

use std::{sync::Arc, time::Duration};

use hostd_machine::MigrationCheck;
use hostd_protocol::Command;
use tokio::task::JoinSet;

use crate::{
    cluster::Cluster,
    pace::{Work, WriterMode},
    proposer::Proposer,
};

/// Pause after a check that this node could not complete.
const RETRY: Duration = Duration::from_secs(1);

/// Has a task while a migration waits. Dropping it ends the task.
#[derive(Default)]
pub(super) struct Verdicts(JoinSet<()>);

impl Verdicts {
    /// Starts the task, if it is needed and does not run.
    pub(super) fn start(&mut self, cluster: &Arc<Cluster>, proposer: &Proposer) {
        self.0.try_join_next();
        if self.0.is_empty()
            && cluster
                .state()
                .latest()
                .plugins()
                .awaited_verdicts()
                .count()
                > 0
        {
            self.0.spawn(run(Arc::clone(cluster), proposer.clone()));
        }
    }
}

async fn run(cluster: Arc<Cluster>, proposer: Proposer) {
    while cluster.is_leader() {
        let Some(check) = cluster.state().latest().audits().check_migration() else {
            return;
        };
        // This node's own trouble says nothing about the data, so it is no verdict.
        if let Err(reason) = decide(&cluster, &proposer, check).await {
            tracing::warn!(reason, "the check of a migration's invariants begins again");
            tokio::time::sleep(RETRY).await;
        }
    }
}

/// Logs the verdict, unless the migration or this node's leadership ends before.
async fn decide(
    cluster: &Cluster,
    proposer: &Proposer,
    mut check: MigrationCheck,
) -> Result<(), String> {
    let mode = &cluster.config().mode;
    while cluster.is_leader() && check.is_awaited(&cluster.state().latest()) {
        if let WriterMode::Task(pace) = mode {
            // A simulated step takes as long as other work on the disk, so that faults can interrupt it.
            pace.take_time(Work::Checkpoint).await;
        }
        let stepped = mode.beside(move || (check.step(), check)).await;
        let (verdict, rest) = stepped.ok_or("its thread has ended")?;
        if let Some(verdict) = verdict.map_err(|fault| fault.to_string())? {
            let command = Command::MigrationVerdict(verdict);
            let logged = match proposer.enqueue(&[&command], Vec::new(), None) {
                Ok(mut proposal) => proposal.applied().await.map(drop),
                Err(refusal) => Err(refusal),
            };
            return logged.map_err(|refusal| refusal.failure.to_string());
        }
        check = rest;
    }
    Ok(())
}
