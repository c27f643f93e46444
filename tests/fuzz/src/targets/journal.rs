//! The journal's frames. Each contains one group commit. The source file that reads them is compiled into this crate,
//! because `hostd-replica` does not export it.

use hostd_replica::types::{LogEntry, Payload, log_id};
use openraft::EntryPayload;

use self::frame::{Frame, read};
use super::Target;
use super::record::{Meta, Record, checksum};

pub(super) const TARGET: Target = Target {
    name: "journal",
    what: "the journal returns only frames that were written at this position",
    run,
    seeds,
    bytes_max: 2048,
    inputs: 20_000,
};

#[path = "../../../../host/core/replica/src/raft/log_store/journal/frame.rs"]
#[allow(dead_code, unreachable_pub)]
mod frame;

const KEY: u64 = 5;
const POSITION: u64 = 512;
const NUMBER: u64 = 3;
const HEADER_BYTES: usize = 40;

fn run(bytes: &[u8]) {
    let Some((rows_bytes, bytes)) = bytes.split_first() else {
        return;
    };
    // Random bytes do not have the checksum of a header.
    assert!(read(KEY, POSITION, NUMBER, bytes).is_none());
    // With correct checksums, to test the code that reads the content.
    let (rows, contents) = bytes.split_at(bytes.len().min(usize::from(*rows_bytes)));
    let frame = seal(rows, contents);
    let found = crate::memory::bounded(&frame, 512, || read(KEY, POSITION, NUMBER, &frame));
    if let Some(found) = found {
        assert_eq!(found.length, (frame.len() as u64).next_multiple_of(512));
    }
    // At another position, with another number, or without its end, no frame is accepted.
    assert!(read(KEY, POSITION + 512, NUMBER, &frame).is_none());
    assert!(read(KEY, POSITION, NUMBER + 1, &frame).is_none());
    assert!(read(KEY + 1, POSITION, NUMBER, &frame).is_none());
    assert!(read(KEY, POSITION, NUMBER, &frame[..frame.len() - 1]).is_none());
}

/// Makes a frame with correct checksums from these rows and contents.
fn seal(rows: &[u8], contents: &[u8]) -> Vec<u8> {
    let mut frame = POSITION.to_le_bytes().to_vec();
    frame.extend(NUMBER.to_le_bytes());
    frame.extend((rows.len() as u32).to_le_bytes());
    frame.extend((contents.len() as u32).to_le_bytes());
    frame.extend(checksum((NUMBER, 0), contents));
    frame.extend(checksum((KEY, POSITION), &frame));
    assert_eq!(frame.len(), HEADER_BYTES);
    [&frame, rows, contents].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let meta = Meta {
        sequence: NUMBER,
        ..Meta::default()
    };
    let mut frame = Frame::default();
    let mut seeds = Vec::new();
    for entries in 0..3 {
        frame.begin();
        for index in 0..entries {
            frame.put(
                0,
                &Record::new(&LogEntry {
                    log_id: log_id(3, index),
                    payload: EntryPayload::Normal(Payload::from_bytes(b"abc".to_vec().into())),
                }),
            );
        }
        frame.truncate(0, entries);
        frame.end(&meta);
        let sealed = frame.seal(KEY, POSITION);
        assert!(read(KEY, POSITION, NUMBER, sealed).is_some());
        let length = |at: usize| {
            let field = sealed[at..].first_chunk().expect("a header has 40 bytes");
            u32::from_le_bytes(*field) as usize
        };
        let (rows, contents) = (length(16), length(20));
        let behind = &sealed[HEADER_BYTES..HEADER_BYTES + rows + contents];
        seeds.push([&[rows as u8], behind].concat());
    }
    seeds
}
