//! Why a component cannot be a plugin.

use hostd_protocol::Rejection;
use hostd_protocol::cluster_version::VERSION_OWN_METER;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::errors::{is_failed_check, own_fault};
use crate::Fault;

/// What is wrong with a component.
///
/// The compiler's process sends the first variants. Those that serde skips must stay last, or the others get wrong numbers.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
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
    /// It needs more than any plugin can have.
    #[error("the component needs more than a plugin may have: {0}")]
    Resources(String),
    /// Compiling it would take too long.
    #[error(
        "the component needs more than a plugin may have: compiling it would hold up the nodes: {0}"
    )]
    CompileCost(String),
    /// It uses a feature of WebAssembly that is off.
    #[error(
        "the component uses the WebAssembly feature {name}, which hostd turns off; compile it without that"
    )]
    Feature {
        /// The feature's name.
        name: String,
        /// The error of the check that has failed. Replicated outcomes keep its text.
        problem: Box<PluginError>,
    },
    /// The compiler has failed, or exceeded a limit, with a file that no cluster has accepted yet. It is never an outcome.
    #[error("the component cannot be compiled: the compiler {0}")]
    Compiler(String),
    /// The component imports something that hostd does not provide.
    #[error("the component imports `{name}`, which hostd does not provide; it provides {provided}")]
    #[serde(skip)]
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
    #[serde(skip)]
    MissingExport(#[serde(skip)] &'static str),
    /// An import or export has the right name and the wrong type.
    #[error("an import or export has other types than hostd:plugin/plugin: {0}")]
    #[serde(skip)]
    WrongTypes(String),
    /// The component does not run, or its description is not valid.
    #[error("the plugin's description cannot be used: {0}")]
    #[serde(skip)]
    Description(DescriptionProblem),
    /// Its schema is not valid.
    #[error("the plugin's schema cannot be used: {0}")]
    #[serde(skip)]
    Schema(String),
    /// One of its declared queries is wrong, or would be slow.
    #[error("{0}")]
    #[serde(skip)]
    Query(Box<hostd_query::QueryProblem>),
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
            PluginError::Feature { problem, .. } => problem.refusal(cluster_version),
            _ => self.kind(),
        }
    }

    /// A text for replicated outcomes: no part of it comes from a library, whose wording can change.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            PluginError::Empty | PluginError::NotWebAssembly | PluginError::Invalid(_) => {
                "not a WebAssembly component"
            }
            PluginError::Feature { problem, .. } => problem.kind(),
            PluginError::CoreModule(_) => "a core module, not a component",
            PluginError::UnknownImport { .. } => Self::UNKNOWN_IMPORT,
            PluginError::MissingExport(_) | PluginError::WrongTypes(_) => {
                "the component was made for another world"
            }
            PluginError::Description(_) => "the plugin's description cannot be used",
            PluginError::Schema(_) | PluginError::Query(_) => Self::UNUSABLE_SCHEMA,
            PluginError::Resources(_) | PluginError::CompileCost(_) | PluginError::Compiler(_) => {
                "the component needs more than a plugin may have"
            }
        }
    }
}
