//! Runs a script.

use hostd_lua::{Heap, Lua, Value};
use hostd_sdk::Argument;
use hostd_sdk::prelude::*;

use super::compiled::SCRIPTS;
use super::redis::{Choices, Redis};
use super::{cache, replies, shebang};
use crate::errors;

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
        let count = i64::parse(given.remove(0)).map_err(|_| errors::not_an_integer())?;
        let count = usize::try_from(count).map_err(|_| errors::negative_key_count())?;
        if count > given.len() {
            return Err(errors::too_large_key_count());
        }
        let arguments = given.split_off(count);
        Ok(Self {
            keys: given,
            arguments,
        })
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

/// Keeps a script without running it. Returns its SHA-1.
pub(super) fn keep(ctx: &Context, text: &[u8]) -> Result<String> {
    let (code, _) = shebang::split(text)?;
    let choices = Choices::default();
    let mut host = Redis::new(Caller::Writer(ctx), &choices);
    SCRIPTS.with(&mut host, (text, code), errors::bad_script, |_, script| {
        cache::keep(ctx, script.sha1, text);
        Ok(script.sha1.to_owned())
    })
}

/// Runs a script. If `keeps` is set and the caller may write, the script is kept for `EVALSHA`.
pub(super) fn run(caller: Caller<'_>, text: &[u8], keeps: bool, input: Input) -> Result<Reply> {
    let (code, only_reads) = shebang::split(text)?;
    let choices = Choices::default();
    choices.only_reads.set(only_reads);
    let mut host = Redis::new(caller, &choices);
    SCRIPTS.with(
        &mut host,
        (text, code),
        errors::bad_script,
        |lua, script| {
            if keeps && let Caller::Writer(ctx) = caller {
                cache::keep(ctx, script.sha1, text);
            }
            for (name, value) in script.names.into_iter().zip(input.into_lua(&mut lua.heap)) {
                lua.heap.put(lua.heap.globals(), name, value);
            }
            finish(
                lua,
                &choices,
                script.function,
                &[],
                (script.sha1, "user_script"),
            )
        },
    )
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
