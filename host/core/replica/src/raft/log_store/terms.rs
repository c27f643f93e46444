//! Which entries `log.redb` must have.
//!
//! A row's checksum shows that the row was written once, but a lost write can leave an older one in its place. Entries
//! with the same index and term are equal (Raft paper, section 5.3), so the term tells whether a row is the current one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::record::{LogKey, Meta};
use crate::types::{LogId, term_and_index};

/// Consecutive entries of one term.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Span {
    term: u64,
    /// The index after the last entry.
    end: u64,
}

/// The spans of all groups, by their first entries.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Terms(BTreeMap<LogKey, Span>);

impl Terms {
    /// Adds an entry after the others of its group.
    pub(super) fn push(&mut self, group: u64, id: LogId) {
        let (term, index) = term_and_index(&id);
        let end = index + 1;
        if let Some((_, last)) = self.0.range_mut((group, 0)..=(group, index)).next_back()
            && (last.term, last.end) == (term, index)
        {
            last.end = end;
        } else {
            self.0.insert((group, index), Span { term, end });
        }
    }

    /// Removes the entries from an index on.
    pub(super) fn truncate(&mut self, group: u64, from: u64) {
        self.0.retain(|first, span| {
            if first.0 == group {
                span.end = span.end.min(from);
            }
            first.1 < span.end
        });
    }

    /// Removes the spans whose entries are all purged.
    pub(super) fn purge(&mut self, meta: &Meta) {
        self.0.retain(|first, span| {
            let purged = meta.groups.get(&first.0).and_then(|group| group.purged);
            purged.is_none_or(|purged| purged.index() + 1 < span.end)
        });
    }

    pub(super) fn contains(&self, group: u64, id: LogId) -> bool {
        let (term, index) = term_and_index(&id);
        let found = self.0.range((group, 0)..=(group, index)).next_back();
        found.is_some_and(|(_, span)| span.term == term && index < span.end)
    }

    /// The group and the end of each span, in order.
    pub(super) fn ends(&self) -> impl Iterator<Item = LogKey> {
        self.0.iter().map(|(first, span)| (first.0, span.end))
    }
}
