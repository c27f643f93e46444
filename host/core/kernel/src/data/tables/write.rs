//! Writes a row together with its index entries.

use hostd_protocol::cause::RejectionCause;
use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::Layout;
use hostd_store::{Key, Value};

use super::access::{ENTRY_FUEL, KEY_FUEL, Rules, Scratch, Stop, Tables, spend};
use super::refusals;

/// So many steps of a row's check cost one unit of fuel. Fixed by the cluster version.
const STEPS_PER_FUEL: usize = 8;

/// Which row a new one may replace.
#[derive(Clone, Copy)]
pub enum Mode<'a> {
    /// None.
    Insert,
    /// The one with its primary key.
    Put,
    /// The one at this [`Tables::key`].
    Replace(&'a Key),
}

impl Tables<'_> {
    /// Checks a row, and returns where it belongs.
    #[inline]
    pub(crate) fn key_of(&mut self, table: &Layout, row: &[u8]) -> Result<Key, Stop> {
        self.check(table, row)?;
        Ok(Key::from_buffer(&mut self.scratch.key))
    }

    /// Checks a row, and leaves its key and the positions of its fields in the scratch memory.
    fn check(&mut self, table: &Layout, row: &[u8]) -> Result<(), Stop> {
        if row.len() as u64 > self.limits.value_bytes_max {
            return Err(refusals::large_row(table, row, self.limits).into());
        }
        self.begin_key(table.prefix());
        let Scratch { key, new, .. } = &mut *self.scratch;
        let unreadable = |invalid| refusals::unreadable(table, &invalid);
        let steps = table.check(row, new).map_err(unreadable)?;
        spend(&mut self.fuel, steps / STEPS_PER_FUEL)?;
        table
            .push_primary_key((row, new), key)
            .map_err(unreadable)?;
        let bytes = key.len() - self.space.len();
        if bytes as u64 > self.limits.key_bytes_max {
            return Err(
                refusals::large_key(table, &table.orders[0], bytes, row, self.limits).into(),
            );
        }
        Ok(())
    }

    /// Stores a row, and returns its key.
    pub fn write(&mut self, table: &Layout, row: &[u8], mode: Mode<'_>) -> Result<Key, Stop> {
        self.check(table, row)?;
        if self.scratch.rules != Rules::Unguarded {
            if let Some(field) = table.field_with_nan(row) {
                self.scratch.mistake = Some(refusals::nan(table, field));
            } else if !table.can_reply(row, self.limits.reply_bytes_max as usize) {
                self.scratch.mistake = Some(refusals::beyond_replies(table));
            }
        }
        let (key, value) = (Key::from_buffer(&mut self.scratch.key), Some(row.into()));
        let replaced = match mode {
            Mode::Insert => None,
            Mode::Put => Some(&key),
            Mode::Replace(key) => Some(key),
        };
        let stays = matches!(mode, Mode::Put) || replaced == Some(&key);
        if !stays && self.read(&key, false)?.is_some() {
            let (name, key) = (
                &table.table().name,
                table.key_text(self.primary_key(table, &key)),
            );
            let exists = RejectionCause::RowExists {
                table: name,
                key: &key,
            };
            return Err(Stop::Duplicate(exists.to_string()));
        }
        if table.orders.len() > 1 {
            let old = replaced
                .map(|key| self.read(key, true))
                .transpose()?
                .flatten();
            self.update_entries(table, replaced.zip(old.as_deref()), Some((&key, row)))?;
        }
        if let Some(moved) = replaced.filter(|_| !stays)
            && self.read(moved, true)?.is_some()
        {
            self.set(moved.clone(), None)?;
            self.scratch.moved.insert(moved.clone());
            if self.scratch.notes_writes {
                self.scratch.loops.arrived.insert(key.clone());
            }
        }
        self.set(key.clone(), value)?;
        Ok(key)
    }

    /// Removes the row at a [`Self::key`], and returns it.
    pub fn delete(&mut self, table: &Layout, key: &Key) -> Result<Option<Value>, Stop> {
        let Some(old) = self.read(key, true)? else {
            return Ok(None);
        };
        if table.orders.len() > 1 {
            self.update_entries(table, Some((key, &old)), None)?;
        }
        self.set(key.clone(), None)?;
        Ok(Some(old))
    }

    /// As [`Self::delete`], in a command that can still run queries before the cascade.
    pub(super) fn delete_for_plugin(
        &mut self,
        table: &Layout,
        key: &Key,
    ) -> Result<Option<Value>, Stop> {
        let row = self.delete(table, key)?;
        if table.has_cascades && row.is_some() {
            self.scratch.premature.note_deletion(key);
        }
        Ok(row)
    }

    /// Takes the next number of a table's sequence that is not the primary key of a row.
    pub(super) fn next_id(&mut self, table: &Layout) -> Result<i64, Stop> {
        let mut taken = self.advance_sequence(table, |last| last.checked_add(1))?;
        if self.scratch.rules == Rules::Unguarded || !self.has_id(table, taken)? {
            return Ok(taken);
        }
        // Doubling and halving passes a million imported rows in forty reads.
        let (mut step, mut free) = (1i64, taken.saturating_add(1));
        while free < i64::MAX && self.has_id(table, free)? {
            (taken, step) = (free, step.saturating_mul(2));
            free = taken.saturating_add(step);
        }
        while free - taken > 1 {
            let middle = taken.midpoint(free);
            *if self.has_id(table, middle)? {
                &mut taken
            } else {
                &mut free
            } = middle;
        }
        self.advance_sequence(table, |_| (free < i64::MAX).then_some(free))
    }

    fn has_id(&mut self, table: &Layout, id: i64) -> Result<bool, Stop> {
        self.begin_key(table.prefix());
        if !table.push_id(id, &mut self.scratch.key) {
            return Ok(false);
        }
        let key = Key::from_buffer(&mut self.scratch.key);
        // An insert is likely to follow, which then finds the answer in the cache.
        Ok(self.read(&key, true)?.is_some())
    }

    /// Moves a table's sequence to what `next` makes of its last id, and returns that.
    pub fn advance_sequence(
        &mut self,
        table: &Layout,
        next: impl FnOnce(i64) -> Option<i64>,
    ) -> Result<i64, Stop> {
        self.begin_key(&table.table().sequence_key());
        let key = Key::from(&self.scratch.key[..]);
        let stored = self.read(&key, true)?;
        let last = stored.map_or(Some(0), |last| {
            last[..].try_into().ok().map(i64::from_le_bytes)
        });
        let next = last.and_then(next).ok_or_else(|| {
            let message = format!("the table '{}' has no further id", table.table().name);
            Rejection::new(RejectionCode::Trapped, message)
        })?;
        if last != Some(next) {
            self.set(key, Some(next.to_le_bytes()[..].into()))?;
        }
        Ok(next)
    }

    /// Returns whether the command had not written this key yet. The bytes of a row are paid for when it is handed over.
    #[inline]
    fn set(&mut self, key: Key, value: Option<Value>) -> Result<bool, Stop> {
        spend(&mut self.fuel, KEY_FUEL + key.len())?;
        if self.scratch.notes_writes {
            self.note_write(&key, value.is_none());
        }
        Ok(self.writes.insert(key, value).is_none())
    }

    #[inline(never)]
    fn note_write(&mut self, key: &Key, is_removal: bool) {
        self.scratch.loops.note(key, self.writes);
        if is_removal {
            self.scratch.premature.note_removal(key);
        }
    }

    /// Replaces the entries of one row by those of another, which [`Self::check`] has just checked.
    #[hostd_planted::site("keep-old-entries")]
    fn update_entries(
        &mut self,
        table: &Layout,
        old: Option<(&Key, &[u8])>,
        new: Option<(&Key, &[u8])>,
    ) -> Result<(), Stop> {
        let old = old.map(|(key, row)| (self.primary_key(table, key), row));
        let new = new.map(|(key, row)| (self.primary_key(table, key), row));
        let stays = old.zip(new).is_some_and(|(old, new)| old.0 == new.0);
        self.find_entries(table, old, new, stays)?;
        let mut removed = std::mem::take(&mut self.scratch.removed);
        let mut added = std::mem::take(&mut self.scratch.added);
        removed.sort_unstable();
        added.sort_unstable();
        added.dedup();
        for (entry, unique) in &added {
            if let Some(index) = unique
                && removed.binary_search(entry).is_err()
                && let Some(owner) = self.read(entry, false)?
                && old.is_none_or(|(own, _)| *own != *owner)
            {
                let refined = table.orders[*index + 1].refined.as_ref();
                let owner = if self.scratch.hides_keys {
                    "another row".into()
                } else {
                    format!("the row '{}'", table.key_text(&owner))
                };
                let table = table.table();
                return Err(Stop::Duplicate(format!(
                    "{owner} of the table '{}' has the same values in the unique index '{}'{}",
                    table.name,
                    table.indexes[*index].name,
                    refined.map(|it| format!(" on {it}")).unwrap_or_default()
                )));
            }
        }
        for entry in &removed {
            if added
                .binary_search_by(|(other, _)| other.cmp(entry))
                .is_err()
            {
                self.set(entry.clone(), None)?;
            }
        }
        let value = new.map(|(primary_key, _)| Value::from(primary_key));
        for (entry, unique) in added.drain(..) {
            if stays && removed.binary_search(&entry).is_ok() {
                continue;
            }
            let is_first = self.set(entry.clone(), value.clone())?;
            // It has the primary key of a row that did not exist.
            if is_first && !stays && unique.is_none() {
                self.layers.note_absent(&entry);
            }
        }
        (self.scratch.removed, self.scratch.added) = (removed, added);
        if table.orders.iter().any(|order| order.depth.is_some()) {
            self.update_totals(table, old.map(|it| it.1), new.map(|it| it.1))?;
        }
        Ok(())
    }

    /// Collects the entries of two rows, each given with its primary key, in the indexes in which they differ.
    #[hostd_planted::site("stay-in-partial-index")]
    fn find_entries(
        &mut self,
        table: &Layout,
        old: Option<(&[u8], &[u8])>,
        new: Option<(&[u8], &[u8])>,
        stays: bool,
    ) -> Result<(), Stop> {
        self.begin_key(&[]);
        let (scratch, outside) = (&mut *self.scratch, self.space.len());
        scratch.removed.clear();
        scratch.added.clear();
        // A stored row that cannot be read has no entries. It can still be replaced or deleted.
        let old = old.filter(|(_, row)| table.split(row, &mut scratch.old).is_ok());
        for (number, order) in table.orders[1..].iter().enumerate() {
            if let (true, Some((_, old)), Some((_, new))) = (stays, old, new)
                && order.is_same((old, &scratch.old), (new, &scratch.new))
            {
                continue;
            }
            let (mut fuel, byte_fuel) = (order.condition_steps, 1 + order.fold_steps);
            if let Some((primary_key, row)) = old {
                scratch.key.truncate(outside);
                let _ = table.entries(
                    order,
                    (row, &scratch.old),
                    primary_key,
                    &mut scratch.key,
                    |entry, _| {
                        fuel += ENTRY_FUEL + byte_fuel * entry.len();
                        scratch.removed.push(entry.into());
                    },
                );
            }
            if let Some((primary_key, row)) = new {
                scratch.key.truncate(outside);
                let mut longest = 0;
                let found = table.entries(
                    order,
                    (row, &scratch.new),
                    primary_key,
                    &mut scratch.key,
                    |entry, is_exclusive| {
                        fuel += ENTRY_FUEL + byte_fuel * entry.len() + primary_key.len();
                        longest = longest.max(entry.len() - outside);
                        scratch
                            .added
                            .push((entry.into(), is_exclusive.then_some(number)));
                    },
                );
                if longest as u64 > self.limits.key_bytes_max {
                    return Err(refusals::large_key(table, order, longest, row, self.limits).into());
                }
                found.map_err(|invalid| refusals::long_list(table, &invalid))?;
            }
            spend(&mut self.fuel, fuel)?;
        }
        Ok(())
    }
}
