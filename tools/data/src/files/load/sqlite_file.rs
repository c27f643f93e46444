//! Opens an SQLite file so that no file appears or changes beside it, also on read-only media.
//!
//! Even a read-only connection to a database in WAL mode creates the files `-wal` and `-shm`, and cannot remove them. If one of them
//! is missing, no program shares the database. It is then read without locks, and must not change meanwhile.

use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

/// The offset of the header's "read version", which is 2 in WAL mode: <https://sqlite.org/fileformat2.html#the_database_header>.
const READ_VERSION_OFFSET: u64 = 19;

/// The length of a file, and the time of its last change.
type Stamp = Option<(u64, SystemTime)>;

/// A connection whose reads all see one state.
pub(crate) struct SqliteFile {
    pub(crate) connection: Connection,
    /// The files that are read without locks.
    unlocked: Vec<(PathBuf, Stamp)>,
}

impl SqliteFile {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        // SQLite looks for the other files beside the target of a link.
        let path = fs::canonicalize(path)?;
        let [wal, shm] = ["-wal", "-shm"].map(|suffix| {
            let mut name = path.clone().into_os_string();
            name.push(suffix);
            PathBuf::from(name)
        });
        let (mut version, mut unlocked) = ([0], vec![(path.clone(), stamp(&path))]);
        File::open(&path)?.read_at(&mut version, READ_VERSION_OFFSET)?;
        let (parameter, locking) = match (wal.exists(), shm.exists()) {
            (false, _) if version == [2] => ("immutable=1", "NORMAL"),
            // In the exclusive mode, SQLite keeps the index of the WAL in memory.
            (true, false) => {
                unlocked.push((wal.clone(), stamp(&wal)));
                ("vfs=unix-none", "EXCLUSIVE")
            }
            _ => {
                unlocked.clear();
                ("mode=ro", "NORMAL")
            }
        };
        let connect = || {
            let name = percent_encode(path.as_os_str().as_bytes(), NON_ALPHANUMERIC);
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY
                | OpenFlags::SQLITE_OPEN_NO_MUTEX
                | OpenFlags::SQLITE_OPEN_URI;
            let connection =
                Connection::open_with_flags(format!("file:{name}?{parameter}"), flags)?;
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
            connection.execute_batch(&format!(
                "PRAGMA locking_mode = {locking}; PRAGMA trusted_schema = OFF; BEGIN"
            ))?;
            Ok::<_, rusqlite::Error>(connection)
        };
        Ok(Self {
            connection: connect().map_err(io::Error::other)?,
            unlocked,
        })
    }

    /// Fails if the reads so far may have seen several states.
    pub(crate) fn check_unchanged(&self) -> io::Result<()> {
        if self
            .unlocked
            .iter()
            .all(|(path, before)| stamp(path) == *before)
        {
            return Ok(());
        }
        Err(io::Error::other(
            "a program has written to the file while it was read; stop that program, and run this again",
        ))
    }
}

fn stamp(path: &Path) -> Stamp {
    let metadata = path.metadata().ok()?;
    Some((metadata.len(), metadata.modified().ok()?))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(directory)
            .unwrap()
            .map(|it| it.unwrap().path());
        paths
            .map(|it| (it.clone(), fs::read(it).unwrap()))
            .collect()
    }

    fn count(file: &SqliteFile) -> i64 {
        file.connection
            .query_row("SELECT count(*) FROM t", [], |row| row.get(0))
            .unwrap()
    }

    #[test]
    fn reading_changes_no_file() {
        let [live, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let writer = Connection::open(live.path().join("a?b%.db")).unwrap();
        writer
            .execute_batch(
                "PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 1",
            )
            .unwrap();
        // The row of the copy is only in its WAL.
        for name in ["a?b%.db", "a?b%.db-wal"] {
            fs::copy(live.path().join(name), copy.path().join(name)).unwrap();
        }
        drop(writer);
        for directory in [live.path(), copy.path()] {
            let before = files(directory);
            let file = SqliteFile::open(&directory.join("a?b%.db")).unwrap();
            assert_eq!(count(&file), 1);
            file.check_unchanged().unwrap();
            drop(file);
            assert!(files(directory) == before, "{:?}", files(directory).keys());
        }
    }

    #[test]
    fn write_during_a_read_without_locks_is_noticed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.db");
        let write = |sql| Connection::open(&path).unwrap().execute_batch(sql).unwrap();
        write("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 1");
        let file = SqliteFile::open(&path).unwrap();
        write("PRAGMA synchronous = OFF; INSERT INTO t VALUES (zeroblob(10000))");
        assert!(file.check_unchanged().is_err());
    }
}
