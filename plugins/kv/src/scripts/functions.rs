//! Functions that are kept: FUNCTION and FCALL.
//!
//! A library is a script that registers functions. Each call runs the whole library, because nothing but its code is kept.

use hostd_glob::Pattern;
use hostd_lua::{Lua, Value};
use hostd_sdk::Argument;
use hostd_sdk::prelude::*;

use super::compiled::FUNCTIONS;
use super::redis::{Choices, Redis};
use super::registry::{Function, NAMES, Registry, is_name};
use super::run::{Caller, Input, finish};
use super::{cache, replies};
use crate::errors;

pub(crate) struct Functions;

#[commands]
impl Functions {
    /// Calls a function of a library that FUNCTION LOAD has kept.
    ///
    /// The arguments are the number of keys, the keys and any others. The function gets them as two arrays. All else is
    /// as with EVAL. Variables of the library keep no values from one call to the next.
    ///
    /// Cost grows with the length of the library and with what the function does. The name can have any letter case; if
    /// that is not the registered one, cost also grows with the number of functions.
    #[write(
        example = "fcall greet 1 visitors Ada",
        schema = r#"{"keys": [{"numkeys": 1}, "any"], "redis_reply": "status"}"#
    )]
    fn fcall(ctx: &Context, function: String, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        call(Caller::Writer(ctx), ctx, &function, arguments)
    }

    /// Calls a function that has the flag no-writes, as FCALL does.
    #[read(
        name = "fcall_ro",
        example = "fcall_ro count 1 visitors",
        schema = r#"{"keys": [{"numkeys": 1}, "any"], "redis_reply": "status"}"#
    )]
    fn fcall_ro(view: &View, function: String, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        call(Caller::Reader(view), view, &function, arguments)
    }

    /// Keeps, lists and removes libraries of functions: FUNCTION LOAD, LIST, DELETE, FLUSH, STATS and HELP.
    ///
    /// LOAD takes the library's code, which begins with `#!lua name=` and a name, and replies with the name. REPLACE in
    /// front of the code allows a name that exists. LIST has the options LIBRARYNAME with a pattern, and WITHCODE.
    ///
    /// Cost grows with the number of libraries and their length.
    #[write(example = "function DELETE greetings", example = "function LIST")]
    fn function(ctx: &Context, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let (subcommand, arguments) = arguments.split_first().expect("there is an argument");
        let name = subcommand.to_ascii_lowercase();
        match (name.as_slice(), arguments) {
            (b"load", [options @ .., code]) => {
                let is_unknown = |option: &&Vec<u8>| !option.eq_ignore_ascii_case(b"replace");
                if let Some(option) = options.iter().find(is_unknown) {
                    let option = String::from_utf8_lossy(option);
                    return Err(errors::function(&format!("Unknown option given: {option}")));
                }
                load(ctx, code, !options.is_empty())
            }
            (b"delete", [library]) => {
                if !cache::remove_library(ctx, &String::from_utf8_lossy(library)) {
                    return Err(errors::function("Library not found"));
                }
                Ok(Reply::Ok)
            }
            (b"flush", [] | [_]) => {
                let is_known = |how: &Vec<u8>| {
                    how.eq_ignore_ascii_case(b"async") || how.eq_ignore_ascii_case(b"sync")
                };
                if !arguments.iter().all(is_known) {
                    return Err(errors::function(
                        "FUNCTION FLUSH only supports SYNC|ASYNC option",
                    ));
                }
                cache::clear_libraries(ctx);
                Ok(Reply::Ok)
            }
            (b"flush", _) => Err(errors::function(&format!(
                "unknown subcommand or wrong number of arguments for '{}'. Try FUNCTION HELP.",
                String::from_utf8_lossy(subcommand)
            ))),
            (b"list", options) => list(ctx, options),
            (b"kill", []) => Err(errors::no_script_runs()),
            (b"stats", []) => stats(ctx),
            (b"help", []) => Ok(Reply::Array(
                HELP.iter()
                    .map(|line| Reply::Text((*line).into()))
                    .collect(),
            )),
            (b"load" | b"delete" | b"kill" | b"stats" | b"help", _) => {
                Err(errors::wrong_arity_of_part("function", subcommand))
            }
            _ => Err(errors::unknown_subcommand("function", subcommand)),
        }
    }
}

const HELP: [&str; 14] = [
    "FUNCTION <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "LOAD [REPLACE] <FUNCTION CODE>",
    "    Create a new library with the given library name and code.",
    "DELETE <LIBRARY NAME>",
    "    Delete the given library.",
    "LIST [LIBRARYNAME PATTERN] [WITHCODE]",
    "    Return general information on all the libraries.",
    "STATS",
    "    Return information about the current function running.",
    "KILL",
    "    Kill the current running function.",
    "FLUSH [ASYNC|SYNC]",
    "    Delete all the libraries.",
    "HELP",
];

/// A library's first line without `#!`, and the code behind it.
fn split(library: &[u8]) -> Result<(&[u8], &[u8])> {
    let Some(rest) = library.strip_prefix(b"#!") else {
        return Err(errors::function("Missing library metadata"));
    };
    let end = rest.iter().position(|byte| *byte == b'\n');
    Ok(rest.split_at(end.ok_or_else(invalid_metadata)?))
}

fn invalid_metadata() -> Rejection {
    errors::function("Invalid library metadata")
}

/// The words of a first line. Each may end with a part in quotes. The first one is the engine, and may be empty.
fn words(line: &str) -> Result<Vec<String>> {
    let is_space = |letter: char| letter.is_ascii_whitespace();
    let (mut words, mut rest) = (Vec::new(), line);
    loop {
        let end = rest.find(|letter| is_space(letter) || letter == '"' || letter == '\'');
        let (plain, mut behind) = rest.split_at(end.unwrap_or(rest.len()));
        let mut quoted = "";
        if behind.starts_with(['"', '\'']) {
            let (quote, inside) = behind.split_at(1);
            (quoted, behind) = inside.split_once(quote).ok_or_else(invalid_metadata)?;
            if behind.starts_with(|letter| !is_space(letter)) {
                return Err(invalid_metadata());
            }
        }
        words.push([plain, quoted].concat());
        rest = behind.trim_ascii_start();
        if rest.is_empty() {
            return Ok(words);
        }
    }
}

/// The library's name in its first line.
fn library_name(line: &[u8]) -> Result<String> {
    let words = words(&String::from_utf8_lossy(line))?;
    // A space may stand in front of the engine.
    let first = usize::from(words[0].is_empty() && words.get(1).is_some_and(|word| is_lua(word)));
    let mut name = None;
    for word in &words[first + 1..] {
        let option = word.split_once('=');
        let Some((_, given)) = option.filter(|(key, _)| key.eq_ignore_ascii_case("name")) else {
            return Err(errors::function(&format!(
                "Invalid metadata value given: {word}"
            )));
        };
        if name.replace(given).is_some() {
            let message = "Invalid metadata value, name argument was given multiple times";
            return Err(errors::function(message));
        }
    }
    let name = name.ok_or_else(|| errors::function("Library name was not given"))?;
    if !is_name(name) {
        return Err(errors::function(NAMES));
    }
    let engine = &words[first];
    if !is_lua(engine) {
        return Err(errors::function(&format!("Engine '{engine}' not found")));
    }
    Ok(name.to_owned())
}

fn is_lua(engine: &str) -> bool {
    engine.eq_ignore_ascii_case("lua")
}

/// Runs a library's code, which registers its functions, and then `work`.
fn with_functions<T>(
    caller: Caller<'_>,
    code: &[u8],
    work: impl FnOnce(&mut Lua<'_>, &Registry, &Choices) -> Result<T>,
) -> Result<T> {
    let (registry, choices) = (Registry::default(), Choices::default());
    let mut host = Redis::new(caller, &choices).with_registry(&registry);
    FUNCTIONS.run(&mut host, &*FUNCTIONS.compile(code)?, |lua, library| {
        if let Err(failure) = lua.run(library.function, &[]) {
            let text = replies::error_text(&mut lua.heap, failure.error);
            return Err(errors::function(&format!(
                "Error registering functions: {text}"
            )));
        }
        work(lua, &registry, &choices)
    })
}

/// The functions of a library's code.
fn functions(view: &View, code: &[u8]) -> Result<Vec<Function>> {
    with_functions(Caller::Reader(view), code, |_, registry, _| {
        Ok(registry.functions())
    })
}

fn load(ctx: &Context, library: &[u8], replaces: bool) -> Result<Reply> {
    let (line, code) = split(library)?;
    let name = library_name(line)?;
    if !replaces && cache::library(ctx, &name).is_some() {
        return Err(errors::function(&format!(
            "Library '{name}' already exists"
        )));
    }
    let functions = functions(ctx, code)?;
    if functions.is_empty() {
        return Err(errors::function("No functions registered"));
    }
    let names: Vec<_> = functions
        .into_iter()
        .map(|function| function.name)
        .collect();
    cache::remove_library(ctx, &name);
    if let Some(function) = cache::first_taken(ctx, &names) {
        return Err(errors::function(&format!(
            "Function {function} already exists"
        )));
    }
    cache::keep_library(ctx, &name, library, &names);
    Ok(Reply::Bytes(name.into_bytes()))
}

fn call(caller: Caller<'_>, view: &View, name: &str, arguments: Vec<Vec<u8>>) -> Result<Reply> {
    let not_found = || errors::function("Function not found");
    let (name, library) = cache::function(view, name).ok_or_else(not_found)?;
    let library = cache::library(view, &library).ok_or_else(not_found)?;
    if i64::parse(arguments[0].clone()).is_err() {
        return Err(errors::function("Bad number of keys provided"));
    }
    let input = Input::new(arguments)?;
    let (_, code) = split(&library)?;
    with_functions(caller, code, |lua, registry, choices| {
        let functions = registry.functions();
        let function = functions.iter().find(|function| function.name == name);
        let function = function.ok_or_else(not_found)?;
        if matches!(caller, Caller::Reader(_)) && !function.only_reads() {
            let message = "Can not execute a script with write flag using *_ro command.";
            return Err(errors::function(message));
        }
        registry.begin(function);
        let tables = [lua.heap.table(), lua.heap.table()];
        input.fill(&mut lua.heap, tables);
        finish(
            lua,
            choices,
            function.callback,
            &tables.map(Value::Table),
            (&name, "user_function"),
        )
    })
}

fn list(ctx: &Context, options: &[Vec<u8>]) -> Result<Reply> {
    let (mut with_code, mut pattern) = (false, None);
    let mut options = options.iter();
    while let Some(option) = options.next() {
        if !with_code && option.eq_ignore_ascii_case(b"withcode") {
            with_code = true;
        } else if pattern.is_none() && option.eq_ignore_ascii_case(b"libraryname") {
            let given = options.next();
            pattern =
                Some(given.ok_or_else(|| errors::function("library name argument was not given"))?);
        } else {
            let option = String::from_utf8_lossy(option);
            return Err(errors::function(&format!("Unknown argument {option}")));
        }
    }
    let pattern = pattern.map(|pattern| Pattern::new(&pattern.to_ascii_lowercase()));
    let mut libraries = Vec::new();
    for (name, library) in cache::libraries(ctx) {
        if pattern
            .as_ref()
            .is_some_and(|pattern| !pattern.matches(name.to_ascii_lowercase().as_bytes()))
        {
            continue;
        }
        let functions = functions(ctx, split(&library)?.1)?
            .into_iter()
            .map(describe);
        let mut fields = vec![
            ("library_name", text(&name)),
            ("engine", text("LUA")),
            ("functions", Reply::Array(functions.collect())),
        ];
        if with_code {
            fields.push(("library_code", Reply::Bytes(library)));
        }
        libraries.push(map(fields));
    }
    Ok(Reply::Array(libraries))
}

fn describe(function: Function) -> Reply {
    let flags = function.flags.iter().map(|flag| text(flag));
    map(vec![
        ("name", text(&function.name)),
        (
            "description",
            function
                .description
                .map_or(Reply::Nil, |description| text(&description)),
        ),
        ("flags", Reply::Array(flags.collect())),
    ])
}

fn stats(ctx: &Context) -> Result<Reply> {
    let libraries = cache::libraries(ctx);
    let mut count = 0;
    for (_, library) in &libraries {
        count += functions(ctx, split(library)?.1)?.len();
    }
    let engine = map(vec![
        ("libraries_count", Reply::Integer(libraries.len() as i64)),
        ("functions_count", Reply::Integer(count as i64)),
    ]);
    Ok(map(vec![
        ("running_script", Reply::Nil),
        ("engines", map(vec![("LUA", engine)])),
    ]))
}

fn text(text: &str) -> Reply {
    Reply::Bytes(text.into())
}

fn map(fields: Vec<(&str, Reply)>) -> Reply {
    Reply::Map(
        fields
            .into_iter()
            .map(|(name, value)| (text(name), value))
            .collect(),
    )
}
