//! Checks a call of a plugin's command, and runs it if it did not run before.

use std::sync::Arc;

use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Access, Once, Outcome, Rejection, RejectionCode};
use serde_bytes::ByteBuf;

use super::run::Origin;
use super::{Called, Machine};
use crate::catalogue::{Catalogue, Target};
use crate::cluster_version::VERSION_SCHEMA;
use crate::moment::Moment;
use crate::sandbox::Event;
use crate::sessions::{Admission, fingerprint};
use crate::state::State;
use crate::{Fault, policy};

/// A call, as it is in the log.
pub(super) struct Call<'a> {
    pub(super) principal: &'a str,
    pub(super) plugin: Option<&'a str>,
    pub(super) command: &'a str,
    pub(super) arguments: Vec<ByteBuf>,
}

impl Machine {
    /// The outcome of a call. A retry gets the outcome of the first attempt.
    pub(super) fn call(
        &mut self,
        moment: &Moment<'_>,
        call: Call<'_>,
        once: Option<&Once>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let Some(once) = once else {
            return self.call_anew(moment, call, events);
        };
        let of = matches!(once, Once::Key(_)).then(|| {
            // The same words in another database are another call.
            match self.state.catalogue.locate(call.plugin, call.command) {
                Ok((_, database @ 1..)) => {
                    fingerprint(&format!("@{database} {}", call.command), &call.arguments)
                }
                _ => fingerprint(call.command, &call.arguments),
            }
        });
        let principal = call.principal;
        let steady = self.state.system.running.steady;
        match self
            .state
            .sessions
            .admit(once, of, principal, steady, &self.state.limits)
        {
            Ok(Admission::Run) => {}
            Ok(Admission::Replay(outcome)) => return Ok(outcome),
            Err(rejection) => return Ok(Err(rejection)),
        }
        let outcome = self.call_anew(moment, call, events)?;
        // A call that has to wait or is not allowed did not run. A retry may run.
        let did_not_run = matches!(&outcome, Err(rejection)
            if rejection.code.is_for_now() || rejection.code == RejectionCode::PermissionDenied);
        if !did_not_run {
            let steady = self.state.system.running.steady;
            self.state
                .sessions
                .record(once, of, principal, &outcome, steady, &self.state.limits);
        }
        Ok(outcome)
    }

    /// Runs a call that did not run before, and records it if this machine has a recorder.
    fn call_anew(
        &mut self,
        moment: &Moment<'_>,
        call: Call<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        if self.recorder.is_none() {
            return self.call_plugin(moment, call, events);
        }
        let target = self.state.catalogue.resolve(call.plugin, call.command);
        let target = target.ok().cloned();
        let principal = call.principal;
        let called = Called::Command {
            name: call.command.to_owned(),
            arguments: call.arguments.clone(),
        };
        let fuel_before = self.state.system.running.fuel;
        let outcome = self.call_plugin(moment, call, events)?;
        let came_to = (&outcome, self.state.system.running.fuel - fuel_before);
        let answered = target.as_ref().map(|target| &*target.installed);
        self.record_call(moment, principal, answered, called, came_to);
        Ok(outcome)
    }

    fn call_plugin(
        &mut self,
        moment: &Moment<'_>,
        call: Call<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let catalogue = Arc::clone(&self.state.catalogue);
        let (target, database) = match admitted(&self.state, &catalogue, &call) {
            Ok(admitted) => admitted,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let mut arguments = call.arguments;
        if self.cluster_version() >= VERSION_SCHEMA {
            match target.typed_arguments(&arguments, self.schema_dates(moment)) {
                Ok(Some(encoded)) => arguments = encoded,
                Ok(None) => {}
                Err(rejection) => return Ok(Err(rejection)),
            }
        }
        let origin = Origin {
            step: 0,
            database,
            principal: call.principal,
        };
        self.run(
            moment,
            origin,
            &target.installed,
            target.description().access,
            events,
            |instance, task| instance.call(task, &target.command, &arguments),
        )
    }
}

/// The command and the database that a call means, if the call may run now.
fn admitted<'a>(
    state: &State,
    catalogue: &'a Catalogue,
    call: &Call<'_>,
) -> Result<(&'a Target, u32), Rejection> {
    let (target, database) = catalogue.locate(call.plugin, call.command)?;
    let (description, installed) = (target.description(), &target.installed);
    target.check_arguments(&call.arguments)?;
    if !planted::active(Bug::PolicyAtTheDoor) {
        policy::judge_call(
            &state.policy,
            call.principal,
            target.named(),
            &call.arguments,
        )?;
    }
    if description.access == Access::Write && state.writes_wait(installed.id) {
        return Err(Rejection::new(
            RejectionCode::Migrating,
            format!(
                "the state of '{}' is being migrated; writes go on when that is done",
                installed.name
            ),
        ));
    }
    Ok((target, database))
}
