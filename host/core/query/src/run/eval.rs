//! Computes expressions, with SQL's three truth values. A result is exact, or the query fails.

use std::borrow::Cow;

use hostd_schema::calendar::first_of_months;
use hostd_schema::encoding::{fold_case, split_child};

use super::row::Env;
use super::{Flow, Ran, Run, VALUE_FUEL};
use crate::program::{Expr, Operator, Output, Period, Set};
use crate::value::{DAY_NS, Kind, Value};

/// 1970-01-05.
const MONDAY_NS: i128 = 4 * DAY_NS;

/// Fuel of beginning a subquery.
const SUBQUERY_FUEL: usize = 200;

impl<'q> Run<'q> {
    /// Most expressions are one of these three, and need no call.
    #[inline]
    pub(super) fn eval<'a>(&'a self, expr: &'a Expr, env: &'a Env<'a, 'q>) -> Ran<Value<'a>> {
        match expr {
            Expr::Constant(value) => Ok(value.borrowed()),
            Expr::Argument(number) => Ok(self.arguments[*number].borrowed()),
            Expr::Column(column) => self.column(*column, env),
            _ => self.compute(expr, env),
        }
    }

    /// Lends a value where it was written. Moving an integer that was just written in two halves stalls store forwarding.
    #[inline]
    pub(super) fn with_value<T>(
        &self,
        expr: &Expr,
        env: &Env<'_, 'q>,
        visit: impl FnOnce(&Value<'_>) -> Ran<T>,
    ) -> Ran<T> {
        match expr {
            Expr::Constant(value) => visit(value),
            Expr::Argument(number) => visit(&self.arguments[*number]),
            _ => match self.eval(expr, env) {
                Ok(ref value) => visit(value),
                Err(stop) => Err(stop),
            },
        }
    }

    pub(super) fn truth(&self, expr: &Expr, env: &Env<'_, 'q>) -> Ran<Option<bool>> {
        self.spend(VALUE_FUEL)?;
        Ok(match expr {
            Expr::Compare(comparison, both) => self.with_value(&both[0], env, |one| {
                self.with_value(&both[1], env, |other| {
                    self.spend(one.bytes().len().min(other.bytes().len()) / 8)?;
                    Ok((!one.is_null() && !other.is_null())
                        .then(|| comparison.holds(one.cmp(other))))
                })
            })?,
            Expr::Not(operand) => self.truth(operand, env)?.map(|it| !it),
            Expr::And(operands) | Expr::Or(operands) => {
                let deciding = matches!(expr, Expr::Or(_));
                let mut result = Some(!deciding);
                for operand in operands {
                    match self.truth(operand, env)? {
                        Some(truth) if truth == deciding => return Ok(Some(deciding)),
                        Some(_) => {}
                        None => result = None,
                    }
                }
                result
            }
            Expr::IsNull(operand) => Some(self.eval(operand, env)?.is_null()),
            Expr::In(value, set) => self.contains(set, &self.eval(value, env)?, env)?,
            Expr::Exists(select) => Some(!self.values(*select, env, 1)?.is_empty()),
            Expr::Like(both, escape) => {
                match (self.eval(&both[0], env)?, self.eval(&both[1], env)?) {
                    (Value::Bytes(text), Value::Bytes(pattern)) => {
                        Some(self.is_like(&self.lower(text)?, &self.lower(pattern)?, *escape)?)
                    }
                    _ => None,
                }
            }
            _ => self.eval(expr, env)?.truth(),
        })
    }

    fn compute<'a>(&'a self, expr: &'a Expr, env: &'a Env<'a, 'q>) -> Ran<Value<'a>> {
        self.spend(VALUE_FUEL)?;
        Ok(match expr {
            Expr::Aggregate(number) => env.aggregates[*number].borrowed(),
            Expr::Subquery(select) => {
                let values = self.values(*select, env, 2)?;
                if values.len() > 1 {
                    return Err(self.fail("has a subquery with several rows where it needs one; add ORDER BY and LIMIT 1"));
                }
                self.spend(values.first().map_or(0, |it| it.bytes().len()))?;
                values.first().cloned().unwrap_or(Value::Null)
            }
            Expr::Case(all) => {
                let (branches, otherwise) = all.as_chunks::<2>();
                for [condition, result] in branches {
                    if self.truth(condition, env)? == Some(true) {
                        return self.eval(result, env);
                    }
                }
                self.eval(&otherwise[0], env)?
            }
            Expr::Coalesce(operands) => {
                self.spend(VALUE_FUEL * operands.len())?;
                let mut values = operands.iter().map(|operand| self.eval(operand, env));
                values
                    .find(|it| !matches!(it, Ok(Value::Null)))
                    .unwrap_or(Ok(Value::Null))?
            }
            Expr::Arithmetic(operator, both) => self.arithmetic(
                *operator,
                &self.eval(&both[0], env)?,
                &self.eval(&both[1], env)?,
            )?,
            Expr::Concat(both) => match (self.eval(&both[0], env)?, self.eval(&both[1], env)?) {
                (Value::Bytes(one), Value::Bytes(other)) => {
                    self.spend(4 * VALUE_FUEL + one.len() + other.len())?;
                    self.fits(one.len() + other.len())?;
                    Value::Bytes([&one[..], &other].concat().into())
                }
                _ => Value::Null,
            },
            Expr::Lower(operand) | Expr::Float(operand) | Expr::Date(operand) => {
                match (expr, self.eval(operand, env)?) {
                    (Expr::Lower(_), Value::Bytes(text)) => Value::Bytes(self.lower(text)?.into()),
                    (Expr::Float(_), Value::Int(number)) if (number as f64) as i128 == number => {
                        Value::Float(number as f64)
                    }
                    (Expr::Float(_), Value::Int(_)) => {
                        return Err(
                            self.fail("uses an integer as a float that cannot hold its digits")
                        );
                    }
                    (Expr::Date(_), Value::Int(time)) => Value::Int(time.div_euclid(DAY_NS)),
                    _ => Value::Null,
                }
            }
            Expr::Absolute(number) => match self.eval(number, env)? {
                Value::Float(number) => Value::Float(number.abs()),
                negative @ Value::Int(..0) => {
                    self.arithmetic(Operator::Subtract, &Value::Int(0), &negative)?
                }
                other => other,
            },
            Expr::Truncate(period, time) => {
                self.spend(4 * VALUE_FUEL)?;
                let Value::Int(time) = self.eval(time, env)? else {
                    return Ok(Value::Null);
                };
                let start = match *period {
                    Period::Seconds(seconds) => time.checked_sub(MONDAY_NS).and_then(|since| {
                        time.checked_sub(since.rem_euclid(i128::from(seconds) * 1_000_000_000))
                    }),
                    Period::Months(months) => {
                        first_of_months(time.div_euclid(DAY_NS), months).map(|day| day * DAY_NS)
                    }
                };
                Value::Int(
                    start.ok_or_else(|| self.fail("has met a time outside of the calendar"))?,
                )
            }
            Expr::Constant(_) | Expr::Argument(_) | Expr::Column(_) => self.eval(expr, env)?,
            Expr::Compare(..)
            | Expr::Not(_)
            | Expr::And(_)
            | Expr::Or(_)
            | Expr::IsNull(_)
            | Expr::In(..)
            | Expr::Exists(_)
            | Expr::Like(..) => Value::of_truth(self.truth(expr, env)?),
        })
    }

    pub(super) fn arithmetic(
        &self,
        operator: Operator,
        one: &Value<'_>,
        other: &Value<'_>,
    ) -> Ran<Value<'static>> {
        let divides = matches!(
            operator,
            Operator::Divide | Operator::DivideRounded | Operator::Remainder
        );
        if divides && !one.is_null() && [Value::Int(0), Value::Float(0.0)].contains(other) {
            return Err(self.fail("divides by zero"));
        }
        let result = match (one, other) {
            (&Value::Int(one), &Value::Int(other)) => match operator {
                Operator::Add => one.checked_add(other),
                Operator::Subtract => one.checked_sub(other),
                Operator::Multiply => one.checked_mul(other),
                Operator::Divide => one.checked_div(other),
                Operator::Remainder => one.checked_rem(other),
                Operator::DivideRounded => one.checked_div(other).map(|truncated| {
                    let is_half = (one % other).unsigned_abs() >= other.unsigned_abs().div_ceil(2);
                    truncated + i128::from(is_half) * one.signum() * other.signum()
                }),
            }
            .map(Value::Int),
            (&Value::Float(one), &Value::Float(other)) => {
                let result = match operator {
                    Operator::Add => one + other,
                    Operator::Subtract => one - other,
                    Operator::Multiply => one * other,
                    _ => one / other,
                };
                (!result.is_infinite() || one.is_infinite() || other.is_infinite())
                    .then_some(Value::Float(result))
            }
            _ => Some(Value::Null),
        };
        result.ok_or_else(|| self.fail("computes a number that is too large"))
    }

    fn lower(&self, text: Cow<'_, [u8]>) -> Ran<Vec<u8>> {
        self.spend(4 * VALUE_FUEL + if text.is_ascii() { 1 } else { 16 } * text.len())?;
        let mut text = text.into_owned();
        fold_case(&mut text, 0);
        Ok(text)
    }

    /// After a mismatch, only the last `%` takes more of the text, so the work is at most the product of the two lengths.
    fn is_like(&self, text: &[u8], pattern: &[u8], escape: Option<u8>) -> Ran<bool> {
        let letter_bytes = |at: usize| {
            1 + text[at + 1..]
                .iter()
                .take_while(|byte| **byte & 0xc0 == 0x80)
                .count()
        };
        let (mut at, mut next, mut retry) = (0, 0, None);
        while at < text.len() {
            self.spend(4)?;
            let literal =
                next + usize::from(escape.is_some() && pattern.get(next) == escape.as_ref());
            match (pattern.get(next), retry) {
                (Some(b'%'), _) => (next, retry) = (next + 1, Some((at, next + 1))),
                (Some(b'_'), _) => (at, next) = (at + letter_bytes(at), next + 1),
                _ if pattern.get(literal) == Some(&text[at]) => (at, next) = (at + 1, literal + 1),
                (_, Some((taken, after))) => {
                    (at, next) = (taken + letter_bytes(taken), after);
                    retry = Some((at, after));
                }
                (_, None) => return Ok(false),
            }
        }
        Ok(pattern[next..].iter().all(|byte| *byte == b'%'))
    }

    /// The sorted values of a subquery's first rows. One that uses no outer row runs once.
    fn values(
        &self,
        number: usize,
        env: &Env<'_, 'q>,
        wanted: u64,
    ) -> Ran<Cow<'_, [Value<'static>]>> {
        if let Some(known) = self.known[number].get() {
            return Ok(known.into());
        }
        self.spend(SUBQUERY_FUEL)?;
        let (select, mut values, mut bytes) = (&self.program.selects[number], Vec::new(), 0);
        self.rows(number, env, wanted, &mut |env| {
            let value = self.selected(number, env)?;
            bytes += 32 + value.bytes().len();
            self.fits(bytes)?;
            values.push(value.into_owned());
            Ok(Flow::Next)
        })?;
        self.sort(&mut values)?;
        if !select.outer.is_empty() {
            return Ok(values.into());
        }
        self.hold(bytes)?;
        Ok(self.known[number].get_or_init(|| values).into())
    }

    /// The value of a subquery's row.
    fn selected<'a>(&'a self, number: usize, env: &'a Env<'a, 'q>) -> Ran<Value<'a>> {
        match &self.program.selects[number].output {
            Output::Operand(expr) => self.eval(expr, env),
            _ => Ok(Value::Null),
        }
    }

    fn sort(&self, values: &mut [Value<'_>]) -> Ran<()> {
        let steps = values
            .iter()
            .map(|it| VALUE_FUEL + it.bytes().len())
            .sum::<usize>();
        self.spend(steps * (1 + values.len()).ilog2() as usize)?;
        values.sort_unstable();
        Ok(())
    }

    /// Gives `visit` each item of a list, until it returns true. Returns whether it has.
    fn any_item(
        &self,
        mut list: &[u8],
        kind: &Kind,
        mut visit: impl FnMut(Value<'_>) -> bool,
    ) -> Ran<bool> {
        let search = if let Kind::Enum(variants) = kind {
            variants.tags.len()
        } else {
            0
        };
        while !list.is_empty() {
            let item = split_child(list).and_then(|(item, rest)| Some((kind.decode(item)?, rest)));
            let (item, rest) =
                item.ok_or_else(|| self.fail("has met a list that is not of its type"))?;
            self.spend(VALUE_FUEL + search + (list.len() - rest.len()) / 8)?;
            if visit(item) {
                return Ok(true);
            }
            list = rest;
        }
        Ok(false)
    }

    /// Copies of the values of expressions. Each may be large, so it must fit before it is made.
    pub(super) fn copies<'e>(
        &self,
        all: impl ExactSizeIterator<Item = &'e Expr>,
        env: &Env<'_, 'q>,
    ) -> Ran<Vec<Value<'static>>> {
        let (mut values, mut bytes) = (Vec::with_capacity(all.len()), 0);
        for expr in all {
            let value = self.eval(expr, env)?;
            bytes += value.bytes().len();
            self.fits(bytes)?;
            values.push(value.into_owned());
        }
        Ok(values)
    }

    /// The values of a set in their order, each once.
    pub(super) fn set(&self, set: &Set, env: &Env<'_, 'q>) -> Ran<Vec<Value<'static>>> {
        let mut values = Vec::new();
        match set {
            Set::Values(all) => values = self.copies(all.iter(), env)?,
            Set::Select(number) => values = self.values(*number, env, u64::MAX)?.into_owned(),
            Set::List(list, kind) => {
                let list = self.eval(list, env)?;
                let count_max = self.state.memory_bytes_max / 32;
                self.any_item(list.bytes(), kind, |item| {
                    values.push(item.into_owned());
                    values.len() > count_max
                })?;
                self.fits(32 * values.len())?;
            }
        }
        self.sort(&mut values)?;
        values.dedup();
        Ok(values)
    }

    /// Unknown if the value is absent and the set is not empty, or if the set lacks it but has an absent value.
    fn contains(&self, set: &Set, value: &Value<'_>, env: &Env<'_, 'q>) -> Ran<Option<bool>> {
        let mut is_unknown = false;
        let mut is_equal = |item: Value<'_>| {
            is_unknown |= item.is_null() || value.is_null();
            !item.is_null() && item == *value
        };
        let is_found = match set {
            Set::Values(all) => {
                self.spend((VALUE_FUEL + value.bytes().len() / 8) * all.len())?;
                let mut found = all.iter().map(|it| self.eval(it, env).map(&mut is_equal));
                found
                    .find(|it| !matches!(it, Ok(false)))
                    .unwrap_or(Ok(false))?
            }
            Set::List(list, kind) => match self.eval(list, env)? {
                Value::Null => return Ok(None),
                list => self.any_item(list.bytes(), kind, is_equal)?,
            },
            // A correlated subquery runs for each row, so its values are not worth collecting.
            Set::Select(number) if !self.program.selects[*number].outer.is_empty() => {
                self.spend(SUBQUERY_FUEL)?;
                let mut is_found = false;
                self.rows(*number, env, u64::MAX, &mut |env| {
                    self.spend(VALUE_FUEL + value.bytes().len() / 8)?;
                    is_found |= is_equal(self.selected(*number, env)?);
                    let is_decided = is_found || value.is_null();
                    Ok(if is_decided { Flow::Stop } else { Flow::Next })
                })?;
                is_found
            }
            Set::Select(number) => {
                let values = self.values(*number, env, u64::MAX)?;
                self.spend(
                    (VALUE_FUEL + value.bytes().len() / 8) * (1 + values.len()).ilog2() as usize,
                )?;
                let nearest = [
                    values.first(),
                    values.get(values.partition_point(|it| it < value)),
                ];
                nearest
                    .into_iter()
                    .flatten()
                    .any(|it| is_equal(it.borrowed()))
            }
        };
        Ok((is_found || !is_unknown).then_some(is_found))
    }
}
