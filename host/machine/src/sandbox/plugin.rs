//! A compiled plugin, and what can be wrong with a component.

use std::sync::Arc;

use hostd_protocol::cluster_version::{VERSION_OWN_METER, VERSION_RESET};
use hostd_protocol::{PluginDescription, Rejection};
use hostd_schema::{CommandSpec, Invariant, Language, Layouts, Schema, Secrets, Settings};
use thiserror::Error;

use super::code::Code;
use super::errors::{is_failed_check, own_fault};
use super::{Parts, Shape, reset, unsupported};
use crate::Fault;

/// A validated and compiled component.
#[derive(Clone)]
pub struct Plugin {
    pub(super) digest: [u8; 32],
    pub(super) description: PluginDescription,
    pub(super) schema: Arc<Schema>,
    /// Why its export `schema` cannot be used. Older cluster versions ignore the export, so the plugin still compiles.
    pub(super) schema_problem: Option<PluginError>,
    pub(super) language: Language,
    pub(crate) secrets: Secrets,
    pub(crate) settings: Arc<Settings>,
    /// Older cluster versions ignore them, so a plugin with wrong ones still compiles.
    pub(crate) invariants: Result<Vec<Invariant>, PluginError>,
    pub(super) layouts: Arc<Layouts>,
    /// Whether it imports `tables` or `indexes`, so that the host keeps its indexes.
    pub(crate) has_host_tables: bool,
    /// Whether `migrate-key` returns each key as it is, unless a conversion of the schema names its table or job.
    pub(crate) converts_only_listed: bool,
    /// Whether it imports something of the world `application`, or of a later one.
    pub(crate) is_application: bool,
    /// Whether it has an import that is new in cluster version 14, or later.
    pub(crate) has_imports_since_14: bool,
    /// It declares conditions or case rules of indexes without their import. Cluster versions before 15 ignore them.
    pub(crate) index_problem: Option<PluginError>,
    /// Whether it imports `zones`, or has a schedule in one.
    pub(crate) needs_zones: bool,
    pub(super) shapes: Vec<Shape>,
    pub(super) watched: Arc<Parts>,
    pub(super) database_count: u32,
    /// In the order of the description.
    pub(super) commands: Vec<Arc<CommandSpec>>,
    /// Whether it imports `caller`.
    pub(super) asks_caller: bool,
    /// Whether it imports `claims`.
    pub(super) asks_claims: bool,
    pub(super) cluster_version_min: u32,
    pub(super) memory: reset::Policy,
    /// What it has said about its own initialisation.
    pub(super) start_warnings: Vec<String>,
    pub(super) code: Arc<Code>,
}

/// What is wrong with a component.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PluginError {
    /// There are no bytes.
    #[error("the file is empty")]
    Empty,
    /// The file is not WebAssembly.
    #[error("not WebAssembly: the file does not start with \\0asm")]
    NotWebAssembly,
    /// The file begins as WebAssembly, but is not valid.
    #[error("not valid WebAssembly (truncated or damaged?): {0}")]
    Invalid(String),
    /// A core module without the metadata of the plugin world.
    #[error(
        "a core module without the metadata of hostd's world; build it with hostd-sdk, or hand in a component: {0}"
    )]
    CoreModule(String),
    /// The component imports something that hostd does not provide.
    #[error("the component imports `{name}`, which hostd does not provide; it provides {provided}")]
    UnknownImport {
        /// The import's name.
        name: String,
        /// The interfaces that hostd provides.
        provided: String,
    },
    /// The component was made for another world.
    #[error(
        "the component does not export `{0}`: it was made for another world than hostd:plugin/plugin"
    )]
    MissingExport(&'static str),
    /// An import or export has the right name and the wrong type.
    #[error("an import or export has other types than hostd:plugin/plugin: {0}")]
    WrongTypes(String),
    /// The component does not run, or its description is not valid.
    #[error("the plugin's description cannot be used: {0}")]
    Description(DescriptionProblem),
    /// Its schema is not valid.
    #[error("the plugin's schema cannot be used: {0}")]
    Schema(String),
    /// It needs more than any plugin can have.
    #[error("the component needs more than a plugin may have: {0}")]
    Resources(String),
    /// Compiling it would take too long.
    #[error(
        "the component needs more than a plugin may have: compiling it would hold up the nodes: {0}"
    )]
    CompileCost(String),
}

/// Why a component has no description that can be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DescriptionProblem {
    /// The plugin's name is not valid.
    #[error(
        "the name {0:?} is not a lowercase letter followed by lowercase letters, digits and dashes"
    )]
    Name(String),
    /// It has more commands than this limit.
    #[error("more than {0} commands")]
    TooManyCommands(usize),
    /// It has more bytes than this limit.
    #[error("larger than {0} bytes")]
    TooLarge(usize),
    /// A command's name is not valid.
    #[error("the command name {0:?} is not lowercase letters, digits and dashes")]
    CommandName(String),
    /// Two commands have this name.
    #[error("two commands are named {0:?}")]
    RepeatedCommand(String),
    /// The component fails while it starts, or in `describe`.
    #[error("{0}")]
    DoesNotRun(Rejection),
}

/// Why a component was not compiled.
#[derive(Debug, Error)]
pub enum CompileError {
    /// The component is not a plugin. Every node says the same.
    #[error(transparent)]
    Plugin(#[from] PluginError),
    /// This node could not compile it.
    #[error(transparent)]
    Fault(#[from] Fault),
}

impl CompileError {
    /// The error of a step in which wasmtime checks a component. Only a failed check is the component's `problem`.
    pub(super) fn of_check(error: &wasmtime::Error, problem: fn(String) -> PluginError) -> Self {
        if is_failed_check(error) {
            problem(format!("{error:#}")).into()
        } else {
            own_fault(error).into()
        }
    }

    /// The error of the compiler. It reads only the component and makes no system call, so this node can only lack memory.
    pub(super) fn of_compiler(error: impl Into<wasmtime::Error>) -> Self {
        let error = error.into();
        if error.is::<wasmtime::OutOfMemory>() {
            own_fault(&error).into()
        } else {
            PluginError::Resources(format!("{error:#}")).into()
        }
    }
}

impl PluginError {
    /// Also for an import that the cluster version in force does not have, because an older hostd says so.
    pub(crate) const UNKNOWN_IMPORT: &str = "the component imports what hostd does not provide";

    /// Also for a schema that needs a newer cluster version, for the same reason.
    pub(crate) const UNUSABLE_SCHEMA: &str =
        "the plugin's schema cannot be used; see hostctl plugin check FILE";

    /// The text with which this cluster version refuses a component that does not compile.
    pub(crate) fn refusal(&self, cluster_version: u32) -> &'static str {
        match self {
            // What is invalid for one version of the validator can be a proposal that hostd lacks for the next.
            PluginError::Invalid(_) | PluginError::Resources(_) | PluginError::CompileCost(_)
                if cluster_version >= VERSION_OWN_METER =>
            {
                "the component is not valid, or needs more than a plugin may have; see hostctl plugin check FILE"
            }
            _ => self.kind(),
        }
    }

    /// A text for replicated outcomes: no part of it comes from a library, whose wording can change.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            PluginError::Empty | PluginError::NotWebAssembly | PluginError::Invalid(_) => {
                "not a WebAssembly component"
            }
            PluginError::CoreModule(_) => "a core module, not a component",
            PluginError::UnknownImport { .. } => Self::UNKNOWN_IMPORT,
            PluginError::MissingExport(_) | PluginError::WrongTypes(_) => {
                "the component was made for another world"
            }
            PluginError::Description(_) => "the plugin's description cannot be used",
            PluginError::Schema(_) => Self::UNUSABLE_SCHEMA,
            PluginError::Resources(_) | PluginError::CompileCost(_) => {
                "the component needs more than a plugin may have"
            }
        }
    }
}

impl Plugin {
    /// Compiles what it needs under this cluster version, so that its first call does not wait for that.
    pub fn prepare(&self, cluster_version: u32) -> Result<(), Fault> {
        self.code.runnable(cluster_version).map(drop)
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

    /// Its invariants, in their declared order.
    pub fn invariants(&self) -> &[Invariant] {
        self.invariants.as_deref().unwrap_or_default()
    }

    /// The language in which advice names its code.
    pub(crate) fn language(&self) -> Language {
        self.language
    }

    /// Where its tables have their rows and index entries.
    pub(crate) fn layouts(&self) -> &Layouts {
        &self.layouts
    }

    /// How it stores its tables and jobs.
    pub(crate) fn shapes(&self) -> &[Shape] {
        &self.shapes
    }

    /// Which parts of its state are shown to watchers.
    pub(crate) fn watched(&self) -> &Arc<Parts> {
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
    pub(crate) fn caller(&self, identity: &str) -> String {
        if self.asks_caller { identity } else { "" }.to_owned()
    }

    /// The same for a caller's claims.
    pub(crate) fn claims(&self, claims: Option<&str>) -> String {
        let asked = claims.filter(|_| self.asks_claims);
        asked.unwrap_or_default().to_owned()
    }

    /// The oldest cluster version that has all of its imports, and all that its schema uses.
    pub fn cluster_version_min(&self) -> u32 {
        self.cluster_version_min
    }

    /// The released name of [`Plugin::cluster_version_min`].
    #[doc(hidden)]
    #[must_use]
    pub fn rules_min(&self) -> u32 {
        self.cluster_version_min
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
