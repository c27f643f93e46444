//! Caches recently used rows of the last checkpoint in memory, so that reads need not go to disk.

use std::mem;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::{Mutex, MutexGuard};

use crate::memory::{CacheMetrics, cache_bytes};
use crate::memtable::versions::Change;
use crate::row::digest::{RowHash, row_hash};
use crate::row::key::Sought;
use crate::{Key, Revision, Row, Table};

/// The cache has shards with a lock each, so that readers, the apply thread and a checkpoint seldom wait for each
/// other. Dropping the old rows of one shard takes less than a millisecond.
const SHARDS: usize = 64;

/// The largest value that is cached. A larger one takes longer to copy than to find on disk.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// The largest value that is cached before anybody has read it.
const UNREAD_BYTES_MAX: usize = 1 << 10;

/// Stands for a hash that was not computed. A reader does not spend time on it, since the row may never change.
pub(crate) const NO_HASH: RowHash = [0; 32];

/// Changes of a checkpoint that are looked up together. A shard stays locked for a 64th of them.
pub(crate) const BATCH_CHANGES: usize = 2048;

/// What the allocator adds to a row on average.
const ROUNDING_BYTES: usize = 16;

/// A cache of rows on disk, shared by all checkpoints of a state. Each checkpoint has a number and reads with it.
#[derive(Debug)]
pub(crate) struct RowCache {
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

/// What is known about a key.
#[derive(Debug)]
struct CachedRow {
    /// With it, the table grows without a cache miss for each row.
    key_hash: u64,
    /// A [`Header`] and the key. If there is a row, its value and its [`RowHash`] follow.
    data: Box<[u8]>,
}

/// What a checkpoint needs of a row that it replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) hash: RowHash,
    pub(crate) value_bytes: usize,
}

/// The first checkpoint for which this is known, the key's length, the revision's position, and the two halves of its
/// index. All later checkpoints have the same row.
type Header = [[u8; 4]; 5];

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
    pub(crate) fn get<T>(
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
    pub(crate) fn summaries(&self, changes: &[(Key, Change)]) -> Vec<Option<Option<Summary>>> {
        let mut known = vec![None; changes.len()];
        self.visit(changes, |shard, number, key| {
            known[number] = shard.find(key).map(CachedRow::summary);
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
        // The new values are hashed or copied next.
        for row in changes.iter().filter_map(|(_, row)| row.as_ref()) {
            row.value.touch();
        }
        let mut by_shard: [Vec<_>; SHARDS] =
            std::array::from_fn(|_| Vec::with_capacity(2 * changes.len() / SHARDS));
        for (number, (key, _)) in changes.iter().enumerate() {
            let key = Sought::new(key);
            by_shard[shard_of(key.hash)].push((number, key));
        }
        for (shard, keys) in self.shards.iter().zip(&by_shard) {
            let mut shard = shard.lock();
            prefetch_rows(keys.iter().map(|(_, key)| shard.likely(key.hash)));
            for (number, key) in keys {
                visit(&mut shard, *number, *key);
            }
        }
    }

    pub(crate) fn resize(&self, bytes_max: usize) {
        for shard in &self.shards {
            shard.lock().bytes_max = bytes_max / SHARDS / 2;
        }
    }

    pub(crate) fn clear(&self) {
        for mut shard in self.shards.iter().map(Mutex::lock) {
            (shard.young, shard.old) = Default::default();
        }
    }

    pub(crate) fn metrics(&self) -> CacheMetrics {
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
    pub(crate) fn prefetch(&self, hashes: &[u64]) {
        if hashes.is_empty() {
            return;
        }
        // All locks are taken first, because an atomic instruction waits for the cache misses before it. A busy shard is
        // skipped, so this cannot deadlock.
        let mut locked: [Option<MutexGuard<'_, Shard>>; SHARDS] = [const { None }; SHARDS];
        for number in hashes.iter().copied().map(shard_of) {
            if locked[number].is_none() {
                locked[number] = self.shards[number].try_lock();
            }
        }
        prefetch_rows(
            hashes
                .iter()
                .map(|hash| locked[shard_of(*hash)].as_ref()?.likely(*hash)),
        );
    }

    /// Caches what the checkpoint `number` has for a key.
    pub(crate) fn add(&self, key: Sought<'_>, number: u32, row: Option<&Row>) {
        let mut shard = self.shard(key.hash);
        // A later checkpoint may have another row than an older one.
        if shard.newest == number {
            shard.add(key, row);
        }
    }

    /// Replaces the rows that the checkpoint `number` has changed. Call this before anybody reads that checkpoint, and
    /// after its commit, so that a failed one leaves no trace. `hashes` has one for each change.
    pub(crate) fn update(&self, number: u32, changes: &[(Key, Change)], hashes: &[RowHash]) {
        for shard in &self.shards {
            shard.lock().newest = number;
        }
        for (batch, changes) in changes.chunks(BATCH_CHANGES).enumerate() {
            self.visit(changes, |shard, at, key| {
                let hash = &hashes[batch * BATCH_CHANGES + at];
                shard.update(key, changes[at].1.as_ref(), hash);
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

/// Brings rows into the processor's cache. Each loop is short and follows one pointer, so its cache misses overlap.
fn prefetch_rows<'a>(likely: impl ExactSizeIterator<Item = Option<&'a CachedRow>>) {
    let mut rows = Vec::with_capacity(likely.len());
    rows.extend(likely.flatten());
    for row in &rows {
        std::hint::black_box((row.key_hash, row.data.len()));
    }
    for row in rows {
        touch(&row.data);
    }
}

/// Brings both ends and the middle into the processor's cache.
fn touch(bytes: &[u8]) {
    if let Some(last) = bytes.len().checked_sub(1) {
        std::hint::black_box(bytes[0] ^ bytes[last / 2] ^ bytes[last]);
    }
}

impl Shard {
    /// The row that probably has a key with this hash. Comparing would wait for memory.
    fn likely(&self, hash: u64) -> Option<&CachedRow> {
        let young = self.young.rows.find(hash, |_| true);
        young.or_else(|| self.old.rows.find(hash, |_| true))
    }

    fn find(&self, key: Sought<'_>) -> Option<&CachedRow> {
        self.young.find(key).or_else(|| self.old.find(key))
    }

    /// Caches what the newest checkpoint has for a key.
    fn add(&mut self, key: Sought<'_>, row: Option<&Row>) {
        if is_cacheable(key.key, row) {
            self.put(key, CachedRow::new(key, row, &NO_HASH, self.newest));
        }
    }

    /// Takes over a change of the newest checkpoint.
    fn update(&mut self, key: Sought<'_>, row: Option<&Row>, hash: &RowHash) {
        if !is_cacheable(key.key, row) {
            self.young.remove(key);
            self.old.remove(key);
            return;
        }
        let was_cached = match self.young.rows.find_mut(key.hash, |it| it.has_key(key)) {
            Some(cached) if cached.data.len() == data_bytes(key.key, row) => {
                cached.overwrite(row, hash, self.newest);
                return;
            }
            Some(_) => true,
            None => self.old.remove(key).is_some(),
        };
        if was_cached || row.is_some_and(|row| self.admits_unread(key.key, row)) {
            self.put(key, CachedRow::new(key, row, hash, self.newest));
        }
    }

    /// Whether to cache a row that was written without being read. It may never be looked up, so it only gets memory that
    /// was never needed for other rows. One without a value is probably an entry of an index, which only scans read.
    fn admits_unread(&self, key: &[u8], row: &Row) -> bool {
        key.first() == Some(&(Table::Data as u8))
            && (1..=UNREAD_BYTES_MAX).contains(&row.value.len())
            && self.old.rows.is_empty()
            && !self.young.is_full(self.bytes_max)
    }

    fn put(&mut self, key: Sought<'_>, cached: CachedRow) {
        if self.young.is_full(self.bytes_max) {
            self.old = mem::take(&mut self.young);
        }
        self.young.put(key, cached);
    }
}

fn is_cacheable(key: &[u8], row: Option<&Row>) -> bool {
    row.is_none_or(|row| row.value.len() <= VALUE_BYTES_MAX) && !is_queued(key)
}

/// Whether a row is in a queue of the outbox. It is read once or twice, and never after its removal, so a backlog would
/// only push other rows out.
fn is_queued(key: &[u8]) -> bool {
    const TABLES: [u8; 7] = [
        Table::Request as u8,
        Table::FailedRequest as u8,
        Table::ReadyRequest as u8,
        Table::WaitingRequest as u8,
        Table::FlowRequest as u8,
        Table::Run as u8,
        Table::AttemptTimes as u8,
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
        self.rows.find(key.hash, |cached| cached.has_key(key))
    }

    fn put(&mut self, key: Sought<'_>, cached: CachedRow) {
        self.bytes += cached.bytes();
        let entry = self.rows.entry(
            key.hash,
            |cached| cached.has_key(key),
            |cached| cached.key_hash,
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
        let entry = self.rows.find_entry(key.hash, |cached| cached.has_key(key));
        let (cached, _) = entry.ok()?.remove();
        self.bytes -= cached.bytes();
        Some(cached)
    }
}

/// The length of [`CachedRow::data`].
fn data_bytes(key: &[u8], row: Option<&Row>) -> usize {
    size_of::<Header>() + key.len() + row.map_or(0, |row| row.value.len() + size_of::<RowHash>())
}

fn header(key_bytes: usize, row: Option<&Row>, since: u32) -> Header {
    let Revision { index, position } = row.map(|row| row.revision).unwrap_or_default();
    let (low, high) = (index as u32, (index >> 32) as u32);
    [since, key_bytes as u32, position, low, high].map(u32::to_ne_bytes)
}

impl CachedRow {
    fn new(key: Sought<'_>, row: Option<&Row>, hash: &RowHash, since: u32) -> Self {
        let mut data = Vec::with_capacity(data_bytes(key.key, row));
        data.extend_from_slice(header(key.key.len(), row, since).as_flattened());
        data.extend_from_slice(key.key);
        if let Some(row) = row {
            data.extend_from_slice(&row.value);
            data.extend_from_slice(hash);
        }
        Self {
            key_hash: key.hash,
            data: data.into(),
        }
    }

    /// Replaces its row by one of the same size.
    fn overwrite(&mut self, row: Option<&Row>, hash: &RowHash, since: u32) {
        let key_bytes = self.key().len();
        let (start, rest) = self.data.split_at_mut(size_of::<Header>());
        start.copy_from_slice(header(key_bytes, row, since).as_flattened());
        if let Some(row) = row {
            let (value, end) = rest[key_bytes..].split_at_mut(row.value.len());
            value.copy_from_slice(&row.value);
            end.copy_from_slice(hash);
        }
    }

    fn has_key(&self, key: Sought<'_>) -> bool {
        if self.key_hash != key.hash {
            return false;
        }
        // The value then arrives together with the key.
        touch(&self.data);
        self.key() == key.key
    }

    /// A number of the header.
    fn number(&self, index: usize) -> u32 {
        u32::from_ne_bytes(self.data.as_chunks().0[index])
    }

    fn since(&self) -> u32 {
        self.number(0)
    }

    fn key_and_rest(&self) -> (&[u8], &[u8]) {
        self.data[size_of::<Header>()..].split_at(self.number(1) as usize)
    }

    fn key(&self) -> &[u8] {
        self.key_and_rest().0
    }

    /// The revision, value and hash, if there is a row.
    fn row(&self) -> Option<(Revision, &[u8], &RowHash)> {
        let (value, hash) = self.key_and_rest().1.split_last_chunk()?;
        let revision = Revision {
            position: self.number(2),
            index: u64::from(self.number(3)) | u64::from(self.number(4)) << 32,
        };
        Some((revision, value, hash))
    }

    /// Calls `read` with its revision and value, if there is a row.
    fn read<T>(&self, read: impl FnOnce(Revision, &[u8]) -> T) -> Option<T> {
        self.row().map(|(revision, value, _)| read(revision, value))
    }

    fn summary(&self) -> Option<Summary> {
        let (revision, value, hash) = self.row()?;
        let hash = if *hash == NO_HASH {
            row_hash(self.key(), revision, value)
        } else {
            *hash
        };
        Some(Summary {
            hash,
            value_bytes: value.len(),
        })
    }

    /// Its memory on the heap.
    fn bytes(&self) -> usize {
        self.data.len() + ROUNDING_BYTES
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
        row_cache.update(1, &change(b"a", row(1)), &[NO_HASH]);
        row_cache.update(2, &change(b"a", row(2)), &[NO_HASH]);
        assert_eq!(size(&row_cache, b"a", 1), None);
        assert_eq!(size(&row_cache, b"a", 2), Some(Some(2)));
        row_cache.add(Sought::new(b"b"), 1, row(1).as_ref());
        assert_eq!(size(&row_cache, b"b", 2), None, "it may have changed since");
        row_cache.add(Sought::new(b"b"), 2, None);
        row_cache.update(3, &change(b"a", None), &[NO_HASH]);
        assert_eq!(size(&row_cache, b"a", 3), Some(None));
        assert_eq!(size(&row_cache, b"b", 3), Some(None));
        row_cache.update(4, &change(b"b", row(VALUE_BYTES_MAX + 1)), &[NO_HASH]);
        assert_eq!(size(&row_cache, b"b", 4), None, "too large");
    }

    #[test]
    fn a_changed_row_has_its_new_value_and_hash_whatever_its_size() {
        let (row_cache, key) = (RowCache::default(), Table::Data.key(&[b"a"]));
        let sizes = [Some(3), Some(3), Some(3), Some(4), None, None, Some(0)];
        for (number, bytes) in (1_u32..).zip(sizes) {
            let change = bytes.map(|bytes| Row {
                revision: Revision::start_of(number.into()),
                value: vec![number as u8; bytes].into(),
            });
            let hash = [number as u8; 32];
            let changes = [(key.clone(), change.clone())];
            row_cache.update(number, &changes, &[hash]);
            let summary = change.as_ref().map(|row| Summary {
                hash,
                value_bytes: row.value.len(),
            });
            assert_eq!(row_cache.summaries(&changes), [Some(summary)]);
            let read = row_cache.get(Sought::new(&key), number, |revision, value| Row {
                revision,
                value: value.into(),
            });
            assert_eq!(read, Some(change));
            assert_eq!(size(&row_cache, &key, number - 1), None);
        }
    }

    #[test]
    fn written_rows_are_cached_with_their_hashes_and_push_no_others_out() {
        let row_cache = RowCache::default();
        row_cache.resize(1 << 20);
        row_cache.add(Sought::new(b"read"), 0, row(1).as_ref());
        let change = |number: u32| (Table::Data.key(&[&number.to_be_bytes()]), row(1));
        let changes: Vec<_> = (0..20_000).map(change).collect();
        let hash = |(key, row): &(Key, Change)| row.as_ref().unwrap().hash(key);
        let hashes: Vec<_> = changes.iter().map(hash).collect();
        row_cache.update(1, &changes, &hashes);
        assert_eq!(size(&row_cache, b"read", 1), Some(Some(1)));
        let known = row_cache.summaries(&changes);
        assert!(known.iter().flatten().count() > BATCH_CHANGES);
        for (known, hash) in known.into_iter().zip(hashes) {
            assert!(known.is_none_or(|row| row.unwrap().hash == hash));
        }
    }

    #[test]
    fn a_prefetch_does_not_wait_for_a_busy_shard() {
        let row_cache = RowCache::default();
        let _busy = row_cache.shard(0);
        row_cache.prefetch(&[0, u64::MAX, u64::MAX]);
    }

    #[test]
    fn requests_of_the_outbox_are_not_cached() {
        let (row_cache, key) = (RowCache::default(), Table::Request.key(&[b"a"]));
        for (number, change) in [(1, row(1)), (2, None)] {
            row_cache.add(Sought::new(&key), number - 1, None);
            row_cache.update(number, &[(key.clone(), change)], &[NO_HASH]);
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
        let cached = CachedRow::new(
            Sought::new(b"key"),
            Some(&Row { revision, value }),
            &NO_HASH,
            5,
        );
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
