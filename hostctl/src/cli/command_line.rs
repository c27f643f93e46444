//! Reads the command line and the variables `HOSTCTL_…`.

use std::ffi::{OsStr, OsString};

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Command, CommandFactory as _, Error, FromArgMatches as _};
use hostd_install::escaped;

use crate::cli::Arguments;
use crate::output;

/// Options for which an empty text has a meaning.
const MAY_BE_EMPTY: [&str; 3] = ["prefix", "exclude", "null"];

/// Reads them. Ends the process if they are wrong, or ask for help.
pub(crate) fn read(version: &'static str) -> Arguments {
    let command = with_variables(Arguments::command(), |name| std::env::var_os(name));
    let mut command = command.version(version);
    parse(&mut command, std::env::args_os()).unwrap_or_else(|error| {
        let Some(help) = help_for_missing_command(&command, &error) else {
            error.exit()
        };
        output::notes(&help.lines().collect::<Vec<_>>());
        std::process::exit(error.exit_code())
    })
}

fn parse(
    command: &mut Command,
    words: impl IntoIterator<Item = OsString>,
) -> Result<Arguments, Error> {
    let words: Vec<_> = words.into_iter().collect();
    let matches = command
        .try_get_matches_from_mut(&words)
        .or_else(|error| commented_query(command, words).ok_or_else(|| escaped(error)))?;
    if let Some(flag) = empty_option(command, &matches) {
        let message = format!("the value of --{flag} is empty; write one, or remove the option");
        return Err(command.error(ErrorKind::InvalidValue, message));
    }
    let arguments = Arguments::from_arg_matches(&matches);
    arguments.map_err(|error| escaped(error.format(command)))
}

/// Reads `hostctl sql` with a query that begins with a comment, which clap takes for an option.
fn commented_query(command: &mut Command, words: Vec<OsString>) -> Option<ArgMatches> {
    let words = words.into_iter().map(|word| match word.to_str() {
        Some(text) if text.starts_with("--") && text.contains('\n') => format!(" {text}").into(),
        _ => word,
    });
    let matches = command.try_get_matches_from_mut(words).ok();
    matches.filter(|it| it.subcommand_name() == Some("sql"))
}

/// The help of `hostctl` or of a group such as `hostctl member`, if no command follows. clap shows it only if no
/// option is set, and counts variables as options.
fn help_for_missing_command(command: &Command, error: &Error) -> Option<String> {
    if error.kind() != ErrorKind::MissingSubcommand {
        return None;
    }
    let typed = error.get(ContextKind::InvalidSubcommand)?.to_string();
    let mut names = typed.split(' ').skip(1);
    let group = names.try_fold(command, |group, name| group.find_subcommand(name))?;
    Some(group.clone().render_help().to_string())
}

/// An option whose value is empty, as a script leaves it with a variable that is not set. With `--key "$ID"`, all
/// writes would then count as the same one.
fn empty_option(command: &Command, matches: &ArgMatches) -> Option<String> {
    let empty = command.get_arguments().find_map(|argument| {
        let flag = argument.get_long()?;
        let mut values = matches.try_get_raw(argument.get_id().as_str()).ok()??;
        (values.any(OsStr::is_empty) && !MAY_BE_EMPTY.contains(&flag)).then(|| flag.to_owned())
    });
    empty.or_else(|| {
        let (name, matches) = matches.subcommand()?;
        empty_option(command.find_subcommand(name)?, matches)
    })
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
        parse(
            &mut command.styles(Styles::plain()),
            words.map(OsString::from),
        )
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
    fn an_option_with_an_empty_value_is_refused() {
        for (words, flag) in [
            (&["call", "ticket", "--key", ""][..], "--key"),
            (&["--identity=", "status"], "--identity"),
            (&["status", "--pki", ""], "--pki"),
            (&["plugin", "limits", "--plugin", ""], "--plugin"),
            (&["follow", "orders", "--group", ""], "--group"),
            (&["import", "redis://db1", "--match", ""], "--match"),
            (&["pull", "/app", ""], "<DIR>"),
        ] {
            let error = parse_with(&[], words).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidValue, "{error}");
            assert!(error.to_string().contains(flag), "{error}");
        }
        for words in [
            &["call", "set", "", ""][..],
            &["watch", ""],
            &["import", "redis://db1", "--prefix", "", "--exclude", ""],
        ] {
            assert!(parse_with(&[], words).is_ok(), "{words:?}");
        }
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
