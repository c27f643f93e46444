//! Writes a row together with its index entries.

use core::sync::atomic::{AtomicU32, Ordering};

use super::{AnyTable, IndexInfo, KeyText, Row, row_key};
use crate::state::State;
use crate::{ReadWrite, Rejection, Result};

/// Counts the calls of [`store`] and [`remove`]. Only differences within one command matter.
static WRITES: AtomicU32 = AtomicU32::new(0);

/// A number that changes with every write to a table.
pub(super) fn writes() -> u32 {
    WRITES.load(Ordering::Relaxed)
}

/// The keys that one row takes in the state.
pub(super) struct Keys {
    pub(super) row: Vec<u8>,
    /// One for each index.
    pub(super) entries: Vec<Entry>,
}

pub(super) struct Entry {
    pub(super) key: Vec<u8>,
    /// The key lacks the primary key, so another row with the same values would have it too.
    is_exclusive: bool,
}

impl Keys {
    pub(super) fn of<R: Row>(row: &R) -> Self {
        let key = row_key(row);
        let entry = |(place, index): (usize, &IndexInfo)| {
            let mut entry = Vec::with_capacity(64);
            let is_complete = row.write_index_key(place, &mut entry);
            let is_exclusive = index.unique && is_complete;
            if !is_exclusive {
                entry.extend_from_slice(&key[R::PREFIX.len()..]);
            }
            Entry {
                key: entry,
                is_exclusive,
            }
        };
        let entries = R::TABLE.indexes.iter().enumerate().map(entry).collect();
        Self { row: key, entries }
    }
}

/// Writes a row in the place of `old`. If it is a duplicate, nothing is written.
pub(super) fn store(table: &AnyTable, old: Option<&Keys>, new: &Keys, row: &[u8]) -> Result<()> {
    let state = State::<ReadWrite>::new();
    let moved = old.filter(|old| old.row != new.row);
    if new.entries.is_empty() && moved.is_none() {
        WRITES.fetch_add(1, Ordering::Relaxed);
        state.put(&new.row, row);
        return Ok(());
    }
    let primary_key = table.primary_key(&new.row);
    let mut batch = Vec::with_capacity(2 + 2 * new.entries.len());
    if let Some(old) = moved {
        check_free(table, &new.row)?;
        batch.push((&*old.row, None));
    }
    batch.push((&*new.row, Some(row)));
    for (place, entry) in new.entries.iter().enumerate() {
        let old_key = old.map(|old| &*old.entries[place].key);
        if old_key != Some(&entry.key) {
            if entry.is_exclusive
                && let Some(owner) = state.get(&entry.key)
            {
                return Err(duplicate_in_index(table, place, &owner));
            }
            batch.extend(old_key.map(|key| (key, None)));
        } else if moved.is_none() {
            continue;
        }
        batch.push((&entry.key, Some(primary_key)));
    }
    WRITES.fetch_add(1, Ordering::Relaxed);
    state.write_batch(&batch);
    Ok(())
}

pub(super) fn remove(old: &Keys) {
    let entries = old.entries.iter().map(|entry| &entry.key);
    let keys = entries.chain([&old.row]);
    let batch: Vec<_> = keys.map(|key| (key.as_slice(), None)).collect();
    WRITES.fetch_add(1, Ordering::Relaxed);
    State::<ReadWrite>::new().write_batch(&batch);
}

/// Fails if there is a row with this key.
pub(super) fn check_free(table: &AnyTable, key: &[u8]) -> Result<()> {
    if !State::<ReadWrite>::new().contains(key) {
        return Ok(());
    }
    let (name, key) = (table.name, KeyText(table.primary_key(key), table.key_texts));
    let message = format!("the table '{name}' has a row with the key '{key}' already");
    Err(Rejection::new("duplicate", message))
}

/// The message leaves the values out: they may be secret.
#[cold]
fn duplicate_in_index(table: &AnyTable, index: usize, owner: &[u8]) -> Rejection {
    let message = format!(
        "the row '{}' of the table '{}' has the same values in the unique index '{}'",
        KeyText(owner, table.key_texts),
        table.name,
        table.indexes[index].name
    );
    Rejection::new("duplicate", message)
}
