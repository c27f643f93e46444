//! The import `wit/state.wit`: the plugin's ordered map of keys and values.

use std::ops::ControlFlow;
use std::sync::Arc;

use hostd_protocol::Rejection;
use hostd_protocol::cause::OverLimit;
use hostd_protocol::cluster_version::{VERSION_PROTECTED_ROWS, VERSION_TABLES};
use hostd_schema::{Layouts, ROW_TAG, SEQUENCE_TAG};
use hostd_store::{Key, Row, Span, Step, Value, data_key, space_prefix};
use wasmtime::component::{ComponentType, Lift, WasmList};

use crate::data::keyspace::placement::{StoredRange, stored_range};
use crate::data::tables::refusals;
use crate::sandbox::host::{
    HostState, Interface, Meter, Scope, Store, charge, charge_bytes, metered,
};
use crate::sandbox::types::pack;

/// Size from which a scan's buffer is handed over. Fixed by the cluster version.
const SCAN_BUFFER_BYTES: usize = 64 << 10;

/// Fuel of each row of a range, on top of its key's bytes and of its value's where that is read.
pub(super) const ROW_FUEL: u64 = 64;

/// Fuel of stepping over a removed row.
pub(super) const REMOVED_FUEL: u64 = 16;

/// A key with its new value, or none to remove it, where the guest has them.
type GuestWrite = (WasmList<u8>, Option<WasmList<u8>>);

#[derive(ComponentType, Lift)]
#[component(record)]
struct Range {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
    reverse: bool,
    #[component(name = "keys-only")]
    keys_only: bool,
    limit: u32,
}

impl Range {
    /// Size of what the guest passed.
    fn bytes(&self) -> usize {
        self.start.len() + self.end.as_ref().map_or(0, Vec::len)
    }
}

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("get", |mut store, (key,): (WasmList<u8>,)| {
        Ok((get(&mut store, &key)?,))
    })?;
    interface.func_wrap("get-many", |mut store, (keys,): (Vec<WasmList<u8>>,)| {
        let mut values = Vec::with_capacity(keys.len());
        for key in &keys {
            values.push(get(&mut store, key)?);
        }
        Ok((values,))
    })?;
    interface.func_wrap(
        "put",
        |mut store, (key, value): (WasmList<u8>, WasmList<u8>)| {
            write(&mut store, &key, Some(&value))
        },
    )?;
    interface.func_wrap("delete", |mut store, (key,): (WasmList<u8>,)| {
        write(&mut store, &key, None)
    })?;
    interface.func_wrap("write-batch", |mut store, (writes,): (Vec<GuestWrite>,)| {
        for (key, value) in &writes {
            write(&mut store, key, value.as_ref())?;
        }
        Ok(())
    })?;
    interface.func_wrap("scan", |mut store, (range,): (Range,)| {
        charge(&mut store, range.bytes())?;
        let layouts = layouts_if_moved(&store);
        let buffer = metered(&mut store, |scope, meter| {
            scan(scope, layouts.as_deref(), &range, meter)
        })?;
        Ok((buffer,))
    })?;
    interface.func_wrap("delete-range", |mut store, (range,): (Range,)| {
        charge(&mut store, range.bytes())?;
        let layouts = layouts_if_moved(&store);
        let protected = protected_tables(store.data()).cloned();
        let removed = metered(&mut store, |scope, meter| {
            delete_range(
                scope,
                layouts.as_deref(),
                protected.as_deref(),
                range,
                meter,
            )
        })?;
        Ok((removed,))
    })
}

/// The row key of a guest's key, in the scope's buffer; give it back through `get`.
fn own_key(store: &mut Store<'_>, key: &WasmList<u8>) -> wasmtime::Result<Vec<u8>> {
    let scope = &mut store.data_mut().scope;
    let mut buffer = std::mem::take(&mut scope.buffer);
    let (host, key) = (store.data(), key.as_le_slice(&*store));
    let database = host.scope.readable()?.0.databases.get();
    data_key(&mut buffer, database.space_of_any(&host.layouts, key), key);
    store.data_mut().scope.note_used(&buffer);
    Ok(buffer)
}

fn get(store: &mut Store<'_>, key: &WasmList<u8>) -> wasmtime::Result<Option<Arc<[u8]>>> {
    charge(store, key.len())?;
    let key = own_key(store, key)?;
    let scope = &mut store.data_mut().scope;
    let (task, writes) = scope.readable()?;
    let value = task.layers.get_with(writes, &key)?;
    scope.buffer = key;
    *scope.rows_read.get_mut() += 1;
    charge_bytes(store, value.as_ref().map_or(0, |value| value.len()))?;
    Ok(value.map(Arc::from))
}

#[hostd_planted::site("forget-tokens", "forget-merged", "forget-commits")]
fn write(
    store: &mut Store<'_>,
    key: &WasmList<u8>,
    value: Option<&WasmList<u8>>,
) -> wasmtime::Result<()> {
    charge(store, key.len() + value.map_or(0, WasmList::len))?;
    let (task, _) = store.data_mut().scope.writable()?;
    if key.len() as u64 > task.limits.key_bytes_max
        || value.is_some_and(|value| value.len() as u64 > task.limits.value_bytes_max)
    {
        let value = value.map_or(&[][..], |value| value.as_le_slice(&*store));
        return Err(over_limit(store.data(), key.as_le_slice(&*store), value)?.into());
    }
    if let Some(tables) = protected_tables(store.data()) {
        refusals::check_plain_key(tables, key.as_le_slice(&*store))?;
    }
    let row_key = own_key(store, key)?;
    let value: Option<Value> = value.map(|value| value.as_le_slice(&*store).into());
    let scope = &mut store.data_mut().scope;
    scope.writes.insert(Key::from(row_key.as_slice()), value);
    scope.buffer = row_key;
    Ok(())
}

#[cold]
fn over_limit(host: &HostState, key: &[u8], value: &[u8]) -> wasmtime::Result<Rejection> {
    let (task, _) = host.scope.readable()?;
    let named = refusals::large_pair(&host.layouts, key, value, &task.limits);
    Ok(
        match named.filter(|_| task.cluster_version >= VERSION_TABLES) {
            Some(named) => named,
            None if key.len() as u64 > task.limits.key_bytes_max => OverLimit::Key.into(),
            None => OverLimit::Value.into(),
        },
    )
}

/// The plugin's tables, if it may change them only through the import `tables`. A migration lays out rows itself.
fn protected_tables(host: &HostState) -> Option<&Arc<Layouts>> {
    let task = host.scope.task.as_ref().filter(|_| host.has_host_tables)?;
    (task.cluster_version >= VERSION_PROTECTED_ROWS && !task.migrating).then_some(&host.layouts)
}

/// The plugin's tables, if any key of the selected database has moved.
fn layouts_if_moved(store: &Store<'_>) -> Option<Arc<Layouts>> {
    let HostState { scope, layouts, .. } = store.data();
    let database = scope.task.as_ref()?.databases.get();
    (!database.moved.is_empty()).then(|| Arc::clone(layouts))
}

/// Gives `visit` the existing rows of a range, in order, until it has enough. Each costs fuel before it is given, and so
/// does each removed row that is a step of the scan.
fn visit_rows(
    scope: &Scope,
    layouts: Option<&Layouts>,
    range: &Range,
    meter: &mut Meter,
    mut visit: impl FnMut(Key, Row) -> ControlFlow<()>,
) -> wasmtime::Result<()> {
    let mut left = match range.limit {
        0 => u32::MAX,
        limit => limit,
    };
    let mut visit = |key, row| {
        visit(key, row)?;
        left -= 1;
        if left == 0 {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    let (database, end) = (scope.readable()?.0.databases.get(), range.end.as_deref());
    let Some(layouts) = layouts else {
        let stored = stored_range(database.space, &range.start, end);
        return visit_stored(scope, range, &stored, meter, &mut visit).map(drop);
    };
    let mut ranges = database.ranges(layouts, &range.start, end);
    meter.take(ROW_FUEL * ranges.len().saturating_sub(1) as u64)?;
    if range.reverse {
        ranges.reverse();
    }
    for stored in &ranges {
        if visit_stored(scope, range, stored, meter, &mut visit)?.is_break() {
            break;
        }
    }
    Ok(())
}

/// As [`visit_rows`], for the part of a range that one key space has.
fn visit_stored(
    scope: &Scope,
    range: &Range,
    (start, end): &StoredRange,
    meter: &mut Meter,
    visit: &mut impl FnMut(Key, Row) -> ControlFlow<()>,
) -> wasmtime::Result<ControlFlow<()>> {
    let (task, writes) = scope.readable()?;
    let span = Span {
        reverse: range.reverse,
        keys_only: range.keys_only,
        ..task.span(start, end)
    };
    let mut rows = task.layers.scan(writes, span)?;
    while let Some(step) = rows.step() {
        let (key, row) = match step? {
            Step::Row(key, row) => (key, row),
            Step::Removed => {
                meter.take(REMOVED_FUEL)?;
                continue;
            }
        };
        // Rows in memory have their values at hand even where only keys are asked for.
        let value_bytes = if range.keys_only { 0 } else { row.value.len() };
        meter.take(ROW_FUEL + (key.len() + value_bytes) as u64)?;
        scope.rows_read.set(scope.rows_read.get() + 1);
        if visit(key, row).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn scan(
    scope: &Scope,
    layouts: Option<&Layouts>,
    range: &Range,
    meter: &mut Meter,
) -> wasmtime::Result<Vec<u8>> {
    let prefix = space_prefix(scope.readable()?.0.databases.get().space).len();
    let mut buffer = Vec::new();
    visit_rows(scope, layouts, range, meter, |key, row| {
        let key = &key[prefix..];
        let value_bytes = if range.keys_only {
            0
        } else {
            4 + row.value.len()
        };
        if !buffer.is_empty() && buffer.len() + 4 + key.len() + value_bytes > SCAN_BUFFER_BYTES {
            return ControlFlow::Break(());
        }
        pack(&mut buffer, key);
        if !range.keys_only {
            pack(&mut buffer, &row.value);
        }
        ControlFlow::Continue(())
    })?;
    Ok(buffer)
}

fn delete_range(
    scope: &mut Scope,
    layouts: Option<&Layouts>,
    protected: Option<&Layouts>,
    range: Range,
    meter: &mut Meter,
) -> wasmtime::Result<u64> {
    scope.writable()?;
    let range = Range {
        reverse: false,
        keys_only: true,
        ..range
    };
    let mut keys = Vec::new();
    visit_rows(scope, layouts, &range, meter, |key, _| {
        keys.push(key);
        ControlFlow::Continue(())
    })?;
    let removed = keys.len() as u64;
    // If all rows, index entries and totals go together, they still agree.
    let empties_tables = *range.start <= [ROW_TAG][..]
        && (range.end.as_ref()).is_none_or(|end| end.first() > Some(&SEQUENCE_TAG))
        && (range.limit == 0 || removed < range.limit.into());
    if let Some(tables) = protected.filter(|_| !empties_tables) {
        for key in &keys {
            refusals::check_plain_key(tables, &key[space_prefix(0).len()..])?;
        }
    }
    scope.writes.extend(keys.into_iter().map(|key| (key, None)));
    Ok(removed)
}
