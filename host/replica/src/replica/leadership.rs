//! Publishes who leads, and the first fault of this node.

use std::{fmt, future::Future};

use openraft::{ServerState, async_runtime::WatchReceiver};
use tokio::sync::watch;

use super::handle::{Leadership, Replica};
use crate::{observe, raft::apply::ApplyFault, types::Nodes};

/// openraft panics in its own task if its storage or another node breaks a rule.
const RAFT_PANICKED: &str = "Raft has stopped at an assertion, which is printed above. Nothing was lost. Start this \
     node again; if it stops again, start it with --recover";

impl Replica {
    /// Waits until this node has a fault of its own, and returns the reason. From then on nothing is acknowledged. The
    /// process should end and be started again.
    pub async fn fault(&self) -> String {
        self.fault_of().await
    }

    /// As [`Replica::fault`], without a reference to the replica.
    pub fn fault_of(&self) -> impl Future<Output = String> + Send + 'static {
        let mut fault = self.inner.fault.subscribe();
        async move { first_fault(&mut fault).await }
    }

    /// Stops Raft. [`Replica::fault`] returns the reason.
    pub(crate) async fn give_up(&self, reason: &impl fmt::Display) {
        self.inner.fault.send_if_modified(|fault| {
            let first = fault.is_none();
            fault.get_or_insert_with(|| reason.to_string());
            first
        });
        // It may have stopped before.
        drop(self.inner.raft.shutdown().await);
    }
}

/// Publishes which node leads, and passes the members to the transport.
pub(crate) async fn watch_leadership(replica: Replica) {
    let mut server = replica.inner.raft.server_metrics();
    let mut nodes = Nodes::new();
    loop {
        let now = replica.nodes();
        if now != nodes {
            replica.inner.peers.members_changed(&now);
            nodes = now;
        }
        let leadership = {
            let server = server.borrow_and_update();
            let leader = server.current_leader.map(|leader| {
                let node = server.membership_config.membership().get_node(&leader);
                (
                    leader,
                    node.map_or_else(String::new, |node| node.address.clone()),
                )
            });
            Leadership {
                leader,
                here: server.state == ServerState::Leader,
                term: server.vote.leader_id().term,
            }
        };
        replica.inner.leadership.send_if_modified(|known| {
            let changed = *known != leadership;
            let another = known.leader.as_ref().map(|(id, _)| id)
                != leadership.leader.as_ref().map(|(id, _)| id);
            if another && leadership.leader.is_some() {
                replica.inner.measures.leader_changed();
            }
            if changed && leadership.here {
                observe::leads(leadership.term, replica.incarnation());
            }
            *known = leadership;
            changed
        });
        if server.changed().await.is_err() {
            return;
        }
    }
}

/// Publishes the first fault of any part.
pub(crate) async fn watch_faults(replica: Replica) {
    let mut writer = replica.inner.writer.fault();
    let mut apply = replica.inner.progress.fault.clone();
    let mut server = replica.inner.raft.server_metrics();
    let raft_ended = async {
        while server.changed().await.is_ok() {}
        let metrics = replica.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics
            .running_state
            .as_ref()
            .err()
            .map(ToString::to_string)
    };
    let fault = tokio::select! {
        biased;
        fault = first_fault(&mut apply) => match fault {
            ApplyFault::Damaged(_) | ApplyFault::Io(_) => format!("{}: {fault}", replica.inner.config.state_file.display()),
            _ => fault.to_string(),
        },
        fault = first_fault(&mut writer) => fault,
        fault = raft_ended => fault.unwrap_or_else(|| RAFT_PANICKED.into()),
    };
    replica.inner.lease.end_before(u64::MAX);
    replica.inner.fault.send_if_modified(|known| {
        let first = known.is_none();
        known.get_or_insert(fault);
        first
    });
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
