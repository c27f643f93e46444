//! Rows that a long scan reads ahead. They go from their block straight to the scan, and not one by one through each layer.
//!
//! They are written and read in place. Moving a row that was just written stalls store forwarding, which costs more than copying it.

use crate::{Key, Revision, Row};

/// Whether the row of a key can go into a batch, because no other layer has that key or one before it.
pub(crate) type Accepts<'a> = &'a dyn Fn(&[u8]) -> bool;

#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) rows: Vec<(Key, Row)>,
    pub(crate) rows_max: usize,
    /// Values are not copied.
    pub(crate) keys_only: bool,
}

impl Batch {
    #[inline]
    pub(crate) fn has_room(&self) -> bool {
        self.rows.len() < self.rows_max
    }

    #[inline]
    pub(crate) fn copy(&mut self, key: &[u8], revision: Revision, value: &[u8]) {
        const EMPTY: (Key, Row) = (
            Key::EMPTY,
            Row {
                revision: Revision {
                    index: 0,
                    position: 0,
                },
                value: Key::EMPTY,
            },
        );
        let at = self.rows.len();
        self.rows.push(EMPTY);
        let (own, row) = &mut self.rows[at];
        own.assign(key);
        row.revision = revision;
        if !self.keys_only {
            row.value.assign(value);
        }
    }
}
