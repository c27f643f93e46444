//! The nested loops of a plan: it makes the keys of each step, and reads their rows.

use std::cell::{Cell, OnceCell};
use std::mem::take;

use hostd_schema::TOTALS_TAG;
use hostd_schema::encoding::key;
use hostd_store::{Key as StoredKey, Scan, SmallBytes, Span};

use super::row::{Env, Row};
use super::{Flow, KEY_FUEL, REMOVED_FUEL, Ran, Run, SEEK_FUEL, STEP_FUEL, State, Visit};
use crate::plan::{Bound, Key, Plan, Step};
use crate::program::Select;
use crate::table::{Order, Part};
use crate::value::Value;

/// No part of a key begins with this byte.
const AFTER_ALL: u8 = 0xff;

/// A smaller offset is not worth a scan of its own.
const SKIPPED_MIN: u64 = 64;

/// The values of a select's terms for one row.
pub(super) type Position = Vec<Value<'static>>;

/// The rows of a page.
#[derive(Default)]
pub(super) struct Window {
    pub(super) after: Option<Position>,
    pub(super) through: Option<Position>,
}

/// Some steps of a plan.
pub(super) struct Join<'j, 'q> {
    pub(super) run: &'j Run<'q>,
    pub(super) select: &'q Select,
    pub(super) plan: &'q Plan,
    pub(super) steps: &'q [Step],
    pub(super) window: Window,
    /// The rows that an offset has yet to leave out. A step may take them off by skipping keys.
    pub(super) skip: Cell<u64>,
    /// Otherwise it reads the rows that a total sums.
    pub(super) may_read_totals: bool,
}

/// The keys of one step, for one row of the steps before it.
struct Reader<'r, 'q> {
    join: &'r Join<'r, 'q>,
    step: &'q Step,
    order: &'q Order,
    env: &'r Env<'r, 'q>,
    /// If it reads totals, the number of parts in their keys.
    depth: Option<usize>,
    parts_at: usize,
    is_reversed: bool,
}

type VisitRow<'v, 'q> = &'v mut dyn FnMut(&Row<'q>) -> Ran<Flow>;

impl<'q> Join<'_, 'q> {
    /// As [`Self::run`], unless a condition that uses no table fails.
    pub(super) fn run_gated(&self, env: &Env<'_, 'q>, visit: Visit<'_, 'q>) -> Ran<Flow> {
        if self.hold(&self.plan.gates, env)? {
            self.run(env, visit)
        } else {
            Ok(Flow::Next)
        }
    }

    pub(super) fn run(&self, env: &Env<'_, 'q>, visit: Visit<'_, 'q>) -> Ran<Flow> {
        self.join(self.steps, env, visit)
    }

    /// For each aggregate, which number of a total it adds up, if the first step reads totals.
    pub(super) fn totals(&self) -> Option<(usize, &'q [usize])> {
        let totals = self.steps.first()?.access.totals.as_ref()?;
        (self.may_read_totals && !(totals.shows_parts && self.run.state.reads_rows))
            .then_some((totals.depth, &totals.numbers))
    }

    #[inline]
    fn hold(&self, conditions: &[usize], env: &Env<'_, 'q>) -> Ran<bool> {
        for condition in conditions {
            if self
                .run
                .truth(&self.select.conditions[*condition].expr, env)?
                != Some(true)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    #[inline]
    fn join(&self, steps: &'q [Step], env: &Env<'_, 'q>, visit: Visit<'_, 'q>) -> Ran<Flow> {
        match steps {
            [] => visit(env),
            [step, rest @ ..] => self.nest(step, rest, env, visit),
        }
    }

    fn nest(
        &self,
        step: &'q Step,
        rest: &'q [Step],
        env: &Env<'_, 'q>,
        visit: Visit<'_, 'q>,
    ) -> Ran<Flow> {
        let slot = &self.run.program.slots[step.slot];
        let (order, depth) = (
            &slot.table.orders[step.access.order],
            self.totals().map(|it| it.0),
        );
        let mut prefix = Vec::with_capacity(64);
        prefix.extend_from_slice(&self.run.spaces[step.slot]);
        prefix.extend_from_slice(&order.prefix);
        prefix.extend(depth.iter().flat_map(|depth| [TOTALS_TAG, *depth as u8]));
        let is_reversed = step.presorted.as_ref().is_some_and(|it| it.is_reversed);
        let reader = Reader {
            join: self,
            step,
            order,
            env,
            depth,
            parts_at: prefix.len(),
            is_reversed,
        };
        let mut go_on = |env: &Env<'_, 'q>| {
            if self.hold(&step.later_filters, env)? {
                self.join(rest, env, visit)
            } else {
                Ok(Flow::Next)
            }
        };
        let mut has_match = false;
        let flow = reader.ranges(0, &mut prefix, &mut |row| {
            let env = env.with(step.slot, Some(row));
            if !self.hold(&step.filters, &env)? {
                return Ok(Flow::Next);
            }
            has_match = true;
            go_on(&env)
        })?;
        match flow {
            Flow::Next if slot.is_left && !has_match => go_on(&env.with(step.slot, None)),
            Flow::Beyond if step.presorted.is_some() => Ok(Flow::Next),
            flow => Ok(flow),
        }
    }
}

fn push_part(part: &Part, value: &Value<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    part.kind.push_key(value, out);
    if part.ignores_case {
        key::fold(out, start);
    }
}

/// What a pattern of `LIKE` has before its first wildcard.
fn literal_start(pattern: &[u8], escape: Option<u8>) -> Vec<u8> {
    let mut bytes = pattern.iter().copied();
    let next = || match bytes.next()? {
        b'%' | b'_' => None,
        byte if Some(byte) == escape => bytes.next(),
        byte => Some(byte),
    };
    std::iter::from_fn(next).collect()
}

impl<'q> Reader<'_, 'q> {
    /// Appends the keys from this one on to the prefix, and reads the range of each combination.
    fn ranges(&self, number: usize, prefix: &mut Vec<u8>, visit: VisitRow<'_, 'q>) -> Ran<Flow> {
        let (run, length) = (self.join.run, prefix.len());
        let Some(key) = self.step.access.keys.get(number) else {
            let flow = self.range(prefix, visit)?;
            let is_per_range = self
                .step
                .presorted
                .as_ref()
                .is_some_and(|it| it.is_per_range);
            return Ok(if flow == Flow::Beyond && is_per_range {
                Flow::Next
            } else {
                flow
            });
        };
        let part = &self.order.parts[number];
        let mut with = |value: &Value<'_>| {
            run.spend(8 * value.bytes().len())?;
            prefix.truncate(length);
            push_part(part, value, prefix);
            self.ranges(number + 1, prefix, visit)
        };
        match key {
            Key::Absent => with(&Value::Null),
            Key::Equal(expr) => match run.eval(expr, self.env)? {
                Value::Null => Ok(Flow::Next),
                value => with(&value),
            },
            Key::In(set) => {
                let set = run.set(set, self.env)?;
                let mut values = set.iter().filter(|it| !it.is_null());
                while let Some(value) = if self.is_reversed {
                    values.next_back()
                } else {
                    values.next()
                } {
                    match with(value)? {
                        Flow::Next => {}
                        flow => return Ok(flow),
                    }
                }
                Ok(Flow::Next)
            }
        }
    }

    #[inline]
    fn row(&self, key: StoredKey, value: SmallBytes, has_value: bool) -> Row<'q> {
        let (value, record) = match self.order.index {
            None if has_value => (SmallBytes::default(), value.into()),
            _ => (value, OnceCell::new()),
        };
        Row {
            order: self.order,
            key,
            parts_at: self.parts_at,
            value,
            record,
            hint: 0.into(),
        }
    }

    fn range(&self, prefix: &[u8], visit: VisitRow<'_, 'q>) -> Ran<Flow> {
        let (run, access) = (self.join.run, &self.step.access);
        let keys_only = self.order.index.is_none() && access.is_covering;
        if self
            .depth
            .map_or(access.is_unique, |depth| depth == access.keys.len())
        {
            run.state
                .on_read
                .inspect(|note| note(prefix..&[prefix, &[0]].concat()));
            run.rows_read.set(run.rows_read.get() + 1);
            let State { layers, writes, .. } = run.state;
            let value = if keys_only {
                layers
                    .value_bytes_with(writes, prefix)?
                    .map(|_| SmallBytes::default())
            } else {
                layers.get_with(writes, prefix)?
            };
            run.spend(KEY_FUEL + prefix.len() + value.as_ref().map_or(0, |it| it.len()))?;
            return value.map_or(Ok(Flow::Next), |value| {
                visit(&self.row(prefix.into(), value, !keys_only))
            });
        }
        let Some([mut start, mut end]) = self.bounds(prefix)? else {
            return Ok(Flow::Next);
        };
        run.state.on_read.inspect(|note| note(&start..&end));
        let skip = &self.join.skip;
        if skip.get() >= SKIPPED_MIN && self.join.steps.len() == 1 && self.step.filters.is_empty() {
            match self.skip([&start, &end])? {
                None => return Ok(Flow::Next),
                Some(key) if self.is_reversed => end = key.to_vec(),
                Some(key) => start = [&key[..], &[0]].concat(),
            }
        }
        let mut scan = self.scan([&start, &end], keys_only)?;
        loop {
            let is_batch_new = scan.ahead().is_empty();
            if !self.advance(&mut scan, keys_only)? {
                return Ok(Flow::Next);
            }
            if is_batch_new
                && !scan.ahead().is_empty()
                && let Some(fetcher) = run.fetchers[self.step.slot].get()
                && let fetcher = &mut fetcher.borrow_mut()
                && fetcher.take_look_up()
                && self.order.index.is_some()
            {
                fetcher.prefetch(scan.ahead().iter().map(|(_, entry)| &entry.value));
            }
            let (key, row) = scan.current();
            match visit(&self.row(take(key), take(&mut row.value), !keys_only))? {
                Flow::Next => {}
                flow => return Ok(flow),
            }
        }
    }

    /// Takes the keys of a range off the offset. Returns the last one, if the offset ends there.
    fn skip(&self, range: [&[u8]; 2]) -> Ran<Option<StoredKey>> {
        let (skip, mut scan) = (&self.join.skip, self.scan(range, true)?);
        while self.advance(&mut scan, true)? {
            skip.set(skip.get() - 1);
            if skip.get() == 0 {
                return Ok(Some(take(&mut scan.current().0)));
            }
        }
        Ok(None)
    }

    fn scan(&self, [start, end]: [&[u8]; 2], keys_only: bool) -> Ran<Scan<'q>> {
        let run = self.join.run;
        run.spend(SEEK_FUEL + start.len() + end.len())?;
        let span = Span {
            reverse: self.is_reversed,
            keys_only,
            skips_front: true,
            ..Span::new(start, end)
        };
        Ok(run.state.layers.scan(run.state.writes, span)?)
    }

    /// Goes to the next row, if there is one.
    #[inline]
    fn advance(&self, scan: &mut Scan<'_>, keys_only: bool) -> Ran<bool> {
        let run = self.join.run;
        while let Some(is_row) = scan.advance() {
            if !is_row? {
                run.spend(REMOVED_FUEL)?;
                continue;
            }
            // Rows in memory have their values at hand even where only keys are asked for.
            let (key, row) = scan.current();
            run.spend(STEP_FUEL + key.len() + if keys_only { 0 } else { row.value.len() })?;
            run.rows_read.set(run.rows_read.get() + 1);
            return Ok(true);
        }
        Ok(false)
    }

    /// The first key of the range, and the first behind it. `None` if it is empty.
    fn bounds(&self, prefix: &[u8]) -> Ran<Option<[Vec<u8>; 2]>> {
        let (run, access) = (self.join.run, &self.step.access);
        // Each bound copies the prefix, also those of a range that turns out to be empty.
        run.spend((4 + access.bounds.len()) * (prefix.len() / 8))?;
        let parts = self.order.parts[access.keys.len()..]
            .iter()
            .chain(&run.program.slots[self.step.slot].table.orders[0].parts);
        let key = |values: &mut dyn Iterator<Item = &Value<'_>>, is_after: bool| {
            let mut key = Vec::with_capacity(prefix.len() + 24);
            key.extend_from_slice(prefix);
            parts
                .clone()
                .zip(values)
                .for_each(|(part, value)| push_part(part, value, &mut key));
            key.extend(is_after.then_some(AFTER_ALL));
            key
        };
        let at = |value: &Value<'_>, is_after| key(&mut [value].into_iter(), is_after);
        let mut start = if access.bounds.is_empty() {
            prefix.to_vec()
        } else {
            at(&Value::Null, true)
        };
        let mut end = key(&mut [].into_iter(), true);
        for bound in &access.bounds {
            let (Bound::From(expr, _) | Bound::To(expr, _) | Bound::Prefix(expr, _)) = bound else {
                continue;
            };
            let value = run.eval(expr, self.env)?;
            run.spend(8 * value.bytes().len())?;
            match bound {
                _ if value.is_null() => return Ok(None),
                Bound::From(_, is_included) => start = start.max(at(&value, !is_included)),
                Bound::To(_, is_included) => end = end.min(at(&value, *is_included)),
                Bound::Present => {}
                Bound::Prefix(_, escape) => {
                    let text = literal_start(value.bytes(), *escape);
                    if let Some((first, last)) = key::beginning_with(
                        at(&Value::Bytes(text.into()), false).split_off(prefix.len()),
                    ) {
                        (start, end) = (
                            start.max([prefix, &first].concat()),
                            end.min([prefix, &last].concat()),
                        );
                    }
                }
            }
        }
        let seek = self.step.presorted.as_ref().map_or(&[][..], |it| &it.seek);
        for (cursor, is_end) in [
            (&self.join.window.after, self.is_reversed),
            (&self.join.window.through, !self.is_reversed),
        ] {
            if let Some(cursor) = cursor {
                let bound = key(&mut seek.iter().map(|term| &cursor[*term]), is_end);
                run.spend(8 * (bound.len() - prefix.len()))?;
                if is_end {
                    end = end.min(bound);
                } else {
                    start = start.max(bound);
                }
            }
        }
        Ok((start < end).then_some([start, end]))
    }
}
