//! Finds the conditions that an index can answer: those that compare a field with a value that is known before its table is read.

use super::Planner;
use crate::program::{Comparison, Expr, Set, Slots, slots_of};
use crate::value::Value;

pub(super) struct Restriction<'a> {
    pub(super) condition: usize,
    pub(super) field: usize,
    pub(super) test: Test<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Test<'a> {
    Equal(&'a Expr),
    /// `lower(field) = …`
    EqualInLowercase(&'a Expr),
    /// The field is a list with this item.
    Item(&'a Expr),
    In(&'a Set),
    Absent,
    Present,
    /// Each with whether the bound is included.
    From(&'a Expr, bool),
    To(&'a Expr, bool),
    /// A pattern that does not begin with a wildcard, and its escape character.
    Like(&'a Expr, Option<u8>),
}

impl<'a> Planner<'a> {
    /// Those among some conditions, if the `bound` slots have their rows.
    pub(super) fn restrictions(
        &self,
        slot: usize,
        bound: Slots,
        conditions: &[usize],
    ) -> Vec<Restriction<'a>> {
        let restriction = |&condition: &usize| {
            let (field, test) = self.test(&self.select.conditions[condition].expr, slot, bound)?;
            Some(Restriction {
                condition,
                field,
                test,
            })
        };
        conditions.iter().filter_map(restriction).collect()
    }

    fn test(&self, condition: &'a Expr, slot: usize, bound: Slots) -> Option<(usize, Test<'a>)> {
        let unknown = self.select.slots() & !bound;
        let is_known = |expr: &Expr| self.program.slots_of(expr) & unknown == 0;
        let field = |expr: &Expr| match expr {
            Expr::Column(column) if column.slot == slot => Some(column.field),
            _ => None,
        };
        let compared = |own: &Expr, comparison, value: &'a Expr| match (own, comparison) {
            _ if !is_known(value) => None,
            (Expr::Lower(own), Comparison::Equal) => {
                Some((field(own)?, Test::EqualInLowercase(value)))
            }
            (_, Comparison::Equal) => Some((field(own)?, Test::Equal(value))),
            (_, Comparison::Greater | Comparison::GreaterOrEqual) => Some((
                field(own)?,
                Test::From(value, comparison != Comparison::Greater),
            )),
            (_, Comparison::Less | Comparison::LessOrEqual) => {
                Some((field(own)?, Test::To(value, comparison != Comparison::Less)))
            }
            (_, Comparison::Unequal) => None,
        };
        match condition {
            Expr::Compare(comparison, both) => compared(&both[0], *comparison, &both[1])
                .or_else(|| compared(&both[1], comparison.mirrored(), &both[0])),
            Expr::IsNull(own) => Some((field(own)?, Test::Absent)),
            Expr::Not(test) if let Expr::IsNull(own) = &**test => {
                let fields = &self.program.slots[slot].table.fields;
                Some((
                    field(own).filter(|it| fields[*it].is_optional)?,
                    Test::Present,
                ))
            }
            Expr::In(item, Set::List(own, _)) if is_known(item) => {
                Some((field(own)?, Test::Item(item)))
            }
            Expr::In(own, set)
                if slots_of(&self.program.columns_of_parts(set.parts())) & unknown == 0 =>
            {
                Some((field(own)?, Test::In(set)))
            }
            Expr::Like(both, escape) if is_known(&both[1]) && has_prefix(&both[1]) => {
                // LIKE ignores case, so `lower` changes nothing.
                let own = if let Expr::Lower(own) = &both[0] {
                    own
                } else {
                    &both[0]
                };
                Some((field(own)?, Test::Like(&both[1], *escape)))
            }
            _ => None,
        }
    }
}

/// An argument alone can be any pattern. Before `|| '%'`, its author means it as a prefix.
fn has_prefix(pattern: &Expr) -> bool {
    match pattern {
        Expr::Constant(Value::Bytes(text)) => {
            text.first().is_some_and(|first| !b"%_".contains(first))
        }
        Expr::Lower(pattern) => has_prefix(pattern),
        Expr::Concat(both) => {
            !matches!(both[0], Expr::Constant(_) | Expr::Concat(_)) || has_prefix(&both[0])
        }
        _ => false,
    }
}
