//! Commands for values that are numbers.

use hostd_sdk::prelude::*;

use crate::errors;
use crate::floats::Float;
use crate::notifications::Event;
use crate::store;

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
        let mut reply = Vec::new();
        store::update_string(ctx, &key, Event::string("incrbyfloat"), |old| {
            let number = Float::parse(old.unwrap_or(b"0")).ok_or_else(errors::not_a_float)?;
            let increment = Float::parse(&increment).ok_or_else(errors::not_a_float)?;
            if number.is_infinite() || increment.is_infinite() {
                return Err(errors::sum_is_infinite());
            }
            let sum = number.plus(increment);
            if sum.is_infinite() {
                return Err(errors::sum_is_infinite());
            }
            reply = sum.to_string().into_bytes();
            Ok(reply.clone())
        })?;
        Ok(reply)
    }
}

/// Adds to a key's number, and keeps its expiry.
fn add(ctx: &Context, key: Key, increment: i64) -> Result<i64> {
    let mut sum = 0;
    store::update_string(ctx, &key, Event::string("incrby"), |old| {
        // A value counts as a number if it is valid as a numeric argument.
        let number = old.map_or(Some(0), hostd_sdk::parse_integer);
        let number = number.ok_or_else(errors::not_an_integer)?;
        sum = number.checked_add(increment).ok_or_else(errors::overflow)?;
        Ok(Digits::of(sum))
    })?;
    Ok(sum)
}

/// A number as text. It takes less fuel than the standard formatting.
struct Digits {
    bytes: [u8; 20],
    start: usize,
}

impl Digits {
    #[inline]
    fn of(number: i64) -> Self {
        let mut bytes = [b'-'; 20];
        let (mut start, mut rest) = (bytes.len(), number.unsigned_abs());
        while rest > 0 || start == bytes.len() {
            start -= 1;
            bytes[start] = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        start -= usize::from(number < 0);
        Self { bytes, start }
    }
}

impl AsRef<[u8]> for Digits {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}
