//! Describes the plans of a query, for `hostctl plugin explain`.

use std::fmt;

use serde::Serialize;

use crate::declaration::Returns;
use crate::plan::{Plan, Step};
use crate::program::{Output, Program, Select};
use crate::queries::Query;

/// A line of a plan, with the lines that belong to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Explanation {
    text: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    parts: Vec<Explanation>,
}

impl Explanation {
    fn line(text: String) -> Self {
        Self {
            text,
            parts: Vec::new(),
        }
    }

    fn write(&self, depth: usize, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}{}", "  ".repeat(depth), self.text)?;
        self.parts
            .iter()
            .try_for_each(|part| part.write(depth + 1, out))
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(0, out)
    }
}

impl Program {
    /// Which optional filters of a select are given, if it has any.
    pub(crate) fn case_text(&self, select: &Select, given: usize) -> Option<String> {
        let names = |is_given: bool| {
            let arguments = select
                .optional
                .iter()
                .enumerate()
                .filter(|(bit, _)| (given >> bit & 1 == 1) == is_given);
            let names: Vec<_> = arguments
                .map(|(_, it)| format!(":{}", self.arguments[*it].name))
                .collect();
            (!names.is_empty()).then(|| {
                format!(
                    "{} {}",
                    names.join(" and "),
                    if names.len() == 1 { "is" } else { "are" }
                )
            })
        };
        match (names(true), names(false)) {
            (Some(given), Some(_)) => Some(format!("only {given} given")),
            (Some(given), None) => Some(format!("{given} given")),
            (None, absent) => absent.map(|absent| format!("{absent} absent")),
        }
    }
}

impl Query {
    /// Its plans: first those of the whole query, and then those of each subquery.
    pub fn explain(&self) -> Explanation {
        let (whole, inner) = self
            .program
            .selects
            .split_last()
            .expect("a query is a select");
        let mut parts = self.explain_select(inner.len(), whole);
        let mut inner: Vec<_> = inner.iter().enumerate().collect();
        inner.sort_by_key(|(_, select)| select.at.start);
        for (number, select) in inner {
            let line = 1 + self.sql[..select.at.start].matches('\n').count();
            // Only the values of an operand are kept for the next row.
            let is_kept = matches!(select.output, Output::Nothing | Output::Operand(_));
            let runs = if select.outer.is_empty() && (is_kept || whole.from.is_empty()) {
                ""
            } else {
                ", for each row"
            };
            parts.push(Explanation {
                text: format!("subquery in line {line}{runs}"),
                parts: self.explain_select(number, select),
            });
        }
        Explanation {
            text: self.name().into(),
            parts,
        }
    }

    fn explain_select(&self, number: usize, select: &Select) -> Vec<Explanation> {
        let is_paged = self.returns == Returns::Page && number + 1 == self.plans.len();
        let plans = self.plans[number]
            .iter()
            .enumerate()
            .flat_map(|(given, plan)| {
                let parts = self.explain_plan(select, plan, is_paged);
                match self.program.case_text(select, given) {
                    Some(case) => vec![Explanation {
                        text: format!("if {case}"),
                        parts,
                    }],
                    None => parts,
                }
            });
        plans.collect()
    }

    fn explain_plan(&self, select: &Select, plan: &Plan, is_paged: bool) -> Vec<Explanation> {
        let (early, late) = plan.steps.split_at(plan.late);
        let mut lines: Vec<_> = early
            .iter()
            .map(|step| self.explain_step(select, step))
            .collect();
        let mut add = |text: String| lines.push(Explanation::line(text));
        if let Some(grouping) = &select.grouping {
            add(if early.iter().any(|step| step.presorted.is_some()) {
                "aggregate, stops early"
            } else if grouping.keys.is_empty() {
                "aggregate"
            } else {
                "group"
            }
            .into());
        }
        if !plan.is_sorted {
            let terms = select
                .order
                .iter()
                .map(|it| format!("{}{}", it.text, if it.is_descending { " desc" } else { "" }));
            add(format!("sort by {}", terms.collect::<Vec<_>>().join(", ")));
        }
        if select.limit.is_some() {
            let presorted = early.iter().find_map(|step| step.presorted.as_ref());
            let reading = match presorted {
                _ if select.grouping.is_some() => "reads all rows first".into(),
                _ if plan.is_sorted => "stops early".into(),
                Some(it) if it.terms < select.order.len() => format!(
                    "stops after all rows with the last {}",
                    select.order[it.terms - 1].text
                ),
                Some(_) => "stops early".into(),
                None => "reads all rows first".into(),
            };
            add(format!(
                "{}, {reading}",
                if is_paged { "page" } else { "limit" },
            ));
        }
        lines.extend(late.iter().map(|step| self.explain_step(select, step)));
        lines
    }

    fn explain_step(&self, select: &Select, step: &Step) -> Explanation {
        let (slot, access) = (&self.program.slots[step.slot], &step.access);
        let (table, order) = (&slot.table.name, &slot.table.orders[access.order]);
        let texts = |conditions: &[usize]| {
            let mut texts: Vec<_> = conditions
                .iter()
                .map(|it| select.conditions[*it].at.text(&self.sql))
                .collect();
            texts.dedup();
            texts.join(" and ")
        };
        let verb = match () {
            () if access.totals.is_some() => "read totals of",
            () if step.is_scan => "SCAN",
            () if access.is_unique => "look up",
            () => "read",
        };
        let alias = if slot.alias == *table {
            String::new()
        } else {
            format!(" {}", slot.alias)
        };
        let mut words = vec![format!(
            "{verb} {table}{alias} by {}",
            order.index.as_deref().unwrap_or("primary key")
        )];
        let is_covered = access.totals.is_none() && order.index.is_some() && access.is_covering;
        let notes = [
            (
                step.presorted.as_ref().is_some_and(|it| it.is_reversed),
                "backwards",
            ),
            (is_covered, "index only"),
            (slot.is_left, "left join"),
        ];
        words.extend(notes.iter().filter(|it| it.0).map(|it| it.1.into()));
        let details = [
            ("keys", texts(&access.narrowing)),
            (
                "filter",
                texts(&[&step.filters[..], &step.later_filters].concat()),
            ),
        ];
        let details = details
            .iter()
            .filter(|it| !it.1.is_empty())
            .map(|(name, text)| Explanation::line(format!("{name}: {text}")));
        Explanation {
            text: words.join(", "),
            parts: details.collect(),
        }
    }
}
