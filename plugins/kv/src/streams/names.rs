//! The names of groups and consumers, as rows have them.
//!
//! A short name is stored as it is, and a long one as its stand-in, which `store` defines. Up to version 4, all names
//! were stored as they are, and these stay so. The other files take *stored* names unless they say otherwise.

use std::borrow::Cow;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::packing::pack;
use crate::store::{Elements, LongTexts, STAND_IN_BYTES, is_long};

/// The parts of a stream's rows that have groups and consumers, and those that have their long names.
const GROUP: u8 = b'g';
const CONSUMER: u8 = b'c';
const LONG_GROUP: u8 = b'l';
const LONG_CONSUMER: u8 = b'n';

/// The most that `key_bytes_max` can be.
const KEY_BYTES_MAX: usize = 64 << 10;

/// The names of a stream's groups, or of a group's consumers.
#[derive(Clone, Copy)]
pub(super) struct Names<'a> {
    stream: &'a Elements,
    group: Option<&'a [u8]>,
}

impl<'a> Names<'a> {
    pub(super) fn groups(stream: &'a Elements) -> Self {
        let group = None;
        Self { stream, group }
    }

    pub(super) fn consumers(stream: &'a Elements, group: &'a [u8]) -> Self {
        let group = Some(group);
        Self { stream, group }
    }

    /// The key of the row of a group or a consumer.
    pub(super) fn row_key(self, stored: &[u8]) -> Vec<u8> {
        self.key_in((GROUP, CONSUMER), stored)
    }

    /// How a name is stored. If it is new, that needs [`Names::keep`] before a row is written.
    #[inline]
    pub(super) fn stored<'name>(self, view: &View, name: &'name [u8]) -> Cow<'name, [u8]> {
        if !is_long(name) || self.is_stored_whole(view, name) {
            return Cow::Borrowed(name);
        }
        let rows = self.row_key(&[]);
        Cow::Owned(self.texts().find(view, &rows, name).split_off(rows.len()))
    }

    fn is_stored_whole(self, view: &View, name: &[u8]) -> bool {
        name.len() < KEY_BYTES_MAX
            && view.state().get(self.row_key(name)).is_some()
            && !self.is_stand_in(view, name)
    }

    /// As [`Names::stored`], for a group or a consumer whose row is written next.
    pub(super) fn keep<'name>(self, ctx: &Context, name: &'name [u8]) -> Cow<'name, [u8]> {
        let mut stored = self.stored(ctx, name);
        if let Cow::Owned(stand_in) = &mut stored {
            self.texts().keep(ctx, stand_in, name);
        }
        stored
    }

    /// The name as clients know it.
    pub(super) fn full(self, view: &View, stored: Vec<u8>) -> Vec<u8> {
        if self.is_stand_in(view, &stored) {
            return self.texts().read(view, &stored);
        }
        stored
    }

    /// Brings rows with stored names from the order of their keys into that of the full names.
    pub(super) fn sorted<T>(self, view: &View, mut rows: Vec<(Vec<u8>, T)>) -> Vec<(Vec<u8>, T)> {
        if rows.iter().any(|(stored, _)| is_long(stored)) {
            rows.sort_by_cached_key(|(stored, _)| self.full(view, stored.clone()));
        }
        rows
    }

    /// Removes the text of a long name.
    pub(super) fn remove(self, ctx: &Context, stored: &[u8]) {
        if self.is_stand_in(ctx, stored) {
            self.texts().remove(ctx, stored);
        }
    }

    /// Removes all rows, and the texts of their names.
    pub(super) fn clear(self, ctx: &Context) {
        for prefix in [self.row_key(&[]), self.texts().prefix] {
            ctx.state().delete_range(KeyRange::prefix(prefix));
        }
    }

    fn is_stand_in(self, view: &View, stored: &[u8]) -> bool {
        stored.len() == STAND_IN_BYTES && self.texts().has(view, stored)
    }

    fn texts(self) -> LongTexts {
        let prefix = self.key_in((LONG_GROUP, LONG_CONSUMER), &[]);
        LongTexts { prefix }
    }

    fn key_in(self, (of_groups, of_consumers): (u8, u8), rest: &[u8]) -> Vec<u8> {
        let Some(group) = self.group else {
            return self.stream.row_key(of_groups, rest);
        };
        let mut key = Vec::with_capacity(group.len() + 1 + rest.len());
        pack(group, &mut key);
        key.extend_from_slice(rest);
        self.stream.row_key(of_consumers, &key)
    }
}
