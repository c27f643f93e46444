//! A compiled plugin.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use hostd_protocol::cluster_version::{
    VERSION_COLLECTION_STEPS, VERSION_EXACT_ROUTES, VERSION_RELATIONS, VERSION_RESET,
    VERSION_TIMESTAMPS, VERSION_TRIGGERS,
};
use hostd_protocol::{Claims, PluginDescription};
use hostd_query::Queries;
use hostd_schema::steps::Steps;
use hostd_schema::{CommandSpec, Invariant, Language, Layouts, Leaks, Schema, Secrets, Settings};

use super::code::Runnable;
use super::imports::Imports;
use super::{Parts, PluginError, RunCheck, Shape, compat, reset, unsupported};

/// A validated and compiled component.
#[derive(Clone)]
pub struct Plugin {
    pub(super) digest: [u8; 32],
    pub(super) description: PluginDescription,
    pub(super) schema: Arc<Schema>,
    /// Why its export `schema` cannot be used. Older cluster versions ignore the export, so the plugin still compiles.
    pub(super) schema_problem: Option<PluginError>,
    /// The interfaces that it imports.
    pub imports: Imports,
    pub(super) language: Language,
    pub(crate) secrets: Secrets,
    /// The settings that it declares.
    pub settings: Arc<Settings>,
    /// Older cluster versions ignore them, so a plugin with wrong ones still compiles.
    pub invariants: Result<Vec<Invariant>, PluginError>,
    /// The JSON of its schema as it exports it, or empty.
    pub(super) exported: Arc<str>,
    /// See [`Self::derived`].
    pub(super) derived: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
    /// The named steps of its migrations.
    pub steps: Arc<Steps>,
    pub(super) layouts: Arc<Layouts>,
    pub(super) queries: Arc<Queries>,
    /// Whether it takes `encode-replies` also if it keeps its memory. The SDKs of hostd 0.6 would then leak each reply.
    pub(super) encodes_when_keeping: bool,
    /// Whether it imports `tables`, `indexes` or `queries`, so that the host keeps its indexes.
    pub has_host_tables: bool,
    /// Whether `migrate-key` returns each key as it is, unless a conversion of the schema names its table or job.
    pub converts_only_listed: bool,
    pub(crate) other_conversions: Vec<hostd_schema::OtherConversion>,
    /// It declares conditions or case rules of indexes without their import. Cluster versions before 15 ignore them.
    pub index_problem: Option<PluginError>,
    /// Why it is refused, from cluster version 16 on, because it is strict.
    pub strict_problem: Option<String>,
    /// Which of its replies could have a stored secret.
    pub leaks: Leaks,
    /// The counters, cells, maps and lists that it is known to use, such as `Counter next`. No
    /// outcome depends on them.
    pub(crate) collections: BTreeSet<String>,
    /// Whether it imports the interface of the [`Keeper`](super::Keeper).
    pub(crate) has_host_space: bool,
    /// Why it cannot have that. It is refused for that only by a cluster version that knows the import.
    pub(crate) keeper_problem: Option<String>,
    pub(super) check: Option<RunCheck>,
    /// Whether it imports `zones`, or has a schedule in one.
    pub needs_zones: bool,
    pub(super) shapes: Vec<Shape>,
    pub(super) watched: Arc<Parts>,
    pub(super) database_count: u32,
    /// In the order of the description.
    pub(super) commands: Vec<Arc<CommandSpec>>,
    /// Whether it imports `caller`, or has a host space.
    pub(super) asks_caller: bool,
    /// Whether it imports `claims`, or has a host space.
    pub(super) asks_claims: bool,
    pub(super) memory: reset::Policy,
    /// What it has said about its own initialisation.
    pub(super) start_warnings: Vec<String>,
    pub(super) code: Arc<Runnable>,
}

impl Plugin {
    /// The settings that it declares.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// BLAKE3 of the component.
    pub fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// The types of its commands and data.
    pub fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// What is wrong with the schema that it exports. Clusters that read schemas refuse it then.
    pub fn schema_problem(&self) -> Option<&PluginError> {
        self.schema_problem.as_ref()
    }

    /// The named steps of its migrations.
    pub fn steps(&self) -> &Steps {
        &self.steps
    }

    /// The queries that it declares.
    pub fn queries(&self) -> &Queries {
        &self.queries
    }

    /// Its invariants, in their declared order.
    pub fn invariants(&self) -> &[Invariant] {
        self.invariants.as_deref().unwrap_or_default()
    }

    /// What a feature reads of the schema's JSON, beyond the kernel. It is read once, so all
    /// callers must ask for the same type.
    pub fn derived<T: Any + Send + Sync>(&self, read: impl FnOnce(&str) -> T) -> &T {
        let derived = self.derived.get_or_init(|| Box::new(read(&self.exported)));
        derived.downcast_ref().expect("only one type is derived")
    }

    /// The language in which advice names its code.
    pub(crate) fn language(&self) -> Language {
        self.language
    }

    /// Where its tables have their rows and index entries.
    pub fn layouts(&self) -> &Layouts {
        &self.layouts
    }

    /// How it stores its tables and jobs.
    pub fn shapes(&self) -> &[Shape] {
        &self.shapes
    }

    /// Which parts of its state are shown to watchers.
    pub fn watched(&self) -> &Arc<Parts> {
        &self.watched
    }

    /// Its commands.
    pub fn commands(&self) -> &[Arc<CommandSpec>] {
        &self.commands
    }

    /// How many databases it declares.
    pub(crate) fn database_count(&self) -> u32 {
        self.database_count
    }

    /// A caller's identity for a command's task. It is empty if the plugin cannot ask for it, which saves the copy.
    pub fn caller(&self, identity: &str) -> String {
        if self.asks_caller { identity } else { "" }.to_owned()
    }

    /// The same for a caller's claims.
    pub fn claims(&self, claims: Option<&Claims>) -> Claims {
        let asked = claims.filter(|_| self.asks_claims);
        asked.cloned().unwrap_or_default()
    }

    /// The oldest cluster version that has all of its imports, and all that its schema uses.
    pub fn cluster_version_min(&self) -> u32 {
        let schema = match &self.schema {
            _ if self.steps.has_collections() => VERSION_COLLECTION_STEPS,
            it if it.needs_version_15() => VERSION_EXACT_ROUTES,
            it if it.needs_version_14() => VERSION_RELATIONS,
            it if it.needs_version_13() => VERSION_TIMESTAMPS,
            _ => 0,
        };
        schema.max(self.imports_version())
    }

    /// A schedule in a time zone counts as an import of `zones`.
    fn imports_version(&self) -> u32 {
        let zones = if self.needs_zones {
            VERSION_TRIGGERS
        } else {
            0
        };
        self.imports.cluster_version().max(zones)
    }

    /// The text with which an older cluster version than that refuses it.
    pub(crate) fn refusal_as_too_new(&self, cluster_version: u32) -> &'static str {
        compat::refusal_as_too_new(&self.schema, self.imports_version(), cluster_version)
    }

    /// Whether a call sees what earlier ones have left in its memory, under this cluster version.
    pub fn keeps_memory(&self, cluster_version: u32) -> bool {
        self.memory == reset::Policy::Keep || cluster_version < VERSION_RESET
    }

    /// What its SDK has found wrong with its initialisation, such as a reading of the clock.
    pub fn start_warnings(&self) -> &[String] {
        &self.start_warnings
    }

    /// The plugin's description of itself.
    pub fn description(&self) -> &PluginDescription {
        &self.description
    }

    /// What the author of a component should know, although nodes run it: calls of std that panic when they are reached.
    pub fn warnings(component: &[u8]) -> Vec<&'static str> {
        unsupported::warnings(component)
    }
}
