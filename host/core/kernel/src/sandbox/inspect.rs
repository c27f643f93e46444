//! Finds everything that is wrong with a component, for its author. A node only needs to know whether it can use the
//! component, so [`Engine::compile`] stops at the first problem.

use std::borrow::Cow;

use hostd_protocol::{PluginDescription, Rejection};
use wasmtime::component::Linker;

use super::code::{Runnable, Unlinked};
use super::compile::{description_problems, name_problems};
use super::errors::sorted;
use super::host::HostState;
use super::probe::Probe;
use super::{CompileError, DescriptionProblem, Engine, PluginError, wasi};
use crate::Fault;

/// Why a component is refused.
#[derive(Default)]
pub struct Diagnosis {
    /// Everything that is wrong with it.
    pub problems: Vec<PluginError>,
    /// Its description of itself, if it can be read.
    pub description: Option<PluginDescription>,
}

impl Engine {
    /// Finds everything that is wrong with a component that [`Self::try_compile`] has refused for
    /// the problem `first`.
    pub fn diagnose(&self, component: &[u8], first: PluginError) -> Result<Diagnosis, Fault> {
        // A second attempt would take as long, and end alike.
        let mut found = match first {
            PluginError::Compiler(_) => Diagnosis::default(),
            _ => self.look(component)?,
        };
        if found.problems.is_empty() {
            found.problems.push(first);
        }
        Ok(found)
    }

    fn look(&self, component: &[u8]) -> Result<Diagnosis, Fault> {
        let mut found = Diagnosis::default();
        // If it cannot be compiled, the error of `compile` is the only problem.
        let code = match self.unlinked(component, self.trial(&|| false)) {
            Ok(code) => code,
            Err(CompileError::Plugin(_)) => return Ok(found),
            Err(CompileError::Fault(fault)) => return Err(fault),
        };
        found.problems = name_problems(self, &code.component);
        // Imports that cannot be linked are replaced by traps, so that the rest can be checked.
        let linker = wasi::linker(&self.linker, &code.component).map(Cow::into_owned);
        let linked = match linker.and_then(|linker| link(linker, &code)) {
            Ok(linked) => Some(linked),
            Err(error) => {
                match CompileError::of_check(&error, PluginError::WrongTypes) {
                    CompileError::Plugin(problem) => found.problems.push(problem),
                    CompileError::Fault(fault) => return Err(fault),
                }
                link(Linker::new(&self.wasmtime), &code).ok()
            }
        };
        if let Some(linked) = linked {
            self.run(&linked, &mut found)?;
        }
        Ok(found)
    }

    /// Finds problems that only a running instance shows: exports of wrong types, and the description.
    fn run(&self, linked: &Runnable, found: &mut Diagnosis) -> Result<(), Fault> {
        let mut probe = match sorted(Probe::new(self, linked)) {
            Ok(Ok(probe)) => probe,
            Ok(Err(rejection)) => {
                found.does_not_run(&rejection);
                return Ok(());
            }
            // A replaced import can be the start function, and then fails before any code of the plugin has run.
            Err(_) if !found.problems.is_empty() => return Ok(()),
            Err(fault) => return Err(fault),
        };
        let mut can_describe = probe.has("describe");
        for (name, error) in probe.mistyped_exports() {
            can_describe &= name != "describe";
            if !found.problems.contains(&PluginError::MissingExport(name)) {
                let what = format!("export `{name}`: {error:#}");
                found.problems.push(PluginError::WrongTypes(what));
            }
        }
        if !can_describe {
            return Ok(());
        }
        match sorted(probe.description())? {
            Ok(description) => {
                found.problems.extend(description_problems(&description));
                found.description = Some(description);
            }
            Err(rejection) => found.does_not_run(&rejection),
        }
        Ok(())
    }
}

impl Diagnosis {
    /// Adds the reason why an instance does not run, but only if no other problem is known. Imports that were replaced by
    /// traps can be the reason too.
    fn does_not_run(&mut self, rejection: &Rejection) {
        if self.problems.is_empty() {
            let problem = DescriptionProblem::DoesNotRun(rejection.clone());
            self.problems.push(PluginError::Description(problem));
        }
    }
}

fn link(mut linker: Linker<HostState>, code: &Unlinked) -> wasmtime::Result<Runnable> {
    linker.define_unknown_imports_as_traps(&code.component)?;
    code.link(&linker)
}
