//! Caches ranges of keys with all of their rows, so that short scans need not ask each run.
//!
//! A cache belongs to one checkpoint, whose rows never change. The next checkpoint takes over the ranges that it has not
//! written to. Each node has its own, and it changes no result.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::lsm::{Caching, Excerpt, KeyRange};
use crate::memory::CacheMetrics;
use crate::memtable::versions::Change;
use crate::row::batch::{Accepts, Batch};
use crate::tree::{Stored, StoredRows, Tree, next};
use crate::{Fault, Key, Row};

/// Reading a range ahead is wasted if nobody comes back to it, so it costs this much credit.
const RANGE_CREDIT: u32 = 32;
/// A miss earns 1, and a hit earns this.
const HIT_CREDIT: u32 = 8;
/// The number of ranges for which credit can be saved, to replace those that a checkpoint drops.
const SAVED_RANGES_MAX: u32 = 512;

/// After this many ranges, a scan goes on in the runs: there it seeks past long gaps, and evicts no ranges.
const SCANNED_RANGES_MAX: u32 = 4;

pub(crate) struct RangeCache {
    ranges: Mutex<Ranges>,
}

#[derive(Default)]
struct Ranges {
    /// Two overlap only if they were read at the same time, which can cause a miss but no wrong answer.
    by_start: BTreeMap<Key, Excerpt>,
    /// Ranges are evicted in the order of their keys, from here on.
    hand: Key,
    bytes: usize,
    bytes_max: usize,
    credit: u32,
    hits: u64,
    misses: u64,
}

impl RangeCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let ranges = Mutex::new(Ranges {
            bytes_max,
            ..Ranges::default()
        });
        Self { ranges }
    }

    /// Moves the memory and the unchanged ranges to the cache of the next checkpoint, which has these sorted changes.
    pub(crate) fn followed_by(&self, changes: &[(Key, Change)], bytes_max: usize) -> Self {
        let mut old = self.ranges.lock();
        let mut ranges = std::mem::take(&mut *old);
        (old.hits, old.misses) = (ranges.hits, ranges.misses);
        drop(old);
        let mut later = changes;
        ranges.by_start.retain(|start, excerpt| {
            if later.first().is_some_and(|(key, _)| key < start) {
                later = &later[later.partition_point(|(key, _)| key < start)..];
            }
            later
                .first()
                .is_none_or(|(key, _)| *key >= excerpt.keys.end)
        });
        ranges.bytes = ranges.by_start.values().map(Excerpt::memory_bytes).sum();
        ranges.bytes_max = bytes_max;
        ranges.evict();
        Self {
            ranges: Mutex::new(ranges),
        }
    }

    pub(crate) fn clear(&self) {
        let mut ranges = self.ranges.lock();
        ranges.by_start.clear();
        ranges.bytes = 0;
    }

    /// Counts a miss. If there is credit, it reads and caches the range from `key` on, or in reverse the one before `key`.
    pub(crate) fn miss(
        &self,
        key: &Key,
        reverse: bool,
        tree: &Tree,
    ) -> Result<Option<Excerpt>, Fault> {
        let mut ranges = self.ranges.lock();
        if !ranges.admits() {
            return Ok(None);
        }
        let Range { start, end } = ranges.unknown(key, reverse);
        drop(ranges);
        let number = tree.part_of(key);
        let partition = &tree.partitions[number];
        let next_start = tree.partitions.get(number + 1).map(|it| it.start.clone());
        let keys = KeyRange {
            start: start.max(partition.start.clone()),
            end: next_start.into_iter().chain([end]).min(),
            reverse,
            caching: Caching::Use,
        };
        let excerpt = Excerpt::read(partition, keys)?;
        Ok(excerpt.inspect(|excerpt| self.ranges.lock().add(excerpt.clone())))
    }

    /// The rows of a range. `tree` has those of this cache's checkpoint.
    pub(crate) fn scan<'a>(&'a self, keys: KeyRange, tree: &'a ArcSwap<Tree>) -> CachedRows<'a> {
        CachedRows {
            cache: self,
            tree,
            keys,
            ranges: 0,
            cached: None,
            rest: None,
        }
    }

    pub(crate) fn metrics(&self) -> CacheMetrics {
        let ranges = self.ranges.lock();
        CacheMetrics {
            hits: ranges.hits,
            misses: ranges.misses,
            bytes: ranges.bytes as u64,
        }
    }
}

impl Ranges {
    /// The range that has a key, or in reverse the keys just before it.
    fn get(&mut self, key: &Key, reverse: bool) -> Option<&Excerpt> {
        let last = if reverse {
            Bound::Excluded(key)
        } else {
            Bound::Included(key)
        };
        let (_, excerpt) = self
            .by_start
            .range::<Key, _>((Bound::Unbounded, last))
            .next_back()?;
        let end = &excerpt.keys.end;
        (key < end || (reverse && key == end)).then(|| {
            self.hits += 1;
            self.credit = self.credit.saturating_add(HIT_CREDIT);
            excerpt
        })
    }

    /// Counts a miss, and takes the credit for a new range if there is enough.
    fn admits(&mut self) -> bool {
        if self.bytes_max == 0 {
            return false;
        }
        self.misses += 1;
        self.credit = self.credit.min(SAVED_RANGES_MAX * RANGE_CREDIT) + 1;
        let admits = self.credit >= RANGE_CREDIT;
        if admits {
            self.credit -= RANGE_CREDIT;
        }
        admits
    }

    /// The keys between `key` and the next range in one direction.
    fn unknown(&self, key: &Key, reverse: bool) -> Range<Key> {
        if reverse {
            let before = self.by_start.range::<Key, _>(..key).next_back();
            before.map_or_else(Key::default, |(_, it)| it.keys.end.clone())..key.clone()
        } else {
            let after = self.by_start.range::<Key, _>(key..).next();
            // No table has this number.
            key.clone()..after.map_or_else(|| [u8::MAX][..].into(), |(start, _)| start.clone())
        }
    }

    fn add(&mut self, excerpt: Excerpt) {
        self.bytes += excerpt.memory_bytes();
        let replaced = self.by_start.insert(excerpt.keys.start.clone(), excerpt);
        self.bytes -= replaced.map_or(0, |it| it.memory_bytes());
        self.evict();
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max {
            let next = self.by_start.range::<Key, _>(&self.hand..).next();
            self.hand = next.map_or_else(Key::default, |(start, _)| start.clone());
            let evicted = self.by_start.remove(&self.hand);
            self.bytes -= evicted.map_or(0, |it| it.memory_bytes());
        }
    }
}

/// The rows of a range, in order: from the cache as far as it has them, and then from the runs. It ends after a fault.
pub(crate) struct CachedRows<'a> {
    cache: &'a RangeCache,
    tree: &'a ArcSwap<Tree>,
    /// The keys behind `cached`.
    keys: KeyRange,
    /// The number of cached ranges that it has begun.
    ranges: u32,
    /// The current range, and the numbers of its rows that are left.
    cached: Option<(Excerpt, Range<usize>)>,
    rest: Option<StoredRows>,
}

impl CachedRows<'_> {
    /// Moves its next rows into a batch, as long as they are accepted and at hand.
    pub(crate) fn fill(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        if let Some(rest) = &mut self.rest {
            return rest.fill(batch, accepts);
        }
        while batch.has_room()
            && let Some((excerpt, numbers)) = &mut self.cached
            && let Some(number) = next(&mut numbers.clone(), self.keys.reverse)
            && let (key, revision, value) = excerpt.row(number)
            && accepts(key)
        {
            batch.copy(key, revision, value);
            next(numbers, self.keys.reverse);
        }
        Ok(())
    }

    fn next_range(&self) -> Result<Option<Excerpt>, Fault> {
        let reverse = self.keys.reverse;
        let from = if reverse {
            self.keys.end.as_ref()
        } else {
            Some(&self.keys.start)
        };
        let Some(from) = from.filter(|_| self.ranges < SCANNED_RANGES_MAX) else {
            return Ok(None);
        };
        let cached = self.cache.ranges.lock().get(from, reverse).cloned();
        if cached.is_some() {
            return Ok(cached);
        }
        self.cache.miss(from, reverse, &self.tree.load())
    }

    fn begin(&mut self, excerpt: Excerpt) {
        let numbers = excerpt.rows_in(&self.keys);
        if self.keys.reverse {
            self.keys.end = Some(excerpt.keys.start.clone());
        } else {
            self.keys.start = excerpt.keys.end.clone();
        }
        self.ranges += 1;
        self.cached = Some((excerpt, numbers));
    }
}

impl Iterator for CachedRows<'_> {
    type Item = Result<(Key, Stored), Fault>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(rest) = &mut self.rest {
                return rest.next();
            }
            if let Some((excerpt, numbers)) = &mut self.cached
                && let Some(number) = next(numbers, self.keys.reverse)
            {
                let (key, revision, value) = excerpt.row(number);
                let value = value.into();
                return Some(Ok((key.into(), Stored::Cached(Row { revision, value }))));
            }
            if self.keys.ends_by(&self.keys.start) {
                return None;
            }
            match self.next_range() {
                Ok(Some(excerpt)) => self.begin(excerpt),
                Ok(None) => self.rest = Some(self.tree.load_full().range(self.keys.clone())),
                Err(fault) => {
                    self.keys.end = Some(Key::default());
                    return Some(Err(fault));
                }
            }
        }
    }
}
