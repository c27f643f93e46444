//! Nodes over a network that can be cut, with temporary directories.

use std::{path::Path, sync::Arc, time::Duration};

use hostd_protocol::NodeId;
use hostd_replica::{Formation, Replica, ReplicaConfig, Timing, WriterMode};

use super::{as_tasks, config, directory_of, log_to_stderr, memory::Hub, open, until_voters};

pub struct Cluster {
    pub hub: Hub,
    pub root: tempfile::TempDir,
    mode: WriterMode,
    timing: Timing,
}

pub fn address(id: NodeId) -> String {
    format!("node-{id}:1")
}

pub fn join(through: &[NodeId], learner: bool) -> Formation {
    Formation::Join {
        through: through.iter().map(|id| address(*id)).collect(),
        learner,
    }
}

impl Cluster {
    /// Pauses the clock, and runs the nodes as tasks. Time then passes only while all of them wait, so no election and
    /// no timeout depends on the speed of the machine.
    pub fn paused() -> Self {
        tokio::time::pause();
        Self::new(as_tasks(), Timing::default())
    }

    /// Nodes with threads and a real clock, as in production. Their election timeout is longer than any test, so the
    /// first leader stays.
    pub fn on_threads() -> Self {
        let timing = Timing::with_election_timeout(Duration::from_hours(1));
        Self::new(WriterMode::Thread, timing)
    }

    pub fn new(mode: WriterMode, timing: Timing) -> Self {
        log_to_stderr();
        Self {
            hub: Hub::default(),
            root: tempfile::tempdir().unwrap(),
            mode,
            timing,
        }
    }

    pub fn config(&self, id: NodeId, directory: &Path) -> ReplicaConfig {
        ReplicaConfig {
            mode: self.mode.clone(),
            timing: self.timing,
            unavailable_after: self.timing.election_timeout() * 10,
            ..config(id, &address(id), directory)
        }
    }

    pub async fn start(&self, id: NodeId) -> Replica {
        self.start_in(id, &directory_of(self.root.path(), id), false)
            .await
    }

    /// Starts a node. If it `replaces`, it replaces the member with its number.
    pub async fn start_in(&self, id: NodeId, directory: &Path, replaces: bool) -> Replica {
        let mut settings = self.config(id, directory);
        settings.replaces = replaces;
        let transport = Arc::new(self.hub.transport(id, &address(id)));
        open(settings, directory, transport).await.unwrap()
    }

    /// Starts a node and lets it join through node 1.
    pub async fn join(&self, id: NodeId) -> Replica {
        let replica = self.start(id).await;
        replica.form(join(&[1], false)).await.unwrap();
        replica
    }

    pub async fn three(&self) -> [Replica; 3] {
        let first = self.start(1).await;
        first.form(Formation::Alone).await.unwrap();
        let second = self.join(2).await;
        let third = self.join(3).await;
        for replica in [&first, &second, &third] {
            until_voters(replica, 3).await;
        }
        [first, second, third]
    }
}
