//! The import `wit/triggers.wit`. It does nothing: a hostd without routes and schedules lacks it, and so refuses the plugin.

use wasmtime::component::Linker;

use crate::sandbox::host::{HostState, charge};

pub(in crate::sandbox) const INTERFACE: &str = "hostd:plugin/triggers@0.1.0";

pub(super) fn add(linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    let mut interface = linker.instance(INTERFACE)?;
    interface.func_wrap("require", |mut store, (): ()| charge(&mut store, 0))
}
