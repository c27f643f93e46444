//! The table `redis`, by which scripts call commands.

use std::cell::Cell;

use hostd_lua::{Error, Heap, Host, Item, Library, Native, Value, fail};
use hostd_sdk::prelude::*;
use hostd_sdk::{Blocking, OwnCommand, ReplyShape};

use super::registry::Registry;
use super::replies::{self, error, status};
use super::resp3;
use super::run::Caller;
use super::sha1_hex;
use crate::{errors, store};

pub(super) type Outcome<T> = hostd_lua::Result<T>;

macro_rules! functions {
    ($($function:ident $name:literal)*) => {
        #[derive(Clone, Copy)]
        #[repr(u16)]
        enum Function { $($function),* }
        const FUNCTIONS: &[Function] = &[$(Function::$function),*];
        const ITEMS: &[(&str, Item)] = &[
            $(($name, Item::Function(Native::Host(Function::$function as u16))),)*
            ("LOG_DEBUG", Item::Number(0.0)),
            ("LOG_VERBOSE", Item::Number(1.0)),
            ("LOG_NOTICE", Item::Number(2.0)),
            ("LOG_WARNING", Item::Number(3.0)),
            ("REPL_NONE", Item::Number(0.0)),
            ("REPL_AOF", Item::Number(1.0)),
            ("REPL_SLAVE", Item::Number(2.0)),
            ("REPL_REPLICA", Item::Number(2.0)),
            ("REPL_ALL", Item::Number(3.0)),
            ("REDIS_VERSION", Item::Text("7.0.15")),
            ("REDIS_VERSION_NUM", Item::Number(458_767.0)),
            ("register_function", Item::Function(Native::Host(REGISTER))),
        ];
    };
}

functions! {
    Call "call" ProtectedCall "pcall" Log "log" Sha1Hex "sha1hex" ErrorReply "error_reply"
    StatusReply "status_reply" SetProtocol "setresp" SetReplication "set_repl" ReplicateCommands "replicate_commands"
    Breakpoint "breakpoint" Debug "debug" CheckCommand "acl_check_cmd"
}

/// `redis` in scripts.
pub(super) static REDIS: Library = Library {
    name: "redis",
    // The last one is for libraries of functions.
    items: ITEMS.split_at(ITEMS.len() - 1).0,
};

/// `redis` in libraries of functions.
pub(super) static REDIS_IN_LIBRARIES: Library = Library {
    name: "redis",
    items: ITEMS,
};

/// The number of `register_function`.
const REGISTER: u16 = u16::MAX - 1;

/// What is called for global names that do not exist.
const UNDECLARED_NAME: u16 = u16::MAX;

pub(super) static UNDECLARED: Library = Library {
    name: "",
    items: &[("", Item::Function(Native::Host(UNDECLARED_NAME)))],
};

/// Commands that Redis refuses in scripts, in alphabetical order. It also refuses those that always block.
const REFUSED: [&str; 45] = [
    "acl",
    "auth",
    "bgrewriteaof",
    "bgsave",
    "client",
    "cluster",
    "config",
    "debug",
    "discard",
    "eval",
    "eval_ro",
    "evalsha",
    "evalsha_ro",
    "exec",
    "failover",
    "fcall",
    "fcall_ro",
    "function",
    "hello",
    "latency",
    "migrate",
    "module",
    "monitor",
    "multi",
    "psubscribe",
    "psync",
    "punsubscribe",
    "quit",
    "replconf",
    "replicaof",
    "reset",
    "role",
    "save",
    "script",
    "shutdown",
    "slaveof",
    "slowlog",
    "ssubscribe",
    "subscribe",
    "sunsubscribe",
    "sync",
    "unsubscribe",
    "unwatch",
    "wait",
    "watch",
];

/// What a script decides after its interpreter was made.
pub(super) struct Choices {
    /// Whether its first line says that it must not write.
    pub(super) only_reads: Cell<bool>,
    /// 2, or 3 after `redis.setresp(3)`.
    pub(super) protocol: Cell<u8>,
}

impl Default for Choices {
    fn default() -> Self {
        Self {
            only_reads: Cell::new(false),
            protocol: Cell::new(2),
        }
    }
}

/// What a script's calls need to know.
pub(super) struct Redis<'ctx> {
    caller: Caller<'ctx>,
    choices: &'ctx Choices,
    /// The functions of the library that runs.
    registry: Option<&'ctx Registry>,
}

impl<'ctx> Redis<'ctx> {
    pub(super) fn new(caller: Caller<'ctx>, choices: &'ctx Choices) -> Self {
        Self {
            caller,
            choices,
            registry: None,
        }
    }

    /// For a library of functions, which adds them to `registry` first.
    pub(super) fn with_registry(self, registry: &'ctx Registry) -> Self {
        Self {
            registry: Some(registry),
            ..self
        }
    }

    fn may_write(&self) -> bool {
        let only_reads =
            self.choices.only_reads.get() || self.registry.is_some_and(Registry::only_reads);
        matches!(self.caller, Caller::Writer(_)) && !only_reads
    }

    /// Runs a command. An error has the line that Redis clients see.
    #[inline(always)]
    fn command(&self, heap: &mut Heap, arguments: &[Value]) -> Result<Value, String> {
        if self.registry.is_some_and(Registry::is_open) {
            let text = "ERR redis.call/pcall can only be called inside a script invocation";
            return Err(text.into());
        }
        if arguments.is_empty() {
            return Err("ERR Please specify at least one argument for this redis lib call".into());
        }
        let no_word = || "ERR Lua redis lib command arguments must be strings or integers".into();
        let mut words = Vec::with_capacity(arguments.len() - 1);
        for value in &arguments[1..] {
            let Some(word) = word(heap, *value) else {
                return Err(no_word());
            };
            words.push(word);
        }
        let found = match arguments[0] {
            Value::String(name) => OwnCommand::<crate::Kv>::find_bytes(heap.bytes(name)),
            _ => None,
        };
        let Some(command) = found.filter(|command| !runs_scripts(command.name())) else {
            let name = word(heap, arguments[0]).ok_or_else(no_word)?;
            return self.other_command(heap, &name, &words);
        };
        let name = command.name();
        if command.blocking() == Blocking::Always {
            return Err(NOT_ALLOWED.into());
        }
        // These write nothing: they go through the log for their random numbers.
        let draws = || {
            matches!(self.caller, Caller::Writer(_)) && matches!(name, "srandmember" | "hrandfield")
        };
        if command.writes() && !self.may_write() && !draws() {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        }
        if let Blocking::WithOption(keyword) = command.blocking()
            && command.has_option(&words, keyword)
        {
            return Err(format!(
                "ERR {name} command is not allowed with {keyword} option from scripts"
            ));
        }
        let shape = command.reply_shape(words.len());
        let has_several = words.len() > 1;
        let reply = match self.caller {
            Caller::Writer(ctx) => command.write(ctx, words),
            Caller::Reader(view) => command.read(view, words),
        };
        match reply {
            // The most frequent replies, which are the same in both protocols.
            Ok(Reply::Integer(number)) => Ok(Value::Number(number as f64)),
            Ok(Reply::Bytes(bytes)) if shape == ReplyShape::Plain => Ok(heap.string_owned(bytes)),
            Ok(Reply::Text(text)) if shape == ReplyShape::Status => Ok(status(heap, &text)),
            // A script cannot know how many subscribers there are.
            Ok(Reply::Ok) if name == "publish" => Ok(Value::Number(0.0)),
            Ok(reply) if self.choices.protocol.get() == 2 => Ok(replies::to_lua(heap, reply, 2)),
            Ok(reply) => Ok(resp3::to_lua_3(heap, shape, reply)),
            // MSET itself finds out that a value is missing.
            Err(Rejection::WrongArity(_)) if !(has_several && name.starts_with("mset")) => {
                Err(WRONG_ARITY.into())
            }
            Err(rejection) => Err(errors::to_line(&rejection)),
        }
    }

    /// Runs or refuses a command that is none of those that scripts can call in this plugin.
    #[cold]
    fn other_command(
        &self,
        heap: &mut Heap,
        name: &[u8],
        words: &[Vec<u8>],
    ) -> Result<Value, String> {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        self.built_in(heap, &name, words).unwrap_or_else(|| {
            Err(match REFUSED.binary_search(&name.as_str()) {
                Ok(_) => NOT_ALLOWED.into(),
                Err(_) => "ERR Unknown Redis command called from script".into(),
            })
        })
    }

    /// Commands that clients get from hostd and not from this plugin.
    fn built_in(
        &self,
        heap: &mut Heap,
        name: &str,
        words: &[Vec<u8>],
    ) -> Option<Result<Value, String>> {
        Some(Ok(match (name, words) {
            ("ping", []) => status(heap, "PONG"),
            ("ping" | "echo", [text]) => heap.string(text),
            ("time", []) => {
                let view = self.caller.view();
                let date = view.date(view.now());
                let parts = [date.as_secs(), date.subsec_micros().into()];
                let parts = parts.map(|part| heap.string(part.to_string()));
                Value::Table(heap.array(parts.to_vec()))
            }
            ("select", [database]) => match str::from_utf8(database).map(str::parse::<i64>) {
                Ok(Ok(number)) => {
                    let Some(database) = store::database(number) else {
                        return Some(Err("ERR DB index is out of range".into()));
                    };
                    self.caller.view().databases().select(database);
                    status(heap, "OK")
                }
                _ => return Some(Err("ERR value is not an integer or out of range".into())),
            },
            ("debug", [part, kind]) if part.eq_ignore_ascii_case(b"protocol") => {
                let example = resp3::example(heap, kind, self.choices.protocol.get());
                return Some(example.ok_or_else(|| "ERR Wrong protocol type name".into()));
            }
            ("ping" | "echo" | "time" | "select", _) => return Some(Err(WRONG_ARITY.into())),
            _ => return None,
        }))
    }

    fn log(heap: &Heap, arguments: &[Value]) -> Outcome<()> {
        let [level, parts @ ..] = arguments else {
            return raise("ERR redis.log() requires two arguments or more.");
        };
        if parts.is_empty() {
            return raise("ERR redis.log() requires two arguments or more.");
        }
        let Value::Number(level) = level else {
            return raise("ERR First argument must be a number (log level).");
        };
        if !(0.0..=3.0).contains(level) {
            return raise("ERR Invalid debug level.");
        }
        let mut text = Vec::new();
        for (position, part) in parts.iter().enumerate() {
            if position > 0 {
                text.push(b' ');
            }
            heap.write(*part, &mut text);
        }
        let text = String::from_utf8_lossy(&text);
        match *level as u8 {
            0 | 1 => debug!("{text}"),
            2 => info!("{text}"),
            _ => warn!("{text}"),
        }
        Ok(())
    }
}

const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
const WRONG_ARITY: &str = "ERR Wrong number of args calling Redis command from script";

/// Whether a command of this plugin is among [`REFUSED`].
fn runs_scripts(name: &str) -> bool {
    matches!(
        name,
        "eval"
            | "eval_ro"
            | "evalsha"
            | "evalsha_ro"
            | "fcall"
            | "fcall_ro"
            | "function"
            | "script"
    )
}

/// An argument of a command: the text of a string or a number.
#[inline(always)]
fn word(heap: &Heap, value: Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(heap.bytes(text).to_vec()),
        Value::Number(number) => {
            let mut text = Vec::new();
            // With all digits, unlike `tostring`.
            hostd_lua::write_short(number, 17, &mut text);
            Some(text)
        }
        _ => None,
    }
}

/// An error whose text has its code already. `Redis::call` makes it a table.
pub(super) fn raise<T>(text: &str) -> Outcome<T> {
    Err(Error::Plain(text.into()))
}

/// The only argument, if it is a string.
fn only_text<'heap>(heap: &'heap Heap, arguments: &[Value]) -> Option<&'heap [u8]> {
    match arguments {
        [Value::String(id)] => Some(heap.bytes(*id)),
        _ => None,
    }
}

/// The error for a global name that does not exist.
#[cold]
fn undeclared<T>(heap: &Heap, arguments: &[Value]) -> Outcome<T> {
    let mut name = Vec::new();
    heap.write(arguments.get(1).copied().unwrap_or_default(), &mut name);
    let name = String::from_utf8_lossy(&name);
    fail(format!(
        "Script attempted to access nonexistent global variable '{name}'"
    ))
}

impl Host for Redis<'_> {
    fn call(
        &mut self,
        function: u16,
        heap: &mut Heap,
        arguments: &[Value],
    ) -> Outcome<Option<Value>> {
        const CALL: u16 = Function::Call as u16;
        const PROTECTED_CALL: u16 = Function::ProtectedCall as u16;
        if let CALL | PROTECTED_CALL = function {
            return match self.command(heap, arguments) {
                Ok(value) => Ok(Some(value)),
                Err(text) if function == CALL => Err(Error::Thrown(error(heap, &text))),
                Err(text) => Ok(Some(error(heap, &text))),
            };
        }
        if function == UNDECLARED_NAME {
            return undeclared(heap, arguments);
        }
        let outcome = match (function, self.registry) {
            (REGISTER, Some(registry)) => registry.add(heap, arguments).map(|()| None),
            _ => self.function(FUNCTIONS[usize::from(function)], heap, arguments),
        };
        match outcome {
            Err(Error::Plain(text)) => Err(Error::Thrown(error(heap, &text))),
            other => other,
        }
    }

    fn seed(&mut self) -> u32 {
        self.caller.view().random().next() as u32
    }

    /// A caught error of a command is its text.
    fn caught(&self, heap: &mut Heap, error: Value) -> Value {
        if let Value::Table(table) = error
            && let text @ Value::String(_) = heap.field(table, "err")
        {
            return text;
        }
        error
    }
}

impl Redis<'_> {
    #[inline(never)]
    fn function(
        &self,
        function: Function,
        heap: &mut Heap,
        arguments: &[Value],
    ) -> Outcome<Option<Value>> {
        Ok(Some(match function {
            Function::Call | Function::ProtectedCall => unreachable!("`call` runs commands itself"),
            Function::Log => {
                Self::log(heap, arguments)?;
                return Ok(None);
            }
            Function::Sha1Hex => {
                let [value] = arguments else {
                    return raise("ERR wrong number of arguments");
                };
                let mut text = Vec::new();
                heap.write(*value, &mut text);
                heap.string(sha1_hex(&text))
            }
            Function::ErrorReply => match only_text(heap, arguments) {
                Some(text) => {
                    let text = String::from_utf8_lossy(text).into_owned();
                    let line = text.strip_prefix('-').unwrap_or(&text);
                    // A text without a code gets the usual one.
                    let code = if line.contains(' ') { "" } else { "ERR " };
                    error(heap, &format!("{code}{line}"))
                }
                None => error(heap, "ERR wrong number or type of arguments"),
            },
            Function::StatusReply => match only_text(heap, arguments) {
                Some(text) => {
                    let text = String::from_utf8_lossy(text).into_owned();
                    status(heap, &text)
                }
                None => error(heap, "ERR wrong number or type of arguments"),
            },
            Function::SetProtocol => {
                let [version] = arguments else {
                    return raise("ERR redis.setresp() requires one argument.");
                };
                self.choices.protocol.set(match heap.number(*version) {
                    Some(2.0) => 2,
                    Some(3.0) => 3,
                    _ => return raise("ERR RESP version must be 2 or 3."),
                });
                return Ok(None);
            }
            Function::SetReplication => {
                let [flags] = arguments else {
                    return raise("ERR redis.set_repl() requires two arguments.");
                };
                let flags = heap.number(*flags);
                if !flags.is_some_and(|flags| (0.0..4.0).contains(&flags)) {
                    return raise(
                        "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
                    );
                }
                return Ok(None);
            }
            Function::ReplicateCommands => Value::Boolean(true),
            Function::Breakpoint => Value::Boolean(false),
            Function::Debug => return Ok(None),
            Function::CheckCommand => {
                let Some(name) = arguments.first() else {
                    return raise(
                        "ERR Please specify at least one argument for this redis lib call",
                    );
                };
                let name = word(heap, *name).unwrap_or_default();
                if OwnCommand::<crate::Kv>::find_bytes(&name).is_none() {
                    return raise("ERR Invalid command passed to redis.acl_check_cmd()");
                }
                Value::Boolean(true)
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn refused_commands_are_sorted_and_none_of_them_runs() {
        assert!(super::REFUSED.is_sorted());
        for name in super::REFUSED {
            let is_own = hostd_sdk::OwnCommand::<crate::Kv>::find(name).is_some();
            assert_eq!(is_own, super::runs_scripts(name), "{name}");
        }
    }
}
