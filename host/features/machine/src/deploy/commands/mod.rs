//! Applies the steps of a deploy, unless the cluster has changed since they were planned.

mod by_hand;
mod rollback;

use hostd_kernel::data::settings;
use hostd_kernel::sandbox::Event;
use hostd_kernel::time::Moment;
use hostd_protocol::deploy::{Deployment, OUTDATED, Step};
use hostd_protocol::migration::MigrationChange;
use hostd_protocol::rollback::ChangeKind;
use hostd_protocol::site::SiteChange;
use hostd_protocol::{Activated, Command, Outcome, PluginChange, Rejection, RejectionCode, Reply};

use super::{changes, changes_key, records, records_key};
use crate::Fault;
use crate::machine::Machine;

/// Who deploys which application.
#[derive(Clone, Copy)]
struct Deployer<'a> {
    application: &'a str,
    principal: &'a str,
}

impl Machine {
    /// Counts a command that may change an item. Its outcome does not matter, so a dry run of another version counts the same.
    #[inline]
    pub(crate) fn count_change(
        &mut self,
        moment: &Moment<'_>,
        command: &Command,
    ) -> Result<(), Fault> {
        let counts = match command {
            Command::Plugin { change, .. } => !matches!(change, PluginChange::Upload { .. }),
            Command::Install { .. }
            | Command::Migration { .. }
            | Command::Settings { .. }
            | Command::Policy { .. }
            | Command::Outbox { .. } => true,
            Command::Site { change, .. } => matches!(change, SiteChange::RollBack(_)),
            _ => false,
        };
        let layers = &mut self.kernel.state.layers;
        if counts && let count @ 1.. = changes(layers)? {
            layers.set_value(changes_key(), &(count + 1), moment.revision);
        }
        Ok(())
    }

    pub(crate) fn deploy(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        deployment: &Deployment,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        if changes(&self.kernel.state.layers)? != deployment.changes_seen {
            let code = RejectionCode::Rejected(OUTDATED.into());
            let message = "the cluster has changed since these steps were planned";
            return Ok(Err(Rejection::new(code, message)));
        }
        let by = Deployer {
            application: &deployment.application,
            principal,
        };
        let outcome = self.apply_steps(moment, by, &deployment.steps, events)?;
        self.settle_settings(moment)?;
        Ok(outcome)
    }

    fn settle_settings(&mut self, moment: &Moment<'_>) -> Result<(), Fault> {
        let state = &mut self.kernel.state;
        let (catalogue, migrations) = (&state.catalogue, &state.migrations);
        settings::staged::settle(
            &mut state.layers,
            |plugin| catalogue.record(plugin)?.active,
            |plugin| Some(migrations.get(&catalogue.record(plugin)?.id)?.row.to),
            moment.revision,
        )
    }

    /// Applies steps until one is rejected or begins a migration.
    fn apply_steps(
        &mut self,
        moment: &Moment<'_>,
        by @ Deployer {
            application,
            principal,
        }: Deployer<'_>,
        steps: &[Step],
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let layers = &mut self.kernel.state.layers;
        let count = changes(layers)?;
        layers.set_value(changes_key(), &(count + 1), moment.revision);
        for (at, step) in steps.iter().enumerate() {
            let layers = &mut self.kernel.state.layers;
            if let Step::Record(run, items) = step {
                let mut all = records(layers)?;
                let record = all.entry(application.to_owned()).or_default();
                if record.run != *run {
                    (record.run, record.began) = (*run, moment.now);
                }
                record.items.clone_from(items);
                layers.set_value(records_key(), &all, moment.revision);
            } else if let Step::Conceal(plugin, name) = step {
                settings::conceal(layers, plugin, name, moment.revision)?;
            } else if let Step::Stage(plugin, staged) = step {
                settings::staged::stage(layers, plugin, (**staged).clone(), moment.revision)?;
            } else if let Step::Site(publication) = step {
                if let Err(rejection) = self.publish_site(moment, publication)? {
                    return Ok(Err(rejection));
                }
            } else if let Step::Remember(run, items) = step {
                self.remember(moment, by, *run, items, ChangeKind::Deploy)?;
            } else if let Step::GoBack { run, to, items } = step {
                self.remember(moment, by, *run, items, ChangeKind::Rollback(*to))?;
            } else if let Step::TakenBack(run) = step {
                self.end_rollback(moment, application, *run)?;
            } else if let Some(command) = Command::of_step(principal, step) {
                let reply = match self.apply_command(moment, &command, &[], events)? {
                    Ok(reply) => reply,
                    rejected => return Ok(rejected),
                };
                let (activated, rest) = (Activated::from(&reply), &steps[at + 1..]);
                if activated.result != "migrating" {
                    continue;
                }
                if let Step::Migration(MigrationChange::Revert { digest, .. }) = step
                    && rest.iter().any(|it| matches!(it, Step::TakenBack(_)))
                {
                    self.defer_steps(moment, by, activated.plugin, *digest, rest)?;
                }
                return Ok(Ok(reply));
            }
        }
        if let Some(Step::Remember(..)) = steps.first() {
            self.finish_deploy(moment, application)?;
        }
        Ok(Ok(Reply::Ok))
    }
}
