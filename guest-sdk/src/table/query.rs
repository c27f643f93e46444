//! Collects the conditions of a query, and decodes the rows that the host finds.

use core::fmt;
use core::marker::PhantomData;
use core::ops::Bound;

use super::buffer::{self, Buffer, Packed};
use super::sum::{Summable, encoded_sum};
use super::{Bounds, Column, Cursor, Fields, HasList, Lookup, Page, Projection, Row, decode_row};
use crate::bindings::hostd::plugin::{relations, tables};
use crate::{Rejection, Result, Value as _};

/// Without a limit the caller may want only one row, so batches begin small and double.
const FIRST_BATCH: u32 = 4;
/// Bounds the rows that are fetched in vain.
const LARGEST_BATCH: u32 = 64;

/// Rows of a table in order, from [`Table::all`](super::Table::all) or [`Table::index`](super::Table::index). `F` has
/// the types of the fields that can still be narrowed, and `S` is what it [selects](Query::select).
///
/// It is an [`Iterator`] that fetches rows in batches, so it costs what it returns, however large the table is. Whatever the
/// command writes meanwhile, it returns each of the rows with which it began once, as that is now, unless it no longer matches.
///
/// # Panics
/// If it is narrowed, reversed, limited, summed or paged after it has returned a row.
#[must_use = "a query reads nothing until it is iterated"]
pub struct Query<R, F = (), S = R> {
    walk: Walk,
    rows: PhantomData<fn() -> (R, S)>,
    fields: PhantomData<fn() -> F>,
}

/// The part of a query that is the same for all types.
struct Walk {
    index: u32,
    conditions: Buffer,
    /// How many rows it may still return.
    limit: Option<u32>,
    /// The host's latest result: a position, and rows.
    batch: Option<Buffer>,
    /// How many rows it has asked for.
    batch_rows: u32,
    /// Size of the rows at the batch's end that are not returned yet.
    unread_bytes: usize,
    /// The table's count of writes when it fetched the batch.
    writes: u32,
}

/// Begins a position by which rows can be given back: see `wit/tables.wit`.
const NUMBERED: u8 = 0xff;

impl Walk {
    /// Where the next batch begins, if there is one.
    fn position(&self) -> Option<&[u8]> {
        match Packed::of(self.batch.as_ref()).next() {
            None => Some(&[]),
            Some(position) => position.filter(|position| !position.is_empty()),
        }
    }

    /// Gives the rows that are not returned yet back to the host, because a write may have changed them.
    #[cold]
    fn give_back(&mut self) {
        if let Some(batch) = &mut self.batch
            && let Some(Some([NUMBERED, ..])) = Packed(batch).next()
        {
            let unread = Packed(&batch[batch.len() - self.unread_bytes..]).count();
            // The position follows its length, and has the count after five bytes.
            (batch[9], self.unread_bytes) = (unread as u8, 0);
        }
    }

    fn fetch(&mut self, table: u32, fields: &[u8]) -> Option<()> {
        let writes = core::mem::replace(&mut self.writes, super::writes(table));
        let rows = match (self.batch_rows, self.limit) {
            (0, limit) => limit.unwrap_or(FIRST_BATCH),
            // The next write would outdate the other rows.
            _ if writes != self.writes => 1,
            (before, _) => 2 * before,
        };
        let rows = rows.min(self.limit.unwrap_or(rows)).min(LARGEST_BATCH);
        let position = self.position().filter(|_| rows > 0)?;
        self.batch = buffer::query(table, self.index, &self.conditions, fields, position, rows);
        let mut items = Packed::of(self.batch.as_ref());
        items.next();
        (self.batch_rows, self.unread_bytes) = (rows, items.0.len());
        Some(())
    }

    fn next_fetched(&mut self) -> Option<&[u8]> {
        let batch = self.batch.as_ref()?;
        let mut rows = Packed(&batch[batch.len() - self.unread_bytes..]);
        let row = rows.next()?;
        self.unread_bytes = rows.0.len();
        self.limit = self.limit.map(|limit| limit - 1);
        row
    }
}

impl<R, F, S> fmt::Debug for Query<R, F, S> {
    // Not the conditions: they may hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query").finish_non_exhaustive()
    }
}

impl<R: Row, F, S: Projection> Query<R, F, S> {
    pub(super) fn new(index: u32) -> Self {
        Self::over(Walk {
            index,
            conditions: Buffer::new(),
            limit: None,
            batch: None,
            batch_rows: 0,
            unread_bytes: 0,
            writes: 0,
        })
    }

    fn over(walk: Walk) -> Self {
        assert!(walk.batch.is_none(), "a query cannot change once it runs");
        Self {
            walk,
            rows: PhantomData,
            fields: PhantomData,
        }
    }

    /// Adds a condition of `wit/tables.wit`.
    fn with<T, Rest>(mut self, operator: u8, value: &impl Lookup<T>) -> Query<R, Rest, S> {
        self.walk.conditions.push(operator);
        value.write_lookup(&mut self.walk.conditions);
        Query::over(self.walk)
    }

    /// Only the rows whose next field has this value, or is a list with this item. Another `eq`, or `range`, narrows the
    /// field after it.
    pub fn eq(self, value: impl Lookup<F::First>) -> Query<R, F::Rest, S>
    where
        F: Fields,
    {
        self.with(b'=', &value)
    }

    /// Only the rows whose next field is in this range. No range has `None`, and `None` as an end
    /// is no end.
    pub fn range(self, range: impl Bounds<F::First>) -> Query<R, (), S>
    where
        F: Fields,
    {
        let (start, end) = range.ends();
        let query = match start {
            Bound::Included(value) => self.with(b'[', value),
            Bound::Excluded(value) => self.with(b'(', value),
            Bound::Unbounded => self,
        };
        match end {
            Bound::Included(value) => query.with(b']', value),
            Bound::Excluded(value) => query.with(b')', value),
            Bound::Unbounded => Query::over(query.walk),
        }
    }

    /// Only the rows whose next field, which must be text or bytes, begins with this.
    pub fn starting_with(self, prefix: impl Lookup<F::First>) -> Query<R, (), S>
    where
        F: Fields,
    {
        self.with(b'^', &prefix)
    }

    /// Only the rows whose next field is not `None`. It can stand before or after a `range` of that field, but not
    /// before `eq`.
    pub fn present(mut self) -> Self {
        self.walk.conditions.push(b'!');
        Self::over(self.walk)
    }

    /// Only the rows whose indexed list also has this item. The host reads the rows that it leaves out, so give the rarest
    /// item to [`Query::eq`]. It stands before `range` and `starting_with`.
    pub fn containing(self, item: impl Lookup<F::Item>) -> Self
    where
        F: HasList,
    {
        self.with(b'&', &item)
    }

    /// Fetches only some fields, as [`Table::select`](super::Table::select) does.
    pub fn select<C: Projection>(self, _fields: fn(R::__Columns) -> C) -> Query<R, F, C> {
        Query::over(self.walk)
    }

    /// From the last row to the first.
    pub fn reverse(mut self) -> Self {
        self.walk.conditions.push(b'-');
        Self::over(self.walk)
    }

    /// At most this many rows. Unlike with [`Iterator::take`], no further row is fetched.
    pub fn limit(mut self, limit: u32) -> Self {
        self.walk.limit = Some(self.walk.limit.map_or(limit, |earlier| earlier.min(limit)));
        Self::over(self.walk)
    }

    /// The sum of a field, as in `sum_of(|order| order.total)`. `None` counts as zero.
    ///
    /// It is one look-up if the index's `#[totals]` have the answer and there is no [limit](Query::limit). Otherwise the
    /// rows are read. Fails with the code `overflow` if the sum does not fit [its type](Summable::Sum).
    // The name `sum` would hide that of `Iterator`.
    pub fn sum_of<T: Summable, const TAG: u32>(
        self,
        field: fn(R::__Columns) -> Column<T, TAG>,
    ) -> Result<T::Sum> {
        let values = self.select(field);
        let (walk, tag) = (&values.walk, &TAG.to_le_bytes()[..3]);
        let sum = match walk.limit {
            None => relations::sum(R::__ID, walk.index, &walk.conditions, tag),
            Some(_) => encoded_sum(values),
        };
        T::Sum::decode_field(Some(&sum))
            .ok_or_else(|| Rejection::new("overflow", "the sum is too large for its type"))
    }

    /// At most `limit` rows: the first ones, or those `after` the page that gave the cursor. If clients choose `limit`,
    /// an earlier call of [`Query::limit`] caps the size of their pages.
    ///
    /// A cursor of another index ends the command with `invalid_argument`.
    pub fn page(self, after: Option<Cursor>, limit: u32) -> Page<S::Output> {
        let walk = self.limit(limit).walk;
        let (fields, limit) = (S::__TAGS.as_flattened(), walk.limit.unwrap_or(limit));
        let after = after.map(|cursor| cursor.0).unwrap_or_default();
        let page = buffer::page(R::__ID, walk.index, &walk.conditions, fields, &after, limit);
        let mut items = Packed::of(page.as_ref()).flatten();
        let next = items.next().filter(|text| !text.is_empty());
        Page {
            rows: items.map(|row| decode_row::<R, S>(None, row)).collect(),
            next: next.map(|text| Cursor(text.to_vec())),
        }
    }
}

impl<R: Row, F, S: Projection> Iterator for Query<R, F, S> {
    type Item = S::Output;

    fn next(&mut self) -> Option<S::Output> {
        if self.walk.unread_bytes > 0 && self.walk.writes != super::writes(R::__ID) {
            self.walk.give_back();
        }
        if self.walk.unread_bytes == 0 {
            self.walk.fetch(R::__ID, S::__TAGS.as_flattened())?;
        }
        Some(decode_row::<R, S>(None, self.walk.next_fetched()?))
    }

    /// The host counts, and hands over no row.
    fn count(self) -> usize {
        let mut walk = self.walk;
        if walk.unread_bytes > 0 && walk.writes != super::writes(R::__ID) {
            walk.give_back();
        }
        let fetched = core::iter::from_fn(|| walk.next_fetched().map(drop)).count();
        let limit = walk.limit.unwrap_or(u32::MAX);
        let count = |from| tables::count(R::__ID, walk.index, &walk.conditions, from, limit);
        fetched + walk.position().map_or(0, count) as usize
    }
}
