//! The functions of a library, as its code registers them with `redis.register_function`.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use hostd_lua::{Heap, Value};

use super::redis::{Outcome, raise};
use super::shebang::FLAGS;

/// What FCALL can call.
#[derive(Clone)]
pub(super) struct Function {
    pub(super) name: String,
    pub(super) callback: Value,
    pub(super) description: Option<String>,
    pub(super) flags: Vec<&'static str>,
}

impl Function {
    /// Whether it must not write.
    pub(super) fn only_reads(&self) -> bool {
        self.flags.contains(&"no-writes")
    }
}

/// The functions of the library that runs.
#[derive(Default)]
pub(super) struct Registry {
    functions: RefCell<Vec<Function>>,
    names: RefCell<BTreeSet<String>>,
    /// The function that was called, after the library has registered all.
    called: Cell<Option<bool>>,
}

impl Registry {
    /// Whether functions can still be registered, and commands cannot be called yet.
    pub(super) fn is_open(&self) -> bool {
        self.called.get().is_none()
    }

    /// Whether the function that was called must not write.
    pub(super) fn only_reads(&self) -> bool {
        self.called.get().unwrap_or_default()
    }

    /// From now on the function runs.
    pub(super) fn begin(&self, function: &Function) {
        self.called.set(Some(function.only_reads()));
    }

    pub(super) fn functions(&self) -> Vec<Function> {
        self.functions.borrow().clone()
    }

    /// `redis.register_function`, with a name and a function, or with a table of named arguments.
    pub(super) fn add(&self, heap: &mut Heap, arguments: &[Value]) -> Outcome<()> {
        if !self.is_open() {
            return raise(
                "ERR redis.register_function can only be called on FUNCTION LOAD command",
            );
        }
        let function = match *arguments {
            [Value::Table(_)] => named(heap, arguments[0])?,
            [_] => {
                return raise(
                    "ERR calling redis.register_function with a single argument is only applicable to Lua table \
                     (representing named arguments).",
                );
            }
            [name, callback] => {
                let Some(name) = text(heap, name) else {
                    return raise("ERR first argument to redis.register_function must be a string");
                };
                let Value::Function(_) = callback else {
                    return raise(
                        "ERR second argument to redis.register_function must be a function",
                    );
                };
                Function {
                    name,
                    callback,
                    description: None,
                    flags: Vec::new(),
                }
            }
            _ => return raise("ERR wrong number of arguments to redis.register_function"),
        };
        if !is_name(&function.name) {
            return raise(&format!("ERR {NAMES}"));
        }
        if !self.names.borrow_mut().insert(function.name.clone()) {
            return raise("ERR Function already exists in the library");
        }
        heap.keep(function.callback);
        self.functions.borrow_mut().push(function);
        Ok(())
    }
}

/// What names of libraries and functions look like.
pub(super) const NAMES: &str = "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";

pub(super) fn is_name(name: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    !name.is_empty() && name.bytes().all(is_letter)
}

fn text(heap: &Heap, value: Value) -> Option<String> {
    let mut text = Vec::new();
    let is_text = heap.write(value, &mut text);
    is_text.then(|| String::from_utf8_lossy(&text).into_owned())
}

/// Flags of any letter case, each once and in Redis's order.
fn known_flags(given: impl Iterator<Item = Option<String>>) -> Outcome<Vec<&'static str>> {
    let given: Vec<_> = given
        .map(|flag| flag.unwrap_or_default().to_ascii_lowercase())
        .collect();
    if !given.iter().all(|flag| FLAGS.contains(&flag.as_str())) {
        return raise("ERR unknown flag given");
    }
    let is_given = |known: &&str| given.iter().any(|flag| flag == known);
    Ok(FLAGS.into_iter().filter(is_given).collect())
}

fn named(heap: &mut Heap, arguments: Value) -> Outcome<Function> {
    let Value::Table(arguments) = arguments else {
        unreachable!("the arguments are in a table");
    };
    let (mut name, mut callback, mut description, mut flags) = (None, None, None, Vec::new());
    let pairs: Vec<_> = heap.pairs(arguments).collect();
    for (key, value) in pairs {
        let key = text(heap, key).map(|key| key.to_ascii_lowercase());
        match (key.as_deref(), value) {
            (Some("function_name"), value) => match text(heap, value) {
                Some(text) => name = Some(text),
                None => {
                    return raise(
                        "ERR function_name argument given to redis.register_function must be a string",
                    );
                }
            },
            (Some("description"), value) => match text(heap, value) {
                Some(text) => description = Some(text),
                None => {
                    return raise(
                        "ERR description argument given to redis.register_function must be a string",
                    );
                }
            },
            (Some("callback"), Value::Function(_)) => callback = Some(value),
            (Some("callback"), _) => {
                return raise(
                    "ERR callback argument given to redis.register_function must be a function",
                );
            }
            (Some("flags"), Value::Table(given)) => {
                let given = heap.pairs(given).map(|(_, flag)| text(heap, flag));
                flags = known_flags(given)?;
            }
            (Some("flags"), _) => {
                return raise(
                    "ERR flags argument to redis.register_function must be a table representing function flags",
                );
            }
            _ => return raise("ERR unknown argument given to redis.register_function"),
        }
    }
    let Some(name) = name else {
        return raise("ERR redis.register_function must get a function name argument");
    };
    let Some(callback) = callback else {
        return raise("ERR redis.register_function must get a callback argument");
    };
    Ok(Function {
        name,
        callback,
        description,
        flags,
    })
}
