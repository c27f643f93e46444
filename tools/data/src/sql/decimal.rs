//! Arithmetic on decimals of up to 38 digits, and their form as blobs that sort as the numbers do. It must not know SQLite.

use hostd_schema::Cell;

/// The most digits of a result, and the most after its point. An `i128` has room for them.
pub(super) const DIGITS_MAX: u8 = 38;
const UNITS_END: u128 = 10u128.pow(DIGITS_MAX as u32);

/// The first bytes of the blobs. No text begins with them.
const NEGATIVE: u8 = 0xf5;
const ZERO: u8 = 0xf6;
const POSITIVE: u8 = 0xf7;

/// The exponent in a blob is stored plus this.
const BIAS: u8 = 64;

/// `units` / 10^`scale`. An operation returns `None` if its result has too many digits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Decimal {
    pub(super) units: i128,
    pub(super) scale: u8,
}

#[derive(Clone, Copy)]
pub(super) enum Rounding {
    /// A half goes away from zero, as in PostgreSQL.
    Nearest,
    Floor,
    Ceiling,
    Truncate,
}

fn power(exponent: i64) -> Option<i128> {
    10i128.checked_pow(exponent.try_into().ok()?)
}

impl Decimal {
    /// The scale may be negative.
    pub(super) fn new(units: i128, scale: i64) -> Option<Self> {
        let units = units.checked_mul(power(-scale.min(0))?)?;
        let scale = u8::try_from(scale.max(0)).ok()?;
        (units.unsigned_abs() < UNITS_END && scale <= DIGITS_MAX).then_some(Self { units, scale })
    }

    /// Reads a number of SQL, such as `-1.50`, `.5` or `1e3`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let units = format!("{whole}{fraction}").parse().ok();
        Self::new(
            units.filter(|_| !fraction.starts_with(['+', '-']))?,
            fraction.len() as i64 - i64::from(exponent.parse::<i16>().ok()?),
        )
    }

    /// The decimal of at most 15 digits whose nearest float this is. No two such decimals have the same float.
    pub(super) fn of_float(float: f64) -> Option<Self> {
        let mut factor = 1.0;
        // Up to this scale, the factor is exact.
        for scale in 0..=22 {
            let units = Some((float * factor).round()).filter(|it| it.abs() < 1e15)?;
            if units / factor - float == 0.0 {
                return Self::new(units as i128, scale);
            }
            factor *= 10.0;
        }
        None
    }

    /// The sign, the exponent, the digits without final zeros, and a zero byte. All but the sign are inverted for a negative
    /// number. Equal numbers have equal blobs, whatever their scales.
    pub(super) fn encode(self) -> Vec<u8> {
        let (sign, mask) = match self.units {
            0 => return vec![ZERO],
            ..0 => (NEGATIVE, u8::MAX),
            1.. => (POSITIVE, 0),
        };
        let digits = self.units.unsigned_abs().to_string();
        let exponent = [BIAS + digits.len() as u8 - self.scale];
        let rest = exponent
            .into_iter()
            .chain(digits.trim_end_matches('0').bytes())
            .chain([0]);
        [sign].into_iter().chain(rest.map(|it| it ^ mask)).collect()
    }

    /// The result has the smallest possible scale.
    pub(super) fn decode(blob: &[u8]) -> Option<Self> {
        let (sign, mask, exponent, digits) = match blob {
            [ZERO] => return Self::new(0, 0),
            [NEGATIVE, exponent, digits @ .., u8::MAX] => (-1, u8::MAX, exponent, digits),
            [POSITIVE, exponent, digits @ .., 0] => (1, 0, exponent, digits),
            _ => return None,
        };
        let units = digits.iter().try_fold(0i128, |units, digit| {
            units
                .checked_mul(10)?
                .checked_add(char::from(digit ^ mask).to_digit(10)?.into())
        })?;
        Self::new(
            sign * units,
            digits.len() as i64 + i64::from(BIAS) - i64::from(exponent ^ mask),
        )
    }

    /// Its units at a scale that is not smaller than its own.
    pub(super) fn units_at(self, scale: u8) -> Option<i128> {
        self.units
            .checked_mul(power(i64::from(scale) - i64::from(self.scale))?)
    }

    /// With zeros up to this scale, if they fit.
    pub(super) fn cell(self, scale: u8) -> Cell<'static> {
        match self.units_at(scale) {
            Some(units) => Cell::Decimal(units, scale),
            None => Cell::Decimal(self.units, self.scale),
        }
    }

    /// Adds, subtracts or takes a remainder, at the larger of the two scales.
    pub(super) fn aligned(
        self,
        other: Self,
        apply: fn(i128, i128) -> Option<i128>,
    ) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        Self::new(
            apply(self.units_at(scale)?, other.units_at(scale)?)?,
            scale.into(),
        )
    }

    pub(super) fn times(self, other: Self) -> Option<Self> {
        Self::new(
            self.units.checked_mul(other.units)?,
            (self.scale + other.scale).into(),
        )
    }

    /// The quotient, rounded to `places` decimals or to [`DIGITS_MAX`] digits. It has at least the decimals of `self` if they fit.
    pub(super) fn over(self, other: Self, places: u8) -> Option<Self> {
        let (dividend, divisor) = (self.units.unsigned_abs(), other.units.unsigned_abs());
        let (mut units, mut rest) = (dividend.checked_div(divisor)?, dividend % divisor);
        let mut scale = i64::from(self.scale) - i64::from(other.scale);
        while rest > 0 && scale < places.max(self.scale).into() && units < UNITS_END / 10 {
            rest = rest.checked_mul(10)?;
            (units, rest, scale) = (units * 10 + rest / divisor, rest % divisor, scale + 1);
        }
        units += u128::from(rest >= divisor - rest);
        Self::new(
            units as i128 * self.units.signum() * other.units.signum(),
            scale,
        )
    }

    /// With negative `places`, it rounds to tens, hundreds and so on.
    pub(super) fn round(self, places: i32, rounding: Rounding) -> Option<Self> {
        if places >= self.scale.into() {
            return Some(self);
        }
        let step = power(i64::from(self.scale) - i64::from(places))?;
        let rest = self.units % step;
        let goes_outwards = match rounding {
            Rounding::Nearest => rest.abs() >= step / 2,
            Rounding::Floor => rest < 0,
            Rounding::Ceiling => rest > 0,
            Rounding::Truncate => false,
        };
        Self::new(
            self.units / step + i128::from(goes_outwards) * rest.signum(),
            places.into(),
        )
    }
}
