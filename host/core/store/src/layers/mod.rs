//! Reads rows through all layers, the newest first.

pub(crate) mod base;
mod footprint;
pub(crate) mod scan;
pub(crate) mod sizes;
pub(crate) mod tracking;

use std::sync::Arc;

use hashbrown::HashTable;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::memtable::versions::Change;
use crate::memtable::{Changes, Hint, change_bytes};
use crate::row::encoding::{decode, encode};
use crate::row::key::{KeyHashes, Sought};
use crate::{Base, Fault, Key, Revision, Row, Table, Value, Writes};
use footprint::Footprint;
use tracking::{ReadSet, WriteSet};

/// The most rows that a command remembers, and the size of the largest.
const SEEN_MAX: usize = 1 << 15;
const SEEN_BYTES_MAX: usize = 2 << 10;

/// Up to this many remembered rows are searched linearly, without a hash.
const SEEN_LINEAR_MAX: usize = 8;

/// A consistent state: the rows of `base`, overlaid by `frozen`, overlaid by `active`.
pub struct Layers {
    /// The changes since the last checkpoint.
    pub active: Changes,
    /// The changes of the checkpoint that is being written.
    pub frozen: Option<Changes>,
    /// The last durable checkpoint.
    pub base: Arc<Base>,
    /// While a nested call runs: what the plugins that wait for it have written, the outermost first. It lies between
    /// `active` and the call's own writes, for [`Self::get_with`] and for scans.
    pub callers: Vec<Writes>,
    /// What a live query has read so far, with its callees.
    pub reads: Option<Box<Mutex<ReadSet>>>,
    /// What was written since the last view was published. Keys are noted only while there are live queries.
    pub written: Mutex<WriteSet>,
    footprint: Footprint,
    seen: Seen,
    /// An empty write set with the memory of the last one.
    spare: Writes,
    /// A bit for each table from which a row was removed; see [`Self::take_removal`].
    removals: u64,
}

/// What a key had before a write.
#[derive(Clone, Copy, Debug)]
pub struct Old {
    /// Size of the value, if there was a row.
    pub value_bytes: Option<usize>,
    /// Whether the key had a row at the last checkpoint. False if it has changed since and the write sets it again, where
    /// that does not matter.
    is_below: bool,
    hint: Hint,
}

/// The committed rows that the running command has read, so that its commit need not look them up again. Every change of
/// `active` clears them.
#[derive(Default)]
struct Seen {
    rows: Vec<SeenRow>,
    /// Positions in `rows`. Empty up to [`SEEN_LINEAR_MAX`] rows.
    index: HashTable<usize>,
}

struct SeenRow {
    key: Key,
    found: Found,
    hint: Hint,
}

/// Where a read has found a row or its absence.
enum Found {
    /// In the hinted slot of `active`, with a value of this size.
    Active(Option<usize>),
    /// Below `active`, which has no change of the key.
    Below(Option<Value>),
    /// In an unknown layer, as by a scan.
    Anywhere(Option<Value>),
}

impl Seen {
    #[inline]
    fn get(&self, key: &Key, hash: impl FnOnce() -> u64) -> Option<&SeenRow> {
        if self.index.is_empty() {
            return self.rows.iter().find(|row| row.key == *key);
        }
        let at = self.index.find(hash(), |at| self.rows[*at].key == *key)?;
        Some(&self.rows[*at])
    }

    #[inline]
    fn add(&mut self, key: &Key, found: Found, hint: Hint) {
        if self.rows.len() < SEEN_MAX {
            let key = key.clone();
            self.rows.push(SeenRow { key, found, hint });
            if self.rows.len() > SEEN_LINEAR_MAX {
                self.extend_index();
            }
        }
    }

    fn extend_index(&mut self) {
        let hash = |at: &usize| self.rows[*at].hint.hash;
        for at in self.index.len()..self.rows.len() {
            self.index.insert_unique(hash(&at), at, hash);
        }
    }

    fn clear(&mut self) {
        // Emptying a large index would cost each small command more than it saves.
        if self.rows.capacity() > 32 * (32 + self.rows.len()) {
            *self = Self::default();
        }
        self.rows.clear();
        self.index.clear();
    }
}

/// The size that a command's writes count towards the limits.
#[inline]
pub fn writes_bytes(writes: &Writes) -> u64 {
    writes
        .iter()
        .map(|(key, write)| change_bytes(key, write.as_ref().map_or(0, |value| value.len())))
        .sum()
}

impl Layers {
    /// The rows of a checkpoint, without changes.
    pub fn new(base: Arc<Base>) -> Self {
        Self {
            active: Changes::default(),
            frozen: None,
            base,
            callers: Vec::new(),
            reads: None,
            written: Mutex::default(),
            footprint: Footprint::default(),
            seen: Seen::default(),
            spare: Writes::new(),
            removals: 0,
        }
    }

    /// A writable copy of the rows. It copies all changes since the last durable checkpoint.
    #[must_use]
    pub fn copy(&self) -> Self {
        let mut copy = Self::new(Arc::clone(&self.base));
        for changes in self.frozen.iter().chain([&self.active]) {
            copy.active.extend(changes);
        }
        copy
    }

    /// Moves the rows out. Nothing may be read here until they are put back.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self::new(Arc::clone(&self.base)))
    }

    /// The state as it is now, for reading.
    pub fn snapshot(&self) -> Self {
        Self {
            active: self.active.snapshot(),
            frozen: self.frozen.as_ref().map(Changes::snapshot),
            base: Arc::clone(&self.base),
            callers: Vec::new(),
            reads: None,
            written: Mutex::default(),
            footprint: self.footprint.snapshot(),
            seen: Seen::default(),
            spare: Writes::new(),
            removals: 0,
        }
    }

    /// Whether a restart would probably read more than so many bytes to replay the entries since the last checkpoint. A state
    /// of up to twice the size does not count: many of the rows that were read share their pages there.
    pub fn replay_reads_over(&self, bytes: u64) -> bool {
        self.footprint.bytes() > bytes && self.base.tree.load().disk_bytes() > 2 * bytes
    }

    /// Counts a search below `active`. Returns the footprint if the rows that it finds count too.
    pub(crate) fn count_seek(&self, key: Sought<'_>) -> Option<&Footprint> {
        Some(&self.footprint).filter(|it| !self.active.is_snapshot() && it.seek(key))
    }

    /// Size of the changes since the last checkpoint, the same on every replica.
    #[inline]
    pub fn overlay_bytes(&self) -> u64 {
        self.active.bytes()
    }

    /// Size of the values that were replaced since the last checkpoint and that views may still read.
    pub fn kept_bytes(&self) -> usize {
        self.active.kept_bytes()
    }

    /// Makes the changes since the last checkpoint the frozen ones, and returns them.
    pub fn freeze(&mut self) -> Changes {
        let next = Changes::after(&self.active);
        let changes = std::mem::replace(&mut self.active, next).snapshot();
        self.frozen = Some(changes.snapshot());
        self.footprint = Footprint::default();
        self.forget_reads();
        changes
    }

    /// Undoes [`Self::freeze`], if nobody writes the frozen changes to disk: joins them with the later ones.
    pub fn unfreeze(&mut self) {
        if let Some(frozen) = self.frozen.take() {
            let mut changes = frozen.go_on();
            changes.extend(&self.active);
            self.active = changes;
            self.forget_reads();
        }
    }

    /// Calls `read` with the frozen change of this key, if there is one.
    fn frozen<T>(&self, key: Sought<'_>, read: impl FnOnce(&Change) -> T) -> Option<T> {
        self.frozen.as_ref()?.get(key, read)
    }

    /// Calls `read` with the newest change of this key since `base`, if there is one.
    fn change<T>(&self, key: Sought<'_>, read: impl Fn(&Change) -> T) -> Option<T> {
        self.active
            .get(key, &read)
            .or_else(|| self.frozen(key, &read))
    }

    /// Brings those of these rows that are in memory into the processor's cache. In a short loop, the cache misses of many
    /// rows overlap.
    pub fn prefetch(&self, KeyHashes(mut hashes): KeyHashes) {
        self.active.prefetch(&mut hashes);
        if let Some(frozen) = &self.frozen {
            frozen.prefetch(&mut hashes);
        }
        self.base.row_cache.prefetch(&hashes);
    }

    /// The row at `key`.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Result<Option<Row>, Fault> {
        if let Some(reads) = &self.reads {
            reads.lock().add_key(key);
        }
        let key = Sought::new(key);
        if let Some(row) = self.active.get(key, Clone::clone) {
            return Ok(row);
        }
        self.get_then(key)
    }

    /// The row that this key had at the last checkpoint.
    fn get_then(&self, key: Sought<'_>) -> Result<Option<Row>, Fault> {
        let row = match self.frozen(key, Clone::clone) {
            Some(row) => row,
            None => self.base.get(key)?,
        };
        // Filters tell that a key is absent.
        if let Some(row) = &row
            && let Some(footprint) = self.count_seek(key)
        {
            footprint.add(row.value.len());
        }
        Ok(row)
    }

    /// Size of the value that this key had at the last checkpoint, if it had one.
    fn value_bytes_then(&self, key: Sought<'_>) -> Result<Option<usize>, Fault> {
        let bytes = match self.frozen(key, value_bytes) {
            Some(bytes) => bytes,
            None => self.base.header(key)?.map(|(_, bytes)| bytes),
        };
        if bytes.is_some() {
            self.count_seek(key);
        }
        Ok(bytes)
    }

    /// Fills `all` with what the keys have that a command has written, in the order of its writes.
    pub fn before(&self, writes: &Writes, all: &mut Vec<Old>) -> Result<(), Fault> {
        all.clear();
        all.reserve(writes.len());
        let size = |value: &Option<Value>| value.as_ref().map(|value| value.len());
        let mut active = None;
        for (key, write) in writes {
            let seen = self.seen.get(key, || Sought::new(key).hash);
            let hint = seen.map_or_else(|| Hint::of(key), |row| row.hint);
            let hash = hint.hash;
            let bytes_then = || self.value_bytes_then(Sought { key, hash });
            let (value_bytes, is_active, hint) = match seen.map(|row| &row.found) {
                Some(Found::Active(bytes)) => (*bytes, true, hint),
                Some(Found::Below(value)) => (size(value), false, hint),
                found => {
                    let active = active.get_or_insert_with(|| self.active.reading());
                    let (change, hint) = active.find(key, hash);
                    let bytes = match (change, found) {
                        (Some(change), _) => value_bytes(change),
                        (None, Some(Found::Anywhere(value))) => size(value),
                        (None, _) => bytes_then()?,
                    };
                    (bytes, change.is_some(), hint)
                }
            };
            let is_below = if is_active {
                write.is_none() && bytes_then()?.is_some()
            } else {
                value_bytes.is_some()
            };
            all.push(Old {
                value_bytes,
                is_below,
                hint,
            });
        }
        Ok(())
    }

    /// When the row at `key` was written, if there is one.
    pub fn revision(&self, key: &[u8]) -> Result<Option<Revision>, Fault> {
        let key = Sought::new(key);
        match self.change(key, |row| row.as_ref().map(|row| row.revision)) {
            Some(revision) => Ok(revision),
            None => Ok(self.base.header(key)?.map(|(revision, _)| revision)),
        }
    }

    /// The value at `key`, as the command that made `writes` sees it.
    #[inline]
    pub fn get_with(&self, writes: &Writes, key: &[u8]) -> Result<Option<Value>, Fault> {
        let of_callers = || self.callers.iter().rev().find_map(|writes| writes.get(key));
        match writes.get(key).or_else(of_callers) {
            Some(write) => Ok(write.clone()),
            None => Ok(self.get(key)?.map(|row| row.value)),
        }
    }

    /// The size of what [`Self::get_with`] returns. It is for keys that are often missing, so it does not cache an absence.
    pub fn value_bytes_with(&self, writes: &Writes, key: &[u8]) -> Result<Option<usize>, Fault> {
        let of_callers = || self.callers.iter().rev().find_map(|writes| writes.get(key));
        if let Some(write) = writes.get(key).or_else(of_callers) {
            return Ok(write.as_ref().map(|value| value.len()));
        }
        if let Some(reads) = &self.reads {
            reads.lock().add_key(key);
        }
        let key = Sought::new(key);
        self.active
            .get(key, value_bytes)
            .map_or_else(|| self.value_bytes_then(key), Ok)
    }

    /// As [`Self::get_with`], for a command that may go on to write the key. If a row is not likely, its absence is not cached.
    pub fn get_for_update(
        &mut self,
        writes: &Writes,
        key: &Key,
        is_likely: bool,
    ) -> Result<Option<Value>, Fault> {
        if self.active.is_snapshot() {
            return self.get_with(writes, key);
        }
        let of_callers = || self.callers.iter().rev().find_map(|writes| writes.get(key));
        if let Some(write) = writes.get(key).or_else(of_callers) {
            return Ok(write.clone());
        }
        let sought = Sought::new(key);
        let active = self.active.reading();
        let (change, hint) = active.find(key, sought.hash);
        if let Some(change) = change {
            // A further hash table would cost as much as the one of `active`.
            if self.seen.rows.len() < SEEN_LINEAR_MAX {
                self.seen.add(key, Found::Active(value_bytes(change)), hint);
            }
            return Ok(change.as_ref().map(|row| row.value.clone()));
        }
        drop(active);
        if let Some(row) = self.seen.get(key, || hint.hash)
            && let Found::Below(value) | Found::Anywhere(value) = &row.found
        {
            return Ok(value.clone());
        }
        let value = if is_likely || self.value_bytes_then(sought)?.is_some() {
            self.get_then(sought)?.map(|row| row.value)
        } else {
            None
        };
        if value
            .as_ref()
            .is_none_or(|value| value.len() <= SEEN_BYTES_MAX)
        {
            self.seen.add(key, Found::Below(value.clone()), hint);
        }
        Ok(value)
    }

    /// Spares the commit the search for a key that the running command writes for the first time, and knows to be new.
    #[inline]
    pub fn note_absent(&mut self, key: &Key) {
        if !self.callers.iter().any(|writes| writes.contains_key(key)) {
            self.remember(key, None);
        }
    }

    /// Whether [`Self::note_scanned`] has a use for a row of a scan. Uncommitted rows have the default revision.
    #[inline]
    pub fn is_worth_noting(&self, row: &Row) -> bool {
        !self.active.is_snapshot()
            && row.revision != Revision::default()
            && row.value.len() <= SEEN_BYTES_MAX
    }

    /// Spares the running command and its commit the search for a committed row that its scan has read.
    #[inline]
    pub fn note_scanned(&mut self, key: &Key, value: Value) {
        self.remember(key, Some(value));
    }

    fn remember(&mut self, key: &Key, value: Option<Value>) {
        let hint = Hint::of(key);
        if self.seen.get(key, || hint.hash).is_none() {
            self.seen.add(key, Found::Anywhere(value), hint);
        }
    }

    /// Forgets what [`Self::get_for_update`] has remembered.
    #[inline]
    pub fn forget_reads(&mut self) {
        if !self.seen.rows.is_empty() {
            self.seen.clear();
        }
    }

    /// A write set for the next command.
    #[inline]
    pub fn empty_writes(&mut self) -> Writes {
        std::mem::take(&mut self.spare)
    }

    /// Whether a row of this table was removed since the last call.
    #[inline]
    pub fn take_removal(&mut self, table: Table) -> bool {
        let bit = self.removals & table_bit(&[table as u8]);
        self.removals ^= bit;
        bit != 0
    }

    /// Makes a command's writes part of the state.
    pub fn merge(&mut self, writes: Writes, revision: Revision) -> Result<(), Fault> {
        let mut before = Vec::new();
        self.before(&writes, &mut before)?;
        self.merge_over(&before, writes, revision);
        Ok(())
    }

    /// As [`Self::merge`], if it is known what the keys had [before](Self::before).
    #[hostd_planted::site("live-misses-removals")]
    pub fn merge_over(&mut self, before: &[Old], mut writes: Writes, revision: Revision) {
        self.forget_reads();
        let (mut active, mut before) = (self.active.writing(), before.iter());
        writes.drain(|key, write| {
            let old = before.next().expect("there is one for each write");
            self.written.get_mut().add(&key);
            let change = if let Some(value) = write {
                Some(Some(Row { revision, value }))
            } else {
                self.removals |= table_bit(&key);
                // A row that was added and removed since the checkpoint leaves no trace. Otherwise a scan over the
                // front of a queue, or over timers, would step over every row that was ever there.
                old.is_below.then_some(None)
            };
            active.put(key, old.hint, change, !old.is_below);
        });
        self.spare = writes;
    }

    /// Sets or removes one row outside of any command's scope.
    pub fn set(&mut self, key: Key, value: Option<Value>, revision: Revision) {
        self.forget_reads();
        self.written.get_mut().add(&key);
        if value.is_none() {
            self.removals |= table_bit(&key);
        }
        let change = value.map(|value| Row { revision, value });
        self.active.insert(key, change, true);
    }

    /// The decoded value at a key, if there is one.
    pub fn value<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, Fault> {
        self.get(key)?.map(|row| decode(&row.value)).transpose()
    }

    /// Encodes a value and sets it, outside of any command's scope.
    pub fn set_value<T: Serialize>(&mut self, key: Key, value: &T, revision: Revision) {
        self.set(key, Some(encode(value).into()), revision);
    }
}

fn value_bytes(change: &Change) -> Option<usize> {
    change.as_ref().map(|row| row.value.len())
}

#[inline]
fn table_bit(key: &[u8]) -> u64 {
    key.first().map_or(0, |table| 1 << (table % 64))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;

    fn bytes(length: usize) -> Key {
        vec![1; length].into()
    }

    fn before(layers: &Layers, writes: &Writes) -> Vec<(Option<usize>, bool)> {
        let mut old = Vec::new();
        layers.before(writes, &mut old).unwrap();
        old.iter().map(|it| (it.value_bytes, it.is_below)).collect()
    }

    #[test]
    fn remembered_reads_tell_a_commit_what_look_ups_would() {
        let (store, revision) = (Store::in_memory(), Revision::default());
        let mut layers = Layers::new(store.base());
        for key in (1..=24).step_by(2) {
            layers.set(bytes(key), Some(bytes(key)), revision);
        }
        drop(layers.freeze());
        for key in (1..=24).filter(|key| key % 3 > 0) {
            layers.set(bytes(key), (key % 3 == 1).then(|| bytes(50)), revision);
        }
        for count in [SEEN_LINEAR_MAX, 24] {
            for write in [None, Some(bytes(0))] {
                let writes: Writes = (1..=count).map(|key| (bytes(key), write.clone())).collect();
                let expected = before(&layers, &writes);
                for key in writes.keys() {
                    let value = layers.get_for_update(&Writes::new(), key, true).unwrap();
                    assert_eq!(value, layers.get(key).unwrap().map(|row| row.value));
                }
                assert!(layers.seen.get(&bytes(1), || Hint::of(&[1]).hash).is_some());
                assert_eq!(before(&layers, &writes), expected);

                let longer = expected[0].0.unwrap() + 1;
                layers.set(bytes(1), Some(bytes(longer)), revision);
                assert_eq!(before(&layers, &writes)[0].0, Some(longer));
            }
        }
    }
}
