//! Describes the plugins for `hostctl plugin list` and `show`, and says which of their calls of each other would fail.

use hostd_protocol::migration::MigrationReport;
use hostd_protocol::{
    Access, CommandDescription, EVERYBODY, FailedMigration, Grant, MigrationInfo, PluginInfo,
    Policy, ROOT, VersionInfo, hex,
};
use hostd_schema::{Command, Plugins, Report, Schema};

use super::migrations::{self, Phase};
use crate::Fault;
use crate::access::policy::{self, Action};
use crate::view::View;

impl View {
    /// Every plugin with its versions, sorted by name. This includes removed plugins whose state is kept.
    pub fn plugins(&self) -> Vec<PluginInfo> {
        let mut plugins: Vec<PluginInfo> = self
            .catalogue
            .records()
            .map(|(name, record)| {
                let running = self.catalogue.get(name);
                let usage = record.usage(&self.usage);
                let moving = self.migrations.get(&record.id);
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
                            time: self.date(kept.time),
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
                        since: self.date(moving.row.since),
                    }),
                    failed: record.failed.clone().map(|failed| FailedMigration {
                        time: self.date(failed.time),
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
        let Some(record) = self.catalogue.record(plugin) else {
            return Ok(None);
        };
        Ok(migrations::report(&self.layers, record.id)?
            .map(|it| it.report)
            .filter(|report| report.complete))
    }

    /// The calls that a plugin declares and that fail or may fail.
    pub fn call_warnings(&self, plugin: &str) -> Report {
        self.with_plugins(|plugins| plugins.warnings(plugin))
    }

    /// Runs a check on the installed plugins and the access rules.
    pub(crate) fn with_plugins<T>(&self, check: impl FnOnce(Plugins<'_>) -> T) -> T {
        let installed = self.catalogue.installed();
        let mut schemas: Vec<&Schema> = installed.map(|one| &**one.plugin.schema()).collect();
        schemas.sort_unstable_by_key(|schema| &schema.name);
        check(Plugins {
            schemas: &schemas,
            allows: &|caller, plugin, command| allows(&self.policy, caller, plugin, command),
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
