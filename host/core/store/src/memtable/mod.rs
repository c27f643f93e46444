//! The memtable: rows that changed since a checkpoint, in several versions. One thread writes, while others read older
//! versions.

mod filter;
pub(crate) mod gaps;
pub(crate) mod versions;
pub(crate) mod writes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use hashbrown::HashTable;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::row::batch::{Accepts, Batch};
use crate::row::key::{Remaining, Sought};
use crate::{Key, Row};
use filter::KeyFilter;
use gaps::{Gap, Gaps, Heads};
use versions::{Change, Readers, UndoLog, Version, VersionGuard, value_bytes};

/// Changes by key. A snapshot stays as it is while further changes are made.
///
/// Each row has a slot, with short keys and values in it, and a small hash table finds the slot. So a row costs about
/// one cache miss. Scans need an order: only keys that they may not find in the layers below are also kept sorted.
#[derive(Debug, Default)]
pub struct Changes {
    shared: Arc<Shared>,
    /// The version that a snapshot reads. `None` for the writer, which reads the newest.
    version: Option<VersionGuard>,
    /// Size of all changes, by [`change_bytes`].
    bytes: u64,
}

/// In this order, the filter is in another cache line than the lock and the reference count.
#[derive(Debug, Default)]
#[repr(C)]
struct Shared {
    table: RwLock<Table>,
    keys: KeyFilter,
}

#[derive(Debug, Default)]
struct Table {
    /// The numbers of the slots that are in use.
    index: HashTable<u32>,
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// The slots whose listing is [`Listing::Added`], and those with [`Listing::Retired`].
    added: BTreeMap<Key, u32>,
    retired: BTreeMap<Key, u32>,
    gaps: Mutex<Gaps>,
    heads: Mutex<Heads>,
    /// The version that is being written.
    number: u64,
    readers: Readers,
    undo: UndoLog,
    /// Slots to sweep once nobody reads a version before this one, in order.
    unswept: VecDeque<(u64, u32)>,
}

/// It fills a pair of cache lines, and has `hash` in the first and `listing` in the second.
#[derive(Debug)]
#[repr(C, align(128))]
struct Slot {
    hash: u64,
    key: Key,
    newest: Version,
    listing: Listing,
}

/// What a look-up has learnt about a key, so that a write of that key need not search again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hint {
    pub(crate) hash: u64,
    /// It is checked before use, because slots are freed and reused.
    slot: Option<u32>,
}

impl Hint {
    pub(crate) fn of(key: &[u8]) -> Self {
        let hash = Sought::new(key).hash;
        Self { hash, slot: None }
    }
}

/// Looks up many keys under one lock.
pub(crate) struct Reading<'a> {
    table: RwLockReadGuard<'a, Table>,
    number: u64,
}

impl Reading<'_> {
    #[inline]
    pub(crate) fn find(&self, key: &Key, hash: u64) -> (Option<&Change>, Hint) {
        let (table, slot) = (&*self.table, self.table.slot_of(key, hash));
        let newest = slot.map(|slot| &table.slots[slot as usize].newest);
        let change = newest.and_then(|it| table.undo.at(it, self.number)?.change.as_ref());
        (change, Hint { hash, slot })
    }
}

/// Changes many keys under one lock.
pub(crate) struct Writing<'a> {
    table: RwLockWriteGuard<'a, Table>,
    keys: &'a KeyFilter,
    bytes: &'a mut u64,
    count: usize,
}

/// Views that wait for the lock get it after this many writes.
const LOCKED_WRITES_MAX: usize = 256;

impl Writing<'_> {
    /// Sets the change of `key`. `added` means that the key may be missing in the layers below. `None` forgets the change of
    /// a key that is missing there.
    #[inline]
    pub(crate) fn put(&mut self, key: Key, hint: Hint, change: Option<Change>, added: bool) {
        let key_bytes = change_bytes(&key, 0);
        if let Some(change) = &change {
            *self.bytes += key_bytes + value_bytes(change) as u64;
        }
        if let Some(value_bytes) = self.table.put(key, hint, change, added) {
            *self.bytes -= key_bytes + value_bytes as u64;
        } else {
            self.keys.add(hint.hash);
        }
        self.count += 1;
        if self.count.is_multiple_of(LOCKED_WRITES_MAX) {
            RwLockWriteGuard::bump(&mut self.table);
        }
    }
}

/// How scans find a changed key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Listing {
    /// In the layers below.
    Below,
    /// Among the added keys: it may be missing below, or lie in a gap.
    Added,
    /// It was added, and only older versions have its row. Only snapshots look at these.
    Retired,
}

/// What a layer has for a row of the layers below it.
pub(crate) enum Cover {
    Row(Row),
    /// A tombstone of this version.
    Removed(u64),
}

/// Memory of a changed row besides its key and value.
const CHANGE_BYTES: u64 = 64;

/// The size that a change counts towards the limits. Fixed by the cluster version.
#[inline]
pub(crate) fn change_bytes(key: &[u8], value_bytes: usize) -> u64 {
    CHANGE_BYTES + (key.len() + value_bytes) as u64
}

/// A scan copies this many rows while it holds the lock: first a few, then four times as many each time, up to the
/// maximum.
const FIRST_ROWS: usize = 4;
const ROWS_MAX: usize = 256;

impl Changes {
    /// No changes, with memory for as many as there are in `before`.
    pub(crate) fn after(before: &Self) -> Self {
        let rows = before.shared.table.read().index.len();
        let table = Table {
            index: HashTable::with_capacity(rows),
            // Growing copies all slots.
            slots: Vec::with_capacity(rows + rows / 4),
            ..Table::default()
        };
        Self {
            shared: Arc::new(Shared {
                table: RwLock::new(table),
                keys: KeyFilter::default(),
            }),
            ..Self::default()
        }
    }

    /// The changes as they are now.
    pub(crate) fn snapshot(&self) -> Self {
        let version = match &self.version {
            Some(version) => version.clone(),
            None => self.shared.table.write().hold(),
        };
        Self {
            shared: Arc::clone(&self.shared),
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
    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Size of the replaced values that snapshots still need.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.shared.table.read().undo.value_bytes()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.shared.table.read().index.is_empty()
    }

    /// Calls `read` with the change of this key, if there is one.
    #[inline]
    pub(crate) fn get<T>(&self, key: Sought<'_>, read: impl FnOnce(&Change) -> T) -> Option<T> {
        if !self.shared.keys.may_have(key.hash) {
            return None;
        }
        let table = self.shared.table.read();
        table.find(key, self.number())?.change.as_ref().map(read)
    }

    /// What takes the place of a row of the layers below, if anything does.
    #[inline]
    pub(crate) fn cover(&self, key: &[u8]) -> Option<Cover> {
        let key = Sought::new(key);
        if !self.shared.keys.may_have(key.hash) {
            return None;
        }
        let table = self.shared.table.read();
        let version = table.find(key, self.number())?;
        let row = version.change.clone()?;
        Some(row.map_or(Cover::Removed(version.since), Cover::Row))
    }

    /// The gap around a tombstone. It may be of a later version.
    pub(crate) fn gap_at(&self, key: &[u8]) -> Option<Gap> {
        self.shared.table.read().gaps.lock().at(key).cloned()
    }

    pub(crate) fn add_gap(&self, gap: Gap) {
        self.shared.table.read().gaps.lock().add(gap);
    }

    /// The first of these keys that the layers below have, if it is known.
    pub(crate) fn head(&self, keys: &Remaining) -> Option<Key> {
        self.shared.table.read().heads.lock().get(keys).cloned()
    }

    pub(crate) fn add_head(&self, keys: &Remaining, head: &Key) {
        self.shared.table.read().heads.lock().add(keys, head);
    }

    /// The oldest version that is read.
    pub(crate) fn oldest(&self) -> u64 {
        let table = self.shared.table.read();
        table.readers.oldest().unwrap_or(table.number)
    }

    #[inline]
    pub(crate) fn is_snapshot(&self) -> bool {
        self.version.is_some()
    }

    /// Brings the changes of the keys with these hashes into the processor's cache, and leaves those that have none.
    pub(crate) fn prefetch(&self, hashes: &mut Vec<u64>) {
        if !hashes.iter().any(|hash| self.shared.keys.may_have(*hash)) {
            return;
        }
        let table = self.shared.table.read();
        let mut found = Vec::with_capacity(hashes.len());
        hashes.retain(|hash| {
            // Comparing keys would wait for memory.
            let slot = table.index.find(*hash, |_| true);
            found.extend(slot.map(|slot| (*hash, slot)));
            slot.is_none()
        });
        // This loop does not wait for the slots that it reads, so its cache misses overlap.
        for &(_, slot) in &found {
            let slot = &table.slots[*slot as usize];
            std::hint::black_box((slot.hash, slot.listing));
        }
        for (hash, slot) in found {
            let slot = &table.slots[*slot as usize];
            // The index compares only seven bits, so the row may be in a layer below.
            if slot.hash != hash {
                hashes.push(hash);
            } else if let Some(Some(row)) = &slot.newest.change {
                slot.key.touch();
                row.value.touch();
            }
        }
    }

    pub(crate) fn reading(&self) -> Reading<'_> {
        Reading {
            table: self.shared.table.read(),
            number: self.number(),
        }
    }

    pub(crate) fn writing(&mut self) -> Writing<'_> {
        assert!(self.version.is_none(), "a snapshot stays as it is");
        Writing {
            table: self.shared.table.write(),
            keys: &self.shared.keys,
            bytes: &mut self.bytes,
            count: 0,
        }
    }

    /// Sets the change of `key`. `added` means that the key may be missing in the layers below.
    pub(crate) fn insert(&mut self, key: Key, change: Change, added: bool) {
        let hint = Hint::of(&key);
        self.writing().put(key, hint, Some(change), added);
    }

    /// Adds newer changes.
    pub(crate) fn extend(&mut self, newer: &Self) {
        for (key, change) in newer.all() {
            self.insert(key, change, true);
        }
    }

    /// All changes, in order.
    pub fn all(&self) -> Vec<(Key, Change)> {
        let (table, number) = (self.shared.table.read(), self.number());
        let changed = table.slots.iter().filter_map(|slot| {
            let change = table.undo.at(&slot.newest, number)?.change.as_ref()?;
            Some((slot.key.sort_prefix(), &slot.key, change))
        });
        // These are half the size of rows, and quicker to compare.
        let mut order = Vec::with_capacity(table.index.len());
        order.extend(changed);
        order.sort_unstable_by_key(|(prefix, key, _)| (*prefix, *key));
        let mut rows = Vec::with_capacity(order.len());
        for batch in order.chunks(ROWS_MAX) {
            // Copying a row takes an atomic instruction, which would wait for each cache miss in turn.
            for (_, key, change) in batch {
                let value = change.as_ref().and_then(|row| row.value.first());
                std::hint::black_box((key.first().copied(), value.copied()));
            }
            rows.extend(
                batch
                    .iter()
                    .map(|&(_, key, row)| (key.clone(), row.clone())),
            );
        }
        rows
    }

    /// The changes of those keys that a scan may not find in the layers below, in order.
    pub(crate) fn added(&self, keys: Remaining) -> Added<'_> {
        Added {
            changes: self,
            keys,
            rows: VecDeque::new(),
            rows_next: FIRST_ROWS,
        }
    }

    /// The version that it reads.
    pub(crate) fn number(&self) -> u64 {
        self.version.as_ref().map_or(u64::MAX, |held| held.number)
    }
}

impl Table {
    /// What a view of the version `number` reads of a key.
    fn find(&self, key: Sought<'_>, number: u64) -> Option<&Version> {
        let slot = |slot: &u32| &self.slots[*slot as usize];
        let found = self.index.find(key.hash, |it| *slot(it).key == *key.key)?;
        self.undo.at(&slot(found).newest, number)
    }

    #[inline]
    fn slot_of(&self, key: &Key, hash: u64) -> Option<u32> {
        let is_own = |slot: &u32| self.slots[*slot as usize].key == *key;
        self.index.find(hash, is_own).copied()
    }

    /// Keeps the current version readable, starts the next one, and drops what nobody reads any more.
    fn hold(&mut self) -> VersionGuard {
        let held = self.readers.hold(self.number);
        let oldest = self.readers.oldest().unwrap_or(self.number);
        self.number += 1;
        self.undo.truncate(oldest);
        self.undo
            .compact(&self.readers, &mut self.slots, |slot| &mut slot.newest);
        while let Some((since, slot)) = self.unswept.pop_front_if(|(since, _)| *since <= oldest) {
            // If the row was written again, it is in the queue again, or needs no sweep.
            if self.slots[slot as usize].newest.since == since {
                self.sweep(slot);
            }
        }
        held
    }

    /// Changes a row. Returns the size of the value that this replaces, if the row had a change.
    fn put(&mut self, key: Key, hint: Hint, change: Option<Change>, added: bool) -> Option<usize> {
        let hinted = hint.slot.filter(|slot| {
            let slot = self.slots.get(*slot as usize);
            slot.is_some_and(|slot| slot.newest.change.is_some() && slot.key == key)
        });
        let number = match hinted.or_else(|| self.slot_of(&key, hint.hash)) {
            Some(number) => number,
            None if change.is_none() => return None,
            None => self.allocate(key, hint.hash),
        };
        let slot = &mut self.slots[number as usize];
        let was_added = slot.listing == Listing::Added;
        let is_added = match (&slot.newest.change, &change) {
            (Some(Some(_)), Some(Some(_))) => was_added,
            // Its tombstone may be part of a gap.
            (Some(None), Some(Some(_))) => true,
            (Some(_), Some(None)) => was_added && added,
            (None, Some(_)) => added,
            (_, None) => false,
        };
        let old_bytes = slot.newest.change.as_ref().map(value_bytes);
        let newest = &mut slot.newest;
        self.undo
            .overwrite(number as usize, newest, self.number, change, &self.readers);
        if is_added != was_added {
            self.list(
                number,
                if is_added {
                    Listing::Added
                } else {
                    Listing::Retired
                },
            );
        }
        let slot = &self.slots[number as usize];
        if slot.listing == Listing::Retired || slot.newest.change.is_none() {
            if self.undo.before(&slot.newest).is_some() {
                self.unswept.push_back((self.number, number));
            } else {
                self.sweep(number);
            }
        }
        old_bytes
    }

    /// Gives a key a slot without a change.
    fn allocate(&mut self, key: Key, hash: u64) -> u32 {
        let slot = Slot {
            hash,
            key,
            newest: Version::new(self.number, None),
            listing: Listing::Below,
        };
        let number = if let Some(free) = self.free.pop() {
            let old = std::mem::replace(&mut self.slots[free as usize], slot);
            assert!(
                old.newest.change.is_none(),
                "a free slot must have no change"
            );
            free
        } else {
            self.slots.push(slot);
            u32::try_from(self.slots.len() - 1).expect("the limit of changes allows fewer rows")
        };
        let rehash = |slot: &u32| self.slots[*slot as usize].hash;
        self.index.insert_unique(hash, number, rehash);
        number
    }

    fn list(&mut self, number: u32, listing: Listing) {
        let slot = &mut self.slots[number as usize];
        match std::mem::replace(&mut slot.listing, listing) {
            Listing::Below => None,
            Listing::Added => self.added.remove(&slot.key),
            Listing::Retired => self.retired.remove(&slot.key),
        };
        let other = match listing {
            Listing::Below => None,
            Listing::Added => self.added.insert(slot.key.clone(), number),
            Listing::Retired => self.retired.insert(slot.key.clone(), number),
        };
        assert!(other.is_none(), "a key must have only one slot");
    }

    /// Forgets what only older versions of a row needed: its listing, and the slot itself if it has no change.
    fn sweep(&mut self, number: u32) {
        if self.slots[number as usize].listing == Listing::Retired {
            self.list(number, Listing::Below);
        }
        let slot = &mut self.slots[number as usize];
        if slot.newest.change.is_none()
            && let Ok(entry) = self.index.find_entry(slot.hash, |other| *other == number)
        {
            entry.remove();
            slot.key = Key::default();
            self.free.push(number);
        }
    }
}

/// An iteration over [`Changes`]. It copies a few rows at a time, so that the writer need not wait until it ends.
pub(crate) struct Added<'a> {
    changes: &'a Changes,
    keys: Remaining,
    rows: VecDeque<(Key, Change)>,
    /// How many keys to read next; 0 at the end.
    rows_next: usize,
}

impl Added<'_> {
    /// Moves the accepted rows that it has copied already into a batch.
    pub(crate) fn fill(&mut self, batch: &mut Batch, accepts: Accepts<'_>) {
        while batch.has_room()
            && let Some((key, Some(row))) = self
                .rows
                .pop_front_if(|(key, row)| row.is_some() && accepts(key))
        {
            batch.rows.push((key, row));
        }
    }

    /// Copies the next rows.
    fn load(&mut self) {
        let (count, reverse) = (std::mem::take(&mut self.rows_next), self.keys.reverse);
        let Some(bounds) = self.keys.keys() else {
            return;
        };
        let table = self.changes.shared.table.read();
        let mut listed = Vec::new();
        // Keys move between the two lists, so both are read under one lock.
        let retired = self.changes.version.as_ref().map(|_| &table.retired);
        for list in [Some(&table.added), retired].into_iter().flatten() {
            let range = list.range::<Key, _>(bounds);
            let sorted = listed.len();
            if reverse {
                listed.extend(range.rev().take(count));
            } else {
                listed.extend(range.take(count));
            }
            if (1..listed.len()).contains(&sorted) {
                listed.sort_by(|one, other| {
                    if reverse {
                        other.cmp(one)
                    } else {
                        one.cmp(other)
                    }
                });
                listed.truncate(count);
            }
        }
        if let Some((last, _)) = listed.get(count - 1) {
            self.keys.pass(Key::clone(last));
            self.rows_next = (4 * count).min(ROWS_MAX);
        }
        // Copying a row takes an atomic instruction, which would wait for each cache miss in turn.
        for (_, slot) in &listed {
            if let Some(Some(row)) = &table.slots[**slot as usize].newest.change {
                row.value.touch();
            }
        }
        self.rows.reserve(listed.len());
        self.rows
            .extend(listed.into_iter().filter_map(|(key, slot)| {
                let newest = &table.slots[*slot as usize].newest;
                let version = table.undo.at(newest, self.changes.number())?;
                Some((key.clone(), version.change.clone()?))
            }));
    }
}

impl Iterator for Added<'_> {
    type Item = (Key, Change);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.rows.pop_front() {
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
    use crate::Revision;

    /// So large that the undo log is often compacted.
    const LARGE_BYTES: usize = 1 << 16;

    type Model = BTreeMap<Vec<u8>, Change>;

    fn rows(rows: impl IntoIterator<Item = (Key, Change)>) -> Vec<(Vec<u8>, Change)> {
        let rows = rows.into_iter();
        rows.map(|(key, change)| (key.to_vec(), change)).collect()
    }

    fn remove(changes: &mut Changes, key: Key) {
        let hint = Hint::of(&key);
        changes.writing().put(key, hint, None, true);
    }

    fn is_added(key: &[u8]) -> bool {
        !key[0].is_multiple_of(3)
    }

    /// Checks everything that can be read from `changes` against `model`.
    fn assert_same(changes: &Changes, model: &Model, random: &mut Pcg64) {
        let mut expected: Vec<_> = model.clone().into_iter().collect();
        assert_eq!(rows(changes.all()), expected);
        let (start, end) = ([random.next_u32() as u8], [random.next_u32() as u8]);
        expected.retain(|(key, _)| is_added(key) && (&start[..]..&end[..]).contains(&&key[..]));
        for reverse in [false, true] {
            let mut added = rows(changes.added(Remaining::new(&start, &end, reverse)));
            added.retain(|(key, _)| is_added(key));
            assert_eq!(added, expected);
            expected.reverse();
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
                    remove(&mut changes, key.as_slice().into());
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
    fn a_hint_of_a_slot_that_another_key_has_taken_is_ignored() {
        // Keys that differ only behind their sort prefixes.
        let [one, other] = [40, 41].map(|length| Key::from(vec![1; length]));
        let (mut changes, row) = (Changes::default(), Some(Row::default()));
        changes.insert(one.clone(), row.clone(), true);
        let hint = changes.reading().find(&one, Sought::new(&one).hash).1;
        remove(&mut changes, one.clone());
        changes.insert(other.clone(), row.clone(), true);
        changes.writing().put(one.clone(), hint, Some(None), true);
        assert_eq!(changes.all(), [(one, None), (other, row)]);
    }

    #[test]
    fn prefetching_leaves_all_unchanged_keys_to_the_layers_below() {
        let mut changes = Changes::default();
        for number in 0..400_u16 {
            changes.insert(Key::from(&number.to_be_bytes()[..]), None, false);
        }
        let others = (400..1_400_u16).map(|number| Hint::of(&number.to_be_bytes()).hash);
        let mut hashes: Vec<u64> = others.collect();
        changes.prefetch(&mut hashes);
        assert_eq!(hashes.len(), 1_000);
    }

    #[test]
    fn an_old_view_does_not_walk_through_versions_that_nobody_reads() {
        let mut changes = Changes::default();
        let mut views = VecDeque::new();
        for index in 0..1_000 {
            let revision = Revision { index, position: 0 };
            let row = Row {
                revision,
                ..Row::default()
            };
            changes.insert(Key::default(), Some(row), true);
            views.push_back(changes.snapshot());
            // The first view and the two newest stay.
            if views.len() > 3 {
                views.remove(1);
            }
        }
        let table = changes.shared.table.read();
        let chain = std::iter::successors(Some(&table.slots[0].newest), |it| table.undo.before(it));
        assert_eq!(
            chain.map(|it| it.since).collect::<Vec<_>>(),
            [999, 998, 997, 0]
        );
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
        for round in 0..30 {
            let _view = changes.snapshot();
            for number in 0..100 {
                changes.insert(key(number), value(LARGE_BYTES + round), true);
            }
            // As a queue does it: what came is taken.
            changes.insert(key(1_000), value(1), true);
            let _view = changes.snapshot();
            remove(&mut changes, key(1_000));
        }
        assert_eq!(oldest.all().len(), 0);
        let kept = changes.kept_bytes();
        assert!(kept < 1_000 * LARGE_BYTES, "an old view keeps {kept} bytes");
        drop(oldest);
        let _view = changes.snapshot();
        assert_eq!(changes.kept_bytes(), 0);
        let table = changes.shared.table.read();
        assert_eq!((table.index.len(), table.added.len()), (100, 100));
        assert_eq!((table.retired.len(), table.unswept.len()), (0, 0));
        assert_eq!(size_of::<Slot>(), 128);
    }
}
