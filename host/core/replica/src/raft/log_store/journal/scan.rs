//! Reads the ring when the journal is opened: each piece once. Pieces with entries that are still needed stay in memory,
//! because a start verifies and applies those next.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    ops::Range,
};

use redb::StorageBackend;

use super::{Start, frame};

const PIECE_BYTES_MAX: u64 = 256 << 10;

pub(super) struct Scan {
    start: Start,
    file_bytes: u64,
    /// Divides the size of the ring.
    piece_bytes: u64,
    /// By their offsets in the file.
    pieces: BTreeMap<u64, Vec<u8>>,
    seen: BTreeSet<u64>,
    /// The position of the next piece to drop.
    kept_from: u64,
    /// The highest number of a frame in the pieces that were read.
    newest: u64,
}

impl Scan {
    pub(super) fn new(start: Start, file_bytes: u64) -> Self {
        let piece_bytes = 1 << (start.ring_bytes | PIECE_BYTES_MAX).trailing_zeros();
        Self {
            start,
            file_bytes: file_bytes.min(start.ring_bytes),
            piece_bytes,
            pieces: BTreeMap::new(),
            seen: BTreeSet::new(),
            // The newest frames can share the first piece with the oldest.
            kept_from: start.from.position.next_multiple_of(piece_bytes),
            newest: start.from.number,
        }
    }

    /// The bytes at a position; fewer if the file ends.
    pub(super) fn read(
        &mut self,
        file: &dyn StorageBackend,
        position: u64,
        length: u64,
    ) -> io::Result<Vec<u8>> {
        let mut offset = position % self.start.ring_bytes;
        let end = (offset + length).min(self.file_bytes);
        let mut bytes = Vec::with_capacity(end.saturating_sub(offset) as usize);
        while offset < end {
            let begin = offset - offset % self.piece_bytes;
            let piece = match self.pieces.remove(&begin) {
                Some(piece) => piece,
                None => self.load(file, begin)?,
            };
            let next = end.min(begin + self.piece_bytes);
            bytes.extend_from_slice(&piece[(offset - begin) as usize..(next - begin) as usize]);
            self.pieces.insert(begin, piece);
            offset = next;
        }
        Ok(bytes)
    }

    fn load(&mut self, file: &dyn StorageBackend, offset: u64) -> io::Result<Vec<u8>> {
        let mut piece = vec![0; self.piece_bytes.min(self.file_bytes - offset) as usize];
        file.read(offset, &mut piece)?;
        self.newest = frame::newest(self.start.key, self.newest, &piece).unwrap_or(self.newest);
        self.seen.insert(offset);
        Ok(piece)
    }

    /// Drops the pieces before a position.
    pub(super) fn drop_before(&mut self, position: u64) {
        while self.kept_from + self.piece_bytes <= position {
            let offset = self.kept_from % self.start.ring_bytes;
            // The search for the frame after the last one looks at the beginning of the ring again.
            if offset > 0 {
                self.pieces.remove(&offset);
            }
            self.kept_from += self.piece_bytes;
        }
    }

    /// The highest number of a frame at these positions, or in what was read before.
    pub(super) fn newest(
        &mut self,
        file: &dyn StorageBackend,
        positions: Range<u64>,
    ) -> io::Result<u64> {
        let first = positions.start - positions.start % self.piece_bytes;
        for position in (first..positions.end).step_by(self.piece_bytes as usize) {
            let offset = position % self.start.ring_bytes;
            if offset < self.file_bytes && !self.seen.contains(&offset) {
                self.load(file, offset)?;
            }
        }
        Ok(self.newest)
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Scan").finish_non_exhaustive()
    }
}
