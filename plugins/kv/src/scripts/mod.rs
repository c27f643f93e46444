//! Scripts in Lua, as Redis runs them.
//!
//! `run` runs a script with its keys and arguments. `redis` has the functions of the table `redis`, by which scripts call
//! the commands of this plugin, and `replies` converts replies in both directions, with `resp3` after
//! `redis.setresp(3)`. `cache` stores scripts for EVALSHA, and `compiled` keeps their code in memory. `shebang` reads the
//! flags in a script's first line.
//! `functions` has the commands for libraries of functions, and `registry` collects these.

mod cache;
mod compiled;
mod functions;
mod redis;
mod registry;
mod replies;
mod resp3;
mod run;
mod shebang;

use hostd_sdk::prelude::*;

use crate::errors;
use compiled::SCRIPTS;
pub(crate) use functions::Functions;
use run::{Caller, Input, run};

pub(crate) struct Scripts;

#[commands]
impl Scripts {
    /// Runs a script in Lua.
    ///
    /// The arguments are the number of keys, the keys and any others. The script finds them in KEYS and ARGV, and calls
    /// commands of this plugin with redis.call and redis.pcall. It has the libraries string, table, math, coroutine,
    /// cjson, cmsgpack, struct and bit. It is kept, so that EVALSHA can run it again by its SHA-1.
    ///
    /// If the script raises an error, nothing that it has changed takes effect, and it is not kept. If it returns an error,
    /// as with `redis.error_reply`, its changes stay: the reply is the map {err: TEXT}, which Redis clients see as an error.
    /// Because it can name any key, the caller needs the right to all keys.
    ///
    /// Cost grows with the length of the script and with what it does.
    #[write(
        example = "eval 'return redis.call(\"incrby\", KEYS[1], ARGV[1])' 1 visits 5",
        example = "eval 'return {KEYS[1], ARGV[1]}' 1 key argument",
        schema = r#"{"keys": [{"numkeys": 1}, "any"], "redis_reply": "status"}"#
    )]
    fn eval(ctx: &Context, script: Vec<u8>, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let input = Input::new(arguments)?;
        run(Caller::Writer(ctx), &*cache::keep(ctx, &script)?, input)
    }

    /// Runs a script that only reads, as EVAL does. The script is not kept.
    #[read(
        name = "eval_ro",
        example = "eval_ro 'return redis.call(\"get\", KEYS[1])' 1 greeting",
        schema = r#"{"keys": [{"numkeys": 1}, "any"], "redis_reply": "status"}"#
    )]
    fn eval_ro(view: &View, script: Vec<u8>, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let input = Input::new(arguments)?;
        run(Caller::Reader(view), &*SCRIPTS.compile(&script)?, input)
    }

    /// Runs a kept script by the SHA-1 of its text, as EVAL does.
    ///
    /// Scripts are kept by EVAL and SCRIPT LOAD. Refused with NOSCRIPT if there is no such script.
    #[write(
        example = "evalsha 1b936e3fe509bcbc9cd0664897bbe8fd0cac101b 0",
        schema = r#"{"keys": [{"numkeys": 1}, "any"], "redis_reply": "status"}"#
    )]
    fn evalsha(ctx: &Context, sha1: Vec<u8>, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let input = Input::new(arguments)?;
        run(Caller::Writer(ctx), &*cache::script(ctx, &sha1)?, input)
    }

    /// Runs a kept script that only reads, as EVAL_RO does.
    #[read(
        name = "evalsha_ro",
        example = "evalsha_ro 1b936e3fe509bcbc9cd0664897bbe8fd0cac101b 0",
        schema = r#"{"keys": [{"numkeys": 1}, "any"], "redis_reply": "status"}"#
    )]
    fn evalsha_ro(view: &View, sha1: Vec<u8>, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let input = Input::new(arguments)?;
        let script = SCRIPTS.compile(&cache::text(view, &sha1)?)?;
        run(Caller::Reader(view), &script, input)
    }

    /// Keeps, finds and removes scripts: SCRIPT LOAD, EXISTS, FLUSH and HELP.
    ///
    /// LOAD keeps a script without running it, and replies with its SHA-1. EXISTS tells for each SHA-1 whether there is
    /// such a script. FLUSH removes all scripts. KILL is always refused: a script ends by itself, at the latest when it
    /// has used the fuel of a command.
    ///
    /// Cost grows with the length of the script, and with the number of scripts for FLUSH.
    #[write(example = "script LOAD 'return 1'", example = "script FLUSH")]
    fn script(ctx: &Context, arguments: Vec<Vec<u8>>) -> Result<Reply> {
        let (subcommand, arguments) = arguments.split_first().expect("there is an argument");
        let name = subcommand.to_ascii_lowercase();
        match (name.as_slice(), arguments) {
            (b"load", [script]) => {
                let sha1 = cache::keep(ctx, script)?.sha1.clone();
                SCRIPTS.trim();
                Ok(Reply::Bytes(sha1.into()))
            }
            (b"exists", [_, ..]) => {
                let exist = arguments.iter().map(|sha1| cache::text(ctx, sha1).is_ok());
                Ok(Reply::Array(
                    exist.map(|exists| Reply::Integer(exists.into())).collect(),
                ))
            }
            (b"flush", []) => {
                cache::clear(ctx);
                Ok(Reply::Ok)
            }
            (b"flush", [how]) => {
                if !how.eq_ignore_ascii_case(b"async") && !how.eq_ignore_ascii_case(b"sync") {
                    return Err(errors::bad_flush());
                }
                cache::clear(ctx);
                Ok(Reply::Ok)
            }
            (b"kill", []) => Err(errors::no_script_runs()),
            // There is no debugger. Clients turn it off.
            (b"debug", [mode]) if mode.eq_ignore_ascii_case(b"no") => Ok(Reply::Ok),
            (b"help", []) => {
                let lines = HELP.iter().map(|line| Reply::Text((*line).into()));
                Ok(Reply::Array(lines.collect()))
            }
            (b"load" | b"exists" | b"flush" | b"kill" | b"debug" | b"help", _) => {
                Err(errors::wrong_arity_of_part("script", subcommand))
            }
            _ => Err(errors::unknown_subcommand("script", subcommand)),
        }
    }
}

/// The SHA-1 by which Redis names a script, as 40 hexadecimal digits. It protects nothing here.
fn sha1_hex(text: &[u8]) -> String {
    sha1_smol::Sha1::from(text).digest().to_string()
}

const HELP: [&str; 11] = [
    "SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "EXISTS <sha1> [<sha1> ...]",
    "    Return information about the existence of the scripts in the script cache.",
    "FLUSH [ASYNC|SYNC]",
    "    Flush the Lua scripts cache. Very dangerous on replicas.",
    "KILL",
    "    Kill the currently executing Lua script.",
    "LOAD <script>",
    "    Load a script into the scripts cache without executing it.",
    "HELP",
    "    Prints this help.",
];
