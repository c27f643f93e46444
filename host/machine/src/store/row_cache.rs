//! Caches recently used rows of the last checkpoint in memory, so that reads need not go to disk.

use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::{Mutex, MutexGuard};

use super::key::Sought;
use super::versions::Change;
use super::{Key, Row};

/// Memory for the rows of one state.
static BYTES_MAX: AtomicUsize = AtomicUsize::new(128 << 20);

/// Sets how much memory each state in this process may use to cache rows. This changes no outcome, only how fast rows
/// are found.
pub fn set_row_cache_bytes(bytes_max: usize) {
    BYTES_MAX.store(bytes_max, Ordering::Relaxed);
}

/// The cache has shards with a lock each, so that readers, the apply thread and a checkpoint seldom wait for each
/// other. Dropping the old rows of one shard takes less than a millisecond.
const SHARDS: usize = 64;

/// The largest value that is cached. A larger one takes longer to copy than to find on disk.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// Memory of a value besides its bytes.
const VALUE_BYTES: usize = 24;

/// A cache of rows on disk, shared by all checkpoints of a state. Each checkpoint has a number and reads with it.
#[derive(Debug)]
pub(super) struct RowCache {
    shards: Vec<Mutex<Shard>>,
}

#[derive(Debug, Default)]
struct Shard {
    /// Rows that were read or written last.
    young: Rows,
    /// Rows before those. They are dropped when `young` is full, except those that were read meanwhile.
    old: Rows,
    /// The newest checkpoint.
    newest: u32,
}

#[derive(Debug, Default)]
struct Rows {
    rows: HashTable<CachedRow>,
    /// Memory that keys and values have on the heap.
    bytes: usize,
}

#[derive(Debug)]
struct CachedRow {
    key: Key,
    /// `None` if there is no such row.
    row: Change,
    /// The first checkpoint for which this is known. All later ones have the same row.
    since: u32,
}

impl Default for RowCache {
    fn default() -> Self {
        let shards = std::iter::repeat_with(Mutex::default)
            .take(SHARDS)
            .collect();
        Self { shards }
    }
}

impl RowCache {
    /// Calls `read` with what the checkpoint `number` has for this key, a row or none, if that is in the cache.
    pub(super) fn get<T>(
        &self,
        key: Sought<'_>,
        number: u32,
        read: impl FnOnce(&Change) -> T,
    ) -> Option<T> {
        let mut shard = self.shard(key);
        let known = |cached: &&CachedRow| cached.since <= number;
        if let Some(cached) = shard.young.find(key) {
            return Some(cached).filter(known).map(|cached| read(&cached.row));
        }
        shard.old.find(key).filter(known)?;
        let cached = shard.old.remove(key)?;
        let seen = read(&cached.row);
        shard.put(key, cached);
        Some(seen)
    }

    /// Brings the rows of these keys into the processor's cache.
    pub(super) fn prefetch(&self, keys: &[Sought<'_>]) {
        for key in keys {
            if let Some(cached) = self.shard(*key).young.rows.find(key.hash, |_| true) {
                cached.key.touch();
                cached.row.iter().for_each(Row::touch);
            }
        }
    }

    /// Caches what the checkpoint `number` has for a key.
    pub(super) fn add(&self, key: Sought<'_>, number: u32, row: Change) {
        let mut shard = self.shard(key);
        // A later checkpoint may have another row than an older one.
        if shard.newest == number {
            shard.cache(key, row);
        }
    }

    /// Caches the changes of the checkpoint `number`. Call this before anybody reads that checkpoint.
    pub(super) fn update(&self, number: u32, changes: &[(Key, Change)]) {
        for shard in &self.shards {
            shard.lock().newest = number;
        }
        for (key, change) in changes {
            let key = Sought::new(key);
            self.shard(key).cache(key, change.clone());
        }
    }

    fn shard(&self, key: Sought<'_>) -> MutexGuard<'_, Shard> {
        // Not the bits of the hash that the shard's own table uses.
        self.shards[(key.hash >> 40) as usize % SHARDS].lock()
    }
}

impl Shard {
    /// Caches what the newest checkpoint has for a key.
    fn cache(&mut self, key: Sought<'_>, row: Change) {
        let is_large = |row: &Row| row.value.len() > VALUE_BYTES_MAX;
        if row.as_ref().is_some_and(is_large) {
            self.young.remove(key);
            self.old.remove(key);
            return;
        }
        let cached = CachedRow {
            key: key.key.into(),
            row,
            since: self.newest,
        };
        self.put(key, cached);
    }

    fn put(&mut self, key: Sought<'_>, cached: CachedRow) {
        if self.young.is_full() {
            self.old = mem::take(&mut self.young);
        }
        self.young.put(key, cached);
    }
}

impl Rows {
    /// Whether one more row could exceed the memory limit.
    fn is_full(&self) -> bool {
        let table = self.rows.allocation_size();
        let grows = self.rows.len() == self.rows.capacity();
        self.bytes + if grows { 2 * table } else { table }
            > BYTES_MAX.load(Ordering::Relaxed) / SHARDS / 2
    }

    fn find(&self, key: Sought<'_>) -> Option<&CachedRow> {
        self.rows.find(key.hash, |cached| *cached.key == *key.key)
    }

    fn put(&mut self, key: Sought<'_>, cached: CachedRow) {
        self.bytes += cached.bytes();
        let entry = self.rows.entry(
            key.hash,
            |cached| *cached.key == *key.key,
            |cached| Sought::new(&cached.key).hash,
        );
        match entry {
            Entry::Occupied(mut entry) => {
                self.bytes -= mem::replace(entry.get_mut(), cached).bytes();
            }
            Entry::Vacant(entry) => {
                entry.insert(cached);
            }
        }
    }

    fn remove(&mut self, key: Sought<'_>) -> Option<CachedRow> {
        let entry = self
            .rows
            .find_entry(key.hash, |cached| *cached.key == *key.key);
        let (cached, _) = entry.ok()?.remove();
        self.bytes -= cached.bytes();
        Some(cached)
    }
}

impl CachedRow {
    /// Memory that key and value have on the heap.
    fn bytes(&self) -> usize {
        let value = |row: &Row| VALUE_BYTES + row.value.len();
        self.key.heap_bytes() + self.row.as_ref().map_or(0, value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Revision;

    #[expect(clippy::unnecessary_wraps, reason = "a change can also be a removal")]
    fn row(bytes: usize) -> Change {
        Some(Row {
            revision: Revision::default(),
            value: vec![0; bytes].into(),
        })
    }

    #[expect(clippy::option_option, reason = "that a row was removed is known too")]
    fn size(row_cache: &RowCache, key: &[u8], number: u32) -> Option<Option<usize>> {
        let size = |row: &Change| row.as_ref().map(|row| row.value.len());
        row_cache.get(Sought::new(key), number, size)
    }

    #[test]
    fn each_checkpoint_reads_its_own_rows() {
        let row_cache = RowCache::default();
        let change = |key: &[u8], row| vec![(Key::from(key), row)];
        row_cache.update(1, &change(b"a", row(1)));
        row_cache.update(2, &change(b"a", row(2)));
        assert_eq!(size(&row_cache, b"a", 1), None);
        assert_eq!(size(&row_cache, b"a", 2), Some(Some(2)));
        row_cache.add(Sought::new(b"b"), 1, row(1));
        assert_eq!(size(&row_cache, b"b", 2), None, "it may have changed since");
        row_cache.add(Sought::new(b"b"), 2, None);
        row_cache.update(3, &change(b"a", None));
        assert_eq!(size(&row_cache, b"a", 3), Some(None));
        assert_eq!(size(&row_cache, b"b", 3), Some(None));
        row_cache.update(4, &change(b"b", row(VALUE_BYTES_MAX + 1)));
        assert_eq!(size(&row_cache, b"b", 4), None, "too large");
    }

    #[test]
    fn rows_that_are_read_stay_and_memory_is_bounded() {
        let row_cache = RowCache::default();
        row_cache.add(Sought::new(b"read"), 0, row(1));
        for (rows, value_bytes) in [(2_000_000_u32, 0), (50_000, 5_000)] {
            for number in 0..rows {
                let key = number.to_le_bytes();
                row_cache.add(Sought::new(&key), 0, row(value_bytes));
                assert!(size(&row_cache, b"read", 0).is_some());
            }
            let bytes = |rows: &Rows| rows.bytes + rows.rows.allocation_size();
            let shards = row_cache.shards.iter().map(Mutex::lock);
            let bytes: usize = shards
                .map(|shard| bytes(&shard.young) + bytes(&shard.old))
                .sum();
            let bytes_max = BYTES_MAX.load(Ordering::Relaxed);
            assert!((bytes_max / 4..=bytes_max).contains(&bytes), "{bytes}");
        }
    }
}
