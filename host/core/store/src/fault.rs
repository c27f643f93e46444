//! Faults: failures of this node alone, such as a disk that cannot be read. They stop it and are never part of an
//! outcome. What every replica refuses alike is a [`Rejection`](hostd_protocol::Rejection).
//!
//! It must not know: plugins and clients. None of them can cause a fault.

use std::io::ErrorKind;

use thiserror::Error;

/// This node cannot go on: its disk failed, its memory ran out, its file is damaged.
///
/// A fault stops apply on this node and is never part of a replicated outcome. No plugin can
/// cause one.
#[derive(Clone, Debug, Error)]
pub enum Fault {
    /// The state database could not be read or written.
    #[error("state database: {0}")]
    Storage(String),
    /// A row on disk does not have the checksum it was written with.
    #[error("the state database is damaged: {0}")]
    Corrupt(String),
    /// The host has no room for another plugin instance, or no memory for this one.
    #[error("this node cannot run a plugin: {0}")]
    Instances(String),
    /// The log asks for an engine that this build is not.
    #[error("this node cannot apply the cluster's log: {0}")]
    Engine(String),
    /// The caller broke the contract of the machine.
    #[error("machine used out of order: {0}")]
    Misuse(String),
    /// A bug in hostd. It says nothing about the data.
    #[error(
        "internal error: {0}. This is a bug in hostd: please report it, and start this node again"
    )]
    Internal(String),
}

/// Why a state database could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The file is not what was written: truncated, altered, or not a database.
    #[error("damaged: {0}")]
    Corrupt(String),
    /// A newer hostd wrote it.
    #[error("written in format {found}; this version of hostd reads up to format {known}")]
    NewerFormat {
        /// The format in the file.
        found: u32,
        /// The newest format known here.
        known: u32,
    },
    /// The disk failed, or the file is in use.
    #[error("{0}")]
    Storage(String),
    /// The disk is full or has failed while a file of format 1 was converted. The file still has all rows.
    #[error(
        "cannot convert the state to format 2: {0}. No data is lost. If the disk is full, free 512 MiB; then try again"
    )]
    Conversion(String),
    /// The state is sound, but this build may not apply it.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl From<redb::Error> for Fault {
    /// Only bytes that were read and are wrong count as damage. A read that fails may succeed the next time.
    fn from(error: redb::Error) -> Self {
        use redb::Error;
        match error {
            Error::Corrupted(detail) => Self::Corrupt(detail),
            Error::Io(io) if io.kind() == ErrorKind::UnexpectedEof => {
                Self::Corrupt("a page lies beyond the end of the file".into())
            }
            Error::Io(io) if io.kind() == ErrorKind::InvalidData => Self::Corrupt(io.to_string()),
            Error::UpgradeRequired(_)
            | Error::TableDoesNotExist(_)
            | Error::TableIsMultimap(_)
            | Error::TableTypeMismatch { .. }
            | Error::TypeDefinitionChanged { .. } => Self::Corrupt(error.to_string()),
            Error::DatabaseAlreadyOpen => Self::Storage("in use by another process".into()),
            _ => Self::Storage(error.to_string()),
        }
    }
}

macro_rules! storage_fault {
    ($($error:ty),*) => {$(
        impl From<$error> for Fault {
            fn from(error: $error) -> Self {
                redb::Error::from(error).into()
            }
        }
    )*};
}
storage_fault!(
    redb::DatabaseError,
    redb::CompactionError,
    redb::StorageError,
    redb::TableError,
    redb::TransactionError,
    redb::CommitError,
    redb::CursorError,
    redb::SetDurabilityError
);
