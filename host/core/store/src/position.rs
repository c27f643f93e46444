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

/// Log indexes are numbers in JSON, and those of JavaScript are exact only below this.
const INDEX_END: u64 = 1 << 53;

/// A restore skips at most this fraction of the indexes that are left, so that a restored cluster can be restored in turn.
const SKIPPED_FRACTION: u64 = 64;

impl Position {
    /// The least number of log indexes that a restored cluster skips.
    pub const SKIPPED_BY_RESTORE: u64 = 1_000_000_000;

    /// Where the log of a new cluster with this random identity begins, if it has the state at this position.
    ///
    /// The old cluster may have continued, and others may have been restored from the same state. None of them knows of the
    /// others, so each picks one of about 10¹⁴ places for its revisions and session numbers. A clock would not do: it may be
    /// wrong, and clusters that are restored at the same time would run into each other's numbers.
    #[must_use]
    #[hostd_planted::site("restores-begin-alike")]
    pub fn restored_as(self, cluster: &str) -> Self {
        let least = self.index + Self::SKIPPED_BY_RESTORE;
        let places = (INDEX_END.saturating_sub(least) / SKIPPED_FRACTION).max(1);
        let hash = blake3::derive_key("hostd first log index", cluster.as_bytes());
        let random = u64::from_le_bytes(std::array::from_fn(|byte| hash[byte]));
        Self {
            index: least + random % places,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thousand_restores_in_a_row_leave_room_below_the_limit_of_javascript() {
        let mut position = Position { term: 1, index: 7 };
        for cluster in 0..1_000 {
            let next = position.restored_as(&cluster.to_string());
            assert!(next.index >= position.index + Position::SKIPPED_BY_RESTORE);
            position = next;
        }
        assert!(position.index + 1_000_000_000_000 < INDEX_END);
    }
}
