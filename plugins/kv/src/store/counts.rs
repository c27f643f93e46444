//! Counts the members of a sorted set in a B+ tree, from which ranks follow in logarithmic time.
//!
//! The order is cut into *buckets* of neighbours. The tree has only the sort key at which each bucket begins, and how many
//! members it has. Each node is a row `i` ID, and the root has the ID 0. So counting a member takes a few reads of single
//! rows, which cost a fraction of a scan. A node that gets too large is split, and an empty one is removed.

use std::collections::BTreeMap;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::count_node::{Child, Node};
use super::rows::element_row_key;

/// The part of a collection's rows that has the nodes.
const NODES: u8 = b'i';

const ROOT: u32 = 0;

/// The nodes that a command has read or changed.
#[derive(Debug)]
pub(super) struct Counts {
    collection: u64,
    nodes: BTreeMap<u32, Cached>,
}

#[derive(Debug)]
enum Cached {
    Read(Node),
    Changed(Node),
    Removed,
}

/// Members that are counted together.
pub(super) struct Bucket {
    /// Its members are not before this sort key.
    pub(super) start: Vec<u8>,
    /// Where the next bucket begins, if there is one.
    pub(super) end: Option<Vec<u8>>,
    /// How many members are before it.
    pub(super) before: u64,
}

/// The way from the root to a bucket: the ID of each node, and the index of its child.
type Path = Vec<(u32, usize)>;

impl Counts {
    /// The tree in the state.
    pub(super) fn stored(collection: u64) -> Self {
        let nodes = BTreeMap::new();
        Self { collection, nodes }
    }

    /// A new tree. There is at least one bucket, and none is empty.
    pub(super) fn of_buckets(collection: u64, mut children: Vec<Child>) -> Self {
        let mut counts = Self::stored(collection);
        let mut last_id = ROOT;
        for height in 0.. {
            if Node::fitting(&children) == children.len() {
                counts.set(ROOT, Node::new(height, &children));
                break;
            }
            let (mut parents, mut rest) = (Vec::new(), &children[..]);
            while !rest.is_empty() {
                let own;
                (own, rest) = rest.split_at(Node::fitting(rest));
                last_id += 1;
                parents.push(counts.adopt(last_id, height, own));
            }
            children = parents;
        }
        counts
    }

    /// The bucket to which a sort key belongs.
    pub(super) fn bucket_of(&mut self, view: &View, sort_key: &[u8]) -> Bucket {
        let path = self.path(view, |node| node.index_of(sort_key));
        self.bucket(view, &path)
    }

    /// The bucket of the member with this rank, or the last one.
    pub(super) fn bucket_at(&mut self, view: &View, mut rank: u64) -> Bucket {
        let path = self.path(view, |node| {
            let mut index = 0;
            while index + 1 < node.len() && rank >= node.count(index) {
                rank -= node.count(index);
                index += 1;
            }
            index
        });
        self.bucket(view, &path)
    }

    /// Counts a new member. Returns how many its bucket has now.
    pub(super) fn add(&mut self, view: &View, sort_key: &[u8]) -> u64 {
        let mut id = ROOT;
        loop {
            let node = self.change(view, id);
            let index = node.index_of(sort_key);
            let count = node.count(index) + 1;
            node.set_count(index, count);
            if node.height() == 0 {
                return count;
            }
            id = node.id(index);
        }
    }

    /// Subtracts so many members from the bucket of a sort key.
    pub(super) fn remove(&mut self, view: &View, sort_key: &[u8], removed: u64) {
        let (mut id, mut is_dropped) = (ROOT, false);
        loop {
            let node = self.change(view, id);
            let index = node.index_of(sort_key);
            let (count, below) = (node.count(index) - removed, node.id(index));
            let is_leaf = node.height() == 0;
            if is_dropped {
                self.nodes.insert(id, Cached::Removed);
            } else if count == 0 && node.len() > 1 {
                let mut children = node.children();
                children.remove(index);
                *node = Node::new(node.height(), &children);
                is_dropped = true;
            } else {
                node.set_count(index, count);
            }
            if is_leaf {
                break;
            }
            id = below;
        }
        while is_dropped
            && let root = self.node(view, ROOT)
            && root.len() == 1
            && root.height() > 0
        {
            let only = root.id(0);
            let node = self.node(view, only).clone();
            self.nodes.insert(only, Cached::Removed);
            self.set(ROOT, node);
        }
    }

    /// Makes a new bucket of the last members of another one.
    pub(super) fn split(&mut self, view: &View, mut new: Child) {
        let mut path = self.path(view, |node| node.index_of(&new.start));
        while let Some((id, index)) = path.pop() {
            let node = self.node(view, id);
            let (height, mut children) = (node.height(), node.children());
            children[index].count -= new.count;
            children.insert(index + 1, new);
            if !Node::is_too_large(&children) {
                return self.set(id, Node::new(height, &children));
            }
            let (first, second) = children.split_at(children.len() / 2);
            let new_id = self.unused_id(view);
            new = self.adopt(new_id, height, second);
            if id == ROOT {
                let first = self.adopt(new_id + 1, height, first);
                return self.set(ROOT, Node::new(height + 1, &[first, new]));
            }
            self.set(id, Node::new(height, first));
        }
    }

    /// Writes the nodes that have changed.
    pub(super) fn save(self, ctx: &Context) {
        for (id, cached) in &self.nodes {
            match cached {
                Cached::Read(_) => {}
                Cached::Changed(node) => ctx.state().put(row_key(self.collection, *id), node),
                Cached::Removed => ctx.state().delete(row_key(self.collection, *id)),
            }
        }
    }

    fn path(&mut self, view: &View, mut choose: impl FnMut(&Node) -> usize) -> Path {
        let (mut path, mut id) = (Path::with_capacity(4), ROOT);
        loop {
            let node = self.node(view, id);
            let index = choose(node);
            path.push((id, index));
            if node.height() == 0 {
                return path;
            }
            id = node.id(index);
        }
    }

    fn bucket(&mut self, view: &View, path: &Path) -> Bucket {
        let (mut start, mut end, mut before) = (Vec::new(), None, 0);
        for (id, index) in path.iter().copied() {
            let node = self.node(view, id);
            before += (0..index).map(|index| node.count(index)).sum::<u64>();
            if index > 0 {
                start = node.start(index).to_vec();
            }
            if index + 1 < node.len() {
                end = Some(node.start(index + 1).to_vec());
            }
        }
        Bucket { start, end, before }
    }

    /// Makes a node of these children, and returns it as a child.
    fn adopt(&mut self, id: u32, height: u8, children: &[Child]) -> Child {
        self.set(id, Node::new(height, children));
        Child {
            start: children[0].start.clone(),
            count: children.iter().map(|child| child.count).sum(),
            id,
        }
    }

    /// An ID above those of all nodes.
    fn unused_id(&self, view: &View) -> u32 {
        let rows = KeyRange::prefix(element_row_key(self.collection, NODES, &[]));
        let last = view
            .state()
            .scan(rows.keys_only().reverse().limit(1))
            .next();
        let stored = last.and_then(|(row, _)| Some(u32::from_be_bytes(*row.last_chunk()?)));
        let cached = self.nodes.last_key_value().map(|(id, _)| *id);
        stored.max(cached).unwrap_or(ROOT) + 1
    }

    fn set(&mut self, id: u32, node: Node) {
        self.nodes.insert(id, Cached::Changed(node));
    }

    fn cached(&mut self, view: &View, id: u32) -> &mut Cached {
        self.nodes.entry(id).or_insert_with(|| {
            let row = view.state().get(row_key(self.collection, id));
            Cached::Read(Node::from_row(row.expect("each child has a row")))
        })
    }

    fn node(&mut self, view: &View, id: u32) -> &Node {
        match self.cached(view, id) {
            Cached::Read(node) | Cached::Changed(node) => node,
            Cached::Removed => unreachable!("no node has a removed child"),
        }
    }

    fn change(&mut self, view: &View, id: u32) -> &mut Node {
        let cached = self.cached(view, id);
        if let Cached::Read(node) = cached {
            *cached = Cached::Changed(core::mem::take(node));
        }
        match cached {
            Cached::Changed(node) => node,
            _ => unreachable!("no node has a removed child"),
        }
    }
}

fn row_key(collection: u64, id: u32) -> Vec<u8> {
    element_row_key(collection, NODES, &[&id.to_be_bytes()])
}
