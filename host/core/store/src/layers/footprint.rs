//! Estimates what the entries since a checkpoint would read from disk, if a node replayed them with empty caches.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::lsm::DISK_PAGE_BYTES;
use crate::row::key::Sought;

/// Finding a key takes the page of its block, and the page of redb above that.
const SEEK_BYTES: u64 = 2 * DISK_PAGE_BYTES;

/// With so many, few keys share a bit before a checkpoint is due.
const WORDS: usize = 4096;

/// It differs between nodes, so no outcome may depend on it. One thread at a time adds to it.
#[derive(Default)]
pub(crate) struct Footprint {
    /// A bit for the hash of each key that was sought. The second time, its block is in the cache.
    sought: OnceLock<Box<[AtomicU64]>>,
    bytes: AtomicU64,
}

impl Footprint {
    /// Counts the search for a key, and returns whether it is the first.
    pub(crate) fn seek(&self, key: Sought<'_>) -> bool {
        let zeros = || (0..WORDS).map(|_| AtomicU64::new(0)).collect();
        let word = &self.sought.get_or_init(zeros)[(key.hash / 64) as usize % WORDS];
        let (bits, bit) = (word.load(Relaxed), 1 << (key.hash % 64));
        if bits & bit == 0 {
            word.store(bits | bit, Relaxed);
            self.add(SEEK_BYTES as usize);
        }
        bits & bit == 0
    }

    pub(crate) fn add(&self, bytes: usize) {
        self.bytes.store(self.bytes() + bytes as u64, Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// The estimate so far, for a view.
    pub(crate) fn snapshot(&self) -> Self {
        Self {
            sought: OnceLock::new(),
            bytes: self.bytes().into(),
        }
    }
}
