//! Decides how much of the log is kept for members that lack it.
//!
//! Every node keeps these entries, because any voter may be the leader when the member asks for them. No guarantee
//! depends on it: a member whose entries are purged gets a snapshot.

use std::{collections::BTreeMap, ops::Range};

use hostd_protocol::NodeId;

/// The log for an absent member may have this many times the size of the state. Beyond that, a snapshot is cheaper.
const AWAY_STATES: u64 = 2;
/// The factor for a member that catches up. It is larger, because another snapshot would leave the member as far behind.
const CATCH_UP_STATES: u64 = 4;
/// A member that catches up gets at least this much log, however small the state is.
const CATCH_UP_BYTES_MIN: u64 = 1 << 30;
/// The kept log takes at most this part of the space that would be free without it.
const DISK_PART: u64 = 4;

/// What a member needs of this node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// It has all entries that could be purged.
    Current,
    /// It does not answer, and may lack any entry.
    Away,
    /// It gets a snapshot or old entries, and needs those from this index on.
    CatchingUp(u64),
    /// It needed more than the limit, and has not answered since.
    GivenUp,
}

/// How far a member says that it is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reached {
    pub(crate) logged: u64,
    pub(crate) applied: u64,
}

/// The sizes that limit the kept log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    /// Size of keys and values.
    pub(crate) state_bytes: u64,
    /// `None` if it cannot be measured.
    pub(crate) free_bytes: Option<u64>,
}

impl Budget {
    fn allows(self, hold: Hold) -> bool {
        let away = self.state_bytes.saturating_mul(AWAY_STATES);
        self.allows_backlog(hold.bytes, (!hold.catches_up).then_some(away))
    }

    /// Whether so many bytes may be kept. Without a limit of its own, that of a member that catches up applies.
    pub(crate) fn allows_backlog(self, bytes: u64, bytes_max: Option<u64>) -> bool {
        let catch_up = CATCH_UP_BYTES_MIN.max(self.state_bytes.saturating_mul(CATCH_UP_STATES));
        let fits = |free: u64| bytes <= free.saturating_add(bytes) / DISK_PART;
        bytes <= bytes_max.unwrap_or(catch_up) && self.free_bytes.is_none_or(fits)
    }
}

/// Entries that could be purged but for one member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    pub(crate) member: NodeId,
    pub(crate) bytes: u64,
    pub(crate) catches_up: bool,
}

/// The result of [`Retention::decide`].
#[derive(Debug, Default)]
pub(crate) struct Decision {
    /// Index of the first entry that stays.
    pub(crate) first: u64,
    pub(crate) kept: Vec<Hold>,
    /// Holds that have just exceeded the budget.
    pub(crate) given_up: Vec<Hold>,
    /// Entries stay because they are not archived yet.
    pub(crate) awaits_archive: bool,
}

/// The needs of the other members.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    needs: BTreeMap<NodeId, Need>,
    /// Entries before this index count as purged, although Raft may not have removed them yet.
    first: u64,
}

impl Retention {
    /// Keeps the entries after the snapshot at `index` for the member that gets it. Returns false if it is too late.
    pub(crate) fn keep_after(&mut self, member: NodeId, index: u64) -> bool {
        let is_kept = self.first <= index + 1;
        if is_kept {
            self.needs.insert(member, Need::CatchingUp(index + 1));
        }
        is_kept
    }

    /// Gives up the absent members that need entries before `index`, and returns them, after the index of the first entry that
    /// stays. A member that answers keeps its entries: otherwise a snapshot that takes longer than a round would never suffice.
    pub(crate) fn erase_before(
        &mut self,
        index: u64,
        answers: &BTreeMap<NodeId, Option<Reached>>,
    ) -> (u64, Vec<NodeId>) {
        let (mut first, mut given_up) = (index, Vec::new());
        for (member, need) in &mut self.needs {
            let from = match *need {
                Need::Current | Need::GivenUp => continue,
                Need::Away => self.first,
                Need::CatchingUp(from) => from.max(self.first),
            };
            if answers.get(member).is_some_and(Option::is_some) {
                first = first.min(from);
            } else if from < index {
                *need = Need::GivenUp;
                given_up.push(*member);
            }
        }
        self.first = self.first.max(first);
        (first, given_up)
    }

    /// Decides which of the entries `spare`, which this node itself does not need, stay. `answers` has all other
    /// members, and `bytes_of` measures entries.
    #[hostd_planted::site("purge-during-copy")]
    pub(crate) fn decide(
        &mut self,
        spare: Range<u64>,
        answers: &BTreeMap<NodeId, Option<Reached>>,
        budget: Budget,
        bytes_of: impl Fn(Range<u64>) -> u64,
    ) -> Decision {
        let (start, end) = (spare.start.max(self.first), spare.end.max(self.first));
        let mut decision = Decision {
            first: end,
            ..Decision::default()
        };
        self.needs.retain(|member, _| answers.contains_key(member));
        for (&member, answer) in answers {
            let need = self.needs.entry(member).or_insert(Need::Current);
            *need = need.after(*answer, end);
            let from = match *need {
                Need::Current | Need::GivenUp => end,
                Need::Away => start,
                Need::CatchingUp(from) => from.max(start),
            };
            if from >= end {
                continue;
            }
            let hold = Hold {
                member,
                bytes: bytes_of(from..end),
                catches_up: *need != Need::Away,
            };
            if budget.allows(hold) {
                decision.first = decision.first.min(from);
                decision.kept.push(hold);
            } else {
                *need = Need::GivenUp;
                decision.given_up.push(hold);
            }
        }
        self.first = decision.first;
        decision
    }

    /// Whether a member was behind when it was heard last.
    pub(crate) fn has_laggard(&self) -> bool {
        let mut needs = self.needs.values();
        needs.any(|need| matches!(need, Need::CatchingUp(_)))
    }
}

impl Need {
    /// The need after an answer, or after none. Entries from `kept` on stay anyway.
    fn after(self, answer: Option<Reached>, kept: u64) -> Self {
        match (self, answer) {
            (Self::Current, None) => Self::Away,
            (_, None) => self,
            (_, Some(reached)) if reached.logged.saturating_add(1) >= kept => Self::Current,
            // Entries that it has not applied may still be replaced.
            (Self::CatchingUp(from), Some(reached)) => Self::CatchingUp(from.max(reached.applied)),
            (_, Some(reached)) => Self::CatchingUp(reached.applied),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: Budget = Budget {
        state_bytes: 100 << 20,
        free_bytes: None,
    };

    /// The first entry that stays, if each has 1 MiB and member 2 has `reached` an index.
    fn first(retention: &mut Retention, end: u64, reached: Option<u64>, budget: Budget) -> u64 {
        let reached = reached.map(|index| Reached {
            logged: index,
            applied: index,
        });
        let bytes_of = |indexes: Range<u64>| (indexes.end - indexes.start) << 20;
        let answers = BTreeMap::from([(2, reached)]);
        retention.decide(0..end, &answers, budget, bytes_of).first
    }

    #[test]
    fn an_absent_member_holds_the_log_until_a_snapshot_is_cheaper() {
        let retention = &mut Retention::default();
        assert_eq!(first(retention, 50, Some(60), BUDGET), 50);
        assert_eq!(first(retention, 250, None, BUDGET), 50);
        assert_eq!(first(retention, 251, None, BUDGET), 251);
        assert_eq!(first(retention, 260, None, BUDGET), 260);
        // It is back, and another node sends it a snapshot.
        assert_eq!(first(retention, 900, Some(60), BUDGET), 260);
    }

    #[test]
    fn a_copy_holds_the_log_until_the_member_has_caught_up() {
        let retention = &mut Retention::default();
        assert!(retention.keep_after(2, 9));
        assert_eq!(first(retention, 500, Some(0), BUDGET), 10);
        assert_eq!(first(retention, 900, None, BUDGET), 10);
        assert_eq!(first(retention, 1500, Some(800), BUDGET), 800);
        assert_eq!(first(retention, 1600, Some(1610), BUDGET), 1600);
        assert!(!retention.has_laggard() && !retention.keep_after(2, 9));
    }

    #[test]
    fn an_erasure_waits_for_a_member_only_while_it_answers() {
        let retention = &mut Retention::default();
        assert!(retention.keep_after(2, 9));
        let (logged, applied) = (0, 0);
        let answers = BTreeMap::from([(2, Some(Reached { logged, applied }))]);
        assert_eq!(retention.erase_before(50, &answers), (10, vec![]));
        let answers = BTreeMap::from([(2, None)]);
        assert_eq!(retention.erase_before(50, &answers), (50, vec![2]));
        assert_eq!(first(retention, 60, None, BUDGET), 60);
    }

    #[test]
    fn a_hold_ends_with_the_free_space_or_the_membership() {
        let retention = &mut Retention::default();
        let budget = Budget {
            free_bytes: Some(30 << 20),
            ..BUDGET
        };
        assert_eq!(first(retention, 10, Some(0), budget), 0);
        assert_eq!(first(retention, 11, Some(0), budget), 11);
        assert!(retention.keep_after(2, 10));
        let alone = retention.decide(0..20, &BTreeMap::new(), BUDGET, |_| 1);
        assert_eq!(alone.first, 20);
    }
}
