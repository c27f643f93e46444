//! Runs a script.

use std::vec;

use hostd_lua::{Heap, Lua, TableId, Value};
use hostd_sdk::Argument;
use hostd_sdk::prelude::*;

use super::compiled::{SCRIPTS, Script};
use super::redis::{Choices, Redis};
use super::replies;
use crate::errors;

/// Who runs a script: a command that may write, or one that only reads.
#[derive(Clone, Copy)]
pub(super) enum Caller<'ctx> {
    Writer(&'ctx Context),
    Reader(&'ctx View),
}

/// What a script gets.
pub(super) struct Input {
    /// The keys, and then the other arguments.
    words: vec::IntoIter<Vec<u8>>,
    key_count: usize,
}

impl Input {
    /// Reads the number of keys, the keys, and what is behind them.
    #[inline]
    pub(super) fn new(given: Vec<Vec<u8>>) -> Result<Self> {
        let mut words = given.into_iter();
        let count = i64::parse(words.next().unwrap_or_default());
        let count = count.map_err(|_| errors::not_an_integer())?;
        let key_count = usize::try_from(count).map_err(|_| errors::negative_key_count())?;
        if key_count > words.len() {
            return Err(errors::too_large_key_count());
        }
        Ok(Self { words, key_count })
    }

    /// Puts the keys and the other arguments into two empty tables.
    #[inline]
    pub(super) fn fill(mut self, heap: &mut Heap, [keys, arguments]: [TableId; 2]) {
        for (table, count) in [(keys, self.key_count), (arguments, usize::MAX)] {
            heap.fill(table, self.words.by_ref().take(count));
        }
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

/// Runs a script.
pub(super) fn run(caller: Caller<'_>, script: &Script, input: Input) -> Result<Reply> {
    let choices = Choices::default();
    choices.only_reads.set(script.only_reads);
    SCRIPTS.run(&mut Redis::new(caller, &choices), script, |lua, loaded| {
        input.fill(&mut lua.heap, loaded.input.expect("scripts have these"));
        let names = (script.sha1.as_str(), "user_script");
        finish(lua, &choices, loaded.function, &[], names)
    })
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
