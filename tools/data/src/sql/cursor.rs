//! Gives SQLite the rows of a plan: from the source, or from a local copy once that is cheaper.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use hostd_protocol::rows::read::{Batch, KeyRange, Scan};
use hostd_schema::{Cell, Fields, Layout};

use super::local::{Chunk, Chunks, Local, LocalWriter};
use super::plan::Plan;
use super::ranges::{Condition, Operator};
use super::table::Table;
use crate::DataError;
use crate::source::Batches;

/// A request takes as long as copying so many rows.
const REQUEST_ROWS: u64 = 300;

/// A plan may spend this much on look-ups, however small its table is.
const SPENT_MIN: u64 = if cfg!(test) { 4 } else { 100 } * REQUEST_ROWS;

/// A plan and what its readings have left behind. SQLite reads the inner table of a join once for each outer row.
pub(super) struct Access {
    pub(super) plan: Plan,
    /// The cost of its requests, in rows.
    spent: Arc<AtomicU64>,
    has_scanned: bool,
    /// Copies of the whole table: by the plan's local key, and in its promised order.
    copies: [Option<Local>; 2],
}

/// What is left to read.
enum Rest {
    Nothing,
    Remote(Box<Fetching>),
    Local(Chunks),
}

struct Fetching {
    batches: Batches,
    /// For the report.
    name: String,
    spent: Arc<AtomicU64>,
}

impl Fetching {
    fn next(&mut self, table: &Table) -> Result<Option<Batch>, DataError> {
        let batch = table.shared.runtime.block_on(self.batches.next())?;
        if let Some(batch) = &batch {
            let mut report = table.shared.report();
            let (rows, requests) = report.fetched.entry(self.name.clone()).or_default();
            *rows += u64::from(batch.count);
            *requests += 1;
            self.spent
                .fetch_add(REQUEST_ROWS + u64::from(batch.count), Relaxed);
        }
        Ok(batch)
    }
}

impl Access {
    pub(super) fn new(plan: Plan) -> Self {
        Self {
            plan,
            spent: Arc::default(),
            has_scanned: false,
            copies: [None, None],
        }
    }

    fn begin(&mut self, table: &Table, conditions: &[Condition]) -> Result<Rest, DataError> {
        let (plan, all) = (&self.plan, || vec![KeyRange::prefix(&[])]);
        // A copy has no entries for the items of a list.
        let is_by_item = conditions
            .iter()
            .any(|it| it.operator == Operator::Match && plan.path.narrowed.contains(&it.column));
        if self.has_scanned
            || (!is_by_item && self.spent.load(Relaxed) > table.rows().max(SPENT_MIN))
        {
            let (slot, key, ranges) = match table.ranges(&plan.local_key, conditions) {
                Some(ranges) => (0, &plan.local_key, ranges),
                None => (1, &plan.sorted_by, all()),
            };
            let copy = match self.copies[slot].take() {
                Some(copy) => copy,
                None => copy(table, self.fetch(table, 0, all(), false), key)?,
            };
            return Ok(Rest::Local(
                self.copies[slot].insert(copy).read(ranges, plan.reverse),
            ));
        }
        let (order, ranges, is_sorted) = match table.ranges(&plan.path.narrowed, conditions) {
            Some(ranges) => (plan.path.order, ranges, plan.path.is_sorted),
            None => (0, all(), false),
        };
        self.has_scanned = ranges == all();
        let fetching = self.fetch(table, order, ranges, is_sorted && plan.reverse);
        if is_sorted || plan.sorted_by.is_empty() {
            return Ok(Rest::Remote(Box::new(fetching)));
        }
        Ok(Rest::Local(
            copy(table, fetching, &plan.sorted_by)?.read(all(), plan.reverse),
        ))
    }

    fn fetch(
        &self,
        table: &Table,
        order: usize,
        mut ranges: Vec<KeyRange>,
        reverse: bool,
    ) -> Fetching {
        if reverse {
            ranges.reverse();
        }
        Fetching {
            name: table.access(order, ranges != [KeyRange::prefix(&[])]),
            spent: Arc::clone(&self.spent),
            batches: table.shared.source.read(Scan {
                order: order as u8,
                ranges,
                reverse,
                fields: Some(self.plan.fields.clone()),
                batch_rows: self.plan.first_batch_rows,
                ..table.source.scan()
            }),
        }
    }
}

/// Copies rows under the keys that these columns make.
fn copy(table: &Table, mut fetching: Fetching, columns: &[usize]) -> Result<Local, DataError> {
    let (mut copy, mut fields, mut key) = (LocalWriter::default(), Fields::default(), Vec::new());
    let (layout, unreadable) = (table.source.layout(), |error| table.unreadable(error));
    while let Some(batch) = fetching.next(table)? {
        let (packed, mut start) = (batch.bytes(), 0);
        while let Some(place) = row_at(packed, start) {
            let row = &packed[place.clone()];
            layout.split(row, &mut fields).map_err(unreadable)?;
            key.clear();
            for column in columns.iter().map(|it| &table.columns[*it]) {
                let cell = column.cell(fields.get(row, column.number));
                cell.and_then(|cell| column.push_key(&cell, &mut key))
                    .map_err(unreadable)?;
            }
            copy.add(&key, &packed[start..place.end])?;
            start = place.end;
        }
    }
    Ok(copy.finish()?)
}

/// Where the value of a packed row without key and revision is.
#[inline]
fn row_at(packed: &[u8], start: usize) -> Option<Range<usize>> {
    let length = u32::from_le_bytes(*packed[start..].first_chunk()?) as usize;
    Some(start + 4..start + 4 + length)
}

pub(super) struct Cursor<'a> {
    table: &'a Table,
    layout: &'a Layout,
    rest: Rest,
    chunk: Chunk,
    /// Where the present row is in the chunk; `None` after the last.
    row: Option<Range<usize>>,
    fields: Fields,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(table: &'a Table) -> Self {
        Self {
            table,
            layout: table.source.layout(),
            rest: Rest::Nothing,
            chunk: Chunk::default(),
            row: None,
            fields: Fields::default(),
        }
    }

    /// Goes to the first row.
    pub(super) fn begin(
        &mut self,
        access: &mut Access,
        conditions: &[Condition],
    ) -> Result<(), DataError> {
        (self.rest, self.row) = (access.begin(self.table, conditions)?, None);
        self.advance()
    }

    #[inline]
    pub(super) fn advance(&mut self) -> Result<(), DataError> {
        self.row = self.row.take().and_then(|row| row_at(&self.chunk, row.end));
        while self.row.is_none() {
            let chunk = match &mut self.rest {
                Rest::Nothing => None,
                Rest::Remote(fetching) => fetching
                    .next(self.table)?
                    .map(|it| Arc::new(it.bytes().to_vec())),
                Rest::Local(chunks) => chunks.next().transpose()?,
            };
            let Some(chunk) = chunk else { return Ok(()) };
            (self.row, self.chunk) = (row_at(&chunk, 0), chunk);
        }
        let row = &self.chunk[self.row.clone().unwrap_or_default()];
        self.layout
            .split(row, &mut self.fields)
            .map_err(|error| self.table.unreadable(error))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.row.is_none()
    }

    #[inline]
    pub(super) fn cell(&self, column: usize) -> Result<Cell<'_>, DataError> {
        let value = self
            .row
            .clone()
            .and_then(|row| self.fields.get(&self.chunk[row], column));
        self.table.columns[column]
            .cell(value)
            .map_err(|error| self.table.unreadable(error))
    }
}
