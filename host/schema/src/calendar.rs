//! Timestamps and calendar dates as text.
//!
//! It must not know the correction of the cluster's clock, which never applies to them.

use std::ops::RangeInclusive;

use ::time::format_description::well_known::Rfc3339;
use ::time::{Duration, OffsetDateTime};

pub(crate) const DAY_NS: i128 = 86_400_000_000_000;

/// 0001-01-01 to 9999-12-31, in days since 1970-01-01.
pub(crate) const DATES: RangeInclusive<i128> = -719_162..=2_932_896;

/// All instants of [`DATES`] in UTC, in nanoseconds since the Unix epoch.
pub(crate) const TIMESTAMPS: RangeInclusive<i128> =
    *DATES.start() * DAY_NS..=(*DATES.end() + 1) * DAY_NS - 1;

/// One of [`TIMESTAMPS`] in RFC 3339: in UTC, with the fewest of 0, 3, 6 or 9 decimals that are exact.
pub(crate) fn show_timestamp(unix_ns: i128) -> String {
    let digits = digits(unix_ns);
    let mut decimals = &digits[19..29];
    while let Some(fewer) = decimals
        .strip_suffix(b"000")
        .or(decimals.strip_suffix(b"."))
    {
        decimals = fewer;
    }
    [
        &*String::from_utf8_lossy(&digits[..19 + decimals.len()]),
        "Z",
    ]
    .concat()
}

/// One of [`DATES`] as `YYYY-MM-DD`.
pub(crate) fn show_date(days: i128) -> String {
    String::from_utf8_lossy(&digits(days * DAY_NS)[..10]).into()
}

/// One of [`TIMESTAMPS`] in RFC 3339: in UTC, with nine decimals.
pub(crate) fn digits(unix_ns: i128) -> [u8; 30] {
    let days = unix_ns.div_euclid(DAY_NS);
    let date = OffsetDateTime::UNIX_EPOCH.date() + Duration::days(days as i64);
    let (year, month, day) = date.to_calendar_date();
    let nanos = (unix_ns - days * DAY_NS) as u64;
    let seconds = nanos / 1_000_000_000;
    let mut text = *b"0000-00-00T00:00:00.000000000Z";
    let mut put = |place: std::ops::Range<usize>, mut number: u64| {
        for digit in text[place].iter_mut().rev() {
            *digit += (number % 10) as u8;
            number /= 10;
        }
    };
    put(0..4, year as u64);
    put(5..7, u8::from(month).into());
    put(8..10, day.into());
    put(11..13, seconds / 3600);
    put(14..16, seconds / 60 % 60);
    put(17..19, seconds % 60);
    put(20..29, nanos);
    text
}

/// Reads RFC 3339 with any offset.
pub(crate) fn parse_timestamp(text: &str) -> Option<i128> {
    // The library takes any character for the `T`.
    if !matches!(text.as_bytes().get(10)?, b'T' | b't' | b' ') || would_be_rounded(text) {
        return None;
    }
    let at = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Some(at.unix_timestamp_nanos()).filter(|unix_ns| TIMESTAMPS.contains(unix_ns))
}

/// Reads `YYYY-MM-DD`.
pub(crate) fn parse_date(text: &str) -> Option<i128> {
    let mut midnight = *b"0000-00-00T00:00:00Z";
    *midnight.first_chunk_mut::<10>()? = text.as_bytes().try_into().ok()?;
    Some(parse_timestamp(str::from_utf8(&midnight).ok()?)? / DAY_NS)
}

/// Whether RFC 3339 has a leap second or a fraction of a nanosecond, for which parsers return a neighbouring instant.
pub(crate) fn would_be_rounded(text: &str) -> bool {
    match text.as_bytes().get(16..) {
        Some([b':', b'6', ..]) => true,
        Some([b':', _, _, b'.', rest @ ..]) => {
            let decimals = rest.iter().take_while(|byte| byte.is_ascii_digit());
            decimals.skip(9).any(|digit| *digit != b'0')
        }
        _ => false,
    }
}
