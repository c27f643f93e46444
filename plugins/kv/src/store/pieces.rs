//! Reads strings, and keeps large ones in pieces, so that a command costs what it touches.
//!
//! The record of a large string has no value but a head, whose count is the length. So it is removed, renamed and copied
//! like a collection. Its rows:
//!
//! | after the ID | holds |
//! |---|---|
//! | offset, in 8 bytes | the bytes from there on, up to [`PIECE_BYTES`]. Bytes that no piece has are zero |
//! | `m` | the media type, if there is one. It does not fit into the record together with the head |
//!
//! Before state version 5 every string was whole in its record. Such a one is split when its record is written.

use core::ops::{ControlFlow, Range};

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::changes::Changes;
use super::head::{Head, Kind};
use super::record::Record;
use super::rows::{element_row_key, offset_in, piece_key};
use crate::errors;

/// The longest string that stays in its record.
pub(super) const WHOLE_BYTES_MAX: usize = 64 << 10;

/// With its key and what the host adds, a piece fits into 8 KiB. The database doubles a page that is too small.
pub(super) const PIECE_BYTES: usize = (8 << 10) - 128;

/// The highest value of `reply_bytes_max`. More is refused before it is read, because it may not fit into memory.
const READ_BYTES_MAX: u64 = 32 << 20;

const MEDIA: u8 = b'm';

/// These are for records that have a [string](Record::string).
impl Record {
    pub(crate) fn length(&self) -> u64 {
        match &self.head {
            None => self.value.len() as u64,
            Some(head) => head.count,
        }
    }

    /// Visits the stored bytes in a range, in their order, each run with its offset. The other bytes are zero.
    pub(crate) fn visit(
        &self,
        view: &View,
        range: Range<u64>,
        mut visit: impl FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) {
        let Range { start, end } = range.start..range.end.min(self.length());
        if start >= end {
            return;
        }
        let mut visit_run = |offset: u64, run: &[u8]| {
            let (from, to) = (start.max(offset), end.min(offset + run.len() as u64));
            if from >= to {
                return ControlFlow::Continue(());
            }
            visit(from, &run[(from - offset) as usize..(to - offset) as usize])
        };
        let Some(Head { id, .. }) = self.head else {
            let _ = visit_run(0, &self.value);
            return;
        };
        let first = piece_of(start);
        if first == piece_of(end - 1) {
            // A scan would cost a copy and a second call more.
            let piece = view.state().get(piece_key(id, first));
            let _ = visit_run(first, &piece.unwrap_or_default());
            return;
        }
        let rows = KeyRange::within(piece_key(id, first).to_vec()..piece_key(id, end).to_vec());
        let mut scan = view.state().scan(rows);
        while let Some((row, piece)) = scan.next_pair()
            && visit_run(offset_in(row), piece).is_continue()
        {}
    }

    /// `N` bytes from an offset on. Those after the end of the string are zero.
    pub(crate) fn bytes_at<const N: usize>(&self, view: &View, offset: u64) -> [u8; N] {
        let mut bytes = [0; N];
        self.visit(view, offset..offset + N as u64, |at, run| {
            bytes[(at - offset) as usize..][..run.len()].copy_from_slice(run);
            ControlFlow::Continue(())
        });
        bytes
    }

    /// The bytes in a range. Those after the end of the string are zero.
    pub(crate) fn read(&self, view: &View, range: Range<u64>) -> Result<Vec<u8>> {
        let (start, length) = (range.start, readable(range.end - range.start)?);
        let mut bytes = Vec::with_capacity(length);
        self.visit(view, range, |offset, run| {
            bytes.resize((offset - start) as usize, 0);
            bytes.extend_from_slice(run);
            ControlFlow::Continue(())
        });
        bytes.resize(length, 0);
        Ok(bytes)
    }

    /// The whole string.
    pub(crate) fn into_value(self, view: &View) -> Result<Vec<u8>> {
        match &self.head {
            None => Ok(self.value),
            Some(head) => self.read(view, 0..head.count),
        }
    }

    /// The media type, if it is known.
    pub(crate) fn media_type(&self, view: &View) -> Option<Vec<u8>> {
        match &self.head {
            None => self.media.clone(),
            Some(head) => view.state().get(element_row_key(head.id, MEDIA, &[])),
        }
    }
}

/// The number of bytes, if a command can read so many at once.
pub(crate) fn readable(bytes: u64) -> Result<usize> {
    if bytes > READ_BYTES_MAX {
        return Err(errors::too_long_to_read(bytes));
    }
    Ok(bytes as usize)
}

/// The offset of the piece that has a byte.
pub(super) fn piece_of(offset: u64) -> u64 {
    offset - offset % PIECE_BYTES as u64
}

/// Moves the string of a record into pieces, which are written at once.
#[cold]
pub(super) fn split(changes: &mut Changes<'_>, record: &mut Record) {
    let (state, value) = (changes.ctx.state(), core::mem::take(&mut record.value));
    let mut head = changes.new_head(Kind::String);
    head.count = value.len() as u64;
    for (offset, piece) in (0..).step_by(PIECE_BYTES).zip(value.chunks(PIECE_BYTES)) {
        if leading(piece, 0) < piece.len() {
            state.put(piece_key(head.id, offset), piece);
        }
    }
    if let Some(media) = record.media.take() {
        state.put(element_row_key(head.id, MEDIA, &[]), media);
    }
    record.head = Some(head);
}

/// How many bytes at the beginning are equal to `byte`.
pub(crate) fn leading(bytes: &[u8], byte: u8) -> usize {
    // A loop costs more fuel than its body, so it compares many bytes in each round.
    let word = u128::from_ne_bytes([byte; 16]);
    let is_same = |block: &&[u8; 64]| {
        let words = block.as_chunks().0.iter();
        words.fold(0, |bits, one| bits | u128::from_ne_bytes(*one) ^ word) == 0
    };
    let start = 64 * bytes.as_chunks().0.iter().take_while(is_same).count();
    let rest = bytes[start..].iter();
    start + rest.take_while(|other| **other == byte).count()
}
