//! The elements of a list.
//!
//! A list is a sequence of leaves. A leaf is a `node`, which packs small elements into one row, or a *run* of rows at
//! consecutive positions, each of which is one element. Large elements are in runs, and a list of state version 3 or 4 is a
//! single run. `tree` keeps the leaves in order and finds the one with an index, so a change touches only its own leaves.
//!
//! This file reads a list. `ends` pushes and pops, and `edits` changes the middle.

mod edits;
mod ends;
mod node;
mod tree;

use core::ops::{ControlFlow, Range};

use hostd_sdk::prelude::*;

use self::node::Packed;
use self::tree::{Child, Form, KEY_BYTES, Tree};
use super::collection::Elements;
use super::head::Head;

/// How many rows of a run a search reads first. It reads more each time, so that it pays little for rows behind its match.
const SEARCHED_FIRST: u64 = 4;

/// How many elements of a mixed run a command packs: those that it has searched, within these bounds.
const PACKED_MIN: u64 = 200;
const PACKED_MAX: u64 = 2_000;

/// An end of a list. The first element is at the left one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Left,
    Right,
}

impl End {
    /// The item at this end.
    fn next<T>(self, items: &mut impl DoubleEndedIterator<Item = T>) -> Option<T> {
        match self {
            End::Left => items.next(),
            End::Right => items.next_back(),
        }
    }

    /// Splits off `count` numbers at this end, and returns them.
    fn take(self, numbers: &mut Range<u64>, count: u64) -> Range<u64> {
        match self {
            End::Left => {
                numbers.start += count;
                numbers.start - count..numbers.start
            }
            End::Right => {
                numbers.end -= count;
                numbers.end..numbers.end + count
            }
        }
    }
}

/// The result of a search.
#[derive(Default)]
pub(crate) struct Matches {
    /// In the order in which they were found.
    pub(crate) indexes: Vec<u64>,
    /// The first elements that were searched in a mixed run. The change that follows the search packs them.
    unpacked: Range<u64>,
}

/// The elements of a list, by their indexes: 0 is the first one.
impl Elements {
    /// The element at an index below the list's length.
    pub(crate) fn element(&self, view: &View, index: u64) -> Option<Vec<u8>> {
        self.elements_at(view, index..index + 1, End::Left).pop()
    }

    /// The elements at `indexes`, beginning at an end.
    pub(crate) fn elements_at(&self, view: &View, indexes: Range<u64>, from: End) -> Vec<Vec<u8>> {
        let tree = Tree::of(&self.head);
        let mut elements = reserved(indexes.end - indexes.start);
        tree.walk(view, &indexes, from, &mut |own, leaf| {
            tree.read_leaf(view, leaf, within(&own, &indexes), from, &mut elements);
            ControlFlow::Continue(())
        });
        elements
    }

    /// Which of the elements at `indexes` equal the given one, beginning at an end; at most `limit`.
    pub(crate) fn search(
        &self,
        view: &View,
        element: &[u8],
        indexes: Range<u64>,
        from: End,
        limit: u64,
    ) -> Matches {
        let tree = Tree::of(&self.head);
        let small = Packed::of_element(element);
        let mut matches = Matches::default();
        let mut found = |index| {
            matches.indexes.push(index);
            if matches.indexes.len() as u64 == limit {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        tree.walk(view, &indexes, from, &mut |own, leaf| {
            let offsets = within(&own, &indexes);
            match (leaf.form, &small) {
                (Form::Node, Some(wanted)) => {
                    let (row, first) = (tree.read(view, leaf), own.start + offsets.start);
                    let node = Packed::of_row(&row, leaf.count).slice(offsets);
                    node.find(wanted, from, |offset| found(first + offset))
                }
                (Form::Node, None) | (Form::LargeRun, Some(_)) => ControlFlow::Continue(()),
                _ => {
                    let mut count = 0;
                    let flow = tree.search_run(view, leaf, offsets, from, &mut |offset, other| {
                        count += 1;
                        if other == element {
                            found(own.start + offset)?;
                        }
                        ControlFlow::Continue(())
                    });
                    if leaf.form == Form::MixedRun && matches.unpacked.is_empty() {
                        let count = count.clamp(PACKED_MIN, PACKED_MAX).min(leaf.count);
                        matches.unpacked = from.take(&mut own.clone(), count);
                    }
                    flow
                }
            }
        });
        matches
    }
}

/// Estimates the size of a list's rows from its first leaves, which have about `rows_max` rows.
pub(super) fn list_bytes(view: &View, head: &Head, rows_max: u64) -> u64 {
    let tree = Tree::of(head);
    let (mut rows, mut count, mut bytes) = (0, 0, 0);
    tree.walk(view, &(0..tree.length), End::Left, &mut |_, leaf| {
        let mut add = |row: &[u8], elements| {
            (rows, count) = (rows + 1, count + elements);
            bytes += (KEY_BYTES + row.len()) as u64;
            if rows == rows_max {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        };
        if leaf.is_run() {
            tree.search_run(view, leaf, 0..leaf.count, End::Left, &mut |_, row| {
                add(row, 1)
            })
        } else {
            add(&tree.read(view, leaf), leaf.count)
        }
    });
    (u128::from(bytes) * u128::from(tree.length) / u128::from(count)) as u64
}

/// Is given the offset of an element in its run, and the element.
type VisitRow<'a> = dyn FnMut(u64, &[u8]) -> ControlFlow<()> + 'a;

impl Tree {
    /// Adds the elements at `offsets` of a leaf to `elements`, beginning at an end.
    fn read_leaf(
        &self,
        view: &View,
        leaf: Child,
        offsets: Range<u64>,
        from: End,
        elements: &mut Vec<Vec<u8>>,
    ) {
        if leaf.form == Form::Node {
            let row = self.read(view, leaf);
            let node = Packed::of_row(&row, leaf.count).slice(offsets);
            node.visit(from, &mut |element| elements.push(element.to_vec()));
        } else if offsets.end - offsets.start == 1 {
            // A single row is read much faster than a range.
            elements.push(self.read(view, piece(leaf, offsets)));
        } else {
            let _ = self.visit_run(view, leaf, offsets, from, &mut |_, element| {
                elements.push(element.to_vec());
                ControlFlow::Continue(())
            });
        }
    }

    /// Visits the elements at `offsets` of a run, beginning at an end, until `visit` breaks.
    fn visit_run(
        &self,
        view: &View,
        run: Child,
        mut offsets: Range<u64>,
        from: End,
        visit: &mut VisitRow<'_>,
    ) -> ControlFlow<()> {
        let rows = self.rows(piece(run, offsets.clone()));
        let mut scan = view.state().scan(match from {
            End::Left => rows,
            End::Right => rows.reverse(),
        });
        while let Some(offset) = from.next(&mut offsets) {
            let (_, element) = scan.next_pair().expect("each position has a row");
            visit(offset, element)?;
        }
        ControlFlow::Continue(())
    }

    /// As [`Tree::visit_run`], for a `visit` that may break soon.
    fn search_run(
        &self,
        view: &View,
        run: Child,
        mut offsets: Range<u64>,
        from: End,
        visit: &mut VisitRow<'_>,
    ) -> ControlFlow<()> {
        let mut count = SEARCHED_FIRST;
        while !offsets.is_empty() {
            count = count.min(offsets.end - offsets.start);
            self.visit_run(view, run, from.take(&mut offsets, count), from, visit)?;
            count *= 4;
        }
        ControlFlow::Continue(())
    }
}

/// The elements at `offsets` of a run, as a run.
fn piece(run: Child, offsets: Range<u64>) -> Child {
    Child::run(run.form, run.id + offsets.start..run.id + offsets.end)
}

/// The offsets of `indexes` in a leaf that has the indexes `own`.
fn within(own: &Range<u64>, indexes: &Range<u64>) -> Range<u64> {
    indexes.start.saturating_sub(own.start)..indexes.end.min(own.end) - own.start
}

/// Memory for a reply. It is bounded, because the command may end before it has read that many elements.
fn reserved(count: u64) -> Vec<Vec<u8>> {
    Vec::with_capacity(count.min(10_000) as usize)
}
