//! Executes one call of a plugin's command, in four steps: `prepare` → `run` → `settle` → `commit`.
//!
//! The kernel runs and commits. The features have their say in the other two steps. Timers and
//! responses need neither, and enter at `run_handler`.

use std::borrow::Cow;
use std::sync::Arc;

use hostd_kernel::apply::{Ran, Request, Run};
use hostd_kernel::observer::Cause;
use hostd_kernel::plugins::catalogue::{Catalogue, Target};
use hostd_kernel::sandbox::{Event, Finished, Instance, Task};
use hostd_kernel::sessions::CallIdentity;
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::{VERSION_GUARDS, VERSION_SCHEMA, VERSION_STRICT};
use hostd_protocol::{Access, Claims, Once, Outcome, Rejection, Reply};
use hostd_schema::FoundPassword;
use serde_bytes::ByteBuf;

use super::commit::Committed;
use super::{Called, Machine};
use crate::access::callees::Callees;
use crate::access::{guards, policy};
use crate::logins::{self, issuers, login_has_ended};
use crate::passwords::commands as passwords;
use crate::{Fault, routes};

/// A call, as it is in the log.
pub(crate) struct Call<'a> {
    /// The identity alone. Sessions and idempotency keys belong to it, whatever the claims are.
    pub(crate) principal: &'a str,
    pub(crate) claims: Option<&'a Claims>,
    pub(crate) plugin: Option<&'a str>,
    pub(crate) command: &'a str,
    pub(crate) arguments: &'a [ByteBuf],
    /// The places of the values that a node has made of passwords.
    pub(crate) passwords: &'a str,
}

/// A call that may run.
struct Prepared<'a> {
    target: &'a Target,
    /// As the plugin takes them.
    arguments: Cow<'a, [ByteBuf]>,
    /// What a node has logged in the place of passwords.
    words: Vec<FoundPassword<'a>>,
    run: Run<'a>,
}

impl Machine {
    /// The outcome of a call. A retry gets the outcome of the first attempt.
    pub(crate) fn call(
        &mut self,
        moment: &Moment<'_>,
        call: &Call<'_>,
        once: Option<&Once>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let Some(once) = once else {
            return Ok(self.call_and_record(moment, call, events)?.outcome);
        };
        let has_key = matches!(once, Once::Key(_) | Once::KeyAttempt(_));
        let request = Request {
            once,
            principal: call.principal,
            call: has_key.then(|| self.identity_of(call)),
        };
        if let Some(outcome) = self.kernel.recall(&request) {
            return Ok(outcome);
        }
        let committed = self.call_and_record(moment, call, events)?;
        let withheld = self.in_place_of_reply(call, once, &committed);
        Ok(self.kernel.remember(&request, committed.outcome, withheld))
    }

    /// Runs a call that is no retry, and reports it to the recorder if this machine has one.
    #[inline]
    pub(crate) fn call_and_record(
        &mut self,
        moment: &Moment<'_>,
        call: &Call<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Committed, Fault> {
        if self.recorder.is_none() {
            return self.call_plugin(moment, call, events);
        }
        let target = self
            .kernel
            .state
            .catalogue
            .resolve(call.plugin, call.command);
        let installed = target.ok().map(|it| Arc::clone(&it.installed));
        let fuel_before = self.kernel.fuel();
        let committed = self.call_plugin(moment, call, events)?;
        let breaches = self.end_ownership_check(call.arguments, &committed.outcome)?;
        if let Some(recorder) = &mut self.recorder {
            recorder.breaches = breaches;
        }
        let called = Called::Command {
            name: call.command.to_owned(),
            arguments: call.arguments.to_vec(),
        };
        let (outcome, fuel) = (&committed.outcome, self.kernel.fuel() - fuel_before);
        self.record_call(
            moment,
            call.principal,
            installed.as_deref(),
            called,
            outcome,
            fuel,
        );
        Ok(committed)
    }

    /// The four steps of a call.
    fn call_plugin(
        &mut self,
        moment: &Moment<'_>,
        call: &Call<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Committed, Fault> {
        let catalogue = Arc::clone(&self.kernel.state.catalogue);
        let prepared = match self.prepare(moment, &catalogue, call)? {
            Ok(prepared) => prepared,
            Err(rejection) => return Ok(rejection.into()),
        };
        let Prepared {
            target,
            arguments,
            run,
            ..
        } = &prepared;
        let mut ran = self.kernel.run(moment, run, |instance, task| {
            instance.call(
                task,
                &target.description().name,
                arguments,
                &target.key_patterns,
            )
        })?;
        let declined = self.settle(&prepared, &mut ran)?;
        let mut committed = self.commit(moment, run, ran, events)?;
        if let Some(reply) = declined {
            committed.outcome = Ok(reply);
        }
        Ok(committed)
    }

    /// Checks a call against the schema and the access rules. The order of the checks decides which
    /// rejection a call gets, so the cluster version fixes it.
    #[hostd_planted::site("panic", "write-outlasts-logout")]
    fn prepare<'a>(
        &mut self,
        moment: &Moment<'_>,
        catalogue: &'a Catalogue,
        call: &'a Call<'_>,
    ) -> Result<Result<Prepared<'a>, Rejection>, Fault> {
        if let Some(skipped) = self.kernel.cursor.rejection() {
            return Ok(Err(skipped));
        }
        let (target, database) = match self.admit(catalogue, call) {
            Ok(admitted) => admitted,
            Err(rejection) => return Ok(Err(self.refuse_delivery(moment, call, rejection))),
        };
        let (layers, rules) = (&*self.kernel.state.layers, &*self.features.policy);
        if issuers::has_login_ended(catalogue, layers, call.principal, call.claims, moment.now)? {
            return Ok(Err(login_has_ended()));
        }
        let cluster_version = self.cluster_version();
        // A node that is behind may have let the client in under the cluster version before.
        if policy::subject_of(rules, call.principal).is_none()
            && let Err(rejection) = policy::check_not_reserved(call.principal, cluster_version)
        {
            return Ok(Err(rejection));
        }
        let words = match passwords::words(&target.spec, call.passwords, call.arguments) {
            Ok(words) => words,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let mut arguments = Cow::Borrowed(call.arguments);
        passwords::follow_replacements(
            &target.installed,
            database,
            layers,
            &words,
            &mut arguments,
        )?;
        if cluster_version >= VERSION_SCHEMA {
            let clock = (moment.now, self.kernel.schema_dates(moment));
            match target.typed_arguments(&arguments, clock, cluster_version) {
                Ok(Some(encoded)) => arguments = encoded.into(),
                Ok(None) => {}
                Err(rejection) => return Ok(Err(self.refuse_delivery(moment, call, rejection))),
            }
        }

        let mut run = Run::of_call(target, database, call.principal);
        run.claims = call.claims;
        run.is_for_outsider =
            cluster_version >= VERSION_GUARDS && policy::is_outsider(rules, call.principal);
        if policy::is_delivery(call.principal, call.claims) {
            run.cause = Cause::Unattended(&target.description().name);
        }
        self.equip(moment, &mut run);
        if self.recorder.is_some() {
            self.begin_ownership_check(moment, target, &run, &arguments);
        }
        Ok(Ok(Prepared {
            target,
            arguments,
            words,
            run,
        }))
    }

    /// The command and the database that a call means, if the call may run now.
    #[hostd_planted::site("policy-only-in-frontend")]
    fn admit<'a>(
        &self,
        catalogue: &'a Catalogue,
        call: &Call<'_>,
    ) -> Result<(&'a Target, u32), Rejection> {
        let (target, database) = catalogue.locate(call.plugin, call.command)?;
        let (rules, version) = (
            &*self.features.policy,
            self.kernel.state.system.cluster_version(),
        );
        policy::judge_trigger(rules, version, call.principal, call.claims, &target.spec)?;
        target.check_arguments(call.arguments, version)?;
        policy::judge_call(rules, version, call.principal, &target.spec, call.arguments)?;
        guards::check_caller(target, rules, call.principal, version)?;
        if target.description().access == Access::Write
            && self.kernel.state.writes_wait(target.installed.id)
        {
            return Err(target.installed.migrating());
        }
        Ok((target, database))
    }

    /// Gives a run what its imports need of the features.
    fn equip(&self, moment: &Moment<'_>, run: &mut Run<'_>) {
        let state = &self.kernel.state;
        if !run.installed.plugin.schema().calls.is_empty() {
            run.callees = Some(Arc::new(Callees {
                cluster_version: self.cluster_version(),
                catalogue: Arc::clone(&state.catalogue),
                policy: Arc::clone(&self.features.policy),
                migrations: Arc::clone(&state.migrations),
            }));
        }
        // A cluster that has never had an endpoint saves the hashing.
        if self.features.outbox.settings != 0 && run.attachment.is_none() {
            run.attachment = Some(Arc::new(crate::outbox::Source::of(moment, run)));
        }
    }

    /// Lets the features reject a run, or add to its writes. Returns a reply that the caller gets
    /// although the run is undone.
    fn settle(&mut self, call: &Prepared<'_>, ran: &mut Ran) -> Result<Option<Reply>, Fault> {
        let Prepared {
            target, words, run, ..
        } = call;
        let mut declined = None;
        if target.spec.declared().route.is_some() {
            declined = routes::settle(&mut self.kernel, target, ran)?;
        }
        if !words.is_empty() {
            passwords::settle(&mut self.kernel, run, words, ran)?;
        }
        if run.claims.is_some() && self.cluster_version() >= VERSION_STRICT {
            logins::commands::end_replaced(&self.kernel.state.layers, target, run.claims, ran)?;
        }
        Ok(declined)
    }

    /// Runs and commits code that no client has called: a timer, a schedule, or the handler of a
    /// response.
    pub(crate) fn run_handler(
        &mut self,
        moment: &Moment<'_>,
        mut run: Run<'_>,
        events: &mut Vec<Event>,
        called: impl FnOnce() -> Called,
        export: impl FnOnce(&mut Instance, Box<Task>) -> Finished,
    ) -> Result<Outcome, Fault> {
        let fuel_before = self.kernel.fuel();
        let outcome = if let Some(skipped) = self.kernel.cursor.rejection() {
            Err(skipped)
        } else {
            self.equip(moment, &mut run);
            let ran = self.kernel.run(moment, &run, export)?;
            self.commit(moment, &run, ran, events)?.outcome
        };
        if self.recorder.is_some() {
            let fuel = self.kernel.fuel() - fuel_before;
            self.record_call(moment, "", Some(run.installed), called(), &outcome, fuel);
        }
        Ok(outcome)
    }

    /// What an idempotency key stands for.
    fn identity_of(&self, call: &Call<'_>) -> CallIdentity {
        let located = self
            .kernel
            .state
            .catalogue
            .locate(call.plugin, call.command)
            .ok();
        let resolved = located.map(|(target, database)| (&*target.installed.name, database));
        let arguments = located.map_or(Cow::Borrowed(call.arguments), |(target, _)| {
            passwords::without_salts(&target.spec, call.arguments)
        });
        CallIdentity::new(
            (call.plugin, call.command),
            resolved,
            &arguments,
            self.cluster_version(),
        )
    }
}
