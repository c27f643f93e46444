//! Opens a file for reading only. Writes stay in memory, or in a temporary file.

use std::{
    collections::{BTreeMap, BTreeSet},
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

/// Written pages that stay in memory: 256 MiB. The conversion of an old state writes all of its rows.
const MEMORY_PAGES_MAX: usize = if cfg!(test) { 2 } else { 1 << 16 };

type Page = [u8; PAGE_BYTES];

/// A file that is never changed. Writes are kept elsewhere, so a database is repaired or converted only there.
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
    /// By number. `None` if the page is in `overflow`.
    pages: BTreeMap<u64, Option<Box<Page>>>,
    /// A sparse file without a name, in which pages have their own offsets.
    overflow: Option<File>,
}

impl Written {
    fn new(length: u64) -> Mutex<Self> {
        Mutex::new(Self {
            length,
            pages: BTreeMap::new(),
            overflow: None,
        })
    }

    /// Keeps the first version of a page.
    fn add(&mut self, number: u64, page: &Page) -> io::Result<()> {
        let in_memory = (self.pages.len() < MEMORY_PAGES_MAX).then(|| Box::new(*page));
        if in_memory.is_none() {
            self.write_overflow(number * PAGE_BYTES as u64, page)?;
        }
        self.pages.insert(number, in_memory);
        Ok(())
    }

    fn write_overflow(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        let failed = |error: io::Error| {
            let text = format!(
                "cannot write to {}: {error}; name another directory in TMPDIR",
                std::env::temp_dir().display()
            );
            io::Error::new(error.kind(), text)
        };
        let file = match &mut self.overflow {
            Some(file) => file,
            none => none.insert(tempfile::tempfile().map_err(failed)?),
        };
        file.write_all_at(data, offset).map_err(failed)
    }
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
            written: Written::new(length),
        })
    }

    /// An open file in which all pages read as zeros, except those at these offsets.
    pub(super) fn masked(file: Arc<dyn StorageBackend>, shown: BTreeSet<u64>) -> io::Result<Self> {
        let length = file.len()?;
        Ok(Self {
            file: None,
            masked: Some((file, shown)),
            file_bytes: length,
            written: Written::new(length),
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
            let at = offset + part.start as u64;
            match (written.pages.get(&number), &written.overflow) {
                (Some(Some(page)), _) => out[part].copy_from_slice(&page[within]),
                (Some(None), Some(file)) => file.read_exact_at(&mut out[part], at)?,
                _ => {}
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
            let at = offset + part.start as u64;
            match written.pages.get_mut(&number) {
                Some(Some(page)) => page[within].copy_from_slice(&data[part]),
                Some(None) => written.write_overflow(at, &data[part])?,
                None => {
                    let mut page = [0; PAGE_BYTES];
                    self.read_file(number * PAGE_BYTES as u64, &mut page)?;
                    page[within].copy_from_slice(&data[part]);
                    written.add(number, &page)?;
                }
            }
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
        file.write(8_100, &[8; 200]).unwrap();
        assert!(file.written.lock().overflow.is_some());
        let mut expected = before.clone();
        expected.resize(20_000, 0);
        expected[4_000..13_000].fill(7);
        expected[8_100..8_300].fill(8);
        let mut read = vec![0; 19_999];
        file.read(1, &mut read).unwrap();
        assert_eq!(read, expected[1..]);
        assert!(file.read(1, &mut vec![0; 20_000]).is_err());
        assert_eq!(std::fs::read(&path).unwrap(), before);
    }
}
