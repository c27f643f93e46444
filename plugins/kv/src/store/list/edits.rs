//! Changes elements anywhere in a list.
//!
//! The leaves that change are written anew. A node that becomes too heavy is split evenly, and a light one is merged with
//! the next node.

use core::ops::{ControlFlow, Range};

use hostd_sdk::prelude::*;

use super::node::{Buffer, NODE_WEIGHT, Packed, is_small, to_row};
use super::tree::{Child, Form, Tree};
use super::{End, Matches, piece};
use crate::store::collection::Elements;

/// After so many bytes, a command stops packing a mixed run.
const PACKED_BYTES_AT_ONCE: usize = 256 << 10;

/// A lighter node is merged with the next one.
const LIGHT_WEIGHT: usize = NODE_WEIGHT / 3;

/// So much is collected before nodes are written.
const BUFFERED_WEIGHT: usize = 8 * NODE_WEIGHT;

/// A change at an index.
#[derive(Clone, Copy)]
struct Edit<'a> {
    index: u64,
    /// Whether the element at the index is removed.
    removes: bool,
    /// An element that is added before it.
    added: Option<&'a [u8]>,
}

impl Elements {
    /// Replaces the element at an index below the list's length.
    pub(crate) fn set_element(&mut self, ctx: &Context, index: u64, element: &[u8]) {
        let mut tree = Tree::of(&self.head);
        let (indexes, leaves) = tree.leaves(ctx, &(index..index + 1));
        let (leaf, offset) = (leaves[0], index - indexes.start);
        if leaf.form == Form::MixedRun || leaf.form == Form::LargeRun && !is_small(element) {
            return tree.write(ctx, piece(leaf, offset..offset + 1), element);
        }
        if let (Form::Node, Some(new)) = (leaf.form, Packed::of_element(element)) {
            let row = tree.read(ctx, leaf);
            let mut after = Packed::of_row(&row, leaf.count);
            let before = after.take(End::Left, offset);
            after.take(End::Left, 1);
            if before.weight() + new.weight() + after.weight() <= NODE_WEIGHT {
                return tree.write(ctx, leaf, &to_row(&[before, new, after]));
            }
        }
        let edit = Edit {
            index,
            removes: true,
            added: Some(element),
        };
        tree.edit(ctx, &[edit]);
        tree.save(ctx, &mut self.head);
    }

    /// Adds an element next to the first match of a search, on the given side.
    pub(crate) fn insert(&mut self, ctx: &Context, pivot: &Matches, side: End, element: &[u8]) {
        let edit = Edit {
            index: pivot.indexes[0] + u64::from(side == End::Right),
            removes: false,
            added: Some(element),
        };
        self.edit_searched(ctx, pivot, &[edit]);
    }

    /// Removes the matches of a search, at least one.
    pub(crate) fn remove_matches(&mut self, ctx: &Context, matches: &Matches) {
        let edits = matches.indexes.iter().map(|index| Edit {
            index: *index,
            removes: true,
            added: None,
        });
        let mut edits: Vec<_> = edits.collect();
        if matches.indexes.first() > matches.indexes.last() {
            edits.reverse();
        }
        self.edit_searched(ctx, matches, &edits);
    }

    fn edit_searched(&mut self, ctx: &Context, matches: &Matches, edits: &[Edit<'_>]) {
        let mut tree = Tree::of(&self.head);
        if !matches.unpacked.is_empty() {
            tree.pack(ctx, &matches.unpacked);
        }
        tree.edit(ctx, edits);
        tree.save(ctx, &mut self.head);
    }
}

impl Tree {
    /// Makes edits, which are sorted by their indexes.
    fn edit(&mut self, ctx: &Context, mut edits: &[Edit<'_>]) {
        // With the element before the first edit, a node that ends there can take in what follows it.
        let start = edits[0].index.saturating_sub(1);
        let end = self.length.min(edits[edits.len() - 1].index + 1);
        let (indexes, leaves) = self.leaves(ctx, &(start..end));
        let mut writer = Writer::new(self, ctx);
        let mut start = indexes.start;
        for leaf in &leaves {
            let end = start + leaf.count;
            let is_own = |edit: &&Edit<'_>| edit.index + u64::from(edit.removes) <= end;
            let own;
            (own, edits) = edits.split_at(edits.iter().take_while(is_own).count());
            if leaf.is_run() {
                writer.edit_run(*leaf, start, own);
            } else if own.is_empty() && start > indexes.start {
                writer.keep(*leaf);
            } else {
                writer.edit_node(*leaf, start, own);
            }
            start = end;
        }
        writer.replace(indexes, &leaves);
    }

    /// Moves the small elements at `indexes`, which are in one mixed run, into nodes.
    fn pack(&mut self, ctx: &Context, indexes: &Range<u64>) {
        let (own, leaves) = self.leaves(ctx, indexes);
        let (run, first) = (leaves[0], indexes.start - own.start);
        let (mut elements, mut bytes) = (Vec::new(), 0);
        let offsets = first..indexes.end - own.start;
        let _ = self.search_run(ctx, run, offsets, End::Left, &mut |_, element| {
            elements.push(is_small(element).then(|| element.to_vec()));
            bytes += element.len();
            if bytes > PACKED_BYTES_AT_ONCE {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        let mut writer = Writer::new(self, ctx);
        writer.keep(piece(run, 0..first));
        let mut rest = first..run.count;
        for alike in elements.chunk_by(|one, next| one.is_some() == next.is_some()) {
            let rows = piece(run, End::Left.take(&mut rest, alike.len() as u64));
            if alike[0].is_some() {
                writer.tree.delete(ctx, rows);
                for element in alike.iter().flatten() {
                    writer.add(element);
                }
            } else {
                writer.keep(Child::run(Form::LargeRun, rows.positions()));
            }
        }
        writer.keep(piece(run, rest));
        writer.replace(own, &leaves);
    }
}

/// Makes the leaves that replace others, from left to right.
struct Writer<'a> {
    tree: &'a mut Tree,
    ctx: &'a Context,
    leaves: Vec<Child>,
    /// The elements after `leaves`.
    buffer: Buffer,
    /// The nodes that were read into the buffer. New nodes take over their rows.
    spare: Vec<Child>,
}

impl<'a> Writer<'a> {
    fn new(tree: &'a mut Tree, ctx: &'a Context) -> Self {
        Self {
            tree,
            ctx,
            leaves: Vec::new(),
            buffer: Buffer::default(),
            spare: Vec::new(),
        }
    }

    /// Adds the elements of a node that begins at the index `start`, with edits.
    fn edit_node(&mut self, node: Child, mut start: u64, edits: &[Edit<'_>]) {
        if self.buffer.packed().weight() > BUFFERED_WEIGHT {
            self.write_buffer();
        }
        let row = self.tree.read(self.ctx, node);
        self.spare.push(node);
        let mut rest = Packed::of_row(&row, node.count);
        for edit in edits {
            if edit.index > start {
                self.buffer.add(rest.take(End::Left, edit.index - start));
            }
            if let Some(element) = edit.added {
                self.add(element);
            }
            rest.take(End::Left, edit.removes.into());
            start = edit.index + u64::from(edit.removes);
        }
        self.buffer.add(rest);
    }

    /// Adds the elements of a run that begins at the index `start`, with edits.
    fn edit_run(&mut self, run: Child, start: u64, edits: &[Edit<'_>]) {
        let mut rest = 0..run.count;
        for edit in edits {
            let before = edit.index - start - rest.start;
            self.keep(piece(run, End::Left.take(&mut rest, before)));
            if let Some(element) = edit.added {
                self.add(element);
            }
            if edit.removes {
                let row = piece(run, End::Left.take(&mut rest, 1));
                self.tree.delete(self.ctx, row);
            }
        }
        self.keep(piece(run, rest));
    }

    fn add(&mut self, element: &[u8]) {
        if let Some(packed) = Packed::of_element(element) {
            return self.buffer.add(packed);
        }
        let position = self.tree.write_single(self.ctx, End::Right, element);
        self.keep(Child::run(Form::LargeRun, position));
    }

    /// Adds a leaf whose elements stay.
    fn keep(&mut self, leaf: Child) {
        if leaf.form == Form::Node && self.is_light() {
            return self.edit_node(leaf, 0, &[]);
        }
        if leaf.count == 0 {
            return;
        }
        self.write_buffer();
        match self.leaves.last_mut() {
            Some(last)
                if leaf.is_run() && last.form == leaf.form && last.positions().end == leaf.id =>
            {
                last.count += leaf.count;
            }
            _ => self.leaves.push(leaf),
        }
    }

    fn is_light(&self) -> bool {
        (1..LIGHT_WEIGHT).contains(&self.buffer.packed().weight())
    }

    fn write_buffer(&mut self) {
        let buffer = core::mem::take(&mut self.buffer);
        let mut rest = buffer.packed();
        while rest.count() > 0 {
            let packed = rest.take_node();
            let spare = self.spare.pop();
            let node = Child {
                form: Form::Node,
                id: spare.map_or_else(|| self.tree.new_id(), |spare| spare.id),
                count: packed.count(),
            };
            self.tree.write(self.ctx, node, &to_row(&[packed]));
            self.leaves.push(node);
        }
    }

    /// Puts the new leaves in the place of the `old` ones, whose elements have `indexes`.
    fn replace(mut self, mut indexes: Range<u64>, old: &[Child]) {
        // The node at an end may be light: pushes fill it, or pops empty it.
        let merges = self.is_light() && indexes.start > 0 && indexes.end < self.tree.length;
        if merges {
            let (next, leaves) = self.tree.leaves(self.ctx, &(indexes.end..indexes.end + 1));
            self.keep(leaves[0]);
            indexes.end = next.end;
        }
        self.write_buffer();
        for node in self.spare {
            self.tree.delete(self.ctx, node);
        }
        if merges || self.leaves != old {
            self.tree.replace(self.ctx, indexes, &self.leaves);
        }
    }
}
