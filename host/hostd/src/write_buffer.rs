//! Collects the pages that redb writes until it syncs, and writes neighbours together. It must not know what is in them.
//!
//! redb writes one page at a time, in the order of a hash table. That takes a system call for each, and since the file is
//! synced after every megabyte, a request to the disk too. Between two syncs, redb relies on no order.

use std::collections::BTreeMap;

use parking_lot::{RwLock, RwLockUpgradableReadGuard};
use redb::{BackendError, StorageBackend};

const PAGE_BYTES: usize = 4096;

/// The largest write. A file system may cache it as one unit, and a later write of one page costs more in a large unit.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// A write of this size goes to the file at once. Joining it with others saves little, and takes two copies and their memory.
const DIRECT_BYTES_MIN: usize = 16 << 10;

/// A file whose writes are coalesced.
#[derive(Debug)]
pub struct WriteBuffer<F> {
    file: F,
    /// The pages that the file does not have yet, by offset.
    pages: RwLock<BTreeMap<u64, Box<[u8]>>>,
    bytes_max: usize,
}

impl<F: StorageBackend> WriteBuffer<F> {
    /// `bytes_max` bounds the pages that it holds back.
    pub fn new(file: F, bytes_max: usize) -> Self {
        Self {
            file,
            pages: RwLock::default(),
            bytes_max,
        }
    }

    #[hostd_planted::site("buffer-joins-gaps")]
    fn flush(&self) -> Result<(), BackendError> {
        // Reads go on meanwhile, also while a write waits for disk space.
        let pages = self.pages.upgradable_read();
        let mut joined = Vec::with_capacity(WRITE_BYTES_MAX);
        let mut rest = pages.iter().peekable();
        while let Some((offset, page)) = rest.next() {
            joined.extend_from_slice(page);
            let end = offset + PAGE_BYTES as u64;
            if joined.len() == WRITE_BYTES_MAX || rest.peek().is_none_or(|(next, _)| **next != end)
            {
                self.file.write(end - joined.len() as u64, &joined)?;
                joined.clear();
            }
        }
        // They are freed after the lock is released.
        let _written = std::mem::take(&mut *RwLockUpgradableReadGuard::upgrade(pages));
        Ok(())
    }
}

impl<F: StorageBackend> StorageBackend for WriteBuffer<F> {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let range = offset - offset % PAGE_BYTES as u64..offset.saturating_add(out.len() as u64);
        let pages = self.pages.read();
        if pages.range(range.clone()).next().is_none() {
            drop(pages);
            return self.file.read(offset, out);
        }
        self.file.read(offset, out)?;
        for (start, page) in pages.range(range) {
            let from = &page[offset.saturating_sub(*start) as usize..];
            let to = &mut out[start.saturating_sub(offset) as usize..];
            let length = from.len().min(to.len());
            to[..length].copy_from_slice(&from[..length]);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.flush()?;
        self.file.set_len(len)
    }

    #[hostd_planted::site("buffer-skips-sync")]
    fn sync_data(&self) -> Result<(), BackendError> {
        self.flush()?;
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        // Only redb's header is not made of whole pages.
        if !offset.is_multiple_of(PAGE_BYTES as u64) || !data.len().is_multiple_of(PAGE_BYTES) {
            self.flush()?;
            return self.file.write(offset, data);
        }
        let starts = (offset..offset + data.len() as u64).step_by(PAGE_BYTES);
        if data.len() >= DIRECT_BYTES_MIN {
            // The next flush must not overwrite it with older pages.
            for start in starts {
                self.pages.write().remove(&start);
            }
            return self.file.write(offset, data);
        }
        for (start, page) in starts.zip(data.chunks(PAGE_BYTES)) {
            if self.pages.read().len() * PAGE_BYTES >= self.bytes_max {
                self.flush()?;
            }
            let page = page.into();
            self.pages.write().insert(start, page);
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        let flushed = self.flush();
        self.file.close().and(flushed)
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;
    use redb::backends::InMemoryBackend;

    use super::*;

    const FILE_BYTES: usize = 32 * PAGE_BYTES;

    #[derive(Debug)]
    struct Recorded {
        memory: InMemoryBackend,
        calls: Mutex<Vec<String>>,
    }

    impl StorageBackend for Recorded {
        fn len(&self) -> Result<u64, BackendError> {
            self.memory.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            self.memory.read(offset, out)
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            self.memory.set_len(len)
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            self.calls.lock().push("sync".into());
            Ok(())
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            let (first, count) = (offset as usize / PAGE_BYTES, data.len() / PAGE_BYTES);
            self.calls.lock().push(format!("{count} at {first}"));
            self.memory.write(offset, data)
        }
    }

    fn buffer(bytes_max: usize) -> WriteBuffer<Recorded> {
        let (memory, calls) = (InMemoryBackend::new(), Mutex::default());
        memory.set_len(FILE_BYTES as u64).unwrap();
        WriteBuffer::new(Recorded { memory, calls }, bytes_max)
    }

    #[test]
    fn neighbours_are_written_together_before_the_sync() {
        let buffer = buffer(FILE_BYTES);
        for page in (5..25_u64).rev().chain([2, 7]) {
            buffer
                .write(page * PAGE_BYTES as u64, &[1; PAGE_BYTES])
                .unwrap();
        }
        buffer.sync_data().unwrap();
        assert_eq!(
            buffer.file.calls.lock().join(", "),
            "1 at 2, 16 at 5, 4 at 21, sync"
        );
    }

    #[test]
    fn a_large_write_is_not_buffered_and_replaces_the_pages_that_are() {
        let buffer = buffer(FILE_BYTES);
        let start = |page: usize| (page * PAGE_BYTES) as u64;
        buffer.write(start(0), &[1; 2 * PAGE_BYTES]).unwrap();
        buffer.write(start(4), &[1; 2 * PAGE_BYTES]).unwrap();
        buffer.write(start(1), &[2; DIRECT_BYTES_MIN]).unwrap();
        buffer.sync_data().unwrap();
        assert_eq!(
            buffer.file.calls.lock().join(", "),
            "4 at 1, 1 at 0, 1 at 5, sync"
        );
    }

    #[test]
    fn a_failed_write_fails_the_sync() {
        let buffer = buffer(FILE_BYTES);
        buffer.write(FILE_BYTES as u64, &[1; PAGE_BYTES]).unwrap();
        assert!(buffer.sync_data().is_err());
    }

    #[test]
    fn reads_see_every_write_and_memory_is_bounded() {
        let (buffer, mut model) = (buffer(5 * PAGE_BYTES), vec![0_u8; FILE_BYTES]);
        for step in 1..200_usize {
            let start = step * step % 7 * PAGE_BYTES;
            let length = if step.is_multiple_of(11) {
                320
            } else {
                (1 + step % 5) * PAGE_BYTES
            };
            let data: Vec<u8> = (step..step + length).map(|it| (it % 251) as u8).collect();
            buffer.write(start as u64, &data).unwrap();
            model[start..start + length].copy_from_slice(&data);
            let (from, mut read) = (step * 97, vec![0_u8; 10_000]);
            buffer.read(from as u64, &mut read).unwrap();
            assert!(model[from..].starts_with(&read), "step {step}");
            assert!(buffer.pages.read().len() <= 5);
        }
        buffer.close().unwrap();
        let mut stored = vec![0_u8; FILE_BYTES];
        buffer.file.read(0, &mut stored).unwrap();
        assert_eq!(stored, model);
    }
}
