//! One group commit as bytes: a header, the rows of its entries one after the other, padding, and its
//! contents: what the log remembers from then on, and where each row belongs.
//!
//! The header has a checksum of its own, and its lengths are used only after that was checked. The checksum depends on
//! the journal's key, a random number that clients do not know, so no data of a client can look like a frame.

use hostd_protocol::codec;
use serde::{Deserialize, Serialize};

use super::super::record::{CHECKSUM_BYTES, LogKey, Meta, Record, checksum, unseal};

/// The unit in which the kernel writes a file. A power cut can damage all of a block that is being written, so each
/// frame fills whole blocks: no write touches what was acknowledged before.
pub(super) const BLOCK_BYTES: u64 = 4096;

/// The format lets a frame begin at any multiple of this, and those of hostd 0.2 do.
pub(super) const SECTOR_BYTES: u64 = 512;

/// Position, number, length of the rows, length of the contents, checksum of the contents, and a
/// checksum of these.
const HEADER_BYTES: usize = 40;

/// Memory that is kept for the next frame.
const KEPT_BYTES: usize = 1 << 20;

/// What a group commit does to the entries.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Adds or replaces an entry. Its row has so many bytes and begins with this checksum.
    Put {
        key: LogKey,
        bytes: u32,
        checksum: [u8; CHECKSUM_BYTES],
    },
    /// Removes the entries from an index on.
    Truncate { group: u64, from: u64 },
}

/// A frame that is being built. Its memory is reused.
#[derive(Debug, Default)]
pub(crate) struct Frame {
    bytes: Vec<u8>,
    steps: Vec<Step>,
}

impl Frame {
    /// Clears the frame for the next commit.
    pub(crate) fn begin(&mut self) {
        self.steps.clear();
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
        self.bytes.resize(HEADER_BYTES, 0);
    }

    pub(crate) fn put(&mut self, group: u64, record: &Record) {
        let key = (group, record.index);
        let start = self.bytes.len();
        record.write(key, &mut self.bytes);
        let row = &self.bytes[start..];
        self.steps.push(Step::Put {
            key,
            bytes: narrow(row.len()),
            checksum: *row.first_chunk().expect("a row begins with its checksum"),
        });
    }

    pub(crate) fn truncate(&mut self, group: u64, from: u64) {
        self.steps.push(Step::Truncate { group, from });
    }

    /// Adds the contents and reserves space for the header.
    #[hostd_planted::site("share-blocks")]
    pub(crate) fn end(&mut self, meta: &Meta) {
        self.end_aligned(meta, BLOCK_BYTES);
    }

    /// The same, with padding up to a multiple of `unit_bytes`.
    pub(crate) fn end_aligned(&mut self, meta: &Meta, unit_bytes: u64) {
        let used = self.bytes.len();
        let bytes = std::mem::take(&mut self.bytes);
        self.bytes = codec::append(&(meta, &self.steps), bytes);
        // The padding counts as part of the rows, so that hostd 0.2 computes the same length, and finds the next frame.
        let (unpadded, length) = (
            self.bytes.len(),
            self.bytes.len().next_multiple_of(unit_bytes as usize),
        );
        let rows_end = used + length - unpadded;
        self.bytes.resize(length, 0);
        self.bytes.copy_within(used..unpadded, rows_end);
        self.bytes[used..rows_end].fill(0);
        let contents = checksum((meta.sequence, 0), &self.bytes[rows_end..]);
        let header = Header {
            position: 0,
            number: meta.sequence,
            rows_bytes: narrow(rows_end - HEADER_BYTES),
            contents_bytes: narrow(self.bytes.len() - rows_end),
            contents,
        };
        header.write(&mut self.bytes);
    }

    /// The finished frame, as it belongs at a position.
    pub(crate) fn seal(&mut self, key: u64, position: u64) -> &[u8] {
        self.bytes[..8].copy_from_slice(&position.to_le_bytes());
        let (fields, rest) = self.bytes.split_at_mut(HEADER_BYTES - CHECKSUM_BYTES);
        rest[..CHECKSUM_BYTES].copy_from_slice(&checksum((key, position), fields));
        &self.bytes
    }

    pub(crate) fn steps(&self) -> &[Step] {
        &self.steps
    }

    /// The finished frame, without a position.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// Where each entry's row lies that is put by a frame at `position`, by step.
pub(crate) fn rows(position: u64, steps: &[Step]) -> impl Iterator<Item = (Step, u64)> {
    let mut next = position + HEADER_BYTES as u64;
    steps.iter().map(move |step| {
        let begin = next;
        if let Step::Put { bytes, .. } = step {
            next += u64::from(*bytes);
        }
        (*step, begin)
    })
}

#[derive(Clone, Copy, Debug)]
struct Header {
    position: u64,
    number: u64,
    rows_bytes: u32,
    contents_bytes: u32,
    contents: [u8; CHECKSUM_BYTES],
}

impl Header {
    /// Writes all but the checksum.
    fn write(&self, out: &mut [u8]) {
        out[..8].copy_from_slice(&self.position.to_le_bytes());
        out[8..16].copy_from_slice(&self.number.to_le_bytes());
        out[16..20].copy_from_slice(&self.rows_bytes.to_le_bytes());
        out[20..24].copy_from_slice(&self.contents_bytes.to_le_bytes());
        out[24..32].copy_from_slice(&self.contents);
    }

    /// Reads a header that was written with this key, and not before frame `number`.
    fn read(key: u64, number: u64, bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let (position, rest) = bytes.split_first_chunk()?;
        let (found, rest) = rest.split_first_chunk()?;
        let (rows_bytes, rest) = rest.split_first_chunk()?;
        let (contents_bytes, rest) = rest.split_first_chunk()?;
        let (contents, sum) = rest.split_first_chunk()?;
        let header = Self {
            position: u64::from_le_bytes(*position),
            number: u64::from_le_bytes(*found),
            rows_bytes: u32::from_le_bytes(*rows_bytes),
            contents_bytes: u32::from_le_bytes(*contents_bytes),
            contents: *contents,
        };
        let fields = &bytes[..HEADER_BYTES - CHECKSUM_BYTES];
        let whole = header.number >= number && sum == checksum((key, header.position), fields);
        whole.then_some(header)
    }
}

/// A frame that was read.
#[derive(Debug)]
pub(super) struct Read {
    /// Bytes up to where the next one may begin.
    pub(super) length: u64,
    pub(super) meta: Meta,
    pub(super) steps: Vec<Step>,
    /// Positions of the entries whose rows are not as they were written.
    pub(super) damaged: Vec<u64>,
}

/// Reads frame `number`, which begins with `bytes`. `None` when it is not there, or not all of it; only its rows may be
/// damaged.
pub(super) fn read(key: u64, position: u64, number: u64, bytes: &[u8]) -> Option<Read> {
    let header = Header::read(key, number, bytes)?;
    if (header.position, header.number) != (position, number) {
        return None;
    }
    let rows_end = HEADER_BYTES + header.rows_bytes as usize;
    let end = rows_end + header.contents_bytes as usize;
    let contents = bytes.get(rows_end..end)?;
    if header.contents != checksum((number, 0), contents) {
        return None;
    }
    let (meta, steps): (Meta, Vec<Step>) = codec::decode(contents).ok()?;
    // An older row of the same entry may lie there if a write was lost, so its own checksum is not enough.
    let is_damaged = |step: Step, begin: u64| match step {
        Step::Put {
            key,
            bytes: length,
            checksum,
        } => {
            let row = bytes.get(begin as usize..begin as usize + length as usize);
            row.is_none_or(|row| !row.starts_with(&checksum) || unseal(key, row).is_err())
        }
        Step::Truncate { .. } => false,
    };
    let damaged = rows(0, &steps)
        .filter(|(step, begin)| is_damaged(*step, *begin))
        .map(|(_, begin)| position + begin)
        .collect();
    Some(Read {
        length: (end as u64).next_multiple_of(SECTOR_BYTES),
        meta,
        steps,
        damaged,
    })
}

/// The length of frame `number`, if `bytes` begin with its header.
pub(super) fn length(key: u64, number: u64, bytes: &[u8]) -> Option<u64> {
    let header = Header::read(key, number, bytes)?;
    Some(HEADER_BYTES as u64 + u64::from(header.rows_bytes) + u64::from(header.contents_bytes))
}

/// Searches a piece of the ring for frames with this number or a later one, and returns the highest number.
pub(super) fn newest(key: u64, number: u64, piece: &[u8]) -> Option<u64> {
    let sectors = piece.chunks(SECTOR_BYTES as usize);
    let headers = sectors.filter_map(|sector| Header::read(key, number, sector));
    headers.map(|header| header.number).max()
}

fn narrow(length: usize) -> u32 {
    u32::try_from(length).expect("a group commit is below 4 GiB")
}
