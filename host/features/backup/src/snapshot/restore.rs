//! A snapshot becomes the first node of another cluster.
//!
//! Its files are made in a directory of their own and moved once all are on disk, so that a node's
//! directory has all of them or none, whenever this is interrupted.

use std::{
    fs::{self, File},
    io,
    path::Path,
    sync::Arc,
};

use hostd_machine::{Engine, Fault, InstallError};
use hostd_replica::{
    FileBackend, JOURNAL_FILE, LOG_FILE, LogDisk, MARK_FILE, STATE_FILE, inspect::Restoration,
    open_database,
};

use super::{
    error::SnapshotError,
    format::{SnapshotFile, SnapshotHeader},
};

/// Files that are being made.
const STAGING: &str = "restoring";
/// Files that are complete, on their way to where they belong.
const STAGED: &str = "restored";
/// A file that a node's directory has from the start of a restore until one has succeeded.
pub const UNFINISHED_RESTORE_FILE: &str = "unfinished-restore";

/// A file in the directory of a clone, until its node has removed the credentials of the cluster that it was made from.
pub const CLONE_FILE: &str = "clone";

/// How much the state's file grows at once.
pub(super) const STATE_GROWTH_BYTES: u64 = 1 << 20;

/// A snapshot that was restored.
#[derive(Clone, Debug)]
pub struct Restored {
    /// Its header.
    pub header: SnapshotHeader,
    /// Whether the cluster has endpoints, so that the operator needs to read [`OUTBOX_PAUSED`].
    pub is_outbox_paused: bool,
}

/// What to tell the operator of a restored or recovered cluster that has endpoints.
pub const OUTBOX_PAUSED: &str = "The outbox is paused, because the old cluster may have sent its requests already. Look \
    at them with `hostctl outbox list`, then send them with `hostctl outbox resume`.";

/// What to tell the operator of every restored or recovered cluster.
pub const WHAT_RETURNS: &str = "Ids, tickets and lock tokens that were given out after this moment will be given out again. \
    Deleted data and the old passwords of plugins' users are back, and so is access that was revoked after the backup ends. \
    Correct that before clients return.";

/// Makes the files of a node in `directory` that begins with the state of a snapshot, alone.
///
/// # Errors
/// [`SnapshotError::Occupied`] where there is a node's data; [`SnapshotError::Damaged`] when the
/// snapshot is not what was written. No node is made then.
pub fn restore(
    snapshot: SnapshotFile,
    directory: &Path,
    engine: Arc<Engine>,
    restoration: &Restoration,
) -> Result<Restored, SnapshotError> {
    stage(directory, |state, log| {
        restore_into(snapshot, state, log, engine, restoration)
    })
}

/// Lets `fill` write a new state and a new log, and moves their files into `directory` if it succeeds.
pub(super) fn stage<T, E: From<SnapshotError>>(
    directory: &Path,
    fill: impl FnOnce(FileBackend, LogDisk) -> Result<T, E>,
) -> Result<T, E> {
    let io = |error: io::Error| SnapshotError::io("write", directory)(error);
    stage_files(directory, |staging| {
        let state =
            open_database(&staging.join(STATE_FILE), true, STATE_GROWTH_BYTES).map_err(io)?;
        fill(state, LogDisk::open(staging, true).map_err(io)?)
    })
}

/// An empty database without a name, for the `fill` of [`stage`].
pub(super) fn scratch(directory: &Path) -> io::Result<FileBackend> {
    let file = directory.join(STAGING).join("scratch");
    let database = open_database(&file, true, STATE_GROWTH_BYTES)?;
    fs::remove_file(file).map(|()| database)
}

/// As [`stage`], for a `fill` that makes the files in a directory itself.
pub(super) fn stage_files<T, E: From<SnapshotError>>(
    directory: &Path,
    fill: impl FnOnce(&Path) -> Result<T, E>,
) -> Result<T, E> {
    let io = |error: io::Error| SnapshotError::io("write", directory)(error);
    finish_restore(directory).map_err(io)?;
    if is_occupied(directory) {
        return Err(SnapshotError::Occupied(directory.to_owned()).into());
    }
    announce_restore(directory).map_err(io)?;
    let staging = directory.join(STAGING);
    remove(&staging).map_err(io)?;
    hostd_files::create_private(&staging).map_err(io)?;
    let made = fill(&staging);
    let moved = match &made {
        Ok(_) => File::open(&staging)
            .and_then(|made| made.sync_all())
            // Synced before any file moves on. Otherwise a power failure could bring back the old name with some of the files.
            .and_then(|()| hostd_files::rename_durably(&staging, &directory.join(STAGED)))
            .and_then(|()| finish_restore(directory)),
        Err(_) => remove(&staging),
    };
    let restored = made?;
    moved.map_err(io)?;
    Ok(restored)
}

fn is_occupied(directory: &Path) -> bool {
    [STATE_FILE, LOG_FILE, JOURNAL_FILE, MARK_FILE]
        .iter()
        .any(|name| directory.join(name).exists())
}

/// Makes [`has_unfinished_restore`] true until a restore has succeeded, unless the directory has a node's data.
pub fn announce_restore(directory: &Path) -> io::Result<()> {
    if is_occupied(directory) {
        return Ok(());
    }
    hostd_files::create_private(directory)?;
    // Not by a rename, which would come only after a sync.
    let file = directory.join(UNFINISHED_RESTORE_FILE);
    match hostd_files::open(&file, File::options().write(true).create_new(true)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => File::open(directory)?.sync_all(),
    }
}

/// Whether a directory has no data because a restore has failed or was interrupted.
pub fn has_unfinished_restore(directory: &Path) -> bool {
    // A restore by hostd 0.4.0 leaves only the second.
    let traces = [UNFINISHED_RESTORE_FILE, STAGING];
    !is_occupied(directory) && traces.iter().any(|name| directory.join(name).exists())
}

/// Moves the files of a restoration that was complete when it was interrupted.
pub fn finish_restore(directory: &Path) -> io::Result<()> {
    let staged = directory.join(STAGED);
    if !staged.try_exists()? {
        return Ok(());
    }
    for name in [MARK_FILE, JOURNAL_FILE, LOG_FILE, STATE_FILE] {
        match fs::rename(staged.join(name), directory.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    File::open(directory)?.sync_all()?;
    // Beside the data, it has no meaning.
    let _ = fs::remove_file(directory.join(UNFINISHED_RESTORE_FILE));
    remove(&staged)?;
    // A file that came back here would later take the place of a newer one.
    File::open(directory)?.sync_all()
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// As [`restore`], with files that are of no use after an error.
fn restore_into(
    mut snapshot: SnapshotFile,
    state: FileBackend,
    log: LogDisk,
    engine: Arc<Engine>,
    restoration: &Restoration,
) -> Result<Restored, SnapshotError> {
    let (path, header) = (snapshot.path().to_owned(), snapshot.header().clone());
    let position = header.position();
    let begin = position.restored_as(&restoration.cluster);
    let membership = restoration.membership(begin);
    let is_outbox_paused = hostd_machine::restore(
        engine,
        state,
        position,
        begin,
        snapshot.chunks(),
        &restoration.cluster,
        &membership,
    )
    .map_err(|source| match source {
        InstallError::Fault(Fault::Engine(reason)) => SnapshotError::Unsupported {
            path: path.clone(),
            reason,
        },
        InstallError::Fault(fault) => SnapshotError::io("restore", &path)(io::Error::other(fault)),
        source => SnapshotError::Damaged {
            path: path.clone(),
            source,
        },
    })?;
    restoration
        .begin_log(log, begin)
        .map_err(SnapshotError::io("restore", &path))?;
    Ok(Restored {
        header,
        is_outbox_paused,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_restoration_is_finished() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        // It was interrupted after the first two files.
        fs::create_dir(path(STAGED)).unwrap();
        for name in [MARK_FILE, JOURNAL_FILE] {
            fs::write(path(name), name).unwrap();
        }
        for name in [LOG_FILE, STATE_FILE] {
            fs::write(path(STAGED).join(name), name).unwrap();
        }
        finish_restore(directory.path()).unwrap();
        for name in [MARK_FILE, JOURNAL_FILE, LOG_FILE, STATE_FILE] {
            assert_eq!(fs::read_to_string(path(name)).unwrap(), name);
        }
        assert!(!path(STAGED).exists());
    }
}
