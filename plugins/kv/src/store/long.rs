//! Stores members and names that are too long for the key of a row.
//!
//! In a key, such a text is replaced by a *stand-in*: its hash, its beginning and an ID. The whole text is in rows under this
//! ID, in pieces, so that a comparison reads only as far as it must.
//!
//! A text is found by comparing it with those that have the same hash and beginning; nearly always there is at most one.
//! That costs a tenth of the fuel of a cryptographic digest. Up to version 4 the ID was such a digest, and a text was one
//! piece of any size. These texts are found in the same way.

use core::cmp::Ordering;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::members::{HASH_BYTES, hash, hash_bytes};
use crate::comparing::first_difference;

/// Size of the longest text that is a part of a key as it is.
pub(super) const SHORT_BYTES_MAX: usize = 1024;

const ID_BYTES: usize = 32;

/// With the ID, the beginning is longer than any short text.
const BEGINNING_BYTES: usize = SHORT_BYTES_MAX + 1 - ID_BYTES;

pub(crate) const STAND_IN_BYTES: usize = HASH_BYTES + BEGINNING_BYTES + ID_BYTES;

/// The ID of a text that is not stored.
const NO_ID: [u8; ID_BYTES] = [0; ID_BYTES];

/// Size of each piece of a text but the last one.
const PIECE_BYTES: usize = 256 << 10;

pub(crate) fn is_long(text: &[u8]) -> bool {
    text.len() > SHORT_BYTES_MAX
}

/// The long texts of a collection. Arguments named `key` are any bytes that end with a text's ID.
pub(crate) struct LongTexts {
    /// What the keys of the pieces begin with.
    pub(crate) prefix: Vec<u8>,
}

impl LongTexts {
    /// The key of the row that consists of `rows` and the stand-in of a text. If there is no such row, the key needs
    /// [`LongTexts::keep`] before it is written.
    pub(crate) fn find(&self, view: &View, rows: &[u8], text: &[u8]) -> Vec<u8> {
        let mut key = [rows, &hash_bytes(hash(text)), &text[..BEGINNING_BYTES]].concat();
        let alike = view.state().scan(KeyRange::prefix(&key[..]).keys_only());
        key.extend_from_slice(&NO_ID);
        let mut alike = alike.map(|(row, _)| row);
        let found =
            alike.find(|row| row.len() == key.len() && self.compare(view, row, text, 0).0.is_eq());
        found.unwrap_or(key)
    }

    /// Stores the text of a stand-in and completes its ID, unless the text is stored already.
    pub(crate) fn keep(&self, ctx: &Context, key: &mut [u8], text: &[u8]) {
        if id(key) != NO_ID {
            return;
        }
        let (hash_at, id_at) = (key.len() - STAND_IN_BYTES, key.len() - ID_BYTES);
        key.copy_within(hash_at..hash_at + HASH_BYTES, id_at);
        for number in 1u64.. {
            key[id_at + HASH_BYTES..][..8].copy_from_slice(&number.to_be_bytes());
            if !self.has(ctx, key) {
                break;
            }
        }
        for (number, piece) in text.chunks(PIECE_BYTES).enumerate() {
            ctx.state().put(self.piece_key(key, number), piece);
        }
    }

    pub(crate) fn has(&self, view: &View, key: &[u8]) -> bool {
        let pieces = KeyRange::prefix(self.piece_key(key, 0)).keys_only();
        view.state().scan(pieces.limit(1)).next_pair().is_some()
    }

    pub(crate) fn read(&self, view: &View, key: &[u8]) -> Vec<u8> {
        let first = view.state().get(self.piece_key(key, 0));
        let first = first.expect("a stand-in has a text");
        if first.len() != PIECE_BYTES {
            return first;
        }
        let mut pieces = vec![first];
        while let Some(piece) = view.state().get(self.piece_key(key, pieces.len())) {
            pieces.push(piece);
        }
        pieces.concat()
    }

    /// The order of a stored text and another one, and the length of their common prefix, which is at least `known`.
    pub(super) fn compare(
        &self,
        view: &View,
        key: &[u8],
        other: &[u8],
        known: usize,
    ) -> (Ordering, usize) {
        let mut common = known;
        loop {
            let piece = view.state().get(self.piece_key(key, common / PIECE_BYTES));
            let piece = piece.unwrap_or_default();
            let rest = &piece[common % PIECE_BYTES..];
            let (order, same) = first_difference(rest, &other[common..]);
            common += same;
            if same < rest.len() || piece.len() != PIECE_BYTES {
                return (order, common);
            }
        }
    }

    pub(crate) fn remove(&self, ctx: &Context, key: &[u8]) {
        let pieces = KeyRange::prefix(self.piece_key(key, 0));
        ctx.state().delete_range(pieces);
    }

    fn piece_key(&self, key: &[u8], number: usize) -> Vec<u8> {
        let mut row = [&self.prefix, id(key)].concat();
        if number > 0 {
            row.extend_from_slice(&(number as u32).to_be_bytes());
        }
        row
    }
}

fn id(key: &[u8]) -> &[u8] {
    &key[key.len() - ID_BYTES..]
}

/// The hash and the ID of the stand-in with which a key ends.
pub(super) fn reference(key: &[u8]) -> Vec<u8> {
    [&key[key.len() - STAND_IN_BYTES..][..HASH_BYTES], id(key)].concat()
}

/// The key that consists of `rows` and a stand-in, from its [`reference`] and a long enough prefix of its text.
pub(super) fn key_from(rows: &[u8], reference: &[u8], prefix: &[u8]) -> Vec<u8> {
    let (hash, id) = reference.split_at(HASH_BYTES);
    [rows, hash, &prefix[..BEGINNING_BYTES], id].concat()
}
