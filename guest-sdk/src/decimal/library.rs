//! Converts from and to the decimals of `rust_decimal`.

use super::Decimal;
use super::rounding::{Rounding, ratio};
use crate::{Rejection, Result};

impl<const SCALE: u8> From<Decimal<SCALE>> for rust_decimal::Decimal {
    fn from(number: Decimal<SCALE>) -> Self {
        Self::from_i128_with_scale(number.0, SCALE.into())
    }
}

/// Fails with `overflow` or `inexact`. To round, call `round_dp_with_strategy` first.
impl<const SCALE: u8> TryFrom<rust_decimal::Decimal> for Decimal<SCALE> {
    type Error = Rejection;

    fn try_from(number: rust_decimal::Decimal) -> Result<Self> {
        let exponent = i32::from(SCALE) - number.scale() as i32;
        Self::checked(ratio([number.mantissa(), 1], exponent, 1, Rounding::Exact)?)
    }
}
