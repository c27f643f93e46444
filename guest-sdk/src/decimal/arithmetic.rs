//! The methods and operators that compute with decimals.

use core::iter::Sum;
use core::ops::{Add, AddAssign, Mul, Neg, Sub, SubAssign};

use super::Decimal;
use super::rounding::{Rounding, overflow, ratio};
use crate::Result;

/// A [`Decimal`] of any scale, or an [`Integer`].
#[diagnostic::on_unimplemented(
    message = "a decimal cannot be multiplied or divided by `{Self}`",
    note = "use an integer or a decimal, such as `decimal!(0.19, scale = 2)`"
)]
pub trait Factor {
    /// Its units and its scale.
    #[doc(hidden)]
    fn __parts(self) -> (i128, i32);
}

/// An integer of up to 64 bits. Multiplying a [`Decimal`] by it needs no rounding.
#[diagnostic::on_unimplemented(
    message = "multiplying a decimal by `{Self}` can need rounding",
    note = "write `a.mul_rounded(b, Rounding::HalfEven)?`, where `b` is a decimal"
)]
pub trait Integer: Factor {}

impl<const SCALE: u8> Factor for Decimal<SCALE> {
    fn __parts(self) -> (i128, i32) {
        (self.0, SCALE.into())
    }
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Factor for $type {
            #[allow(clippy::cast_lossless, reason = "`usize` has no `From`")]
            fn __parts(self) -> (i128, i32) {
                (self as i128, 0)
            }
        }

        impl Integer for $type {}

        impl From<$type> for Decimal<0> {
            fn from(number: $type) -> Self {
                Self(number.__parts().0)
            }
        }
    )*};
}

integers!(u8, u16, u32, u64, usize, i8, i16, i32, i64);

impl<const SCALE: u8> Decimal<SCALE> {
    pub(super) fn checked(units: i128) -> Result<Self> {
        Self::from_units(units).ok_or_else(overflow)
    }

    /// The exact sum.
    pub fn try_add(self, other: Self) -> Result<Self> {
        Self::checked(self.0 + other.0)
    }

    /// The exact difference.
    pub fn try_sub(self, other: Self) -> Result<Self> {
        self.try_add(-other)
    }

    /// The exact multiple.
    pub fn try_mul(self, count: impl Integer) -> Result<Self> {
        Self::checked(self.0.saturating_mul(count.__parts().0))
    }

    /// The product, rounded once to the scale `TO`.
    pub fn mul_rounded<const TO: u8>(
        self,
        factor: impl Factor,
        rounding: Rounding,
    ) -> Result<Decimal<TO>> {
        let (units, scale) = factor.__parts();
        let exponent = i32::from(TO) - i32::from(SCALE) - scale;
        Decimal::checked(ratio([self.0, units], exponent, 1, rounding)?)
    }

    /// The quotient, rounded once to the scale `TO`. It can fail with the code `division_by_zero`.
    pub fn div_rounded<const TO: u8>(
        self,
        divisor: impl Factor,
        rounding: Rounding,
    ) -> Result<Decimal<TO>> {
        let (units, scale) = divisor.__parts();
        let exponent = i32::from(TO) - i32::from(SCALE) + scale;
        Decimal::checked(ratio([self.0, 1], exponent, units, rounding)?)
    }

    /// The number with a smaller or a larger scale.
    pub fn round<const TO: u8>(self, rounding: Rounding) -> Result<Decimal<TO>> {
        self.mul_rounded(1, rounding)
    }
}

#[track_caller]
fn or_panic<T>(result: Result<T>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("overflow: {}", error.message()),
    }
}

macro_rules! operator {
    ($trait:ident $method:ident, $assign_trait:ident $assign:ident, $checked:ident) => {
        impl<const SCALE: u8> $trait for Decimal<SCALE> {
            type Output = Self;

            #[track_caller]
            fn $method(self, other: Self) -> Self {
                or_panic(self.$checked(other))
            }
        }

        impl<const SCALE: u8> $assign_trait for Decimal<SCALE> {
            #[track_caller]
            fn $assign(&mut self, other: Self) {
                *self = self.$method(other);
            }
        }
    };
}

operator!(Add add, AddAssign add_assign, try_add);
operator!(Sub sub, SubAssign sub_assign, try_sub);

impl<const SCALE: u8, I: Integer> Mul<I> for Decimal<SCALE> {
    type Output = Self;

    #[track_caller]
    fn mul(self, count: I) -> Self {
        or_panic(self.try_mul(count))
    }
}

impl<const SCALE: u8> Neg for Decimal<SCALE> {
    type Output = Self;

    fn neg(self) -> Self {
        Self(-self.0)
    }
}

impl<const SCALE: u8> Sum for Decimal<SCALE> {
    fn sum<I: Iterator<Item = Self>>(items: I) -> Self {
        items.fold(Self::ZERO, Add::add)
    }
}

impl<'item, const SCALE: u8> Sum<&'item Self> for Decimal<SCALE> {
    fn sum<I: Iterator<Item = &'item Self>>(items: I) -> Self {
        items.copied().sum()
    }
}
