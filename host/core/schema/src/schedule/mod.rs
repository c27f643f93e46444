//! The due times of a schedule, in seconds since the Unix epoch.
//!
//! It must not know timers, or which due times have run.

mod cron;
#[cfg(test)]
mod tests;

use std::fmt;

use self::cron::Cron;
use crate::document::{Command, Kind, Schedule, Type};
use crate::time::parse_duration;
use crate::zone::{self, Zone};

/// The longest interval: ten years.
const EVERY_SECONDS_MAX: u64 = 10 * 366 * 86_400;

/// The rule of a [`Schedule`], parsed.
#[derive(Clone, Copy, Debug)]
pub enum Recurrence {
    /// The multiples of so many seconds.
    Every(i64),
    /// The local times that match.
    Cron(Cron),
}

impl Schedule {
    /// Parses its rule.
    pub fn recurrence(&self) -> Result<Recurrence, String> {
        match (&self.cron, &self.every, &self.zone) {
            (_, _, Some(name)) if !zone::is_name(name) => {
                Err("`zone` must be a name such as `Europe/Berlin`".into())
            }
            (Some(text), None, _) => Cron::parse(text).map(Recurrence::Cron),
            (None, Some(_), Some(_)) => {
                Err("`every` counts elapsed time, and has no `zone`; for a time of day use `cron`".into())
            }
            (None, Some(text), None) => parse_duration(text)
                // The parser would take the average lengths of months and years.
                .filter(|_| !text.contains('M') && !text.contains("mon") && !text.replace("day", "").contains('y'))
                .filter(|it| it.subsec_nanos() == 0 && (1..=EVERY_SECONDS_MAX).contains(&it.as_secs()))
                .map(|every| Recurrence::Every(every.as_secs() as i64))
                .ok_or_else(|| "`every` must be whole seconds, such as `30s`, `5m` or `7d`; for months use `cron`".into()),
            _ => Err("a schedule has either `cron` or `every`".into()),
        }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let zone = self.zone.as_deref().unwrap_or("UTC");
        match &self.cron {
            Some(cron) => write!(formatter, "{cron} in {zone}"),
            None => write!(formatter, "every {}", self.every.as_deref().unwrap_or("")),
        }
    }
}

impl Command {
    pub(crate) fn validate_schedule(&self) -> Result<(), String> {
        let Some(schedule) = &self.schedule else {
            return Ok(());
        };
        if !self.writes || self.route.is_some() {
            return Err("a command with a schedule must be a write without a route".into());
        }
        match &self.arguments[..] {
            [] => {}
            [due] if due.ty == Type::Timestamp && due.kind == Kind::Required => {}
            _ => {
                return Err(
                    "a command with a schedule has no arguments, or one timestamp for its due time"
                        .into(),
                );
            }
        }
        let first = schedule.recurrence()?.next(&Zone::UTC, 0);
        first
            .map(drop)
            .ok_or_else(|| "`cron` is never due: these months do not have these days".into())
    }
}

impl Recurrence {
    /// Whether its due times are times of day, each of which runs once whatever the clocks do. The others follow elapsed time.
    pub fn has_times_of_day(&self) -> bool {
        matches!(self, Self::Cron(cron) if !cron.is_hourly())
    }

    /// The first due time after an instant.
    pub fn next(&self, zone: &Zone, after: i64) -> Option<i64> {
        let cron = match self {
            Self::Every(seconds) => return Some((after.div_euclid(*seconds) + 1) * seconds),
            Self::Cron(cron) => cron,
        };
        // Each round searches the span of one offset: that which `within` has.
        let (mut within, mut from) = (after, after + 1);
        loop {
            let offset = zone.offset(within);
            let local = cron.first_from(from + i64::from(offset))?;
            let due = local - i64::from(offset);
            if let Some(change) = zone.next_change(within).filter(|change| *change <= due) {
                let is_skipped = local < change + i64::from(zone.offset(change));
                if is_skipped && self.has_times_of_day() {
                    return Some(change);
                }
                (within, from) = (change, change);
            } else if self.has_times_of_day() && zone.local_offset(local) != offset {
                // The clocks show it for the second time.
                from = due + 1;
            } else {
                return Some(due);
            }
        }
    }

    /// The last due time up to `now`, given that `due` is one. A bisection, because millions may lie between them.
    pub fn latest(&self, zone: &Zone, mut due: i64, mut now: i64) -> i64 {
        while due < now {
            let middle = due + (now - due) / 2;
            match self.next(zone, middle).filter(|later| *later <= now) {
                Some(later) => due = later,
                None => now = middle,
            }
        }
        due
    }
}
