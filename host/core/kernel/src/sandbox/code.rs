//! The machine code of a plugin, from the code cache or from the compiler.

use std::sync::Arc;

use wasmtime::component::{Component, InstancePre, Linker};

use super::code_cache::CodeCache;
use super::compiler::{self, Artifact, Attempt, Input};
use super::errors::own_fault;
use super::host::HostState;
use super::source_lines::SourceLines;
use super::{CompileError, PluginError};

/// From this size on, the log says that a component is compiled: a start or a snapshot may wait for it.
const LARGE_BYTES: usize = 4 << 20;

/// Code from which instances are made.
pub(super) struct Runnable {
    pub(super) linked: InstancePre<HostState>,
    pub(super) lines: Arc<SourceLines>,
    pub(super) instantiation_fuel: u64,
}

/// Code without its imports.
pub(super) struct Unlinked {
    pub(super) component: Component,
    /// Whether its instances can be put back in place.
    pub(super) resets: bool,
    lines: Arc<SourceLines>,
    instantiation_fuel: u64,
}

impl Unlinked {
    /// Reads a file's code from the cache, or compiles it.
    #[expect(unsafe_code, reason = "it vouches for native code")]
    pub(super) fn new(
        wasmtime: &wasmtime::Engine,
        cache: Option<&CodeCache>,
        file: &[u8],
        attempt: Attempt<'_>,
    ) -> Result<Self, CompileError> {
        if let Some(artifact) = cache.and_then(|cache| cache.artifact(wasmtime, file)) {
            // SAFETY: the cache returns only what it has got below.
            match unsafe { Self::load(wasmtime, &artifact) } {
                Ok(code) => return Ok(code),
                Err(error) => tracing::warn!(%error, "compiled code cannot be used"),
            }
        }
        if file.len() >= LARGE_BYTES {
            let bytes = file.len();
            tracing::info!(bytes, "compiling a large plugin, which can take minutes");
        }
        let input = Input {
            file: file.to_vec().into(),
            functions: cache.and_then(|cache| cache.functions(wasmtime, file)),
        };
        let output = compiler::compile(wasmtime, &input, attempt)?;
        // SAFETY: this build has just made it, in this process or in a child. Cached functions in it come from the cache.
        let code = unsafe { Self::load(wasmtime, &output.artifact) };
        let code = code.map_err(|error| blame(wasmtime, &error))?;
        if let Some(cache) = cache {
            cache.keep(wasmtime, file, &output);
        }
        Ok(code)
    }

    /// wasmtime maps the code, and checks the component against the limits of its pool.
    ///
    /// # Safety
    /// The compiler of this build must have made the artifact, and nothing may have changed it.
    #[expect(unsafe_code, reason = "wasmtime cannot tell whether code is its own")]
    unsafe fn load(engine: &wasmtime::Engine, artifact: &Artifact) -> wasmtime::Result<Self> {
        Ok(Self {
            // SAFETY: the caller's promise. wasmtime itself refuses code that was made with other settings.
            component: unsafe { Component::deserialize(engine, &artifact.code) }?,
            resets: artifact.resets,
            lines: Arc::new(artifact.lines.clone()),
            instantiation_fuel: artifact.instantiation_fuel,
        })
    }

    pub(super) fn link(&self, linker: &Linker<HostState>) -> wasmtime::Result<Runnable> {
        Ok(Runnable {
            linked: linker.instantiate_pre(&self.component)?,
            lines: Arc::clone(&self.lines),
            instantiation_fuel: self.instantiation_fuel,
        })
    }
}

/// Whose error it is that new code does not load. If the engine's settings do not fit this machine, it refuses even an empty
/// component.
fn blame(engine: &wasmtime::Engine, error: &wasmtime::Error) -> CompileError {
    match Component::from_binary(engine, &wasm_encoder::Component::new().finish()) {
        Ok(_) => CompileError::of_check(error, PluginError::Resources),
        Err(error) => own_fault(&error).into(),
    }
}
