//! Executes one call of a plugin's command: checks it, runs the plugin's code, and commits what that wrote.
//!
//! `call` (deduplication) → `call_plugin` (arguments, access rules) → `run` → `run_guest` → `commit`. Timers enter at
//! `run`, and migrations at `run_guest`.

use std::collections::btree_map;
use std::sync::Arc;

use hostd_planted::{self as planted, Bug};
use hostd_protocol::{Access, Once, Outcome, Rejection, RejectionCode, Reply};
use hostd_schema::{Dates, Schema};
use serde_bytes::ByteBuf;

use super::{Called, Machine};
use crate::catalogue::{Catalogue, Installed, Target};
use crate::cluster_version::VERSION_SCHEMA;
use crate::databases::{Database, Selection};
use crate::moment::Moment;
use crate::sandbox::{
    CommandTime, Event, Finished, Generator, Instance, Messages, Plugin, Purpose, Task, out_of_fuel,
};
use crate::sessions::{Admission, fingerprint};
use crate::state::State;
use crate::store::{Writes, writes_bytes};
use crate::system::Dropping;
use crate::{Fault, writers};

/// A call, as it is in the log.
pub(super) struct Call<'a> {
    pub(super) principal: &'a str,
    pub(super) plugin: Option<&'a str>,
    pub(super) command: &'a str,
    pub(super) arguments: Vec<ByteBuf>,
}

/// Which code runs, and on what.
pub(super) struct Code<'a> {
    /// The databases that it sees. There is an instance for the key space of the first one.
    pub(super) databases: Arc<[Database]>,
    pub(super) origin: Origin<'a>,
    pub(super) plugin: &'a Plugin,
    /// Whether it migrates a state of an older schema version.
    pub(super) migrating: bool,
}

/// Where a command comes from.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a> {
    /// 0 for a call, and the timer's number for a timer.
    pub(super) step: u32,
    /// The database in which it begins.
    pub(super) database: u32,
    /// Empty unless it is a call.
    pub(super) principal: &'a str,
}

/// The result of guest code, before any of it is part of the state.
pub(super) struct Ran {
    pub(super) outcome: Outcome,
    /// `None` unless the outcome is ok and the command has replaced a database.
    pub(super) databases: Option<Selection>,
    /// Empty unless the outcome is ok.
    pub(super) writes: Writes,
    pub(super) events: Vec<Event>,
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
            return self.call_and_record(moment, call, events);
        };
        let call_hash = matches!(once, Once::Key(_) | Once::KeyAttempt(_)).then(|| {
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
            .admit(once, call_hash, principal, steady, &self.state.limits)
        {
            Ok(Admission::Run) => {}
            Ok(Admission::Replay(outcome)) => return Ok(outcome),
            Err(rejection) => return Ok(Err(rejection)),
        }
        let outcome = self.call_and_record(moment, call, events)?;
        if once.is_attempt() && outcome == Ok(Reply::Nil) {
            return Ok(Err(Rejection::would_block()));
        }
        if once.is_attempt() && planted::active(Bug::ForgetAttempt) {
            return Ok(outcome);
        }
        // A call that has to wait or is not allowed did not run. A retry may run.
        let did_not_run = matches!(&outcome, Err(rejection)
            if rejection.code.is_for_now() || rejection.code == RejectionCode::PermissionDenied);
        if !did_not_run {
            let steady = self.state.system.running.steady;
            self.state.sessions.record(
                once,
                call_hash,
                principal,
                &outcome,
                steady,
                &self.state.limits,
            );
        }
        Ok(outcome)
    }

    /// Runs a call that is no retry, and reports it to the recorder if this machine has one.
    fn call_and_record(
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
        let result = (&outcome, self.state.system.running.fuel - fuel_before);
        let answered = target.as_ref().map(|target| &*target.installed);
        self.record_call(moment, principal, answered, called, result);
        Ok(outcome)
    }

    /// Checks a call against the schema and the access rules, and runs it.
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
            |instance, task| {
                instance.call(
                    task,
                    &target.description().name,
                    &arguments,
                    &target.key_patterns,
                )
            },
        )
    }

    /// Runs guest code as one atomic command.
    pub(super) fn run(
        &mut self,
        moment: &Moment<'_>,
        origin: Origin<'_>,
        installed: &Installed,
        access: Access,
        events: &mut Vec<Event>,
        call: impl FnOnce(&mut Instance, Task) -> Finished,
    ) -> Result<Outcome, Fault> {
        let code = Code {
            databases: Arc::clone(&installed.databases),
            origin,
            plugin: &installed.plugin,
            migrating: false,
        };
        match self.run_guest(moment, installed, code, access, call)? {
            Ok(ran) => self.commit(moment, origin.step, installed, ran, events),
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    /// Runs guest code. What it wrote is not part of the state yet.
    pub(super) fn run_guest(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        code: Code<'_>,
        access: Access,
        call: impl FnOnce(&mut Instance, Task) -> Finished,
    ) -> Result<Result<Ran, Rejection>, Fault> {
        let limits = &installed.limits;
        // The migration of a command's writes must not depend on earlier commands.
        let fuel_max = match self.transaction_fuel {
            Some(fuel) if !code.migrating => fuel.min(limits.fuel_per_command),
            _ => limits.fuel_per_command,
        };
        if fuel_max == 0 {
            return Ok(Err(out_of_fuel()));
        }
        let cluster_version = self.cluster_version();
        let reply_budget = self.reply_budget(limits);
        let (space, origin) = (code.databases[0].space, code.origin);
        let instance = match self.instances.entry(space) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(entry) => {
                let purpose = if self.is_replay {
                    Purpose::Replay
                } else {
                    Purpose::Log
                };
                let instance = Instance::new(
                    &self.engine,
                    purpose,
                    code.plugin,
                    limits.memory_bytes_max,
                    limits.fuel_per_command,
                );
                match instance? {
                    Ok(instance) => entry.insert(instance),
                    Err(rejection) => return Ok(Err(rejection)),
                }
            }
        };
        let next_number = self.state.system.running.next_plugin;
        let task = Task {
            databases: Selection::new(code.databases, origin.database, next_number),
            caller: code.plugin.caller(origin.principal),
            plugin_name: Arc::clone(&installed.name),
            access,
            migrating: code.migrating,
            revision: moment.revision,
            time: CommandTime::new(moment.now, moment.now, self.state.system.dates),
            generator: Generator::new(moment.seed, moment.revision.position, origin.step),
            layers: self.state.layers.lend(),
            limits: Arc::clone(limits),
            fuel_max,
            cluster_version,
            reply_budget,
            messages: if self.is_replay {
                Messages::Dropped
            } else {
                Messages::Logged
            },
        };
        let finished = call(instance, task);
        if instance.poisoned {
            self.instances.remove(&space);
        }
        self.state.system.running.fuel += finished.fuel;
        if let Some(fuel) = &mut self.transaction_fuel {
            *fuel = fuel.saturating_sub(finished.fuel);
        }
        installed
            .usage_metrics
            .add(&finished.outcome, finished.fuel);
        self.state.layers.take_back(finished.layers);
        let outcome = finished.outcome?;
        Ok(Ok(Ran {
            databases: Some(finished.databases).filter(|all| all.is_changed && outcome.is_ok()),
            outcome,
            writes: finished.writes,
            events: finished.events,
        }))
    }

    /// Commits a command's write set and events. If they exceed a limit, nothing takes effect and the outcome is a
    /// rejection.
    fn commit(
        &mut self,
        moment: &Moment<'_>,
        step: u32,
        installed: &Installed,
        ran: Ran,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let Ran {
            outcome,
            databases,
            mut writes,
            events: mut published,
        } = ran;
        let dates = self.schema_dates(moment);
        decode_payloads(installed.plugin.schema(), &mut published, dates);
        if writes.is_empty() && databases.is_none() {
            self.collector
                .note(installed, &writes, &published, (step > 0, dates));
            events.append(&mut published);
            return Ok(outcome);
        }
        let shapes = installed.plugin.shapes();
        if !shapes.is_empty() && self.cluster_version() >= VERSION_SCHEMA {
            writers::note(&self.state.layers, installed.id, shapes, &mut writes)?;
        }
        let mut halted = None;
        // A command that replaces a database restarts the migration instead, below.
        if databases.is_none() {
            match self.mirrored(moment, installed, &writes)? {
                Ok(mirrored) => writes.extend(mirrored),
                Err(reason) => halted = Some(reason),
            }
        }
        let overlay_bytes = self.state.layers.overlay_bytes() + writes_bytes(&writes);
        // A timer's handler, which no client would repeat, is let through; `wake` stops behind it.
        if step == 0 && overlay_bytes > self.state.limits.overlay_bytes_max {
            return Ok(Err(overlay_is_full()));
        }
        let counted = self.state.count(&writes)?;
        let all = databases
            .as_ref()
            .map_or(&installed.databases, |new| &new.all);
        if let Some(reason) =
            self.state
                .over_quota(&counted, [&installed.databases, all], &installed.limits)
            && !planted::active(Bug::IgnoreQuota)
        {
            return Ok(Err(Rejection::new(RejectionCode::NoSpace, reason)));
        }
        let replaced = databases.map(|new| self.replace_databases(moment, installed, &new));
        let installed = replaced.as_deref().unwrap_or(installed);
        if let Some(recorder) = &mut self.recorder {
            recorder.note(installed, &writes);
        }
        self.collector
            .note(installed, &writes, &published, (step > 0, dates));
        let is_shown = |row_key: &[u8]| {
            let own = installed.own_key(row_key);
            own.is_some_and(|(_, key)| installed.plugin.watched().of(key).is_some())
        };
        let removals = &mut self.state.system.removals;
        removals.note(&writes, is_shown, moment.revision.index);
        self.state.merge(writes, counted, moment.revision)?;
        if replaced.is_some() {
            self.restart_migration(moment, installed)?;
        }
        events.append(&mut published);
        if let Some(reason) = halted {
            self.fail_migration(moment, installed.id, reason)?;
        }
        Ok(outcome)
    }

    /// Gives a plugin the databases that its command has left, and returns the plugin as it is then.
    fn replace_databases(
        &mut self,
        moment: &Moment<'_>,
        installed: &Installed,
        new: &Selection,
    ) -> Arc<Installed> {
        let mut databases = new.all.to_vec();
        let running = &mut self.state.system.running;
        running.next_plugin = new.next_number;
        for (number, old) in installed.databases.iter().enumerate() {
            if databases[number].space != old.space {
                databases[number].since = moment.revision;
                databases[number].before = (old.space, old.since);
                self.collector.note_database(installed, number);
            }
            if !new.all.iter().any(|kept| kept.space == old.space) {
                running.dropping.push(Dropping::new(old.space));
            }
        }
        let mut record = installed.record.clone();
        self.instances.remove(&record.space);
        record.set_databases(databases);
        self.put_record(moment, record, Arc::clone(&installed.plugin));
        if planted::active(Bug::ForgetSwap) {
            let (key, row) = installed.record.row(&installed.name);
            self.state.layers.set(key, row, moment.revision);
        }
        let replaced = self.state.catalogue.get(&installed.name);
        Arc::clone(replaced.expect("the record was just set"))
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
    if !planted::active(Bug::PolicyOnlyInFrontend) {
        state.authorize(call.principal, &target.spec, &call.arguments)?;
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

/// Subscribers get the payloads of typed topics as JSON. One that does not have its type is `null`, as a row is.
fn decode_payloads(schema: &Schema, events: &mut [Event], dates: Dates) {
    for event in events {
        if let Some(topic) = schema.topic_of(&event.topic) {
            let json = schema.value_json(&topic.payload, &event.payload, dates);
            event.payload = json.unwrap_or_default().to_string().into_bytes().into();
        }
    }
}

pub(super) fn overlay_is_full() -> Rejection {
    Rejection::new(
        RejectionCode::NoSpace,
        "too much was changed since the last checkpoint; try again after the next one",
    )
}
