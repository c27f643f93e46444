//! Finds keys that come twice among more than fit in memory. Their hashes are partitioned on disk, and one partition at a time is
//! sorted: 1 MB for ten million keys.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;

const PARTITIONS: usize = 256;
/// Entries that a partition writes at once.
const BLOCK: usize = 512;

/// 128 bits of hash, and the line with the order's number in its lowest byte.
type Entry = [[u8; 8]; 3];

pub(super) struct Duplicates {
    hashers: [RandomState; 2],
    file: File,
    /// The offsets of the written blocks, and the entries after them.
    partitions: Vec<(Vec<u64>, Vec<Entry>)>,
}

impl Duplicates {
    pub(super) fn new(file: File) -> Self {
        Self {
            hashers: Default::default(),
            file,
            partitions: vec![Default::default(); PARTITIONS],
        }
    }

    /// `order` is 0 for the primary key, and from 1 on an index.
    pub(super) fn add(&mut self, order: u8, key: &[u8], line: u64) -> io::Result<()> {
        let [high, low] = self.hashers.each_ref().map(|it| it.hash_one((order, key)));
        let (blocks, entries) = &mut self.partitions[low as usize % PARTITIONS];
        entries.push([high, low, (line << 8) | u64::from(order)].map(u64::to_le_bytes));
        if entries.len() == BLOCK {
            blocks.push(self.file.stream_position()?);
            self.file.write_all(entries.as_flattened().as_flattened())?;
            entries.clear();
        }
        Ok(())
    }

    /// Calls `found` with the order, the first line that has a key, and each later one.
    pub(super) fn find(self, mut found: impl FnMut(usize, u64, u64)) -> io::Result<()> {
        let numbers = |entry: &Entry| entry.map(u64::from_le_bytes);
        let mut block = vec![Entry::default(); BLOCK];
        for (blocks, last) in self.partitions {
            let mut entries: Vec<_> = last.iter().map(numbers).collect();
            for offset in blocks {
                self.file
                    .read_exact_at(block.as_flattened_mut().as_flattened_mut(), offset)?;
                entries.extend(block.iter().map(numbers));
                // One key may be in every row.
                if entries.len() >= 1 << 20 && entries.len() + BLOCK > entries.capacity() {
                    remove_later(&mut entries, &mut found);
                }
            }
            remove_later(&mut entries, &mut found);
        }
        Ok(())
    }
}

fn remove_later(entries: &mut Vec<[u64; 3]>, found: &mut impl FnMut(usize, u64, u64)) {
    entries.sort_unstable();
    // A list may have an item twice.
    entries.dedup();
    entries.dedup_by(|later, first| {
        let is_same = later[..2] == first[..2];
        if is_same {
            found(usize::from(first[2] as u8), first[2] >> 8, later[2] >> 8);
        }
        is_same
    });
}
