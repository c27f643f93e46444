//! The import `wit/tables.wit`: rows, indexes and sequences.

use std::sync::Arc;

use hostd_protocol::Access::{self, Read, Write};
use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::Layout;
use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, LinkerInstance, WasmList};

use crate::sandbox::errors::{out_of_fuel, trapped};
use crate::sandbox::host::{HostState, charge, outside};
use crate::store::{Key, space_prefix};
use crate::tables::{Mode, Stop, Tables};

pub(in crate::sandbox) const INTERFACE: &str = "hostd:plugin/tables@0.1.0";

/// Fuel of a call, on top of the bytes that it hands over and of its work. Fixed by the cluster version.
const CALL_FUEL: usize = 200;

type Store<'a> = StoreContextMut<'a, HostState>;
type Bytes = WasmList<u8>;
/// Table, index, conditions, fields, position or cursor, and limit.
type Query = (u32, u32, Bytes, Bytes, Bytes, u32);

pub(super) fn add(linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    let mut interface = linker.instance(INTERFACE)?;
    add_reads(&mut interface)?;
    add_queries(&mut interface)?;
    add_writes(&mut interface)
}

fn add_reads(interface: &mut LinkerInstance<'_, HostState>) -> wasmtime::Result<()> {
    interface.func_wrap(
        "get",
        |mut store: Store<'_>, (table, key, fields): (u32, Bytes, Bytes)| {
            let ((key, row),) = run(
                &mut store,
                Read,
                table,
                [key, fields],
                |tables, table, [key, fields]| {
                    let key = tables.key(table, key)?;
                    let row: Option<Arc<[u8]>> = match tables.get(&key)? {
                        Some(row) if !fields.is_empty() => {
                            let mut packer = tables.packer(table, fields)?;
                            packer.push(Some(&row), &mut tables.fuel)?;
                            Some(packer.bytes[4..].into())
                        }
                        whole => whole.map(Arc::from),
                    };
                    Ok((key, row))
                },
            )?;
            store.data_mut().scope.note_used(&key);
            Ok((row,))
        },
    )?;
    interface.func_wrap(
        "get-many",
        |mut store: Store<'_>, (table, keys, fields): (u32, Bytes, Bytes)| {
            run(
                &mut store,
                Read,
                table,
                [keys, fields],
                |tables, table, [mut keys, fields]| {
                    let mut rows = tables.packer(table, fields)?;
                    while !keys.is_empty() {
                        let key = unpack(&mut keys)
                            .ok_or_else(|| trapped("the plugin's keys are not packed"))?;
                        let key = tables.key(table, key)?;
                        rows.push(tables.get(&key)?.as_deref(), &mut tables.fuel)?;
                    }
                    Ok(rows.bytes)
                },
            )
        },
    )?;
    interface.func_wrap(
        "contains",
        |mut store: Store<'_>, (table, key): (u32, Bytes)| {
            run(&mut store, Read, table, [key], |tables, table, [key]| {
                let key = tables.key(table, key)?;
                Ok(tables.get(&key)?.is_some())
            })
        },
    )?;
    interface.func_wrap(
        "key-text",
        |mut store: Store<'_>, (table, key): (u32, Bytes)| {
            charge(&mut store, 16 * key.len())?;
            run(&mut store, Read, table, [key], |tables, table, [key]| {
                let key = tables.key(table, key)?;
                Ok(table.key_text(tables.primary_key(table, &key)))
            })
        },
    )?;
    interface.func_wrap(
        "state-key",
        |mut store: Store<'_>, (table, row): (u32, Bytes)| {
            run(&mut store, Read, table, [row], |tables, table, [row]| {
                Ok(tables.key_of(table, row)?[tables.space.len()..].to_vec())
            })
        },
    )
}

fn add_queries(interface: &mut LinkerInstance<'_, HostState>) -> wasmtime::Result<()> {
    interface.func_wrap("query", |mut store: Store<'_>, query: Query| {
        let (table, index, conditions, fields, position, limit) = query;
        let lists = [conditions, fields, position];
        run(&mut store, Read, table, lists, |tables, table, lists| {
            let [conditions, fields, position] = lists;
            let selection = tables.select(table, index, conditions, position)?;
            tables.query(&selection, fields, limit)
        })
    })?;
    interface.func_wrap("page", |mut store: Store<'_>, query: Query| {
        let (table, index, conditions, fields, cursor, limit) = query;
        let lists = [conditions, fields, cursor];
        run(&mut store, Read, table, lists, |tables, table, lists| {
            let [conditions, fields, cursor] = lists;
            let selection = tables.select(table, index, conditions, &[])?;
            tables.page(selection, fields, cursor, limit)
        })
    })?;
    interface.func_wrap(
        "count",
        |mut store: Store<'_>, query: (u32, u32, Bytes, Bytes, u32)| {
            let (table, index, conditions, position, limit) = query;
            let lists = [conditions, position];
            run(&mut store, Read, table, lists, |tables, table, lists| {
                let [conditions, position] = lists;
                let selection = tables.select(table, index, conditions, position)?;
                tables.count(&selection, limit)
            })
        },
    )?;
    interface.func_wrap("is-cursor", |mut store: Store<'_>, (text,): (Bytes,)| {
        charge(&mut store, 8 * text.len())?;
        Ok((hostd_schema::is_cursor(text.as_le_slice(&store)),))
    })
}

fn add_writes(interface: &mut LinkerInstance<'_, HostState>) -> wasmtime::Result<()> {
    for (name, mode) in [("insert", Mode::Insert), ("put", Mode::Put)] {
        interface.func_wrap(
            name,
            move |mut store: Store<'_>, (table, row): (u32, Bytes)| {
                let (written,) = run(&mut store, Write, table, [row], |tables, table, [row]| {
                    or_duplicate(tables.write(table, row, mode))
                })?;
                Ok((written
                    .map(|key| store.data_mut().scope.note_used(&key))
                    .err(),))
            },
        )?;
    }
    interface.func_wrap(
        "replace",
        |mut store: Store<'_>, (table, key, row): (u32, Bytes, Bytes)| {
            run(
                &mut store,
                Write,
                table,
                [key, row],
                |tables, table, [key, row]| {
                    let key = tables.key(table, key)?;
                    Ok(or_duplicate(tables.write(table, row, Mode::Replace(&key)))?.err())
                },
            )
        },
    )?;
    interface.func_wrap(
        "delete",
        |mut store: Store<'_>, (table, key): (u32, Bytes)| {
            run(&mut store, Write, table, [key], |tables, table, [key]| {
                let key = tables.key(table, key)?;
                Ok(tables.delete(table, &key)?.map(Arc::<[u8]>::from))
            })
        },
    )?;
    interface.func_wrap("next-id", |mut store: Store<'_>, (table,): (u32,)| {
        run(&mut store, Write, table, [], |tables, table, []| {
            Ok(tables.advance_sequence(table, |last| last.checked_add(1))? as u64)
        })
    })
}

/// A duplicate is the one failure after which the plugin goes on.
fn or_duplicate(written: Result<Key, Stop>) -> Result<Result<Key, String>, Stop> {
    match written {
        Err(Stop::Duplicate(message)) => Ok(Err(message)),
        other => other.map(Ok),
    }
}

fn unpack<'a>(packed: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = packed.split_first_chunk()?;
    *packed = rest;
    packed.split_off(..u32::from_le_bytes(*length) as usize)
}

/// Does the work of a call with the command's fuel. The guest's lists are copied, because its memory cannot be borrowed
/// together with the command's data.
fn run<T, const N: usize>(
    store: &mut Store<'_>,
    access: Access,
    table: u32,
    lists: [Bytes; N],
    work: impl FnOnce(&mut Tables<'_>, &Layout, [&[u8]; N]) -> Result<T, Stop>,
) -> wasmtime::Result<(T,)> {
    let price = CALL_FUEL + lists.iter().map(WasmList::len).sum::<usize>();
    let Some(fuel) = store.get_fuel()?.checked_sub(price as u64) else {
        store.set_fuel(0)?;
        return Err(out_of_fuel().into());
    };
    let mut buffer = std::mem::take(&mut store.data_mut().scope.buffer);
    buffer.clear();
    let ranges = lists.map(|list| {
        let start = buffer.len();
        // Finding the memory costs as much as copying a row.
        if list.len() > 0 {
            buffer.extend_from_slice(list.as_le_slice(&*store));
        }
        start..buffer.len()
    });
    let HostState {
        scope,
        layouts,
        scratch,
        ..
    } = store.data_mut();
    let (task, writes) = match access {
        Write => scope.writable()?,
        Read => (scope.task.as_mut().ok_or_else(outside)?, &mut scope.writes),
    };
    let table = layouts
        .by_id(table)
        .ok_or_else(|| trapped("the plugin used a table that its schema does not list"))?;
    let mut tables = Tables {
        space: space_prefix(task.databases.get().space),
        layers: &mut task.layers,
        writes,
        limits: &task.limits,
        fuel,
        scratch,
    };
    let result = work(&mut tables, table, ranges.map(|range| &buffer[range]));
    let fuel = tables.fuel;
    scope.buffer = buffer;
    store.set_fuel(fuel)?;
    match result {
        Ok(value) => Ok((value,)),
        Err(Stop::Duplicate(message)) => {
            Err(Rejection::new(RejectionCode::Rejected("duplicate".into()), message).into())
        }
        Err(Stop::Refused(rejection)) => Err(rejection.into()),
        Err(Stop::OutOfFuel) => Err(out_of_fuel().into()),
        Err(Stop::Fault(fault)) => Err(fault.into()),
    }
}
