//! Records how far the log has got, so that an old copy of a disk is noticed later: what the other members have had on their
//! disks, and on this node's disk what is committed.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::WatchReceiver;

use crate::{cluster::Cluster, raft::log_store::LogWriter};

const PAUSE: Duration = Duration::from_millis(500);

/// Runs until the replica stops.
pub(crate) async fn watch(cluster: Arc<Cluster>, writer: Arc<LogWriter>) {
    let mut before = (None, 0);
    loop {
        tokio::time::sleep(PAUSE).await;
        let hold = cluster.hold();
        // A confirmation that has come too late must not confirm a copy of this directory.
        if hold.doubt().is_none() && !hold.is_moving() {
            drop(hold.use_confirmation());
        }
        let committed = cluster.committed_index();
        let mut seen = Vec::new();
        if let Some(progress) = &cluster.raft().data_metrics().borrow_watched().replication {
            let matched = progress
                .iter()
                .filter_map(|(id, it)| Some((*id, it.as_ref()?.index())));
            seen.extend(matched.map(|(id, index)| (id, index.min(committed))));
        }
        // A leader may commit an entry before it is on its own disk, but not for long.
        let is_heard = cluster.leader_silence().is_some_and(|it| it < PAUSE / 2);
        let leader = cluster.heard_leader().filter(|_| is_heard).map(|it| it.0);
        seen.extend(
            leader
                .filter(|_| leader == before.0)
                .map(|id| (id, before.1)),
        );
        for (id, index) in seen {
            if let Some(node) = cluster.member(id) {
                cluster
                    .witness()
                    .note_acknowledged(id, node.incarnation, index);
            }
        }
        // The commit index is saved with the next entry. Without one, the last write would never count as committed here.
        if committed == before.1 {
            writer.commit_waiting();
        }
        before = (leader, committed);
    }
}
