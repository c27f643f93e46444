//! The position of an entry in the log.
//!
//! It must not know: what the log contains, and who writes it.

use serde::{Deserialize, Serialize};

/// A log entry's identity: Raft's log id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    /// The term in which a leader proposed it. A term has at most one leader.
    pub term: u64,
    /// Its position in the log.
    pub index: u64,
}

impl Position {
    /// The number of log indexes that a restored cluster skips. The old cluster may have continued after the
    /// snapshot. If the new one used the same revisions for other changes, clients that have seen the old ones
    /// would miss them. `etcdutl snapshot restore --bump-revision` does the same.
    pub const SKIPPED_BY_RESTORE: u64 = 1_000_000_000;
}
