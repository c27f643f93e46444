//! Logs changes of the membership, one at a time.

use std::time::Duration;

use hostd_protocol::{Failure, FailureCode, NodeId};
use openraft::{
    ChangeMembers,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use tokio::time::{Instant, timeout_at};

use crate::{
    cluster::Cluster,
    messages::Refusal,
    refusal::{no_quorum, refusal, stopped},
    types::Node,
};

/// Pause between two checks of learners that catch up, and of changes that wait for another one.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit of a change that no client waits for.
pub(super) const OWN_CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn another_is_under_way() -> Refusal {
    Refusal::untouched(Failure::new(
        FailureCode::Timeout,
        "another change of the membership is under way; try again in a moment",
    ))
}

/// Logs a change. If it needs two steps, it logs both.
pub(super) async fn propose(
    cluster: &Cluster,
    change: ChangeMembers<NodeId, Node>,
    deadline: Instant,
) -> Result<(), Refusal> {
    let raft = cluster.raft();
    loop {
        while under_way(cluster) && Instant::now() + CHECK_INTERVAL < deadline {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        let result = timeout_at(deadline, raft.change_membership(change.clone(), true)).await;
        let error = match result {
            Err(_) if cluster.has_quorum() => {
                return Err(Refusal::unknown(Failure::new(
                    FailureCode::Timeout,
                    "the change was not confirmed in time; look at the members before trying again",
                )));
            }
            Err(_) => {
                let message = format!(
                    "the change was not confirmed in time, and may still take effect: {}",
                    no_quorum().message
                );
                return Err(Refusal::unknown(Failure::new(
                    FailureCode::Timeout,
                    message,
                )));
            }
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(RaftError::Fatal(_))) => return Err(stopped()),
            Ok(Err(RaftError::APIError(error))) => error,
        };
        let wait = matches!(
            error,
            ClientWriteError::ChangeMembershipError(
                ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_)
            )
        );
        if !wait {
            return Err(refusal(error));
        }
        // The caller may try again, because the request is valid.
        if Instant::now() + CHECK_INTERVAL >= deadline {
            return Err(another_is_under_way());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Whether the last change is not committed yet, as far as this node has applied the log. Raft
/// makes one change at a time.
pub(super) fn under_way(cluster: &Cluster) -> bool {
    let newest = cluster.membership_index();
    let applied = cluster.state().applied_membership();
    newest > applied.log_id().as_ref().map(openraft::LogId::index)
}
