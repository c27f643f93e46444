//! Walks over the rows of a table, in the order of its primary key or of an index.

use core::fmt;
use core::marker::PhantomData;
use core::ops::Bound;
use std::vec;

use super::key::AFTER_ALL;
use super::{AnyTable, Bounds, Cursor, Fields, Lookup, Page, Row, decode_row, unreadable};
use crate::ReadOnly;
use crate::state::{KeyRange, Scan, State};

/// Without a limit the caller may want only one row, so batches begin small and double.
const FIRST_BATCH: u32 = 4;
/// Bounds the memory of a batch, and the rows that are fetched in vain.
const LARGEST_BATCH: u32 = 64;

/// Rows of a table in order, from [`Table::all`](super::Table::all) or [`Table::index`](super::Table::index). `F` has
/// the types of the fields that can still be narrowed.
///
/// It is an [`Iterator`] that fetches rows in batches, so it costs what it returns, however large the table is. If the
/// command writes to the table meanwhile, rows that are fetched already stay as they were, and a row that moves further
/// along the order comes again. To avoid that, collect the rows first.
///
/// # Panics
/// If it is narrowed, reversed, limited or paged after it has returned a row.
#[must_use = "a query reads nothing until it is iterated"]
pub struct Query<R, F = ()> {
    walk: Walk,
    batch: vec::IntoIter<R>,
    fields: PhantomData<fn() -> F>,
}

/// The keys that a query has not fetched yet.
#[derive(Debug)]
struct Walk {
    /// Inclusive.
    start: Vec<u8>,
    /// Exclusive.
    end: Vec<u8>,
    /// How many bytes `start`, `end` and all keys between them share: the table or index, and the fields of `eq`.
    fixed: usize,
    is_index: bool,
    is_reverse: bool,
    /// How many rows it may still fetch.
    limit: Option<u32>,
    /// The size of the latest batch; 0 before the first.
    batch: u32,
}

impl Walk {
    fn is_finished(&self) -> bool {
        self.start >= self.end || self.limit == Some(0)
    }

    fn range(&self) -> KeyRange {
        let range = KeyRange::between(self.start.clone(), Some(self.end.clone()));
        if self.is_reverse {
            range.reverse()
        } else {
            range
        }
    }

    /// The end at which it goes on.
    fn front(&mut self) -> &mut Vec<u8> {
        if self.is_reverse {
            &mut self.end
        } else {
            &mut self.start
        }
    }

    /// Gives the keys and values of the next batch to `visit`, and moves past them.
    fn fetch(&mut self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        let doubled = (self.batch * 2).max(FIRST_BATCH);
        self.batch = self.limit.unwrap_or(doubled).min(LARGEST_BATCH);
        self.limit = self.limit.map(|limit| limit - self.batch);
        let mut pairs = scan(self.range().limit(self.batch));
        for remaining in (0..self.batch).rev() {
            let Some((key, value)) = pairs.next_pair() else {
                self.end.clone_from(&self.start);
                return;
            };
            visit(key, value);
            if remaining == 0 {
                key.clone_into(self.front());
                if !self.is_reverse {
                    self.start.push(0);
                }
            }
        }
    }

    /// Skips the keys before a cursor. It only ever shrinks the range.
    fn skip_to(&mut self, cursor: &Cursor) {
        let place = [&self.start[..self.fixed], &cursor.0].concat();
        if self.is_reverse && place < self.end || !self.is_reverse && place > self.start {
            *self.front() = place;
        }
    }

    /// The place at which it goes on, if there is another key.
    fn cursor(mut self) -> Option<Cursor> {
        if self.start >= self.end {
            return None;
        }
        scan(self.range().keys_only().limit(1)).next_pair()?;
        let fixed = self.fixed;
        Some(Cursor(self.front().split_off(fixed)))
    }
}

fn scan(range: KeyRange) -> Scan {
    State::<ReadOnly>::new().scan(range)
}

impl<R, F> fmt::Debug for Query<R, F> {
    // Not the range: it may hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query").finish_non_exhaustive()
    }
}

impl<R: Row, F> Query<R, F> {
    pub(super) fn new(prefix: &[u8], is_index: bool) -> Self {
        Self::over(Walk {
            start: prefix.to_vec(),
            end: [prefix, &[AFTER_ALL]].concat(),
            fixed: prefix.len(),
            is_index,
            is_reverse: false,
            limit: None,
            batch: 0,
        })
    }

    fn over(walk: Walk) -> Self {
        Self {
            walk,
            batch: vec::IntoIter::default(),
            fields: PhantomData,
        }
    }

    fn into_plan(self) -> Walk {
        assert!(self.walk.batch == 0, "a query cannot change once it runs");
        self.walk
    }

    /// Only the rows whose next field has this value. Another `eq`, or `range`, narrows the field after it.
    pub fn eq(self, value: impl Lookup<F::First>) -> Query<R, F::Rest>
    where
        F: Fields,
    {
        let mut walk = self.into_plan();
        value.write_lookup(&mut walk.start);
        walk.fixed = walk.start.len();
        walk.end.clone_from(&walk.start);
        walk.end.push(AFTER_ALL);
        Query::over(walk)
    }

    /// Only the rows whose next field is in this range. `None` sorts first, so a range without a start includes it.
    pub fn range(self, range: impl Bounds<F::First>) -> Query<R>
    where
        F: Fields,
    {
        let mut walk = self.into_plan();
        let (start, end) = range.ends();
        if let Bound::Included(value) | Bound::Excluded(value) = start {
            value.write_lookup(&mut walk.start);
        }
        if let Bound::Excluded(_) = start {
            walk.start.push(AFTER_ALL);
        }
        if let Bound::Included(value) | Bound::Excluded(value) = end {
            walk.end.truncate(walk.fixed);
            value.write_lookup(&mut walk.end);
        }
        if let Bound::Included(_) = end {
            walk.end.push(AFTER_ALL);
        }
        Query::over(walk)
    }

    /// From the last row to the first.
    pub fn reverse(self) -> Self {
        let mut walk = self.into_plan();
        walk.is_reverse = !walk.is_reverse;
        Self::over(walk)
    }

    /// At most this many rows. Unlike with [`Iterator::take`], no further row is fetched.
    pub fn limit(self, limit: u32) -> Self {
        let mut walk = self.into_plan();
        walk.limit = Some(walk.limit.map_or(limit, |earlier| earlier.min(limit)));
        Self::over(walk)
    }

    /// At most `limit` rows: the first ones, or those `after` the page that gave the cursor. If clients choose `limit`,
    /// an earlier call of [`Query::limit`] caps the size of their pages.
    pub fn page(self, after: Option<Cursor>, limit: u32) -> Page<R> {
        let mut query = self.limit(limit);
        if let Some(cursor) = after {
            query.walk.skip_to(&cursor);
        }
        Page {
            rows: query.by_ref().collect(),
            next: query.walk.cursor(),
        }
    }
}

fn fetch_rows<R: Row>(walk: &mut Walk) -> Vec<R> {
    if !walk.is_index {
        let mut rows = Vec::new();
        walk.fetch(&mut |key, row| rows.push(decode_row(key, row)));
        return rows;
    }
    let mut keys = Vec::new();
    walk.fetch(&mut |_, primary_key| keys.push([R::PREFIX, primary_key].concat()));
    if keys.is_empty() {
        return Vec::new();
    }
    let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    let rows = State::<ReadOnly>::new().get_many(&keys);
    let decode = |(key, row): (&[u8], Option<Vec<u8>>)| match row {
        Some(row) => decode_row(key, &row),
        None => unreadable(
            AnyTable::of::<R>(),
            key,
            "is in an index, but does not exist",
        ),
    };
    keys.into_iter().zip(rows).map(decode).collect()
}

impl<R: Row, F> Iterator for Query<R, F> {
    type Item = R;

    fn next(&mut self) -> Option<R> {
        if self.batch.len() == 0 && !self.walk.is_finished() {
            self.batch = fetch_rows(&mut self.walk).into_iter();
        }
        self.batch.next()
    }

    /// Walks over the keys, and reads no row.
    fn count(self) -> usize {
        let mut count = self.batch.len();
        if !self.walk.is_finished() {
            let limit = self.walk.limit.unwrap_or(u32::MAX);
            let mut keys = scan(self.walk.range().keys_only().limit(limit));
            while keys.next_pair().is_some() {
                count += 1;
            }
        }
        count
    }
}
