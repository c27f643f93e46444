//! Stores streams, and appends to them.
//!
//! | map | from | to |
//! |---|---|---|
//! | `streams` | name | what is known of the stream |
//! | `rows` | number, offset, time, bytes before | records that were appended together |
//! | `groups` | number, group | where the group goes on |
//! | `created` | number | when the stream was created; streams of hostd 0.6.0 have no row |
//! | `deleted` | number | nothing: the rows of a deleted stream are still to be removed |
//!
//! Every stream has its own number. It is never reused, not even for a stream with the same name.
//!
//! The key of a row says where the row begins. It ends where the next one begins. So searches and limits need only the
//! keys, and a row of many records costs little more than one of a single record.

use core::fmt::Write as _;
use hostd_sdk::ReadOnly;

use hostd_sdk::prelude::*;
use hostd_sdk::state::{Map, MapIter};

const STREAMS: &str = "streams";
const ROWS: &str = "rows";
const CREATED: &str = "created";

/// Size from which a row is full, so that reading one record does not fetch many others. A larger
/// record has a row of its own.
const ROW_BYTES: usize = 32 << 10;

/// Facts about a stream.
#[derive(StateValue)]
pub(crate) struct Stream {
    pub(crate) number: u64,
    /// Offset of the first record that can be read.
    pub(crate) first: u64,
    /// Offset of the next record.
    pub(crate) next: u64,
    /// Size of all records that were ever appended, and of those before `first`.
    pub(crate) bytes: u64,
    pub(crate) bytes_removed: u64,
    pub(crate) keep: Keep,
}

/// The limits of a stream. Without any, everything is kept.
#[derive(Default, IntoReply, PartialEq, StateValue)]
pub(crate) struct Keep {
    pub(crate) age: Option<Duration>,
    pub(crate) bytes: Option<u64>,
    pub(crate) count: Option<u64>,
}

/// Where a row begins. Rows sort by it.
pub(crate) type RowKey = (u64, u64, Time, u64);

/// The records of a row.
type Row = Vec<Vec<u8>>;

/// All streams, by name.
pub(crate) fn streams(view: &View) -> Map<'_, String, Stream, ReadOnly> {
    view.map(STREAMS)
}

impl Stream {
    pub(crate) fn get(view: &View, name: &str) -> Option<Self> {
        streams(view).get(name)
    }

    /// The stream of this name.
    ///
    /// # Errors
    /// When there is none.
    pub(crate) fn find(view: &View, name: &str) -> Result<Self> {
        let none = || Rejection::not_found(format!("there is no stream '{name}'"));
        Self::get(view, name).ok_or_else(none)
    }

    /// As [`Self::find`]. With an id, it also refuses a later stream of the same name.
    pub(crate) fn find_same(view: &View, name: &str, id: Option<&str>) -> Result<Self> {
        let found = Self::find(view, name)?;
        if id.is_some_and(|id| id != found.id(view)) {
            let message = format!("the stream '{name}' was deleted, and a new one has its name");
            return Err(Rejection::not_found(message));
        }
        Ok(found)
    }

    /// What tells it from all other streams. The number alone does not: it begins anew in another cluster, and after a purge.
    pub(crate) fn id(&self, view: &View) -> String {
        let created = view.map::<u64, Time>(CREATED).get(&self.number);
        format!("{}-{:x}", self.number, created.map_or(0, Time::as_nanos))
    }

    /// The stream of this name. It is created if there is none.
    pub(crate) fn open(ctx: &Context, name: &str) -> Result<Self> {
        if name.is_empty() {
            return Err(Rejection::invalid_argument("a stream needs a name"));
        }
        if let Some(stream) = Self::get(ctx, name) {
            return Ok(stream);
        }
        let number = ctx.counter("numbers").add(1) as u64;
        ctx.map::<u64, Time>(CREATED).insert(&number, &ctx.now());
        Ok(Self {
            number,
            first: 0,
            next: 0,
            bytes: 0,
            bytes_removed: 0,
            keep: Keep::default(),
        })
    }

    pub(crate) fn save(&self, ctx: &Context, name: &str) {
        ctx.map::<String, Self>(STREAMS).insert(name, self);
    }

    /// Removes the stream. Its rows are removed later.
    pub(crate) fn delete(&self, ctx: &Context, name: &str) {
        ctx.map::<u64, Time>(CREATED).remove(&self.number);
        ctx.map::<String, Self>(STREAMS).remove(name);
    }

    /// Appends records, publishes them, and returns the offset of the first one.
    pub(crate) fn append(&mut self, ctx: &Context, name: &str, records: Vec<Vec<u8>>) -> u64 {
        let first = self.next;
        let mut topic = format!("{name}/");
        for (offset, record) in (first..).zip(&records) {
            topic.truncate(name.len() + 1);
            // Writing to a string cannot fail.
            let _ = write!(topic, "{offset}");
            ctx.publish(&topic, record);
        }
        let mut row = Row::new();
        let mut row_bytes = 0;
        for record in records {
            if !row.is_empty() && row_bytes + record.len() > ROW_BYTES {
                self.add_row(ctx, &core::mem::take(&mut row), row_bytes);
                row_bytes = 0;
            }
            row_bytes += record.len();
            row.push(record);
        }
        self.add_row(ctx, &row, row_bytes);
        first
    }

    fn add_row(&mut self, ctx: &Context, row: &Row, bytes: usize) {
        let key = (self.number, self.next, ctx.now(), self.bytes);
        ctx.map::<RowKey, Row>(ROWS).insert(&key, row);
        self.next += row.len() as u64;
        self.bytes += bytes as u64;
    }

    /// Walks over the rows from the one that begins at `start` on.
    pub(crate) fn rows(&self, view: &View, start: RowKey) -> MapIter<RowKey, Row> {
        view.map(ROWS).range(start..row_key(self.number + 1, 0))
    }

    /// The key of the last row that begins at `offset` or before.
    pub(crate) fn row_at(&self, view: &View, offset: u64) -> Option<RowKey> {
        let rows = view.map::<RowKey, Row>(ROWS);
        let until = row_key(self.number, offset.saturating_add(1));
        let rows = rows.range(row_key(self.number, 0)..until);
        rows.reverse().limit(1).keys().next()
    }

    /// Finds the first record that can be read in a row for which `before` is false, and returns its offset. If there
    /// is none, returns the next offset. `before` must be true for the first rows and false for all others.
    pub(crate) fn search(&self, view: &View, before: impl Fn(&RowKey) -> bool) -> u64 {
        let (mut from, mut to) = (self.first, self.next);
        while from < to {
            let middle = from + (to - from) / 2;
            let key = self.row_at(view, middle).expect("offsets have no gaps");
            if before(&key) {
                from = middle + 1;
            } else {
                to = key.1.max(from);
            }
        }
        from
    }

    /// The records of the row that `offset` is in, each with its offset and the size of all records
    /// before it.
    pub(crate) fn sizes_around(&self, view: &View, offset: u64) -> Vec<(u64, u64)> {
        let Some(start) = self.row_at(view, offset) else {
            return Vec::new();
        };
        let row = self.rows(view, start).limit(1).next();
        let mut bytes = start.3;
        let records = row.into_iter().flat_map(|(_, row)| row);
        let sizes = (start.1..).zip(records).map(|(offset, record)| {
            let before = bytes;
            bytes += record.len() as u64;
            (offset, before)
        });
        sizes.collect()
    }

    /// Removes the rows before the one that begins at `end`, at most `limit` of them. Returns how many
    /// there were.
    pub(crate) fn remove_rows(ctx: &Context, number: u64, end: RowKey, limit: u32) -> u64 {
        let rows = ctx.map::<RowKey, Row>(ROWS);
        rows.remove_range(row_key(number, 0)..end, limit)
    }

    /// Refuses an offset that no record has.
    pub(crate) fn check(&self, name: &str, offset: u64) -> Result<()> {
        let Self { first, next, .. } = *self;
        if (first..next).contains(&offset) {
            return Ok(());
        }
        Err(Rejection::not_found(if first == next {
            format!("'{name}' is empty; the next record gets offset {next}")
        } else {
            format!(
                "'{name}' has no record {offset}: it has {first} to {}",
                next - 1
            )
        }))
    }
}

/// A key that sorts before every row of a stream that begins at `offset`.
pub(crate) fn row_key(number: u64, offset: u64) -> RowKey {
    (number, offset, Time::EPOCH, 0)
}
