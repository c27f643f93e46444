//! Runs the commands of schedules.

use std::sync::Arc;

use hostd_kernel::apply::Run;
use hostd_kernel::sandbox::Event;
use hostd_kernel::time::Moment;
use hostd_kernel::time::timers::Timer;
use hostd_kernel::time::timers::schedules::{SECOND_NS, Scheduled};
use hostd_protocol::timers::run_id;
use hostd_protocol::{Outcome, Rejection, RejectionCode};
use hostd_schema::{Missed, Zone};
use serde_bytes::ByteBuf;

use crate::Fault;
use crate::machine::{Called, Machine};

impl Machine {
    /// Runs a schedule's command, and plans the next run. `timer` gets the id and the due time of what ran.
    pub(crate) fn run_schedule(
        &mut self,
        moment: &Moment<'_>,
        run: Run<'_>,
        timer: &mut Timer,
        command: &str,
        mut due: i64,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let installed = run.installed;
        let (layers, schema) = (&self.kernel.state.layers, installed.plugin.schema());
        let Some(scheduled) = Scheduled::find(layers, schema, timer.plugin, command)? else {
            let message =
                "the plugin does not have this schedule any more; roll it back, or drop the run";
            let code = RejectionCode::Rejected("no_handler".into());
            let rejection = Rejection::new(code, message);
            self.kernel.log_failure(moment, run.label(), &rejection);
            let outcome = Err(rejection);
            let name = command.to_owned();
            let called = Called::Schedule { name, due };
            self.record_call(moment, "", Some(installed), called, &outcome, 0);
            return Ok(outcome);
        };
        // A failed run that is retried does not move the schedule.
        let progress = scheduled.progress(layers)?.filter(|it| it.next == due);
        if progress.is_some() && scheduled.declared.missed == Missed::Latest {
            let reached = self.kernel.state.system.dates.reached_by(moment.now) / SECOND_NS;
            due = scheduled.rule.latest(&scheduled.zone, due, reached as i64);
        }
        let outcome = self.call_scheduled(moment, run, command, due, events)?;
        let waits = matches!(&outcome, Err(it) if it.code == RejectionCode::Migrating);
        if let Some(progress) = progress.filter(|_| !waits) {
            if due != progress.next && !self.kernel.observer.is_replay {
                let (plugin, from) = (&*installed.name, Zone::UTC.show(progress.next));
                tracing::warn!(plugin, command, from, "a schedule has skipped missed runs");
            }
            timer.id = run_id(command, due);
            self.kernel
                .schedules(moment)
                .advance_schedule(&scheduled, progress.last, due)?;
        }
        timer.due = self
            .kernel
            .state
            .system
            .dates
            .reached_at((due as u64).saturating_mul(SECOND_NS));
        Ok(outcome)
    }

    fn call_scheduled(
        &mut self,
        moment: &Moment<'_>,
        run: Run<'_>,
        command: &str,
        due: i64,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let catalogue = Arc::clone(&self.kernel.state.catalogue);
        let target = match catalogue.resolve(Some(&run.installed.name), command) {
            Ok(target) => target,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let arguments =
            vec![ByteBuf::from(Zone::UTC.show(due)); target.description().arguments.len()];
        let called = || Called::Schedule {
            name: command.to_owned(),
            due,
        };
        self.run_handler(moment, run, events, called, |instance, task| {
            instance.call(task, command, &arguments, &target.key_patterns)
        })
    }
}
