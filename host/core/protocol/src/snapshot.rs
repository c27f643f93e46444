//! Requests and answers about snapshots that people take, keep and restore.

use serde::{Deserialize, Serialize};

use crate::TimeNs;

/// The most bytes that one [`SnapshotRequest::Read`] gets.
pub const SNAPSHOT_PIECE_BYTES_MAX: u64 = 1 << 20;

/// What is asked about the snapshots that the answering node keeps: each node has its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotRequest {
    /// Take one of the state as it is now, and keep it. Refused with `overloaded`, and
    /// [`SnapshotInProgress`](crate::cause::FailureCause::SnapshotInProgress), while one is being taken; with `invalid_argument` and
    /// [`NothingNewToSnapshot`](crate::cause::FailureCause::NothingNewToSnapshot) when the newest one is of this very state. Answered by
    /// [`crate::Response::Snapshots`] with that one.
    Now {
        /// How long the node may take, in milliseconds.
        timeout_ms: u32,
    },
    /// List the snapshots that are kept. Answered by [`crate::Response::Snapshots`], oldest first.
    List,
    /// A part of one's file. Answered by [`crate::Response::SnapshotPiece`], which ends where the file
    /// does, and after [`SNAPSHOT_PIECE_BYTES_MAX`].
    Read {
        /// Its id.
        id: String,
        /// First byte.
        from: u64,
        /// The byte after the last.
        to: u64,
    },
    /// Take one of what this node has applied, without asking the others. For a node that reaches no majority: it lacks
    /// entries that only other nodes have. Answered and refused as `Now`.
    Alone {
        /// How long the node may take, in milliseconds.
        timeout_ms: u32,
    },
    /// As `Now` or `Alone`, but it may take any time.
    Take {
        /// Whether to take it as `Alone` does.
        alone: bool,
        /// How long the node may make no progress, in milliseconds.
        stall_ms: u32,
    },
}

/// How the message begins if there is no snapshot with the requested id.
pub const NO_SUCH_SNAPSHOT: &str = "no such snapshot";

/// A snapshot in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotInfo {
    /// Its name: `TERM-INDEX-MILLISECONDS`.
    pub id: String,
    /// The file, as the node that has it names it.
    pub file: String,
    /// Size of the file.
    pub size_bytes: u64,
    /// When it was taken, by the wall clock of the node that took it.
    pub time: TimeNs,
    /// Identity of the cluster.
    pub cluster: String,
    /// Term of the last entry in it.
    pub term: u64,
    /// Log index of the last entry in it.
    pub index: u64,
    /// Digest of the state, as `status` shows it at that checkpoint.
    pub digest: [u8; 32],
}
