//! The keys of one index that a step reads.

use super::restriction::{Restriction, Test};
use super::{Planner, Step};
use crate::program::{Expr, Function, Set};
use crate::table::{Cover, Wanted};

#[derive(Debug, Default)]
pub(crate) struct Access {
    /// 0 for the primary key.
    pub(crate) order: usize,
    /// The values of its leading parts.
    pub(crate) keys: Vec<Key>,
    /// Limits of the part after them. With any, its absent values are left out.
    pub(crate) bounds: Vec<Bound>,
    /// Whether each combination of the keys has at most one row.
    pub(crate) is_unique: bool,
    /// Whether its keys have all fields that the query uses.
    pub(crate) is_covering: bool,
    /// The conditions that make it read less than the whole table.
    pub(crate) narrowing: Vec<usize>,
    /// Those among them that need no further test.
    pub(crate) replaced: Vec<usize>,
    /// Set if the index's totals can stand for its rows.
    pub(crate) totals: Option<Totals>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Key {
    Equal(Expr),
    Absent,
    In(Set),
}

#[derive(Debug)]
pub(crate) enum Bound {
    Present,
    /// Each with whether the value is included.
    From(Expr, bool),
    To(Expr, bool),
    /// The beginning of this pattern of `LIKE`, with this escape character.
    Prefix(Expr, Option<u8>),
}

#[derive(Debug)]
pub(crate) struct Totals {
    /// The number of parts of their groups.
    pub(crate) depth: usize,
    /// For each aggregate, which number of a total it adds up.
    pub(crate) numbers: Vec<usize>,
    /// Whether the query uses the values of a group's parts.
    pub(crate) shows_parts: bool,
}

impl Access {
    /// Whether it reads several ranges.
    pub(crate) fn has_set(&self) -> bool {
        self.keys.iter().any(|key| matches!(key, Key::In(_)))
    }

    /// Whether it finds at most one row.
    pub(crate) fn is_single(&self) -> bool {
        self.is_unique && !self.has_set()
    }

    fn take(&mut self, restriction: &Restriction<'_>, is_exact: bool) {
        self.narrowing.push(restriction.condition);
        self.replaced
            .extend(is_exact.then_some(restriction.condition));
    }
}

impl Planner<'_> {
    /// `None` if the index may lack a row that meets the restrictions, or may have one twice.
    #[hostd_planted::site("query-ignores-a-bound")]
    pub(super) fn access(
        &self,
        slot: usize,
        number: usize,
        restrictions: &[Restriction<'_>],
    ) -> Option<Access> {
        let order = &self.program.slots[slot].table.orders[number];
        let of = |field: usize| restrictions.iter().filter(move |it| it.field == field);
        let mut access = Access {
            order: number,
            is_covering: self.program.slots[slot]
                .used
                .iter()
                .all(|it| order.covers[*it].is_some()),
            ..Access::default()
        };
        for (field, wanted) in &order.conditions {
            let is_exact = |it: &&Restriction<'_>| match (wanted, it.test) {
                (Wanted::Absent, Test::Absent) | (Wanted::Present, Test::Present) => true,
                (Wanted::Equal(constant), Test::Equal(Expr::Constant(value))) => constant == value,
                _ => false,
            };
            let implies = |it: &&Restriction<'_>| {
                matches!(wanted, Wanted::Present) && !matches!(it.test, Test::Absent)
            };
            let restriction = of(*field)
                .find(is_exact)
                .or_else(|| of(*field).find(implies))?;
            access.take(restriction, is_exact(&restriction));
        }
        for part in &order.parts {
            let keys = of(part.field).filter_map(|it| match it.test {
                Test::Item(value) if part.is_list => Some((it, Key::Equal(value.clone()))),
                _ if part.is_list => None,
                Test::Equal(value) => Some((it, Key::Equal(value.clone()))),
                Test::EqualInLowercase(value) if part.ignores_case => {
                    Some((it, Key::Equal(value.clone())))
                }
                Test::Absent => Some((it, Key::Absent)),
                Test::In(set) if !part.ignores_case => Some((it, Key::In(set.clone()))),
                _ => None,
            });
            let Some((restriction, key)) = keys.min_by_key(|(_, key)| matches!(key, Key::In(_)))
            else {
                break;
            };
            access.take(restriction, !part.ignores_case || key == Key::Absent);
            access.keys.push(key);
        }
        let rest = &order.parts[access.keys.len()..];
        if rest.iter().any(|part| part.is_list) {
            return None;
        }
        access.is_unique =
            order.is_unique && rest.is_empty() && !access.keys.contains(&Key::Absent);
        for (part, restriction) in rest
            .iter()
            .take(1)
            .flat_map(|part| of(part.field).map(move |it| (part, it)))
        {
            let bound = match (restriction.test, part.ignores_case) {
                (Test::Present, _) => Bound::Present,
                (Test::From(value, is_included), false) => Bound::From(value.clone(), is_included),
                (Test::To(value, is_included), false) => Bound::To(value.clone(), is_included),
                (Test::Like(pattern, escape), true) => Bound::Prefix(pattern.clone(), escape),
                _ => continue,
            };
            access.take(restriction, !matches!(bound, Bound::Prefix(..)));
            access.bounds.push(bound);
        }
        Some(access)
    }

    /// The totals that give all aggregates, and have all fields that the query uses otherwise.
    pub(super) fn totals(&self, step: &Step) -> Option<Totals> {
        let (grouping, table) = (
            self.select.grouping.as_ref()?,
            &self.program.slots[step.slot].table,
        );
        let order = &table.orders[step.access.order];
        let depth_max = order.depth.filter(|_| self.select.from.len() == 1)?;
        let numbers = grouping.aggregates.iter().map(|aggregate| {
            match (aggregate.function, &aggregate.argument) {
                _ if aggregate.is_distinct => None,
                (Function::Count, None) => Some(0),
                // A total cannot tell the sum 0 from a sum of absent values.
                (Function::Sum, Some(Expr::Column(column)))
                    if !table.fields[column.field].is_optional =>
                {
                    Some(1 + order.sums.iter().position(|field| *field == column.field)?)
                }
                _ => None,
            }
        });
        let numbers = numbers.collect::<Option<_>>()?;
        let (results, filters) = (
            self.select.results(),
            step.filters
                .iter()
                .map(|it| &self.select.conditions[*it].expr),
        );
        let columns = results
            .iter()
            .chain(filters)
            .chain(&grouping.keys)
            .flat_map(|expr| self.program.columns(expr));
        let (mut depth, mut shows_parts) = (
            step.access.keys.len() + usize::from(!step.access.bounds.is_empty()),
            false,
        );
        for column in columns.filter(|column| column.slot == step.slot) {
            let Some(Cover::Part(part)) = order.covers[column.field] else {
                return None;
            };
            (depth, shows_parts) = (depth.max(part + 1), true);
        }
        (depth <= depth_max).then_some(Totals {
            depth,
            numbers,
            shows_parts,
        })
    }
}
