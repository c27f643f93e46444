//! The import `wit/timer.wit`. Timers are rows of the state, so a rejected command sets none.

use hostd_protocol::Rejection;
use hostd_protocol::cause::OverLimit;
use hostd_protocol::cluster_version::{VERSION_COLLECTION_STEPS, VERSION_TRIGGERS};
use hostd_protocol::timers::{job_of, job_row, parse_run};
use hostd_store::{Writes, space_prefix};

use crate::sandbox::errors::trapped;
use crate::sandbox::host::{Interface, Scope, Task, charge};
use crate::time::timers;

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("set", |mut store, (id, at): (Vec<u8>, u64)| {
        charge(&mut store, id.len())?;
        let scope = &mut store.data_mut().scope;
        check_restart(scope, &id)?;
        let (task, writes) = changeable(scope)?;
        check_own(task, &id)?;
        if id.len() as u64 > task.limits.key_bytes_max {
            return Err(Rejection::from(OverLimit::TimerId).into());
        }
        // A handler that sets its timer for now, or for the past, comes after all other timers
        // that are due.
        let at = at.max(task.time.now() + 1);
        let number = task.databases.get().timers;
        Ok(timers::set(&task.layers, writes, number, &id, at)?)
    })?;
    interface.func_wrap("cancel", |mut store, (id,): (Vec<u8>,)| {
        charge(&mut store, id.len())?;
        let (task, writes) = changeable(&mut store.data_mut().scope)?;
        check_own(task, &id)?;
        let number = task.databases.get().timers;
        Ok(timers::cancel(&task.layers, writes, number, &id)?)
    })?;
    interface.func_wrap("get", |mut store, (id,): (Vec<u8>,)| {
        charge(&mut store, id.len())?;
        let (task, writes) = store.data().scope.readable()?;
        let number = task.databases.get().timers;
        Ok((timers::due(&task.layers, writes, number, &id)?,))
    })
}

/// The SDKs start a job by writing its row, and then setting its timer. That is a mistake if the job is running with another
/// state, whether this command or an earlier one has started it. A job that is cancelled and started gets another token.
fn check_restart(scope: &mut Scope, id: &[u8]) -> wasmtime::Result<()> {
    let (Some((row, token)), Some((name, _))) = (job_row(id), job_of(id)) else {
        return Ok(());
    };
    let (task, writes) = changeable(scope)?;
    let (database, none) = (task.databases.get(), Writes::new());
    let space = match task.cluster_version {
        VERSION_COLLECTION_STEPS.. => database.space_of(row),
        _ => database.space,
    };
    let key = [&space_prefix(space), row].concat();
    let new = writes.get(&key[..]).cloned().flatten();
    let is_other = |old: &[u8]| {
        let new = new.as_deref().filter(|new| new.starts_with(token));
        old.starts_with(token) && new.is_some_and(|new| new != old)
    };
    // A job has no timer when its step begins.
    let was_running = timers::due(&task.layers, &none, database.timers, id)?.is_some();
    let replaces_stored =
        was_running && (task.layers.get_with(&none, &key)?).is_some_and(|old| is_other(&old));
    // A step sets its timer before it writes its row, so it stays `None` here, and may start its job as often as it likes.
    let started = scope.started_jobs.entry(key).or_insert_with(|| new.clone());
    let replaces_own = started.as_deref().is_some_and(is_other);
    if started.is_some() {
        *started = new;
    }
    if replaces_stored || replaces_own {
        scope.mistake(&format!(
            "the job {} is running, and starting it again would discard its state; check its status first, or cancel it to \
             start anew",
            name.escape_ascii()
        ))?;
    }
    Ok(())
}

/// A plugin's callers may choose its ids, and must not start or stop a schedule that way.
fn check_own(task: &Task, id: &[u8]) -> wasmtime::Result<()> {
    if task.cluster_version >= VERSION_TRIGGERS && parse_run(id).is_some() {
        return Err(trapped("the plugin tried to change the timer of a schedule").into());
    }
    Ok(())
}

/// The task and the writes of a command that may change timers, and so whole databases.
pub(crate) fn changeable(scope: &mut Scope) -> wasmtime::Result<(&mut Task, &mut Writes)> {
    let (task, writes) = scope.writable()?;
    if task.migrating {
        let message = "the plugin tried to change a timer while its state is migrated";
        return Err(trapped(message).into());
    }
    Ok((task, writes))
}
