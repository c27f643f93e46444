//! Plans the plugins with their settings and limits, and checks each version against the plugins and rules after the deploy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_kernel::data::settings::{self, Stored};
use hostd_kernel::sandbox::Plugin;
use hostd_protocol::cluster_version::VERSION_STAGED_SETTINGS;
use hostd_protocol::deploy::{Action, DeclaredPlugin, Item, Shown, StagedSettings, Step, Version};
use hostd_protocol::migration::MigrationChange;
use hostd_protocol::settings::{SettingValue, SettingsChange};
use hostd_protocol::{Limits, PluginChange, Policy, hex};
use hostd_schema::{Plugins, Report, Schema, Setting, Severity};
use hostd_store::encode;
use serde_bytes::ByteBuf;

use super::Planner;
use super::access::Rules;
use crate::Fault;
use crate::view::plugins::allows;

/// The steps around the activation of one plugin.
#[derive(Default)]
struct Around {
    before: Vec<Step>,
    after: Vec<Step>,
    /// The settings that get another value, or are reset.
    settings: BTreeSet<String>,
    /// Whether the new version would misread one of them as it is now.
    is_misread: bool,
}

impl<'a> Planner<'a> {
    /// Ends migrations to versions that are not declared, because they could take over at any time.
    pub(super) fn cancel_migrations(&mut self, versions: &[Arc<Plugin>]) {
        for version in versions {
            let name = &version.description().name;
            if let Some(target) = self.migration_of(name)
                && target.digest() != version.digest()
            {
                let before = Shown::Text(format!("migration to {}", label(target)));
                let after = Shown::Text("cancelled".into());
                self.declare(
                    Item::Plugin(name.clone()),
                    Some((before, false)),
                    Some(after),
                );
                let plugin = name.clone();
                (self.steps).push(Step::Migration(MigrationChange::Cancel { plugin }));
            }
        }
    }

    pub(super) fn plan_plugins(
        &mut self,
        versions: &[Arc<Plugin>],
        dropped: &BTreeSet<Item>,
        mut rules: Rules<'_>,
    ) -> Result<(), Fault> {
        let mut left: Vec<_> = self.application.plugins.iter().zip(versions).collect();
        let (mut schemas, mut outdated) = (BTreeMap::new(), BTreeSet::new());
        for installed in self.view.catalogue.installed() {
            if dropped.contains(&Item::Plugin(installed.name.to_string())) {
                outdated.insert(&*installed.name);
            } else {
                schemas.insert(&*installed.name, &**installed.plugin.schema());
            }
        }
        for &(declared, version) in &left {
            let (name, own) = (&*declared.name, &version.description().name);
            if own != name {
                let problem =
                    format!("the plugin {name} calls itself {own}; declare it under that name");
                self.plan.problems.push(problem);
                return Ok(());
            }
            if version.imports.has("logins") {
                self.check_issuer_name(name);
            }
            schemas.insert(name, version.schema());
            outdated.extend(
                self.running(name)
                    .filter(|_| !self.runs(version))
                    .map(|_| name),
            );
        }
        self.check_calls(&schemas, &rules.new);
        self.explain_rules(&rules.new, &schemas.values().copied().collect::<Vec<_>>());
        self.steps.extend(rules.steps(&outdated));
        let mut leading = self.leading_version(&left);
        // The rules do not change before the leading version has taken over.
        let upgraded = left.iter().filter(|it| outdated.contains(&*it.0.name));
        if upgraded.count() > usize::from(leading.is_some()) {
            self.plan.warnings.extend(rules.gap());
        }
        while !left.is_empty() {
            let (declared, version) = left.remove(leading.unwrap_or_else(|| self.next_of(&left)));
            let mut around = self.plan_settings(declared, version, dropped)?;
            if leading.is_some() {
                self.leading.append(&mut around.before);
            }
            self.plan_limits(declared, &mut around);
            let site = self.plan_site(declared, version.digest(), self.runs(version), dropped)?;
            around.before.extend(site);
            let activation = self.plan_version(version, &around, &schemas, &rules.new)?;
            self.steps.extend(around.before);
            match leading.take() {
                Some(_) => self.leading.extend(activation),
                None => self.steps.extend(activation),
            }
            self.steps.extend(around.after);
            outdated.remove(&*declared.name);
            self.steps.extend(rules.steps(&outdated));
        }
        self.remove_from_plugins(dropped)?;
        self.steps.extend(rules.steps(&BTreeSet::new()));
        Ok(())
    }

    fn running(&self, name: &str) -> Option<&'a Plugin> {
        self.view.catalogue.plugin(name)
    }

    fn runs(&self, version: &Plugin) -> bool {
        let running = self.running(&version.description().name);
        running.is_some_and(|it| it.digest() == version.digest())
    }

    /// The version to which a plugin is being migrated.
    fn migration_of(&self, name: &str) -> Option<&'a Plugin> {
        let id = self.view.catalogue.record(name)?.id;
        Some(&self.view.migrations.get(&id)?.plugin)
    }

    /// The position of the next plugin. Those whose code stays come first, and a callee before its callers.
    fn next_of(&self, left: &[(&DeclaredPlugin, &Arc<Plugin>)]) -> usize {
        let waits = |caller: &Plugin| {
            let mut others = left
                .iter()
                .filter(|it| it.0.name != caller.description().name);
            others.any(|(callee, _)| caller.schema().calls_to(&callee.name).next().is_some())
        };
        let next = (0..left.len()).min_by_key(|at| (!self.runs(left[*at].1), waits(left[*at].1)));
        next.unwrap_or_default()
    }

    fn check_calls(&mut self, schemas: &BTreeMap<&str, &Schema>, policy: &Policy) {
        let after = Plugins {
            schemas: &schemas.values().copied().collect::<Vec<_>>(),
            allows: &|caller, plugin, command| allows(policy, caller, plugin, command),
        };
        let report = self
            .view
            .plugins()
            .with_plugins(|now| now.broken_in(&after));
        self.plan.broken_calls = self.judge(&report);
    }

    /// Notes whether the confirmation allows a report's findings, and returns them as JSON.
    fn judge(&mut self, report: &Report) -> String {
        let may_break = self.confirmation.allow_breaking || self.is_rollback;
        self.is_incompatible |=
            report.has(Severity::Misreads) || (report.has(Severity::Breaks) && !may_break);
        serde_json::to_string(report).expect("a report has only texts")
    }

    /// The step that activates a version, unless it runs.
    fn plan_version(
        &mut self,
        version: &Plugin,
        around: &Around,
        schemas: &BTreeMap<&str, &Schema>,
        policy: &Policy,
    ) -> Result<Option<Step>, Fault> {
        let name = &version.description().name;
        let running = self.running(name);
        let found = running.map(|it| (Shown::Text(label(it)), self.runs(version)));
        if !self.declare(
            Item::Plugin(name.clone()),
            found,
            Some(Shown::Text(label(version))),
        ) {
            return Ok(None);
        }
        let mut report = (self.view.plugins()).check_takeover(version, self.is_rollback)?;
        report.findings.retain(|finding| {
            let setting = finding.place.strip_prefix("setting ");
            !setting.is_some_and(|it| around.settings.contains(it))
        });
        let others = schemas.values().copied().filter(|it| it.name != *name);
        let plugins = Plugins {
            schemas: &others
                .chain(running.map(|it| &**it.schema()))
                .collect::<Vec<_>>(),
            allows: &|caller, plugin, command| allows(policy, caller, plugin, command),
        };
        plugins.check(version.schema(), &mut report);
        let checked = Version {
            description: version.description().clone(),
            digest: version.digest(),
            report: self.judge(&report),
            can_be_tried: running.is_some()
                && !around.is_misread
                && self.migration_of(name).is_none(),
        };
        self.plan.versions.push(checked);
        let mut options =
            (self.confirmation.options).skipping_invariants(self.confirmation.skip_invariants);
        if self.is_rollback {
            options.reverts = true;
            self.check_way_back(version);
        }
        let activation = MigrationChange::activate(version.digest(), true, options);
        Ok(Some(Step::Migration(activation)))
    }

    /// The new values are staged before the activation, so that a migration reads them. A secret that both versions take is set
    /// at once, because the old one may have leaked. A cluster version without staging does that with all such values.
    fn plan_settings(
        &mut self,
        declared: &DeclaredPlugin,
        version: &Plugin,
        dropped: &BTreeSet<Item>,
    ) -> Result<Around, Fault> {
        let (plugin, mut around) = (&declared.name, Around::default());
        let stored: BTreeMap<_, _> = settings::stored(&self.view.layers, plugin)?
            .into_iter()
            .collect();
        let (mut early, mut late, mut rows) = (Vec::new(), Vec::new(), BTreeMap::new());
        let can_stage = self.view.cluster_version() >= VERSION_STAGED_SETTINGS;
        for (name, value) in &declared.settings {
            let Some(next) = version.settings.get(name) else {
                let known: Vec<_> = version.settings.all().iter().map(|it| &*it.name).collect();
                let problem = format!(
                    "the plugin {plugin} has no setting `{name}`; it has [{}]",
                    known.join(", ")
                );
                self.plan.problems.push(problem);
                continue;
            };
            let secret = next.secret || declared.secrets.contains(name);
            let next = Setting {
                secret,
                ..next.clone()
            };
            if self.plan_setting(plugin, &next, value, stored.get(name))? {
                around.settings.insert(name.clone());
                let old = self.running(plugin).and_then(|it| it.settings.get(name));
                let fits_both = old.is_some_and(|old| {
                    let bytes = old.encode(value, self.view.cluster_version());
                    bytes.is_ok_and(|it| it.is_some_and(|it| next.ty.reads(&it, &old.ty)))
                });
                rows.insert(name.clone(), self.setting_row(&next, value));
                if fits_both && !self.runs(version) && (secret || !can_stage) {
                    early.push((name.clone(), value.clone(), secret));
                }
                late.push((name.clone(), value.clone(), secret));
            }
        }
        let mut misread = BTreeSet::new();
        for (name, set) in &stored {
            if dropped.contains(&Item::Setting(plugin.clone(), name.clone())) {
                around.settings.insert(name.clone());
                rows.insert(name.clone(), None);
            }
            let next = version
                .settings
                .get(name)
                .filter(|_| around.settings.contains(name));
            let ty = set.ty()?;
            if next.is_some_and(|next| !next.ty.reads(&set.value, &ty)) {
                around.is_misread = true;
                misread.insert(name);
                if !can_stage && early.iter().all(|it| it.0 != *name) {
                    early.push((name.clone(), SettingValue::Default, false));
                    self.plan.warnings.push(format!(
                        "the setting {plugin}.{name} changes its type, so it is reset before the upgrade. During a migration, the \
                         old version has its default"
                    ));
                }
            }
        }
        // Before its activation, a rollback changes only what would refuse that.
        early.retain(|it| !self.is_rollback || (!can_stage && misread.contains(&it.0)));
        (around.before, around.after) = (set(plugin, early), set(plugin, late));
        // Without rows, the step drops those of an earlier deploy.
        let is_needed = !rows.is_empty() || self.migration_of(plugin).is_some();
        if can_stage
            && is_needed
            && self.view.catalogue.record(plugin).is_some()
            && !self.runs(version)
        {
            let component = version.digest();
            let staged = Box::new(StagedSettings { component, rows });
            around.before.push(Step::Stage(plugin.clone(), staged));
        }
        Ok(around)
    }

    /// The row for a valid value; `None` for the default.
    fn setting_row(&self, setting: &Setting, value: &SettingValue) -> Option<ByteBuf> {
        let bytes = setting.encode(value, self.view.cluster_version()).ok()??;
        Some(encode(&Stored::new(setting, bytes, self.principal, self.view.time)).into())
    }

    /// Whether a declared setting has to be set.
    fn plan_setting(
        &mut self,
        plugin: &str,
        next: &Setting,
        value: &SettingValue,
        stored: Option<&Stored>,
    ) -> Result<bool, Fault> {
        let bytes = match next.encode(value, self.view.cluster_version()) {
            Ok(bytes) => bytes.unwrap_or_else(|| next.default.clone()),
            Err(invalid) => {
                self.plan
                    .problems
                    .push(format!("a setting of {plugin}: {invalid}"));
                return Ok(false);
            }
        };
        let shown = |json: Option<serde_json::Value>| {
            json.map_or(Shown::Secret, |it| Shown::Text(it.to_string()))
        };
        let mut found = None;
        if let Some(set) = stored {
            let ty = set.ty()?;
            let is_shown = !next.secret
                && !set.is_secret
                && self.view.catalogue.shows_setting(plugin, &next.name);
            let is_equal =
                *set.value == bytes && next.ty.reads(&bytes, &ty) && set.is_secret == next.secret;
            found = Some((
                shown(ty.json(&set.value).ok().filter(|_| is_shown)),
                is_equal,
            ));
        }
        let after = shown(next.ty.json(&bytes).ok().filter(|_| !next.secret));
        let item = Item::Setting(plugin.to_owned(), next.name.clone());
        Ok(self.declare(item, found, Some(after)))
    }

    fn limit(&self, plugin: &str, name: &str) -> Option<u64> {
        let mut limits = self.view.catalogue.record(plugin)?.limits.iter();
        limits.find_map(|(own, value)| (own == name).then_some(*value))
    }

    /// Limits are set before an upgrade, because its migration may need them.
    fn plan_limits(&mut self, declared: &DeclaredPlugin, around: &mut Around) {
        let (plugin, mut values) = (&declared.name, Vec::new());
        let record = self.view.catalogue.record(plugin);
        let usage = record.map(|it| it.usage(&self.view.usage));
        for (name, &value) in &declared.limits {
            let item = Item::Limit(plugin.clone(), name.clone());
            let problem = match Limits::info(name) {
                Some(info) if !info.per_plugin => {
                    Some("it can only be set for the whole cluster".into())
                }
                _ => Limits::default().set(name, value).err(),
            };
            (self.plan.problems).extend(problem.map(|it| format!("{item}: {it}")));
            let used = match (name.as_str(), &usage) {
                ("keys_max", Some(usage)) => usage.keys,
                ("data_bytes_max", Some(usage)) => usage.bytes,
                _ => 0,
            };
            if value < used {
                self.plan.warnings.push(format!(
                    "the {item} is {value}, and the plugin has {used} already, so writes that add to that are refused"
                ));
            }
            let found = self.limit(plugin, name).map(|it| (number(it), it == value));
            if self.declare(item, found, Some(number(value))) {
                values.push((name.clone(), Some(value)));
            }
        }
        let steps = match record {
            Some(_) => &mut around.before,
            None => &mut around.after,
        };
        let plugin = Some(plugin.clone());
        steps.extend(
            (!values.is_empty()).then_some(Step::Plugin(PluginChange::Limit { plugin, values })),
        );
    }

    /// Removes plugins, and resets settings and limits.
    fn remove_from_plugins(&mut self, dropped: &BTreeSet<Item>) -> Result<(), Fault> {
        for item in dropped {
            match item.clone() {
                Item::Plugin(plugin) => {
                    let Some(running) = self.running(&plugin) else {
                        self.remove(item, false, None);
                        continue;
                    };
                    let before = Some(Shown::Text(label(running)));
                    self.show(Action::Remove, item.clone(), before, None).note =
                        "its data is kept".into();
                    let purge = false;
                    self.steps
                        .push(Step::Plugin(PluginChange::Remove { plugin, purge }));
                }
                Item::Setting(plugin, name) => {
                    let is_set = self
                        .view
                        .layers
                        .get(&settings::key(&plugin, &name))?
                        .is_some();
                    if self.remove(item, is_set, None) {
                        self.steps
                            .extend(set(&plugin, vec![(name, SettingValue::Default, false)]));
                    }
                }
                Item::Limit(plugin, name) => {
                    let before = self.limit(&plugin, &name).map(number);
                    if self.remove(item, before.is_some(), before) {
                        let (plugin, values) = (Some(plugin), vec![(name, None)]);
                        self.steps
                            .push(Step::Plugin(PluginChange::Limit { plugin, values }));
                    }
                }
                Item::Site(plugin) => self.remove_site(item, &plugin)?,
                Item::Environment(_) | Item::Endpoint(_) | Item::User(_) | Item::Rule(_) => {}
            }
        }
        Ok(())
    }
}

/// The steps that give settings these values. Each comes with its name, and with whether it is secret.
fn set(plugin: &str, values: Vec<(String, SettingValue, bool)>) -> Vec<Step> {
    let secrets = values.iter().filter(|it| it.2);
    let mut steps: Vec<_> = secrets
        .map(|it| Step::Conceal(plugin.to_owned(), it.0.clone()))
        .collect();
    if !values.is_empty() {
        let change = SettingsChange {
            plugin: plugin.to_owned(),
            values: values
                .into_iter()
                .map(|(name, value, _)| (name, value))
                .collect(),
        };
        steps.insert(0, Step::Settings(Box::new(change)));
    }
    steps
}

/// A version with the start of its digest, because two builds can have the same number.
fn label(version: &Plugin) -> String {
    format!(
        "{} ({})",
        version.description().version,
        hex(&version.digest()[..6])
    )
}

fn number(value: u64) -> Shown {
    Shown::Text(value.to_string())
}
