//! Continuous backup: what an archive can restore, and how far each node is. It must not know where an archive is kept.

use serde::{Deserialize, Serialize};

use crate::{NodeId, Revision, TimeNs};

/// A moment of the past, as an operator names it. A transaction counts as one command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The newest one.
    Latest,
    /// After all entries up to this date, in nanoseconds since the Unix epoch.
    Date(TimeNs),
    /// Just after this command. The position `u32::MAX` stands for the whole entry.
    After(Revision),
    /// Just before this command.
    Before(Revision),
}

/// The state after a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// Log index of the entry.
    pub index: u64,
    /// Its date, in nanoseconds since the Unix epoch.
    pub date: TimeNs,
}

/// Every moment from `first` to `last` can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restorable {
    /// The oldest.
    pub first: Point,
    /// The newest.
    pub last: Point,
}

/// Log entries whose states cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Index of the first.
    pub first: u64,
    /// Index of the last.
    pub last: u64,
    /// The date at which the restorable range before it ends, if there is one.
    pub from: Option<TimeNs>,
    /// The date at which the restorable range after it begins, if there is one.
    pub until: Option<TimeNs>,
    /// Number of checkpoints within it that can still be restored.
    pub checkpoints: u64,
    /// Whether a node has recorded that it could not upload the entries. Otherwise objects were lost.
    pub is_recorded: bool,
}

/// What an archive has of one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The oldest first.
    pub restorable: Vec<Restorable>,
    /// The oldest first.
    pub gaps: Vec<Gap>,
    /// The newest complete snapshot.
    pub snapshot: Option<Point>,
    /// Number of objects.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
}

/// The backup of a node that runs with `--backup-to`. Of the nodes that share an archive, one uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStatus {
    /// Where the archive is.
    pub location: String,
    /// The public keys for which the node encrypts.
    pub recipients: Vec<String>,
    /// How far back the archive is to reach.
    pub keep_ms: u64,
    /// The node that uploads to this archive, if one is known.
    pub uploader: Option<NodeId>,
    /// How long the oldest entry that cannot be restored yet has waited.
    pub lag_ms: u64,
    /// Size of the log and the changed rows that the node keeps until they are archived.
    pub backlog_bytes: u64,
    /// What the node has uploaded since its start.
    pub uploaded_bytes: u64,
    /// Failed attempts since its start.
    pub failures: u64,
    /// What it has uploaded of the snapshot that is under way, if one is.
    pub snapshot_bytes: Option<u64>,
    /// What fails now.
    pub error: Option<String>,
    /// `None` until the archive was listed.
    pub coverage: Option<Coverage>,
}

/// What a member says of its backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberBackup {
    /// It does not answer.
    Unreachable,
    /// It runs without `--backup-to`.
    Off,
    /// It runs with it.
    On(Box<BackupStatus>),
}
