//! Keeps a follower answering while it has many entries to apply.
//!
//! openraft queues a command for the machine at each commit, and answers nobody while that queue is full. So a follower
//! that is far behind does not tell Raft of further commits. Their entries wait in the log, and become one command when
//! the machine has nearly caught up: each heartbeat repeats the commit. To learn of a commit late is always safe.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::types::LogId;

/// Commits are withheld while Raft has queued more entries than this for the machine.
const QUEUED_ENTRIES_MAX: u64 = 1_200;

/// The commits that Raft was not told of.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    withheld_index: AtomicU64,
}

impl Backlog {
    /// What Raft is told of a leader's commit.
    pub(crate) fn admit(&self, commit: Option<LogId>, queued_entries: u64) -> Option<LogId> {
        if queued_entries <= QUEUED_ENTRIES_MAX {
            return commit;
        }
        self.withheld_index
            .fetch_max(commit?.index(), Ordering::Relaxed);
        None
    }

    /// Log index of the newest commit that was withheld; 0 for none.
    pub(crate) fn withheld_index(&self) -> u64 {
        self.withheld_index.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn commits_are_withheld_only_while_the_queue_is_long() {
        let backlog = Backlog::default();
        let admit = |index, queued| backlog.admit(Some(log_id(1, index)), queued);
        let admitted = (0..9_000).filter_map(|index| admit(index, index));
        assert_eq!(admitted.max(), Some(log_id(1, QUEUED_ENTRIES_MAX)));
        assert_eq!(backlog.withheld_index(), 8_999);
        assert_eq!(admit(8_999, 5), Some(log_id(1, 8_999)));
    }
}
