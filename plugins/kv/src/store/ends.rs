//! Where the members of a large sorted set begin and end.
//!
//! A scan pays for each row that its command has removed, and before cluster version 12 for each that was removed since
//! the last checkpoint. A queue leaves many of these beyond the end that is consumed. So the head has the sort keys of
//! the first and the last member, and scans stay between them. If a member is added beyond the consumed end, as an urgent
//! job is, the removed rows come to lie inside. The head then notes them as a *gap*, which scans jump over.
//!
//! A set gets its ends when a member is first removed from it. Without them, scans are not narrowed.

use hostd_sdk::prelude::*;

use super::collection::Elements;
use super::order::Span;

/// How much of a sort key is kept. Four of them fit into a head.
const KEPT_BYTES: usize = 56;

/// A new gap replaces the present one if so many members were taken from it.
const GAP_WORTH: u8 = 64;

/// Where the ends begin in the rest of a head, after the format of the counts.
const ENDS_AT: usize = 1;

/// Sort keys from the first up to, but not including, the second.
pub(super) type Part<'a> = (&'a [u8], &'a [u8]);

const NO_GAP: Part<'static> = (&[], &[]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ends<'a> {
    /// No member is before this sort key.
    start: &'a [u8],
    /// All members are before this sort key.
    end: &'a [u8],
    /// No member is in here.
    gap: Part<'a>,
    /// Whether the high end was consumed last.
    is_high: bool,
    /// How many members were taken from that end since one was added there.
    taken: u8,
}

impl<'a> Ends<'a> {
    fn from_rest(rest: &'a [u8]) -> Option<Self> {
        let ([is_high, taken], mut bytes) = rest.get(ENDS_AT..)?.split_first_chunk()?;
        let mut next = || {
            let (length, rest) = bytes.split_first()?;
            let (sort_key, rest) = rest.split_at(usize::from(*length));
            bytes = rest;
            Some(sort_key)
        };
        Some(Self {
            start: next()?,
            end: next()?,
            gap: (next()?, next()?),
            is_high: *is_high != 0,
            taken: *taken,
        })
    }

    /// The rest of a head that had `old` before.
    fn to_rest(self, old: &[u8]) -> Vec<u8> {
        let is_inside = self.gap.0.max(self.start) < self.gap.1.min(self.end);
        let gap = if is_inside { self.gap } else { NO_GAP };
        let mut rest = Vec::with_capacity(ENDS_AT + 2 + 4 * (1 + KEPT_BYTES));
        let format = old.first().copied().unwrap_or(0);
        rest.extend_from_slice(&[format, u8::from(self.is_high), self.taken]);
        for sort_key in [self.start, self.end, gap.0, gap.1] {
            rest.push(sort_key.len() as u8);
            rest.extend_from_slice(sort_key);
        }
        rest
    }

    /// Notes that an end has moved outwards over these sort keys.
    fn leave_gap(&mut self, is_high: bool, gap: Part<'a>) {
        if is_high != self.is_high {
            return;
        }
        if self.taken >= GAP_WORTH || (self.taken > 0 && self.gap.1.is_empty()) {
            self.gap = gap;
        }
        self.taken = 0;
    }

    fn count_taken(&mut self, is_high: bool, count: u64) {
        let before = if is_high == self.is_high {
            self.taken
        } else {
            0
        };
        self.taken = before.saturating_add(u8::try_from(count).unwrap_or(u8::MAX));
        self.is_high = is_high;
    }
}

impl Elements {
    /// The parts of a range that can have members, in their order or from the last to the first.
    pub(super) fn parts<'a>(
        &'a self,
        (start, end): Part<'a>,
        from_end: bool,
    ) -> impl Iterator<Item = Part<'a>> {
        let mut parts = [(start, end), NO_GAP];
        if let Some(ends) = Ends::from_rest(&self.head.rest) {
            let (start, end) = (start.max(ends.start), end.min(ends.end));
            parts[0] = (start, end);
            if !ends.gap.1.is_empty() {
                parts = [(start, end.min(ends.gap.0)), (start.max(ends.gap.1), end)];
            }
        }
        if from_end {
            parts.reverse();
        }
        parts.into_iter().filter(|(start, end)| start < end)
    }

    /// Moves the ends and the gap so that a new member is found.
    pub(super) fn widen_ends(&mut self, sort_key: &[u8]) {
        let Some(mut ends) = Ends::from_rest(&self.head.rest) else {
            return;
        };
        let is_in_gap = sort_key < ends.gap.1 && ends.gap.0 <= sort_key;
        if ends.start <= sort_key && sort_key < ends.end && !is_in_gap {
            return;
        }
        let (before, after) = (not_after(sort_key), after(sort_key));
        if sort_key < ends.start {
            ends.leave_gap(false, (&after, ends.start));
            ends.start = before;
        } else if sort_key >= ends.end {
            ends.leave_gap(true, (ends.end, before));
            ends.end = &after;
        }
        if is_in_gap && ends.is_high {
            ends.gap.1 = ends.gap.1.min(before);
        } else if is_in_gap {
            ends.gap.0 = ends.gap.0.max(&after);
        }
        self.head.rest = ends.to_rest(&self.head.rest);
    }

    /// Finds the ends anew if they were removed. The rows of `count` members from the sort key `first` to the sort key
    /// `last` are gone, and other members are left.
    pub(super) fn narrow_ends(&mut self, view: &View, first: &[u8], last: &[u8], count: u64) {
        // A small set has few rows to step over.
        if !self.head.is_large {
            return;
        }
        let old = Ends::from_rest(&self.head.rest);
        // All members have the same kept bytes.
        if old.is_some_and(|ends| ends.start.len() == KEPT_BYTES && after(ends.start) == ends.end) {
            return;
        }
        let is_first = old.is_none_or(|ends| not_after(first) <= ends.start);
        let is_last = old.is_none_or(|ends| after(last).as_slice() >= ends.end);
        if !is_first && !is_last {
            return;
        }
        let outermost = |from_end| {
            let sort_key = self.sort_keys_in(view, &Span::all(), from_end, 0, 1).pop();
            sort_key.expect("a member is left")
        };
        let start = is_first.then(|| outermost(false));
        let end = is_last.then(|| after(&outermost(true)));
        let mut ends = old.unwrap_or(Ends {
            start: &[],
            end: &[],
            gap: NO_GAP,
            is_high: false,
            taken: 0,
        });
        if let Some(start) = &start {
            ends.start = not_after(start);
            if first < start.as_slice() {
                ends.count_taken(false, count);
            }
        }
        if let Some(end) = &end {
            ends.end = end;
            if last >= end.as_slice() {
                ends.count_taken(true, count);
            }
        }
        self.head.rest = ends.to_rest(&self.head.rest);
    }
}

/// The last sort key of at most [`KEPT_BYTES`] that is not after this one.
fn not_after(sort_key: &[u8]) -> &[u8] {
    &sort_key[..sort_key.len().min(KEPT_BYTES)]
}

/// The first sort key of at most [`KEPT_BYTES`] that is after this one.
fn after(sort_key: &[u8]) -> Vec<u8> {
    if sort_key.len() < KEPT_BYTES {
        return [sort_key, &[0]].concat();
    }
    let kept = not_after(sort_key);
    let last = kept.iter().rposition(|byte| *byte != u8::MAX);
    let last = last.expect("no score has all bits set");
    [&kept[..last], &[kept[last] + 1]].concat()
}

#[cfg(test)]
mod tests {
    use super::super::head::{Head, Kind};
    use super::super::order::sort_key;
    use super::*;

    #[test]
    fn kept_sort_keys_enclose_the_whole_ones() {
        for length in [0, 47, 48, 49, 500] {
            for byte in [0, b'm', u8::MAX] {
                let sort_key = sort_key(f64::INFINITY, &vec![byte; length]);
                assert!(not_after(&sort_key) <= sort_key.as_slice() && sort_key < after(&sort_key));
                assert!(after(&sort_key).len() <= KEPT_BYTES);
            }
        }
    }

    #[test]
    fn the_longest_ends_fit_into_a_head() {
        let [start, gap_start, gap_end, end] = &[1, 2, 3, 4].map(|byte| [byte; KEPT_BYTES]);
        let ends = Ends {
            start,
            end,
            gap: (gap_start, gap_end),
            is_high: true,
            taken: 7,
        };
        let head = Head {
            rest: ends.to_rest(&[3]),
            ..Head::new(Kind::SortedSet, 1)
        };
        assert_eq!((head.rest[0], Ends::from_rest(&head.rest)), (3, Some(ends)));
        assert!(head.to_bytes().len() <= 255);
    }

    #[test]
    fn heads_of_version_3_have_no_ends() {
        assert_eq!([Ends::from_rest(&[]), Ends::from_rest(&[2])], [None; 2]);
    }
}
