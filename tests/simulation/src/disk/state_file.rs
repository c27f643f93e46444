//! The state's file on a simulated disk, which the machine replaces by a smaller copy.

use std::io;

use hostd::WriteBuffer;
use hostd_machine::StateFile;
use hostd_replica::STATE_FILE;
use redb::{Builder, Database, DatabaseError};

use super::Disk;
use crate::process::Process;

const COPY: &str = "state.copy";

/// The file as one process sees it.
pub(crate) struct SimStateFile {
    pub(crate) disk: Disk,
    pub(crate) process: Process,
    /// The size of a copy's [`WriteBuffer`].
    pub(crate) buffer_bytes: usize,
}

impl SimStateFile {
    fn effect(&self) -> io::Result<()> {
        let is_alive = self.process.effect();
        is_alive
            .then_some(())
            .ok_or_else(|| io::Error::other("the process has died"))
    }
}

impl StateFile for SimStateFile {
    fn disk_bytes(&self) -> io::Result<u64> {
        let inner = self.disk.lock();
        let file = inner.files.get(STATE_FILE).ok_or(io::ErrorKind::NotFound)?;
        Ok(file.seen.len() as u64)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.disk.room().map_or(u64::MAX, |room| room.free_bytes))
    }

    fn is_almost_full(&self) -> bool {
        self.disk.room().is_some_and(|room| room.is_short(true))
    }

    fn create_copy(&self, builder: &Builder) -> Result<Database, DatabaseError> {
        self.remove_copy()?;
        let file = self.disk.open(COPY, &self.process);
        builder.create_with_backend(WriteBuffer::new(file, self.buffer_bytes))
    }

    fn replace_by_copy(&self) -> io::Result<()> {
        self.effect()?;
        let inner = &mut *self.disk.lock();
        let copy = inner.files.remove(COPY).ok_or(io::ErrorKind::NotFound)?;
        inner.files.insert(STATE_FILE.to_owned(), copy);
        inner.counters.add("state files replaced by a copy", 1);
        // The sync of the directory.
        if inner.chance.ppm(inner.faults.sync_error_ppm) {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        Ok(())
    }

    fn remove_copy(&self) -> io::Result<()> {
        self.effect()?;
        if self.disk.lock().files.remove(COPY).is_some() {
            self.disk
                .lock()
                .counters
                .add("unfinished copies of state files", 1);
        }
        Ok(())
    }
}
