//! Reads rows through all layers, the newest first.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use redb::ReadOnlyTable;

use super::changes::{Changes, change_bytes};
use super::key::Sought;
use super::merge::{LayerRow, Merge, Source};
use super::row_cache::RowCache;
use super::versions::Change;
use super::{Key, Revision, Row, Table};
use crate::Fault;

/// What the running command has written so far; `None` for a removed row.
pub(crate) type Writes = BTreeMap<Key, Option<Arc<[u8]>>>;

/// The rows of one durable checkpoint: a redb read transaction, which later commits do not
/// disturb.
pub(crate) struct Base {
    rows: ReadOnlyTable<&'static [u8], &'static [u8]>,
    /// Recently used rows, in memory.
    row_cache: Arc<RowCache>,
    /// The checkpoint's number in `row_cache`.
    number: u32,
}

impl Base {
    pub(crate) fn new(rows: ReadOnlyTable<&'static [u8], &'static [u8]>) -> Self {
        Self {
            rows,
            row_cache: Arc::default(),
            number: 0,
        }
    }

    /// The rows of the next checkpoint, which has these changes.
    pub(super) fn followed_by(
        &self,
        rows: ReadOnlyTable<&'static [u8], &'static [u8]>,
        changes: &[(Key, Change)],
    ) -> Self {
        let number = self.number + 1;
        self.row_cache.update(number, changes);
        Self {
            rows,
            row_cache: Arc::clone(&self.row_cache),
            number,
        }
    }

    /// The rows of a range as stored, in key order.
    pub(crate) fn stored<'a>(
        &self,
        range: impl RangeBounds<&'a [u8]> + 'a,
    ) -> Result<redb::Range<'static, &'static [u8], &'static [u8]>, Fault> {
        Ok(self.rows.range::<&[u8]>(range)?)
    }

    fn get(&self, key: Sought<'_>) -> Result<Option<Row>, Fault> {
        if let Some(row) = self.row_cache.get(key, self.number, Clone::clone) {
            return Ok(row);
        }
        let row = match self.rows.get(key.key)? {
            Some(bytes) => Some(Row::decode(key.key, bytes.value())?.0),
            None => None,
        };
        self.row_cache.add(key, self.number, row.clone());
        Ok(row)
    }

    /// Calls `read` with the row of this key if it is in memory, or else `read_stored` with its bytes on disk, whose
    /// checksum is not verified.
    fn read<T>(
        &self,
        key: Sought<'_>,
        read: impl FnOnce(&Row) -> T,
        read_stored: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, Fault> {
        let read = |row: &Change| row.as_ref().map(read);
        if let Some(seen) = self.row_cache.get(key, self.number, read) {
            return Ok(seen);
        }
        let Some(bytes) = self.rows.get(key.key)? else {
            self.row_cache.add(key, self.number, None);
            return Ok(None);
        };
        Ok(read_stored(bytes.value()))
    }

    /// Size of the value at a key.
    fn value_bytes(&self, key: Sought<'_>) -> Result<Option<usize>, Fault> {
        let stored = |bytes: &[u8]| Some(Row::value_bytes(bytes));
        self.read(key, |row| row.value.len(), stored)
    }

    /// The revision of the row at a key.
    fn revision(&self, key: Sought<'_>) -> Result<Option<Revision>, Fault> {
        self.read(key, |row| row.revision, Row::stored_revision)
    }

    /// The keys of a span, in order, each with the change that `newer` finds for it, or else with its row here.
    fn range<F: Fn(&Key) -> Option<LayerRow>>(
        &self,
        span: Span<'_>,
        newer: F,
    ) -> Result<impl Iterator<Item = Result<LayerRow, Fault>> + use<F>, Fault> {
        let Span {
            reverse, keys_only, ..
        } = span;
        let mut range = self.rows.range::<&[u8]>(span.bounds())?;
        Ok(std::iter::from_fn(move || {
            let item = if reverse {
                range.next_back()
            } else {
                range.next()
            }?;
            Some(item.map_err(Fault::from).and_then(|(key, bytes)| {
                let key = Key::from(key.value());
                if let Some(row) = newer(&key) {
                    return Ok(row);
                }
                let row = if keys_only {
                    Row::default()
                } else {
                    Row::decode(&key, bytes.value())?.0
                };
                Ok(LayerRow {
                    key,
                    row: Some(row),
                    replicated: false,
                })
            }))
        }))
    }
}

/// A consistent state: the rows of `base`, overlaid by `frozen`, overlaid by `active`.
pub(crate) struct Layers {
    pub(crate) active: Changes,
    pub(crate) frozen: Option<Changes>,
    pub(crate) base: Arc<Base>,
}

/// What a key had before a write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Old {
    /// Size of the value, if there was a row.
    pub(crate) value_bytes: Option<usize>,
    /// Whether the key has changed since the last checkpoint.
    changed: bool,
}

/// The size that a command's writes count towards the limits.
pub(crate) fn writes_bytes(writes: &Writes) -> u64 {
    writes
        .iter()
        .map(|(key, write)| change_bytes(key, write.as_ref().map_or(0, |value| value.len())))
        .sum()
}

/// A range of keys: `start` inclusive, `end` exclusive.
#[derive(Clone, Copy)]
pub(crate) struct Span<'a> {
    pub(crate) start: &'a [u8],
    pub(crate) end: &'a [u8],
    pub(crate) reverse: bool,
    /// Values are not needed: those on disk are neither copied nor verified.
    pub(crate) keys_only: bool,
}

impl<'a> Span<'a> {
    /// From the first key to the last, with values.
    pub(crate) fn new(start: &'a [u8], end: &'a [u8]) -> Self {
        Self {
            start,
            end,
            reverse: false,
            keys_only: false,
        }
    }

    fn bounds(self) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
        (Bound::Included(self.start), Bound::Excluded(self.end))
    }
}

impl Layers {
    pub(crate) fn new(base: Arc<Base>) -> Self {
        Self {
            active: Changes::default(),
            frozen: None,
            base,
        }
    }

    /// The state as it is now, for reading.
    pub(crate) fn snapshot(&self) -> Self {
        Self {
            active: self.active.snapshot(),
            frozen: self.frozen.as_ref().map(Changes::snapshot),
            base: Arc::clone(&self.base),
        }
    }

    /// Size of the changes since the last checkpoint, the same on every replica.
    pub(crate) fn overlay_bytes(&self) -> u64 {
        self.active.bytes()
    }

    /// Size of the values that were replaced since the last checkpoint and that views may still read.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.active.kept_bytes()
    }

    /// Makes the changes since the last checkpoint the frozen ones, and returns them.
    pub(crate) fn freeze(&mut self) -> Changes {
        let next = Changes::after(&self.active);
        let changes = std::mem::replace(&mut self.active, next).snapshot();
        self.frozen = Some(changes.snapshot());
        changes
    }

    /// Undoes [`Self::freeze`], if nobody writes the frozen changes to disk: joins them with the later ones.
    pub(crate) fn unfreeze(&mut self) {
        if let Some(frozen) = self.frozen.take() {
            let mut changes = frozen.go_on();
            changes.extend(&self.active);
            self.active = changes;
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

    /// Brings those of these rows that are in memory into the processor's cache. Finding a row takes three cache misses in a
    /// row; in a short loop, those of many rows overlap.
    pub(crate) fn prefetch(&self, keys: &[Key]) {
        let mut keys: Vec<_> = keys.iter().map(|key| Sought::new(key)).collect();
        self.active.prefetch(&mut keys);
        self.base.row_cache.prefetch(&keys);
    }

    /// The row at `key`.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Row>, Fault> {
        let key = Sought::new(key);
        match self.change(key, Clone::clone) {
            Some(row) => Ok(row),
            None => self.base.get(key),
        }
    }

    /// Size of the value that this key had at the last checkpoint, if it had one.
    fn value_bytes_then(&self, key: Sought<'_>) -> Result<Option<usize>, Fault> {
        match self.frozen(key, value_bytes) {
            Some(bytes) => Ok(bytes),
            None => self.base.value_bytes(key),
        }
    }

    /// What the keys have that a command has written, in the order of its writes.
    pub(crate) fn before(&self, writes: &Writes) -> Result<Vec<Old>, Fault> {
        let old = |key: &Key| -> Result<Old, Fault> {
            let key = Sought::new(key);
            let changed = self.active.get(key, value_bytes);
            Ok(Old {
                value_bytes: match changed {
                    Some(bytes) => bytes,
                    None => self.value_bytes_then(key)?,
                },
                changed: changed.is_some(),
            })
        };
        writes.keys().map(old).collect()
    }

    /// When the row at `key` was written, if there is one.
    pub(crate) fn revision(&self, key: &[u8]) -> Result<Option<Revision>, Fault> {
        let key = Sought::new(key);
        match self.change(key, |row| row.as_ref().map(|row| row.revision)) {
            Some(revision) => Ok(revision),
            None => self.base.revision(key),
        }
    }

    /// The value at `key`, as the command that made `writes` sees it.
    pub(crate) fn get_with(&self, writes: &Writes, key: &[u8]) -> Result<Option<Arc<[u8]>>, Fault> {
        match writes.get(key) {
            Some(write) => Ok(write.clone()),
            None => Ok(self.get(key)?.map(|row| row.value)),
        }
    }

    /// Existing rows of a span, in order, as the command that made `writes` sees them. Rows that
    /// the command wrote itself carry the default revision.
    pub(crate) fn scan<'a>(
        &'a self,
        writes: &'a Writes,
        span: Span<'_>,
    ) -> Result<Merge<'a>, Fault> {
        if span.start >= span.end {
            return Ok(Merge::new(Vec::new(), span.reverse));
        }
        let bounds = span.bounds();
        let mut sources: Vec<Source<'a>> = Vec::with_capacity(4);
        if !writes.is_empty() {
            let range = writes.range::<[u8], _>(bounds).map(|(key, write)| {
                let row = write.as_ref().map(|value| Row {
                    revision: Revision::default(),
                    value: Arc::clone(value),
                });
                Ok(LayerRow {
                    key: Key::clone(key),
                    row,
                    replicated: true,
                })
            });
            sources.push(directed(range, span.reverse));
        }
        // Each layer lists only the keys that may be missing below it. For keys that a lower layer lists, the layers
        // above are asked for a newer change.
        let active = Some(&self.active).filter(|active| !active.is_empty());
        let newest = move |key: &Key| change_in(active?, key, true);
        if let Some(active) = active {
            let added = active.added(bounds, span.reverse);
            sources.push(Box::new(added.map(|(key, row)| {
                let replicated = true;
                Ok(LayerRow {
                    key,
                    row,
                    replicated,
                })
            })));
        }
        // How rows are spread over the layers below depends on when this node has finished writing the checkpoint.
        let frozen = self.frozen.as_ref().filter(|frozen| !frozen.is_empty());
        if let Some(frozen) = frozen {
            let added = frozen.added(bounds, span.reverse);
            sources.push(Box::new(added.map(move |(key, row)| {
                let replicated = false;
                Ok(newest(&key).unwrap_or(LayerRow {
                    key,
                    row,
                    replicated,
                }))
            })));
        }
        let newer = move |key: &Key| newest(key).or_else(|| change_in(frozen?, key, false));
        sources.push(Box::new(self.base.range(span, newer)?));
        Ok(Merge::new(sources, span.reverse))
    }

    /// Existing rows of a span, in order.
    pub(crate) fn rows(&self, span: Span<'_>) -> Result<Merge<'_>, Fault> {
        static NONE: Writes = Writes::new();
        self.scan(&NONE, span)
    }

    /// All rows of a table, in order.
    pub(crate) fn table(&self, table: Table) -> Result<Merge<'_>, Fault> {
        let (start, end) = table.bounds();
        self.rows(Span::new(&start, &end))
    }

    /// Whether there is a row from `start` on and before `end`.
    pub(crate) fn has_rows(&self, start: &[u8], end: &[u8]) -> Result<bool, Fault> {
        let span = Span {
            keys_only: true,
            ..Span::new(start, end)
        };
        Ok(self.rows(span)?.next().transpose()?.is_some())
    }

    /// Makes a command's writes part of the state.
    pub(crate) fn merge(&mut self, writes: Writes, revision: Revision) -> Result<(), Fault> {
        let before = self.before(&writes)?;
        self.merge_over(&before, writes, revision)
    }

    /// As [`Self::merge`], if it is known what the keys had [before](Self::before).
    pub(crate) fn merge_over(
        &mut self,
        before: &[Old],
        writes: Writes,
        revision: Revision,
    ) -> Result<(), Fault> {
        for ((key, write), old) in writes.into_iter().zip(before) {
            let was_there = if old.changed {
                // This matters only if the row is removed.
                write.is_none() && self.value_bytes_then(Sought::new(&key))?.is_some()
            } else {
                old.value_bytes.is_some()
            };
            match write {
                Some(value) => {
                    let row = Row { revision, value };
                    self.active.insert(key, Some(row), !was_there);
                }
                // A row that was added and removed since the checkpoint leaves no trace. Otherwise a scan over the
                // front of a queue, or over timers, would step over every row that was ever there.
                None if was_there => self.active.insert(key, None, false),
                None => self.active.remove(key),
            }
        }
        Ok(())
    }

    /// Sets or removes one row outside of any command's scope.
    pub(crate) fn set(&mut self, key: Key, value: Option<Arc<[u8]>>, revision: Revision) {
        let change = value.map(|value| Row { revision, value });
        self.active.insert(key, change, true);
    }
}

/// The change of a key in a layer, if there is one.
fn change_in(changes: &Changes, key: &Key, replicated: bool) -> Option<LayerRow> {
    let row = changes.get(Sought::new(key), Clone::clone)?;
    let key = Key::clone(key);
    Some(LayerRow {
        key,
        row,
        replicated,
    })
}

fn value_bytes(change: &Change) -> Option<usize> {
    change.as_ref().map(|row| row.value.len())
}

fn directed<'a, I>(range: I, reverse: bool) -> Source<'a>
where
    I: DoubleEndedIterator<Item = Result<LayerRow, Fault>> + 'a,
{
    if reverse {
        Box::new(range.rev())
    } else {
        Box::new(range)
    }
}
