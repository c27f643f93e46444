//! Builds the state of a moment: merges rows up to the checkpoint before it, and replays the entries from there.

use std::{io, sync::atomic::Ordering::Relaxed};

use hostd_archive::{ReadError, RowSet};
use hostd_machine::{Engine, InstallError, Machine, Position, Rebuild, Scratch};
use hostd_protocol::Revision;
use hostd_replica::{inspect::Head, types::position};
use redb::StorageBackend;

use super::{error::ArchiveError, reader::ArchiveReader};
use crate::entry::content;

/// An archive, and a state that moves through it. Going back begins again with a snapshot.
pub struct Recovery {
    /// The archive.
    pub reader: ArchiveReader,
    /// The state.
    pub rows: Rebuild,
    /// Where a dry run keeps the state of a version that migrates; in memory by default.
    pub scratch: Scratch,
}

impl Recovery {
    /// Builds states in an empty database, which grows to the size of the cluster's.
    pub fn new(
        reader: ArchiveReader,
        engine: &Engine,
        state: impl StorageBackend,
    ) -> Result<Self, ArchiveError> {
        let rows = Rebuild::new(engine, state)?;
        Ok(Self {
            reader,
            rows,
            scratch: Scratch::in_memory(),
        })
    }

    /// Brings the rows to the newest checkpoint from which the entry at `index` can be reached.
    pub fn seek(&mut self, index: u64) -> Result<(), ArchiveError> {
        loop {
            let timeline = &self.reader.timeline;
            let base = timeline
                .base_of(index)
                .ok_or_else(|| self.reader.unavailable(index))?;
            match timeline.route(self.rows.end(), base) {
                Ok(route) => match self.follow(&route) {
                    Ok(()) => return Ok(()),
                    Err(error) => self.reader.exclude([error])?,
                },
                Err(0) => self.rows.clear()?,
                Err(end) => {
                    self.machine_before(Revision::start_of(end))?;
                    if self.rows.end() != end {
                        return Err(self.differs(end));
                    }
                }
            }
        }
    }

    /// After a damaged object, the rows are those of the checkpoint before it.
    pub(super) fn follow(&mut self, mut route: &[RowSet]) -> Result<(), ArchiveError> {
        let reader = &self.reader;
        reader.plan(route.iter().flat_map(|set| reader.timeline.parts(*set)));
        if let [snapshot @ RowSet { first: None, .. }, changes @ ..] = route {
            reader.read_snapshot(*snapshot, |position, chunks| {
                self.rows.install(position, chunks)
            })?;
            route = changes;
        }
        let mut frames = Vec::new();
        for part in reader.parts(route) {
            let part = part?;
            frames.extend(part.frames);
            if part.is_last {
                let Head { position, digest } = part.head;
                self.rows
                    .merge(position, digest, frames.iter().map(Vec::as_slice))?;
                frames.clear();
            }
        }
        Ok(())
    }

    /// A machine that has applied all commands before a revision. [`ArchiveReader::resolve`] finds that.
    pub fn machine_before(&mut self, until: Revision) -> Result<Machine, ArchiveError> {
        self.seek(until.index)?;
        let base = self.rows.end();
        let mut machine = self.rows.machine()?;
        let end = until.index + u64::from(until.position > 0);
        let progress = self.reader.source.progress.clone();
        let mut differs = false;
        self.reader.walk(base..end, |entry| {
            let content = content(entry)?.before(entry, until);
            let applied = machine.apply(position(&entry.log_id), content.input())?;
            // The changed rows of this checkpoint are missing. The entry of the next one has its digest.
            if let Some(job) = applied.flush {
                machine.flushed(job.run()?);
            }
            differs = applied.diverged;
            progress.replayed.fetch_add(1, Relaxed);
            Ok::<_, ArchiveError>(!differs)
        })?;
        // The first entries only name the members. The empty state that they stand for needs the bootstrap.
        if machine.cluster_version() == 0 {
            self.reader.walk(end..self.reader.timeline.end(), |entry| {
                machine.apply(position(&entry.log_id), content(entry)?.input())?;
                Ok::<_, ArchiveError>(machine.cluster_version() == 0)
            })?;
        }
        if differs {
            return Err(self.differs(base));
        }
        if base < end && machine.is_of_other_target() && !self.replay_interval()? {
            return Err(ArchiveError::Replay {
                reason: "the cluster ran on another kind of processor, and no later checkpoint shows that its commands \
                         have the same results here. Restore on that kind, or name a checkpoint".into(),
                nearest: self.reader.nearest(base),
            });
        }
        machine.publish();
        Ok(machine)
    }

    /// Replays the entries up to the next checkpoint, and compares the digest with the cluster's. The rows stay as they
    /// are. Returns false if the archive lacks that checkpoint or the entries.
    pub fn replay_interval(&mut self) -> Result<bool, ArchiveError> {
        let (base, timeline) = (self.rows.end(), &self.reader.timeline);
        let next = timeline.changes_from(base);
        let Some(next) = next.filter(|next| timeline.logged_around(base).end > next.last) else {
            return Ok(false);
        };
        let expected = self.reader.parts(&[next]).next().transpose()?;
        let (mut machine, mut digest) = (self.rows.machine()?, None);
        let progress = self.reader.source.progress.clone();
        self.reader.walk(base..next.end(), |entry| {
            let applied = machine.apply(position(&entry.log_id), content(entry)?.input())?;
            digest = applied.flush.map(|job| job.digest()).transpose()?;
            progress.replayed.fetch_add(1, Relaxed);
            Ok::<_, ArchiveError>(true)
        })?;
        if digest != expected.map(|part| part.head.digest) {
            return Err(self.differs(base));
        }
        Ok(true)
    }

    fn differs(&self, base: u64) -> ArchiveError {
        ArchiveError::Replay {
            reason: format!(
                "the entries from {base} on lead to another digest here than in the cluster"
            ),
            nearest: self.reader.nearest(base),
        }
    }
}

type Chunks<'a> = &'a mut dyn Iterator<Item = io::Result<Vec<u8>>>;

impl ArchiveReader {
    /// Hands the chunks of a snapshot to `take`.
    pub(super) fn read_snapshot<T>(
        &self,
        snapshot: RowSet,
        take: impl FnOnce(Position, Chunks<'_>) -> Result<T, InstallError>,
    ) -> Result<T, ArchiveError> {
        let sets = [snapshot];
        let mut parts = self.parts(&sets);
        let first = parts
            .next()
            .ok_or_else(|| self.unavailable(snapshot.end()))??;
        let (mut name, mut failed) = (first.name, None);
        let others = parts.map_while(|part| part.map_err(|error| failed = Some(error)).ok());
        let others = others.flat_map(|part| {
            name = part.name;
            part.frames
        });
        let taken = take(
            first.head.position,
            &mut first.frames.into_iter().chain(others).map(Ok),
        );
        match (taken, failed) {
            (Ok(taken), _) => Ok(taken),
            (_, Some(error)) => Err(error.into()),
            (Err(InstallError::Fault(fault)), _) => Err(fault.into()),
            (Err(error), _) => Err(ReadError::damaged(name, error).into()),
        }
    }
}
