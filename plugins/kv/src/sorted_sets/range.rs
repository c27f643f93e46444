//! Ranges of sorted sets, as commands give them: by rank, score or name.

use hostd_sdk::prelude::*;

use super::{integer, score};
use crate::errors;
use crate::store::{Elements, Entry, Span, score_at, sort_key, sort_key_after};

/// Reading fewer members than this costs less than counting them by their ranks.
const FEW: u64 = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Name,
}

/// Members that are neighbours in the order.
pub(super) enum Range {
    /// From one rank to another; negative ones count from the end.
    Ranks(i64, i64),
    Scores(Span),
    /// Names have an order only if all members have the same score, or if the scores rise with the names.
    Names(Name, Name),
}

/// Where a range of names begins or ends.
pub(super) enum Name {
    First,
    Last,
    Before(Vec<u8>),
}

/// The part of a range that `LIMIT` selects.
#[derive(Clone, Copy)]
pub(super) struct Limit {
    pub(super) offset: i64,
    /// Negative for all.
    pub(super) count: i64,
}

impl Limit {
    pub(super) const NONE: Self = Self {
        offset: 0,
        count: -1,
    };
}

impl Range {
    pub(super) fn parse(by: By, min: Vec<u8>, max: Vec<u8>) -> Result<Self> {
        match by {
            By::Rank => Ok(Self::Ranks(integer(min)?, integer(max)?)),
            By::Score => {
                let sort_keys = score_sort_key(&min, false).zip(score_sort_key(&max, true));
                let (start, end) = sort_keys.ok_or_else(errors::limit_is_no_float)?;
                Ok(Self::Scores(Span { start, end }))
            }
            By::Name => {
                let names = name(&min, false).zip(name(&max, true));
                let (start, end) = names.ok_or_else(errors::limit_is_no_name)?;
                Ok(Self::Names(start, end))
            }
        }
    }

    /// The members of the range, or the part that `limit` selects. From the end, ranks also count from there.
    pub(super) fn entries(
        self,
        view: &View,
        set: &Elements,
        from_end: bool,
        limit: Limit,
    ) -> Vec<Entry> {
        if let Self::Ranks(start, stop) = self {
            let count = set.head.count;
            let (first, length) = ranks(start, stop, count);
            if !from_end {
                return set.entries_from_rank(view, first, length);
            }
            let first = count - first - length;
            let mut entries = set.entries_from_rank(view, first, length);
            entries.reverse();
            return entries;
        }
        let Ok(offset) = u64::try_from(limit.offset) else {
            return Vec::new();
        };
        let count = u64::try_from(limit.count).unwrap_or(u64::MAX);
        set.entries(view, &self.span(view, set), from_end, offset, count)
    }

    /// How many members the range has.
    pub(super) fn count(&self, view: &View, set: &Elements) -> u64 {
        match self {
            Self::Ranks(start, stop) => ranks(*start, *stop, set.head.count).1,
            _ => set.count_in(view, &self.span(view, set)),
        }
    }

    /// Removes the members of the range, and returns how many there were.
    pub(super) fn remove(self, ctx: &Context, set: &mut Elements) -> u64 {
        let Self::Ranks(start, stop) = self else {
            let span = self.span(ctx, set);
            return remove_span(ctx, set, &span);
        };
        let (first, removed) = ranks(start, stop, set.head.count);
        if removed == set.head.count {
            // The rows go with the key, so there is no need to read them.
            set.head.count = 0;
        } else {
            set.remove_neighbours(ctx, &set.sort_keys_from_rank(ctx, first, removed));
        }
        removed
    }

    /// The sort keys of a range by score or name.
    fn span(&self, view: &View, set: &Elements) -> Span {
        match self {
            Self::Ranks(..) => Span::all(),
            Self::Scores(span) => span.clone(),
            Self::Names(start, end) => {
                let score = |from_end| {
                    let sort_key = set.sort_keys_in(view, &Span::all(), from_end, 0, 1).pop();
                    sort_key.map_or(0.0, |sort_key| score_at(&sort_key))
                };
                let (lowest, highest) = (score(false), score(true));
                let sort_key = |name: &Name| match name {
                    Name::First => Span::all().start,
                    Name::Last => Span::all().end,
                    Name::Before(member) if lowest < highest => search(view, set, member),
                    Name::Before(member) => set.sort_key_from(view, lowest, member),
                };
                Span {
                    start: sort_key(start),
                    end: sort_key(end),
                }
            }
        }
    }
}

/// Removes the members of a span, and returns how many there were.
fn remove_span(ctx: &Context, set: &mut Elements, span: &Span) -> u64 {
    let mut sort_keys = set.sort_keys_in(ctx, span, false, 0, FEW);
    if sort_keys.len() as u64 == FEW {
        if set.count_in(ctx, span) == set.head.count {
            return core::mem::take(&mut set.head.count);
        }
        sort_keys = set.sort_keys_in(ctx, span, false, 0, u64::MAX);
    }
    set.remove_neighbours(ctx, &sort_keys);
    sort_keys.len() as u64
}

/// The sort key of the first member whose name is not before this one, by binary search.
fn search(view: &View, set: &Elements, name: &[u8]) -> Vec<u8> {
    let (mut low, mut high) = (0, set.head.count);
    let mut found = Span::all().end;
    while low < high {
        let middle = low.midpoint(high);
        match set.sort_keys_from_rank(view, middle, 1).pop() {
            Some(sort_key) if set.compare_at(view, &sort_key, name, 0).0.is_ge() => {
                found = sort_key;
                high = middle;
            }
            _ => low = middle + 1,
        }
    }
    found
}

/// The first rank of a range, and its length.
fn ranks(start: i64, stop: i64, count: u64) -> (u64, u64) {
    let length = count as i64;
    let from_start = |rank: i64| if rank < 0 { rank + length } else { rank };
    let start = from_start(start).max(0);
    let stop = from_start(stop).min(length - 1);
    if start > stop {
        return (0, 0);
    }
    (start as u64, (stop - start + 1) as u64)
}

/// Where a range begins or ends that is limited by a score: `5` includes it, `(5` does not.
fn score_sort_key(text: &[u8], is_end: bool) -> Option<Vec<u8>> {
    let (excludes, score) = match text {
        [b'(', score @ ..] => (true, score),
        score => (false, score),
    };
    let score = score::parse_limit(score)?;
    Some(if excludes == is_end {
        sort_key(score, b"")
    } else {
        sort_key_after(score)
    })
}

/// Where a range begins or ends that is limited by a name: `[a` includes it, `(a` does not.
fn name(text: &[u8], is_end: bool) -> Option<Name> {
    let (excludes, member) = match text {
        b"-" => return Some(Name::First),
        b"+" => return Some(Name::Last),
        [b'(', member @ ..] => (true, member),
        [b'[', member @ ..] => (false, member),
        _ => return None,
    };
    // With a zero after it, it is the next name in the order.
    let zero: &[u8] = if excludes == is_end { &[] } else { &[0] };
    Some(Name::Before([member, zero].concat()))
}
