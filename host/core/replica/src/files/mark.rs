//! How a damaged log is told apart from an interrupted write.
//!
//! A crash in the middle of a commit leaves a frame of which parts are missing. The log then ends before it, which is
//! right, since nobody was told that the interrupted commit succeeded. But a commit that *was* acknowledged and whose
//! bytes were damaged later looks the same. So after each durable commit its number is written to the mark, without a
//! sync of its own: it survives the death of the process, and after a power cut it may be old but is never ahead of the
//! disk. A log that ends before its mark has lost an acknowledged write, and is refused.

use std::io;

use redb::StorageBackend;

/// The number of the last durable commit, in a file of its own.
#[derive(Debug)]
pub(crate) struct Mark(Box<dyn StorageBackend>);

/// The number, then a checksum of it.
const MARK_BYTES: usize = 16;

impl Mark {
    pub(crate) fn new(backend: Box<dyn StorageBackend>) -> Self {
        Self(backend)
    }

    /// The number, or zero when there is none or it is damaged.
    pub(crate) fn load(&self) -> io::Result<u64> {
        if self.0.len()? < MARK_BYTES as u64 {
            self.0.set_len(MARK_BYTES as u64)?;
            return Ok(0);
        }
        let mut bytes = [0; MARK_BYTES];
        self.0.read(0, &mut bytes)?;
        let (number, checksum) = bytes.split_at(8);
        if mark_checksum(number) != checksum {
            return Ok(0);
        }
        Ok(u64::from_le_bytes(
            number.try_into().expect("the first of two halves of 16"),
        ))
    }

    pub(crate) fn store(&self, number: u64) -> io::Result<()> {
        let mut bytes = [0; MARK_BYTES];
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        let checksum = mark_checksum(&bytes[..8]);
        bytes[8..].copy_from_slice(&checksum);
        Ok(self.0.write(0, &bytes)?)
    }
}

fn mark_checksum(number: &[u8]) -> [u8; 8] {
    let hash = blake3::hash(number);
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}
