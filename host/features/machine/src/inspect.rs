//! Checks a component for its author, with all that the features ask of it.
//!
//! It must not know: the state of any cluster.

use hostd_kernel::sandbox::{CompileError, Diagnosis, Engine, Plugin, PluginError};
use hostd_protocol::PluginDescription;
use hostd_schema::Schema;

use crate::Fault;
use crate::ownership::{declared_checks, ownership_of};

/// The result of inspecting a component.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// Everything that is wrong with it. Empty if and only if a cluster accepts it and its ownership checks are valid.
    pub problems: Vec<PluginError>,
    /// Its description of itself, if it can be read.
    pub description: Option<PluginDescription>,
    /// Its schema, if nothing is wrong.
    pub schema: Option<Schema>,
    /// Its invariants, if nothing is wrong.
    pub invariants: Vec<hostd_schema::Invariant>,
    /// Its ownership checks, if nothing is wrong.
    pub ownership: Vec<hostd_schema::Ownership>,
    /// Whether it keeps its memory between calls, if nothing is wrong.
    pub keeps_memory: bool,
    /// See [`crate::Plugin::start_warnings`].
    pub warnings: Vec<String>,
    /// For the author of a plugin with tables or routes that is not strict.
    pub strict_advice: Option<String>,
}

/// Finds everything that is wrong with a component.
///
/// # Errors
/// If this process could not inspect it.
pub fn inspect(engine: &Engine, component: &[u8]) -> Result<Inspection, Fault> {
    let Diagnosis {
        problems,
        description,
    } = match engine.try_compile(component) {
        Ok(plugin) => return Ok(Inspection::of(&plugin)),
        Err(CompileError::Fault(fault)) => return Err(fault),
        Err(CompileError::Plugin(first)) => engine.diagnose(component, first)?,
    };
    Ok(Inspection {
        problems,
        description,
        ..Inspection::default()
    })
}

impl Inspection {
    fn of(plugin: &Plugin) -> Self {
        let problem = plugin.schema_problem().or(plugin.invariants.as_ref().err());
        let problem = problem.or(plugin.index_problem.as_ref());
        let problem = problem.or(declared_checks(plugin).as_ref().err());
        // No node refuses a password of plain text, because a released version has accepted it.
        let schema = plugin.schema();
        let plain_password = schema
            .password_warnings()
            .next()
            .filter(|_| schema.is_strict());
        let strict_problem = plugin
            .strict_problem
            .clone()
            .or(plain_password)
            .map(PluginError::Schema);
        let problem = problem.or(strict_problem.as_ref());
        Self {
            problems: problem.cloned().into_iter().collect(),
            schema: problem.is_none().then(|| Schema::clone(plugin.schema())),
            description: Some(plugin.description().clone()),
            invariants: plugin.invariants().to_vec(),
            ownership: ownership_of(plugin).to_vec(),
            keeps_memory: plugin.keeps_memory(u32::MAX),
            warnings: plugin.start_warnings().to_vec(),
            strict_advice: strict_advice(schema).map(String::from),
        }
    }
}

fn strict_advice(schema: &Schema) -> Option<&'static str> {
    let has_uses = !schema.tables.is_empty() || schema.routes().next().is_some();
    (has_uses && !schema.is_strict()).then_some({
            "the plugin's schema lacks `strict`, so likely mistakes are only warnings; run `hostctl plugin sdk`, or without an SDK \
         see docs/reference/schema.md"
        })
}
