//! Tests of the log store: restarts, syncs that fail, and damaged files.

mod erasure;
mod starts;

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use futures_util::TryStreamExt;
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogReader, RaftLogStorage},
    type_config::TypeConfigExt,
};
use redb::{BackendError, StorageBackend};

use super::{
    Change, LogDatabase, LogStore, OpenLogError,
    record::{CHECKSUM_BYTES, ENTRY_HEADER_BYTES, checksum, entry_bytes},
};
use crate::{
    files::{JOURNAL_FILE, LOG_FILE, LogDisk, MARK_FILE, Tracked},
    pace::{Pace, WriterMode},
    raft::log_store::LogWriter,
    types::{LogEntry, Payload, TypeConfig, Vote, log_id},
};

struct Opened {
    store: LogStore,
    writer: Arc<LogWriter>,
    database: Arc<LogDatabase>,
}

fn open_disk(disk: LogDisk, mode: WriterMode) -> Result<Opened, OpenLogError> {
    let database = Arc::new(LogDatabase::open(disk, 1, || 42)?);
    let writer = Arc::new(LogWriter::start(Arc::clone(&database), &mode, Arc::default()).unwrap());
    let store = LogStore::open(&database, &writer, 0, 16 << 20)?;
    Ok(Opened {
        store,
        writer,
        database,
    })
}

fn open(directory: &Path) -> Result<Opened, OpenLogError> {
    open_disk(LogDisk::open(directory, true).unwrap(), WriterMode::Thread)
}

fn entry(term: u64, index: u64, size: usize) -> LogEntry {
    LogEntry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(Payload::from_bytes(Bytes::from(vec![index as u8; size]))),
    }
}

async fn append(store: &mut LogStore, entries: Vec<LogEntry>) -> io::Result<()> {
    let (sender, receiver) = TypeConfig::oneshot();
    store.append(entries, IOFlushed::signal(sender)).await?;
    receiver.await.unwrap()
}

async fn fill(store: &mut LogStore, term: u64, indexes: Range<u64>) {
    fill_sized(store, term, indexes, 100).await;
}

async fn fill_sized(store: &mut LogStore, term: u64, indexes: Range<u64>, size: usize) {
    for index in indexes {
        append(store, vec![entry(term, index, size)]).await.unwrap();
    }
}

async fn indexes(store: &mut LogStore) -> Vec<(u64, u64)> {
    let entries = store.reader().try_get_log_entries(..).await.unwrap();
    entries
        .iter()
        .map(|entry| crate::types::term_and_index(&entry.log_id))
        .collect()
}

#[tokio::test]
async fn everything_that_was_acknowledged_is_there_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let incarnation = {
        let Opened {
            mut store,
            database,
            ..
        } = open(directory.path()).unwrap();
        fill(&mut store, 1, 0..20).await;
        store.truncate_after(Some(log_id(1, 14))).await.unwrap();
        fill(&mut store, 2, 15..30).await;
        store.purge(log_id(1, 4)).await.unwrap();
        store.save_committed(Some(log_id(2, 20))).await.unwrap();
        store.save_vote(&Vote::new_committed(3, 1)).await.unwrap();
        database.incarnation()
    };
    let Opened {
        mut store,
        database,
        ..
    } = open(directory.path()).unwrap();
    assert_eq!(database.incarnation(), incarnation);
    let state = store.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(1, 4)));
    assert_eq!(state.last_log_id, Some(log_id(2, 29)));
    assert_eq!(store.read_committed().await.unwrap(), Some(log_id(2, 20)));
    assert_eq!(
        store.reader().read_vote().await.unwrap(),
        Some(Vote::new_committed(3, 1))
    );
    let expected: Vec<_> = (5..15)
        .map(|i| (1, i))
        .chain((15..30).map(|i| (2, i)))
        .collect();
    assert_eq!(indexes(&mut store).await, expected);
}

#[tokio::test]
async fn entries_that_wait_to_be_applied_hold_no_commands() {
    let directory = tempfile::tempdir().unwrap();
    let mut opened = open(directory.path()).unwrap();
    let whole: Vec<_> = (0..5).map(|index| entry(1, index, 600 << 10)).collect();
    append(&mut opened.store, whole.clone()).await.unwrap();
    let mut reader = opened.store.reader();
    let waiting = reader.entries_stream(0..5).await;
    let mut waiting: Vec<_> = waiting.try_collect().await.unwrap();
    assert!(waiting.iter().map(entry_bytes).sum::<usize>() < 1024);
    reader
        .restore_payloads(waiting.iter_mut().collect())
        .unwrap();
    assert_eq!(waiting, whole);
    let mut of_another_term = entry(2, 4, 0);
    assert!(reader.restore_payloads(vec![&mut of_another_term]).is_err());
}

#[tokio::test]
async fn whether_this_node_followed_another_is_known_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let followed = |store: &LogStore| store.voted_for_another(1).unwrap();
    assert!(
        !followed(&open(directory.path()).unwrap().store),
        "it is new"
    );
    for (vote, another) in [
        (Vote::new_committed(3, 2), true),
        (Vote::new(4, 1), false),
        (Vote::new(5, 2), true),
    ] {
        let mut opened = open(directory.path()).unwrap();
        opened.store.save_vote(&vote).await.unwrap();
        drop(opened);
        let store = open(directory.path()).unwrap().store;
        assert_eq!(followed(&store), another, "{vote}");
    }
}

#[tokio::test]
async fn entries_that_left_memory_are_read_from_disk() {
    let directory = tempfile::tempdir().unwrap();
    let Opened { mut store, .. } = open(directory.path()).unwrap();
    fill_sized(&mut store, 1, 0..40, 1 << 20).await;
    let mut reader = store.reader();
    let all = reader.try_get_log_entries(0..40).await.unwrap();
    assert_eq!(all.len(), 40);
    for (index, read) in all.into_iter().enumerate() {
        assert_eq!(read, entry(1, index as u64, 1 << 20));
    }
    let some = reader.limited_get_log_entries(3, 40).await.unwrap();
    assert_eq!(
        some.len(),
        1,
        "a bounded read stops, but not before the first entry"
    );
    let across = reader.try_get_log_entries(10..=38).await.unwrap();
    assert_eq!(across.len(), 29);
}

#[tokio::test]
async fn entries_are_read_from_disk_if_none_is_in_memory() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = open(directory.path()).unwrap().store;
    const HALF: usize = 9 << 20;
    append(&mut store, vec![entry(1, 0, HALF)]).await.unwrap();
    append(&mut store, vec![entry(1, 1, HALF)]).await.unwrap();
    store.truncate_after(Some(log_id(1, 0))).await.unwrap();
    assert_eq!(indexes(&mut store).await, [(1, 0)]);
}

#[tokio::test]
async fn purged_entries_disappear_from_the_disk_too() {
    let directory = tempfile::tempdir().unwrap();
    let Opened {
        mut store,
        writer,
        database,
    } = open(directory.path()).unwrap();
    let entries = (0..3000).map(|index| entry(1, index, 10)).collect();
    append(&mut store, entries).await.unwrap();
    store.purge(log_id(1, 2899)).await.unwrap();
    assert_eq!(indexes(&mut store).await.len(), 100);
    while database.entries(0, 0..u64::MAX).unwrap().count() > 100 {
        tokio::task::yield_now().await;
    }
    writer.close();
    assert_eq!(database.entries(0, 0..u64::MAX).unwrap().count(), 100);
}

#[tokio::test]
async fn a_purge_beyond_the_end_moves_the_end() {
    let directory = tempfile::tempdir().unwrap();
    {
        let Opened { mut store, .. } = open(directory.path()).unwrap();
        fill(&mut store, 1, 0..5).await;
        store.purge(log_id(4, 100)).await.unwrap();
        fill(&mut store, 4, 101..103).await;
    }
    let Opened { mut store, .. } = open(directory.path()).unwrap();
    assert_eq!(indexes(&mut store).await, [(4, 101), (4, 102)]);
    let state = store.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(4, 100)));
}

#[tokio::test]
async fn the_newest_entries_are_kept_after_a_checkpoint() {
    let directory = tempfile::tempdir().unwrap();
    let Opened { mut store, .. } = open(directory.path()).unwrap();
    fill(&mut store, 1, 0..10).await;
    assert_eq!(store.purgeable(8), None, "all of it is in memory");
    fill_sized(&mut store, 1, 10..50, 1 << 20).await;
    let upto = store.purgeable(45).unwrap();
    assert!((30..40).contains(&upto), "{upto}");
    assert_eq!(store.purgeable(20), Some(20), "never past the checkpoint");
}

/// Every file of a directory with its content.
fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = std::fs::read_dir(directory).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    paths
        .map(|path| (path.clone(), std::fs::read(path).unwrap()))
        .collect()
}

#[tokio::test]
async fn reading_the_log_of_a_directory_changes_no_file() {
    let directory = tempfile::tempdir().unwrap();
    {
        let Opened { mut store, .. } = open(directory.path()).unwrap();
        fill(&mut store, 1, 0..30).await;
        store.purge(log_id(1, 9)).await.unwrap();
    }
    let before = contents(directory.path());
    let read_only =
        LogDatabase::open_read_only(LogDisk::look(directory.path()).unwrap(), 1).unwrap();
    assert_eq!(read_only.entries(0, 0..99).unwrap().count(), 20);
    let in_use = LogDisk::open(directory.path(), true).unwrap_err();
    assert_eq!(in_use.kind(), io::ErrorKind::ResourceBusy);
    drop(read_only);
    assert!(contents(directory.path()) == before, "a file has changed");
}

#[tokio::test]
async fn only_damage_to_entries_that_are_needed_is_refused() {
    const MARKER: [u8; 8] = [7; 8];
    let platters = Platters::default();
    {
        let Opened { mut store, .. } = open_disk(platters.disk(), WriterMode::Thread).unwrap();
        fill(&mut store, 1, 0..20).await;
    }
    let journal = || platters.journal.bytes.lock().unwrap();
    // Entry 7 is full of sevens.
    let location = journal().windows(8).position(|bytes| *bytes == MARKER);
    journal()[location.unwrap()] ^= 1;
    let refused = open_disk(platters.disk(), WriterMode::Thread)
        .err()
        .unwrap();
    let refused = refused.to_string();
    assert!(
        refused.contains("entry 7 is not as it was written"),
        "{refused}"
    );

    journal()[location.unwrap()] ^= 1;
    // Another entry 7, whole in itself, as an older write leaves it when a later one is lost.
    let written = journal().clone();
    {
        let body = location.unwrap();
        let length = written[body..]
            .iter()
            .take_while(|byte| **byte == 7)
            .count();
        let row = body - ENTRY_HEADER_BYTES..body + length;
        let mut journal = journal();
        let other = &mut journal[row];
        *other.last_mut().unwrap() = 8;
        let sum = checksum((0, 7), &other[CHECKSUM_BYTES..]);
        other[..CHECKSUM_BYTES].copy_from_slice(&sum);
    }
    let refused = open_disk(platters.disk(), WriterMode::Thread).err();
    let refused = refused.unwrap().to_string();
    assert!(
        refused.contains("entry 7 is not as it was written"),
        "{refused}"
    );
    *journal() = written;

    {
        let Opened { mut store, .. } = open_disk(platters.disk(), WriterMode::Thread).unwrap();
        store.purge(log_id(1, 7)).await.unwrap();
        fill(&mut store, 1, 20..21).await;
    }
    journal()[location.unwrap()] ^= 1;
    let Opened { mut store, .. } = open_disk(platters.disk(), WriterMode::Thread).unwrap();
    let left: Vec<_> = (8..21).map(|index| (1, index)).collect();
    assert_eq!(indexes(&mut store).await, left);
}

type Mishap = fn() -> io::Result<()>;

/// A file in memory that survives a restart, and whose syncs can fail.
#[derive(Clone, Debug, Default)]
struct Platter {
    bytes: Arc<Mutex<Vec<u8>>>,
    broken: Arc<AtomicBool>,
    closed: Arc<AtomicBool>,
    read_bytes: Arc<AtomicU64>,
    /// What happens to the one read that follows so many others.
    bad_read: Arc<Mutex<Option<(usize, Mishap)>>>,
    syncs: Arc<AtomicU64>,
}

/// The log's files in memory.
#[derive(Clone, Debug, Default)]
struct Platters {
    rows: Platter,
    journal: Platter,
    mark: Platter,
}

impl Platters {
    fn disk(&self) -> LogDisk {
        LogDisk {
            backend: Box::new(self.rows.clone()),
            journal: Box::new(self.journal.clone()),
            journal_bytes: 1 << 20,
            mark: Some(Box::new(self.mark.clone())),
            name: "platter".into(),
        }
    }

    /// Opens the log with a writer that is a task.
    fn open(&self) -> Result<Opened, OpenLogError> {
        open_disk(self.disk(), WriterMode::Task(Pace::instant()))
    }

    fn syncs(&self) -> u64 {
        self.journal.syncs.load(Ordering::SeqCst)
    }
}

impl StorageBackend for Platter {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.bytes.lock().unwrap().len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let bad_read = self.bad_read.lock().unwrap().take();
        match bad_read {
            Some((0, mishap)) => mishap()?,
            Some((reads, mishap)) => *self.bad_read.lock().unwrap() = Some((reads - 1, mishap)),
            None => {}
        }
        let bytes = self.bytes.lock().unwrap();
        self.read_bytes
            .fetch_add(out.len() as u64, Ordering::SeqCst);
        let end = offset as usize + out.len();
        let source = bytes.get(offset as usize..end);
        out.copy_from_slice(source.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.bytes.lock().unwrap().resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.syncs.fetch_add(1, Ordering::SeqCst);
        if self.broken.load(Ordering::SeqCst) {
            return Err(io::Error::other("the disk is gone").into());
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut bytes = self.bytes.lock().unwrap();
        bytes[offset as usize..offset as usize + data.len()].copy_from_slice(data);
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.closed.store(true, Ordering::SeqCst);
        Ok(())
    }
}

#[tokio::test]
async fn a_start_reads_the_journal_once() {
    let platters = Platters::default();
    // Frames span pieces of 8 KiB, and the ring goes round.
    let disk = || LogDisk {
        journal_bytes: 25 << 13,
        // Without a mark, the whole ring is searched.
        mark: None,
        ..platters.disk()
    };
    let entries = |indexes: Range<u64>| indexes.map(|index| entry(1, index, 9_000));
    for next in (0..30_u64).step_by(3) {
        let journal = &platters.journal;
        journal.read_bytes.store(0, Ordering::SeqCst);
        // A writer grows the journal as soon as it runs. As a task, it cannot run before the next `await`.
        let Opened {
            mut store,
            database,
            ..
        } = open_disk(disk(), WriterMode::Task(Pace::instant())).unwrap();
        let kept = next.saturating_sub(2)..next;
        let found = database.entries(0, kept.clone()).unwrap();
        assert!(found.map(Result::unwrap).eq(entries(kept)));
        assert_eq!(
            journal.read_bytes.load(Ordering::SeqCst),
            journal.len().unwrap()
        );
        append(&mut store, entries(next..next + 3).collect())
            .await
            .unwrap();
        store.purge(log_id(1, next)).await.unwrap();
        store.save_vote(&Vote::new(next + 1, 1)).await.unwrap();
    }
}

#[tokio::test]
async fn a_failed_sync_is_final_and_acknowledges_nothing() {
    for mode in [WriterMode::Thread, WriterMode::Task(Pace::instant())] {
        let platters = Platters::default();
        let Opened {
            mut store, writer, ..
        } = open_disk(platters.disk(), mode).unwrap();
        fill(&mut store, 1, 0..3).await;
        let platter = &platters.journal;
        platter.broken.store(true, Ordering::SeqCst);
        assert!(append(&mut store, vec![entry(1, 3, 10)]).await.is_err());
        platter.broken.store(false, Ordering::SeqCst);
        assert!(append(&mut store, vec![entry(1, 4, 10)]).await.is_err());
        assert!(store.save_vote(&Vote::new(9, 1)).await.is_err());
        assert!(writer.fault().borrow().is_some());
    }
}

#[tokio::test]
async fn waiting_writes_share_one_sync_and_the_newest_completes_first() {
    let platters = Platters::default();
    let Opened {
        mut store, writer, ..
    } = platters.open().unwrap();
    let before = platters.syncs();
    let order = Arc::new(Mutex::new(Vec::new()));
    for number in 0..10u64 {
        let order = Arc::clone(&order);
        let (sender, receiver) = tokio::sync::oneshot::channel();
        writer.push(super::writer::Write {
            changes: vec![],
            bytes: 0,
            durable: Some(Box::new(move || order.lock().unwrap().push(number))),
            done: super::writer::Done::Task(sender),
        });
        drop(receiver);
    }
    assert_eq!(platters.syncs(), before, "nothing asked for a commit yet");
    append(&mut store, vec![entry(1, 0, 10)]).await.unwrap();
    assert_eq!(platters.syncs(), before + 1);
    assert_eq!(order.lock().unwrap().len(), 10);
}

#[tokio::test]
async fn a_saved_commit_index_costs_no_sync_of_its_own() {
    let platters = Platters::default();
    let Opened { mut store, .. } = platters.open().unwrap();
    fill(&mut store, 1, 0..3).await;
    let before = platters.syncs();
    store.save_committed(Some(log_id(1, 1))).await.unwrap();
    assert_eq!(platters.syncs(), before);
    fill(&mut store, 1, 3..4).await;
    drop(store);
    let Opened { mut store, .. } = platters.open().unwrap();
    assert_eq!(store.read_committed().await.unwrap(), Some(log_id(1, 1)));
}

#[tokio::test]
async fn no_flipped_byte_of_the_database_is_ever_served() {
    let platters = Platters::default();
    {
        let Opened { mut store, .. } = platters.open().unwrap();
        // Four times as much as the journal can have.
        fill_sized(&mut store, 1, 0..200, 20_000).await;
        store.save_vote(&Vote::new_committed(1, 1)).await.unwrap();
    }
    let platter = &platters.rows;
    let original = platter.bytes.lock().unwrap().clone();
    let mut refused = 0;
    for offset in (0..original.len()).step_by(39_997) {
        let mut flipped = original.clone();
        flipped[offset] ^= 0x10;
        *platter.bytes.lock().unwrap() = flipped;
        match platters.open() {
            // The byte was in unused space.
            Ok(Opened { mut store, .. }) => {
                let entries = store.reader().try_get_log_entries(..).await.unwrap();
                assert_eq!(entries.len(), 200, "offset {offset}");
                for (index, read) in entries.into_iter().enumerate() {
                    assert_eq!(read, entry(1, index as u64, 20_000), "offset {offset}");
                }
                assert_eq!(
                    store.reader().read_vote().await.unwrap(),
                    Some(Vote::new_committed(1, 1))
                );
                let _ = store.get_log_state().await.unwrap();
            }
            Err(error) => {
                assert!(error.to_string().contains("is damaged"), "{error}");
                refused += 1;
            }
        }
    }
    assert!(refused > 5, "only {refused} damaged files were refused");
}

#[test]
fn a_truncated_file_is_refused_by_name() {
    let directory = tempfile::tempdir().unwrap();
    drop(open(directory.path()).unwrap());
    let path = directory.path().join(LOG_FILE);
    let length = std::fs::metadata(&path).unwrap().len();
    for keep in [1, 4096, 100_000, length / 3 + 1] {
        let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(keep).unwrap();
        let refused = open(directory.path()).err().unwrap().to_string();
        assert!(refused.contains(LOG_FILE), "{keep}: {refused}");
        for name in [LOG_FILE, JOURNAL_FILE, MARK_FILE] {
            std::fs::remove_file(directory.path().join(name)).unwrap();
        }
        drop(open(directory.path()).unwrap());
    }
}

#[test]
fn another_nodes_log_and_garbage_are_refused_by_name() {
    let directory = tempfile::tempdir().unwrap();
    drop(open(directory.path()).unwrap());
    let other = LogDatabase::open(LogDisk::open(directory.path(), true).unwrap(), 2, || 0);
    assert!(matches!(
        other,
        Err(OpenLogError::OtherNode {
            found: 1,
            expected: 2,
            ..
        })
    ));
    std::fs::write(directory.path().join(LOG_FILE), b"this is not a log").unwrap();
    assert!(matches!(
        open(directory.path()),
        Err(OpenLogError::Damaged { .. })
    ));
}

/// The files of a process that was killed, with the last write damaged. Without the mark, this
/// would look like an interrupted write.
#[tokio::test]
async fn a_log_that_lost_its_last_acknowledged_write_is_refused() {
    let platters = Platters::default();
    let Opened { mut store, .. } = platters.open().unwrap();
    fill(&mut store, 1, 0..30).await;
    drop(store);
    {
        let mut bytes = platters.journal.bytes.lock().unwrap();
        let last = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        bytes[last] ^= 1;
    }
    let unmarked = LogDisk {
        mark: None,
        ..platters.disk()
    };
    let read_only = LogDatabase::open_read_only(unmarked, 1).unwrap();
    assert_eq!(read_only.entries(0, 0..99).unwrap().count(), 29);
    match platters.open() {
        Err(OpenLogError::Damaged { file, reason }) => {
            assert_eq!(file, "log.journal");
            assert!(reason.contains("had been acknowledged"), "{reason}");
        }
        other => panic!("it opens: {}", other.is_ok()),
    }
}

#[test]
fn boxed_backends_close_what_they_hold() {
    let platter = Platter::default();
    Tracked::new(Box::new(platter.clone())).close().unwrap();
    assert!(platter.closed.load(Ordering::SeqCst));
}

#[tokio::test]
async fn committed_entries_are_never_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let indexes_before = {
        let Opened { mut store, .. } = open(directory.path()).unwrap();
        fill(&mut store, 1, 0..20).await;
        store.save_committed(Some(log_id(1, 9))).await.unwrap();
        for last in [None, Some(log_id(1, 8))] {
            let refused = store.truncate_after(last).await.unwrap_err().to_string();
            assert!(
                refused.contains("up to entry 9") && refused.contains("--recover"),
                "{refused}"
            );
        }
        store.truncate_after(Some(log_id(1, 9))).await.unwrap();
        // A commit index that arrives late changes nothing.
        store.save_committed(Some(log_id(1, 5))).await.unwrap();
        assert!(store.truncate_after(Some(log_id(1, 7))).await.is_err());
        fill(&mut store, 2, 10..12).await;
        indexes(&mut store).await
    };
    let Opened { mut store, .. } = open(directory.path()).unwrap();
    assert_eq!(indexes(&mut store).await, indexes_before);
    store.know_committed(log_id(2, 10)).unwrap();
    assert!(store.truncate_after(Some(log_id(1, 9))).await.is_err());
    store.truncate_after(Some(log_id(2, 10))).await.unwrap();
}

#[tokio::test]
async fn a_log_that_contradicts_committed_entries_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let Opened { mut store, .. } = open(directory.path()).unwrap();
    fill(&mut store, 1, 0..10).await;
    fill(&mut store, 3, 10..20).await;
    let contradicted = |store: &LogStore, others: &[(u64, u64)]| {
        let others = others.iter().map(|(term, index)| log_id(*term, *index));
        store.contradicted_by(others).unwrap()
    };
    assert_eq!(
        contradicted(&store, &[(7, 0)]),
        None,
        "nothing is committed"
    );
    store.save_committed(Some(log_id(3, 14))).await.unwrap();
    store.purge(log_id(1, 4)).await.unwrap();
    for agreeing in [
        &[][..],
        &[(3, 14)],
        &[(3, 12), (1, 9)],
        &[(1, 8)],
        &[(9, 15), (9, 16)],
        // The entry is purged, so it cannot be compared any more.
        &[(1, 3)],
        // Entries before the newest common one are equal.
        &[(2, 9), (3, 14)],
    ] {
        assert_eq!(contradicted(&store, agreeing), None, "{agreeing:?}");
    }
    for (other, own) in [
        (&[(2, 14)][..], (3, 14)),
        (&[(4, 14), (9, 15)], (3, 14)),
        (&[(2, 11)], (3, 11)),
        (&[(2, 9), (1, 8)], (1, 9)),
        (&[(2, 3)], (1, 4)),
    ] {
        let found = contradicted(&store, other);
        assert_eq!(found, Some(log_id(own.0, own.1)), "{other:?}");
    }
}

#[tokio::test]
async fn a_log_without_its_committed_entries_is_damaged() {
    let directory = tempfile::tempdir().unwrap();
    // A commit index may be ahead of the entries on disk here, but not in an earlier term.
    let committed = |term| {
        vec![Change::Committed {
            group: 0,
            committed: Some(log_id(term, 20)),
        }]
    };
    {
        let Opened {
            mut store,
            database,
            ..
        } = open(directory.path()).unwrap();
        fill(&mut store, 1, 0..10).await;
        fill(&mut store, 3, 10..12).await;
        database.commit(committed(3)).unwrap();
    }
    {
        let Opened { database, .. } = open(directory.path()).unwrap();
        database.commit(committed(2)).unwrap();
    }
    match open(directory.path()) {
        Err(OpenLogError::Damaged { reason, .. }) => {
            assert!(reason.contains("up to 20"), "{reason}");
        }
        other => panic!("it opens: {}", other.is_ok()),
    }
}

/// A file that counts the bytes that are read.
#[derive(Debug)]
struct Counted(Box<dyn StorageBackend>, Arc<AtomicU64>);

impl StorageBackend for Counted {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.1.fetch_add(out.len() as u64, Ordering::Relaxed);
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }
}

#[tokio::test]
async fn a_long_log_is_verified_at_a_start_only_after_a_read_has_failed() {
    const SIZE: usize = 250_000;
    let (directory, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut disk = LogDisk::open(directory.path(), false).unwrap();
    disk.journal_bytes = 2 << 20;
    let mut running = open_disk(disk, WriterMode::Task(Pace::instant())).unwrap();
    fill_sized(&mut running.store, 1, 0..130, SIZE).await;
    for (path, mut bytes) in contents(directory.path()) {
        for block in bytes.chunks_mut(4096).filter(|block| **block == [7; 4096]) {
            block[0] = 0;
        }
        std::fs::write(crashed.path().join(path.file_name().unwrap()), bytes).unwrap();
    }

    let read = Arc::<AtomicU64>::default();
    let mut disk = LogDisk::open(crashed.path(), false).unwrap();
    disk.backend = Box::new(Counted(disk.backend, Arc::clone(&read)));
    let store = open_disk(disk, WriterMode::Thread).unwrap().store;
    assert!(read.load(Ordering::Relaxed) < 4 << 20, "{read:?} bytes");
    assert_eq!(store.reader().last_index(), 129);
    assert_eq!(store.bytes_of(0..100) / 1_000_000, 25);
    assert_eq!(store.reader().read(8..9, 1).unwrap(), [entry(1, 8, SIZE)]);
    assert!(store.reader().read(7..8, 1).is_err());
    drop(store);
    assert!(matches!(
        open(crashed.path()),
        Err(OpenLogError::Damaged { .. })
    ));
}
