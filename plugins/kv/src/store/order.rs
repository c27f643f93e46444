//! The members of a sorted set in their order: by score, then by name.
//!
//! A member's *sort key* is its score, as eight bytes that sort as the numbers do, and its name. Each member has a row
//! `o` sort key, besides its row in `members`, which holds the score.
//!
//! The sort key of a long member ends with a label, as `ties` says. Its row in `members` has the label after the score,
//! and its row `o` refers to that one.

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::collection::Elements;
use super::ends::Part;
use super::long::{self, is_long};
use super::members::Members;
use super::ranks::NEAR;
use super::read::rows_at;
use super::rows::{PART_KEY_AT, element_row_key};
use super::ties::{LABEL_AT, label_by_rank, labelled};

/// The part of a collection's rows that has the sort keys.
const ORDER: u8 = b'o';

pub(super) const SCORE_BYTES: usize = 8;

/// How many rows are written in one call to the host.
const WRITTEN_AT_ONCE: usize = 1_000;

/// Beyond these sizes Redis uses its encoding for large sorted sets.
const SMALL_COUNT_MAX: u64 = 128;
const SMALL_MEMBER_MAX: usize = 64;

/// Rows to write, or to remove where there is no value.
type Rows = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// A member of a sorted set with its score.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) score: f64,
    pub(crate) member: Vec<u8>,
}

/// What a sorted set has of a member.
#[derive(Default)]
pub(crate) struct Found {
    /// The key of its row in `members`.
    key: Vec<u8>,
    /// `None` if the member is not there.
    pub(crate) score: Option<f64>,
}

/// The score of the member at a sort key.
pub(crate) fn score_at(sort_key: &[u8]) -> f64 {
    score_from(*sort_key.first_chunk().expect("a sort key has a score"))
}

/// The sort key of a short member. `sort_key(score, b"")` is before all members with this score.
pub(crate) fn sort_key(score: f64, member: &[u8]) -> Vec<u8> {
    [&score_bytes(score), member].concat()
}

/// After all members with this score, and before those with the next.
pub(crate) fn sort_key_after(score: f64) -> Vec<u8> {
    let next = u64::from_be_bytes(score_bytes(score)) + 1;
    next.to_be_bytes().to_vec()
}

/// Neighbours in the order: members with sort keys from `start` up to, but not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) start: Vec<u8>,
    pub(crate) end: Vec<u8>,
}

impl Span {
    pub(crate) fn all() -> Self {
        Self {
            start: Vec::new(),
            end: sort_key_after(f64::INFINITY),
        }
    }

    fn is_empty(&self) -> bool {
        self.start >= self.end
    }
}

impl Found {
    /// The sort key of the member, if it is there.
    pub(crate) fn sort_key(&self, view: &View, member: &[u8]) -> Option<Vec<u8>> {
        let score = self.score?;
        // A label is read when it is needed, because it can change whenever another member is added.
        if is_long(member)
            && let Some(row) = view.state().get(&self.key)
            && row.len() > SCORE_BYTES
        {
            return Some(labelled(score, member, &row[SCORE_BYTES..]));
        }
        Some(sort_key(score, member))
    }
}

impl Elements {
    /// The score of a member.
    pub(crate) fn score(&self, view: &View, member: &[u8]) -> Option<f64> {
        self.members()
            .get(view, member)
            .map(|value| stored_score(&value))
    }

    /// Looks for a member, in order to change it or to learn its sort key.
    pub(crate) fn find_member(&self, view: &View, member: &[u8]) -> Found {
        let key = self.members().row_key(view, member);
        let score = view.state().get(&key).map(|row| stored_score(&row));
        Found { key, score }
    }

    /// As [`Elements::find_member`] for the members of several entries, in one call to the host.
    pub(crate) fn find_members(&self, view: &View, entries: &[Entry]) -> Vec<Found> {
        let members = self.members();
        let keys = entries
            .iter()
            .map(|entry| members.row_key(view, &entry.member));
        let keys: Vec<_> = keys.collect();
        let rows = rows_at(view, &keys).into_iter();
        let scores = rows.map(|row| row.map(|row| stored_score(&row)));
        let found = keys.into_iter().zip(scores);
        found.map(|(key, score)| Found { key, score }).collect()
    }

    /// The member at a sort key.
    pub(crate) fn entry_at(&self, view: &View, sort_key: &[u8]) -> Entry {
        let score = score_at(sort_key);
        if sort_key.len() > LABEL_AT
            && let Some(reference) = self.reference_at(view, sort_key)
        {
            let member = self.members().texts().read(view, &reference);
            return Entry { score, member };
        }
        let member = sort_key[SCORE_BYTES..].to_vec();
        Entry { score, member }
    }

    /// The [`long::reference`] of the member at a sort key; `None` if the sort key has the whole member.
    pub(super) fn reference_at(&self, view: &View, sort_key: &[u8]) -> Option<Vec<u8>> {
        if sort_key.len() <= LABEL_AT {
            return None;
        }
        let row = view.state().get(self.row_key(ORDER, sort_key));
        row.filter(|reference| !reference.is_empty())
    }

    /// The key of the row in `members` of the member at a sort key.
    fn member_key(&self, view: &View, members: &Members, sort_key: &[u8]) -> Vec<u8> {
        match self.reference_at(view, sort_key) {
            Some(reference) => members.referenced_key(&reference, &sort_key[SCORE_BYTES..]),
            None => members.row_key(view, &sort_key[SCORE_BYTES..]),
        }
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
        let entry = |sort_key: &[u8]| self.entry_at(view, sort_key);
        self.read_span(view, span, from_end, (skipped, limit), entry)
    }

    /// As [`Elements::entries`], but only their sort keys, for which long members are not read.
    pub(crate) fn sort_keys_in(
        &self,
        view: &View,
        span: &Span,
        from_end: bool,
        skipped: u64,
        limit: u64,
    ) -> Vec<Vec<u8>> {
        self.read_span(view, span, from_end, (skipped, limit), <[u8]>::to_vec)
    }

    fn read_span<T>(
        &self,
        view: &View,
        span: &Span,
        from_end: bool,
        (skipped, limit): (u64, u64),
        read: impl Fn(&[u8]) -> T,
    ) -> Vec<T> {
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
                    entries.push(read(&row[PART_KEY_AT..]));
                }
            }
        }
        entries
    }

    /// So many members from a rank on, in their order.
    pub(crate) fn entries_from_rank(&self, view: &View, first: u64, length: u64) -> Vec<Entry> {
        self.read_ranks(view, first, length, |sort_key| {
            self.entry_at(view, sort_key)
        })
    }

    /// As [`Elements::entries_from_rank`], but only their sort keys.
    pub(crate) fn sort_keys_from_rank(&self, view: &View, first: u64, length: u64) -> Vec<Vec<u8>> {
        self.read_ranks(view, first, length, <[u8]>::to_vec)
    }

    fn read_ranks<T>(
        &self,
        view: &View,
        first: u64,
        length: u64,
        read: impl Fn(&[u8]) -> T,
    ) -> Vec<T> {
        let after = self.head.count.saturating_sub(first.saturating_add(length));
        if after < first.min(NEAR) {
            let length = length.min(self.head.count.saturating_sub(first));
            let mut entries = self.read_span(view, &Span::all(), true, (after, length), read);
            entries.reverse();
            return entries;
        }
        let (start, skipped) = self.find_rank(view, first);
        let span = Span {
            start,
            ..Span::all()
        };
        self.read_span(view, &span, false, (skipped, length), read)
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

    /// Gives a member a score that it does not have.
    pub(crate) fn set_score(&mut self, ctx: &Context, found: Found, score: f64, member: &[u8]) {
        let members = self.members();
        let old = found.sort_key(ctx, member);
        let mut key = found.key;
        let new = if is_long(member) {
            members.keep(ctx, &mut key, member);
            self.make_sort_key(ctx, score, member)
        } else {
            sort_key(score, member)
        };
        let mut rows = Rows::with_capacity(3);
        match &old {
            Some(old) => rows.push((self.row_key(ORDER, old), None)),
            None => self.head.count += 1,
        }
        push_member(key, self.row_key(ORDER, &new), &mut rows);
        self.head.is_large |= self.head.count > SMALL_COUNT_MAX || member.len() > SMALL_MEMBER_MAX;
        write(ctx, &rows);
        self.widen_ends(&new);
        if let Some(old) = &old {
            self.narrow_ends(ctx, old, old, 1);
            self.count_removed(ctx, core::slice::from_ref(old));
        }
        self.count_added(ctx, &new);
    }

    /// Gives neighbours other sort keys, in the same order. Old and new ones differ only in their labels, so the ends
    /// stay.
    pub(super) fn move_neighbours(&mut self, ctx: &Context, old: &[Vec<u8>], new: &[Vec<u8>]) {
        if old.is_empty() {
            return;
        }
        let members = self.members();
        let keys = old
            .iter()
            .map(|sort_key| self.member_key(ctx, &members, sort_key));
        let keys: Vec<_> = keys.collect();
        let rows = old
            .iter()
            .map(|sort_key| (self.row_key(ORDER, sort_key), None));
        let mut rows: Rows = rows.collect();
        write(ctx, &rows);
        self.count_removed(ctx, old);
        self.head.count -= old.len() as u64;
        for (key, sort_key) in keys.into_iter().zip(new) {
            rows.clear();
            push_member(key, self.row_key(ORDER, sort_key), &mut rows);
            write(ctx, &rows);
            self.head.count += 1;
            self.count_added(ctx, sort_key);
        }
    }

    /// Removes the members at sort keys that are neighbours in the order, given in any direction.
    ///
    /// If no others are left, their rows stay: saving the collection removes them together with the key.
    pub(crate) fn remove_neighbours(&mut self, ctx: &Context, sort_keys: &[Vec<u8>]) {
        let ([one, ..], [.., other]) = (sort_keys, sort_keys) else {
            return;
        };
        let removed = sort_keys.len() as u64;
        self.head.count -= removed;
        if self.head.count == 0 {
            return;
        }
        let members = self.members();
        // In steps, so that large removals need little memory.
        for sort_keys in sort_keys.chunks(WRITTEN_AT_ONCE / 2) {
            let mut rows = Vec::with_capacity(2 * sort_keys.len());
            for sort_key in sort_keys {
                let key = self.member_key(ctx, &members, sort_key);
                members.remove_text(ctx, &key);
                rows.push((key, None));
                rows.push((self.row_key(ORDER, sort_key), None));
            }
            write(ctx, &rows);
        }
        let (first, last) = if removed > 1 && other < one {
            (other, one)
        } else {
            (one, other)
        };
        self.count_removed(ctx, sort_keys);
        self.narrow_ends(ctx, first, last, removed);
    }

    /// Gives a new collection its members, which are different and in their order.
    pub(crate) fn fill(&mut self, ctx: &Context, entries: &[Entry]) {
        let mut rows = Vec::with_capacity(2 * entries.len());
        let members = self.members();
        for (rank, Entry { score, member }) in entries.iter().enumerate() {
            let mut key = members.row_key(ctx, member);
            let order_key = if is_long(member) {
                members.keep(ctx, &mut key, member);
                self.row_key(ORDER, &labelled(*score, member, &label_by_rank(rank)))
            } else {
                element_row_key(self.head.id, ORDER, &[&score_bytes(*score), member])
            };
            push_member(key, order_key, &mut rows);
        }
        self.head.count = entries.len() as u64;
        let order = rows.iter().skip(1).step_by(2);
        let sort_keys: Vec<_> = order.map(|(row, _)| &row[PART_KEY_AT..]).collect();
        *self.counts.get_mut() = self.new_counts(&sort_keys);
        self.head.is_large = self.head.count > SMALL_COUNT_MAX
            || entries
                .iter()
                .any(|entry| entry.member.len() > SMALL_MEMBER_MAX);
        write(ctx, &rows);
    }

    /// How many members there are from one sort key up to another, counted one by one.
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
}

/// Adds the rows of a member, given the keys of the one in `members` and of the one in the order.
fn push_member(key: Vec<u8>, order_key: Vec<u8>, rows: &mut Rows) {
    let sort_key = &order_key[PART_KEY_AT..];
    let mut value = score_at(sort_key).to_le_bytes().to_vec();
    let mut reference = Vec::new();
    if sort_key.len() > LABEL_AT {
        value.extend_from_slice(&sort_key[LABEL_AT..]);
        reference = long::reference(&key);
    }
    rows.push((key, Some(value)));
    rows.push((order_key, Some(reference)));
}

/// The score that a row of `members` holds.
pub(crate) fn stored_score(value: &[u8]) -> f64 {
    f64::from_le_bytes(*value.first_chunk().expect("a score has eight bytes"))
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
    fn sort_keys_sort_by_score_and_then_by_member() {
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
        let mut sort_keys = Vec::new();
        for score in scores {
            sort_keys.push(sort_key(score, b""));
            sort_keys.push(sort_key(score, b"a"));
            sort_keys.push(sort_key(score, b"a\0"));
            sort_keys.push(sort_key(score, b"b"));
            sort_keys.push(sort_key_after(score));
            assert_eq!(score_from(score_bytes(score)).to_bits(), score.to_bits());
        }
        // The end of one score can be the beginning of the next.
        assert!(sort_keys.is_sorted_by(|one, next| one <= next));
    }
}
