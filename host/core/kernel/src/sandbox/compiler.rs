//! Turns a plugin's file into machine code: validates it, adds the code for resets and for the meter, and runs Cranelift.
//!
//! A file is untrusted input, and a small one can crash any of these steps, or take them hours and gigabytes. So they run in a
//! child process. A program that cannot be its own child runs them itself, and survives only a panic.

use hostd_protocol::codec;
use hostd_store::catch_panic;
use hostd_subprocess::{Failure, Limits, Worker};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use wasmparser::{Parser, Payload, Validator};
use wit_component_pinned::ComponentEncoder;

use super::config::{KNOWN_FEATURES, PARTS_MAX, config};
use super::errors::is_failed_check;
use super::incremental::FunctionCache;
use super::source_lines::{self, SourceLines};
use super::{CompileError, PluginError, compile_cost, features, instance_size, meter, reset};
use crate::Fault;

/// Differs between builds of hostd that can compile a file differently.
pub(super) const BUILD: &str = env!("HOSTD_SANDBOX_BUILD");

static WORKER: Worker = Worker::new(
    concat!("--compile-plugin-", env!("HOSTD_SANDBOX_BUILD")),
    answer,
);

/// The CPU time that a new file may take: a fixed part, a part for each MiB of the file, and an upper bound.
const SECONDS: u64 = 15;
const SECONDS_PER_MIB: u64 = 30;
const SECONDS_MAX: u64 = 300;

/// An unoptimised Cranelift takes up to this many times as long.
const SLOWDOWN: u64 = if cfg!(debug_assertions) { 20 } else { 1 };

/// The memory that a new file may take: a fixed part, and a multiple of the file's size.
const MEMORY_BYTES: u64 = 512 << 20;
const MEMORY_FACTOR: u64 = 128;

/// Lets this program compile plugins in child processes, where their time and memory are limited. Call it first in `main`: in
/// such a child, it compiles and exits.
pub fn serve_as_compiler() {
    WORKER.serve();
}

/// Whether a failure of the compiler may refuse a file.
#[derive(Clone, Copy)]
pub(super) enum Attempt<'a> {
    /// The file is new, so it has limits, and a crash or an excess refuses it.
    Trial {
        memory_bytes_max: u64,
        is_cancelled: &'a dyn Fn() -> bool,
    },
    /// The file is in the log or in the state. Other nodes may have compiled it, so it has no limits, and a failure is a fault.
    Committed,
}

impl Attempt<'_> {
    fn limits(self, file_bytes: u64) -> Limits {
        let Self::Trial {
            memory_bytes_max, ..
        } = self
        else {
            return Limits::NONE;
        };
        let seconds = SECONDS + ((SECONDS_PER_MIB * file_bytes) >> 20);
        let memory_bytes = MEMORY_BYTES + MEMORY_FACTOR * file_bytes;
        Limits {
            cpu_seconds: seconds.min(SECONDS_MAX) * SLOWDOWN,
            memory_bytes: memory_bytes.min(memory_bytes_max),
        }
    }

    fn is_cancelled(self) -> bool {
        matches!(self, Self::Trial { is_cancelled, .. } if is_cancelled())
    }

    fn advice(self, failure: &Failure) -> &'static str {
        match (failure, self) {
            (
                Failure::Memory(bytes),
                Self::Trial {
                    memory_bytes_max, ..
                },
            ) if *bytes >= memory_bytes_max => {
                "make the plugin smaller, or raise that node's --memory"
            }
            (Failure::System(_), _) => {
                "allow this program to start itself, and check its limits on processes and open files"
            }
            (Failure::Crashed(_), _) => "if the machine was out of memory, free some and try again",
            _ => "make the plugin smaller, or split its longest functions and tables",
        }
    }

    /// The error for a failure that another node, or another attempt, need not have.
    #[hostd_planted::site("blame-the-plugin")]
    pub(super) fn failure(self, cause: String) -> CompileError {
        match self {
            Self::Trial { .. } => PluginError::Compiler(cause).into(),
            Self::Committed => Fault::Engine(format!(
                "this node cannot compile a plugin that the cluster has accepted: the compiler {cause}"
            ))
            .into(),
        }
    }
}

/// A compiled file.
#[derive(Serialize, Deserialize)]
pub(super) struct Artifact {
    /// As wasmtime serialises it.
    pub(super) code: ByteBuf,
    pub(super) lines: SourceLines,
    pub(super) instantiation_fuel: u64,
    /// Whether its instances can be put back in place.
    pub(super) resets: bool,
}

/// What the compiler gets.
#[derive(Serialize, Deserialize)]
pub(super) struct Input {
    pub(super) file: ByteBuf,
    /// An encoded [`FunctionCache`], for incremental compilation.
    pub(super) functions: Option<ByteBuf>,
}

/// What the compiler makes.
#[derive(Serialize, Deserialize)]
pub(super) struct Output {
    pub(super) artifact: Artifact,
    /// The encoded [`FunctionCache`], if it has changed.
    pub(super) functions: Option<ByteBuf>,
}

#[derive(Serialize, Deserialize)]
enum Error {
    /// It follows from the file's bytes, so every node says the same.
    Refused(PluginError),
    /// It can depend on the version of wasmtime, or on the processor.
    Failed(String),
}

/// Compiles a file. `engine` is used only if this program has no child for that.
pub(super) fn compile(
    engine: &wasmtime::Engine,
    input: &Input,
    attempt: Attempt<'_>,
) -> Result<Output, CompileError> {
    let compiled = if WORKER.is_available() {
        let limits = attempt.limits(input.file.len() as u64);
        match WORKER.run(&codec::encode(input), limits, &|| attempt.is_cancelled()) {
            Ok(output) => codec::decode(&output).map_err(|error| {
                Fault::Internal(format!("the compiler's output cannot be read: {error}"))
            })?,
            Err(failure @ Failure::Cancelled) => {
                return Err(Fault::Engine(format!("the compiler {failure}")).into());
            }
            Err(failure) => Err(Error::Failed(format!(
                "{failure}; {}",
                attempt.advice(&failure)
            ))),
        }
    } else {
        guarded(|| compile_here(engine, input))
    };
    compiled.map_err(|error| match error {
        Error::Refused(problem) => problem.into(),
        Error::Failed(cause) => attempt.failure(cause),
    })
}

/// The work of a child process.
fn answer(input: &[u8]) -> Vec<u8> {
    codec::encode(&guarded(|| {
        let input = codec::decode(input).map_err(failed)?;
        compile_here(&wasmtime::Engine::new(&config()).map_err(failed)?, &input)
    }))
}

fn guarded(compile: impl FnOnce() -> Result<Output, Error>) -> Result<Output, Error> {
    catch_panic(compile).unwrap_or_else(|panic| match panic {
        Fault::Internal(message) => Err(Error::Failed(format!("crashed: {message}"))),
        other => Err(failed(other)),
    })
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Failed(format!("failed: {error:#}"))
}

fn compile_here(engine: &wasmtime::Engine, input: &Input) -> Result<Output, Error> {
    let refused = |problem| Error::Refused(features::explained(&input.file, problem));
    let (metered, resets) = rewrite(&input.file).map_err(refused)?;
    let functions = input.functions.as_ref().map(|it| FunctionCache::decode(it));
    let engine = match &functions {
        Some(functions) => functions.engine(config()).map_err(failed)?,
        None => engine.clone(),
    };
    let code = metered.precompile(&engine).map_err(|error| {
        // The added code can exceed a limit of WebAssembly, such as that of locals.
        match Validator::new_with_features(meter::FEATURES).validate_all(metered.binary()) {
            // Such as the import of a component. Cranelift's errors have types of their own.
            Ok(_) if is_failed_check(&error) || error.is::<meter::Unverified>() => {
                resources(&error)
            }
            Ok(_) => failed(error),
            Err(invalid) => resources(&invalid),
        }
    })?;
    Ok(Output {
        artifact: Artifact {
            code: code.into(),
            lines: metered.lines,
            instantiation_fuel: metered.instantiation_fuel,
            resets,
        },
        functions: functions.and_then(|it| it.encode()).map(ByteBuf::from),
    })
}

fn resources(error: &impl std::fmt::Display) -> Error {
    Error::Refused(PluginError::Resources(format!("{error:#}")))
}

/// A component as it is, or a core module wrapped in one.
pub(super) fn component_bytes(file: &[u8]) -> Result<Vec<u8>, PluginError> {
    if Parser::is_component(file) {
        return Ok(file.to_vec());
    }
    validate(file)?;
    let encode = || {
        ComponentEncoder::default()
            .module(file)?
            .validate(true)
            .encode()
    };
    encode().map_err(|error| PluginError::CoreModule(format!("{error:#}")))
}

/// Refuses a file that is no valid component or core module.
fn validate(file: &[u8]) -> Result<(), PluginError> {
    if file.is_empty() {
        return Err(PluginError::Empty);
    }
    if !file.starts_with(b"\0asm") {
        return Err(PluginError::NotWebAssembly);
    }
    let valid = Validator::new_with_features(KNOWN_FEATURES).validate_all(file);
    let explain = |error| features::explained(file, PluginError::Invalid(format!("{error}")));
    valid.map(drop).map_err(explain)
}

/// Validates a file, and adds hostd's code. Also returns whether its instances can be put back in place.
fn rewrite(file: &[u8]) -> Result<(meter::Metered, bool), PluginError> {
    if Parser::is_component(file) {
        validate(file)?;
    }
    let component = component_bytes(file)?;
    compile_cost::check(&component)?;
    instance_size::check(&component)?;
    let (may_reset, lines) = outline(&component);
    let instrumented = may_reset
        .then(|| reset::instrument(&component, PARTS_MAX))
        .flatten();
    let binary = instrumented.as_ref().unwrap_or(&component);
    let metered = meter::instrument(binary, meter::FEATURES, lines)
        .map_err(|error| PluginError::Resources(format!("{:#}", wasmtime::Error::from(error))))?;
    Ok((metered, instrumented.is_some()))
}

/// Whether a valid component has the export by which it can ask for resets, and its source lines.
fn outline(component: &[u8]) -> (bool, SourceLines) {
    let (mut may_reset, mut lines) = (false, SourceLines::default());
    for payload in Parser::new(0).parse_all(component).flatten() {
        match payload {
            Payload::ComponentExportSection(exports) => {
                let mut exports = exports.into_iter().flatten();
                may_reset |= exports.any(|export| export.name.name == reset::RESETS_MEMORY);
            }
            Payload::CustomSection(section) if section.name() == source_lines::SECTION => {
                lines = SourceLines::parse(section.data());
            }
            _ => {}
        }
    }
    (may_reset, lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRIAL: Attempt<'static> = Attempt::Trial {
        memory_bytes_max: 1 << 30,
        is_cancelled: &|| false,
    };

    #[test]
    fn a_panic_refuses_a_new_file_and_is_a_fault_for_a_committed_one() {
        let Err(Error::Failed(cause)) = guarded(|| panic!("no block")) else {
            panic!("it is no failure")
        };
        let [refusal, fault] = [TRIAL, Attempt::Committed].map(|it| it.failure(cause.clone()));
        assert!(refusal.to_string().ends_with("crashed: no block"));
        assert!(matches!(refusal, CompileError::Plugin(_)));
        assert!(matches!(fault, CompileError::Fault(_)));
    }

    #[test]
    fn only_a_new_file_has_limits_and_they_grow_with_its_size() {
        let limits = |attempt: Attempt<'_>, mib: u64| {
            let limits = attempt.limits(mib << 20);
            (limits.cpu_seconds / SLOWDOWN, limits.memory_bytes >> 20)
        };
        let found = [0, 1, 32].map(|mib| limits(TRIAL, mib));
        assert_eq!(found, [(15, 512), (45, 640), (300, 1024)]);
        let none = (u64::MAX / SLOWDOWN, u64::MAX >> 20);
        assert_eq!(limits(Attempt::Committed, 1), none);
    }
}
