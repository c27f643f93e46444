//! Read sets and write sets, by which a node finds the live queries that must run again.
//!
//! Both may have more keys than were really read or written, and never fewer. They are each node's own, and change neither
//! results nor fuel.

use std::collections::BTreeSet;

use rb_interval_map::{Interval, IntervalMap};

use crate::{Key, prefix_end};

/// A longer key stands for all keys that begin with so many of its bytes.
const KEY_BYTES_MAX: usize = 128;

/// Ranges of a read set. Beyond that, neighbours are joined.
const RANGES_MAX: usize = 128;

/// Keys of a write set. One with more stands for all keys.
const WRITTEN_MAX: usize = 1 << 17;

/// A place between keys, so that a half-open range can end with a key as well as before one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    After,
}

type Edge = (Key, Side);

/// The keys on which the reply of a query depends, whether they had rows or not.
#[derive(Clone, Debug, Default)]
pub struct ReadSet {
    /// After [`Self::shrink`] they are sorted, and do not overlap.
    ranges: Vec<Interval<Edge>>,
}

impl ReadSet {
    pub(crate) fn add_key(&mut self, key: &[u8]) {
        self.add(lower(key), upper(key, Side::After));
    }

    /// Adds the keys from `start` on and before `end`.
    pub(crate) fn add_range(&mut self, start: &[u8], end: &[u8]) {
        self.add(lower(start), upper(end, Side::Before));
    }

    /// Adds the keys from `start` up to and including `last`.
    pub(crate) fn add_through(&mut self, start: &[u8], last: &[u8]) {
        self.add(lower(start), upper(last, Side::After));
    }

    fn add(&mut self, start: Edge, end: Edge) {
        if start < end {
            self.ranges.push(Interval::new(start, end));
        }
        if self.ranges.len() >= 8 * RANGES_MAX {
            self.shrink(RANGES_MAX);
        }
    }

    /// Whether nothing was read.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Ends the recording.
    pub fn finish(mut self) -> Self {
        self.shrink(RANGES_MAX);
        self.ranges.shrink_to_fit();
        self
    }

    /// Ends the recording, and returns for each range its first key and the first key behind it, in rising order.
    pub fn into_ranges(mut self) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.shrink(usize::MAX);
        let next_key = |(key, side): &Edge| match side {
            Side::Before => key.to_vec(),
            Side::After => [&key[..], &[0]].concat(),
        };
        let ranges = self.ranges.iter();
        ranges
            .map(|it| (next_key(&it.low), next_key(&it.high)))
            .collect()
    }

    /// Joins ranges that overlap, and then the nearest neighbours, until there are at most so many.
    pub fn shrink(&mut self, ranges_max: usize) {
        self.ranges.sort_by(|a, b| a.low.cmp(&b.low));
        self.ranges.dedup_by(|next, joined| {
            let overlaps = next.low <= joined.high;
            if overlaps && next.high > joined.high {
                joined.high = next.high.clone();
            }
            overlaps
        });
        if self.ranges.len() <= ranges_max {
            return;
        }
        // Neighbours that begin alike have few keys between them. A gap between two tables would bring in all writes of those between.
        let shared = |pair: &[Interval<Edge>]| {
            let bytes = pair[0].high.0.iter().zip(pair[1].low.0.iter());
            bytes.take_while(|(one, other)| one == other).count()
        };
        let mut gaps: Vec<_> = self.ranges.windows(2).map(shared).zip(1..).collect();
        gaps.select_nth_unstable(ranges_max - 1);
        let kept: BTreeSet<usize> = gaps[..ranges_max - 1].iter().map(|gap| gap.1).collect();
        let mut number = 0;
        self.ranges.dedup_by(|next, joined| {
            number += 1;
            let is_joined = !kept.contains(&number);
            if is_joined {
                joined.high = next.high.clone();
            }
            is_joined
        });
    }

    /// Whether any of these writes is of one of its keys.
    pub fn is_touched_by(&self, written: &WriteSet) -> bool {
        let WriteSet::Keys(WrittenKeys(keys)) = written else {
            return true;
        };
        keys.iter().any(|key| {
            let edge = (key.clone(), Side::Before);
            let next = self.ranges.partition_point(|range| range.high <= edge);
            self.ranges.get(next).is_some_and(|it| it.low <= edge)
        })
    }
}

fn lower(key: &[u8]) -> Edge {
    (key[..key.len().min(KEY_BYTES_MAX)].into(), Side::Before)
}

fn upper(key: &[u8], side: Side) -> Edge {
    if key.len() <= KEY_BYTES_MAX {
        return (key.into(), side);
    }
    (prefix_end(&key[..KEY_BYTES_MAX]).into(), Side::Before)
}

/// The keys that were written between two views.
#[derive(Debug, Default)]
pub enum WriteSet {
    /// Any key may have been written, or the same rows mean something else now, as after an upgrade or a flush.
    #[default]
    All,
    /// Only these.
    Keys(WrittenKeys),
}

/// Keys of rows, in no order.
#[derive(Debug, Default)]
pub struct WrittenKeys(pub Vec<Key>);

impl WriteSet {
    /// No keys.
    pub fn empty() -> Self {
        Self::Keys(WrittenKeys::default())
    }

    /// How many keys it keeps in memory.
    pub fn key_count(&self) -> usize {
        match self {
            Self::All => 0,
            Self::Keys(keys) => keys.0.len(),
        }
    }

    pub(crate) fn add(&mut self, key: &Key) {
        match self {
            Self::Keys(keys) if keys.0.len() < WRITTEN_MAX => keys.0.push(key.clone()),
            _ => *self = Self::All,
        }
    }

    /// Adds the keys of later writes.
    pub fn append(&mut self, later: Self) {
        match (&mut *self, later) {
            (Self::Keys(keys), Self::Keys(mut later))
                if keys.0.len() + later.0.len() <= WRITTEN_MAX =>
            {
                keys.0.append(&mut later.0);
            }
            _ => *self = Self::All,
        }
    }
}

/// The read sets of many readers, each of which has a number. Finding those that a write touches takes logarithmic time.
#[derive(Debug, Default)]
pub struct ReadIndex {
    readers: IntervalMap<Edge, BTreeSet<u64>>,
    ranges: usize,
}

impl Clone for ReadIndex {
    fn clone(&self) -> Self {
        let mut readers = IntervalMap::new();
        for (range, numbers) in self.readers.iter() {
            readers.insert(range.clone(), numbers.clone());
        }
        let ranges = self.ranges;
        Self { readers, ranges }
    }
}

impl ReadIndex {
    /// Adds the read set of a reader that has none here.
    pub fn insert(&mut self, reader: u64, reads: &ReadSet) {
        for range in &reads.ranges {
            match self.readers.get_mut(range) {
                Some(readers) => drop(readers.insert(reader)),
                None => drop(self.readers.insert(range.clone(), [reader].into())),
            }
        }
        self.ranges += reads.ranges.len();
    }

    /// Undoes [`Self::insert`].
    pub fn remove(&mut self, reader: u64, reads: &ReadSet) {
        for range in &reads.ranges {
            if let Some(readers) = self.readers.get_mut(range)
                && readers.remove(&reader)
                && readers.is_empty()
            {
                self.readers.remove(range);
            }
        }
        self.ranges -= reads.ranges.len();
    }

    /// The number of ranges of all read sets.
    pub fn range_count(&self) -> usize {
        self.ranges
    }

    /// The readers that have read any of these keys.
    pub fn touched_by(&self, written: &WrittenKeys) -> BTreeSet<u64> {
        let mut touched = BTreeSet::new();
        for key in &written.0 {
            let key = Interval::new((key.clone(), Side::Before), (key.clone(), Side::After));
            for (_, readers) in self.readers.find_all_overlap(&key) {
                touched.extend(readers);
            }
        }
        touched
    }
}

#[cfg(test)]
mod tests {
    use rand_core::{Rng as _, SeedableRng as _};
    use rand_pcg::Pcg64;

    use super::*;

    /// Asks the read set and an index of it, which must agree.
    fn touches(reads: &ReadSet, key: &[u8]) -> bool {
        let mut index = ReadIndex::default();
        index.insert(7, reads);
        let keys = WrittenKeys(vec![key.into()]);
        let is_found = index.touched_by(&keys).contains(&7);
        index.remove(7, reads);
        assert!(index.touched_by(&keys).is_empty());
        assert_eq!(index.range_count(), 0);
        assert_eq!(is_found, reads.is_touched_by(&WriteSet::Keys(keys)));
        is_found
    }

    #[test]
    fn only_writes_of_keys_that_were_read_touch_a_read_set() {
        let mut reads = ReadSet::default();
        reads.add_range(b"m", b"p");
        reads.add_key(b"b");
        reads.add_key(b"n");
        reads.add_through(b"t", b"v");
        reads.add_range(b"z", b"y");
        let reads = reads.finish();
        for key in ["b", "m", "n", "ozz", "t", "v"] {
            assert!(touches(&reads, key.as_bytes()), "{key}");
        }
        for key in ["a", "b\0", "l", "p", "s", "v\0", "y", "z"] {
            assert!(!touches(&reads, key.as_bytes()), "{key}");
        }
    }

    #[test]
    fn a_large_read_set_is_bounded_and_loses_no_key() {
        let long = |number: u32| [&number.to_be_bytes()[..], &[b'x'; 300]].concat();
        let mut reads = ReadSet::default();
        (1..5_000).for_each(|number| reads.add_key(&long(number * 7 % 5_003)));
        let reads = reads.finish();
        assert!(reads.ranges.len() <= RANGES_MAX);
        assert!(
            reads
                .ranges
                .iter()
                .all(|it| it.high.0.len() <= KEY_BYTES_MAX)
        );
        for number in (1..5_000).step_by(13) {
            assert!(touches(&reads, &long(number * 7 % 5_003)), "{number}");
        }
        assert!(!touches(&reads, &long(6_000)));
    }

    #[test]
    fn the_index_finds_exactly_the_touched_readers_while_they_come_and_go() {
        let mut random = Pcg64::seed_from_u64(1);
        let mut key = move || random.next_u32().to_be_bytes()[..2].to_vec();
        let (mut index, mut all) = (ReadIndex::default(), vec![ReadSet::default(); 200]);
        for turn in 0..3_000 {
            let (reader, start) = (usize::from(key()[0]) % all.len(), key());
            let mut reads = ReadSet::default();
            reads.add_key(&start[..1]);
            reads.add_range(&start, &[start[0].saturating_add(key()[0] % 9), 7]);
            index.remove(reader as u64, &all[reader]);
            all[reader] = reads.finish();
            index.insert(reader as u64, &all[reader]);

            let written = WrittenKeys(vec![key()[..=turn % 2].into()]);
            let found = index.touched_by(&written);
            let written = WriteSet::Keys(written);
            let touched = (0..).zip(&all).filter(|(_, it)| it.is_touched_by(&written));
            assert!(touched.map(|(reader, _)| reader).eq(found), "turn {turn}");
        }
    }

    #[test]
    fn too_many_writes_count_as_all() {
        let mut written = WriteSet::empty();
        (0..WRITTEN_MAX).for_each(|_| written.add(&Key::default()));
        assert!(!ReadSet::default().is_touched_by(&written));
        written.append(WriteSet::Keys(WrittenKeys(vec![Key::default()])));
        assert!(ReadSet::default().is_touched_by(&written));
    }
}
