//! Changes parts of a string, whether it is whole in its record or in pieces.

use core::ops::Range;
use std::collections::BTreeMap;

use hostd_sdk::prelude::*;

use super::changes::{Changes, Slot};
use super::head::Head;
use super::pieces::{PIECE_BYTES, WHOLE_BYTES_MAX, piece_of, split};
use super::record::Record;
use super::rows::piece_key;
use crate::notifications::Event;

/// How many pieces are kept in memory.
const CACHED_MAX: usize = 1024;

/// A string, to change parts of it. It keeps its expiry and its media type.
///
/// [`Editor::grow`] and [`Editor::write`] may write rows at once, so [`Editor::save`] must follow them.
#[must_use = "the key changes with `save`"]
pub(crate) struct Editor<'ctx> {
    changes: Changes<'ctx>,
    slot: Slot,
    record: Record,
    /// The pieces that were read, by their offsets. So many changes of one piece cost one read and one write.
    cached: BTreeMap<u64, Piece>,
}

struct Piece {
    bytes: Vec<u8>,
    is_changed: bool,
}

impl<'ctx> Editor<'ctx> {
    /// The string at a key; an empty one if the key does not exist.
    #[inline(always)]
    pub(crate) fn open(ctx: &'ctx Context, key: Key) -> Result<Self> {
        let changes = Changes::new(ctx);
        let (slot, record) = changes.open_string(key)?;
        Ok(Self {
            changes,
            slot,
            record: record.unwrap_or_else(|| Record::new(Vec::new(), None)),
            cached: BTreeMap::new(),
        })
    }

    pub(crate) fn length(&self) -> u64 {
        self.record.length()
    }

    /// As [`Record::bytes_at`], with the changes so far.
    pub(crate) fn bytes_at<const N: usize>(&mut self, offset: u64) -> [u8; N] {
        let Some(Head { id, .. }) = self.record.head else {
            let byte = |index| self.record.value.get(offset as usize + index).copied();
            return core::array::from_fn(|index| byte(index).unwrap_or(0));
        };
        let mut bytes = [0; N];
        for (piece, start, part) in parts(offset, N) {
            let stored = self.piece(id, piece).bytes.get(start..).unwrap_or_default();
            let length = stored.len().min(part.len());
            bytes[part][..length].copy_from_slice(&stored[..length]);
        }
        bytes
    }

    /// Appends zeros if the string is shorter than this.
    pub(crate) fn grow(&mut self, length: u64) {
        let length = length.max(self.length());
        if length > WHOLE_BYTES_MAX as u64 && self.record.head.is_none() {
            split(&mut self.changes, &mut self.record);
        }
        match &mut self.record.head {
            None => self.record.value.resize(length as usize, 0),
            Some(head) => head.count = length,
        }
    }

    /// Overwrites the bytes from an offset on. The string grows if it must.
    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) {
        self.grow(offset + bytes.len() as u64);
        let Some(Head { id, .. }) = self.record.head else {
            self.record.value[offset as usize..][..bytes.len()].copy_from_slice(bytes);
            return;
        };
        for (piece, start, part) in parts(offset, bytes.len()) {
            let bytes = &bytes[part];
            if bytes.len() == PIECE_BYTES {
                self.cached.remove(&piece);
                self.changes.ctx.state().put(piece_key(id, piece), bytes);
                continue;
            }
            let (piece, end) = (self.piece(id, piece), start + bytes.len());
            piece.bytes.resize(end.max(piece.bytes.len()), 0);
            piece.bytes[start..end].copy_from_slice(bytes);
            piece.is_changed = true;
        }
    }

    /// Writes the record, also if only pieces have changed, so that `WATCH` and subscribers notice.
    #[inline(always)]
    pub(crate) fn save(mut self, event: Event) {
        if let Some(head) = &mut self.record.head {
            head.is_edited = true;
            let id = head.id;
            self.flush(id);
        }
        self.changes.set(self.slot, self.record, &[event]);
        self.changes.write();
    }

    fn piece(&mut self, id: u64, offset: u64) -> &mut Piece {
        if self.cached.len() >= CACHED_MAX && !self.cached.contains_key(&offset) {
            self.flush(id);
        }
        let state = self.changes.ctx.state();
        self.cached.entry(offset).or_insert_with(|| Piece {
            bytes: state.get(piece_key(id, offset)).unwrap_or_default(),
            is_changed: false,
        })
    }

    fn flush(&mut self, id: u64) {
        let state = self.changes.ctx.state();
        for (offset, piece) in core::mem::take(&mut self.cached) {
            if piece.is_changed {
                state.put(piece_key(id, offset), piece.bytes);
            }
        }
    }
}

/// Cuts `length` bytes from `offset` on at the borders of pieces. Gives the offset of each piece, where the part begins
/// in it, and which of the bytes the part has.
fn parts(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, Range<usize>)> {
    let mut done = 0;
    core::iter::from_fn(move || {
        let position = offset + done as u64;
        let piece = piece_of(position);
        let start = (position - piece) as usize;
        let part = done..length.min(done + PIECE_BYTES - start);
        done = part.end;
        (!part.is_empty()).then_some((piece, start, part))
    })
}
