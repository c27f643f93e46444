//! Row keys: a table number, then the table's own key.

use std::hash::{BuildHasher, Hasher};
use std::sync::{Arc, LazyLock};
use std::{borrow::Borrow, cmp::Ordering, fmt, ops::Deref};

use hashbrown::DefaultHashBuilder;

/// The key of a row. Cloning is cheap.
///
/// Most keys are short and are stored in the nodes of the maps themselves, so that a search touches no other memory.
#[derive(Clone)]
pub(crate) enum Key {
    /// A short key: its length, and its bytes, padded with zeros.
    Short(u8, [u8; SHORT_BYTES]),
    /// A longer key.
    Long(Arc<[u8]>),
}

/// The longest key that needs no memory of its own. With it, a `Key` takes 40 bytes.
const SHORT_BYTES: usize = 38;

impl Key {
    /// Brings the key into the processor's cache.
    pub(super) fn touch(&self) {
        std::hint::black_box(self.last().copied());
    }

    /// Memory that the key has on the heap.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Short(..) => 0,
            Self::Long(bytes) => bytes.len() + 16,
        }
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(length, bytes) => &bytes[..usize::from(*length)],
            Self::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl From<&[u8]> for Key {
    fn from(key: &[u8]) -> Self {
        if key.len() > SHORT_BYTES {
            return Self::Long(key.into());
        }
        let mut bytes = [0; SHORT_BYTES];
        bytes[..key.len()].copy_from_slice(key);
        Self::Short(key.len() as u8, bytes)
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(formatter)
    }
}

/// A key with its hash, to look it up in several hash tables.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sought<'a> {
    pub(super) key: &'a [u8],
    pub(super) hash: u64,
}

impl<'a> Sought<'a> {
    pub(super) fn new(key: &'a [u8]) -> Self {
        // Each process has another seed, so that nobody can choose keys that collide. Nothing depends on the order of
        // a hash table.
        static HASHES: LazyLock<DefaultHashBuilder> = LazyLock::new(DefaultHashBuilder::default);
        let mut hasher = HASHES.build_hasher();
        hasher.write(key);
        let hash = hasher.finish();
        Self { key, hash }
    }
}

/// The first byte of a key. Numbers are part of the format of the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Table {
    /// Cluster-wide values by name.
    System = 0,
    /// Plugin records by name.
    Catalogue = 1,
    /// Component bytes by digest.
    Component = 2,
    /// Sessions by number.
    Session = 3,
    /// Idempotency keys by principal and key.
    OnceKey = 4,
    /// Timers by due time, plugin and id.
    TimerByTime = 5,
    /// Due times by plugin and id.
    TimerById = 6,
    /// The plugins' own rows, by key space and key.
    Data = 7,
    /// Migrations that are going on, by plugin.
    Migration = 8,
    /// Uploads that are under way, or done and not activated, by digest.
    Upload = 9,
    /// Pieces of uploads, by digest and offset.
    UploadPiece = 10,
    /// Why timers have failed, by plugin and id.
    FailedTimer = 11,
    /// The shapes in which rows were written, by plugin, prefix of the rows and digest.
    Writer = 12,
    /// Indexes whose entries are being deleted, by key space and prefix.
    Sweep = 13,
    /// The complete indexes of a removed plugin, by plugin.
    KeptIndexes = 14,
}

impl Table {
    /// A key of this table.
    pub(crate) fn key(self, parts: &[&[u8]]) -> Key {
        let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
        key.push(self as u8);
        for part in parts {
            key.extend_from_slice(part);
        }
        key.as_slice().into()
    }

    /// First key of the table, and the first key behind it.
    pub(crate) fn bounds(self) -> (Key, Key) {
        let first = |table: u8| Key::from([table].as_slice());
        (first(self as u8), first(self as u8 + 1))
    }
}

/// Writes the key of a key space's row into `buffer`, replacing what is there.
pub(crate) fn data_key(buffer: &mut Vec<u8>, space: u32, key: &[u8]) {
    buffer.clear();
    buffer.push(Table::Data as u8);
    buffer.extend_from_slice(&space.to_be_bytes());
    buffer.extend_from_slice(key);
}

/// The prefix of the keys of a key space's rows.
pub(crate) fn space_prefix(space: u32) -> [u8; 5] {
    let [a, b, c, d] = space.to_be_bytes();
    [Table::Data as u8, a, b, c, d]
}

/// The first key behind every key that starts with `prefix`.
///
/// # Panics
/// If all bytes of `prefix` are 0xFF. This cannot happen, because keys start with a table number.
pub(crate) fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.last_mut() {
        if *last < u8::MAX {
            *last += 1;
            return end;
        }
        end.pop();
    }
    panic!("a prefix of 0xFF has no end");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_any_length_are_what_they_are_made_of_and_in_order() {
        let whole: Vec<u8> = (1..=2 * SHORT_BYTES as u8).collect();
        let keys: Vec<Key> = (0..=whole.len()).map(|end| whole[..end].into()).collect();
        for (length, key) in keys.iter().enumerate() {
            assert_eq!(**key, whole[..length]);
        }
        assert!(keys.is_sorted());
        // Zeros at the end count.
        assert!(Key::from([7].as_slice()) < Key::from([7, 0].as_slice()));
        assert_eq!(size_of::<Key>(), 40);
    }

    #[test]
    fn the_end_of_a_prefix_carries_over() {
        assert_eq!(prefix_end(&[7, 0, 0, 0, 1]), [7, 0, 0, 0, 2]);
        assert_eq!(prefix_end(&[7, 0, 0, 0, 255]), [7, 0, 0, 1]);
    }
}
