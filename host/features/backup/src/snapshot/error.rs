//! Why a snapshot's file was not written, read or restored.

use std::{io, path::PathBuf};

use hostd_archive::Unreadable;
use hostd_machine::InstallError;
use thiserror::Error;

/// Why a snapshot's file was not written, read or restored.
#[derive(Debug, Error)]
pub enum SnapshotError {
    /// A file or directory could not be read or written.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// Where.
        path: PathBuf,
        /// The operating system's reason.
        source: io::Error,
    },
    /// Something else than a snapshot.
    #[error("{}: this is not a snapshot of hostd", .0.display())]
    NotASnapshot(PathBuf),
    /// A newer hostd wrote it.
    #[error("{}: it is in format {found}, and this hostd reads up to format {known}", path.display())]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest that this build knows.
        known: u32,
    },
    /// It is encrypted, and no key for it was given.
    #[error("{} {}", .0.display(), .1)]
    Locked(PathBuf, Unreadable),
    /// Truncated or altered.
    #[error("{}: {source}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: InstallError,
    },
    /// This version of hostd cannot run the state in it.
    #[error("{}: {reason}", path.display())]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// Why not, and what to do.
        reason: String,
    },
    /// A node has data there.
    #[error(
        "{} holds a node's data already, and nothing was changed: restore to another --data, or start without --restore",
        .0.display()
    )]
    Occupied(PathBuf),
}

impl SnapshotError {
    /// Whether a file is not there, or may not be read.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::Io { action: "read", source, .. } if matches!(
            source.kind(),
            io::ErrorKind::NotFound
                | io::ErrorKind::NotADirectory
                | io::ErrorKind::IsADirectory
                | io::ErrorKind::PermissionDenied
        ))
    }

    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io {
            action,
            path,
            source,
        }
    }
}
