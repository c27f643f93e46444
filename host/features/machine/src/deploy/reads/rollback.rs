//! Plans a rollback as a deploy of the values that the changes after its target have replaced.
//!
//! The order differs in one point: the version that most probably migrates is activated before everything else. The other steps
//! wait for its takeover, so they need no state in between, and a failed migration leaves the deploy whole.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_kernel::data::settings::Stored;
use hostd_kernel::plugins::uploads;
use hostd_kernel::sandbox::Plugin;
use hostd_protocol::deploy::{
    Action, Application, Confirmation, DeclaredPlugin, Deployment, Item, Step,
};
use hostd_protocol::rollback::{PastChange, RollbackPlan, Subject};
use hostd_protocol::settings::SettingValue;
use hostd_protocol::text::shortened;
use hostd_protocol::{Candidate, Grant, Rejection, RejectionCode, hex};
use hostd_store::decode;

use super::{DeploysReader, Planner, items_of};
use crate::deploy::history::{History, PastDeploy, Value, Values, plugin_of};
use crate::deploy::{Record, changes, records};
use crate::view::View;
use crate::{Fault, sites};

/// The changes of an application after a target, in one view, and what takes them back.
pub struct Rollback {
    view: Arc<View>,
    /// The number of the target; `None` before cluster version 17.
    to: Option<u64>,
    /// The oldest of the changes, with the values that the others have replaced too.
    deploy: PastDeploy,
    /// The items that the deploy has changed, with their earlier values, and the plugins to which they belong.
    application: Application,
    problems: Vec<String>,
    /// The secret settings that the deploy has replaced. They are not among the values of `deploy`.
    replaced_secrets: Vec<Item>,
}

impl Rollback {
    /// `None` if the run of this confirmation has taken back its deploy already.
    pub fn of(
        view: Arc<View>,
        subject: &Subject,
        confirmation: Option<&Confirmation>,
    ) -> Result<Result<Option<Self>, Rejection>, Fault> {
        let name = match find(&view, subject)? {
            Ok(name) => name,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let history = History::of(&view.layers, &name)?;
        if confirmation.is_some_and(|it| it.run == history.rolled_back) {
            return Ok(Ok(None));
        }
        let Some((to, mut deploy)) = changes_after(&history, subject) else {
            let message = format!(
                "{name} has no deploy to take back, because the cluster remembers nothing before the newest; see `hostctl rollback \
                 --list`. To remove the application, deploy an app.toml with only its `name`"
            );
            return Ok(Err(Rejection::new(RejectionCode::NotFound, message)));
        };
        if to == Some(deploy.number) {
            // Nothing has followed the target.
            deploy.items = records(&view.layers)?
                .remove(&name)
                .unwrap_or_default()
                .items;
            (deploy.values, deploy.was_open) = ([].into(), false);
        }
        let mut rollback = Self {
            view,
            to,
            deploy,
            application: Application::default(),
            problems: Vec::new(),
            replaced_secrets: Vec::new(),
        };
        rollback.application.name = name;
        rollback.leave_out()?;
        rollback.declare()?;
        Ok(Ok(Some(rollback)))
    }

    /// What it deploys. The other methods take the compiled component of each of these plugins.
    pub fn application(&self) -> &Application {
        &self.application
    }

    /// What it would do.
    pub fn plan(&self, principal: &str, versions: &[Arc<Plugin>]) -> Result<RollbackPlan, Fault> {
        let (application, none) = (self.fitted(versions), Confirmation::default());
        let planner = self.planner(principal, &application, versions, &none)?;
        Ok(RollbackPlan {
            plan: planner.plan,
            application: self.application.name.clone(),
            environment: self.application.environment.clone(),
            deployed_at: self.view.date(self.deploy.time),
            deployed_by: self.deploy.principal.clone(),
        })
    }

    /// The command that applies what is left of a confirmed plan.
    pub fn confirmed(
        &self,
        principal: &str,
        versions: &[Arc<Plugin>],
        confirmation: &Confirmation,
    ) -> Result<Result<Deployment, Rejection>, Fault> {
        let application = self.fitted(versions);
        let planner = self.planner(principal, &application, versions, confirmation)?;
        let digests: Vec<_> = versions.iter().map(|it| it.digest()).collect();
        let reader = DeploysReader { view: &self.view };
        let checked = reader.check_run(&application, &digests, confirmation)?;
        if let Err(rejection) = checked.and_then(|()| planner.check_confirmed()) {
            return Ok(Err(rejection));
        }
        Ok(Ok(Deployment {
            application: self.application.name.clone(),
            changes_seen: changes(&self.view.layers)?,
            steps: planner.steps,
        }))
    }

    fn present(&self, item: &Item) -> Result<Option<Value>, Fault> {
        let values = Values {
            layers: &self.view.layers,
            catalogue: &self.view.catalogue,
            policy: &self.view.policy,
        };
        values.get(item)
    }

    /// The value that an item has after the rollback.
    fn target(&self, item: &Item) -> Result<Option<Value>, Fault> {
        let before = self.deploy.values.get(item).cloned();
        before.map_or_else(|| self.present(item), Ok)
    }

    /// Leaves out what is gone already, and each setting whose old or present value is secret,
    /// because the old one may have leaked.
    fn leave_out(&mut self) -> Result<(), Fault> {
        for (item, before) in std::mem::take(&mut self.deploy.values) {
            let present = self.present(&item)?;
            if before.is_none() && present.is_none() {
                continue;
            }
            if let (Some(Value::Setting(old)), Some(Value::Setting(now))) = (&before, present) {
                let (old, now): (Stored, Stored) = (decode(old)?, decode(&now)?);
                if old.is_secret || now.is_secret {
                    self.replaced_secrets
                        .extend((old.value != now.value).then_some(item));
                    continue;
                }
            }
            self.deploy.values.insert(item, before);
        }
        Ok(())
    }

    fn declare(&mut self) -> Result<(), Fault> {
        let items = self.deploy.values.keys();
        for name in items.filter_map(plugin_of).collect::<BTreeSet<_>>() {
            let Some(Value::Digest(digest)) = self.target(&Item::Plugin(name.clone()))? else {
                continue;
            };
            if let Some(plugin) = self.declared_plugin(name, digest)? {
                self.application.plugins.push(plugin);
            } else {
                self.problems.push(format!(
                    "the cluster no longer keeps the version {} of {name}, because it was forgotten or `versions_max` was reached; \
                     deploy the earlier project instead",
                    hex(&digest[..6])
                ));
            }
        }
        for value in &self.deploy.values {
            match value {
                (Item::Rule(rule), Some(_)) => drop(self.application.rules.insert(rule.clone())),
                (_, Some(Value::Endpoint(it))) => self.application.endpoints.push((**it).clone()),
                _ => {}
            }
        }
        self.application.environment = self.deploy.items.iter().find_map(|item| match item {
            Item::Environment(name) => Some(name.clone()),
            _ => None,
        });
        Ok(())
    }

    /// `None` if the cluster no longer has this version, or its pages.
    fn declared_plugin(
        &self,
        plugin: &str,
        digest: [u8; 32],
    ) -> Result<Option<DeclaredPlugin>, Fault> {
        if uploads::component(&self.view.layers, &digest)?.is_none() {
            return Ok(None);
        }
        let mut declared = DeclaredPlugin::new(plugin, Candidate::Stored(digest));
        if let Some(Value::Digest(site)) = self.target(&Item::Site(plugin.to_owned()))? {
            declared.site = sites::stored_list(&self.view.layers, &site)?;
            if declared.site.is_none() {
                return Ok(None);
            }
        }
        for (item, before) in &self.deploy.values {
            match (item, before) {
                (Item::Limit(own, name), Some(Value::Limit(limit))) if own == plugin => {
                    declared.limits.insert(name.clone(), *limit);
                }
                (Item::Setting(own, name), Some(Value::Setting(row))) if own == plugin => {
                    let before: Stored = decode(row)?;
                    let json = before.ty()?.json(&before.value);
                    let json = json.map_err(|_| Fault::Corrupt("a remembered setting".into()))?;
                    let value = SettingValue::Json(json.to_string());
                    declared.settings.insert(name.clone(), value);
                    if before.is_secret {
                        declared.secrets.insert(name.clone());
                    }
                }
                _ => {}
            }
        }
        Ok(Some(declared))
    }

    /// The application without the settings that its versions do not have. Such a value had no effect before the deploy either.
    fn fitted(&self, versions: &[Arc<Plugin>]) -> Application {
        let mut application = self.application.clone();
        for (plugin, version) in application.plugins.iter_mut().zip(versions) {
            (plugin.settings).retain(|name, _| version.settings.get(name).is_some());
        }
        application
    }

    /// The items that go, because they did not exist before the deploy.
    fn added(&self) -> impl Iterator<Item = &Item> {
        let added = self.deploy.values.iter().filter(|it| it.1.is_none());
        added.map(|it| it.0).filter(|item| match item {
            Item::User(_) => false,
            // The cluster stays closed, so it needs its admins.
            Item::Rule(rule) => !self.deploy.was_open || rule.grant != Grant::Admin,
            _ => true,
        })
    }

    fn planner<'a>(
        &'a self,
        principal: &'a str,
        application: &'a Application,
        versions: &[Arc<Plugin>],
        confirmation: &'a Confirmation,
    ) -> Result<Planner<'a>, Fault> {
        let mut planner = Planner::new(&self.view, principal, application, confirmation)?;
        let recorded = std::mem::take(&mut planner.record.items);
        // The planner sees only the items that the rollback concerns.
        let is_environment = |it: &&Item| matches!(it, Item::Environment(_));
        let mut items = items_of(application);
        items.retain(|it| !is_environment(&it));
        items.extend(recorded.iter().filter(is_environment).cloned());
        items.extend(self.added().cloned());
        (planner.record.items, planner.is_rollback) = (items, true);
        planner.plan.problems.clone_from(&self.problems);
        planner.plan_steps_back(versions, &recorded, &self.deploy.items)?;
        if let Some(to) = self.to {
            let (run, items) = (confirmation.run, planner.changed_items());
            planner.steps.insert(0, Step::GoBack { run, to, items });
        }
        self.warn(&mut planner)?;
        Ok(planner)
    }

    /// Names what does not come back.
    fn warn(&self, planner: &mut Planner<'_>) -> Result<(), Fault> {
        let warnings = &mut planner.plan.warnings;
        for item in self.deploy.values.keys() {
            if matches!(item, Item::User(_)) {
                warnings.push(format!(
                    "the deploy has changed the {item}, who stays as now, because a rollback must not bring back a leaked secret"
                ));
            }
        }
        for item in &self.replaced_secrets {
            warnings.push(format!(
                "the {item} stays as now, because a rollback must not bring back a leaked secret; to change it, use `hostctl plugin \
                 settings`"
            ));
        }
        for item in &self.deploy.items {
            if matches!(item, Item::Plugin(_)) && self.target(item)?.is_none() {
                warnings.push(format!(
                    "the {item} was removed by hand, and does not come back"
                ));
            }
        }
        if self.deploy.was_open && !self.view.policy.is_open() {
            let warning = "the cluster had no access rules before the deploy. It keeps its admins, and so stays closed to others";
            warnings.push(warning.into());
        }
        if planner.plan.versions.len() > 1 {
            let warning = "several plugins go back. If more than one needs a migration, or another than the first, they switch one \
                           after the other, each with its settings and pages. Meanwhile, only calls that both sets of rules allow \
                           are allowed";
            warnings.push(warning.into());
        }
        Ok(())
    }
}

impl Planner<'_> {
    /// `recorded` has the items of the application's record, and `earlier` those before the deploy.
    fn plan_steps_back(
        &mut self,
        versions: &[Arc<Plugin>],
        recorded: &BTreeSet<Item>,
        earlier: &BTreeSet<Item>,
    ) -> Result<(), Fault> {
        let (run, dropped) = (self.confirmation.run, self.dropped());
        self.plan_environment();
        self.cancel_migrations(versions);
        let mut first = std::mem::take(&mut self.steps);
        first.push(Step::Record(run, recorded.clone()));
        let is_user = |it: &&Item| matches!(it, Item::User(_));
        let mut last: BTreeSet<_> = recorded.iter().filter(is_user).cloned().collect();
        last.extend(earlier.iter().filter(|it| !is_user(it)).cloned());
        self.steps.push(Step::Record(run, recorded | &last));
        self.set_endpoints()?;
        let rules = self.plan_rules(&dropped);
        self.plan_plugins(versions, &dropped, rules)?;
        first.append(&mut self.leading);
        self.steps.splice(..0, first);
        // An endpoint can get requests during the migration. Then its removal is rejected, and left to a later deploy.
        let endpoints = dropped.iter().filter(|it| matches!(it, Item::Endpoint(_)));
        let with_endpoints = last.iter().chain(endpoints).cloned().collect();
        self.steps.push(Step::Record(run, with_endpoints));
        self.steps.push(Step::TakenBack(run));
        self.remove_endpoints(&dropped)?;
        last.extend(dropped.intersection(&self.declared).cloned());
        let shown: BTreeSet<_> = self.plan.changes.iter().map(|it| it.item.clone()).collect();
        for item in &(recorded ^ &last) - &shown {
            let (action, note) = if last.contains(&item) {
                (Action::Adopt, "the application manages it again")
            } else {
                (Action::Release, "the application no longer manages it")
            };
            self.show(action, item, None, None).note = note.into();
        }
        self.steps.push(Step::Record(run, last));
        (self.plan.changes).sort_by(|one, other| one.item.cmp(&other.item));
        Ok(())
    }

    /// In a rollback, the position of the version that most probably needs a migration.
    pub(super) fn leading_version(&self, all: &[(&DeclaredPlugin, &Arc<Plugin>)]) -> Option<usize> {
        let ranks = all.iter().enumerate().filter_map(|(at, (declared, next))| {
            let running = self.view.catalogue.get(&declared.name)?;
            let rank = (
                (running.record).is_read_by(next.description(), &self.view.usage),
                running.plugin.schema().tables == next.schema().tables,
                !running.plugin.imports.has("migrations"),
            );
            (running.plugin.digest() != next.digest()).then_some((rank, at))
        });
        ranks.min().filter(|_| self.is_rollback).map(|it| it.1)
    }

    /// Refuses a rollback to a version that the activation would refuse for its schema version. The check of a takeover judges the
    /// steps.
    pub(super) fn check_way_back(&mut self, version: &Plugin) {
        let next = version.description();
        if let Some(running) = self.view.catalogue.get(&next.name)
            && let state = running.record.state_version
            && !running.record.is_read_by(next, &self.view.usage)
            && !next.migrates_state_versions.contains(&state)
        {
            self.plan.problems.push(format!(
                "{} {} can neither read nor migrate the state's version {state}; deploy a version that does, or restore a backup \
                 from before the migration",
                next.name, next.version
            ));
        }
    }
}

/// The number of a rollback's target, and the changes after it as one. If there are none, it
/// returns the target itself.
fn changes_after(history: &History, subject: &Subject) -> Option<(Option<u64>, PastDeploy)> {
    let all = &history.deploys;
    if !history.is_numbered() {
        return Some((None, all.last()?.clone()));
    }
    let target = match subject {
        Subject::Change(number) => all.iter().position(|it| it.number == *number)?,
        _ => (all.iter().rposition(|it| !it.kind.is_rollback())?).checked_sub(1)?,
    };
    let mut merged = all.get(target + 1).unwrap_or(&all[target]).clone();
    for (item, before) in all.iter().skip(target + 2).flat_map(|it| &it.values) {
        let value = (merged.values.entry(item.clone())).or_insert_with(|| before.clone());
        // A secret that was replaced may have leaked, so only the newest comes back.
        if value.is_some()
            && before.is_some()
            && (is_secret(value.as_ref()) || is_secret(before.as_ref()))
        {
            value.clone_from(before);
        }
    }
    Some((Some(all[target].number), merged))
}

fn is_secret(value: Option<&Value>) -> bool {
    matches!(value, Some(Value::Setting(row)) if decode(row).is_ok_and(|it: Stored| it.is_secret))
}

/// The name of the application that is meant.
fn find(view: &View, subject: &Subject) -> Result<Result<String, Rejection>, Fault> {
    let not_found = |problem| Ok(Err(Rejection::new(RejectionCode::NotFound, problem)));
    if let Subject::Change(number) = *subject {
        let mut history = DeploysReader { view }.history()?.into_iter();
        return match history.find(|it| it.number == number && number > 0) {
            Some(PastChange {
                application: Some(name),
                ..
            }) => Ok(Ok(name)),
            Some(change) => not_found(format!(
                "change {number} belongs to no application; use `hostctl plugin rollback {} --to {number}`",
                change.replaced.into_keys().next().unwrap_or_default()
            )),
            None => not_found(format!(
                "the cluster remembers no change {number}; see `hostctl rollback --list`"
            )),
        };
    }
    let records = records(&view.layers)?;
    let is_meant = |(name, record): &(&String, &Record)| match subject {
        Subject::Application(asked) => asked == *name,
        Subject::Plugin(plugin) => record.items.contains(&Item::Plugin(plugin.clone())),
        // An application that was removed keeps its record.
        _ => records.len() == 1 || !record.items.is_empty(),
    };
    let meant: Vec<_> = records.iter().filter(is_meant).collect();
    let all: Vec<_> = records.keys().map(String::as_str).collect();
    not_found(match (&meant[..], subject) {
        ([(name, _)], _) => return Ok(Ok((*name).clone())),
        _ if all.is_empty() => {
            "nothing was deployed to this cluster; `hostctl plugin rollback NAME` takes back one plugin".into()
        }
        (_, Subject::Application(asked)) => format!(
            "no application is named '{}'; the cluster has: {}",
            shortened(asked, 64),
            all.join(", ")
        ),
        _ => format!("name one of the applications: {}", all.join(", ")),
    })
}
