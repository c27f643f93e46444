//! Files as redb reads and writes them.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};
use tokio::time::Instant;

use super::disk_full::{self, Deferred};

/// How much of a database is written between two syncs. A checkpoint writes many megabytes. If they went to the disk in one
/// piece, a commit of the log would wait for all of them.
const UNSYNCED_BYTES_MAX: u64 = 1 << 20;

/// How long to wait for a file that is still in use.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Growth is written in pieces this small because a file system keeps one page-cache unit per
/// write: later writes of a 4 KiB page into a large unit cost several times as much.
const ZEROS: [u8; 4096] = [0; 4096];

/// The file of a database, which is created if it is missing. Its length grows by `growth_bytes` at
/// least, a multiple of the page size. It takes as much of the disk as was written to it, and gives back what the
/// database no longer needs at its end.
///
/// Without `sync` nothing waits for the disk.
///
/// # Errors
/// [`io::ErrorKind::ResourceBusy`] while another process, or another part of this one, has it
/// open.
pub fn open_database(path: &Path, sync: bool, growth_bytes: u64) -> io::Result<FileBackend> {
    let growth = Growth::Sparse(growth_bytes);
    if !path.try_exists()? {
        create_database(path, growth)?;
    }
    FileBackend::open(path, sync, growth)
}

/// Makes an empty database under another name first: a redb file whose creation was interrupted
/// is not a redb file.
fn create_database(path: &Path, growth: Growth) -> io::Result<()> {
    let unfinished = path.with_extension("redb.new");
    match fs::remove_file(&unfinished) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let backend = FileBackend::open(&unfinished, true, growth)?;
    let database = redb::Database::builder()
        .create_with_backend(backend)
        .map_err(io::Error::other)?;
    drop(database);
    fs::rename(&unfinished, path)?;
    let directory: PathBuf = path.parent().map(Path::to_owned).unwrap_or_default();
    File::open(directory)?.sync_all()
}

/// How a file grows.
#[derive(Clone, Copy, Debug)]
pub(super) enum Growth {
    /// Zeros are written first, and the file never shrinks. For a journal, whose size stays the same: a write into what is
    /// already there needs no journal commit of the file system.
    Written,
    /// In steps of so many bytes at least, which take no space on the disk before something is written there. It shrinks
    /// likewise. For a database: redb doubles its file, and may use little of that.
    Sparse(u64),
}

/// A file for redb.
#[derive(Debug)]
pub struct FileBackend {
    file: File,
    sync: bool,
    growth: Growth,
    length: Mutex<Length>,
    /// Bytes that were written since the last sync.
    unsynced: AtomicU64,
    is_optional: Arc<AtomicBool>,
    /// The error of the first sync that has failed. The kernel reports it only once, and redb's readers, which flush pages
    /// too, drop it. So every later write and sync fails with it.
    failed_sync: OnceLock<String>,
    syncing: Mutex<()>,
    deferred: Deferred,
    #[cfg(test)]
    is_full: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Length {
    /// The length that redb has set.
    logical: u64,
    /// The length of the file. Bytes after the logical length are never read.
    physical: u64,
}

impl FileBackend {
    /// Opens a file, creating it if it is missing, and locks it for as long as this lives.
    pub(super) fn open(path: &Path, sync: bool, growth: Growth) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = hostd_files::open(path, &options)?;
        lock(&file, path)?;
        let physical = file.metadata()?.len();
        Ok(Self {
            file,
            sync,
            growth,
            length: Mutex::new(Length {
                logical: physical,
                physical,
            }),
            unsynced: AtomicU64::new(0),
            is_optional: Arc::default(),
            failed_sync: OnceLock::new(),
            syncing: Mutex::new(()),
            deferred: Deferred::default(),
            #[cfg(test)]
            is_full: Arc::default(),
        })
    }

    /// While the flag is set, a write to a full disk fails and does not wait: the file can be removed to make space.
    pub fn optional_while(self, is_optional: Arc<AtomicBool>) -> Self {
        Self {
            is_optional,
            ..self
        }
    }

    fn change(&self, mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        self.check_syncs()?;
        if self.is_optional.load(Ordering::Relaxed) {
            attempt()
        } else {
            disk_full::write(attempt)
        }
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        #[cfg(test)]
        if self.is_full.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.write_all_at(data, offset)
    }

    fn finish_writes(&self) -> io::Result<()> {
        self.deferred
            .finish(|offset, data| self.write_at(offset, data))
    }

    fn check_syncs(&self) -> io::Result<()> {
        self.failed_sync.get().map_or(Ok(()), |error| {
            Err(io::Error::other(format!(
                "an earlier sync has failed: {error}"
            )))
        })
    }

    fn sync_with(&self, sync: fn(&File) -> io::Result<()>) -> io::Result<()> {
        if !self.sync {
            return Ok(());
        }
        // A sync beside one that fails could succeed before that is known.
        let _turn = self.syncing.lock();
        self.check_syncs()?;
        sync(&self.file).inspect_err(|error| drop(self.failed_sync.set(error.to_string())))
    }

    fn write_zeros(&self, from: u64, to: u64) -> io::Result<()> {
        let mut offset = from;
        while offset < to {
            let count = (to - offset).min(ZEROS.len() as u64);
            self.write(offset, &ZEROS[..count as usize])?;
            offset += count;
        }
        self.sync_with(File::sync_all)
    }
}

/// Locks a file, so that no other process writes to it, and none reads it meanwhile.
pub(super) fn lock(file: &File, path: &Path) -> io::Result<()> {
    file.try_lock().map_err(|error| match error {
        TryLockError::Error(error) => error,
        TryLockError::WouldBlock => io::Error::new(
            io::ErrorKind::ResourceBusy,
            format!("{}: in use by another hostd", path.display()),
        ),
    })
}

/// Opens files that may still be in use for a moment: a replica that was just dropped closes them in a task of its own.
pub async fn once_free<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match open() {
            Err(error)
                if error.kind() == io::ErrorKind::ResourceBusy && Instant::now() < deadline =>
            {
                tokio::time::sleep(LOCK_RETRY_INTERVAL).await;
            }
            opened => return opened,
        }
    }
}

impl StorageBackend for FileBackend {
    fn len(&self) -> Result<u64, BackendError> {
        let length = self.length.lock();
        Ok(length.logical)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let read = |out: &mut [u8]| super::reading::read(|| self.file.read_exact_at(out, offset));
        Ok(self.deferred.read(offset, out, read)?)
    }

    /// A file that is larger than redb has asked for does no harm. When redb opens it again, it uses the rest as free
    /// space. Old pages in that space do no harm either, because redb reads only pages that it has written.
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        // A deferred write would make the file longer again.
        if len < self.len()? {
            self.finish_writes()?;
        }
        let mut length = self.length.lock();
        let physical = length.physical;
        let target = match self.growth {
            Growth::Sparse(step) if len > physical => len.max(physical + step),
            // What redb gives up may have deleted data, and an erasure sees only the logical length.
            Growth::Sparse(step) if len < length.logical || physical - len >= step => len,
            Growth::Written | Growth::Sparse(_) => len.max(physical),
        };
        if target != physical {
            match self.growth {
                Growth::Written => self.write_zeros(physical, target)?,
                Growth::Sparse(_) => self.change(|| self.file.set_len(target))?,
            }
            length.physical = target;
        }
        length.logical = len;
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.finish_writes()?;
        self.unsynced.store(0, Ordering::Relaxed);
        Ok(self.sync_with(File::sync_data)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if matches!(self.growth, Growth::Written) {
            return Ok(self.change(|| self.write_at(offset, data))?);
        }
        if self.is_optional.load(Ordering::Relaxed) {
            self.change(|| self.write_at(offset, data))?;
        } else {
            self.check_syncs()?;
            self.deferred
                .write(offset, data, |offset, data| self.write_at(offset, data))?;
        }
        let bytes = data.len() as u64;
        if self.unsynced.fetch_add(bytes, Ordering::Relaxed) + bytes >= UNSYNCED_BYTES_MAX {
            self.unsynced.store(0, Ordering::Relaxed);
            self.sync_with(File::sync_data)?;
        }
        Ok(())
    }

    /// Readers of an old state may keep the file open, but nothing writes to it any more.
    fn close(&self) -> Result<(), BackendError> {
        Ok(self.file.unlock()?)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::VecDeque, os::unix::fs::MetadataExt};

    use redb::{Database, ReadableDatabase, ReadableTable as _, TableDefinition};

    use super::*;

    const TABLE: TableDefinition<'static, u64, &'static [u8]> = TableDefinition::new("rows");
    const ROWS: u64 = 20_000;
    const ROW_BYTES: u64 = 400;

    /// Writes these rows as a checkpoint does.
    fn write(database: &Database, rows: u64, byte: u8) {
        let transaction = database.begin_write().unwrap();
        {
            let mut table = transaction.open_table(TABLE).unwrap();
            for row in 0..rows {
                table
                    .insert(row, [byte; ROW_BYTES as usize].as_slice())
                    .unwrap();
            }
            for row in rows..ROWS {
                table.remove(row).unwrap();
            }
        }
        transaction.commit().unwrap();
    }

    #[test]
    fn after_a_failed_sync_nothing_is_written_or_synced() {
        let directory = tempfile::tempdir().unwrap();
        let file = open_database(&directory.path().join("state"), true, 1 << 20).unwrap();
        file.sync_with(|_| Err(io::Error::other("lost")))
            .unwrap_err();
        for later in [file.sync_data(), file.write(0, b"row")] {
            assert!(later.unwrap_err().to_string().contains("lost"));
        }
    }

    #[test]
    fn only_a_file_that_is_needed_waits_for_space() {
        let (directory, flag) = (tempfile::tempdir().unwrap(), Arc::default());
        let file = open_database(&directory.path().join("copy"), false, 1 << 20).unwrap();
        let file = file.optional_while(Arc::clone(&flag));
        disk_full::wait_for_space_in_this_thread(Arc::default());
        for is_optional in [true, false] {
            flag.store(is_optional, Ordering::Relaxed);
            let mut results = vec![Ok(()), Err(io::ErrorKind::QuotaExceeded.into())];
            assert_eq!(file.change(|| results.pop().unwrap()).is_err(), is_optional);
        }
    }

    #[test]
    fn reads_go_on_while_a_commit_waits_for_space() {
        // Far more than the cache holds. Each page that is read is looked up among all deferred ones, so the time is quadratic.
        const FEW: u64 = 2_500;
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.redb");
        let open = |file| {
            Database::builder()
                .set_cache_size(1 << 17)
                .create_with_backend(file)
                .unwrap()
        };
        let rows_with = |database: &Database, byte: u8| {
            let table = database.begin_read().unwrap().open_table(TABLE).unwrap();
            let has = |row: &u64| table.get(row).unwrap().unwrap().value()[0] == byte;
            (0..FEW).filter(has).count() as u64
        };
        let file = open_database(&path, false, 1 << 20).unwrap();
        let (is_full, database) = (Arc::clone(&file.is_full), open(file));
        write(&database, FEW, 1);
        write(&database, FEW, 2);
        is_full.store(true, Ordering::Relaxed);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                disk_full::wait_for_space_in_this_thread(Arc::default());
                write(&database, FEW, 3);
            });
            let (sender, read) = std::sync::mpsc::channel();
            let database = &database;
            scope.spawn(move || {
                let counts = (0..5).map(|_| {
                    std::thread::sleep(Duration::from_millis(200));
                    rows_with(database, 2)
                });
                sender.send(counts.min())
            });
            let (found, has_waited) = (
                read.recv_timeout(Duration::from_secs(30)),
                !writer.is_finished(),
            );
            is_full.store(false, Ordering::Relaxed);
            assert_eq!((found, has_waited), (Ok(Some(FEW)), true));
        });
        drop(database);
        let mut database = open(open_database(&path, false, 1 << 20).unwrap());
        assert!(database.check_integrity().unwrap());
        assert_eq!(rows_with(&database, 3), FEW);
    }

    #[test]
    fn a_database_takes_the_space_of_its_rows_and_frees_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.redb");
        let used = || fs::metadata(&path).unwrap().blocks() * 512;
        let backend = open_database(&path, true, 1 << 20).unwrap();
        let mut database = Database::builder().create_with_backend(backend).unwrap();
        // The last two checkpoints are held, as a node does for dry runs.
        let mut held = VecDeque::new();
        for byte in 0..30 {
            write(&database, ROWS, byte);
            held.push_back(database.begin_read().unwrap());
            if held.len() > 2 {
                held.pop_front();
            }
        }
        // Three versions are in use at the same time, in pages that are half full. The file is twice as long.
        let (data, most) = (ROWS * ROW_BYTES, used());
        assert!(most < 6 * data, "{data} bytes of rows take {most}");
        assert!(most < fs::metadata(&path).unwrap().len() * 2 / 3, "{most}");
        held.clear();
        write(&database, ROWS / 20, 0);
        database.compact(redb::CompactionMode::Balanced).unwrap();
        let least = used();
        assert!(least < data / 4, "{least} bytes are left of {most}");
        drop(database);
        let backend = open_database(&path, true, 1 << 20).unwrap();
        let database = Database::builder().create_with_backend(backend).unwrap();
        let table = database.begin_read().unwrap().open_table(TABLE).unwrap();
        assert_eq!(redb::ReadableTableMetadata::len(&table).unwrap(), ROWS / 20);
    }
}
