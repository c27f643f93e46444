//! The import `wit/typed.wit`. It does nothing: a hostd that reads no schemas lacks it, and so refuses the plugin.

use wasmtime::StoreContextMut;
use wasmtime::component::Linker;

use crate::sandbox::host::{HostState, charge};

pub(in crate::sandbox) const INTERFACE: &str = "hostd:plugin/typed@0.1.0";

pub(super) fn add(linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    linker.instance(INTERFACE)?.func_wrap(
        "require",
        |mut store: StoreContextMut<'_, HostState>, (): ()| {
            charge(&mut store, 0)?;
            Ok(())
        },
    )
}
