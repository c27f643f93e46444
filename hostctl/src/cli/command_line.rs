//! Reads the command line and the variables `HOSTCTL_…`.

use std::ffi::{OsStr, OsString};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, CommandFactory as _, Error, FromArgMatches as _};
use hostd_install::escaped;
use hostd_protocol::text::one_line;

use super::{Arguments, words};
use crate::{files, output};

/// Options for which an empty text has a meaning.
const MAY_BE_EMPTY: [&str; 3] = ["prefix", "exclude", "null"];

/// Reads them. Ends the process if they are wrong, or ask for help.
pub(crate) fn read(version: &'static str) -> Arguments {
    let command = with_variables(Arguments::command(), |name| std::env::var_os(name));
    let mut command = files::with_dashes(command).version(version);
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
    command.build();
    let words = words::arrange(command, words)?;
    let matches = command.try_get_matches_from_mut(words);
    let matches = matches.map_err(|error| escaped(without_value(error)))?;
    if let Some(flag) = empty_option(command, &matches) {
        let message = format!("the value of --{flag} is empty; write one, or remove the option");
        return Err(command.error(ErrorKind::InvalidValue, message));
    }
    let arguments = Arguments::from_arg_matches(&matches);
    arguments.map_err(|error| escaped(error.format(command)))
}

/// Takes what the user has typed out of an error, because it may be a secret and errors end up in logs. The names of mistyped
/// commands and options stay.
fn without_value(mut error: Error) -> Error {
    let kind = match error.kind() {
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => ContextKind::InvalidValue,
    };
    let Some(ContextValue::String(typed)) = error.get(kind).cloned() else {
        return error;
    };
    let is_shown = match kind {
        ContextKind::InvalidArg => words::mistyped(&typed).is_some(),
        ContextKind::InvalidSubcommand => words::is_name(&typed),
        _ => typed.is_empty(),
    };
    if is_shown {
        return error;
    }
    if let Some(why) = std::error::Error::source(&error).map(ToString::to_string) {
        let name = error.get(ContextKind::InvalidArg).map(ToString::to_string);
        // A parser may quote a part of the value.
        let parts = std::iter::once(&*typed).chain(typed.split(['=', ',']));
        let hidden = parts.fold(why, |why, part| {
            let forms = [format!("{part:?}"), format!("'{part}'")];
            forms.iter().fold(why, |why, form| why.replace(form, "it"))
        });
        let why = one_line(&hidden);
        let (name, more) = (
            name.unwrap_or_default(),
            "For more information, try '--help'.",
        );
        let message = format!("invalid value for '{name}': {why}\n\n{more}\n");
        return Error::raw(error.kind(), message);
    }
    error.insert(kind, ContextValue::String("…".into()));
    error.remove(ContextKind::Suggested);
    error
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

    use super::*;
    use crate::cli::all_commands;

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

    fn call(words: &[&str]) -> String {
        let parsed = parse_with(&[], &[&["call", "set"], words].concat());
        format!("{:?}", parsed.unwrap())
    }

    #[test]
    fn a_word_that_cannot_be_an_option_is_a_value() {
        let pem = "-----BEGIN KEY-----\nc2VjcmV0\n-----END KEY-----";
        for value in ["-", "-5", "-5m", "-1.5e3", "-.5", "-inf", pem, "-- a\nb"] {
            let (plain, marked) = (
                ["k", value, "x", "--typed"],
                ["--typed", "--", "k", value, "x"],
            );
            assert_eq!(call(&plain), call(&marked), "{value}");
            assert!(call(&plain).contains(&format!("{value:?}")), "{value}");
        }
    }

    #[test]
    fn exact_options_count_also_after_the_values() {
        let expected = call(&["--key=-7", "--output=json", "--server=db:1", "--", "k", "v"]);
        for words in [
            &["k", "v", "--key", "-7", "-o", "json", "-s", "db:1"][..],
            &["k", "-ojson", "v", "-sdb:1", "--key=-7"],
            &["-o=json", "-s=db:1", "k", "--key", "-7", "--", "v"],
        ] {
            assert_eq!(call(words), expected, "{words:?}");
        }
        let logs = |words: &[&str]| format!("{:?}", parse_with(&[], words).unwrap());
        assert_eq!(
            logs(&["plugin", "logs", "kv", "-fn5"]),
            logs(&["plugin", "logs", "kv", "--follow", "-n", "5"])
        );
        let parts = logs(&["data", "shop", "orders", "--key", "a", "-5m", "--reverse"]);
        assert!(parts.contains(r#"parts: ["a", "-5m"]"#), "{parts}");
    }

    #[test]
    fn a_value_is_not_taken_for_the_name_of_a_server() {
        let refused = parse_with(&[], &["call", "rpush", "jobs", "a", "-secret"]);
        assert_eq!(refused.unwrap_err().exit_code(), 2);
        parse_with(&[], &["-sdb1", "call", "ticket"]).unwrap();
        parse_with(&[], &["status", "-sdb1"]).unwrap();
    }

    fn error_of(path: &[String], words: &[&str]) -> Option<Error> {
        let words: Vec<_> = path
            .iter()
            .map(String::as_str)
            .chain(words.iter().copied())
            .collect();
        parse_with(&[], &words).err()
    }

    #[test]
    fn only_an_exact_option_prints_the_help_of_any_command() {
        let all = all_commands();
        assert!(all.len() > 100);
        for (path, _) in all {
            for exact in ["-h", "--help"] {
                let kind = error_of(&path, &[exact]).map(|error| error.kind());
                assert_eq!(kind, Some(ErrorKind::DisplayHelp), "{path:?}");
            }
            for word in ["-hT4_w9Kq2", "-hh", "-V1", "--helpT4", "--help=T4"] {
                let error = error_of(&path, &[word]).expect(word);
                assert_eq!(error.exit_code(), 2, "{path:?} {word}");
            }
        }
    }

    #[test]
    fn no_error_of_any_command_repeats_a_value() {
        const SECRETS: [&str; 5] = [
            "S3cr3t \u{1b}[31m\nforged",
            "-S3cr3t",
            "--S3cr3t",
            "keys_max=S3cr3t",
            "-----BEGIN KEY-----\nS3cr3t",
        ];
        let (mut errors, mut repeated) = (0, Vec::new());
        for (path, command) in all_commands() {
            let names = command.get_arguments().filter_map(|it| it.get_long());
            // All commands have the same global options.
            let is_global =
                |name: &str| ["server", "pki", "identity", "output", "timeout"].contains(&name);
            let names = names.filter(|name| path.is_empty() || !is_global(name));
            let options: Vec<_> = names.map(|name| format!("--{name}")).collect();
            for secret in SECRETS {
                let attached: Vec<_> = options.iter().map(|it| format!("{it}={secret}")).collect();
                let lines = attached.iter().map(|option| vec![option.as_str()]);
                let after = |count| [vec!["1"; count], vec![secret]].concat();
                for words in lines.chain((0..=command.get_positionals().count()).map(after)) {
                    let Some(error) = error_of(&path, &words) else {
                        continue;
                    };
                    let shown = error.render().ansi().to_string();
                    if shown.contains("S3cr3t") {
                        repeated.push(format!("{path:?} {words:?}: {shown}"));
                    }
                    errors += 1;
                }
            }
        }
        assert_eq!(repeated.concat(), "");
        assert!(errors > 1_000, "{errors}");
    }

    #[test]
    fn a_mistyped_name_is_shown_with_a_suggestion() {
        for (words, typed, meant) in [
            (&["call", "ticket", "--typd"][..], "'--typd'", "'--typed'"),
            (&["plugin", "instal"], "'instal'", "'install'"),
            (&["call", "ticket", "--read", "stal"], "--read", "'stale'"),
        ] {
            let shown = parse_with(&[], words).unwrap_err().to_string();
            assert!(shown.contains(typed) && shown.contains(meant), "{shown}");
        }
    }

    /// `arrange` writes options so, and repeats one that takes several values.
    #[test]
    fn each_option_has_a_long_name_and_can_be_repeated_if_it_takes_several_values() {
        for (path, command) in all_commands() {
            for option in command.get_arguments().filter(|it| !it.is_positional()) {
                assert!(option.get_long().is_some(), "{path:?}");
                let count = option.get_num_args().unwrap();
                let appends = matches!(option.get_action(), clap::ArgAction::Append);
                assert!(
                    count.max_values() <= 1 || (appends && count.min_values() == 1),
                    "{option}"
                );
            }
        }
    }
}
