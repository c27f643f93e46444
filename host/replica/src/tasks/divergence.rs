//! Finds the node whose state differs from the majority's, and quarantines it.
//!
//! A checkpoint entry carries the digest of the checkpoint before it, but only once a majority of
//! the voters has reported the same one. A node that then finds another digest in its own state is in
//! the minority. A leader that finds a majority agreeing on another digest than its own is in the
//! minority itself. Either way that node quarantines itself: it serves no reads, does not lead,
//! and stays so over restarts until a snapshot replaces its state.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use hostd_protocol::{Health, NodeId, entry::CheckpointDigest, hex};
use tokio::time::Instant;

use crate::{
    cluster::Cluster,
    membership::Handover,
    messages::{Destination, PeerRequest, PeerResponse},
    raft::log_store::{Fact, LogStore},
    types::Node,
};

/// How long a checkpoint waits for the voters' reports about the one before.
const REPORT_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a checkpoint waits for voters that are still writing the one before, and how often it asks them.
const LAG_TIMEOUT: Duration = Duration::from_secs(5);
const LAG_POLL: Duration = Duration::from_millis(20);
/// How long a node in the minority tries to hand leadership over at a time.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// What the voters' digests of one checkpoint say.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// A majority has this node's digest.
    Agreed,
    /// A majority has another one.
    InMinority,
    /// Too few have reported yet, or no state has a majority.
    Unknown,
}

/// Counts the voters' reports, this leader's among them.
fn judge<'a>(own: &str, others: impl Iterator<Item = &'a str>, voters: usize) -> Verdict {
    let mut counts: HashMap<&str, usize> = HashMap::from([(own, 1)]);
    for digest in others {
        *counts.entry(digest).or_default() += 1;
    }
    let majority = voters / 2 + 1;
    if counts[own] >= majority {
        Verdict::Agreed
    } else if counts.values().any(|count| *count >= majority) {
        Verdict::InMinority
    } else {
        Verdict::Unknown
    }
}

/// A voter's digest of the checkpoint at `index`. Calls `on_lag` if it has to wait for the voter's disk.
async fn report(
    cluster: &Cluster,
    (id, node): (NodeId, Node),
    index: u64,
    on_lag: &(dyn Fn() + Sync),
) -> Option<String> {
    let deadline = Instant::now() + LAG_TIMEOUT;
    loop {
        let asked = Destination::Member(id, node.clone());
        let answer = cluster
            .ask(asked, PeerRequest::Status, REPORT_TIMEOUT)
            .await;
        let Ok(PeerResponse::Status(status)) = answer else {
            return None;
        };
        if status.checkpoint >= index
            || status.health == Health::NoSpace
            || Instant::now() >= deadline
        {
            return (status.checkpoint == index).then_some(status.digest);
        }
        // The others may be a majority without it.
        tokio::time::sleep(LAG_POLL).await;
        on_lag();
    }
}

/// The digest of this node's last checkpoint, if a majority of the voters has the same. It waits until they have
/// written it, and calls `on_lag` if followers keep it waiting.
pub(crate) async fn agreed(
    cluster: &Cluster,
    on_lag: &(dyn Fn() + Sync),
) -> Option<CheckpointDigest> {
    let applied = *cluster.state().progress().checkpoint.borrow();
    let durable = cluster.state().progress().durable_at(applied).await?;
    let index = durable.position?.index;
    let own = hex(&durable.digest);

    let voters = cluster.state().voters();
    let mut reports: FuturesUnordered<_> = cluster
        .nodes()
        .into_iter()
        .filter(|(id, _)| *id != cluster.id() && voters.contains(id))
        .map(|voter| report(cluster, voter, index, on_lag))
        .collect();
    let mut digests: Vec<String> = Vec::new();
    let judge_all = |digests: &[String]| {
        let others = digests.iter().map(String::as_str);
        // A learner's own digest counts too, so it needs one more for a majority.
        let extra = 2 * usize::from(!voters.contains(&cluster.id()) && !cluster.is_leader());
        judge(&own, others, voters.len() + extra)
    };
    let mut verdict = judge_all(&digests);
    while verdict == Verdict::Unknown
        && let Some(report) = reports.next().await
    {
        digests.extend(report);
        verdict = judge_all(&digests);
    }
    match verdict {
        Verdict::Agreed => Some(CheckpointDigest {
            index,
            digest: durable.digest,
        }),
        Verdict::InMinority => {
            tracing::error!(
                index,
                "this node's state differs from the majority's at the last checkpoint"
            );
            cluster.state().quarantine().await;
            None
        }
        Verdict::Unknown => {
            if digests.iter().any(|digest| *digest != own) {
                tracing::error!(
                    index,
                    "the voters' states differ, and no state has a majority"
                );
            }
            None
        }
    }
}

/// Keeps a node whose state is wrong from leading, and remembers that it is. Runs until the
/// replica stops.
pub(crate) async fn watch(cluster: Arc<Cluster>, handover: Arc<Handover>, log: LogStore) {
    let mut diverged = cluster.state().progress().diverged.clone();
    loop {
        let wrong = *diverged.borrow_and_update();
        if let Err(error) = log.note(Fact::Quarantined, wrong).await {
            tracing::error!(%error, "this node cannot save whether it is quarantined");
        }
        let changed = if wrong && cluster.is_leader() {
            let deadline = Instant::now() + HAND_OVER_TIMEOUT;
            if let Err(refusal) = handover.transfer(None, deadline).await {
                tracing::warn!(reason = %refusal.failure, "a quarantined leader could not hand leadership over");
            }
            tokio::time::timeout(REPORT_TIMEOUT, diverged.changed())
                .await
                .unwrap_or(Ok(()))
        } else {
            diverged.changed().await
        };
        if changed.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_majority_is_right() {
        let judge = |others: &[&str], voters| judge("own", others.iter().copied(), voters);
        assert_eq!(judge(&[], 1), Verdict::Agreed);
        assert_eq!(judge(&["own"], 3), Verdict::Agreed);
        assert_eq!(judge(&["own", "other"], 3), Verdict::Agreed);
        assert_eq!(judge(&["other", "other"], 3), Verdict::InMinority);
        assert_eq!(judge(&["other"], 3), Verdict::Unknown);
        assert_eq!(judge(&["other"], 2), Verdict::Unknown);
        assert_eq!(judge(&["one", "another"], 3), Verdict::Unknown);
        assert_eq!(judge(&["other", "other", "other"], 5), Verdict::InMinority);
    }
}
