//! Chooses the order of joins and the index of each table. It has no statistics, so a plan depends only on the schema: every table
//! counts as large, and `estimate` has a fixed share of rows for each kind of condition.

mod access;
mod estimate;
mod ordering;
mod restriction;
mod scans;

pub(crate) use access::{Access, Bound, Key};
pub(crate) use ordering::Presorted;

use self::restriction::Restriction;
use crate::problem::{Budget, Problem};
use crate::program::{Column, Comparison, Expr, Program, Select, Slots};

/// How to find the rows of a select: nested loops, the outermost first.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The conditions that use none of its tables, and so are tested once.
    pub(crate) gates: Vec<usize>,
    pub(crate) steps: Vec<Step>,
    /// The steps from this one on find exactly one row each, as long as all references hold. So they wait until after the limit.
    pub(crate) late: usize,
    /// Whether the steps give the rows in their final order.
    pub(crate) is_sorted: bool,
}

#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) slot: usize,
    pub(crate) access: Access,
    /// The conditions that each row must meet.
    pub(crate) filters: Vec<usize>,
    /// For a left join, those of `WHERE`, which also see a missing row.
    pub(crate) later_filters: Vec<usize>,
    /// Set for the one step whose index has the order of the result, or the beginning of it.
    pub(crate) presorted: Option<Presorted>,
    /// Whether it can read its whole table.
    pub(crate) is_scan: bool,
}

/// A step with its estimates for one row of the steps before it.
struct Candidate {
    step: Step,
    is_forbidden: bool,
    cost: f64,
    rows: f64,
}

/// Plans one select, for one combination of its optional filters.
struct Planner<'a> {
    program: &'a Program,
    select: &'a Select,
    /// The tables that it may scan.
    scans: &'a [String],
    /// The conditions that apply, each with those of the select's own slots that it uses.
    conditions: Vec<(usize, Slots)>,
}

/// For each select, the plan for each combination of its optional filters.
pub(crate) fn plans(
    program: &Program,
    scans: &[String],
    budget: &mut Budget,
) -> Result<Vec<Vec<Plan>>, Problem> {
    let mut all = Vec::new();
    for select in &program.selects {
        let slots: Vec<_> = select
            .conditions
            .iter()
            .map(|it| program.slots_of(&it.expr) & select.slots())
            .collect();
        let mut plans = Vec::new();
        for given in 0..1usize << select.optional.len() {
            let applies = |(number, _): &(usize, Slots)| {
                select.conditions[*number]
                    .optional
                    .is_none_or(|it| given >> it & 1 == 1)
            };
            let planner = Planner {
                program,
                select,
                scans,
                conditions: slots.iter().copied().enumerate().filter(applies).collect(),
            };
            let plan = planner.best(budget)?;
            planner.refuse_scans(&plan, given)?;
            plans.push(plan);
        }
        all.push(plans);
    }
    Ok(all)
}

impl Planner<'_> {
    /// Tries each inner table as the first.
    fn best(&self, budget: &mut Budget) -> Result<Plan, Problem> {
        let mut best = (usize::MAX, 0.0, Vec::new());
        for &first in self
            .select
            .from
            .iter()
            .filter(|slot| !self.program.slots[**slot].is_left)
        {
            let next = self.beginning_with(first, budget)?;
            if (next.0, next.1) < (best.0, best.1) {
                best = next;
            }
        }
        let (steps, late) = self.defer(best.2);
        let is_single = |steps: &[Step]| steps.iter().all(|step| step.access.is_single());
        let is_sorted = self.select.order.is_empty()
            || self.select.grouping.is_none() && is_single(&steps)
            || steps.iter().enumerate().any(|(number, step)| {
                let is_complete =
                    |it: &Presorted| it.terms == self.select.order.len() && !it.is_per_range;
                step.presorted.as_ref().is_some_and(is_complete) && is_single(&steps[..number])
            });
        let gates = self.conditions.iter().filter(|(number, slots)| {
            *slots == 0 && self.select.conditions[*number].join.is_none()
        });
        Ok(Plan {
            gates: gates.map(|it| it.0).collect(),
            steps,
            late,
            is_sorted,
        })
    }

    /// Adds the table with the fewest rows again and again. Returns the number of forbidden scans, the cost, and the steps.
    fn beginning_with(
        &self,
        first: usize,
        budget: &mut Budget,
    ) -> Result<(usize, f64, Vec<Step>), Problem> {
        let (mut forbidden, mut cost, mut rows) = (0, 0.0, 1.0);
        let (mut steps, mut bound): (Vec<Step>, Slots) = (Vec::new(), 0);
        while bound != self.select.slots() {
            let may_sort = steps.iter().all(|step| step.presorted.is_none());
            let mut candidates = Vec::new();
            for &slot in &self.select.from {
                let own_join = self
                    .conditions
                    .iter()
                    .filter(|it| self.select.conditions[it.0].join == Some(slot));
                let lacks = own_join.fold(0, |slots, it| slots | it.1) & !(bound | 1 << slot);
                if bound >> slot & 1 == 0 && lacks == 0 && (bound != 0 || slot == first) {
                    candidates.push(self.cheapest(slot, bound, may_sort, budget)?);
                }
            }
            let rank = |it: &Candidate| (it.is_forbidden, it.rows);
            let next = candidates
                .into_iter()
                .reduce(|best, it| if rank(&it) < rank(&best) { it } else { best });
            let next = next.expect("a left join depends only on tables that are written before it");
            forbidden += usize::from(next.is_forbidden);
            cost += rows * next.cost;
            rows *= next.rows;
            bound |= 1 << next.step.slot;
            steps.push(next.step);
        }
        Ok((forbidden, cost + rows, steps))
    }

    /// The conditions that are first tested with this slot: those that choose its rows, and those after a left join.
    fn due(&self, slot: usize, bound: Slots) -> [Vec<usize>; 2] {
        let (mut own, mut later) = (Vec::new(), Vec::new());
        for &(number, slots) in &self.conditions {
            match self.select.conditions[number].join {
                Some(join) if join == slot => own.push(number),
                None if slots & !bound == 1 << slot && self.program.slots[slot].is_left => {
                    later.push(number);
                }
                None if slots & !bound == 1 << slot => own.push(number),
                _ => {}
            }
        }
        [own, later]
    }

    fn cheapest(
        &self,
        slot: usize,
        bound: Slots,
        may_sort: bool,
        budget: &mut Budget,
    ) -> Result<Candidate, Problem> {
        let table = &self.program.slots[slot].table;
        let sizes = self
            .conditions
            .iter()
            .map(|it| self.select.conditions[it.0].size);
        let steps = 4 + self.conditions.len() + self.select.order.len();
        budget.spend(
            sizes.sum::<usize>()
                + steps * table.orders.iter().map(|it| it.parts.len()).sum::<usize>(),
            self.select.at,
        )?;
        let [due, later] = self.due(slot, bound);
        let restrictions = self.restrictions(slot, bound, &due);
        let pending = self.pending_share(bound | 1 << slot, &later);
        let candidates = (0..table.orders.len()).filter_map(|order| {
            let access = self.access(slot, order, &restrictions)?;
            let filters = due
                .iter()
                .copied()
                .filter(|it| !access.replaced.contains(it))
                .collect();
            let step = Step {
                slot,
                access,
                filters,
                later_filters: later.clone(),
                presorted: None,
                is_scan: false,
            };
            Some(self.candidate(step, (bound, may_sort), &restrictions, pending))
        });
        let rank = |it: &Candidate| (it.is_forbidden, it.cost);
        let best = candidates.reduce(|best, it| if rank(&it) < rank(&best) { it } else { best });
        Ok(best.expect("the primary key has all rows"))
    }

    /// `pending` is the share of rows that later steps keep, if they can drop any.
    fn candidate(
        &self,
        mut step: Step,
        (bound, may_sort): (Slots, bool),
        restrictions: &[Restriction<'_>],
        pending: Option<f64>,
    ) -> Candidate {
        let (select, slot) = (self.select, &self.program.slots[step.slot]);
        if select.grouping.is_some() {
            step.access.totals = self.totals(&step);
        }
        if may_sort && !slot.is_left {
            step.presorted = self.presorted(step.slot, &step.access, bound);
        }
        // The absent values at the start of an index are no minimum.
        let order = &slot.table.orders[step.access.order];
        if step.presorted.is_some()
            && step.access.bounds.is_empty()
            && let Some(part) = order.parts.get(step.access.keys.len())
            && slot.table.fields[part.field].is_optional
            && let Some(extreme) = select.grouping.as_ref().and_then(|it| it.extreme.as_ref())
            && extreme.expr
                == Expr::Column(Column {
                    slot: step.slot,
                    field: part.field,
                })
        {
            step.access.bounds.push(Bound::Present);
        }
        let is_in_order = step.presorted.is_some() || select.order.is_empty() && bound == 0;
        let stops_early = match select.grouping {
            Some(_) => step.presorted.is_some(),
            None => select.stops_early && is_in_order,
        };
        let is_bounded = step.filters.is_empty()
            && (stops_early && bound == 0 && pending.is_none() || step.access.totals.is_some());
        // `IS NOT NULL` keeps most rows, unless the author has made a partial index for it.
        let is_wide = !step.filters.is_empty()
            && order.conditions.is_empty()
            && step.access.keys.is_empty()
            && matches!(step.access.bounds[..], [Bound::Present]);
        step.is_scan = (step.access.narrowing.is_empty() || is_wide) && !is_bounded;
        let is_forbidden = step.is_scan && !self.scans.contains(&slot.table.name);

        let kept: f64 = step
            .filters
            .iter()
            .map(|it| estimate::condition_share(&slot.table, restrictions, *it))
            .product();
        let (ranges, mut read) = estimate::access(&slot.table, &step.access);
        // Among forbidden plans, the whole size of each scan leads to the table that most needs an index.
        if stops_early && !is_forbidden {
            let heads = if step.presorted.as_ref().is_some_and(|it| it.is_per_range) {
                ranges
            } else {
                1.0
            };
            read = read.min(heads * estimate::WANTED_ROWS / kept / pending.unwrap_or(1.0));
        }
        let fetches =
            order.index.is_some() && step.access.totals.is_none() && !step.access.is_covering;
        let row_cost = 1.0
            + f64::from(u8::from(fetches))
            + f64::from(u8::from(step.presorted.is_none())) / 2.0;
        let rows = (read * kept).max(f64::from(u8::from(slot.is_left)));
        Candidate {
            step,
            is_forbidden,
            cost: ranges * estimate::SEEK_COST + read * row_cost,
            rows,
        }
    }

    /// The share of rows that the conditions on other slots keep. `None` if they only join.
    fn pending_share(&self, bound: Slots, later: &[usize]) -> Option<f64> {
        let pending = self.conditions.iter().filter(|(number, slots)| {
            let condition = &self.select.conditions[*number];
            let is_join = slots.count_ones() == 2 && self.links(&condition.expr);
            condition.join.is_none() && !is_join && (slots & !bound != 0 || later.contains(number))
        });
        let shares = pending.map(|&(number, slots)| {
            let slot = slots.trailing_zeros() as usize;
            estimate::condition_share(
                &self.program.slots[slot].table,
                &self.restrictions(slot, 0, &[number]),
                number,
            )
        });
        shares.reduce(|all, share| all * share)
    }

    /// Whether a condition compares a column with a primary key, or follows a reference. Such a join is taken to find rows.
    fn links(&self, condition: &Expr) -> bool {
        let Expr::Compare(Comparison::Equal, both) = condition else {
            return false;
        };
        let [Expr::Column(one), Expr::Column(other)] = **both else {
            return false;
        };
        let table = |column: Column| &self.program.slots[column.slot].table;
        [(one, other), (other, one)].into_iter().any(|(from, to)| {
            let mut references = table(from).references.iter();
            table(to).key().eq([to.field])
                || references
                    .any(|(fields, name)| *name == table(to).name && fields.contains(&from.field))
        })
    }

    /// Moves the steps that can wait for the limit to the end, and returns where they begin.
    fn defer(&self, steps: Vec<Step>) -> (Vec<Step>, usize) {
        let grouping = self.select.grouping.iter();
        // The one group of an aggregate without `GROUP BY` has no row that could be joined later.
        if grouping.clone().any(|it| it.keys.is_empty()) {
            let count = steps.len();
            return (steps, count);
        }
        let grouped = grouping.flat_map(|it| {
            it.aggregates
                .iter()
                .filter_map(|it| it.argument.as_ref())
                .chain(&it.keys)
                .chain(&it.having)
        });
        let sorted = self.select.order.iter().map(|term| &term.expr);
        let mut needed = grouped
            .chain(sorted)
            .fold(0, |slots, expr| slots | self.program.slots_of(expr));
        let (mut early, mut late) = (Vec::new(), Vec::new());
        for (number, step) in steps.into_iter().enumerate().rev() {
            if number > 0 && needed >> step.slot & 1 == 0 && self.finds_one_row(&step) {
                late.insert(0, step);
                continue;
            }
            let tested = [&step.access.narrowing, &step.filters, &step.later_filters];
            let used = self
                .conditions
                .iter()
                .filter(|it| tested.iter().any(|all| all.contains(&it.0)));
            needed = used.fold(needed, |slots, it| slots | it.1);
            early.insert(0, step);
        }
        let count = early.len();
        early.extend(late);
        (early, count)
    }

    /// A left join to a unique key does, and so does a join along a reference that cannot be absent.
    fn finds_one_row(&self, step: &Step) -> bool {
        let slot = &self.program.slots[step.slot];
        if slot.is_left || !step.access.is_single() {
            return step.access.is_single() && step.later_filters.is_empty();
        }
        let mut others = self
            .select
            .from
            .iter()
            .map(|it| (*it, &self.program.slots[*it]))
            .filter(|it| !it.1.is_left);
        step.access.order == 0
            && step.filters.is_empty()
            && others.any(|(other, from)| {
                from.table.references.iter().any(|(fields, table)| {
                    let is_key = |(field, key): (&usize, &Key)| {
                        !from.table.fields[*field].is_optional
                            && *key
                                == Key::Equal(Expr::Column(Column {
                                    slot: other,
                                    field: *field,
                                }))
                    };
                    *table == slot.table.name && fields.iter().zip(&step.access.keys).all(is_key)
                })
            })
    }
}
