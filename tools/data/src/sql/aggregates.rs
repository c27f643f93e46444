//! Sums that lose no value, and the aggregates that fail where SQLite would pick one of several rows.

use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Result};

use super::Checked;
use super::decimal::Decimal;
use super::functions::{flags, refusal};
use super::number::{DECIMAL_OVERFLOW, FLOAT_OVERFLOW, Number, Operation};
use super::values::text_of;

pub(super) fn register(connection: &Connection) -> Result<()> {
    let results: [(&str, Finish); 3] = [
        ("sum", |sum, _| Ok(sum)),
        ("total", |sum, _| Ok(Number::Real(sum.real()))),
        ("avg", |sum, terms| {
            terms.apply(
                Number::Real(sum.real()),
                Operation::Divide(0),
                Number::Integer(terms.rows.into()),
            )
        }),
    ];
    for (name, finish) in results {
        for (prefix, is_exact) in [("hostd", false), ("hostd_exact", true)] {
            let name = format!("{prefix}_{name}");
            connection.create_window_function(&*name, 1, flags(), Summing { finish, is_exact })?;
        }
    }
    connection.create_aggregate_function("hostd_only_row", 1, flags(), OnlyRow)?;
    connection.create_aggregate_function("hostd_only_value", 2, flags(), OnlyValue)
}

/// Makes the result of the sum and its terms.
type Finish = fn(Number, &Sum) -> Checked<Number>;

struct Summing {
    finish: Finish,
    /// Whether the floats stand for decimals, as in [`Number::apply_exactly`].
    is_exact: bool,
}

/// Each kind of number has its own sum, so that a row can leave a window again.
#[derive(Default)]
struct Sum {
    is_exact: bool,
    rows: i64,
    integers: i128,
    decimals: Option<Decimal>,
    /// The sum of finite floats, and its rounding error (Neumaier's summation).
    floats: Option<(f64, f64)>,
    /// The counts of [`Sum::NOT_FINITE`].
    not_finite: [i64; 3],
}

impl Sum {
    const NOT_FINITE: [f64; 3] = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY];

    /// `sign` is 1 for a row that comes, and -1 for one that leaves.
    #[inline]
    fn change(&mut self, value: ValueRef<'_>, sign: i8) -> Checked<()> {
        if matches!(value, ValueRef::Null) {
            return Ok(());
        }
        self.rows += i64::from(sign);
        let apply = if sign > 0 {
            i128::checked_add
        } else {
            i128::checked_sub
        };
        let sum = self.decimals.unwrap_or(Decimal { units: 0, scale: 0 });
        let plus = |number| sum.aligned(number, apply);
        match Number::read(value)? {
            Number::Integer(number) => self.integers += number * i128::from(sign),
            Number::Decimal(number) => self.decimals = Some(plus(number).ok_or(DECIMAL_OVERFLOW)?),
            Number::Real(number)
                if self.is_exact
                    && let Some(sum) = Decimal::of_float(number).and_then(plus) =>
            {
                self.decimals = Some(sum);
            }
            Number::Real(number) if number.is_finite() => {
                let ((sum, error), term) =
                    (self.floats.unwrap_or_default(), number * f64::from(sign));
                let (larger, smaller) = if sum.abs() >= term.abs() {
                    (sum, term)
                } else {
                    (term, sum)
                };
                let next = Some(sum + term)
                    .filter(|it| it.is_finite())
                    .ok_or(FLOAT_OVERFLOW)?;
                self.floats = Some((next, error + (larger - next + smaller)));
            }
            Number::Real(number) => {
                self.not_finite[usize::from(number > 0.0) + 2 * usize::from(number < 0.0)] +=
                    i64::from(sign);
            }
        }
        Ok(())
    }

    fn apply(&self, x: Number, operation: Operation, y: Number) -> Checked<Number> {
        if self.is_exact {
            x.apply_exactly(operation, y)
        } else {
            x.apply(operation, y)
        }
    }

    fn total(&self) -> Checked<Number> {
        let not_finite = Self::NOT_FINITE
            .into_iter()
            .zip(self.not_finite)
            .filter(|it| it.1 > 0)
            .map(|it| it.0);
        let floats = self
            .floats
            .map(|(sum, error)| sum + error)
            .into_iter()
            .chain(not_finite);
        let mut parts = self
            .decimals
            .map(Number::Decimal)
            .into_iter()
            .chain(floats.map(Number::Real));
        parts.try_fold(Number::Integer(self.integers), |all, it| {
            self.apply(all, Operation::Add, it)
        })
    }
}

impl Aggregate<Sum, Value> for Summing {
    fn init(&self, _: &mut Context<'_>) -> Result<Sum> {
        Ok(Sum {
            is_exact: self.is_exact,
            ..Sum::default()
        })
    }

    fn step(&self, call: &mut Context<'_>, sum: &mut Sum) -> Result<()> {
        sum.change(call.get_raw(0), 1).map_err(refusal)
    }

    fn finalize(&self, _: &mut Context<'_>, mut sum: Option<Sum>) -> Result<Value> {
        self.value(sum.as_mut())
    }
}

impl WindowAggregate<Sum, Value> for Summing {
    /// Without a row, it is NULL.
    fn value(&self, sum: Option<&mut Sum>) -> Result<Value> {
        let Some(sum) = sum.filter(|it| it.rows > 0) else {
            return Ok(Value::Null);
        };
        sum.total()
            .and_then(|it| (self.finish)(it, sum)?.value())
            .map_err(refusal)
    }

    fn inverse(&self, call: &mut Context<'_>, sum: &mut Sum) -> Result<()> {
        sum.change(call.get_raw(0), -1).map_err(refusal)
    }
}

/// The value of a subquery that stands for one row.
struct OnlyRow;

impl Aggregate<Option<Value>, Option<Value>> for OnlyRow {
    fn init(&self, _: &mut Context<'_>) -> Result<Option<Value>> {
        Ok(None)
    }

    fn step(&self, call: &mut Context<'_>, first: &mut Option<Value>) -> Result<()> {
        match first.replace(call.get(0)?) {
            Some(_) => Err(refusal("a subquery that stands for one value has several rows; use IN, an aggregate, or ORDER BY \
            with LIMIT 1".into())),
            None => Ok(()),
        }
    }

    fn finalize(&self, _: &mut Context<'_>, first: Option<Option<Value>>) -> Result<Option<Value>> {
        Ok(first.flatten())
    }
}

/// True if a column has one value in all rows of a group, and an error otherwise. The second argument is the column's name.
struct OnlyValue;

impl Aggregate<Value, bool> for OnlyValue {
    fn init(&self, call: &mut Context<'_>) -> Result<Value> {
        call.get(0)
    }

    fn step(&self, call: &mut Context<'_>, first: &mut Value) -> Result<()> {
        if ValueRef::from(&*first) == call.get_raw(0) {
            return Ok(());
        }
        let name = text_of(call.get_raw(1)).unwrap_or_default();
        Err(refusal(format!(
            "{name} has several values in one group; add it to GROUP BY, or write an aggregate such as min({name})"
        )))
    }

    fn finalize(&self, _: &mut Context<'_>, _: Option<Value>) -> Result<bool> {
        Ok(true)
    }
}
