//! Reads the command line and the environment. The command line counts first.

use std::ffi::{OsStr, OsString};

use clap::FromArgMatches;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use hostd_install::escaped;

use super::other_systems;
use crate::config::jwt;

pub(super) fn read_command_line<T: FromArgMatches>(command: clap::Command) -> T {
    let mut quoted = None;
    let variable = |name: &OsStr| std::env::var_os(name);
    let mut command = read_variables(command, &variable, &mut quoted);
    if let Some(name) = quoted {
        let message = format!(
            "the value of {name} is in quotes, and they are part of it: write it without the quotes"
        );
        command.error(ErrorKind::InvalidValue, message).exit();
    }
    let arguments = other_systems::translate(&command, std::env::args_os())
        .unwrap_or_else(|advice| command.error(ErrorKind::UnknownArgument, advice).exit());
    let matches = command.try_get_matches_from_mut(arguments);
    let matches = matches.unwrap_or_else(|error| with_advice(escaped(error)).exit());
    T::from_arg_matches(&matches).unwrap_or_else(|error| escaped(error.format(&mut command)).exit())
}

/// Adds a tip to the error for a repeated flag.
fn with_advice(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::ArgumentConflict
        && let Some(ContextValue::String(usage)) = error.get(ContextKind::InvalidArg)
        && let Some((flag, _)) = usage.trim_start_matches('-').split_once(' ')
        && let Some(advice) = jwt::advice_for_several(flag)
    {
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![advice.into()]),
        );
    }
    error
}

/// The variable of the password, which can have any characters, also quotes at both ends.
const PASSWORD: &str = "HOSTD_AUTH";

/// Variables that say who may connect. If one is empty, the node must not start open to others.
const PROTECTING: [&str; 3] = [PASSWORD, "HOSTD_POLICY", "HOSTD_CLUSTER_SECRET"];

/// Corrects what clap reads from the environment:
///
/// - A variable that is empty, such as `HOSTD_JOIN=${JOIN:-}` in a compose file, counts as not set, except a [`PROTECTING`] one.
/// - White space around values is no part of them: files and `$(…)` leave line breaks there.
/// - `quoted` becomes the name of a variable whose value is in quotes: `docker run --env-file` keeps them.
pub(super) fn read_variables(
    command: clap::Command,
    variable: &impl Fn(&OsStr) -> Option<OsString>,
    quoted: &mut Option<String>,
) -> clap::Command {
    let command = command.mut_args(|argument| {
        let Some(name) = argument.get_env().map(OsStr::to_owned) else {
            return argument;
        };
        // A path that is not UTF-8 stays as it is.
        let Some(Ok(value)) = variable(&name).map(OsString::into_string) else {
            return argument;
        };
        let is_password = name == PASSWORD && !value.starts_with('@');
        let meant = if is_password {
            value.clone()
        } else {
            trimmed(&value, argument.get_value_delimiter())
        };
        if meant.trim().is_empty() {
            let is_protecting = PROTECTING.iter().any(|protecting| name == *protecting);
            return if is_protecting {
                argument
            } else {
                argument.env(None::<&'static str>)
            };
        }
        let in_quotes =
            |quote| meant.len() > 1 && meant.starts_with(quote) && meant.ends_with(quote);
        if name != PASSWORD && (in_quotes('"') || in_quotes('\'')) {
            *quoted = Some(name.to_string_lossy().into_owned());
        }
        // Switches cut white space themselves.
        if meant == value || !argument.get_action().takes_values() {
            return argument;
        }
        // clap reads variables itself, so a corrected value can only be a default. It is needed until the process ends.
        let default: &'static str = meant.leak();
        argument
            .env(None::<&'static str>)
            .default_value(default)
            .hide_default_value(true)
    });
    command.mut_subcommands(|subcommand| read_variables(subcommand, variable, quoted))
}

/// A value without white space around it, or around each of its parts if it is a list.
fn trimmed(value: &str, delimiter: Option<char>) -> String {
    let Some(delimiter) = delimiter else {
        return value.trim().to_owned();
    };
    let parts = value.split(delimiter).map(str::trim);
    let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
    parts.join(&delimiter.to_string())
}
