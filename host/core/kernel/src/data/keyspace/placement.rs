//! Finds the key space of a database's key. A table or a collection can *move* to another one, under the same keys, and so
//! is replaced at once while all other rows stay. A table takes its sequence and its index entries along.
//!
//! What it leaves behind is deleted later, and must never be read.

use std::ops::Bound;

use hostd_schema::{COUNTER_TAG, INDEX_TAG, Layout, Layouts, SEQUENCE_TAG};
use hostd_store::{prefix_end, space_prefix};

use super::databases::{Database, Moved};

/// The first stored key of a range, and the first behind it.
pub(crate) type StoredRange = (Vec<u8>, Vec<u8>);

impl Database {
    /// The key space of a key, or of a prefix within one table. It must not be that of an index entry.
    #[inline]
    pub fn space_of(&self, key: &[u8]) -> u32 {
        if self.moved.is_empty() {
            return self.space;
        }
        self.move_of(key).map_or(self.space, |it| it.space)
    }

    /// The key space of any key.
    #[inline]
    pub(crate) fn space_of_any(&self, layouts: &Layouts, key: &[u8]) -> u32 {
        if !self.moved.is_empty()
            && key.first() == Some(&INDEX_TAG)
            && let Some((table, _)) = layouts.of_key(key)
        {
            return self.space_of(table.prefix());
        }
        self.space_of(key)
    }

    /// What the stored keys of a table begin with.
    #[inline]
    pub fn table_space(&self, table: &Layout) -> [u8; 5] {
        space_prefix(self.space_of(table.prefix()))
    }

    /// The log entry with which the table with this prefix has last moved.
    pub fn moved_at(&self, prefix: &[u8]) -> Option<u64> {
        Some(self.moved.get(prefix)?.index)
    }

    fn move_of(&self, key: &[u8]) -> Option<&Moved> {
        let until = (Bound::Unbounded, Bound::Included(key));
        let (prefix, moved) = self.moved.range::<[u8], _>(until).next_back()?;
        key.starts_with(prefix).then_some(moved)
    }

    /// Its key spaces, each once, beginning with its own.
    pub fn spaces(&self) -> impl Iterator<Item = u32> + use<> {
        let mut others: Vec<_> = self.moved.values().map(|it| it.space).collect();
        others.retain(|space| *space != self.space);
        others.sort_unstable();
        others.dedup();
        std::iter::once(self.space).chain(others)
    }

    #[inline]
    pub(crate) fn has_space(&self, space: u32) -> bool {
        self.space == space || self.moved.values().any(|it| it.space == space)
    }

    /// A stored key as the plugin knows it, if it is one of this database.
    #[inline]
    pub fn own_key<'a>(&self, row_key: &'a [u8]) -> Option<&'a [u8]> {
        if self.moved.is_empty() {
            return row_key.strip_prefix(&space_prefix(self.space));
        }
        let (prefix @ [_, number @ ..], key) = row_key.split_first_chunk::<5>()?;
        let space = match (key, u32::from_be_bytes(*number)) {
            ([INDEX_TAG, ..], space) if self.has_space(space) => space,
            _ => self.space_of(key),
        };
        (*prefix == space_prefix(space)).then_some(key)
    }

    /// Where the keys from `start` on and before `end` are stored, in their order.
    #[hostd_planted::site("scan-left-behind")]
    pub fn ranges(&self, layouts: &Layouts, start: &[u8], end: Option<&[u8]>) -> Vec<StoredRange> {
        let is_before_end = |key: &[u8]| end.is_none_or(|end| key < end);
        let mut moved: Vec<(&[u8], u32)> = Vec::new();
        if start.first() <= Some(&SEQUENCE_TAG) && is_before_end(&[COUNTER_TAG]) {
            moved.extend(
                self.moved
                    .iter()
                    .map(|(prefix, it)| (&prefix[..], it.space)),
            );
            for table in layouts.all() {
                if let Some(it) = self.moved.get(table.prefix()) {
                    moved.extend(
                        table.orders[1..]
                            .iter()
                            .map(|index| (&index.prefix[..], it.space)),
                    );
                }
            }
            moved.retain(|(prefix, _)| {
                is_before_end(prefix) && (start < *prefix || start.starts_with(prefix))
            });
            moved.sort_unstable();
        }
        let (mut ranges, mut next) = (Vec::new(), start.to_vec());
        for (prefix, space) in moved {
            for (space, until) in [(self.space, prefix), (space, &prefix_end(prefix))] {
                let until = end.map_or(until, |end| end.min(until));
                if *next < *until {
                    ranges.push(stored_range(space, &next, Some(until)));
                    next = until.to_vec();
                }
            }
        }
        if is_before_end(&next) {
            ranges.push(stored_range(self.space, &next, end));
        }
        ranges
    }
}

/// Where one key space has the keys from `start` on and before `end`.
pub(crate) fn stored_range(space: u32, start: &[u8], end: Option<&[u8]>) -> StoredRange {
    let prefix = space_prefix(space);
    let end = end.map_or_else(|| prefix_end(&prefix), |end| [&prefix, end].concat());
    ([&prefix, start].concat(), end)
}

/// What the keys of a table's rows, index entries and sequence begin with.
pub fn prefixes_of(table: &Layout) -> Vec<Vec<u8>> {
    let orders = table.orders.iter().map(|order| order.prefix[..].to_owned());
    orders.chain([table.table().sequence_key()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_each_key_once_in_order_and_nothing_that_was_left_behind() {
        let mut database = Database::new(2);
        for (prefix, space) in [
            (b"\x03j\0\0", 1),
            (b"\x06a\0\0", 3),
            (b"\x06c\0\0", 2),
            (b"\x08a\0\0", 3),
        ] {
            database
                .moved
                .insert(prefix.to_vec(), Moved { space, index: 0 });
        }
        let keys: [(&[u8], u32); 10] = [
            (b"", 2),
            (b"\x03j\0\0x", 1),
            (b"\x04", 2),
            (b"\x06a", 2),
            (b"\x06a\0\0x", 3),
            (b"\x06a\0\0y", 3),
            (b"\x06ab\0\0x", 2),
            (b"\x06c\0\0x", 2),
            (b"\x08a\0\0", 3),
            (b"\xff", 2),
        ];
        let stored = |(key, space): (&[u8], u32)| [&space_prefix(space), key].concat();
        let all: Vec<_> = (1..=3)
            .flat_map(|space| keys.map(|it| stored((it.0, space))))
            .collect();
        for key in &all {
            assert_eq!(
                database.own_key(key).is_some(),
                keys.map(stored).contains(key)
            );
        }
        for first in 0..keys.len() {
            for end in 0..=keys.len() {
                let ranges = database.ranges(
                    &Layouts::default(),
                    keys[first].0,
                    keys.get(end).map(|it| it.0),
                );
                let found = ranges.iter().flat_map(|(start, end)| {
                    all.iter().filter(move |it| (start..end).contains(it))
                });
                let expected = keys.into_iter().take(end).skip(first).map(stored);
                assert!(found.cloned().eq(expected), "{first}..{end}");
            }
        }
    }
}
