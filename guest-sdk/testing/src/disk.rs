//! A disk in memory that outlives the database on it, so that a test can restart its node.

use std::io::{Error, ErrorKind};
use std::sync::Arc;

use parking_lot::RwLock;
use redb::{BackendError, StorageBackend};

/// Bytes that survive a restart. Clones are the same disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk(Arc<RwLock<Vec<u8>>>);

impl Disk {
    /// Another disk with the same bytes.
    pub(crate) fn copy(&self) -> Self {
        Self(Arc::new(RwLock::new(self.0.read().clone())))
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.read().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let bytes = self.0.read();
        let stored = range(offset, out.len()).and_then(|range| bytes.get(range));
        out.copy_from_slice(stored.ok_or_else(|| Error::from(ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        let length = usize::try_from(length).map_err(Error::other)?;
        let mut bytes = self.0.write();
        // Unless it is optimised, `resize` writes megabytes one byte at a time.
        let zeros = vec![0; length.saturating_sub(bytes.len())];
        bytes.truncate(length);
        bytes.extend_from_slice(&zeros);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut bytes = self.0.write();
        let stored = range(offset, data.len()).and_then(|range| bytes.get_mut(range));
        stored
            .ok_or_else(|| Error::from(ErrorKind::UnexpectedEof))?
            .copy_from_slice(data);
        Ok(())
    }
}

fn range(offset: u64, length: usize) -> Option<std::ops::Range<usize>> {
    let start = usize::try_from(offset).ok()?;
    Some(start..start.checked_add(length)?)
}
