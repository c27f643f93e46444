//! The elements of a list, each in a row of its own.
//!
//! Elements have consecutive positions, which are numbers in the keys of their rows. A new list begins in the middle of
//! all positions and grows in both directions. So both ends and every index cost the same, however long the list is. A
//! change in between moves the elements on its shorter side.

use core::ops::{ControlFlow, Range};

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::collection::Elements;

/// The part of a collection's rows that has the elements of a list.
const ELEMENTS: u8 = b'l';

/// Where a new list begins.
const MIDDLE: u64 = 1 << 63;

/// How many bytes of rows are written with one call to the host.
const WRITTEN_AT_ONCE: usize = 64 << 10;

/// An end of a list. The first element is at the left one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Left,
    Right,
}

/// The elements of a list, by their indexes: 0 is the first one.
impl Elements {
    /// The element at an index below the list's length.
    pub(crate) fn element(&self, view: &View, index: u64) -> Option<Vec<u8>> {
        view.state()
            .get(self.position_key(self.occupied().start + index))
    }

    /// Visits the elements at `indexes`, beginning at an end, until `visit` breaks.
    pub(crate) fn visit_elements(
        &self,
        view: &View,
        mut indexes: Range<u64>,
        from: End,
        mut visit: impl FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) {
        let first = self.occupied().start;
        let rows = self.rows(first + indexes.start..first + indexes.end, from);
        // With the limit, the scan needs no further call to find its end.
        let length = u32::try_from(indexes.end - indexes.start).unwrap_or(u32::MAX);
        let mut scan = view.state().scan(rows.limit(length));
        while let Some((_, element)) = scan.next_pair() {
            let index = match from {
                End::Left => indexes.next(),
                End::Right => indexes.next_back(),
            };
            let index = index.expect("each position has one row");
            if visit(index, element).is_break() {
                break;
            }
        }
    }

    /// Replaces the element at an index below the list's length.
    pub(crate) fn set_element(&self, ctx: &Context, index: u64, element: &[u8]) {
        let row = self.position_key(self.occupied().start + index);
        ctx.state().put(row, element);
    }

    /// Adds elements one after the other at an end.
    pub(crate) fn push(&mut self, ctx: &Context, end: End, elements: &[Vec<u8>]) {
        let positions = self.occupied();
        let count = elements.len() as u64;
        let (target, positions) = match end {
            End::Left => (positions.start - 1, positions.start - count..positions.end),
            End::Right => (positions.end, positions.start..positions.end + count),
        };
        if let [element] = elements {
            ctx.state().put(self.position_key(target), element);
        } else {
            let mut rows = Rows::new(self, ctx, target, end);
            for element in elements {
                rows.put(element);
            }
            rows.write();
        }
        self.set_occupied(&positions);
    }

    /// Removes up to `count` elements from an end, and returns them in the order in which they were removed.
    pub(crate) fn pop(&mut self, ctx: &Context, end: End, count: u64) -> Vec<Vec<u8>> {
        let length = self.head.count;
        let count = count.min(length);
        let (popped, kept) = match end {
            End::Left => (0..count, count..length),
            End::Right => (length - count..length, 0..length - count),
        };
        // A single row is read and removed much faster than a range.
        if count == 1 {
            let first = self.occupied().start;
            let row = self.position_key(first + popped.start);
            let element = ctx.state().get(&row);
            ctx.state().delete(row);
            self.set_occupied(&(first + kept.start..first + kept.end));
            return element.into_iter().collect();
        }
        let mut elements = Vec::with_capacity(count as usize);
        self.visit_elements(ctx, popped, end, |_, element| {
            elements.push(element.to_vec());
            ControlFlow::Continue(())
        });
        self.keep(ctx, kept);
        elements
    }

    /// Removes all elements except those at `indexes`.
    pub(crate) fn keep(&mut self, ctx: &Context, indexes: Range<u64>) {
        let first = self.occupied().start;
        self.shrink(ctx, &(first + indexes.start..first + indexes.end));
    }

    /// Adds an element before the one at `index`.
    pub(crate) fn insert(&mut self, ctx: &Context, index: u64, element: &[u8]) {
        let length = self.head.count;
        let mut positions = self.occupied();
        if index < length / 2 {
            positions.start -= 1;
            self.pack(ctx, 0..index, End::Left, positions.start, &[]);
        } else {
            self.pack(ctx, index..length, End::Right, positions.end, &[]);
            positions.end += 1;
        }
        self.set_occupied(&positions);
        self.set_element(ctx, index, element);
    }

    /// Removes the elements at `indexes`, which are sorted.
    pub(crate) fn remove_elements(&mut self, ctx: &Context, indexes: &[u64]) {
        let length = self.head.count;
        // The longest run without a removed element stays where it is, and the others move towards it.
        let mut run = 0..0;
        let mut start = 0;
        for end in indexes.iter().copied().chain([length]) {
            if end - start > run.end - run.start {
                run = start..end;
            }
            start = end + 1;
        }
        let (before, after) = indexes.split_at(indexes.partition_point(|index| *index < run.start));
        let first = self.occupied().start;
        let run_positions = first + run.start..first + run.end;
        self.pack(
            ctx,
            0..run.start,
            End::Right,
            run_positions.start - 1,
            before,
        );
        self.pack(ctx, run.end..length, End::Left, run_positions.end, after);
        let start = first + before.len() as u64;
        self.shrink(ctx, &(start..start + length - indexes.len() as u64));
    }

    /// Moves the elements at `indexes`, except those at `removed`, to consecutive positions. The one that is furthest
    /// towards the given end gets the position `target`.
    fn pack(&self, ctx: &Context, indexes: Range<u64>, towards: End, target: u64, removed: &[u64]) {
        if indexes.is_empty() {
            return;
        }
        let mut removed = removed.iter().copied();
        let mut next_removed = || match towards {
            End::Left => removed.next(),
            End::Right => removed.next_back(),
        };
        let mut skipped = next_removed();
        let away = match towards {
            End::Left => End::Right,
            End::Right => End::Left,
        };
        let mut rows = Rows::new(self, ctx, target, away);
        // No element is written over before it was read, because they are read in the order in which they are written.
        self.visit_elements(ctx, indexes, towards, |index, element| {
            if skipped == Some(index) {
                skipped = next_removed();
            } else {
                rows.put(element);
            }
            ControlFlow::Continue(())
        });
        rows.write();
    }

    /// Removes the rows outside of `places`, which are from now on all that the list has.
    fn shrink(&mut self, ctx: &Context, positions: &Range<u64>) {
        let old = self.occupied();
        // An empty list is removed when it is saved, and its rows with it.
        if !positions.is_empty() {
            for outside in [old.start..positions.start, positions.end..old.end] {
                if !outside.is_empty() {
                    ctx.state().delete_range(self.rows(outside, End::Left));
                }
            }
        }
        self.set_occupied(positions);
    }

    fn occupied(&self) -> Range<u64> {
        let first = self.head.rest.first_chunk();
        let first = first.map_or(MIDDLE, |first| u64::from_le_bytes(*first));
        first..first + self.head.count
    }

    fn set_occupied(&mut self, positions: &Range<u64>) {
        self.head.rest = positions.start.to_le_bytes().to_vec();
        self.head.count = positions.end - positions.start;
    }

    fn rows(&self, positions: Range<u64>, from: End) -> KeyRange {
        let rows =
            KeyRange::within(self.position_key(positions.start)..self.position_key(positions.end));
        match from {
            End::Left => rows,
            End::Right => rows.reverse(),
        }
    }

    fn position_key(&self, position: u64) -> Vec<u8> {
        self.row_key(ELEMENTS, &position.to_be_bytes())
    }
}

/// Writes elements to consecutive positions, many with one call to the host. Their rows are collected in one piece of
/// memory, because allocating each would cost more than all else.
struct Rows<'ctx> {
    ctx: &'ctx Context,
    /// What the keys of all rows begin with.
    prefix: Vec<u8>,
    /// The position of the next element.
    position: u64,
    /// The end towards which the positions go.
    towards: End,
    /// The rows, each a key and an element.
    bytes: Vec<u8>,
    /// Where in `bytes` each row ends.
    ends: Vec<usize>,
}

impl<'ctx> Rows<'ctx> {
    fn new(list: &Elements, ctx: &'ctx Context, position: u64, towards: End) -> Self {
        Self {
            ctx,
            prefix: list.row_key(ELEMENTS, &[]),
            position,
            towards,
            bytes: Vec::new(),
            ends: Vec::new(),
        }
    }

    fn put(&mut self, element: &[u8]) {
        self.bytes.extend_from_slice(&self.prefix);
        self.bytes.extend_from_slice(&self.position.to_be_bytes());
        self.bytes.extend_from_slice(element);
        self.ends.push(self.bytes.len());
        match self.towards {
            End::Left => self.position -= 1,
            End::Right => self.position += 1,
        }
        if self.bytes.len() >= WRITTEN_AT_ONCE {
            self.write();
        }
    }

    fn write(&mut self) {
        let key_bytes = self.prefix.len() + size_of::<u64>();
        let mut rows = Vec::with_capacity(self.ends.len());
        let mut start = 0;
        for end in &self.ends {
            let (key, element) = self.bytes[start..*end].split_at(key_bytes);
            rows.push((key, Some(element)));
            start = *end;
        }
        if !rows.is_empty() {
            self.ctx.state().write_batch(&rows);
        }
        self.bytes.clear();
        self.ends.clear();
    }
}
