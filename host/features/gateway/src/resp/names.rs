//! The names of the built-in commands, and where each may be used.

use crate::shown::word;

/// Bytes of the shortest and of the longest name.
const NAME_BYTES_MIN: usize = 4;
const NAME_BYTES_MAX: usize = 12;

/// A command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Builtin {
    Auth,
    Barrier,
    Client,
    Cluster,
    Command,
    Config,
    Debug,
    Discard,
    Echo,
    Exec,
    Hello,
    Info,
    Latency,
    Machine,
    Monitor,
    Multi,
    PatternSubscribe,
    PatternUnsubscribe,
    Ping,
    PubSub,
    Quit,
    Raft,
    ReadOnly,
    Reset,
    Select,
    SlowLog,
    Subscribe,
    Time,
    Unsubscribe,
    Unwatch,
    Version,
    Wait,
    Watch,
}

/// The description of a built-in command: its name, its arity as in Redis, and one line.
pub(super) struct About {
    pub(super) builtin: Builtin,
    pub(super) name: &'static str,
    pub(super) arity: i64,
    pub(super) summary: &'static str,
}

const fn about(builtin: Builtin, name: &'static str, arity: i64, summary: &'static str) -> About {
    About {
        builtin,
        name,
        arity,
        summary,
    }
}

/// All of them, sorted by name.
pub(super) const ALL: &[About] = &[
    about(Builtin::Auth, "auth", -2, "Logs the client in."),
    about(
        Builtin::Barrier,
        "barrier",
        1,
        "Waits until this node has applied all earlier writes.",
    ),
    about(
        Builtin::Client,
        "client",
        -2,
        "Shows or closes connections, and sets the options of this one.",
    ),
    about(
        Builtin::Cluster,
        "cluster",
        -2,
        "Describes the nodes in the format of Redis Cluster.",
    ),
    about(Builtin::Command, "command", -1, "Describes commands."),
    about(
        Builtin::Config,
        "config",
        -2,
        "Shows in Redis's settings what the node does.",
    ),
    about(Builtin::Debug, "debug", -2, "Helps to test clients."),
    about(
        Builtin::Discard,
        "discard",
        1,
        "Drops the commands since MULTI.",
    ),
    about(Builtin::Echo, "echo", 2, "Returns its argument."),
    about(
        Builtin::Exec,
        "exec",
        1,
        "Runs the commands since MULTI as a transaction.",
    ),
    about(
        Builtin::Hello,
        "hello",
        -1,
        "Chooses the version of the protocol.",
    ),
    about(Builtin::Info, "info", -1, "Describes the node."),
    about(
        Builtin::Latency,
        "latency",
        -2,
        "Answers that nothing was slow; /metrics has the times.",
    ),
    about(
        Builtin::Machine,
        "machine",
        -1,
        "Shows the cluster's time and when the cluster was founded.",
    ),
    about(
        Builtin::Monitor,
        "monitor",
        1,
        "Shows each command that this node receives over the Redis protocol.",
    ),
    about(Builtin::Multi, "multi", 1, "Begins a transaction."),
    about(Builtin::Ping, "ping", -1, "Returns PONG, or its argument."),
    about(
        Builtin::PatternSubscribe,
        "psubscribe",
        -2,
        "Subscribes to all channels that match the patterns.",
    ),
    about(
        Builtin::PubSub,
        "pubsub",
        -2,
        "Shows the subscriptions of all clients of this node.",
    ),
    about(
        Builtin::PatternUnsubscribe,
        "punsubscribe",
        -1,
        "Ends subscriptions to patterns.",
    ),
    about(Builtin::Quit, "quit", -1, "Ends the connection."),
    about(
        Builtin::Raft,
        "raft",
        -2,
        "Shows the state of Raft, changes members, takes snapshots.",
    ),
    about(
        Builtin::ReadOnly,
        "readonly",
        1,
        "Does nothing: every node answers reads.",
    ),
    about(
        Builtin::ReadOnly,
        "readwrite",
        1,
        "Does nothing: every node accepts writes.",
    ),
    about(
        Builtin::Reset,
        "reset",
        1,
        "Resets the connection to its initial state.",
    ),
    about(Builtin::Select, "select", 2, "Chooses a database."),
    about(
        Builtin::SlowLog,
        "slowlog",
        -2,
        "Answers that nothing was slow; /metrics has the times.",
    ),
    about(
        Builtin::Subscribe,
        "subscribe",
        -2,
        "Subscribes to channels: topics of plugins, or changes of keys.",
    ),
    about(
        Builtin::Time,
        "time",
        1,
        "Shows the time in seconds and microseconds.",
    ),
    about(
        Builtin::Unsubscribe,
        "unsubscribe",
        -1,
        "Ends subscriptions to channels.",
    ),
    about(Builtin::Unwatch, "unwatch", 1, "Forgets the watched keys."),
    about(Builtin::Version, "version", -1, "Shows hostd's version."),
    about(
        Builtin::Wait,
        "wait",
        3,
        "Shows on how many nodes, besides the leader, every answered write is.",
    ),
    about(
        Builtin::Watch,
        "watch",
        -2,
        "Makes the next transaction fail if one of these keys is changed before it.",
    ),
];

/// The names of all built-in commands.
pub(super) fn names<'a>() -> impl Iterator<Item = &'a str> {
    ALL.iter().map(|about| -> &'a str { about.name })
}

impl Builtin {
    /// The built-in command with this name, in any case.
    pub(super) fn named(name: &[u8]) -> Option<Self> {
        if !(NAME_BYTES_MIN..=NAME_BYTES_MAX).contains(&name.len()) {
            return None;
        }
        let lowercase = || name.iter().map(u8::to_ascii_lowercase);
        let place = ALL.binary_search_by(|about| about.name.bytes().cmp(lowercase()));
        place.ok().map(|place| ALL[place].builtin)
    }

    /// Whether a client may use it before it has logged in.
    pub(super) fn is_for_everybody(self) -> bool {
        matches!(self, Self::Auth | Self::Hello | Self::Quit | Self::Reset)
    }

    /// Whether a plugin's command of the same name has precedence. hostd has these only because Redis's libraries use them,
    /// and a plugin may have had the name before.
    pub(super) fn gives_way(self) -> bool {
        matches!(
            self,
            Self::Config | Self::Debug | Self::Latency | Self::PubSub | Self::SlowLog | Self::Wait
        )
    }

    /// Whether a client with subscriptions may use it in RESP2.
    pub(super) fn is_for_subscribers(self) -> bool {
        matches!(
            self,
            Self::PatternSubscribe
                | Self::PatternUnsubscribe
                | Self::Ping
                | Self::Quit
                | Self::Reset
                | Self::Subscribe
                | Self::Unsubscribe
        )
    }

    /// Whether it takes effect at once between MULTI and EXEC.
    pub(super) fn is_for_transactions(self) -> bool {
        matches!(
            self,
            Self::Discard | Self::Exec | Self::Multi | Self::Quit | Self::Reset | Self::Watch
        )
    }

    /// Whether it can be part of a transaction. It has no effect on data, so its answer can be made before EXEC.
    pub(super) fn is_only_answered(self) -> bool {
        matches!(
            self,
            Self::Config | Self::Echo | Self::Ping | Self::ReadOnly | Self::Unwatch | Self::Version
        )
    }

    /// Whether it can be part of a transaction otherwise. It touches no data, so it runs after the calls.
    pub(super) fn may_run_after_calls(self, words: &[Vec<u8>]) -> bool {
        let (wanted, _) = subcommand(&words[1..]);
        match self {
            // These change what is sent to the client, or may have several answers.
            Self::Client => !matches!(wanted.as_str(), "caching" | "reply" | "tracking"),
            Self::Debug => wanted != "protocol",
            Self::Cluster
            | Self::Info
            | Self::Latency
            | Self::Machine
            | Self::PubSub
            | Self::SlowLog
            | Self::Time
            | Self::Wait => true,
            _ => false,
        }
    }

    /// Refuses a wrong number of arguments, with a message.
    pub(super) fn check_arity(self, words: &[Vec<u8>]) -> Result<(), String> {
        let about = ALL.iter().find(|about| about.builtin == self);
        let arity = about.map_or(-1, |about| about.arity);
        let least = usize::try_from(arity.unsigned_abs()).unwrap_or(usize::MAX);
        if words.len() < least || (arity > 0 && words.len() > least) {
            let name = word(&words[0]).to_ascii_lowercase();
            return Err(format!("wrong number of arguments for '{name}' command"));
        }
        Ok(())
    }

    /// Whether MONITOR does not show it, because it can have a password.
    pub(super) fn is_hidden(self) -> bool {
        matches!(self, Self::Auth | Self::Config)
    }

    /// Whether MONITOR hides the word at this position.
    pub(super) fn hides(self, words: &[Vec<u8>], position: usize) -> bool {
        let auth = |word: &Vec<u8>| word.eq_ignore_ascii_case(b"auth");
        self == Self::Hello
            && words
                .iter()
                .position(auth)
                .is_some_and(|auth| position > auth)
    }
}

/// The first argument in lowercase, and the others.
pub(super) fn subcommand(arguments: &[Vec<u8>]) -> (String, &[Vec<u8>]) {
    let (first, rest) = arguments
        .split_first()
        .map_or((&[][..], arguments), |(first, rest)| {
            (first.as_slice(), rest)
        });
    (String::from_utf8_lossy(first).to_ascii_lowercase(), rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_any_case_and_fit() {
        assert_eq!(Builtin::named(b"pInG"), Some(Builtin::Ping));
        assert_eq!(Builtin::named(b"get"), None);
        let longest = ALL.iter().map(|about| about.name.len()).max();
        assert_eq!(longest, Some(NAME_BYTES_MAX));
        for about in ALL {
            assert_eq!(Builtin::named(about.name.as_bytes()), Some(about.builtin));
        }
        assert!(ALL.is_sorted_by_key(|about| about.name));
    }
}
