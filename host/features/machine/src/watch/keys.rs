//! The keys of the tables' rows that the newest entries have changed, for the feed.
//!
//! Every node notes them, also while nobody follows, so that a reader can come from another node. That costs a few bytes for
//! each row: the feed reads the values from the state.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use hostd_kernel::plugins::catalogue::{Catalogue, Installed};
use hostd_protocol::codec;
use hostd_schema::ROW_TAG;
use hostd_store::Writes;
use parking_lot::Mutex;
use serde_bytes::Bytes;

/// Memory of an entry besides its keys.
const ENTRY_BYTES: usize = 64;

/// Size of the newest entries that a checkpoint saves. It lets a reader that was current continue after the node's restart.
const SAVED_BYTES: usize = 60 << 10;

/// The changed keys of the newest entries, up to a size.
#[derive(Debug)]
pub struct ChangedKeys {
    kept: Mutex<Kept>,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Kept {
    /// All changes since the entry at this index are there.
    from: u64,
    entries: VecDeque<EntryKeys>,
    bytes: usize,
    /// By key space: the entry with which a database last got it, as by a migration. All of its rows count as changed then.
    attached: BTreeMap<u32, u64>,
}

/// The index of the checkpoint, then `from`, `entries` and `attached` of [`Kept`].
type Saved<'a> = (u64, u64, Vec<(u64, &'a Bytes)>, BTreeMap<u32, u64>);

/// The keys that one entry has changed, in the same order on all nodes.
#[derive(Clone, Debug)]
pub(crate) struct EntryKeys {
    pub(crate) index: u64,
    /// For each key, the length of the prefix that it shares with the one before, and its rest.
    encoded: Arc<[u8]>,
}

impl EntryKeys {
    pub(crate) fn keys(&self) -> impl Iterator<Item = hostd_store::Key> {
        let (mut rest, mut key) = (&*self.encoded, Vec::new());
        std::iter::from_fn(move || {
            let (shared, suffix): (usize, &Bytes);
            ((shared, suffix), rest) = postcard::take_from_bytes(rest).ok()?;
            key.truncate(shared);
            key.extend_from_slice(suffix);
            Some(key.as_slice().into())
        })
    }

    fn size_bytes(&self) -> usize {
        ENTRY_BYTES + self.encoded.len()
    }
}

impl ChangedKeys {
    /// Begins after the entry at `checkpoint`, or with what that has saved.
    pub(super) fn new(checkpoint: Option<u64>, saved: &[u8], bytes_max: usize) -> Self {
        let keys = Self {
            kept: Mutex::default(),
            bytes_max: bytes_max.max(SAVED_BYTES),
        };
        match postcard::from_bytes::<Saved<'_>>(saved) {
            Ok((index, from, entries, attached)) if Some(index) == checkpoint => {
                keys.begin_anew(from);
                keys.kept.lock().attached = attached;
                for (index, encoded) in entries {
                    keys.push(index, encoded);
                }
            }
            _ => keys.begin_anew(checkpoint.map_or(0, |index| index + 1)),
        }
        keys
    }

    pub(super) fn begin_anew(&self, from: u64) {
        *self.kept.lock() = Kept {
            from,
            ..Kept::default()
        };
    }

    fn push(&self, index: u64, encoded: &[u8]) {
        let encoded = encoded.into();
        let (entry, mut kept) = (EntryKeys { index, encoded }, self.kept.lock());
        kept.bytes += entry.size_bytes();
        while kept.bytes > self.bytes_max
            && let Some(oldest) = kept.entries.pop_front()
        {
            kept.bytes -= oldest.size_bytes();
            kept.from = oldest.index + 1;
        }
        kept.entries.push_back(entry);
    }

    /// Drops the keys of the entries before this index.
    pub(super) fn erase_before(&self, index: u64) {
        let mut kept = self.kept.lock();
        while let Some(oldest) = kept.entries.pop_front_if(|it| it.index < index) {
            kept.bytes -= oldest.size_bytes();
            kept.from = oldest.index + 1;
        }
    }

    /// What the checkpoint at `index` saves.
    pub(super) fn saved(&self, index: u64) -> Vec<u8> {
        let kept = self.kept.lock();
        let mut bytes = 0;
        let left_out = kept.entries.iter().rposition(|entry| {
            bytes += entry.size_bytes();
            bytes > SAVED_BYTES
        });
        let from = left_out.map_or(kept.from, |at| kept.entries[at].index + 1);
        let entries = kept.entries.range(left_out.map_or(0, |at| at + 1)..);
        let entries = entries.map(|entry| (entry.index, Bytes::new(&entry.encoded)));
        let saved: Saved<'_> = (index, from, entries.collect(), kept.attached.clone());
        codec::encode(&saved)
    }

    /// So many of the entries from `index` on, for a reader of this key space. The error says why they would not be all changes.
    #[hostd_planted::site("feed-misses-migration")]
    pub(crate) fn since(
        &self,
        space: u32,
        index: u64,
        count: usize,
    ) -> Result<Vec<EntryKeys>, &'static str> {
        let kept = self.kept.lock();
        if kept.attached.get(&space).is_some_and(|at| *at >= index) {
            return Err("the plugin's state was migrated or replaced");
        }
        if index < kept.from {
            return Err("the node no longer has all changes since the last export");
        }
        let first = kept.entries.partition_point(|entry| entry.index < index);
        Ok(kept.entries.range(first..).take(count).cloned().collect())
    }
}

/// Collects the keys of the running entry.
pub(super) struct KeyCollector {
    pub(super) keys: Arc<ChangedKeys>,
    pub(super) index: u64,
    encoded: Vec<u8>,
    last: Vec<u8>,
    attached: Vec<u32>,
}

impl KeyCollector {
    pub(super) fn new(keys: Arc<ChangedKeys>) -> Self {
        Self {
            keys,
            index: 0,
            encoded: Vec::new(),
            last: Vec::new(),
            attached: Vec::new(),
        }
    }

    pub(super) fn note(&mut self, installed: &Installed, writes: &Writes) {
        if !has_tables(installed) {
            return;
        }
        for key in writes.keys() {
            if let Some((_, [ROW_TAG, ..])) = installed.own_key(key) {
                self.push(key);
            }
        }
    }

    fn push(&mut self, key: &[u8]) {
        // Whole words are quicker to compare, and nearly as short.
        let words = self.last.as_chunks::<4>().0.iter().zip(key.as_chunks().0);
        let shared = words.take_while(|(a, b)| a == b).count();
        let (shared, suffix) = (4 * shared, &key[4 * shared..]);
        if key.len() < 0x80 {
            // The same bytes as below.
            self.encoded.extend([shared as u8, suffix.len() as u8]);
            self.encoded.extend_from_slice(suffix);
        } else {
            let record = (shared, Bytes::new(suffix));
            self.encoded = codec::append(&record, std::mem::take(&mut self.encoded));
        }
        key.clone_into(&mut self.last);
    }

    /// Notes the databases that a command has given other key spaces.
    pub(super) fn note_plugins(&mut self, before: &Catalogue, after: &Catalogue) {
        for installed in after.installed().filter(|it| has_tables(it)) {
            let old = before.get(&installed.name).filter(|it| has_tables(it));
            for (number, new) in installed.databases.iter().enumerate() {
                let old = old.and_then(|old| old.databases.get(number));
                if old.is_none_or(|old| old.space != new.space) {
                    self.attached.push(new.space);
                }
            }
        }
    }

    pub(super) fn end_entry(&mut self) {
        /// The most key spaces that are remembered. A plugin that empties a database gets a new one each time.
        const ATTACHED_MAX: usize = 4096;
        for space in self.attached.drain(..) {
            if self.keys.kept.lock().attached.len() >= ATTACHED_MAX {
                self.keys.begin_anew(self.index + 1);
            }
            self.keys.kept.lock().attached.insert(space, self.index);
        }
        if !self.encoded.is_empty() {
            self.keys.push(self.index, &self.encoded);
            self.last.clear();
            self.encoded.clear();
            self.encoded.shrink_to(SAVED_BYTES);
        }
    }
}

fn has_tables(installed: &Installed) -> bool {
    !installed.plugin.schema().tables.is_empty()
}
