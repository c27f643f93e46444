//! Writes a plugin's standard output and standard error to the node's log, as `wit/log.wit` does. Standard input is
//! empty.

use wasmtime::component::{ComponentType, Lower, Resource};

use super::Handle;
use crate::sandbox::errors::trapped;
use crate::sandbox::host::{HOST_CALL_FUEL, Interface, Store, charge};

pub(super) const STDIN: u32 = 2;

/// How much a plugin is told that it can write at once.
const WRITABLE_BYTES: u64 = 64 << 10;

#[derive(ComponentType, Lower)]
#[component(variant)]
enum StreamError {
    #[expect(dead_code, reason = "writing to the log does not fail")]
    #[component(name = "last-operation-failed")]
    LastOperationFailed(Resource<Handle>),
    #[component(name = "closed")]
    Closed,
}

type Done = Result<(), StreamError>;

fn write(
    mut store: Store<'_>,
    (stream, bytes): (Resource<Handle>, Vec<u8>),
) -> wasmtime::Result<(Done,)> {
    // Each line is a log message of its own, and costs as much as one.
    let lines = bytes.split(|byte| *byte == b'\n').count() - 1;
    charge(&mut store, bytes.len() + lines * HOST_CALL_FUEL as usize)?;
    let (output, plugin) = store.data_mut().scope.output();
    // A component can use the handle of standard input as an output stream.
    let written = output.write(plugin, stream.rep(), &bytes);
    Ok((written.then_some(()).ok_or(StreamError::Closed),))
}

fn flush(mut store: Store<'_>, _: (Resource<Handle>,)) -> wasmtime::Result<(Done,)> {
    charge(&mut store, 0)?;
    Ok((Ok(()),))
}

pub(super) fn add_streams(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap(
        "[method]output-stream.check-write",
        |mut store, _: (Resource<Handle>,)| {
            charge(&mut store, 0)?;
            Ok((Ok::<_, StreamError>(WRITABLE_BYTES),))
        },
    )?;
    linker.func_wrap("[method]output-stream.write", write)?;
    linker.func_wrap("[method]output-stream.blocking-write-and-flush", write)?;
    linker.func_wrap("[method]output-stream.flush", flush)?;
    linker.func_wrap("[method]output-stream.blocking-flush", flush)
}

/// Ends the command with the last line of standard error, which is where a program says why it exits.
pub(super) fn add_exit(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap(
        "exit",
        |mut store, _: (Result<(), ()>,)| -> wasmtime::Result<()> {
            let scope = &mut store.data_mut().scope;
            scope.has_private_exit = scope.is_guarded();
            let (output, plugin) = scope.output();
            let reason = match output.last_error(plugin) {
                "" => "the plugin exited",
                line => line,
            };
            Err(trapped(reason).into())
        },
    )
}

/// Links the function that returns a standard stream.
pub(super) fn add_getter(
    name: &str,
    stream: u32,
    linker: &mut Interface<'_>,
) -> wasmtime::Result<()> {
    linker.func_wrap(name, move |mut store, (): ()| {
        charge(&mut store, 0)?;
        store.data_mut().scope.has_new_handle = true;
        Ok((Resource::<Handle>::new_own(stream),))
    })
}
