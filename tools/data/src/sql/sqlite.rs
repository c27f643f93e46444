//! What SQLite calls back: the virtual tables, and the collation of timestamps.
#![expect(
    unsafe_code,
    reason = "SQLite's callbacks take pointers; each use says why it is sound"
)]

use std::borrow::Cow;
use std::cell::RefCell;
use std::ffi::{CStr, CString, c_int, c_void};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use rusqlite::fallible_streaming_iterator::FallibleStreamingIterator as _;
use rusqlite::types::ValueRef;
use rusqlite::vtab::{
    Context, CreateVTab, Filters, IndexInfo, Module, VTab, VTabConnection, VTabCursor, VTabKind,
};
use rusqlite::{Connection, Error, Result, ffi};

use super::cursor::{Access, Cursor};
use super::plan::Term;
use super::ranges::{Condition, Operator, RANGES_MAX};
use super::table::{Shared, Table};
use super::values::{self, INSTANT};
use crate::DataError;

/// After this, `USING hostd(N)` makes a virtual table of the source's table with that position.
pub(super) fn register(connection: &Connection, shared: &Arc<Shared>) -> Result<()> {
    const MODULE: Module<VirtualTable> = Module::read_only_module().without_rowid();
    let name = CString::new(INSTANT)?;
    // SAFETY: the connection is open, SQLite copies the name, and the callback needs no data.
    let code = unsafe {
        let (handle, data) = (connection.handle(), std::ptr::null_mut());
        ffi::sqlite3_create_collation_v2(
            handle,
            name.as_ptr(),
            ffi::SQLITE_UTF8,
            data,
            Some(collate),
            None,
        )
    };
    if code != ffi::SQLITE_OK {
        return Err(Error::SqliteFailure(ffi::Error::new(code), None));
    }
    connection.create_module("hostd", &MODULE, Some(AssertUnwindSafe(Arc::clone(shared))))
}

unsafe extern "C" fn collate(
    _: *mut c_void,
    one_bytes: c_int,
    one: *const c_void,
    other_bytes: c_int,
    other: *const c_void,
) -> c_int {
    let [one, other] = [(one, one_bytes), (other, other_bytes)].map(|(text, bytes)| match bytes {
        ..=0 => &[][..],
        // SAFETY: SQLite passes so many bytes, which stay as they are during the call.
        _ => unsafe { std::slice::from_raw_parts(text.cast(), bytes as usize) },
    });
    values::compare_instants(one, other) as c_int
}

#[repr(C)]
struct VirtualTable {
    base: ffi::sqlite3_vtab,
    table: Table,
    /// Each plan that SQLite has weighed, by its `idxNum`.
    accesses: RefCell<Vec<Access>>,
}

// SAFETY: only SQLite uses the pointers in `base`, on the thread that has the connection. The other fields are `Send`.
unsafe impl Send for VirtualTable {}

impl VirtualTable {
    #[cold]
    fn fail(&self, error: DataError) -> Error {
        self.table.shared.report().error = Some(error);
        Error::ModuleError("a table cannot be read".into())
    }

    fn condition(&self, term: Term, arguments: &Filters<'_>, number: usize) -> Result<Condition> {
        let Term {
            column, operator, ..
        } = term;
        let mut places = Some(Vec::new());
        let mut add = |value: ValueRef<'_>| {
            if value != ValueRef::Null || matches!(operator, Operator::Is | Operator::IsNull) {
                match (&mut places, self.table.place(column, value)) {
                    (Some(places), Some(place)) if places.len() < RANGES_MAX => places.push(place),
                    _ => places = None,
                }
            }
        };
        match operator {
            Operator::IsNull => add(ValueRef::Null),
            Operator::In => {
                let mut values = arguments.in_values(number)?;
                while let Some(value) = values.next()? {
                    add(value.get_raw());
                }
            }
            _ => add(arguments[number].get_raw()),
        }
        Ok(Condition {
            column,
            operator,
            places,
        })
    }
}

// SAFETY: the type is `repr(C)`, and begins with `sqlite3_vtab`.
unsafe impl VTab for VirtualTable {
    type Aux = AssertUnwindSafe<Arc<Shared>>;
    type Cursor<'a> = VirtualCursor<'a>;

    fn connect(
        _: &mut VTabConnection,
        shared: Option<&Self::Aux>,
        _: &str,
        _: &str,
        _: &str,
        arguments: &[&str],
    ) -> Result<(Cow<'static, CStr>, Self)> {
        let table = shared.and_then(|shared| {
            let number: usize = arguments.last()?.parse().ok()?;
            Some(Table::new(shared, shared.source.all_tables().get(number)?))
        });
        let table = table.ok_or(Error::InvalidQuery)?;
        let declaration = CString::new(table.declaration())?;
        let table = Self {
            base: ffi::sqlite3_vtab::default(),
            accesses: RefCell::default(),
            table,
        };
        Ok((declaration.into(), table))
    }

    fn best_index(&self, info: &mut IndexInfo) -> Result<bool> {
        let plan = self.table.plan(info).map_err(|error| self.fail(error))?;
        let mut accesses = self.accesses.borrow_mut();
        info.set_idx_num(accesses.len() as c_int);
        info.set_idx_str(
            &self
                .table
                .access(plan.path.order, !plan.path.narrowed.is_empty()),
        )?;
        accesses.push(Access::new(plan));
        Ok(true)
    }

    fn open(&self) -> Result<VirtualCursor<'_>> {
        Ok(VirtualCursor {
            base: ffi::sqlite3_vtab_cursor::default(),
            owner: self,
            rows: Cursor::new(&self.table),
        })
    }
}

impl CreateVTab for VirtualTable {
    const KIND: VTabKind = VTabKind::Default;
}

#[repr(C)]
struct VirtualCursor<'a> {
    base: ffi::sqlite3_vtab_cursor,
    owner: &'a VirtualTable,
    rows: Cursor<'a>,
}

// SAFETY: the type is `repr(C)`, and begins with `sqlite3_vtab_cursor`.
unsafe impl VTabCursor for VirtualCursor<'_> {
    fn filter(&mut self, plan: c_int, _: Option<&CStr>, arguments: &Filters<'_>) -> Result<()> {
        let access = &mut self.owner.accesses.borrow_mut()[plan as usize];
        let terms = access.plan.terms.iter().enumerate();
        let conditions = terms.map(|(number, term)| self.owner.condition(*term, arguments, number));
        let conditions = conditions.collect::<Result<Vec<_>>>()?;
        self.rows
            .begin(access, &conditions)
            .map_err(|error| self.owner.fail(error))
    }

    fn next(&mut self) -> Result<()> {
        self.rows.advance().map_err(|error| self.owner.fail(error))
    }

    fn eof(&self) -> bool {
        self.rows.has_ended()
    }

    fn column(&self, context: &mut Context, column: c_int) -> Result<()> {
        let column = column as usize;
        let cell = self
            .rows
            .cell(column)
            .map_err(|error| self.owner.fail(error))?;
        values::to_sql(&self.owner.table.columns[column], &cell, |value| {
            context.set_result(value)
        })
    }

    fn rowid(&self) -> Result<i64> {
        Err(Error::InvalidQuery)
    }
}
