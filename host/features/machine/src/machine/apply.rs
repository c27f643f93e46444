//! Applies the log: an entry, then each command of its batch. The state changes only from here.
//!
//! `apply` → `apply_batch` → `apply_command`. A call of a plugin goes on in `call`; the other commands change the
//! cluster itself.

use std::ops::Range;
use std::sync::Arc;

use hostd_protocol::cluster_version::{
    VERSION_CHANGES, VERSION_CLIENT_RULES, VERSION_DATES, VERSION_FIRST_ATTEMPTS,
    VERSION_SKIPPED_SESSIONS,
};
use hostd_protocol::entry::CheckpointDigest;
use hostd_protocol::operation::{
    CERTIFICATES, EXACT_RULES, Feature, ISSUERS, Right, TYPED_CALLERS,
};
use hostd_protocol::{
    Batch, Command, EngineIdentity, Entry, Limits, Outcome, Policy, PolicyChange, Rejection,
    RejectionCode, Reply, Revision, TimeNs,
};

use super::call::{BATCH_REPLY_BYTES_MAX, Call};
use super::{Applied, Input, Machine, transaction};
use crate::access::policy::{self, Action};
use crate::access::tokens;
use crate::sandbox::{Engine, Event};
use crate::state::system::{Bootstrap, System};
use crate::time::Moment;
use crate::{Fault, Position};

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
    #[hostd_planted::site("apply-twice", "keep-guest-memory")]
    pub fn apply(&mut self, position: Position, input: Input<'_>) -> Result<Applied, Fault> {
        self.cursor.begin_entry(position.index);
        // A cluster's log starts at 0 or 1, depending on the consensus.
        let follows = match self.state.position {
            Some(last) => position.index == last.index + 1,
            None => position.index <= 1,
        };
        if !follows {
            return Err(Fault::Misuse(format!(
                "entry {} applied after {:?}",
                position.index, self.state.position
            )));
        }
        let mut applied = Applied::default();
        match input {
            Input::Blank => {}
            Input::Membership(bytes) => {
                let (layers, revision) =
                    (&mut self.state.layers, Revision::start_of(position.index));
                self.state.system.set_membership(bytes, layers, revision);
            }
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
                self.state.advance(time);
                if let (Some(kept), Some(previous)) = (&self.kept_changes, previous) {
                    kept.agree(previous);
                }
                applied.diverged = self.differs(previous.as_ref());
                if self.engine.drops_instances {
                    self.instances.clear();
                }
                applied.flush = Some(self.freeze(position)?);
            }
        }
        self.state.position = Some(position);
        self.state.settle_timers()?;
        self.state.track_sizes();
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
        if part.start == 0 {
            self.batch_reply_bytes = 0;
            self.turns.clear();
        }
        applied.outcomes.reserve(part.len());
        applied.fuel.reserve(part.len());
        let mut offset = part.start as u32;
        let mut commands = batch.commands[part].iter();
        // The plugins as watchers know them.
        let mut plugins = Arc::clone(&self.state.catalogue);
        // The number of calls left of a transaction that did not begin, and of one that did.
        let (mut calls_to_skip, mut calls_to_run) = (0, 0);
        while let Some(command) = commands.next() {
            if (offset as usize).is_multiple_of(FETCHED_TOGETHER) && commands.len() > 0 {
                self.fetch_rows(commands.as_slice());
            }
            let moment = Moment {
                revision: Revision {
                    index: position.index,
                    position: offset,
                },
                now: self.state.advance(batch.time + u64::from(offset)),
                seed: &batch.seed,
            };
            self.cursor.begin_command(moment.revision, batch);
            if !matches!(command, Command::Erase(_)) {
                let state = &mut self.state;
                (state.erasure).note_write(&mut state.layers, moment.revision, moment.now);
            }
            let fuel_before = self.state.system.running.fuel;
            let outcome = if calls_to_skip > 0 {
                calls_to_skip -= 1;
                transaction::not_begun()
            } else {
                if calls_to_run == 0 {
                    self.transaction_fuel = None;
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
            if !Arc::ptr_eq(&plugins, &self.state.catalogue) {
                self.review_deploys(&moment, &plugins, &mut applied.events)?;
                let before = std::mem::replace(&mut plugins, Arc::clone(&self.state.catalogue));
                self.bulk(&moment).review_kept(&before)?;
                if self.collector.note_plugins(&before, &plugins) {
                    self.state.system.removals.note_all(position.index);
                }
                if self.is_replay {
                    applied.switches.push((offset, Arc::new(self.view())));
                }
            }
            self.collector.end_command(moment.revision);
            self.batch_reply_bytes += outcome.as_ref().map_or(0, Reply::size_bytes);
            applied.outcomes.push(outcome);
            applied
                .fuel
                .push(self.state.system.running.fuel - fuel_before);
            offset += 1;
            if let [after, rest @ ..] = snapshot_after
                && *after == offset
            {
                let fits = self.state.layers.kept_bytes() < KEPT_BYTES_MAX;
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
        match command {
            Command::Call {
                principal,
                plugin,
                command,
                arguments,
                once,
            } => {
                let passwords = principal.passwords();
                let (principal, claims) = policy::caller_of(&self.state.policy, principal);
                let call = Call {
                    passwords,
                    principal,
                    claims: claims.as_deref(),
                    plugin: plugin.as_deref(),
                    command,
                    arguments: arguments.into(),
                };
                self.call(moment, call, once.as_ref(), events)
            }
            Command::Transaction {
                principal,
                calls,
                seen,
            } => {
                let seen: Vec<_> = seen.iter().cloned().map(|key| (0, key)).collect();
                self.begin_transaction(moment, (principal, *calls, &seen), following, events)
            }
            Command::TransactionOfDatabases {
                principal,
                calls,
                seen,
            } => self.begin_transaction(moment, (principal, *calls, seen), following, events),
            Command::Wake => self.wake(moment, events),
            Command::OpenSession { principal } => Ok(self.open_session(moment, principal)),
            Command::CloseSession { principal, session } => {
                self.state.sessions.close(*session, principal);
                Ok(Ok(Reply::Ok))
            }
            Command::Bootstrap {
                cluster,
                engine,
                limits,
            } => self.bootstrap(moment, cluster.clone(), engine.clone(), limits.clone()),
            Command::Engine { engine } => self.change_engine(moment, engine.clone()),
            Command::Install {
                principal,
                component,
            } => self.install_at_once(moment, principal.clone(), component),
            Command::Plugin { principal, change } => {
                self.change_plugins(moment, principal.clone(), change.clone())
            }
            Command::Migration { principal, change } => {
                self.change_migration(moment, principal.clone(), change.clone())
            }
            Command::Rows { principal, write } => self.write_rows(moment, principal, write),
            Command::Bulk { principal, change } => self.change_bulk(moment, principal, change),
            Command::Zones { principal, data } => {
                self.schedules(moment).set_zones(data, principal.is_some())
            }
            Command::Settings { principal, change } => {
                self.settings(moment).change_settings(principal, change)
            }
            Command::MigrationVerdict(verdict) => self.migrator(moment).apply_verdict(verdict),
            Command::Work => self.work(moment),
            Command::Erase(round) => Ok(Ok(self.erase(moment, round))),
            Command::Policy { principal, change } => {
                Ok(self.change_policy(moment, principal, change.clone()))
            }
            Command::Token { principal, change } => {
                let version = self.cluster_version();
                let (layers, policy) = (&mut self.state.layers, &self.state.policy);
                tokens::change(layers, policy, version, moment, principal, change.clone())
            }
            Command::Timers { principal, change } => {
                match self.judge(principal, Action::Administer) {
                    Ok(()) => self.failed_timers(moment).change_timers(change),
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
                self.correct_dates(moment, *correction)?;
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
            &self.state.policy,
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

    fn open_session(&mut self, moment: &Moment<'_>, principal: &str) -> Outcome {
        self.judge(principal, Action::Enter)?;
        let mut last = self.state.system.running.next_session;
        if self.cluster_version() >= VERSION_SKIPPED_SESSIONS {
            // After a restore, clients still have sessions that were opened after the snapshot. If a new session had the
            // same number, they would get its replies, and their writes would not run.
            let index = moment.revision.index;
            last = last.max(index - index % Position::SKIPPED_BY_RESTORE);
        }
        let number = last + 1;
        self.state.system.running.next_session = number;
        let steady = self.state.system.running.steady;
        self.state
            .sessions
            .open(number, principal, steady, &self.state.limits);
        Ok(Reply::Integer(number as i64))
    }

    /// Fixes what every replica must agree on. Only the first bootstrap counts: two nodes may have tried to bootstrap the
    /// cluster at the same time.
    fn bootstrap(
        &mut self,
        moment: &Moment<'_>,
        cluster: String,
        engine: EngineIdentity,
        limits: Limits,
    ) -> Result<Outcome, Fault> {
        if self.state.system.bootstrap.is_some() {
            return Ok(Ok(Reply::Ok));
        }
        self.engine.check_supported(&engine)?;
        Engine::check_limits(&limits)?;
        let bootstrap = Bootstrap {
            cluster,
            engine,
            limits: limits.clone(),
            time: moment.now,
        };
        let layers = &mut self.state.layers;
        self.state
            .system
            .bootstrap(bootstrap, layers, moment.revision);
        self.state.limits = Arc::new(limits);
        self.state.follow_cluster_version();
        Ok(Ok(Reply::Ok))
    }

    /// Raises the cluster version. Two leaders may have asked for it.
    fn change_engine(
        &mut self,
        moment: &Moment<'_>,
        engine: EngineIdentity,
    ) -> Result<Outcome, Fault> {
        let newer = self
            .state
            .system
            .engine()
            .is_some_and(|runs| engine.rules > runs.rules);
        if newer {
            self.engine.check_supported(&engine)?;
            self.instances.clear();
            let gained = self.cluster_version() + 1..=engine.rules;
            if gained.contains(&VERSION_FIRST_ATTEMPTS) {
                self.begin_logging_attempts(moment)?;
            }
            if gained.contains(&VERSION_CHANGES) {
                self.number_deploys(moment)?;
            }
            if gained.contains(&VERSION_CLIENT_RULES) {
                let mut policy = Policy::clone(&self.state.policy);
                policy::keep_rights(&mut policy, self.date(moment));
                self.set_policy(moment, policy);
            }
            let layers = &mut self.state.layers;
            self.state
                .system
                .set_engine(engine, layers, moment.revision);
            self.state.follow_cluster_version();
            self.plugins(moment).add_all_databases();
        }
        Ok(Ok(Reply::Ok))
    }

    fn change_policy(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        change: PolicyChange,
    ) -> Outcome {
        if change.is_about_certificates() {
            self.require(CERTIFICATES)?;
        }
        if change.has_exact_rules() {
            self.require(EXACT_RULES)?;
        }
        let is_issuer = matches!(change, PolicyChange::AddIssuer { .. });
        if is_issuer {
            self.require(ISSUERS)?;
        }
        // No client can have the empty name.
        if !(is_issuer && principal.is_empty()) {
            self.judge(principal, Action::Administer)?;
        }
        if let PolicyChange::PutUser { name, .. } = &change {
            policy::check_not_reserved(name, self.cluster_version())?;
        }
        let (mut policy, date) = (Policy::clone(&self.state.policy), self.date(moment));
        let changed = policy::change(&mut policy, self.cluster_version(), principal, change, date)?;
        self.set_policy(moment, policy);
        let lines = changed.iter().map(|line| Reply::Text(line.to_string()));
        Ok(Reply::Array(lines.collect()))
    }

    fn set_policy(&mut self, moment: &Moment<'_>, policy: Policy) {
        let before = Arc::clone(&self.state.policy);
        if policy != *before {
            System::set_policy(&policy, &before, &mut self.state.layers, moment.revision);
            self.state.policy = Arc::new(policy);
        }
    }

    /// The date of an entry, to compare with those of certificates.
    fn date(&self, moment: &Moment<'_>) -> TimeNs {
        let correction = self.state.system.dates.correction_at(moment.now);
        moment.now.saturating_add_signed(correction)
    }

    fn correct_dates(&mut self, moment: &Moment<'_>, correction: i64) -> Result<(), Fault> {
        if self.cluster_version() >= VERSION_DATES {
            let mut dates = self.state.system.dates;
            let by = dates.correction().abs_diff(correction);
            dates.correct(correction, moment.now);
            let (layers, revision) = (&mut self.state.layers, moment.revision);
            self.state.system.set_dates(dates, layers, revision);
            self.schedules(moment).follow_dates(by)?;
        }
        Ok(())
    }

    /// Whether the leader's state at this node's last durable checkpoint differs.
    fn differs(&self, previous: Option<&CheckpointDigest>) -> bool {
        let durable = self.durable();
        previous.is_some_and(|previous| {
            durable
                .position
                .is_some_and(|position| position.index == previous.index)
                && durable.digest != previous.digest
        })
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
        self.state
            .layers
            .prefetch(self.state.catalogue.likely_rows(calls));
    }

    /// Whether the replies of the running batch leave a transaction less than half of what they may have.
    pub(super) fn has_large_replies(&self) -> bool {
        self.batch_reply_bytes > BATCH_REPLY_BYTES_MAX / 2
    }
}
