//! The order of a list's leaves, as a B-tree that counts elements.
//!
//! The root is in the head. It has a few leaves and at most one page, below which all other leaves are. The leaves at both
//! ends are in the root, so pushes and pops touch pages only when a leaf is full or empty. Pages are split when
//! they are full and removed when they are empty, but not merged: the height stays logarithmic without that.

use core::ops::{ControlFlow, Range};

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::End;
use crate::store::head::Head;
use crate::store::rows::ELEMENT;

/// The parts of a collection's rows that a list has.
const SINGLES: u8 = b'l';
const NODES: u8 = b'n';
const PAGES: u8 = b'p';

/// The size of each row's key.
pub(super) const KEY_BYTES: usize = 18;

/// The first position that a new list uses.
const MIDDLE: u64 = 1 << 63;

/// How many children the root and a page can have. The root has a spare one at each end, so that pushes and pops in turns
/// do not move the same leaf back and forth.
const ROOT_CHILDREN_MAX: usize = 5;
const PAGE_CHILDREN_MAX: usize = 48;

/// What a child is, numbered as the state has it. All but pages are leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// A row with further children.
    Page = 0,
    /// A row with small elements.
    Node = 1,
    /// A run: rows at consecutive positions, each of which is an element. None of them is small.
    LargeRun = 2,
    /// A run with elements of any size.
    MixedRun = 3,
}

/// A child of the root or of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Child {
    pub(super) form: Form,
    /// The number in the key of its row; for a run, its first position.
    pub(super) id: u64,
    /// How many elements it has, at least one.
    pub(super) count: u64,
}

/// Children stay encoded, because most of those in a page are only counted or copied.
type Encoded = [u8; 16];

impl Child {
    pub(super) fn run(form: Form, positions: Range<u64>) -> Self {
        Self {
            form,
            id: positions.start,
            count: positions.end - positions.start,
        }
    }

    pub(super) fn is_run(&self) -> bool {
        matches!(self.form, Form::LargeRun | Form::MixedRun)
    }

    /// The positions of a run.
    pub(super) fn positions(&self) -> Range<u64> {
        self.id..self.id + self.count
    }

    fn encode(self) -> Encoded {
        let rest = self.count << 2 | self.form as u64;
        (u128::from(rest) << 64 | u128::from(self.id)).to_le_bytes()
    }

    fn decode(child: &Encoded) -> Self {
        let forms = [Form::Page, Form::Node, Form::LargeRun, Form::MixedRun];
        Self {
            form: forms[usize::from(child[8] & 3)],
            id: u128::from_le_bytes(*child) as u64,
            count: count_of(child),
        }
    }
}

fn count_of(child: &Encoded) -> u64 {
    (u128::from_le_bytes(*child) >> 66) as u64
}

fn is_page(child: &Encoded) -> bool {
    child[8] & 3 == Form::Page as u8
}

/// Is given the indexes of a leaf's elements, and the leaf.
type VisitLeaf<'a> = dyn FnMut(Range<u64>, Child) -> ControlFlow<()> + 'a;

/// A list, as its head describes it.
pub(super) struct Tree {
    /// The ID of the collection.
    list: u64,
    pub(super) length: u64,
    root: Vec<Encoded>,
    /// No run has a position outside of these.
    positions: Range<u64>,
    /// The last ID that a node or a page got.
    last_id: u64,
}

impl Tree {
    pub(super) fn of(head: &Head) -> Self {
        let number = |index: usize| u64::from_le_bytes(head.rest.as_chunks().0[index]);
        let (root, positions, last_id) = match head.rest.len() {
            0 => (Vec::new(), MIDDLE..MIDDLE, 0),
            // Up to state version 4, a list is a single run, and its head has only the first position.
            8 => {
                let run = Child::run(Form::MixedRun, number(0)..number(0) + head.count);
                (vec![run.encode()], run.positions(), 0)
            }
            _ => {
                let root = head.rest[24..].as_chunks().0.to_vec();
                (root, number(0)..number(1), number(2))
            }
        };
        Self {
            list: head.id,
            length: head.count,
            root,
            positions,
            last_id,
        }
    }

    /// Puts the root into the head, with the leaves at both ends and without too many others.
    pub(super) fn save(mut self, ctx: &Context, head: &mut Head) {
        if self.root.first().is_some_and(is_page) {
            self.lift_end_leaf(ctx, End::Left);
        }
        if self.root.last().is_some_and(is_page) {
            self.lift_end_leaf(ctx, End::Right);
        }
        if self.root.len() > ROOT_CHILDREN_MAX {
            self.shorten_root(ctx);
        }
        let numbers = [
            self.positions.start.to_le_bytes(),
            self.positions.end.to_le_bytes(),
            self.last_id.to_le_bytes(),
        ];
        head.count = self.length;
        head.rest.clear();
        head.rest.extend_from_slice(numbers.as_flattened());
        head.rest.extend_from_slice(self.root.as_flattened());
    }

    /// Visits the leaves that have any of `indexes`, beginning at an end, until `visit` breaks.
    pub(super) fn walk(
        &self,
        view: &View,
        indexes: &Range<u64>,
        from: End,
        visit: &mut VisitLeaf<'_>,
    ) {
        if !indexes.is_empty() {
            let _ = self.walk_below(view, &self.root, 0..self.length, indexes, from, visit);
        }
    }

    /// `rest` are the indexes of all elements below `children`.
    fn walk_below(
        &self,
        view: &View,
        children: &[Encoded],
        mut rest: Range<u64>,
        indexes: &Range<u64>,
        from: End,
        visit: &mut VisitLeaf<'_>,
    ) -> ControlFlow<()> {
        let overlaps = |other: &Range<u64>| other.start < indexes.end && indexes.start < other.end;
        let mut children = children.iter();
        while let Some(child) = from.next(&mut children) {
            let own = from.take(&mut rest, count_of(child));
            if !overlaps(&own) {
                continue;
            }
            let child = Child::decode(child);
            if child.form == Form::Page {
                let page = self.read(view, child);
                self.walk_below(view, page.as_chunks().0, own, indexes, from, visit)?;
            } else {
                visit(own, child)?;
            }
            if !overlaps(&rest) {
                break;
            }
        }
        ControlFlow::Continue(())
    }

    /// The leaves that have any of `indexes`, and the indexes of all their elements.
    pub(super) fn leaves(&self, view: &View, indexes: &Range<u64>) -> (Range<u64>, Vec<Child>) {
        let (mut all, mut leaves) = (indexes.clone(), Vec::new());
        self.walk(view, indexes, End::Left, &mut |own, leaf| {
            all = all.start.min(own.start)..own.end;
            leaves.push(leaf);
            ControlFlow::Continue(())
        });
        (all, leaves)
    }

    /// The leaf at an end, if it is in the root.
    pub(super) fn end_leaf(&self, end: End) -> Option<Child> {
        let child = Child::decode(end.next(&mut self.root.iter())?);
        (child.form != Form::Page).then_some(child)
    }

    /// Moves the leaf at an end into the root, and returns it. The list is not empty.
    pub(super) fn lift_end_leaf(&mut self, ctx: &Context, end: End) -> Child {
        self.end_leaf(end).unwrap_or_else(|| {
            let (indexes, leaves) = self.leaves(ctx, &end.take(&mut (0..self.length), 1));
            self.replace(ctx, indexes, &[]);
            self.add_end_leaf(end, leaves[0]);
            leaves[0]
        })
    }

    pub(super) fn add_end_leaf(&mut self, end: End, leaf: Child) {
        self.length += leaf.count;
        match end {
            End::Left => self.root.insert(0, leaf.encode()),
            End::Right => self.root.push(leaf.encode()),
        }
    }

    /// Replaces the leaf that [`Tree::end_leaf`] has returned.
    pub(super) fn set_end_leaf(&mut self, end: End, leaf: Child) {
        let old = end.next(&mut self.root.iter_mut());
        let old = old.expect("the root has a leaf");
        self.length = self.length - count_of(old) + leaf.count;
        *old = leaf.encode();
    }

    /// Replaces the whole leaves at `indexes`, at least one. The caller writes and removes the rows of leaves.
    pub(super) fn replace(&mut self, ctx: &Context, indexes: Range<u64>, leaves: &[Child]) {
        self.length -= indexes.end - indexes.start;
        self.length += leaves.iter().map(|leaf| leaf.count).sum::<u64>();
        let mut leaves = leaves.iter().map(|leaf| leaf.encode()).collect();
        let mut root = core::mem::take(&mut self.root);
        self.splice(ctx, &mut root, indexes, &mut leaves, true);
        self.root = root;
    }

    /// Replaces the leaves at `indexes` below `children` with `leaves`, which it empties.
    fn splice(
        &mut self,
        ctx: &Context,
        children: &mut Vec<Encoded>,
        indexes: Range<u64>,
        leaves: &mut Vec<Encoded>,
        is_root: bool,
    ) {
        let (mut first, mut start) = (0, 0);
        while first + 1 < children.len() && start + count_of(&children[first]) <= indexes.start {
            start += count_of(&children[first]);
            first += 1;
        }
        let mut after = children.split_off(first).into_iter();
        for encoded in after.by_ref() {
            let child = Child::decode(&encoded);
            let end = start + child.count;
            if child.form == Form::Page {
                let mut below = self.read(ctx, child).as_chunks().0.to_vec();
                let own = indexes.start.saturating_sub(start)..indexes.end.min(end) - start;
                self.splice(ctx, &mut below, own, leaves, false);
                children.append(&mut self.write_pages(ctx, Some(child.id), below, is_root));
            } else {
                children.extend((end <= indexes.start).then_some(encoded));
                children.append(leaves);
                children.extend((indexes.end <= start).then_some(encoded));
            }
            start = end;
            if indexes.end <= start {
                break;
            }
        }
        children.extend_from_slice(after.as_slice());
    }

    /// Writes children to as few pages as possible, instead of the page `old`. Returns what the parent gets, which for the
    /// root is at most one child.
    fn write_pages(
        &mut self,
        ctx: &Context,
        mut old: Option<u64>,
        children: Vec<Encoded>,
        is_root: bool,
    ) -> Vec<Encoded> {
        if children.len() <= usize::from(is_root) {
            if let Some(id) = old {
                ctx.state().delete(self.key(PAGES, id));
            }
            return children;
        }
        let per_page = children
            .len()
            .div_ceil(children.len().div_ceil(PAGE_CHILDREN_MAX));
        let mut pages = Vec::new();
        for children in children.chunks(per_page) {
            let page = Child {
                form: Form::Page,
                id: old.take().unwrap_or_else(|| self.new_id()),
                count: children.iter().map(count_of).sum(),
            };
            self.write(ctx, page, children.as_flattened());
            pages.push(page.encode());
        }
        if is_root {
            return self.write_pages(ctx, None, pages, true);
        }
        pages
    }

    /// Moves the leaves of the root below its page, except those at the ends.
    fn shorten_root(&mut self, ctx: &Context) {
        let last = self.root.pop();
        let mut inner = self.root.split_off(1);
        let mut page;
        if let Some(at) = inner.iter().position(is_page) {
            let mut after = inner.split_off(at + 1);
            page = inner.split_off(at);
            let end = count_of(&page[0]);
            for (index, leaves) in [(end, &mut after), (0, &mut inner)] {
                if !leaves.is_empty() {
                    self.splice(ctx, &mut page, index..index, leaves, true);
                }
            }
        } else {
            page = self.write_pages(ctx, None, inner, true);
        }
        self.root.append(&mut page);
        self.root.extend(last);
    }

    pub(super) fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Writes an element to a row of its own, at an unused position towards an end. Returns the position.
    pub(super) fn write_single(&mut self, ctx: &Context, end: End, element: &[u8]) -> Range<u64> {
        let position = match end {
            End::Left => self.positions.start - 1,
            End::Right => self.positions.end,
        };
        self.positions = self.positions.start.min(position)..self.positions.end.max(position + 1);
        ctx.state().put(self.key(SINGLES, position), element);
        position..position + 1
    }

    /// Whether [`Tree::write_single`] would continue a run.
    pub(super) fn can_extend(&self, run: Child, end: End) -> bool {
        match end {
            End::Left => run.positions().start == self.positions.start,
            End::Right => run.positions().end == self.positions.end,
        }
    }

    /// The row of a page or a node, or the first one of a run.
    pub(super) fn read(&self, view: &View, child: Child) -> Vec<u8> {
        let row = view.state().get(self.key_of(child));
        row.expect("each child has a row")
    }

    /// Writes the row that [`Tree::read`] reads.
    pub(super) fn write(&self, ctx: &Context, child: Child, row: &[u8]) {
        ctx.state().put(self.key_of(child), row);
    }

    /// Removes the rows of a leaf, or of a piece of a run.
    pub(super) fn delete(&mut self, ctx: &Context, leaf: Child) {
        // A single row is removed much faster than a range.
        if leaf.is_run() && leaf.count > 1 {
            ctx.state().delete_range(self.rows(leaf));
        } else {
            ctx.state().delete(self.key_of(leaf));
        }
        // The positions are used again, so that the rest of the run can grow there.
        if leaf.is_run() && self.can_extend(leaf, End::Left) {
            self.positions.start += leaf.count;
        } else if leaf.is_run() && self.can_extend(leaf, End::Right) {
            self.positions.end -= leaf.count;
        }
    }

    /// The rows of a run.
    pub(super) fn rows(&self, run: Child) -> KeyRange {
        let key = |position| self.key(SINGLES, position).to_vec();
        KeyRange::within(key(run.id)..key(run.id + run.count))
    }

    fn key_of(&self, child: Child) -> [u8; KEY_BYTES] {
        let part = match child.form {
            Form::Page => PAGES,
            Form::Node => NODES,
            Form::LargeRun | Form::MixedRun => SINGLES,
        };
        self.key(part, child.id)
    }

    /// The key that `Elements::row_key` makes, without an allocation.
    fn key(&self, part: u8, number: u64) -> [u8; KEY_BYTES] {
        let mut key = [ELEMENT; KEY_BYTES];
        key[1..9].copy_from_slice(&self.list.to_be_bytes());
        key[9] = part;
        key[10..].copy_from_slice(&number.to_be_bytes());
        key
    }
}
