//! Finds what a command does. Calls of plugins go on in `call`; the rest changes the cluster itself.

use std::sync::Arc;

use hostd_protocol::{
    Command, EngineIdentity, Limits, Outcome, Policy, PolicyChange, Rejection, RejectionCode, Reply,
};

use super::Machine;
use super::call::Call;
use crate::cluster_version::{VERSION_CERTIFICATES, VERSION_DATES};
use crate::moment::Moment;
use crate::policy::{self, Action};
use crate::sandbox::{Engine, Event};
use crate::system::{Founding, System};
use crate::{Fault, tokens};

impl Machine {
    /// Runs a command. `behind` has the commands after it in its batch.
    pub(super) fn command(
        &mut self,
        moment: &Moment<'_>,
        command: Command,
        behind: &[Command],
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
                let call = Call {
                    principal: &principal,
                    plugin: plugin.as_deref(),
                    command: &command,
                    arguments,
                };
                self.call(moment, call, once.as_ref(), events)
            }
            Command::Transaction {
                principal,
                calls,
                seen,
            } => {
                let seen: Vec<_> = seen.into_iter().map(|key| (0, key)).collect();
                self.begin_transaction(moment, (&principal, calls, &seen), behind, events)
            }
            Command::TransactionOfDatabases {
                principal,
                calls,
                seen,
            } => self.begin_transaction(moment, (&principal, calls, &seen), behind, events),
            Command::Wake => self.wake(moment, events),
            Command::OpenSession { principal } => Ok(self.open_session(&principal)),
            Command::CloseSession { principal, session } => {
                self.state.sessions.close(session, &principal);
                Ok(Ok(Reply::Ok))
            }
            Command::Found {
                cluster,
                engine,
                limits,
            } => self.found(moment, cluster, engine, limits),
            Command::Engine { engine } => self.change_engine(moment, engine),
            Command::Install {
                principal,
                component,
            } => self.install_at_once(moment, principal, &component),
            Command::Plugin { principal, change } => {
                match policy::judge(&self.state.policy, &principal, Action::Administer) {
                    Ok(()) => self.change_plugins(moment, principal, change),
                    Err(denied) => Ok(Err(denied)),
                }
            }
            Command::Work => self.work(moment),
            Command::Policy { principal, change } => {
                Ok(self.change_policy(moment, &principal, change))
            }
            Command::Token { principal, change } => {
                let (layers, policy) = (&mut self.state.layers, &self.state.policy);
                tokens::change(layers, policy, moment, &principal, change)
            }
            Command::Timers { principal, change } => {
                self.change_timers(moment, &principal, &change)
            }
            Command::Dates { correction } => {
                self.correct_dates(moment, correction);
                Ok(Ok(Reply::Ok))
            }
        }
    }

    fn open_session(&mut self, principal: &str) -> Outcome {
        policy::judge(&self.state.policy, principal, Action::Enter)?;
        let number = self.state.system.running.next_session + 1;
        self.state.system.running.next_session = number;
        let steady = self.state.system.running.steady;
        self.state
            .sessions
            .open(number, principal, steady, &self.state.limits);
        Ok(Reply::Integer(number as i64))
    }

    /// Fixes what every replica must agree on. Only the first founding counts: two nodes may have tried to found the
    /// cluster at the same time.
    fn found(
        &mut self,
        moment: &Moment<'_>,
        cluster: String,
        engine: EngineIdentity,
        limits: Limits,
    ) -> Result<Outcome, Fault> {
        if self.state.system.founding.is_some() {
            return Ok(Ok(Reply::Ok));
        }
        self.engine.check_supported(&engine)?;
        Engine::check_limits(&limits)?;
        let founding = Founding {
            cluster,
            engine,
            limits: limits.clone(),
            time: moment.now,
        };
        let layers = &mut self.state.layers;
        self.state.system.found(founding, layers, moment.revision);
        self.state.limits = Arc::new(limits);
        Ok(Ok(Reply::Ok))
    }

    /// Changes to newer rules. Two leaders may have asked for it.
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
            let layers = &mut self.state.layers;
            self.state
                .system
                .set_engine(engine, layers, moment.revision);
            self.add_all_databases(moment);
        }
        Ok(Ok(Reply::Ok))
    }

    fn change_policy(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        change: PolicyChange,
    ) -> Outcome {
        if change.is_about_certificates() && self.cluster_version() < VERSION_CERTIFICATES {
            return Err(Rejection::new(
                RejectionCode::InvalidArgument,
                "a node of this cluster runs a hostd that cannot revoke certificates; upgrade it first",
            ));
        }
        let before = &self.state.policy;
        policy::judge(before, principal, Action::Administer)?;
        let mut policy = Policy::clone(before);
        let correction = self.state.system.dates.correction_at(moment.now);
        let date = moment.now.saturating_add_signed(correction);
        let changed = policy::change(&mut policy, principal, change, date)?;
        if policy != **before {
            System::set_policy(&policy, before, &mut self.state.layers, moment.revision);
            self.state.policy = Arc::new(policy);
        }
        let lines = changed.iter().map(|line| Reply::Text(line.to_string()));
        Ok(Reply::Array(lines.collect()))
    }

    fn correct_dates(&mut self, moment: &Moment<'_>, correction: i64) {
        if self.cluster_version() >= VERSION_DATES {
            let mut dates = self.state.system.dates;
            dates.correct(correction, moment.now);
            let (layers, revision) = (&mut self.state.layers, moment.revision);
            self.state.system.set_dates(dates, layers, revision);
        }
    }
}
