//! The journal index: where each log entry is in the journal.

use std::collections::{BTreeMap, VecDeque};

use super::{
    super::record::{LogKey, Meta},
    frame::{Step, rows},
};

/// Where an entry's row lies in the journal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowLocation {
    pub(crate) position: u64,
    pub(crate) bytes: u32,
}

/// The entries of one group: those before `first` are in `log.redb`, the others in the journal.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupIndex {
    pub(crate) first: u64,
    locations: VecDeque<RowLocation>,
}

impl GroupIndex {
    /// A group whose entries are all in `log.redb`, up to `first`.
    pub(crate) fn new(first: u64) -> Self {
        Self {
            first,
            locations: VecDeque::new(),
        }
    }

    fn end(&self) -> u64 {
        self.first + self.locations.len() as u64
    }

    fn put(&mut self, index: u64, location: RowLocation) {
        if index != self.end() {
            // The purge went beyond the end of the log.
            self.locations.clear();
            self.first = index;
        }
        self.locations.push_back(location);
    }

    fn truncate(&mut self, from: u64) {
        self.locations
            .truncate(from.saturating_sub(self.first) as usize);
        self.first = self.first.min(from);
    }

    fn purge(&mut self, upto: u64) {
        let purged = (upto + 1).saturating_sub(self.first);
        let purged = purged.min(self.locations.len() as u64);
        self.locations.drain(..purged as usize);
        self.first = (self.first + purged).max(upto + 1);
    }

    /// Where the entries from `start` to `end` are, as far as they are in the journal.
    pub(crate) fn locations(
        &self,
        start: u64,
        end: u64,
    ) -> impl ExactSizeIterator<Item = (u64, RowLocation)> + '_ {
        let start = start.clamp(self.first, self.end());
        let end = end.clamp(start, self.end());
        let locations = self
            .locations
            .range((start - self.first) as usize..(end - self.first) as usize);
        locations
            .enumerate()
            .map(move |(at, location)| (start + at as u64, *location))
    }
}

/// The entries of all groups.
#[derive(Debug, Default)]
pub(crate) struct JournalIndex(pub(crate) BTreeMap<u64, GroupIndex>);

impl JournalIndex {
    /// Applies the changes of the frame at `position`. `meta` is the log's metadata after it.
    pub(crate) fn apply(&mut self, position: u64, steps: &[Step], meta: &Meta) {
        for (step, position) in rows(position, steps) {
            match step {
                Step::Put { key, bytes, .. } => {
                    let group_index = self.0.entry(key.0).or_default();
                    group_index.put(key.1, RowLocation { position, bytes });
                }
                Step::Truncate { group, from } => {
                    self.0.entry(group).or_default().truncate(from);
                }
            }
        }
        self.purge(meta);
    }

    /// Removes purged entries.
    pub(crate) fn purge(&mut self, meta: &Meta) {
        for (group, meta) in &meta.groups {
            if let Some(purged) = &meta.purged {
                self.0.entry(*group).or_default().purge(purged.index());
            }
        }
    }

    /// The first position in the journal that an entry needs.
    pub(crate) fn needed(&self) -> Option<u64> {
        let firsts = self
            .0
            .values()
            .filter_map(|group_index| group_index.locations.front());
        firsts.map(|location| location.position).min()
    }

    /// The entries before a position.
    pub(crate) fn before(&self, position: u64) -> Vec<(LogKey, RowLocation)> {
        let of_group = |(group, group_index): (&u64, &GroupIndex)| {
            let group = *group;
            let locations = group_index.locations(0, u64::MAX);
            locations
                .take_while(|(_, location)| location.position < position)
                .map(|(index, location)| ((group, index), location))
                .collect::<Vec<_>>()
        };
        self.0.iter().flat_map(of_group).collect()
    }

    /// Saves that the entries before a position are now in `log.redb`.
    pub(crate) fn moved(&mut self, position: u64) {
        for group_index in self.0.values_mut() {
            let is_moved = |location: &mut RowLocation| location.position < position;
            while group_index.locations.pop_front_if(is_moved).is_some() {
                group_index.first += 1;
            }
        }
    }
}
