//! The write set of a command: what it has written so far, in the order of the keys.

use std::borrow::Borrow;
use std::collections::{BTreeMap, btree_map};
use std::ops::{Bound, RangeBounds};
use std::{mem, slice};

use super::gaps::Fronts;
use crate::{Key, Value};

/// The new value of a row, or `None` if it is removed.
type Write = Option<Value>;

/// An ordered map. Most commands write a few rows, for which a sorted vector is the fastest.
#[derive(Clone, Debug)]
pub struct Writes(Form, pub(crate) Fronts);

#[derive(Clone, Debug)]
enum Form {
    Vector(Vec<(Key, Write)>),
    Tree(BTreeMap<Key, Write>),
}

/// The vector becomes a tree when an insertion would move more writes than this, so no order of keys takes quadratic time.
const MOVED_MAX: usize = 128;

/// Memory for more writes than this is not kept for the next command.
pub const REUSED_WRITES_MAX: usize = 1 << 10;

impl Writes {
    /// No writes.
    #[inline]
    pub const fn new() -> Self {
        Self(Form::Vector(Vec::new()), Fronts::new())
    }

    /// Number of written keys.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Vector(all) => all.len(),
            Form::Tree(all) => all.len(),
        }
    }

    /// Whether no key is written.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The write of a key, if it has one.
    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&Write>
    where
        Key: Borrow<Q>,
    {
        match &self.0 {
            Form::Vector(all) => search(all, key).ok().map(|at| &all[at].1),
            Form::Tree(all) => all.get(key),
        }
    }

    /// Whether a key is written or removed.
    #[inline]
    pub fn contains_key(&self, key: &Key) -> bool {
        self.get(key).is_some()
    }

    /// Returns the write that this one replaces.
    #[inline]
    pub fn insert(&mut self, key: Key, write: Write) -> Option<Write> {
        if write.is_some() {
            self.1.forget(&key);
        }
        let all = match &mut self.0 {
            Form::Vector(all) => all,
            Form::Tree(all) => return all.insert(key, write),
        };
        match search(all, &key) {
            Ok(at) => return Some(mem::replace(&mut all[at].1, write)),
            Err(at) if all.len() - at <= MOVED_MAX => all.insert(at, (key, write)),
            Err(_) => self.0 = Form::Tree(all.drain(..).chain([(key, write)]).collect()),
        }
        None
    }

    /// Drops the writes for which `keeps` returns false.
    pub fn retain(&mut self, mut keeps: impl FnMut(&Key, &mut Write) -> bool) {
        self.1.clear();
        match &mut self.0 {
            Form::Vector(all) => all.retain_mut(|(key, write)| keeps(key, write)),
            Form::Tree(all) => all.retain(keeps),
        }
    }

    /// Drops all writes.
    #[inline]
    pub fn clear(&mut self) {
        self.1.clear();
        match &mut self.0 {
            Form::Vector(all) if all.capacity() <= REUSED_WRITES_MAX => all.clear(),
            _ => *self = Self::new(),
        }
    }

    /// Hands over all writes, in order.
    #[inline]
    pub(crate) fn drain(&mut self, mut take: impl FnMut(Key, Write)) {
        match &mut self.0 {
            Form::Vector(all) => all.drain(..).for_each(|(key, write)| take(key, write)),
            Form::Tree(all) => {
                for (key, write) in mem::take(all) {
                    take(key, write);
                }
            }
        }
        self.clear();
    }

    /// All writes, in order.
    #[inline]
    pub fn iter(&self) -> Iter<'_> {
        self.range::<Key, _>(..)
    }

    /// The written keys, in order.
    #[inline]
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.iter().map(|(key, _)| key)
    }

    /// The write with the greatest key.
    #[inline]
    pub fn last_key_value(&self) -> Option<(&Key, &Write)> {
        self.iter().next_back()
    }

    /// The range must not end before its start.
    #[inline]
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, keys: R) -> Iter<'_>
    where
        Key: Borrow<Q>,
    {
        let all = match &self.0 {
            Form::Vector(all) => all,
            Form::Tree(all) => return Iter::Tree(all.range(keys)),
        };
        let before = |key: &Q| all.partition_point(|(other, _)| other.borrow() < key);
        let through = |key: &Q| all.partition_point(|(other, _)| other.borrow() <= key);
        let start = match keys.start_bound() {
            Bound::Included(key) => before(key),
            Bound::Excluded(key) => through(key),
            Bound::Unbounded => 0,
        };
        let end = match keys.end_bound() {
            Bound::Included(key) => through(key),
            Bound::Excluded(key) => before(key),
            Bound::Unbounded => all.len(),
        };
        Iter::Vector(all[start..end].iter())
    }
}

#[inline]
fn search<Q: Ord + ?Sized>(all: &[(Key, Write)], key: &Q) -> Result<usize, usize>
where
    Key: Borrow<Q>,
{
    all.binary_search_by(|(other, _)| Q::cmp(other.borrow(), key))
}

impl Default for Writes {
    #[inline]
    fn default() -> Self {
        Self::new()
    }
}

impl Extend<(Key, Write)> for Writes {
    fn extend<I: IntoIterator<Item = (Key, Write)>>(&mut self, writes: I) {
        for (key, write) in writes {
            self.insert(key, write);
        }
    }
}

impl FromIterator<(Key, Write)> for Writes {
    fn from_iter<I: IntoIterator<Item = (Key, Write)>>(writes: I) -> Self {
        let mut all = Self::new();
        all.extend(writes);
        all
    }
}

impl<const N: usize> From<[(Key, Write); N]> for Writes {
    #[inline]
    fn from(writes: [(Key, Write); N]) -> Self {
        writes.into_iter().collect()
    }
}

impl IntoIterator for Writes {
    type Item = (Key, Write);
    type IntoIter = std::vec::IntoIter<(Key, Write)>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        match self.0 {
            Form::Vector(all) => all.into_iter(),
            Form::Tree(all) => Vec::from_iter(all).into_iter(),
        }
    }
}

impl<'a> IntoIterator for &'a Writes {
    type Item = (&'a Key, &'a Write);
    type IntoIter = Iter<'a>;

    #[inline]
    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

/// Iterates over [`Writes`], in the order of their keys.
#[derive(Clone)]
pub enum Iter<'a> {
    /// Of a write set that is a sorted vector.
    Vector(slice::Iter<'a, (Key, Write)>),
    /// Of a write set that is a B-tree.
    Tree(btree_map::Range<'a, Key, Write>),
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a Key, &'a Write);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Vector(rest) => rest.next().map(|(key, write)| (key, write)),
            Self::Tree(rest) => rest.next(),
        }
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Self::Vector(rest) => rest.next_back().map(|(key, write)| (key, write)),
            Self::Tree(rest) => rest.next_back(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Key {
        Key::from(&number.to_be_bytes()[..])
    }

    #[test]
    fn writes_are_an_ordered_map_as_a_vector_and_as_a_tree() {
        let mut writes = Writes::new();
        for (keys, is_tree) in [(401, true), (41, false)] {
            let mut model: BTreeMap<Key, Write> = BTreeMap::new();
            for step in 0..2 * keys {
                let number = step * 173 % keys;
                let (first, last) = (key(number), key(number + 9));
                let write = (step % 3 > 0).then(|| key(step));
                let replaced = model.insert(first.clone(), write.clone());
                assert_eq!(writes.insert(first.clone(), write), replaced);
                assert_eq!(writes.get(&last[..]), model.get(&last));
                for bounds in [
                    (Bound::Included(&first), Bound::Excluded(&last)),
                    (Bound::Excluded(&first), Bound::Included(&last)),
                ] {
                    let expected = model.range::<Key, _>(bounds).rev();
                    assert!(writes.range::<Key, _>(bounds).rev().eq(expected));
                }
            }
            assert_eq!(matches!(writes.0, Form::Tree(_)), is_tree);
            writes.retain(|_, write| write.is_some());
            model.retain(|_, write| write.is_some());
            assert!(writes.iter().eq(&model));
            writes.drain(|key, write| assert_eq!(model.pop_first(), Some((key, write))));
            assert!(writes.is_empty() && model.is_empty());
        }
    }
}
