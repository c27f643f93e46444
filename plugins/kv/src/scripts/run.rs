//! Runs a script.

use hostd_lua::{Heap, Library, Lua, NativeId, Value, libraries as lua};
use hostd_sdk::Argument;
use hostd_sdk::prelude::*;

use super::redis::{Choices, REDIS, Redis, UNDECLARED};
use super::{cache, replies, shebang};
use crate::errors;

/// The name of scripts in error messages.
const NAME: &[u8] = b"@user_script";

static LIBRARIES: [&Library; 11] = libraries(&REDIS);

/// The libraries of scripts, with this one as `redis`.
pub(super) const fn libraries(redis: &'static Library) -> [&'static Library; 11] {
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

/// Who runs a script: a command that may write, or one that only reads.
#[derive(Clone, Copy)]
pub(super) enum Caller<'ctx> {
    Writer(&'ctx Context),
    Reader(&'ctx View),
}

/// What a script gets.
pub(super) struct Input {
    keys: Vec<Vec<u8>>,
    arguments: Vec<Vec<u8>>,
}

/// Makes texts an array of strings.
fn array(heap: &mut Heap, texts: Vec<Vec<u8>>) -> Value {
    let texts = texts.into_iter().map(|text| heap.string_owned(text));
    let texts = texts.collect();
    Value::Table(heap.array(texts))
}

impl Input {
    /// The keys and the other arguments as arrays.
    pub(super) fn into_lua(self, heap: &mut Heap) -> [Value; 2] {
        [array(heap, self.keys), array(heap, self.arguments)]
    }

    /// Reads the number of keys, the keys, and what is behind them.
    pub(super) fn new(mut given: Vec<Vec<u8>>) -> Result<Self> {
        let count = i64::parse(given[0].clone()).map_err(|_| errors::not_an_integer())?;
        let count = usize::try_from(count).map_err(|_| errors::negative_key_count())?;
        if count >= given.len() {
            return Err(errors::too_large_key_count());
        }
        let arguments = given.split_off(1 + count);
        given.remove(0);
        Ok(Self {
            keys: given,
            arguments,
        })
    }
}

/// A script, by its text or only by its SHA-1.
pub(super) struct Script<'a> {
    pub(super) sha1: &'a str,
    pub(super) text: Option<&'a [u8]>,
}

impl<'a> Script<'a> {
    /// A script that was kept.
    pub(super) fn named(sha1: &'a str) -> Self {
        Self { sha1, text: None }
    }

    /// The script's function, and whether it must not write. Keeps what it has to compile, if the caller may write.
    fn load(&self, lua: &mut Lua<'_>, caller: Caller<'_>) -> Result<(Value, bool)> {
        let kept = cache::compiled(caller.view(), self.sha1);
        if let Some((only_reads, code)) = kept.as_deref().and_then(<[u8]>::split_first)
            && let Some(function) = lua.load_compiled(code, NAME)
        {
            return Ok((function, *only_reads == 1));
        }
        let found;
        let text = if let Some(text) = self.text {
            text
        } else {
            found = cache::text(caller.view(), self.sha1)?;
            &found
        };
        let (code, only_reads) = shebang::split(text)?;
        let function = lua.load(code, NAME);
        let function = function.map_err(|message| errors::bad_script(&message))?;
        if let Caller::Writer(ctx) = caller {
            let mut compiled = vec![only_reads.into()];
            compiled.extend(lua.compiled(function));
            cache::keep(ctx, self.sha1, text, &compiled);
        }
        Ok((function, only_reads))
    }
}

impl<'ctx> Caller<'ctx> {
    pub(super) fn view(self) -> &'ctx View {
        match self {
            Self::Writer(ctx) => ctx,
            Self::Reader(view) => view,
        }
    }
}

/// Keeps a script without running it.
pub(super) fn keep(ctx: &Context, sha1: &str, text: &[u8]) -> Result<()> {
    let caller = Caller::Writer(ctx);
    let choices = Choices::default();
    let mut host = Redis::new(caller, &choices);
    let mut lua = Lua::new(&LIBRARIES, &mut host);
    let text = Some(text);
    Script { sha1, text }.load(&mut lua, caller).map(drop)
}

/// Runs a script, whose SHA-1 is in its error messages.
pub(super) fn run(caller: Caller<'_>, script: &Script<'_>, input: Input) -> Result<Reply> {
    let choices = Choices::default();
    let mut host = Redis::new(caller, &choices);
    let mut lua = Lua::new(&LIBRARIES, &mut host);
    let (function, reads) = script.load(&mut lua, caller)?;
    choices.only_reads.set(reads);

    let [keys, arguments] = input.into_lua(&mut lua.heap);
    let globals = lua.heap.globals();
    lua.heap.set_field(globals, "KEYS", keys);
    lua.heap.set_field(globals, "ARGV", arguments);
    refuse_undeclared(&mut lua.heap);
    finish(
        &mut lua,
        &choices,
        function,
        &[],
        (script.sha1, "user_script"),
    )
}

/// Makes global names that nobody has declared an error, and not `nil`.
pub(super) fn refuse_undeclared(heap: &mut Heap) {
    let globals = heap.globals();
    let metatable = heap.table();
    heap.set_field(metatable, "__index", Value::Native(NativeId::new(1, 0)));
    heap.protect(metatable);
    heap.set_metatable(globals, Some(metatable));
}

/// Calls the script's function. Its name, and that of its text, are in error messages.
pub(super) fn finish(
    lua: &mut Lua<'_>,
    choices: &Choices,
    function: Value,
    arguments: &[Value],
    (name, chunk): (&str, &str),
) -> Result<Reply> {
    match lua.run(function, arguments) {
        Ok(value) => replies::from_lua(&mut lua.heap, value, choices.protocol.get()),
        Err(failure) => {
            let text = replies::error_text(&mut lua.heap, failure.error);
            let line = failure.line;
            Err(errors::from_line(&format!(
                "{text} script: {name}, on @{chunk}:{line}."
            )))
        }
    }
}
