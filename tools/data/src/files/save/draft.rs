//! A file that only its owner can read, and that gets its name when it is complete.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rusqlite::Connection;
use tempfile::NamedTempFile;

/// Marks the SQLite files that an export has written, in the bytes 68 to 71.
const APPLICATION_ID: [u8; 4] = *b"hstd";

pub(super) struct Draft {
    pub(super) file: NamedTempFile,
    target: PathBuf,
}

impl Draft {
    pub(super) fn new(path: &Path) -> io::Result<Self> {
        // A symbolic link stays one.
        let target = path.canonicalize().or_else(|_| std::path::absolute(path))?;
        if target.metadata().is_ok_and(|it| !it.is_file()) {
            return Err(io::Error::other(
                "it is not a regular file; for a pipe, use --to -",
            ));
        }
        let file =
            NamedTempFile::with_prefix_in(".hostctl-export-", target.parent().unwrap_or(&target));
        let file = file.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::other("its directory does not exist"),
            kind => kind.into(),
        })?;
        Ok(Self { file, target })
    }

    /// Opens it as a database, in a transaction.
    pub(super) fn database(&self, is_exported: impl Fn(&str) -> bool) -> io::Result<Connection> {
        let mut header = [0; 72];
        let old = File::open(&self.target).and_then(|mut it| it.read_exact(&mut header));
        if old.is_ok() && !header.ends_with(&APPLICATION_ID) {
            return Err(io::Error::other(
                "it is not an earlier export, and all its tables would be lost; remove it, or name another file",
            ));
        }
        // SQLite would apply the old file's journal to the new one.
        for ending in ["-wal", "-journal"] {
            let mut journal = self.target.clone().into_os_string();
            journal.push(ending);
            if Path::new(&journal).exists() {
                return Err(io::Error::other(format!(
                    "{} exists; close the program that uses it, or name another file",
                    journal.display()
                )));
            }
        }
        if old.is_ok() {
            let mut lost = self.old_tables().map_err(io::Error::other)?;
            lost.retain(|name| !is_exported(name));
            if !lost.is_empty() {
                return Err(io::Error::other(format!(
                    "it has other tables or views, which would be lost ({}); remove it, or name another file",
                    lost.join(", ")
                )));
            }
        }
        let id = i32::from_be_bytes(APPLICATION_ID);
        let settings = format!(
            "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA application_id = {id}; BEGIN"
        );
        let database = Connection::open(self.file.path()).map_err(io::Error::other)?;
        database
            .execute_batch(&settings)
            .map_err(io::Error::other)?;
        Ok(database)
    }

    fn old_tables(&self) -> rusqlite::Result<Vec<String>> {
        let query = "SELECT name FROM sqlite_schema WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*'";
        Connection::open(&self.target)?
            .prepare(query)?
            .query_map([], |row| row.get(0))?
            .collect()
    }

    pub(super) fn publish(self) -> io::Result<()> {
        self.file.as_file().sync_all()?;
        hostd_files::rename_durably(self.file.path(), &self.target)
    }
}
