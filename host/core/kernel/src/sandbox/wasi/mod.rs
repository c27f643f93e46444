//! The part of WASI 0.2 that toolchains of other languages import, even if a plugin does not use it.
//!
//! The time is that of the command, random numbers come from its generator, and standard output and error go to the
//! node's log, just as with the interfaces in `wit/`. So every node computes the same. There are no arguments, no
//! environment and no files. Everything else can be imported too, but calling it ends the command.
//!
//! Most of these toolchains run code before the first command, when an instance is made. This code sees the same on
//! every node too: the time 0, and always the same random numbers.
//!
//! Two things differ for a component that imports `hostd:plugin/typed`. Its monotonic clock begins at 1, because Go's
//! runtime does not start at 0. And if it exits, the caller gets its last line of standard error. That import needs
//! cluster version 12, so older logs have the same results as before.

mod clocks;
mod console;
mod random;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use wasmtime::component::types::{ComponentInstance, ComponentItem};
use wasmtime::component::{Component, ComponentNamedList, Linker, Lower, Resource, ResourceType};

use super::errors::trapped;
use super::host::{HostState, Interface, charge};
use super::imports;
use super::output::{STDERR, STDOUT};

/// The packages of WASI 0.2, without their version.
const PACKAGES: [&str; 7] = [
    "cli",
    "clocks",
    "filesystem",
    "http",
    "io",
    "random",
    "sockets",
];

/// No interface has a longer name. The limit matters because each refused function keeps a message with the name.
const NAME_BYTES_MAX: usize = 128;

/// Every resource of WASI. A plugin can get only the standard streams; the handle's number says which.
struct Handle;

/// The interface's name without package and version, such as `io/streams` for `wasi:io/streams@0.2.9`.
fn interface(import: &str) -> Option<&str> {
    if import.len() > NAME_BYTES_MAX {
        return None;
    }
    let (name, version) = import.strip_prefix("wasi:")?.split_once('@')?;
    let (package, _) = name.split_once('/')?;
    (PACKAGES.contains(&package) && version.starts_with("0.2.")).then_some(name)
}

/// Whether an import is part of WASI 0.2.
pub(super) fn provides(import: &str) -> bool {
    interface(import).is_some()
}

/// The linker for a component: the engine's own, with the WASI interfaces that the component imports.
pub(super) fn linker<'a>(
    host: &'a Linker<HostState>,
    component: &Component,
) -> wasmtime::Result<Cow<'a, Linker<HostState>>> {
    let (engine, mut linker) = (host.engine(), Cow::Borrowed(host));
    let component_type = component.component_type();
    let is_typed = imports::has(component, "typed");
    for (import, item) in component_type.imports(engine) {
        let (Some(name), ComponentItem::ComponentInstance(ty)) = (interface(import), item.ty)
        else {
            continue;
        };
        let linker = linker.to_mut();
        // First, every function is linked to a refusal. Then the functions that are provided replace it.
        linker.allow_shadowing(true);
        let mut instance = linker.instance(import)?;
        refuse_all(engine, import, &ty, &mut instance)?;
        serve(name, component, is_typed, &mut instance)?;
    }
    Ok(linker)
}

fn serve(
    interface: &str,
    component: &Component,
    is_typed: bool,
    linker: &mut Interface<'_>,
) -> wasmtime::Result<()> {
    let no_terminal = || None::<Resource<Handle>>;
    let no_directories = Vec::<(Resource<Handle>, String)>::new;
    match interface {
        "cli/environment" => {
            add_constant(linker, "get-environment", Vec::<(String, String)>::new)?;
            add_constant(linker, "get-arguments", Vec::<String>::new)?;
            add_constant(linker, "initial-cwd", || None::<String>)
        }
        "cli/exit" if is_typed => console::add_exit(linker),
        "cli/stderr" => console::add_getter("get-stderr", STDERR, linker),
        "cli/stdin" => console::add_getter("get-stdin", console::STDIN, linker),
        "cli/stdout" => console::add_getter("get-stdout", STDOUT, linker),
        "cli/terminal-stderr" => add_constant(linker, "get-terminal-stderr", no_terminal),
        "cli/terminal-stdin" => add_constant(linker, "get-terminal-stdin", no_terminal),
        "cli/terminal-stdout" => add_constant(linker, "get-terminal-stdout", no_terminal),
        "clocks/monotonic-clock" => clocks::add_monotonic(linker, is_typed.into()),
        "clocks/wall-clock" => clocks::add_wall(linker),
        "filesystem/preopens" => add_constant(linker, "get-directories", no_directories),
        "io/streams" => console::add_streams(linker),
        "random/insecure" => random::add_insecure(linker),
        "random/insecure-seed" => random::add_insecure_seed(linker),
        "random/random" => random::add_random(linker, random::is_older_go(component)),
        _ => Ok(()),
    }
}

/// Links a function that always returns the same.
fn add_constant<T>(
    linker: &mut Interface<'_>,
    name: &str,
    answer: fn() -> T,
) -> wasmtime::Result<()>
where
    (T,): ComponentNamedList + Lower + 'static,
{
    linker.func_wrap(name, move |mut store, (): ()| {
        charge(&mut store, 0)?;
        Ok((answer(),))
    })
}

/// Links every function that a component imports of an interface to one that ends the command.
fn refuse_all(
    engine: &wasmtime::Engine,
    import: &str,
    interface: &ComponentInstance,
    linker: &mut Interface<'_>,
) -> wasmtime::Result<()> {
    for (name, item) in interface.exports(engine) {
        match item.ty {
            ComponentItem::ComponentFunc(_) => {
                let reason = format!("the plugin called `{name}` of {import}, which hostd refuses");
                linker.func_new(name, move |_, _, _, _| Err(trapped(&reason).into()))?;
            }
            ComponentItem::Resource(_) => {
                linker.resource(name, ResourceType::host::<Handle>(), |_, _| Ok(()))?;
            }
            _ => {}
        }
    }
    Ok(())
}
