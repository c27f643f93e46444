//! Backups: a snapshot is a file with the state at a durable checkpoint. It can be copied and checked,
//! and a new cluster can be restored from it.
//!
//! `format` reads and writes the file, `directory` manages the snapshots that a node keeps, `take` makes
//! one, and `restore` makes a new cluster from one. `survivor` makes it from a node's own files, and
//! `point_in_time` from an archive. `bad_entry` gets a node past an entry that it cannot apply.
//! Permissions are checked by the callers.
//!
//! This module must not know how rows are stored.

mod bad_entry;
mod directory;
mod error;
mod format;
mod point_in_time;
mod restore;
mod survivor;
mod take;

pub use self::{
    bad_entry::{BadCommand, Diagnosis, StoppedNode},
    error::SnapshotError,
    format::{Checked, SnapshotFile, SnapshotHeader, Syncing, write as write_snapshot},
    point_in_time::{RestoredMoment, Revocations, restore_moment},
    restore::{
        CLONE_FILE, OUTBOX_PAUSED, Restored, UNFINISHED_RESTORE_FILE, WHAT_RETURNS,
        announce_restore, finish_restore, has_unfinished_restore, restore,
    },
    survivor::{Survivor, begin_from_survivor, restore_directory},
    take::Snapshots,
};
