//! Keeps compressed byte strings in a sequence of pages, and verifies each when it is read.

use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use quick_cache::{Weighter, sync::Cache};
use redb::{ReadOnlyTable, ReadableTable as _, Table, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

use crate::memory::{CacheMetrics, cache_bytes};
use crate::{Fault, catch_panic};

pub(crate) const PAGES: TableDefinition<u64, &[u8]> = TableDefinition::new("pages");

/// What a page takes on disk.
pub(crate) const DISK_PAGE_BYTES: u64 = 4096;

/// With its key and redb's header, a value of this size fills a page of redb.
pub(super) const PAGE_BYTES: usize = 4080;

/// Pages that are handed to redb together.
const BATCH_PAGES: usize = 256;

/// Where a byte string is, and what it must be.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Extent {
    /// Bytes before it, in all pages that were ever written.
    offset: u64,
    /// Equal to `bytes` if it is not compressed.
    pub(super) stored_bytes: u32,
    pub(super) bytes: u32,
    checksum: [u8; 8],
}

/// Whether a read uses the cache. Those that pass all rows once would only push other blocks out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caching {
    Use,
    Bypass,
}

/// The pages of the last commit. Readers of older checkpoints use them too, since a run stays while anybody has it. A
/// transaction of their own would keep redb from reusing any space meanwhile.
pub(crate) struct Pages {
    table: RwLock<Option<ReadOnlyTable<u64, &'static [u8]>>>,
    cache: Cache<u64, Arc<[u8]>, Memory>,
    hits: AtomicU64,
    misses: AtomicU64,
    /// The number of the next page that is written.
    pub(crate) next: AtomicU64,
    /// Pages that nobody reads any more, and that are still to be deleted.
    pub(crate) unused: Mutex<Vec<Range<u64>>>,
    /// Memory of the indexes that are loaded.
    pub(crate) index_bytes: AtomicUsize,
    pub(crate) merged_bytes: AtomicU64,
    /// The first fault that a read has met.
    pub(crate) fault: OnceLock<Fault>,
}

#[derive(Clone)]
struct Memory;

impl Weighter<u64, Arc<[u8]>> for Memory {
    /// With the allocator's rounding and the cache's entry.
    fn weight(&self, _: &u64, bytes: &Arc<[u8]>) -> u64 {
        (bytes.len() + bytes.len() / 8 + 96) as u64
    }
}

pub(crate) fn checksum(bytes: &[u8]) -> [u8; 8] {
    twox_hash::XxHash3_64::oneshot(bytes).to_le_bytes()
}

impl Pages {
    pub(crate) fn new(next: u64) -> Self {
        let bytes = cache_bytes(0);
        Self {
            table: RwLock::new(None),
            cache: Cache::with_weighter(bytes / PAGE_BYTES, bytes as u64, Memory),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
            next: AtomicU64::new(next),
            unused: Mutex::default(),
            index_bytes: AtomicUsize::new(0),
            merged_bytes: AtomicU64::new(0),
            fault: OnceLock::new(),
        }
    }

    /// Reads from another commit. Once this returns, nobody reads the one before.
    pub(crate) fn set_table(&self, table: Option<ReadOnlyTable<u64, &'static [u8]>>) {
        *self.table.write() = table;
        self.cache.set_capacity(self.cache_bytes() as u64);
    }

    /// Ends the read transaction, and makes readers wait until `work` returns the table of a new one.
    pub(crate) fn without_readers(
        &self,
        work: impl FnOnce() -> Result<Option<ReadOnlyTable<u64, &'static [u8]>>, Fault>,
    ) -> Result<(), Fault> {
        let mut table = self.table.write();
        *table = None;
        // Without a table, readers get this fault.
        *table = catch_panic(work).flatten().inspect_err(|fault| {
            self.fault.get_or_init(|| fault.clone());
        })?;
        Ok(())
    }

    /// Memory for each of the two caches.
    pub(crate) fn cache_bytes(&self) -> usize {
        cache_bytes(self.index_bytes.load(Relaxed))
    }

    pub(crate) fn metrics(&self) -> CacheMetrics {
        CacheMetrics {
            hits: self.hits.load(Relaxed),
            misses: self.misses.load(Relaxed),
            bytes: self.cache.weight(),
        }
    }

    /// The bytes, and whether they came from the disk.
    pub(super) fn get(&self, at: &Extent, caching: Caching) -> Result<(Arc<[u8]>, bool), Fault> {
        if caching == Caching::Bypass {
            return Ok((self.read(at)?, true));
        }
        if let Some(bytes) = self.cache.get(&at.offset) {
            self.hits.fetch_add(1, Relaxed);
            return Ok((bytes, false));
        }
        self.misses.fetch_add(1, Relaxed);
        let bytes = self.read(at)?;
        self.cache.insert(at.offset, Arc::clone(&bytes));
        Ok((bytes, true))
    }

    pub(super) fn evict(&self, at: &Extent) {
        self.cache.remove(&at.offset);
    }

    pub(super) fn read(&self, at: &Extent) -> Result<Arc<[u8]>, Fault> {
        self.read_verified(at).inspect_err(|fault| {
            self.fault.get_or_init(|| fault.clone());
        })
    }

    fn read_verified(&self, at: &Extent) -> Result<Arc<[u8]>, Fault> {
        let stored = catch_panic(|| self.read_stored(at))??;
        if checksum(&stored) != at.checksum {
            return Err(at.damaged());
        }
        if at.stored_bytes == at.bytes {
            return Ok(stored.into());
        }
        let mut bytes: Arc<[u8]> = std::iter::repeat_n(0, at.bytes as usize).collect();
        lz4_flex::block::decompress_into(&stored, Arc::make_mut(&mut bytes))
            .map_err(|_| at.damaged())?;
        Ok(bytes)
    }

    fn read_stored(&self, at: &Extent) -> Result<Vec<u8>, Fault> {
        let length = at.stored_bytes as usize;
        let mut stored = Vec::with_capacity(length);
        while stored.len() < length {
            let offset = at.offset + stored.len() as u64;
            let start = (offset % PAGE_BYTES as u64) as usize;
            let end = PAGE_BYTES.min(start + length - stored.len());
            let table = self.table.read();
            let Some(table) = &*table else {
                return Err(self.fault.get_or_init(|| at.damaged()).clone());
            };
            let page = table.get(offset / PAGE_BYTES as u64)?;
            let part = page.as_ref().and_then(|page| page.value().get(start..end));
            stored.extend_from_slice(part.ok_or_else(|| at.damaged())?);
        }
        Ok(stored)
    }
}

impl Extent {
    fn damaged(&self) -> Fault {
        let page = self.offset / PAGE_BYTES as u64;
        Fault::Corrupt(format!("the block at page {page} fails its checksum"))
    }
}

/// Appends pages in a transaction.
pub(crate) struct PageWriter<'a> {
    table: Table<'a, u64, &'static [u8]>,
    pub(super) pages: Arc<Pages>,
    /// The bytes from the next page on.
    buffer: Vec<u8>,
    compressed: Vec<u8>,
    /// The sizes of the last strings, before and after compression. Older ones count less.
    recent: (usize, usize),
}

impl<'a> PageWriter<'a> {
    pub(crate) fn new(within: &'a WriteTransaction, pages: &Arc<Pages>) -> Result<Self, Fault> {
        Ok(Self {
            table: within.open_table(PAGES)?,
            pages: Arc::clone(pages),
            buffer: Vec::new(),
            compressed: Vec::new(),
            recent: (1, 1),
        })
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<Extent, Fault> {
        let most = lz4_flex::block::get_maximum_output_size(bytes.len());
        if self.compressed.len() < most {
            self.compressed = vec![0; 2 * most];
        }
        let stored = match lz4_flex::block::compress_into(bytes, &mut self.compressed) {
            Ok(length) if length < bytes.len() => &self.compressed[..length],
            _ => bytes,
        };
        let size = |bytes: &[u8]| u32::try_from(bytes.len()).expect("values are smaller");
        let extent = Extent {
            offset: self.pages.next.load(Relaxed) * PAGE_BYTES as u64 + self.buffer.len() as u64,
            stored_bytes: size(stored),
            bytes: size(bytes),
            checksum: checksum(stored),
        };
        self.buffer.extend_from_slice(stored);
        if self.buffer.len() >= BATCH_PAGES * PAGE_BYTES {
            self.write_full_pages()?;
        }
        Ok(extent)
    }

    /// Appends a block. If little is left of its page, the next one begins on another, so that it takes one read.
    pub(super) fn append_block(&mut self, bytes: &[u8]) -> Result<Extent, Fault> {
        let extent = self.append(bytes)?;
        let (before, after) = self.recent;
        self.recent = (
            before / 2 + bytes.len(),
            after / 2 + extent.stored_bytes as usize,
        );
        if self.rest_of_page() < PAGE_BYTES / 10 {
            self.fill_page();
        }
        Ok(extent)
    }

    /// The size of a block that will probably end just before the end of a page.
    pub(super) fn fitting_bytes(&self) -> usize {
        let mut space = self.rest_of_page();
        if space < PAGE_BYTES / 4 {
            space += PAGE_BYTES;
        }
        (space - PAGE_BYTES / 50) * self.recent.0 / self.recent.1
    }

    /// Writes all that was appended, and returns the number of the next page.
    pub(super) fn end_page(&mut self) -> Result<u64, Fault> {
        self.fill_page();
        self.write_full_pages()?;
        Ok(self.pages.next.load(Relaxed))
    }

    /// The number of the page on which a new run begins.
    pub(super) fn begin_run(&self) -> u64 {
        assert!(
            self.buffer.is_empty(),
            "runs must not share a page, because each deletes its own"
        );
        self.pages.next.load(Relaxed)
    }

    fn rest_of_page(&self) -> usize {
        PAGE_BYTES - self.buffer.len() % PAGE_BYTES
    }

    fn fill_page(&mut self) {
        let length = self.buffer.len().next_multiple_of(PAGE_BYTES);
        self.buffer.resize(length, 0);
    }

    fn write_full_pages(&mut self) -> Result<(), Fault> {
        let count = self.buffer.len() / PAGE_BYTES;
        let first = self.pages.next.fetch_add(count as u64, Relaxed);
        let mut end = self.table.lower_bound_mut(Bound::Included(first))?;
        for (number, page) in (first..).zip(self.buffer.chunks_exact(PAGE_BYTES)) {
            end.insert_before(number, page)?;
        }
        end.close()?;
        self.buffer.drain(..count * PAGE_BYTES);
        Ok(())
    }
}
