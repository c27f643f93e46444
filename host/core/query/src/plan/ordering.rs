//! Finds how much of `ORDER BY` an index gives by itself.

use super::{Access, Key, Planner};
use crate::program::{Column, Expr, Slots};

/// The order in which a step gives its rows, for each row of the steps before it.
#[derive(Debug, Default)]
pub(crate) struct Presorted {
    /// By how many leading terms they are sorted.
    pub(crate) terms: usize,
    /// Whether that holds only among the rows of each value of `IN`.
    pub(crate) is_per_range: bool,
    pub(crate) is_reversed: bool,
    /// The terms that are the parts after the keys, so that a page can begin at its cursor.
    pub(crate) seek: Vec<usize>,
}

impl Planner<'_> {
    pub(super) fn presorted(
        &self,
        slot: usize,
        access: &Access,
        bound: Slots,
    ) -> Option<Presorted> {
        let whole = self.follow(slot, access, bound, false);
        let each = self
            .follow(slot, access, bound, true)
            .filter(|_| access.has_set());
        each.into_iter().chain(whole).max_by_key(|it| it.terms)
    }

    /// Compares the terms with the parts of an entry's key. The values of `IN` are read in their order, so they can count as sorted.
    fn follow(
        &self,
        slot: usize,
        access: &Access,
        bound: Slots,
        is_per_range: bool,
    ) -> Option<Presorted> {
        let table = &self.program.slots[slot].table;
        let order = &table.orders[access.order];
        // The fields that are equal in all rows that the terms so far do not tell apart, and the other parts with whether a seek can use them.
        let (mut equal, mut parts) = (Vec::new(), Vec::new());
        for (number, part) in order.parts.iter().enumerate() {
            match access.keys.get(number) {
                None => parts.push((part, true)),
                Some(Key::In(_)) if !is_per_range => parts.push((part, false)),
                Some(_) if part.is_list || part.ignores_case => {}
                Some(_) => equal.push(part.field),
            }
        }
        if !order.is_unique
            || order
                .parts
                .iter()
                .any(|part| table.fields[part.field].is_optional)
        {
            // Only some entries of a unique index end with the primary key.
            parts.extend(
                table.orders[0]
                    .parts
                    .iter()
                    .map(|part| (part, !order.is_unique)),
            );
        }
        let (mut parts, mut found) = (
            parts.into_iter().peekable(),
            Presorted {
                is_per_range,
                ..Presorted::default()
            },
        );
        let (mut direction, mut can_seek) = (None, self.select.grouping.is_none());
        let terms = self
            .select
            .grouping
            .as_ref()
            .map_or(&self.select.order[..], |it| it.extreme.as_slice());
        for (number, term) in terms.iter().enumerate() {
            while parts
                .next_if(|(part, _)| equal.contains(&part.field))
                .is_some()
            {
                can_seek = false;
            }
            let mut columns = self.program.columns(&term.expr);
            columns.retain(|it| (self.select.slots() & !bound) >> it.slot & 1 == 1);
            if columns
                .iter()
                .all(|it| it.slot == slot && equal.contains(&it.field))
            {
                // A cursor has this term's value only if that is the same in the whole result.
                can_seek &= bound == 0 && !is_per_range;
            } else if let Some((part, is_seekable)) = parts.next() {
                let column = Expr::Column(Column {
                    slot,
                    field: part.field,
                });
                let sorted = if part.ignores_case {
                    Expr::Lower(column.into())
                } else {
                    column
                };
                if term.expr != sorted
                    || term.has_greatest_nulls
                    || *direction.get_or_insert(term.is_descending) != term.is_descending
                {
                    break;
                }
                can_seek &= is_seekable;
                found.seek.extend(can_seek.then_some(number));
                equal.extend((!part.ignores_case).then_some(part.field));
            } else if columns.iter().any(|it| it.slot != slot) {
                break;
            }
            found.terms += 1;
        }
        Some(Presorted {
            is_reversed: direction?,
            ..found
        })
    }
}
