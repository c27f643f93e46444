//! Runs the commands of schedules.

use std::sync::Arc;

use hostd_protocol::timers::run_id;
use hostd_protocol::{Access, Outcome, Rejection, RejectionCode};
use hostd_schema::{Missed, Zone};
use serde_bytes::ByteBuf;

use crate::Fault;
use crate::machine::call::Origin;
use crate::machine::{Called, Machine};
use crate::plugins::catalogue::Installed;
use crate::sandbox::Event;
use crate::time::Moment;
use crate::time::timers::Timer;
use crate::time::timers::schedules::{SECOND_NS, Scheduled};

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
            self.schedules(moment)
                .advance_schedule(&scheduled, progress.last, due)?;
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
}
