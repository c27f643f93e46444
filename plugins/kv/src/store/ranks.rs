//! Counts of the members of a sorted set, from which ranks follow in logarithmic time.
//!
//! They are a skip list without pointers. About one member of 64 is a *marker* of level 1, one of these 64 is also a
//! marker of level 2, and so on: the member's hash decides, so that markers depend on nothing else. Each marker has a row
//! `k` level, sort key, with the number of members from this one up to the next marker of the same level. A row without
//! a sort key counts those before the first marker.
//!
//! A level has rows only once it has had a marker, so small sets need no counts. The collection's head says how many
//! levels there are.

use core::ops::ControlFlow;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::collection::Elements;
use super::ends::Part;
use super::order::{Rows, Span};
use super::rows::element_row_key;

/// The part of a collection's rows that has the counts.
const COUNTS: u8 = b'k';

/// Where the sort key begins in the key of a marker's row, after the collection, the part and the level.
pub(super) const SORT_KEY_AT: usize = 11;

/// A member is a marker of a level if this many more bits of its hash are 0.
const BITS_PER_LEVEL: u32 = 6;

const LEVELS_MAX: u8 = 4;

/// Members that are as near to an end of the order are found by passing the others.
pub(super) const NEAR: u64 = 1 << BITS_PER_LEVEL;

/// The highest level of which a member with this hash is a marker; 0 if it is none.
pub(super) fn level(hash: u64) -> u8 {
    // Rows of members sort by the first bits of the same hash, so these are the last ones.
    let levels = hash.trailing_zeros() / BITS_PER_LEVEL;
    levels.min(u32::from(LEVELS_MAX)) as u8
}

impl Elements {
    pub(super) fn has_counts(&self) -> bool {
        self.levels() > 0
    }

    /// How many members are before a sort key.
    pub(crate) fn rank(&self, view: &View, sort_key: &[u8]) -> u64 {
        let mut rank = 0;
        let mut start = Vec::new();
        for level in (1..=self.levels()).rev() {
            // The last marker's count also has members after the sort key. The next level is more exact.
            let mut last = 0;
            self.visit_markers(view, level, (&start.clone(), sort_key), |marker, count| {
                rank += last;
                last = count;
                marker.clone_into(&mut start);
                ControlFlow::Continue(())
            });
        }
        rank + self.count_rows(view, &start, sort_key)
    }

    /// A sort key from which the member with this rank follows after a few others, and how many these are.
    pub(super) fn find_rank(&self, view: &View, rank: u64) -> (Vec<u8>, u64) {
        let Span { mut start, mut end } = Span::all();
        let mut left = rank;
        if rank < NEAR {
            return (start, left);
        }
        for level in (1..=self.levels()).rev() {
            let mut is_found = false;
            let (from, to) = (start.clone(), end.clone());
            self.visit_markers(view, level, (&from, &to), |marker, count| {
                if is_found {
                    marker.clone_into(&mut end);
                    return ControlFlow::Break(());
                }
                marker.clone_into(&mut start);
                is_found = left < count;
                if !is_found {
                    left -= count;
                }
                ControlFlow::Continue(())
            });
        }
        (start, left)
    }

    /// Counts a member of the level `own` that is about to be added.
    pub(super) fn count_added(&mut self, ctx: &Context, sort_key: &[u8], own: u8, rows: &mut Rows) {
        for level in 1..=own {
            // The new marker takes the members after it from the one before it.
            let (before, count) = if level > self.levels() {
                (self.marker_key(level, &[]), self.head.count)
            } else {
                self.marker_before(ctx, level, sort_key)
            };
            let kept = self.count_below(ctx, level, &before[SORT_KEY_AT..], sort_key);
            let state = ctx.state();
            state.put(before, kept.to_le_bytes());
            let taken = count + 1 - kept;
            state.put(self.marker_key(level, sort_key), taken.to_le_bytes());
        }
        for level in own + 1..=self.levels() {
            let (before, count) = self.marker_before(ctx, level, sort_key);
            rows.push((before, Some(count_row(count + 1))));
        }
        if own > self.levels() {
            self.set_levels(own);
        }
    }

    /// Counts a member that is no marker at its new sort key, and not at its old one.
    pub(super) fn count_moved(&self, view: &View, old: &[u8], new: &[u8], rows: &mut Rows) {
        for level in 1..=self.levels() {
            let (later, count) = self.marker_before(view, level, old.max(new));
            if &later[SORT_KEY_AT..] < old.min(new) {
                // One marker counts both sort keys. So it is on the higher levels.
                return;
            }
            let (later, earlier) = (
                (later, count),
                self.marker_before(view, level, old.min(new)),
            );
            let (from, to) = if old < new {
                (earlier, later)
            } else {
                (later, earlier)
            };
            rows.push((from.0, Some(count_row(from.1 - 1))));
            rows.push((to.0, Some(count_row(to.1 + 1))));
        }
    }

    /// Subtracts the members from the sort key `first` to the sort key `last`, which are about to be removed. `highest`
    /// is the highest of their levels.
    pub(super) fn count_removed(
        &self,
        view: &View,
        first: &[u8],
        last: &[u8],
        removed: u64,
        highest: u8,
        rows: &mut Rows,
    ) {
        for level in 1..=self.levels() {
            // The marker before them gets what the removed markers have counted.
            let (before, mut count) = self.marker_before(view, level, first);
            if level <= highest {
                let end = [last, &[0]].concat();
                self.visit_markers(view, level, (first, &end), |marker, inside| {
                    count += inside;
                    rows.push((self.marker_key(level, marker), None));
                    ControlFlow::Continue(())
                });
            }
            rows.push((before, Some(count_row(count - removed))));
        }
    }

    /// Counts the members of a new collection. Its markers are given in their order, with rank, level and sort key.
    pub(super) fn count_all(&mut self, markers: &[(u64, u8, Vec<u8>)], rows: &mut Rows) {
        let highest = markers.iter().map(|(_, own, _)| *own).max().unwrap_or(0);
        for level in 1..=highest {
            let (mut marker, mut first) = (&[][..], 0);
            for (rank, _, sort_key) in markers.iter().filter(|(_, own, _)| *own >= level) {
                let count = count_row(rank - first);
                rows.push((self.marker_key(level, marker), Some(count)));
                (marker, first) = (sort_key, *rank);
            }
            let count = count_row(self.head.count - first);
            rows.push((self.marker_key(level, marker), Some(count)));
        }
        if highest > 0 {
            self.set_levels(highest);
        }
    }

    /// How many members there are from a marker of a level up to a sort key that gets one, from the counts of the level
    /// below.
    fn count_below(&self, view: &View, level: u8, marker: &[u8], sort_key: &[u8]) -> u64 {
        if level == 1 {
            return self.count_rows(view, marker, sort_key);
        }
        let mut sum = 0;
        self.visit_markers(view, level - 1, (marker, sort_key), |_, count| {
            sum += count;
            ControlFlow::Continue(())
        });
        sum
    }

    /// The sort keys of a level's markers in a span, in their order.
    pub(super) fn marker_sort_keys(&self, view: &View, level: u8, span: &Span) -> Vec<Vec<u8>> {
        let mut sort_keys = Vec::new();
        self.visit_markers(view, level, (&span.start, &span.end), |sort_key, _| {
            sort_keys.push(sort_key.to_vec());
            ControlFlow::Continue(())
        });
        sort_keys
    }

    /// Visits the sort keys and counts of a level's markers in a range, in their order, until `visit` breaks.
    fn visit_markers(
        &self,
        view: &View,
        level: u8,
        range: Part<'_>,
        mut visit: impl FnMut(&[u8], u64) -> ControlFlow<()>,
    ) {
        // The row without a sort key is outside of the ends.
        let has_first = self.has_ends() && range.0.is_empty() && !range.1.is_empty();
        if has_first && visit(&[], self.first_marker(view, level).1).is_break() {
            return;
        }
        for part in self.parts(range, false) {
            let mut scan = view.state().scan(self.markers(level, part));
            while let Some((row, count)) = scan.next_pair() {
                if visit(&row[SORT_KEY_AT..], count_from(count)).is_break() {
                    return;
                }
            }
        }
    }

    /// The row of the last marker before a sort key, and its count.
    fn marker_before(&self, view: &View, level: u8, sort_key: &[u8]) -> (Vec<u8>, u64) {
        for part in self.parts((&[], sort_key), true) {
            let mut scan = view
                .state()
                .scan(self.markers(level, part).reverse().limit(1));
            if let Some((row, count)) = scan.next_pair() {
                return (row.to_vec(), count_from(count));
            }
        }
        self.first_marker(view, level)
    }

    /// The row without a sort key, and its count.
    fn first_marker(&self, view: &View, level: u8) -> (Vec<u8>, u64) {
        let row = self.marker_key(level, &[]);
        let count = view.state().get(&row).expect("each level has a first row");
        (row, count_from(&count))
    }

    pub(super) fn levels(&self) -> u8 {
        self.head.rest.first().copied().unwrap_or(0)
    }

    fn set_levels(&mut self, levels: u8) {
        match self.head.rest.first_mut() {
            Some(first) => *first = levels,
            None => self.head.rest.push(levels),
        }
    }

    fn markers(&self, level: u8, (start, end): Part<'_>) -> KeyRange {
        KeyRange::within(self.marker_key(level, start)..self.marker_key(level, end))
    }

    fn marker_key(&self, level: u8, sort_key: &[u8]) -> Vec<u8> {
        element_row_key(self.head.id, COUNTS, &[&[level], sort_key])
    }
}

fn count_row(count: u64) -> Vec<u8> {
    count.to_le_bytes().to_vec()
}

fn count_from(row: &[u8]) -> u64 {
    u64::from_le_bytes(row.try_into().expect("a count has eight bytes"))
}
