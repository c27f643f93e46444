//! A disk in memory, which keeps its content when the machine that uses it ends.

use std::io::{Error, ErrorKind};
use std::sync::{Arc, PoisonError, RwLock};

use redb::{BackendError, StorageBackend};

/// Bytes that survive a restart. Clones share their bytes, and [`Disk::copy`] makes a separate
/// disk.
#[derive(Clone, Debug, Default)]
pub struct Disk(Arc<RwLock<Vec<u8>>>);

impl Disk {
    /// Another disk with the same bytes.
    #[must_use]
    pub fn copy(&self) -> Self {
        let bytes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        Self(Arc::new(RwLock::new(bytes.clone())))
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.read().unwrap_or_else(PoisonError::into_inner).len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let bytes = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let start = usize::try_from(offset).map_err(Error::other)?;
        let stored = bytes.get(start..start + out.len());
        out.copy_from_slice(stored.ok_or_else(|| Error::from(ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        let length = usize::try_from(length).map_err(Error::other)?;
        let mut bytes = self.0.write().unwrap_or_else(PoisonError::into_inner);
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
        let mut bytes = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let start = usize::try_from(offset).map_err(Error::other)?;
        let stored = bytes.get_mut(start..start + data.len());
        stored
            .ok_or_else(|| Error::from(ErrorKind::UnexpectedEof))?
            .copy_from_slice(data);
        Ok(())
    }
}
