//! Overwrites the unused blocks of a file with zeros, while the others stay in use.

use std::{collections::BTreeSet, io, sync::Arc};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use super::Untouched;

/// The unit of the journal's frames, and the size of redb's pages.
const BLOCK_BYTES: usize = 4096;

/// What one step reads and writes at most. A commit of the log waits for it.
const STEP_BYTES: u64 = 256 << 10;

/// Zeroes some blocks from `offset` on, if `is_free` says so of their offsets. Returns where to go on, or `None` at the end.
pub(crate) fn zero_some(
    file: &dyn StorageBackend,
    offset: u64,
    is_free: impl Fn(u64) -> bool,
) -> io::Result<Option<u64>> {
    let end = file.len()?.min(offset + STEP_BYTES);
    if end <= offset {
        return Ok(None);
    }
    let mut bytes = vec![0; (end - offset) as usize];
    file.read(offset, &mut bytes)?;
    let mut has_written = false;
    for (at, block) in (offset..)
        .step_by(BLOCK_BYTES)
        .zip(bytes.chunks(BLOCK_BYTES))
    {
        // A hole of a sparse file stays one.
        let zeros = &[0; BLOCK_BYTES][..block.len()];
        if block != zeros && is_free(at) {
            file.write(at, zeros)?;
            has_written = true;
        }
    }
    if has_written {
        file.sync_data()?;
    }
    Ok(Some(end))
}

/// A file for redb that can note which pages redb reads or writes, since redb does not say which are free. Clones share both.
#[derive(Clone, Debug)]
pub(crate) struct Tracked {
    file: Arc<dyn StorageBackend>,
    /// The offsets of those pages, while they are noted.
    used: Arc<Mutex<Option<BTreeSet<u64>>>>,
}

impl Tracked {
    pub(crate) fn new(file: Box<dyn StorageBackend>) -> Self {
        Self {
            file: file.into(),
            used: Arc::default(),
        }
    }

    /// Notes the pages from now on. The first has redb's header.
    pub(crate) fn track(&self) {
        *self.used.lock() = Some(BTreeSet::from([0]));
    }

    /// Gives `check` a view of the file as it would be after zeroing. Unless that passes, no page is zeroed.
    /// Nothing else may write meanwhile.
    pub(crate) fn confirm(
        &self,
        check: impl FnOnce(Untouched) -> io::Result<()>,
    ) -> io::Result<()> {
        let used = self.used.lock().take();
        let shown = used.clone().unwrap_or_default();
        check(Untouched::masked(Arc::clone(&self.file), shown)?)?;
        *self.used.lock() = used;
        Ok(())
    }

    /// Takes one of the noted pages for unused. Returns whether that position exists.
    #[cfg(test)]
    pub(crate) fn overlook(&self, position: usize) -> bool {
        let mut used = self.used.lock();
        let used = used.as_mut().unwrap();
        let offset = used.iter().nth(position).copied();
        offset.is_some_and(|offset| used.remove(&offset))
    }

    /// As [`zero_some`], for the pages that were not used since [`Self::track`]. Nothing else may write meanwhile.
    pub(crate) fn zero_unused(&self, offset: u64) -> io::Result<Option<u64>> {
        let is_free = |at| (self.used.lock().as_ref()).is_some_and(|used| !used.contains(&at));
        let next = zero_some(&*self.file, offset, is_free)?;
        self.used.lock().take_if(|_| next.is_none());
        Ok(next)
    }

    fn note(&self, offset: u64, bytes: usize) {
        if let Some(used) = &mut *self.used.lock() {
            let first = offset - offset % BLOCK_BYTES as u64;
            used.extend((first..offset + bytes as u64).step_by(BLOCK_BYTES));
        }
    }
}

impl StorageBackend for Tracked {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.note(offset, out.len());
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.note(offset, data.len());
        self.file.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}
