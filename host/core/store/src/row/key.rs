//! Row keys: a table number, then the table's own key.

use std::hash::{BuildHasher, Hasher};
use std::ops::{Bound, RangeBounds};
use std::sync::LazyLock;

use hashbrown::DefaultHashBuilder;

use super::bytes::SmallBytes;

/// The key of a row.
pub type Key = SmallBytes;

/// The keys that a scan has not reached yet.
#[derive(Clone, Debug)]
pub(crate) struct Remaining {
    start: Bound<Key>,
    end: Bound<Key>,
    pub(crate) reverse: bool,
}

impl Remaining {
    /// From `start` on and before `end`.
    pub(crate) fn new(start: &[u8], end: &[u8], reverse: bool) -> Self {
        Self {
            start: Bound::Included(start.into()),
            end: Bound::Excluded(end.into()),
            reverse,
        }
    }

    /// Goes on behind a key.
    pub(crate) fn pass(&mut self, key: Key) {
        if self.reverse {
            self.end = Bound::Excluded(key);
        } else {
            self.start = Bound::Excluded(key);
        }
    }

    /// The bound at which the scan begins, with its direction. `None` once a forward scan has passed a key.
    pub(crate) fn origin(&self) -> Option<(Key, bool)> {
        match (&self.start, &self.end, self.reverse) {
            (Bound::Included(key), _, false) | (_, Bound::Excluded(key), true) => {
                Some((key.clone(), self.reverse))
            }
            _ => None,
        }
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        RangeBounds::<Key>::contains(&(self.start.as_ref(), self.end.as_ref()), key)
    }

    /// As [`Self::bounds`]. Short keys are compared faster than slices.
    pub(crate) fn keys(&self) -> Option<(Bound<&Key>, Bound<&Key>)> {
        self.bounds()
            .map(|_| (self.start.as_ref(), self.end.as_ref()))
    }

    /// `None` if no key is left.
    pub(crate) fn bounds(&self) -> Option<Bounds<'_>> {
        let bounds = [&self.start, &self.end].map(|bound| bound.as_ref().map(|key| &**key));
        match bounds {
            [
                Bound::Included(start) | Bound::Excluded(start),
                Bound::Excluded(end),
            ] if start >= end => None,
            [start, end] => Some((start, end)),
        }
    }
}

pub(crate) type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// A key with its hash, to look it up in several hash tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sought<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) hash: u64,
}

impl<'a> Sought<'a> {
    #[inline]
    pub(crate) fn new(key: &'a [u8]) -> Self {
        // Each process has another seed, so that nobody can choose keys that collide. Nothing depends on the order of
        // a hash table.
        static HASHES: LazyLock<DefaultHashBuilder> = LazyLock::new(DefaultHashBuilder::default);
        let mut hasher = HASHES.build_hasher();
        hasher.write(key);
        let hash = hasher.finish();
        Self { key, hash }
    }
}

/// The keys of rows to prefetch.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyHashes(pub(crate) Vec<u64>);

impl KeyHashes {
    /// No keys, with memory for so many.
    #[inline]
    pub fn with_capacity(keys: usize) -> Self {
        Self(Vec::with_capacity(keys))
    }

    /// Adds a key.
    #[inline]
    pub fn push(&mut self, key: &[u8]) {
        self.0.push(Sought::new(key).hash);
    }
}

/// The first byte of a key. Numbers are part of the format of the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Table {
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
    /// The settings of endpoints, by name. The module `outbox` describes this table and the next ones.
    Endpoint = 15,
    /// The counts and limits of each endpoint's requests.
    Backlog = 16,
    /// The plugins of each endpoint.
    Sender = 17,
    /// Pending requests, by endpoint and id.
    Request = 18,
    /// Failed requests, by endpoint and id.
    FailedRequest = 19,
    /// Requests that can be sent, by endpoint and position.
    ReadyRequest = 20,
    /// Ordering keys that have pending requests.
    Lane = 21,
    /// Requests that wait for an earlier one with their ordering key.
    WaitingRequest = 22,
    /// The outbox's counters, in one row.
    OutboxVersion = 23,
    /// The report of the last migration, by plugin.
    MigrationReport = 24,
    /// The tables of the last version of a removed plugin, by plugin.
    KeptTables = 25,
    /// The rules of time zones, by name in lowercase.
    Zone = 26,
    /// The last and the next due time of schedules, by plugin and command.
    Schedule = 27,
    /// Deliveries of webhooks that have taken effect. The module `deliveries` describes the rows.
    Delivery = 28,
    /// The values that operators have given to settings, by the names of the plugin and the setting.
    Setting = 29,
    /// The flows of each endpoint that have ready requests. The module `outbox` describes this table and the next two.
    Flow = 30,
    /// Requests that can be sent, by endpoint and flow.
    FlowRequest = 31,
    /// How many requests of one call, job or timer are pending.
    Run = 32,
    /// When pending requests were first sent, by endpoint and id.
    AttemptTimes = 33,
    /// Sites, and the pieces of their files. The module `sites` describes the rows.
    Site = 40,
}

impl Table {
    /// A key of this table.
    #[inline]
    pub fn key(self, parts: &[&[u8]]) -> Key {
        let mut key = Vec::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
        key.push(self as u8);
        for part in parts {
            key.extend_from_slice(part);
        }
        key.into()
    }

    /// First key of the table, and the first key behind it.
    pub fn bounds(self) -> (Key, Key) {
        let first = |table: u8| Key::from([table].as_slice());
        (first(self as u8), first(self as u8 + 1))
    }
}

/// Writes the key of a key space's row into `buffer`, replacing what is there.
#[inline]
pub fn data_key(buffer: &mut Vec<u8>, space: u32, key: &[u8]) {
    buffer.clear();
    buffer.push(Table::Data as u8);
    buffer.extend_from_slice(&space.to_be_bytes());
    buffer.extend_from_slice(key);
}

/// The prefix of the keys of a key space's rows.
#[inline]
pub fn space_prefix(space: u32) -> [u8; 5] {
    let [a, b, c, d] = space.to_be_bytes();
    [Table::Data as u8, a, b, c, d]
}

/// The first key behind every key that starts with `prefix`.
///
/// # Panics
/// If all bytes of `prefix` are 0xFF. This cannot happen, because keys start with a table number.
pub fn prefix_end(prefix: &[u8]) -> Vec<u8> {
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
    fn the_end_of_a_prefix_carries_over() {
        assert_eq!(prefix_end(&[7, 0, 0, 0, 1]), [7, 0, 0, 0, 2]);
        assert_eq!(prefix_end(&[7, 0, 0, 0, 255]), [7, 0, 0, 1]);
    }
}
