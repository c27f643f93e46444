//! Stores scripts for EVALSHA, and libraries of functions. They are the same in all databases.
//!
//! | row | holds |
//! |---|---|
//! | `ss` SHA-1 | a script |
//! | `sc` SHA-1 | compiled code of state version 4, which is only removed |
//! | `sl` name | a library |
//! | `sf` name | the name of the library that has this function |

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use hostd_sdk::prelude::*;
use hostd_sdk::state::KeyRange;

use super::compiled::{SCRIPTS, Script};
use crate::errors;
use crate::store::{SCRIPT, common};

const TEXT: u8 = b's';
const COMPILED: u8 = b'c';
const LIBRARY: u8 = b'l';
const FUNCTION: u8 = b'f';

thread_local! {
    /// The time of the last command that has stored a script.
    static STORED_AT: Cell<Option<Time>> = const { Cell::new(None) };
}

fn row(part: u8, name: &str) -> Vec<u8> {
    [&[SCRIPT, part], name.as_bytes()].concat()
}

fn get(view: &View, part: u8, name: &str) -> Option<Vec<u8>> {
    common(view, || view.state().get(row(part, name)))
}

fn remove_parts(ctx: &Context, parts: [u8; 2]) {
    for part in parts {
        common(ctx, || {
            ctx.state().delete_range(KeyRange::prefix([SCRIPT, part]))
        });
    }
}

/// Compiles a script, and keeps it unless it is there.
pub(super) fn keep(ctx: &Context, text: &[u8]) -> Result<Rc<Script>> {
    let script = SCRIPTS.compile(text)?;
    if SCRIPTS.stored(script.sha1.as_bytes()).is_none() {
        let row = row(TEXT, &script.sha1);
        common(ctx, || {
            if ctx.state().contains(&row) {
                note_found(ctx, &script);
            } else {
                ctx.state().put(&row, text);
                STORED_AT.set(Some(ctx.now()));
            }
        });
    }
    Ok(script)
}

/// A kept script, by its SHA-1 in any case. Only for write commands: other instances do not see `SCRIPT FLUSH`.
#[inline]
pub(super) fn script(ctx: &Context, sha1: &[u8]) -> Result<Rc<Script>> {
    if let Some(script) = SCRIPTS.stored(sha1) {
        return Ok(script);
    }
    let script = SCRIPTS.compile(&text(ctx, sha1)?)?;
    note_found(ctx, &script);
    Ok(script)
}

/// Saves later commands the read of a script that is in the state. If this command has stored one, it may still fail: it can
/// be a call by another plugin.
fn note_found(ctx: &Context, script: &Rc<Script>) {
    if STORED_AT.get() != Some(ctx.now()) {
        SCRIPTS.note_stored(script);
    }
}

/// The text of a script, by its SHA-1 in any case.
pub(super) fn text(view: &View, sha1: &[u8]) -> Result<Vec<u8>> {
    let mut row = [&[SCRIPT, TEXT], sha1].concat();
    let get = |row: &[u8]| common(view, || view.state().get(row));
    // Nearly all clients send lowercase.
    let text = get(&row).or_else(|| {
        row.make_ascii_lowercase();
        get(&row)
    });
    text.ok_or_else(errors::no_such_script)
}

/// Removes all scripts. Nothing else may remove one: `compiled` remembers which are stored.
pub(super) fn clear(ctx: &Context) {
    remove_parts(ctx, [TEXT, COMPILED]);
    SCRIPTS.clear();
}

/// The code of a library.
pub(super) fn library(view: &View, name: &str) -> Option<Vec<u8>> {
    get(view, LIBRARY, name)
}

/// A function's name as it was registered, and the name of its library. `name` can have any letter case. If several
/// functions differ only in that, the one with exactly this name is preferred.
pub(super) fn function(view: &View, name: &str) -> Option<(String, String)> {
    let (function, library) = match get(view, FUNCTION, name) {
        Some(library) => (name.to_owned(), library),
        None => named_rows(view, FUNCTION)
            .into_iter()
            .find(|(function, _)| function.eq_ignore_ascii_case(name))?,
    };
    Some((function, String::from_utf8(library).ok()?))
}

/// The first of these names that a function has already, in any letter case.
pub(super) fn first_taken<'a>(view: &View, names: &'a [String]) -> Option<&'a String> {
    let taken = named_rows(view, FUNCTION).into_iter();
    let taken: BTreeSet<_> = taken.map(|(name, _)| name.to_ascii_lowercase()).collect();
    names
        .iter()
        .find(|name| taken.contains(&name.to_ascii_lowercase()))
}

/// All libraries, by name.
pub(super) fn libraries(view: &View) -> Vec<(String, Vec<u8>)> {
    named_rows(view, LIBRARY)
}

fn named_rows(view: &View, part: u8) -> Vec<(String, Vec<u8>)> {
    let rows = view.state().scan(KeyRange::prefix([SCRIPT, part]));
    let name = |row: &[u8]| String::from_utf8_lossy(&row[2..]).into_owned();
    common(view, || {
        rows.map(|(row, value)| (name(&row), value)).collect()
    })
}

/// Keeps a library with the names of its functions.
pub(super) fn keep_library(ctx: &Context, name: &str, code: &[u8], functions: &[String]) {
    common(ctx, || {
        ctx.state().put(row(LIBRARY, name), code);
        for function in functions {
            ctx.state().put(row(FUNCTION, function), name);
        }
    });
}

/// Removes a library and its functions. Returns whether there was one.
pub(super) fn remove_library(ctx: &Context, name: &str) -> bool {
    if library(ctx, name).is_none() {
        return false;
    }
    common(ctx, || {
        ctx.state().delete(row(LIBRARY, name));
        let functions = ctx.state().scan(KeyRange::prefix([SCRIPT, FUNCTION]));
        for (row, library) in functions {
            if library == name.as_bytes() {
                ctx.state().delete(row);
            }
        }
    });
    true
}

/// Removes all libraries.
pub(super) fn clear_libraries(ctx: &Context) {
    remove_parts(ctx, [LIBRARY, FUNCTION]);
}
