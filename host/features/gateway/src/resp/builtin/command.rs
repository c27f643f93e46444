//! COMMAND: describes all commands, from the plugins' descriptions. Client libraries use it to find the keys among the
//! arguments.

use std::collections::BTreeMap;

use hostd_protocol::{
    Access, Argument, ArgumentKind, ArgumentType, CommandDescription, PluginDescription, Request,
    Response,
};

use hostd_schema::KeyRange;

use super::{ALL, Invocation, Step, help, subcommand, unknown_subcommand};
use crate::Service;
use crate::context::Shared;
use crate::resp::call::Lookup;
use crate::resp::wire::encode::Value;

/// Names in one COMMAND INFO or DOCS. Libraries send one name, or none to get all commands.
const NAMES_MAX: usize = 1_024;

const HELP: &[&str] = &[
    "COMMAND: arity, flags and keys of all commands",
    "COMMAND COUNT: the number of commands",
    "COMMAND DOCS [name ...]: summaries and arguments",
    "COMMAND GETKEYS command [argument ...]: the keys among the arguments",
    "COMMAND HELP: this text",
    "COMMAND INFO [name ...]: arity, flags and keys of these commands",
    "COMMAND LIST: the names of all commands",
];

pub(super) fn command<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let (wanted, rest) = subcommand(arguments);
    if rest.len() > NAMES_MAX && wanted != "getkeys" {
        return Step::Now(Value::error(format!(
            "too_large the limit is {NAMES_MAX} names, and these are {}; send none to get all commands",
            rest.len()
        )));
    }
    let names: Vec<String> = rest
        .iter()
        .map(|name| String::from_utf8_lossy(name).to_ascii_lowercase())
        .collect();
    let render: fn(&Commands, &[String]) -> Value = match (wanted.as_str(), rest) {
        ("" | "info", []) => |commands, _| commands.all(info),
        ("count", []) => |commands, _| Value::Integer(commands.0.len() as i64),
        ("list", []) => |commands, _| commands.all(|name, _| Value::from(name)),
        ("info", _) => |commands, names| {
            let found = names.iter().map(|name| match commands.0.get(name) {
                Some(what) => info(name, what),
                None => Value::Nil,
            });
            Value::Array(found.collect())
        },
        ("docs", _) => docs,
        ("getkeys", [name, arguments @ ..]) => {
            return Step::Now(keys_of(invocation, name, arguments));
        }
        ("help", []) => return Step::Now(help(HELP)),
        (wanted, _) => return Step::Now(unknown_subcommand("command", wanted)),
    };
    let shared = invocation.shared;
    invocation.ask(Request::Commands, move |response| match response {
        Response::Commands(plugins) => {
            let commands = Commands::of(plugins, shared);
            Some(render(&commands, &names))
        }
        _ => None,
    })
}

/// Commands by the names that RESP clients use.
struct Commands(BTreeMap<String, What>);

enum What {
    Builtin {
        arity: i64,
        summary: &'static str,
    },
    Plugin {
        plugin: String,
        command: CommandDescription,
        keys: Keys,
        arity: i64,
    },
}

impl Commands {
    fn of<S: Service>(plugins: Vec<PluginDescription>, shared: &Shared<S>) -> Self {
        let chosen = shared.redis_plugin.as_deref();
        let mut counts = BTreeMap::new();
        for command in plugins.iter().flat_map(|plugin| &plugin.commands) {
            *counts.entry(command.name.clone()).or_insert(0) += 1;
        }
        let mut all = BTreeMap::new();
        for plugin in plugins {
            let schema = shared.service.schema(&plugin.name);
            for command in plugin.commands {
                let declared = schema
                    .as_ref()
                    .and_then(|schema| schema.command(&command.name));
                let keys = Keys::of(&command, declared.map_or(&[], |declared| &declared.keys));
                let arguments = declared.map_or(&[][..], |declared| &declared.arguments);
                let optional = arguments.iter().filter(|argument| argument.optional);
                let arity = arity(&command, optional.count());
                let is_shared = counts.get(&command.name).is_some_and(|count| *count > 1);
                let name = if is_shared && chosen != Some(&*plugin.name) {
                    format!("{}.{}", plugin.name, command.name)
                } else {
                    command.name.clone()
                };
                let plugin = plugin.name.clone();
                all.insert(
                    name,
                    What::Plugin {
                        plugin,
                        command,
                        keys,
                        arity,
                    },
                );
            }
        }
        for about in ALL {
            let (arity, summary) = (about.arity, about.summary);
            let what = What::Builtin { arity, summary };
            // Most built-in commands hide a plugin's command of the same name.
            if !about.builtin.gives_way() || !all.contains_key(about.name) {
                all.insert(about.name.to_owned(), what);
            }
        }
        Self(all)
    }

    fn all(&self, show: impl Fn(&str, &What) -> Value) -> Value {
        let all = self.0.iter();
        Value::Array(all.map(|(name, what)| show(name, what)).collect())
    }
}

/// Name, arity, flags, first key, last key, step, categories, tips, key specifications, subcommands.
fn info(name: &str, what: &What) -> Value {
    let simple =
        |texts: &[&'static str]| Value::Set(texts.iter().map(|text| Value::Simple(text)).collect());
    let (arity, flags, categories, keys) = match what {
        What::Builtin { arity, .. } => (
            *arity,
            simple(&["loading", "stale", "fast"]),
            simple(&["@connection"]),
            Keys::of_builtin(name),
        ),
        What::Plugin {
            command,
            keys,
            arity,
            ..
        } => {
            let (flag, category) = match command.access {
                Access::Read => ("readonly", "@read"),
                Access::Write => ("write", "@write"),
            };
            (*arity, simple(&[flag]), simple(&[category]), *keys)
        }
    };
    Value::Array(vec![
        Value::from(name),
        Value::Integer(arity),
        flags,
        Value::Integer(keys.first),
        Value::Integer(keys.last),
        Value::Integer(keys.step),
        categories,
        Value::Array(Vec::new()),
        Value::Array(Vec::new()),
        Value::Array(Vec::new()),
    ])
}

/// The number of words of a call, with the command's name. A negative number is a minimum. So many repeated arguments are
/// `optional`.
fn arity(command: &CommandDescription, optional: usize) -> i64 {
    let always = command.arguments.iter();
    let always = always.filter(|argument| {
        matches!(
            argument.kind,
            ArgumentKind::Required | ArgumentKind::Repeated
        )
    });
    let least = 1 + (always.count() - optional) as i64;
    let exact = command
        .arguments
        .iter()
        .all(|argument| argument.kind == ArgumentKind::Required);
    if exact { least } else { -least }
}

/// The positions of the keys in a call. The command's name is position 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Keys {
    first: i64,
    /// Counted from the end when negative.
    last: i64,
    step: i64,
}

impl Keys {
    const NONE: Self = Self {
        first: 0,
        last: 0,
        step: 0,
    };

    /// The keys of a built-in command. Only WATCH has any.
    fn of_builtin(name: &str) -> Self {
        if name == "watch" {
            Self {
                first: 1,
                last: -1,
                step: 1,
            }
        } else {
            Self::NONE
        }
    }

    fn of(command: &CommandDescription, declared: &[hostd_schema::Keys]) -> Self {
        if let [hostd_schema::Keys::Range(KeyRange { first, last, step })] = *declared {
            let position = |of: i32| i64::from(of) + i64::from(of >= 0);
            return Self {
                first: position(first),
                last: position(last),
                step: step.into(),
            };
        }
        let arguments = &command.arguments;
        let is_repeated = |argument: &&Argument| argument.kind == ArgumentKind::Repeated;
        let Some(first) = arguments.iter().position(|argument| argument.is_key) else {
            return Self::NONE;
        };
        let group = arguments.iter().filter(is_repeated).count() as i64;
        if arguments[first].kind == ArgumentKind::Repeated {
            let behind = group - 1;
            return Self {
                first: first as i64 + 1,
                last: -1 - behind.max(0),
                step: group,
            };
        }
        let run = arguments[first..]
            .iter()
            .take_while(|argument| argument.is_key);
        Self {
            first: first as i64 + 1,
            last: (first + run.count()) as i64,
            step: 1,
        }
    }
}

fn keys_of<S: Service>(
    invocation: &Invocation<'_, '_, S>,
    name: &[u8],
    arguments: &[Vec<u8>],
) -> Value {
    let Ok(command) = Lookup::of(invocation.shared, 0, name).command else {
        return Value::error("Invalid command specified");
    };
    let keys = command.spec.keys(arguments).named;
    if keys.is_empty() {
        return Value::error("The command has no key arguments");
    }
    Value::Array(
        keys.into_iter()
            .map(|key| Value::Bulk(key.to_vec()))
            .collect(),
    )
}

/// Summaries and arguments. Unknown names are left out.
fn docs(commands: &Commands, names: &[String]) -> Value {
    let all = commands.0.iter();
    let wanted = all.filter(|(name, _)| names.is_empty() || names.contains(name));
    let pairs = wanted.map(|(name, what)| {
        let (summary, group, arguments) = match what {
            What::Builtin { summary, .. } => (*summary, "server", &[][..]),
            What::Plugin {
                plugin, command, ..
            } => (&*command.summary, &**plugin, &*command.arguments),
        };
        let mut about = vec![("summary", summary.into()), ("group", group.into())];
        if !arguments.is_empty() {
            let arguments = arguments.iter().map(argument).collect();
            about.push(("arguments", Value::Array(arguments)));
        }
        (name.as_str(), Value::map(about))
    });
    Value::map(pairs)
}

fn argument(argument: &Argument) -> Value {
    let kind = match (&argument.kind, argument.value) {
        (ArgumentKind::Flag(_), _) => "pure-token",
        _ if argument.is_key => "key",
        (_, ArgumentType::Integer) => "integer",
        (_, ArgumentType::Double) => "double",
        (_, ArgumentType::Text | ArgumentType::Bytes) => "string",
    };
    let mut about = vec![
        ("name", Value::from(argument.name.as_str())),
        ("type", Value::from(kind)),
        ("display_text", Value::from(argument.name.as_str())),
    ];
    if let ArgumentKind::Keyword(token) | ArgumentKind::Flag(token) = &argument.kind {
        about.push(("token", Value::from(token.as_str())));
    }
    let flag = match argument.kind {
        ArgumentKind::Required => None,
        ArgumentKind::Repeated => Some("multiple"),
        _ => Some("optional"),
    };
    if let Some(flag) = flag {
        about.push(("flags", Value::Set(vec![Value::Simple(flag)])));
    }
    Value::map(about)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(arguments: &[(&str, ArgumentKind, bool)]) -> CommandDescription {
        let arguments = arguments.iter().cloned();
        CommandDescription {
            name: "test".into(),
            access: Access::Write,
            arguments: arguments
                .map(|(name, kind, is_key)| Argument {
                    name: name.into(),
                    kind,
                    value: ArgumentType::Bytes,
                    is_key,
                    secret: false,
                })
                .collect(),
            summary: String::new(),
            details: String::new(),
            examples: Vec::new(),
        }
    }

    #[test]
    fn keys_are_found_among_arguments() {
        use ArgumentKind::{Flag, Repeated, Required};
        let of = |arguments: &[(&str, ArgumentKind, bool)], words: &[&str]| {
            let command = command(arguments);
            let keys = Keys::of(&command, &[]);
            let words: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
            let found = command.keys(&words).into_iter().map(<[u8]>::to_vec);
            let found: Vec<String> = found.map(|key| String::from_utf8(key).unwrap()).collect();
            (
                (keys.first, keys.last, keys.step),
                arity(&command, 0),
                found.join(" "),
            )
        };
        let set = [
            ("key", Required, true),
            ("value", Required, false),
            ("NX", Flag("NX".into()), false),
        ];
        assert_eq!(of(&set, &["k", "v"]), ((1, 1, 1), -3, "k".into()));
        let del = [("keys", Repeated, true)];
        assert_eq!(of(&del, &["a", "b"]), ((1, -1, 1), -2, "a b".into()));
        let mset = [("key", Repeated, true), ("value", Repeated, false)];
        assert_eq!(
            of(&mset, &["a", "1", "b", "2"]),
            ((1, -2, 2), -3, "a b".into())
        );
        let rename = [("key", Required, true), ("new", Required, true)];
        assert_eq!(of(&rename, &["a", "b"]), ((1, 2, 1), 3, "a b".into()));
        assert_eq!(of(&[], &[]), ((0, 0, 0), 1, String::new()));
    }
}
