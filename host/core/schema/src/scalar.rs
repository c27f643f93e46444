//! Scalars as text: in arguments, in strings of JSON and in keys. The syntax of numbers and the texts of errors are those
//! of `guest-sdk/src/arguments.rs`.

use hostd_protocol::float::{fits_f32, fits_f64};

use crate::value::{Codec, is_ascii, not_a_value, push_integer, tag};
use crate::{Dates, Invalid, Type, Variant, calendar, decimal, time, uuid};

/// A scalar that was read from text.
#[derive(Clone, Copy)]
pub(crate) enum Scalar<'a> {
    Bool(bool),
    /// Also a time, a duration, a timestamp, a date or the units of a decimal.
    Integer(i128),
    Float(f64),
    Uuid([u8; 16]),
    /// Also text.
    Bytes(&'a [u8]),
    /// The name of a variant without a value.
    Variant(&'a str),
}

impl Scalar<'_> {
    /// Appends its value encoding.
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        match self {
            Scalar::Bool(value) => out.push(value.into()),
            Scalar::Integer(number) => push_integer(number, out),
            Scalar::Float(number) => out.extend(number.to_le_bytes()),
            Scalar::Bytes(bytes) => out.extend(bytes),
            Scalar::Uuid(bytes) => out.extend(bytes),
            Scalar::Variant(name) => out.extend(tag(name)),
        }
    }
}

/// Reads a scalar of a resolved type. It allocates only for an error. A time must be absolute, since there is no clock.
pub(crate) fn parse<'a>(ty: &Type, bytes: &'a [u8], dates: Dates) -> Result<Scalar<'a>, Invalid> {
    let text = || str::from_utf8(bytes).ok();
    let scalar = match ty {
        Type::Bool => match bytes {
            b"true" | b"1" => Some(Scalar::Bool(true)),
            b"false" | b"0" => Some(Scalar::Bool(false)),
            _ => None,
        },
        Type::F32 | Type::F64 => {
            let number = text().and_then(parse_float).ok_or_else(|| mismatch(ty))?;
            return fit_float(ty, number).map(Scalar::Float);
        }
        Type::Text => text().map(|_| Scalar::Bytes(bytes)),
        Type::Bytes => Some(Scalar::Bytes(bytes)),
        Type::FixedBytes(length) => {
            (bytes.len() == *length as usize).then_some(Scalar::Bytes(bytes))
        }
        Type::Time => text()
            .and_then(|text| time::exactly(text, parse_date))
            .map(|date| Scalar::Integer(dates.time_of(date).into())),
        Type::Duration => text()
            .and_then(duration_ns)
            .map(|nanos| Scalar::Integer(nanos.into())),
        Type::Timestamp => text()
            .and_then(calendar::parse_timestamp)
            .map(Scalar::Integer),
        Type::Date => text().and_then(calendar::parse_date).map(Scalar::Integer),
        Type::Decimal(scale) => text()
            .and_then(|text| decimal::parse(text, *scale))
            .map(Scalar::Integer),
        Type::Uuid => text().and_then(uuid::parse).map(Scalar::Uuid),
        Type::Enum(variants) => {
            let is_known = |name: &&str| variants.iter().any(|v| v.name == *name && v.ty.is_none());
            text().filter(is_known).map(Scalar::Variant)
        }
        _ => {
            let number = parse_integer(bytes).ok_or_else(|| mismatch(ty))?;
            return fit_integer(ty, number).map(Scalar::Integer);
        }
    };
    scalar.ok_or_else(|| mismatch(ty))
}

/// The error for something that is not a scalar of this type.
pub(crate) fn mismatch(ty: &Type) -> Invalid {
    match ty {
        Type::Bool => Invalid::must_be("true or false"),
        Type::F32 | Type::F64 => Invalid::must_be("a number"),
        Type::Text => Invalid::must_be("text in UTF-8"),
        Type::FixedBytes(length) => Invalid::must_be(format_args!("{length} bytes long")),
        Type::Time => Invalid::must_be("a time such as 2025-01-31T12:00:00Z, from 1970 to 2554"),
        Type::Duration => Invalid::must_be("a duration, such as 90s or 7d"),
        Type::Timestamp => Invalid::must_be(
            "a timestamp such as 2025-01-31T12:00:00Z, with Z or an offset, in the years 1 to 9999",
        ),
        Type::Date => Invalid::must_be("a date such as 2025-01-31, in the years 1 to 9999"),
        Type::Decimal(scale) => Invalid::must_be(format_args!(
            "a decimal with at most {} digits before the point and {scale} after it",
            decimal::DIGITS_MAX.saturating_sub(*scale)
        )),
        Type::Uuid => Invalid::must_be("a UUID such as 123e4567-e89b-12d3-a456-426614174000"),
        Type::Enum(variants) => one_of(variants),
        _ if ty.integers().is_some() => Invalid::must_be("an integer in range"),
        _ => not_a_value(),
    }
}

/// The error for a float in the place of a decimal. Its digits may have been rounded already.
pub(crate) fn inexact() -> Invalid {
    Invalid::must_be(
        "a decimal as text, such as \"12.5\" with the quotes: a float may have lost digits",
    )
}

fn one_of(variants: &[Variant]) -> Invalid {
    const SHOWN_MAX: usize = 16;
    let show = |variant: &Variant| match variant.ty {
        None => variant.name.clone(),
        Some(_) => format!("{{\"{}\": ...}}", variant.name),
    };
    let mut names: Vec<_> = variants.iter().take(SHOWN_MAX).map(show).collect();
    if variants.len() > SHOWN_MAX {
        names.push("...".into());
    }
    Invalid::must_be(format_args!("one of {}", names.join(", ")))
}

/// Reads a decimal number in its only form: no plus sign, no spaces, no leading zeros. It saturates far outside the
/// range of every type.
pub(crate) fn parse_integer(bytes: &[u8]) -> Option<i128> {
    let (sign, digits) = match bytes {
        b"0" => return Some(0),
        [b'-', digits @ ..] => (-1, digits),
        digits => (1, digits),
    };
    if !matches!(digits, [b'1'..=b'9', ..]) {
        return None;
    }
    let magnitude = digits.iter().try_fold(0i128, |number, digit| {
        let digit = char::from(*digit).to_digit(10)?;
        Some((number * 10 + i128::from(digit)).min(1 << 80))
    })?;
    Some(sign * magnitude)
}

pub(crate) fn fit_integer(ty: &Type, number: i128) -> Result<i128, Invalid> {
    match ty.integers() {
        Some(range) if range.contains(&number) => Ok(number),
        Some(range) if !matches!(ty, Type::I64 | Type::U64) => {
            let (least, most) = range.into_inner();
            Err(Invalid::must_be(format_args!(
                "an integer from {least} to {most}"
            )))
        }
        _ => Err(mismatch(ty)),
    }
}

fn parse_float(text: &str) -> Option<f64> {
    let number: f64 = text.parse().ok()?;
    // Digits that are too large for a double are parsed as infinity, which the caller did not mean.
    let has_digits = || text.bytes().any(|byte| byte.is_ascii_digit());
    (number.is_finite() || (number.is_infinite() && !has_digits())).then_some(number)
}

/// Rounds a number to its type.
pub(crate) fn fit_float(ty: &Type, number: f64) -> Result<f64, Invalid> {
    let rounded = match ty {
        Type::F32 => f64::from(number as f32),
        _ => number,
    };
    (rounded.is_finite() == number.is_finite())
        .then_some(rounded)
        .ok_or_else(|| Invalid::must_be("a number in range"))
}

/// Refuses a whole number whose digits a float of this type would change. Everything else passes.
pub(crate) fn check_digits(ty: &Type, bytes: &[u8]) -> Result<(), Invalid> {
    let text = || str::from_utf8(bytes).unwrap_or_default();
    let (name, digits) = match ty {
        Type::F32 if !fits_f32(text()) => ("f32", 6),
        Type::F64 if !fits_f64(text()) => ("f64", 15),
        _ => return Ok(()),
    };
    Err(Invalid::new(format!(
        "is a whole number that an {name} cannot hold exactly; round it to {digits} significant digits, or use an integer or a decimal type"
    )))
}

/// Reads a date, or nanoseconds since the Unix epoch.
fn parse_date(text: &str) -> Option<u64> {
    match parse_integer(text.as_bytes()) {
        Some(nanos) => u64::try_from(i64::try_from(nanos).ok()?).ok(),
        None if time::has_offset(text) => time::parse_date(text),
        None => time::parse_utc_date(text),
    }
}

/// Accepts the usual arguments without parsing them. Those that it does not accept need [`check_argument`].
#[inline]
pub(crate) fn is_plainly_valid(ty: &Type, bytes: &[u8]) -> bool {
    let digits_max = match ty {
        Type::Bytes => return true,
        Type::Text => return is_ascii(bytes),
        Type::U8 | Type::I8 => 2,
        Type::U16 | Type::I16 => 4,
        Type::U32 | Type::I32 => 9,
        Type::U64 | Type::I64 => 18,
        _ => return false,
    };
    bytes.len() <= digits_max
        && !matches!(bytes, [] | [b'0', _, ..])
        && bytes.iter().all(u8::is_ascii_digit)
}

/// Checks a scalar argument of a resolved type. Returns what the guest gets instead, if anything.
pub(crate) fn check_argument(ty: &Type, bytes: &[u8]) -> Result<Option<Vec<u8>>, Invalid> {
    let text = || str::from_utf8(bytes).ok();
    let instead = |canonical: Option<String>| {
        let canonical = canonical.ok_or_else(|| mismatch(ty))?;
        Ok((canonical.as_bytes() != bytes).then(|| canonical.into_bytes()))
    };
    match ty {
        Type::Time => text().ok_or_else(not_a_time).and_then(check_time),
        // Before cluster version 13, an argument may be longer than a duration that is stored.
        Type::Duration => text()
            .and_then(time::parse_duration)
            .map(|_| None)
            .ok_or_else(|| mismatch(ty)),
        Type::Timestamp => {
            let unix_ns = text().and_then(calendar::parse_timestamp);
            instead(unix_ns.map(calendar::show_timestamp))
        }
        Type::Decimal(scale) => {
            let units = text().and_then(|text| decimal::parse(text, *scale));
            instead(units.map(|units| decimal::show(units, *scale)))
        }
        Type::Uuid => instead(text().and_then(uuid::parse).as_ref().map(uuid::show)),
        _ => parse(ty, bytes, Dates::default()).map(|_| None),
    }
}

fn check_time(text: &str) -> Result<Option<Vec<u8>>, Invalid> {
    if let Some(date) = parse_date(text) {
        return Ok(time::has_offset(text).then(|| time::show_date(date).into_bytes()));
    }
    let span = text.strip_prefix('-').unwrap_or(text);
    let is_relative = text == "now" || time::parse_duration(span).is_some();
    is_relative.then_some(None).ok_or_else(not_a_time)
}

fn not_a_time() -> Invalid {
    Invalid::must_be("a time: now, -5m, 2025-01-31T12:00:00Z, or nanoseconds since the Unix epoch")
}

impl Codec<'_> {
    /// Refuses a time or a duration whose syntax is right, but which its type cannot hold.
    pub(crate) fn check_exact(&self, ty: &Type, bytes: &[u8]) -> Result<(), Invalid> {
        let text = || str::from_utf8(bytes).unwrap_or_default();
        match (ty, self.exact_at) {
            (Type::Time, Some(now)) if !is_exact_time(text(), self.dates, now) => Err(mismatch(ty)),
            (Type::Duration, Some(_)) if duration_ns(text()).is_none() => {
                Err(Invalid::must_be("a duration of at most 584 years"))
            }
            _ => Ok(()),
        }
    }
}

fn is_exact_time(text: &str, dates: Dates, now: u64) -> bool {
    // An argument and typed JSON have different parsers.
    let date = time::exactly(text, |text| {
        time::parse_date(text).or_else(|| parse_date(text))
    });
    if let Some(date) = date {
        return dates.has_time(date) && !calendar::would_be_rounded(text);
    }
    let time = match text.strip_prefix('-') {
        Some(ago) => duration_ns(ago).and_then(|ago| now.checked_sub(ago)),
        None if text == "now" => Some(now),
        None => duration_ns(text).and_then(|ahead| now.checked_add(ahead)),
    };
    time.is_some()
}

fn duration_ns(text: &str) -> Option<u64> {
    time::parse_duration(text)?.as_nanos().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plainly_valid_argument_passes_the_full_check() {
        use Type::{I8, I16, I32, I64, Text, U8, U16, U32, U64};
        for ty in [I8, I16, I32, I64, Text, U8, U16, U32, U64] {
            assert!(is_plainly_valid(&ty, b"10"));
            for length in 1..40 {
                for (place, byte) in
                    (0..length).flat_map(|place| b"09-\x80".map(|byte| (place, byte)))
                {
                    let mut bytes = vec![b'9'; length];
                    bytes[place] = byte;
                    if is_plainly_valid(&ty, &bytes) {
                        assert!(
                            matches!(check_argument(&ty, &bytes), Ok(None)),
                            "{ty:?} {bytes:?}"
                        );
                    }
                }
            }
        }
    }
}
