//! Adds and removes elements at the ends of a list.

use core::ops::{ControlFlow, Range};

use hostd_sdk::prelude::*;

use super::node::{NODE_WEIGHT, Packed, is_small, to_row};
use super::tree::{Child, Form, Tree};
use super::{End, piece, reserved};
use crate::store::collection::Elements;

/// A shorter run also takes small elements. Otherwise, elements of mixed sizes would each begin a leaf.
const SHORT_RUN: u64 = 16;

impl Elements {
    /// Adds elements one after the other at an end.
    pub(crate) fn push(&mut self, ctx: &Context, end: End, mut elements: &[Vec<u8>]) {
        let mut tree = Tree::of(&self.head);
        while let Some(element) = elements.first() {
            let leaf = tree.end_leaf(end);
            let run = leaf.filter(|leaf| leaf.is_run() && tree.can_extend(*leaf, end));
            let pushed = if is_small(element) && run.is_none_or(|run| run.count >= SHORT_RUN) {
                let node = leaf.filter(|leaf| leaf.form == Form::Node);
                match tree.fill_node(ctx, end, node, elements) {
                    0 => tree.fill_node(ctx, end, None, elements),
                    pushed => pushed,
                }
            } else {
                tree.extend_run(ctx, end, run, element);
                1
            };
            elements = &elements[pushed..];
        }
        tree.save(ctx, &mut self.head);
    }

    /// Removes up to `count` elements from an end, and returns them in the order in which they were removed.
    pub(crate) fn pop(&mut self, ctx: &Context, end: End, count: u64) -> Vec<Vec<u8>> {
        let count = count.min(self.head.count);
        let mut elements = reserved(count);
        let mut tree = Tree::of(&self.head);
        tree.cut(ctx, end, count, Some(&mut elements));
        tree.save(ctx, &mut self.head);
        elements
    }

    /// Removes all elements except those at `indexes`.
    pub(crate) fn keep(&mut self, ctx: &Context, indexes: Range<u64>) {
        // An empty list is removed when it is saved, and its rows with it, however many they are.
        if indexes.is_empty() {
            self.head.count = 0;
            return;
        }
        let mut tree = Tree::of(&self.head);
        tree.cut(ctx, End::Right, tree.length - indexes.end, None);
        tree.cut(ctx, End::Left, indexes.start, None);
        tree.save(ctx, &mut self.head);
    }
}

impl Tree {
    /// Adds as many of `elements` as fit to the node at an end, or to a new one. Returns their number.
    fn fill_node(
        &mut self,
        ctx: &Context,
        end: End,
        old: Option<Child>,
        elements: &[Vec<u8>],
    ) -> usize {
        let row = old.map(|old| self.read(ctx, old)).unwrap_or_default();
        let packed = Packed::of_row(&row, old.map_or(0, |old| old.count));
        let mut weight = packed.weight();
        let mut pieces = Vec::with_capacity(2);
        pieces.push(packed);
        for element in elements
            .iter()
            .map_while(|element| Packed::of_element(element))
        {
            weight += element.weight();
            if weight > NODE_WEIGHT {
                break;
            }
            pieces.push(element);
        }
        let added = pieces.len() - 1;
        if added == 0 {
            return 0;
        }
        if end == End::Left {
            pieces.reverse();
        }
        let node = Child {
            form: Form::Node,
            id: old.map_or_else(|| self.new_id(), |old| old.id),
            count: packed.count() + added as u64,
        };
        self.write(ctx, node, &to_row(&pieces));
        match old {
            Some(_) => self.set_end_leaf(end, node),
            None => self.add_end_leaf(end, node),
        }
        added
    }

    /// Adds an element to the run at an end, or to a new one.
    fn extend_run(&mut self, ctx: &Context, end: End, old: Option<Child>, element: &[u8]) {
        let position = self.write_single(ctx, end, element);
        let Some(mut run) = old else {
            return self.add_end_leaf(end, Child::run(Form::LargeRun, position));
        };
        if is_small(element) {
            run.form = Form::MixedRun;
        }
        run.id = run.id.min(position.start);
        run.count += 1;
        self.set_end_leaf(end, run);
    }

    /// Removes `count` elements from an end, and adds them to `removed`.
    fn cut(
        &mut self,
        ctx: &Context,
        end: End,
        mut count: u64,
        mut removed: Option<&mut Vec<Vec<u8>>>,
    ) {
        if self.end_leaf(end).is_none_or(|leaf| leaf.count <= count) {
            count -= self.cut_leaves(ctx, end, count, removed.as_deref_mut());
        }
        if count == 0 {
            return;
        }
        let mut leaf = self.lift_end_leaf(ctx, end);
        if leaf.is_run() {
            let mut kept = 0..leaf.count;
            let offsets = end.take(&mut kept, count);
            if let Some(removed) = removed {
                self.read_leaf(ctx, leaf, offsets.clone(), end, removed);
            }
            self.delete(ctx, piece(leaf, offsets));
            leaf = piece(leaf, kept);
        } else {
            let row = self.read(ctx, leaf);
            let mut kept = Packed::of_row(&row, leaf.count);
            let taken = kept.take(end, count);
            if let Some(removed) = removed {
                taken.visit(end, &mut |element| removed.push(element.to_vec()));
            }
            leaf.count -= count;
            self.write(ctx, leaf, &to_row(&[kept]));
        }
        self.set_end_leaf(end, leaf);
    }

    /// As [`Tree::cut`], but removes only whole leaves. Returns the number of their elements.
    fn cut_leaves(
        &mut self,
        ctx: &Context,
        end: End,
        count: u64,
        mut removed: Option<&mut Vec<Vec<u8>>>,
    ) -> u64 {
        let (mut leaves, mut whole) = (Vec::new(), 0);
        let indexes = end.take(&mut (0..self.length), count);
        self.walk(ctx, &indexes, end, &mut |_, leaf| {
            if whole + leaf.count <= count {
                whole += leaf.count;
                leaves.push(leaf);
            }
            ControlFlow::Continue(())
        });
        for leaf in leaves {
            if let Some(removed) = &mut removed {
                self.read_leaf(ctx, leaf, 0..leaf.count, end, removed);
            }
            self.delete(ctx, leaf);
        }
        if whole > 0 {
            self.replace(ctx, end.take(&mut (0..self.length), whole), &[]);
        }
        whole
    }
}
