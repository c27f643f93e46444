//! Reads many rows for a data tool. Rows on disk are lent from their blocks, and none enters the row cache.

use std::iter::Peekable;

use crate::lsm::{Caching, KeyRange};
use crate::memtable::versions::Change;
use crate::memtable::{Added, Changes};
use crate::row::key::{Remaining, Sought};
use crate::tree::Stored;
use crate::{Fault, Key, Layers, Revision, Row};

impl Layers {
    /// As [`Self::get`], without the row cache.
    pub fn get_uncached(&self, key: &[u8]) -> Result<Option<Row>, Fault> {
        if let Some(change) = change_in([&self.active].into_iter().chain(&self.frozen), key) {
            return Ok(change);
        }
        let stored = self.base.tree.load().get(key)?;
        stored.map(Stored::read).transpose()
    }

    /// Visits the rows from `start` on and before `end`, until `visit` returns false. A long scan bypasses the block cache.
    pub fn visit(
        &self,
        [start, end]: [&[u8]; 2],
        reverse: bool,
        is_long: bool,
        mut visit: impl FnMut(&[u8], Revision, &[u8]) -> bool,
    ) -> Result<(), Fault> {
        let layers: Vec<_> = [&self.active].into_iter().chain(&self.frozen).collect();
        let keys = Remaining::new(start, end, reverse);
        let mut added = AddedKeys {
            lists: layers
                .iter()
                .map(|it| it.added(keys.clone()).peekable())
                .collect(),
            layers: &layers,
            reverse,
        };
        let keys = KeyRange {
            start: start.into(),
            end: Some(end.into()),
            reverse,
            caching: if is_long {
                Caching::Bypass
            } else {
                Caching::Use
            },
        };
        let mut next = added.next();
        let mut goes_on = self
            .base
            .tree
            .load_full()
            .visit(keys, |key, revision, value| {
                while let Some((earlier, change)) =
                    next.take_if(|(it, _)| **it == *key || (**it < *key) != reverse)
                {
                    if *earlier != *key
                        && change.is_some_and(|row| !visit(&earlier, row.revision, &row.value))
                    {
                        return false;
                    }
                    next = added.next();
                }
                match change_in(layers.iter().copied(), key) {
                    None => visit(key, revision, value),
                    Some(change) => change.is_none_or(|row| visit(key, row.revision, &row.value)),
                }
            })?;
        while goes_on && let Some((key, change)) = next {
            goes_on = change.is_none_or(|row| visit(&key, row.revision, &row.value));
            next = added.next();
        }
        Ok(())
    }
}

/// The change of a key in the first of these layers that has one.
fn change_in<'a>(mut layers: impl Iterator<Item = &'a Changes>, key: &[u8]) -> Option<Change> {
    let key = Sought::new(key);
    layers.find_map(|layer| layer.get(key, Clone::clone))
}

/// The keys that may be missing on disk, in order, each with its newest change.
struct AddedKeys<'a> {
    /// The newest first.
    layers: &'a [&'a Changes],
    lists: Vec<Peekable<Added<'a>>>,
    reverse: bool,
}

impl AddedKeys<'_> {
    fn next(&mut self) -> Option<(Key, Change)> {
        let heads = self.lists.iter_mut().enumerate();
        let heads = heads.filter_map(|(layer, list)| Some((layer, &list.peek()?.0)));
        let (layer, _) = heads.min_by(|a, b| {
            if self.reverse {
                b.1.cmp(a.1)
            } else {
                a.1.cmp(b.1)
            }
        })?;
        let (key, change) = self.lists[layer].next()?;
        for older in &mut self.lists[layer + 1..] {
            older.next_if(|(other, _)| *other == key);
        }
        let newer = change_in(self.layers[..layer].iter().copied(), &key);
        Some((key, newer.unwrap_or(change)))
    }
}
