//! A moment of an archive becomes the first node of another cluster.

use std::{fmt::Display, io, path::Path, sync::Arc};

use hostd_machine::{Engine, LaterPolicy};
use hostd_protocol::{Policy, Revision, TimeNs, backup::Target};
use hostd_replica::inspect::Restoration;

use super::{
    error::SnapshotError,
    restore::{scratch, stage},
};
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
    /// The access that the moment had and the new cluster lacks, such as `the user ada`.
    pub withheld: Vec<String>,
}

/// What becomes of access that was revoked after the restored moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revocations {
    /// It stays revoked. To find it, the newest state is built too, also of each cluster that was restored from this one.
    Keep,
    /// It is back.
    Undo,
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
    (target, revocations): (Target, Revocations),
    directory: &Path,
    engine: &Engine,
    restoration: &Restoration,
) -> Result<RestoredMoment, ArchiveError> {
    let until = reader.resolve(target)?;
    // Before the newest state is built, which takes long and can fail for other reasons.
    if reader.timeline().base_of(until.index).is_none() {
        return Err(reader.unavailable(until.index));
    }
    stage(directory, |state, log| {
        let mut recovery = Recovery::new(reader, engine, state)?;
        let later = match revocations {
            Revocations::Keep => {
                later_policies(&mut recovery, until, directory, engine).map_err(unclear_access)?
            }
            Revocations::Undo => Vec::new(),
        };
        let mut machine = recovery.machine_before(until)?;
        machine.save()?;
        let (reader, time) = (&recovery.reader, machine.time());
        let last = machine.position().ok_or_else(|| reader.unavailable(0))?;
        let begin = last.restored_as(&restoration.cluster);
        let membership = restoration.membership(begin);
        let mut withheld = Vec::new();
        if !later.is_empty() {
            withheld = machine
                .keep_revocations(&later, begin)?
                .map_err(unclear_access)?;
        }
        let is_outbox_paused = machine.begin_anew(begin, &restoration.cluster, &membership)?;
        restoration.begin_log(log, begin)?;
        Ok(RestoredMoment {
            parent: reader.id().into(),
            until,
            date: reader.timeline().date(time),
            time,
            is_outbox_paused,
            problems: reader.problems(),
            withheld,
        })
    })
}

fn unclear_access(reason: impl Display) -> ArchiveError {
    ArchiveError::Unclear(format!(
        "cannot tell which access this moment should keep: {reason}\nTo restore it with its own users and rules, add --old-access"
    ))
}

/// The newest policies of a timeline, and of those that were restored from it.
fn later_policies(
    recovery: &mut Recovery,
    until: Revision,
    directory: &Path,
    engine: &Engine,
) -> Result<Vec<LaterPolicy>, ArchiveError> {
    let own = newest_policy(recovery, until)?.map(|newest| LaterPolicy {
        first: None,
        newest,
    });
    let mut all = Vec::from_iter(own);
    for reader in recovery.reader.descendants()? {
        let Some(oldest) = reader.timeline().coverage().restorable.into_iter().next() else {
            continue;
        };
        let start = Revision::start_of(oldest.first.index + 1);
        let mut restored = Recovery::new(reader, engine, scratch(directory)?)?;
        let first = Some(policy_before(&mut restored, start)?);
        all.extend(
            newest_policy(&mut restored, start)?.map(|newest| LaterPolicy { first, newest }),
        );
    }
    Ok(all)
}

fn policy_before(recovery: &mut Recovery, end: Revision) -> Result<Arc<Policy>, ArchiveError> {
    Ok(Arc::clone(
        recovery.machine_before(end)?.views().latest().policy(),
    ))
}

/// The policy of the newest moment that can be restored, if that is later than the state before `until`.
fn newest_policy(
    recovery: &mut Recovery,
    until: Revision,
) -> Result<Option<Arc<Policy>>, ArchiveError> {
    loop {
        let newest = recovery.reader.timeline().coverage().restorable.pop();
        let end = newest.map(|it| Revision::start_of(it.last.index + 1));
        let Some(end) = end.filter(|end| *end > until) else {
            return Ok(None);
        };
        recovery.reader.has_changed = false;
        match policy_before(recovery, end) {
            Ok(policy) => return Ok(Some(policy)),
            // A damaged object has made the archive shorter.
            Err(_) if recovery.reader.has_changed => {}
            Err(error) => return Err(error),
        }
    }
}
