//! Entries that consumers have got and not acknowledged yet.
//!
//! Each has a row with what is known of it, found by its ID, and an empty one that lists it under its consumer.

use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::ids::Id;
use super::packing::pack;
use crate::store::Elements;

/// The parts of a stream's rows that have pending entries, by their IDs and by their consumers.
const PENDING: u8 = b'p';
const OWNED: u8 = b'o';

/// What is known of a pending entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pending {
    /// Who has it.
    pub(super) consumer: Vec<u8>,
    /// When it was given to a consumer last.
    pub(super) delivered: Time,
    /// How often it was given to a consumer.
    pub(super) deliveries: i64,
}

impl Pending {
    /// How long ago it was delivered, in milliseconds.
    pub(super) fn idle_millis(&self, now: Time) -> i64 {
        (now - self.delivered).as_millis() as i64
    }

    pub(super) fn to_row(&self) -> Vec<u8> {
        let mut row = Vec::with_capacity(16 + self.consumer.len());
        row.extend_from_slice(&self.delivered.as_nanos().to_le_bytes());
        row.extend_from_slice(&self.deliveries.to_le_bytes());
        row.extend_from_slice(&self.consumer);
        row
    }

    fn from_row(row: &[u8]) -> Self {
        let (delivered, rest) = row.split_first_chunk().expect("it was delivered");
        let (deliveries, consumer) = rest.split_first_chunk().expect("it has a count");
        Self {
            consumer: consumer.to_vec(),
            delivered: Time::from_nanos(u64::from_le_bytes(*delivered)),
            deliveries: i64::from_le_bytes(*deliveries),
        }
    }
}

/// The rows of a group's pending entries.
pub(super) struct PendingRows {
    /// What their keys begin with, by their IDs and by their consumers.
    by_id: Vec<u8>,
    by_consumer: Vec<u8>,
    /// No pending entry has a smaller ID.
    first: Id,
}

impl PendingRows {
    /// The rows of a group that has no pending entries before `first`.
    pub(super) fn of(stream: &Elements, group: &[u8], first: Id) -> Self {
        let mut name = Vec::with_capacity(group.len() + 1);
        pack(group, &mut name);
        Self {
            by_id: stream.row_key(PENDING, &name),
            by_consumer: stream.row_key(OWNED, &name),
            first,
        }
    }

    /// The pending entries in a range of IDs, oldest first, at most `limit` if there is one.
    pub(super) fn read(
        &self,
        view: &View,
        ids: RangeInclusive<Id>,
        limit: Option<u32>,
    ) -> impl Iterator<Item = (Id, Pending)> + use<> {
        let rows = self
            .within(&self.by_id, ids, limit)
            .map(|rows| view.state().scan(rows));
        let rows = rows.into_iter().flatten();
        rows.map(|(key, row)| (Id::at_end(&key), Pending::from_row(&row)))
    }

    /// The smallest and the largest ID, if there are any.
    pub(super) fn ends(&self, view: &View) -> Option<(Id, Id)> {
        Some((self.outermost(view, false)?, self.outermost(view, true)?))
    }

    /// The smallest ID, or the largest one.
    pub(super) fn outermost(&self, view: &View, is_largest: bool) -> Option<Id> {
        let rows = self
            .within(&self.by_id, Id::ZERO..=Id::MAX, Some(1))?
            .keys_only();
        let mut scan = view
            .state()
            .scan(if is_largest { rows.reverse() } else { rows });
        scan.next_pair().map(|(key, _)| Id::at_end(key))
    }

    /// What is known of these entries, as far as they are pending.
    pub(super) fn get_many(&self, view: &View, ids: &[Id]) -> BTreeMap<Id, Pending> {
        let rows: Vec<_> = ids.iter().map(|id| self.row_key(*id)).collect();
        let rows: Vec<_> = rows.iter().map(Vec::as_slice).collect();
        let found = view.state().get_many(&rows).into_iter();
        let found = ids.iter().zip(found);
        found
            .filter_map(|(id, row)| Some((*id, Pending::from_row(&row?))))
            .collect()
    }

    /// As [`PendingRows::read`], of one consumer.
    pub(super) fn read_of<'a>(
        &'a self,
        view: &'a View,
        consumer: &[u8],
        ids: RangeInclusive<Id>,
        limit: Option<u32>,
    ) -> impl Iterator<Item = (Id, Pending)> + use<'a> {
        let ids = self.ids_of(view, consumer, ids, limit);
        ids.filter_map(|id| Some((id, Pending::from_row(&view.state().get(self.row_key(id))?))))
    }

    /// The IDs of a consumer's entries in a range, oldest first, at most `limit` if there is one.
    pub(super) fn ids_of(
        &self,
        view: &View,
        consumer: &[u8],
        ids: RangeInclusive<Id>,
        limit: Option<u32>,
    ) -> impl Iterator<Item = Id> + use<> {
        let rows = self.within(&self.owner_prefix(consumer), ids, limit);
        let rows = rows.map(|rows| view.state().scan(rows.keys_only()));
        let rows = rows.into_iter().flatten();
        rows.map(|(key, _)| Id::at_end(&key))
    }

    /// Removes the list of a consumer's entries, and returns their IDs.
    pub(super) fn clear_owned(&self, ctx: &Context, consumer: &[u8]) -> Vec<Id> {
        let ids = self.ids_of(ctx, consumer, Id::ZERO..=Id::MAX, None);
        let ids = ids.collect();
        let rows = KeyRange::prefix(self.owner_prefix(consumer));
        ctx.state().delete_range(rows);
        ids
    }

    /// Removes them all.
    pub(super) fn clear(&self, ctx: &Context) {
        for prefix in [&self.by_id, &self.by_consumer] {
            ctx.state().delete_range(KeyRange::prefix(prefix.clone()));
        }
    }

    pub(super) fn row_key(&self, id: Id) -> Vec<u8> {
        [&self.by_id[..], &id.to_bytes()].concat()
    }

    /// The key of the row that lists an entry under its consumer.
    pub(super) fn owned_key(&self, consumer: &[u8], id: Id) -> Vec<u8> {
        let mut key = self.owner_prefix(consumer);
        key.extend_from_slice(&id.to_bytes());
        key
    }

    fn owner_prefix(&self, consumer: &[u8]) -> Vec<u8> {
        let mut prefix = Vec::with_capacity(self.by_consumer.len() + consumer.len() + 17);
        prefix.extend_from_slice(&self.by_consumer);
        pack(consumer, &mut prefix);
        prefix
    }

    /// The rows whose keys are a prefix and an ID of a range; `None` if the range is empty.
    fn within(
        &self,
        prefix: &[u8],
        ids: RangeInclusive<Id>,
        limit: Option<u32>,
    ) -> Option<KeyRange> {
        let (start, end) = ids.into_inner();
        let start = start.max(self.first);
        if start > end {
            return None;
        }
        let key = |id: Id| [prefix, &id.to_bytes()].concat();
        let rows = KeyRange::within(key(start)..=key(end));
        Some(match limit {
            Some(limit) => rows.limit(limit),
            None => rows,
        })
    }
}
