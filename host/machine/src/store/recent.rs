//! Keeps recently used rows of the last checkpoint in memory, so that reads need not go to disk.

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
pub fn keep_rows(bytes_max: usize) {
    BYTES_MAX.store(bytes_max, Ordering::Relaxed);
}

/// The cache has parts with a lock each, so that readers, the apply thread and a checkpoint seldom wait for each
/// other. Dropping the old rows of one part takes less than a millisecond.
const PARTS: usize = 64;

/// The largest value that is cached. A larger one takes longer to copy than to find on disk.
const VALUE_BYTES_MAX: usize = 64 << 10;

/// Memory of a value besides its bytes.
const VALUE_BYTES: usize = 24;

/// A cache of rows on disk, shared by all checkpoints of a state. Each checkpoint has a number and reads with it.
#[derive(Debug)]
pub(super) struct Recent {
    parts: Vec<Mutex<Part>>,
}

#[derive(Debug, Default)]
struct Part {
    /// Rows that were read or written last.
    young: Rows,
    /// Rows before those. They are dropped when `young` is full, except those that were read meanwhile.
    old: Rows,
    /// The newest checkpoint.
    newest: u32,
}

#[derive(Debug, Default)]
struct Rows {
    rows: HashTable<Kept>,
    /// Memory that keys and values have on the heap.
    bytes: usize,
}

#[derive(Debug)]
struct Kept {
    key: Key,
    /// `None` if there is no such row.
    row: Change,
    /// The first checkpoint for which this is known. All later ones have the same row.
    since: u32,
}

impl Default for Recent {
    fn default() -> Self {
        let parts = std::iter::repeat_with(Mutex::default).take(PARTS).collect();
        Self { parts }
    }
}

impl Recent {
    /// Calls `look` with what the checkpoint `number` has for this key, a row or none, if that is in the cache.
    pub(super) fn get<T>(
        &self,
        key: Sought<'_>,
        number: u32,
        look: impl FnOnce(&Change) -> T,
    ) -> Option<T> {
        let mut part = self.part(key);
        let known = |kept: &&Kept| kept.since <= number;
        if let Some(kept) = part.young.find(key) {
            return Some(kept).filter(known).map(|kept| look(&kept.row));
        }
        part.old.find(key).filter(known)?;
        let kept = part.old.remove(key)?;
        let seen = look(&kept.row);
        part.put(key, kept);
        Some(seen)
    }

    /// Brings the rows of these keys into the processor's cache.
    pub(super) fn prefetch(&self, keys: &[Sought<'_>]) {
        for key in keys {
            if let Some(kept) = self.part(*key).young.rows.find(key.hash, |_| true) {
                kept.key.touch();
                kept.row.iter().for_each(Row::touch);
            }
        }
    }

    /// Caches what the checkpoint `number` has for a key.
    pub(super) fn add(&self, key: Sought<'_>, number: u32, row: Change) {
        let mut part = self.part(key);
        // A later checkpoint may have another row than an older one.
        if part.newest == number {
            part.learn(key, row);
        }
    }

    /// Caches the changes of the checkpoint `number`. Call this before anybody reads that checkpoint.
    pub(super) fn update(&self, number: u32, changes: &[(Key, Change)]) {
        for part in &self.parts {
            part.lock().newest = number;
        }
        for (key, change) in changes {
            let key = Sought::new(key);
            self.part(key).learn(key, change.clone());
        }
    }

    fn part(&self, key: Sought<'_>) -> MutexGuard<'_, Part> {
        // Not the bits of the hash that the part's own table uses.
        self.parts[(key.hash >> 40) as usize % PARTS].lock()
    }
}

impl Part {
    /// Caches what the newest checkpoint has for a key.
    fn learn(&mut self, key: Sought<'_>, row: Change) {
        let is_large = |row: &Row| row.value.len() > VALUE_BYTES_MAX;
        if row.as_ref().is_some_and(is_large) {
            self.young.remove(key);
            self.old.remove(key);
            return;
        }
        let kept = Kept {
            key: key.key.into(),
            row,
            since: self.newest,
        };
        self.put(key, kept);
    }

    fn put(&mut self, key: Sought<'_>, kept: Kept) {
        if self.young.is_full() {
            self.old = mem::take(&mut self.young);
        }
        self.young.put(key, kept);
    }
}

impl Rows {
    /// Whether one more row could exceed the memory limit.
    fn is_full(&self) -> bool {
        let table = self.rows.allocation_size();
        let grows = self.rows.len() == self.rows.capacity();
        self.bytes + if grows { 2 * table } else { table }
            > BYTES_MAX.load(Ordering::Relaxed) / PARTS / 2
    }

    fn find(&self, key: Sought<'_>) -> Option<&Kept> {
        self.rows.find(key.hash, |kept| *kept.key == *key.key)
    }

    fn put(&mut self, key: Sought<'_>, kept: Kept) {
        self.bytes += kept.bytes();
        let place = self.rows.entry(
            key.hash,
            |kept| *kept.key == *key.key,
            |kept| Sought::new(&kept.key).hash,
        );
        match place {
            Entry::Occupied(mut place) => {
                self.bytes -= mem::replace(place.get_mut(), kept).bytes();
            }
            Entry::Vacant(place) => {
                place.insert(kept);
            }
        }
    }

    fn remove(&mut self, key: Sought<'_>) -> Option<Kept> {
        let place = self.rows.find_entry(key.hash, |kept| *kept.key == *key.key);
        let (kept, _) = place.ok()?.remove();
        self.bytes -= kept.bytes();
        Some(kept)
    }
}

impl Kept {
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
    fn size(recent: &Recent, key: &[u8], number: u32) -> Option<Option<usize>> {
        let size = |row: &Change| row.as_ref().map(|row| row.value.len());
        recent.get(Sought::new(key), number, size)
    }

    #[test]
    fn each_checkpoint_reads_its_own_rows() {
        let recent = Recent::default();
        let change = |key: &[u8], row| vec![(Key::from(key), row)];
        recent.update(1, &change(b"a", row(1)));
        recent.update(2, &change(b"a", row(2)));
        assert_eq!(size(&recent, b"a", 1), None);
        assert_eq!(size(&recent, b"a", 2), Some(Some(2)));
        recent.add(Sought::new(b"b"), 1, row(1));
        assert_eq!(size(&recent, b"b", 2), None, "it may have changed since");
        recent.add(Sought::new(b"b"), 2, None);
        recent.update(3, &change(b"a", None));
        assert_eq!(size(&recent, b"a", 3), Some(None));
        assert_eq!(size(&recent, b"b", 3), Some(None));
        recent.update(4, &change(b"b", row(VALUE_BYTES_MAX + 1)));
        assert_eq!(size(&recent, b"b", 4), None, "too large");
    }

    #[test]
    fn rows_that_are_read_stay_and_memory_is_bounded() {
        let recent = Recent::default();
        recent.add(Sought::new(b"read"), 0, row(1));
        for (rows, value_bytes) in [(2_000_000_u32, 0), (50_000, 5_000)] {
            for number in 0..rows {
                let key = number.to_le_bytes();
                recent.add(Sought::new(&key), 0, row(value_bytes));
                assert!(size(&recent, b"read", 0).is_some());
            }
            let bytes = |rows: &Rows| rows.bytes + rows.rows.allocation_size();
            let parts = recent.parts.iter().map(Mutex::lock);
            let bytes: usize = parts
                .map(|part| bytes(&part.young) + bytes(&part.old))
                .sum();
            let bytes_max = BYTES_MAX.load(Ordering::Relaxed);
            assert!((bytes_max / 4..=bytes_max).contains(&bytes), "{bytes}");
        }
    }
}
