//! Time zones. Their rules are in the cluster's state, so all replicas convert alike.

use core::fmt;

use super::{Date, Timestamp};
use crate::bindings::hostd::plugin::zones;
use crate::plugin::import_typed;
use crate::{Rejection, Result};

/// A time zone of the IANA database.
///
/// All errors are `invalid_argument`: an unknown zone, a time such as 25:00, or a result outside the years 1 to 9999.
///
/// ```no_run
/// use hostd_sdk::Zone;
///
/// let berlin = Zone::new("Europe/Berlin")?;
/// let local = berlin.local("2025-06-30T23:00:00Z".parse()?)?;
/// assert_eq!(local.to_string(), "2025-07-01T01:00:00+02:00");
/// assert_eq!(berlin.at(local.date(), 9, 0, 0)?.to_string(), "2025-07-01T07:00:00Z");
/// # Ok::<(), hostd_sdk::Rejection>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone(String);

impl Zone {
    /// The zone with this name, in any case.
    pub fn new(name: &str) -> Result<Self> {
        import_typed();
        zones::name(name).map(Self).ok_or_else(|| unknown(name))
    }

    /// Its name as the database spells it.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// What its clocks show at an instant.
    pub fn local(&self, timestamp: Timestamp) -> Result<LocalTime> {
        let offset_ns = i128::from(self.offset_secs(timestamp.unix_secs())?) * 1_000_000_000;
        let shown = in_range(Timestamp::from_unix_nanos(
            timestamp.unix_nanos() + offset_ns,
        ))?;
        Ok(LocalTime { timestamp, shown })
    }

    /// The instant at which its clocks show this time. If they show it twice, that is the first one. If they skip it, it is
    /// later by the length of the gap: 02:30 becomes 03:30.
    pub fn at(&self, date: Date, hour: u8, minute: u8, second: u8) -> Result<Timestamp> {
        let invalid = || Rejection::invalid_argument("expected a time from 00:00:00 to 23:59:59");
        let local = date
            .at(hour, minute, second)
            .ok_or_else(invalid)?
            .unix_secs();
        let offset = zones::local_offset(&self.0, local).ok_or_else(|| unknown(&self.0))?;
        in_range(Timestamp::from_unix_secs(local - i64::from(offset)))
    }

    /// The first instant of a day. If the clocks skip midnight, that is the end of the gap.
    pub fn start_of(&self, date: Date) -> Result<Timestamp> {
        let mut latest = self.at(date, 0, 0, 0)?.unix_secs();
        let offset = self.offset_secs(latest)?;
        // The two differ only in a gap, which can begin before midnight.
        let mut earliest = date.start().unix_secs() - i64::from(offset);
        while earliest < latest {
            let middle = earliest + (latest - earliest) / 2;
            if self.offset_secs(middle)? == offset {
                latest = middle;
            } else {
                earliest = middle + 1;
            }
        }
        in_range(Timestamp::from_unix_secs(latest))
    }

    fn offset_secs(&self, unix_secs: i64) -> Result<i32> {
        zones::offset(&self.0, unix_secs).ok_or_else(|| unknown(&self.0))
    }
}

fn unknown(name: &str) -> Rejection {
    Rejection::invalid_argument(format!(
        "unknown time zone '{name:.64}'; use a name such as Europe/Berlin"
    ))
}

fn in_range(timestamp: Option<Timestamp>) -> Result<Timestamp> {
    timestamp.ok_or_else(|| {
        Rejection::invalid_argument("the converted time is not in the years 1 to 9999")
    })
}

/// An instant as the clocks of a [`Zone`] show it. Its text is RFC 3339, such as `2025-07-01T09:00:00+02:00`, except that
/// some offsets before 1972 have seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalTime {
    timestamp: Timestamp,
    /// The instant at which clocks in UTC show the same.
    shown: Timestamp,
}

impl LocalTime {
    /// The instant.
    pub const fn timestamp(self) -> Timestamp {
        self.timestamp
    }

    /// The seconds by which the zone is ahead of UTC at this instant.
    pub const fn offset_secs(self) -> i32 {
        (self.shown.unix_secs() - self.timestamp.unix_secs()) as i32
    }

    /// The day in the zone.
    pub const fn date(self) -> Date {
        self.shown.date()
    }

    /// From 0 to 23.
    pub const fn hour(self) -> u8 {
        self.shown.hour()
    }

    /// From 0 to 59.
    pub const fn minute(self) -> u8 {
        self.shown.minute()
    }

    /// From 0 to 59.
    pub const fn second(self) -> u8 {
        self.shown.second()
    }

    /// The nanoseconds after its whole second.
    pub const fn nanosecond(self) -> u32 {
        self.shown.nanosecond()
    }
}

impl fmt::Display for LocalTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.offset_secs() < 0 { '-' } else { '+' };
        let secs = self.offset_secs().abs();
        let (hours, minutes, seconds) = (secs / 3_600, secs / 60 % 60, secs % 60);
        let shown = self.shown.to_string();
        let shown = shown.trim_end_matches('Z');
        let text = format!("{shown}{sign}{hours:02}:{minutes:02}:{seconds:02}");
        f.pad(text.strip_suffix(":00").unwrap_or(&text))
    }
}
