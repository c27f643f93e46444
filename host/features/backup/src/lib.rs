//! Snapshots and restores: gets a state out of a node, a file or an archive, and makes a cluster of it.
//!
//! ```text
//! snapshot   writes and reads snapshot files, and makes a new cluster from one, from an archive, or from a surviving node
//! archive    reads the continuous backup, which the replica uploads
//! history    a node's log, with the checkpoints from which it can be replayed
//! entry      a log entry as the input of a replay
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

pub use hostd_replica::inspect::Restoration;

pub use self::{
    archive::{
        ArchiveError, ArchiveProgress, ArchiveReader, ArchiveSource, Depth, Part, Recovery,
        Verified,
    },
    entry::{Content, content, cut},
    history::{History, HistoryError, READ_BYTES, Replays, apply},
    snapshot::{
        BadCommand, CLONE_FILE, Checked, Diagnosis, OUTBOX_PAUSED, Restored, RestoredMoment,
        Revocations, SnapshotError, SnapshotFile, SnapshotHeader, Snapshots, StoppedNode, Survivor,
        Syncing, UNFINISHED_RESTORE_FILE, WHAT_RETURNS, announce_restore, begin_from_survivor,
        finish_restore, has_unfinished_restore, restore, restore_directory, restore_moment,
        write_snapshot,
    },
};
