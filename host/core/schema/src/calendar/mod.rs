//! Timestamps and calendar dates as text. The host, the Rust client and the tools read dates only here.
//!
//! [`parse_date_time`] reads RFC 3339, and other spellings are rewritten for it. Only [`spreadsheet`] returns the parts of a
//! date, because their order depends on the rest of a file.
//!
//! It must not know the correction of the cluster's clock, which never applies to them.

pub mod spreadsheet;

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use ::time::OffsetDateTime;
use ::time::format_description::well_known::Rfc3339;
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

/// The first day of the month, quarter or year that contains `day`, if `months` is 1, 3 or 12. Days count from 1970-01-01.
pub fn first_of_months(day: i128, months: u8) -> Option<i128> {
    let epoch = OffsetDateTime::UNIX_EPOCH.date();
    let date = epoch + ::time::Duration::days(DATES.contains(&day).then_some(day as i64)?);
    let month = date
        .month()
        .nth_prev((u8::from(date.month()) - 1).checked_rem(months)?);
    let first = ::time::Date::from_calendar_date(date.year(), month, 1).ok()?;
    Some((first - epoch).whole_days().into())
}

/// One of [`TIMESTAMPS`] in RFC 3339: in UTC, with nine decimals.
pub(crate) fn digits(unix_ns: i128) -> [u8; 30] {
    let days = unix_ns.div_euclid(DAY_NS);
    let date = OffsetDateTime::UNIX_EPOCH.date() + ::time::Duration::days(days as i64);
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

/// Reads RFC 3339 with any offset. Any character may stand for the `T`.
///
/// What it accepts is replicated. jiff cannot take its place: it accepts more forms, and lacks the last day of the year 9999.
pub fn parse_date_time(text: &str) -> Option<OffsetDateTime> {
    OffsetDateTime::parse(text, &Rfc3339).ok()
}

/// Reads RFC 3339 with any offset, as nanoseconds since the Unix epoch.
pub fn parse_rfc3339(text: &str) -> Option<i128> {
    parse_date_time(text).map(OffsetDateTime::unix_timestamp_nanos)
}

/// Reads RFC 3339 that has a `T` and ends with `Z` or `+00:00`, as the time since the Unix epoch.
pub fn parse_utc(text: &str) -> Option<Duration> {
    let is_utc = text.ends_with('Z') || text.ends_with("+00:00");
    parse_lenient_utc(text).filter(|_| is_utc && text.as_bytes()[10] == b'T')
}

/// Reads a time in UTC as the SDK does, as the time since the Unix epoch. The `Z` is optional, and a space may stand for the `T`.
///
/// What it accepts is replicated, so it keeps the SDK's oddities: second 60 counts as 59, and some bytes at the end are ignored.
pub(crate) fn parse_lenient_utc(text: &str) -> Option<Duration> {
    let (head, rest) = text.as_bytes().split_first_chunk::<19>()?;
    let decimals: &[u8] = match rest {
        [b'.', decimals @ .., b'+', _, _, _, _, _]
        | [b'.', decimals @ .., b'Z']
        | [b'.', decimals @ ..] => decimals,
        [] | b"+00:00" => &[],
        [b'Z', ignored @ ..] if ignored.len() <= 5 => &[],
        _ => return None,
    };
    if !matches!(head[10], b'T' | b' ') || !decimals.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let mut strict = *b"0000-00-00T00:00:00.000000000Z";
    strict[..19].copy_from_slice(head);
    if head.ends_with(b"60") {
        strict[17..19].copy_from_slice(b"59");
    }
    let count = decimals.len().min(9);
    strict[20..20 + count].copy_from_slice(&decimals[..count]);
    parse_since_epoch(str::from_utf8(&strict).ok()?)
}

fn parse_since_epoch(text: &str) -> Option<Duration> {
    let at = parse_date_time(text)?;
    let seconds = at.unix_timestamp().try_into().ok()?;
    Some(Duration::new(seconds, at.nanosecond()))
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
    let words: Vec<_> = text.split([' ', '-']).filter(|it| !it.is_empty()).collect();
    let ([_, day, month, year, clock, "GMT"] | [_, month, day, clock, year]) = words[..] else {
        return None;
    };
    let year = match year.parse::<u16>().ok()? {
        short @ 0..70 => 2000 + short,
        short @ 70..100 => 1900 + short,
        year => year,
    };
    let month = spreadsheet::month(month)?;
    let since_epoch = parse_since_epoch(&format!("{year}-{month:02}-{day:0>2}T{clock}Z"))?;
    // Writing it again checks the weekday, the padding and the case.
    let at = date(1970, 1, 1).at(0, 0, 0, 0) + since_epoch;
    let fits = |format: &str| strtime::format(format, at).is_ok_and(|it| it == text);
    FORMATS
        .into_iter()
        .any(fits)
        .then(|| SystemTime::UNIX_EPOCH + since_epoch)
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
    fn each_spelling_is_read_only_where_it_is_allowed() {
        type Reader = fn(&str) -> Option<i128>;
        let readers: [(&str, Reader); 6] = [
            ("rfc", parse_rfc3339),
            ("stored", parse_timestamp),
            ("typed", parse_instant),
            ("utc", |text| Some(parse_utc(text)?.as_nanos() as i128)),
            ("sdk", |text| {
                Some(parse_lenient_utc(text)?.as_nanos() as i128)
            }),
            ("sheet", |text| {
                use spreadsheet::Part::{Month, Short, Year};
                let written = spreadsheet::parse(text)?;
                let ([Year(year), Short(month), Short(day)]
                | [Month(month), Short(day), Year(year)]) = written.parts
                else {
                    return None;
                };
                let midnight = spreadsheet::days(year, month, day)? * 86_400
                    - written.offset_seconds.unwrap_or(0);
                Some(i128::from(midnight) * spreadsheet::SECOND_NS + written.time_ns)
            }),
        ];
        for (text, accepting) in [
            ("2024-02-29T00:00:00Z", "rfc stored typed utc sdk sheet"),
            ("2024-02-29 00:00:00+00:00", "rfc stored typed sdk sheet"),
            ("2024-02-28T19:00:00-05:00", "rfc stored typed sheet"),
            ("2024-02-29t00:00:00z", "rfc stored typed sheet"),
            ("2024-02-29_00:00:00Z", "rfc"),
            ("2024-02-29T00:00:00.0000000001Z", "rfc utc sdk"),
            ("2024-02-29 00:00:00", "typed sdk sheet"),
            ("2024-02-29 01:00+01", "typed sheet"),
            ("2024-02-29", "typed sheet"),
            ("Feb 29, 2024 12:00 AM", "sheet"),
            ("2023-02-29T00:00:00Z", ""),
            ("2024-02-28T24:00:00Z", ""),
            ("", ""),
        ] {
            for (name, read) in readers {
                let wanted = accepting.contains(name).then_some(19_782 * DAY_NS);
                assert_eq!(read(text), wanted, "{name}: {text}");
            }
        }
    }

    #[test]
    fn times_in_utc_are_read_as_the_sdk_reads_them() {
        let check = |text: &str| {
            let ours = [parse_lenient_utc(text), parse_utc(text)];
            let ours = ours.map(|since| Some(SystemTime::UNIX_EPOCH + since?));
            assert_eq!(ours[0], humantime::parse_rfc3339_weak(text).ok(), "{text}");
            assert_eq!(ours[1], humantime::parse_rfc3339(text).ok(), "{text}");
        };
        for head in [
            "1970-01-01T00:00:00",
            "2000-02-29 12:30:60",
            "9999-12-31T23:59:60",
        ] {
            for end in ["Z123456", "+00:00Z", ".5+00:00Z", ".+01:00", ".1234567891Z"] {
                let whole = [head, end].concat();
                for length in 0..=whole.len() {
                    check(&whole[..length]);
                    for at in 0..length {
                        for other in "01369-+:. TtZzé".chars() {
                            check(&format!(
                                "{}{other}{}",
                                &whole[..at],
                                &whole[at + 1..length]
                            ));
                        }
                    }
                }
            }
        }
    }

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
            let wanted = seconds.map(|it| SystemTime::UNIX_EPOCH + Duration::from_secs(it));
            assert_eq!(parse_http_date(text), wanted, "{text}");
        }
    }
}
