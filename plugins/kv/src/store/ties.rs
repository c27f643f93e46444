//! Keeps long members of a sorted set in their order.
//!
//! The sort key of a long member has its score, its first 1 024 bytes and a *label*. Members whose sort keys differ
//! only in the label are *ties*. A new one is compared with them in a binary search, and gets a label between those of
//! its neighbours. So all rows are in the exact order, and reading them needs no comparisons.
//!
//! Up to version 4, a sort key had the whole member. The rest of such a member serves as its label.

use core::cmp::Ordering;

use hostd_sdk::prelude::*;

use super::collection::Elements;
use super::long::{SHORT_BYTES_MAX, is_long};
use super::order::{SCORE_BYTES, Span, sort_key};
use crate::comparing::first_difference;

/// Where the label begins in a sort key.
pub(super) const LABEL_AT: usize = SCORE_BYTES + SHORT_BYTES_MAX;

/// With such a label, the key of a row has just under the 4 KiB that a key may have by default.
const LABEL_BYTES_MAX: usize = 4096 - 11 - LABEL_AT;

/// A label is a fraction with digits of this size.
const DIGIT_BYTES: usize = 8;

/// The distance between the labels of members that come in rising or falling order. Billions of them fit into one digit.
const STEP: u128 = 1 << 32;

/// The label of a long member in a sorted set that is filled at once, where it has this rank.
pub(super) fn label_by_rank(rank: usize) -> [u8; DIGIT_BYTES] {
    ((rank as u64 + 1) * STEP as u64).to_be_bytes()
}

pub(super) fn labelled(score: f64, member: &[u8], label: &[u8]) -> Vec<u8> {
    let mut sort_key = sort_key(score, &member[..SHORT_BYTES_MAX]);
    sort_key.extend_from_slice(label);
    sort_key
}

/// The sort keys of the ties of a long member.
fn ties(score: f64, member: &[u8]) -> Span {
    let mut end = labelled(score, member, &[]);
    let last = end.iter().rposition(|byte| *byte != u8::MAX);
    let last = last.expect("no score has all bits set");
    end.truncate(last + 1);
    end[last] += 1;
    let start = labelled(score, member, &[0]);
    Span { start, end }
}

/// A binary search for a name among its ties.
struct Search<'a> {
    name: &'a [u8],
    /// The members before these sort keys are before the name, and those after them are not.
    open: Span,
    /// How many bytes the name shares with the members next to `open`. Those in between have the fewer of them, too.
    common: (usize, usize),
}

impl Search<'_> {
    /// Compares the name with some of these open sort keys, given in their order, until none of them is open.
    fn narrow(&mut self, view: &View, set: &Elements, mut sort_keys: &[Vec<u8>]) {
        while !sort_keys.is_empty() {
            let middle = sort_keys.len() / 2;
            let known = self.common.0.min(self.common.1);
            let (order, common) = set.compare_at(view, &sort_keys[middle], self.name, known);
            if order.is_lt() {
                self.open.start = [&sort_keys[middle][..], &[0]].concat();
                self.common.0 = common;
                sort_keys = &sort_keys[middle + 1..];
            } else {
                self.open.end.clone_from(&sort_keys[middle]);
                self.common.1 = common;
                sort_keys = &sort_keys[..middle];
            }
        }
    }
}

impl Elements {
    /// Where the members with this score begin that are not before a name.
    pub(crate) fn sort_key_from(&self, view: &View, score: f64, name: &[u8]) -> Vec<u8> {
        if !is_long(name) {
            return sort_key(score, name);
        }
        let mut search = Search {
            name,
            open: ties(score, name),
            common: (SHORT_BYTES_MAX, SHORT_BYTES_MAX),
        };
        // The outermost ties come first. After them, the prefix that all ties share is not read again.
        for from_end in [true, false] {
            let outermost = self.sort_keys_in(view, &search.open, from_end, 0, 1);
            if outermost.is_empty() {
                return search.open.end;
            }
            search.narrow(view, self, &outermost);
        }
        if let Some(mut counts) = self.counts(view) {
            // The ranks at which the first and the last open bucket begin.
            let mut low = counts.bucket_of(view, &search.open.start).before;
            let mut high = counts.bucket_of(view, &search.open.end).before;
            while let middle = counts.bucket_at(view, low.midpoint(high))
                && middle.before > low
            {
                let (start, end) = (middle.start, search.open.end.clone());
                let from_middle = Span { start, end };
                search.narrow(
                    view,
                    self,
                    &self.sort_keys_in(view, &from_middle, false, 0, 1),
                );
                if search.open.start > from_middle.start {
                    low = middle.before;
                } else {
                    high = middle.before;
                }
            }
        }
        let others = self.sort_keys_in(view, &search.open, false, 0, u64::MAX);
        search.narrow(view, self, &others);
        search.open.end
    }

    /// The order of the member at a sort key and a name, and the length of their common prefix, which is at least
    /// `known`.
    pub(crate) fn compare_at(
        &self,
        view: &View,
        sort_key: &[u8],
        name: &[u8],
        known: usize,
    ) -> (Ordering, usize) {
        match self.reference_at(view, sort_key) {
            Some(reference) => {
                let texts = self.members().texts();
                texts.compare(view, &reference, name, known)
            }
            None => first_difference(&sort_key[SCORE_BYTES..], name),
        }
    }

    /// A sort key for a long member that does not have this score yet. If no label is left between its neighbours, they
    /// get new ones.
    pub(super) fn make_sort_key(&mut self, ctx: &Context, score: f64, member: &[u8]) -> Vec<u8> {
        let Span { start, end } = ties(score, member);
        let split = self.sort_key_from(ctx, score, member);
        let below = Span {
            start,
            end: split.clone(),
        };
        let above = Span { start: split, end };
        // How many neighbours on each side get new labels.
        let mut reach = 0;
        loop {
            let neighbours = |span, from_end| {
                let mut moved = self.sort_keys_in(ctx, span, from_end, 0, reach as u64 + 1);
                let staying =
                    (moved.len() > reach).then(|| moved.remove(reach).split_off(LABEL_AT));
                (moved, staying)
            };
            let ((mut moved, low), (after, high)) =
                (neighbours(&below, true), neighbours(&above, false));
            let count = moved.len() + 1 + after.len();
            if let Some(labels) = spread(&low.unwrap_or_default(), high.as_deref(), count) {
                let sort_keys = labels.iter().map(|label| labelled(score, member, label));
                let mut sort_keys: Vec<_> = sort_keys.collect();
                let own = sort_keys.remove(moved.len());
                moved.reverse();
                moved.extend(after);
                self.move_neighbours(ctx, &moved, &sort_keys);
                return own;
            }
            reach = (2 * reach).max(1);
        }
    }
}

/// So many rising labels between two others, as short as possible; `None` if they do not fit. An empty `low` is before
/// all labels, and no `high` after all.
fn spread(low: &[u8], mut high: Option<&[u8]>, count: usize) -> Option<Vec<Vec<u8>>> {
    let count = count as u128;
    let mut stem = Vec::new();
    while stem.len() < LABEL_BYTES_MAX {
        let (at, width) = (stem.len(), DIGIT_BYTES.min(LABEL_BYTES_MAX - stem.len()));
        let digit = |label: &[u8]| {
            let bytes = (at..at + width).map(|index| label.get(index).copied().unwrap_or(0));
            bytes.fold(0, |digit, byte| digit << 8 | u128::from(byte))
        };
        let (from, to) = (digit(low), high.map_or(1 << (8 * width), digit));
        let bytes = |digit: u128| digit.to_be_bytes().into_iter().skip(16 - width);
        if to - from > count {
            let even = (to - from) / (count + 1);
            // Where one side is open, the next member probably comes there.
            let (base, step) = match (low.len() > at, high.is_some()) {
                (true, false) => (from, even.min(STEP)),
                (false, true) => (to - even.min(STEP) * (count + 1), even.min(STEP)),
                _ => (from, even),
            };
            let label = |index| stem.iter().copied().chain(bytes(base + step * index));
            return Some((1..=count).map(|index| label(index).collect()).collect());
        }
        if from < to {
            high = None;
        }
        stem.extend(bytes(from));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn between(low: &[u8], high: Option<&[u8]>) -> Option<Vec<u8>> {
        let label = spread(low, high, 1)?.remove(0);
        assert!(low < &label[..] && high.is_none_or(|high| &label[..] < high));
        Some(label)
    }

    #[test]
    fn labels_stay_short_while_members_come_in_their_order() {
        let (low, high) = (5u64.to_be_bytes(), 6u64.to_be_bytes());
        let (mut rising, mut falling) = (low.to_vec(), high.to_vec());
        for _ in 0..10_000 {
            rising = between(&rising, Some(&high)).unwrap();
            falling = between(&low, Some(&falling)).unwrap();
        }
        assert_eq!([rising.len(), falling.len()], [2 * DIGIT_BYTES; 2]);
    }

    #[test]
    fn no_label_is_longer_than_a_key_allows() {
        let long = |last| [vec![b'x'; LABEL_BYTES_MAX - 1], vec![last]].concat();
        assert_eq!(between(&long(1), Some(&long(3))), Some(long(2)));
        assert_eq!(between(&long(1), Some(&long(2))), None);
        assert_eq!(between(&[u8::MAX; LABEL_BYTES_MAX], None), None);
        assert_eq!(between(b"a", Some(b"a\0")), None);
        assert_eq!(between(b"", Some(b"\0")), None);
    }
}
