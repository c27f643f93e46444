//! The keys of the rows.

use hostd_sdk::prelude::*;

/// Parts of the state, by the first byte of their rows' keys.
pub(super) const RECORD: u8 = b'r';
pub(super) const NUMBER: u8 = b'n';
pub(super) const EXPIRY: u8 = b'x';
pub(super) const ELEMENT: u8 = b'e';
pub(super) const DISCARDED: u8 = b'd';
pub(super) const TOTALS: &[u8] = b"t";
/// These are kept by `scripts` and `notifications`, and stay when all keys are removed.
pub(crate) const SCRIPT: u8 = b's';
pub(crate) const EVENTS: u8 = b'k';

#[inline(always)]
pub(super) fn record_key(key: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(1 + key.len());
    row.push(RECORD);
    row.extend_from_slice(key);
    row
}

/// The key whose record has this row.
pub(super) fn key_in(row_key: &[u8]) -> &[u8] {
    &row_key[1..]
}

pub(super) fn number_key(number: u64) -> Vec<u8> {
    numbered(NUMBER, number)
}

/// The prefix of the rows of a collection's elements.
pub(super) fn element_key(collection: u64) -> Vec<u8> {
    numbered(ELEMENT, collection)
}

/// Where a row's own key begins, after the collection and the part.
pub(super) const PART_KEY_AT: usize = 10;

/// The key of a row of a collection: the part to which it belongs, and the pieces of its own key in that part.
pub(super) fn element_row_key(collection: u64, part: u8, pieces: &[&[u8]]) -> Vec<u8> {
    let length: usize = pieces.iter().map(|piece| piece.len()).sum();
    // Large collections are changed with many keys, so each has one allocation.
    let mut row = Vec::with_capacity(PART_KEY_AT + length);
    row.push(ELEMENT);
    row.extend_from_slice(&collection.to_be_bytes());
    row.push(part);
    for piece in pieces {
        row.extend_from_slice(piece);
    }
    row
}

/// The key of the piece of a string that begins at an offset.
pub(super) fn piece_key(string: u64, offset: u64) -> [u8; 17] {
    let mut row = [ELEMENT; 17];
    row[1..9].copy_from_slice(&string.to_be_bytes());
    row[9..].copy_from_slice(&offset.to_be_bytes());
    row
}

/// The offset in the key of a piece.
pub(super) fn offset_in(row: &[u8]) -> u64 {
    u64::from_be_bytes(*row.last_chunk().expect("the row ends with an offset"))
}

pub(super) fn discarded_key(collection: u64) -> Vec<u8> {
    numbered(DISCARDED, collection)
}

fn numbered(part: u8, number: u64) -> Vec<u8> {
    let mut row = Vec::with_capacity(9);
    row.push(part);
    row.extend_from_slice(&number.to_be_bytes());
    row
}

pub(super) fn expiry_key(expiry: Time, key: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(9 + key.len());
    row.push(EXPIRY);
    row.extend_from_slice(&expiry.as_nanos().to_be_bytes());
    row.extend_from_slice(key);
    row
}

/// The number after the first letter of a row's key: a key's number, or an expiry.
pub(super) fn number_from(row: &[u8]) -> u64 {
    let bytes = row[1..]
        .first_chunk()
        .expect("the row begins with a number");
    u64::from_be_bytes(*bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_sort_by_their_numbers() {
        let expiry = |nanos, key: &str| expiry_key(Time::from_nanos(nanos), key.as_bytes());
        assert!(number_key(1) < number_key(256));
        assert!(expiry(255, "z") < expiry(256, "a"));
        assert_eq!(number_from(&expiry(9, "k")), 9);
        assert_eq!(number_from(&number_key(9)), 9);
    }
}
