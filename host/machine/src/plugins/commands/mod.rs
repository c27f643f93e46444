//! Installs, upgrades, rolls back and removes plugins, and sets their limits.
//!
//! `schemas` decides what an upgrade needs. `migrate` changes the state in steps, with `convert` for each row and `account`
//! for the report.

mod account;
pub(crate) mod convert;
mod migrate;
mod references;
mod schemas;
mod spaces;

use std::sync::Arc;

use hostd_protocol::cause::{MigrationFailure, OverLimit};
use hostd_protocol::cluster_version::{
    VERSION_ACCOUNTING, VERSION_DATABASES, VERSION_PARTIAL_INDEXES, VERSION_SCHEMA, VERSION_TABLES,
    VERSION_VERDICTS,
};
use hostd_protocol::migration::{MigrationChange, UNREADABLE_STATE, UpgradeOptions};
use hostd_protocol::{Activated, Limits, Outcome, PluginChange, Rejection, RejectionCode, Reply};
use hostd_schema::{Language, table_prefix};
use hostd_store::{Table, Writes};

use super::catalogue::{Catalogue, KeptVersion, Record};
use super::migrations::Phase;
use super::uploads;
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::data::settings;
use crate::machine::Machine;
use crate::sandbox::{CompileError, Engine, Plugin, PluginError};
use crate::state::system::Dropping;
use crate::time::Moment;

impl Machine {
    pub(crate) fn change_plugins(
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
                let at = (moment.revision, state.system.running.steady);
                let piece = (offset, &*bytes);
                uploads::add(&mut state.layers, &state.limits, at, (digest, total), piece)
            }
            PluginChange::Activate { digest, replace } => self.activate(
                moment,
                principal,
                &digest,
                replace,
                UpgradeOptions::default(),
            ),
            PluginChange::Remove { plugin, purge } => self.remove(moment, &plugin, purge),
            PluginChange::Forget { plugin, digest } => self.forget(moment, &plugin, &digest),
            PluginChange::Limit { plugin, values } => self.limit(moment, plugin, values),
            PluginChange::Discard { digest } => {
                uploads::discard(&mut self.state.layers, moment.revision, &digest)
            }
        }
    }

    pub(crate) fn change_migration(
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
            MigrationChange::Cancel { plugin } => self.cancel(moment, &principal, &plugin),
        }
    }

    /// Ends a migration or an index build, and replies with the version that does not take over.
    #[hostd_planted::site("ignore-cancel")]
    fn cancel(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        name: &str,
    ) -> Result<Outcome, Fault> {
        let Some(installed) = self.state.catalogue.get(name).cloned() else {
            return refuse(
                RejectionCode::NotFound,
                format!("no plugin named '{name}' runs"),
            );
        };
        let version = match (
            self.state.migrations.get(&installed.id),
            &installed.record.failed,
        ) {
            (Some(moving), _) => moving.plugin.description().version.clone(),
            // A retry gets the same reply.
            (None, Some(failed))
                if matches!(
                    MigrationFailure::of(&failed.reason),
                    Some(MigrationFailure::Cancelled(_))
                ) =>
            {
                failed.version.clone()
            }
            (None, _) => {
                let running = &installed.plugin.description().version;
                let message = format!(
                    "'{name}' has no migration or index build to cancel; version {running} runs"
                );
                return refuse(RejectionCode::NotFound, message);
            }
        };
        let reason = MigrationFailure::Cancelled(principal).to_string();
        self.fail_migration(moment, installed.id, reason)?;
        Ok(Ok(Reply::Text(version)))
    }

    /// Installs a component that comes in one piece.
    pub(crate) fn install_at_once(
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
        let plugin = match self.compiled(bytes)? {
            Ok(plugin) => plugin,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let digest = plugin.digest();
        let known = uploads::component(&self.state.layers, &digest)?.is_some();
        let outcome =
            self.activate_plugin(moment, principal, plugin, false, UpgradeOptions::default())?;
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
        let plugin = match self.compiled(&bytes)? {
            Ok(plugin) => plugin,
            Err(rejection) => {
                uploads::end(&mut self.state.layers, moment.revision, digest, true)?;
                return Ok(Err(rejection));
            }
        };
        let outcome = self.activate_plugin(moment, principal, plugin, replace, options)?;
        if outcome.is_ok() {
            uploads::end(&mut self.state.layers, moment.revision, digest, false)?;
        }
        Ok(outcome)
    }

    fn compiled(&self, bytes: &[u8]) -> Result<Result<Arc<Plugin>, Rejection>, Fault> {
        let problem = match self.engine.compile(bytes) {
            Ok(plugin) if self.engine.accepts(&plugin, self.cluster_version()) => {
                return Ok(Ok(plugin));
            }
            // As on an older node, which looks at the imports first.
            Ok(plugin) if plugin.has_imports_since_14 => PluginError::UNKNOWN_IMPORT,
            Ok(plugin)
                if plugin.schema().needs_version_14()
                    && (!plugin.is_application || self.cluster_version() >= VERSION_TABLES) =>
            {
                PluginError::UNUSABLE_SCHEMA
            }
            Ok(plugin) if plugin.schema().needs_version_13() && !plugin.is_application => {
                PluginError::UNUSABLE_SCHEMA
            }
            Ok(_) => PluginError::UNKNOWN_IMPORT,
            Err(CompileError::Fault(fault)) => return Err(fault),
            Err(CompileError::Plugin(error)) => {
                if !self.is_replay {
                    // As a string, whose line breaks are escaped: it may quote the component.
                    tracing::warn!(error = error.to_string(), "a plugin was refused");
                }
                error.refusal(self.cluster_version())
            }
        };
        Ok(Err(Rejection::new(RejectionCode::InvalidArgument, problem)))
    }

    /// Decides which code runs. This is the only place that does.
    pub(crate) fn activate_plugin(
        &mut self,
        moment: &Moment<'_>,
        principal: String,
        plugin: Arc<Plugin>,
        replace: bool,
        options: UpgradeOptions,
    ) -> Result<Outcome, Fault> {
        let description = plugin.description();
        let name = description.name.clone();
        if let Some(problem) = plugin.schema_problem()
            && self.cluster_version() >= VERSION_SCHEMA
        {
            return refuse(RejectionCode::InvalidArgument, problem.kind().into());
        }
        if let Err(problem) = &plugin.invariants
            && self.cluster_version() >= VERSION_VERDICTS
        {
            return refuse(RejectionCode::InvalidArgument, problem.kind().into());
        }
        if let Some(problem) = &plugin.index_problem
            && self.cluster_version() >= VERSION_PARTIAL_INDEXES
        {
            return refuse(RejectionCode::InvalidArgument, problem.kind().into());
        }
        if let Some(problem) = self.lacks_zones(&plugin)? {
            return refuse(RejectionCode::InvalidArgument, problem);
        }
        let Some(record) = self.state.catalogue.record(&name).cloned() else {
            if self.state.catalogue.records().count() as u64 >= self.state.limits.plugins_max {
                return Ok(Err(OverLimit::Plugins(self.state.limits.plugins_max).into()));
            }
            let record = Record::new(self.state.next_number(), description.state_version);
            self.run_version(moment, record, Arc::clone(&plugin), principal)?;
            return Ok(Ok(self.activation_reply("installed", &plugin)));
        };
        let digest = plugin.digest();
        if let Some(moving) = self.state.migrations.get(&record.id) {
            if moving.row.to == digest {
                if options.skip_invariants {
                    self.skip_gate(moment, record.id)?;
                }
                return Ok(Ok(self.activation_reply("migrating", &plugin)));
            }
            let or_cancel = match self.cluster_version() {
                VERSION_ACCOUNTING.. => format!(", or end it with `hostctl plugin cancel {name}`"),
                _ => String::new(),
            };
            let message = format!(
                "'{name}' is being migrated to version {}; try again when that is done{or_cancel}",
                moving.plugin.description().version
            );
            return refuse(RejectionCode::Rejected("migrating".into()), message);
        }
        if record.active == Some(digest) {
            return Ok(Ok(self.activation_reply("unchanged", &plugin)));
        }
        if record.active.is_some() && !replace {
            let message = format!(
                "the cluster has another version of '{name}'; to replace it: hostctl plugin upgrade FILE"
            );
            return refuse(RejectionCode::Rejected("already_installed".into()), message);
        }
        self.replace_version(moment, principal, record, plugin, options)
    }

    /// Lets a version take over a state: at once, or after the migration that it needs.
    fn replace_version(
        &mut self,
        moment: &Moment<'_>,
        principal: String,
        record: Record,
        plugin: Arc<Plugin>,
        options: UpgradeOptions,
    ) -> Result<Outcome, Fault> {
        let accounts = self.cluster_version() >= VERSION_ACCOUNTING;
        let description = plugin.description();
        let (name, present) = (&description.name, record.state_version);
        let reads = record.is_read_by(description, &self.state.system.running.usage);
        let migrates = description.migrates_state_versions.contains(&present);
        if !(reads || migrates && record.active.is_some()) {
            let message = format!(
                "the state of '{name}' has version {present}, which {name} {} can neither read nor migrate from; {}",
                description.version,
                instead_of(
                    &record,
                    &plugin,
                    if accounts {
                        plugin.language()
                    } else {
                        Language::Rust
                    }
                )
            );
            return refuse(RejectionCode::Rejected(UNREADABLE_STATE.into()), message);
        }
        let accounting = match self.plan_accounting(moment, &record, (&plugin, !reads), options)? {
            Ok(accounting) => accounting,
            Err(reason) => return refuse(RejectionCode::Rejected("removed_values".into()), reason),
        };
        if let Some(reason) =
            self.misreads(&plugin, !reads, accounting.as_ref().map(|it| it.options))?
        {
            return refuse(
                RejectionCode::Rejected("incompatible_schema".into()),
                reason,
            );
        }
        let checks = reads && self.adds_references(&record, &plugin)?;
        let fills = checks || reads && self.lacks_indexes(&record, &plugin)?;
        let mut rewrites = false;
        for table in accounting.iter().flat_map(|it| &it.rewritten) {
            // An empty table can get rows while an index is filled.
            rewrites |= fills || record.has_rows(&self.state.layers, &table_prefix(table))?;
        }
        let phase = match (reads, description.migrates_by_key) {
            (false, true) => Phase::Keys,
            (false, false) => Phase::Copy,
            (true, _) if rewrites => Phase::Rewrite,
            (true, _) if fills => Phase::Indexes,
            (true, _) => {
                let what = match record.active {
                    None => "installed",
                    Some(_) if record.keeps(&plugin.digest()) => "rolled back",
                    Some(_) => "upgraded",
                };
                self.switch_schema(moment, &record, &plugin, None)?;
                self.run_version(moment, record, Arc::clone(&plugin), principal)?;
                return Ok(Ok(self.activation_reply(what, &plugin)));
            }
        };
        if record.active.is_none() {
            let work = if rewrites {
                "finds old values, which are erased"
            } else if checks {
                "has new references, which are checked"
            } else {
                "has new indexes, which are filled"
            };
            let message = format!(
                "this version of '{name}' {work} only for a plugin that runs: install the version that ran last, then upgrade"
            );
            return refuse(
                RejectionCode::Rejected("incompatible_schema".into()),
                message,
            );
        }
        // New indexes change no row.
        let checks_invariants = self.cluster_version() >= VERSION_VERDICTS
            && phase != Phase::Indexes
            && !options.skip_invariants
            && !plugin.invariants().is_empty();
        self.begin_migration(
            moment,
            &record,
            (Arc::clone(&plugin), phase),
            accounting,
            checks_invariants,
            principal,
        )?;
        self.engine.check_plugins(self.state.running_versions())?;
        Ok(Ok(self.activation_reply("migrating", &plugin)))
    }

    /// Runs this version from now on, on the state that the record names.
    #[hostd_planted::site("keep-instance", "activate-late", "half-rollback")]
    pub(crate) fn run_version(
        &mut self,
        moment: &Moment<'_>,
        mut record: Record,
        plugin: Arc<Plugin>,
        principal: String,
    ) -> Result<(), Fault> {
        let description = plugin.description();
        let digest = plugin.digest();
        record.state_version = description.state_version;
        record.active = Some(digest);
        record.failed = None;
        self.add_databases(&mut record, &plugin);
        self.retry_failed_timers(moment, &record)?;
        self.follow_version(moment, &record, Some(&plugin))?;
        record.kept.retain(|kept| kept.digest != digest);
        record.kept.push(KeptVersion {
            digest,
            version: description.version.clone(),
            state_version: description.state_version,
            index: moment.revision.index,
            time: moment.now,
            principal,
        });
        while record.kept.len() as u64 > self.state.limits.versions_max {
            let oldest = record.kept.remove(0);
            uploads::end(
                &mut self.state.layers,
                moment.revision,
                &oldest.digest,
                true,
            )?;
        }
        self.instances.remove(&record.space);
        self.put_record(moment, record, plugin);
        // A node with too few addresses stops here, and not at some later call.
        self.engine.check_plugins(self.state.running_versions())
    }

    /// Adds the databases that a version declares and the plugin does not have yet. Returns whether there are any.
    pub(crate) fn add_databases(&mut self, record: &mut Record, plugin: &Plugin) -> bool {
        let mut databases = record.databases();
        let count = plugin.database_count() as usize;
        if self.cluster_version() < VERSION_DATABASES || databases.len() >= count {
            return false;
        }
        databases.resize_with(count, || Database::new(self.state.next_number()));
        record.set_databases(databases);
        true
    }

    /// Adds the databases of plugins that were installed before the cluster version had them.
    pub(crate) fn add_all_databases(&mut self, moment: &Moment<'_>) {
        let catalogue = Arc::clone(&self.state.catalogue);
        // A plugin that is being migrated gets them when that ends.
        let is_migrated = |id| self.state.migrations.contains_key(&id);
        let plugins: Vec<_> = catalogue
            .installed()
            .filter(|one| !is_migrated(one.id))
            .collect();
        for installed in plugins {
            let mut record = installed.record.clone();
            if self.add_databases(&mut record, &installed.plugin) {
                self.put_record(moment, record, Arc::clone(&installed.plugin));
            }
        }
    }

    /// Sets the record of a plugin that runs.
    pub(crate) fn put_record(&mut self, moment: &Moment<'_>, record: Record, plugin: Arc<Plugin>) {
        let (key, row) = record.row(&plugin.description().name);
        self.state.layers.set(key, row, moment.revision);
        let mut catalogue = Catalogue::clone(&self.state.catalogue);
        catalogue.put(record, plugin, &self.state.limits);
        self.state.catalogue = Arc::new(catalogue);
    }

    /// Removes a component if it is no version of this plugin.
    pub(crate) fn drop_unkept(
        &mut self,
        moment: &Moment<'_>,
        record: &Record,
        digest: &[u8; 32],
    ) -> Result<(), Fault> {
        if record.keeps(digest) {
            return Ok(());
        }
        uploads::end(&mut self.state.layers, moment.revision, digest, true)
    }

    fn remove(&mut self, moment: &Moment<'_>, name: &str, purge: bool) -> Result<Outcome, Fault> {
        let Some(known) = self.state.catalogue.record(name).cloned() else {
            return Ok(Ok(Reply::Ok));
        };
        self.fail_migration(moment, known.id, "the plugin was removed".into())?;
        self.follow_version(moment, &known, None)?;
        let mut catalogue = Catalogue::clone(&self.state.catalogue);
        let Some(mut record) = catalogue.take(name) else {
            return Ok(Ok(Reply::Ok));
        };
        self.instances.remove(&record.space);
        record.active = None;
        record.failed = None;
        let mut writes = Writes::new();
        self.remove_schema(&record, purge, &mut writes)?;
        let (key, row) = record.row(name);
        if purge {
            for kept in &record.kept {
                writes.insert(Table::Component.key(&[&kept.digest]), None);
            }
            settings::forget(&self.state.layers, name, &mut writes)?;
            let dropping = &mut self.state.system.running.dropping;
            dropping.extend(record.spaces().map(Dropping::new));
            writes.insert(key, None);
        } else {
            writes.insert(key, row);
            catalogue.keep_removed(name.to_owned(), record);
        }
        self.state.layers.merge(writes, moment.revision)?;
        self.state.catalogue = Arc::new(catalogue);
        Ok(Ok(Reply::Ok))
    }

    fn forget(
        &mut self,
        moment: &Moment<'_>,
        name: &str,
        digest: &[u8; 32],
    ) -> Result<Outcome, Fault> {
        let Some(record) = self.state.catalogue.record(name).cloned() else {
            let message = format!("no plugin is named '{name}'");
            return refuse(RejectionCode::NotFound, message);
        };
        if !record.keeps(digest) {
            return Ok(Ok(Reply::Ok));
        }
        let moving = self.state.migrations.get(&record.id);
        if record.active == Some(*digest) || moving.is_some_and(|moving| moving.row.to == *digest) {
            let message = format!("this version of '{name}' is in use");
            return refuse(RejectionCode::Rejected("in_use".into()), message);
        }
        let mut record = record;
        record.kept.retain(|kept| kept.digest != *digest);
        uploads::end(&mut self.state.layers, moment.revision, digest, true)?;
        self.change_record(moment, name, record);
        Ok(Ok(Reply::Ok))
    }

    /// Sets the record of a plugin, whether it runs or not.
    fn change_record(&mut self, moment: &Moment<'_>, name: &str, record: Record) {
        if let Some(installed) = self.state.catalogue.get(name).cloned() {
            return self.put_record(moment, record, Arc::clone(&installed.plugin));
        }
        let (key, row) = record.row(name);
        self.state.layers.set(key, row, moment.revision);
        let mut catalogue = Catalogue::clone(&self.state.catalogue);
        catalogue.keep_removed(name.to_owned(), record);
        self.state.catalogue = Arc::new(catalogue);
    }

    fn limit(
        &mut self,
        moment: &Moment<'_>,
        plugin: Option<String>,
        values: Vec<(String, Option<u64>)>,
    ) -> Result<Outcome, Fault> {
        let invalid = |message| refuse(RejectionCode::InvalidArgument, message);
        let defaults = Limits::default();
        let Some(name) = plugin else {
            let mut limits = Limits::clone(&self.state.limits);
            for (name, value) in values {
                let value = value.or_else(|| defaults.get(&name)).unwrap_or_default();
                if let Err(message) = limits.set(&name, value) {
                    return invalid(message);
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
            return Ok(Ok(Reply::Ok));
        };
        let Some(mut record) = self.state.catalogue.record(&name).cloned() else {
            let message = format!("no plugin is named '{name}'");
            return refuse(RejectionCode::NotFound, message);
        };
        for (limit, value) in values {
            let Some(info) = Limits::info(&limit) else {
                return invalid(format!(
                    "no limit is named '{limit}'; see `hostctl plugin limits`"
                ));
            };
            if !info.per_plugin {
                return invalid(format!("{limit} can only be set for the whole cluster"));
            }
            record.limits.retain(|(known, _)| *known != limit);
            if let Some(value) = value {
                if let Err(message) = defaults.clone().set(&limit, value) {
                    return invalid(message);
                }
                record.limits.push((limit, value));
            }
        }
        record.limits.sort_unstable();
        self.instances.remove(&record.space);
        self.change_record(moment, &name, record);
        Ok(Ok(Reply::Ok))
    }

    /// The result of an activation.
    fn activation_reply(&self, what: &str, plugin: &Plugin) -> Reply {
        let description = plugin.description();
        Activated {
            result: what.to_owned(),
            plugin: description.name.clone(),
            version: description.version.clone(),
            shared: self.state.catalogue.shared_names(plugin),
        }
        .into()
    }
}

/// What to do when a version can do nothing with the plugin's state.
fn instead_of(record: &Record, version: &Plugin, language: Language) -> String {
    let present = record.state_version;
    let migrates = &version.description().migrates_state_versions;
    if record.active.is_none() && migrates.contains(&present) {
        return "only a plugin that runs is migrated: install the version that ran last, then upgrade".into();
    }
    if record.keeps(&version.digest()) {
        return format!(
            "a migration cannot be undone: upgrade to a version that reads {present}, or restore a snapshot from before it"
        );
    }
    format!("its code needs {}", language.read_state_version(present))
}

#[expect(clippy::unnecessary_wraps, reason = "it is how a change ends")]
fn refuse(code: RejectionCode, message: String) -> Result<Outcome, Fault> {
    Ok(Err(Rejection::new(code, message)))
}
