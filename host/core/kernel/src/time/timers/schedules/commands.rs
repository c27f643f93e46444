//! Keeps the timers of schedules right when they have run, and when versions, time zones or dates change.

use hostd_protocol::zones::ZoneData;
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply};
use hostd_schema::{Missed, Zone, check_zones};
use hostd_store::Writes;

use super::{Progress, SECOND_NS, Scheduled};
use crate::Fault;
use crate::plugins::catalogue::{Catalogue, Record};
use crate::sandbox::Plugin;
use crate::state::context::Context;
use crate::time::zones;

/// After a larger correction of dates, schedules begin anew. Otherwise one by years would make millions of runs, or none
/// for as long. Fixed by the cluster version.
const CORRECTION_NS_MAX: u64 = 3 * 3600 * SECOND_NS;

/// Runs of an old rule that an upgrade keeps. Fixed by the cluster version.
const OVERDUE_RUNS_MAX: usize = 10_000;

/// Plans the runs of schedules.
pub struct Schedules<'a> {
    cx: Context<'a>,
    catalogue: &'a Catalogue,
}

impl<'a> Schedules<'a> {
    pub(crate) fn new(cx: Context<'a>, catalogue: &'a Catalogue) -> Self {
        Self { cx, catalogue }
    }

    /// Plans the run after `due`. `before` is the due time of the run before that.
    #[hostd_planted::site("schedule-skips-missed")]
    pub fn advance_schedule(
        &mut self,
        scheduled: &Scheduled<'_>,
        before: i64,
        due: i64,
    ) -> Result<(), Fault> {
        let (layers, dates) = (&self.cx.layers, self.cx.dates());
        let next = scheduled.next(due);
        let mut writes = scheduled.plan(layers, (dates, self.cx.moment.now), due, next)?;
        if scheduled.declared.missed == Missed::Latest {
            scheduled.cancel(layers, &mut writes, before)?;
        }
        self.cx.write(writes)
    }

    /// Begins, changes and ends schedules, before `version` replaces the one that runs. `None` removes the plugin.
    #[hostd_planted::site("upgrade-repeats-run")]
    pub(crate) fn follow_version(
        &mut self,
        record: &Record,
        version: Option<&Plugin>,
    ) -> Result<(), Fault> {
        let (number, now) = (record.databases()[0].timers, self.date_in_seconds());
        let running = self.catalogue.by_id(record.id).cloned();
        let [old, new] = [running.as_ref().map(|it| &*it.plugin), version].map(|plugin| {
            plugin.map_or(Ok(Vec::new()), |it| {
                Scheduled::all(self.cx.layers, it.schema(), number)
            })
        });
        let (old, new) = (old?, new?);
        for ended in &old {
            if new.iter().all(|it| it.command != ended.command) {
                let writes = ended.end(self.cx.layers, now)?;
                self.cx.write(writes)?;
            }
        }
        for scheduled in new {
            let before = old.iter().find(|it| it.command == scheduled.command);
            if before.is_some_and(|it| it.declared == scheduled.declared) {
                continue;
            }
            let progress = scheduled.progress(self.cx.layers)?;
            let last = progress.map_or(now, |it| it.last);
            self.plan(&scheduled, last, scheduled.next(last.max(now)))?;
            if let Some((before, progress)) = before.zip(progress) {
                self.keep_overdue(before, progress.next)?;
            }
        }
        Ok(())
    }

    /// Sets timers for the due times of a rule that ends, from `due` until now. They have waited, as for a migration.
    fn keep_overdue(&mut self, ended: &Scheduled<'_>, mut due: i64) -> Result<(), Fault> {
        let (clock, now) = (
            (self.cx.dates(), self.cx.moment.now),
            self.date_in_seconds(),
        );
        if ended.declared.missed == Missed::Latest {
            due = ended.rule.latest(&ended.zone, due, now);
        }
        let mut overdue = std::iter::successors(Some(due), |due| Some(ended.next(*due)))
            .take_while(|due| *due <= now);
        let mut writes = Writes::new();
        for due in overdue.by_ref().take(OVERDUE_RUNS_MAX) {
            ended.set_timer(self.cx.layers, &mut writes, clock, due)?;
        }
        if let Some(due) = overdue.next().filter(|_| !self.cx.observer.is_replay) {
            let (command, from) = (ended.command, Zone::UTC.show(due));
            tracing::warn!(command, from, "a schedule has skipped missed runs");
        }
        self.cx.write(writes)
    }

    /// Moves the timers of all schedules, after dates were corrected by this number of nanoseconds.
    pub(crate) fn follow_dates(&mut self, by: u64) -> Result<(), Fault> {
        let now = self.date_in_seconds();
        self.plan_all(|scheduled, progress| match by {
            0..=CORRECTION_NS_MAX => (progress.last, progress.next),
            _ => (now, scheduled.next(now)),
        })
    }

    /// Stores time zones. Without `replace`, only if there are none.
    #[hostd_planted::site("zones-skip-run")]
    pub fn set_zones(&mut self, data: &ZoneData, replace: bool) -> Result<Outcome, Fault> {
        if !replace && zones::version(self.cx.layers)?.is_some() {
            return Ok(Ok(Reply::Ok));
        }
        if let Err(problem) = check_zones(data) {
            return Ok(Err(Rejection::new(RejectionCode::InvalidArgument, problem)));
        }
        self.cx.write(zones::rows(data))?;
        // The next run keeps its local time. A search from now could find today's again, or miss it.
        self.plan_all(|it, Progress { last, next, offset }| {
            if !it.rule.has_times_of_day() || it.zone.offset(next) == offset {
                return (last, next);
            }
            let local = next + i64::from(offset);
            let moved = local - i64::from(it.zone.local_offset(local));
            (last, moved.max(last + 1))
        })?;
        Ok(Ok(Reply::Ok))
    }

    /// Why a version cannot run with the cluster's time zones.
    pub(crate) fn lacks_zones(&self, plugin: &Plugin) -> Result<Option<String>, Fault> {
        if plugin.needs_zones && zones::version(self.cx.layers)?.is_none() {
            return Ok(Some(
                "the cluster has no time zones yet; run `hostctl zones update`".into(),
            ));
        }
        for command in &plugin.schema().commands {
            if let Some(zone) = command.schedule.as_ref().and_then(|it| it.zone.as_ref())
                && zones::find(self.cx.layers, zone)?.is_none()
            {
                return Ok(Some(format!(
                    "the schedule of `{}` has the unknown time zone `{zone}`; use a name such as `Europe/Berlin`, or run \
                    `hostctl zones update` if the zone is new",
                    command.name
                )));
            }
        }
        Ok(None)
    }

    fn plan_all(
        &mut self,
        due_times: impl Fn(&Scheduled<'_>, Progress) -> (i64, i64),
    ) -> Result<(), Fault> {
        for installed in self.catalogue.installed() {
            let (schema, number) = (installed.plugin.schema(), installed.databases[0].timers);
            for scheduled in Scheduled::all(self.cx.layers, schema, number)? {
                if let Some(progress) = scheduled.progress(self.cx.layers)? {
                    let (last, next) = due_times(&scheduled, progress);
                    self.plan(&scheduled, last, next)?;
                }
            }
        }
        Ok(())
    }

    fn plan(&mut self, scheduled: &Scheduled<'_>, last: i64, next: i64) -> Result<(), Fault> {
        let writes = scheduled.plan(
            self.cx.layers,
            (self.cx.dates(), self.cx.moment.now),
            last,
            next,
        )?;
        self.cx.write(writes)
    }

    /// With the whole of a correction that is still coming into force.
    fn date_in_seconds(&self) -> i64 {
        let correction = self.cx.dates().correction();
        (self.cx.moment.now.saturating_add_signed(correction) / SECOND_NS) as i64
    }
}
