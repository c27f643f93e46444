//! Refuses a plan that reads a whole table without leave, and names the index that would avoid that.

use super::restriction::{Restriction, Test};
use super::{Plan, Planner};
use crate::problem::Problem;
use crate::program::{Expr, Function, Output, Slots};
use crate::table::Order;

impl Planner<'_> {
    /// `given` has a bit for each optional filter.
    pub(super) fn refuse_scans(&self, plan: &Plan, given: usize) -> Result<(), Problem> {
        let mut bound = 0;
        for step in &plan.steps {
            let slot = &self.program.slots[step.slot];
            if step.is_scan && !self.scans.contains(&slot.table.name) {
                let (name, advice) = (&slot.table.name, self.advice(step.slot, bound));
                let case = self
                    .program
                    .case_text(self.select, given)
                    .map(|it| format!(" if {it}"))
                    .unwrap_or_default();
                return slot.at.fail(format!(
                    "this can read the whole table `{name}`{case}. {advice}. If the table stays small, list it in the query's `scans` instead"
                ));
            }
            bound |= 1 << step.slot;
        }
        Ok(())
    }

    fn advice(&self, slot: usize, bound: Slots) -> String {
        let (select, table) = (self.select, &self.program.slots[slot].table);
        let [due, _] = self.due(slot, bound);
        let restrictions = self.restrictions(slot, bound, &due);
        let own = |expr: &Expr| match expr {
            Expr::Column(column) if column.slot == slot => Some(column.field),
            _ => None,
        };
        let is_key = |it: &&Restriction<'_>| {
            !matches!(
                it.test,
                Test::From(..) | Test::To(..) | Test::Like(..) | Test::Present
            )
        };
        let mut fields: Vec<_> = restrictions
            .iter()
            .filter(is_key)
            .map(|it| it.field)
            .collect();
        let (range, mut totals) = (
            restrictions
                .iter()
                .find(|it| !is_key(it))
                .map(|it| it.field),
            String::new(),
        );
        let is_unfiltered = due.is_empty() && bound == 0;
        if fields.is_empty() && range.is_some() {
            fields.extend(range);
        } else if let Some(extreme) = select.grouping.as_ref().and_then(|it| it.extreme.as_ref()) {
            fields.extend(own(&extreme.expr).filter(|_| is_unfiltered || !fields.is_empty()));
        } else if let Some(grouping) = &select.grouping {
            let sums =
                grouping
                    .aggregates
                    .iter()
                    .filter_map(|it| match (it.function, &it.argument) {
                        (Function::Count, None) => None,
                        (Function::Sum, Some(summed)) => Some(
                            own(summed)
                                .map(|it| &table.fields[it])
                                .filter(|it| !it.is_optional)
                                .map(|it| &*it.name),
                        ),
                        _ => Some(None),
                    });
            let sums = sums
                .collect::<Option<Vec<_>>>()
                .filter(|_| is_unfiltered && select.from.len() == 1);
            if let Some((sums, keys)) =
                sums.zip(grouping.keys.iter().map(own).collect::<Option<Vec<_>>>())
            {
                totals = if sums.is_empty() {
                    " totals".into()
                } else {
                    format!(" totals that sum {}", sums.join(", "))
                };
                if keys.is_empty() {
                    return format!("Give one of its indexes{totals}");
                }
                (fields, totals) = (keys, format!(", with{totals}"));
            }
        } else if select.stops_early && (is_unfiltered || !fields.is_empty()) {
            // Each index ends with the primary key.
            let sorted = select.order.iter().map_while(|term| own(&term.expr));
            fields.extend(sorted.take_while(|field| table.key().next() != Some(*field)));
        } else {
            fields.extend(range);
        }
        if is_unfiltered
            && select.stops_early
            && select.order.iter().any(|it| it.has_greatest_nulls)
        {
            return "An index has absent values first, so remove NULLS FIRST or NULLS LAST, or add IS NOT NULL".into();
        }
        let ignores_case = |field| {
            (restrictions.iter()).any(|it| {
                it.field == field && matches!(it.test, Test::EqualInLowercase(_) | Test::Like(..))
            })
        };
        let exists = |order: &Order| {
            let own = order
                .parts
                .iter()
                .map(|part| (part.field, part.ignores_case));
            order.conditions.is_empty() && own.eq(fields.iter().map(|it| (*it, ignores_case(*it))))
        };
        if totals.is_empty() && table.orders.iter().any(exists) {
            fields.clear();
        }
        let mut names = Vec::new();
        for field in fields {
            let name = &table.fields[field].name;
            let name = if ignores_case(field) {
                format!("{name} ignoring case")
            } else {
                name.clone()
            };
            if !names.contains(&name) {
                names.push(name);
            }
        }
        match () {
            () if !names.is_empty() => format!("Add an index on ({}){totals}", names.join(", ")),
            () if is_unfiltered && matches!(select.output, Output::Operand(_)) && select.grouping.is_none() => "Add a filter, or write EXISTS in place of IN".into(),
            () if is_unfiltered && !select.stops_early && select.grouping.is_none() => "Add a filter or a LIMIT".into(),
            () => "Add a filter that compares an indexed field with a value of its type. OR, <>, EXISTS and computed values use no index, but IN does, \
                and so do `(:a is null or field = :a)` and `field like :prefix || '%'`".into(),
        }
    }
}
