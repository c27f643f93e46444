//! Days of the Gregorian calendar.

use core::fmt;

use super::{put_digits, take_field, take_number};

/// A day from 0001-01-01 to 9999-12-31 in the proleptic Gregorian calendar, without a time zone: a birthday, a due date.
/// Its text is `YYYY-MM-DD`.
///
/// ```
/// use hostd_sdk::{Date, Weekday};
///
/// let born: Date = "1965-03-14".parse()?;
/// assert_eq!((born.year(), born.weekday()), (1965, Weekday::Sunday));
/// assert_eq!(born.checked_add_days(18), Date::new(1965, 4, 1));
/// # Ok::<(), hostd_sdk::Rejection>(())
/// ```
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Date(pub(super) i32);

/// A day of the week. As a number it is that of ISO 8601: Monday is 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Weekday {
    Monday = 1,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}

impl Date {
    /// 0001-01-01.
    pub const MIN: Date = Date(-719_162);
    /// 1970-01-01, which is the default.
    pub const EPOCH: Date = Date(0);
    /// 9999-12-31.
    pub const MAX: Date = Date(2_932_896);

    /// `None` if there is no such day. Months and days begin at 1.
    pub const fn new(year: i32, month: u8, day: u8) -> Option<Self> {
        if !matches!((year, month, day), (1..=9999, 1..=12, 1..)) {
            return None;
        }
        let in_year = days_before_month(year, month) + day as i32 - 1;
        if in_year >= days_before_month(year, month + 1) {
            return None;
        }
        Some(Date(new_year(year) + in_year))
    }

    /// The date this many days after 1970-01-01; `None` outside the range.
    pub const fn from_unix_days(days: i32) -> Option<Self> {
        if Self::MIN.0 <= days && days <= Self::MAX.0 {
            Some(Date(days))
        } else {
            None
        }
    }

    /// Days since 1970-01-01, negative before it.
    pub const fn unix_days(self) -> i32 {
        self.0
    }

    /// From 1 to 9999.
    pub const fn year(self) -> i32 {
        // 400 years have 146 097 days. The estimate is right, or one too high.
        let year = (self.0 - Self::MIN.0) * 400 / 146_097 + 2;
        if new_year(year) > self.0 {
            year - 1
        } else {
            year
        }
    }

    /// From 1 to 12.
    pub const fn month(self) -> u8 {
        self.parts().1
    }

    /// The day of the month, from 1 to 31.
    pub const fn day(self) -> u8 {
        self.parts().2
    }

    /// The day of the week.
    pub const fn weekday(self) -> Weekday {
        match self.days_since(Self::MIN) % 7 {
            0 => Weekday::Monday,
            1 => Weekday::Tuesday,
            2 => Weekday::Wednesday,
            3 => Weekday::Thursday,
            4 => Weekday::Friday,
            5 => Weekday::Saturday,
            _ => Weekday::Sunday,
        }
    }

    /// The date this many days later, or earlier if they are negative; `None` outside the range.
    pub fn checked_add_days(self, days: i32) -> Option<Self> {
        Self::from_unix_days(self.0.checked_add(days)?)
    }

    /// The same day this many months later, or earlier if they are negative; `None` if that month has no such day, and
    /// outside the range.
    pub fn checked_add_months(self, months: i32) -> Option<Self> {
        let (year, month, day) = self.parts();
        let months = months.checked_add(year * 12 + i32::from(month) - 1)?;
        Self::new(months.div_euclid(12), months.rem_euclid(12) as u8 + 1, day)
    }

    /// The days from `other` to this date, negative if `other` is later.
    pub const fn days_since(self, other: Date) -> i32 {
        self.0 - other.0
    }

    /// Year, month and day.
    const fn parts(self) -> (i32, u8, u8) {
        let year = self.year();
        let in_year = self.0 - new_year(year);
        // The estimate is right, or one too low.
        let mut month = (in_year / 31) as u8 + 1;
        if in_year >= days_before_month(year, month + 1) {
            month += 1;
        }
        (
            year,
            month,
            (in_year - days_before_month(year, month)) as u8 + 1,
        )
    }

    pub(super) fn from_text(mut text: &[u8]) -> Option<Self> {
        let year = take_number(&mut text, 4)?.cast_signed();
        let (month, day) = (take_field(&mut text, b"-")?, take_field(&mut text, b"-")?);
        Self::new(year, month, day).filter(|_| text.is_empty())
    }

    pub(super) fn to_ascii(self) -> [u8; 10] {
        let (year, month, day) = self.parts();
        let mut text = *b"YYYY-MM-DD";
        put_digits(year.cast_unsigned(), &mut text[..4]);
        put_digits(month.into(), &mut text[5..7]);
        put_digits(day.into(), &mut text[8..]);
        text
    }
}

/// January 1 of a year, in days since 1970-01-01.
const fn new_year(year: i32) -> i32 {
    let past = year - 1;
    Date::MIN.0 + past * 365 + past / 4 - past / 100 + past / 400
}

/// The days of a year before a month. Month 13 gives the length of the year.
const fn days_before_month(year: i32, month: u8) -> i32 {
    const DAYS: &[i32] = &[0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    DAYS[month as usize - 1] + (is_leap && month > 2) as i32
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(str::from_utf8(&self.to_ascii()).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_day_follows_the_one_before() {
        let mut next = Some(Date::MIN);
        for year in 0..=10_000 {
            for (month, day) in (0..=13).flat_map(|month| (0..=32).map(move |day| (month, day))) {
                if let Some(date) = Date::new(year, month, day) {
                    assert_eq!((Some(date), date.parts()), (next, (year, month, day)));
                    next = date.checked_add_days(1);
                }
            }
        }
        assert_eq!(next, None);
        assert_eq!(Date::new(1970, 1, 1), Some(Date::EPOCH));
        assert_eq!(Date::EPOCH.weekday(), Weekday::Thursday);
    }

    #[test]
    fn a_day_that_does_not_exist_is_refused() {
        for text in [
            "1900-02-29",
            "2025-04-31",
            "0000-12-31",
            "2025-1-31",
            "2025-01-311",
            "",
        ] {
            assert!(text.parse::<Date>().is_err(), "{text}");
        }
        let last = Date::new(2024, 1, 31).unwrap();
        assert_eq!(last.checked_add_months(-1), Date::new(2023, 12, 31));
        for months in [1, i32::MIN, i32::MAX] {
            assert_eq!(last.checked_add_months(months), None);
        }
    }
}
