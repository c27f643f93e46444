//! Times and durations as text.

use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

use crate::calendar::{parse_lenient_utc, parse_rfc3339};

/// The nanoseconds to add to a time of the cluster's clock for its date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dates(pub i64);

impl Dates {
    /// The date of a time of the cluster's clock, in nanoseconds since the Unix epoch.
    pub fn date(self, time_ns: u64) -> u64 {
        time_ns.saturating_add_signed(self.0)
    }

    /// The date of a time, in RFC 3339.
    pub(crate) fn show(self, time_ns: u64) -> String {
        show_date(time_ns.saturating_add_signed(self.0))
    }

    /// Whether the clock has a time with this date. The first and the last date stand for "always" and "never", so they
    /// fit with any correction.
    pub(crate) fn has_time(self, date_ns: u64) -> bool {
        matches!(date_ns, 0 | u64::MAX) || date_ns.checked_sub_signed(self.0).is_some()
    }

    /// The time that has this date.
    pub(crate) fn time_of(self, date_ns: u64) -> u64 {
        date_ns.saturating_add_signed(self.0.saturating_neg())
    }
}

/// RFC 3339 in UTC, with nine decimals or none.
pub fn show_date(date_ns: u64) -> String {
    humantime::format_rfc3339(SystemTime::UNIX_EPOCH + Duration::from_nanos(date_ns)).to_string()
}

/// Reads RFC 3339 with any offset, from 1970 on. Dates after the year 2554 become the latest time: see [`exactly`].
pub(crate) fn parse_date(text: &str) -> Option<u64> {
    let nanos = parse_rfc3339(text)?;
    (nanos >= 0).then(|| u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Reads a date in UTC as the SDK does. Dates after the year 2554 become the latest time.
pub(crate) fn parse_utc_date(text: &str) -> Option<u64> {
    let nanos = parse_lenient_utc(text)?.as_nanos();
    Some(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Reads a date that is to be stored: one after the latest time is refused, and does not become that time.
pub(crate) fn exactly(text: &str, parse: fn(&str) -> Option<u64>) -> Option<u64> {
    parse(text).filter(|date| *date < u64::MAX || text == show_date(u64::MAX))
}

/// Whether a date ends with an offset that [`parse_utc_date`] would refuse or, after decimals, ignore.
pub(crate) fn has_offset(text: &str) -> bool {
    matches!(text.as_bytes(), [.., b'+' | b'-', _, _, b':', _, _]) && !text.ends_with("+00:00")
}

/// Reads a duration such as `1h30m`.
///
/// `humantime` panics if a sum of terms reaches exactly 2^64 seconds, so it gets one term at a time.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut sum = Duration::ZERO;
    let mut rest = text;
    loop {
        let Some(unit) = rest.find(char::is_alphabetic) else {
            return (text == "0").then_some(sum);
        };
        let next = rest[unit..].find(|c: char| c.is_ascii_digit());
        let (term, after) = rest.split_at(next.map_or(rest.len(), |next| unit + next));
        sum = sum.checked_add(humantime::parse_duration(term).ok()?)?;
        if after.is_empty() {
            return Some(sum);
        }
        rest = after;
    }
}

/// A duration as one word, in units that always have the same length.
pub(crate) fn show_duration(mut nanos: u64) -> String {
    const UNITS: [(&str, u64); 6] = [
        ("h", 3_600_000_000_000),
        ("m", 60_000_000_000),
        ("s", 1_000_000_000),
        ("ms", 1_000_000),
        ("us", 1_000),
        ("ns", 1),
    ];
    if nanos == 0 {
        return "0s".into();
    }
    let mut text = String::new();
    for (unit, length) in UNITS {
        if nanos >= length {
            // Writing to a string cannot fail.
            let _ = write!(text, "{}{unit}", nanos / length);
            nanos %= length;
        }
    }
    text
}
