//! A node of the tree in `counts`, which is searched and changed without decoding it.
//!
//! | bytes | hold |
//! |---|---|
//! | 1 | its height. The children of a node of height 0 are buckets |
//! | 1 | the number of children |
//! | 10 for each child | its number of members (4), its ID (4), and where in the node its sort key ends (2); little-endian |
//! | the rest | the sort keys at which the children begin. The first child begins where the node does, and has none |

const HEADER_BYTES: usize = 2;
const CHILD_BYTES: usize = 10;

/// Each change writes the whole node, so it is small. A node of [`CHILDREN_MIN`] children may have more bytes.
const CHILDREN_MAX: usize = 48;
const KEY_BYTES_MAX: usize = 16 << 10;
const CHILDREN_MIN: usize = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct Node(Vec<u8>);

/// A bucket, or a node below another one.
pub(super) struct Child {
    /// Its members are not before this sort key, and those of the child before it are.
    pub(super) start: Vec<u8>,
    pub(super) count: u64,
    /// Buckets have no ID.
    pub(super) id: u32,
}

impl Child {
    pub(super) fn bucket(start: &[u8], count: u64) -> Self {
        let start = start.to_vec();
        Self {
            start,
            count,
            id: 0,
        }
    }
}

impl Node {
    pub(super) fn new(height: u8, children: &[Child]) -> Self {
        let mut end = HEADER_BYTES + CHILD_BYTES * children.len();
        let mut row = Vec::with_capacity(end + key_bytes(children));
        row.extend([height, children.len() as u8]);
        for (index, child) in children.iter().enumerate() {
            end += if index > 0 { child.start.len() } else { 0 };
            row.extend(narrow(child.count));
            row.extend(child.id.to_le_bytes());
            row.extend(u16::try_from(end).expect("nodes are small").to_le_bytes());
        }
        for child in &children[1..] {
            row.extend_from_slice(&child.start);
        }
        Self(row)
    }

    pub(super) fn from_row(row: Vec<u8>) -> Self {
        Self(row)
    }

    pub(super) fn is_too_large(children: &[Child]) -> bool {
        let count = children.len();
        count > CHILDREN_MAX || (count > CHILDREN_MIN && key_bytes(children) > KEY_BYTES_MAX)
    }

    /// How many of these children a new node gets. It has room for more.
    pub(super) fn fitting(children: &[Child]) -> usize {
        let mut count = children.len().min(CHILDREN_MAX * 3 / 4);
        while Self::is_too_large(&children[..count]) {
            count -= 1;
        }
        count
    }

    pub(super) fn height(&self) -> u8 {
        self.0[0]
    }

    pub(super) fn len(&self) -> usize {
        self.0[1].into()
    }

    pub(super) fn count(&self, index: usize) -> u64 {
        u32::from_le_bytes(self.field(index, 0)).into()
    }

    pub(super) fn set_count(&mut self, index: usize, count: u64) {
        self.0[HEADER_BYTES + CHILD_BYTES * index..][..4].copy_from_slice(&narrow(count));
    }

    pub(super) fn id(&self, index: usize) -> u32 {
        u32::from_le_bytes(self.field(index, 4))
    }

    /// The sort key of a child that is not the first.
    #[inline]
    pub(super) fn start(&self, index: usize) -> &[u8] {
        let end = |index| usize::from(u16::from_le_bytes(self.field(index, 8)));
        &self.0[end(index - 1)..end(index)]
    }

    /// The child to which a sort key belongs.
    pub(super) fn index_of(&self, sort_key: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.len());
        while high - low > 1 {
            let middle = usize::midpoint(low, high);
            if self.start(middle) <= sort_key {
                low = middle;
            } else {
                high = middle;
            }
        }
        low
    }

    pub(super) fn children(&self) -> Vec<Child> {
        let child = |index| Child {
            start: if index > 0 { self.start(index) } else { &[] }.to_vec(),
            count: self.count(index),
            id: self.id(index),
        };
        (0..self.len()).map(child).collect()
    }

    #[inline]
    fn field<const BYTES: usize>(&self, index: usize, offset: usize) -> [u8; BYTES] {
        let field = self.0[HEADER_BYTES + CHILD_BYTES * index + offset..].first_chunk();
        *field.expect("the node has this child")
    }
}

impl AsRef<[u8]> for Node {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

fn key_bytes(children: &[Child]) -> usize {
    children.iter().skip(1).map(|child| child.start.len()).sum()
}

/// As in Redis, a sorted set has fewer than 2^32 members.
fn narrow(count: u64) -> [u8; 4] {
    let count = u32::try_from(count).expect("the sorted set has too many members");
    count.to_le_bytes()
}
