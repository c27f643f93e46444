//! The import `wit/deadlines.wit`: whether a time has come.

use wasmtime::StoreContextMut;
use wasmtime::component::Linker;

use crate::sandbox::host::{HostState, charge};

pub(crate) const INTERFACE: &str = "hostd:plugin/deadlines@0.1.0";

pub(crate) fn add(linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    linker.instance(INTERFACE)?.func_wrap(
        "has-passed",
        |mut store: StoreContextMut<'_, HostState>, (time,): (u64,)| {
            charge(&mut store, 0)?;
            Ok((store.data_mut().scope.task()?.time.has_passed(time),))
        },
    )
}
