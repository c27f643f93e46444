//! The content of the archive's objects: frames, each after its length. It must not know who writes or reads them.
//!
//! A segment has a frame for each entry, as the log stores it. A part of rows has a [`Head`], and then the chunks of a
//! snapshot, or one frame of changed rows.

use std::io;

use hostd_archive::{Hashes, RowSet, Segment};
use hostd_machine::Position;
use hostd_protocol::codec;
use openraft::EntryPayload;
use serde::{Deserialize, Serialize};

use crate::{
    raft::log_store::{LogReader, Record, read_entry},
    types::{GROUP, LogEntry, position},
};

/// The checkpoint that rows are of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// Its log entry.
    pub position: Position,
    /// Of the whole state.
    pub digest: [u8; 32],
}

/// The hashes of the state before some entries, and after each of them.
///
/// An entry of hostd has a random seed or a time in nanoseconds, so it is in one history only, and its hash stands for all
/// entries before it. Raft's own entries can be equal in two histories, so their hashes include the one before.
pub fn hashes(before: u64, entries: &[LogEntry]) -> Hashes {
    let mut hashes = vec![before];
    let mut last = before;
    for entry in entries {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&codec::encode(&position(&entry.log_id)));
        let known = match &entry.payload {
            EntryPayload::Normal(payload) => Some(hasher.update(payload.bytes())),
            _ if last == 0 => None,
            EntryPayload::Blank => Some(hasher.update(&last.to_le_bytes())),
            EntryPayload::Membership(members) => {
                let nodes: Vec<_> = members.nodes().collect();
                Some(hasher.update(&codec::encode(&(last, nodes))))
            }
        };
        last = known.map_or(0, |it| {
            u64::from_le_bytes(it.finalize().as_bytes().as_chunks().0[0])
        });
        hashes.push(last);
    }
    Hashes(hashes)
}

/// The hash of the state that has this end; 0 if the log does not reach back far enough.
pub(crate) fn hash_before(log: &LogReader, end: u64) -> io::Result<u64> {
    let mut entries = Vec::new();
    for index in (0..end).rev() {
        let Some(entry) = log.read(index..index + 1, usize::MAX)?.pop() else {
            break;
        };
        let is_unique = matches!(entry.payload, EntryPayload::Normal(_));
        entries.push(entry);
        if is_unique {
            break;
        }
    }
    entries.reverse();
    Ok(hashes(0, &entries).0.pop().unwrap_or(0))
}

/// Appends a frame with what `write` appends.
pub(crate) fn frame<T>(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    out.extend([0; 4]);
    let start = out.len();
    let written = write(out);
    let length = u32::try_from(out.len() - start).expect("entries and rows are smaller");
    out[start - 4..start].copy_from_slice(&length.to_le_bytes());
    written
}

fn frames(mut bytes: &[u8]) -> io::Result<Vec<&[u8]>> {
    let mut frames = Vec::new();
    while !bytes.is_empty() {
        let (frame, rest) = bytes
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_le_bytes(*length) as usize))
            .ok_or_else(|| io::Error::other("a frame is cut"))?;
        frames.push(frame);
        bytes = rest;
    }
    Ok(frames)
}

/// The content of a segment. Restores and pruning trust its name, so it must have exactly these entries.
pub(crate) fn write_entries(segment: Segment, entries: &[LogEntry]) -> Vec<u8> {
    let indexes = entries.iter().map(|entry| entry.log_id.index());
    assert!(
        indexes.eq(segment.first..=segment.last),
        "{segment:?} would have other entries than its name says"
    );
    let records: Vec<_> = entries.iter().map(Record::new).collect();
    let mut out = Vec::with_capacity(records.iter().map(|it| 4 + it.len()).sum());
    for record in records {
        frame(&mut out, |out| record.write((GROUP, record.index), out));
    }
    out
}

/// The entries of a segment.
pub fn read_entries(segment: Segment, bytes: &[u8]) -> io::Result<Vec<LogEntry>> {
    let frames = frames(bytes)?;
    if frames.len() as u64 != segment.last - segment.first + 1 {
        return Err(io::Error::other("it has other entries than its name says"));
    }
    let numbered = frames.into_iter().zip(segment.first..);
    numbered
        .map(|(row, index)| read_entry((GROUP, index), row))
        .collect()
}

pub(crate) fn begin_part(set: RowSet, head: Head, out: &mut Vec<u8>) {
    assert_eq!(
        head.position.index, set.last,
        "rows would be of another checkpoint than their name says"
    );
    out.clear();
    frame(out, |out| out.extend(codec::encode(&head)));
}

/// The head of a part of rows, and its other frames.
pub fn read_part(set: RowSet, bytes: &[u8]) -> io::Result<(Head, Vec<&[u8]>)> {
    let frames = frames(bytes)?;
    let head = frames.first().and_then(|it| codec::decode::<Head>(it).ok());
    match head.filter(|head| head.position.index == set.last) {
        Some(head) => Ok((head, frames[1..].to_vec())),
        None => Err(io::Error::other(
            "it is of another checkpoint than its name says",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    fn write(first: u64, last: u64, indexes: &[u64]) -> usize {
        let segment = Segment {
            last,
            first,
            ..Segment::default()
        };
        let blank = |index: &u64| LogEntry {
            log_id: log_id(1, *index),
            payload: EntryPayload::Blank,
        };
        let entries: Vec<_> = indexes.iter().map(blank).collect();
        read_entries(segment, &write_entries(segment, &entries))
            .unwrap()
            .len()
    }

    #[test]
    fn a_segment_is_written_only_with_the_entries_of_its_name() {
        assert_eq!(write(4, 6, &[4, 5, 6]), 3);
        for wrong in [&[4, 5][..], &[4, 5, 6, 7], &[4, 6, 7], &[4, 6, 5], &[]] {
            let panic = std::panic::catch_unwind(|| write(4, 6, wrong)).unwrap_err();
            assert!(
                panic
                    .downcast_ref::<String>()
                    .unwrap()
                    .contains("would have other entries")
            );
        }
    }

    #[test]
    #[should_panic(expected = "another checkpoint")]
    fn rows_are_not_written_under_the_name_of_another_checkpoint() {
        let head = Head {
            position: Position { term: 1, index: 7 },
            digest: [0; 32],
        };
        begin_part(RowSet::default(), head, &mut Vec::new());
    }
}
