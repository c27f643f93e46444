//! What follows from the names of one cluster's objects. It must not know the store.
//!
//! A checkpoint is *reachable* if a snapshot and changed rows lead to it. Any other state can be restored if the log leads
//! to it from a reachable checkpoint. `coverage` says what can be restored and what is missing, and `retention` what can go.
//! `branches` separates the objects of a cluster that has run twice.

mod branches;
mod coverage;
mod retention;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

pub use branches::Branch;
pub use coverage::Missing;
use hostd_protocol::TimeNs;

use crate::name::{Name, RowSet, Segment};

/// The objects of one cluster. A restored cluster has a timeline of its own.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// With their sizes.
    objects: BTreeMap<Name, u64>,
    bytes: u64,
    /// Segments that touch each other, joined, by their first entries.
    logged: BTreeMap<u64, Segment>,
    sets: BTreeMap<RowSet, Parts>,
    /// The reachable checkpoints by their ends, each with the last rows on the shortest way to it.
    reachable: BTreeMap<u64, RowSet>,
    start: Option<u64>,
    end: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Parts {
    count: u64,
    /// Known once the last part is there.
    total: Option<u64>,
    bytes: u64,
}

impl Parts {
    fn is_complete(&self) -> bool {
        self.total == Some(self.count)
    }
}

impl Timeline {
    /// Adds an object of this size. The order does not matter.
    pub fn insert(&mut self, name: Name, bytes: u64) {
        if self.objects.insert(name.clone(), bytes).is_some() {
            return;
        }
        self.bytes = self.bytes.saturating_add(bytes);
        match name {
            Name::Log(segment) => self.join(segment),
            Name::Rows { set, part, is_last } => {
                let parts = self.sets.entry(set).or_default();
                parts.count += 1;
                parts.bytes = parts.bytes.saturating_add(bytes);
                if is_last {
                    parts.total = Some(u64::from(part) + 1);
                    self.end = self.end.max(set.end());
                }
                if parts.is_complete() && set.first.is_none_or(|end| self.is_reachable(end)) {
                    self.reach(set);
                }
            }
            Name::Start(end) => {
                self.start = self.start.max(Some(end));
                self.end = self.end.max(end);
            }
            Name::Gap(index) => self.end = self.end.max(index + 1),
            _ => {}
        }
    }

    fn join(&mut self, mut segment: Segment) {
        self.end = self.end.max(segment.last + 1);
        while let Some((_, &other)) = self.logged.range(..=segment.last + 1).next_back()
            && other.last + 1 >= segment.first
        {
            self.logged.remove(&other.first);
            let times = [segment.first_time, other.first_time].into_iter();
            segment = Segment {
                first: segment.first.min(other.first),
                first_time: times.filter(|time| *time > 0).min().unwrap_or(0),
                last_time: segment.last_time.max(other.last_time),
                ..segment.max(other)
            };
        }
        self.logged.insert(segment.first, segment);
    }

    fn reach(&mut self, set: RowSet) {
        let mut next = Some(set);
        while let Some(set) = next.take() {
            if let Some(known) = self.reachable.get_mut(&set.end()) {
                *known = set.min(*known);
            } else {
                self.reachable.insert(set.end(), set);
                next = self.changes_from(set.end());
            }
        }
    }

    /// Also counts changed rows as reachable if only a replay leads to the checkpoint before them. Readers do that; an
    /// uploader repairs such a chain with a snapshot.
    pub fn bridged(mut self) -> Self {
        for set in self.sets().collect::<Vec<_>>() {
            if !self.is_reachable(set.end())
                && set.first.and_then(|end| self.base_of(end)).is_some()
            {
                self.reach(set);
            }
        }
        self
    }

    /// The timeline without some objects. Its [end](Self::end) stays, so that a loss of the newest ones shows.
    pub fn without(&self, is_gone: impl Fn(&Name) -> bool) -> Self {
        let mut rest = Self {
            end: self.end,
            ..Self::default()
        };
        for (name, bytes) in self.objects().filter(|(name, _)| !is_gone(name)) {
            rest.insert(name.clone(), bytes);
        }
        rest
    }

    /// All objects, with their sizes.
    pub fn objects(&self) -> impl DoubleEndedIterator<Item = (&Name, u64)> {
        self.objects.iter().map(|(name, bytes)| (name, *bytes))
    }

    /// The size of an object, if it is there.
    pub fn size_of(&self, name: &Name) -> Option<u64> {
        self.objects.get(name).copied()
    }

    /// The cluster from which this one was restored, and the log index at which.
    pub fn parent(&self) -> Option<(&str, u64)> {
        match self.objects.keys().next_back()? {
            Name::Parent(cluster, index) => Some((cluster, *index)),
            _ => None,
        }
    }

    /// The end of the oldest state that is kept.
    pub fn start(&self) -> u64 {
        self.start.unwrap_or(0)
    }

    /// Whether a marker says where the archive begins.
    pub fn has_start(&self) -> bool {
        self.start.is_some()
    }

    /// The end of the newest state of which anything was uploaded.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// What is added to the cluster's time for a date. As in the cluster, the newest correction counts for all times.
    pub fn correction(&self) -> i64 {
        let newest = self.logged.values().next_back();
        newest.map_or(0, |segment| segment.correction)
    }

    /// The date of a time of the cluster's clock.
    pub fn date(&self, time: TimeNs) -> TimeNs {
        time.saturating_add_signed(self.correction())
    }

    /// The entries without a gap that include or end before the one at `index`. Empty if there are none.
    pub fn logged_around(&self, index: u64) -> Range<u64> {
        match self.logged.range(..=index).next_back() {
            Some((_, it)) if it.last + 1 >= index => it.first..it.last + 1,
            _ => index..index,
        }
    }

    /// The segments that have an entry from `index` on, by their last entries.
    pub fn segments_from(&self, index: u64) -> impl Iterator<Item = Segment> {
        let least = Name::Log(Segment {
            last: index,
            correction: i64::MIN,
            ..Segment::default()
        });
        self.objects.range(least..).map_while(|it| match it {
            (Name::Log(segment), _) => Some(*segment),
            _ => None,
        })
    }

    /// Segments that have these entries, in order, up to the first entry that is missing.
    pub fn segments_of(&self, mut entries: Range<u64>) -> impl Iterator<Item = Segment> {
        entries.end = entries.end.min(self.logged_around(entries.start).end);
        std::iter::from_fn(move || {
            let index = entries.next()?;
            let segment = self.segments_from(index).find(|it| it.first <= index)?;
            entries.start = segment.last + 1;
            Some(segment)
        })
    }

    /// The complete sets of rows: snapshots, then changed rows, the oldest of each first.
    pub fn sets(&self) -> impl Iterator<Item = RowSet> {
        self.sets_from(None)
    }

    fn sets_from(&self, first: Option<u64>) -> impl Iterator<Item = RowSet> {
        let least = RowSet {
            first,
            ..RowSet::default()
        };
        let sets = self.sets.range(least..);
        sets.filter_map(|(set, parts)| parts.is_complete().then_some(*set))
    }

    /// The complete snapshots, the oldest first.
    pub fn snapshots(&self) -> impl Iterator<Item = RowSet> {
        self.sets().take_while(|set| set.first.is_none())
    }

    /// The changed rows of the checkpoint after the one with this end.
    pub fn changes_from(&self, end: u64) -> Option<RowSet> {
        let next = self.sets_from(Some(end)).next();
        next.filter(|set| set.first == Some(end))
    }

    /// The objects of a set, in order.
    pub fn parts(&self, set: RowSet) -> impl Iterator<Item = Name> {
        let name = |part, is_last| Name::Rows { set, part, is_last };
        let parts = self.objects.range(name(0, false)..=name(u32::MAX, true));
        parts.map(|(name, _)| name.clone())
    }

    /// Whether the state with this end is empty, or that of a reachable checkpoint.
    pub fn is_reachable(&self, end: u64) -> bool {
        end == 0 || self.reachable.contains_key(&end)
    }

    /// The ends and times of the reachable checkpoints whose ends are in a range, and of the empty state. Those that are
    /// being pruned are left out.
    pub fn checkpoints(&self, ends: Range<u64>) -> impl DoubleEndedIterator<Item = (u64, TimeNs)> {
        let ends = ends.start.max(self.start()).min(ends.end)..ends.end;
        let empty = ends.contains(&0).then_some((0, 0));
        let others = self.reachable.range(ends).map(|(end, it)| (*end, it.time));
        empty.into_iter().chain(others)
    }

    /// The end of the newest checkpoint from which the state with this end can be restored.
    pub fn base_of(&self, end: u64) -> Option<u64> {
        let ends = self.logged_around(end).start..end.saturating_add(1);
        Some(self.checkpoints(ends).next_back()?.0)
    }

    /// The rows that lead to a reachable checkpoint, in order: from the state with the end `from`, or from a snapshot.
    ///
    /// # Errors
    /// The end of a state that has to be made first: the empty one, or one that [needs a replay](Self::bridged).
    pub fn route(&self, from: u64, to: u64) -> Result<Vec<RowSet>, u64> {
        let step = self.changes_from(from);
        let (mut route, mut end) = (Vec::new(), Some(to));
        while let Some(at) = end.filter(|end| *end != from) {
            let step = step.filter(|step| step.end() == at);
            let set = step
                .or_else(|| self.reachable.get(&at).copied())
                .ok_or(at)?;
            route.push(set);
            end = set.first;
        }
        route.reverse();
        Ok(route)
    }
}
