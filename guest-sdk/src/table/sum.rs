//! Which fields can be summed, and the types of their sums.

use core::time::Duration;

use crate::value::{decode_long, encode_long};
use crate::{Decimal, Value};

/// The type of a field that [`Query::sum_of`](super::Query::sum_of) and `#[totals]` can sum.
#[diagnostic::on_unimplemented(
    message = "a field of the type `{Self}` cannot be summed",
    note = "sums take integers, decimals and durations; a sum of floats would depend on the order of the writes"
)]
pub trait Summable: Value {
    /// `u64` or `i64` for integers. A decimal, a duration and a newtype keep their type.
    type Sum: Value;
}

macro_rules! summable {
    ($($type:ty),* => $sum:ty) => {$(
        impl Summable for $type {
            type Sum = $sum;
        }
    )*};
}

summable!(u8, u16, u32, u64 => u64);
summable!(i8, i16, i32, i64 => i64);
summable!(Duration => Duration);

impl<const SCALE: u8> Summable for Decimal<SCALE> {
    type Sum = Self;
}

impl<T: Summable> Summable for Option<T> {
    type Sum = T::Sum;
}

/// The sum in the form that the host gives it. Fewer than 2³² values cannot overflow it.
pub(super) fn encoded_sum(values: impl Iterator<Item: Summable>) -> Vec<u8> {
    let (mut sum, mut bytes) = (0, Vec::new());
    for value in values {
        // As a field, each of these types is a tag, a length and an integer, or nothing if it is absent.
        value.encode_field(0, &mut bytes);
        sum += bytes.get(4..).and_then(decode_long).unwrap_or(0);
        bytes.clear();
    }
    encode_long(sum, &mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum<T: Summable>(values: [T; 3]) -> Option<T::Sum> {
        Value::decode_field(Some(&encoded_sum(values.into_iter())))
    }

    #[test]
    fn only_the_whole_sum_must_fit_its_type() {
        assert_eq!(sum([Some(255u8), None, Some(255)]), Some(510));
        assert_eq!(sum([i64::MAX, 1, -1]), Some(i64::MAX));
        assert_eq!(sum([i64::MIN, -1, 0]), None);
        assert_eq!(sum([u64::MAX, 0, 0]), Some(u64::MAX));
        assert_eq!(sum([u64::MAX, 1, 0]), None);
        assert_eq!(sum([Decimal::<2>::MAX; 3]), None);
    }
}
