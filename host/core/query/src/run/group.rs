//! Collects rows into groups, and computes their aggregates.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use hashbrown::HashMap;
use hostd_schema::encoding::{integer_of, split_child};

use super::join::Join;
use super::row::{Env, Tuple};
use super::{Flow, Ran, Run, VALUE_FUEL, Visit};
use crate::program::{Aggregate, Function, Grouping, Operator};
use crate::value::Value;

struct Group<'q> {
    /// Its first rows, which have the values of its keys.
    tuple: Tuple<'q>,
    aggregates: Vec<Value<'static>>,
    /// The values that aggregates with `DISTINCT` have had, after their numbers.
    seen: BTreeSet<(usize, Value<'static>)>,
}

impl<'q> Run<'q> {
    /// Visits the groups that meet `HAVING`, in the order of their first rows.
    pub(super) fn groups(
        &self,
        grouping: &Grouping,
        join: &Join<'_, 'q>,
        env: &Env<'_, 'q>,
        visit: Visit<'_, 'q>,
    ) -> Ran<()> {
        let empty = |it: &Aggregate| {
            if it.function == Function::Count {
                Value::Int(0)
            } else {
                Value::Null
            }
        };
        let new = |tuple| Group {
            tuple,
            aggregates: grouping.aggregates.iter().map(empty).collect(),
            seen: BTreeSet::new(),
        };
        let mut groups = Vec::from_iter(grouping.keys.is_empty().then(|| new(Tuple::new())));
        // Only looked up, so its random order changes nothing.
        let (mut numbers, mut key, mut held) = (HashMap::<Vec<u8>, usize>::new(), Vec::new(), 0);
        let totals = join.totals().map(|(_, numbers)| numbers);
        let is_presorted = join.steps.iter().any(|step| step.presorted.is_some());
        join.run_gated(env, &mut |env| {
            let mut number = 0;
            if !grouping.keys.is_empty() {
                key.clear();
                for expr in &grouping.keys {
                    self.with_value(expr, env, |value| {
                        value.push_tagged(&mut key);
                        self.fits(key.len())
                    })?;
                }
                self.spend(3 * VALUE_FUEL + key.len())?;
                number = numbers.get(&key[..]).copied().unwrap_or(groups.len());
            }
            if number == groups.len() {
                let (tuple, row_bytes) = env.keep(join.steps.iter().map(|step| step.slot));
                let bytes = 128 + row_bytes + key.len() + 32 * grouping.aggregates.len();
                self.spend(bytes)?;
                self.hold(bytes)?;
                held += bytes;
                numbers.insert(key.clone(), number);
                groups.push(new(tuple));
            }
            match totals {
                Some(numbers) => {
                    self.add_total(numbers, join.steps[0].slot, &mut groups[number], env)?;
                }
                None => self.add_row(grouping, &mut groups[number], env, &mut held)?,
            }
            let has_extreme = is_presorted && !groups[number].aggregates[0].is_null();
            Ok(if has_extreme {
                Flow::Beyond
            } else {
                Flow::Next
            })
        })?;
        for Group {
            tuple, aggregates, ..
        } in &groups
        {
            env.with_kept(tuple, aggregates, &mut |env| match &grouping.having {
                Some(having) if self.truth(having, env)? != Some(true) => Ok(Flow::Next),
                _ => visit(env),
            })?;
        }
        self.release(held);
        Ok(())
    }

    /// `held` counts the bytes of all groups.
    #[inline]
    fn add_row(
        &self,
        grouping: &Grouping,
        group: &mut Group<'q>,
        env: &Env<'_, 'q>,
        held: &mut usize,
    ) -> Ran<()> {
        let seen = &mut group.seen;
        self.spend(VALUE_FUEL * grouping.aggregates.len())?;
        for (number, (aggregate, own)) in grouping
            .aggregates
            .iter()
            .zip(&mut group.aggregates)
            .enumerate()
        {
            let Some(argument) = &aggregate.argument else {
                self.add_to(own, &Value::Int(1))?;
                continue;
            };
            self.with_value(argument, env, |value| {
                if value.is_null() {
                    return Ok(());
                }
                if aggregate.is_distinct {
                    self.spend(
                        (VALUE_FUEL + value.bytes().len())
                            * (8 + (1 + seen.len()).ilog2() as usize),
                    )?;
                    if !seen.insert((number, value.borrowed().into_owned())) {
                        return Ok(());
                    }
                    self.hold(64 + value.bytes().len())?;
                    *held += 64 + value.bytes().len();
                }
                match aggregate.function {
                    Function::Count => self.add_to(own, &Value::Int(1)),
                    Function::Sum => self.add_to(own, value),
                    Function::Min => self.keep_extreme(own, value, Ordering::Less, held),
                    Function::Max => self.keep_extreme(own, value, Ordering::Greater, held),
                }
            })?;
        }
        Ok(())
    }

    fn keep_extreme(
        &self,
        own: &mut Value<'static>,
        value: &Value<'_>,
        better: Ordering,
        held: &mut usize,
    ) -> Ran<()> {
        let (old, new) = (own.bytes().len(), value.bytes().len());
        // A join can bring the same large value many times, and pays for reading it only once.
        self.spend(new / 8)?;
        if own.is_null() || value.cmp(own) == better {
            self.release(old);
            self.hold(new)?;
            *held = *held + new - old;
            *own = value.borrowed().into_owned();
        }
        Ok(())
    }

    #[inline]
    fn add_to(&self, sum: &mut Value<'static>, value: &Value<'_>) -> Ran<()> {
        if let (Value::Int(sum), Value::Int(value)) = (&mut *sum, value)
            && let Some(next) = sum.checked_add(*value)
        {
            *sum = next;
            return Ok(());
        }
        self.add_other(sum, value)
    }

    #[inline(never)]
    fn add_other(&self, sum: &mut Value<'static>, value: &Value<'_>) -> Ran<()> {
        *sum = match sum {
            Value::Null => value.borrowed().into_owned(),
            _ => self.arithmetic(Operator::Add, sum, value)?,
        };
        Ok(())
    }

    fn add_total(
        &self,
        numbers: &[usize],
        slot: usize,
        group: &mut Group<'q>,
        env: &Env<'_, 'q>,
    ) -> Ran<()> {
        self.spend(2 * VALUE_FUEL * numbers.len())?;
        let total = env.row(slot).map_or(&[][..], |row| &row.value);
        for (number, own) in numbers.iter().zip(&mut group.aggregates) {
            let mut children =
                std::iter::successors(split_child(total), |(_, rest)| split_child(rest));
            let amount = children
                .nth(*number)
                .and_then(|(bytes, _)| integer_of(bytes));
            self.add_to(
                own,
                &Value::Int(
                    amount.ok_or_else(|| {
                        self.fail("has met a malformed total; run `hostctl verify`")
                    })?,
                ),
            )?;
        }
        Ok(())
    }
}
