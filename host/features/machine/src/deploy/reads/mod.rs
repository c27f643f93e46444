//! Plans a deploy: compares what an application declares with one state, and orders the steps.
//!
//! A migration or a rejection can end the steps anywhere, so each point between them is a safe state:
//!
//! 1. The record gets the new items beside the old ones.
//! 2. Users lose old secrets, endpoints are set, and the rules change as far as the old code allows (`access`).
//! 3. Each plugin is activated, with its settings, its limits, its site, and the rules that have waited for it (`plugins`).
//! 4. What is no longer declared is removed, new users are added, and the record keeps only the new items.
//!
//! `rollback` plans the way back with the same parts.

mod access;
mod plugins;
mod rollback;
mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_protocol::cluster_version::VERSION_STEPS;
use hostd_protocol::deploy::{
    Action, Application, Change, Confirmation, Deployment, Item, Plan, Shown, Step,
};
use hostd_protocol::outbox::OutboxChange;
use hostd_protocol::rollback::PastChange;
use hostd_protocol::{Rejection, RejectionCode, hex};

pub use self::rollback::Rollback;
use super::history::{History, Value, own_list};
use super::{Record, changes, records};
use crate::Fault;
use crate::outbox::endpoints;
use crate::view::View;
use hostd_kernel::plugins::uploads;
use hostd_kernel::sandbox::Plugin;

/// A plan while it is made.
struct Planner<'a> {
    view: &'a View,
    principal: &'a str,
    application: &'a Application,
    confirmation: &'a Confirmation,
    record: Record,
    /// The items of the other applications, each with the name of one that declares it.
    foreign: BTreeMap<Item, String>,
    /// The items for the record at the end.
    declared: BTreeSet<Item>,
    plan: Plan,
    /// Whether a check has found something that the confirmation does not allow.
    is_incompatible: bool,
    steps: Vec<Step>,
    is_rollback: bool,
    /// In a rollback, the activation that comes before all of `steps`, after the changes that it cannot do without.
    leading: Vec<Step>,
}

/// Reads what is deployed, and plans deploys.
pub struct DeploysReader<'a> {
    pub(crate) view: &'a View,
}

impl DeploysReader<'_> {
    /// The version of a plugin that runs, if it has this digest.
    pub fn running_version(&self, plugin: &str, digest: &[u8; 32]) -> Option<Arc<Plugin>> {
        let running = &self.view.catalogue.get(plugin)?.plugin;
        (running.digest() == *digest).then(|| Arc::clone(running))
    }

    /// The items that applications declare.
    pub fn declared(&self) -> Result<BTreeSet<Item>, Fault> {
        let records = records(&self.view.layers)?.into_values();
        Ok(records.flat_map(|record| record.items).collect())
    }

    /// The history of changes, the oldest first.
    pub fn history(&self) -> Result<Vec<PastChange>, Fault> {
        let applications = records(&self.view.layers)?.into_keys();
        let own = self
            .view
            .catalogue
            .records()
            .map(|it| (own_list(it.0), None));
        let mut all = Vec::new();
        for (list, application) in applications.map(|it| (it.clone(), Some(it))).chain(own) {
            for change in History::of(&self.view.layers, &list)?.deploys {
                let replaced = change.values.iter().filter_map(|value| match value {
                    (Item::Plugin(name), Some(Value::Digest(it))) => {
                        Some((name.clone(), Some(*it)))
                    }
                    (Item::Plugin(name), _) => Some((name.clone(), None)),
                    _ => None,
                });
                all.push(PastChange {
                    number: change.number,
                    kind: change.kind,
                    time: self.view.date(change.time),
                    application: application.clone(),
                    replaced: replaced.collect(),
                    items: change.values.into_keys().collect(),
                    principal: change.principal,
                });
            }
        }
        all.sort_by_key(|it| it.number);
        Ok(all)
    }

    /// What a deploy would do. `versions` has the compiled component of each of the application's plugins.
    pub fn plan_deploy(
        &self,
        principal: &str,
        application: &Application,
        versions: &[Arc<Plugin>],
    ) -> Result<Plan, Fault> {
        let none = Confirmation::default();
        Ok(Planner::run(self.view, principal, application, versions, &none)?.plan)
    }

    /// The command that applies what is left of a confirmed plan; `None` if nothing is.
    ///
    /// Until the cluster counts changes, the command has no steps. It starts the count, and the caller must ask again.
    pub fn confirmed_deploy(
        &self,
        principal: &str,
        application: &Application,
        versions: &[Arc<Plugin>],
        confirmation: &Confirmation,
    ) -> Result<Result<Option<Deployment>, Rejection>, Fault> {
        let planner = Planner::run(self.view, principal, application, versions, confirmation)?;
        if planner.plan.is_empty() && planner.plan.problems.is_empty() {
            return Ok(Ok(None));
        }
        let digests: Vec<_> = versions.iter().map(|it| it.digest()).collect();
        let checked = self.check_run(application, &digests, confirmation)?;
        if let Err(rejection) = checked.and_then(|()| planner.check_confirmed()) {
            return Ok(Err(rejection));
        }
        let changes_seen = changes(&self.view.layers)?;
        Ok(Ok(Some(Deployment {
            application: application.name.clone(),
            changes_seen,
            steps: match changes_seen {
                0 => Vec::new(),
                _ => planner.steps,
            },
        })))
    }

    /// Refuses a run that another one has overtaken, whose migration has failed, or whose components are not stored.
    pub fn check_run(
        &self,
        application: &Application,
        digests: &[[u8; 32]],
        confirmation: &Confirmation,
    ) -> Result<Result<(), Rejection>, Fault> {
        let name = &application.name;
        let record = records(&self.view.layers)?.remove(name).unwrap_or_default();
        if ![confirmation.run, confirmation.last_run].contains(&record.run) {
            let message = format!(
                "another deploy of {name} has taken over, so this one stops; to replace its result, run the command again"
            );
            return Ok(Err(refusal("overtaken", message)));
        }
        for (plugin, digest) in application.plugins.iter().zip(digests) {
            let known = self.view.catalogue.record(&plugin.name);
            if let Some(failed) = known.and_then(|it| it.failed.as_ref())
                && record.run == confirmation.run
                && failed.time >= record.began
                && failed.to == hex(digest)
            {
                let message = format!(
                    "the state of {} could not be migrated; the old version continues with the unchanged state: {}",
                    plugin.name, failed.reason
                );
                return Ok(Err(refusal("migration_failed", message)));
            }
            if uploads::component(&self.view.layers, digest)?.is_none() {
                let what = format!("the upload of {} is gone", plugin.name);
                return Ok(Err(changed(&what)));
            }
        }
        Ok(Ok(()))
    }
}

impl<'a> Planner<'a> {
    fn run(
        view: &'a View,
        principal: &'a str,
        application: &'a Application,
        versions: &[Arc<Plugin>],
        confirmation: &'a Confirmation,
    ) -> Result<Self, Fault> {
        let mut planner = Self::new(view, principal, application, confirmation)?;
        planner.plan_steps(versions)?;
        (planner.plan.changes).sort_by(|one, other| one.item.cmp(&other.item));
        if view.cluster_version() >= VERSION_STEPS {
            let remember = Step::Remember(confirmation.run, planner.changed_items());
            planner.steps.insert(0, remember);
        }
        Ok(planner)
    }

    fn new(
        view: &'a View,
        principal: &'a str,
        application: &'a Application,
        confirmation: &'a Confirmation,
    ) -> Result<Self, Fault> {
        let mut others = records(&view.layers)?;
        let record = others.remove(&application.name).unwrap_or_default();
        let foreign = others.into_iter().flat_map(|(name, other)| {
            let items = other.items.into_iter();
            let items = items.filter(|it| !matches!(it, Item::Environment(_)));
            items.map(move |item| (item, name.clone()))
        });
        Ok(Self {
            view,
            principal,
            application,
            confirmation,
            plan: Plan {
                last_run: record.run,
                ..Plan::default()
            },
            record,
            foreign: foreign.collect(),
            declared: items_of(application),
            is_incompatible: false,
            steps: Vec::new(),
            is_rollback: false,
            leading: Vec::new(),
        })
    }

    /// What the history remembers. The environment is only in the record, which is remembered as a whole.
    fn changed_items(&self) -> BTreeSet<Item> {
        let changed = self.plan.changes.iter().filter(|it| {
            matches!(it.action, Action::Add | Action::Change | Action::Remove)
                && !matches!(it.item, Item::Environment(_))
        });
        changed.map(|it| it.item.clone()).collect()
    }

    #[hostd_planted::site("deploy-records-late")]
    fn plan_steps(&mut self, versions: &[Arc<Plugin>]) -> Result<(), Fault> {
        let run = self.confirmation.run;
        let both = &self.record.items | &self.declared;
        let dropped = self.dropped();
        self.plan_environment();
        self.cancel_migrations(versions);
        self.steps.push(Step::Record(run, both));
        let new_users = self.plan_users(&dropped);
        self.set_endpoints()?;
        let rules = self.plan_rules(&dropped);
        self.plan_plugins(versions, &dropped, rules)?;
        self.steps.extend(new_users);
        self.remove_endpoints(&dropped)?;
        self.steps.push(Step::Record(run, self.declared.clone()));
        Ok(())
    }

    /// Shows another environment as a change, so that it needs a confirmation even if all values are the same.
    fn plan_environment(&mut self) {
        for item in &self.record.items ^ &self.declared {
            match item {
                Item::Environment(_) if self.declared.contains(&item) => {
                    self.show(Action::Add, item, None, None)
                }
                Item::Environment(_) => self.show(Action::Remove, item, None, None),
                _ => continue,
            };
        }
    }

    /// The items that only this application has declared, and no longer does.
    fn dropped(&mut self) -> BTreeSet<Item> {
        let mut dropped = &self.record.items - &self.declared;
        for item in dropped.clone() {
            if let Some(other) = self.foreign.get(&item) {
                let note = format!("stays, because the application {other} declares it");
                dropped.remove(&item);
                self.show(Action::Release, item, None, None).note = note;
            }
        }
        dropped
    }

    fn show(
        &mut self,
        action: Action,
        item: Item,
        before: Option<Shown>,
        after: Option<Shown>,
    ) -> &mut Change {
        self.plan.changes.push_mut(Change {
            action,
            item,
            before,
            after,
            note: String::new(),
        })
    }

    /// Shows what happens to a declared item. `found` is its value in the cluster, and whether that is the declared one.
    /// Returns whether the item has to be set.
    fn declare(&mut self, item: Item, found: Option<(Shown, bool)>, after: Option<Shown>) -> bool {
        match found {
            None => drop(self.show(Action::Add, item, None, after)),
            Some((_, true)) => {
                if !self.record.items.contains(&item) {
                    let note = match self.foreign.get(&item) {
                        Some(other) => format!("the application {other} declares it too"),
                        None => "exists already; the application manages it from now on".into(),
                    };
                    self.show(Action::Adopt, item, None, None).note = note;
                }
                return false;
            }
            Some((before, false)) => {
                if let Some(other) = self.foreign.get(&item) {
                    self.plan.problems.push(format!(
                        "{item} has another value, and the application {other} declares it too; to change it, first remove it \
                         from all applications but one"
                    ));
                }
                self.show(Action::Change, item, Some(before), after);
            }
        }
        true
    }

    /// Shows what happens to a dropped item. Returns `exists`.
    fn remove(&mut self, item: &Item, exists: bool, before: Option<Shown>) -> bool {
        if exists {
            self.show(Action::Remove, item.clone(), before, None);
        } else {
            self.show(Action::Release, item.clone(), None, None).note =
                "no longer declared, and not in the cluster".into();
        }
        exists
    }

    fn endpoint(&self, name: &str) -> Result<Option<Shown>, Fault> {
        let options = endpoints::options(&self.view.layers, name)?.unwrap_or_default();
        let endpoint = endpoints::settings(&self.view.layers, name)?;
        Ok(endpoint.map(|it| Shown::Endpoint(Box::new((it, options)))))
    }

    fn set_endpoints(&mut self) -> Result<(), Fault> {
        for (endpoint, options) in &self.application.endpoints {
            let item = Item::Endpoint(endpoint.name.clone());
            // An invalid endpoint can have a password in it, so it is not shown.
            if let Err(problem) = options.check(endpoint) {
                self.plan.problems.push(format!("{item}: {problem}"));
                continue;
            }
            let after = Shown::Endpoint(Box::new((endpoint.clone(), options.clone())));
            let found = self.endpoint(&endpoint.name)?;
            let found = found.map(|before| (before.clone(), before == after));
            if self.declare(item, found, Some(after)) {
                let change = OutboxChange::SetEndpointWith(endpoint.clone(), options.clone());
                self.steps.push(Step::Outbox(Box::new(change)));
            }
        }
        Ok(())
    }

    /// An endpoint with requests does not refuse the deploy, because the old version may never stop sending to it.
    fn remove_endpoints(&mut self, dropped: &BTreeSet<Item>) -> Result<(), Fault> {
        for item in dropped {
            let Item::Endpoint(name) = item else { continue };
            let before = self.endpoint(name)?;
            let backlog = endpoints::backlog(&self.view.layers, name)?.unwrap_or_default();
            if backlog.pending + backlog.failed > 0 {
                self.show(Action::Defer, item.clone(), before, None).note = format!(
                    "has {} pending and {} failed requests; a deploy removes it once they have ended or are dropped",
                    backlog.pending, backlog.failed
                );
                self.declared.insert(item.clone());
            } else if self.remove(item, before.is_some(), before) {
                let change = OutboxChange::RemoveEndpoint(name.clone());
                self.steps.push(Step::Outbox(Box::new(change)));
            }
        }
        Ok(())
    }

    /// Refuses a plan that does anything else than the confirmed one.
    fn check_confirmed(&self) -> Result<(), Rejection> {
        if let Some(problem) = self.plan.problems.first() {
            return Err(changed(problem));
        }
        if !self.plan.missing_pieces.is_empty() {
            return Err(changed("some files of the site are not uploaded"));
        }
        if self.is_incompatible {
            return Err(changed("the deploy would break callers or misread data"));
        }
        let has_effect = |it: &&Change| !matches!(it.action, Action::Adopt | Action::Release);
        let mut confirmed = BTreeMap::<_, Vec<_>>::new();
        for change in self.confirmation.changes.iter().filter(has_effect) {
            confirmed
                .entry(&change.item)
                .or_default()
                .push(&change.before);
        }
        let has_begun = self.record.run == self.confirmation.run;
        for change in self.plan.changes.iter().filter(has_effect) {
            // The run itself may have reset a setting for an upgrade, or changed how it is shown.
            let may_differ = has_begun && matches!(change.item, Item::Setting(..));
            let befores = confirmed.get(&change.item);
            if !befores.is_some_and(|it| may_differ || it.contains(&&change.before)) {
                return Err(changed(&format!("{} is different", change.item)));
            }
        }
        Ok(())
    }
}

fn items_of(application: &Application) -> BTreeSet<Item> {
    let mut items: BTreeSet<_> = application.rules.iter().cloned().map(Item::Rule).collect();
    items.extend(application.environment.clone().map(Item::Environment));
    items.extend(application.users.keys().cloned().map(Item::User));
    let endpoints = application.endpoints.iter();
    items.extend(endpoints.map(|(it, _)| Item::Endpoint(it.name.clone())));
    for plugin in &application.plugins {
        let name = || plugin.name.clone();
        items.insert(Item::Plugin(name()));
        items.extend(plugin.site.as_ref().map(|_| Item::Site(name())));
        items.extend((plugin.settings.keys()).map(|it| Item::Setting(name(), it.clone())));
        items.extend((plugin.limits.keys()).map(|it| Item::Limit(name(), it.clone())));
    }
    items
}

fn refusal(code: &str, message: String) -> Rejection {
    Rejection::new(RejectionCode::Rejected(code.into()), message)
}

fn changed(what: &str) -> Rejection {
    let message = format!(
        "the cluster has changed since the plan was made: {what}. Run the command again for a new plan"
    );
    refusal("changed", message)
}
