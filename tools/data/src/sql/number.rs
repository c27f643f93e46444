//! Arithmetic that fails where SQLite's would overflow into a float, divide by zero, or take text for a number.

use rusqlite::types::{Value, ValueRef};

use super::Checked;
use super::decimal::{Decimal, Rounding};
use super::values::{NAN, big_digits, big_integer};

pub(super) const DECIMAL_OVERFLOW: &str = "a decimal needs more than 38 digits; round(x, 4) shortens a factor or a quotient, \
    and CAST(x AS REAL) computes with floats";
pub(super) const FLOAT_OVERFLOW: &str = "a result is out of the range of floats";
pub(super) const FLOAT_REMAINDER: &str = "% takes no float; write mod(x, y), or CAST(x AS INTEGER)";
const INTEGER_OVERFLOW: &str =
    "an integer overflows; write CAST(x AS DECIMAL) for an operand, which has 38 digits";
const DIVISION_BY_ZERO: &str = "division by zero; write x / nullif(y, 0) to get NULL";
const INEXACT: &str = "a decimal is combined with a float, which is not exact; write decimal(x) for the float's digits, or \
    CAST(x AS REAL) for the decimal";

/// The least number of decimals to which a quotient is rounded.
const QUOTIENT_PLACES: u8 = 16;

#[derive(Clone, Copy)]
pub(super) enum Number {
    /// In the range of `i64` or of `u64`.
    Integer(i128),
    Real(f64),
    Decimal(Decimal),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Add,
    Subtract,
    Multiply,
    /// Decimals keep at least this scale.
    Divide(u8),
    Remainder,
}

impl Number {
    #[inline]
    pub(super) fn read(value: ValueRef<'_>) -> Checked<Self> {
        let number = match value {
            ValueRef::Integer(number) => Some(Self::Integer(number.into())),
            ValueRef::Real(number) => Some(Self::Real(number)),
            ValueRef::Text(NAN) => Some(Self::Real(f64::NAN)),
            ValueRef::Blob(blob) => Decimal::decode(blob)
                .map(Self::Decimal)
                .or_else(|| Some(Self::Integer(big_integer(blob)?.into()))),
            _ => None,
        };
        number.ok_or_else(|| {
            "text is used as a number; write CAST(x AS DECIMAL), AS INTEGER or AS REAL".into()
        })
    }

    /// The form in which SQLite holds it.
    #[inline]
    pub(super) fn value(self) -> Checked<Value> {
        Ok(match self {
            Self::Integer(number) => match (i64::try_from(number), u64::try_from(number)) {
                (Ok(number), _) => number.into(),
                (_, Ok(number)) => big_digits(number).into_bytes().into(),
                _ => return Err(INTEGER_OVERFLOW.into()),
            },
            Self::Real(number) if number.is_nan() => Value::Text("NaN".into()),
            Self::Real(number) => number.into(),
            Self::Decimal(number) => number.encode().into(),
        })
    }

    /// The nearest float.
    pub(super) fn real(self) -> f64 {
        match self {
            Self::Integer(number) => number as f64,
            Self::Real(number) => number,
            // Both floats are exact, so only the division rounds.
            Self::Decimal(Decimal { units, scale }) if units.abs() < 1 << 53 && scale <= 22 => {
                units as f64 / 10i128.pow(scale.into()) as f64
            }
            Self::Decimal(Decimal { units, scale }) => {
                format!("{units}e-{scale}").parse().unwrap_or(f64::NAN)
            }
        }
    }

    pub(super) fn decimal(self) -> Checked<Decimal> {
        match self {
            Self::Integer(units) => Ok(Decimal { units, scale: 0 }),
            Self::Real(_) => Err(INEXACT.into()),
            Self::Decimal(number) => Ok(number),
        }
    }

    pub(super) fn is_zero(self) -> bool {
        matches!(
            self,
            Self::Integer(0) | Self::Real(0.0) | Self::Decimal(Decimal { units: 0, .. })
        )
    }

    pub(super) fn negated(self) -> Checked<Self> {
        self.apply(Operation::Multiply, Self::Integer(-1))
    }

    #[inline]
    pub(super) fn apply(self, operation: Operation, other: Self) -> Checked<Self> {
        let is_nan = matches!(self, Self::Real(number) if number.is_nan());
        if matches!(operation, Operation::Divide(_) | Operation::Remainder)
            && other.is_zero()
            && !is_nan
        {
            return Err(DIVISION_BY_ZERO.into());
        }
        match (self, other) {
            (Self::Integer(x), Self::Integer(y)) => integers(x, operation, y)
                .map(Self::Integer)
                .ok_or_else(|| INTEGER_OVERFLOW.into()),
            (Self::Decimal(_), _) | (_, Self::Decimal(_)) => {
                decimals(self.decimal()?, operation, other.decimal()?)
                    .map(Self::Decimal)
                    .ok_or_else(|| DECIMAL_OVERFLOW.into())
            }
            _ => floats(self.real(), operation, other.real()).map(Self::Real),
        }
    }

    /// For floats that stand for decimals, such as literals. The result is the float that is nearest to the exact result. An operand
    /// of over 15 digits, such as `1 / 3.0`, is rounded already, and counts as a float.
    pub(super) fn apply_exactly(self, operation: Operation, other: Self) -> Checked<Self> {
        let digits = |number| match number {
            Self::Real(float) => Decimal::of_float(float),
            _ => number.decimal().ok(),
        };
        let exact = || {
            let (x, y) = (digits(self)?, digits(other)?);
            let Operation::Divide(_) = operation else {
                return decimals(x, operation, y).map(|it| Self::Decimal(it).real());
            };
            let scale = x.scale.max(y.scale);
            (y.units != 0).then_some(x.units_at(scale)? as f64 / y.units_at(scale)? as f64)
        };
        match (self, operation, other) {
            (Self::Integer(_), _, Self::Integer(_))
                if !matches!(operation, Operation::Divide(_)) =>
            {
                self.apply(operation, other)
            }
            _ if let Some(float) = exact() => Ok(Self::Real(float)),
            (_, Operation::Remainder, _) if !other.is_zero() => {
                Ok(Self::Real(self.real() % other.real()))
            }
            _ => Self::Real(self.real()).apply(operation, Self::Real(other.real())),
        }
    }

    /// A float is rounded by its shortest digits, so 2.675 gives 2.68.
    pub(super) fn round(self, places: i32, rounding: Rounding) -> Checked<Self> {
        let round = |number: Decimal| {
            number
                .round(places, rounding)
                .map(Self::Decimal)
                .ok_or(DECIMAL_OVERFLOW)
        };
        let float = match (self, rounding) {
            (Self::Decimal(number), _) => return Ok(round(number)?),
            (Self::Integer(units), _) => {
                return Ok(Self::Integer(
                    round(Decimal { units, scale: 0 })?.decimal()?.units,
                ));
            }
            (Self::Real(float), _)
                if !float.is_finite() || (places >= 0 && float.fract() == 0.0) =>
            {
                float
            }
            (Self::Real(float), Rounding::Nearest) if places == 0 => float.round(),
            (Self::Real(float), Rounding::Floor) if places == 0 => float.floor(),
            (Self::Real(float), Rounding::Ceiling) if places == 0 => float.ceil(),
            (Self::Real(float), Rounding::Truncate) if places == 0 => float.trunc(),
            (Self::Real(float), _)
                if float.abs() < 10f64.powi(places.saturating_neg().saturating_sub(1)) =>
            {
                0.0
            }
            (Self::Real(float), _) => {
                round(Decimal::parse(&format!("{float:e}")).ok_or(DECIMAL_OVERFLOW)?)?.real()
            }
        };
        Ok(Self::Real(float))
    }
}

/// A result may exceed an `i64` only if an operand does.
#[inline]
fn integers(x: i128, operation: Operation, y: i128) -> Option<i128> {
    let result = match operation {
        Operation::Add => x.checked_add(y),
        Operation::Subtract => x.checked_sub(y),
        Operation::Multiply => x.checked_mul(y),
        Operation::Divide(_) => x.checked_div(y),
        Operation::Remainder => x.checked_rem(y),
    };
    result.filter(|it| i64::try_from(*it).is_ok() || x.max(y) > i64::MAX.into())
}

fn decimals(x: Decimal, operation: Operation, y: Decimal) -> Option<Decimal> {
    match operation {
        Operation::Add => x.aligned(y, i128::checked_add),
        Operation::Subtract => x.aligned(y, i128::checked_sub),
        Operation::Multiply => x.times(y),
        Operation::Divide(scale) => x.over(y, scale.max(QUOTIENT_PLACES)),
        Operation::Remainder => x.aligned(y, i128::checked_rem),
    }
}

#[inline]
fn floats(x: f64, operation: Operation, y: f64) -> Checked<f64> {
    let (result, can_underflow) = match operation {
        Operation::Add => (x + y, false),
        Operation::Subtract => (x - y, false),
        Operation::Multiply => (x * y, true),
        Operation::Divide(_) => (x / y, true),
        Operation::Remainder => return Err(FLOAT_REMAINDER.into()),
    };
    let underflows = can_underflow && result == 0.0 && x != 0.0 && y != 0.0;
    if x.is_finite() && y.is_finite() && (result.is_infinite() || underflows) {
        return Err(FLOAT_OVERFLOW.into());
    }
    Ok(result)
}
