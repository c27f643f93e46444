//! Time: points on the cluster's clock, and their dates.

use core::fmt;
use core::ops::{Add, AddAssign, Sub, SubAssign};
use core::time::Duration;
use std::time::SystemTime;

use crate::bindings::hostd::plugin::clock;
use crate::bindings::system::wasi::clocks::{monotonic_clock, wall_clock};

/// A point on the cluster's clock, which measures elapsed time: a deadline in one minute ends after one minute, even if a
/// machine's clock is set meanwhile.
///
/// For the date in UTC use [`View::date`](crate::View::date). In most clusters the nanoseconds are the same, but not if
/// clocks were wrong when the cluster was founded. Times that are shown, or taken as arguments, are dates already.
///
/// Its date moves when the clock is corrected, so store dates as a [`Timestamp`](crate::Timestamp).
///
/// Its range is the years 1970 to 2554. If adding or subtracting a duration leaves it, the command panics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

/// The panic for a date that is no [`Time`].
pub(crate) const OUT_OF_RANGE: &str =
    "a Time must be in the years 1970 to 2554; use a Timestamp for dates";

#[cold]
#[track_caller]
fn overflowed() -> ! {
    panic!(
        "a Time must be in the years 1970 to 2554; use checked_add or saturating_add, or the same for sub"
    )
}

impl Time {
    /// The earliest time: the Unix epoch.
    pub const EPOCH: Time = Time(0);
    /// The latest time.
    pub const MAX: Time = Time(u64::MAX);

    /// The time of the running command.
    pub(crate) fn now() -> Self {
        Time(clock::now())
    }

    /// The latest time that it can be. In a read it may be later than [`Time::now`], but costs less.
    pub(crate) fn latest() -> Self {
        Time(monotonic_clock::now())
    }

    /// What to add to a time for its date.
    pub(crate) fn date_offset() -> i64 {
        // Unit tests run without a host.
        if !cfg!(target_family = "wasm") {
            return 0;
        }
        let date = wall_clock::now();
        let nanos = date.seconds.saturating_mul(1_000_000_000);
        let nanos = nanos.saturating_add(date.nanoseconds.into());
        nanos.wrapping_sub(clock::now()) as i64
    }

    /// The time that has this date, given the [`Time::date_offset`]. The first and the last date stand for "always" and
    /// "never", so they fit with any offset.
    pub(crate) fn of_date(date: Duration, offset: i64) -> Option<Self> {
        let date = u64::try_from(date.as_nanos()).ok()?;
        let end = matches!(date, 0 | u64::MAX).then_some(date);
        date.checked_sub_signed(offset).or(end).map(Time)
    }

    /// Its date as the time since the Unix epoch, in UTC.
    pub(crate) fn date(self, offset: i64) -> Duration {
        Duration::from_nanos(self.0.saturating_add_signed(offset))
    }

    /// A time in nanoseconds since the Unix epoch.
    pub const fn from_nanos(nanos: u64) -> Self {
        Time(nanos)
    }

    /// A time in milliseconds since the Unix epoch.
    ///
    /// # Panics
    /// After the year 2554.
    pub const fn from_millis(millis: u64) -> Self {
        Time(millis.checked_mul(1_000_000).expect(OUT_OF_RANGE))
    }

    /// A time in seconds since the Unix epoch.
    ///
    /// # Panics
    /// After the year 2554.
    pub const fn from_secs(secs: u64) -> Self {
        Time(secs.checked_mul(1_000_000_000).expect(OUT_OF_RANGE))
    }

    /// Nanoseconds since the Unix epoch.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Whole milliseconds since the Unix epoch.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Whole seconds since the Unix epoch.
    pub const fn as_secs(self) -> u64 {
        self.0 / 1_000_000_000
    }

    /// `None` after the year 2554.
    pub fn checked_add(self, duration: Duration) -> Option<Time> {
        self.0
            .checked_add(duration.as_nanos().try_into().ok()?)
            .map(Time)
    }

    /// `None` before the year 1970.
    pub fn checked_sub(self, duration: Duration) -> Option<Time> {
        self.0
            .checked_sub(duration.as_nanos().try_into().ok()?)
            .map(Time)
    }

    /// Stops at [`Time::MAX`], which never comes.
    #[must_use]
    pub fn saturating_add(self, duration: Duration) -> Time {
        self.checked_add(duration).unwrap_or(Time::MAX)
    }

    /// Stops at [`Time::EPOCH`], which has always passed.
    #[must_use]
    pub fn saturating_sub(self, duration: Duration) -> Time {
        self.checked_sub(duration).unwrap_or(Time::EPOCH)
    }

    /// How long after `earlier` this is; zero when it is not after it.
    pub const fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// The nanoseconds as which a duration is stored. It panics if they do not fit, which undoes the command.
pub(crate) fn stored_nanos(duration: Duration) -> u64 {
    let Ok(nanos) = duration.as_nanos().try_into() else {
        panic!("a Duration of more than 584 years cannot be stored; use an Option for \"forever\"");
    };
    nanos
}

impl Add<Duration> for Time {
    type Output = Time;

    #[track_caller]
    fn add(self, duration: Duration) -> Time {
        match self.checked_add(duration) {
            Some(sum) => sum,
            None => overflowed(),
        }
    }
}

impl AddAssign<Duration> for Time {
    #[track_caller]
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Time {
    type Output = Time;

    #[track_caller]
    fn sub(self, duration: Duration) -> Time {
        match self.checked_sub(duration) {
            Some(difference) => difference,
            None => overflowed(),
        }
    }
}

impl SubAssign<Duration> for Time {
    #[track_caller]
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for Time {
    type Output = Duration;

    /// As [`Time::since`].
    fn sub(self, earlier: Time) -> Duration {
        self.since(earlier)
    }
}

impl fmt::Display for Time {
    /// Its date in UTC, as in RFC 3339: `2025-01-31T17:00:00.000000001Z`. Commands take it as an argument.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = SystemTime::UNIX_EPOCH + self.date(Self::date_offset());
        humantime::format_rfc3339_nanos(date).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saturating_arithmetic_stops_at_the_ends() {
        let second = Duration::from_secs(1);
        assert_eq!(Time::from_secs(2) - second, Time::from_secs(1));
        assert_eq!(Time::EPOCH.saturating_sub(second), Time::EPOCH);
        assert_eq!(Time::MAX.saturating_add(second), Time::MAX);
        assert_eq!(Time::from_secs(3) - Time::from_secs(1), second * 2);
        assert_eq!(Time::from_secs(1) - Time::from_secs(3), Duration::ZERO);
    }

    #[test]
    fn a_value_that_does_not_fit_is_not_replaced_by_the_nearest() {
        use crate::state::EncodeValue as _;
        use crate::table::KeyField as _;
        use crate::{Value as _, View};

        const SECOND: Duration = Duration::from_secs(1);
        assert_eq!(Time::MAX.checked_add(SECOND), None);
        assert_eq!(Time::EPOCH.checked_sub(SECOND), None);
        let attempts: [fn(); 7] = [
            || _ = Time::from_secs(u64::MAX),
            || _ = Time::from_millis(u64::MAX),
            || _ = View::new().time_of(Duration::MAX),
            || _ = View::new().time_at(SystemTime::UNIX_EPOCH - SECOND),
            || Duration::MAX.encode(&mut Vec::new()),
            || Duration::MAX.write_key(&mut Vec::new()),
            || Duration::MAX.encode_value(&mut Vec::new()),
        ];
        assert_eq!(
            attempts.map(|attempt| std::panic::catch_unwind(attempt).is_err()),
            [true; 7]
        );
    }

    #[test]
    fn a_date_is_a_time_plus_the_offset() {
        let time = Time::from_secs(100);
        let date = time.date(-40_000_000_000);
        assert_eq!(date, Duration::from_mins(1));
        assert_eq!(Time::of_date(date, -40_000_000_000), Some(time));
        assert_eq!(Time::of_date(date, 70_000_000_000), None);
        assert_eq!(Time::of_date(Duration::ZERO, 1), Some(Time::EPOCH));
    }

    #[test]
    fn units_round_down() {
        let time = Time::from_nanos(1_999_999_999);
        assert_eq!((time.as_secs(), time.as_millis()), (1, 1_999));
    }

    #[test]
    fn times_are_shown_as_dates() {
        for (seconds, shown) in [
            (0, "1970-01-01T00:00:00"),
            (951_782_399, "2000-02-28T23:59:59"),
            (951_782_400, "2000-02-29T00:00:00"),
            (1_735_689_599, "2024-12-31T23:59:59"),
            (1_740_787_200, "2025-03-01T00:00:00"),
            (4_107_542_400, "2100-03-01T00:00:00"),
        ] {
            let time = Time::from_nanos(seconds * 1_000_000_000 + 5);
            assert_eq!(time.to_string(), format!("{shown}.000000005Z"));
        }
        assert_eq!(Time::MAX.to_string(), "2554-07-21T23:34:33.709551615Z");
    }
}
