//! Computes `a × b × 10ⁿ ÷ divisor` exactly, and rounds it once.

use crate::{Rejection, Result};

/// What becomes of digits that the result has no room for. The names are those of Java and Python.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rounding {
    /// To the nearest, and a half to the even digit: banker's rounding.
    HalfEven,
    /// To the nearest, and a half away from zero, as in SQL.
    HalfUp,
    /// Towards zero.
    Down,
    /// Away from zero.
    Up,
    /// To the smaller number.
    Floor,
    /// To the larger number.
    Ceiling,
    /// Fails with the code `inexact`, unless they are zeros.
    Exact,
}

#[cold]
pub(super) fn overflow() -> Rejection {
    Rejection::new("overflow", "the result has more than a decimal's 28 digits")
}

/// The factors and the divisor have at most 96 bits each, and `exponent` is within ±56.
pub(super) fn ratio(
    [a, b]: [i128; 2],
    exponent: i32,
    divisor: i128,
    rounding: Rounding,
) -> Result<i128> {
    if divisor == 0 {
        return Err(Rejection::new(
            "division_by_zero",
            "a decimal was divided by zero",
        ));
    }
    let is_negative = (a < 0) ^ (b < 0) ^ (divisor < 0);
    // Doubled, so that the quotient's last bit tells whether at least a half is left over.
    let mut number = Wide::of(2 * a.unsigned_abs());
    number.multiply(b.unsigned_abs());
    let zeros = exponent.unsigned_abs();
    let mut has_rest = false;
    for power in [zeros / 2, zeros.div_ceil(2)].map(|zeros| 10u128.pow(zeros)) {
        if exponent < 0 {
            has_rest |= number.divide(power);
        } else {
            number.multiply(power);
        }
    }
    has_rest |= number.divide(divisor.unsigned_abs());
    let doubled = number.narrow().ok_or_else(overflow)?;
    let (whole, has_half) = (doubled >> 1, doubled & 1 == 1);
    let goes_up = match rounding {
        _ if !has_half && !has_rest => false,
        Rounding::HalfEven => has_half && (has_rest || whole & 1 == 1),
        Rounding::HalfUp => has_half,
        Rounding::Down => false,
        Rounding::Up => true,
        Rounding::Floor => is_negative,
        Rounding::Ceiling => !is_negative,
        Rounding::Exact => {
            return Err(Rejection::new(
                "inexact",
                "the result does not fit its scale without rounding",
            ));
        }
    };
    let magnitude = whole + i128::from(goes_up);
    Ok(if is_negative { -magnitude } else { magnitude })
}

/// A natural number in digits of 32 bits, the lowest first. One digit and an operand of 96 bits fit a `u128`.
struct Wide(Vec<u32>);

impl Wide {
    fn of(number: u128) -> Self {
        let mut wide = Self(Vec::with_capacity(12));
        wide.append(number);
        wide
    }

    fn append(&mut self, mut high: u128) {
        while high > 0 {
            self.0.push(high as u32);
            high >>= 32;
        }
    }

    fn multiply(&mut self, factor: u128) {
        let mut carry = 0;
        for digit in &mut self.0 {
            let product = u128::from(*digit) * factor + carry;
            (*digit, carry) = (product as u32, product >> 32);
        }
        self.append(carry);
    }

    /// Returns whether there is a remainder.
    fn divide(&mut self, divisor: u128) -> bool {
        let mut rest = 0;
        for digit in self.0.iter_mut().rev() {
            let part = rest << 32 | u128::from(*digit);
            (*digit, rest) = ((part / divisor) as u32, part % divisor);
        }
        rest > 0
    }

    fn narrow(&self) -> Option<i128> {
        let add = |high: i128, digit: &u32| Some(high.checked_mul(1 << 32)? | i128::from(*digit));
        self.0.iter().try_rfold(0, add)
    }
}
