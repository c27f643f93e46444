//! The files of a node: `state.redb`, and those of the log. Every commit of the log is written to `log.journal`.
//! `log.redb` has the entries that the journal has no space for, and `log.mark` says how far the log is durable.
//!
//! This module must not know what is in the files, or what Raft is.

mod backend;
pub(crate) mod compression;
pub(crate) mod disk_full;
mod mark;
pub(crate) mod partial;
pub(crate) mod reading;
pub(crate) mod spool;
mod untouched;
pub(crate) mod zero;

use std::{fs::File, io, path::Path};

use redb::StorageBackend;

pub use self::{
    backend::{FileBackend, once_free, open_database},
    untouched::Untouched,
};
pub(crate) use self::{mark::Mark, zero::Tracked};
use backend::Growth;

/// Name of the state's database file.
pub const STATE_FILE: &str = "state.redb";
/// Name of the log's database file.
pub const LOG_FILE: &str = "log.redb";
/// Name of the file that the log's commits go to first.
pub const JOURNAL_FILE: &str = "log.journal";
/// Name of the file that says how far the log is durable.
pub const MARK_FILE: &str = "log.mark";

/// How much `log.redb` grows at once.
const GROWTH_BYTES: u64 = 1 << 20;

/// Size of the journal. Between two checkpoints, up to 64 MiB are logged, and 16 MiB are kept for nodes that lag a
/// little. So almost every entry is purged before its space is needed.
const JOURNAL_BYTES: u64 = 128 << 20;

/// Where the log is kept.
#[derive(Debug)]
pub struct LogDisk {
    /// What redb reads and writes.
    pub backend: Box<dyn StorageBackend>,
    /// What every commit is written to first.
    pub journal: Box<dyn StorageBackend>,
    /// Size of a journal that is made anew: a multiple of 4 KiB.
    pub journal_bytes: u64,
    /// Where the number of the last durable commit is written, unsynced. None when a lost commit
    /// need not be noticed.
    pub mark: Option<Box<dyn StorageBackend>>,
    /// The file's name, for error messages.
    pub name: String,
}

impl LogDisk {
    /// The log's files in a data directory, which are created if they are missing.
    ///
    /// Without `sync` nothing waits for the disk. If the process crashes, all writes are kept. If the machine does, any
    /// of them may be lost.
    pub fn open(directory: &Path, sync: bool) -> io::Result<Self> {
        let path = directory.join(LOG_FILE);
        let file = open_database(&path, sync, GROWTH_BYTES)?;
        let journal = FileBackend::open(&directory.join(JOURNAL_FILE), sync, Growth::Written)?;
        if journal.len()? == 0 {
            // Without this, the new file could disappear in a power failure.
            File::open(directory)?.sync_all()?;
        }
        let mark = FileBackend::open(&directory.join(MARK_FILE), false, Growth::Written)?;
        Ok(Self {
            backend: Box::new(file),
            journal: Box::new(journal),
            journal_bytes: JOURNAL_BYTES,
            mark: Some(Box::new(mark)),
            name: path.display().to_string(),
        })
    }

    /// The log's files, for reading only: writes stay in memory. Missing files count as empty.
    pub fn look(directory: &Path) -> io::Result<Self> {
        let path = directory.join(LOG_FILE);
        Ok(Self {
            backend: Box::new(Untouched::open(&path)?),
            journal: Box::new(Untouched::open(&directory.join(JOURNAL_FILE))?),
            journal_bytes: JOURNAL_BYTES,
            mark: Some(Box::new(Untouched::open(&directory.join(MARK_FILE))?)),
            name: path.display().to_string(),
        })
    }
}
