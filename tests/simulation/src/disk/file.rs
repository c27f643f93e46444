//! One file of a simulated disk, as a storage backend for redb.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use redb::{BackendError, StorageBackend};

use super::{Change, Disk, File, apply, contains};
use crate::process::Process;

/// A file that one process has open.
#[derive(Debug)]
pub(crate) struct DiskFile {
    disk: Disk,
    inode: Arc<()>,
    process: Process,
}

impl DiskFile {
    pub(super) fn new(disk: Disk, inode: Arc<()>, process: Process) -> Self {
        Self {
            disk,
            inode,
            process,
        }
    }

    fn among<'a>(&self, files: &'a mut BTreeMap<String, File>) -> Option<&'a mut File> {
        files
            .values_mut()
            .find(|file| Arc::ptr_eq(&file.inode, &self.inode))
    }

    /// Makes a change, which a power cut may undo before the next sync.
    fn change(&self, change: Change) -> io::Result<()> {
        let inner = &mut *self.disk.lock();
        let Some(file) = self.among(&mut inner.files) else {
            return Err(io::ErrorKind::NotFound.into());
        };
        // A process that has ended changes nothing.
        if self.process.effect() {
            apply(&mut file.seen, &change);
            file.unsafe_changes.push(change);
        }
        Ok(())
    }
}

impl StorageBackend for DiskFile {
    fn len(&self) -> Result<u64, BackendError> {
        let inner = &mut *self.disk.lock();
        Ok(self
            .among(&mut inner.files)
            .map_or(0, |file| file.seen.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let inner = &mut *self.disk.lock();
        let Some(file) = self.among(&mut inner.files) else {
            return Err(io::Error::from(io::ErrorKind::NotFound).into());
        };
        let offset = offset as usize;
        let Some(bytes) = file.seen.get(offset..offset + out.len()) else {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        };
        out.copy_from_slice(bytes);
        if !out.is_empty() && inner.chance.ppm(inner.faults.flip_ppm) {
            inner.flipped = true;
            inner.counters.add("bits flipped in reads", 1);
            let at = inner.chance.below(out.len() as u64) as usize;
            out[at] ^= 1 << inner.chance.below(8);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        {
            let inner = &mut *self.disk.lock();
            let present = self
                .among(&mut inner.files)
                .map_or(0, |file| file.seen.len() as u64);
            let capacity = inner.faults.capacity_bytes;
            if capacity > 0 && len > present && inner.used_bytes() + (len - present) > capacity {
                inner.counters.add("disk full", 1);
                return Err(io::Error::from(io::ErrorKind::StorageFull).into());
            }
        }
        Ok(self.change(Change::Resize(len as usize))?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let inner = &mut *self.disk.lock();
        if inner.chance.ppm(inner.faults.sync_error_ppm) {
            inner.counters.add("syncs failed", 1);
            return Err(io::Error::from_raw_os_error(libc::EIO).into());
        }
        let Some(file) = self.among(&mut inner.files) else {
            return Err(io::Error::from(io::ErrorKind::NotFound).into());
        };
        let cut_ppm = inner.faults.power_cut_ppm;
        if cut_ppm > 0 && !self.process.is_dead() && inner.chance.ppm(cut_ppm) {
            inner.interrupted = true;
            self.process.kill();
        }
        if self.process.effect() {
            for change in std::mem::take(&mut file.unsafe_changes) {
                apply(&mut file.safe, &change);
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        {
            let inner = &mut *self.disk.lock();
            if let Some((bytes, is_written)) = &mut inner.forbidden {
                *is_written |= contains(data, bytes);
            }
            if inner.chance.ppm(inner.faults.write_error_ppm) {
                inner.counters.add("writes failed", 1);
                return Err(io::Error::from_raw_os_error(libc::EIO).into());
            }
        }
        Ok(self.change(Change::Write {
            offset: offset as usize,
            bytes: data.to_vec(),
        })?)
    }
}
