//! Reads the command line and the variables `HOSTCTL_…`.

use std::ffi::{OsStr, OsString};

use clap::{Command, CommandFactory as _, Error, FromArgMatches as _};
use hostd_install::escaped;

use crate::args::Arguments;

/// Reads them. Ends the process if they are wrong, or ask for help.
pub(crate) fn read(version: &'static str) -> Arguments {
    let command = with_variables(Arguments::command(), |name| std::env::var_os(name));
    let command = command.version(version);
    parse(command, std::env::args_os()).unwrap_or_else(|error| error.exit())
}

fn parse(
    mut command: Command,
    words: impl IntoIterator<Item = OsString>,
) -> Result<Arguments, Error> {
    let matches = command.try_get_matches_from_mut(words).map_err(escaped)?;
    let arguments = Arguments::from_arg_matches(&matches);
    arguments.map_err(|error| escaped(error.format(&mut command)))
}

/// Ignores variables that are empty, such as `HOSTCTL_SERVER=${SERVER:-}` in a compose file, and white space around the
/// values of others, such as the line break at the end of a file.
fn with_variables(command: Command, read: impl Fn(&OsStr) -> Option<OsString>) -> Command {
    command.mut_args(|argument| {
        let Some(value) = argument.get_env().and_then(&read) else {
            return argument;
        };
        let Some(value) = value.to_str() else {
            return argument;
        };
        let trimmed = value.trim();
        if trimmed.is_empty() {
            argument.env(None::<&'static str>)
        } else if trimmed.len() < value.len() {
            // As a variable does, it counts only if the command line does not have the option.
            let value: &'static str = String::leak(trimmed.to_owned());
            argument.env(None::<&'static str>).default_value(value)
        } else {
            argument
        }
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::builder::Styles;
    use hostd_protocol::text::one_line;

    use super::*;

    /// Reads a command line, and variables that are set to these values.
    fn parse_with(variables: &[(&str, &str)], words: &[&str]) -> Result<Arguments, Error> {
        // Other variables of the test's own environment do not count.
        let command = with_variables(Arguments::command(), |name| {
            let known = variables.iter().find(|(known, _)| name == *known);
            Some(known.map_or("", |(_, value)| *value).into())
        });
        let words = std::iter::once(&"hostctl").chain(words);
        parse(command.styles(Styles::plain()), words.map(OsString::from))
    }

    #[test]
    fn an_empty_variable_is_as_if_it_was_not_set() {
        let unset = parse_with(&[], &["status"]).unwrap().global;
        assert_eq!(unset.servers, [["127.0.0.1:11001"]]);
        assert_eq!(unset.identity, "admin");
        let empty = ["HOSTCTL_SERVER", "HOSTCTL_PKI", "HOSTCTL_IDENTITY"].map(|name| (name, " \n"));
        let read = parse_with(&empty, &["status"]).unwrap().global;
        assert_eq!(read.servers, unset.servers);
        assert_eq!((read.pki, read.identity), (unset.pki, unset.identity));
    }

    #[test]
    fn white_space_around_a_variable_does_not_count_and_options_win() {
        let variables = [
            ("HOSTCTL_SERVER", " a:1, b:2 ,\n"),
            ("HOSTCTL_PKI", "/my pki \n"),
            ("HOSTCTL_IDENTITY", "alice\r\n"),
        ];
        let read = parse_with(&variables, &["status"]).unwrap().global;
        assert_eq!(read.servers, [["a:1", "b:2"]]);
        assert_eq!(read.pki, Path::new("/my pki"));
        assert_eq!(read.identity, "alice");
        let options = ["status", "-s", "c:3", "--identity", "bob", "-s", "d:4"];
        let read = parse_with(&variables, &options).unwrap().global;
        assert_eq!(read.servers, [["c:3"], ["d:4"]]);
        assert_eq!(read.identity, "bob");
    }

    #[test]
    fn an_error_shows_control_characters_and_line_breaks_of_an_argument() {
        const TYPED: &str = "x\u{1b}[31m\nforged\u{9b}2J\u{202e}";
        let option = format!("--{TYPED}");
        for words in [
            &["user", "add", TYPED][..],
            &["call", "ticket", &option],
            &["status", &option],
            &["status", TYPED],
            &["-o", TYPED, "status"],
            &["-s", TYPED, "status"],
            &["--timeout", TYPED, "status"],
            &["member", "add", "4", TYPED],
            &["member", "remove", TYPED],
            &["watch", "--from", TYPED],
            &["plugin", "limits", TYPED],
            &["plugin", "limits", &format!("keys_max={TYPED}")],
            &["pull", TYPED, "mirror"],
            &["completion", TYPED],
            &[TYPED],
        ] {
            let Err(error) = parse_with(&[], words) else {
                // `call` passes such an argument on.
                assert_eq!(words[0], "call");
                continue;
            };
            let shown = error.render().ansi().to_string();
            assert!(
                shown.contains(r"x\u{1b}[31m\nforged\u{9b}2J\u{202e}"),
                "{shown}"
            );
            for line in shown.lines() {
                assert_eq!(one_line(line), line, "{words:?}");
            }
        }
    }
}
