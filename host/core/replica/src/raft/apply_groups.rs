//! Lets a follower apply entries in groups while none of its clients waits for them.
//!
//! Each commit that Raft learns of wakes the apply thread and publishes a view, which costs more than a small entry does.
//! So a follower ignores a commit that comes soon after another, if its message also has an entry that is not committed
//! yet: the leader will report that entry's commit too, so no timer is needed. To learn of a commit late is always safe.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use crate::types::LogId;

/// How long commits are deferred after one that was not.
const GROUP_TIME: Duration = Duration::from_millis(4);
/// How long no commit is deferred after a client's request.
const CLIENT_TIME: Duration = Duration::from_secs(1);

/// Decides which commits wait for a later message.
#[derive(Debug, Default)]
pub(crate) struct ApplyGroups {
    last_commit: Mutex<Option<Instant>>,
    last_client: Mutex<Option<Instant>>,
    /// Each [`NewViews`] has a clone.
    subscribers: Arc<()>,
}

/// Notifies of published views. While one exists, this node applies each entry as soon as it can.
#[derive(Debug)]
pub struct NewViews {
    applied_next: watch::Receiver<u64>,
    _subscriber: Arc<()>,
}

impl NewViews {
    /// Waits for a view that was published after the last call.
    ///
    /// # Errors
    /// The replica has stopped.
    pub async fn changed(&mut self) -> Result<(), watch::error::RecvError> {
        self.applied_next.changed().await
    }
}

impl ApplyGroups {
    /// Notes that a client reads or writes at this node.
    pub(crate) fn note_client(&self) {
        *self.last_client.lock() = Some(Instant::now());
    }

    pub(crate) fn subscribe(&self, applied_next: watch::Receiver<u64>) -> NewViews {
        NewViews {
            applied_next,
            _subscriber: Arc::clone(&self.subscribers),
        }
    }

    /// Whether to ignore the commit in a message with this last entry.
    pub(crate) fn defers(&self, commit: Option<LogId>, last_entry: Option<LogId>) -> bool {
        let now = Instant::now();
        let has_clients = Arc::strong_count(&self.subscribers) > 1
            || self
                .last_client
                .lock()
                .is_some_and(|at| now < at + CLIENT_TIME);
        let mut last_commit = self.last_commit.lock();
        let is_early = last_commit.is_some_and(|at| now < at + GROUP_TIME);
        let defers = is_early && last_entry > commit && !has_clients;
        if !defers {
            *last_commit = Some(now);
        }
        defers
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::types::log_id;

    fn defers(groups: &ApplyGroups, last_entry: Option<u64>) -> bool {
        groups.defers(Some(log_id(1, 5)), last_entry.map(|index| log_id(1, index)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_is_deferred_briefly_and_only_if_another_will_follow() {
        let groups = ApplyGroups::default();
        assert!(!defers(&groups, Some(6)));
        advance(GROUP_TIME / 2).await;
        assert!(defers(&groups, Some(6)));
        advance(GROUP_TIME / 2).await;
        assert!(!defers(&groups, Some(6)));
        assert!(!defers(&groups, Some(5)));
        assert!(!defers(&groups, None));
    }

    #[tokio::test(start_paused = true)]
    async fn no_commit_is_deferred_at_a_node_with_clients() {
        let groups = ApplyGroups::default();
        let defers_second = || defers(&groups, None) || defers(&groups, Some(6));
        groups.note_client();
        assert!(!defers_second());
        advance(CLIENT_TIME).await;
        let views = groups.subscribe(watch::channel(0).1);
        assert!(!defers_second());
        drop(views);
        assert!(defers_second());
    }
}
