//! Why a log could not be opened, or must not be changed.

use std::{io, path::Path};

use hostd_machine::Fault;
use hostd_protocol::NodeId;
use thiserror::Error;

use super::record::FORMAT;
use crate::{advice, files::JOURNAL_FILE, types::LogId};

/// Why a log could not be opened. Every message names the file.
#[derive(Debug, Error)]
pub enum OpenLogError {
    /// The file is not what was written.
    #[error("{file} is damaged: {reason}")]
    Damaged {
        /// The file's name.
        file: String,
        /// What is wrong with it.
        reason: String,
    },
    /// A newer hostd wrote it.
    #[error("{file} is in format {found}; this version of hostd reads up to format {FORMAT}")]
    NewerFormat {
        /// The file's name.
        file: String,
        /// The format in the file.
        found: u32,
    },
    /// The file belongs to a node with another number.
    #[error("{file} belongs to node {found}, not to node {expected}")]
    OtherNode {
        /// The file's name.
        file: String,
        /// The node it belongs to.
        found: NodeId,
        /// The node that wanted to open it.
        expected: NodeId,
    },
    /// The disk failed, or hostd has a bug.
    #[error("{file}: {}", with_advice(source))]
    Io {
        /// The file's name.
        file: String,
        /// What failed.
        source: io::Error,
    },
}

/// Why a node does not follow its leader any more.
#[derive(Clone, Copy, Debug, Error)]
#[error(
    "this node's log is committed up to entry {}, and the leader's log has other entries there. Some node was started from an \
     old copy of its disk, so this one may have acknowledged writes that the others lack. Nothing was changed. At its next start \
     it waits, and says how to see those writes, keep them, or give them up with --recover",
    .0.index()
)]
pub(crate) struct Contradiction(pub(crate) LogId);

/// As [`OpenLogError`], without the file's name.
pub(super) enum Problem {
    /// `log.redb` is damaged.
    Damaged(String),
    /// The journal beside it is damaged.
    DamagedJournal(String),
    NewerFormat(u32),
    OtherNode(NodeId),
    Io(io::Error),
}

impl Problem {
    /// Names `log.redb`, and the node that wanted to open it.
    pub(super) fn of(self, file: String, expected: NodeId) -> OpenLogError {
        match self {
            Self::Damaged(reason) => OpenLogError::Damaged { file, reason },
            Self::DamagedJournal(reason) => OpenLogError::Damaged {
                file: journal_of(&file),
                reason,
            },
            Self::NewerFormat(found) => OpenLogError::NewerFormat { file, found },
            Self::OtherNode(found) => OpenLogError::OtherNode {
                file,
                found,
                expected,
            },
            Self::Io(source) => OpenLogError::Io { file, source },
        }
    }

    /// Classifies an error from reading `log.redb`.
    pub(super) fn of_rows(error: io::Error) -> Self {
        if is_damage(&error) {
            Self::Damaged(error.to_string())
        } else {
            Self::Io(error)
        }
    }

    /// Classifies an error from reading the journal.
    pub(super) fn of_journal(error: io::Error) -> Self {
        if is_damage(&error) {
            Self::DamagedJournal(error.to_string())
        } else {
            Self::Io(io::Error::new(
                error.kind(),
                format!("its journal: {error}"),
            ))
        }
    }
}

/// Converts a fault or an error of redb. The result still tells damage, an I/O error and a bug apart.
pub(super) fn io_error(fault: impl Into<Fault>) -> io::Error {
    match fault.into() {
        Fault::Corrupt(detail) => io::Error::new(io::ErrorKind::InvalidData, detail),
        Fault::Storage(detail) => io::Error::other(detail),
        bug => io::Error::other(bug),
    }
}

fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof
    )
}

/// The error, and what the operator should do.
pub(super) fn with_advice(error: &io::Error) -> String {
    match error.get_ref() {
        Some(bug) if bug.is::<Fault>() => bug.to_string(),
        _ if is_damage(error) => format!("the log is damaged: {error}. {}", advice::DAMAGE),
        _ => format!("{error}. {}", advice::IO_ERROR),
    }
}

fn journal_of(file: &str) -> String {
    let journal = Path::new(file).with_file_name(JOURNAL_FILE);
    journal.display().to_string()
}

pub(super) fn lost(found: u64, promised: u64) -> String {
    format!("it ends at write {found}, but write {promised} had been acknowledged")
}
