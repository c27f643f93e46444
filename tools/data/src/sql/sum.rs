//! The exact sum of decimals, as an aggregate and over windows.

use rusqlite::functions::{Aggregate, Context, FunctionFlags, WindowAggregate};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result};

use super::decimal::Decimal;
use super::exact::{OVERFLOW, number, refusal};

pub(super) fn register(connection: &Connection) -> Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    connection.create_window_function("hostd_sum", 1, flags, Summing)
}

struct Summing;

struct Sum {
    total: Decimal,
    rows: i64,
}

impl Sum {
    fn change(
        &mut self,
        call: &Context<'_>,
        rows: i64,
        apply: fn(i128, i128) -> Option<i128>,
    ) -> Result<()> {
        let value = call.get_raw(0);
        if value != ValueRef::Null {
            let total = self.total.aligned(number(value)?, apply);
            self.total = total.ok_or_else(|| refusal(OVERFLOW))?;
            self.rows += rows;
        }
        Ok(())
    }
}

impl Aggregate<Sum, Option<Vec<u8>>> for Summing {
    fn init(&self, _: &mut Context<'_>) -> Result<Sum> {
        let total = Decimal { units: 0, scale: 0 };
        Ok(Sum { total, rows: 0 })
    }

    fn step(&self, call: &mut Context<'_>, sum: &mut Sum) -> Result<()> {
        sum.change(call, 1, i128::checked_add)
    }

    fn finalize(&self, _: &mut Context<'_>, mut sum: Option<Sum>) -> Result<Option<Vec<u8>>> {
        self.value(sum.as_mut())
    }
}

impl WindowAggregate<Sum, Option<Vec<u8>>> for Summing {
    /// Without a row, it is NULL.
    fn value(&self, sum: Option<&mut Sum>) -> Result<Option<Vec<u8>>> {
        Ok(sum
            .filter(|it| it.rows > 0)
            .map(|it| it.total.encode()[..].into()))
    }

    fn inverse(&self, call: &mut Context<'_>, sum: &mut Sum) -> Result<()> {
        sum.change(call, -1, i128::checked_sub)
    }
}
