//! How far each schedule is. Its next run is a timer whose id has the due time, so a run waits for a migration, fails and
//! is retried as any timer does.
//!
//! Except for `commands`, it must not know: how a command runs.

pub(crate) mod commands;

use hostd_protocol::TimeNs;
use hostd_protocol::timers::run_id;
use hostd_schema::{Recurrence, Schedule, Schema, Zone};
use hostd_store::{Key, Layers, Table, Writes, encode};
use serde::{Deserialize, Serialize};

use crate::Fault;
use crate::time::dates::Dates;
use crate::time::{timers, zones};

/// Nanoseconds of a second.
pub const SECOND_NS: TimeNs = 1_000_000_000;

/// How far in the past the timer of a missed run is set. At its real time, a long backlog would come before the timers of all
/// plugins; at the present, each run would need a log entry. Fixed by the cluster version.
const OVERDUE_NS_MAX: TimeNs = 10_000_000;

/// The row of a schedule. Due times are seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The due time of the last run, or when the schedule began.
    pub last: i64,
    /// The due time of the next run.
    pub next: i64,
    /// The zone's offset at `next`, by the rules with which that was computed.
    pub(crate) offset: i32,
}

/// The schedule of one command.
pub struct Scheduled<'a> {
    /// The number under which its plugin keeps timers.
    number: u32,
    pub(crate) command: &'a str,
    /// As the schema has it.
    pub declared: &'a Schedule,
    /// When it runs.
    pub rule: Recurrence,
    /// The time zone of that rule.
    pub zone: Zone,
}

impl<'a> Scheduled<'a> {
    /// All schedules of a version that has been accepted.
    pub(crate) fn all(
        layers: &Layers,
        schema: &'a Schema,
        number: u32,
    ) -> Result<Vec<Self>, Fault> {
        let commands = schema.commands.iter().filter(|it| it.schedule.is_some());
        commands
            .filter_map(|it| Self::find(layers, schema, number, &it.name).transpose())
            .collect()
    }

    /// The schedule of the command `name`, in the database whose timers have this number.
    pub fn find(
        layers: &Layers,
        schema: &'a Schema,
        number: u32,
        name: &str,
    ) -> Result<Option<Self>, Fault> {
        let found = schema.commands.iter().find(|it| it.name == name);
        let Some((command, declared)) =
            found.and_then(|it| Some((&it.name, it.schedule.as_ref()?)))
        else {
            return Ok(None);
        };
        let zone = match &declared.zone {
            Some(name) => zones::find(layers, name)?.map(|found| found.zone),
            None => Some(Zone::UTC),
        };
        Ok(Some(Self {
            number,
            command,
            declared,
            rule: declared.recurrence().map_err(Fault::Corrupt)?,
            zone: zone.ok_or_else(|| Fault::Corrupt("a schedule's time zone".into()))?,
        }))
    }

    fn key(&self) -> Key {
        Table::Schedule.key(&[&self.number.to_be_bytes(), self.command.as_bytes()])
    }

    /// Its row, once it is planned.
    pub fn progress(&self, layers: &Layers) -> Result<Option<Progress>, Fault> {
        layers.value(&self.key())
    }

    /// The first due time after an instant.
    pub(crate) fn next(&self, after: i64) -> i64 {
        // The end of the cluster's clock never comes.
        let never = (TimeNs::MAX / SECOND_NS) as i64;
        self.rule
            .next(&self.zone, after)
            .map_or(never, |it| it.min(never))
    }

    /// Replaces the next run.
    pub(crate) fn plan(
        &self,
        layers: &Layers,
        clock: (Dates, TimeNs),
        last: i64,
        next: i64,
    ) -> Result<Writes, Fault> {
        let mut writes = self.end(layers, i64::MIN)?;
        let offset = self.zone.offset(next);
        let row = encode(&Progress { last, next, offset });
        writes.insert(self.key(), Some(row.into()));
        self.set_timer(layers, &mut writes, clock, next)?;
        Ok(writes)
    }

    #[hostd_planted::site("schedule-runs-early")]
    pub(crate) fn set_timer(
        &self,
        layers: &Layers,
        writes: &mut Writes,
        (dates, now): (Dates, TimeNs),
        next: i64,
    ) -> Result<(), Fault> {
        let at = dates.reached_at((next as TimeNs).saturating_mul(SECOND_NS));
        let at = at.max(now.saturating_sub(OVERDUE_NS_MAX));
        timers::set(layers, writes, self.number, &run_id(self.command, next), at)
    }

    /// Removes the row, and the next run unless it is due by `now`.
    pub(crate) fn end(&self, layers: &Layers, now: i64) -> Result<Writes, Fault> {
        let mut writes = Writes::new();
        if let Some(Progress { next, .. }) = self.progress(layers)? {
            writes.insert(self.key(), None);
            if next > now {
                self.cancel(layers, &mut writes, next)?;
            }
        }
        Ok(writes)
    }

    /// Removes a run that is pending or has failed.
    pub(crate) fn cancel(
        &self,
        layers: &Layers,
        writes: &mut Writes,
        due: i64,
    ) -> Result<(), Fault> {
        timers::cancel(layers, writes, self.number, &run_id(self.command, due))
    }
}
