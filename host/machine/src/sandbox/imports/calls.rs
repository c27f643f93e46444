//! The import `wit/calls.wit`: a plugin calls another one.

use wasmtime::component::Linker;

use crate::sandbox::host::HostState;

pub(in crate::sandbox) const INTERFACE: &str = "hostd:plugin/calls@0.1.0";

pub(super) fn add(_linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    Ok(())
}
