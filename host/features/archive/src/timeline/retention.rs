//! When a snapshot is due, and what is pruned.
//!
//! After all machines were off, only their wall clocks say for how long, and those may be wrong. So an object ages only
//! during *uptime*: while a node sees the cluster's clock run.

use std::ops::Range;
use std::time::Duration;

use hostd_protocol::{NodeId, TimeNs};

use super::Timeline;
use crate::name::{Name, RowSet};

/// A restore merges at most so many times the size of keys and values, or so many bytes if that is more.
const CHANGES_FACTOR: u64 = 2;
const CHANGES_BYTES_MIN: u64 = 256 << 20;

/// The age at which a snapshot is replaced, unless half of the retention period is less.
const SNAPSHOT_AGE_MAX: Duration = Duration::from_hours(24);

fn age(time: TimeNs, now: TimeNs) -> Duration {
    Duration::from_nanos(now.saturating_sub(time))
}

impl Timeline {
    /// Whether the changes since the last snapshot call for another, which shortens restores and lets old objects go.
    pub fn wants_snapshot(&self, now: TimeNs, keep: Duration, state_bytes: u64) -> bool {
        let last = self.snapshots().last();
        let since = || self.sets_from(Some(last.map_or(0, |set| set.end())));
        let bytes = |set| self.sets[&set].bytes;
        let bytes_max = CHANGES_BYTES_MIN.max(CHANGES_FACTOR * state_bytes);
        since().next().is_some_and(|oldest| {
            age(oldest.time, now) >= SNAPSHOT_AGE_MAX.min(keep / 2)
                || since().map(bytes).sum::<u64>() >= bytes_max
        })
    }

    /// Index of the oldest entry, and of the oldest checkpoint, of which the archive has anything or can still get anything.
    /// Changed rows count for the checkpoint before them, because they have the keys of its removed rows.
    pub fn oldest(&self) -> (u64, u64) {
        let (mut entry, mut end) = (self.start(), self.start());
        for name in self.objects.keys() {
            match name {
                Name::Log(segment) => entry = entry.min(segment.first),
                Name::Rows { set, .. } => end = end.min(set.first.unwrap_or(set.end())),
                _ => {}
            }
        }
        (entry, end.saturating_sub(1))
    }

    /// The start to record, if none is yet.
    pub fn unrecorded_start(&self) -> Option<u64> {
        self.first_restorable().filter(|_| self.start.is_none())
    }

    /// The retention periods that nodes have recorded, in milliseconds.
    pub fn retentions(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.objects
            .range(Name::Retention(0, 0)..)
            .map_while(|it| match it {
                (Name::Retention(node, ms), _) => Some((*node, *ms)),
                _ => None,
            })
    }

    /// The periods of uptime that nodes have recorded.
    pub fn recorded_uptimes(&self) -> impl Iterator<Item = Range<TimeNs>> {
        self.objects
            .range(Name::Uptime(0, 0)..)
            .map_while(|it| match it {
                (Name::Uptime(from, until), _) => Some(*from..*until),
                _ => None,
            })
    }

    /// The recorded periods of uptime and the `current` one, joined where they touch, the oldest first.
    pub fn uptimes(&self, current: Range<TimeNs>) -> Vec<Range<TimeNs>> {
        let mut all: Vec<_> = self.recorded_uptimes().chain([current]).collect();
        all.sort_by_key(|it| it.start);
        all.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        all
    }

    /// A later snapshot with which the archive can begin, and still restore every moment of the retention period. `current`
    /// is the uptime that ends now.
    #[hostd_planted::site("prune-by-the-clock")]
    pub fn next_start(&self, current: Range<TimeNs>, keep: Duration) -> Option<RowSet> {
        let (now, uptimes) = (current.end, self.uptimes(current));
        let uptime_since = |time: TimeNs| -> Duration {
            let part = |it: &Range<TimeNs>| age(time.max(it.start), now.min(it.end));
            uptimes.iter().map(part).sum()
        };
        let old = self
            .snapshots()
            .filter(|set| uptime_since(set.time) >= keep);
        old.last().filter(|set| set.end() > self.start())
    }

    /// The objects that no state from the one with the end `start` on needs.
    #[hostd_planted::site("prune-needed-segment")]
    pub fn obsolete(&self, start: u64) -> Vec<Name> {
        let newest = self.snapshots().last().map_or(0, |set| set.last);
        let is_abandoned = |set: &RowSet| set.last < newest && self.sets[set].total.is_none();
        // A snapshot whose last part was lost looks the same. If it is needed, its other parts stay for a repair.
        let is_needed = |end| end == start || self.changes_from(end).is_some();
        let is_obsolete = |name: &&Name| match name {
            // The segment of the checkpoint's own entry stays: it may be the last one that has the correction of dates.
            Name::Log(segment) => segment.last + 1 < start,
            Name::Rows { set, .. } if set.first.is_some() => set.end() <= start,
            Name::Rows { set, .. } => {
                let is_spare = self.is_reachable(set.end()) || !is_needed(set.end());
                set.end() < start || is_abandoned(set) && is_spare
            }
            Name::Gap(index) | Name::Start(index) => *index < start,
            Name::Writer(..) | Name::Retention(..) | Name::Uptime(..) | Name::Parent(..) => false,
        };
        let obsolete: Vec<_> = self.objects.keys().filter(is_obsolete).cloned().collect();
        for name in &obsolete {
            let is_unfinished =
                matches!(name, Name::Rows { set, .. } if self.sets[set].total.is_none());
            assert!(
                is_unfinished || !name.is_needed_from(start),
                "{name} would be deleted, but the archive needs it from {start} on"
            );
        }
        obsolete
    }
}
