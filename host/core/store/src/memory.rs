//! Shares one amount of memory among the caches of a state.

use std::sync::atomic::{AtomicUsize, Ordering};

static BYTES_MAX: AtomicUsize = AtomicUsize::new(256 << 20);

/// Sets how much memory each state in this process may use for rows on disk: for its caches of rows, blocks and pages, and
/// for indexes and filters. This changes no outcome, only how fast rows are found.
pub fn set_row_cache_bytes(bytes_max: usize) {
    BYTES_MAX.store(bytes_max, Ordering::Relaxed);
}

/// Memory for redb, which needs it for the inner pages of its tree and for what a transaction writes.
pub(crate) fn page_cache_bytes() -> usize {
    (BYTES_MAX.load(Ordering::Relaxed) / 8).clamp(8 << 20, 32 << 20)
}

/// Memory for rows, and as much for blocks, if indexes and filters take `index_bytes`.
pub(crate) fn cache_bytes(index_bytes: usize) -> usize {
    let all = BYTES_MAX.load(Ordering::Relaxed);
    let rest = all.saturating_sub(page_cache_bytes() + index_bytes);
    rest.max(all / 8) / 2
}

/// Divides the memory for rows between single rows and ranges. A checkpoint visits each range, so they have a limit.
pub(crate) fn row_shares(bytes: usize) -> [usize; 2] {
    let ranges = (bytes / 16).min(32 << 20);
    [bytes - ranges, ranges]
}

/// What a node's store holds and has done.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct StoreMetrics {
    /// The cache of single rows.
    pub rows: CacheMetrics,
    /// The cache of ranges with their rows, for short scans.
    pub ranges: CacheMetrics,
    /// The cache of blocks, for what the other caches lack.
    pub blocks: CacheMetrics,
    /// Memory of the indexes and filters of runs.
    pub index_bytes: u64,
    /// Runs of the partition that has the most.
    pub runs_max: u64,
    /// Replaced rows and tombstones that no merge has dropped yet, before compression.
    pub garbage_bytes: u64,
    /// What merges have written.
    pub merged_bytes: u64,
}

/// The use of one cache.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct CacheMetrics {
    /// Reads that it answered.
    pub hits: u64,
    /// Reads that it did not.
    pub misses: u64,
    /// Its memory.
    pub bytes: u64,
}
