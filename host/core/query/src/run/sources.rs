//! Tells an ownership check which stored values the cursor of a page shows.

use std::collections::BTreeSet;

use hostd_store::Key;

use super::row::Env;
use super::{Flow, KEY_FUEL, Ran, Run};
use crate::program::{Aggregate, Expr, Function, Output};

/// A cursor that a page has made.
#[derive(Debug)]
pub struct MadeCursor {
    /// As a client gets it.
    pub text: String,
    /// What its sort values are made of: the stored key of a row, and the name of a field.
    pub sources: Sources,
}

type Sources = BTreeSet<(Key, String)>;

impl<'q> Run<'q> {
    /// `env` has the last row of the page.
    #[cold]
    pub(super) fn made_cursor(
        &self,
        text: &str,
        select: usize,
        env: &Env<'_, 'q>,
    ) -> Ran<MadeCursor> {
        let (text, mut sources) = (text.to_owned(), Sources::new());
        for term in &self.program.selects[select].order {
            self.trace(&term.expr, select, env, &mut sources)?;
        }
        Ok(MadeCursor { text, sources })
    }

    /// Adds the fields from which an expression of a select has its value. Absent ones count too, but not those that only choose rows.
    fn trace(&self, expr: &Expr, select: usize, env: &Env<'_, 'q>, found: &mut Sources) -> Ran<()> {
        let parts = match expr {
            Expr::Column(column) => {
                if let Some(row) = env.row(column.slot) {
                    let table = &self.program.slots[column.slot].table.orders[0].prefix;
                    let key = [&self.spaces[column.slot][..], table, row.primary_key()].concat();
                    self.spend(KEY_FUEL + key.len())?;
                    found.insert((key.into(), self.program.field(*column).name.clone()));
                }
                return Ok(());
            }
            Expr::Aggregate(number) => return self.trace_aggregate(*number, select, env, found),
            Expr::Subquery(inner) => {
                let Output::Operand(selected) = &self.program.selects[*inner].output else {
                    return Ok(());
                };
                return self.rows(*inner, env, 1, &mut |env| {
                    (self.trace(selected, *inner, env, found)).map(|()| Flow::Next)
                });
            }
            Expr::Case(all) => self.shown_by_case(all, env)?,
            Expr::Coalesce(operands) => {
                let is_absent = |it: &&Expr| self.eval(it, env).is_ok_and(|it| it.is_null());
                let absent = operands.iter().take_while(is_absent).count();
                operands.iter().take(absent + 1).collect()
            }
            _ => expr.parts().0,
        };
        (parts.into_iter()).try_for_each(|part| self.trace(part, select, env, found))
    }

    /// The chosen result. If all are constants, as in `case state when 'urgent' then 0 else 1 end`, they stand for the conditions.
    fn shown_by_case<'e>(&self, all: &'e [Expr], env: &Env<'_, 'q>) -> Ran<Vec<&'e Expr>> {
        let (branches, otherwise) = all.as_chunks::<2>();
        let (mut tested, mut chosen) = (Vec::new(), &otherwise[0]);
        for [condition, result] in branches {
            tested.push(condition);
            if self.truth(condition, env)? == Some(true) {
                chosen = result;
                break;
            }
        }
        let mut results = branches.iter().map(|[_, result]| result).chain(otherwise);
        let are_constants = results.all(|it| matches!(it, Expr::Constant(_)));
        Ok(if are_constants { tested } else { vec![chosen] })
    }

    /// Reads the rows of the current group again, because a group keeps only its first. A count shows no field.
    fn trace_aggregate(
        &self,
        number: usize,
        select: usize,
        group: &Env<'_, 'q>,
        found: &mut Sources,
    ) -> Ran<()> {
        let (mut join, _) = self.joins(select);
        let Some(grouping) = &join.select.grouping else {
            return Ok(());
        };
        let Aggregate {
            function: function @ (Function::Sum | Function::Min | Function::Max),
            argument: Some(argument),
            ..
        } = &grouping.aggregates[number]
        else {
            return Ok(());
        };
        let keys = self.copies(grouping.keys.iter(), group)?;
        join.may_read_totals = false;
        join.run_gated(group, &mut |env| {
            let is_sum = *function == Function::Sum;
            if self.copies(grouping.keys.iter(), env)? != keys
                || !is_sum && self.eval(argument, env)? != group.aggregates[number]
            {
                return Ok(Flow::Next);
            }
            self.trace(argument, select, env, found)?;
            Ok(if is_sum { Flow::Next } else { Flow::Stop })
        })
        .map(drop)
    }
}
