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
pub(crate) struct Head {
    pub(crate) position: Position,
    /// Of the whole state.
    pub(crate) digest: [u8; 32],
}

/// The hashes of the state before some entries, and after each of them.
///
/// An entry of hostd has a random seed or a time in nanoseconds, so it is in one history only, and its hash stands for all
/// entries before it. Raft's own entries can be equal in two histories, so their hashes include the one before.
pub(crate) fn hashes(before: u64, entries: &[LogEntry]) -> Hashes {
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

pub(crate) fn write_entries(entries: &[LogEntry]) -> Vec<u8> {
    let records: Vec<_> = entries.iter().map(Record::new).collect();
    let mut out = Vec::with_capacity(records.iter().map(|it| 4 + it.len()).sum());
    for record in records {
        frame(&mut out, |out| record.write((GROUP, record.index), out));
    }
    out
}

pub(crate) fn read_entries(segment: Segment, bytes: &[u8]) -> io::Result<Vec<LogEntry>> {
    let frames = frames(bytes)?;
    if frames.len() as u64 != segment.last - segment.first + 1 {
        return Err(io::Error::other("it has other entries than its name says"));
    }
    let numbered = frames.into_iter().zip(segment.first..);
    numbered
        .map(|(row, index)| read_entry((GROUP, index), row))
        .collect()
}

pub(crate) fn begin_part(head: Head, out: &mut Vec<u8>) {
    out.clear();
    frame(out, |out| out.extend(codec::encode(&head)));
}

pub(crate) fn read_part(set: RowSet, bytes: &[u8]) -> io::Result<(Head, Vec<&[u8]>)> {
    let frames = frames(bytes)?;
    let head = frames.first().and_then(|it| codec::decode::<Head>(it).ok());
    match head.filter(|head| head.position.index == set.last) {
        Some(head) => Ok((head, frames[1..].to_vec())),
        None => Err(io::Error::other(
            "it is of another checkpoint than its name says",
        )),
    }
}
