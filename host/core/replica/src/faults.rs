//! Publishes the first fault of this node, whichever part has met it. It must not know what follows from a fault.

use std::{fmt, future::Future, sync::Arc};

use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use crate::{
    cluster::Cluster,
    raft::{lease::Lease, log_store::LogWriter},
};

/// openraft panics in its own task if its storage or another node breaks a rule.
const RAFT_PANICKED: &str = "Raft has stopped at an assertion, which is printed above. Nothing was lost. Start this \
     node again; if it stops again, start it with --recover";

/// The first fault of this node.
pub(crate) struct Faults {
    cluster: Arc<Cluster>,
    fault: watch::Sender<Option<String>>,
}

impl Faults {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            fault: watch::Sender::new(None),
        })
    }

    /// As [`crate::Replica::fault`], without a reference to the replica.
    pub(crate) fn fault_of(&self) -> impl Future<Output = String> + Send + 'static {
        let mut fault = self.fault.subscribe();
        async move { first_fault(&mut fault).await }
    }

    /// Stops Raft. [`crate::Replica::fault`] returns the reason.
    pub(crate) async fn give_up(&self, reason: &impl fmt::Display) {
        self.publish(reason.to_string());
        // It may have stopped before.
        drop(self.cluster.raft().shutdown().await);
    }

    /// Publishes the first fault of any part.
    pub(crate) async fn watch_faults(self: Arc<Self>, writer: Arc<LogWriter>, lease: Arc<Lease>) {
        let mut writer = writer.fault();
        let mut apply = self.cluster.state().progress().fault.clone();
        let mut server = self.cluster.raft().changes();
        let raft_ended = async {
            while server.changed().await.is_ok() {}
            let metrics = self.cluster.raft().metrics();
            let metrics = metrics.borrow_watched();
            metrics
                .running_state
                .as_ref()
                .err()
                .map(ToString::to_string)
        };
        let fault = tokio::select! {
            biased;
            fault = first_fault(&mut apply) => fault.explain(self.cluster.config()),
            fault = first_fault(&mut writer) => fault,
            fault = raft_ended => fault.unwrap_or_else(|| RAFT_PANICKED.into()),
        };
        lease.end_before(u64::MAX);
        self.publish(fault);
    }

    fn publish(&self, fault: String) {
        self.fault.send_if_modified(|known| {
            let first = known.is_none();
            known.get_or_insert(fault);
            first
        });
    }
}

async fn first_fault<T: Clone>(fault: &mut watch::Receiver<Option<T>>) -> T {
    let met = match fault.wait_for(Option::is_some).await {
        Ok(fault) => fault.clone(),
        Err(_) => None,
    };
    match met {
        Some(met) => met,
        // This part has ended without a fault.
        None => std::future::pending().await,
    }
}
