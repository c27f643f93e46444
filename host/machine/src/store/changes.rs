//! Rows that changed since a checkpoint, in several versions: one thread writes, while others read older versions.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use parking_lot::RwLock;

use super::Key;
use super::key::Sought;
use super::versions::{Change, Readers, VersionGuard, Versions};

/// Changes by key. A [`Changes::snapshot`] stays as it is while further changes are made.
///
/// Rows are found through a hash table, which costs about one cache miss however many rows there are. Scans need an
/// order: only keys that may be missing in the layers below are also kept sorted, since a scan finds the others
/// there.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    table: Arc<RwLock<Table>>,
    /// The version that a snapshot reads. `None` for the writer, which reads the newest.
    version: Option<VersionGuard>,
    /// Size of all changes, by [`change_bytes`].
    bytes: u64,
}

#[derive(Debug, Default)]
struct Table {
    rows: HashTable<Changed>,
    /// Keys that may be missing in the layers below.
    added: BTreeSet<Key>,
    /// The version that is being written.
    number: u64,
    readers: Readers,
    /// Rows whose older versions can be dropped once nobody reads a version before this number, in order.
    untidy: VecDeque<(u64, Key)>,
}

#[derive(Debug)]
struct Changed {
    key: Key,
    versions: Versions,
}

/// Memory of a changed row besides its key and value.
const CHANGE_BYTES: u64 = 64;

/// The size that a change counts towards the limits. Fixed by the cluster version.
pub(super) fn change_bytes(key: &[u8], value_bytes: usize) -> u64 {
    CHANGE_BYTES + (key.len() + value_bytes) as u64
}

/// An older value is dropped as soon as nobody reads it, while it is still in the processor's cache. Of a row with several,
/// those below this size stay until it changes again: looking for each would take quadratic time.
const LARGE_BYTES: usize = 1 << 10;

/// A scan copies this many rows while it holds the lock: first a few, then twice as many each time, up to the
/// maximum.
const FIRST_ROWS: usize = 4;
const ROWS_MAX: usize = 256;

impl Changes {
    /// No changes, with memory for as many as there are in `before`.
    pub(crate) fn after(before: &Self) -> Self {
        let rows = HashTable::with_capacity(before.table.read().rows.len());
        let table = Table {
            rows,
            ..Table::default()
        };
        Self {
            table: Arc::new(RwLock::new(table)),
            ..Self::default()
        }
    }

    /// The changes as they are now.
    pub(crate) fn snapshot(&self) -> Self {
        let version = match &self.version {
            Some(version) => version.clone(),
            None => self.table.write().hold(),
        };
        Self {
            table: Arc::clone(&self.table),
            version: Some(version),
            bytes: self.bytes,
        }
    }

    /// Makes a snapshot writable again. Nothing may have been written since it was taken.
    pub(crate) fn go_on(self) -> Self {
        Self {
            version: None,
            ..self
        }
    }

    /// Size of all changes, the same on every replica.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Size of the replaced values that snapshots still need.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.table.read().readers.kept_bytes()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.table.read().rows.is_empty()
    }

    /// Calls `read` with the change of this key, if there is one.
    pub(super) fn get<T>(&self, key: Sought<'_>, read: impl FnOnce(&Change) -> T) -> Option<T> {
        let table = self.table.read();
        table.find(key)?.at(self.number()).map(read)
    }

    /// Brings the changes of these keys into the processor's cache, and leaves the keys that have none.
    pub(super) fn prefetch(&self, keys: &mut Vec<Sought<'_>>) {
        let table = self.table.read();
        let mut found = Vec::with_capacity(keys.len());
        keys.retain(|key| {
            // Comparing keys would wait for memory, and a wrong row does no harm.
            let row = table.rows.find(key.hash, |_| true);
            found.extend(row);
            row.is_none()
        });
        for changed in found {
            changed.key.touch();
            if let Some(Some(row)) = &changed.versions.change {
                row.touch();
            }
        }
    }

    /// Sets the change of `key`. `added` means that the key may be missing in the layers below.
    pub(crate) fn insert(&mut self, key: Key, change: Change, added: bool) {
        self.bytes += change_bytes(&key, value_bytes(&change));
        self.put(key, Some(change), added);
    }

    /// Forgets the change of `key`, which must be missing in the layers below.
    pub(crate) fn remove(&mut self, key: Key) {
        self.put(key, None, true);
    }

    /// Adds newer changes.
    pub(crate) fn extend(&mut self, newer: &Self) {
        for (key, change) in newer.all() {
            self.insert(key, change, true);
        }
    }

    fn put(&mut self, key: Key, change: Option<Change>, added: bool) {
        assert!(self.version.is_none(), "a snapshot stays as it is");
        let key_bytes = change_bytes(&key, 0);
        let old = self.table.write().put(key, change, added);
        if let Some(value_bytes) = old {
            self.bytes -= key_bytes + value_bytes as u64;
        }
    }

    /// All changes, in order.
    pub(crate) fn all(&self) -> Vec<(Key, Change)> {
        let (table, number) = (self.table.read(), self.number());
        let mut rows: Vec<(Key, Change)> = table
            .rows
            .iter()
            .filter_map(|row| Some((row.key.clone(), row.versions.at(number)?.clone())))
            .collect();
        drop(table);
        rows.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        rows
    }

    /// The changes between two keys, in order, but only of keys that may be missing in the layers below.
    pub(crate) fn added(&self, bounds: (Bound<&[u8]>, Bound<&[u8]>), reverse: bool) -> Added<'_> {
        Added {
            changes: self,
            start: bounds.0.map(Key::from),
            end: bounds.1.map(Key::from),
            reverse,
            rows: Vec::new().into_iter(),
            rows_next: FIRST_ROWS,
        }
    }

    fn number(&self) -> u64 {
        self.version.as_ref().map_or(u64::MAX, |held| held.number)
    }
}

fn value_bytes(change: &Change) -> usize {
    change.as_ref().map_or(0, |row| row.value.len())
}

impl Table {
    fn find(&self, key: Sought<'_>) -> Option<&Versions> {
        let row = self.rows.find(key.hash, |row| *row.key == *key.key)?;
        Some(&row.versions)
    }

    /// Keeps the current version readable, and starts the next one.
    fn hold(&mut self) -> VersionGuard {
        self.readers.tidy(self.number);
        self.tidy();
        let held = self.readers.hold(self.number);
        self.number += 1;
        held
    }

    /// Drops older versions of rows that nobody reads any more.
    fn tidy(&mut self) {
        let oldest = self.readers.oldest().unwrap_or(u64::MAX);
        while let Some((_, key)) = self.untidy.pop_front_if(|(since, _)| *since <= oldest) {
            let hash = Sought::new(&key).hash;
            if let Ok(mut row) = self.rows.find_entry(hash, |row| row.key == key) {
                let versions = &mut row.get_mut().versions;
                versions.forget(&self.readers);
                if versions.is_empty() {
                    row.remove();
                    self.added.remove(&key);
                }
            }
        }
    }

    /// Changes a row. Returns the size of the value that this replaces, if the row had a change.
    fn put(&mut self, key: Key, change: Option<Change>, added: bool) -> Option<usize> {
        let hash = Sought::new(&key).hash;
        let place = self
            .rows
            .entry(hash, |row| row.key == key, |row| Sought::new(&row.key).hash);
        let mut place = match place {
            Entry::Occupied(place) => place,
            Entry::Vacant(place) => {
                if change.is_some() {
                    if added {
                        self.added.insert(key.clone());
                    }
                    let versions = Versions::new(self.number, change);
                    place.insert(Changed { key, versions });
                }
                return None;
            }
        };
        let versions = &mut place.get_mut().versions;
        let is_gone = change.is_none();
        let old = versions.put(self.number, change, &self.readers);
        let old_bytes = old.as_ref().map(value_bytes);
        if versions.is_empty() {
            place.remove();
            self.added.remove(&key);
        } else if let Some(before) = &versions.before
            && (before.before.is_none() || is_gone || old_bytes >= Some(LARGE_BYTES))
        {
            self.untidy.push_back((self.number, key));
        }
        old_bytes
    }
}

/// An iteration over [`Changes`]. It copies a few rows at a time, so that the writer need not wait until it ends.
pub(crate) struct Added<'a> {
    changes: &'a Changes,
    /// The keys that are still to be read lie between these.
    start: Bound<Key>,
    end: Bound<Key>,
    reverse: bool,
    rows: std::vec::IntoIter<(Key, Change)>,
    /// How many keys to read next; 0 at the end.
    rows_next: usize,
}

impl Added<'_> {
    /// Copies the next rows.
    fn load(&mut self) {
        let table = self.changes.table.read();
        let number = self.changes.number();
        let bounds = (self.start.as_ref(), self.end.as_ref());
        let mut range = table.added.range::<Key, _>(bounds);
        let mut rows = Vec::with_capacity(self.rows_next);
        let mut last = None;
        for _ in 0..self.rows_next {
            let next = if self.reverse {
                range.next_back()
            } else {
                range.next()
            };
            let Some(key) = next else {
                self.rows_next = 0;
                break;
            };
            last = Some(key);
            let versions = table.find(Sought::new(key));
            if let Some(change) = versions.and_then(|versions| versions.at(number)) {
                rows.push((key.clone(), change.clone()));
            }
        }
        if let Some(last) = last.cloned().map(Bound::Excluded) {
            *(if self.reverse {
                &mut self.end
            } else {
                &mut self.start
            }) = last;
        }
        self.rows_next = (2 * self.rows_next).min(ROWS_MAX);
        self.rows = rows.into_iter();
    }
}

impl Iterator for Added<'_> {
    type Item = (Key, Change);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.rows.next() {
                return Some(row);
            }
            if self.rows_next == 0 {
                return None;
            }
            self.load();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand_core::{Rng as _, SeedableRng as _};
    use rand_pcg::Pcg64;

    use super::*;
    use crate::store::{Revision, Row};

    type Model = BTreeMap<Vec<u8>, Change>;

    fn rows(rows: impl IntoIterator<Item = (Key, Change)>) -> Vec<(Vec<u8>, Change)> {
        let rows = rows.into_iter();
        rows.map(|(key, change)| (key.to_vec(), change)).collect()
    }

    fn is_added(key: &[u8]) -> bool {
        !key[0].is_multiple_of(3)
    }

    /// Checks everything that can be read from `changes` against `model`.
    fn assert_same(changes: &Changes, model: &Model, random: &mut Pcg64) {
        let mut expected: Vec<_> = model.clone().into_iter().collect();
        assert_eq!(rows(changes.all()), expected);
        expected.retain(|(key, _)| is_added(key));
        let whole = (Bound::Unbounded, Bound::Unbounded);
        assert_eq!(rows(changes.added(whole, false)), expected);
        expected.reverse();
        assert_eq!(rows(changes.added(whole, true)), expected);
        let (start, end) = ([random.next_u32() as u8], [random.next_u32() as u8]);
        if start < end {
            let bounds = (Bound::Included(&start[..]), Bound::Excluded(&end[..]));
            let expected: Vec<_> = model
                .range::<[u8], _>(bounds)
                .filter(|(key, _)| is_added(key))
                .map(|(key, change)| (key.clone(), change.clone()))
                .collect();
            assert_eq!(rows(changes.added(bounds, false)), expected);
        }
        assert_eq!(
            changes.get(Sought::new(&start), Clone::clone),
            model.get(&start[..]).cloned()
        );
        let sizes = model
            .iter()
            .map(|(key, change)| change_bytes(key, value_bytes(change)));
        assert_eq!(changes.bytes(), sizes.sum::<u64>());
    }

    #[test]
    fn snapshots_stay_as_they_are_while_changes_go_on() {
        let mut random = Pcg64::seed_from_u64(3);
        let mut changes = Changes::default();
        let mut now = Model::new();
        let mut held: Vec<(Changes, Model)> = Vec::new();
        for step in 0..20_000_u64 {
            let key = [random.next_u32() as u8];
            match random.next_u32() % 16 {
                0..8 => {
                    let large = random.next_u32().is_multiple_of(8);
                    let change = (!random.next_u32().is_multiple_of(4)).then(|| Row {
                        revision: Revision {
                            index: step,
                            position: 0,
                        },
                        value: vec![0; if large { LARGE_BYTES } else { 3 }].into(),
                    });
                    changes.insert(key.as_slice().into(), change.clone(), is_added(&key));
                    now.insert(key.to_vec(), change);
                }
                8..12 if is_added(&key) => {
                    changes.remove(key.as_slice().into());
                    now.remove(&key[..]);
                }
                12 if held.len() < 6 => held.push((changes.snapshot(), now.clone())),
                13 if !held.is_empty() => {
                    held.swap_remove(random.next_u32() as usize % held.len());
                }
                14 => assert_same(&changes, &now, &mut random),
                _ => {
                    for (snapshot, model) in &held {
                        assert_same(snapshot, model, &mut random);
                        assert_same(&snapshot.snapshot(), model, &mut random);
                    }
                }
            }
        }
    }

    #[test]
    fn versions_without_readers_are_dropped() {
        let key = |number: u16| Key::from(number.to_be_bytes().as_slice());
        let value = |bytes: usize| {
            Some(Row {
                revision: Revision::default(),
                value: vec![0; bytes].into(),
            })
        };
        let mut changes = Changes::default();
        let oldest = changes.snapshot();
        for round in 0..100 {
            let _view = changes.snapshot();
            for number in 0..100 {
                changes.insert(key(number), value(LARGE_BYTES + round), true);
            }
            // As a queue does it: what came is taken.
            changes.insert(key(1_000), value(1), true);
            let _view = changes.snapshot();
            changes.remove(key(1_000));
        }
        assert_eq!(oldest.all().len(), 0);
        drop(oldest);
        let _view = changes.snapshot();
        let table = changes.table.read();
        assert_eq!(table.rows.len(), 100);
        let mut rows = table.rows.iter();
        assert!(rows.all(|row| row.versions.before.is_none()));
        assert_eq!((table.added.len(), table.untidy.len()), (100, 0));
    }
}
