//! Saves the newest changes, so that after a restart watchers can still continue from an earlier revision. They are
//! in a table of the state database, written in the same transaction as a checkpoint.
//!
//! Each node has its own table. It is not part of the state: the digest and snapshots leave it out. If it is damaged,
//! it is cleared, and the node goes on.

use std::sync::Arc;

use hostd_protocol::{Changed, Revision, codec};
use hostd_store::{BESIDE, Beside, decode_first};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

use super::LazyChanged;
use super::collect::{Collector, Unsaved};
use super::keys::{ChangedKeys, KeyCollector};
use crate::Fault;

/// Chunks of changes, or their pieces, by number from 1. Under 0 is the [`Head`].
const PAST: TableDefinition<u64, &[u8]> = BESIDE;

/// The number under which the feed's keys are, after their checksum. No chunk ever has it.
const KEYS: u64 = 1 << 63;

/// Size of a chunk in memory, unless a single change is larger. Stored, it takes less. redb stores a value in pages
/// of the next power of two, so this fills 64 KiB well.
const CHUNK_BYTES: usize = 60 << 10;

/// A longer chunk is stored in pieces of this size and a last, shorter one. A piece fills its page, while a
/// whole chunk can leave half of it empty. A file that was converted from format 1 can have whole chunks of any size.
const PIECE_BYTES: usize = (16 << 10) - 64;

/// Size of the checksum at the start of a chunk.
const CHECK_BYTES: usize = 8;

/// The newest changes of a state, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past {
    /// All changes since this revision are there.
    pub from: Revision,
    /// The changes.
    pub changed: Vec<Arc<Changed>>,
}

/// The changes that are saved with a checkpoint.
struct NewPast {
    /// Index of the previous checkpoint; 0 for none.
    follows: u64,
    unsaved: Unsaved,
    /// The changes of the entries before this index are erased.
    erased: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Head {
    from: Revision,
    /// Log index of the checkpoint with which the table was last written.
    until: u64,
    /// Number of the first chunk.
    first: u64,
    /// Number of the next chunk.
    next: u64,
    /// Size of all chunks.
    bytes: u64,
}

impl Collector {
    /// Takes the changes between the checkpoint at `follows` and the one at `index`, which saves them if they are kept.
    pub(crate) fn save(&mut self, follows: u64, index: u64, erased: u64) -> Option<Beside> {
        let unsaved = self.take_unsaved(index)?;
        let new = NewPast {
            follows,
            unsaved,
            erased,
        };
        let feed = self.feed.as_ref();
        if let Some(feed) = feed {
            feed.keys.erase_before(erased);
        }
        let keys = feed.map(|feed| feed.keys.saved(index));
        Some(Box::new(move |transaction| {
            save(transaction, index, &new)?;
            if let Some(keys) = keys {
                transaction
                    .open_table(PAST)?
                    .insert(KEYS, &*with_checksum(&keys))?;
            }
            Ok(())
        }))
    }

    /// From now on, also keeps the keys of changed rows, after those that this checkpoint has saved.
    pub(crate) fn keep_keys(
        &mut self,
        database: &Database,
        checkpoint: Option<u64>,
        bytes_max: usize,
    ) -> Result<Arc<ChangedKeys>, Fault> {
        let saved = match database.begin_read()?.open_table(PAST) {
            Err(redb::TableError::TableDoesNotExist(_)) => None,
            table => table?.get(KEYS)?.map(|bytes| bytes.value().to_vec()),
        };
        let saved = saved.as_deref().and_then(verified).unwrap_or_default();
        let keys = Arc::new(ChangedKeys::new(checkpoint, saved, bytes_max));
        self.feed = Some(KeyCollector::new(Arc::clone(&keys)));
        Ok(keys)
    }
}

/// Adds the changes between the previous checkpoint and the one at `index`, and drops the oldest above the size
/// limit.
fn save(transaction: &WriteTransaction, index: u64, new: &NewPast) -> Result<(), Fault> {
    let NewPast {
        follows,
        unsaved,
        erased,
    } = new;
    let continued = {
        let table = transaction.open_table(PAST)?;
        let head = head(table.get(0)?.map(|bytes| bytes.value().to_vec()).as_deref());
        // Otherwise there is a gap between the saved changes and the new ones.
        head.filter(|head| {
            head.until == *follows && unsaved.from <= Revision::start_of(follows + 1)
        })
    };
    let mut head = if let Some(head) = continued {
        head
    } else {
        transaction.delete_table(PAST)?;
        Head {
            from: unsaved.from,
            until: 0,
            first: 1,
            next: 1,
            bytes: 0,
        }
    };
    let mut table = transaction.open_table(PAST)?;
    let mut chunk = Vec::new();
    let mut bytes = 0;
    for changed in &unsaved.changed {
        if !chunk.is_empty() && bytes + changed.size_bytes() > CHUNK_BYTES {
            append(&mut table, &mut head, &chunk)?;
            chunk.clear();
            bytes = 0;
        }
        chunk.push(changed);
        bytes += changed.size_bytes();
    }
    if !chunk.is_empty() {
        append(&mut table, &mut head, &chunk)?;
    }
    head.until = index;
    drop_oldest(&mut table, &mut head, unsaved.bytes_max)?;
    erase_before(&mut table, &mut head, Revision::start_of(*erased))?;
    let mut bytes = codec::encode(&head);
    // A large file is not verified when it is opened.
    let hash = blake3::hash(&bytes);
    bytes.extend_from_slice(&hash.as_bytes()[..CHECK_BYTES]);
    table.insert(0, bytes.as_slice())?;
    Ok(())
}

fn append(
    table: &mut redb::Table<'_, u64, &'static [u8]>,
    head: &mut Head,
    changed: &[&LazyChanged],
) -> Result<(), Fault> {
    let chunk = sealed(changed);
    // A chunk of exactly one piece gets no empty second one, because `read_chunk` ends at the first.
    let step = if chunk.len() > PIECE_BYTES {
        PIECE_BYTES
    } else {
        chunk.len() + 1
    };
    // The last piece may be empty.
    for start in (0..=chunk.len()).step_by(step) {
        table.insert(head.next, &chunk[start..chunk.len().min(start + step)])?;
        head.next += 1;
    }
    head.bytes += chunk.len() as u64;
    Ok(())
}

/// Reads the chunk that begins at `number`, and moves that behind it. `None` if a piece is missing.
fn read_chunk(
    table: &impl ReadableTable<u64, &'static [u8]>,
    number: &mut u64,
) -> Result<Option<Vec<u8>>, Fault> {
    let mut chunk = Vec::new();
    while let Some(piece) = table.get(*number)? {
        *number += 1;
        chunk.extend_from_slice(piece.value());
        // A whole chunk can have the size of a piece.
        if piece.value().len() != PIECE_BYTES
            || (chunk.len() == PIECE_BYTES && opened(&chunk).is_some())
        {
            return Ok(Some(chunk));
        }
    }
    Ok(None)
}

fn drop_oldest(
    table: &mut redb::Table<'_, u64, &'static [u8]>,
    head: &mut Head,
    bytes_max: usize,
) -> Result<(), Fault> {
    let has_too_many = |head: &Head| head.bytes > bytes_max as u64 && head.first < head.next;
    while has_too_many(head) {
        let first = head.first;
        let chunk = read_chunk(&*table, &mut head.first)?;
        for number in first..head.first {
            table.remove(number)?;
        }
        let bytes = chunk.as_deref();
        head.bytes = head
            .bytes
            .saturating_sub(bytes.map_or(0, <[u8]>::len) as u64);
        // Only the last chunk that is dropped says where the others begin.
        if bytes.is_some() && has_too_many(head) {
            continue;
        }
        let last = bytes.and_then(|bytes| Some(opened(bytes)?.last()?.revision));
        let Some(last) = last else {
            // The chunk is damaged, so it is unknown with which revision the next one begins.
            table.retain(|_, _| false)?;
            head.first = head.next;
            head.bytes = 0;
            head.from = Revision::start_of(head.until + 1);
            break;
        };
        head.from = last.next();
    }
    Ok(())
}

/// Drops each chunk that has a change before `from`.
fn erase_before(
    table: &mut redb::Table<'_, u64, &'static [u8]>,
    head: &mut Head,
    from: Revision,
) -> Result<(), Fault> {
    while head.from < from {
        let chunk = read_chunk(&*table, &mut head.first.clone())?;
        let changed = chunk.and_then(|it| opened(&it)).unwrap_or_default();
        let is_later = changed.first().is_some_and(|it| it.revision >= from);
        if is_later || head.first >= head.next || head.bytes == 0 {
            head.from = from;
        } else {
            drop_oldest(table, head, usize::try_from(head.bytes - 1).unwrap_or(0))?;
        }
    }
    Ok(())
}

/// The saved changes up to the checkpoint at `index`. Empty if the table ends with another one.
#[hostd_planted::site("watch-skips-after-restart")]
pub(crate) fn load(database: &Database, index: u64) -> Result<Past, Fault> {
    let none = Past {
        from: Revision::start_of(index + 1),
        changed: Vec::new(),
    };
    let transaction = database.begin_read()?;
    let table = match transaction.open_table(PAST) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(none),
        table => table?,
    };
    let bytes = table.get(0)?.map(|bytes| bytes.value().to_vec());
    let Some(head) = head(bytes.as_deref()).filter(|head| head.until == index) else {
        return Ok(none);
    };
    let mut past = Past {
        from: head.from,
        changed: Vec::new(),
    };
    let (mut number, mut bytes) = (head.first, 0);
    while number < head.next {
        let chunk = read_chunk(&table, &mut number)?;
        bytes += chunk.as_ref().map_or(0, |it| it.len() as u64);
        // After a lost write, a chunk from before a gap can be in its place.
        let belongs = |changed: &Vec<Changed>| {
            changed
                .iter()
                .all(|it| it.revision.index >= head.from.index)
                && (number < head.next || bytes == head.bytes)
        };
        let Some(changed) = chunk.and_then(|it| opened(&it)).filter(belongs) else {
            tracing::warn!(
                "the saved changes for watchers are damaged and were dropped; watchers cannot \
                 continue from before this start"
            );
            return Ok(none);
        };
        past.changed.extend(changed.into_iter().map(Arc::new));
    }
    Ok(past)
}

fn head(bytes: Option<&[u8]>) -> Option<Head> {
    let (head, check) = decode_first::<Head>(bytes?).ok()?;
    let hash = blake3::hash(&codec::encode(&head));
    // A head of format 1 has no checksum.
    (check.is_empty() || *check == hash.as_bytes()[..CHECK_BYTES]).then_some(head)
}

fn sealed(changed: &[&LazyChanged]) -> Vec<u8> {
    let mut bytes = codec::append(&changed.len(), Vec::with_capacity(CHUNK_BYTES));
    for changed in changed {
        bytes = changed.encode(bytes);
    }
    with_checksum(&bytes)
}

fn opened(chunk: &[u8]) -> Option<Vec<Changed>> {
    codec::decode(verified(chunk)?).ok()
}

fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [&blake3::hash(bytes).as_bytes()[..CHECK_BYTES], bytes].concat()
}

fn verified(chunk: &[u8]) -> Option<&[u8]> {
    let (check, bytes) = chunk.split_first_chunk::<CHECK_BYTES>()?;
    (blake3::hash(bytes).as_bytes()[..CHECK_BYTES] == *check).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Change, ChangeEvent};
    use redb::ReadableTableMetadata;
    use redb::backends::InMemoryBackend;

    use super::*;

    fn changed(index: u64, bytes: usize) -> Arc<Changed> {
        Arc::new(Changed {
            revision: Revision::start_of(index),
            changes: vec![Change {
                plugin: "kv".into(),
                event: ChangeEvent::Put {
                    key: b"k"[..].into(),
                    value: Some(vec![0; bytes].into()),
                },
            }],
        })
    }

    struct Disk(Database);

    impl Disk {
        fn new() -> Self {
            let database = Database::builder().create_with_backend(InMemoryBackend::new());
            Self(database.unwrap())
        }

        fn save(&self, follows: u64, index: u64, from: u64, changed: Vec<Arc<Changed>>) {
            let transaction = self.0.begin_write().unwrap();
            let unsaved = Unsaved {
                bytes_max: 1 << 20,
                bytes: 0,
                changed: changed.into_iter().map(LazyChanged::from).collect(),
                from: Revision::start_of(from),
            };
            save(
                &transaction,
                index,
                &NewPast {
                    follows,
                    unsaved,
                    erased: 0,
                },
            )
            .unwrap();
            transaction.commit().unwrap();
        }
    }

    #[test]
    fn saved_changes_are_loaded_and_continued() {
        let disk = Disk::new();
        assert_eq!(load(&disk.0, 4).unwrap().from, Revision::start_of(5));
        disk.save(0, 4, 1, vec![changed(2, 10), changed(3, 10)]);
        disk.save(4, 8, 5, vec![changed(6, 10)]);
        let past = load(&disk.0, 8).unwrap();
        assert_eq!(past.from, Revision::start_of(1));
        assert_eq!(
            past.changed,
            [changed(2, 10), changed(3, 10), changed(6, 10)]
        );
    }

    #[test]
    fn changes_before_a_gap_are_dropped() {
        let disk = Disk::new();
        disk.save(0, 4, 1, vec![changed(2, 10)]);
        // Another state was loaded meanwhile, or a version of hostd ran that saves no changes.
        assert!(load(&disk.0, 7).unwrap().changed.is_empty());
        disk.save(7, 9, 8, vec![changed(8, 10)]);
        let past = load(&disk.0, 9).unwrap();
        assert_eq!((past.from, past.changed.len()), (Revision::start_of(8), 1));
        // There were so many changes that the first ones were dropped before they were saved.
        disk.save(9, 20, 15, vec![changed(15, 10)]);
        let past = load(&disk.0, 20).unwrap();
        assert_eq!((past.from, past.changed.len()), (Revision::start_of(15), 1));
    }

    #[test]
    fn the_table_is_limited_and_has_its_first_revision() {
        let disk = Disk::new();
        for round in 0..10 {
            let index = round * 10;
            let entries = (1..9).map(|n| changed(index + n, 40_000)).collect();
            disk.save(index, index + 10, index + 1, entries);
        }
        let past = load(&disk.0, 100).unwrap();
        let bytes: usize = past
            .changed
            .iter()
            .map(|changed| changed.size_bytes())
            .sum();
        assert!((600_000..=1 << 20).contains(&bytes), "{bytes}");
        assert!(past.from > Revision::start_of(50));
        assert!(past.changed[0].revision >= past.from);
        assert_eq!(past.changed.last().unwrap().revision.index, 98);
    }

    #[test]
    fn large_changes_fill_their_pages() {
        let disk = Disk::new();
        let all: Vec<_> = (1..10).map(|index| changed(index, 140_000)).collect();
        disk.save(0, 10, 1, all.clone());
        assert_eq!(load(&disk.0, 10).unwrap().changed, all[2..]);
        let table = disk.0.begin_read().unwrap().open_table(PAST).unwrap();
        let stats = table.stats().unwrap();
        assert!(
            stats.fragmented_bytes() < stats.stored_bytes() / 4,
            "{stats:?}"
        );
    }

    #[test]
    fn whole_and_split_chunks_are_read_wherever_they_end() {
        let disk = Disk::new();
        let transaction = disk.0.begin_write().unwrap();
        let mut table = transaction.open_table(PAST).unwrap();
        let mut head = Head {
            from: Revision::default(),
            until: 0,
            first: 1,
            next: 1,
            bytes: 0,
        };
        for bytes in [PIECE_BYTES, 2 * PIECE_BYTES]
            .into_iter()
            .flat_map(|end| end - 40..end)
        {
            let change = LazyChanged::from(changed(1, bytes));
            let (whole, mut number) = (sealed(&[&change]), head.next);
            table.insert(head.next, &*whole).unwrap();
            head.next += 1;
            let split = head.next;
            append(&mut table, &mut head, &[&change]).unwrap();
            for next in [split, head.next] {
                let chunk = read_chunk(&table, &mut number).unwrap();
                assert_eq!((number, chunk.as_ref()), (next, Some(&whole)));
            }
        }
    }

    #[test]
    fn damaged_changes_are_dropped() {
        let disk = Disk::new();
        disk.save(0, 4, 1, vec![changed(2, 10)]);
        let transaction = disk.0.begin_write().unwrap();
        {
            let mut table = transaction.open_table(PAST).unwrap();
            let mut chunk = table.get(1).unwrap().unwrap().value().to_vec();
            chunk[20] ^= 1;
            table.insert(1, chunk.as_slice()).unwrap();
        }
        transaction.commit().unwrap();
        let past = load(&disk.0, 4).unwrap();
        assert_eq!(past.from, Revision::start_of(5));
        assert!(past.changed.is_empty());
    }
}
