//! Exact numbers with a fixed number of digits after the point.

mod arithmetic;
mod encodings;
#[cfg(feature = "rust_decimal")]
mod library;
mod rounding;
#[cfg(test)]
mod tests;

pub use arithmetic::{Factor, Integer};
pub use rounding::Rounding;

const DIGITS_MAX: u8 = 28;
const UNITS_MAX: i128 = 10i128.pow(DIGITS_MAX as u32) - 1;

/// An exact number of at most 28 digits, of which `SCALE` follow the point.
///
/// ```
/// use hostd_sdk::{Decimal, Rounding, decimal};
///
/// let price: Decimal<2> = decimal!(19.99);
/// let rate = decimal!(0.075, scale = 3);
/// let net = price * 3;
/// let total = net + net.mul_rounded(rate, Rounding::HalfEven)?;
/// assert_eq!(total.to_string(), "64.47");
/// # hostd_sdk::Result::<()>::Ok(())
/// ```
///
/// Only a method that takes a [`Rounding`] rounds. With the feature `rust_decimal`, it converts from and to that library's
/// decimals, which round silently when a result has too many digits.
///
/// # Panics
/// Operators and [`Iterator::sum`] panic on overflow. The methods fail with the code `overflow` instead.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Decimal<const SCALE: u8>(i128);

impl<const SCALE: u8> Decimal<SCALE> {
    /// Zero. It has no sign.
    pub const ZERO: Self = Self(0);
    /// The largest value: 28 nines.
    pub const MAX: Self = Self(UNITS_MAX);
    /// The smallest value.
    pub const MIN: Self = Self(-UNITS_MAX);

    /// The number with these digits: 1234 is 12.34 as a `Decimal<2>`. `None` if they are more than 28.
    pub const fn from_units(units: i128) -> Option<Self> {
        const { assert!(SCALE <= DIGITS_MAX, "the scale of a decimal is at most 28") };
        if -UNITS_MAX <= units && units <= UNITS_MAX {
            Some(Self(units))
        } else {
            None
        }
    }

    /// Its digits without the point, such as an amount in cents.
    pub const fn units(self) -> i128 {
        self.0
    }

    /// The number without its sign.
    pub const fn abs(self) -> Self {
        Self(self.0.abs())
    }
}

/// A [`Decimal`] of the scale that is needed in its place: `decimal!(-12.5)`. A factor or a divisor can have any scale, so
/// name it there: `decimal!(0.19, scale = 2)`. A number that does not fit does not compile:
///
/// ```compile_fail,E0080
/// let price: hostd_sdk::Decimal<2> = hostd_sdk::decimal!(0.125);
/// ```
#[macro_export]
macro_rules! decimal {
    ($number:literal) => {
        const { $crate::Decimal::__literal(::core::concat!($number)) }
    };
    ($number:literal, scale = $scale:literal) => {
        const { $crate::Decimal::<$scale>::__literal(::core::concat!($number)) }
    };
}
