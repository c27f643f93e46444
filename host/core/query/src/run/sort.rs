//! Keeps the first rows of an order in a heap. If an index gives the beginning of that order, it ends each range at its first row that
//! comes too late, so a feed over many authors reads few rows of each.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use super::join::{Join, Position};
use super::row::{Env, Tuple};
use super::{Flow, Ran, VALUE_FUEL};
use crate::program::Term;
use crate::value::Value;

const PREFETCHED_MAX: usize = 64;

pub(super) struct Sorter<'j, 'q> {
    join: &'j Join<'j, 'q>,
    count_max: u64,
    /// By how many terms the rows of a range are sorted already.
    presorted: usize,
    /// The last is on top.
    kept: BinaryHeap<Kept<'q>>,
}

struct Kept<'q> {
    terms: &'q [Term],
    position: Position,
    tuple: Tuple<'q>,
    aggregates: Vec<Value<'static>>,
    bytes: usize,
}

/// The terms end with keys, so no two rows are equal, and the result does not depend on the algorithm.
impl Ord for Kept<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let orderings = self
            .terms
            .iter()
            .zip(self.position.iter().zip(&other.position));
        orderings
            .map(|(term, (one, other))| term.compare(one, other))
            .find(|it| it.is_ne())
            .unwrap_or(Ordering::Equal)
    }
}

impl PartialOrd for Kept<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Kept<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Kept<'_> {}

impl<'j, 'q> Sorter<'j, 'q> {
    pub(super) fn new(join: &'j Join<'j, 'q>, count_max: u64) -> Self {
        let presorted = join.steps.iter().find_map(|step| step.presorted.as_ref());
        Self {
            join,
            count_max,
            presorted: presorted.map_or(0, |it| it.terms),
            kept: BinaryHeap::new(),
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.kept.len() as u64
    }

    /// If the current row comes after a position: the first term by which it does.
    #[inline]
    fn is_after(&self, env: &Env<'_, 'q>, position: &[Value<'_>]) -> Ran<Option<usize>> {
        for (number, (term, other)) in self.join.select.order.iter().zip(position).enumerate() {
            self.join.run.spend(VALUE_FUEL + other.bytes().len() / 8)?;
            match self
                .join
                .run
                .with_value(&term.expr, env, |own| Ok(term.compare(own, other)))?
            {
                Ordering::Equal => {}
                ordering => return Ok(ordering.is_gt().then_some(number)),
            }
        }
        Ok(None)
    }

    #[hostd_planted::site("query-ends-range-at-a-tie")]
    pub(super) fn add(&mut self, env: &Env<'_, 'q>) -> Ran<Flow> {
        let Join {
            run,
            select,
            window,
            steps,
            ..
        } = self.join;
        if let Some(after) = &window.after
            && self.is_after(env, after)?.is_none()
        {
            return Ok(Flow::Next);
        }
        let is_full = self.len() == self.count_max;
        let last = self.kept.peek().filter(|_| is_full).map(|it| &it.position);
        if let Some(last) = last.or(window.through.as_ref())
            && let Some(term) = self.is_after(env, last)?
        {
            return Ok(if term < self.presorted {
                Flow::Beyond
            } else {
                Flow::Next
            });
        }
        let position = run.copies(select.order.iter().map(|term| &term.expr), env)?;
        let aggregates = if select.grouping.is_some() {
            env.aggregates.to_vec()
        } else {
            Vec::new()
        };
        let (tuple, row_bytes) = env.keep(steps.iter().map(|step| step.slot));
        let value_bytes = position
            .iter()
            .chain(&aggregates)
            .map(|it| 32 + it.bytes().len())
            .sum::<usize>();
        // This pays for the comparisons of the heap and of the final sort, however many the library makes.
        let levels = 1 + (1 + self.kept.len()).ilog2() as usize;
        run.spend(200 + value_bytes + levels * (3 * VALUE_FUEL + value_bytes / 8))?;
        if is_full && let Some(last) = self.kept.pop() {
            run.release(last.bytes);
        }
        let bytes = 96 + row_bytes + value_bytes;
        run.hold(bytes)?;
        self.kept.push(Kept {
            terms: &select.order,
            position,
            tuple,
            aggregates,
            bytes,
        });
        Ok(Flow::Next)
    }

    /// Visits the rows after an offset in their order, each with its position.
    pub(super) fn visit(
        self,
        offset: u64,
        env: &Env<'_, 'q>,
        visit: &mut dyn FnMut(&Env<'_, 'q>, &Position) -> Ran<Flow>,
    ) -> Ran<()> {
        let (mut all, mut flow) = (self.kept.into_vec(), Flow::Next);
        all.sort_unstable();
        let shown = all
            .get(offset as usize..)
            .filter(|it| it.len() > 1)
            .unwrap_or_default();
        for (number, step) in self.join.steps.iter().enumerate() {
            if !shown.is_empty()
                && step.access.order > 0
                && !step.access.is_covering
                && step.access.totals.is_none()
            {
                let rows = shown
                    .iter()
                    .take(PREFETCHED_MAX)
                    .filter_map(|it| it.tuple.get(number)?.1.as_ref());
                self.join.run.fetcher(step.slot).prefetch(
                    rows.filter(|row| row.record.get().is_none())
                        .map(|row| &row.value),
                );
            }
        }
        for (number, kept) in (0..).zip(all) {
            self.join.run.release(kept.bytes);
            if number >= offset && flow != Flow::Stop {
                flow = env.with_kept(&kept.tuple, &kept.aggregates, &mut |env| {
                    visit(env, &kept.position)
                })?;
            }
        }
        Ok(())
    }
}
