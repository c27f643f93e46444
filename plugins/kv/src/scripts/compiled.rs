//! Keeps compiled scripts in the plugin's memory, from one call to the next.
//!
//! A script is found by its text, which comes from the call or from the state. So nothing here can be out of date, and only
//! fuel depends on it. That is the same on all nodes: one instance runs all writes, and every node replaces it at the same
//! commands.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::thread::LocalKey;

use hostd_lua::{Compiled, Heap, Host, Library, Lua, NativeId, Value, libraries as lua};
use hostd_sdk::prelude::*;

use super::redis::{REDIS, REDIS_IN_LIBRARIES, UNDECLARED};
use super::sha1_hex;

/// The size of the texts of compiled scripts, above which all are dropped. They take about ten times as much memory.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// What a script counts beside its text.
const SCRIPT_BYTES: usize = 128;

/// Where scripts of one kind are compiled and run.
pub(super) struct Engine {
    libraries: [&'static Library; 11],
    /// The name of scripts in error messages.
    chunk: &'static [u8],
    kept: &'static LocalKey<Cell<Option<Box<Kept>>>>,
}

thread_local! {
    static KEPT_SCRIPTS: Cell<Option<Box<Kept>>> = const { Cell::new(None) };
    static KEPT_LIBRARIES: Cell<Option<Box<Kept>>> = const { Cell::new(None) };
}

/// For `EVAL`.
pub(super) static SCRIPTS: Engine = Engine {
    libraries: libraries(&REDIS),
    chunk: b"@user_script",
    kept: &KEPT_SCRIPTS,
};

/// For `FCALL`.
pub(super) static FUNCTIONS: Engine = Engine {
    libraries: libraries(&REDIS_IN_LIBRARIES),
    chunk: b"@user_function",
    kept: &KEPT_LIBRARIES,
};

/// The libraries of scripts, with this one as `redis`.
const fn libraries(redis: &'static Library) -> [&'static Library; 11] {
    [
        &lua::BASE,
        &UNDECLARED,
        redis,
        &lua::BIT,
        &lua::COROUTINE,
        &lua::JSON,
        &lua::MATH,
        &lua::MESSAGES,
        &lua::STRING,
        &lua::STRUCT,
        &lua::TABLE,
    ]
}

struct Kept {
    /// `None` while a script runs.
    heap: Option<Heap>,
    /// The strings `KEYS` and `ARGV`.
    names: [Value; 2],
    scripts: BTreeMap<Box<[u8]>, Rc<(Compiled, String)>>,
    text_bytes: usize,
}

/// A script that is ready to run.
pub(super) struct Loaded<'a> {
    pub(super) function: Value,
    pub(super) sha1: &'a str,
    /// The strings `KEYS` and `ARGV`.
    pub(super) names: [Value; 2],
}

impl Engine {
    /// Gives `work` an interpreter and the function of a script. `code` is the part of its `text` that is Lua. `invalid`
    /// makes the error for code that does not compile.
    pub(super) fn with<T>(
        &'static self,
        host: &mut dyn Host,
        (text, code): (&[u8], &[u8]),
        invalid: fn(&str) -> Rejection,
        work: impl FnOnce(&mut Lua<'_>, Loaded<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut kept = self.kept.take().unwrap_or_else(|| self.empty());
        let script = match kept.scripts.get(text) {
            Some(script) => Ok(Rc::clone(script)),
            None => self.compile(&mut kept, text, code),
        };
        let outcome = script.map_err(|why| invalid(&why)).and_then(|script| {
            let mut lua = Lua::new(kept.heap.take().expect("no script runs"), host);
            let loaded = Loaded {
                function: lua.heap.function(script.0.clone()),
                sha1: &script.1,
                names: kept.names,
            };
            let outcome = work(&mut lua, loaded);
            kept.heap.insert(lua.heap).reset();
            outcome
        });
        if kept.text_bytes <= TEXT_BYTES_MAX {
            self.kept.set(Some(kept));
        }
        outcome
    }

    #[cold]
    fn empty(&'static self) -> Box<Kept> {
        let mut heap = Heap::new(&self.libraries, Some(NativeId::new(1, 0)));
        Box::new(Kept {
            names: ["KEYS", "ARGV"].map(|name| heap.permanent_string(name)),
            heap: Some(heap),
            scripts: BTreeMap::new(),
            text_bytes: 0,
        })
    }

    #[cold]
    fn compile(
        &self,
        kept: &mut Kept,
        text: &[u8],
        code: &[u8],
    ) -> Result<Rc<(Compiled, String)>, String> {
        let heap = kept.heap.as_mut().expect("no script runs");
        let compiled = heap
            .compile(code, self.chunk)
            .inspect_err(|_| heap.reset())?;
        let script = Rc::new((compiled, sha1_hex(text)));
        kept.text_bytes += SCRIPT_BYTES + text.len();
        kept.scripts.insert(text.into(), Rc::clone(&script));
        Ok(script)
    }
}
