//! Runs schedules, and keeps their timers right when versions, time zones or dates change.

use std::sync::Arc;

use hostd_protocol::timers::run_id;
use hostd_protocol::zones::ZoneData;
use hostd_protocol::{Access, Outcome, Rejection, RejectionCode, Reply};
use hostd_schema::{Missed, Zone, check_zones};
use hostd_store::Writes;
use serde_bytes::ByteBuf;

use crate::Fault;
use crate::machine::call::Origin;
use crate::machine::{Called, Machine};
use crate::plugins::catalogue::{Installed, Record};
use crate::sandbox::{Event, Plugin};
use crate::time::Moment;
use crate::time::timers::Timer;
use crate::time::timers::schedules::{Progress, SECOND_NS, Scheduled};
use crate::time::zones;

/// After a larger correction of dates, schedules begin anew. Otherwise one by years would make millions of runs, or none
/// for as long. Fixed by the cluster version.
const CORRECTION_NS_MAX: u64 = 3 * 3600 * SECOND_NS;

/// Runs of an old rule that an upgrade keeps. Fixed by the cluster version.
const OVERDUE_RUNS_MAX: usize = 10_000;

impl Machine {
    /// Runs a schedule's command, and plans the next run. `timer` gets the id and the due time of what ran.
    pub(crate) fn run_schedule(
        &mut self,
        moment: &Moment<'_>,
        (origin, installed): (Origin<'_>, &Installed),
        (timer, command, mut due): (&mut Timer, &str, i64),
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let (layers, schema) = (&self.state.layers, installed.plugin.schema());
        let Some(scheduled) = Scheduled::find(layers, schema, timer.plugin, command)? else {
            let message =
                "the plugin does not have this schedule any more; roll it back, or drop the run";
            let code = RejectionCode::Rejected("no_handler".into());
            let outcome = Err(Rejection::new(code, message));
            let whose = (&installed.name, origin.cause, "");
            self.log_run(moment, whose, Vec::new(), outcome.as_ref().err());
            let name = command.to_owned();
            let called = Called::Schedule { name, due };
            self.record_call(moment, "", Some(installed), called, (&outcome, 0));
            return Ok(outcome);
        };
        // A failed run that is retried does not move the schedule.
        let progress = scheduled.progress(layers)?.filter(|it| it.next == due);
        if progress.is_some() && scheduled.declared.missed == Missed::Latest {
            let reached = self.state.system.dates.reached_by(moment.now) / SECOND_NS;
            due = scheduled.rule.latest(&scheduled.zone, due, reached as i64);
        }
        let outcome = self.call_scheduled(moment, origin, installed, (command, due), events)?;
        let waits = matches!(&outcome, Err(it) if it.code == RejectionCode::Migrating);
        if let Some(progress) = progress.filter(|_| !waits) {
            if due != progress.next && !self.is_replay {
                let (plugin, from) = (&*installed.name, Zone::UTC.show(progress.next));
                tracing::warn!(plugin, command, from, "a schedule has skipped missed runs");
            }
            timer.id = run_id(command, due);
            self.advance_schedule(moment, &scheduled, progress.last, due)?;
        }
        timer.due = self
            .state
            .system
            .dates
            .reached_at((due as u64).saturating_mul(SECOND_NS));
        Ok(outcome)
    }

    fn call_scheduled(
        &mut self,
        moment: &Moment<'_>,
        origin: Origin<'_>,
        installed: &Installed,
        (command, due): (&str, i64),
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let catalogue = Arc::clone(&self.state.catalogue);
        let target = match catalogue.resolve(Some(&installed.name), command) {
            Ok(target) => target,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let arguments =
            vec![ByteBuf::from(Zone::UTC.show(due)); target.description().arguments.len()];
        let fuel_before = self.state.system.running.fuel;
        let outcome = self.run(
            moment,
            origin,
            installed,
            Access::Write,
            events,
            |instance, task| instance.call(task, command, &arguments, &target.key_patterns),
        )?;
        if self.recorder.is_some() {
            let name = command.to_owned();
            let came_to = (&outcome, self.state.system.running.fuel - fuel_before);
            self.record_call(
                moment,
                "",
                Some(installed),
                Called::Schedule { name, due },
                came_to,
            );
        }
        Ok(outcome)
    }

    /// Plans the run after `due`. `before` is the due time of the run before that.
    #[hostd_planted::site("schedule-skips-missed")]
    fn advance_schedule(
        &mut self,
        moment: &Moment<'_>,
        scheduled: &Scheduled<'_>,
        before: i64,
        due: i64,
    ) -> Result<(), Fault> {
        let (layers, dates) = (&self.state.layers, self.state.system.dates);
        let next = scheduled.next(due);
        let mut writes = scheduled.plan(layers, (dates, moment.now), due, next)?;
        if scheduled.declared.missed == Missed::Latest {
            scheduled.cancel(layers, &mut writes, before)?;
        }
        self.state.write(writes, moment.revision)
    }

    /// Begins, changes and ends schedules, before `version` replaces the one that runs. `None` removes the plugin.
    #[hostd_planted::site("upgrade-repeats-run")]
    pub(crate) fn follow_version(
        &mut self,
        moment: &Moment<'_>,
        record: &Record,
        version: Option<&Plugin>,
    ) -> Result<(), Fault> {
        let (number, now) = (record.databases()[0].timers, self.date_in_seconds(moment));
        let running = self.state.catalogue.by_id(record.id).cloned();
        let [old, new] = [running.as_ref().map(|it| &*it.plugin), version].map(|plugin| {
            plugin.map_or(Ok(Vec::new()), |it| {
                Scheduled::all(&self.state.layers, it.schema(), number)
            })
        });
        let (old, new) = (old?, new?);
        for ended in &old {
            if new.iter().all(|it| it.command != ended.command) {
                let writes = ended.end(&self.state.layers, now)?;
                self.state.write(writes, moment.revision)?;
            }
        }
        for scheduled in new {
            let before = old.iter().find(|it| it.command == scheduled.command);
            if before.is_some_and(|it| it.declared == scheduled.declared) {
                continue;
            }
            let progress = scheduled.progress(&self.state.layers)?;
            let last = progress.map_or(now, |it| it.last);
            self.plan(moment, &scheduled, (last, scheduled.next(last.max(now))))?;
            if let Some((before, progress)) = before.zip(progress) {
                self.keep_overdue(moment, before, progress.next)?;
            }
        }
        Ok(())
    }

    /// Sets timers for the due times of a rule that ends, from `due` until now. They have waited, as for a migration.
    fn keep_overdue(
        &mut self,
        moment: &Moment<'_>,
        ended: &Scheduled<'_>,
        mut due: i64,
    ) -> Result<(), Fault> {
        let (clock, now) = (
            (self.state.system.dates, moment.now),
            self.date_in_seconds(moment),
        );
        if ended.declared.missed == Missed::Latest {
            due = ended.rule.latest(&ended.zone, due, now);
        }
        let mut overdue = std::iter::successors(Some(due), |due| Some(ended.next(*due)))
            .take_while(|due| *due <= now);
        let mut writes = Writes::new();
        for due in overdue.by_ref().take(OVERDUE_RUNS_MAX) {
            ended.set_timer(&self.state.layers, &mut writes, clock, due)?;
        }
        if let Some(due) = overdue.next().filter(|_| !self.is_replay) {
            let (command, from) = (ended.command, Zone::UTC.show(due));
            tracing::warn!(command, from, "a schedule has skipped missed runs");
        }
        self.state.write(writes, moment.revision)
    }

    /// Moves the timers of all schedules, after dates were corrected by so many nanoseconds.
    pub(crate) fn follow_dates(&mut self, moment: &Moment<'_>, by: u64) -> Result<(), Fault> {
        let now = self.date_in_seconds(moment);
        self.plan_all(moment, |scheduled, progress| match by {
            0..=CORRECTION_NS_MAX => (progress.last, progress.next),
            _ => (now, scheduled.next(now)),
        })
    }

    /// Stores time zones. Without `replace`, only if there are none.
    #[hostd_planted::site("zones-skip-run")]
    pub(crate) fn set_zones(
        &mut self,
        moment: &Moment<'_>,
        data: &ZoneData,
        replace: bool,
    ) -> Result<Outcome, Fault> {
        if !replace && zones::version(&self.state.layers)?.is_some() {
            return Ok(Ok(Reply::Ok));
        }
        if let Err(problem) = check_zones(data) {
            return Ok(Err(Rejection::new(RejectionCode::InvalidArgument, problem)));
        }
        self.state.write(zones::rows(data), moment.revision)?;
        // The next run keeps its local time. A search from now could find today's again, or miss it.
        self.plan_all(moment, |it, Progress { last, next, offset }| {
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
        if plugin.needs_zones && zones::version(&self.state.layers)?.is_none() {
            return Ok(Some(
                "the cluster has no time zones yet; run `hostctl zones update`".into(),
            ));
        }
        for command in &plugin.schema().commands {
            if let Some(zone) = command.schedule.as_ref().and_then(|it| it.zone.as_ref())
                && zones::find(&self.state.layers, zone)?.is_none()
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
        moment: &Moment<'_>,
        due_times: impl Fn(&Scheduled<'_>, Progress) -> (i64, i64),
    ) -> Result<(), Fault> {
        for installed in Arc::clone(&self.state.catalogue).installed() {
            let (schema, number) = (installed.plugin.schema(), installed.databases[0].timers);
            for scheduled in Scheduled::all(&self.state.layers, schema, number)? {
                if let Some(progress) = scheduled.progress(&self.state.layers)? {
                    self.plan(moment, &scheduled, due_times(&scheduled, progress))?;
                }
            }
        }
        Ok(())
    }

    fn plan(
        &mut self,
        moment: &Moment<'_>,
        scheduled: &Scheduled<'_>,
        (last, next): (i64, i64),
    ) -> Result<(), Fault> {
        let writes = scheduled.plan(
            &self.state.layers,
            (self.state.system.dates, moment.now),
            last,
            next,
        )?;
        self.state.write(writes, moment.revision)
    }

    /// With the whole of a correction that is still coming into force.
    fn date_in_seconds(&self, moment: &Moment<'_>) -> i64 {
        let correction = self.state.system.dates.correction();
        (moment.now.saturating_add_signed(correction) / SECOND_NS) as i64
    }
}
