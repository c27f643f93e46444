//! The import `wit/caller.wit`: who calls.

use wasmtime::StoreContextMut;
use wasmtime::component::Linker;

use crate::sandbox::host::{HostState, charge};

pub(crate) const INTERFACE: &str = "hostd:plugin/caller@0.1.0";

pub(crate) fn add(linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    linker.instance(INTERFACE)?.func_wrap(
        "identity",
        |mut store: StoreContextMut<'_, HostState>, (): ()| {
            store.data_mut().scope.asked_caller = true;
            let identity = store.data_mut().scope.task()?.caller.clone();
            charge(&mut store, identity.len())?;
            Ok((identity,))
        },
    )
}
