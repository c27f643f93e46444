//! Keeps compiled scripts in the plugin's memory, from one call to the next.
//!
//! A script is found by its text, which comes from the call or from the state, or by its SHA-1 if `cache` has seen that it is
//! stored. Only fuel depends on what is here. That is the same on all nodes: one instance runs all writes, and every node
//! replaces it at the same commands.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::thread::LocalKey;

use hostd_lua::{Compiled, Heap, Host, Library, Lua, NativeId, TableId, Value, libraries as lua};
use hostd_sdk::prelude::*;

use super::redis::{REDIS, REDIS_IN_LIBRARIES, UNDECLARED};
use super::{sha1_hex, shebang};
use crate::errors;

/// The size of the texts of compiled scripts, above which all are dropped. They take about ten times as much memory.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// What a script counts beside its text.
const SCRIPT_BYTES: usize = 128;

/// Where scripts of one kind are compiled and run.
pub(super) struct Engine {
    libraries: [&'static Library; 11],
    /// The name of scripts in error messages.
    chunk: &'static [u8],
    /// The global names of the keys and of the other arguments.
    input: Option<[&'static str; 2]>,
    /// Makes the error for code that does not compile.
    invalid: fn(&str) -> Rejection,
    kept: &'static LocalKey<RefCell<Option<Kept>>>,
}

thread_local! {
    static KEPT_SCRIPTS: RefCell<Option<Kept>> = const { RefCell::new(None) };
    static KEPT_LIBRARIES: RefCell<Option<Kept>> = const { RefCell::new(None) };
}

/// For `EVAL`.
pub(super) static SCRIPTS: Engine = Engine {
    libraries: libraries(&REDIS),
    chunk: b"@user_script",
    input: Some(["KEYS", "ARGV"]),
    invalid: errors::bad_script,
    kept: &KEPT_SCRIPTS,
};

/// For `FCALL`.
pub(super) static FUNCTIONS: Engine = Engine {
    libraries: libraries(&REDIS_IN_LIBRARIES),
    chunk: b"@user_function",
    input: None,
    invalid: |why| errors::function(&format!("Error compiling function: {why}")),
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
    /// The tables for the keys and the other arguments.
    input: Option<[TableId; 2]>,
    by_text: BTreeMap<Box<[u8]>, Rc<Script>>,
    /// Those that are known to be stored, by their SHA-1.
    stored: BTreeMap<Box<[u8]>, Rc<Script>>,
    text_bytes: usize,
}

/// A compiled script. It can run until its engine drops its scripts, which it may do after each run.
pub(super) struct Script {
    code: Compiled,
    pub(super) sha1: String,
    /// Whether its first line says that it must not write.
    pub(super) only_reads: bool,
}

/// A script that is ready to run.
pub(super) struct Loaded {
    pub(super) function: Value,
    /// The empty tables `KEYS` and `ARGV`. Libraries of functions have none.
    pub(super) input: Option<[TableId; 2]>,
}

impl Engine {
    /// The script with this text.
    pub(super) fn compile(&'static self, text: &[u8]) -> Result<Rc<Script>> {
        self.kept.with_borrow_mut(|kept| {
            let found = kept.as_ref().and_then(|kept| kept.by_text.get(text));
            match found {
                Some(script) => Ok(Rc::clone(script)),
                None => self.add(kept, text),
            }
        })
    }

    /// The script with this SHA-1, if it was [noted](Self::note_stored) and is still compiled.
    pub(super) fn stored(&'static self, sha1: &[u8]) -> Option<Rc<Script>> {
        self.kept
            .with_borrow(|kept| kept.as_ref()?.stored.get(sha1).cloned())
    }

    /// Notes that a script is stored.
    pub(super) fn note_stored(&'static self, script: &Rc<Script>) {
        self.kept.with_borrow_mut(|kept| {
            let kept = kept.as_mut().expect("the script is compiled");
            let sha1 = script.sha1.as_bytes().into();
            kept.stored.insert(sha1, Rc::clone(script));
        });
    }

    /// Drops all scripts.
    pub(super) fn clear(&'static self) {
        self.kept.set(None);
    }

    /// Gives `work` an interpreter and the function of a script.
    #[inline]
    pub(super) fn run<T>(
        &'static self,
        host: &mut dyn Host,
        script: &Script,
        work: impl FnOnce(&mut Lua<'_>, Loaded) -> T,
    ) -> T {
        let outcome = self.kept.with_borrow_mut(|kept| {
            let kept = kept.as_mut().expect("the script is compiled");
            let mut lua = Lua::new(kept.heap.take().expect("no script runs"), host);
            let loaded = Loaded {
                function: lua.heap.function(script.code.clone()),
                input: kept.input,
            };
            let outcome = work(&mut lua, loaded);
            kept.heap.insert(lua.heap).reset();
            outcome
        });
        self.trim();
        outcome
    }

    /// Drops all scripts if they take too much memory.
    #[inline]
    pub(super) fn trim(&'static self) {
        let is_full = |kept: &Kept| kept.text_bytes > TEXT_BYTES_MAX;
        self.kept.with_borrow_mut(|kept| {
            if kept.as_ref().is_some_and(is_full) {
                *kept = None;
            }
        });
    }

    fn empty(&'static self) -> Kept {
        let mut heap = Heap::new(&self.libraries, Some(NativeId::new(1, 0)));
        Kept {
            input: (self.input).map(|names| names.map(|name| heap.add_global_table(name))),
            heap: Some(heap),
            by_text: BTreeMap::new(),
            stored: BTreeMap::new(),
            text_bytes: 0,
        }
    }

    #[cold]
    fn add(&'static self, kept: &mut Option<Kept>, text: &[u8]) -> Result<Rc<Script>> {
        // The code of a library comes without its first line, and begins with the end of that.
        let (code, only_reads) = shebang::split(text)?;
        let kept = kept.get_or_insert_with(|| self.empty());
        let heap = kept.heap.as_mut().expect("no script runs");
        let code = heap.compile(code, self.chunk).map_err(|why| {
            heap.reset();
            (self.invalid)(&why)
        })?;
        let script = Rc::new(Script {
            code,
            sha1: sha1_hex(text),
            only_reads,
        });
        kept.text_bytes += SCRIPT_BYTES + text.len();
        kept.by_text.insert(text.into(), Rc::clone(&script));
        Ok(script)
    }
}
