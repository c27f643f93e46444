//! How a node learns that it was removed.
//!
//! The leader sends a removed node nothing more, so that node keeps old data and old access rules. It must not serve them. A
//! voter that is in touch finds its removal in its log. Every other node must ask, and saves the answer for its next start.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::{propose::CHECK_INTERVAL, replace::number_in_use_by};
use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT},
    hold::Doubt,
};

/// Pause between two questions.
const PAUSE: Duration = Duration::from_millis(500);

/// Asks the members whenever this node hears from no leader. Runs until it is removed, or the replica stops.
pub(crate) async fn watch_removal(cluster: Arc<Cluster>) {
    // A node that is held dials nobody. One that only looks for its twin is released in a moment.
    let mut doubts = cluster.hold().doubts();
    let released = async { drop(doubts.wait_for(|it| *it != Some(Doubt::Twin)).await) };
    let _ = timeout(2 * REQUEST_TIMEOUT, released).await;
    while !cluster.is_removed() {
        if cluster.heard_leader().is_none() && cluster.hold().doubt().is_none() {
            let heard = async {
                while cluster.heard_leader().is_none() {
                    sleep(CHECK_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                _ = is_removed(&cluster, cluster.hold().named().to_vec()) => {}
                () = heard => {}
            }
        }
        cluster.has_asked().send_replace(true);
        sleep(PAUSE).await;
    }
    cluster.has_asked().send_replace(true);
}

/// Whether the cluster has removed this node, or given its number to another directory.
pub(crate) async fn is_removed(cluster: &Cluster, mut addresses: Vec<String>) -> bool {
    if cluster.is_removed() || !cluster.has_joined() {
        return cluster.is_removed();
    }
    addresses.extend(cluster.nodes().into_values().map(|node| node.address));
    addresses.sort();
    addresses.dedup();
    addresses.retain(|address| *address != cluster.config().address);
    let answers = join_all(addresses.iter().map(|address| cluster.identify(address))).await;
    let replaced = number_in_use_by(cluster.id(), "");
    let is_removed = answers.into_iter().any(|answer| match answer {
        Ok(info) => {
            let member = info.members.get(&cluster.id());
            info.id != cluster.id()
                // The first members may be those of another cluster, which has no identity yet.
                && info.membership > Some(0)
                && info.membership >= cluster.membership_index()
                && member.is_none_or(|member| member.incarnation != cluster.incarnation())
        }
        // A member refuses the greeting of a directory that its newer membership has replaced.
        Err(failure) => failure.message.contains(&replaced),
    });
    if is_removed {
        cluster.note_removal();
    }
    is_removed
}
