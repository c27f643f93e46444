//! The plugins of a cluster, and the look-up of commands by name.
//!
//! Except for `commands`, it must not know: how a plugin is installed, and who calls it.

pub(crate) mod commands;
mod past;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use hashbrown::DefaultHashBuilder;
use hostd_protocol::cause::RejectionCause;
use hostd_protocol::cluster_version::{VERSION_SCHEMA, VERSION_UNHANDLED_TIMERS};
use hostd_protocol::{
    CommandDescription, FailedMigration, Limits, PluginDescription, Rejection, RejectionCode,
    TimeNs, database,
};
use hostd_schema::{CommandSpec, Dates, ResolvedCommand, Schema};
use hostd_store::{
    Key, KeyHashes, Layers, Table, Value, decode_first, decode_with, encode_with, prefix_end,
    space_prefix,
};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::uploads;
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::data::keyspace::prefetch::KeyPatterns;
use crate::data::keyspace::usage::{Usage, Usages};
use crate::sandbox::{
    Blueprint, CommandUsage, CompileError, Engine, InstancePool, Plugin, UsageMetrics,
};

/// A plugin's row in the state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The same for all versions. The timers of a plugin without databases are kept under it.
    pub id: u32,
    /// Number of the key space of database 0. Plugins and key spaces share one sequence of
    /// numbers; a plugin's first key space has the plugin's own.
    pub space: u32,
    /// Schema version of the state.
    pub state_version: u32,
    /// Digest of the component that runs; `None` when the plugin was removed and its state kept.
    pub active: Option<[u8; 32]>,
    /// Versions whose components are kept, the one that was activated last at the end.
    pub kept: Vec<KeptVersion>,
    /// Limits that this plugin has for itself.
    pub limits: Vec<(String, u64)>,
    /// The last migration that failed, until the next change.
    pub failed: Option<FailedMigration>,
    /// Empty if it has only ever had the database with which it began. It follows the other fields in the row.
    #[serde(skip)]
    databases: Vec<Database>,
    /// See [`Keeper`](crate::sandbox::Keeper). `None` unless the version that runs has one. It
    /// follows the databases in the row.
    #[serde(skip)]
    pub host_space: Option<u32>,
}

/// A kept version.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeptVersion {
    /// Digest of its component.
    pub digest: [u8; 32],
    /// The version that it names.
    pub version: String,
    /// Its schema version.
    pub state_version: u32,
    /// Log index of the entry that activated it last.
    pub index: u64,
    /// Time of that entry.
    pub time: TimeNs,
    /// Who has activated it.
    pub principal: String,
}

/// A plugin that is part of the cluster.
pub struct Installed {
    /// See [`Record::id`].
    pub id: u32,
    /// The plugin's name.
    pub name: Arc<str>,
    /// Its row in the state.
    pub record: Record,
    /// All that it has. An earlier version may have had more than clients can choose now.
    pub databases: Arc<[Database]>,
    /// Their names, as watchers see them.
    pub names: Vec<Arc<str>>,
    /// The code that runs.
    pub plugin: Arc<Plugin>,
    /// The cluster's limits with the plugin's own.
    pub limits: Arc<Limits>,
    /// Its own limits: those of its record, and those of its schema that are in force.
    pub own_limits: Vec<(String, u64)>,
    /// The fuel of a query. What the schema asks for is not multiplied.
    pub query_fuel: u64,
    /// Idle instances for queries.
    pub instance_pool: Arc<InstancePool>,
    /// All versions of the plugin count together.
    pub usage_metrics: Arc<UsageMetrics>,
}

/// A query may use this many times the fuel of a command. The log waits for commands, but not for queries.
pub const QUERY_FUEL_TIMES: u64 = 10;

/// All plugins. Shared by the machine and every view; replaced when it changes.
#[derive(Clone, Default)]
pub struct Catalogue {
    plugins: BTreeMap<Arc<str>, Arc<Installed>>,
    /// Plugins that were removed and whose state is kept.
    removed: BTreeMap<String, Record>,
    /// By name in lower case and in upper case. Looked up for each call, hence the faster hash.
    commands: HashMap<Arc<str>, Vec<Target>, DefaultHashBuilder>,
    /// Whether the cluster version lets schemas raise limits.
    pub(crate) has_declared_limits: bool,
}

/// A command of a plugin.
#[derive(Clone)]
pub struct Target {
    /// The plugin.
    pub installed: Arc<Installed>,
    /// What it declares of the command.
    pub spec: Arc<CommandSpec>,
    /// Predicts the keys that a call uses.
    pub key_patterns: Arc<KeyPatterns>,
    /// The command's rows of the profile.
    pub usage: Arc<CommandUsage>,
}

impl Target {
    /// The command's name, access and arguments.
    pub fn description(&self) -> &CommandDescription {
        self.spec.description()
    }

    /// Checks arguments as far as possible without running the plugin.
    pub fn check_arguments(
        &self,
        arguments: &[ByteBuf],
        cluster_version: u32,
    ) -> Result<(), Rejection> {
        let bytes_max = self.installed.limits.arguments_bytes_max;
        self.spec.check_sizes(arguments, bytes_max)?;
        if cluster_version >= VERSION_SCHEMA {
            return Ok(());
        }
        // An older node does not read which repeated arguments are optional.
        let checked = self.description().check_arity(arguments.len());
        checked.map_err(|reason| Rejection::new(RejectionCode::WrongArity, reason))
    }

    /// Checks the types of arguments whose number is right. Returns them as the plugin takes them, if they differ.
    pub fn typed_arguments(
        &self,
        arguments: &[ByteBuf],
        clock: (u64, Dates),
        cluster_version: u32,
    ) -> Result<Option<Vec<ByteBuf>>, Rejection> {
        let schema = self.installed.plugin.schema();
        let (command, description) = (self.spec.declared(), self.description());
        schema.check_call(command, description, arguments, clock, cluster_version)
    }
}

impl Installed {
    /// How many databases clients can choose from.
    pub fn database_count(&self) -> u32 {
        self.plugin
            .database_count()
            .min(self.databases.len() as u32)
    }

    /// The database that a row belongs to, and the row's key as the plugin knows it.
    pub fn own_key<'a>(&self, row_key: &'a [u8]) -> Option<(usize, &'a [u8])> {
        let mut databases = self.databases.iter().enumerate();
        databases.find_map(|(number, database)| Some((number, database.own_key(row_key)?)))
    }

    /// How its instances are made, and where they are kept.
    pub fn blueprint(&self, cluster_version: u32) -> Blueprint<'_> {
        Blueprint {
            cluster_version,
            plugin: &self.plugin,
            limits: &self.limits,
            space: self.databases[0].space,
            pool: &self.instance_pool,
        }
    }

    /// The rejection of a write that has to wait for its migration.
    pub fn migrating(&self) -> Rejection {
        let name = &self.name;
        Rejection::new(
            RejectionCode::Migrating,
            format!("the state of '{name}' is being migrated; writes go on when that is done"),
        )
    }

    /// Whether the plugin shows any of its state to watchers.
    pub fn shows(&self) -> bool {
        !self.plugin.watched().is_empty()
    }
}

impl Record {
    /// The record of a plugin that is new, with an empty state.
    pub(crate) fn new(id: u32, state_version: u32) -> Self {
        Self {
            id,
            space: id,
            state_version,
            active: None,
            kept: Vec::new(),
            limits: Vec::new(),
            failed: None,
            databases: Vec::new(),
            host_space: None,
        }
    }

    /// The row that holds it.
    pub(crate) fn row(&self, name: &str) -> (Key, Option<Value>) {
        let has_more =
            self.host_space.is_some() || self.databases.iter().any(|it| !it.moved.is_empty());
        let databases = Some(&self.databases).filter(|all| has_more || !all.is_empty());
        let mut row = encode_with(self, databases);
        if has_more {
            let moved: Vec<_> = self.databases.iter().map(|it| &it.moved).collect();
            row.extend(encode_with(&moved, self.host_space.as_ref()));
        }
        (Table::Catalogue.key(&[name.as_bytes()]), Some(row.into()))
    }

    /// Decodes a row of the catalogue.
    pub fn from_row(row: &[u8]) -> Result<Self, Fault> {
        let (mut record, mut rest): (Self, _) = decode_first(row)?;
        if !rest.is_empty() {
            (record.databases, rest) = decode_first(rest)?;
        }
        if !rest.is_empty() {
            let moved: Vec<_>;
            (moved, record.host_space) = decode_with(rest)?;
            for (database, moved) in record.databases.iter_mut().zip(moved) {
                database.moved = moved;
            }
        }
        Ok(record)
    }

    /// Its databases; at least one.
    pub fn databases(&self) -> Vec<Database> {
        if self.databases.is_empty() {
            return vec![self.first_database()];
        }
        self.databases.clone()
    }

    /// All key spaces of its databases.
    pub fn spaces(&self) -> impl Iterator<Item = u32> + use<> {
        self.databases().into_iter().flat_map(|one| one.spaces())
    }

    /// Whether any of its databases has a key with this prefix.
    pub(crate) fn has_rows(&self, layers: &Layers, prefix: &[u8]) -> Result<bool, Fault> {
        for database in self.databases() {
            let start = [&space_prefix(database.space_of(prefix))[..], prefix].concat();
            if layers.has_rows(&start, &prefix_end(&start))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a version can run on its state without a migration.
    pub fn is_read_by(&self, next: &PluginDescription, usages: &Usages) -> bool {
        next.state_version == self.state_version
            || next.reads_state_versions.contains(&self.state_version)
            || self.usage(usages).keys == 0
    }

    /// Replaces its databases.
    pub fn set_databases(&mut self, databases: Vec<Database>) {
        self.space = databases[0].space;
        let is_plain = databases == [self.first_database()];
        self.databases = if is_plain { Vec::new() } else { databases };
    }

    fn first_database(&self) -> Database {
        Database {
            space: self.space,
            ..Database::new(self.id)
        }
    }

    /// The keys, bytes and timers of all its databases, and the rows of its host space.
    pub fn usage(&self, usages: &Usages) -> Usage {
        let of = |number| usages.get(&number).copied().unwrap_or_default();
        let mut sum = self.host_space.map(of).unwrap_or_default();
        for database in self.databases() {
            sum.timers += of(database.timers).timers;
            for space in database.spaces() {
                sum += Usage {
                    timers: 0,
                    ..of(space)
                };
            }
        }
        sum
    }

    /// Whether the version with this digest is kept.
    pub fn keeps(&self, digest: &[u8; 32]) -> bool {
        self.kept.iter().any(|kept| kept.digest == *digest)
    }
}

fn limits_with(cluster: &Limits, own: &[(String, u64)]) -> Limits {
    let mut limits = cluster.clone();
    for (name, value) in own {
        // They were checked when they were set.
        let _ = limits.set(name, *value);
    }
    limits
}

/// The component with this digest, compiled.
pub(crate) fn compile(
    engine: &Engine,
    layers: &Layers,
    digest: &[u8; 32],
) -> Result<Arc<Plugin>, Fault> {
    let component = uploads::component(layers, digest)?
        .ok_or_else(|| Fault::Corrupt("a plugin's component is missing".into()))?;
    engine.compile(&component).map_err(|error| match error {
        CompileError::Plugin(error) => Fault::Engine(format!(
            "an installed plugin does not compile here: {error}"
        )),
        CompileError::Fault(fault) => fault,
    })
}

impl Catalogue {
    /// Compiles every plugin that the state has.
    pub fn load(engine: &Engine, layers: &Layers, limits: &Limits) -> Result<Self, Fault> {
        let mut catalogue = Self::default();
        for item in layers.table(Table::Catalogue)? {
            let (key, row) = item?;
            let record = Record::from_row(&row.value)?;
            if let Some(digest) = record.active {
                let plugin = compile(engine, layers, &digest)?;
                catalogue.put(record, plugin, limits);
            } else {
                let name = String::from_utf8_lossy(&key[1..]).into_owned();
                catalogue.removed.insert(name, record);
            }
        }
        Ok(catalogue)
    }

    /// Sets a plugin's record and the code that it runs.
    pub fn put(&mut self, record: Record, plugin: Arc<Plugin>, limits: &Limits) {
        let name: Arc<str> = plugin.description().name.as_str().into();
        let before = self.plugins.get(&name);
        let usage_metrics =
            before.map_or_else(Arc::default, |before| Arc::clone(&before.usage_metrics));
        let own_limits = self.own_limits(&record, &plugin, limits);
        let granted_fuel = limits_with(limits, &record.limits).fuel_per_command;
        let limits = limits_with(limits, &own_limits);
        let query_fuel = (granted_fuel * QUERY_FUEL_TIMES).max(limits.fuel_per_command);
        // Each exchange of databases comes here, and there are few instances for all views together.
        let is_same = |before: &&Arc<Installed>| {
            Arc::ptr_eq(&before.plugin, &plugin) && *before.limits == limits
        };
        let idle = before
            .filter(is_same)
            .map(|before| Arc::clone(&before.instance_pool));
        self.take(&name);
        let databases = record.databases();
        let names = (0..databases.len() as u32).map(|number| database::name(&name, number).into());
        let installed = Arc::new(Installed {
            names: names.collect(),
            databases: databases.into(),
            id: record.id,
            name: Arc::clone(&name),
            limits: Arc::new(limits),
            own_limits,
            query_fuel,
            record,
            plugin,
            instance_pool: idle.unwrap_or_default(),
            usage_metrics,
        });
        for spec in installed.plugin.commands() {
            let command: Arc<str> = spec.description().name.as_str().into();
            let target = Target {
                installed: Arc::clone(&installed),
                spec: Arc::clone(spec),
                key_patterns: Arc::default(),
                usage: installed.usage_metrics.command(&command),
            };
            let upper = self.commands.entry(command.to_ascii_uppercase().into());
            upper.or_default().push(target.clone());
            self.commands.entry(command).or_default().push(target);
        }
        self.plugins.insert(name, installed);
    }

    /// What an admin has set for a plugin, and what its schema asks for beyond the cluster's limits. An admin has the last
    /// word: a limit that is set for the plugin, or lowered for the cluster, is not raised.
    fn own_limits(&self, record: &Record, plugin: &Plugin, cluster: &Limits) -> Vec<(String, u64)> {
        let defaults = Limits::default();
        let declared = plugin.schema().limits.iter().filter(|(name, value)| {
            self.has_declared_limits
                && record.limits.iter().all(|(set, _)| set != *name)
                && (defaults.get(name)..Some(**value)).contains(&cluster.get(name))
        });
        let declared = declared.map(|(name, value)| (name.clone(), *value));
        let mut own: Vec<_> = record.limits.iter().cloned().chain(declared).collect();
        own.sort_unstable();
        own
    }

    /// Removes a plugin, whether it runs or not, and returns its record.
    fn take(&mut self, name: &str) -> Option<Record> {
        let Some(installed) = self.plugins.remove(name) else {
            return self.removed.remove(name);
        };
        self.commands.retain(|_, targets| {
            targets.retain(|target| *target.installed.name != *name);
            !targets.is_empty()
        });
        Some(installed.record.clone())
    }

    /// Keeps the record of a plugin that does not run.
    fn keep_removed(&mut self, name: String, record: Record) {
        self.removed.insert(name, record);
    }

    /// The same plugins with other limits.
    pub(crate) fn with_limits(&self, limits: &Limits) -> Self {
        let mut changed = self.clone();
        for installed in self.plugins.values() {
            changed.put(
                installed.record.clone(),
                Arc::clone(&installed.plugin),
                limits,
            );
        }
        changed
    }

    /// A plugin's record, whether it runs or not.
    pub fn record(&self, name: &str) -> Option<&Record> {
        let installed = self.plugins.get(name).map(|installed| &installed.record);
        installed.or_else(|| self.removed.get(name))
    }

    /// Whether a plugin was removed and its state kept.
    pub(crate) fn is_removed(&self, name: &str) -> bool {
        self.removed.contains_key(name)
    }

    /// Refuses a name that no plugin has, whether it runs or not.
    pub fn require(&self, name: &str) -> Result<(), Rejection> {
        self.record(name).map(drop).ok_or_else(|| {
            let name = hostd_protocol::text::shortened(name, 64);
            let message = format!("no plugin is named '{name}'; see `hostctl plugin list`");
            Rejection::new(RejectionCode::NotFound, message)
        })
    }

    /// Every plugin's record by name, sorted, with those that were removed.
    pub fn records(&self) -> impl Iterator<Item = (&str, &Record)> {
        let running = self
            .plugins
            .iter()
            .map(|(name, installed)| (&**name, &installed.record));
        let removed = self
            .removed
            .iter()
            .map(|(name, record)| (name.as_str(), record));
        running.chain(removed)
    }

    /// Commands of a plugin that other plugins have, too. Calls of these have to name the plugin.
    pub(crate) fn shared_names(&self, plugin: &Plugin) -> Vec<String> {
        let own = &plugin.description().name;
        let others = |command: &str| {
            self.commands
                .get(command)
                .is_some_and(|targets| targets.iter().any(|target| *target.installed.name != **own))
        };
        let names = plugin.description().commands.iter();
        names
            .map(|command| command.name.clone())
            .filter(|name| others(name))
            .collect()
    }

    /// The plugin with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Installed>> {
        self.plugins.get(name)
    }

    /// The running plugin with this id.
    pub fn by_id(&self, id: u32) -> Option<&Arc<Installed>> {
        self.plugins.values().find(|installed| installed.id == id)
    }

    /// The plugin and the database whose timers are kept under a number.
    pub fn by_timers(&self, timers: u32) -> Option<(&Arc<Installed>, u32)> {
        self.installed().find_map(|installed| {
            let mut databases = installed.databases.iter();
            let number = databases.position(|database| database.timers == timers)?;
            Some((installed, number as u32))
        })
    }

    /// The name of the installed plugin that keeps the timers of a number, and their database.
    pub fn database_of_timers(&self, timers: u32) -> Option<(&str, u32)> {
        let (installed, database) = self.by_timers(timers)?;
        Some((&installed.name, database))
    }

    /// The plugin that keeps the timers of a number. `None` if they are to be dropped.
    pub fn timer_owner(&self, timers: u32, cluster_version: u32) -> Option<&Record> {
        if let Some((installed, _)) = self.by_timers(timers) {
            return Some(&installed.record);
        }
        let has = |record: &&Record| record.databases().iter().any(|one| one.timers == timers);
        let removed = self.removed.values().find(has);
        removed.filter(|_| cluster_version >= VERSION_UNHANDLED_TIMERS)
    }

    /// The databases of an installed plugin, or the one that `name` selects, each with the number of its timers.
    pub fn timer_numbers(&self, name: &str) -> Result<Vec<(u32, u32)>, Rejection> {
        let (plugin, selected) = hostd_protocol::database::split(name);
        let databases = self.get(plugin).map_or(&[][..], |one| &one.databases);
        let numbers: Vec<_> = (0..)
            .zip(databases.iter().map(|database| database.timers))
            .filter(|(index, _)| selected.is_none_or(|selected| selected == *index))
            .collect();
        if numbers.is_empty() {
            let message = format!("no installed plugin is named '{name}'");
            return Err(Rejection::new(RejectionCode::NotFound, message));
        }
        Ok(numbers)
    }

    /// The largest number of databases that any plugin has; at least 1.
    pub fn database_count(&self) -> u32 {
        let counts = self.installed().map(|one| one.database_count());
        counts.max().unwrap_or(1)
    }

    /// The plugins that run, sorted by name.
    pub fn installed(&self) -> impl Iterator<Item = &Arc<Installed>> {
        self.plugins.values()
    }

    /// The plugins that would show a row under a key.
    pub fn showing<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Arc<Installed>> {
        self.installed().filter(move |installed| {
            let mut parts = installed.plugin.watched().iter();
            parts.any(|part| part.state_key(key).is_some())
        })
    }

    /// The keys under which plugins with a database keep what they show under a key.
    pub fn state_keys<'a>(
        &'a self,
        database: u32,
        key: &'a [u8],
    ) -> impl Iterator<Item = (&'a Installed, Vec<u8>)> {
        let plugins = self
            .installed()
            .filter(move |one| (database as usize) < one.databases.len());
        plugins.flat_map(move |installed| {
            let parts = installed.plugin.watched().iter();
            parts.filter_map(move |part| Some((&**installed, part.state_key(key)?)))
        })
    }

    /// The rows that calls probably need. A call is given by its plugin and command, and its arguments.
    pub fn likely_rows<'a>(
        &self,
        calls: impl Iterator<Item = ((Option<&'a str>, &'a str), &'a [ByteBuf])>,
    ) -> KeyHashes {
        let mut rows = KeyHashes::with_capacity(2 * calls.size_hint().1.unwrap_or(0));
        let mut calls = calls.peekable();
        while let Some((name @ (plugin, command), arguments)) = calls.next() {
            if let Ok((target, database)) = self.locate(plugin, command) {
                let database = &target.installed.databases[database as usize];
                let same = std::iter::from_fn(|| Some(calls.next_if(|next| next.0 == name)?.1));
                let all = std::iter::once(arguments).chain(same);
                target.key_patterns.predict(database, all, &mut rows);
            }
        }
        rows
    }

    /// What each plugin's code has used on this node, sorted by name.
    pub fn usage_metrics(&self) -> impl Iterator<Item = (&str, &UsageMetrics)> {
        self.installed()
            .map(|installed| (&*installed.name, &*installed.usage_metrics))
    }

    /// Name, description and digest of every plugin, sorted by name.
    pub fn plugins(&self) -> impl Iterator<Item = (&PluginDescription, [u8; 32])> {
        self.plugins
            .values()
            .map(|installed| (installed.plugin.description(), installed.plugin.digest()))
    }

    /// The running version of a plugin.
    pub fn plugin(&self, name: &str) -> Option<&Plugin> {
        Some(&self.get(name)?.plugin)
    }

    /// The schema of a plugin that runs. Its name may have a database, and any case.
    pub fn schema(&self, plugin: &str) -> Option<&Arc<Schema>> {
        let canonical = || self.get(&database::split(plugin).0.to_ascii_lowercase());
        Some(self.get(plugin).or_else(canonical)?.plugin.schema())
    }

    /// The replies and calls that a running plugin declares secret.
    pub fn secrets(&self, plugin: &str) -> Option<&hostd_schema::Secrets> {
        Some(&self.get(plugin)?.plugin.secrets)
    }

    /// Whether a running plugin declares this setting, and tools may show its values.
    pub fn shows_setting(&self, plugin: &str, name: &str) -> bool {
        self.get(plugin).is_some_and(|it| {
            it.plugin.settings.get(name).is_some() && !it.plugin.secrets.has_setting(name)
        })
    }

    /// The command that a caller means, for a frontend: `command` of `plugin`, `plugin.command`, or a command's name alone
    /// where only one plugin has it. Case does not matter.
    pub fn command(
        &self,
        plugin: Option<&str>,
        command: &str,
    ) -> Result<ResolvedCommand, Rejection> {
        let (target, database) = self.locate(plugin, command)?;
        Ok(ResolvedCommand {
            spec: Arc::clone(&target.spec),
            database,
            arguments_bytes_max: target.installed.limits.arguments_bytes_max,
        })
    }

    /// The plugin that has a command, and the command's description.
    pub fn described(
        &self,
        plugin: Option<&str>,
        command: &str,
    ) -> Option<(&str, &CommandDescription)> {
        let target = self.resolve(plugin, command).ok()?;
        Some((&target.installed.name, target.description()))
    }

    /// The name of the plugin and the database that a call means, such as `kv@3`.
    pub fn database_name(&self, plugin: Option<&str>, command: &str) -> Option<&str> {
        let (target, database) = self.locate(plugin, command).ok()?;
        Some(&target.installed.names[database as usize])
    }

    /// The limits in force for a plugin that runs.
    pub fn limits(&self, plugin: &str) -> Option<&Limits> {
        Some(&self.get(plugin)?.limits)
    }

    /// The version of a plugin that runs, and the schema version of its state.
    pub fn version(&self, plugin: &str) -> Option<(String, u32)> {
        let description = self.get(plugin)?.plugin.description();
        Some((description.version.clone(), description.state_version))
    }

    /// As [`Self::command`], within the machine.
    pub fn resolve(&self, plugin: Option<&str>, command: &str) -> Result<&Target, Rejection> {
        Ok(self.locate(plugin, command)?.0)
    }

    /// As [`Self::resolve`], and the database that the caller means.
    pub fn locate(&self, plugin: Option<&str>, command: &str) -> Result<(&Target, u32), Rejection> {
        // Most calls name their command in one case, and exactly one plugin has it.
        if let Some([target]) = self.commands.get(command).map(Vec::as_slice) {
            let installed = &target.installed;
            if plugin.is_none_or(|plugin| *installed.name == *plugin) {
                return Ok((target, 0));
            }
            if let Some((plugin, Some(number))) = plugin.map(database::split)
                && (plugin.is_empty() || *installed.name == *plugin)
                && (1..installed.database_count()).contains(&number)
            {
                return Ok((target, number));
            }
        }
        let plugin = plugin.map(str::to_ascii_lowercase);
        let (plugin, command) = (plugin.as_deref(), command.to_ascii_lowercase());
        // Under older cluster versions no plugin has databases, and sessions keep the texts of errors.
        if self.database_count() == 1 {
            return Ok((self.resolve_lowercase(plugin, &command)?, 0));
        }
        self.locate_lowercase(plugin, &command)
    }

    fn locate_lowercase(
        &self,
        plugin: Option<&str>,
        command: &str,
    ) -> Result<(&Target, u32), Rejection> {
        let (plugin, number) = database::split(plugin.unwrap_or_default());
        let (plugin, number, command) = match command.split_once('.') {
            Some((named, command)) if plugin.is_empty() => {
                let (plugin, own) = database::split(named);
                (plugin, own.or(number), command)
            }
            _ => (plugin, number, command),
        };
        let plugin = Some(plugin).filter(|plugin| !plugin.is_empty());
        let target = self.resolve_lowercase(plugin, command)?;
        let (name, number) = (&target.installed.name, number.unwrap_or(0));
        let message = match target.installed.database_count() {
            count if number < count => return Ok((target, number)),
            1 => format!("plugin '{name}' has only database 0, and this call is for {number}"),
            count => format!("plugin '{name}' has the databases 0 to {}", count - 1),
        };
        Err(Rejection::new(RejectionCode::InvalidArgument, message))
    }

    fn resolve_lowercase(&self, plugin: Option<&str>, command: &str) -> Result<&Target, Rejection> {
        let (plugin, command) = match (plugin, command.split_once('.')) {
            (None, Some((plugin, command))) => (Some(plugin), command),
            _ => (plugin, command),
        };
        let unknown = |message: String| Rejection::new(RejectionCode::UnknownCommand, message);
        let targets = self.commands.get(command).map_or(&[][..], Vec::as_slice);
        if let Some(name) = plugin {
            if !self.plugins.contains_key(name) {
                return Err(unknown(format!("no plugin is named '{name}'")));
            }
            return targets
                .iter()
                .find(|target| *target.installed.name == *name)
                .ok_or_else(|| unknown(format!("unknown command '{command}' of plugin '{name}'")));
        }
        match targets {
            [] => Err(unknown(format!("unknown command '{command}'"))),
            [target] => Ok(target),
            several => {
                let mut names: Vec<String> = several
                    .iter()
                    .map(|target| format!("{}.{command}", target.installed.name))
                    .collect();
                names.sort_unstable();
                let choices = &names.join(" or ");
                Err(RejectionCause::AmbiguousCommand { command, choices }.into())
            }
        }
    }
}
