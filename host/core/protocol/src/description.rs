//! A plugin's description of itself: its name, version and commands with their arguments. Arity checks, `hostctl
//! commands`, completion and access rules use it. The types are those of `wit/types.wit`.

use serde::{Deserialize, Serialize};

use crate::cause::RejectionCause;

/// A plugin's account of itself, as its `describe` export returned it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PluginDescription {
    /// The plugin's name: a lowercase letter, then lowercase letters, digits and dashes.
    pub name: String,
    /// The plugin's version, for people.
    pub version: String,
    /// One line on what the plugin is for.
    pub summary: String,
    /// The schema version of the plugin's state that this code writes.
    pub state_version: u32,
    /// State versions that this code can also read.
    pub reads_state_versions: Vec<u32>,
    /// State versions from which this code can migrate to its own.
    pub migrates_state_versions: Vec<u32>,
    /// Whether it migrates one key at a time, so that writes need not wait.
    pub migrates_by_key: bool,
    /// The plugin's commands.
    pub commands: Vec<CommandDescription>,
}

/// One command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandDescription {
    /// The name, in lowercase. Callers may use any case.
    pub name: String,
    /// Whether it may write.
    pub access: Access,
    /// Arguments in order; keyword arguments come after all others and are accepted in any order.
    pub arguments: Vec<Argument>,
    /// First line of the command's help.
    pub summary: String,
    /// The rest of the command's help; may be empty.
    pub details: String,
    /// Example calls, as one would type them.
    pub examples: Vec<String>,
}

/// Whether a command may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// Runs as a query: adds no log entry and cannot write.
    Read,
    /// Runs through the log.
    Write,
}

/// One argument of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Argument {
    /// The name, for usage lines.
    pub name: String,
    /// How often and where it may occur.
    pub kind: ArgumentKind,
    /// The type of its text.
    pub value: ArgumentType,
    /// Whether it names a key of the plugin's state.
    pub is_key: bool,
    /// Whether logs and traces hide its value.
    pub secret: bool,
}

/// The meaning of an argument of a call.
#[derive(Clone, Copy)]
enum Role<'a> {
    /// The value of this one.
    ValueOf(&'a Argument),
    /// A keyword or flag.
    Word,
    /// Not in the description.
    Undeclared,
}

/// How often and where an argument may stand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArgumentKind {
    /// Exactly once, by position.
    Required,
    /// At most once, by position; all later positional arguments are optional too.
    Optional,
    /// One or more times, by position; the last positional argument. Where the argument before it
    /// is `Repeated` too, the two alternate (`key value [key value ...]`).
    Repeated,
    /// `KEYWORD value`, at most once.
    Keyword(String),
    /// `KEYWORD` alone, at most once.
    Flag(String),
}

/// What an argument's text must parse as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArgumentType {
    /// A signed 64-bit decimal number.
    Integer,
    /// A floating-point number.
    Double,
    /// UTF-8 text.
    Text,
    /// Any bytes.
    Bytes,
}

impl CommandDescription {
    /// The usage line, in the style of Redis: `set key value [EX seconds] [NX]`.
    pub fn usage(&self) -> String {
        let repeated: Vec<&str> = self
            .arguments
            .iter()
            .filter(|argument| argument.kind == ArgumentKind::Repeated)
            .map(|argument| argument.name.as_str())
            .collect();
        let mut words = vec![self.name.clone()];
        for argument in &self.arguments {
            match argument.kind {
                // Several that repeat alternate: the group is printed once, at its first member.
                ArgumentKind::Repeated if argument.name == repeated[0] => {
                    let group = repeated.join(" ");
                    words.push(format!("{group} [{group} ...]"));
                }
                ArgumentKind::Repeated => {}
                _ => words.push(argument.usage()),
            }
        }
        words.join(" ")
    }

    /// For each argument of a call, whether its value is secret. If the command has secret arguments, two more cases
    /// count as secret: an argument that the description does not have, and all arguments if their number is wrong,
    /// because a missing one moves the others to wrong positions.
    pub fn secrets<A: AsRef<[u8]>>(&self, arguments: &[A]) -> Vec<bool> {
        let any = self.arguments.iter().any(|argument| argument.secret);
        if any && self.check_arity(arguments.len()).is_err() {
            return vec![true; arguments.len()];
        }
        let roles = self.roles(arguments).into_iter();
        roles
            .map(|role| match role {
                Role::ValueOf(argument) => argument.secret,
                Role::Word => false,
                Role::Undeclared => any,
            })
            .collect()
    }

    /// The arguments of a call that name keys of the plugin's state.
    pub fn keys<'a, A: AsRef<[u8]>>(&self, arguments: &'a [A]) -> Vec<&'a [u8]> {
        let roles = self.roles(arguments).into_iter().zip(arguments);
        roles
            .filter(|(role, _)| matches!(role, Role::ValueOf(argument) if argument.is_key))
            .map(|(_, argument)| argument.as_ref())
            .collect()
    }

    /// The position of a keyword's value among the arguments of a call, if it is given.
    pub fn position_of<A: AsRef<[u8]>>(&self, keyword: &str, arguments: &[A]) -> Option<usize> {
        self.roles(arguments).into_iter().position(|role| {
            matches!(role, Role::ValueOf(Argument { kind: ArgumentKind::Keyword(known), .. })
                if known.eq_ignore_ascii_case(keyword))
        })
    }

    /// For each argument of a call, the index in [`Self::arguments`] of the one whose value it is. `None` for keywords,
    /// flags and what the description does not have.
    pub fn indexes<A: AsRef<[u8]>>(&self, arguments: &[A]) -> impl Iterator<Item = Option<usize>> {
        self.roles(arguments).into_iter().map(|role| match role {
            Role::ValueOf(argument) => self
                .arguments
                .iter()
                .position(|a| std::ptr::eq(a, argument)),
            Role::Word | Role::Undeclared => None,
        })
    }

    /// What each argument of a call stands for.
    fn roles<A: AsRef<[u8]>>(&self, arguments: &[A]) -> Vec<Role<'_>> {
        let keyword = |word: &A| {
            self.arguments.iter().find(|argument| {
                matches!(&argument.kind, ArgumentKind::Keyword(known) | ArgumentKind::Flag(known)
                    if known.as_bytes().eq_ignore_ascii_case(word.as_ref()))
            })
        };
        let mut roles = Vec::with_capacity(arguments.len());
        for argument in &self.arguments {
            let next = arguments.get(roles.len());
            match argument.kind {
                ArgumentKind::Required => roles.push(Role::ValueOf(argument)),
                ArgumentKind::Optional if next.is_some_and(|word| keyword(word).is_none()) => {
                    roles.push(Role::ValueOf(argument));
                }
                _ => {}
            }
        }
        roles.truncate(arguments.len());
        let repeated = self
            .arguments
            .iter()
            .filter(|argument| argument.kind == ArgumentKind::Repeated);
        let left = arguments.len() - roles.len();
        roles.extend(repeated.cycle().take(left).map(Role::ValueOf));
        while let Some(word) = arguments.get(roles.len()) {
            match keyword(word) {
                Some(known) => {
                    roles.push(Role::Word);
                    if !matches!(known.kind, ArgumentKind::Flag(_)) {
                        roles.push(Role::ValueOf(known));
                    }
                }
                None => roles.push(Role::Undeclared),
            }
        }
        roles.truncate(arguments.len());
        roles
    }

    /// Checks the number of arguments against the description, without looking at their types.
    ///
    /// Returns the reason when no reading of the description admits `count` arguments. A plugin still parses what it
    /// gets: this early check is cheap, and every node can do it.
    pub fn check_arity(&self, count: usize) -> Result<(), String> {
        let mut least = 0;
        let mut most = Some(0usize);
        let mut group = 0;
        for argument in &self.arguments {
            match argument.kind {
                ArgumentKind::Required => {
                    least += 1;
                    most = most.map(|most| most + 1);
                }
                ArgumentKind::Optional | ArgumentKind::Flag(_) => most = most.map(|most| most + 1),
                ArgumentKind::Keyword(_) => most = most.map(|most| most + 2),
                ArgumentKind::Repeated => {
                    least += 1;
                    group += 1;
                    most = None;
                }
            }
        }
        let fits = count >= least && most.is_none_or(|most| count <= most);
        // Each argument that is required or repeated counts once in `least`.
        let only_positional = least == self.arguments.len();
        let whole_groups = group < 2
            || !only_positional
            || count.saturating_sub(least - group).is_multiple_of(group);
        if fits && whole_groups {
            Ok(())
        } else {
            let usage = &self.usage();
            Err(RejectionCause::WrongArity { usage }.to_string())
        }
    }
}

impl Argument {
    fn usage(&self) -> String {
        match &self.kind {
            ArgumentKind::Required => self.name.clone(),
            ArgumentKind::Optional => format!("[{}]", self.name),
            ArgumentKind::Repeated => format!("{0} [{0} ...]", self.name),
            ArgumentKind::Keyword(keyword) => format!("[{keyword} {}]", self.name),
            ArgumentKind::Flag(keyword) => format!("[{keyword}]"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn argument(name: &str, kind: ArgumentKind, secret: bool) -> Argument {
        Argument {
            name: name.into(),
            kind,
            value: ArgumentType::Bytes,
            is_key: false,
            secret,
        }
    }

    fn command(arguments: Vec<Argument>) -> CommandDescription {
        CommandDescription {
            name: "store".into(),
            access: Access::Write,
            arguments,
            summary: String::new(),
            details: String::new(),
            examples: Vec::new(),
        }
    }

    #[test]
    fn secret_arguments_are_found_in_any_order() {
        use ArgumentKind::{Flag, Keyword, Optional, Repeated, Required};
        let store = command(vec![
            argument("path", Required, false),
            argument("value", Required, true),
            argument("note", Optional, true),
            argument("version", Keyword("IF".into()), false),
            argument("token", Keyword("TOKEN".into()), true),
            argument("new", Flag("NX".into()), false),
        ]);
        let of = |words: &[&str]| store.secrets(words);
        assert_eq!(of(&["p", "v"]), [false, true]);
        assert_eq!(of(&["p", "v", "n", "nx"]), [false, true, true, false]);
        assert_eq!(of(&["p", "v", "if", "1"]), [false, true, false, false]);
        assert_eq!(
            of(&["p", "v", "NX", "token", "t"]),
            [false, true, false, false, true]
        );
        // Too few arguments, or an unexpected one.
        assert_eq!(of(&["p"]), [true]);
        assert_eq!(of(&["p", "v", "n", "odd"]), [false, true, true, true]);
        let pairs = command(vec![
            argument("path", Repeated, false),
            argument("value", Repeated, true),
        ]);
        assert_eq!(
            pairs.secrets(&["a", "1", "b", "2"]),
            [false, true, false, true]
        );
        // The second path is missing.
        assert_eq!(pairs.secrets(&["a", "1", "2"]), [true; 3]);
    }

    #[test]
    fn key_arguments_are_found_in_any_order() {
        use ArgumentKind::{Keyword, Repeated, Required};
        let key = |name, kind| Argument {
            is_key: true,
            ..argument(name, kind, false)
        };
        let copy = command(vec![
            key("from", Required),
            argument("count", Required, false),
            key("to", Keyword("TO".into())),
        ]);
        assert_eq!(copy.keys(&["a", "1", "to", "b"]), [b"a", b"b"]);
        assert_eq!(copy.keys(&["a"]), [b"a"]);
        assert_eq!(copy.position_of("TO", &["to", "1", "to", "b"]), Some(3));
        assert_eq!(copy.position_of("TO", &["to", "1"]), None);
        let pairs = command(vec![
            key("key", Repeated),
            argument("value", Repeated, false),
        ]);
        assert_eq!(pairs.keys(&["a", "1", "b", "2"]), [b"a", b"b"]);
    }
}
