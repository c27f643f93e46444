//! Erasure: how far deleted data are gone from all that hostd manages. It must not know where copies are.

use serde::{Deserialize, Serialize};

use crate::TimeNs;

/// A round of erasure, as the leader logs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// Log index of the round before, or 0. Two leaders may log the same round, and only the first counts.
    pub follows: u64,
    /// The time that has passed for certain since the round before, in nanoseconds.
    pub waited_ns: TimeNs,
    /// The state keeps copies of data that were deleted from this time on. `TimeNs::MAX` if it keeps none.
    pub held_since: TimeNs,
}

/// How far a cluster has erased.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erasure {
    /// The longest `--erase-after` of the members that answer, in milliseconds.
    pub bound_ms: u64,
    /// All that was deleted or overwritten before this date is erased. `None` until the answering node knows such a date.
    pub erased_before: Option<TimeNs>,
    /// What keeps that date from advancing.
    pub holds: Vec<Hold>,
}

/// Something that holds erasure back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// One word for programs, such as `member` or `kept_rows`.
    pub kind: String,
    /// What it is and what releases it, for people.
    pub reason: String,
}

impl Hold {
    /// A hold of this kind.
    pub fn new(kind: &str, reason: impl Into<String>) -> Self {
        Self {
            kind: kind.to_owned(),
            reason: reason.into(),
        }
    }
}
