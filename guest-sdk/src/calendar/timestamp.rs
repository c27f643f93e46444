//! Instants in UTC.

use core::fmt;
use core::time::Duration;

use super::{Date, put_digits, take_field, take_number};
use crate::Time;

const SECOND_NS: i128 = 1_000_000_000;
const DAY_SECS: i64 = 86_400;
const DAY_NS: i128 = DAY_SECS as i128 * SECOND_NS;

/// An instant of the years 1 to 9999, exact to the nanosecond: when an order was placed, when a flight departs.
///
/// Unlike a [`Time`], it keeps its date when the cluster's clock is corrected. [`View::timestamp`](crate::View::timestamp)
/// is that of the command.
///
/// Its text is RFC 3339. It is read with any offset, and shown in UTC with 0, 3, 6 or 9 decimals. There are no leap seconds.
///
/// ```
/// use hostd_sdk::{Date, Timestamp};
///
/// let at: Timestamp = "2040-06-01T11:00:00+02:00".parse()?;
/// assert_eq!(at.to_string(), "2040-06-01T09:00:00Z");
/// assert_eq!(Some(at.date()), Date::new(2040, 6, 1));
/// # Ok::<(), hostd_sdk::Rejection>(())
/// ```
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(i128);

impl Timestamp {
    /// The first instant of the year 1.
    pub const MIN: Timestamp = Date::MIN.start();
    /// The Unix epoch, which is the default.
    pub const EPOCH: Timestamp = Timestamp(0);
    /// The last nanosecond of the year 9999.
    pub const MAX: Timestamp = Timestamp(Date::MAX.start().0 + DAY_NS - 1);

    /// Every time fits, with any offset.
    pub(super) fn of_time(time: Time, date_offset: i64) -> Self {
        Timestamp(i128::from(time.as_nanos()) + i128::from(date_offset))
    }

    /// From nanoseconds since the Unix epoch; `None` outside the range.
    pub const fn from_unix_nanos(nanos: i128) -> Option<Self> {
        if Self::MIN.0 <= nanos && nanos <= Self::MAX.0 {
            Some(Timestamp(nanos))
        } else {
            None
        }
    }

    /// From milliseconds since the Unix epoch; `None` outside the range.
    pub const fn from_unix_millis(millis: i64) -> Option<Self> {
        Self::from_unix_nanos(millis as i128 * 1_000_000)
    }

    /// From seconds since the Unix epoch; `None` outside the range.
    pub const fn from_unix_secs(secs: i64) -> Option<Self> {
        Self::from_unix_nanos(secs as i128 * SECOND_NS)
    }

    /// Nanoseconds since the Unix epoch, negative before it.
    pub const fn unix_nanos(self) -> i128 {
        self.0
    }

    /// Milliseconds since the Unix epoch, rounded towards the past.
    pub const fn unix_millis(self) -> i64 {
        self.unix_secs() * 1_000 + (self.nanosecond() / 1_000_000) as i64
    }

    /// Seconds since the Unix epoch, rounded towards the past.
    pub const fn unix_secs(self) -> i64 {
        // 10^9 is a multiple of 2^9. The shift avoids a division with 128 bits, which WebAssembly does not have.
        ((self.0 >> 9) as i64).div_euclid((SECOND_NS >> 9) as i64)
    }

    /// Its day in UTC.
    pub const fn date(self) -> Date {
        Date(self.unix_secs().div_euclid(DAY_SECS) as i32)
    }

    /// Its hour in UTC, from 0 to 23.
    pub const fn hour(self) -> u8 {
        (self.unix_secs().rem_euclid(DAY_SECS) / 3_600) as u8
    }

    /// Its minute in UTC, from 0 to 59.
    pub const fn minute(self) -> u8 {
        (self.unix_secs().rem_euclid(3_600) / 60) as u8
    }

    /// From 0 to 59.
    pub const fn second(self) -> u8 {
        self.unix_secs().rem_euclid(60) as u8
    }

    /// The nanoseconds after its whole second.
    pub const fn nanosecond(self) -> u32 {
        (self.0 - self.unix_secs() as i128 * SECOND_NS) as u32
    }

    /// `None` after the year 9999.
    pub const fn checked_add(self, duration: Duration) -> Option<Self> {
        Self::from_unix_nanos(self.0 + duration.as_nanos().cast_signed())
    }

    /// `None` before the year 1.
    pub const fn checked_sub(self, duration: Duration) -> Option<Self> {
        Self::from_unix_nanos(self.0 - duration.as_nanos().cast_signed())
    }

    /// How long after `earlier` this is; `None` if it is before it.
    pub fn duration_since(self, earlier: Timestamp) -> Option<Duration> {
        let span = Timestamp(self.0 - earlier.0);
        Some(Duration::new(
            span.unix_secs().try_into().ok()?,
            span.nanosecond(),
        ))
    }

    pub(super) fn from_text(mut text: &[u8]) -> Option<Self> {
        let text = &mut text;
        let date = Date::from_text(text.split_off(..10)?)?;
        let hour = take_field(text, b"Tt ")?;
        let local = date.at(hour, take_field(text, b":")?, take_field(text, b":")?)?;
        let nanos = take_fraction(text)?;
        Self::from_unix_nanos(local.0 + i128::from(nanos) - i128::from(offset_ns(text)?))
    }
}

impl Date {
    /// Its first instant in UTC.
    pub const fn start(self) -> Timestamp {
        Timestamp(self.0 as i128 * DAY_NS)
    }

    /// A time of this day in UTC; `None` if there is no such time.
    pub const fn at(self, hour: u8, minute: u8, second: u8) -> Option<Timestamp> {
        if hour > 23 || minute > 59 || second > 59 {
            return None;
        }
        let in_day = hour as i64 * 3_600 + minute as i64 * 60 + second as i64;
        Timestamp::from_unix_secs(self.0 as i64 * DAY_SECS + in_day)
    }
}

/// Takes the decimals of a second off the front, if there are any. `None` unless they are whole nanoseconds.
fn take_fraction(text: &mut &[u8]) -> Option<u32> {
    let Some(rest) = text.strip_prefix(b".") else {
        return Some(0);
    };
    *text = rest;
    let count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let used = count.clamp(1, 9);
    let nanos = take_number(text, used)? * 10u32.pow(9 - used as u32);
    let further = text.split_off(..count - used)?;
    further.iter().all(|digit| *digit == b'0').then_some(nanos)
}

/// Reads `Z`, or an offset such as `+02:00`.
fn offset_ns(mut text: &[u8]) -> Option<i64> {
    let sign = match text {
        b"Z" | b"z" => return Some(0),
        [b'-', ..] => -1,
        _ => 1,
    };
    let (hours, minutes) = (take_field(&mut text, b"+-")?, take_field(&mut text, b":")?);
    let offset = Date::EPOCH.at(hours, minutes, 0)?;
    text.is_empty().then_some(sign * offset.0 as i64)
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = *b"YYYY-MM-DDThh:mm:ss.nnnnnnnnnZ";
        let nanos = self.nanosecond();
        text[..10].copy_from_slice(&self.date().to_ascii());
        put_digits(self.hour().into(), &mut text[11..13]);
        put_digits(self.minute().into(), &mut text[14..16]);
        put_digits(self.second().into(), &mut text[17..19]);
        put_digits(nanos, &mut text[20..29]);
        let end = match nanos {
            0 => 19,
            _ if nanos.is_multiple_of(1_000_000) => 23,
            _ if nanos.is_multiple_of(1_000) => 26,
            _ => 29,
        };
        text[end] = b'Z';
        f.pad(str::from_utf8(&text[..=end]).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_is_exact_or_fails() {
        let (first, last, nano) = (Timestamp::MIN, Timestamp::MAX, Duration::from_nanos(1));
        let whole = last.duration_since(first).unwrap();
        assert_eq!(first.checked_add(whole), Some(last));
        assert_eq!(first.checked_add(whole + nano), None);
        assert_eq!(first.checked_sub(nano), None);
        assert_eq!(last.checked_add(Duration::MAX), None);
        let before = Timestamp::EPOCH.checked_sub(nano).unwrap();
        assert_eq!(before.duration_since(Timestamp::EPOCH), None);
        assert_eq!((before.unix_secs(), before.unix_millis()), (-1, -1));
    }
}
