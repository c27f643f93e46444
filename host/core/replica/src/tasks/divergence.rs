//! Finds the node whose state differs from the majority's, and quarantines it.
//!
//! When a node has written a checkpoint, it asks the voters for their digests, until a majority of them has the same one. If
//! that is not its own, the node quarantines itself: it serves no reads, does not lead, and stays so over restarts until a
//! snapshot replaces its state.
//!
//! A voter reports only its newest checkpoint. So the leader also puts the majority's digest into the next checkpoint's entry,
//! for nodes that are behind.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use hostd_machine::Durable;
use hostd_protocol::{Health, NodeId, backoff::ExponentialBackoff, entry::CheckpointDigest, hex};
use tokio::time::Instant;

use crate::{
    cluster::Cluster,
    membership::Handover,
    messages::{Destination, PeerRequest, PeerResponse},
    raft::log_store::{Fact, LogStore},
    types::{LogId, Node},
};

/// How long a checkpoint waits for the voters' reports about the one before.
const REPORT_TIMEOUT: Duration = Duration::from_millis(250);
/// The longest pause before a node without a verdict asks again.
const RETRY_MAX: Duration = Duration::from_secs(1);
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
    /// The digests differ, and none has a majority so far.
    Split,
    /// Too few have reported.
    Unknown,
}

/// Counts the digests that voters have reported. This node's own is among them only if it votes.
fn judge(own: &str, reported: &[String], voters: usize) -> Verdict {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for digest in reported {
        *counts.entry(digest).or_default() += 1;
    }
    match counts.iter().find(|(_, count)| **count > voters / 2) {
        Some((digest, _)) if *digest == own => Verdict::Agreed,
        Some(_) => Verdict::InMinority,
        None if reported.iter().any(|digest| digest != own) => Verdict::Split,
        None => Verdict::Unknown,
    }
}

/// A voter's digest of the checkpoint at `index`. Calls `on_lag` if it has to wait for the voter's disk.
async fn report(
    cluster: &Cluster,
    (id, node): (NodeId, Node),
    index: u64,
    within: Duration,
    on_lag: &(dyn Fn() + Sync),
) -> Option<String> {
    let deadline = Instant::now() + LAG_TIMEOUT;
    loop {
        let asked = Destination::Member(id, node.clone());
        let answer = cluster.ask(asked, PeerRequest::Status, within).await;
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

fn digest_of(durable: &Durable) -> Option<CheckpointDigest> {
    Some(CheckpointDigest {
        index: durable.position?.index,
        digest: durable.digest,
    })
}

/// Asks the voters about a checkpoint of this node, and quarantines it if it is in the minority. Each answer may take as
/// long as `within`.
async fn compare(
    cluster: &Cluster,
    checkpoint: CheckpointDigest,
    within: Duration,
    on_lag: &(dyn Fn() + Sync),
) -> Verdict {
    let (own, voters) = (hex(&checkpoint.digest), cluster.state().voters());
    let mut reports: FuturesUnordered<_> = cluster
        .other_nodes()
        .into_iter()
        .filter(|(id, _)| voters.contains(id))
        .map(|voter| report(cluster, voter, checkpoint.index, within, on_lag))
        .collect();
    let mut digests = Vec::from_iter(voters.contains(&cluster.id()).then(|| own.clone()));
    let mut verdict = judge(&own, &digests, voters.len());
    while matches!(verdict, Verdict::Unknown | Verdict::Split)
        && let Some(report) = reports.next().await
    {
        digests.extend(report);
        verdict = judge(&own, &digests, voters.len());
    }
    if verdict == Verdict::InMinority {
        cluster.state().quarantine(checkpoint).await;
    }
    verdict
}

/// The digest of this node's last checkpoint, if a majority of the voters has the same. It waits until they have
/// written it, and calls `on_lag` if followers keep it waiting.
pub(crate) async fn agreed(
    cluster: &Cluster,
    on_lag: &(dyn Fn() + Sync),
) -> Option<CheckpointDigest> {
    let applied = *cluster.state().progress().checkpoint.borrow();
    let own = digest_of(&cluster.state().progress().durable_at(applied).await?)?;
    (compare(cluster, own, REPORT_TIMEOUT, on_lag).await == Verdict::Agreed).then_some(own)
}

/// Compares each checkpoint that this node writes, and the one with which it starts. Runs until the replica stops.
#[hostd_planted::site("await-second-checkpoint", "archive-unconfirmed-rows")]
pub(crate) async fn compare_each(cluster: Arc<Cluster>) {
    let mut durable = cluster.state().progress().durable.clone();
    loop {
        let own = digest_of(&durable.borrow_and_update());
        if let Some(own) = own {
            tokio::select! {
                biased;
                changed = durable.changed() => if changed.is_ok() { continue },
                () = until_verdict(&cluster, own) => {}
            }
        }
        if durable.changed().await.is_err() {
            return;
        }
    }
}

async fn until_verdict(cluster: &Cluster, own: CheckpointDigest) {
    let within = 2 * cluster.config().timing.election_max;
    let (mut backoff, mut is_split) = (ExponentialBackoff::new(LAG_POLL, RETRY_MAX), false);
    while !cluster.state().quarantined() {
        if knows_voters(cluster) {
            match compare(cluster, own, within, &|| {}).await {
                Verdict::Agreed | Verdict::InMinority => return,
                Verdict::Split if !std::mem::replace(&mut is_split, true) => tracing::error!(
                    index = own.index,
                    "the voters' states differ, and no state has a majority"
                ),
                Verdict::Split | Verdict::Unknown => {}
            }
        }
        tokio::time::sleep(backoff.next_pause()).await;
    }
}

/// Whether the applied voters are the newest ones, and no change is under way. A majority of earlier voters may be a
/// minority by now.
fn knows_voters(cluster: &Cluster) -> bool {
    let applied = cluster.state().applied_membership();
    applied.log_id().as_ref().map(LogId::index) == cluster.membership_index()
        && applied.membership().get_joint_config().len() == 1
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
        let judge = |reported: &str, voters| {
            let reported: Vec<_> = reported.split_whitespace().map(String::from).collect();
            judge("own", &reported, voters)
        };
        assert_eq!(judge("own", 1), Verdict::Agreed);
        assert_eq!(judge("own own", 3), Verdict::Agreed);
        assert_eq!(judge("own other own", 3), Verdict::Agreed);
        assert_eq!(judge("own other other", 3), Verdict::InMinority);
        assert_eq!(judge("own", 3), Verdict::Unknown);
        assert_eq!(judge("own other", 3), Verdict::Split);
        assert_eq!(judge("own other", 2), Verdict::Split);
        assert_eq!(judge("own one another", 3), Verdict::Split);
        assert_eq!(judge("own other other", 4), Verdict::Split);
        assert_eq!(judge("own other other other", 5), Verdict::InMinority);
        // At a learner.
        assert_eq!(judge("", 1), Verdict::Unknown);
        assert_eq!(judge("other", 1), Verdict::InMinority);
        assert_eq!(judge("other", 3), Verdict::Split);
        assert_eq!(judge("other other", 3), Verdict::InMinority);
    }
}
