//! The error for a command that no plugin has.

use hostd_protocol::PluginDescription;

use crate::context::Shared;
use crate::resp::call::PUBLISH;
use crate::resp::names::names;
use crate::shown::word;
use crate::similar::{known_plugins, similar};
use crate::{Caller, Service};

/// The error line for an unknown command. It begins as in Redis, and says what to do if that is known.
pub(crate) async fn unknown_command<S: Service>(
    shared: &Shared<S>,
    caller: &Caller,
    command: &str,
) -> String {
    let shown = word(command.as_bytes());
    let plugins = known_plugins(&shared.service, caller).await;
    let has_it = |plugin: &&PluginDescription| {
        let mut commands = plugin.commands.iter();
        commands.any(|known| known.name.eq_ignore_ascii_case(command))
    };
    let having = plugins.iter().filter(has_it);
    let having: Vec<String> = having
        .map(|plugin| format!("{}.{shown}", plugin.name))
        .collect();
    if having.len() > 1 {
        let names = having.join(" or ");
        return format!(
            "ERR several plugins have '{}'; say {}, or choose the plugin for all Redis clients with `hostd --redis-plugin NAME`",
            shown.to_ascii_lowercase(),
            names.to_ascii_lowercase()
        );
    }
    if let Some(advice) = advice(command) {
        return format!("ERR unknown command '{shown}': {advice}");
    }
    let known = plugins.iter().flat_map(|plugin| &plugin.commands);
    let known = known.map(|command| command.name.as_str()).chain(names());
    match similar(command, known) {
        Some(name) => format!("ERR unknown command '{shown}'; did you mean '{name}'?"),
        None => format!("ERR unknown command '{shown}'"),
    }
}

const LOGGED: &str =
    "every write is on disk before it is answered; for a backup, use `hostctl snapshot save`";
const REPLICATED: &str = "nodes are replicas of each other: add them with `hostd --join`, and change the leader with `hostctl \
                          member transfer`";
const SCRIPTS: &str = "no installed plugin runs scripts";
const UNSHARDED: &str = "there are no sharded channels; use SUBSCRIBE, UNSUBSCRIBE and PUBLISH";

/// Commands of Redis that hostd does not have by itself, and what to do instead.
const INSTEAD: &[(&str, &str)] = &[
    (
        "acl",
        "users and their rights are made with `hostctl user` and `hostctl policy`",
    ),
    ("bgrewriteaof", LOGGED),
    ("bgsave", LOGGED),
    ("eval", SCRIPTS),
    ("evalsha", SCRIPTS),
    ("failover", REPLICATED),
    (
        "module",
        "plugins take the place of modules; see `hostctl plugin`",
    ),
    (
        PUBLISH,
        "no plugin has it; install one that does, such as kv",
    ),
    ("replicaof", REPLICATED),
    ("save", LOGGED),
    ("script", SCRIPTS),
    ("shutdown", "to stop a node, send SIGTERM to its process"),
    ("slaveof", REPLICATED),
    ("spublish", UNSHARDED),
    ("ssubscribe", UNSHARDED),
    ("sunsubscribe", UNSHARDED),
];

fn advice(command: &str) -> Option<&'static str> {
    let is_it = |(name, _): &&(&str, &str)| command.eq_ignore_ascii_case(name);
    INSTEAD.iter().find(is_it).map(|(_, advice)| *advice)
}
