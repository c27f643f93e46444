//! Finds a query that has run between a deletion and its cascade, and so has seen rows that the cascade removes.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use hostd_schema::Selection;
use hostd_store::Key;

/// The newest queries that are remembered. Fixed by the cluster version.
const QUERIES_MAX: usize = 32;

/// The running command's deletions that can cascade, and its queries after the first of them.
#[derive(Default)]
pub(super) struct Premature {
    /// Each deleted row, with the number of the next query.
    deleted: BTreeMap<Key, usize>,
    queries: VecDeque<(usize, Range<Vec<u8>>)>,
    next: usize,
    /// While a cascade runs: the first query after its deletion.
    first: Option<usize>,
    /// Whether such a query has had a key that the cascade removes.
    pub(super) is_found: bool,
}

impl Premature {
    pub(super) fn clear(&mut self) {
        if !self.deleted.is_empty() {
            *self = Self::default();
        }
    }

    pub(super) fn note_deletion(&mut self, row: &Key) {
        self.deleted.insert(row.clone(), self.next);
    }

    #[inline]
    pub(super) fn note_query(&mut self, selection: &Selection<'_>) {
        if !self.deleted.is_empty() {
            self.note(selection.start.clone()..selection.end.clone());
        }
    }

    #[inline]
    pub(super) fn note_lookup(&mut self, row: &[u8]) {
        if !self.deleted.is_empty() {
            self.note(row.into()..[row, &[0]].concat());
        }
    }

    pub(super) fn has_deletion(&self) -> bool {
        !self.deleted.is_empty()
    }

    /// Takes the ranges of one declared query. Only its first ones count, or the look-ups of a join would displace its outer range.
    pub(super) fn declared_query(&mut self) -> impl Fn(Range<&[u8]>) {
        let (last, premature) = (self.next + QUERIES_MAX / 2, RefCell::new(self));
        move |keys| {
            let mut premature = premature.borrow_mut();
            if premature.next < last {
                premature.note(keys.start.into()..keys.end.into());
            }
        }
    }

    fn note(&mut self, keys: Range<Vec<u8>>) {
        if self.queries.len() == QUERIES_MAX {
            self.queries.pop_front();
        }
        self.queries.push_back((self.next, keys));
        self.next += 1;
    }

    /// Returns whether a query has followed the deletion of this row.
    pub(super) fn begin_cascade(&mut self, row: &Key) -> bool {
        self.first = self.deleted.get(row).copied().filter(|it| *it < self.next);
        self.first.is_some()
    }

    pub(super) fn note_removal(&mut self, key: &[u8]) {
        let Some(first) = self.first else { return };
        let mut later = self.queries.iter().filter(|(number, _)| *number >= first);
        self.is_found |= later.any(|(_, keys)| (&keys.start[..]..&keys.end[..]).contains(&key));
    }
}
