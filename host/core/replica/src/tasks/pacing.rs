//! Keeps a leader that is busy with expensive writes from running ahead of its followers. If they are slower, they would fall behind
//! for as long as a spike lasts, and their clients would wait for all of that, in no queue that could shed them.
//!
//! It must not know which writes wait.

use std::{ops::Range, sync::Arc, time::Duration};

use tokio::time::sleep;

use crate::{
    cluster::Cluster,
    messages::{PeerRequest, PeerResponse},
    proposer::Proposer,
};

/// How often the followers are asked, and the length of a pause. So the leader keeps at least half of its speed.
const TICK: Duration = Duration::from_millis(50);

/// The lags for which the leader pauses, in entries. A smaller one is at most twice the entries under way. A follower with a
/// larger one is stuck or catches up after an outage, and its health sends clients elsewhere.
const WAITED_FOR: Range<u64> = 9..1_000;

/// While expensive writes wait, pauses them whenever a follower falls behind.
pub(crate) async fn keep(cluster: Arc<Cluster>, proposer: Proposer) {
    loop {
        proposer.until_busy().await;
        let (own, mut voters) = (cluster.state().applied_index(), cluster.other_nodes());
        voters.retain(|id, _| cluster.state().counts(*id));
        let answers = cluster.ask_each(voters, PeerRequest::Status, TICK).await;
        let is_behind = answers.iter().any(|(_, answer)| {
            matches!(answer, Some(PeerResponse::Status(it)) if WAITED_FOR.contains(&own.saturating_sub(it.applied)))
        });
        if is_behind {
            proposer.pause(TICK).await;
        }
        sleep(TICK).await;
    }
}
