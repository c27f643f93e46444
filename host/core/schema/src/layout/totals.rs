//! The counts and sums that an index keeps. The rows with the same values in some leading fields are a *group*. Its total
//! is stored behind the index's entries: under the index's prefix, `FF`, the number of these fields, and their values.

use super::table::{Fields, Layout, Order};
use super::types::Node;
use crate::value::{self, malformed, take_child};
use crate::{Invalid, key};

/// Follows the prefix of an index in the keys of its totals. No entry goes on so.
pub const TOTALS_TAG: u8 = 0xff;

/// The number of some rows, and then the sums of their summed fields.
///
/// Sums have ten digits more than a value, and so overflow only beyond ten billion rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Total(pub Vec<i128>);

impl Total {
    /// Reads what [`Self::encode`] has written.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, Invalid> {
        let mut numbers = Vec::new();
        while !bytes.is_empty() {
            numbers.push(value::any_integer(take_child(&mut bytes)?)?);
        }
        Ok(Self(numbers))
    }

    /// As a list of integers in the value encoding.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(9 * self.0.len());
        for number in &self.0 {
            let at = bytes.len();
            bytes.push(0);
            value::push_integer(*number, &mut bytes);
            bytes[at] = (bytes.len() - at - 1) as u8;
        }
        bytes
    }

    /// Adds another one so many times.
    pub fn add(&mut self, other: &Self, times: i128) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            *own = own.wrapping_add(other.wrapping_mul(times));
        }
    }

    /// Whether it is that of no rows.
    pub fn is_zero(&self) -> bool {
        self.0.iter().all(|number| *number == 0)
    }
}

impl Order {
    /// Where a [`Total`] of this index has the sum of a field, if it has.
    pub fn place_of_sum(&self, field: usize) -> Option<usize> {
        Some(1 + self.sums.iter().position(|own| *own == field)?)
    }

    /// Whether two rows add the same to the same totals.
    pub fn counts_alike(&self, one: (&[u8], &Fields), other: (&[u8], &Fields)) -> bool {
        let mut sums = self.sums.iter();
        self.is_same(one, other)
            && sums.all(|field| one.1.get(one.0, *field) == other.1.get(other.0, *field))
    }
}

impl Layout {
    /// The position of the field with this tag, if it can be summed.
    pub fn summable(&self, tag: &[u8]) -> Option<usize> {
        let field = self.members().iter().position(|it| it.tag == tag)?;
        let (ty, _) = self.types.without_option(self.members()[field].ty);
        matches!(&self.types.nodes[ty], Node::Integer(ty) if ty.has_sums()).then_some(field)
    }

    /// What a row adds to the sum of a field.
    pub fn amount(&self, row: (&[u8], &Fields), field: usize) -> Result<i128, Invalid> {
        value::any_integer(self.value(row, field).unwrap_or_default())
    }

    /// The keys of a row's groups in an index, each once and after `outside`, and what it adds to each of their totals.
    pub fn groups(
        &self,
        order: &Order,
        row: (&[u8], &Fields),
        outside: &[u8],
    ) -> Result<(Vec<Vec<u8>>, Total), Invalid> {
        let depth = order.depth.ok_or_else(malformed)?;
        let mut keys = Vec::new();
        self.entries(order, row, &[], &mut Vec::with_capacity(64), |entry, _| {
            let (prefix, parts) = entry.split_at(order.prefix.len());
            let mut end = 0;
            for fields in 0..=depth {
                keys.push([outside, prefix, &[TOTALS_TAG, fields as u8], &parts[..end]].concat());
                end += key::part_bytes(&parts[end..]).unwrap_or(0);
            }
        })?;
        if order.has_list() {
            keys.sort_unstable();
            keys.dedup();
        }
        let amounts = order.sums.iter().map(|field| self.amount(row, *field));
        let numbers = std::iter::once(Ok(1)).chain(amounts);
        Ok((keys, Total(numbers.collect::<Result<_, _>>()?)))
    }
}
