//! Reports a node that is far behind in applying its log, and hands its leadership over. Elections compare only logs, so
//! such a node can win one, and all writes would wait until it has caught up.

use std::{sync::Arc, time::Duration};

use hostd_protocol::Health;
use tokio::time::Instant;

use crate::{
    cluster::Cluster,
    membership::{self, Handover},
    pace::Periodic,
    status::Status,
};

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long one attempt to hand leadership over may take.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs as long as the replica does.
pub(crate) async fn watch(cluster: Arc<Cluster>, status: Arc<Status>, handover: Arc<Handover>) {
    let mut news = Periodic::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if status.health() != Health::Lagging {
            continue;
        }
        if news.is_due() {
            let (applied, committed) = (cluster.state().applied_index(), cluster.committed_index());
            tracing::info!(applied, committed, "still catching up with the cluster");
        }
        if cluster.is_leader()
            && let Some(voter) = membership::caught_up_voter(&cluster).await
        {
            let deadline = Instant::now() + HAND_OVER_TIMEOUT;
            if let Err(refusal) = handover.transfer(Some(voter), deadline).await {
                tracing::info!(reason = %refusal.failure, "leadership was not handed over");
            }
        }
    }
}
