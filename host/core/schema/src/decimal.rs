//! Exact decimal numbers as text. A decimal is a number of *units*: with the scale 2, 12.34 is 1234. Nothing here rounds.

/// The most digits of a decimal, before and after the point together. Also the largest scale.
pub const DIGITS_MAX: u8 = 28;
/// The largest magnitude of a decimal, in units.
pub const UNITS_MAX: i128 = 10i128.pow(DIGITS_MAX as u32) - 1;

/// The units of a text such as `-12.3`. `None` if it is malformed, is too large, or would have to be rounded.
pub fn parse(text: &str, scale: u8) -> Option<i128> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    if whole.is_empty() || fraction.is_empty() {
        return None;
    }
    let fraction = fraction.trim_end_matches('0');
    let zeros = std::iter::repeat_n('0', usize::from(scale).checked_sub(fraction.len())?);
    let mut digits = whole.chars().chain(fraction.chars()).chain(zeros);
    let magnitude = digits.try_fold(0, |units, digit| {
        Some(units * 10 + i128::from(digit.to_digit(10)?)).filter(|units| *units <= UNITS_MAX)
    })?;
    Some(sign * magnitude)
}

/// The text with exactly `scale` decimals, such as `-12.30`.
pub fn show(units: i128, scale: u8) -> String {
    let (sign, scale) = (if units < 0 { "-" } else { "" }, usize::from(scale));
    let mut text = format!("{sign}{:01$}", units.unsigned_abs(), scale + 1);
    if scale > 0 {
        text.insert(text.len() - scale, '.');
    }
    text
}

/// The same number in units of another scale, if it is exact there. It can exceed [`UNITS_MAX`].
pub fn rescale(units: i128, from: u8, to: u8) -> Option<i128> {
    let factor = 10i128.checked_pow(from.abs_diff(to).into())?;
    if from <= to {
        units.checked_mul(factor)
    } else {
        (units % factor == 0).then_some(units / factor)
    }
}
