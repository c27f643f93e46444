//! Timestamps and calendar dates as text.
//!
//! It must not know the correction of the cluster's clock, which never applies to them.

use std::ops::RangeInclusive;

use ::time::format_description::well_known::Rfc3339;
use ::time::{Duration, OffsetDateTime};

const DAY_NS: i128 = 86_400_000_000_000;

/// 0001-01-01 to 9999-12-31, in days since 1970-01-01.
pub(crate) const DATES: RangeInclusive<i128> = -719_162..=2_932_896;

/// All instants of [`DATES`] in UTC, in nanoseconds since the Unix epoch.
pub(crate) const TIMESTAMPS: RangeInclusive<i128> =
    *DATES.start() * DAY_NS..=(*DATES.end() + 1) * DAY_NS - 1;

/// One of [`TIMESTAMPS`] in RFC 3339: in UTC, with the fewest of 0, 3, 6 or 9 decimals that are exact.
pub(crate) fn show_timestamp(unix_ns: i128) -> String {
    let at = ::time::Time::MIDNIGHT + Duration::nanoseconds(unix_ns.rem_euclid(DAY_NS) as i64);
    let (hour, minute, second, nanos) = at.as_hms_nano();
    let decimals = format!(".{nanos:09}");
    let decimals = decimals.trim_end_matches("000").trim_end_matches('.');
    let date = show_date(unix_ns.div_euclid(DAY_NS));
    format!("{date}T{hour:02}:{minute:02}:{second:02}{decimals}Z")
}

/// One of [`DATES`] as `YYYY-MM-DD`.
pub(crate) fn show_date(days: i128) -> String {
    let date = OffsetDateTime::UNIX_EPOCH.date() + Duration::days(days as i64);
    let (year, month, day) = date.to_calendar_date();
    format!("{year:04}-{:02}-{day:02}", u8::from(month))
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
    let midnight = (text.len() == 10).then(|| format!("{text}T00:00:00Z"))?;
    Some(parse_timestamp(&midnight)? / DAY_NS)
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
