//! Separates the histories of a timeline to which two copies of a cluster have uploaded.
//!
//! By their names, such segments only overlap, like those of two leaders. Their hashes show the difference.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::Timeline;
use crate::hashes::Hashes;
use crate::name::{Name, Segment};

/// One of the histories of a timeline.
#[derive(Clone, Debug)]
pub struct Branch {
    /// Taken from the hash of its first own state, so that it stays the same while the branch grows.
    pub id: u32,
    /// Index of the first entry in which the histories differ.
    pub fork: u64,
    /// Its objects, with those from before the fork.
    pub timeline: Timeline,
}

/// The hashes of the objects that were read.
type Read = BTreeMap<Name, Hashes>;

/// The hashes of one history, by the ends of their states.
type History = BTreeMap<u64, u64>;

impl Timeline {
    /// The ends at which a run of segments may stop beside another, each with the segments that lead to it. Histories never
    /// meet again, so the timeline has only one if the hashes agree at these ends.
    pub fn junctions(&self) -> BTreeMap<u64, Vec<Segment>> {
        let segments = || self.segments_from(self.start());
        let (mut open, mut shared) = (BTreeSet::new(), BTreeSet::new());
        for it in segments() {
            open.remove(&it.first);
            if !open.insert(it.last + 1) {
                shared.insert(it.last + 1);
            }
        }
        // Of two segments with the same end, the next one may continue only one.
        open.append(&mut shared);
        let mut junctions = BTreeMap::<_, Vec<_>>::new();
        for it in segments() {
            for end in open.range(it.first + 1..=it.last + 1) {
                junctions.entry(*end).or_default().push(it);
            }
        }
        junctions.retain(|_, segments| segments.len() > 1);
        junctions
    }

    /// The histories, the longest first; none if there is only one. `fetch` returns the hashes of objects, and leaves out
    /// those that cannot be read.
    #[hostd_planted::site("archive-ignores-forks")]
    pub fn branches<E>(
        &self,
        mut fetch: impl FnMut(BTreeSet<Name>) -> Result<Read, E>,
    ) -> Result<Vec<Branch>, E> {
        let junctions = self.junctions();
        let read = fetch(
            junctions
                .values()
                .flatten()
                .copied()
                .map(Name::Log)
                .collect(),
        )?;
        let agrees = |(end, segments): (&u64, &Vec<Segment>)| {
            let hash = |it: &Segment| read.get(&Name::Log(*it))?.at(*end, it.last + 1);
            segments
                .iter()
                .all(|it| hash(it).is_some() && hash(it) == hash(&segments[0]))
        };
        if junctions.iter().all(agrees) {
            return Ok(Vec::new());
        }
        let overlapping = self.overlapping();
        let mut read = fetch(overlapping.clone())?;
        let Some(mut disputed) = disputed_ends(&read) else {
            return Ok(Vec::new());
        };
        // A segment that cannot be read may differ anywhere.
        let unreadable = overlapping.iter().filter(|name| !read.contains_key(name));
        for name in unreadable {
            if let Name::Log(it) = name
                && it.first <= *disputed.end()
                && name.end() + 1 >= *disputed.start()
            {
                disputed = *disputed.start().min(&(it.first + 1))..=name.end().max(*disputed.end());
            }
        }
        let is_affected = |name: &Name| match name {
            Name::Log(it) => it.first <= *disputed.end() && name.end() >= *disputed.start(),
            _ => disputed.contains(&name.end()),
        };
        read.retain(|name, _| is_affected(name));
        let unread = self
            .objects
            .keys()
            .filter(|name| is_affected(name) && !read.contains_key(name));
        read.extend(fetch(unread.cloned().collect())?);
        let split = Split { read, disputed };
        let histories = split.histories();
        Ok(histories
            .iter()
            .map(|it| split.branch(self, it, &histories))
            .collect())
    }

    /// The segments that share an entry with another.
    fn overlapping(&self) -> BTreeSet<Name> {
        let (mut found, mut alone, mut end) = (BTreeSet::new(), Vec::<Segment>::new(), 0);
        for segment in self.segments_from(self.start()) {
            while let Some(other) = alone.pop_if(|other| other.last >= segment.first) {
                found.insert(Name::Log(other));
            }
            if segment.first < end {
                found.insert(Name::Log(segment));
            } else {
                alone.push(segment);
            }
            end = segment.last + 1;
        }
        found
    }
}

/// From the first to the last end for which the objects have different hashes. Between them, a state that only one object
/// has is no more certain: the other may be lost.
fn disputed_ends(read: &Read) -> Option<RangeInclusive<u64>> {
    let mut first = History::new();
    let all = read.iter().flat_map(|(name, it)| it.up_to(name.end()));
    let different = all.filter(|(end, hash)| first.entry(*end).or_insert(*hash) != hash);
    let ends = different.map(|(end, _)| (end, end));
    let (least, most) = ends.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)))?;
    Some(least..=most)
}

/// The objects that have or continue a disputed state.
struct Split {
    read: Read,
    disputed: RangeInclusive<u64>,
}

impl Split {
    /// Where histories differ, an object has to prove which it is of.
    fn belongs_to(&self, history: &History, name: &Name) -> bool {
        let end = name.end();
        let hash = || self.read.get(name)?.at(end, end);
        !self.disputed.contains(&end) || hash().is_some_and(|it| history.get(&end) == Some(&it))
    }

    /// Follows the hashes back from each segment that no later one continues.
    fn histories(&self) -> Vec<History> {
        let all = self.read.iter().rev();
        let segments: Vec<_> = all
            .filter_map(|(name, hashes)| match name {
                Name::Log(segment) => Some((name, segment.first, hashes)),
                _ => None,
            })
            .collect();
        let mut histories = Vec::<History>::new();
        for (number, (tip, first, hashes)) in segments.iter().enumerate() {
            if histories.iter().any(|it| self.belongs_to(it, tip)) {
                continue;
            }
            let mut history: History = hashes.up_to(tip.end()).collect();
            let mut oldest = *first;
            for (name, first, hashes) in &segments[number..] {
                if name.end() < oldest {
                    break;
                } else if self.belongs_to(&history, name) {
                    history.extend(hashes.up_to(name.end()));
                    oldest = oldest.min(*first);
                }
            }
            // Segments of format 1 do not say what they continue, and each would be a history that restores nothing.
            let is_useful = hashes.at(*first, tip.end()).is_some()
                || oldest < *self.disputed.start()
                || histories.is_empty();
            if is_useful && !history.is_empty() {
                histories.push(history);
            }
        }
        histories
    }

    fn branch(&self, all: &Timeline, history: &History, histories: &[History]) -> Branch {
        // Only the longest history goes on behind the disputed states.
        let tip = history.keys().next_back();
        let tip = tip.filter(|end| self.disputed.contains(end));
        let mut timeline = Timeline::default();
        for (name, bytes) in all.objects() {
            let end = match name {
                Name::Gap(index) => index + 1,
                _ => name.end(),
            };
            if tip.is_none_or(|tip| end <= *tip) && self.belongs_to(history, name) {
                timeline.insert(name.clone(), bytes);
            } else if matches!(name, Name::Log(_))
                && !histories.iter().any(|it| self.belongs_to(it, name))
            {
                // It may be of this history, which then must not seem to end earlier.
                timeline.end = timeline.end.max(end);
            }
        }
        let first = *self.disputed.start();
        let own = history.range(first..).find(|(end, hash)| {
            let sharing = histories.iter().filter(|it| it.get(end) == Some(hash));
            sharing.count() == 1
        });
        Branch {
            id: own.map_or(0, |(_, hash)| *hash as u32),
            fork: first.saturating_sub(1),
            timeline,
        }
    }
}
