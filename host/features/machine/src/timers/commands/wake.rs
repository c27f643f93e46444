//! Fires due timers, and keeps those whose handlers fail or are missing.

use hostd_kernel::apply::{Run, Work};
use hostd_kernel::observer::Cause;
use hostd_kernel::sandbox::{Event, Finished};
use hostd_kernel::state::backoffs::Kind;
use hostd_kernel::time::Moment;
use hostd_kernel::time::timers::failed::Failure;
use hostd_kernel::time::timers::{self, Runs, Timer};
use hostd_protocol::cluster_version::{
    VERSION_FAILED_TIMERS, VERSION_TRIGGERS, VERSION_TURNS, VERSION_UNHANDLED_TIMERS,
};
use hostd_protocol::timers::{job_of, parse_run};
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply, TimeNs};
use hostd_store::Writes;

use crate::Fault;
use crate::machine::{Called, Machine};

/// Delay of a timer that becomes due while the writes of its plugin wait, or those of a plugin that it calls.
const TIMER_WAIT_NS: TimeNs = 100_000_000;

/// A handler that exceeds its plugin's quota runs again after this delay, which doubles each time, because other timers
/// may free space. After so many attempts, a minute in all, its timer fails. Fixed by the cluster version.
const NO_SPACE_WAIT_NS: TimeNs = 1_000_000_000;
const NO_SPACE_ATTEMPTS: u32 = 7;

impl Machine {
    /// Fires due timers, each as a command of its own: atomic, with a time and a generator of its
    /// own. It passes over those that a backoff delays, and ends with its turn. The reply is how many fired.
    pub(crate) fn wake(
        &mut self,
        moment: &Moment<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let mut fired = 0;
        while u64::from(fired) < self.kernel.state.limits.timers_per_wake
            && self.kernel.state.layers.overlay_bytes()
                <= self.kernel.state.limits.overlay_bytes_max
            && self.kernel.has_turn(Work::Timers)
        {
            let first = self.kernel.state.timer_to_fire()?;
            let Some(mut timer) = first.filter(|timer| timer.due <= moment.now) else {
                break;
            };
            fired += 1;
            self.kernel.set_timer(fired);
            let owner = self.kernel.state.catalogue.by_timers(timer.plugin);
            let owner = owner.map(|(installed, database)| (installed.clone(), database));
            let waits = owner
                .as_ref()
                .is_some_and(|(installed, _)| self.kernel.state.writes_wait(installed.id));
            let mut runs = timers::runs(&self.kernel.state.layers, timer.plugin, &timer.id)?;
            self.remove_timer(moment, &timer, runs, waits)?;
            if owner.is_none() {
                self.keep_for_removed(moment, &timer, runs)?;
            }
            let Some((installed, database)) = owner.filter(|_| !waits) else {
                continue;
            };
            self.kernel.cursor.timer_owner = Some(installed.name.clone());
            let now = if fired == 1 {
                moment.now
            } else {
                self.kernel.state.advance(moment.now)
            };
            let firing = Moment { now, ..*moment };
            let fuel_before = self.kernel.fuel();
            let run = self.run_of(&timer);
            let outcome = if let Some((command, due)) = run {
                let command = command.to_owned();
                let counters = installed
                    .usage_metrics
                    .handler("schedule", command.as_bytes());
                let run = Run::of_host(&installed, database, Cause::Schedule(&command), counters);
                self.run_schedule(
                    &firing,
                    Run { step: fired, ..run },
                    &mut timer,
                    &command,
                    due,
                    events,
                )?
            } else {
                let counters = match job_of(&timer.id) {
                    Some((name, _)) => installed.usage_metrics.handler("job", name),
                    // The ids of other timers are data, so they share one row.
                    None => installed.usage_metrics.handler("timer", b"*"),
                };
                let run = Run::of_host(&installed, database, Cause::Timer(&timer.id), counters);
                self.fire(&firing, Run { step: fired, ..run }, &timer.id, events)?
            };
            let fuel = self.kernel.fuel() - fuel_before;
            let kind = Kind::of_timer(installed.plugin.schema(), &timer.id);
            self.kernel
                .count_run(&firing, Work::Timers, installed.id, kind, &outcome, fuel);
            match outcome {
                Ok(_) => self.count_job_step(moment, &timer, runs)?,
                Err(rejection) if rejection.code == RejectionCode::Migrating => {
                    self.remove_timer(moment, &timer, runs, true)?;
                }
                Err(rejection) => {
                    if !self.kernel.observer.is_replay {
                        // As a string, whose line breaks are escaped: the plugin chose the message.
                        let (plugin, rejection) = (&*installed.name, rejection.to_string());
                        tracing::warn!(plugin, rejection, "a timer's handler was rejected");
                    }
                    runs.attempts = runs.attempts.saturating_add(1);
                    let version = &installed.plugin.description().version;
                    self.keep_failed(&firing, version, &timer, runs, &rejection)?;
                }
            }
        }
        self.kernel.set_timer(0);
        Ok(Ok(Reply::Integer(i64::from(fired))))
    }

    /// Counts a step that has succeeded, if it is a job's and the job goes on.
    fn count_job_step(
        &mut self,
        moment: &Moment<'_>,
        timer: &Timer,
        before: Runs,
    ) -> Result<(), Fault> {
        if job_of(&timer.id).is_none() || self.cluster_version() < VERSION_TURNS {
            return Ok(());
        }
        let writes = timers::with_steps(
            &self.kernel.state.layers,
            timer,
            before.steps.saturating_add(1),
        )?;
        self.write(writes, moment.revision)
    }

    /// The command and the due time, if a timer is a schedule's.
    fn run_of<'a>(&self, timer: &'a Timer) -> Option<(&'a str, i64)> {
        parse_run(&timer.id).filter(|_| self.cluster_version() >= VERSION_TRIGGERS)
    }

    /// Removes a timer that is due, or puts it off if its handler has to wait.
    fn remove_timer(
        &mut self,
        moment: &Moment<'_>,
        timer: &Timer,
        runs: Runs,
        waits: bool,
    ) -> Result<(), Fault> {
        let layers = &self.kernel.state.layers;
        let mut removal = Writes::new();
        timers::cancel(layers, &mut removal, timer.plugin, &timer.id)?;
        if waits {
            let later = moment.now + TIMER_WAIT_NS;
            timers::insert(&mut removal, timer.plugin, &timer.id, later, runs);
        }
        self.write(removal, moment.revision)
    }

    /// Keeps a timer of a plugin that was removed without its data. It runs when the plugin is installed again, as all
    /// failed timers do.
    fn keep_for_removed(
        &mut self,
        moment: &Moment<'_>,
        timer: &Timer,
        runs: Runs,
    ) -> Result<(), Fault> {
        let catalogue = &self.kernel.state.catalogue;
        let Some(record) = catalogue.timer_owner(timer.plugin, self.cluster_version()) else {
            return Ok(());
        };
        let version = record.kept.last().map(|kept| kept.version.clone());
        let rejection = no_handler("it was due while the plugin was removed");
        self.keep_failed(
            moment,
            &version.unwrap_or_default(),
            timer,
            runs,
            &rejection,
        )
    }

    /// Brings back a timer whose handler was rejected: for later, or as one that has failed.
    #[hostd_planted::site("lose-failed-timers")]
    fn keep_failed(
        &mut self,
        moment: &Moment<'_>,
        version: &str,
        timer: &Timer,
        runs: Runs,
        rejection: &Rejection,
    ) -> Result<(), Fault> {
        if self.cluster_version() < VERSION_FAILED_TIMERS {
            return Ok(());
        }
        let (mut writes, attempts) = (Writes::new(), runs.attempts);
        // The next run of a schedule could replace one that waits, and then none would ever show as failed.
        let may_wait = attempts < NO_SPACE_ATTEMPTS && self.run_of(timer).is_none();
        if rejection.code == RejectionCode::NoSpace && may_wait {
            let later = moment.now + (NO_SPACE_WAIT_NS << (attempts - 1));
            timers::insert(&mut writes, timer.plugin, &timer.id, later, runs);
        } else {
            let failure = Failure::new(timer.due, moment.now, attempts, version, rejection);
            timers::insert_failed(&mut writes, timer, &failure, runs.steps);
        }
        self.write(writes, moment.revision)
    }

    /// Runs the handler of a timer.
    fn fire(
        &mut self,
        moment: &Moment<'_>,
        run: Run<'_>,
        id: &[u8],
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let schema = run.installed.plugin.schema();
        let lacks_handler = self.cluster_version() >= VERSION_UNHANDLED_TIMERS
            && schema.declared
            && schema.timer.is_none();
        let called = || Called::Timer(id.to_vec());
        self.run_handler(moment, run, events, called, |instance, task| {
            let mut finished = instance.wake(task, id.to_vec());
            // Only the plugin knows whether the timer is a job's. A step always writes.
            if lacks_handler && did_nothing(&finished) {
                let message =
                    "the plugin has no handler for this timer; upgrade to a version that has one";
                finished.outcome = Ok(Err(no_handler(message)));
            }
            finished
        })
    }
}

/// Whether a run has succeeded without any effect.
fn did_nothing(finished: &Finished) -> bool {
    matches!(finished.outcome, Ok(Ok(_)))
        && finished.writes.is_empty()
        && finished.events.is_empty()
        && !finished.databases.is_changed
}

fn no_handler(message: &str) -> Rejection {
    Rejection::new(RejectionCode::Rejected("no_handler".into()), message)
}
