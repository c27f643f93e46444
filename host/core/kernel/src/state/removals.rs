//! Remembers when rows were removed, so that a transaction notices a key that was created and removed since it
//! looked.
//!
//! A transaction that depends on a missing key must not run if the key was created and removed since. So the time of
//! each removal is saved in one of a fixed number of buckets, which a hash of the row's key selects. Two keys can share
//! a bucket. Then a transaction may be refused without need, and its client tries again.
//!
//! It must not know: transactions, and which plugins there are.

use hostd_store::Writes;
use serde::{Deserialize, Serialize};

/// Fixed by the cluster version.
const BUCKETS: usize = 16_384;

/// Log index of the last removal, by bucket. Empty as long as there was none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removals(Vec<u64>);

impl Removals {
    /// Saves that a command removed rows that clients may watch.
    pub fn note(&mut self, writes: &Writes, is_shown: impl Fn(&[u8]) -> bool, index: u64) {
        for (key, write) in writes {
            if write.is_none() && is_shown(key) {
                self.0.resize(BUCKETS, 0);
                self.0[bucket(key)] = index;
            }
        }
    }

    /// Saves that any row may have been removed, because a plugin now shows other rows than before.
    pub fn note_all(&mut self, index: u64) {
        self.0 = vec![index; BUCKETS];
    }

    /// Whether the row at `key` may have been removed after the entry at `index`.
    pub fn since(&self, key: &[u8], index: u64) -> bool {
        self.0.get(bucket(key)).is_some_and(|last| *last > index)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn bucket(key: &[u8]) -> usize {
    let hash = blake3::hash(key);
    usize::from(u16::from_le_bytes([hash.as_bytes()[0], hash.as_bytes()[1]])) % BUCKETS
}
