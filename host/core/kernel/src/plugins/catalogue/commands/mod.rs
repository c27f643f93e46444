//! Installs, upgrades, rolls back and removes plugins, and sets their limits. `schemas` decides what an upgrade needs.

mod schemas;

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_protocol::cause::OverLimit;
use hostd_protocol::cluster_version::{
    VERSION_ACCOUNTING, VERSION_CHANGES, VERSION_COLLECTION_STEPS, VERSION_DATABASES,
    VERSION_PARTIAL_INDEXES, VERSION_SCHEMA, VERSION_STEPS, VERSION_STRICT, VERSION_VERDICTS,
};
use hostd_protocol::migration::{UNREADABLE_STATE, UpgradeOptions};
use hostd_protocol::{FailedMigration, Limits, Outcome, Rejection, RejectionCode, Reply};
use hostd_schema::steps::Chain;
use hostd_schema::{Language, table_prefix};
use hostd_store::{Table, Writes};

use super::{Catalogue, Installed, KeptVersion, Record};
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::data::settings;
use crate::plugins::history::{History, Review, Way};
use crate::plugins::migrations::{Migrations, Phase, Plan};
use crate::plugins::uploads;
use crate::plugins::writers::Takeover;
use crate::sandbox::{CompileError, Engine, LogInstances, Plugin};
use crate::state::VersionChange;
use crate::state::backoffs::Backoffs;
use crate::state::context::Context;
use crate::time::timers::failed::commands::FailedTimers;
use crate::time::timers::schedules::commands::Schedules;

/// What is left to do after [`Plugins::activate`].
pub(crate) enum Activation {
    /// Nothing. It has the result for the reply.
    Done(&'static str),
    /// The migration of the plugin with this id no longer waits for a verdict.
    SkipGate(u32),
    Migrate(Box<Plan>),
    /// The plugin has no data. The version takes over with the seed rows of the chain, and then the reply has this result.
    Seed(Box<(Record, Arc<Plugin>, String)>, Arc<Chain>, &'static str),
}

impl Catalogue {
    /// Gives a plugin other databases, or other key spaces for some tables. Only `Plugins` changes the rest of a record.
    /// Watchers, the feed and live queries learn of it from the changed catalogue.
    pub fn set_databases(
        self: &mut Arc<Self>,
        cx: &mut Context<'_>,
        installed: &Installed,
        databases: Vec<Database>,
    ) {
        let mut record = installed.record.clone();
        record.set_databases(databases);
        self.put_record(cx, record, Arc::clone(&installed.plugin));
    }

    /// Gives a plugin an empty host space, if it has one.
    pub fn clear_host_space(self: &mut Arc<Self>, cx: &mut Context<'_>, plugin: u32) {
        if let Some(installed) = self.by_id(plugin).cloned()
            && let Some(old) = installed.record.host_space
        {
            let mut record = installed.record.clone();
            record.host_space = Some(cx.next_number());
            cx.drop_spaces([old]);
            self.put_record(cx, record, Arc::clone(&installed.plugin));
        }
    }

    /// Sets the record of a plugin that runs.
    fn put_record(self: &mut Arc<Self>, cx: &mut Context<'_>, record: Record, plugin: Arc<Plugin>) {
        let name = &plugin.description().name;
        // Each key space gets a new number, and is dropped only when no record has it. Otherwise rows would be mixed or lost.
        let mut seen = BTreeSet::new();
        for space in record.spaces() {
            assert!(
                seen.insert(space) && space < cx.unused_number() && !cx.is_dropped(space),
                "'{name}' gets the key space {space}, which it has twice, is not given out yet, or is being deleted"
            );
        }
        let (key, row) = record.row(name);
        cx.layers.set(key, row, cx.moment.revision);
        let mut catalogue = Self::clone(self);
        catalogue.put(record, plugin, cx.limits);
        *self = Arc::new(catalogue);
    }
}

/// Changes the catalogue. A new version drops the instance of the old one, and retries its failed timers.
pub(crate) struct Plugins<'a> {
    cx: Context<'a>,
    catalogue: &'a mut Arc<Catalogue>,
    backoffs: &'a mut Backoffs,
    instances: &'a mut LogInstances,
    migrations: &'a Migrations,
    engine: &'a Engine,
}

impl<'a> Plugins<'a> {
    pub(crate) fn new(
        cx: Context<'a>,
        catalogue: &'a mut Arc<Catalogue>,
        backoffs: &'a mut Backoffs,
        instances: &'a mut LogInstances,
        migrations: &'a Migrations,
        engine: &'a Engine,
    ) -> Self {
        Self {
            cx,
            catalogue,
            backoffs,
            instances,
            migrations,
            engine,
        }
    }

    fn schedules(&mut self) -> Schedules<'_> {
        Schedules::new(self.cx.reborrow(), self.catalogue)
    }

    pub(crate) fn compiled(&self, bytes: &[u8]) -> Result<Result<Arc<Plugin>, Rejection>, Fault> {
        let problem = match self.engine.compile(bytes) {
            Ok(plugin) if self.engine.accepts(&plugin, self.cx.cluster_version) => {
                return Ok(Ok(plugin));
            }
            Ok(plugin) => plugin.refusal_as_too_new(self.cx.cluster_version),
            Err(CompileError::Fault(fault)) => return Err(fault),
            Err(CompileError::Plugin(error)) => {
                if !self.cx.observer.is_replay {
                    // As a string, whose line breaks are escaped: it may quote the component.
                    tracing::warn!(error = error.to_string(), "a plugin was refused");
                }
                error.refusal(self.cx.cluster_version)
            }
        };
        Ok(Err(Rejection::new(RejectionCode::InvalidArgument, problem)))
    }

    /// Decides which code runs. This is the only place that does.
    pub(crate) fn activate(
        &mut self,
        principal: String,
        plugin: Arc<Plugin>,
        replace: bool,
        options: UpgradeOptions,
    ) -> Result<Result<Activation, Rejection>, Fault> {
        let description = plugin.description();
        let name = description.name.clone();
        if let Some(problem) = plugin.schema_problem()
            && self.cx.cluster_version >= VERSION_SCHEMA
        {
            return refuse(RejectionCode::InvalidArgument, problem.kind().into());
        }
        if let Err(problem) = &plugin.invariants
            && self.cx.cluster_version >= VERSION_VERDICTS
        {
            return refuse(RejectionCode::InvalidArgument, problem.kind().into());
        }
        if let Some(problem) = &plugin.index_problem
            && self.cx.cluster_version >= VERSION_PARTIAL_INDEXES
        {
            return refuse(RejectionCode::InvalidArgument, problem.kind().into());
        }
        if let Some(problem) = &plugin.strict_problem
            && self.cx.cluster_version >= VERSION_STRICT
        {
            return refuse(RejectionCode::InvalidArgument, problem.clone());
        }
        if let Some(problem) = &plugin.keeper_problem {
            return refuse(RejectionCode::InvalidArgument, problem.clone());
        }
        if let Some(problem) = self.schedules().lacks_zones(&plugin)? {
            return refuse(RejectionCode::InvalidArgument, problem);
        }
        let Some(record) = self.catalogue.record(&name).cloned() else {
            if self.catalogue.records().count() as u64 >= self.cx.limits.plugins_max {
                return Ok(Err(OverLimit::Plugins(self.cx.limits.plugins_max).into()));
            }
            let record = Record::new(self.cx.next_number(), description.state_version);
            return self
                .take_over(record, plugin, principal, "installed")
                .map(Ok);
        };
        let digest = plugin.digest();
        if let Some(moving) = self.migrations.get(&record.id) {
            if moving.row.to == digest {
                if options.skip_invariants {
                    return Ok(Ok(Activation::SkipGate(record.id)));
                }
                return Ok(Ok(Activation::Done("migrating")));
            }
            let or_cancel = match self.cx.cluster_version {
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
            return Ok(Ok(Activation::Done("unchanged")));
        }
        if record.active.is_some() && !replace {
            let message = format!(
                "the cluster has another version of '{name}'; to replace it: hostctl plugin upgrade FILE"
            );
            return refuse(RejectionCode::Rejected("already_installed".into()), message);
        }
        if let Some(running) = self.catalogue.by_id(record.id)
            && self.cx.cluster_version >= VERSION_CHANGES
        {
            let schemas = [&**running.plugin.schema(), &**plugin.schema()];
            History::set_aside(
                self.cx.layers,
                &self.cx.moment,
                record.id,
                schemas,
                options.reverts,
            )?;
        }
        self.replace_version(principal, record, plugin, options)
    }

    /// Lets a version take over a state: at once, or after the migration that it needs.
    fn replace_version(
        &mut self,
        principal: String,
        record: Record,
        plugin: Arc<Plugin>,
        options: UpgradeOptions,
    ) -> Result<Result<Activation, Rejection>, Fault> {
        let description = plugin.description();
        let (name, present) = (&description.name, record.state_version);
        let reads = record.is_read_by(description, self.cx.usage());
        let migrates = description.migrates_state_versions.contains(&present);
        if !(reads || migrates && record.active.is_some()) {
            let message = format!(
                "the state of '{name}' has version {present}, which {name} {} can neither read nor migrate from; {}",
                description.version,
                instead_of(&record, &plugin, self.cx.cluster_version)
            );
            return refuse(RejectionCode::Rejected(UNREADABLE_STATE.into()), message);
        }
        let incompatible = |reason| {
            refuse(
                RejectionCode::Rejected("incompatible_schema".into()),
                reason,
            )
        };
        let way = Way::of(options.reverts, self.cx.cluster_version);
        let Review { chain, report } = self.review(&record, (&plugin, !reads), way)?;
        if let Some(reason) = schemas::refusal(&plugin, &report) {
            return incompatible(reason);
        }
        if way == Way::BackGuarded
            && !options.allow_data_loss
            && let Some(loss) = self.unguarded_loss(&record, &plugin, chain.as_deref())?
        {
            return refuse(RejectionCode::Rejected("removed_values".into()), loss);
        }
        let mut takeover = Takeover {
            next: &plugin,
            migrates: !reads,
            chain: chain.as_deref(),
            options: Some(options),
        };
        let accounting = match self.plan_accounting(&record, takeover)? {
            Ok(accounting) => accounting,
            Err(reason) => return refuse(RejectionCode::Rejected("removed_values".into()), reason),
        };
        takeover.options = accounting.as_ref().map(|it| it.options);
        if let Some(reason) = self.misreads(takeover)? {
            return incompatible(reason);
        }
        let stepping = chain
            .as_ref()
            .map(|it| self.plan_steps(&record, &plugin, it, accounting.as_ref()));
        let steps = chain.zip(stepping.transpose()?.flatten());
        let checks = reads && self.adds_references(&record, &plugin)?;
        let fills = checks || reads && self.lacks_indexes(&record, &plugin)?;
        let mut rewrites = false;
        for table in accounting.iter().flat_map(|it| &it.rewritten) {
            // An empty table can get rows while an index is filled.
            rewrites |= fills || record.has_rows(self.cx.layers, &table_prefix(table))?;
        }
        let phase = match (reads, description.migrates_by_key) {
            _ if steps.is_some() => Phase::Keys,
            (false, true) => Phase::Keys,
            (false, false) => Phase::Copy,
            (true, _) if rewrites => Phase::Rewrite,
            (true, _) if fills => Phase::Indexes,
            (true, _) => {
                let is_rollback = match self.cx.cluster_version {
                    VERSION_CHANGES.. => options.reverts,
                    _ => record.keeps(&plugin.digest()),
                };
                let what = match record.active {
                    None => "installed",
                    Some(_) if is_rollback => "rolled back",
                    Some(_) => "upgraded",
                };
                return self.take_over(record, plugin, principal, what).map(Ok);
            }
        };
        if record.active.is_none() {
            let work = if steps.is_some() {
                "has new steps, which run"
            } else if rewrites {
                "finds old values, which are erased"
            } else if checks {
                "has new references, which are checked"
            } else {
                "has new indexes, which are filled"
            };
            let message = format!(
                "this version of '{name}' {work} only for a plugin that runs: install the version that ran last, then upgrade"
            );
            return incompatible(message);
        }
        // New indexes change no row.
        let checks_invariants = self.cx.cluster_version >= VERSION_VERDICTS
            && phase != Phase::Indexes
            && !options.skip_invariants
            && !plugin.invariants().is_empty();
        let plan = Plan {
            record,
            plugin,
            phase,
            accounting,
            checks_invariants,
            steps,
            principal,
        };
        Ok(Ok(Activation::Migrate(Box::new(plan))))
    }

    /// Lets a version take over that needs no migration. `result` is for the reply.
    fn take_over(
        &mut self,
        record: Record,
        plugin: Arc<Plugin>,
        principal: String,
        result: &'static str,
    ) -> Result<Activation, Fault> {
        if record.usage(self.cx.usage()).keys == 0
            && let Some(chain) = History::of(self.cx.layers, record.id)?.seeds_for(&plugin)
        {
            return Ok(Activation::Seed(
                Box::new((record, plugin, principal)),
                Arc::new(chain),
                result,
            ));
        }
        if self.catalogue.record(&plugin.description().name).is_some() {
            self.switch_schema(&record, &plugin, None)?;
        }
        self.run_version(record, plugin, principal)?;
        Ok(Activation::Done(result))
    }

    /// Runs this version from now on, on the state that the record names.
    #[hostd_planted::site("keep-instance", "activate-late", "half-rollback")]
    pub(crate) fn run_version(
        &mut self,
        mut record: Record,
        plugin: Arc<Plugin>,
        principal: String,
    ) -> Result<(), Fault> {
        let description = plugin.description();
        let digest = plugin.digest();
        if self.cx.cluster_version >= VERSION_STEPS {
            let running = self.catalogue.by_id(record.id).map(|it| &*it.plugin);
            let is_empty = record.usage(self.cx.usage()).keys == 0;
            History::record(
                self.cx.layers,
                &self.cx.moment,
                &record,
                running,
                &plugin,
                is_empty,
            )?;
        }
        record.state_version = description.state_version;
        record.active = Some(digest);
        record.failed = None;
        self.add_databases(&mut record, &plugin);
        self.keep_host_space(&mut record, plugin.has_host_space);
        FailedTimers::new(self.cx.reborrow(), self.backoffs, self.catalogue)
            .retry_failed_timers(&record)?;
        self.schedules().follow_version(&record, Some(&plugin))?;
        self.cx
            .note_version_change(&description.name, VersionChange::Activated(digest));
        record.kept.retain(|kept| kept.digest != digest);
        record.kept.push(KeptVersion {
            digest,
            version: description.version.clone(),
            state_version: description.state_version,
            index: self.cx.moment.revision.index,
            time: self.cx.moment.now,
            principal,
        });
        while record.kept.len() as u64 > self.cx.limits.versions_max {
            let oldest = record.kept.remove(0);
            uploads::end(
                self.cx.layers,
                self.cx.moment.revision,
                &oldest.digest,
                true,
            )?;
        }
        self.instances.remove(&record.space);
        self.catalogue.put_record(&mut self.cx, record, plugin);
        // A node with too few addresses stops here, and not at some later call.
        let running = self.catalogue.installed().count() + self.migrations.len();
        self.engine.check_plugins(running)
    }

    /// Gives a plugin a host space, or deletes it. A version without its import could not remove
    /// its rows.
    fn keep_host_space(&mut self, record: &mut Record, is_needed: bool) {
        if !is_needed {
            self.cx.drop_spaces(record.host_space.take());
        } else if record.host_space.is_none() {
            record.host_space = Some(self.cx.next_number());
        }
    }

    /// Adds the databases that a version declares and the plugin does not have yet. Returns whether there are any.
    fn add_databases(&mut self, record: &mut Record, plugin: &Plugin) -> bool {
        let mut databases = record.databases();
        let count = plugin.database_count() as usize;
        if self.cx.cluster_version < VERSION_DATABASES || databases.len() >= count {
            return false;
        }
        databases.resize_with(count, || Database::new(self.cx.next_number()));
        record.set_databases(databases);
        true
    }

    /// Adds the databases of plugins that were installed before the cluster version had them.
    pub(crate) fn add_all_databases(&mut self) {
        let catalogue = Arc::clone(self.catalogue);
        // A plugin that is being migrated gets them when that ends.
        let is_migrated = |id| self.migrations.contains_key(&id);
        let plugins: Vec<_> = catalogue
            .installed()
            .filter(|one| !is_migrated(one.id))
            .collect();
        for installed in plugins {
            let mut record = installed.record.clone();
            if self.add_databases(&mut record, &installed.plugin) {
                self.catalogue
                    .put_record(&mut self.cx, record, Arc::clone(&installed.plugin));
            }
        }
    }

    /// Notes why the version `to` has not taken over, and removes its component unless that is a kept version.
    pub(crate) fn note_failure(
        &mut self,
        installed: &Installed,
        to: &[u8; 32],
        failed: FailedMigration,
    ) -> Result<(), Fault> {
        let mut record = installed.record.clone();
        record.failed = Some(failed);
        if !record.keeps(to) {
            uploads::end(self.cx.layers, self.cx.moment.revision, to, true)?;
        }
        // The cluster version may have changed meanwhile.
        self.add_databases(&mut record, &installed.plugin);
        self.catalogue
            .put_record(&mut self.cx, record, Arc::clone(&installed.plugin));
        Ok(())
    }

    /// Removes a plugin that has no migration.
    pub(crate) fn remove(&mut self, name: &str, purge: bool) -> Result<Outcome, Fault> {
        let Some(known) = self.catalogue.record(name).cloned() else {
            return Ok(Ok(Reply::Ok));
        };

        self.schedules().follow_version(&known, None)?;
        let mut catalogue = Catalogue::clone(self.catalogue);
        let Some(mut record) = catalogue.take(name) else {
            return Ok(Ok(Reply::Ok));
        };
        self.instances.remove(&record.space);
        record.active = None;
        record.failed = None;
        self.keep_host_space(&mut record, false);
        let mut writes = Writes::new();
        self.remove_schema(&record, purge, &mut writes)?;
        let (key, row) = record.row(name);
        if purge {
            for kept in &record.kept {
                writes.insert(Table::Component.key(&[&kept.digest]), None);
            }
            settings::forget(self.cx.layers, name, &mut writes)?;
            self.cx.note_version_change(name, VersionChange::Purged);
            self.cx.drop_spaces(record.spaces());
            writes.insert(key, None);
        } else {
            writes.insert(key, row);
            catalogue.keep_removed(name.to_owned(), record);
        }
        self.cx.layers.merge(writes, self.cx.moment.revision)?;
        *self.catalogue = Arc::new(catalogue);
        Ok(Ok(Reply::Ok))
    }

    pub(crate) fn forget(&mut self, name: &str, digest: &[u8; 32]) -> Result<Outcome, Fault> {
        let Some(record) = self.catalogue.record(name).cloned() else {
            let message = format!("no plugin is named '{name}'");
            return refuse(RejectionCode::NotFound, message);
        };
        if !record.keeps(digest) {
            return Ok(Ok(Reply::Ok));
        }
        let moving = self.migrations.get(&record.id);
        if record.active == Some(*digest) || moving.is_some_and(|moving| moving.row.to == *digest) {
            let message = format!("this version of '{name}' is in use");
            return refuse(RejectionCode::Rejected("in_use".into()), message);
        }
        let mut record = record;
        record.kept.retain(|kept| kept.digest != *digest);
        uploads::end(self.cx.layers, self.cx.moment.revision, digest, true)?;
        self.cx.note_version_change(name, VersionChange::Forgotten);
        self.change_record(name, record);
        Ok(Ok(Reply::Ok))
    }

    /// Sets the record of a plugin, whether it runs or not.
    fn change_record(&mut self, name: &str, record: Record) {
        if let Some(installed) = self.catalogue.get(name).cloned() {
            return self
                .catalogue
                .put_record(&mut self.cx, record, Arc::clone(&installed.plugin));
        }
        let (key, row) = record.row(name);
        self.cx.layers.set(key, row, self.cx.moment.revision);
        let mut catalogue = Catalogue::clone(self.catalogue);
        catalogue.keep_removed(name.to_owned(), record);
        *self.catalogue = Arc::new(catalogue);
    }

    pub(crate) fn limit(
        &mut self,
        name: &str,
        values: Vec<(String, Option<u64>)>,
    ) -> Result<Outcome, Fault> {
        let invalid = |message| refuse(RejectionCode::InvalidArgument, message);
        let defaults = Limits::default();
        let Some(mut record) = self.catalogue.record(name).cloned() else {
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
        self.change_record(name, record);
        Ok(Ok(Reply::Ok))
    }
}

/// What to do when a version can do nothing with the plugin's state.
fn instead_of(record: &Record, version: &Plugin, cluster_version: u32) -> String {
    let present = record.state_version;
    let migrates = &version.description().migrates_state_versions;
    if record.active.is_none() && migrates.contains(&present) {
        return "only a plugin that runs is migrated: install the version that ran last, then upgrade".into();
    }
    let (own, language) = match cluster_version {
        VERSION_ACCOUNTING.. => (version.description().state_version, version.language()),
        _ => (0, Language::Rust),
    };
    // To advise `reads` would let a conversion run twice, or never.
    if cluster_version >= VERSION_STEPS && own < present {
        return format!(
            "a conversion cannot be undone: if the code is right for the converted data, give it the schema version {present}; \
             otherwise restore a snapshot from before the conversion"
        );
    }
    if cluster_version >= VERSION_STEPS
        && let Some(oldest) = migrates.iter().min().filter(|it| **it > present)
    {
        return format!(
            "this cluster is behind: first deploy the commit with schema version {oldest}"
        );
    }
    if record.keeps(&version.digest()) {
        return format!(
            "a migration cannot be undone: upgrade to a version that reads {present}, or restore a snapshot from before it"
        );
    }
    if cluster_version >= VERSION_COLLECTION_STEPS {
        return format!(
            "if this cluster is behind, first deploy the last build that has conversions. If the code can use the data \
             unchanged, or after its steps, add {}",
            language.reads(present)
        );
    }
    format!("its code needs {}", language.read_state_version(present))
}

#[expect(clippy::unnecessary_wraps, reason = "it is how a change ends")]
pub(crate) fn refuse<T>(
    code: RejectionCode,
    message: String,
) -> Result<Result<T, Rejection>, Fault> {
    Ok(Err(Rejection::new(code, message)))
}
