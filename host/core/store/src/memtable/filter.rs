//! A Bloom filter of the keys that a memtable has changed. Most rows that are read have no change. For those, a reader takes no lock,
//! whose cache line would move between the cores with each row.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// 128 KiB. With 100 000 keys, one absent key of ten passes.
const WORDS: usize = 1 << 14;

/// One thread adds keys. A view gets them with the lock under which its version is taken, so no order is needed here.
#[derive(Debug, Default)]
pub(super) struct KeyFilter(OnceLock<Box<[AtomicU64]>>);

impl KeyFilter {
    #[inline]
    pub(super) fn add(&self, hash: u64) {
        let zeros = || (0..WORDS).map(|_| AtomicU64::new(0)).collect();
        let (word, bit) = place(hash);
        let word = &self.0.get_or_init(zeros)[word];
        word.store(word.load(Relaxed) | bit, Relaxed);
    }

    #[inline]
    pub(super) fn may_have(&self, hash: u64) -> bool {
        let (word, bit) = place(hash);
        self.0
            .get()
            .is_some_and(|words| words[word].load(Relaxed) & bit != 0)
    }
}

#[inline]
fn place(hash: u64) -> (usize, u64) {
    ((hash >> 6) as usize % WORDS, 1 << (hash % 64))
}
