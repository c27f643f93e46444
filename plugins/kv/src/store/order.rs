//! The members of a sorted set in their order: by score, then by name.
//!
//! A member's *place* is its score, as eight bytes that sort as the numbers do, and its name. Each member has a row `o`
//! place, besides its row in `members`, which holds the score.

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::collection::Elements;
use super::ends::Part;
use super::members::Members;
use super::ranks::{self, NEAR};
use super::rows::element_row_key;

/// The part of a collection's rows that has the places.
const ORDER: u8 = b'o';

/// Where the place begins in the key of a row, after the collection and the part.
const PLACE_AT: usize = 10;

/// How many rows are written in one call to the host.
const WRITTEN_AT_ONCE: usize = 1_000;

/// Beyond these sizes Redis uses its encoding for large sorted sets.
const SMALL_COUNT_MAX: u64 = 128;
const SMALL_MEMBER_MAX: usize = 64;

/// Rows to write, or to remove where there is no value.
pub(super) type Rows = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// A member of a sorted set with its score.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) score: f64,
    pub(crate) member: Vec<u8>,
}

impl Entry {
    pub(super) fn place(&self) -> Vec<u8> {
        place(self.score, &self.member)
    }

    fn from_place(place: &[u8]) -> Self {
        let (score, member) = place.split_first_chunk().expect("a place has a score");
        Self {
            score: score_from(*score),
            member: member.to_vec(),
        }
    }
}

/// The place of a member. `place(score, b"")` is before all members with this score.
pub(crate) fn place(score: f64, member: &[u8]) -> Vec<u8> {
    [&score_bytes(score), member].concat()
}

/// After all members with this score, and before those with the next.
pub(crate) fn place_after(score: f64) -> Vec<u8> {
    let next = u64::from_be_bytes(score_bytes(score)) + 1;
    next.to_be_bytes().to_vec()
}

/// Neighbours in the order: members with places from `start` up to, but not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: Vec<u8>,
    pub(crate) end: Vec<u8>,
}

impl Span {
    pub(crate) fn all() -> Self {
        Self {
            start: Vec::new(),
            end: place_after(f64::INFINITY),
        }
    }

    fn is_empty(&self) -> bool {
        self.start >= self.end
    }
}

impl Elements {
    /// The score of a member.
    pub(crate) fn score(&self, view: &View, member: &[u8]) -> Option<f64> {
        self.members()
            .get(view, member)
            .map(|value| stored_score(&value))
    }

    /// The members of a span in their order, or from the last to the first. The first `skipped` are left out.
    pub(crate) fn entries(
        &self,
        view: &View,
        span: &Span,
        from_end: bool,
        skipped: u64,
        limit: u64,
    ) -> Vec<Entry> {
        let mut entries = Vec::new();
        if limit == 0 {
            return entries;
        }
        let rows_max = u32::try_from(skipped.saturating_add(limit)).unwrap_or(u32::MAX);
        // The scan ends with the last member, and does not step over removed rows after it.
        let rows_max = rows_max.min(u32::try_from(self.head.count).unwrap_or(u32::MAX));
        let mut passed = 0;
        for part in self.parts((&span.start, &span.end), from_end) {
            if passed == rows_max {
                break;
            }
            let range = self.order_range(part).limit(rows_max - passed);
            let mut scan = view
                .state()
                .scan(if from_end { range.reverse() } else { range });
            while let Some((row, _)) = scan.next_pair() {
                passed += 1;
                if u64::from(passed) > skipped {
                    entries.push(Entry::from_place(&row[PLACE_AT..]));
                }
            }
        }
        entries
    }

    /// So many members from a rank on, in their order.
    pub(crate) fn entries_from_rank(&self, view: &View, first: u64, length: u64) -> Vec<Entry> {
        let after = self.head.count.saturating_sub(first.saturating_add(length));
        if after < first.min(NEAR) {
            let length = length.min(self.head.count.saturating_sub(first));
            let mut entries = self.entries(view, &Span::all(), true, after, length);
            entries.reverse();
            return entries;
        }
        let (start, skipped) = self.find_rank(view, first);
        let span = Span {
            start,
            ..Span::all()
        };
        self.entries(view, &span, false, skipped, length)
    }

    /// How many members a span has.
    pub(crate) fn count_in(&self, view: &View, span: &Span) -> u64 {
        if span.is_empty() {
            return 0;
        }
        if self.has_counts() {
            return self.rank(view, &span.end) - self.rank(view, &span.start);
        }
        self.count_rows(view, &span.start, &span.end)
    }

    /// Gives a member a score. `old` is the one that it has.
    pub(crate) fn set_score(&mut self, ctx: &Context, old: Option<f64>, entry: &Entry) {
        let old = old.map(|old| place(old, &entry.member));
        let new = entry.place();
        let level = ranks::level(&entry.member);
        let mut rows = Rows::with_capacity(8);
        match &old {
            Some(old) if level == 0 => {
                rows.push((self.row_key(ORDER, old), None));
                self.count_moved(ctx, old, &new, &mut rows);
            }
            Some(old) => {
                self.remove_marker(ctx, old, level);
                self.count_added(ctx, &new, level, &mut rows);
                self.head.count += 1;
            }
            None => {
                self.count_added(ctx, &new, level, &mut rows);
                self.head.count += 1;
            }
        }
        self.push_entry(&self.members(), entry, &mut rows);
        self.head.is_large |=
            self.head.count > SMALL_COUNT_MAX || entry.member.len() > SMALL_MEMBER_MAX;
        write(ctx, &rows);
        self.widen_ends(&new);
        if let Some(old) = &old {
            self.narrow_ends(ctx, old, old, 1);
        }
    }

    /// Removes a member that is a marker from the order, but not its score.
    fn remove_marker(&mut self, ctx: &Context, place: &[u8], level: u8) {
        let mut rows = vec![(self.row_key(ORDER, place), None)];
        self.count_removed(ctx, place, place, 1, level, &mut rows);
        self.head.count -= 1;
        write(ctx, &rows);
    }

    /// Removes members that are neighbours in the order, given in any direction.
    ///
    /// If no others are left, their rows stay: saving the collection removes them together with the key.
    pub(crate) fn remove_neighbours(&mut self, ctx: &Context, entries: &[Entry]) {
        let ([first, ..], [.., last]) = (entries, entries) else {
            return;
        };
        let removed = entries.len() as u64;
        self.head.count -= removed;
        if self.head.count == 0 {
            return;
        }
        let mut rows = Vec::with_capacity(2 * entries.len() + 4);
        let mut level = 0;
        let members = self.members();
        for entry in entries {
            rows.push((members.row_key(&entry.member), None));
            rows.extend(members.second_key(&entry.member).map(|key| (key, None)));
            rows.push((self.order_key(entry), None));
            level = level.max(ranks::level(&entry.member));
        }
        let (one, other) = (first.place(), last.place());
        let (first, last) = (one.as_slice().min(&other), one.as_slice().max(&other));
        self.count_removed(ctx, first, last, removed, level, &mut rows);
        write(ctx, &rows);
        self.narrow_ends(ctx, first, last, removed);
    }

    /// Gives a new collection its members, which are different and in their order.
    pub(crate) fn fill(&mut self, ctx: &Context, entries: &[Entry]) {
        let mut rows = Vec::with_capacity(2 * entries.len());
        let members = self.members();
        for entry in entries {
            self.push_entry(&members, entry, &mut rows);
        }
        self.count_all(entries, &mut rows);
        self.head.count = entries.len() as u64;
        self.head.is_large = self.head.count > SMALL_COUNT_MAX
            || entries
                .iter()
                .any(|entry| entry.member.len() > SMALL_MEMBER_MAX);
        write(ctx, &rows);
    }

    /// How many members there are from one place up to another, counted one by one.
    pub(super) fn count_rows(&self, view: &View, start: &[u8], end: &[u8]) -> u64 {
        let mut count = 0;
        for part in self.parts((start, end), false) {
            let mut scan = view.state().scan(self.order_range(part));
            while scan.next_pair().is_some() {
                count += 1;
            }
        }
        count
    }

    fn order_range(&self, (start, end): Part<'_>) -> KeyRange {
        KeyRange::within(self.row_key(ORDER, start)..self.row_key(ORDER, end)).keys_only()
    }

    /// Adds the rows of a member.
    fn push_entry(&self, members: &Members, entry: &Entry, rows: &mut Rows) {
        let score = entry.score.to_le_bytes().to_vec();
        rows.push((members.row_key(&entry.member), Some(score)));
        let second = members.second_key(&entry.member);
        rows.extend(second.map(|key| (key, Some(entry.member.clone()))));
        rows.push((self.order_key(entry), Some(Vec::new())));
    }

    fn order_key(&self, entry: &Entry) -> Vec<u8> {
        let score = score_bytes(entry.score);
        element_row_key(self.head.id, ORDER, &[&score, &entry.member])
    }
}

/// The score that a row of `members` holds.
pub(crate) fn stored_score(value: &[u8]) -> f64 {
    f64::from_le_bytes(value.try_into().expect("a score has eight bytes"))
}

fn write(ctx: &Context, rows: &Rows) {
    for rows in rows.chunks(WRITTEN_AT_ONCE) {
        let rows: Vec<_> = rows
            .iter()
            .map(|(key, value)| (key.as_slice(), value.as_deref()))
            .collect();
        ctx.state().write_batch(&rows);
    }
}

/// Negative numbers sort in reverse by their bits, and before the others.
fn score_bytes(score: f64) -> [u8; 8] {
    let bits = score.to_bits();
    let sorted = if score.is_sign_negative() {
        !bits
    } else {
        bits | 1 << 63
    };
    sorted.to_be_bytes()
}

fn score_from(bytes: [u8; 8]) -> f64 {
    let sorted = u64::from_be_bytes(bytes);
    f64::from_bits(if sorted >> 63 == 0 {
        !sorted
    } else {
        sorted & !(1 << 63)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_sort_by_score_and_then_by_member() {
        let scores = [
            f64::NEG_INFINITY,
            f64::MIN,
            -1.5,
            -1.0,
            -f64::MIN_POSITIVE,
            0.0,
            f64::MIN_POSITIVE,
            1.0,
            f64::MAX,
            f64::INFINITY,
        ];
        let mut places = Vec::new();
        for score in scores {
            places.push(place(score, b""));
            places.push(place(score, b"a"));
            places.push(place(score, b"a\0"));
            places.push(place(score, b"b"));
            places.push(place_after(score));
            assert_eq!(score_from(score_bytes(score)).to_bits(), score.to_bits());
        }
        // The end of one score can be the beginning of the next.
        assert!(places.is_sorted_by(|one, next| one <= next));
    }
}
