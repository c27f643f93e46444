//! A moment of an archive becomes the first node of another cluster.

use std::{io, path::Path};

use hostd_machine::Engine;
use hostd_protocol::{Revision, TimeNs, backup::Target};
use hostd_replica::inspect::Restoration;

use super::{error::SnapshotError, restore::stage};
use crate::archive::{ArchiveError, ArchiveReader, Recovery};

/// A moment that was restored.
#[derive(Clone, Debug)]
pub struct RestoredMoment {
    /// The timeline that it is of.
    pub parent: String,
    /// The first revision that it lacks.
    pub until: Revision,
    /// The date of its last command, in nanoseconds since the Unix epoch.
    pub date: TimeNs,
    /// The same by the cluster's clock.
    pub time: TimeNs,
    /// Whether the cluster has endpoints, so that the operator needs to read [`OUTBOX_PAUSED`](super::OUTBOX_PAUSED).
    pub is_outbox_paused: bool,
    /// Objects that are missing or damaged, and that the restore could do without.
    pub problems: Vec<String>,
}

impl From<SnapshotError> for ArchiveError {
    fn from(error: SnapshotError) -> Self {
        match error {
            SnapshotError::Occupied(directory) => Self::Unclear(format!(
                "{} holds a node's data already, and nothing was changed: restore to another --data",
                directory.display()
            )),
            error => Self::Io(io::Error::other(error)),
        }
    }
}

/// Makes the files of a node in `directory` that begins with the state at a target, alone. After an error there are none.
pub fn restore_moment(
    mut reader: ArchiveReader,
    target: Target,
    directory: &Path,
    engine: &Engine,
    restoration: &Restoration,
) -> Result<RestoredMoment, ArchiveError> {
    let until = reader.resolve(target)?;
    stage(directory, |state, log| {
        let mut recovery = Recovery::new(reader, engine, state)?;
        let mut machine = recovery.machine_before(until)?;
        machine.save()?;
        let (reader, time) = (&recovery.reader, machine.time());
        let last = machine.position().ok_or_else(|| reader.unavailable(0))?;
        let begin = last.restored_as(&restoration.cluster);
        let membership = restoration.membership(begin);
        let is_outbox_paused = machine.begin_anew(begin, &restoration.cluster, &membership)?;
        restoration.begin_log(log, begin)?;
        Ok(RestoredMoment {
            parent: reader.id().into(),
            until,
            date: reader.timeline().date(time),
            time,
            is_outbox_paused,
            problems: reader.problems(),
        })
    })
}
