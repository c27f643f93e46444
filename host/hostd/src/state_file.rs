//! The state's file in the file system, which the machine replaces by a smaller copy after many deletions. It must not
//! know what is in the file.

use std::cell::Cell;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};

use hostd_machine::{StateFile, StoreOptions};
use hostd_replica::{DiskSpace, open_database};
use redb::{Builder, Database, DatabaseError};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::config::NodeConfig;
use crate::write_buffer::WriteBuffer;

/// The steps in which the file grows.
pub(crate) const STATE_GROWTH_BYTES: u64 = 1 << 20;

/// A file up to this length is verified before the node serves, which takes a fraction of a second.
const VERIFY_BYTES_MAX: u64 = 32 << 20;

struct InFileSystem {
    path: PathBuf,
    copy: PathBuf,
    sync: bool,
    buffer_bytes: usize,
    /// Set until the last copy has become the state's file. A copy that waited for space would hold up checkpoints.
    is_copy: Cell<Arc<AtomicBool>>,
}

/// How a node opens the file at this path. `buffer_bytes` is for the [`WriteBuffer`] of a copy.
pub(crate) fn options(config: &NodeConfig, path: &Path, buffer_bytes: usize) -> StoreOptions {
    let mut options = StoreOptions::default();
    if !config.verifies() {
        options.verify_bytes_max = VERIFY_BYTES_MAX;
    }
    // A link to another disk stays one.
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    options.file = Some(Box::new(InFileSystem {
        copy: path.with_extension("copy"),
        path,
        sync: config.sync,
        buffer_bytes,
        is_copy: Cell::default(),
    }));
    options
}

/// The space of the file system that has this path.
pub(crate) fn disk_space(path: &Path) -> Option<DiskSpace> {
    let found = fs4::statvfs(path).ok()?;
    Some(DiskSpace {
        free_bytes: found.available_space(),
        total_bytes: found.total_space(),
    })
}

impl StateFile for InFileSystem {
    fn disk_bytes(&self) -> io::Result<u64> {
        Ok(fs::metadata(&self.path)?.blocks() * 512)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        fs4::available_space(&self.path)
    }

    fn is_almost_full(&self) -> bool {
        disk_space(&self.path).is_some_and(|space| space.is_short(true))
    }

    fn hole_bytes(&self, end: u64) -> io::Result<u64> {
        let file = fs::File::open(&self.path)?;
        let (mut offset, mut holes) = (0, end);
        loop {
            let data = match seek(&file, SeekFrom::Data(offset)) {
                Ok(data) if data < end => data,
                Ok(_) | Err(Errno::NXIO) => return Ok(holes),
                Err(error) => return Err(error.into()),
            };
            offset = seek(&file, SeekFrom::Hole(data))?;
            holes -= offset.min(end) - data;
        }
    }

    fn create_copy(&self, builder: &Builder) -> Result<Database, DatabaseError> {
        self.remove_copy()?;
        let is_copy = Arc::new(AtomicBool::new(true));
        self.is_copy.set(Arc::clone(&is_copy));
        let file = open_database(&self.copy, self.sync, STATE_GROWTH_BYTES)?;
        let file = file.optional_while(is_copy);
        builder.create_with_backend(WriteBuffer::new(file, self.buffer_bytes))
    }

    fn replace_by_copy(&self) -> io::Result<()> {
        self.is_copy.take().store(false, Ordering::Relaxed);
        hostd_files::rename_durably(&self.copy, &self.path)
    }

    fn remove_copy(&self) -> io::Result<()> {
        match fs::remove_file(&self.copy) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}
