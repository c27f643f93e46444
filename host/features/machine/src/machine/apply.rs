//! Applies the log: an entry, then each command of its batch. The state changes only from here.
//!
//! `apply` → `apply_batch` → `apply_command` → `dispatch`. A call of a plugin goes on in `call`.

use std::ops::Range;
use std::sync::Arc;

use hostd_kernel::sandbox::Event;
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::{
    VERSION_CHANGES, VERSION_CLIENT_RULES, VERSION_FIRST_ATTEMPTS,
};
use hostd_protocol::operation::{Feature, Right, TYPED_CALLERS};
use hostd_protocol::{
    Batch, Command, EngineIdentity, Entry, Once, Outcome, Rejection, RejectionCode, Reply,
};

use super::call::Call;
use super::{Applied, Input, Machine, transaction};
use crate::access::policy::{self, Action};
use crate::access::tokens;
use crate::{Fault, Position, sites};

/// Limit for replaced values that views keep. Over it, no mid-batch snapshot is taken: each append to a
/// large value writes the whole value again.
const KEPT_BYTES_MAX: usize = 64 << 20;

/// Commands whose rows are fetched from memory together.
const FETCHED_TOGETHER: usize = 32;

impl Machine {
    /// Applies the entry at `position`, which must follow the one before.
    ///
    /// # Errors
    /// A [`Fault`] is this node's own; the machine must not be used afterwards.
    pub fn apply(&mut self, position: Position, input: Input<'_>) -> Result<Applied, Fault> {
        self.kernel.begin_entry(position)?;
        let mut applied = Applied::default();
        match input {
            Input::Blank => {}
            Input::Membership(members) => self.kernel.set_membership(position, members),
            Input::Entry(Entry::Batch(batch)) => {
                self.apply_batch(position, &batch, 0..batch.commands.len(), &[], &mut applied)?;
            }
            Input::WithSnapshots(batch, after) => {
                self.apply_batch(
                    position,
                    batch,
                    0..batch.commands.len(),
                    after,
                    &mut applied,
                )?;
            }
            Input::Entry(Entry::Checkpoint { time, previous }) => {
                if let (Some(kept), Some(previous)) = (&self.kept_changes, previous) {
                    kept.agree(previous);
                }
                applied.diverged = self.kernel.begin_checkpoint(time, previous.as_ref());
                applied.flush = Some(self.freeze(position)?);
            }
        }
        self.kernel.end_entry()?;
        Ok(applied)
    }

    /// Runs these commands of a batch. Takes a mid-batch snapshot after each number of commands in `snapshot_after`.
    pub(crate) fn apply_batch(
        &mut self,
        position: Position,
        batch: &Batch,
        part: Range<usize>,
        mut snapshot_after: &[u32],
        applied: &mut Applied,
    ) -> Result<(), Fault> {
        applied.outcomes.reserve(part.len());
        applied.fuel.reserve(part.len());
        let mut offset = part.start as u32;
        let mut commands = batch.commands[part].iter();
        // The plugins as watchers know them.
        let mut plugins = Arc::clone(&self.kernel.state.catalogue);
        // The number of calls left of a transaction that did not begin, and of one that did.
        let (mut calls_to_skip, mut calls_to_run) = (0, 0);
        while let Some(command) = commands.next() {
            if (offset as usize).is_multiple_of(FETCHED_TOGETHER) && commands.len() > 0 {
                self.fetch_rows(commands.as_slice());
            }
            let moment = self.kernel.begin_command(position.index, batch, offset);
            if !matches!(command, Command::Erase(_)) {
                (self.features.erasure).note_write(
                    &mut self.kernel.state.layers,
                    moment.revision,
                    moment.now,
                );
            }
            let fuel_before = self.kernel.fuel();
            let outcome = if calls_to_skip > 0 {
                calls_to_skip -= 1;
                transaction::not_begun()
            } else {
                if calls_to_run == 0 {
                    self.kernel.set_transaction_fuel(None);
                } else {
                    calls_to_run -= 1;
                }
                let begins = transaction::calls(command);
                let following = commands.as_slice();
                let by_hand = self.watch_versions(command);
                let outcome =
                    self.apply_command(&moment, command, following, &mut applied.events)?;
                if let Some(change) = by_hand {
                    self.record_by_hand(&moment, command, &change)?;
                }
                match begins {
                    0 => {}
                    calls if outcome == Ok(Reply::Ok) => calls_to_run = calls,
                    calls => calls_to_skip = calls,
                }
                outcome
            };
            if !Arc::ptr_eq(&plugins, &self.kernel.state.catalogue) {
                self.review_deploys(&moment, &plugins, &mut applied.events)?;
                let before =
                    std::mem::replace(&mut plugins, Arc::clone(&self.kernel.state.catalogue));
                self.bulk(&moment).review_kept(&before)?;
                if self.collector.note_plugins(&before, &plugins) {
                    self.kernel.state.system.removals.note_all(position.index);
                }
                if self.kernel.observer.is_replay {
                    applied.switches.push((offset, Arc::new(self.view())));
                }
            }
            self.collector.end_command(moment.revision);
            self.kernel.end_command(&outcome);
            applied.outcomes.push(outcome);
            applied.fuel.push(self.kernel.fuel() - fuel_before);
            offset += 1;
            if let [after, rest @ ..] = snapshot_after
                && *after == offset
            {
                let fits = self.kernel.state.layers.kept_bytes() < KEPT_BYTES_MAX;
                if fits {
                    applied.views.push(Arc::new(self.view()));
                }
                snapshot_after = if fits { rest } else { &[] };
            }
        }
        applied.changed = self.collector.end_entry();
        Ok(())
    }

    /// Runs a command. `following` has the commands after it in its batch.
    pub(crate) fn apply_command(
        &mut self,
        moment: &Moment<'_>,
        command: &Command,
        following: &[Command],
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        if let Some(rejection) = self.reject_skipped(moment, command)? {
            return Ok(Err(rejection));
        }
        if let Err(rejection) = self.check_declared(command) {
            return Ok(Err(rejection));
        }
        self.count_change(moment, command)?;
        let outcome = self.dispatch(moment, command, following, events)?;
        sites::follow_versions(&mut self.kernel.state, moment)?;
        Ok(outcome)
    }

    /// Hands a command to the kernel or to its feature.
    fn dispatch(
        &mut self,
        moment: &Moment<'_>,
        command: &Command,
        following: &[Command],
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        match command {
            Command::Call {
                principal,
                plugin,
                command,
                arguments,
                once,
            } => {
                let passwords = principal.passwords();
                let (principal, claims) = policy::caller_of(&self.features.policy, principal);
                let call = Call {
                    passwords,
                    principal,
                    claims: claims.as_deref(),
                    plugin: plugin.as_deref(),
                    command,
                    arguments,
                };
                match once {
                    Some(Once::Key(key)) if policy::is_delivery(call.principal, call.claims) => {
                        self.deliver(moment, &call, key, events)
                    }
                    _ => self.call(moment, &call, once.as_ref(), events),
                }
            }
            Command::Transaction {
                principal,
                calls,
                seen,
            } => {
                let seen: Vec<_> = seen.iter().cloned().map(|key| (0, key)).collect();
                self.begin_transaction(moment, principal, *calls, &seen, following, events)
            }
            Command::TransactionOfDatabases {
                principal,
                calls,
                seen,
            } => self.begin_transaction(moment, principal, *calls, seen, following, events),
            Command::Wake => self.wake(moment, events),
            Command::OpenSession { principal } => {
                let admitted = self.judge(principal, Action::Enter);
                Ok(admitted.map(|()| self.kernel.open_session(moment, principal)))
            }
            Command::CloseSession { principal, session } => {
                self.kernel.state.sessions.close(*session, principal);
                Ok(Ok(Reply::Ok))
            }
            Command::Bootstrap {
                cluster,
                engine,
                limits,
            } => {
                let outcome = (self.kernel).bootstrap(
                    moment,
                    cluster.clone(),
                    engine.clone(),
                    limits.clone(),
                )?;
                self.features.follow_cluster_version(&self.kernel.state);
                Ok(outcome)
            }
            Command::Engine { engine } => self.change_engine(moment, engine.clone()),
            Command::Install {
                principal,
                component,
            } => self
                .kernel
                .install_at_once(moment, principal.clone(), component),
            Command::Plugin { principal, change } => {
                self.kernel
                    .change_plugins(moment, principal.clone(), change.clone())
            }
            Command::Migration { principal, change } => {
                self.kernel
                    .change_migration(moment, principal.clone(), change.clone())
            }
            Command::Rows { principal, write } => self.write_rows(moment, principal, write),
            Command::Bulk { principal, change } => self.change_bulk(moment, principal, change),
            Command::Zones { principal, data } => self
                .kernel
                .schedules(moment)
                .set_zones(data, principal.is_some()),
            Command::Settings { principal, change } => {
                self.settings(moment).change_settings(principal, change)
            }
            Command::MigrationVerdict(verdict) => {
                self.kernel.migrator(moment).apply_verdict(verdict)
            }
            Command::Work => self
                .kernel
                .work(moment, sites::follow_versions)
                .map(|()| Ok(Reply::Ok)),
            Command::Erase(round) => Ok(Ok(self.erase(moment, round))),
            Command::Policy { principal, change } => {
                Ok(self.change_policy(moment, principal, change.clone()))
            }
            Command::Token { principal, change } => {
                let version = self.cluster_version();
                let (layers, policy) = (&mut self.kernel.state.layers, &self.features.policy);
                tokens::change(layers, policy, version, moment, principal, change.clone())
            }
            Command::Timers { principal, change } => {
                match self.judge(principal, Action::Administer) {
                    Ok(()) => self.kernel.failed_timers(moment).change_timers(change),
                    Err(rejection) => Ok(Err(rejection)),
                }
            }
            Command::CancelJobs { jobs, .. } => self.cancel_jobs(moment, jobs),
            Command::EndLogins { logins, .. } => self.end_logins(moment, logins),
            Command::Outbox { change, .. } => self.change_outbox(moment, change, events),
            Command::PauseMoved { after } => self.pause_moved(moment, *after),
            Command::Respond(delivery) => self.respond(moment, (**delivery).clone(), events),
            Command::FirstAttempt { endpoint, id } => {
                self.note_first_attempt(moment, endpoint, *id)
            }
            Command::Deploy {
                principal,
                deployment,
            } => self.deploy(moment, principal, deployment, events),
            Command::Site { change, .. } => self.change_sites(moment, change),
            Command::Skip { .. } => Ok(Ok(Reply::Ok)),
            Command::Dates { correction } => {
                self.kernel.correct_dates(moment, *correction)?;
                Ok(Ok(Reply::Ok))
            }
        }
    }

    /// Checks that a command for administrators comes from one, and that the cluster version has it.
    fn check_declared(&self, command: &Command) -> Result<(), Rejection> {
        // Calls are checked with their keys.
        if let Command::Call { principal, .. } = command {
            return if principal.is_typed() {
                self.require(TYPED_CALLERS)
            } else {
                Ok(())
            };
        }
        // Released versions fix the order, texts and side effects of these commands' own checks.
        if command.begins_transaction().is_some()
            || matches!(
                command,
                Command::Policy { .. } | Command::Token { .. } | Command::Timers { .. }
            )
        {
            return Ok(());
        }
        let (principal, operation) = command.operation();
        if operation.right == Right::Administer {
            self.judge(principal, Action::Administer)?;
        }
        operation.needs.map_or(Ok(()), |it| self.require(it))
    }

    pub(crate) fn judge(&self, principal: &str, action: Action<'_>) -> Result<(), Rejection> {
        policy::judge(
            &self.features.policy,
            self.cluster_version(),
            principal,
            action,
        )
    }

    pub(crate) fn require(&self, Feature { version, lack }: Feature) -> Result<(), Rejection> {
        if self.cluster_version() >= version {
            return Ok(());
        }
        let message = format!("a node of this cluster runs a hostd that {lack}; upgrade it first");
        Err(Rejection::new(RejectionCode::InvalidArgument, message))
    }

    /// Raises the cluster version. Two leaders may have asked for it.
    fn change_engine(
        &mut self,
        moment: &Moment<'_>,
        engine: EngineIdentity,
    ) -> Result<Outcome, Fault> {
        let gained = self.kernel.gained_versions(&engine)?;
        if gained.contains(&VERSION_FIRST_ATTEMPTS) {
            self.begin_logging_attempts(moment)?;
        }
        if gained.contains(&VERSION_CHANGES) {
            self.number_deploys(moment)?;
        }
        if gained.contains(&VERSION_CLIENT_RULES) {
            self.keep_rights(moment);
        }
        if !gained.is_empty() {
            self.kernel.raise_cluster_version(moment, engine);
            self.features.follow_cluster_version(&self.kernel.state);
        }
        Ok(Ok(Reply::Ok))
    }

    /// Brings the rows that the next commands probably need into the processor's cache.
    fn fetch_rows(&self, next: &[Command]) {
        let next = next.iter().take(FETCHED_TOGETHER);
        let calls = next.filter_map(|command| match command {
            Command::Call {
                plugin,
                command,
                arguments,
                ..
            } => Some(((plugin.as_deref(), command.as_str()), &arguments[..])),
            _ => None,
        });
        self.kernel
            .state
            .layers
            .prefetch(self.kernel.state.catalogue.likely_rows(calls));
    }
}
