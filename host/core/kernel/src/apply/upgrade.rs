//! Installs, upgrades, rolls back and removes plugins. Each of these is a command of the log, so all nodes switch between the
//! same two calls.
//!
//! An upgrade uploads the component in pieces, and then activates it by its digest.
//! `Plugins::activate` decides whether the new version can read the state. If it can,
//! `Plugins::run_version` puts it into the catalogue. If it needs a migration, the old version
//! keeps serving while `Migrator` converts some rows at each [`Kernel::work`], and the last step
//! calls `run_version`.

use std::sync::Arc;

use hostd_protocol::cause::OverLimit;
use hostd_protocol::cluster_version::VERSION_LASTING_REMOVAL;
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::{Activated, Limits, Outcome, PluginChange, RejectionCode, Reply};
use hostd_store::Table;

use super::Kernel;
use crate::Fault;
use crate::plugins::catalogue::commands::{Activation, refuse};
use crate::plugins::uploads;
use crate::sandbox::{Engine, Plugin};
use crate::time::Moment;

impl Kernel {
    /// Uploads, activates, removes or limits a plugin.
    pub fn change_plugins(
        &mut self,
        moment: &Moment<'_>,
        principal: String,
        change: PluginChange,
    ) -> Result<Outcome, Fault> {
        match change {
            PluginChange::Upload {
                digest,
                total,
                offset,
                bytes,
            } => {
                let state = &mut self.state;
                let piece = uploads::Piece {
                    digest,
                    total,
                    offset,
                    bytes: &bytes,
                };
                uploads::add(
                    &mut state.layers,
                    &state.limits,
                    moment.revision,
                    state.system.running.steady,
                    piece,
                )
            }
            PluginChange::Activate { digest, replace } => self.activate(
                moment,
                principal,
                &digest,
                replace,
                UpgradeOptions::default(),
            ),
            PluginChange::Remove { plugin, purge } => {
                if let Some(id) = self.state.catalogue.record(&plugin).map(|it| it.id) {
                    self.migrator(moment)
                        .fail_migration(id, "the plugin was removed".into())?;
                }
                self.plugins(moment).remove(&plugin, purge)
            }
            PluginChange::Forget { plugin, digest } => {
                self.plugins(moment).forget(&plugin, &digest)
            }
            PluginChange::Limit { plugin, values } => match plugin {
                Some(name) => self.plugins(moment).limit(&name, values),
                None => self.limit_cluster(moment, values),
            },
            PluginChange::Discard { digest } => {
                uploads::discard(&mut self.state.layers, moment.revision, &digest)
            }
        }
    }

    /// Activates a version with options for its migration, rolls one back, or cancels a migration.
    pub fn change_migration(
        &mut self,
        moment: &Moment<'_>,
        principal: String,
        change: MigrationChange,
    ) -> Result<Outcome, Fault> {
        let skips = matches!(change, MigrationChange::ActivateUnchecked { .. });
        match change {
            MigrationChange::Activate {
                digest,
                replace,
                options,
            }
            | MigrationChange::ActivateUnchecked {
                digest,
                replace,
                options,
            } => {
                let options = options.skipping_invariants(skips);
                self.activate(moment, principal, &digest, replace, options)
            }
            MigrationChange::Revert {
                digest,
                mut options,
                skip_invariants,
            } => {
                (options.reverts, options.skip_invariants) = (true, skip_invariants);
                self.activate(moment, principal, &digest, true, options)
            }
            MigrationChange::Cancel { plugin } => self.migrator(moment).cancel(&principal, &plugin),
        }
    }

    /// Installs a component that comes in one piece: the file that a node was started with.
    #[hostd_planted::site("revive-removed")]
    pub fn install_at_once(
        &mut self,
        moment: &Moment<'_>,
        principal: String,
        bytes: &[u8],
    ) -> Result<Outcome, Fault> {
        if bytes.len() as u64 > self.state.limits.component_bytes_max {
            return Ok(Err(OverLimit::Component(
                self.state.limits.component_bytes_max,
            )
            .into()));
        }
        let plugin = match self.plugins(moment).compiled(bytes)? {
            Ok(plugin) => plugin,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let name = &plugin.description().name;
        if self.state.catalogue.is_removed(name)
            && self.cluster_version() >= VERSION_LASTING_REMOVAL
        {
            let message = format!("'{name}' was removed, and its data are kept");
            return refuse(RejectionCode::Rejected("removed".into()), message);
        }
        let digest = plugin.digest();
        let known = uploads::component(&self.state.layers, &digest)?.is_some();
        let outcome =
            self.activate_plugin(moment, principal, &plugin, false, UpgradeOptions::default())?;
        if outcome.is_ok() && !known {
            self.state.layers.set(
                Table::Component.key(&[&digest]),
                Some(bytes.into()),
                moment.revision,
            );
        }
        if outcome.is_ok() {
            // If the component was also uploaded, this removes the upload and keeps the component.
            uploads::end(&mut self.state.layers, moment.revision, &digest, false)?;
        }
        Ok(outcome)
    }

    fn activate(
        &mut self,
        moment: &Moment<'_>,
        principal: String,
        digest: &[u8; 32],
        replace: bool,
        options: UpgradeOptions,
    ) -> Result<Outcome, Fault> {
        let Some(bytes) = uploads::component(&self.state.layers, digest)? else {
            return refuse(
                RejectionCode::NotFound,
                "the cluster has no component with this digest; upload it again".into(),
            );
        };
        let plugin = match self.plugins(moment).compiled(&bytes)? {
            Ok(plugin) => plugin,
            Err(rejection) => {
                uploads::end(&mut self.state.layers, moment.revision, digest, true)?;
                return Ok(Err(rejection));
            }
        };
        let outcome = self.activate_plugin(moment, principal, &plugin, replace, options)?;
        if outcome.is_ok() {
            uploads::end(&mut self.state.layers, moment.revision, digest, false)?;
        }
        Ok(outcome)
    }

    /// Lets a compiled version take over: at once, or when the migration that begins here has
    /// ended.
    pub fn activate_plugin(
        &mut self,
        moment: &Moment<'_>,
        principal: String,
        plugin: &Arc<Plugin>,
        replace: bool,
        options: UpgradeOptions,
    ) -> Result<Outcome, Fault> {
        let mut plugins = self.plugins(moment);
        let result = match plugins.activate(principal, Arc::clone(plugin), replace, options)? {
            Err(rejection) => return Ok(Err(rejection)),
            Ok(Activation::Done(result)) => result,
            Ok(Activation::SkipGate(id)) => {
                self.migrator(moment).skip_gate(id)?;
                "migrating"
            }
            Ok(Activation::Seed(version, chain, result)) => {
                if let Err(rejection) = self.migrator(moment).run_with_seeds(*version, chain)? {
                    return Ok(Err(rejection));
                }
                result
            }
            Ok(Activation::Migrate(plan)) => {
                self.migrator(moment).begin_migration(*plan)?;
                self.engine.check_plugins(self.state.running_versions())?;
                "migrating"
            }
        };
        let description = plugin.description();
        let activated = Activated {
            result: result.to_owned(),
            plugin: description.name.clone(),
            version: description.version.clone(),
            shared: self.state.catalogue.shared_names(plugin),
        };
        Ok(Ok(activated.into()))
    }

    fn limit_cluster(
        &mut self,
        moment: &Moment<'_>,
        values: Vec<(String, Option<u64>)>,
    ) -> Result<Outcome, Fault> {
        let defaults = Limits::default();
        let mut limits = Limits::clone(&self.state.limits);
        for (name, value) in values {
            let value = value.or_else(|| defaults.get(&name)).unwrap_or_default();
            if let Err(message) = limits.set(&name, value) {
                return refuse(RejectionCode::InvalidArgument, message);
            }
        }
        // The bounds of limits are what every node can do, so that none is stopped by this.
        Engine::check_limits(&limits)?;
        let layers = &mut self.state.layers;
        self.state
            .system
            .set_limits(limits.clone(), layers, moment.revision);
        self.state.catalogue = Arc::new(self.state.catalogue.with_limits(&limits));
        self.state.limits = Arc::new(limits);
        self.instances.clear();
        Ok(Ok(Reply::Ok))
    }
}
