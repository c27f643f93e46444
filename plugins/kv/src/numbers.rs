//! Commands for values that are numbers.

use hostd_sdk::{Argument as _, prelude::*};

use crate::errors;
use crate::floats::Float;
use crate::notifications::Event;
use crate::store::{Changes, Record};

pub(crate) struct Numbers;

#[commands]
impl Numbers {
    /// Adds 1 to the number in a key, and replies with the result.
    ///
    /// A key that does not exist counts as 0.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "incr visits")]
    fn incr(ctx: &Context, key: Key) -> Result<i64> {
        add(ctx, key, 1)
    }

    /// Subtracts 1 from the number in a key, and replies with the result.
    ///
    /// A key that does not exist counts as 0.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "decr stock")]
    fn decr(ctx: &Context, key: Key) -> Result<i64> {
        add(ctx, key, -1)
    }

    /// Adds to the number in a key, and replies with the result.
    ///
    /// A key that does not exist counts as 0.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "incrby visits 10")]
    fn incrby(ctx: &Context, key: Key, increment: i64) -> Result<i64> {
        add(ctx, key, increment)
    }

    /// Subtracts from the number in a key, and replies with the result.
    ///
    /// A key that does not exist counts as 0.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "decrby stock 3")]
    fn decrby(ctx: &Context, key: Key, decrement: i64) -> Result<i64> {
        let increment = decrement.checked_neg();
        add(ctx, key, increment.ok_or_else(errors::decrement_overflow)?)
    }

    /// Adds to the number in a key, which may have a fraction, and replies with the result.
    ///
    /// A key that does not exist counts as 0. The increment can be negative.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "incrbyfloat balance 0.25")]
    fn incrbyfloat(ctx: &Context, key: Key, increment: Vec<u8>) -> Result<Vec<u8>> {
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open_string(key)?;
        let old = old.unwrap_or_else(|| Record::new(b"0".to_vec(), None));
        let number = Float::parse(&old.value).ok_or_else(errors::not_a_float)?;
        let increment = Float::parse(&increment).ok_or_else(errors::not_a_float)?;
        if number.is_infinite() || increment.is_infinite() {
            return Err(errors::sum_is_infinite());
        }
        let sum = number.plus(increment);
        if sum.is_infinite() {
            return Err(errors::sum_is_infinite());
        }
        let value = sum.to_string().into_bytes();
        let reply = value.clone();
        let event = Event::string("incrbyfloat");
        changes.set(slot, Record { value, ..old }, &[event]);
        changes.write();
        Ok(reply)
    }
}

/// Adds to a key's number, and keeps its expiry.
fn add(ctx: &Context, key: Key, increment: i64) -> Result<i64> {
    let mut changes = Changes::new(ctx);
    let (slot, old) = changes.open_string(key)?;
    let old = old.unwrap_or_else(|| Record::new(b"0".to_vec(), None));
    // A value counts as a number if it is valid as a numeric argument. That of a string in pieces is empty.
    let number = i64::parse(old.value);
    let number = number.map_err(|_| errors::not_an_integer())?;
    let sum = number.checked_add(increment).ok_or_else(errors::overflow)?;
    let value = digits(sum);
    changes.set(slot, Record { value, ..old }, &[Event::string("incrby")]);
    changes.write();
    Ok(sum)
}

/// A number as text, with room for the rest of its row. It takes less fuel than the standard formatting.
fn digits(number: i64) -> Vec<u8> {
    let mut text = Vec::with_capacity(40);
    let mut rest = number.unsigned_abs();
    loop {
        text.push(b'0' + (rest % 10) as u8);
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if number < 0 {
        text.push(b'-');
    }
    text.reverse();
    text
}
