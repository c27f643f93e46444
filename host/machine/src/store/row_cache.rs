//! Caches recently used rows of the last checkpoint in memory, so that reads need not go to disk.

use std::mem;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::{Mutex, MutexGuard};

use super::caches::{CacheMetrics, cache_bytes};
use super::key::Sought;
use super::versions::Change;
use super::{Key, Revision, Row, Table};

/// The cache has shards with a lock each, so that readers, the apply thread and a checkpoint seldom wait for each
/// other. Dropping the old rows of one shard takes less than a millisecond.
const SHARDS: usize = 64;

/// The largest value that is cached. A larger one takes longer to copy than to find on disk.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// Changes of a checkpoint that are looked up together. A shard stays locked for a 64th of them.
pub(super) const BATCH_CHANGES: usize = 2048;

/// What the allocator adds to a row on average.
const ROUNDING_BYTES: usize = 16;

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
    /// Memory for `young`, and as much for `old`.
    bytes_max: usize,
    reads: u64,
    hits: u64,
}

#[derive(Debug, Default)]
struct Rows {
    rows: HashTable<CachedRow>,
    /// Memory that keys and values have on the heap.
    bytes: usize,
}

/// What is known about a key, in one allocation: a [`Header`], the key, and the value.
#[derive(Debug)]
struct CachedRow(Box<[u8]>);

/// The first checkpoint for which this is known, the key's length, the revision's position, and the two halves of its
/// index. All later checkpoints have the same row. If there is none, the revision is [`MISSING`].
type Header = [[u8; 4]; 5];

/// No row has this revision.
const MISSING: Revision = Revision {
    index: u64::MAX,
    position: 0,
};

impl Default for RowCache {
    fn default() -> Self {
        let shards = std::iter::repeat_with(Mutex::default)
            .take(SHARDS)
            .collect();
        let cache = Self { shards };
        cache.resize(cache_bytes(0));
        cache
    }
}

impl RowCache {
    /// Calls `read` with the row that the checkpoint `number` has for this key. `None` if the cache does not know
    /// whether there is one.
    #[expect(clippy::option_option, reason = "that a row is missing is known too")]
    pub(super) fn get<T>(
        &self,
        key: Sought<'_>,
        number: u32,
        read: impl FnOnce(Revision, &[u8]) -> T,
    ) -> Option<Option<T>> {
        let mut shard = self.shard(key.hash);
        let known = |cached: &&CachedRow| cached.since() <= number;
        shard.reads += 1;
        if let Some(cached) = shard.young.find(key) {
            let seen = Some(cached).filter(known)?.read(read);
            shard.hits += 1;
            return Some(seen);
        }
        shard.old.find(key).filter(known)?;
        shard.hits += 1;
        let cached = shard.old.remove(key)?;
        let seen = cached.read(read);
        shard.put(key, cached);
        Some(seen)
    }

    /// As [`Self::get`] with the newest checkpoint for the key of each change, but it does not count as a use of the rows.
    #[expect(clippy::option_option, reason = "that a row is missing is known too")]
    pub(super) fn peek_all<T: Clone>(
        &self,
        changes: &[(Key, Change)],
        read: impl Fn(&[u8], Revision, &[u8]) -> T,
    ) -> Vec<Option<Option<T>>> {
        let mut known = vec![None; changes.len()];
        self.visit(changes, |shard, number, key| {
            let read = |revision, value: &[u8]| read(key.key, revision, value);
            known[number] = shard.find(key).map(|cached| cached.read(read));
        });
        known
    }

    /// Calls `visit` with the shard, the number and the key of each change, in any order. The rows of a shard are fetched from
    /// memory together, which takes a fraction of the time.
    fn visit(
        &self,
        changes: &[(Key, Change)],
        mut visit: impl FnMut(&mut Shard, usize, Sought<'_>),
    ) {
        let keys = changes.iter().map(|(key, _)| Sought::new(key));
        let mut keys: Vec<_> = keys.enumerate().collect();
        keys.sort_unstable_by_key(|(_, key)| shard_of(key.hash));
        for keys in keys.chunk_by(|(_, one), (_, next)| shard_of(one.hash) == shard_of(next.hash)) {
            let mut shard = self.shard(keys[0].1.hash);
            let likely = |(_, key): &(usize, Sought<'_>)| shard.young.rows.find(key.hash, |_| true);
            // The second loop has no branch that depends on what it reads.
            let rows: Vec<_> = keys.iter().filter_map(likely).collect();
            for row in rows {
                row.touch();
            }
            for (number, key) in keys {
                visit(&mut shard, *number, *key);
            }
        }
    }

    pub(super) fn resize(&self, bytes_max: usize) {
        for shard in &self.shards {
            shard.lock().bytes_max = bytes_max / SHARDS / 2;
        }
    }

    pub(super) fn clear(&self) {
        for mut shard in self.shards.iter().map(Mutex::lock) {
            (shard.young, shard.old) = Default::default();
        }
    }

    pub(super) fn metrics(&self) -> CacheMetrics {
        let mut metrics = CacheMetrics::default();
        for shard in self.shards.iter().map(Mutex::lock) {
            let bytes = |rows: &Rows| (rows.bytes + rows.rows.allocation_size()) as u64;
            metrics.hits += shard.hits;
            metrics.misses += shard.reads - shard.hits;
            metrics.bytes += bytes(&shard.young) + bytes(&shard.old);
        }
        metrics
    }

    /// Brings the rows of the keys with these hashes into the processor's cache.
    pub(super) fn prefetch(&self, hashes: &[u64]) {
        for hash in hashes {
            if let Some(row) = self.shard(*hash).young.rows.find(*hash, |_| true) {
                row.touch();
            }
        }
    }

    /// Caches what the checkpoint `number` has for a key.
    pub(super) fn add(&self, key: Sought<'_>, number: u32, row: Option<&Row>) {
        let mut shard = self.shard(key.hash);
        // A later checkpoint may have another row than an older one.
        if shard.newest == number {
            shard.cache(key, row);
        }
    }

    /// Replaces the rows that the checkpoint `number` has changed. Call this before anybody reads that checkpoint.
    pub(super) fn update(&self, number: u32, changes: &[(Key, Change)]) {
        for shard in &self.shards {
            shard.lock().newest = number;
        }
        for changes in changes.chunks(BATCH_CHANGES) {
            self.visit(changes, |shard, at, key| {
                // A row that was written without being read, such as an entry of an index, may never be looked up.
                if shard.find(key).is_some() {
                    shard.cache(key, changes[at].1.as_ref());
                }
            });
        }
    }

    fn shard(&self, hash: u64) -> MutexGuard<'_, Shard> {
        self.shards[shard_of(hash)].lock()
    }
}

/// It does not use the bits of the hash that the shard's own table uses.
fn shard_of(hash: u64) -> usize {
    (hash >> 40) as usize % SHARDS
}

impl Shard {
    fn find(&self, key: Sought<'_>) -> Option<&CachedRow> {
        self.young.find(key).or_else(|| self.old.find(key))
    }

    /// Caches what the newest checkpoint has for a key.
    fn cache(&mut self, key: Sought<'_>, row: Option<&Row>) {
        let is_large = |row: &Row| row.value.len() > VALUE_BYTES_MAX;
        if row.is_some_and(is_large) || is_queued(key.key) {
            self.young.remove(key);
            self.old.remove(key);
            return;
        }
        self.put(key, CachedRow::new(key.key, row, self.newest));
    }

    fn put(&mut self, key: Sought<'_>, cached: CachedRow) {
        if self.young.is_full(self.bytes_max) {
            self.old = mem::take(&mut self.young);
        }
        self.young.put(key, cached);
    }
}

/// Whether a row is in a queue of the outbox. It is read once or twice, and never after its removal, so a backlog would
/// only push other rows out.
fn is_queued(key: &[u8]) -> bool {
    const TABLES: [u8; 4] = [
        Table::Request as u8,
        Table::FailedRequest as u8,
        Table::ReadyRequest as u8,
        Table::WaitingRequest as u8,
    ];
    key.first().is_some_and(|table| TABLES.contains(table))
}

impl Rows {
    /// Whether one more row could exceed the memory limit.
    fn is_full(&self, bytes_max: usize) -> bool {
        let table = self.rows.allocation_size();
        let grows = self.rows.len() == self.rows.capacity();
        self.bytes + if grows { 2 * table } else { table } > bytes_max
    }

    fn find(&self, key: Sought<'_>) -> Option<&CachedRow> {
        self.rows.find(key.hash, |cached| {
            // The value then arrives together with the key.
            cached.touch();
            cached.key() == key.key
        })
    }

    fn put(&mut self, key: Sought<'_>, cached: CachedRow) {
        self.bytes += cached.bytes();
        let entry = self.rows.entry(
            key.hash,
            |cached| cached.key() == key.key,
            |cached| Sought::new(cached.key()).hash,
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
            .find_entry(key.hash, |cached| cached.key() == key.key);
        let (cached, _) = entry.ok()?.remove();
        self.bytes -= cached.bytes();
        Some(cached)
    }
}

impl CachedRow {
    fn new(key: &[u8], row: Option<&Row>, since: u32) -> Self {
        let (revision, value) = row.map_or((MISSING, &[][..]), |row| (row.revision, &row.value));
        let Revision { index, position } = revision;
        let numbers = [
            since,
            key.len() as u32,
            position,
            index as u32,
            (index >> 32) as u32,
        ];
        let header: Header = numbers.map(u32::to_ne_bytes);
        Self([header.as_flattened(), key, value].concat().into())
    }

    /// Brings both ends and the middle into the processor's cache.
    fn touch(&self) {
        let last = self.0.len() - 1;
        std::hint::black_box([0, last / 2, last].map(|at| self.0[at]));
    }

    /// A number of the header.
    fn number(&self, index: usize) -> u32 {
        u32::from_ne_bytes(self.0.as_chunks().0[index])
    }

    fn since(&self) -> u32 {
        self.number(0)
    }

    fn key_and_value(&self) -> (&[u8], &[u8]) {
        self.0[size_of::<Header>()..].split_at(self.number(1) as usize)
    }

    fn key(&self) -> &[u8] {
        self.key_and_value().0
    }

    /// Calls `read` with its revision and value, if there is a row.
    fn read<T>(&self, read: impl FnOnce(Revision, &[u8]) -> T) -> Option<T> {
        let revision = Revision {
            position: self.number(2),
            index: u64::from(self.number(3)) | u64::from(self.number(4)) << 32,
        };
        (revision != MISSING).then(|| read(revision, self.key_and_value().1))
    }

    /// Its memory on the heap.
    fn bytes(&self) -> usize {
        self.0.len() + ROUNDING_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[expect(clippy::unnecessary_wraps, reason = "a change can also be a removal")]
    fn row(bytes: usize) -> Change {
        Some(Row {
            revision: Revision::default(),
            value: vec![0; bytes].into(),
        })
    }

    #[expect(clippy::option_option, reason = "that a row was removed is known too")]
    fn size(row_cache: &RowCache, key: &[u8], number: u32) -> Option<Option<usize>> {
        row_cache.get(Sought::new(key), number, |_, value| value.len())
    }

    #[test]
    fn each_checkpoint_reads_its_own_rows() {
        let row_cache = RowCache::default();
        let change = |key: &[u8], row| vec![(Key::from(key), row)];
        row_cache.add(Sought::new(b"a"), 0, None);
        row_cache.update(1, &change(b"a", row(1)));
        row_cache.update(2, &change(b"a", row(2)));
        assert_eq!(size(&row_cache, b"a", 1), None);
        assert_eq!(size(&row_cache, b"a", 2), Some(Some(2)));
        row_cache.add(Sought::new(b"b"), 1, row(1).as_ref());
        assert_eq!(size(&row_cache, b"b", 2), None, "it may have changed since");
        row_cache.add(Sought::new(b"b"), 2, None);
        row_cache.update(3, &change(b"a", None));
        assert_eq!(size(&row_cache, b"a", 3), Some(None));
        assert_eq!(size(&row_cache, b"b", 3), Some(None));
        row_cache.update(4, &change(b"b", row(VALUE_BYTES_MAX + 1)));
        assert_eq!(size(&row_cache, b"b", 4), None, "too large");
    }

    #[test]
    fn requests_of_the_outbox_are_not_cached() {
        let (row_cache, key) = (RowCache::default(), Table::Request.key(&[b"a"]));
        for (number, change) in [(1, row(1)), (2, None)] {
            row_cache.add(Sought::new(&key), number - 1, None);
            row_cache.update(number, &[(key.clone(), change)]);
            assert_eq!(size(&row_cache, &key, number), None);
        }
    }

    #[test]
    fn a_cached_row_is_the_one_that_was_written() {
        let revision = Revision {
            index: 7 << 32 | 9,
            position: 3,
        };
        let value = b"value".to_vec().into();
        let cached = CachedRow::new(b"key", Some(&Row { revision, value }), 5);
        assert_eq!((cached.key(), cached.since()), (&b"key"[..], 5));
        let read = cached.read(|revision, value| (revision, value.to_vec()));
        assert_eq!(read, Some((revision, b"value".to_vec())));
    }

    #[test]
    fn rows_that_are_read_stay_and_memory_is_bounded() {
        let row_cache = RowCache::default();
        row_cache.add(Sought::new(b"read"), 0, row(1).as_ref());
        for (rows, value_bytes) in [(2_000_000_u32, 0), (50_000, 5_000)] {
            for number in 0..rows {
                let key = number.to_be_bytes();
                row_cache.add(Sought::new(&key), 0, row(value_bytes).as_ref());
                assert!(size(&row_cache, b"read", 0).is_some());
            }
            let (bytes, bytes_max) = (row_cache.metrics().bytes, cache_bytes(0) as u64);
            assert!((bytes_max / 4..=bytes_max).contains(&bytes), "{bytes}");
        }
    }
}
