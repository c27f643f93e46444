//! Groups and their consumers, a row for each.
//!
//! A group's changes are collected and written together, because the counts in several rows belong together.

use std::borrow::Cow;
use std::collections::BTreeMap;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::ids::Id;
use super::names::Names;
use super::pending::{Pending, PendingRows};
use super::summary::Summary;
use crate::notifications::{self, Event};
use crate::store::Elements;

/// How far a group has read a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Group {
    /// The last ID that was given to one of its consumers.
    pub(super) last: Id,
    /// How many entries had been added up to there, if that is known.
    pub(super) read: Option<i64>,
    /// How many entries consumers have not acknowledged yet.
    pub(super) pending: u64,
    /// The smallest ID of these; the largest possible one if there are none, and zero if it is not known. Reading from
    /// here on does not pass the rows of acknowledged entries.
    pub(super) first_pending: Id,
    /// How many consumers it has. Groups that version 4 or an earlier one created do not know it.
    pub(super) consumers: Option<u64>,
}

/// The part of a stream's rows that has the number of its groups.
const GROUP_COUNT: u8 = b'k';

/// The value for an unknown number of entries.
const UNKNOWN: i64 = -1;

impl Group {
    /// A group that has read up to an ID.
    pub(super) fn new(last: Id, read: Option<i64>) -> Self {
        Self {
            last,
            read,
            pending: 0,
            first_pending: Id::MAX,
            consumers: Some(0),
        }
    }

    /// How many groups a stream has.
    pub(super) fn count(view: &View, stream: &Elements) -> u64 {
        match view.state().get(stream.row_key(GROUP_COUNT, &[])) {
            Some(row) => u64::from_le_bytes(row.try_into().expect("a count has eight bytes")),
            None => Self::all(view, stream).len() as u64,
        }
    }

    fn write_count(ctx: &Context, stream: &Elements, count: u64) {
        let row = stream.row_key(GROUP_COUNT, &[]);
        match count {
            0 => ctx.state().delete(row),
            count => ctx.state().put(row, count.to_le_bytes()),
        }
    }

    /// How many consumers it has.
    pub(super) fn count_consumers(&self, view: &View, stream: &Elements, name: &[u8]) -> u64 {
        let count = || Consumer::all(view, stream, name).len() as u64;
        self.consumers.unwrap_or_else(count)
    }

    pub(super) fn find(view: &View, stream: &Elements, name: &[u8]) -> Option<Self> {
        let row = view.state().get(Names::groups(stream).row_key(name))?;
        Some(Self::from_row(&row))
    }

    /// All groups with their names.
    pub(super) fn all(view: &View, stream: &Elements) -> Vec<(Vec<u8>, Self)> {
        let prefix = Names::groups(stream).row_key(&[]);
        let name = prefix.len();
        let rows = view.state().scan(KeyRange::prefix(prefix));
        rows.map(|(mut key, row)| (key.split_off(name), Self::from_row(&row)))
            .collect()
    }

    /// Writes a group that the stream does not have yet.
    pub(super) fn create(self, ctx: &Context, stream: &Elements, name: &[u8]) {
        Self::write_count(ctx, stream, Self::count(ctx, stream) + 1);
        self.write(ctx, stream, name);
    }

    pub(super) fn write(self, ctx: &Context, stream: &Elements, name: &[u8]) {
        let row = Names::groups(stream).row_key(name);
        ctx.state().put(row, self.to_row());
    }

    /// Notes that the group has read an entry.
    pub(super) fn advance(&mut self, id: Id, summary: &Summary) {
        self.read = match self.read {
            Some(read) if !summary.has_gaps_from(id) => Some(read + 1),
            _ => summary.added_until(id).map(|added| added as i64),
        };
        self.last = id;
    }

    /// How many entries it has not read yet, if that is known.
    pub(super) fn lag(&self, summary: &Summary) -> Option<i64> {
        let read = match self.read {
            _ if summary.added == 0 => Some(0),
            Some(read) if !summary.has_gaps_from(self.last) => Some(read),
            _ => summary.added_until(self.last).map(|added| added as i64),
        };
        read.map(|read| summary.added as i64 - read)
    }

    fn to_row(self) -> Vec<u8> {
        let read = self.read.unwrap_or(UNKNOWN);
        let mut row = Vec::with_capacity(56);
        row.extend_from_slice(&read.to_le_bytes());
        row.extend_from_slice(&self.pending.to_le_bytes());
        if let Some(consumers) = self.consumers {
            row.extend_from_slice(&consumers.to_le_bytes());
        }
        row.extend_from_slice(&self.first_pending.to_bytes());
        row.extend_from_slice(&self.last.to_bytes());
        row
    }

    fn from_row(row: &[u8]) -> Self {
        let (read, rest) = row.split_first_chunk().expect("a group has read some");
        let (pending, ids) = rest
            .split_first_chunk()
            .expect("a group has pending entries");
        // Rows of version 3 have only the last ID.
        let first_pending = ids.split_last_chunk::<16>().map(|(first, _)| first);
        let first_pending = first_pending.filter(|first| !first.is_empty());
        // Rows of version 4 have only the two IDs.
        let consumers = ids.first_chunk().filter(|_| ids.len() > 32);
        let read = i64::from_le_bytes(*read);
        Self {
            last: Id::at_end(row),
            first_pending: first_pending.map_or(Id::ZERO, Id::at_end),
            read: (read != UNKNOWN).then_some(read),
            pending: u64::from_le_bytes(*pending),
            consumers: consumers.map(|count| u64::from_le_bytes(*count)),
        }
    }
}

/// A consumer of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Consumer {
    /// When it last asked for entries.
    pub(super) seen: Time,
    /// How many entries it has not acknowledged yet.
    pub(super) pending: u64,
}

impl Consumer {
    pub(super) fn find(view: &View, stream: &Elements, group: &[u8], name: &[u8]) -> Option<Self> {
        let row = view.state().get(Self::row_key(stream, group, name))?;
        Some(Self::from_row(&row))
    }

    /// All consumers of a group with their names.
    pub(super) fn all(view: &View, stream: &Elements, group: &[u8]) -> Vec<(Vec<u8>, Self)> {
        let prefix = Self::row_key(stream, group, &[]);
        let name = prefix.len();
        let rows = view.state().scan(KeyRange::prefix(prefix));
        rows.map(|(mut key, row)| (key.split_off(name), Self::from_row(&row)))
            .collect()
    }

    fn row_key(stream: &Elements, group: &[u8], name: &[u8]) -> Vec<u8> {
        Names::consumers(stream, group).row_key(name)
    }

    fn to_row(self) -> Vec<u8> {
        [
            self.seen.as_nanos().to_le_bytes(),
            self.pending.to_le_bytes(),
        ]
        .concat()
    }

    fn from_row(row: &[u8]) -> Self {
        let (seen, rest) = row.split_first_chunk().expect("a consumer was seen");
        let pending = rest.first_chunk().expect("a consumer has pending entries");
        Self {
            seen: Time::from_nanos(u64::from_le_bytes(*seen)),
            pending: u64::from_le_bytes(*pending),
        }
    }
}

/// Removes a group with its consumers and pending entries.
pub(super) fn destroy(ctx: &Context, stream: &Elements, group: &[u8]) {
    Group::write_count(ctx, stream, Group::count(ctx, stream) - 1);
    Names::consumers(stream, group).clear(ctx);
    PendingRows::of(stream, group, Id::ZERO).clear(ctx);
    let names = Names::groups(stream);
    names.remove(ctx, group);
    ctx.state().delete(names.row_key(group));
}

/// A group, to change it.
#[must_use = "nothing changes until `write`"]
pub(super) struct GroupChanges<'a> {
    ctx: &'a Context,
    /// The key of the stream.
    key: &'a [u8],
    stream: &'a Elements,
    name: &'a [u8],
    pub(super) group: Group,
    pub(super) pending: PendingRows,
    /// The consumers that change.
    consumers: BTreeMap<Vec<u8>, Consumer>,
    rows: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// Whether the first pending entry may be gone.
    lost_first: bool,
}

impl<'a> GroupChanges<'a> {
    /// The group, if it exists.
    pub(super) fn open(
        ctx: &'a Context,
        key: &'a [u8],
        stream: &'a Elements,
        name: &'a [u8],
    ) -> Option<Self> {
        let group = Group::find(ctx, stream, name)?;
        Some(Self::of(ctx, key, stream, name, group))
    }

    /// A group that was just read.
    pub(super) fn of(
        ctx: &'a Context,
        key: &'a [u8],
        stream: &'a Elements,
        name: &'a [u8],
        group: Group,
    ) -> Self {
        Self {
            ctx,
            key,
            stream,
            name,
            group,
            pending: PendingRows::of(stream, name, group.first_pending),
            lost_first: false,
            consumers: BTreeMap::new(),
            rows: Vec::new(),
        }
    }

    /// Notes that a consumer asks for entries, and creates it if it does not exist. Takes its full name, and returns the
    /// stored one.
    pub(super) fn see<'name>(&mut self, consumer: &'name [u8]) -> Cow<'name, [u8]> {
        let stored = self.names().keep(self.ctx, consumer);
        let seen = self.ctx.now();
        self.consumer(&stored).seen = seen;
        stored
    }

    /// Creates a consumer with this full name. Returns whether it is new.
    pub(super) fn create(&mut self, consumer: &[u8]) -> bool {
        let stored = self.names().keep(self.ctx, consumer);
        let is_new = Consumer::find(self.ctx, self.stream, self.name, &stored).is_none();
        if is_new {
            self.consumer(&stored);
        }
        is_new
    }

    fn names(&self) -> Names<'a> {
        Names::consumers(self.stream, self.name)
    }

    /// Gives an entry to a consumer. `old` says who has it at present.
    pub(super) fn give(&mut self, id: Id, old: Option<&Pending>, new: &Pending) {
        if old.is_none_or(|old| old.consumer != new.consumer) {
            if let Some(old) = old {
                self.take(id, old);
            }
            self.group.pending += 1;
            self.group.first_pending = self.group.first_pending.min(id);
            self.consumer(&new.consumer).pending += 1;
            let owned = self.pending.owned_key(&new.consumer, id);
            self.rows.push((owned, Some(Vec::new())));
        }
        let row = self.pending.row_key(id);
        self.rows.push((row, Some(new.to_row())));
    }

    /// Removes an entry from those that wait for an acknowledgement.
    pub(super) fn take(&mut self, id: Id, old: &Pending) {
        self.group.pending -= 1;
        self.lost_first |= [id, Id::ZERO].contains(&self.group.first_pending);
        self.consumer(&old.consumer).pending -= 1;
        let owned = self.pending.owned_key(&old.consumer, id);
        self.rows.push((owned, None));
        self.rows.push((self.pending.row_key(id), None));
    }

    /// Removes a consumer, given by its full name, with its pending entries. Returns how many it had; `None` if it does not exist.
    pub(super) fn remove(&mut self, consumer: &[u8]) -> Option<u64> {
        let consumer = &*self.names().stored(self.ctx, consumer);
        let old = Consumer::find(self.ctx, self.stream, self.name, consumer)?;
        self.names().remove(self.ctx, consumer);
        for id in self.pending.clear_owned(self.ctx, consumer) {
            self.rows.push((self.pending.row_key(id), None));
        }
        self.group.pending -= old.pending;
        self.group.consumers = self.group.consumers.map(|count| count - 1);
        self.lost_first |= old.pending > 0;
        let row = Consumer::row_key(self.stream, self.name, consumer);
        self.rows.push((row, None));
        notifications::notify(self.ctx, self.key, &[Event::stream("xgroup-delconsumer")]);
        Some(old.pending)
    }

    /// A consumer, to change it. It is new if it does not exist.
    fn consumer(&mut self, name: &[u8]) -> &mut Consumer {
        let changed = self.consumers.entry(name.to_vec());
        changed.or_insert_with(|| {
            let found = Consumer::find(self.ctx, self.stream, self.name, name);
            if found.is_none() {
                self.group.consumers = self.group.consumers.map(|count| count + 1);
                let created = Event::stream("xgroup-createconsumer");
                notifications::notify(self.ctx, self.key, &[created]);
            }
            found.unwrap_or_else(|| Consumer {
                seen: self.ctx.now(),
                pending: 0,
            })
        })
    }

    pub(super) fn write(mut self) {
        for (name, consumer) in &self.consumers {
            let row = Consumer::row_key(self.stream, self.name, name);
            self.rows.push((row, Some(consumer.to_row())));
        }
        if self.group.pending == 0 {
            self.group.first_pending = Id::MAX;
        }
        let group = Names::groups(self.stream).row_key(self.name);
        self.rows.push((group, Some(self.group.to_row())));
        let rows = self.rows.iter();
        let rows: Vec<_> = rows
            .map(|(key, row)| (key.as_slice(), row.as_deref()))
            .collect();
        self.ctx.state().write_batch(&rows);
        if self.lost_first && self.group.pending > 0 {
            let rows = PendingRows::of(self.stream, self.name, self.group.first_pending);
            self.group.first_pending = rows.outermost(self.ctx, false).unwrap_or(Id::MAX);
            self.group.write(self.ctx, self.stream, self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_of_version_3_may_have_pending_entries_anywhere() {
        let last = Id::new(9, 1);
        let row = [
            &5u64.to_le_bytes()[..],
            &2u64.to_le_bytes(),
            &last.to_bytes(),
        ]
        .concat();
        let mut group = Group {
            last,
            read: Some(5),
            pending: 2,
            first_pending: Id::ZERO,
            consumers: None,
        };
        assert_eq!(Group::from_row(&row), group);
        group.first_pending = Id::new(8, 0);
        for consumers in [None, Some(3)] {
            group.consumers = consumers;
            assert_eq!(Group::from_row(&group.to_row()), group);
        }
    }
}
