//! Describes the plugins for `hostctl plugin list` and `show`, and says which of their calls of each other would fail.

use std::sync::Arc;

use hostd_kernel::data::tables::indexes::Indexes;
use hostd_kernel::plugins::catalogue::{Installed, Record};
use hostd_kernel::plugins::history::{History, Way};
use hostd_kernel::plugins::migrations::{self, Phase};
use hostd_kernel::plugins::writers::{self, Takeover};
use hostd_kernel::sandbox::Plugin;
use hostd_protocol::cluster_version::{VERSION_ACCOUNTING, VERSION_STEPS};
use hostd_protocol::migration::{MigrationReport, RanStep, UpgradeOptions};
use hostd_protocol::text::shortened;
use hostd_protocol::{
    Access, CommandDescription, EVERYBODY, FailedMigration, Grant, MigrationInfo, PluginInfo,
    Policy, ROOT, Rejection, RejectionCode, TimeNs, VersionInfo, hex,
};
use hostd_schema::{Command, Invariant, Plugins, Report, Schema};

use crate::Fault;
use crate::access::policy::{self, Action};
use crate::view::View;

/// Reads the plugins with their migrations, and what another version would change.
pub struct PluginsReader<'a> {
    pub(crate) view: &'a View,
}

impl<'a> PluginsReader<'a> {
    /// Whether a plugin keeps this version, so that the cluster has accepted it before.
    pub fn keeps(&self, digest: &[u8; 32]) -> bool {
        let mut records = self.view.catalogue.records();
        records.any(|(_, record)| record.keeps(digest))
    }

    /// Every plugin with its versions, sorted by name. This includes removed plugins whose state is kept.
    pub fn list(&self) -> Vec<PluginInfo> {
        let mut plugins: Vec<PluginInfo> = self
            .view
            .catalogue
            .records()
            .map(|(name, record)| {
                let running = self.view.catalogue.get(name);
                let usage = record.usage(&self.view.usage);
                let moving = self.view.migrations.get(&record.id);
                PluginInfo {
                    name: name.to_owned(),
                    description: running.map(|installed| installed.plugin.description().clone()),
                    digest: record.active.as_ref().map(|digest| hex(digest)),
                    state_version: record.state_version,
                    keys: usage.keys,
                    data_bytes: usage.bytes,
                    timers: usage.timers,
                    versions: record
                        .kept
                        .iter()
                        .map(|kept| VersionInfo {
                            digest: hex(&kept.digest),
                            version: kept.version.clone(),
                            state_version: kept.state_version,
                            index: kept.index,
                            time: self.view.date(kept.time),
                            principal: kept.principal.clone(),
                            active: record.active == Some(kept.digest),
                        })
                        .collect(),
                    limits: running.map_or(&record.limits, |it| &it.own_limits).clone(),
                    migration: moving.map(|moving| MigrationInfo {
                        to: hex(&moving.row.to),
                        version: moving.plugin.description().version.clone(),
                        writes_wait: moving.row.phase == Phase::Steps,
                        keys: moving.row.keys,
                        since: self.view.date(moving.row.since),
                    }),
                    failed: record.failed.clone().map(|failed| FailedMigration {
                        time: self.view.date(failed.time),
                        ..failed
                    }),
                }
            })
            .collect();
        plugins.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        plugins
    }

    /// The report of a plugin's last migration, if that has counted all rows.
    pub fn migration_report(&self, plugin: &str) -> Result<Option<MigrationReport>, Fault> {
        let Some(record) = self.view.catalogue.record(plugin) else {
            return Ok(None);
        };
        Ok(migrations::report(&self.view.layers, record.id)?
            .map(|it| it.report)
            .filter(|report| report.complete))
    }

    /// The steps that have run on a plugin's data, the oldest first, with dates as their times.
    pub fn steps(&self, plugin: &str) -> Result<Vec<RanStep>, Fault> {
        let record = self.view.catalogue.record(plugin);
        let history = record.map(|it| History::of(&self.view.layers, it.id));
        let mut steps = history.transpose()?.unwrap_or_default().steps;
        for step in &mut steps {
            step.time = self.view.date(step.time);
        }
        Ok(steps)
    }

    /// The calls that a plugin declares and that fail or may fail.
    pub fn call_warnings(&self, plugin: &str) -> Report {
        self.with_plugins(|plugins| plugins.warnings(plugin))
    }

    /// Runs a check on the installed plugins and the access rules.
    pub(crate) fn with_plugins<T>(&self, check: impl FnOnce(Plugins<'_>) -> T) -> T {
        let installed = self.view.catalogue.installed();
        let mut schemas: Vec<&Schema> = installed.map(|one| &**one.plugin.schema()).collect();
        schemas.sort_unstable_by_key(|schema| &schema.name);
        check(Plugins {
            schemas: &schemas,
            allows: &|caller, plugin, command| allows(&self.view.policy, caller, plugin, command),
        })
    }

    /// Refuses a version that would not fit into this node's address space beside those that run.
    pub fn check_address_space(&self, plugin: &Plugin) -> Result<(), Fault> {
        let next = plugin.description();
        let replaces = self
            .view
            .catalogue
            .get(&next.name)
            .is_some_and(|installed| {
                let record = &installed.record;
                let indexes = Indexes::of(installed.plugin.schema()).prefixes();
                let has_new = !Indexes::of(plugin.schema())
                    .without(&indexes)
                    .tables()
                    .is_empty()
                    || plugin.layouts().links().iter().any(|link| {
                        !(installed.plugin.schema()).ensures(
                            plugin.schema(),
                            link.child_name(),
                            &link.declared,
                        )
                    });
                // A version that has to migrate the state, fill an index or check a reference runs beside the current one.
                let runs_beside = if record.is_read_by(next, &self.view.usage) {
                    has_new || !plugin.has_steps_of(&installed.plugin)
                } else {
                    next.migrates_state_versions.contains(&record.state_version)
                };
                !runs_beside || self.view.migrations.contains_key(&installed.id)
            });
        let running = self.view.catalogue.installed().count() + self.view.migrations.len();
        self.view
            .engine
            .check_plugins(running + usize::from(!replaces))
    }

    /// What would change if this version took over now.
    pub fn check_upgrade(&self, plugin: &Plugin) -> Result<Report, Fault> {
        // Only a kept version can come back by a rollback. Its activation says whether it is one.
        let record = self.view.catalogue.record(&plugin.description().name);
        let reverts = record.is_some_and(|it| it.keeps(&plugin.digest()));
        let mut report = self.check_takeover(plugin, reverts)?;
        self.with_plugins(|plugins| plugins.check(plugin.schema(), &mut report));
        Ok(report)
    }

    /// [`Self::check_upgrade`] without the calls between plugins. With `reverts`, the version may take steps back.
    pub(crate) fn check_takeover(&self, plugin: &Plugin, reverts: bool) -> Result<Report, Fault> {
        let next = plugin.description();
        let (view, record) = (self.view, self.view.catalogue.record(&next.name));
        let migrates = record.is_some_and(|record| {
            !record.is_read_by(next, &view.usage)
                && next.migrates_state_versions.contains(&record.state_version)
        });
        let has_history = |it: &&Record| {
            view.cluster_version() >= VERSION_STEPS && it.usage(&view.usage).keys > 0
        };
        let way = Way::of(reverts, view.cluster_version());
        let review = record.filter(has_history).map(|record| {
            History::review(
                &view.layers,
                &view.catalogue,
                record,
                (plugin, migrates),
                way,
            )
        });
        let review = review.transpose()?.unwrap_or_default();
        if review.report.has(hostd_schema::Severity::Misreads) {
            // Without the right steps, the differences of the tables mean nothing.
            return Ok(review.report);
        }
        let (chain, accounts) = (
            review.chain.as_deref(),
            view.cluster_version() >= VERSION_ACCOUNTING,
        );
        let check = |keep_old_values| {
            let mut options = UpgradeOptions::default();
            options.keep_old_values = keep_old_values;
            let takeover = Takeover {
                next: plugin,
                migrates,
                chain,
                options: accounts.then_some(options),
            };
            writers::check(
                &self.view.engine,
                &view.layers,
                &view.catalogue,
                takeover,
                view.cluster_version(),
            )
        };
        // The operator has not chosen yet what becomes of removed values, so one way that works is enough.
        let mut report = check(true)?;
        if report.has(hostd_schema::Severity::Misreads) {
            report = check(false)?;
        }
        let endangered = view.bulk().endangered_by(plugin, migrates, chain)?;
        report.findings.splice(0..0, review.report.findings);
        report.findings.extend(endangered);
        report.findings.sort_by_key(|finding| finding.severity);
        Ok(report)
    }

    /// The plugins whose migrations wait for a verdict, each with the time at which its migration began.
    pub fn awaited_verdicts(&self) -> impl Iterator<Item = (&'a str, TimeNs)> {
        let waiting = (self.view.migrations.values()).filter(|it| it.row.awaits_verdict());
        waiting.map(|it| (&*it.plugin.description().name, it.row.since))
    }

    /// The invariants of a plugin. One that does not run has none.
    pub fn invariants(&self, plugin: &str) -> &'a [Invariant] {
        let installed = self.view.catalogue.get(plugin);
        installed.map_or(&[], |it| it.plugin.invariants())
    }

    /// The record of a plugin, if another version reads its state as it is. `added` names what that version is used for.
    pub(crate) fn record_read_by(
        &self,
        plugin: &str,
        version: &Plugin,
        added: &str,
    ) -> Result<&'a Record, Rejection> {
        let installed = self.audited(plugin)?;
        let (record, other) = (&installed.record, version.description());
        let problem = if other.name != plugin {
            format!("the file is the plugin '{}', not '{plugin}'", other.name)
        } else if !record.is_read_by(other, &self.view.usage) {
            format!(
                "version {} does not read state version {}; add the {added} to a version that does",
                other.version, record.state_version
            )
        } else if !version.needs_no_step_after(&installed.plugin) {
            format!(
                "version {} has other steps than the cluster has run; add the {added} to a version with the same",
                other.version
            )
        } else {
            return Ok(record);
        };
        Err(Rejection::new(RejectionCode::InvalidArgument, problem))
    }

    pub(crate) fn audited(&self, plugin: &str) -> Result<&'a Arc<Installed>, Rejection> {
        self.view.catalogue.get(plugin).ok_or_else(|| {
            let name = shortened(plugin, 64);
            let message =
                format!("no plugin named '{name}' runs; `hostctl plugin list` shows those that do");
            Rejection::new(RejectionCode::NotFound, message)
        })
    }
}

/// Whether a plugin may call a command on some key. Which keys it will name is not known, so any path is enough.
pub(crate) fn allows(policy: &Policy, caller: &str, plugin: &str, command: &Command) -> bool {
    let identity = [policy::PLUGIN_PREFIX, caller].concat();
    let has_keys = !command.keys.is_empty() || command.arguments.iter().any(|one| one.key);
    let grants = [&identity, EVERYBODY].map(|name| policy.rules.get(name).filter(|_| has_keys));
    let paths = grants
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(Grant::path);
    let command = &CommandDescription {
        name: command.name.clone(),
        access: if command.writes {
            Access::Write
        } else {
            Access::Read
        },
        arguments: Vec::new(),
        summary: String::new(),
        details: String::new(),
        examples: Vec::new(),
    };
    [ROOT].into_iter().chain(paths).any(|path| {
        let keys = &[path.as_bytes()];
        policy::decide(
            policy,
            &identity,
            Action::Call {
                plugin,
                command,
                keys,
            },
        )
        .is_ok()
    })
}
