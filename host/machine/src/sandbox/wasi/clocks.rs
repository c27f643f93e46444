//! `wasi:clocks`: the wall clock shows the command's date, the monotonic clock shows elapsed time. Neither moves
//! while the command runs. Waiting ends the command: plugins have timers for that.

use wasmtime::StoreContextMut;
use wasmtime::component::{ComponentType, LinkerInstance, Lower};

use crate::sandbox::host::{CommandTime, HostState, charge};

const NS_PER_SECOND: u64 = 1_000_000_000;

#[derive(Clone, Copy, ComponentType, Lower)]
#[component(record)]
struct Datetime {
    seconds: u64,
    nanoseconds: u32,
}

impl From<u64> for Datetime {
    fn from(nanos: u64) -> Self {
        Self {
            seconds: nanos / NS_PER_SECOND,
            nanoseconds: (nanos % NS_PER_SECOND) as u32,
        }
    }
}

/// What a clock shows; 0 before the first command.
fn read(
    mut store: StoreContextMut<'_, HostState>,
    clock: impl FnOnce(&mut CommandTime) -> u64,
) -> wasmtime::Result<u64> {
    charge(&mut store, 0)?;
    let task = store.data_mut().scope.task.as_mut();
    Ok(task.map_or(0, |task| clock(&mut task.time)))
}

pub(super) fn add_wall(linker: &mut LinkerInstance<'_, HostState>) -> wasmtime::Result<()> {
    linker.func_wrap("now", |store: StoreContextMut<'_, HostState>, (): ()| {
        Ok((Datetime::from(read(store, CommandTime::date)?),))
    })?;
    linker.func_wrap(
        "resolution",
        |mut store: StoreContextMut<'_, HostState>, (): ()| {
            charge(&mut store, 0)?;
            Ok((Datetime::from(1),))
        },
    )
}

/// The clock never shows less than `start`.
pub(super) fn add_monotonic(
    linker: &mut LinkerInstance<'_, HostState>,
    start: u64,
) -> wasmtime::Result<()> {
    // In a query, this is the latest time that it can be. It is always known, while the exact time (`clock.now` of
    // `wit/`) may need a new log entry.
    linker.func_wrap(
        "now",
        move |store: StoreContextMut<'_, HostState>, (): ()| {
            Ok((read(store, CommandTime::latest)?.max(start),))
        },
    )?;
    linker.func_wrap(
        "resolution",
        |mut store: StoreContextMut<'_, HostState>, (): ()| {
            charge(&mut store, 0)?;
            Ok((1u64,))
        },
    )
}
