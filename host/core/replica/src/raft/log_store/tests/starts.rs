//! What a start reads, and that it finds lost and stale writes all the same.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use redb::{ReadableTable, StorageBackend, TableDefinition};

use super::{
    super::{
        Change, LogDatabase, LogReader, OpenLogError,
        journal::Start,
        record::{LogKey, Record, read_row, write_row},
    },
    Mishap, Platters, entry,
};
use crate::types::{Vote, log_id};

const PAGE_BYTES: usize = 4096;
/// A commit with an entry of this size is too large for the journal, and moves all entries to `log.redb`.
const LARGE: usize = 1_000_000;
const ROWS: TableDefinition<LogKey, &[u8]> = TableDefinition::new("log");
const META: LogKey = (u64::MAX, 0);
const START: LogKey = (u64::MAX, 2);

fn open(platters: &Platters) -> LogDatabase {
    LogDatabase::open(platters.disk(), 1, || 42).unwrap()
}

fn start(platters: &Platters) -> Result<LogReader, OpenLogError> {
    let database = LogDatabase::open(platters.disk(), 1, || 42)?;
    LogReader::open(&Arc::new(database), 0, 1 << 20)
}

#[track_caller]
fn assert_refused(platters: &Platters, reason: &str) {
    let error = start(platters).err().expect("it is refused").to_string();
    assert!(error.contains(reason), "{error}");
}

fn put(database: &LogDatabase, term: u64, indexes: Range<u64>, size: usize) {
    for index in indexes {
        let record = Record::new(&entry(term, index, size));
        database
            .commit(vec![Change::Put { group: 0, record }])
            .unwrap();
    }
}

fn purge(database: &LogDatabase, index: u64) {
    let purged = log_id(1, index);
    database
        .commit(vec![Change::Purge { group: 0, purged }])
        .unwrap();
}

/// Replaces the log from an index on by eight entries of a page each and a large one.
fn replace_end(database: &LogDatabase, term: u64, from: u64) {
    let vote = Vote::new(term, 1);
    let changes = vec![
        Change::Vote { group: 0, vote },
        Change::Truncate { group: 0, from },
    ];
    database.commit(changes).unwrap();
    put(database, term, from..from + 8, 3_000);
    put(database, term, from + 8..from + 9, LARGE);
}

/// The files as a process leaves them that is killed now.
fn copy(platters: &Platters) -> Platters {
    let copy = Platters::default();
    for (from, to) in [
        (&platters.rows, &copy.rows),
        (&platters.journal, &copy.journal),
        (&platters.mark, &copy.mark),
    ] {
        to.bytes
            .lock()
            .unwrap()
            .extend_from_slice(&from.bytes.lock().unwrap());
    }
    copy
}

/// Replaces or removes a row, and returns the old one. redb's own checksums stay right.
fn swap_row(platters: &Platters, key: LogKey, row: Option<&[u8]>) -> Vec<u8> {
    let database = redb::Database::builder()
        .create_with_backend(platters.rows.clone())
        .unwrap();
    let transaction = database.begin_write().unwrap();
    let mut table = transaction.open_table(ROWS).unwrap();
    let old = ReadableTable::get(&table, key)
        .unwrap()
        .unwrap()
        .value()
        .to_vec();
    if let Some(row) = row {
        table.insert(key, row).unwrap();
    } else {
        table.remove(key).unwrap();
    }
    drop(table);
    transaction.commit().unwrap();
    old
}

#[test]
fn a_stale_or_lost_page_of_a_long_log_is_not_served() {
    let platters = Platters::default();
    let database = open(&platters);
    put(&database, 1, 0..26, LARGE);
    replace_end(&database, 1, 26);
    let has_entry_30 = |page: &[u8]| page[1000..2000] == [30; 1000];
    let stale = {
        let bytes = platters.rows.bytes.lock().unwrap();
        bytes
            .chunks(PAGE_BYTES)
            .find(|page| has_entry_30(page))
            .unwrap()
            .to_vec()
    };
    replace_end(&database, 2, 26);
    for wrong in [stale, vec![0; PAGE_BYTES]] {
        let damaged = copy(&platters);
        for page in damaged.rows.bytes.lock().unwrap().chunks_mut(PAGE_BYTES) {
            if has_entry_30(page) {
                page.copy_from_slice(&wrong);
            }
        }
        let reader = start(&damaged).unwrap();
        assert_eq!(reader.read(27..28, 1).unwrap(), [entry(2, 27, 3_000)]);
        let error = reader.read(30..31, 1).unwrap_err().to_string();
        assert!(
            error.contains("is damaged") && error.contains("--recover"),
            "{error}"
        );
        drop(reader);
        assert_refused(&damaged, "is damaged");
    }
}

#[test]
fn stale_rows_and_a_missing_end_are_refused() {
    let platters = Platters::default();
    replace_end(&open(&platters), 1, 0);
    let old = copy(&platters);
    replace_end(&open(&platters), 2, 0);
    for (key, reason) in [
        ((0, 3), "entry 3 of the log is stale"),
        (META, "rows are stale"),
        (START, "is damaged"),
    ] {
        let (damaged, stale) = (copy(&platters), swap_row(&old, key, None));
        swap_row(&damaged, key, Some(stale.as_slice()));
        assert_refused(&damaged, reason);
    }
    swap_row(&platters, (0, 8), None);
    assert_refused(&platters, "entry 8 is missing");
}

#[test]
fn a_log_goes_to_an_older_hostd_and_back() {
    let platters = Platters::default();
    replace_end(&open(&platters), 1, 0);
    // hostd 0.3 reads and writes the row like this.
    let known: Start = read_row(START, &swap_row(&platters, START, Some(b"".as_slice()))).unwrap();
    let row = write_row(START, &(known.key, known.ring_bytes, known.from));
    swap_row(&platters, START, Some(row.as_slice()));
    put(&open(&platters), 2, 9..10, 10);
    let entries = start(&platters).unwrap().read(0..99, usize::MAX).unwrap();
    assert_eq!(entries.len(), 10);
}

#[test]
fn a_start_reads_little_more_of_the_journal_than_it_needs() {
    let platters = Platters::default();
    let mut disk = platters.disk();
    // This ring is read in pieces of one page.
    disk.journal_bytes = 255 << 12;
    let database = LogDatabase::open(disk, 1, || 42).unwrap();
    for end in (100..500).step_by(100) {
        put(&database, 1, end - 100..end, 10);
        purge(&database, end - 10);
        while database.tidy().unwrap() {}
        let killed = copy(&platters);
        assert_eq!(start(&killed).unwrap().last_index(), end - 1);
        let pages = killed.journal.read_bytes.load(Ordering::SeqCst) >> 12;
        assert!(pages <= 10 + 32 + 2, "{pages} pages");
    }
}

#[test]
fn a_gap_of_any_size_is_found_although_the_mark_is_stale() {
    let platters = Platters::default();
    let mut disk = platters.disk();
    disk.journal_bytes = 255 << 12;
    let database = LogDatabase::open(disk, 1, || 42).unwrap();
    put(&database, 1, 0..5, 10);
    let old = copy(&platters);
    put(&database, 1, 5..150, 10);
    // In the second case the horizon is stale too, and the mark does not confirm the end.
    for (kept, rows) in [(5, copy(&platters).rows), (10, copy(&old).rows)] {
        let journal = copy(&platters).journal;
        journal.bytes.lock().unwrap()[kept * PAGE_BYTES..149 * PAGE_BYTES].fill(0);
        let mark = old.mark.clone();
        assert_refused(
            &Platters {
                rows,
                journal,
                mark,
            },
            "write 150 is there",
        );
    }
}

#[test]
fn a_start_gives_back_the_space_of_purged_entries() {
    let platters = Platters::default();
    let database = open(&platters);
    put(&database, 1, 0..40, LARGE);
    purge(&database, 38);
    while database.sweep(100).unwrap() {}
    let killed = copy(&platters);
    let reader = start(&killed).unwrap();
    assert_eq!(reader.read(0..99, 1).unwrap(), [entry(1, 39, LARGE)]);
    let length = killed.rows.len().unwrap();
    assert!(length <= 32 << 20, "{length} bytes");
}

#[test]
fn a_failed_read_or_a_bug_is_not_damage() {
    let mishaps: [(Mishap, &str); 2] = [
        (
            || Err(std::io::ErrorKind::TimedOut.into()),
            "Check the disk",
        ),
        (|| panic!("a bug"), "internal error: a bug"),
    ];
    let platters = Platters::default();
    replace_end(&open(&platters), 1, 0);
    put(&open(&platters), 1, 9..12, 10);
    for (mishap, advice) in mishaps {
        for reads in 0.. {
            let mut files = copy(&platters);
            let bad_read = Arc::clone(&files.rows.bad_read);
            files.journal.bad_read = Arc::clone(&bad_read);
            *bad_read.lock().unwrap() = Some((reads, mishap));
            let started = start(&files);
            if bad_read.lock().unwrap().take().is_some() {
                assert!(started.is_ok() && reads > 10);
                break;
            }
            let error = started.err().expect("it is refused");
            assert!(matches!(error, OpenLogError::Io { .. }), "{error}");
            assert!(error.to_string().contains(advice), "{error}");
            assert_eq!(start(&files).unwrap().last_index(), 11);
        }
    }
}
