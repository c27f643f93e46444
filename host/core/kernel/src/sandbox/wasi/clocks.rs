//! `wasi:clocks`: the wall clock shows the command's date, the monotonic clock shows elapsed time. Neither moves
//! while the command runs. Waiting ends the command: plugins have timers for that.

use wasmtime::component::{ComponentType, Lower};

use super::add_constant;
use crate::sandbox::host::{CommandTime, Interface, Store, charge};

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
    mut store: Store<'_>,
    clock: impl FnOnce(&mut CommandTime) -> u64,
) -> wasmtime::Result<u64> {
    charge(&mut store, 0)?;
    let task = store.data_mut().scope.task.as_mut();
    Ok(task.map_or(0, |task| clock(&mut task.time)))
}

pub(super) fn add_wall(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap("now", |store, (): ()| {
        Ok((Datetime::from(read(store, CommandTime::date)?),))
    })?;
    add_constant(linker, "resolution", || Datetime::from(1))
}

/// The clock never shows less than `start`.
pub(super) fn add_monotonic(linker: &mut Interface<'_>, start: u64) -> wasmtime::Result<()> {
    // In a query, this is the latest time that it can be. It is always known, while the exact time (`clock.now` of
    // `wit/`) may need a new log entry.
    linker.func_wrap("now", move |store, (): ()| {
        Ok((read(store, CommandTime::latest)?.max(start),))
    })?;
    add_constant(linker, "resolution", || 1u64)
}
