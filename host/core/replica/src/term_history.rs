//! Where each term of a log begins, and with which commands. It outlasts the purged entries, like Kafka's leader epochs.
//!
//! Raft takes two entries with the same term and index for the same entry. That fails once a node has forgotten its vote with an
//! old copy of its disk, because a term can then have two leaders. Their first commands differ, by their time and seed.
//!
//! This module must not know where the entries are stored, or what follows if two logs differ.

use openraft::EntryPayload;
use serde::{Deserialize, Serialize};

use crate::types::{LogEntry, LogId, term_and_index};

/// The most terms that are kept.
const TERMS_MAX: usize = 500;

/// The terms of consecutive entries, up to the end of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermHistory {
    /// The oldest may have begun before its `first`.
    terms: Vec<Term>,
    /// The index after the last entry.
    end: u64,
    /// The index after the last entry that is known to be committed.
    committed_end: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Term {
    number: u64,
    /// Index of its first entry.
    first: u64,
    /// Index and hash of its first entry with commands.
    commands: Option<(u64, u64)>,
}

impl TermHistory {
    /// Adds an entry at the end.
    pub(crate) fn push(&mut self, entry: &LogEntry) {
        self.push_id(entry.log_id);
        if let (Some(term), EntryPayload::Normal(payload)) = (self.terms.last_mut(), &entry.payload)
        {
            term.commands.get_or_insert_with(|| {
                let hash = blake3::hash(payload.bytes());
                let short = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
                (entry.log_id.index(), u64::from_le_bytes(*short))
            });
        }
    }

    /// Begins again at the last entry of a snapshot, unless the log has reached it.
    pub(crate) fn skip_to(&mut self, last: LogId) {
        if last.index() >= self.end {
            self.terms.clear();
            self.push_id(last);
        }
    }

    fn push_id(&mut self, id: LogId) {
        let (number, index) = term_and_index(&id);
        if index != self.end {
            self.terms.clear();
        }
        if self.last_term() != Some(number) {
            self.terms.push(Term {
                number,
                first: index,
                commands: None,
            });
            self.drop_oldest();
        }
        self.end = index + 1;
    }

    fn drop_oldest(&mut self) {
        let excess = self.terms.len().saturating_sub(TERMS_MAX);
        self.terms.drain(..excess);
    }

    /// Removes the entries from an index on.
    pub(crate) fn truncate(&mut self, from: u64) {
        self.end = self.end.min(from);
        self.terms.retain(|term| term.first < from);
        if let Some(term) = self.terms.last_mut() {
            term.commands = term.commands.filter(|it| it.0 < from);
        }
    }

    /// Takes what another history of the same log knows of the time before this one's beginning.
    pub(crate) fn prepend(&mut self, other: &Self) {
        let Some(&own) = self.terms.first() else {
            return;
        };
        let is_earlier = |it: &Term| it.number == own.number && it.first <= own.first;
        let Some(place) = other.terms.iter().position(is_earlier) else {
            return;
        };
        let found = other.terms[place];
        // Otherwise the term's first commands may be in an entry that neither has seen.
        if found.commands.is_some() || other.end_of(place) > own.first {
            let within = found.commands.filter(|it| it.0 < self.end_of(0));
            self.terms[0] = Term {
                commands: within.or(own.commands),
                ..found
            };
            self.terms.splice(..0, other.terms[..place].iter().copied());
            self.drop_oldest();
        }
    }

    /// The same history, with the entries up to this one committed.
    pub(crate) fn committed_to(self, last: Option<LogId>) -> Self {
        Self {
            committed_end: last.map_or(0, |it| it.index() + 1),
            ..self
        }
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.end.saturating_sub(1)
    }

    fn last_term(&self) -> Option<u64> {
        self.terms.last().map(|it| it.number)
    }

    /// Whether the two differ at most in how far their last term reaches.
    pub(crate) fn has_same_terms(&self, other: &Self) -> bool {
        self.terms == other.terms
    }

    /// The index from which another log differs from this one, if no correct Raft could have made both. A leader has all
    /// committed entries, so its log counts whole.
    #[hostd_planted::site("trust-terms")]
    pub(crate) fn contradiction(&self, other: &Self, other_leads: bool) -> Option<u64> {
        let other_end = if other_leads {
            u64::MAX
        } else {
            other.committed_end
        };
        let committed_end = self.committed_end.min(other_end);
        let starts = self.terms.iter().chain(&other.terms).map(|it| it.first);
        let differs = |index: &u64| {
            let terms = self.term_at(*index).zip(other.term_at(*index));
            terms.is_some_and(|(own, other)| own != other)
        };
        let parting = starts.filter(differs).min();
        match self.term_with_two_leaders(other) {
            Some(first) => Some(parting.map_or(first, |it| it.min(first))),
            None => parting.filter(|it| *it < committed_end),
        }
    }

    /// Where this log has entries of a term that its leader has not written, if this one has got none since `leader` was taken.
    pub(crate) fn foreign_entries(&self, term: u64, leader: &Self) -> Option<u64> {
        let own = self.terms.last().filter(|it| it.number == term)?;
        (self.end > leader.end || leader.last_term() != Some(term)).then_some(own.first)
    }

    /// Whether another log has all that is committed here, as far as the histories show.
    pub(crate) fn is_included_in(&self, other: &Self) -> bool {
        let last = self.committed_end.checked_sub(1);
        let terms = last.and_then(|it| self.term_at(it).zip(other.term_at(it)));
        terms.is_some_and(|(own, other)| own == other) && self.contradiction(other, true).is_none()
    }

    /// The first index of the oldest term that begins differently in the two logs.
    fn term_with_two_leaders(&self, other: &Self) -> Option<u64> {
        (1..self.terms.len()).find_map(|place| {
            let own = self.terms[place];
            let found = other
                .terms
                .binary_search_by_key(&own.number, |it| it.number);
            let other_place = found.ok().filter(|it| *it > 0)?;
            let theirs = other.terms[other_place];
            let shared_end = self.end_of(place).min(other.end_of(other_place));
            let start = |it: Term| (it.first, it.commands.filter(|it| it.0 < shared_end));
            (start(own) != start(theirs)).then_some(own.first.min(theirs.first))
        })
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        let after = self.terms.partition_point(|it| it.first <= index);
        let place = after.checked_sub(1).filter(|_| index < self.end)?;
        Some(self.terms[place].number)
    }

    /// The index after the last entry of the term at this place.
    fn end_of(&self, place: usize) -> u64 {
        self.terms.get(place + 1).map_or(self.end, |it| it.first)
    }

    /// For example `1- 1a | 2-`: a term for each entry, with its commands or `-` for none. Those before `|` are committed.
    #[cfg(test)]
    pub(crate) fn of(entries: &str) -> Self {
        use crate::types::{Payload, log_id};

        let mut history = Self::default();
        for word in ["0-"].into_iter().chain(entries.split(' ')) {
            let (term, commands) = word.split_at(word.len() - 1);
            let payload = match commands {
                "|" => {
                    history.committed_end = history.end;
                    continue;
                }
                "-" => EntryPayload::Blank,
                _ => EntryPayload::Normal(Payload::from_bytes(commands.to_owned().into())),
            };
            let log_id = log_id(term.parse().unwrap(), history.end);
            history.push(&LogEntry { log_id, payload });
        }
        history
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    fn contradiction(own: &str, other: &str, other_leads: bool) -> Option<u64> {
        TermHistory::of(own).contradiction(&TermHistory::of(other), other_leads)
    }

    #[test]
    fn logs_of_a_correct_raft_do_not_contradict_each_other() {
        let logs = [
            "| 1-",
            "1- | 1a 1b",
            "1- 1a | 2-",
            "1- 1a | 2- 2c",
            "1- 1a 1b 3- 3d |",
            "1- 1a 1b 3- 3d | 4- 4e",
        ];
        for own in logs {
            for other in logs {
                assert_eq!(contradiction(own, other, false), None, "{own} and {other}");
            }
            assert_eq!(contradiction(own, logs[5], true), None, "{own}");
        }
    }

    #[test]
    fn a_committed_entry_is_contradicted_by_a_leader_or_by_another_committed_one() {
        let own = "1- 1a 1b |";
        assert_eq!(contradiction(own, "1- 1a | 2-", false), None);
        assert_eq!(contradiction(own, "1- 1a | 2-", true), Some(3));
        assert_eq!(contradiction(own, "1- 1a 2- |", false), Some(3));
    }

    #[test]
    fn a_term_with_two_leaders_is_found_also_if_nothing_of_it_is_committed() {
        let own = "1- 1a | 2- 2b 3- 3c";
        assert_eq!(contradiction(own, "1- 1a | 2- 2x 3- 3c", false), Some(3));
        assert_eq!(contradiction(own, "1- 1a | 2- 2- 2b", false), Some(3));
        assert_eq!(contradiction(own, "1- | 3- 3- 3- 3- 3c", false), Some(2));
        assert_eq!(contradiction(own, "1- 1a | 2-", false), None);
    }

    #[test]
    fn a_second_leader_of_a_term_is_found_before_it_has_commands() {
        let foreign =
            |leader| TermHistory::of("1- | 2- 2a").foreign_entries(2, &TermHistory::of(leader));
        assert_eq!(foreign("1- | 2-"), Some(2));
        assert_eq!(foreign("1- | 1a 1b"), Some(2));
        assert_eq!(foreign("1- | 2- 2a"), None);
    }

    #[test]
    fn a_truncated_term_forgets_its_commands() {
        let mut history = TermHistory::of("1- | 2- 2a 3-");
        history.truncate(3);
        assert_eq!(history, TermHistory::of("1- | 2-"));
    }

    #[test]
    fn after_a_snapshot_the_earlier_terms_come_from_another_history() {
        let (whole, lost) = (
            TermHistory::of("1- 1a 2- 2b 2c |"),
            TermHistory::of("1- 1a 2- 2x |"),
        );
        let mut copy = TermHistory::of("1- |");
        copy.skip_to(log_id(2, 5));
        let mut copy = copy.committed_to(Some(log_id(2, 5)));
        assert_eq!(lost.contradiction(&copy, true), None);
        assert!(!lost.is_included_in(&copy));
        // It ends before the term's first commands.
        copy.prepend(&TermHistory::of("1- 1a 2- |"));
        assert_eq!(copy.term_at(3), None);
        copy.prepend(&whole);
        assert_eq!(copy, whole);
        assert_eq!(lost.contradiction(&copy, true), Some(3));
        assert!(TermHistory::of("1- 1a | 1b").is_included_in(&copy));
    }

    #[test]
    fn only_the_newest_terms_are_kept() {
        let entries: Vec<_> = (1..=2 * TERMS_MAX).map(|it| format!("{it}a")).collect();
        let history = TermHistory::of(&entries.join(" "));
        assert_eq!(history.terms.len(), TERMS_MAX);
        assert_eq!(history.last_term(), Some(2 * TERMS_MAX as u64));
    }
}
