//! Looks into states and logs: snapshots and restores, the history of the log, dry runs of plugins, and comparisons of the
//! members.
//!
//! ```text
//! snapshot   writes and reads snapshot files, and makes a new cluster from one, from an archive, or from a surviving node
//! history    replays a log: to show it, to answer questions about the past, and to try another version of a plugin
//! archive    reads the continuous backup, which the replica uploads
//! entry      a log entry as the input of a replay
//! verify     compares the rows of all members
//! ```
//!
//! Everything here only reads what a node has, and writes to files of its own. This crate must not know how entries are
//! proposed, replicated or stored: it gets them from [`hostd_replica::inspect`]. Its callers check permissions.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod archive;
mod entry;
mod history;
mod snapshot;
mod verify;

pub use hostd_replica::inspect::Restoration;

pub use self::{
    archive::{
        ArchiveError, ArchiveProgress, ArchiveReader, ArchiveSource, Depth, Recovery, Verified,
    },
    history::{
        ArchivedPast, ArchivedTrial, Blame, BlameQuery, Cause, Covered, History, HistoryError,
        NodePast, OwnershipBlame, OwnershipQuery, Replays, stores_secret, without_secrets,
    },
    snapshot::{
        BadCommand, CLONE_FILE, Checked, Diagnosis, OUTBOX_PAUSED, Restored, RestoredMoment,
        SnapshotError, SnapshotFile, SnapshotHeader, Snapshots, StoppedNode, Survivor, Syncing,
        UNFINISHED_RESTORE_FILE, WHAT_RETURNS, announce_restore, begin_from_survivor,
        finish_restore, has_unfinished_restore, restore, restore_directory, restore_moment,
        write_snapshot,
    },
    verify::Verification,
};
