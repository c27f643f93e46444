//! Opens a file for reading only. Writes stay in memory.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::Path,
    sync::Arc,
};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use super::backend::lock;

const PAGE_BYTES: usize = 4096;

type Page = [u8; PAGE_BYTES];

/// A file that is never changed. Writes stay in memory, so a database that was not closed properly
/// is repaired only there.
#[derive(Debug)]
pub struct Untouched {
    file: Option<File>,
    /// Instead of `file`: one that is open already, and the offsets of the only pages that are read from it.
    masked: Option<(Arc<dyn StorageBackend>, BTreeSet<u64>)>,
    /// Bytes that the file has.
    file_bytes: u64,
    written: Mutex<Written>,
}

#[derive(Debug)]
struct Written {
    length: u64,
    pages: BTreeMap<u64, Box<Page>>,
}

impl Untouched {
    /// Opens a file. A missing one counts as empty.
    ///
    /// # Errors
    /// [`io::ErrorKind::ResourceBusy`] while a process has it open to write.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = match File::open(path) {
            Ok(file) => Some(file),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let mut length = 0;
        if let Some(file) = &file {
            lock(file, path)?;
            length = file.metadata()?.len();
        }
        Ok(Self {
            file,
            masked: None,
            file_bytes: length,
            written: Mutex::new(Written {
                length,
                pages: BTreeMap::new(),
            }),
        })
    }

    /// An open file in which all pages read as zeros, except those at these offsets.
    pub(super) fn masked(file: Arc<dyn StorageBackend>, shown: BTreeSet<u64>) -> io::Result<Self> {
        let length = file.len()?;
        Ok(Self {
            file: None,
            masked: Some((file, shown)),
            file_bytes: length,
            written: Mutex::new(Written {
                length,
                pages: BTreeMap::new(),
            }),
        })
    }

    /// Reads what the file has; zeros beyond its end.
    fn read_file(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let there = self.file_bytes.saturating_sub(offset).min(out.len() as u64);
        let (there, beyond) = out.split_at_mut(there as usize);
        beyond.fill(0);
        if let Some((file, shown)) = &self.masked {
            for (number, _, part) in pages(offset, there.len()) {
                if shown.contains(&(number * PAGE_BYTES as u64)) {
                    file.read(offset + part.start as u64, &mut there[part])?;
                } else {
                    there[part].fill(0);
                }
            }
        }
        match &self.file {
            Some(file) => file.read_exact_at(there, offset),
            None => Ok(()),
        }
    }
}

/// The pages that a range touches: number, the part of the page, and the part of the range.
fn pages(
    offset: u64,
    length: usize,
) -> impl Iterator<Item = (u64, std::ops::Range<usize>, std::ops::Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let at = offset + done as u64;
        let within = (at % PAGE_BYTES as u64) as usize;
        let count = (PAGE_BYTES - within).min(length - done);
        let part = done..done + count;
        done += count;
        (count > 0).then_some((at / PAGE_BYTES as u64, within..within + count, part))
    })
}

impl StorageBackend for Untouched {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.written.lock().length)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let written = self.written.lock();
        if offset + out.len() as u64 > written.length {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        self.read_file(offset, out)?;
        for (number, within, part) in pages(offset, out.len()) {
            if let Some(page) = written.pages.get(&number) {
                out[part].copy_from_slice(&page[within]);
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.written.lock().length = len;
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut written = self.written.lock();
        for (number, within, part) in pages(offset, data.len()) {
            let page = match written.pages.entry(number) {
                Entry::Occupied(page) => page.into_mut(),
                Entry::Vacant(place) => {
                    let mut page = Box::new([0; PAGE_BYTES]);
                    self.read_file(number * PAGE_BYTES as u64, page.as_mut_slice())?;
                    place.insert(page)
                }
            };
            page[within].copy_from_slice(&data[part]);
        }
        Ok(())
    }

    /// Only releases the lock: the file stays open while a reader needs it.
    fn close(&self) -> Result<(), BackendError> {
        Ok(self.file.as_ref().map_or(Ok(()), File::unlock)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_can_be_read_and_the_file_does_not_change() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let before: Vec<u8> = (0..10_000_u32).map(|at| at as u8).collect();
        std::fs::write(&path, &before).unwrap();
        let file = Untouched::open(&path).unwrap();
        file.set_len(20_000).unwrap();
        file.write(4_000, &[7; 9_000]).unwrap();
        let mut expected = before.clone();
        expected.resize(20_000, 0);
        expected[4_000..13_000].fill(7);
        let mut read = vec![0; 19_999];
        file.read(1, &mut read).unwrap();
        assert_eq!(read, expected[1..]);
        assert!(file.read(1, &mut vec![0; 20_000]).is_err());
        assert_eq!(std::fs::read(&path).unwrap(), before);
    }
}
