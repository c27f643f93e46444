//! Tests of verification.

use hostd_store::{Beside, FlushJob, Layers, Table};

use super::*;

fn store(rows: &[(&[u8], &str)]) -> Verifier {
    write(&Store::in_memory(), rows)
}

/// Makes a checkpoint with these changes.
fn write(store: &Store, rows: &[(&[u8], &str)]) -> Verifier {
    let mut layers = Layers::new(store.base());
    for (key, value) in rows {
        layers.set(
            (*key).into(),
            Some(value.as_bytes().into()),
            Revision::default(),
        );
    }
    let position = Position { term: 1, index: 7 };
    let job = FlushJob::new(store, &mut layers, position, None);
    job.run().unwrap();
    Verifier::new(store)
}

/// Overwrites the first page of the rows with zeros.
fn damage(store: &Store) {
    let write: Beside = Box::new(|transaction| {
        let pages = redb::TableDefinition::<u64, &[u8]>::new("pages");
        transaction.open_table(pages)?.insert(0, &[0; 4080][..])?;
        Ok(())
    });
    let (mut layers, position) = (Layers::new(store.base()), Position { term: 1, index: 7 });
    let job = FlushJob::new(store, &mut layers, position, Some(write));
    job.run().unwrap();
}

fn kept_and_all(rows: &Rows) -> ([u8; 32], Sum) {
    match rows.answer(&RowsQuestion::Tables) {
        Ok(RowsAnswer::Tables { kept, all, tables }) => {
            assert_eq!(
                tables.iter().map(|(_, sum)| sum.rows).sum::<u64>(),
                all.rows
            );
            (kept, all)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_row_that_no_command_wrote_is_noticed() {
    let with = |value| store(&[(b"\x00a", "1"), (b"\x07b", value), (b"\x07c", "3")]);
    let original = with("2");
    let mut rows = original.latest().unwrap();
    let (kept, all) = kept_and_all(&rows);
    assert_eq!((kept, 3), (all.digest, all.rows));
    // The row is whole and well formed, but no command of this checkpoint wrote it.
    let other = with("");
    rows.base = other.store.base();
    let (still, all) = kept_and_all(&rows);
    assert_eq!(still, kept);
    assert_ne!(all.digest, kept);
}

#[test]
fn a_damaged_row_is_a_fault() {
    let verification = store(&[(b"\x07b", "2")]);
    damage(&verification.store);
    let rows = verification.latest().unwrap();
    let told = rows.answer(&RowsQuestion::Tables);
    assert!(matches!(told, Err(Fault::Corrupt(_))), "{told:?}");
}

#[test]
fn held_rows_do_not_change() {
    let verification = store(&[(b"\x07b", "2")]);
    let held = verification.latest().unwrap();
    let before = held.answer(&RowsQuestion::Tables).unwrap();
    write(&verification.store, &[(b"\x07b", "other")]);
    assert_eq!(held.answer(&RowsQuestion::Tables).unwrap(), before);
}

#[test]
fn pieces_and_their_sums_have_all_rows_once() {
    let keys: Vec<Vec<u8>> = (0..1_000u32)
        .map(|n| [&[7], n.to_be_bytes().as_slice()].concat())
        .collect();
    let rows: Vec<(&[u8], &str)> = keys.iter().map(|key| (key.as_slice(), "v")).collect();
    let verification = store(&rows);
    let held = verification.latest().unwrap();
    let (start, end) = RowsQuestion::table(7).unwrap();
    for each in [0, 1, 10, 999, 1_000, u64::MAX] {
        let question = RowsQuestion::Pieces {
            start: start.clone(),
            end: end.clone(),
            each,
        };
        let Ok(RowsAnswer::Pieces(pieces)) = held.answer(&question) else {
            panic!("no pieces");
        };
        assert!(pieces.len() <= PIECES_MAX);
        assert_eq!(
            pieces.iter().map(|piece| piece.sum.rows).sum::<u64>(),
            1_000
        );
        let question = RowsQuestion::Sums {
            start: start.clone(),
            ends: pieces.iter().map(|piece| piece.end.clone()).collect(),
        };
        let sums: Vec<Sum> = pieces.iter().map(|piece| piece.sum).collect();
        assert_eq!(held.answer(&question).unwrap(), RowsAnswer::Sums(sums));
    }
    // Each page begins after the one before.
    let (mut from, mut found) = (start, Vec::new());
    loop {
        let (start, end) = (from.clone(), end.clone());
        let Ok(RowsAnswer::Page { rows, more }) = held.answer(&RowsQuestion::Page { start, end })
        else {
            panic!("no page");
        };
        found.extend(rows.into_iter().map(|row| row.key));
        if !more {
            break;
        }
        from = [found.last().unwrap().as_slice(), &[0]].concat();
    }
    assert_eq!(found, keys);
}

#[test]
fn invalid_ranges_are_answered() {
    let verification = store(&[(b"\x07b", "2")]);
    let held = verification.latest().unwrap();
    let (start, end) = (vec![9], vec![1]);
    let ends = vec![vec![200], vec![3], Vec::new()];
    let questions = [
        RowsQuestion::Pieces {
            start: start.clone(),
            end: end.clone(),
            each: 1,
        },
        RowsQuestion::Page {
            start: start.clone(),
            end,
        },
        RowsQuestion::Sums {
            start: start.clone(),
            ends,
        },
        RowsQuestion::Sums {
            start,
            ends: Vec::new(),
        },
    ];
    for question in questions {
        held.answer(&question).unwrap();
    }
}

#[test]
fn keys_are_shown_in_words() {
    let mut names = Names::default();
    names.plugins_for_tests(3, "kv");
    let data = names.place(&[&[Table::Data as u8, 0, 0, 0, 3], b"k".as_slice()].concat());
    assert_eq!(
        (&*data.table, data.plugin.as_deref(), &*data.key),
        ("data", Some("kv"), &b"k"[..])
    );
    let nobody = names.place(&[Table::Data as u8, 0, 0, 0, 9, b'k']);
    assert_eq!(nobody.plugin.as_deref(), Some("number 9"));
    let session = [
        &[Table::Session as u8],
        5u64.to_be_bytes().as_slice(),
        &6u64.to_be_bytes(),
    ]
    .concat();
    assert_eq!(names.place(&session).key, b"5 command 6");
    let timer = [
        &[Table::TimerByTime as u8],
        9u64.to_be_bytes().as_slice(),
        &[0, 0, 0, 3],
        b"id",
    ]
    .concat();
    assert_eq!(names.place(&timer).key, b"id due 9");
    for table in 0..=u8::MAX {
        names.place(&[table]);
        names.place(&[table, 1, 2, 3]);
    }
    assert_eq!(
        RowsQuestion::tables_in_order(vec![0, 3, 7, 9]),
        [7, 3, 9, 0]
    );
}
