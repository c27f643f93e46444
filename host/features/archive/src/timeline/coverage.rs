//! Which moments can be restored, and which objects are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use hostd_protocol::TimeNs;
use hostd_protocol::backup::{Coverage, Gap, Point, Restorable};

use super::Timeline;
use crate::name::{Name, RowSet};

/// Something that other objects show to have existed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Missing {
    /// The segments with these log entries.
    Entries(Range<u64>),
    /// A part of a set of rows.
    Part(RowSet, u32),
    /// The snapshot at this log index.
    Snapshot(u64),
    /// The changed rows or the snapshot of the checkpoint at this log index.
    Checkpoint(u64),
}

impl fmt::Display for Missing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Entries(Range { start, end }) => {
                let last = end - 1;
                write!(
                    out,
                    "log/{last:016}_* is missing, with the entries {start} to {last}"
                )
            }
            Self::Part(set, part) => {
                let is_last = false;
                write!(out, "{}* is missing", Name::Rows { set, part, is_last })
            }
            Self::Snapshot(index) => write!(out, "snapshots/{index:016}_* is missing"),
            Self::Checkpoint(index) => {
                write!(
                    out,
                    "changes/{index:016}_* or a snapshot of that number is missing"
                )
            }
        }
    }
}

impl Timeline {
    /// The state that has this end and time.
    pub fn point(&self, (end, time): (u64, TimeNs)) -> Point {
        Point {
            index: end.saturating_sub(1),
            date: self.date(time),
        }
    }

    /// What can be restored, if no object is damaged.
    pub fn coverage(&self) -> Coverage {
        let restorable = self.restorable();
        let snapshot = self.snapshots().last();
        Coverage {
            gaps: self.gaps(&restorable),
            restorable,
            snapshot: snapshot.map(|set| self.point((set.end(), set.time))),
            objects: self.objects.len() as u64,
            bytes: self.bytes,
        }
    }

    fn restorable(&self) -> Vec<Restorable> {
        let ranges = self.logged.values().filter_map(|log| {
            let (end, time) = self.checkpoints(log.first..log.last + 2).next()?;
            Some(Restorable {
                first: self.point((end, if end == 0 { log.first_time } else { time })),
                last: self.point((log.last + 1, log.last_time.max(time))),
            })
        });
        let mut ranges: Vec<_> = ranges.collect();
        let mut all = self.checkpoints(1..u64::MAX).map(|it| self.point(it));
        for last in [all.next(), all.next_back()].into_iter().flatten() {
            let alone = Restorable { first: last, last };
            if ranges.last().is_none_or(|it| it.last.index < last.index) {
                ranges.push(alone);
            } else if last.index < ranges[0].first.index {
                ranges.insert(0, alone);
            }
        }
        ranges
    }

    fn gaps(&self, ranges: &[Restorable]) -> Vec<Gap> {
        let befores = [None]
            .into_iter()
            .chain(ranges.iter().map(|it| Some(it.last)));
        let afters = ranges.iter().map(|it| Some(it.first)).chain([None]);
        let gaps = befores.zip(afters).filter_map(|(before, after)| {
            let first = match before {
                Some(point) => point.index + 1,
                None => self.start?.saturating_sub(1),
            };
            let end = after.map_or(self.end, |point| point.index);
            (first < end).then(|| Gap {
                first,
                last: end - 1,
                from: before.map(|point| point.date),
                until: after.map(|point| point.date),
                checkpoints: self.checkpoints(first + 1..end + 1).count() as u64,
                is_recorded: self.last_skipped(first..end + 1).is_some(),
            })
        });
        gaps.collect()
    }

    /// The last of these entries that is recorded as never uploaded.
    fn last_skipped(&self, entries: Range<u64>) -> Option<u64> {
        let markers = Name::Gap(entries.start)..Name::Gap(entries.end);
        match self.objects.range(markers).next_back()? {
            (Name::Gap(index), _) => Some(*index),
            _ => None,
        }
    }

    /// What was uploaded, and is neither there nor pruned. Nothing shows the loss of only the newest segments.
    pub fn missing(&self) -> Vec<Missing> {
        let mut missing = Vec::new();
        let Some(start) = self.start.or_else(|| self.first_restorable()) else {
            return missing;
        };
        // Changed rows are uploaded after their entries, and after the rows that they follow.
        let changes = || self.sets_from(Some(start));
        let end = changes().last().map_or(0, |set| set.end());
        let logged = self.logged.values().map(|log| (log.first, log.last + 1));
        let mut next = start;
        for (first, end) in logged.chain([(end, end)]) {
            if next < first
                && let Some(skipped) = self.last_skipped(next..self.next_logged(next))
            {
                next = skipped + 1;
            }
            if next < first {
                missing.push(Missing::Entries(next..first));
            }
            next = next.max(end);
        }
        let complete: BTreeSet<u64> = self.sets().map(|set| set.end()).chain([0]).collect();
        let needed = changes().filter_map(|set| set.first).chain([start]);
        let mut rows = BTreeMap::new();
        for end in needed.filter(|end| !complete.contains(end)) {
            let kind = if end == start {
                Missing::Snapshot
            } else {
                Missing::Checkpoint
            };
            rows.insert(end, kind(end - 1));
        }
        for (set, parts) in &self.sets {
            // An upload that was given up has no last part, and nothing follows it.
            let was_complete = parts.total.is_some() || rows.contains_key(&set.end());
            if was_complete && !parts.is_complete() && set.first.unwrap_or(set.end()) >= start {
                let is_there = |(name, number): &(Name, u32)| matches!(name, Name::Rows { part, .. } if part == number);
                let part = self.parts(*set).zip(0..).take_while(is_there).count();
                rows.insert(set.end(), Missing::Part(*set, part as u32));
            }
        }
        missing.extend(rows.into_values());
        missing
    }

    /// Index of the first logged entry after a missing one; `u64::MAX` if there is none.
    pub fn next_logged(&self, index: u64) -> u64 {
        let next = self.logged.range(index..).next();
        next.map_or(u64::MAX, |(first, _)| *first)
    }

    /// The end of the oldest state from which anything can be restored.
    pub(super) fn first_restorable(&self) -> Option<u64> {
        if self.logged.contains_key(&0) || self.changes_from(0).is_some() {
            return Some(0);
        }
        self.reachable.keys().next().copied()
    }
}
