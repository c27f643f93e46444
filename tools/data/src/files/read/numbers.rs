//! Numbers with a decimal point or comma, and with marks between thousands.

use hostd_protocol::float::{fits_f32, fits_f64};
use hostd_schema::decimal;

use super::notation::Decimal;

/// Rewrites a number as Rust parses it. Returns whether it is one with this decimal mark.
pub(super) fn rewrite(text: &str, decimal: Decimal, out: &mut String) -> bool {
    let (mark, other) = match decimal {
        Decimal::Point => ('.', ','),
        Decimal::Comma => (',', '.'),
    };
    out.clear();
    out.extend(text.starts_with(['-', '−']).then_some('-'));
    let text = text.strip_prefix(['-', '−', '+']).unwrap_or(text);
    let (text, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let (whole, fraction) = text.split_once(mark).unwrap_or((text, ""));
    match whole.chars().find(|it| !it.is_ascii_digit()) {
        None => out.push_str(whole),
        Some(between) => {
            let fits = |(number, group): (usize, &str)| {
                is_digits(group)
                    && (group.len() == 3 || (number == 0 && matches!(group.len(), 1 | 2)))
            };
            let is_mark = between == other || " \u{a0}\u{202f}\u{2009}'’".contains(between);
            if !is_mark
                || !exponent.is_empty()
                || whole.starts_with('0')
                || !whole.split(between).enumerate().all(fits)
            {
                return false;
            }
            out.extend(whole.split(between));
        }
    }
    out.extend([".", fraction, exponent]);
    let has_exponent = || exponent[1..].parse::<i32>().is_ok();
    is_digits(fraction)
        && whole.len() + fraction.len() > 0
        && (exponent.is_empty() || has_exponent())
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Spreadsheets write an exponent when they leave digits out.
pub(super) fn without_exponent(number: &str) -> Result<&str, &'static str> {
    if number.contains(['e', 'E']) {
        return Err(
            "has an exponent, so digits may be lost; in a spreadsheet, format the column as text",
        );
    }
    Ok(number)
}

/// The units of a decimal, from a number of JSON or from what [`rewrite`] has written. `None` unless they are exact.
pub(super) fn units(number: &str, scale: u8) -> Option<i128> {
    let (sign, number) = number
        .strip_prefix('-')
        .map_or((1, number), |rest| (-1, rest));
    let (number, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scale = i16::from(scale) + i16::from(exponent.parse::<i8>().ok()?);
    let units = decimal::parse(&format!("0{whole}.{fraction}0"), scale.max(0) as u8)?;
    decimal::rescale(sign * units, (-scale).max(0) as u8, 0)
}

/// The number for [`units`] with at most this many decimals. A half is rounded away from zero, as in SQL.
pub(super) fn rounded(number: &str, decimals: u8) -> Option<String> {
    let (sign, number) = number
        .strip_prefix('-')
        .map_or((1, number), |rest| (-1, rest));
    let (number, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let shift = isize::from(decimals) + isize::from(exponent.parse::<i8>().ok()?);
    let Some(kept) = whole.len().checked_add_signed(shift) else {
        return Some("0".into());
    };
    let digits = format!("0{whole}{fraction}{}", "0".repeat(kept + 1));
    let units = digits
        .get(..=kept)?
        .parse::<i128>()
        .ok()?
        .checked_add((digits.as_bytes()[kept + 1] >= b'5').into())?;
    Some(decimal::show(sign * units, decimals))
}

/// Reads what [`rewrite`] has written.
pub(super) fn integer(number: &str) -> Result<i128, &'static str> {
    let whole = without_exponent(number)?
        .trim_end_matches('0')
        .strip_suffix('.')
        .ok_or("must be an integer")?;
    whole.parse().map_err(|_| "must be an integer in range")
}

/// Reads what [`rewrite`] has written. No number becomes infinity or zero, and no whole number becomes another.
pub(super) fn float(number: &str, is_f32: bool) -> Result<f64, &'static str> {
    let parsed = if is_f32 {
        number.parse::<f32>().map(f64::from)
    } else {
        number.parse()
    };
    let is_zero = || {
        !number
            .trim_start_matches(['-', '0', '.'])
            .starts_with(|it: char| it.is_ascii_digit())
    };
    let fitting = parsed
        .ok()
        .filter(|it| it.is_finite() && (*it != 0.0 || is_zero()));
    let fitting = fitting.ok_or("must be a number in range")?;
    let keeps_digits = if is_f32 { fits_f32 } else { fits_f64 };
    keeps_digits(number).then_some(fitting).ok_or(
        "is a whole number that this float cannot hold exactly; round it, or give the field an integer or a decimal type",
    )
}
