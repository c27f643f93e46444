//! Proves that an archive restores, by doing it.

use std::collections::BTreeSet;

use hostd_archive::{Name, RowSet};
use hostd_machine::check_snapshot;
use hostd_protocol::{Revision, backup::Coverage};

use super::{error::ArchiveError, recovery::Recovery};

/// How often a verification begins again because all that it had listed was pruned meanwhile.
const RESTARTS_MAX: usize = 5;

/// How much is verified. Each depth includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// The checksum of each object, which needs no key.
    Checksums,
    /// The digest of each checkpoint, rebuilt from its rows, and a replay of the entries after the last but one.
    Restore,
    /// A replay of the entries between all checkpoints that have changed rows.
    Replay,
}

/// What a verification has found.
#[derive(Clone, Debug, Default)]
pub struct Verified {
    /// What can be restored, without the damaged objects.
    pub coverage: Coverage,
    /// What is wrong. A gap that the cluster has recorded is not among it, unless the archive ends in it.
    pub problems: Vec<String>,
    /// Checkpoints that were rebuilt, and had their digests.
    pub checkpoints: u64,
    /// Intervals between them whose replay led to the same digest.
    pub replayed_intervals: u64,
}

impl Recovery {
    /// Reads every object that a restore can need. What the cluster prunes meanwhile is left out.
    ///
    /// # Errors
    /// Only if it could not go on, as without the key.
    pub fn verify(&mut self, depth: Depth) -> Result<Verified, ArchiveError> {
        for _ in 0..=RESTARTS_MAX {
            let timeline = &self.reader.timeline;
            let newest = timeline
                .snapshots()
                .map(|it| it.end())
                .fold(timeline.start(), u64::max);
            let verified = self.verify_listed(depth)?;
            if self.reader.timeline.start() <= newest {
                return Ok(verified);
            }
            let mut source = self.reader.source.clone();
            source.timeline = Some(self.reader.id().into());
            self.reader = source.timelines()?.remove(0);
            self.rows.clear()?;
        }
        Err(ArchiveError::Unclear(
            "the cluster prunes the archive faster than it is verified; raise --backup-keep, or verify a copy".into(),
        ))
    }

    fn verify_listed(&mut self, depth: Depth) -> Result<Verified, ArchiveError> {
        let mut verified = Verified::default();
        let (reader, start) = (&self.reader, self.reader.timeline.start());
        let is_kept = |set: &RowSet| set.first.unwrap_or(set.end()) >= start;
        let sets: BTreeSet<_> = reader.timeline.sets().filter(is_kept).collect();
        let log = || reader.timeline.segments_from(start).map(Name::Log);
        let all = || log().chain(sets.iter().flat_map(|set| reader.timeline.parts(*set)));
        reader.plan(all());
        let results: Box<dyn Iterator<Item = _>> = match depth {
            Depth::Checksums => Box::new(reader.read(all(), false).filter_map(Result::err)),
            _ => Box::new(reader.segments(log()).filter_map(Result::err)),
        };
        let damaged = results.map(|error| {
            if error.is_loss() {
                Ok(error.into())
            } else {
                Err(error)
            }
        });
        let damaged: Vec<_> = damaged.collect::<Result<_, _>>()?;
        self.reader.exclude(damaged)?;
        if depth != Depth::Checksums {
            self.rebuild_all(depth, sets, &mut verified)?;
        }
        loop {
            let end = self.reader.timeline.end();
            if end == 0 || self.reader.timeline.base_of(end).is_none() {
                verified
                    .problems
                    .push("the newest moment cannot be restored".into());
            } else if depth != Depth::Checksums {
                let newest = self.machine_before(Revision::start_of(end)).map(drop);
                if !self.judge(newest, &mut verified)? {
                    continue;
                }
            }
            break;
        }
        verified.problems.splice(..0, self.reader.problems());
        verified.coverage = self.reader.timeline.coverage();
        Ok(verified)
    }

    fn rebuild_all(
        &mut self,
        depth: Depth,
        mut unread: BTreeSet<RowSet>,
        verified: &mut Verified,
    ) -> Result<(), ArchiveError> {
        loop {
            let (at, timeline) = (self.rows.end(), &self.reader.timeline);
            let later: Vec<_> = timeline.checkpoints(at + 1..u64::MAX).take(2).collect();
            let route = match later.first().map(|(end, _)| timeline.route(at, *end)) {
                None => break,
                Some(Ok(route)) => route,
                Some(Err(end)) => {
                    let replayed = self.machine_before(Revision::start_of(end)).map(drop);
                    if self.judge(replayed, verified)? && self.rows.end() != end {
                        break;
                    }
                    continue;
                }
            };
            if (depth == Depth::Replay || later.len() == 1) && at >= timeline.start() {
                let replayed = self.replay_interval();
                verified.replayed_intervals += u64::from(matches!(replayed, Ok(true)));
                if !self.judge(replayed.map(drop), verified)? {
                    continue;
                }
            }
            let followed = self.follow(&route).and_then(|()| Ok(self.rows.flush()?));
            if self.judge(followed, verified)? {
                verified.checkpoints += 1;
                for set in &route {
                    unread.remove(set);
                }
            }
        }
        // Later snapshots, and what lies behind a loss.
        for set in unread {
            let reader = &self.reader;
            if set.first.unwrap_or(set.end()) < reader.timeline.start() {
                continue;
            }
            let mut failed = Vec::new();
            if set.first.is_none() && reader.timeline.snapshots().any(|it| it == set) {
                failed.extend(
                    reader
                        .read_snapshot(set, |at, chunks| check_snapshot(at, chunks))
                        .err(),
                );
                if failed.is_empty() {
                    continue;
                }
            }
            failed.extend(reader.parts(&[set]).filter_map(Result::err).map(Into::into));
            self.reader.exclude(failed)?;
        }
        Ok(())
    }

    /// Notes what a step has found. Returns false if an object was damaged or pruned, so that the timeline has changed.
    fn judge(
        &mut self,
        step: Result<(), ArchiveError>,
        verified: &mut Verified,
    ) -> Result<bool, ArchiveError> {
        let has_changed = std::mem::take(&mut self.reader.has_changed);
        match step {
            Ok(()) => {}
            Err(ArchiveError::Unavailable { .. }) if has_changed => return Ok(false),
            Err(error @ ArchiveError::Replay { .. }) => verified.problems.push(error.to_string()),
            Err(error) => return self.reader.exclude([error]).map(|()| false),
        }
        Ok(true)
    }
}
