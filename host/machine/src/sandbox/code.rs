//! The compiled code of a plugin, for each way of counting fuel and stack.

use std::sync::{Arc, OnceLock};

use hostd_protocol::cluster_version::VERSION_OWN_METER;
use parking_lot::Mutex;
use wasmtime::component::{Component, InstancePre, Linker};

use super::code_cache::{CodeCache, Source};
use super::compat::Legacy;
use super::errors::own_fault;
use super::host::HostState;
use super::source_lines::SourceLines;
use super::{CompileError, meter, wasi};
use crate::Fault;

/// Code from which instances are made.
pub(super) struct Runnable {
    pub(super) linked: InstancePre<HostState>,
    pub(super) lines: Arc<SourceLines>,
    /// False if wasmtime counts the fuel, also that of the instantiation.
    pub(super) is_metered: bool,
    pub(super) instantiation_fuel: u64,
}

/// Metered code without its imports.
pub(super) struct Unlinked {
    pub(super) component: Component,
    lines: Arc<SourceLines>,
    instantiation_fuel: u64,
}

impl Unlinked {
    /// Validates, rewrites and compiles a component.
    pub(super) fn new(
        (engine, cache): (&wasmtime::Engine, Option<&CodeCache>),
        binary: &[u8],
        lines: SourceLines,
    ) -> Result<Self, CompileError> {
        let metered =
            meter::instrument(binary, meter::FEATURES, lines).map_err(CompileError::of_compiler)?;
        Ok(Self {
            component: Source::Metered(&metered).compile(engine, cache)?,
            instantiation_fuel: metered.instantiation_fuel,
            lines: Arc::new(metered.lines),
        })
    }

    pub(super) fn link(&self, linker: &Linker<HostState>) -> wasmtime::Result<Runnable> {
        Ok(Runnable {
            linked: linker.instantiate_pre(&self.component)?,
            lines: Arc::clone(&self.lines),
            is_metered: true,
            instantiation_fuel: self.instantiation_fuel,
        })
    }
}

/// All code of a plugin.
pub(super) struct Code {
    metered: Runnable,
    legacy: Option<LegacyCode>,
}

/// Code that is compiled when an older cluster version first needs it.
struct LegacyCode {
    engine: Arc<Legacy>,
    cache: Option<Arc<CodeCache>>,
    /// The thread that compiles it holds the lock.
    binary: Mutex<Vec<u8>>,
    lines: Arc<SourceLines>,
    runnable: OnceLock<Runnable>,
}

impl Code {
    /// `binary` and `lines` are those from which `metered` was made.
    pub(super) fn new(
        (legacy, cache): (Option<&Arc<Legacy>>, Option<&Arc<CodeCache>>),
        metered: Runnable,
        binary: Vec<u8>,
        lines: SourceLines,
    ) -> Self {
        let legacy = legacy.map(|legacy| LegacyCode {
            engine: Arc::clone(legacy),
            cache: cache.cloned(),
            binary: Mutex::new(binary),
            lines: Arc::new(lines),
            runnable: OnceLock::new(),
        });
        Self { metered, legacy }
    }

    pub(super) fn runnable(&self, cluster_version: u32) -> Result<&Runnable, Fault> {
        match &self.legacy {
            Some(legacy) if cluster_version < VERSION_OWN_METER => legacy.runnable(),
            _ => Ok(&self.metered),
        }
    }
}

impl LegacyCode {
    fn runnable(&self) -> Result<&Runnable, Fault> {
        let binary = self.binary.lock();
        if let Some(runnable) = self.runnable.get() {
            return Ok(runnable);
        }
        let host = self.engine.linker()?;
        // The metered code has compiled, so the plugin is not to blame.
        let component = match Source::Plain(&binary).compile(host.engine(), self.cache.as_deref()) {
            Ok(component) => component,
            Err(CompileError::Fault(fault)) => return Err(fault),
            Err(CompileError::Plugin(problem)) => return Err(Fault::Engine(problem.to_string())),
        };
        let linked = wasi::linker(host, &component).and_then(|it| it.instantiate_pre(&component));
        let linked = linked.map_err(|error| own_fault(&error))?;
        Ok(self.runnable.get_or_init(|| Runnable {
            linked,
            lines: Arc::clone(&self.lines),
            is_metered: false,
            instantiation_fuel: 0,
        }))
    }
}
