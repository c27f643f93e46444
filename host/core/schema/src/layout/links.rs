//! References, prepared for each write. Each has an order of the referring table, whose keys begin with the primary key of
//! the row that is referred to. So keys alone show whether it holds.

use std::sync::Arc;

use crate::value::{self, Tag, take_field};
use crate::{ForeignKey, Invalid, Schema, key};

/// A reference from the rows of one table, the *children*, to those of another, their *parents*.
#[derive(Debug)]
pub struct Link {
    /// As in the schema.
    pub declared: ForeignKey,
    child: Arc<str>,
    /// The ids of the children's table and of the parents'.
    pub(super) tables: [u32; 2],
    /// The number of the children's order that begins with its fields.
    pub order: usize,
    optional: Vec<Tag>,
}

/// One side of a [`Link`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    /// The keys of its order.
    Child,
    /// The rows that it refers to.
    Parent,
}

/// All links of a schema.
#[derive(Debug, Default)]
pub(super) struct Links {
    pub(super) all: Vec<Link>,
    /// The prefix of each end, sorted, with the number of its link.
    ends: Vec<(Vec<u8>, End, usize)>,
}

impl Links {
    pub(super) fn new(schema: &Schema) -> Self {
        let mut links = Self::default();
        for table in &schema.tables {
            for declared in &table.references {
                let Some((order, parent)) = schema
                    .order_of(table, declared)
                    .zip(schema.table(&declared.table))
                else {
                    continue;
                };
                let prefix = match order.checked_sub(1) {
                    Some(index) => table.index_prefix(&table.indexes[index]).into(),
                    None => table.prefix(),
                };
                let number = links.all.len();
                links.ends.extend([
                    (prefix, End::Child, number),
                    (parent.prefix(), End::Parent, number),
                ]);
                let fields = declared
                    .fields
                    .iter()
                    .filter_map(|name| schema.field(table, name));
                let optional = fields.filter(|field| schema.without_option(&field.ty).1);
                links.all.push(Link {
                    declared: declared.clone(),
                    child: table.name.as_str().into(),
                    tables: [table, parent].map(|it| value::hash(&it.name)),
                    order,
                    optional: optional.map(|field| value::tag(&field.name)).collect(),
                });
            }
        }
        links.ends.sort_unstable();
        links
    }

    pub(super) fn at<'a, 'k>(
        &'a self,
        state_key: &'k [u8],
    ) -> impl Iterator<Item = (&'a Link, End, &'k [u8])> {
        // No prefix begins with another one.
        let before = self.ends.partition_point(|end| end.0[..] <= *state_key);
        (self.ends[..before].iter().rev()).map_while(|(prefix, end, link)| {
            Some((&self.all[*link], *end, state_key.strip_prefix(&prefix[..])?))
        })
    }
}

impl Link {
    /// The name of the children's table.
    pub fn child_name(&self) -> &str {
        &self.child
    }

    /// The parent's primary key in a key of the link's order without its prefix, and whether it is whole. Otherwise it ends
    /// with the first absent field.
    pub fn parent_key<'k>(&self, parts: &'k [u8]) -> (&'k [u8], bool) {
        let mut end = 0;
        for _ in &self.declared.fields {
            if parts.get(end) == Some(&key::NONE) {
                return (&parts[..=end], false);
            }
            end += key::part_bytes(&parts[end..]).unwrap_or(0);
        }
        (&parts[..end], true)
    }

    /// A child without the link's optional fields.
    pub fn cleared(&self, mut row: &[u8]) -> Result<Vec<u8>, Invalid> {
        let mut cleared = Vec::with_capacity(row.len());
        while !row.is_empty() {
            let field = row;
            if !self.optional.contains(&take_field(&mut row)?.0) {
                cleared.extend_from_slice(&field[..field.len() - row.len()]);
            }
        }
        Ok(cleared)
    }
}
