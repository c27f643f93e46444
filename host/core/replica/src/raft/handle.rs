//! The handle of the running Raft.
//!
//! openraft's server metrics include the time of the leader's last message, so on a follower they change with every
//! entry. The tasks that wait for a new role or membership must not wake that often.

use std::{ops::Deref, sync::Arc};

use hostd_protocol::NodeId;
use openraft::{
    Config, ConfigError, RaftNetworkFactory,
    async_runtime::{Watch, WatchReceiver},
    errors::RaftError,
    metrics::RaftServerMetrics,
    network::NetSnapshot,
    type_config::alias::{WatchOf, WatchReceiverOf},
};
use tokio::sync::watch;

use super::{
    log_store::LogStore,
    state_machine::{SnapshotData, StateMachine},
};
use crate::types::TypeConfig;

type Metrics = RaftServerMetrics<TypeConfig>;
type MetricsReceiver = WatchReceiverOf<TypeConfig, Metrics>;
type Borrowed<'a> = <WatchOf<TypeConfig> as Watch>::Ref<'a, Metrics>;

/// This node's term. Notifies of every change of vote, role, leader or members, and closes when Raft stops.
pub(crate) type Terms = watch::Receiver<u64>;

/// Raft, running hostd's machine.
#[derive(Clone)]
pub(crate) struct Raft {
    inner: openraft::Raft<TypeConfig, StateMachine>,
    /// Always reads what Raft has published last.
    server: MetricsReceiver,
    terms: Terms,
}

impl Raft {
    /// Applies the committed entries. Raft begins to work when `run` is called.
    pub(crate) async fn build<N>(
        id: NodeId,
        config: Arc<Config>,
        network: impl FnOnce(Terms) -> N,
        log: LogStore,
        machine: StateMachine,
    ) -> Result<Self, RaftError<TypeConfig, ConfigError>>
    where
        N: RaftNetworkFactory<TypeConfig>,
        N::Network: NetSnapshot<TypeConfig, SnapshotData = SnapshotData>,
    {
        let (changes, terms) = watch::channel(0);
        let raft = openraft::Raft::build(id, config, network(terms.clone()), log, machine).await?;
        tokio::spawn(publish_changes(raft.server_metrics(), changes));
        let server = raft.server_metrics();
        Ok(Self {
            inner: raft,
            server,
            terms,
        })
    }

    /// Notifies of changes of [`Self::server`]. A message of the leader does not count as one.
    pub(crate) fn changes(&self) -> Terms {
        self.terms.clone()
    }

    /// Vote, role, leader and members at this moment. Raft waits while the result exists.
    pub(crate) fn server(&self) -> Borrowed<'_> {
        self.server.borrow_watched()
    }
}

impl Deref for Raft {
    type Target = openraft::Raft<TypeConfig, StateMachine>;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

/// Ends when Raft stops.
async fn publish_changes(mut metrics: MetricsReceiver, changes: watch::Sender<u64>) {
    let mut published = None;
    while metrics.changed().await.is_ok() {
        let now = Metrics {
            last_leader_contact: None,
            ..metrics.borrow_and_update().clone()
        };
        if published.as_ref() != Some(&now) {
            changes.send_replace(now.vote.leader_id.term);
            published = Some(now);
        }
    }
}
