//! Timestamps and calendar dates as text.
//!
//! It must not know the correction of the cluster's clock, which never applies to them.

pub mod spreadsheet;

use std::ops::RangeInclusive;
use std::time::SystemTime;

use ::time::format_description::well_known::Rfc3339;
use ::time::{Duration, OffsetDateTime};
use jiff::civil::date;
use jiff::fmt::strtime;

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

/// Reads RFC 3339 with any offset, as nanoseconds since the Unix epoch. Any character may stand for the `T`.
///
/// What it accepts is replicated. jiff cannot take its place: it accepts more forms, and lacks the last day of the year 9999.
pub fn parse_rfc3339(text: &str) -> Option<i128> {
    let at = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Some(at.unix_timestamp_nanos())
}

/// Reads the date in a header of HTTP, from 1970 on (RFC 9110, section 5.6.7).
pub fn parse_http_date(text: &str) -> Option<SystemTime> {
    const FORMATS: [&str; 4] = [
        "%a, %d %b %Y %H:%M:%S GMT",
        "%A, %d-%b-%y %H:%M:%S GMT",
        "%a %b %e %H:%M:%S %Y",
        "%a %b %d %H:%M:%S %Y",
    ];
    let text = text.is_ascii().then(|| text.trim())?;
    let at = FORMATS.into_iter().find_map(|format| {
        let mut parts = strtime::parse(format, text).ok()?;
        // Years with two digits are 1970 to 2069 here, and begin with 1969 in jiff.
        if parts.year() == Some(1969) {
            parts.set_year(Some(2069)).ok()?;
        }
        let at = parts.to_datetime().ok()?;
        // jiff also accepts other padding, other case and leap seconds.
        (strtime::format(format, at).ok()? == text).then_some(at)
    })?;
    let since_epoch = at.duration_since(date(1970, 1, 1).at(0, 0, 0, 0));
    SystemTime::UNIX_EPOCH.checked_add(since_epoch.try_into().ok()?)
}

/// Reads one of [`TIMESTAMPS`] in RFC 3339, unless it would be rounded.
pub(crate) fn parse_timestamp(text: &str) -> Option<i128> {
    if !matches!(text.as_bytes().get(10)?, b'T' | b't' | b' ') || would_be_rounded(text) {
        return None;
    }
    parse_rfc3339(text).filter(|unix_ns| TIMESTAMPS.contains(unix_ns))
}

/// Reads `YYYY-MM-DD`.
pub(crate) fn parse_date(text: &str) -> Option<i128> {
    let mut midnight = *b"0000-00-00T00:00:00Z";
    *midnight.first_chunk_mut::<10>()? = text.as_bytes().try_into().ok()?;
    Some(parse_timestamp(str::from_utf8(&midnight).ok()?)? / DAY_NS)
}

/// Reads one of [`TIMESTAMPS`] in which the time of day, the seconds or the offset may be left out.
pub(crate) fn parse_instant(text: &str) -> Option<i128> {
    let (date, rest) = text.split_at_checked(10)?;
    if rest.is_empty() {
        return Some(parse_date(date)? * DAY_NS);
    }
    parse_timestamp(text).or_else(|| {
        let rest = rest.strip_prefix(['T', 't', ' '])?;
        let zone = rest.trim_start_matches(|c| matches!(c, '0'..='9' | ':' | '.'));
        let clock = &rest[..rest.len() - zone.len()];
        let seconds = if clock.len() == 5 { ":00" } else { "" };
        let (hours, minutes) = match zone.trim() {
            "" | "Z" | "z" | "UTC" => ("+00", "00"),
            zone if zone.len() == 3 => (zone, "00"),
            zone => zone.split_once(':').or(zone.split_at_checked(3))?,
        };
        parse_timestamp(&format!("{date}T{clock}{seconds}{hours}:{minutes}"))
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_dates_have_three_exact_forms() {
        for (text, seconds) in [
            (" Sun, 06 Nov 1994 08:49:37 GMT", Some(784_111_777)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(784_111_777)),
            ("Sun Nov  6 08:49:37 1994", Some(784_111_777)),
            ("Sun Nov 06 08:49:37 1994", Some(784_111_777)),
            ("Tuesday, 01-Jan-69 00:00:00 GMT", Some(3_124_224_000)),
            ("Fri, 31 Dec 9999 23:59:59 GMT", Some(253_402_300_799)),
            ("Wed, 31 Dec 1969 23:59:59 GMT", None),
            ("Mon, 06 Nov 1994 08:49:37 GMT", None),
            ("Sun, 6 nov 1994 08:49:37 GMT", None),
            ("Sun, 06 Nov 1994 08:49:60 GMT", None),
            ("Sun, 06 Nov 1994 08:49:37 +0000", None),
        ] {
            let wanted =
                seconds.map(|it| SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(it));
            assert_eq!(parse_http_date(text), wanted, "{text}");
        }
    }
}
