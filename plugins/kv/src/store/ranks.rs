//! The ranks of the members of a sorted set. A large one has `counts`, and the members of a bucket are counted one by one.
//!
//! The first byte of the rest of its head is 0 without counts, and [`TREE`] with them. Up to state version 4, it was the
//! number of levels of a skip list, with rows `k` level, sort key. Each row of level 1 has the count of a bucket. Reads make
//! the tree of these in memory, and the first change stores it.

use core::cell::RefMut;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::collection::Elements;
use super::count_node::Child;
use super::counts::Counts;
use super::order::Span;
use crate::comparing::first_difference;

const TREE: u8 = u8::MAX;

/// The part of a collection's rows that has the skip list.
const SKIP_LIST: u8 = b'k';

/// A bucket with more members is split.
const BUCKET_MAX: u64 = 128;

/// Members that are as near to an end of the order are found by passing the others.
pub(super) const NEAR: u64 = 64;

impl Elements {
    pub(super) fn has_counts(&self) -> bool {
        self.counts_format() != 0 || self.counts.borrow().is_some()
    }

    /// How many members are before a sort key.
    pub(crate) fn rank(&self, view: &View, sort_key: &[u8]) -> u64 {
        let bucket = self.counts(view).map(|mut it| it.bucket_of(view, sort_key));
        let (start, before) = bucket.map_or((Vec::new(), 0), |it| (it.start, it.before));
        before + self.count_rows(view, &start, sort_key)
    }

    /// A sort key from which the member with this rank follows after a few others, and how many these are.
    pub(super) fn find_rank(&self, view: &View, rank: u64) -> (Vec<u8>, u64) {
        let counts = (rank >= NEAR).then(|| self.counts(view)).flatten();
        let bucket = counts.map(|mut counts| counts.bucket_at(view, rank));
        bucket.map_or((Vec::new(), rank), |it| (it.start, rank - it.before))
    }

    /// Counts a member. Its rows are written, and the head has it.
    pub(super) fn count_added(&mut self, view: &View, sort_key: &[u8]) {
        let Some(mut counts) = self.counts(view) else {
            if self.head.count > BUCKET_MAX {
                let all = self.sort_keys_in(view, &Span::all(), false, 0, u64::MAX);
                *self.counts.borrow_mut() = self.new_counts(&all);
            }
            return;
        };
        if counts.add(view, sort_key) > BUCKET_MAX {
            let bucket = counts.bucket_of(view, sort_key);
            let span = Span {
                start: bucket.start,
                end: bucket.end.unwrap_or(Span::all().end),
            };
            let all = self.sort_keys_in(view, &span, false, 0, u64::MAX);
            counts.split(view, bucket_from(&all, all.len() / 2, all.len()));
        }
    }

    /// Subtracts members that were neighbours, given in any direction.
    pub(super) fn count_removed(&mut self, view: &View, mut sort_keys: &[Vec<u8>]) {
        let Some(mut counts) = self.counts(view) else {
            return;
        };
        while let [first, others @ ..] = sort_keys {
            let mut removed = 1;
            if !others.is_empty() {
                let bucket = counts.bucket_of(view, first);
                removed += others.partition_point(|other| {
                    bucket.start <= *other && bucket.end.as_ref().is_none_or(|end| other < end)
                });
            }
            counts.remove(view, first, removed as u64);
            sort_keys = &sort_keys[removed..];
        }
    }

    /// The counts of a collection that has none yet, if it needs them. These are all of its sort keys, in their order.
    pub(super) fn new_counts(&self, all: &[impl AsRef<[u8]>]) -> Option<Counts> {
        const FILLED: usize = BUCKET_MAX as usize * 3 / 4;
        (all.len() as u64 > BUCKET_MAX).then(|| {
            let firsts = (0..all.len()).step_by(FILLED);
            let buckets =
                firsts.map(|first| bucket_from(all, first, all.len().min(first + FILLED)));
            Counts::of_buckets(self.head.id, buckets.collect())
        })
    }

    /// Writes the counts that a command has changed.
    pub(super) fn save_counts(&mut self, ctx: &Context) {
        let Some(counts) = self.counts.take() else {
            return;
        };
        counts.save(ctx);
        if !matches!(self.counts_format(), 0 | TREE) {
            let skip_list = KeyRange::prefix(self.row_key(SKIP_LIST, &[]));
            ctx.state().delete_range(skip_list);
        }
        match self.head.rest.first_mut() {
            Some(format) => *format = TREE,
            None => self.head.rest.push(TREE),
        }
    }

    pub(super) fn counts(&self, view: &View) -> Option<RefMut<'_, Counts>> {
        let mut counts = self.counts.borrow_mut();
        if counts.is_none() {
            *counts = Some(match self.counts_format() {
                0 => return None,
                TREE => Counts::stored(self.head.id),
                _ => self.counts_of_skip_list(view),
            });
        }
        RefMut::filter_map(counts, Option::as_mut).ok()
    }

    #[cold]
    fn counts_of_skip_list(&self, view: &View) -> Counts {
        let prefix = self.row_key(SKIP_LIST, &[1]);
        let mut scan = view.state().scan(KeyRange::prefix(&prefix[..]));
        let mut buckets = Vec::new();
        while let Some((row, count)) = scan.next_pair() {
            let count = u64::from_le_bytes(count.try_into().expect("a count has eight bytes"));
            if count > 0 {
                buckets.push(Child::bucket(&row[prefix.len()..], count));
            }
        }
        Counts::of_buckets(self.head.id, buckets)
    }

    fn counts_format(&self) -> u8 {
        self.head.rest.first().copied().unwrap_or(0)
    }
}

/// The bucket of the sort keys from one index up to another. It begins at the shortest prefix that is after the one before.
fn bucket_from(sort_keys: &[impl AsRef<[u8]>], first: usize, end: usize) -> Child {
    let own = sort_keys[first].as_ref();
    let before = sort_keys[..first].last();
    let length = before.map_or(0, |before| first_difference(before.as_ref(), own).1 + 1);
    Child::bucket(&own[..length], (end - first) as u64)
}
