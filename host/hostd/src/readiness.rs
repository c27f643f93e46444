//! Whether a node has finished its start, so that a rollout may stop the next one: it has its plugins, has caught up, and counts
//! for the majority. That is decided once for each process. It must not know how a node starts.

use std::sync::Arc;
use std::time::Duration;

use hostd_replica::Replica;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a node tries to reach a majority before it says why it cannot.
const ATTEMPT: Duration = Duration::from_secs(5);

/// What a node still waits for. Clones share it.
#[derive(Clone)]
pub(crate) struct Readiness(Arc<watch::Sender<Option<String>>>);

impl Default for Readiness {
    fn default() -> Self {
        let first = "this node is joining its cluster, or installing its plugins";
        Self(Arc::new(watch::Sender::new(Some(first.into()))))
    }
}

impl Readiness {
    /// `None` once the start is finished.
    pub(crate) fn problem(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    pub(crate) fn wait_for(&self, reason: &str) {
        self.0
            .send_if_modified(|known| known.replace(reason.into()).as_deref() != Some(reason));
    }

    pub(crate) fn finish(&self) {
        self.0.send_replace(None);
    }

    /// Waits until the start is finished. `waiting` gets each reason that lasts for a moment.
    pub(crate) async fn until_finished(&self, mut waiting: impl FnMut(&str)) {
        let (mut state, mut told) = (self.0.subscribe(), None);
        let moment = Duration::from_millis(500);
        while tokio::time::timeout(moment, state.wait_for(Option::is_none))
            .await
            .is_err()
        {
            if let Some(reason) = self.problem().filter(|it| told.as_ref() != Some(it)) {
                waiting(&reason);
                told = Some(reason);
            }
        }
    }
}

/// Why the cluster cannot rely on this node yet. It has caught up if it gets all that was acknowledged `within` this time: during
/// a longer wait, it has fallen behind again.
#[hostd_planted::site("ready-before-vote")]
pub(crate) async fn problem(replica: &Replica, within: Duration) -> Option<String> {
    let begun = Instant::now();
    if let Err(failure) = replica.read_barrier(begun + ATTEMPT).await {
        // A node that was removed while it was down hears of that only if it asks.
        let removal = replica
            .is_removed(Vec::new())
            .await
            .then(|| replica.indecision())
            .flatten();
        let reason = removal.map(|it| it.message);
        let reason = reason.or_else(|| replica.old_version().filter(|_| !replica.is_held()));
        return Some(reason.unwrap_or(failure.message));
    }
    if begun.elapsed() > within {
        return Some("this node is catching up with the leader".into());
    }
    replica
        .awaits_vote()
        .then(|| "this node does not vote yet; it does once it is in sync".into())
}
