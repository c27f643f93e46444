//! Hands leadership over if the leader's disk is slow. While the other voters are a majority, no write waits for this
//! disk. But if one of them failed, all would.

use std::{sync::Arc, time::Duration};

use crate::{cluster::Cluster, membership::Handover, raft::log_store::LogWriter};

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two attempts to hand leadership over.
const HAND_OVER: Duration = Duration::from_secs(5);

/// A disk that takes so long for one write is reported.
const HUNG_AFTER: Duration = Duration::from_secs(3);

/// Checks the log's writer as long as the replica runs.
pub(crate) async fn watch(cluster: Arc<Cluster>, handover: Arc<Handover>, writer: Arc<LogWriter>) {
    let time_limit = cluster.config().timing.election_max * 2;
    let mut applied = cluster.state().applied_index();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let before = std::mem::replace(&mut applied, cluster.state().applied_index());
        let waits = writer.waits();
        cluster.note_disk_hung(waits.filter(|it| *it >= HUNG_AFTER));
        // The other nodes have written more entries to their disks, while this one is still busy.
        let outrun = waits.is_some_and(|waits| waits >= time_limit) && applied > before;
        if !outrun || !cluster.is_leader() {
            continue;
        }
        tracing::warn!("this node's disk is slow; leadership goes to a node whose disk is not");
        handover.hand_over(HAND_OVER).await;
        tokio::time::sleep(HAND_OVER).await;
    }
}
