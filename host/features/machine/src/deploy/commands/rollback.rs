//! Keeps the histories of applications, and applies the rest of a rollback in the command in which its migration takes over.

use std::collections::BTreeSet;

use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_kernel::plugins::history as migrations;
use hostd_kernel::sandbox::Event;
use hostd_kernel::time::Moment;
use hostd_protocol::TimeNs;
use hostd_protocol::cluster_version::{VERSION_CHANGES, VERSION_STEPS};
use hostd_protocol::deploy::{Item, Step};
use hostd_protocol::rollback::ChangeKind;
use hostd_protocol::site::Digest;

use super::Deployer;
use crate::deploy::history::{History, PastDeploy, Values, Waiting, next_number, plugin_of};
use crate::deploy::records;
use crate::machine::Machine;
use crate::{Fault, sites};

impl Machine {
    pub(super) fn values(&self) -> Values<'_> {
        Values {
            layers: &self.kernel.state.layers,
            catalogue: &self.kernel.state.catalogue,
            policy: self.policy(),
        }
    }

    /// Remembers the values of the items that a run is about to change. If an item is remembered already, that value stays.
    pub(super) fn remember(
        &mut self,
        moment: &Moment<'_>,
        Deployer {
            application,
            principal,
        }: Deployer<'_>,
        run: u64,
        changed: &BTreeSet<Item>,
        kind: ChangeKind,
    ) -> Result<(), Fault> {
        let is_numbered = self.cluster_version() >= VERSION_CHANGES;
        if is_numbered {
            self.close_other_kind(moment, application, kind)?;
        }
        let record = records(&self.kernel.state.layers)?.remove(application);
        let mut history = History::of(&self.kernel.state.layers, application)?;
        let open = (history.deploys).pop_if(|it| !it.is_finished || it.run == run);
        // Without numbers, the first deploy is not remembered, also if it goes on after a migration.
        if !is_numbered && (record.as_ref()).is_none_or(|it| open.is_none() && it.run == run) {
            return Ok(());
        }
        let mut deploy = open.unwrap_or_else(|| PastDeploy {
            began: moment.now,
            was_open: self.features.policy.is_open(),
            items: record.unwrap_or_default().items,
            ..PastDeploy::default()
        });
        if is_numbered {
            deploy.kind = kind;
            if deploy.number == 0 {
                deploy.number = next_number(&mut self.kernel.state.layers, moment.revision)?;
            }
        }
        (deploy.run, deploy.principal, deploy.time) = (run, principal.to_owned(), moment.now);
        for item in changed {
            let value = self.values().get(item)?;
            deploy.values.entry(item.clone()).or_insert(value);
        }
        history.deploys.push(deploy);
        history.waiting = None;
        history.save(&mut self.kernel.state.layers, application, moment.revision);
        Ok(())
    }

    /// Closes an unfinished change before one of another kind begins. A deploy stays in the list
    /// even if it has had no effect, or else a repeated rollback would take back the one before.
    pub(super) fn close_other_kind(
        &mut self,
        moment: &Moment<'_>,
        list: &str,
        next: ChangeKind,
    ) -> Result<(), Fault> {
        let mut history = History::of(&self.kernel.state.layers, list)?;
        let Some(open) = history.deploys.last_mut().filter(|it| !it.is_finished) else {
            return Ok(());
        };
        match (open.kind.is_rollback(), next) {
            (true, ChangeKind::Rollback(_)) | (false, ChangeKind::Deploy) => {}
            (true, _) => self.finish_deploy(moment, list)?,
            (false, _) => {
                open.is_finished = true;
                history.save(&mut self.kernel.state.layers, list, moment.revision);
            }
        }
        Ok(())
    }

    /// Numbers the deploys from before cluster version 17. Each list also gets an entry for the
    /// state before its oldest deploy, so that a rollback can name it.
    pub(crate) fn number_deploys(&mut self, moment: &Moment<'_>) -> Result<(), Fault> {
        let layers = &mut self.kernel.state.layers;
        for (application, record) in records(layers)? {
            let mut history = History::of(layers, &application)?;
            let began = history.deploys.first().map_or(record.began, |it| it.began);
            let first = PastDeploy {
                time: began,
                began,
                is_finished: true,
                ..PastDeploy::default()
            };
            history.deploys.insert(0, first);
            for deploy in &mut history.deploys {
                deploy.number = next_number(layers, moment.revision)?;
            }
            history.save(layers, &application, moment.revision);
        }
        Ok(())
    }

    /// Closes the last deploy, so that the next one is taken back separately. Drops it if all is as before it.
    pub(super) fn finish_deploy(
        &mut self,
        moment: &Moment<'_>,
        application: &str,
    ) -> Result<(), Fault> {
        let mut history = History::of(&self.kernel.state.layers, application)?;
        let sites_before = history.sites(&self.kernel.state.catalogue);
        let Some(mut deploy) = history.deploys.pop_if(|it| !it.is_finished) else {
            return Ok(());
        };
        deploy.is_finished = true;
        let corrected = self.corrected_by(&deploy)?;
        // A rollback needs the corrected `down`, which the version of the earlier deploy lacks.
        let has_earlier = history.deploys.len() > usize::from(deploy.number > 0);
        let is_corrected = |it: &mut PastDeploy| Some(it.began) <= corrected;
        if has_earlier
            && !deploy.kind.is_rollback()
            && let Some(earlier) = history.deploys.pop_if(is_corrected)
        {
            deploy.values.extend(earlier.values);
            (deploy.began, deploy.was_open) = (earlier.began, earlier.was_open);
            deploy.items = earlier.items;
        }
        for (item, before) in std::mem::take(&mut deploy.values) {
            // The value of a user does not show a new secret, and a rollback removes endpoints later.
            let is_late = deploy.kind.is_rollback() && matches!(item, Item::Endpoint(_));
            if matches!(item, Item::User(_)) || is_late || self.values().get(&item)? != before {
                deploy.values.insert(item, before);
            }
        }
        let record = records(&self.kernel.state.layers)?.remove(application);
        if !deploy.values.is_empty() || record.is_some_and(|it| it.items != deploy.items) {
            history.deploys.push(deploy);
        }
        history.trim();
        history.save(&mut self.kernel.state.layers, application, moment.revision);
        if history.sites(&self.kernel.state.catalogue) != sites_before {
            sites::sweep_soon(&mut self.kernel.state.layers, moment)?;
        }
        Ok(())
    }

    /// When the newest step ran whose files a deploy has edited.
    fn corrected_by(&self, deploy: &PastDeploy) -> Result<Option<TimeNs>, Fault> {
        let mut newest = None;
        let plugins = deploy.values.keys().filter_map(plugin_of);
        for record in plugins.filter_map(|it| self.kernel.state.catalogue.record(it)) {
            let corrected =
                migrations::History::of(&self.kernel.state.layers, record.id)?.corrected;
            newest = newest.max(corrected.filter(|it| it[0] >= deploy.began).map(|it| it[1]));
        }
        Ok(newest)
    }

    /// Ends the rollback of this run, and withdraws the pages that it has taken back. One that was
    /// planned before cluster version 17 has no entry, and drops that of its deploy.
    #[hostd_planted::site("rollback-twice")]
    pub(super) fn end_rollback(
        &mut self,
        moment: &Moment<'_>,
        application: &str,
        run: u64,
    ) -> Result<(), Fault> {
        let layers = &mut self.kernel.state.layers;
        let mut history = History::of(layers, application)?;
        let newest = history.deploys.len().saturating_sub(1);
        let taken_back = match history.deploys.last().map(|it| it.kind) {
            Some(ChangeKind::Rollback(to)) => {
                let later = history.deploys.iter().filter(|it| it.number > to);
                later.cloned().collect()
            }
            _ => history.deploys.split_off(newest),
        };
        for deploy in &taken_back {
            for item in deploy.values.keys() {
                if let Item::Site(plugin) = item {
                    sites::withdraw(layers, moment, plugin, deploy.began)?;
                }
            }
        }
        (history.rolled_back, history.waiting) = (run, None);
        history.save(layers, application, moment.revision);
        if taken_back.iter().any(|it| it.kind.is_rollback()) {
            self.finish_deploy(moment, application)?;
        }
        Ok(())
    }

    /// Keeps the rest of a rollback until the migration of a plugin ends.
    pub(super) fn defer_steps(
        &mut self,
        moment: &Moment<'_>,
        Deployer {
            application,
            principal,
        }: Deployer<'_>,
        plugin: String,
        component: Digest,
        steps: &[Step],
    ) -> Result<(), Fault> {
        let mut history = History::of(&self.kernel.state.layers, application)?;
        if let Some(deploy) = history.deploys.last() {
            history.waiting = Some(Waiting {
                fingerprint: deploy.fingerprint(&self.values(), &plugin)?,
                plugin,
                component,
                principal: principal.to_owned(),
                steps: steps.to_vec(),
            });
            history.save(&mut self.kernel.state.layers, application, moment.revision);
        }
        Ok(())
    }

    /// Runs at the end of a command that has changed the catalogue, which was `before`.
    pub(crate) fn review_deploys(
        &mut self,
        moment: &Moment<'_>,
        before: &Catalogue,
        events: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        // Calls change the catalogue too, when they empty a database. These must not pay for reading the histories.
        let is_same = before.records().all(|(name, old)| {
            let new = self.kernel.state.catalogue.record(name);
            new.is_some_and(|new| new.active == old.active && new.failed == old.failed)
        });
        if is_same || self.cluster_version() < VERSION_STEPS {
            return Ok(());
        }
        let applications = records(&self.kernel.state.layers)?;
        for application in applications.keys() {
            self.forget_purged(moment, application, before)?;
            self.resume_rollback(moment, application, events)?;
        }
        // Only now, because a waiting rollback would take the new settings for a change by hand.
        self.settle_settings(moment)?;
        for application in applications.keys() {
            // A deploy that ends with a migration has no later command.
            let history = History::of(&self.kernel.state.layers, application)?;
            if let Some(deploy) = history.deploys.last()
                && !deploy.is_finished
                && deploy.is_in_force(&self.values())?
            {
                self.finish_deploy(moment, application)?;
            }
        }
        Ok(())
    }

    /// Deletes the remembered values of the plugins that the command has purged.
    fn forget_purged(
        &mut self,
        moment: &Moment<'_>,
        application: &str,
        before: &Catalogue,
    ) -> Result<(), Fault> {
        let mut history = History::of(&self.kernel.state.layers, application)?;
        let is_purged = |name: &String| {
            before.record(name).is_some() && self.kernel.state.catalogue.record(name).is_none()
        };
        let values = history.deploys.iter_mut().map(|it| &mut it.values);
        let purged = values
            .flat_map(|it| it.extract_if(.., |item, _| plugin_of(item).is_some_and(is_purged)));
        if purged.count() > 0 {
            history.waiting = None;
            history.save(&mut self.kernel.state.layers, application, moment.revision);
        }
        Ok(())
    }

    /// Applies the waiting steps if their migration has taken over. Drops them if it has failed, or if they are outdated.
    #[hostd_planted::site("rollback-in-two-steps")]
    fn resume_rollback(
        &mut self,
        moment: &Moment<'_>,
        application: &str,
        events: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let state = &mut self.kernel.state;
        let mut history = History::of(&state.layers, application)?;
        let Some(waiting) = history.waiting.take() else {
            return Ok(());
        };
        let record = state.catalogue.record(&waiting.plugin);
        let moving = record.and_then(|it| state.migrations.get(&it.id));
        if moving.is_some_and(|it| it.row.to == waiting.component) {
            return Ok(());
        }
        let has_taken_over = record.is_some_and(|it| it.active == Some(waiting.component));
        history.save(&mut state.layers, application, moment.revision);
        if let Some(deploy) = history.deploys.last()
            && has_taken_over
            && deploy.fingerprint(&self.values(), &waiting.plugin)? == waiting.fingerprint
        {
            let by = Deployer {
                application,
                principal: &waiting.principal,
            };
            // After a rejection the deploy stays in the history, and the next rollback finishes this one.
            if let Err(rejection) = self.apply_steps(moment, by, &waiting.steps, events)?
                && !self.kernel.observer.is_replay
            {
                let reason = rejection.message;
                tracing::warn!(
                    application,
                    reason,
                    "a rollback stopped after its migration"
                );
            }
        }
        Ok(())
    }

    /// The digests of the sites to which the rollbacks of all applications can return.
    pub(crate) fn remembered_sites(&self) -> Result<BTreeSet<Digest>, Fault> {
        let mut sites = BTreeSet::new();
        for application in records(&self.kernel.state.layers)?.keys() {
            sites.extend(
                History::of(&self.kernel.state.layers, application)?
                    .sites(&self.kernel.state.catalogue),
            );
        }
        Ok(sites)
    }
}
