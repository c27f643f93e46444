//! An erasure leaves no byte of a purged entry in either file, and all other entries, while commits go on.

use std::sync::Arc;

use hostd_machine::catch_panic;

use super::{
    super::{Change, LogDatabase, LogErasure, LogReader, record::Record, rows::Rows},
    Platter, Platters, entry,
};
use crate::types::log_id;

/// The entries up to this one are purged. Each byte of an entry is its index.
const PURGED: u8 = 60;

fn put(database: &LogDatabase, indexes: impl Iterator<Item = u8>, bytes: usize) {
    let put = |index: u8| Change::Put {
        group: 0,
        record: Record::new(&entry(1, index.into(), bytes)),
    };
    database.commit(indexes.map(put).collect()).unwrap();
}

fn has_purged(file: &Platter) -> bool {
    let bytes = file.bytes.lock().unwrap();
    let mut pieces = bytes.as_chunks::<32>().0.iter();
    pieces.any(|it| (1..=PURGED).contains(&it[0]) && *it == [it[0]; 32])
}

#[test]
fn an_erasure_leaves_no_purged_entry_and_all_others() {
    // Small entries share pages. After large ones, the newer frames leave the end of the ring out.
    for (old_bytes, new_bytes) in [(100, 100), (30_000, 100), (30_000, 300_000)] {
        let platters = Platters::default();
        let database = LogDatabase::open(platters.disk(), 1, || 42).unwrap();
        put(&database, 0..10, old_bytes);
        // It is too large for the journal.
        put(&database, 10..11, 600_000);
        (11..PURGED).for_each(|index| put(&database, index..=index, old_bytes));
        put(&database, PURGED..=PURGED + 1, old_bytes);
        let mut at = LogErasure::Purging(PURGED.into());
        assert_eq!(database.erase(at).unwrap(), None);
        let purged = log_id(1, PURGED.into());
        database
            .commit(vec![Change::Purge { group: 0, purged }])
            .unwrap();
        assert!(has_purged(&platters.journal) && has_purged(&platters.rows));

        let mut last = PURGED + 1;
        while at != LogErasure::Done {
            at = database.erase(at).unwrap().unwrap();
            last += 1;
            let is_large = last.is_multiple_of(4) && last < PURGED + 20;
            put(
                &database,
                last..=last,
                if is_large { new_bytes } else { 100 },
            );
        }
        assert!(!has_purged(&platters.journal) && !has_purged(&platters.rows));
        drop(database);
        let database = Arc::new(LogDatabase::open(platters.disk(), 1, || 42).unwrap());
        let reader = LogReader::open(&database, 0, 0).unwrap();
        let entries = reader
            .read(u64::from(PURGED) + 1..u64::MAX, usize::MAX)
            .unwrap();
        let indexes = entries.iter().map(|it| it.log_id.index());
        assert!(indexes.eq((PURGED + 1..=last).map(u64::from)));
    }
}

#[test]
fn an_erasure_leaves_no_truncated_entry() {
    let platters = Platters::default();
    let database = LogDatabase::open(platters.disk(), 1, || 42).unwrap();
    put(&database, 0..1, 100);
    // It is too large for the journal.
    put(&database, 1..2, 600_000);
    put(&database, 2..3, 100);
    let truncate = Change::Truncate { group: 0, from: 1 };
    database.commit(vec![truncate]).unwrap();
    assert!(has_purged(&platters.journal) && has_purged(&platters.rows));
    let mut at = LogErasure::Emptying;
    while at != LogErasure::Done {
        at = database.erase(at).unwrap().unwrap();
    }
    assert!(!has_purged(&platters.journal) && !has_purged(&platters.rows));
    let entries = database.entries(0, 0..u64::MAX).unwrap();
    assert!(entries.map(Result::unwrap).eq([entry(1, 0, 100)]));
}

#[test]
fn a_page_that_the_integrity_check_overlooks_is_not_zeroed() {
    let platters = Platters::default();
    let database = LogDatabase::open(platters.disk(), 1, || 42).unwrap();
    put(&database, 1..9, 1_500);
    let mut at = LogErasure::Emptying;
    while at != LogErasure::Rewriting {
        at = database.erase(at).unwrap().unwrap();
    }
    drop(database);
    let open = |file: &Platter| {
        let copy = Platter::default();
        (copy.bytes.lock().unwrap()).clone_from(&file.bytes.lock().unwrap());
        let rows = Rows::open(Box::new(copy.clone()), "copy").ok();
        (rows.expect("the file opens"), copy)
    };
    let mut refusals = 0;
    for position in 0.. {
        let (rows, file) = open(&platters.rows);
        rows.find_used_pages().unwrap();
        if !rows.file.overlook(position) {
            rows.confirm_used_pages().unwrap();
            break;
        }
        let confirmed = catch_panic(|| rows.confirm_used_pages());
        refusals += usize::from(!matches!(confirmed, Ok(Ok(()))));
        let mut next = Some(0);
        while let Some(offset) = next {
            next = rows.file.zero_unused(offset).unwrap();
        }
        let (restarted, _) = open(&file);
        assert!(restarted.load().is_ok());
        let entries = restarted.entries(0, 0..u64::MAX).unwrap();
        let expected = (1..9).map(|index| entry(1, index, 1_500));
        assert!(entries.map(Result::unwrap).eq(expected), "page {position}");
    }
    assert!(refusals > 0);
}
