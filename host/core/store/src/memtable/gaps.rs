//! Remembers ranges in which all rows were removed, so that scans seek past them. They do what range tombstones do in an
//! LSM tree, but scans find them: the first one that steps over a long run of tombstones notes it for the later ones.
//!
//! Each node has its own. They change no result, only the time that a scan takes. [`Fronts`] do the same for the rows that the running
//! command has removed. They save fuel, so they are the same on every node.

use std::collections::BTreeMap;
use std::ops::Bound;

use parking_lot::Mutex;

use crate::Key;
use crate::row::key::Remaining;

/// Seeking takes as long as stepping over so many tombstones.
pub(crate) const SEEK_STEPS: usize = 16;

/// A range in which every row of the layers below had a tombstone. A row that is written there again does not end the
/// gap: scans find it among the added rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) first: Key,
    pub(crate) last: Key,
    /// The version that has all of these tombstones. Older views cannot use the gap.
    pub(crate) since: u64,
}

impl Gap {
    /// The gap of one tombstone.
    pub(crate) fn of(key: Key, since: u64) -> Self {
        Self {
            first: key.clone(),
            last: key,
            since,
        }
    }

    /// Adds a gap that overlaps this one, or that has no row between itself and this one.
    pub(crate) fn join(&mut self, other: Self) {
        self.since = self.since.max(other.since);
        if other.first < self.first {
            self.first = other.first;
        }
        if other.last > self.last {
            self.last = other.last;
        }
    }
}

/// Gaps that do not overlap, by their last keys.
#[derive(Debug, Default)]
pub(crate) struct Gaps(BTreeMap<Key, Gap>);

impl Gaps {
    /// The gap that contains a key.
    pub(crate) fn at(&self, key: &[u8]) -> Option<&Gap> {
        self.from(key).filter(|gap| *gap.first <= *key)
    }

    /// Adds a gap, and joins it with those that it overlaps.
    pub(crate) fn add(&mut self, mut gap: Gap) {
        while let Some(other) = self.from(&gap.first).filter(|it| it.first <= gap.last) {
            let other = other.clone();
            self.0.remove(&other.last);
            gap.join(other);
        }
        self.0.insert(gap.last.clone(), gap);
    }

    /// The first gap that does not end before a key.
    fn from(&self, key: &[u8]) -> Option<&Gap> {
        let bounds = (Bound::Included(key), Bound::Unbounded);
        self.0.range::<[u8], _>(bounds).next().map(|(_, gap)| gap)
    }
}

/// For scans that have begun with a tombstone: the first row of the layers below, by the scan's origin. Those layers never
/// change, so the next scan of a queue goes straight to the gap around that row, and seeks on disk only behind it.
#[derive(Debug, Default)]
pub(crate) struct Heads(BTreeMap<Origin, Key>);

/// Limits for the number of heads, and for the two keys of each.
const HEADS_MAX: usize = 4 << 10;
const HEAD_BYTES_MAX: usize = 512;

impl Heads {
    pub(crate) fn get(&self, keys: &Remaining) -> Option<&Key> {
        self.0
            .get(&keys.origin()?)
            .filter(|head| keys.contains(head))
    }

    pub(crate) fn add(&mut self, keys: &Remaining, head: &Key) {
        if let Some(origin) = keys.origin()
            && origin.0.len() + head.len() <= HEAD_BYTES_MAX
        {
            if self.0.len() == HEADS_MAX {
                self.0.clear();
            }
            self.0.insert(origin, head.clone());
        }
    }
}

/// Where a scan begins, and whether it goes backwards.
pub(crate) type Origin = (Key, bool);

/// For a command's latest scans that began with rows which it had removed: the last of those. Without them, taking the first row of a
/// queue again and again would take quadratic time.
#[derive(Debug)]
pub(crate) struct Fronts(Mutex<Vec<(Origin, Key)>>);

/// Each write is compared with all of them. Fixed by the cluster version, as the fuel is.
const FRONTS_MAX: usize = 8;

impl Fronts {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// The key through which the command has no row.
    pub(crate) fn get(&self, origin: &Origin) -> Option<Key> {
        let all = self.0.lock();
        let (_, last) = all.iter().find(|(own, _)| own == origin)?;
        Some(last.clone())
    }

    pub(crate) fn add(&self, origin: Origin, last: Key) {
        let mut all = self.0.lock();
        all.retain(|(own, _)| *own != origin);
        if all.len() == FRONTS_MAX {
            all.remove(0);
        }
        all.push((origin, last));
    }

    /// Drops those that have the key of a new row.
    #[inline]
    pub(crate) fn forget(&mut self, key: &Key) {
        self.0.get_mut().retain(|((origin, reverse), last)| {
            if *reverse {
                key < last || origin <= key
            } else {
                key < origin || last < key
            }
        });
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        self.0.get_mut().clear();
    }
}

impl Clone for Fronts {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.0.lock().clone()))
    }
}

/// The tombstones and gaps that a scan has passed since its last row.
#[derive(Debug)]
pub(crate) struct Run {
    /// The last of them, joined, and how many steps they took.
    gap: Gap,
    gap_steps: usize,
    all_steps: usize,
    /// The oldest version that is read. Tombstones of later ones are kept apart, or one of them would make a long gap
    /// useless to the views that do not have it.
    oldest: u64,
}

/// After so many steps, the rest of a run becomes one gap whatever its versions are. Commands pay no fuel for these
/// steps, so no order of removals may make them many.
const APART_STEPS_MAX: usize = 2 * SEEK_STEPS;

impl Run {
    pub(crate) fn new(gap: Gap, oldest: u64) -> Self {
        Self {
            gap_steps: steps(&gap),
            all_steps: steps(&gap),
            gap,
            oldest,
        }
    }

    /// Adds what the scan passes next. Returns a gap that ends before it, if that saves the next scan time.
    pub(crate) fn push(&mut self, next: Gap) -> Option<Gap> {
        let steps = steps(&next);
        let joins = self.all_steps >= APART_STEPS_MAX
            || next.since.max(self.oldest) == self.gap.since.max(self.oldest);
        self.all_steps += steps;
        if joins {
            self.gap_steps += steps;
            self.gap.join(next);
            return None;
        }
        let ended = std::mem::replace(&mut self.gap, next);
        (std::mem::replace(&mut self.gap_steps, steps) > SEEK_STEPS).then_some(ended)
    }

    /// Its last gap, if that saves the next scan time.
    pub(crate) fn end(self) -> Option<Gap> {
        (self.gap_steps > SEEK_STEPS).then_some(self.gap)
    }
}

fn steps(gap: &Gap) -> usize {
    if gap.first == gap.last { 1 } else { SEEK_STEPS }
}
