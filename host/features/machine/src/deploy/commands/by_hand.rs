//! Adds to the history what no deploy does: an admin installs, upgrades, rolls back or removes one
//! plugin.

use std::collections::BTreeMap;

use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::VERSION_CHANGES;
use hostd_protocol::deploy::Item;
use hostd_protocol::migration::MigrationChange;
use hostd_protocol::rollback::ChangeKind;
use hostd_protocol::site::Digest;
use hostd_protocol::{Command, PluginChange};

use crate::Fault;
use crate::deploy::history::{History, PastDeploy, Value, next_number, own_list};
use crate::deploy::records;
use crate::machine::Machine;

/// A command that may change the version of a plugin, and the versions before it.
pub(crate) struct ChangeByHand {
    kind: ChangeKind,
    before: BTreeMap<String, Versions>,
}

/// The components of a plugin.
#[derive(Clone, Copy, Default)]
struct Versions {
    running: Option<Digest>,
    /// The one that runs when its migration has ended.
    wanted: Option<Digest>,
}

impl Machine {
    /// Call it before a command of the log, and pass the result to [`Self::record_by_hand`].
    #[inline]
    pub(crate) fn watch_versions(&self, command: &Command) -> Option<ChangeByHand> {
        let kind = match command {
            Command::Migration { change, .. } => match change {
                MigrationChange::Cancel { .. } => return None,
                MigrationChange::Revert { .. } => ChangeKind::PluginRollback,
                _ => ChangeKind::Plugin,
            },
            Command::Install { .. }
            | Command::Plugin {
                change: PluginChange::Activate { .. } | PluginChange::Remove { .. },
                ..
            } => ChangeKind::Plugin,
            _ => return None,
        };
        (self.cluster_version() >= VERSION_CHANGES).then(|| ChangeByHand {
            kind,
            before: self.versions(),
        })
    }

    fn versions(&self) -> BTreeMap<String, Versions> {
        let all = self.kernel.state.catalogue.records().map(|(name, record)| {
            let (running, moving) = (record.active, self.kernel.state.migrations.get(&record.id));
            let wanted = moving.map(|it| it.row.to).or(running);
            (name.to_owned(), Versions { running, wanted })
        });
        all.collect()
    }

    /// An upgrade counts from the start of its migration. If that fails, the upgrade is still the
    /// newest change, so a rollback leaves the one before it alone.
    pub(crate) fn record_by_hand(
        &mut self,
        moment: &Moment<'_>,
        command: &Command,
        change: &ChangeByHand,
    ) -> Result<(), Fault> {
        let after = self.versions();
        for purged in change.before.keys().filter(|it| !after.contains_key(*it)) {
            History::forget(
                &mut self.kernel.state.layers,
                &own_list(purged),
                moment.revision,
            )?;
        }
        for (plugin, versions) in after {
            let before = change.before.get(&plugin).copied().unwrap_or_default();
            if before.wanted == versions.wanted {
                continue;
            }
            let item = Item::Plugin(plugin.clone());
            let mut applications = records(&self.kernel.state.layers)?.into_iter();
            let (list, items) = match applications.find(|it| it.1.items.contains(&item)) {
                Some((name, record)) => (name, record.items),
                None => (own_list(&plugin), [].into()),
            };
            // A rollback that waits for another plugin's migration goes on, and stays the newest.
            let waiting = History::of(&self.kernel.state.layers, &list)?.waiting;
            let goes_on = waiting.is_some_and(|it| it.plugin != plugin);
            if !goes_on {
                self.close_other_kind(moment, &list, change.kind)?;
            }
            let mut history = History::of(&self.kernel.state.layers, &list)?;
            let rollback = history.deploys.pop_if(|_| goes_on);
            let values = [(item, before.running.map(Value::Digest))].into();
            // Failed rollbacks must not push out their target.
            history.deploys.pop_if(|it| {
                change.kind == ChangeKind::PluginRollback
                    && it.kind == change.kind
                    && it.values == values
            });
            let own = PastDeploy {
                kind: change.kind,
                principal: command.operation().0.to_owned(),
                time: moment.now,
                began: moment.now,
                is_finished: true,
                was_open: self.features.policy.is_open(),
                items,
                values,
                ..PastDeploy::default()
            };
            for mut entry in [own].into_iter().chain(rollback) {
                entry.number = next_number(&mut self.kernel.state.layers, moment.revision)?;
                history.deploys.push(entry);
            }
            history.trim();
            history.save(&mut self.kernel.state.layers, &list, moment.revision);
        }
        Ok(())
    }
}
