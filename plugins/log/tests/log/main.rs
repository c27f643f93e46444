//! Tests the plugin `log` in hostd's machine.

use std::time::Duration;

use hostd_testing::{Host, RejectionCode, Reply, host};

mod model;

#[test]
fn scripts() {
    hostd_testing::scripts!("tests/scripts");
}

/// Reads a stream from its first record to its end, and returns the records and the number of calls.
fn read_all(host: &mut Host, stream: &str) -> (Vec<Vec<u8>>, usize) {
    let mut records = Vec::new();
    for calls in 0.. {
        match host.call("read", &[stream, &records.len().to_string()]) {
            Ok(Reply::Array(items)) => records.extend(items.into_iter().map(|item| match item {
                Reply::Bytes(record) => record,
                other => panic!("{other:?} is no record"),
            })),
            _ => return (records, calls),
        }
    }
    unreachable!("a stream ends");
}

#[test]
fn records_of_all_sizes_are_read_in_limited_replies() {
    let mut host = host!();
    let sizes = [0, 100_000, 5, 32_768, 32_769, 300_000, 1, 0, 262_144, 7];
    let records: Vec<Vec<u8>> = (0..).zip(sizes).map(|(n, size)| vec![n; size]).collect();
    for some in records.chunks(7) {
        let arguments = std::iter::once(&b"sizes"[..]).chain(some.iter().map(Vec::as_slice));
        let arguments: Vec<&[u8]> = arguments.collect();
        host.call_bytes("append", &arguments).unwrap();
    }
    let (read, calls) = read_all(&mut host, "sizes");
    assert_eq!(read, records);
    assert!(calls >= 4, "732 794 bytes came in {calls} replies");
    for (offset, record) in records.into_iter().enumerate() {
        let one = host.call("read", &["sizes", &offset.to_string(), "COUNT", "1"]);
        assert_eq!(one, Ok(Reply::Array(vec![Reply::Bytes(record)])));
    }
}

#[test]
fn ten_thousand_records_are_appended_by_one_call_and_removed_in_steps() {
    let mut host = host!();
    let empty = vec![""; 10_000];
    let arguments = [&["many"], &empty[..]].concat();
    assert_eq!(host.call("append", &arguments), Ok(Reply::Integer(0)));
    assert_eq!(read_all(&mut host, "many").0.len(), 10_000);
    for record in 0..2_500 {
        host.set_checkpoints(record == 2_499);
        host.call("append", &["many", &record.to_string()]).unwrap();
    }
    // Single appends make more rows than one step removes.
    host.call("truncate", &["many", "12499"]).unwrap();
    let last = Reply::Bytes(b"2499".to_vec());
    assert_eq!(
        host.call("read", &["many", "12499"]),
        Ok(Reply::Array(vec![last]))
    );
    assert_eq!(host.advance(Duration::from_secs(1)), 2);
    assert_eq!(host.next_timer(), None);

    // The same applies to a deleted stream, even if another one gets its name at once.
    for record in 0..1_500 {
        host.set_checkpoints(record == 1_499);
        host.call("append", &["many", &record.to_string()]).unwrap();
    }
    host.call("delete", &["many"]).unwrap();
    host.call("append", &["many", "new"]).unwrap();
    assert_eq!(host.advance(Duration::from_secs(1)), 1);
    assert_eq!(host.next_timer(), None);
    assert_eq!(read_all(&mut host, "many").0, [b"new"]);
}

#[test]
fn a_full_tail_has_the_last_records() {
    let mut host = host!();
    for (stream, count, size, first) in [("large", 5, 100_000, 3), ("small", 10, 30_000, 2)] {
        let records: Vec<Vec<u8>> = (0..count).map(|n| vec![n; size]).collect();
        let arguments = std::iter::once(stream.as_bytes()).chain(records.iter().map(Vec::as_slice));
        let arguments: Vec<&[u8]> = arguments.collect();
        host.call_bytes("append", &arguments).unwrap();
        let last = (first..count).map(|n| {
            let record = Reply::Bytes(records[usize::from(n)].clone());
            (Reply::Integer(n.into()), record)
        });
        let tail = host.call("tail", &[stream, "COUNT", &count.to_string()]);
        assert!(tail == Ok(Reply::Map(last.collect())), "of {stream} ones");
    }
}

#[test]
fn a_call_accepts_a_mebibyte_of_records_and_topics() {
    let mut host = host!();
    let topics = "full/0".len() + "full/1".len();
    let large = vec![0; (1 << 20) - topics - 1];
    host.call_bytes("append", &[b"full", &large, b"1"]).unwrap();
    let refused = host.call_bytes("append", &[b"full", &large, b"12"]);
    assert_eq!(refused.unwrap_err().code, RejectionCode::TooLarge);
}
