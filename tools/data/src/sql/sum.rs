//! The exact sum of decimals, as an aggregate and over windows.
#![expect(
    unsafe_code,
    reason = "SQLite's callbacks take pointers; each use says why it is sound"
)]

use std::ffi::c_int;

use rusqlite::ffi::{self, sqlite3_context, sqlite3_value};
use rusqlite::{Connection, Error, Result};

use super::decimal::Decimal;
use super::exact::{NO_NUMBER, OVERFLOW};

/// It is packed, because SQLite aligns its memory to only 8 bytes. All zeros are the sum of no rows.
#[repr(C, packed)]
struct Sum {
    total: Decimal,
    rows: i64,
}

impl Sum {
    /// `sign` is -1 for a row that leaves the window.
    fn add(&mut self, blob: &[u8], sign: i64) -> Result<(), &'static str> {
        let apply = if sign < 0 {
            i128::checked_sub
        } else {
            i128::checked_add
        };
        let number = Decimal::decode(blob).ok_or(NO_NUMBER)?;
        self.total = self.total.aligned(number, apply).ok_or(OVERFLOW)?;
        self.rows += sign;
        Ok(())
    }
}

pub(super) fn register(connection: &Connection) -> Result<()> {
    // SAFETY: the connection is open, SQLite copies the name, and the callbacks need no data.
    let code = unsafe {
        ffi::sqlite3_create_window_function(
            connection.handle(),
            c"hostd_sum".as_ptr(),
            1,
            ffi::SQLITE_UTF8 | ffi::SQLITE_DETERMINISTIC,
            std::ptr::null_mut(),
            Some(step::<1>),
            Some(value),
            Some(value),
            Some(step::<-1>),
            None,
        )
    };
    if code != ffi::SQLITE_OK {
        return Err(Error::SqliteFailure(ffi::Error::new(code), None));
    }
    Ok(())
}

unsafe extern "C" fn step<const SIGN: i64>(
    call: *mut sqlite3_context,
    _: c_int,
    arguments: *mut *mut sqlite3_value,
) {
    // SAFETY: SQLite passes one argument, whose bytes stay as they are during the call. The aggregate's memory begins as zeros,
    // and nothing else uses it meanwhile. SQLite copies the text of an error.
    unsafe {
        if ffi::sqlite3_value_type(*arguments) == ffi::SQLITE_NULL {
            return;
        }
        let sum = ffi::sqlite3_aggregate_context(call, size_of::<Sum>() as c_int);
        let Some(sum) = sum.cast::<Sum>().as_mut() else {
            return ffi::sqlite3_result_error_nomem(call);
        };
        let start = ffi::sqlite3_value_blob(*arguments);
        let blob = std::ptr::slice_from_raw_parts(
            start.cast::<u8>(),
            ffi::sqlite3_value_bytes(*arguments) as usize,
        );
        if let Err(problem) = sum.add(blob.as_ref().unwrap_or_default(), SIGN) {
            ffi::sqlite3_result_error(call, problem.as_ptr().cast(), problem.len() as c_int);
        }
    }
}

/// Without a row, the result stays NULL.
unsafe extern "C" fn value(call: *mut sqlite3_context) {
    // SAFETY: the aggregate has the memory that `step` has asked for, or none. SQLite copies the blob.
    unsafe {
        let sum = ffi::sqlite3_aggregate_context(call, 0)
            .cast::<Sum>()
            .as_ref();
        if let Some(blob) = sum.filter(|it| it.rows > 0).map(|it| it.total.encode()) {
            ffi::sqlite3_result_blob(
                call,
                blob.as_ptr().cast(),
                blob.len() as c_int,
                ffi::SQLITE_TRANSIENT(),
            );
        }
    }
}
