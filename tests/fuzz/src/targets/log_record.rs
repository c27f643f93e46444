//! Rows of the log on disk. The source file that reads them is compiled into this crate, because
//! `hostd-replica` does not export it.

use hostd_replica::types::{LogEntry, Membership, Node, Nodes, Payload, log_id};
use openraft::EntryPayload;

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "log_record",
    what: "the log returns only rows that were written under this key",
    run,
    seeds,
    bytes_max: 2048,
    inputs: 20_000,
};

use self::record::{
    Fact, Facts, GroupMeta, Identity, LogKey, Meta, Record, read_entry, read_row, write_row,
};

#[path = "../../../../host/core/replica/src/raft/log_store/record.rs"]
#[allow(dead_code, unreachable_pub)]
pub(super) mod record;

const KEY: LogKey = (0, 9);
const CHECKSUM_BYTES: usize = 8;

fn run(bytes: &[u8]) {
    let Some((choice, bytes)) = bytes.split_first() else {
        return;
    };
    // Bytes that were not written by the log do not have the right checksum.
    let _ = read_entry(KEY, bytes);
    let _ = read_row::<Meta>(KEY, bytes);
    // With the correct checksum, to test the code that reads the content.
    let sealed = seal(bytes);
    match choice % 3 {
        0 => entry(&sealed),
        1 => row::<Meta>(&sealed),
        _ => row::<Identity>(&sealed),
    }
    // Under another key, no row is accepted.
    assert!(read_entry((KEY.0, KEY.1 + 1), &sealed).is_err());
    assert!(read_row::<Meta>((KEY.0 + 1, KEY.1), &sealed).is_err());
}

fn entry(sealed: &[u8]) {
    let Ok(entry) = crate::memory::bounded(sealed, 512, || read_entry(KEY, sealed)) else {
        return;
    };
    assert_eq!(entry.log_id.index(), KEY.1);
    let record = Record::new(&entry);
    let mut row = Vec::new();
    record.write(KEY, &mut row);
    let again = read_entry(KEY, &row).expect("what was written is read");
    assert_eq!(again, entry);
    if matches!(entry.payload, EntryPayload::Normal(_)) {
        assert_eq!(row, sealed);
    }
}

fn row<T>(sealed: &[u8])
where
    T: serde::Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug,
{
    let read = crate::memory::bounded(sealed, 512, || read_row::<T>(KEY, sealed));
    if let Ok(value) = read {
        let row = write_row(KEY, &value);
        assert_eq!(read_row::<T>(KEY, &row).expect("it is read"), value);
    }
}

/// Adds the beginning of a row: the first 8 bytes of the BLAKE3 hash of its key and content.
fn seal(content: &[u8]) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&KEY.0.to_le_bytes());
    hasher.update(&KEY.1.to_le_bytes());
    hasher.update(content);
    let mut row = hasher.finalize().as_bytes()[..CHECKSUM_BYTES].to_vec();
    row.extend_from_slice(content);
    row
}

fn seeds() -> Vec<Vec<u8>> {
    let membership = Membership::from(Nodes::from([1, 2].map(|id| (id, Node::default()))));
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Payload::from_bytes(b"abc".to_vec().into())),
        EntryPayload::Membership(membership),
    ];
    let mut rows: Vec<(u8, Vec<u8>)> = Vec::new();
    for payload in payloads {
        let record = Record::new(&LogEntry {
            log_id: log_id(3, KEY.1),
            payload,
        });
        let mut row = Vec::new();
        record.write(KEY, &mut row);
        rows.push((0, row));
    }
    let mut facts = Facts::default();
    facts.set(Fact::Quarantined, true);
    let mut meta = Meta::default();
    *meta.group(0) = GroupMeta {
        vote: Some(openraft::impls::Vote::new(3, 1)),
        committed: Some(log_id(3, 8)),
        purged: Some(log_id(2, 4)),
        facts,
    };
    rows.push((1, write_row(KEY, &meta)));
    let identity = Identity {
        format: 1,
        node: 1,
        incarnation: 7,
    };
    rows.push((2, write_row(KEY, &identity)));
    rows.into_iter()
        .map(|(choice, row)| [&[choice], &row[CHECKSUM_BYTES..]].concat())
        .collect()
}
