//! Describes the plugins for `hostctl plugin list` and `show`.

use hostd_protocol::{FailedMigration, MigrationInfo, PluginInfo, VersionInfo, hex};

use super::View;
use crate::migrations::Phase;

/// All plugins, sorted by name. This includes removed plugins whose state is kept.
pub(super) fn describe(view: &View) -> Vec<PluginInfo> {
    let date = |time| view.date(time);
    let mut plugins: Vec<PluginInfo> = view
        .catalogue
        .records()
        .map(|(name, record)| {
            let running = view.catalogue.get(name);
            let usage = record.usage(&view.usage);
            let moving = view.migrations.get(&record.id);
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
                        time: date(kept.time),
                        principal: kept.principal.clone(),
                        active: record.active == Some(kept.digest),
                    })
                    .collect(),
                limits: record.limits.clone(),
                migration: moving.map(|moving| MigrationInfo {
                    to: hex(&moving.row.to),
                    version: moving.plugin.description().version.clone(),
                    writes_wait: moving.row.phase == Phase::Steps,
                    keys: moving.row.keys,
                    since: date(moving.row.since),
                }),
                failed: record.failed.clone().map(|failed| FailedMigration {
                    time: date(failed.time),
                    ..failed
                }),
            }
        })
        .collect();
    plugins.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    plugins
}
