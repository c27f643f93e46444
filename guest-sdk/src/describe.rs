//! The plugin's description of itself: constants that the macros write, converted for the host.

use crate::arguments::ArgumentType;
use crate::bindings::hostd::plugin::types;
use crate::schema::{DataInfo, Type, Types};

/// A plugin's constants.
#[derive(Debug)]
pub struct PluginInfo {
    /// Its name.
    pub name: &'static str,
    /// Its version.
    pub version: &'static str,
    /// What it is for, in one line.
    pub summary: &'static str,
    /// The layout of the state that it writes.
    pub state_version: u32,
    /// Other layouts that it can read.
    pub reads: &'static [u32],
    /// Which parts of its state may be watched.
    pub watched: &'static [crate::Watched],
    /// How many databases it has.
    pub databases: u32,
    /// Limits of which it needs more than the default.
    pub limits: &'static [(&'static str, u64)],
    /// Its commands, a table for each group.
    pub commands: &'static [&'static [CommandInfo]],
    /// What it stores, publishes and calls.
    pub data: DataInfo,
}

/// A command's constants.
#[derive(Debug)]
pub struct CommandInfo {
    /// Its name, in lowercase.
    pub name: &'static str,
    /// Whether it goes through the log.
    pub is_write: bool,
    /// Whether its callers can wait until it replies something else than nil.
    pub waits: bool,
    /// Whether it has a route or a schedule.
    pub has_trigger: bool,
    /// Its arguments.
    pub arguments: &'static [ArgumentInfo],
    /// First paragraph of the help.
    pub summary: &'static str,
    /// The rest of the help.
    pub details: &'static str,
    /// Calls as one would type them.
    pub examples: &'static [&'static str],
    /// `set key value [EX seconds]`.
    pub usage: &'static str,
    /// The type of its reply.
    pub reply: fn(&mut Types) -> Type,
    /// The plugin's own codes with which it is known to reject calls.
    pub rejects: &'static [&'static str],
    /// Further members of its object in the schema, as JSON without the braces.
    pub schema: &'static str,
}

/// An argument's constants.
#[derive(Debug)]
pub struct ArgumentInfo {
    /// Its name.
    pub name: &'static str,
    /// How often and where it may stand.
    pub kind: Kind,
    /// What its text must parse as.
    pub value: ArgumentType,
    /// Whether it names a key of the plugin's state.
    pub is_key: bool,
    /// Whether logs and traces hide its value.
    pub secret: bool,
    /// Its type, if hostd can check it.
    pub ty: fn(&mut Types) -> Option<Type>,
    /// Whether hostd has to turn it from JSON into the encoding of values.
    pub is_compound: bool,
}

/// How often and where an argument may stand.
#[derive(Debug)]
pub enum Kind {
    /// Exactly once, by position.
    Required,
    /// At most once, by position.
    Optional,
    /// One or more times, by position.
    Repeated,
    /// Any number of times, by position.
    OptionalRepeated,
    /// After a keyword, at most once.
    Keyword(&'static str),
    /// A keyword alone, at most once.
    Flag(&'static str),
}

impl CommandInfo {
    /// Used until the command is known.
    pub(crate) const fn unknown() -> Self {
        Self {
            name: "",
            is_write: false,
            waits: false,
            has_trigger: false,
            arguments: &[],
            summary: "",
            details: "",
            examples: &[],
            usage: "",
            reply: |_| Type::Any,
            rejects: &[],
            schema: "",
        }
    }

    fn describe(&self) -> types::Command {
        types::Command {
            name: self.name.to_owned(),
            access: if self.is_write {
                types::Access::Write
            } else {
                types::Access::Read
            },
            arguments: self.arguments.iter().map(ArgumentInfo::describe).collect(),
            summary: self.summary.to_owned(),
            details: self.details.to_owned(),
            examples: self
                .examples
                .iter()
                .map(|text| (*text).to_owned())
                .collect(),
        }
    }
}

impl ArgumentInfo {
    fn describe(&self) -> types::Argument {
        types::Argument {
            name: self.name.to_owned(),
            kind: match self.kind {
                Kind::Required => types::ArgumentKind::Required,
                Kind::Optional => types::ArgumentKind::Optional,
                Kind::Repeated | Kind::OptionalRepeated => types::ArgumentKind::Repeated,
                Kind::Keyword(keyword) => types::ArgumentKind::Keyword(keyword.to_owned()),
                Kind::Flag(keyword) => types::ArgumentKind::Flag(keyword.to_owned()),
            },
            value: self.value,
            is_key: self.is_key,
            secret: self.secret,
        }
    }
}

impl PluginInfo {
    /// Whether it works only with a host that reads its schema.
    pub const fn needs_host(&self) -> bool {
        let mut needs = !self.data.tables.is_empty() || !self.data.topics.is_empty();
        needs |= !self.data.calls.is_empty() || !self.data.handlers.is_empty();
        let mut groups = self.commands;
        while let [group, later @ ..] = groups {
            let mut commands = *group;
            while let [command, later @ ..] = commands {
                let mut arguments = command.arguments;
                while let [argument, later @ ..] = arguments {
                    needs |= argument.is_compound;
                    arguments = later;
                }
                commands = later;
            }
            groups = later;
        }
        needs || self.has_triggers()
    }

    /// Whether a command has a route or a schedule.
    pub(crate) const fn has_triggers(&self) -> bool {
        let mut groups = self.commands;
        while let [group, later @ ..] = groups {
            let mut commands = *group;
            while let [command, later @ ..] = commands {
                if command.has_trigger {
                    return true;
                }
                commands = later;
            }
            groups = later;
        }
        false
    }

    pub(crate) fn describe(&self) -> types::Description {
        types::Description {
            name: self.name.to_owned(),
            version: self.version.to_owned(),
            summary: self.summary.to_owned(),
            state_version: self.state_version,
            reads_state_versions: self.reads.to_vec(),
            migrates_state_versions: Vec::new(),
            migrates_by_key: false,
            commands: self
                .commands
                .iter()
                .flat_map(|group| group.iter())
                .map(CommandInfo::describe)
                .collect(),
        }
    }
}

/// Whether hostd takes this as a plugin's name: a lowercase letter, then lowercase letters,
/// digits and dashes.
pub const fn is_plugin_name(name: &str) -> bool {
    let bytes = name.as_bytes();
    let mut index = 0;
    while index < bytes.len() {
        let fits = match bytes[index] {
            b'a'..=b'z' => true,
            b'0'..=b'9' | b'-' => index > 0,
            _ => false,
        };
        if !fits {
            return false;
        }
        index += 1;
    }
    !bytes.is_empty()
}

/// Whether no two commands of a plugin have the same name.
pub const fn names_are_unique(groups: &[&[CommandInfo]]) -> bool {
    let mut group = 0;
    while group < groups.len() {
        let mut command = 0;
        while command < groups[group].len() {
            if count(groups, groups[group][command].name) > 1 {
                return false;
            }
            command += 1;
        }
        group += 1;
    }
    true
}

/// How many commands have this name.
const fn count(groups: &[&[CommandInfo]], name: &str) -> usize {
    let mut found = 0;
    let mut group = 0;
    while group < groups.len() {
        let mut command = 0;
        while command < groups[group].len() {
            if are_equal(groups[group][command].name.as_bytes(), name.as_bytes()) {
                found += 1;
            }
            command += 1;
        }
        group += 1;
    }
    found
}

const fn are_equal(left: &[u8], right: &[u8]) -> bool {
    if left.len() != right.len() {
        return false;
    }
    let mut index = 0;
    while index < left.len() {
        if left[index] != right[index] {
            return false;
        }
        index += 1;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn named(name: &'static str) -> CommandInfo {
        CommandInfo {
            name,
            ..CommandInfo::unknown()
        }
    }

    #[test]
    fn plugin_names() {
        for name in ["a", "ticket", "time-series2"] {
            assert!(is_plugin_name(name), "{name}");
        }
        for name in ["", "2nd", "-a", "Ticket", "my_plugin", "é"] {
            assert!(!is_plugin_name(name), "{name}");
        }
    }

    #[test]
    fn a_name_in_two_groups_is_found() {
        let first = [named("get"), named("set")];
        let second = [named("keys"), named("se")];
        assert!(names_are_unique(&[&first, &second]));
        assert!(!names_are_unique(&[&first, &second, &[named("set")]]));
        assert!(!names_are_unique(&[&[named("get"), named("get")]]));
    }
}
