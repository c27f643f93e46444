//! The entries of a stream, a row for each.

use core::ops::RangeInclusive;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::ids::Id;
use super::packing::{pack_all, unpack_all};
use super::reading::ReplyBudget;
use super::summary::Summary;
use crate::store::Elements;

/// The part of a stream's rows that has entries.
const ENTRY: u8 = b's';

/// How many entries are read together.
pub(super) const READ_AT_ONCE: usize = 64;

/// Fields and values, which alternate.
pub(super) type Fields = Vec<Vec<u8>>;

/// An entry as replies show it: its ID and its fields.
pub(super) type Entry = (String, Fields);

/// Which end of a range comes first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    OldestFirst,
    NewestFirst,
}

/// The entries of a stream. Their rows change at once, and the summary when the caller writes it.
pub(super) struct Entries {
    pub(super) summary: Summary,
    /// What the keys of the rows begin with.
    prefix: Vec<u8>,
}

impl Entries {
    pub(super) fn of(stream: &Elements) -> Self {
        Self {
            summary: Summary::of(&stream.head),
            prefix: stream.row_key(ENTRY, &[]),
        }
    }

    /// The entries in a range of IDs, at most `limit` if there is one.
    pub(super) fn read(
        &self,
        view: &View,
        ids: RangeInclusive<Id>,
        order: Order,
        limit: Option<u32>,
    ) -> Vec<(Id, Fields)> {
        let (start, end) = ids.into_inner();
        let start = start.max(self.summary.first);
        let mut entries = Vec::new();
        if self.summary.length == 0 || start > end {
            return entries;
        }
        let mut rows = KeyRange::within(self.row_key(start)..=self.row_key(end));
        if order == Order::NewestFirst {
            rows = rows.reverse();
        }
        if let Some(limit) = limit {
            rows = rows.limit(limit);
        }
        let mut scan = view.state().scan(rows);
        while let Some((row, fields)) = scan.next_pair() {
            entries.push((Id::at_end(row), unpack_all(fields)));
        }
        entries
    }

    /// The entries after an ID, as far as the reply's budget allows.
    pub(super) fn read_after(
        &self,
        view: &View,
        id: Id,
        budget: &mut ReplyBudget,
    ) -> Vec<(Id, Fields)> {
        let mut entries = Vec::new();
        let start = id.next().map(|next| next.max(self.summary.first));
        let has_newer = |start: &Id| self.summary.length > 0 && *start <= self.summary.last;
        let Some(start) = start.filter(has_newer) else {
            return entries;
        };
        let rows = KeyRange::within(self.row_key(start)..=self.row_key(Id::MAX));
        let mut scan = view.state().scan(rows.limit(budget.limit()));
        while let Some((row, fields)) = scan.next_pair() {
            entries.push((Id::at_end(row), unpack_all(fields)));
            if !budget.take(1, fields.len()) {
                break;
            }
        }
        entries
    }

    /// The fields of an entry, if it exists.
    pub(super) fn get(&self, view: &View, id: Id) -> Option<Fields> {
        Some(unpack_all(&view.state().get(self.row_key(id))?))
    }

    /// The entries with these IDs; `None` for those that do not exist.
    pub(super) fn get_many(&self, view: &View, ids: &[Id]) -> Vec<Option<Fields>> {
        let mut entries = Vec::with_capacity(ids.len());
        for ids in ids.chunks(READ_AT_ONCE) {
            let rows: Vec<_> = ids.iter().map(|id| self.row_key(*id)).collect();
            let rows: Vec<_> = rows.iter().map(Vec::as_slice).collect();
            let found = view.state().get_many(&rows).into_iter();
            entries.extend(found.map(|fields| fields.map(|fields| unpack_all(&fields))));
        }
        entries
    }

    /// Whether an entry exists. Its fields are not read.
    pub(super) fn has(&self, view: &View, id: Id) -> bool {
        let row = self.row_key(id);
        let rows = KeyRange::within(row.clone()..=row).keys_only().limit(1);
        view.state().scan(rows).next_pair().is_some()
    }

    /// Adds an entry. Its ID is larger than all before.
    pub(super) fn append(&mut self, ctx: &Context, id: Id, fields: &[Vec<u8>]) {
        ctx.state().put(self.row_key(id), pack_all(fields));
        if self.summary.length == 0 {
            self.summary.first = id;
        }
        self.summary.length += 1;
        self.summary.added += 1;
        self.summary.last = id;
    }

    /// Removes entries by their IDs. Returns how many there were.
    pub(super) fn delete(&mut self, ctx: &Context, ids: &[Id]) -> u64 {
        let mut deleted = 0;
        let mut first_is_gone = false;
        for id in ids {
            // Removing a range tells whether there was an entry, without reading it.
            let row = self.row_key(*id);
            if ctx
                .state()
                .delete_range(KeyRange::within(row.clone()..=row))
                > 0
            {
                deleted += 1;
                first_is_gone |= *id == self.summary.first;
                self.summary.largest_deleted = self.summary.largest_deleted.max(*id);
            }
        }
        self.summary.length -= deleted;
        if first_is_gone {
            self.find_first(ctx);
        }
        deleted
    }

    /// Removes the oldest entries, at most `limit`. Returns how many.
    pub(super) fn delete_oldest(&mut self, ctx: &Context, limit: u64) -> u64 {
        self.delete_range(ctx, KeyRange::within(self.rows_from_first()), limit)
    }

    /// Removes the entries below an ID. Returns how many.
    pub(super) fn delete_below(&mut self, ctx: &Context, id: Id) -> u64 {
        match self.below(id) {
            Some(rows) => self.delete_range(ctx, rows, u64::MAX),
            None => 0,
        }
    }

    fn delete_range(&mut self, ctx: &Context, rows: KeyRange, limit: u64) -> u64 {
        if limit == 0 || self.summary.length == 0 {
            return 0;
        }
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let deleted = ctx.state().delete_range(rows.limit(limit));
        self.summary.length -= deleted;
        self.find_first(ctx);
        deleted
    }

    /// How many entries there are below an ID. Counts up to `limit`.
    pub(super) fn count_below(&self, view: &View, id: Id, limit: u64) -> u64 {
        let Some(rows) = self.below(id) else {
            return 0;
        };
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let mut scan = view.state().scan(rows.keys_only().limit(limit));
        let mut count = 0;
        while scan.next_pair().is_some() {
            count += 1;
        }
        count
    }

    /// Finds the oldest entry after older ones were removed.
    fn find_first(&mut self, view: &View) {
        let rows = KeyRange::within(self.rows_from_first())
            .keys_only()
            .limit(1);
        let first = if self.summary.length == 0 {
            None
        } else {
            view.state().scan(rows).next()
        };
        self.summary.first = first.map_or(Id::ZERO, |(row, _)| Id::at_end(&row));
    }

    /// The rows of all entries, without those that were removed before the first one.
    fn rows_from_first(&self) -> RangeInclusive<Vec<u8>> {
        self.row_key(self.summary.first)..=self.row_key(Id::MAX)
    }

    /// The rows of the entries below an ID, if there are any.
    fn below(&self, id: Id) -> Option<KeyRange> {
        let first = self.summary.first;
        (id > first).then(|| KeyRange::within(self.row_key(first)..self.row_key(id)))
    }

    fn row_key(&self, id: Id) -> Vec<u8> {
        [&self.prefix[..], &id.to_bytes()].concat()
    }
}

/// Entries as replies show them.
pub(super) fn shown(entries: Vec<(Id, Fields)>) -> Vec<Entry> {
    let entries = entries.into_iter();
    entries.map(|(id, fields)| (id.to_text(), fields)).collect()
}
