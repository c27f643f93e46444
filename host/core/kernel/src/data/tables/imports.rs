//! The imports `wit/tables.wit`, `wit/relations.wit` and `wit/queries.wit`: rows, indexes, sequences, references and declared queries.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use hostd_protocol::Access::{self, Read, Write};
use hostd_protocol::rows::write::STILL_REFERENCED;
use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::Layout;
use hostd_store::{Value, space_prefix};
use wasmtime::component::{ComponentType, Lift, WasmList};

use crate::data::tables::{Mode, Stop, Tables};
use crate::sandbox::errors::{out_of_fuel, trapped};
use crate::sandbox::host::{Fuel as _, HostState, Interface, Store, charge, outside};
use crate::sandbox::read_memory::Charge;
use crate::sandbox::shared_buffer::SharedBuffer;

/// Fuel of a call, on top of the bytes that it hands over and of its work. Fixed by the cluster version.
const CALL_FUEL: usize = 200;

type Bytes = WasmList<u8>;
/// Table, index, conditions, fields, position or cursor, and limit.
type Query = (u32, u32, Bytes, Bytes, Bytes, u32);

#[derive(Clone, Copy, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
enum WriteMode {
    #[component(name = "insert")]
    Insert,
    #[component(name = "put")]
    Put,
    #[component(name = "replace")]
    Replace,
}

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    add_reads(interface)?;
    add_queries(interface)?;
    add_writes(interface)
}

/// Links `wit/relations.wit`.
pub(crate) fn add_relations(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("require", |mut store, (): ()| charge(&mut store, 0))?;
    interface.func_wrap("sum", |mut store, query: (u32, u32, Bytes, Bytes)| {
        let (table, index, conditions, field) = query;
        let lists = [conditions, field];
        run(&mut store, Read, table, lists, |tables, table, lists| {
            let ([conditions, field], mut sum) = (lists, Vec::new());
            let selection = tables.select(table, index, conditions, &[])?;
            hostd_schema::push_integer(tables.sum(&selection, field)?, &mut sum);
            Ok(sum)
        })
    })
}

/// Links `wit/queries.wit`.
pub(crate) fn add_declared_queries(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("run", |mut store, (id, arguments): (u32, Bytes)| {
        charge(&mut store, CALL_FUEL + arguments.len())?;
        List::fetch(&[arguments], &mut store);
        let mut usage = hostd_query::Usage { fuel: store.fuel_left(), rows_read: 0 };
        let HostState { scope, queries, scratch, .. } = store.data_mut();
        let task = scope.task.as_deref().ok_or_else(outside)?;
        let query = queries.by_id(id);
        let query = query.ok_or_else(|| trapped("the plugin used a query that its schema does not list; add it to the plugin's `queries`"))?;
        let (follows_deletion, on_read) = (scratch.premature.has_deletion(), scratch.premature.declared_query());
        let (memory, cursor) = (RefCell::new(Charge::default()), Cell::new(None));
        let on_cursor = |made| cursor.set(Some(made));
        let state = hostd_query::State {
            layers: &task.layers,
            writes: &scope.writes,
            space_of: &|table| space_prefix(task.databases.get().space_of(table)),
            on_read: follows_deletion.then_some(&on_read),
            on_cursor: task.reads_whole_rows.then_some(&on_cursor),
            references_hold: scope.writes.is_empty() && !task.migrating,
            reads_rows: task.reads_whole_rows,
            // The plugin needs the other half for its copy of the result.
            memory_bytes_max: task.limits.memory_bytes_max as usize / 2,
            reserve: &|bytes| memory.borrow_mut().grow(bytes),
            // A reply counts each value with more bytes than its encoding has.
            page_bytes_max: task.limits.reply_bytes_max as usize / 8,
        };
        let result = query.run(&scope.buffer, &state, &mut usage);
        drop(on_read);
        scratch.rows_read += usage.rows_read;
        scratch.cursors.extend(cursor.take());
        store.set_fuel_left(usage.fuel);
        Ok((result.map_err(|stop| ends_command(stop.into()))?,))
    })
}

fn add_reads(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap(
        "get",
        |mut store, (table, key, fields): (u32, Bytes, Bytes)| {
            let row = get(&mut store, table, [key, fields])?;
            Ok((row.map(Arc::<[u8]>::from),))
        },
    )?;
    interface.func_wrap(
        "get-in-buffer",
        |mut store, (table, key, fields): (u32, u32, u32)| {
            let row = get(&mut store, table, [key, fields])?;
            Ok((store.data_mut().shared.put_result(row.as_deref())?,))
        },
    )?;
    interface.func_wrap("take-overflow", |mut store, (): ()| {
        charge(&mut store, 0)?;
        Ok((std::mem::take(&mut store.data_mut().shared.overflow),))
    })?;
    interface.func_wrap(
        "get-many",
        |mut store, (table, keys, fields): (u32, Bytes, Bytes)| {
            run(
                &mut store,
                Read,
                table,
                [keys, fields],
                |tables, table, [mut keys, fields]| {
                    let mut rows = tables.packer(table, fields)?;
                    let mut ahead = keys;
                    tables.prefetch(table, std::iter::from_fn(|| unpack(&mut ahead)));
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
    interface.func_wrap("contains", |mut store, (table, key): (u32, Bytes)| {
        run(&mut store, Read, table, [key], |tables, table, [key]| {
            let key = tables.key(table, key)?;
            Ok(tables.get(&key)?.is_some())
        })
    })?;
    interface.func_wrap("key-text", |mut store, (table, key): (u32, Bytes)| {
        charge(&mut store, 16 * key.len())?;
        run(&mut store, Read, table, [key], |tables, table, [key]| {
            let key = tables.key(table, key)?;
            Ok(table.key_text(tables.primary_key(table, &key)))
        })
    })?;
    interface.func_wrap("state-key", |mut store, (table, row): (u32, Bytes)| {
        run(&mut store, Read, table, [row], |tables, table, [row]| {
            Ok(tables.key_of(table, row)?[tables.space.len()..].to_vec())
        })
    })
}

fn add_queries(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("query", |mut store, query: Query| {
        let (table, index, conditions, fields, position, limit) = query;
        let lists = [conditions, fields, position];
        let can_write = (store.data().scope.readable()).is_ok_and(|it| it.0.access == Write);
        let can_write = can_write.then_some(table);
        run(&mut store, Read, table, lists, |tables, table, lists| {
            let [conditions, fields, position] = lists;
            let selection = tables.select(table, index, conditions, position)?;
            tables.query(&selection, fields, limit, can_write)
        })
    })?;
    interface.func_wrap("page", |mut store, query: Query| {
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
        |mut store, query: (u32, u32, Bytes, Bytes, u32)| {
            let (table, index, conditions, position, limit) = query;
            let lists = [conditions, position];
            run(&mut store, Read, table, lists, |tables, table, lists| {
                let [conditions, position] = lists;
                let selection = tables.select(table, index, conditions, position)?;
                tables.count(&selection, limit)
            })
        },
    )?;
    interface.func_wrap("is-cursor", |mut store, (text,): (Bytes,)| {
        charge(&mut store, 8 * text.len())?;
        Ok((hostd_schema::is_cursor(text.as_le_slice(&store)),))
    })
}

fn add_writes(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    for (name, mode) in [("insert", WriteMode::Insert), ("put", WriteMode::Put)] {
        interface.func_wrap(name, move |mut store, (table, row): (u32, Bytes)| {
            Ok((write(&mut store, table, mode, [row])?,))
        })?;
    }
    interface.func_wrap(
        "replace",
        |mut store, (table, key, row): (u32, Bytes, Bytes)| {
            Ok((write(&mut store, table, WriteMode::Replace, [key, row])?,))
        },
    )?;
    interface.func_wrap(
        "write-in-buffer",
        |mut store, (table, mode, key, row): (u32, WriteMode, u32, u32)| {
            let duplicate = write(&mut store, table, mode, [key, row])?;
            let message = duplicate.as_ref().map(String::as_bytes);
            Ok((store.data_mut().shared.put_result(message)?,))
        },
    )?;
    interface.func_wrap("delete", |mut store, (table, key): (u32, Bytes)| {
        run(&mut store, Write, table, [key], |tables, table, [key]| {
            let key = tables.key(table, key)?;
            Ok(tables
                .delete_for_plugin(table, &key)?
                .map(Arc::<[u8]>::from))
        })
    })?;
    interface.func_wrap("next-id", |mut store, (table,): (u32,)| {
        run::<_, Bytes, 0>(&mut store, Write, table, [], |tables, table, []| {
            Ok(tables.next_id(table)? as u64)
        })
    })
}

/// Ends a call that has succeeded: adds its cascades to its writes, and rejects it if those would leave an orphan.
pub(crate) fn follow_references(mut store: Store<'_>) -> wasmtime::Result<Result<(), Rejection>> {
    let fuel = store.fuel_left();
    let HostState {
        scope,
        layouts,
        scratch,
        ..
    } = store.data_mut();
    // A migration's rows are checked when all are written.
    let Some(task) =
        (scope.task.as_deref_mut()).filter(|it| !it.migrating && !scope.writes.is_empty())
    else {
        return Ok(Ok(()));
    };
    let mut tables = Tables {
        space: [0; 5],
        layers: &mut task.layers,
        writes: &mut scope.writes,
        limits: &task.limits,
        fuel,
        scratch,
    };
    let followed = task.databases.all.iter().try_for_each(|database| {
        let space_of = |table: &Layout| database.table_space(table);
        tables.enforce_references(layouts, &space_of)
    });
    let fuel = tables.fuel;
    let judged = (scratch.mistake.take()).map_or(Ok(()), |it| scope.mistake(&it));
    let hides_keys = scratch.hides_keys;
    store.set_fuel_left(fuel);
    match followed {
        Ok(()) => Ok(judged),
        // A missing row is one that the command has named. The others here belong to anybody.
        Err(Stop::Refused(Rejection {
            code: RejectionCode::Rejected(code),
            ..
        })) if hides_keys && [STILL_REFERENCED, "duplicate"].contains(&&*code) => {
            let message = "a row must stay, because other rows refer to it";
            Ok(Err(Rejection::new(RejectionCode::Rejected(code), message)))
        }
        Err(Stop::Refused(rejection)) => Ok(Err(rejection)),
        Err(stop) => Err(ends_command(stop)),
    }
}

/// Reads a row. The lists are its key and the wanted fields.
#[inline]
fn get(
    store: &mut Store<'_>,
    table: u32,
    lists: [impl List; 2],
) -> wasmtime::Result<Option<Value>> {
    // Key and row are large, and would be copied with each `Result` around them.
    let (mut row, mut used) = (None, None);
    let is_sampled = store.data().scope.used_keys.is_some();
    run(store, Read, table, lists, |tables, table, [key, fields]| {
        let key = tables.key(table, key)?;
        row = tables.get(&key)?;
        if row.is_some() && !fields.is_empty() {
            let mut packer = tables.packer(table, fields)?;
            packer.push(row.as_deref(), &mut tables.fuel)?;
            row = Some(packer.bytes[4..].into());
        }
        if is_sampled {
            used = Some(key);
        }
        Ok(())
    })?;
    if let Some(key) = &used {
        store.data_mut().scope.note_used(key);
    }
    Ok(row)
}

/// Writes the row in the last list. To replace one, the first list has its key. Returns the message for a duplicate, the one
/// failure after which the plugin goes on.
#[inline]
fn write<const N: usize>(
    store: &mut Store<'_>,
    table: u32,
    mode: WriteMode,
    lists: [impl List; N],
) -> wasmtime::Result<Option<String>> {
    let (mut duplicate, mut used) = (None, None);
    let is_sampled = store.data().scope.used_keys.is_some();
    run(store, Write, table, lists, |tables, table, lists| {
        let mode = match mode {
            WriteMode::Insert => Mode::Insert,
            WriteMode::Put => Mode::Put,
            WriteMode::Replace => Mode::Replace(&tables.key(table, lists[0])?),
        };
        match tables.write(table, lists[N - 1], mode) {
            Ok(key) if is_sampled => used = Some(key),
            Ok(_) => {}
            Err(Stop::Duplicate(message)) => duplicate = Some(message),
            Err(stop) => return Err(stop),
        }
        Ok(())
    })?;
    if let Some(key) = &used {
        store.data_mut().scope.note_used(key);
    }
    Ok(duplicate)
}

fn unpack<'a>(packed: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = packed.split_first_chunk()?;
    *packed = rest;
    packed.split_off(..u32::from_le_bytes(*length) as usize)
}

/// Bytes that a plugin hands over: a list in its memory, or the size of the next part of its shared buffer.
trait List: Sized {
    fn size(&self) -> usize;

    /// Makes the bytes readable together with the command's data.
    fn fetch<const N: usize>(lists: &[Self; N], store: &mut Store<'_>);

    fn read<'a, const N: usize>(
        lists: [Self; N],
        copy: &'a [u8],
        shared: &'a mut SharedBuffer,
    ) -> Result<[&'a [u8]; N], Rejection>;
}

impl List for Bytes {
    fn size(&self) -> usize {
        self.len()
    }

    fn fetch<const N: usize>(lists: &[Self; N], store: &mut Store<'_>) {
        let mut copy = std::mem::take(&mut store.data_mut().scope.buffer);
        copy.clear();
        // Finding the memory costs as much as copying a row.
        for list in lists.iter().filter(|list| list.len() > 0) {
            copy.extend_from_slice(list.as_le_slice(&*store));
        }
        store.data_mut().scope.buffer = copy;
    }

    fn read<'a, const N: usize>(
        lists: [Self; N],
        mut copy: &'a [u8],
        _: &'a mut SharedBuffer,
    ) -> Result<[&'a [u8]; N], Rejection> {
        Ok(lists.map(|list| copy.split_off(..list.len()).expect("it was fetched")))
    }
}

impl List for u32 {
    fn size(&self) -> usize {
        *self as usize
    }

    fn fetch<const N: usize>(_: &[Self; N], _: &mut Store<'_>) {}

    fn read<'a, const N: usize>(
        sizes: [Self; N],
        _: &'a [u8],
        shared: &'a mut SharedBuffer,
    ) -> Result<[&'a [u8]; N], Rejection> {
        shared.read(sizes)
    }
}

/// Does the work of a call with the command's fuel.
#[inline]
fn run<T, L: List, const N: usize>(
    store: &mut Store<'_>,
    access: Access,
    table: u32,
    lists: [L; N],
    work: impl FnOnce(&mut Tables<'_>, &Layout, [&[u8]; N]) -> Result<T, Stop>,
) -> wasmtime::Result<(T,)> {
    let price = CALL_FUEL + lists.iter().map(L::size).sum::<usize>();
    let Some(fuel) = store.fuel_left().checked_sub(price as u64) else {
        store.set_fuel_left(0);
        return Err(out_of_fuel().into());
    };
    L::fetch(&lists, store);
    let HostState {
        scope,
        layouts,
        scratch,
        shared,
        ..
    } = store.data_mut();
    if access == Write {
        scope.writable()?;
        scratch.notes_writes = scratch.loops.has(table);
    }
    let lists = L::read(lists, &scope.buffer, shared)?;
    let task = scope.task.as_deref_mut().ok_or_else(outside)?;
    let table = layouts
        .by_id(table)
        .ok_or_else(|| trapped("the plugin used a table that its schema does not list"))?;
    scratch.must_read_rows = task.reads_whole_rows;
    let mut tables = Tables {
        space: task.databases.get().table_space(table),
        layers: &mut task.layers,
        writes: &mut scope.writes,
        limits: &task.limits,
        fuel,
        scratch,
    };
    let result = work(&mut tables, table, lists);
    let fuel = tables.fuel;
    let judged = (scratch.danger.take()).map_or(Ok(()), |it| scope.danger(&it));
    let judged = judged.and((scratch.mistake.take()).map_or(Ok(()), |it| scope.mistake(&it)));
    store.set_fuel_left(fuel);
    let result = result.map_err(ends_command)?;
    judged?;
    Ok((result,))
}

#[cold]
fn ends_command(stop: Stop) -> wasmtime::Error {
    match stop {
        Stop::Duplicate(message) => {
            Rejection::new(RejectionCode::Rejected("duplicate".into()), message).into()
        }
        Stop::Refused(rejection) => rejection.into(),
        Stop::OutOfFuel => out_of_fuel().into(),
        Stop::Fault(fault) => fault.into(),
    }
}
