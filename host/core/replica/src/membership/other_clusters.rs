//! What follows if a node of another cluster, with the same CA, has the address of a member.
//!
//! A member that has lost its disk may bootstrap an empty cluster at its old address. That one must stop, and the old one must
//! stay. It is the other way round only if an operator has restored the other cluster, which its log indexes show.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use hostd_machine::Position;
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT},
    faults::Faults,
    messages::{Hello, HelloRejection, Inquiry},
    types::is_clone,
};

/// Exists in the directory of a node that has stopped as a duplicate. It has addresses of the older cluster, one on each line.
pub const DUPLICATE_FILE: &str = "duplicate";

/// After this time, a cluster of several nodes does not stop for an older one. That may be a forgotten disk.
const NEW_FOR: Duration = Duration::from_hours(1);

/// The pause between two questions to nodes of other clusters.
const PAUSE: Duration = Duration::from_millis(500);

/// Waits for nodes of a cluster whose member has this node's number and address, and another directory. Returns their addresses.
pub(crate) async fn until_claimed(cluster: &Cluster) -> Vec<String> {
    loop {
        let claims = claims(cluster, cluster.take_callers().await).await;
        if !claims.is_empty() {
            return claims;
        }
        sleep(PAUSE).await;
    }
}

async fn claims(cluster: &Cluster, callers: BTreeSet<String>) -> Vec<String> {
    let mut claims = Vec::new();
    for address in callers {
        if let Ok(info) = cluster.identify_foreign(&address).await
            && let Some(member) = info.members.get(&cluster.id())
            && member.address == cluster.config().address
            && member.incarnation != cluster.incarnation()
        {
            claims.push(address);
        }
    }
    claims
}

/// Stops this node if its cluster is new, and the members of another one call it as one of theirs.
#[hostd_planted::site("duplicate-keeps-serving")]
pub(crate) async fn stop_if_duplicate(cluster: Arc<Cluster>, faults: Arc<Faults>, was_empty: bool) {
    let started = Instant::now();
    cluster.state().bootstrapped().await;
    // A node that joins gets the entry that bootstrapped its cluster too, but is not among the first members.
    let is_founder = was_empty && cluster.member_as_of() == Some(0);
    loop {
        let callers = cluster.take_callers().await;
        let is_restored = cluster.membership_index() >= Some(Position::SKIPPED_BY_RESTORE);
        let is_new = (is_founder && started.elapsed() < NEW_FOR)
            || (cluster.is_alone() && cluster.other_nodes().is_empty());
        if is_new && !is_restored {
            let claims = claims(&cluster, callers).await;
            if let Some(first) = claims.first() {
                let file = cluster.config().state_file.with_file_name(DUPLICATE_FILE);
                if let Err(error) = hostd_files::replace_file(&file, &claims.join("\n"), 0o600) {
                    tracing::error!(%error, "this node cannot save that it is a duplicate");
                }
                return faults
                    .give_up(&crate::advice::duplicate(first, &file))
                    .await;
            }
        }
        sleep(PAUSE).await;
    }
}

/// Addresses where nodes of a restored cluster answer, unless a node of this one answers. With `only_later`, that cluster must
/// be restored from this one, or from a state that is about as new, and must not be a clone.
pub(crate) async fn superseded_by(
    cluster: &Cluster,
    mut addresses: Vec<String>,
    only_later: bool,
) -> Vec<String> {
    addresses.extend(cluster.nodes().into_values().map(|node| node.address));
    addresses.sort();
    addresses.dedup();
    addresses.retain(|address| *address != cluster.config().address);
    let answers = join_all(addresses.iter().map(|address| cluster.identify(address))).await;
    if answers
        .iter()
        .flatten()
        .any(|info| info.joined && info.id != cluster.id())
    {
        return Vec::new();
    }
    let own = if only_later {
        cluster.state().applied_index()
    } else {
        0
    };
    let mut restored = Vec::new();
    for (address, answer) in addresses.into_iter().zip(answers) {
        if answer.as_ref().is_err_and(HelloRejection::is_other_cluster)
            && let Ok(other) = cluster.identify_foreign(&address).await
            && other.membership > Some(own + Position::SKIPPED_BY_RESTORE / 2)
            && !(only_later && has_clone(cluster, &address).await)
        {
            restored.push(address);
        }
    }
    restored
}

async fn has_clone(cluster: &Cluster, address: &str) -> bool {
    let own = Hello::of_probe(cluster.id(), &cluster.config().address, cluster.boot());
    let found = cluster
        .peers()
        .probe(address, &own, Inquiry::default(), REQUEST_TIMEOUT)
        .await;
    // Without an answer, it may be one.
    found.is_some_and(|all| {
        all.iter()
            .all(|it| it.cluster.as_deref().is_none_or(is_clone))
    })
}
