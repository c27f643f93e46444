//! Reads the rows of one durable checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwap;

use crate::cache::ranges::{CachedRows, RangeCache};
use crate::cache::rows::RowCache;
use crate::lsm::KeyRange;
use crate::memory::{StoreMetrics, row_shares};
use crate::memtable::versions::Change;
use crate::row::digest::RowHash;
use crate::row::key::Sought;
use crate::tree::{Stored, Tree};
use crate::{Fault, Key, Revision, Row};

/// The rows of one durable checkpoint. Later ones do not disturb it.
pub struct Base {
    /// A merge replaces it by another that has the same rows.
    pub(crate) tree: ArcSwap<Tree>,
    /// Recently used rows, in memory.
    pub(crate) row_cache: Arc<RowCache>,
    /// The checkpoint's number in `row_cache`.
    number: u32,
    ranges: RangeCache,
}

impl Base {
    pub(crate) fn new(tree: Tree) -> Arc<Self> {
        let [row_bytes, range_bytes] = row_shares(tree.pages.cache_bytes());
        let row_cache = Arc::<RowCache>::default();
        row_cache.resize(row_bytes);
        Arc::new(Self {
            tree: ArcSwap::from_pointee(tree),
            row_cache,
            number: 0,
            ranges: RangeCache::new(range_bytes),
        })
    }

    /// The rows of the next checkpoint, which has these sorted changes. `hashes` is as for [`RowCache::update`].
    pub(crate) fn followed_by(
        &self,
        tree: Tree,
        changes: &[(Key, Change)],
        hashes: &[RowHash],
    ) -> Arc<Self> {
        let number = self.number + 1;
        let [row_bytes, range_bytes] = row_shares(tree.pages.cache_bytes());
        self.row_cache.resize(row_bytes);
        self.row_cache.update(number, changes, hashes);
        Arc::new(Self {
            tree: ArcSwap::from_pointee(tree),
            row_cache: Arc::clone(&self.row_cache),
            number,
            ranges: self.ranges.followed_by(changes, range_bytes),
        })
    }

    /// The rows from `start` on and before `end`, from the disk and not from a cache.
    pub fn rows(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl Iterator<Item = Result<(Key, Row), Fault>> + use<> {
        let stored = self.tree.load_full().range(KeyRange::bulk(start, end));
        stored.map(|item| {
            let (key, stored) = item?;
            let row = stored.read()?;
            Ok((key, row))
        })
    }

    pub(crate) fn clear_caches(&self) {
        self.row_cache.clear();
        self.ranges.clear();
    }

    pub(crate) fn scan(&self, keys: KeyRange) -> CachedRows<'_> {
        self.ranges.scan(keys, &self.tree)
    }

    pub(crate) fn get(&self, key: Sought<'_>) -> Result<Option<Row>, Fault> {
        let copy = |revision, value: &[u8]| Row {
            revision,
            value: value.into(),
        };
        match self.row_cache.get(key, self.number, copy) {
            Some(row) => Ok(row),
            None => self.cache(key, self.tree.load().get(key.key)?),
        }
    }

    /// The revision of the row at a key, and the size of its value.
    pub(crate) fn header(&self, key: Sought<'_>) -> Result<Option<(Revision, usize)>, Fault> {
        let header = |revision, value: &[u8]| (revision, value.len());
        if let Some(known) = self.row_cache.get(key, self.number, header) {
            return Ok(known);
        }
        // The filters tell that a row is missing in less time than it takes to cache that.
        let Some(stored) = self.tree.load().get(key.key)? else {
            return Ok(None);
        };
        if let Some(header) = stored.header() {
            return Ok(Some(header));
        }
        // The row is about to be replaced, and the next checkpoint needs it for the digest.
        let row = self.cache(key, Some(stored))?;
        Ok(row.map(|row| header(row.revision, &row.value)))
    }

    fn cache(&self, key: Sought<'_>, stored: Option<Stored>) -> Result<Option<Row>, Fault> {
        let row = stored.map(Stored::read).transpose()?;
        self.row_cache.add(key, self.number, row.as_ref());
        Ok(row)
    }

    /// The use of its caches, and the shape of its tree.
    pub fn metrics(&self) -> StoreMetrics {
        let tree = self.tree.load();
        let partitions = || tree.partitions.iter();
        StoreMetrics {
            rows: self.row_cache.metrics(),
            ranges: self.ranges.metrics(),
            blocks: tree.pages.metrics(),
            index_bytes: tree.pages.index_bytes.load(Relaxed) as u64,
            runs_max: partitions().map(|it| it.runs.len()).max().unwrap_or(0) as u64,
            garbage_bytes: partitions().map(|it| it.garbage_bytes()).sum(),
            merged_bytes: tree.pages.merged_bytes.load(Relaxed),
        }
    }
}
