//! The import `wit/databases.wit`. What a command changes here takes effect with its writes, or not at all.

use hostd_store::{Key, Span, Step, Table, prefix_end, space_prefix};

use super::state::{REMOVED_FUEL, ROW_FUEL};
use crate::sandbox::errors::trapped;
use crate::sandbox::host::{Interface, Meter, Scope, Task, charge, metered};
use crate::time::timers;
use crate::time::timers::imports::changeable;

/// Keys and timers that `clear` removes one by one, so that watchers learn of each. Fixed by the cluster version.
const REMOVED_MAX: usize = 20_000;

/// Fuel for changing where a database has its rows, after which the catalogue is made anew.
const REPLACE_FUEL: u64 = 100_000;

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("selected", |mut store, (): ()| {
        charge(&mut store, 0)?;
        Ok((store.data_mut().scope.task()?.databases.selected,))
    })?;
    interface.func_wrap("select", |mut store, (number,): (u32,)| {
        charge(&mut store, 0)?;
        let task = store.data_mut().scope.task()?;
        task.databases.selected = existing(task, number)?;
        Ok(())
    })?;
    interface.func_wrap("clear", |mut store, (): ()| {
        charge(&mut store, 0)?;
        metered(&mut store, clear)
    })?;
    interface.func_wrap("swap", |mut store, (one, other): (u32, u32)| {
        metered(&mut store, |scope, meter| {
            meter.take(REPLACE_FUEL)?;
            let (task, _) = changeable(scope)?;
            let (one, other) = (existing(task, one)?, existing(task, other)?);
            task.databases.swap(one, other);
            Ok(())
        })
    })
}

fn existing(task: &Task, number: u32) -> wasmtime::Result<u32> {
    if number as usize >= task.databases.all.len() {
        return Err(trapped("the plugin named a database that it does not have").into());
    }
    Ok(number)
}

fn clear(scope: &mut Scope, meter: &mut Meter) -> wasmtime::Result<()> {
    let database = changeable(scope)?.0.databases.get().clone();
    let keys = space_prefix(database.space);
    let timers = Table::TimerById.key(&[&database.timers.to_be_bytes()]);
    let mut rows = Vec::new();
    for prefix in [&keys[..], &timers] {
        list(scope, meter, prefix, &mut rows)?;
    }
    let (task, writes) = scope.writable()?;
    if rows.len() > REMOVED_MAX || !database.moved.is_empty() {
        meter.take(REPLACE_FUEL)?;
        // Its timers stay until they are due, and then belong to no plugin.
        writes.retain(|row, _| database.own_key(row).is_none());
        task.databases.renew();
        return Ok(());
    }
    for row in rows {
        match row.strip_prefix(&*timers) {
            Some(id) => timers::cancel(&task.layers, writes, database.timers, id)?,
            None => drop(writes.insert(row, None)),
        }
    }
    Ok(())
}

/// Adds the keys of the rows with a prefix, until there are more than [`REMOVED_MAX`].
fn list(
    scope: &Scope,
    meter: &mut Meter,
    prefix: &[u8],
    keys: &mut Vec<Key>,
) -> wasmtime::Result<()> {
    let (task, writes) = scope.readable()?;
    let end = prefix_end(prefix);
    let span = Span {
        keys_only: true,
        ..task.span(prefix, &end)
    };
    let mut rows = task.layers.scan(writes, span)?;
    while keys.len() <= REMOVED_MAX
        && let Some(step) = rows.step()
    {
        match step? {
            // Not by their length, so that the fuel of a command is enough for the longest keys too.
            Step::Row(key, _) => {
                meter.take(ROW_FUEL)?;
                keys.push(key);
            }
            Step::Removed => meter.take(REMOVED_FUEL)?,
        }
    }
    Ok(())
}
