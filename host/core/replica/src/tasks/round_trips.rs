//! Records the round trips to the other members, and warns if they are too long for the election timeout.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{cluster::Cluster, measure::Measures};

/// How often they are recorded.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A round trip is reported once it was too long so many times in a row. A large transfer makes it long for a while.
const TOO_LONG_TIMES: u32 = 30;

/// Records the round trips to peers as long as the replica runs.
pub(crate) async fn watch(cluster: Arc<Cluster>, measures: Arc<Measures>) {
    let timeout = cluster.config().timing.election_timeout();
    let mut too_long = BTreeMap::<_, u32>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let round_trips = cluster.peers().round_trips();
        let members = cluster.nodes();
        let mut peers = measures.round_trips.lock();
        peers.retain(|peer, _| members.contains_key(peer));
        for (peer, took) in round_trips {
            if members.contains_key(&peer) {
                peers.entry(peer).or_default().observe(took);
                let times = too_long.entry(peer).or_default();
                *times = if took * 4 > timeout {
                    times.saturating_add(1)
                } else {
                    0
                };
                if *times == TOO_LONG_TIMES {
                    tracing::warn!(
                        peer,
                        round_trip = ?took,
                        "a member is so far away that elections are slow or fail. Start all nodes with --election-timeout {}s",
                        (took * 5).as_secs() + 1
                    );
                }
            }
        }
    }
}
